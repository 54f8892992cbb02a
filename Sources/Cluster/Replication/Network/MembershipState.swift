/// This node's membership phase, and the removal notices that it has received.
import A2Base
import A2Membership
import A2PeerWire

/// A member's notice that this node is no longer a member.
struct RemovalNotice {
    let author: Replica
    /// The row of the member table that records the removal.
    let entry: MemberEntry
    let time: MonotonicTime
}

/// This node's latest write in each partition, and a backlog position after all of them.
struct LastWrites {
    let stamps: [Stamp]
    /// By partition, the version vector over all authors. This node may have the only copy of some of those writes.
    let versions: [VersionVector]
    let endPosition: UInt64
}

struct MembershipState {
    private enum Phase {
        case member
        /// The node has stated the weight 0, and leaves once it has dropped its partitions.
        case draining
        /// The node waits until its peers have all its writes. `fence` is this node's first fence after its last write.
        /// Both values are nil until they are determined.
        case leaving(fence: Stamp?, LastWrites?)
        case out
    }

    private var phase = Phase.member
    /// The notices that this node has been removed, at most one from each member.
    private(set) var removalNotices: [RemovalNotice] = []
    var isDraining: Bool { if case .draining = phase { true } else { false } }
    var isLeaving: Bool { if case .leaving = phase { true } else { false } }
    var isOut: Bool { if case .out = phase { true } else { false } }
    var isStaying: Bool { !isLeaving && !isOut }
    var leavingFence: Stamp? { if case .leaving(let fence, _) = phase { fence } else { nil } }
    var lastWrites: LastWrites? { if case .leaving(_, let writes) = phase { writes } else { nil } }

    mutating func drain() { if isStaying { phase = .draining } }

    mutating func stopDraining() { if isDraining { phase = .member } }

    mutating func leave() {
        assert(!isOut, "a node that is out stays out")
        phase = .leaving(fence: nil, nil)
    }

    mutating func noteFence(_ fence: Stamp) {
        if case .leaving(fence: nil, let writes) = phase { phase = .leaving(fence: fence, writes) }
    }

    mutating func note(_ writes: LastWrites) {
        if case .leaving(let fence, _) = phase { phase = .leaving(fence: fence, writes) }
    }

    mutating func goOut() { phase = .out }

    func hasNotice(of author: Replica) -> Bool { removalNotices.contains { $0.author == author } }

    mutating func addNotice(_ entry: MemberEntry, by author: Replica, _ now: Moment) {
        forgetNotice(of: author)
        removalNotices.append(
            RemovalNotice(author: author, entry: entry, time: now.monotonic))
    }

    mutating func forgetNotice(of author: Replica) { removalNotices.removeAll { $0.author == author } }

    mutating func forgetNotices(before time: MonotonicTime) {
        removalNotices.removeAll { $0.time < time }
    }

    /// Clears the notices and returns their rows of the member table.
    mutating func acceptNotices() -> [MemberEntry] {
        defer { removalNotices = [] }
        return removalNotices.map(\.entry)
    }
}
