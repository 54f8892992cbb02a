/// The backlog position that each peer has acknowledged, for WAIT and WAITAOF. A peer that acknowledges a position has
/// everything before it. Written by the peer thread, read by all event loops.
import A2Base
import Synchronization

public final class PeerAcknowledgements: Sendable {
    /// One peer's acknowledged positions, each stored plus one, so that 0 means no acknowledgement yet.
    private final class Mark: Sendable {
        let applied = Atomic<UInt64>(0)
        let durable = Atomic<UInt64>(0)
        /// The partitions for which these positions are valid.
        let partitions = Guarded(PartitionSet.all)
    }

    public enum Kind: Sendable {
        /// In memory: WAIT.
        case applied
        /// On disk: WAITAOF.
        case durable
    }

    private let marks = (0..<256).map { _ in Mark() }
    /// Counts updates. The peer thread checks it for changes before it wakes waiting clients.
    private let notes = Atomic<UInt64>(0)

    private let awaited = Atomic<UInt64>(0)

    public init() {}

    /// The highest position that a client has asked about. When it rises, the peers are asked to acknowledge at once.
    public var awaitedPosition: UInt64 { awaited.load(ordering: .relaxed) }

    /// Makes the positions that this peer acknowledges valid only for these partitions.
    public func restrict(node: UInt8, to partitions: PartitionSet) {
        marks[Int(node)].partitions.withLock { $0 = partitions }
    }

    /// Records that the node has everything before `position`. This may lower the position, because a restarted peer
    /// can have lost data.
    public func note(_ kind: Kind, node: UInt8, upTo position: UInt64) {
        mark(kind, node, position &+ 1)
    }

    /// Clears the node's acknowledgements.
    public func forget(node: UInt8) {
        mark(.applied, node, 0)
        mark(.durable, node, 0)
    }

    private func mark(_ kind: Kind, _ node: UInt8, _ value: UInt64) {
        let mark = marks[Int(node)]
        switch kind {
        case .applied: mark.applied.store(value, ordering: .releasing)
        case .durable: mark.durable.store(value, ordering: .releasing)
        }
        // Sequentially consistent, like the count of waiting clients. So either the peer thread sees a new waiter, or
        // the waiter sees this acknowledgement.
        notes.add(1, ordering: .sequentiallyConsistent)
    }

    /// The node's acknowledged position; nil if it has never sent one.
    public func position(_ kind: Kind, node: UInt8) -> UInt64? {
        let mark = marks[Int(node)]
        let value = kind == .applied ? mark.applied.load(ordering: .relaxed) : mark.durable.load(ordering: .relaxed)
        return value == 0 ? nil : value - 1
    }

    public var noteCount: UInt64 { notes.load(ordering: .sequentiallyConsistent) }

    /// How many peers have everything before `position`. It also raises `awaitedPosition`, so that the peers are asked
    /// to acknowledge.
    public func count(_ kind: Kind, upTo position: UInt64) -> Int {
        prepareReading(upTo: position)
        var count = 0
        for mark in marks {
            let value =
                kind == .applied ? mark.applied.load(ordering: .relaxed) : mark.durable.load(ordering: .relaxed)
            if value > position { count += 1 }
        }
        return count
    }

    /// The partitions in which the node has everything before `position`.
    private func partitions(_ kind: Kind, _ mark: Mark, upTo position: UInt64) -> PartitionSet {
        let value = kind == .applied ? mark.applied.load(ordering: .acquiring) : mark.durable.load(ordering: .acquiring)
        return value > position ? mark.partitions.withLock { $0 } : PartitionSet()
    }

    private func prepareReading(upTo position: UInt64) {
        awaited.max(position, ordering: .relaxed)
        _ = notes.load(ordering: .sequentiallyConsistent)
    }

    /// Whether the node serves the partition, and has everything of it before `position`.
    public func has(_ kind: Kind, node: UInt8, upTo position: UInt64, in partition: Int) -> Bool {
        prepareReading(upTo: position)
        return partitions(kind, marks[Int(node)], upTo: position).contains(partition)
    }

    /// The number of peers that have everything before `position`, in the `wanted` partition that has the fewest. If
    /// `wanted` is empty, every peer that has reached the position counts.
    public func count(_ kind: Kind, upTo position: UInt64, in wanted: PartitionSet) -> Int {
        prepareReading(upTo: position)
        let sets = marks.map { partitions(kind, $0, upTo: position) }.filter { !$0.isEmpty }
        var lowest = sets.count
        wanted.forEach { partition in lowest = min(lowest, sets.count { $0.contains(partition) }) }
        return lowest
    }
}
