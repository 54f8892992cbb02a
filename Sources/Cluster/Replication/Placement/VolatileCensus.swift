/// Counts the memory of the keys with a TTL, which a volatile policy could evict, a few buckets at each `MoveReview`.
///
/// A sample would miss a few large keys with a TTL among many small ones, and a running total would cost every write.
import A2Base
import A2Execution
import A2Keyspace
import A2Membership
import A2NodeState
import A2PeerWire

struct VolatileCensus {
    /// By partition, the bytes of its keys with a TTL. A count is valid only in the phase in which it was made, since a
    /// partition fills between phases.
    private var counts: [Int: (bytes: Int, phase: HoldingPhase)] = [:]
    private var current: (partition: Int, phase: HoldingPhase, count: VolatileCount)?
    /// The partitions that this round has yet to count again. Their former counts hold meanwhile.
    private var outdated = PartitionSet()
    private var nextRound = MonotonicTime.distantPast

    private static var pauseMilliseconds: Int64 { 10_000 }
    private static var slicesPerReview: Int { 8 }

    /// Whether the keys with a TTL take more than `bytes`. Nil while too few partitions have been counted.
    mutating func exceeds(bytes: Int, in own: Holding, _ replicator: Replicator) -> Bool? {
        let now = replicator.network.now.monotonic
        outdated = now < nextRound ? outdated.intersection(own.held) : own.held
        if !outdated.isEmpty { nextRound = now + Self.pauseMilliseconds }
        var uncounted = own.held.array.filter { counts[$0]?.phase != own[$0] }
        var bucketsLeft = Self.slicesPerReview * Executor.walkBucketsMax
        if let current, own[current.partition] != current.phase { self.current = nil }
        while bucketsLeft > 0, let index = current?.partition ?? uncounted.first ?? outdated.array.first {
            var count = current?.count ?? VolatileCount()
            var sliceLeft = Executor.walkBucketsMax
            let partition = replicator.node.partitions[index]
            let total = replicator.executor.slice(of: index) { count.step(&partition.pointee, bucketsLeft: &sliceLeft) }
            bucketsLeft -= Executor.walkBucketsMax - sliceLeft
            current = total == nil ? (index, own[index], count) : nil
            guard let total else { continue }
            counts[index] = (total, own[index])
            uncounted.removeAll { $0 == index }
            outdated.remove(index)
        }
        if own.held.array.reduce(0, { $0 + (counts[$1]?.bytes ?? 0) }) > bytes { return true }
        return uncounted.isEmpty ? false : nil
    }
}
