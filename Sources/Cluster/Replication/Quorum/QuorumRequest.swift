/// Requests to the peer thread before and after a command with the consistency `quorum` or `reachable`.
import A2Base
import A2Commands
import A2NodeState

/// The partitions that a command may read, and whether it may write to them.
public struct QuorumScope: Equatable, Sendable {
    /// `all` stands for all partitions that this node holds.
    public let partitions: PartitionSet
    public let writes: Bool

    public init(_ partitions: PartitionSet, writes: Bool) {
        self.partitions = partitions
        self.writes = writes
    }

    /// Nil for a command that needs no quorum, because it concerns no keys or inspects this node.
    public init?(_ command: Command.Reference, _ arguments: Arguments, _ session: borrowing Session, isSpread: Bool) {
        var partitions = PartitionSet()
        var writes = false
        let walked = session.spread.scope ?? .all
        func add(_ command: Command.Reference, _ arguments: Arguments) {
            let flags = command.pointee.flags
            guard !flags.isDisjoint(with: [.readOnly, .write, .runsScript]), !flags.contains(.admin),
                command.pointee.hasKeys || flags.contains(.walks)
            else { return }
            let named = command.pointee.partitions(of: arguments)
            // A script may use undeclared keys: in a spread cluster those of its slot, otherwise any.
            partitions.formUnion(
                flags.contains(.walks) ? walked : flags.contains(.runsScript) && !isSpread ? .all : named)
            writes = writes || flags.mayWrite
        }
        if command.pointee.flags.contains(.runsTransaction) {
            guard let transaction = session.transaction, !transaction.isBroken else { return nil }
            transaction.forEach(add)
            partitions.formUnion(session.watchedPartitions)
        } else {
            add(command, arguments)
        }
        guard !partitions.isEmpty else { return nil }
        self.init(partitions, writes: writes)
    }
}

public struct QuorumRequest: Sendable {
    public enum Goal: Sendable {
        /// This node has every quorum write that finished before the request. The partitions of the client's next
        /// commands are included if their answers arrive within a few milliseconds.
        case catchUp(upcoming: PartitionSet)
        /// A majority of the copies, or for `reachable` every live holder in the region, has this node's backlog up to
        /// the position.
        case replicate(position: UInt64)
    }

    public let goal: Goal
    public let scope: QuorumScope
    public let timeoutMilliseconds: Int64
    public var consistency = Consistency.quorum

    public init(_ goal: Goal, _ scope: QuorumScope, timeoutMilliseconds: Int64) {
        self.goal = goal
        self.scope = scope
        self.timeoutMilliseconds = timeoutMilliseconds
    }
}

public struct QuorumOutcome: Sendable {
    /// The goal was reached in time, in all partitions of the request's scope.
    public var isReached: Bool
    /// The partitions in which the goal was reached for reads. `writable` has those in which it was reached for writes.
    public var readable = PartitionSet()
    public var writable = PartitionSet()
    /// After a refusal, the members that were missing, for the error text.
    public var awaited: [String] = []

    public init(isReached: Bool) { self.isReached = isReached }

    public func covers(_ scope: QuorumScope) -> Bool {
        scope.partitions.isSubset(of: scope.writes ? writable : readable)
    }
}
