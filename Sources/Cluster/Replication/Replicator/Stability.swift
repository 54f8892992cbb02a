/// Causal stability: tracks what every member has applied, and derives the cuts.
///
/// A fence is a promise that its author writes nothing more at or below a stamp. A member that announces a fence as
/// applied has all of its author's writes up to there, in every partition. Members announce, in order with their own
/// frames, the fences that they have applied and the cut that they computed. The stable cut is the lowest fence that
/// any member has applied of any other. The settle cut, up to which history is compacted, is the lowest announced cut:
/// the author of any later frame had seen everything up to it. Neither cut ever goes back.
import A2Base
import A2CRDT

public struct Stability: Sendable {
    private struct Member: Sendable {
        let replica: Replica
        /// Fences: for each replica the stamp up to which this member has everything.
        var applied = VersionVector()
        /// Like `applied`, but only from heartbeats with a fence. Without a fence, frames of the member's previous run
        /// may still arrive.
        var appliedWithFence = VersionVector()
        var announcedCut = Stamp.zero
        /// The lowest fence in `applied` among the counted replicas.
        var lowest = Stamp.zero
    }

    /// Ascending by replica.
    private var members: [Member] = []
    public private(set) var cut = Stamp.zero { didSet { invariant(cut >= oldValue, "the stable cut falls") } }
    public private(set) var settleCut = Stamp.zero {
        didSet { invariant(settleCut >= oldValue, "the settle cut falls") }
    }

    /// While true, the cut does not advance. Set while the node has an unconfirmed partition, which may lack writes
    /// that its fences cover.
    public var isPaused = false { didSet { recompute() } }

    public init() {}

    /// Restores the cuts from before a restart, because a write that was stable stays stable.
    public mutating func resume(cut: Stamp, settleCut: Stamp) {
        self.cut = max(self.cut, cut)
        self.settleCut = max(self.settleCut, settleCut)
    }

    public var highestAnnouncedCut: Stamp { members.reduce(cut) { max($0, $1.announcedCut) } }

    public var counted: [Replica] { members.map(\.replica) }

    /// Sets the counted replicas, and keeps the progress of those that remain.
    public mutating func count(_ replicas: [Replica]) {
        var kept: [Member] = []
        for replica in replicas.sorted() {
            kept.append(index(of: replica).map { members[$0] } ?? Member(replica: replica))
        }
        members = kept
        for index in members.indices { members[index].lowest = lowest(of: members[index].applied) }
        recompute()
    }

    /// Records a member's announcement of its stable cut and of the fences that it has applied, including its own
    /// latest, and recomputes the cuts.
    public mutating func note(applied: VersionVector, cut: Stamp, by replica: Replica) {
        guard let index = index(of: replica) else { return }
        members[index].applied.formUnion(applied)
        members[index].lowest = lowest(of: members[index].applied)
        members[index].announcedCut = max(members[index].announcedCut, cut)
        recompute()
    }

    /// Records `applied` in the member's `appliedWithFence`. Call after `note` if the announcement came with a fence,
    /// so that everything the member wrote before it is here.
    public mutating func confirm(applied: VersionVector, by replica: Replica) {
        guard let index = index(of: replica) else { return }
        members[index].appliedWithFence.formUnion(applied)
    }

    public var progress: MemberProgress { MemberProgress(members.map { ($0.replica, $0.appliedWithFence) }) }

    /// The fences a member has announced.
    public func applied(by replica: Replica) -> VersionVector {
        index(of: replica).map { members[$0].applied } ?? VersionVector()
    }

    /// The stamp up to which `own` and each `linked` member have all of each other's writes. Unlike the cut, it
    /// advances while a member is unreachable.
    public func shared(by own: Replica, with linked: [Replica]) -> Stamp {
        let here = applied(by: own)
        return members.reduce(here[own].asCut) { lowest, member in
            linked.contains(member.replica)
                ? min(lowest, member.applied[own].asCut, here[member.replica].asCut) : lowest
        }
    }

    /// The members and their progress, slowest first. The first ones hold the cut back.
    public var slowest: [(replica: Replica, applied: Stamp)] {
        members.map { ($0.replica, $0.lowest) }.sorted { $0.applied < $1.applied }
    }

    private func index(of replica: Replica) -> Int? { members.index(of: replica) { $0.replica } }

    /// The lowest fence in `applied` among the counted replicas, as a cut; zero if one of them has no fence there. It
    /// takes one pass over both lists, which ascend by replica.
    public func lowest(of applied: VersionVector) -> Stamp {
        var lowest = Stamp.distantFuture
        var rest = applied.stamps[...]
        for member in members {
            while let fence = rest.first, fence.replica < member.replica { rest.removeFirst() }
            guard let fence = rest.first, fence.replica == member.replica else { return Stamp.zero.asCut }
            lowest = min(lowest, fence.asCut)
        }
        return lowest
    }

    private mutating func recompute() {
        guard !members.isEmpty else { return }
        var lowest = Stamp.distantFuture
        var announced = Stamp.distantFuture
        let settledBefore = settleCut
        for member in members {
            lowest = min(lowest, member.lowest)
            announced = min(announced, member.announcedCut)
        }
        if !isPaused { cut = max(cut, lowest) }
        settleCut = max(settleCut, announced)
        // This node announces no more than its cut, so the settle cut can pass the cut only if this node is not counted
        // as a member.
        invariant(
            settleCut <= max(cut, settledBefore) || members.allSatisfy { $0.announcedCut > cut },
            "the settle cut has passed the cut")
    }
}
