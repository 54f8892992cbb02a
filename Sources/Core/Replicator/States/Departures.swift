/// The progress of departed replicas, from their removal until their names can be reused.
import Base

/// Departed replicas. This node counts each until it has compared with every member that may have more of its writes.
struct Departures {
    /// A replica id is closed first, and freed later. Each step waits for the settle cut.
    enum Step { case closing, freeing }

    /// Unreachable members are awaited too, since the cut waits for them anyway.
    private var comparisons: [(gone: Replica, awaited: [Replica])] = []
    private var steps: [(gone: Replica, step: Step, unixMilliseconds: Int64)] = []

    var unfinished: [Replica] { comparisons.map(\.gone) }
    var isEmpty: Bool { comparisons.isEmpty }

    /// The members with which this node has not compared its data since the departure.
    func awaited(after gone: Replica) -> [Replica] { comparisons.first { $0.gone == gone }?.awaited ?? [] }

    mutating func start(_ gone: [Replica], awaiting members: [Replica]) {
        if !members.isEmpty { comparisons += gone.map { (gone: $0, awaited: members) } }
    }

    mutating func cancel(_ gone: Replica) { comparisons.removeAll { $0.gone == gone } }

    /// Returns whether this completed a departure.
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
