/// The progress of departed replicas, from their removal until their replica ids can be reused.
import A2Base
import A2PeerWire

/// Tracks the departed replicas. This node's stable cut waits for each until this node has compared with every member
/// that may have more of its writes.
struct Departures {
    /// A replica id is closed first, and freed later. Each step waits for the settle cut.
    enum Step { case closing, freeing }

    private(set) var unfinished: [Replica] = []
    /// The other members when the comparisons began.
    private var members: [MemberEntry] = []
    /// The members that have yet to be compared with. Unreachable ones are included, since the cut waits for them
    /// anyway.
    private var awaited: [Replica] = []
    private var steps: [(gone: Replica, step: Step, unixMilliseconds: Int64)] = []

    var isEmpty: Bool { unfinished.isEmpty }

    /// Adds departed replicas, and returns whether all members have to be asked anew: during a departure, they must be
    /// whenever the members change. A joiner may have writes that no other member has, and a node that is gone may have
    /// passed some on to a member that had already answered.
    mutating func update(adding gone: [Replica], members present: [MemberEntry]) -> Bool {
        let isUnchanged = present.elementsEqual(members) {
            $0.replica == $1.replica && $0.incarnation == $1.incarnation
        }
        if gone.isEmpty, isUnchanged { return false }
        members = present
        awaited = present.map(\.replica)
        unfinished = present.isEmpty ? [] : Set(unfinished + gone).sorted()
        return !isEmpty
    }

    /// Records that the comparison with `member` has finished. Returns true if it was the last one awaited, which
    /// completes all pending departures.
    mutating func noteCompared(with member: Replica) -> Bool {
        awaited.removeAll { $0 == member }
        guard awaited.isEmpty, !isEmpty else { return false }
        unfinished = []
        return true
    }

    /// The time that the settle cut has to pass before the step is taken; nil if the step is not planned.
    func time(of step: Step, _ gone: Replica) -> Int64? {
        steps.first { $0.gone == gone && $0.step == step }?.unixMilliseconds
    }

    mutating func plan(_ step: Step, _ gone: Replica, after unixMilliseconds: Int64) {
        dropStep(of: gone)
        steps.append((gone, step, unixMilliseconds))
    }

    mutating func dropStep(of gone: Replica) { steps.removeAll { $0.gone == gone } }
}
