/// The clients that are blocked on or tracking the keys of one partition. Guarded by the partition's lock.
import A2Base
import A2CRDT
import A2Keyspace
import A2PeerWire

/// The clients blocked on one key, the oldest first.
public final class WaitQueue {
    /// Includes finished waiters, which are removed once they reach the front or form the majority.
    public fileprivate(set) var waiters: ArraySlice<Waiter> = []
    fileprivate var waitingCount = 0
    /// A `ClientEvent.look` for this key has been posted to a loop, and not handled yet.
    public var isLookPending = false
    /// Whether a client has blocked on this key as a stream. Then every waiter is checked, not just the first: stream
    /// readers do not compete for entries, and group readers must be notified if the key is deleted.
    public fileprivate(set) var hasReaders = false

    public var first: Waiter? {
        while waiters.first?.isClaimed == true { waiters.removeFirst() }
        return waiters.first
    }
}

public final class PartitionListeners: @unchecked Sendable {
    let partition: UnsafeMutablePointer<Partition>
    public private(set) var queues: [WaitedKey: WaitQueue] = [:]
    /// Keys that may become ready for their waiters without another write. The tick rechecks them.
    public var stalled: Set<WaitedKey> = []
    /// The queues that this node has told its peers it consumes, each with its key and the time of its last use.
    private var handedOut: [Topic: (key: WaitedKey, usedMilliseconds: Int64)] = [:]
    private var reviewedMilliseconds: Int64 = 0
    var trackers = KeyReaders()

    /// How long after its last blocking pop a node still takes part in the `Turns` of a queue, since its workers may
    /// only be busy.
    private static let lingerMilliseconds: Int64 = 10_000

    public init(_ partition: UnsafeMutablePointer<Partition>) { self.partition = partition }

    public func add(_ waiter: Waiter, to key: WaitedKey) {
        let queue = queues[key] ?? WaitQueue()
        if queue.waitingCount == 0 { queues[key] = queue }
        queue.waiters.append(waiter)
        queue.waitingCount += 1
        if waiter.type == .stream { queue.hasReaders = true }
        partition.pointee.hasWaiters = true
    }

    /// Called when one of the key's waiters has been claimed.
    public func removeWaiter(from key: WaitedKey) {
        guard let queue = queues[key] else { preconditionFailure("a waiter leaves a queue that is not there") }
        queue.waitingCount -= 1
        if queue.waitingCount == 0 {
            queues[key] = nil
            stalled.remove(key)
            partition.pointee.hasWaiters = !queues.isEmpty
        } else if queue.waiters.endIndex > 2 * queue.waitingCount + 8 {
            queue.waiters = Array(queue.waiters.lazy.filter { !$0.isClaimed })[...]
        }
    }

    /// Asks the first waiter's event loop to serve the key. Only a loop knows whether client writes are allowed now.
    /// Also adds the key to `stalled`. `again` repeats a request that is still pending.
    public func askToLook(at key: WaitedKey, again: Bool = false, _ clientEvents: ClientEvents) {
        guard let queue = queues[key], again || !queue.isLookPending, let first = queue.first else { return }
        queue.isLookPending = true
        stalled.insert(key)
        clientEvents.post(
            .look(key, first.destination.map { PartitionSet($0.partition) } ?? PartitionSet()), to: first.client.loop)
    }

    /// Asks the loops to recheck the `stalled` keys that have stream readers. Any frame from a peer may be the one that
    /// an ordered stream reader is waiting for.
    public func wakeStalledReaders(_ clientEvents: ClientEvents) {
        if stalled.isEmpty { return }
        let streams = stalled.filter { queues[$0].map { $0.hasReaders && !$0.isLookPending } == true }
        for key in streams.sorted() {
            askToLook(at: key, clientEvents)
        }
    }

    public func noteUse(of queue: Topic, _ key: WaitedKey, _ nowMilliseconds: Int64, _ interest: PeerInterest) {
        if handedOut.updateValue((key, nowMilliseconds), forKey: queue) == nil {
            interest.begin(queue, nowMilliseconds: nowMilliseconds)
        }
    }

    public func tick(nowMilliseconds now: Int64, _ node: Node) {
        if !stalled.isEmpty {
            stalled = stalled.filter { queues[$0] != nil }
            for key in stalled.sorted() {
                askToLook(at: key, again: true, node.clientEvents)
            }
        }
        if !trackers.isEmpty { trimTrackers(node) }
        guard !handedOut.isEmpty, abs(now - reviewedMilliseconds) >= 1000 else { return }
        reviewedMilliseconds = now
        let idle = handedOut.filter {
            abs(now - $0.value.usedMilliseconds) > Self.lingerMilliseconds && queues[$0.value.key] == nil
        }
        for queue in idle.keys.sorted() {
            handedOut[queue] = nil
            node.listeners.interest.end(queue)
        }
    }
}
