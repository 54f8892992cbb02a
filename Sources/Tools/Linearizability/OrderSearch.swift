/// Searches for a sequential order of one object's calls that explains every reply and respects real time.
///
/// This is the search of Wing and Gong (1993), with Lowe's cache of visited configurations (2017). A client's calls are
/// sequential, so the set of ordered calls is one count for each client, plus the unknown calls that were used.

public struct OrderSearch {
    public enum Verdict: Sendable {
        case linearizable
        /// The longest order that was found ends in `state`, and none of the `next` calls can follow it.
        case violated(ordered: Int, state: [Int64], next: [Call])
        /// The search visited `configurationsMax` configurations without a result.
        case undecided
    }

    private struct Configuration: Hashable {
        var orderedCounts: [Int32]
        var usesUnknown: [Bool]
        var state: ObjectState
    }

    private let kind: ObjectKind
    /// For each client, its answered calls in order.
    private let answered: [[Call]]
    /// The calls whose outcome is unknown, in the order of their starts.
    private let unknown: [Call]

    public init(_ kind: ObjectKind, _ calls: [Call]) {
        let sorted = calls.sorted { $0.startNanoseconds < $1.startNanoseconds }
        self.kind = kind
        answered = Dictionary(grouping: sorted.filter { $0.reply != nil }, by: \.client)
            .sorted { $0.key < $1.key }.map(\.value)
        // An element that no reply contains may as well never have been pushed.
        let seen = kind == .queue ? Set(sorted.compactMap(\.reply).joined()) : []
        unknown = sorted.filter { call in
            guard call.reply == nil, call.operation != .read else { return false }
            if case .push(let value) = call.operation { return seen.contains(value) }
            return true
        }
    }

    public func run(configurationsMax: Int = 500_000) -> Verdict {
        let total = answered.reduce(0) { $0 + $1.count }
        let first = Configuration(
            orderedCounts: answered.map { _ in 0 }, usesUnknown: unknown.map { _ in false }, state: ObjectState(kind))
        var stack = [(configuration: first, ordered: 0)]
        var longest = stack[0]
        var visited: Set = [first]
        while let (configuration, ordered) = stack.popLast() {
            if ordered == total { return .linearizable }
            if ordered > longest.ordered { longest = (configuration, ordered) }
            guard visited.count <= configurationsMax else { return .undecided }
            let next = nextCalls(of: configuration)
            // A call that changes nothing and fits the current state can always be ordered first, so no other order has
            // to be tried.
            let fitting = next.last { $0.call.isObservation && !configuration.state.successors(after: $0.call).isEmpty }
            if let fitting {
                var successor = configuration
                successor.orderedCounts[fitting.client] += 1
                if visited.insert(successor).inserted { stack.append((successor, ordered + 1)) }
                continue
            }
            // The stack pops in reverse order: first the answered call that ended first, and unknown calls only if
            // needed.
            for successor in unknownSteps(from: configuration, before: next.last?.call.endNanoseconds ?? .max)
            where visited.insert(successor).inserted {
                stack.append((successor, ordered))
            }
            for (client, call) in next {
                for state in configuration.state.successors(after: call) {
                    var successor = configuration
                    successor.orderedCounts[client] += 1
                    successor.state = state
                    if visited.insert(successor).inserted { stack.append((successor, ordered + 1)) }
                }
            }
        }
        return .violated(
            ordered: longest.ordered, state: longest.configuration.state.values,
            next: nextCalls(of: longest.configuration).map(\.call).reversed())
    }

    /// The answered calls that no unordered call precedes in real time, by falling end time.
    private func nextCalls(of configuration: Configuration) -> [(client: Int, call: Call)] {
        var heads: [(client: Int, call: Call)] = []
        for (client, calls) in answered.enumerated() where Int(configuration.orderedCounts[client]) < calls.count {
            heads.append((client, calls[Int(configuration.orderedCounts[client])]))
        }
        heads.sort { $0.call.endNanoseconds > $1.call.endNanoseconds }
        let limit = heads.last?.call.endNanoseconds ?? .max
        return heads.filter { $0.call.startNanoseconds <= limit }
    }

    /// Equal unknown calls are interchangeable, so only the earliest unused one of each is tried.
    private func unknownSteps(from configuration: Configuration, before limitNanoseconds: Int64) -> [Configuration] {
        var tried: Set<Operation> = []
        var steps: [Configuration] = []
        for (index, call) in unknown.enumerated() where !configuration.usesUnknown[index] {
            guard call.startNanoseconds <= limitNanoseconds else { break }
            guard tried.insert(call.operation).inserted else { continue }
            for state in configuration.state.successors(after: call) {
                var successor = configuration
                successor.usesUnknown[index] = true
                successor.state = state
                steps.append(successor)
            }
        }
        return steps
    }
}
