/// Whether this node is a member, and which other members are on their way out. `Replicator+Standing`, `+Members` and
/// `+Names` act on it.
///
///     member ⇄ doubted; either → leaving → out; either → out
import Base
import Commands
import NodeState
import Replication

/// A member says that this node is one no more.
struct Farewell {
    let author: Replica
    /// The row of the member table that says so.
    let entry: MemberEntry
    let monotonicMilliseconds: Int64
}

struct Standing {
    private enum Phase {
        case member
        /// A member has shut this node out, and no other is in reach. Clients' writes meet this gate.
        case doubted(WriteGate)
        /// Peers still lack some of this node's writes. The fence is the first one behind its last write.
        case leaving(fence: Stamp?)
        case out
    }

    private var phase = Phase.member
    /// At most one of each member.
    private(set) var farewells: [Farewell] = []

    var isDoubted: Bool { if case .doubted = phase { true } else { false } }
    var isLeaving: Bool { if case .leaving = phase { true } else { false } }
    var isOut: Bool { if case .out = phase { true } else { false } }
    var isStaying: Bool { !isLeaving && !isOut }
    var leavingFence: Stamp? { if case .leaving(let fence) = phase { fence } else { nil } }

    mutating func doubt(behind gate: WriteGate) {
        assert(isStaying, "only a member can be doubted")
        phase = .doubted(gate)
    }

    /// Returns the gate that the doubt had shut.
    mutating func endDoubt() -> WriteGate? {
        guard case .doubted(let gate) = phase else { return nil }
        phase = .member
        return gate
    }

    mutating func leave() {
        assert(!isOut, "a node that is out stays out")
        phase = .leaving(fence: nil)
    }

    mutating func noteFence(_ fence: Stamp) {
        if case .leaving(fence: nil) = phase { phase = .leaving(fence: fence) }
    }

    mutating func goOut() { phase = .out }

    func hasFarewell(of author: Replica) -> Bool { farewells.contains { $0.author == author } }

    mutating func noteFarewell(_ entry: MemberEntry, by author: Replica, _ now: Moment) {
        forgetFarewell(of: author)
        farewells.append(Farewell(author: author, entry: entry, monotonicMilliseconds: now.monotonicMilliseconds))
    }

    mutating func forgetFarewell(of author: Replica) { farewells.removeAll { $0.author == author } }

    mutating func forgetFarewells(before monotonicMilliseconds: Int64) {
        farewells.removeAll { $0.monotonicMilliseconds < monotonicMilliseconds }
    }

    /// The rows that say that this node is gone.
    mutating func acceptFarewells() -> [MemberEntry] {
        defer { farewells = [] }
        return farewells.map(\.entry)
    }
}

/// Replicas that are gone. This node counts each until it has compared with every member that may have more of its writes.
struct Departures {
    /// A name is closed first, and freed later. Each step waits for the settle cut.
    enum Step { case closing, freeing }

    /// Members out of reach are awaited too: the cut waits for them anyway.
    private var comparisons: [(gone: Replica, awaited: [Replica])] = []
    private var steps: [(gone: Replica, step: Step, unixMilliseconds: Int64)] = []

    var unfinished: [Replica] { comparisons.map(\.gone) }
    var isEmpty: Bool { comparisons.isEmpty }

    mutating func start(_ gone: [Replica], awaiting members: [Replica]) {
        if !members.isEmpty { comparisons += gone.map { (gone: $0, awaited: members) } }
    }

    mutating func cancel(_ gone: Replica) { comparisons.removeAll { $0.gone == gone } }

    /// Returns whether a departure has waited for this member alone.
    mutating func noteCompared(with member: Replica) -> Bool {
        for index in comparisons.indices { comparisons[index].awaited.removeAll { $0 == member } }
        let count = comparisons.count
        comparisons.removeAll(where: \.awaited.isEmpty)
        return comparisons.count != count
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
