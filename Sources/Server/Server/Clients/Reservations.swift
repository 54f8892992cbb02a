/// Partitions that another thread locks for a long time: for a script, a large copy, or a long merge.
///
/// That thread notifies the loops before it locks them. A loop then suspends the commands that need these partitions
/// and serves all others, instead of blocking on a lock with all its clients.
import A2Base
import A2Commands
import A2Execution
import A2NodeState
import A2OS
import Synchronization

/// The reservations known to one loop, which owns this value.
struct Reservations {
    enum Holder: Sendable {
        case scriptThread
        case merge(partition: Int)
    }

    private var ofScripts: PartitionSet?
    private var ofMerges = PartitionSet()
    /// When the script thread started its current command; nil while it runs none.
    private var scriptSince: MonotonicTime?
    private var copiedKeys: Set<[UInt8]> = []

    var isEmpty: Bool { scriptSince == nil && ofMerges.isEmpty }
    var partitions: PartitionSet { (ofScripts ?? PartitionSet()).union(ofMerges) }

    func describe(in loop: inout LoopConditions, overdueSince: MonotonicTime) {
        if isEmpty { return }
        loop.reserved = partitions
        loop.copiedKeys = copiedKeys
        loop.isScriptOverdue = (scriptSince ?? .distantFuture) <= overdueSince
    }

    /// Records the holder's reservation. `partitions` is nil when the holder has released them.
    mutating func note(_ partitions: PartitionSet?, by holder: Holder, on node: Node, now: MonotonicTime) {
        copiedKeys = node.scripts.copiedKeys.withLock { $0 }
        if case .merge(let partition) = holder {
            if partitions == nil { ofMerges.remove(partition) } else { ofMerges.insert(partition) }
            return
        }
        ofScripts = partitions
        scriptSince = partitions == nil ? nil : scriptSince ?? now
    }
}

/// Broadcasts one holder's reservations to the loops.
final class PartitionReserver: Sendable {
    let holder: Reservations.Holder
    private let wakeUp: WakeUp
    /// Messages that loops have not acknowledged.
    private let awaited = Atomic<Int>(0)

    init(_ holder: Reservations.Holder) throws(SystemError) {
        self.holder = holder
        wakeUp = try WakeUp()
    }

    /// Tells the loops to avoid `partitions`; nil ends the reservation. Returns when all loops have acknowledged, or
    /// after `patienceMilliseconds` unless that is negative. Loops no longer acknowledge once the process is stopping.
    func reserve(_ partitions: PartitionSet?, at mailboxes: [Mailbox<LoopMessage>], patienceMilliseconds: Int = -1) {
        awaited.add(mailboxes.count, ordering: .relaxed)
        for mailbox in mailboxes { mailbox.post(.reserve(partitions, self)) }
        let end = patienceMilliseconds < 0 ? .distantFuture : SystemClock.monotonicTime + Int64(patienceMilliseconds)
        while awaited.load(ordering: .acquiring) > 0, SystemClock.monotonicTime < end {
            wakeUp.wait(timeoutMilliseconds: patienceMilliseconds)
            wakeUp.clear()
        }
    }

    /// Each loop calls this once it keeps out of the partitions.
    func acknowledge() {
        awaited.subtract(1, ordering: .releasing)
        wakeUp.signal()
    }
}
