/// Each member's applied version vector, from its heartbeats.
///
/// The cuts are minima over all members, so they stop advancing while one is unreachable. The rules that free memory
/// during that time need per-member progress.
import A2Base

public struct MemberProgress: Sendable {
    private var members: [(replica: Replica, applied: VersionVector)]

    /// For each member, every frame that it wrote before it announced its `applied` vector must already have been
    /// applied on this node.
    public init(_ members: [(replica: Replica, applied: VersionVector)] = []) { self.members = members }

    /// True until replication has reported the members.
    public var isEmpty: Bool { members.isEmpty }

    /// The fences that the member `replica` has reported as applied; empty for an unknown member.
    public func applied(by replica: Replica) -> VersionVector {
        members.first { $0.replica == replica }?.applied ?? VersionVector()
    }

    /// The latest fence of `replica` that any member has applied.
    public func latestFence(of replica: Replica) -> Stamp {
        members.reduce(.zero) { max($0, $1.applied[replica]) }
    }

    public func forEachMember(_ body: (Replica) -> Void) {
        for member in members { body(member.replica) }
    }
}
