/// Each member's applied version vector, from its heartbeats.
///
/// The cuts are minima over all members, so they stop advancing while one is unreachable. The rules that free memory
/// during that time need per-member progress.
import A2Base

public struct MemberProgress: Sendable {
    private var members: [(replica: Replica, applied: VersionVector)]

    /// Every frame that a member wrote before it announced `applied` must have been applied here.
    public init(_ members: [(replica: Replica, applied: VersionVector)] = []) { self.members = members }

    /// True until replication has reported the members.
    public var isEmpty: Bool { members.isEmpty }

    /// The fences that a member has applied.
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
