/// The clients that wait for keys of one partition, or have cached them. The partition's lock guards all of it.
import Base
import CRDT
import Engine
import Replication

/// The clients blocked on one key, the oldest first.
public final class WaitQueue {
    /// With those that no longer wait, until they are at the front or the majority.
    public fileprivate(set) var waiters: ArraySlice<Waiter> = []
    fileprivate var waitingCount = 0
    /// A loop has been asked to look at the key, and has not yet.
    public var isLookPending = false
    /// Readers of a stream take nothing from each other, and those of a group have to hear that the key is gone.
    public fileprivate(set) var hasReaders = false

    public var first: Waiter? {
        while waiters.first?.isClaimed == true { waiters.removeFirst() }
        return waiters.first
    }
}

public final class PartitionListeners: @unchecked Sendable {
    let partition: UnsafeMutablePointer<Partition>
    public private(set) var queues: [WaitedKey: WaitQueue] = [:]
    /// Keys that may have something for their waiters later, without another write: the tick has them looked at.
    public var stalled: Set<WaitedKey> = []
    /// What peers know this node to hand out.
    private var handedOut: [Topic: (key: WaitedKey, usedMilliseconds: Int64)] = [:]
    private var reviewedMilliseconds: Int64 = 0
    /// By name, whatever the database, as in Redis.
    var trackers: [[UInt8]: Set<Tracker>] = [:]

    /// For so long after its last blocking pop a node keeps its turns: its workers are busy, not gone.
    private static let lingerMilliseconds: Int64 = 10_000

    init(_ partition: UnsafeMutablePointer<Partition>) { self.partition = partition }

    public func add(_ waiter: Waiter, to key: WaitedKey) {
        let queue = queues[key] ?? WaitQueue()
        if queue.waitingCount == 0 { queues[key] = queue }
        queue.waiters.append(waiter)
        queue.waitingCount += 1
        if waiter.type == .stream { queue.hasReaders = true }
        partition.pointee.hasWaiters = true
    }

    /// One of the key's waiters has been claimed.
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

    /// Asks the loop of the key's first waiter to serve it. Only a loop knows whether clients may write now.
    public func askToLook(at key: WaitedKey, again: Bool = false, _ clientEvents: ClientEvents) {
        guard let queue = queues[key], again || !queue.isLookPending, let first = queue.first else { return }
        queue.isLookPending = true
        stalled.insert(key)
        clientEvents.post(
            .look(key, first.destination.map { PartitionSet($0.partition) } ?? PartitionSet()), to: first.client.loop)
    }

    /// Any frame of a peer may be the one that an ordered reader of a stream waits for.
    public func wakeStalledReaders(_ clientEvents: ClientEvents) {
        if stalled.isEmpty { return }
        let streams = stalled.filter { queues[$0].map { $0.hasReaders && !$0.isLookPending } == true }
        for key in streams.sorted(by: { $0.name.lexicographicallyPrecedes($1.name) }) {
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
            for key in stalled.sorted(by: { $0.name.lexicographicallyPrecedes($1.name) }) {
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
