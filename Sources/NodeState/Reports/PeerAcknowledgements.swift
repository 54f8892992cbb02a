/// The backlog position that each peer has acknowledged, for WAIT and WAITAOF. A peer that acknowledges a position has
/// everything before it. Written by the peer thread, read by all event loops.
import Synchronization

public final class PeerAcknowledgements: Sendable {
    /// Positions plus one; 0 means no acknowledgement yet.
    private final class Mark: Sendable {
        let applied = Atomic<UInt64>(0)
        let durable = Atomic<UInt64>(0)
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

    public init() {}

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
        case .applied: mark.applied.store(value, ordering: .relaxed)
        case .durable: mark.durable.store(value, ordering: .relaxed)
        }
        // Sequentially consistent, like the count of waiting clients, so at least one side sees the other's update.
        notes.add(1, ordering: .sequentiallyConsistent)
    }

    /// The node's acknowledged position; nil if it has never sent one.
    public func position(_ kind: Kind, node: UInt8) -> UInt64? {
        let mark = marks[Int(node)]
        let value = kind == .applied ? mark.applied.load(ordering: .relaxed) : mark.durable.load(ordering: .relaxed)
        return value == 0 ? nil : value - 1
    }

    public var noteCount: UInt64 { notes.load(ordering: .sequentiallyConsistent) }

    /// How many peers have everything before `position`.
    public func count(_ kind: Kind, upTo position: UInt64) -> Int {
        _ = notes.load(ordering: .sequentiallyConsistent)
        var count = 0
        for mark in marks {
            let value =
                kind == .applied ? mark.applied.load(ordering: .relaxed) : mark.durable.load(ordering: .relaxed)
            if value > position { count += 1 }
        }
        return count
    }
}
