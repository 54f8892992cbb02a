/// Union, intersection and difference of sorted sets. Members of plain sets have the score 1.
import A2Base
import A2CRDT
import A2Commands
import A2Keyspace
import A2NodeState
import A2RESP

let sortedSetAlgebraCommands: [Command] =
    [
        reading(
            "ZUNION",
            summary:
                "Lists the members that occur in any of the inputs, ordered by their combined score. Members of a plain set score 1.",
            complexity: sumComplexity,
            arguments:
                "numkeys key [key ...] [WEIGHTS weight [weight ...]] [AGGREGATE <SUM | MIN | MAX | COUNT>] [WITHSCORES]",
            operation: .union),
        reading(
            "ZINTER",
            summary:
                "Lists the members that occur in all of the inputs, ordered by their combined score. Members of a plain set score 1.",
            complexity: intersectionComplexity,
            arguments:
                "numkeys key [key ...] [WEIGHTS weight [weight ...]] [AGGREGATE <SUM | MIN | MAX | COUNT>] [WITHSCORES]",
            operation: .intersection),
        reading(
            "ZDIFF",
            summary: "Lists the members of the first input that occur in none of the others, ordered by score.",
            complexity: differenceComplexity, arguments: "numkeys key [key ...] [WITHSCORES]", operation: .difference),
        storing(
            "ZUNIONSTORE", summary: "Replaces the destination with the result of ZUNION and replies with its size.",
            since: "2.0.0", complexity: sumComplexity,
            arguments:
                "destination numkeys key [key ...] [WEIGHTS weight [weight ...]] [AGGREGATE <SUM | MIN | MAX | COUNT>]",
            operation: .union),
        storing(
            "ZINTERSTORE", summary: "Replaces the destination with the result of ZINTER and replies with its size.",
            since: "2.0.0", complexity: intersectionComplexity,
            arguments:
                "destination numkeys key [key ...] [WEIGHTS weight [weight ...]] [AGGREGATE <SUM | MIN | MAX | COUNT>]",
            operation: .intersection),
        storing(
            "ZDIFFSTORE", summary: "Replaces the destination with the result of ZDIFF and replies with its size.",
            since: "6.2.0", complexity: differenceComplexity,
            arguments: "destination numkeys key [key ...]", operation: .difference),
        Command(
            name: "ZINTERCARD", arity: -3, flags: [.readOnly, .movableKeys],
            keys: [KeySpec(countedAt: 1, "RO ACCESS")], arguments: "numkeys key [key ...] [LIMIT limit]",
            summary: "Counts the members that occur in all of the inputs, stopping at LIMIT.", since: "7.0.0",
            group: "sorted-set",
            complexity:
                "O(K*N) for K inputs, the smallest of N members."
        ) { (call) throws(CommandError) in
            let request = try SetRequest(call, .intersection, countedAt: 1, .counts)
            var count = 0
            SetOperation.intersection.forEach(request.sources) { _ in
                count += 1
                return count != request.limit
            }
            call.reply.integer(count)
        },
    ]

private let sumComplexity: StaticString =
    "O(K*N + M log M) for K inputs with N members in total, and M members in the result."
private let intersectionComplexity: StaticString =
    "O(K*N + M log M) for K inputs, the smallest of N members, and M members in the result."
private let differenceComplexity: StaticString =
    "O(K*N + M log M) for K inputs, the first of N members, and M members in the result."

private func reading(
    _ name: StaticString, summary: StaticString, complexity: StaticString, arguments: StaticString,
    operation: SetOperation
) -> Command {
    Command(
        name: name, arity: -3, flags: [.readOnly, .movableKeys], keys: [KeySpec(countedAt: 1, "RO ACCESS")],
        arguments: arguments, summary: summary, since: "6.2.0", group: "sorted-set", complexity: complexity
    ) { (call) throws(CommandError) in
        let request = try SetRequest(call, operation, countedAt: 1, .replies)
        try request.requireMemory(for: call)
        let members = request.result()
        call.reply.beginMembers(members.count, withScores: request.withScores)
        members.forEach { call.reply.member($0, request.withScores ? $1 : nil) }
    }
}

private func storing(
    _ name: StaticString, summary: StaticString, since: StaticString, complexity: StaticString,
    arguments: StaticString, operation: SetOperation
) -> Command {
    Command(
        name: name, arity: -4, flags: [.write, .copiesElements, .denyOutOfMemory, .movableKeys],
        keys: [KeySpec(1, 1, "OW UPDATE"), KeySpec(countedAt: 2, "RO ACCESS")], arguments: arguments, summary: summary,
        since: since, group: "sorted-set", complexity: complexity, conflict: storeConflict
    ) { (call) throws(CommandError) in
        if call.storesPrepared(in: 1) { return }
        let members = try SetRequest(call, operation, countedAt: 2, .stores).result()
        call.reply.integer(try call.store(members, in: 1))
    }
}

private struct SetRequest {
    enum Purpose {
        case replies, stores, counts
    }

    enum Aggregate {
        case sum, lowest, highest
        /// The sum of the weights of the inputs that have the member.
        case count

        func callAsFunction(_ left: Double, _ right: Double) -> Double {
            switch self {
            // As in Redis, the sum of infinity and negative infinity is 0, not NaN.
            case .sum, .count: (left + right).isNaN ? 0 : left + right
            case .lowest: min(left, right)
            case .highest: max(left, right)
            }
        }
    }

    let operation: SetOperation
    private(set) var sources: [CollectionHandle?] = []
    private var weights: [Double]
    private var aggregate = Aggregate.sum
    private(set) var withScores = false
    private(set) var limit = 0

    init(
        _ call: borrowing Invocation, _ operation: SetOperation, countedAt: Int, _ purpose: Purpose
    ) throws(CommandError) {
        self.operation = operation
        let arguments = call.arguments
        let keys = try arguments.integer(countedAt)
        guard keys > 0 else {
            throw .built("ERR at least 1 input key is needed for '\(call.commandName)' command")
        }
        guard keys < Int64(arguments.count - countedAt) else { throw .syntax }
        weights = [Double](repeating: 1, count: Int(keys))
        let first = countedAt + 1
        for index in first..<first + Int(keys) { sources.append(try call.setOrSortedSet(index)) }
        var index = first + Int(keys)
        while index < arguments.count {
            if purpose != .counts, operation != .difference, arguments.isWord(index, "weights"),
                arguments.count - index > Int(keys)
            {
                for source in weights.indices {
                    guard let weight = Double(text: arguments[index + 1 + source]) else {
                        throw .fixed("ERR weight value is not a float")
                    }
                    weights[source] = weight
                }
                index += 1 + Int(keys)
            } else if purpose != .counts, operation != .difference, arguments.isWord(index, "aggregate"),
                index + 1 < arguments.count
            {
                if arguments.isWord(index + 1, "sum") {
                    aggregate = .sum
                } else if arguments.isWord(index + 1, "min") {
                    aggregate = .lowest
                } else if arguments.isWord(index + 1, "max") {
                    aggregate = .highest
                } else if arguments.isWord(index + 1, "count") {
                    aggregate = .count
                } else {
                    throw .syntax
                }
                index += 2
            } else if purpose == .replies, arguments.isWord(index, "withscores") {
                withScores = true
                index += 1
            } else if purpose == .counts, arguments.isWord(index, "limit"), index + 1 < arguments.count {
                guard let given = arguments[index + 1].canonicalInteger, given >= 0 else {
                    throw .fixed("ERR LIMIT can't be negative")
                }
                limit = Int(given)
                index += 2
            } else {
                throw .syntax
            }
        }
    }

    func requireMemory(for call: borrowing Invocation) throws(CommandError) {
        let present = sources.compactMap(\.self)
        let largestResult: [CollectionHandle] =
            switch operation {
            case .union: present
            case .intersection: Array(present.sorted { $0.count < $1.count }.prefix(1))
            case .difference: sources.prefix(1).compactMap(\.self)
            }
        try call.requireMemory(
            toList: largestResult.reduce(0) { $0 + $1.count },
            bytes: largestResult.reduce(0) { $0 + $1.key.footprintBytes })
    }

    /// The members of the result with their combined scores, sorted by score.
    func result() -> ScoredNames {
        var members: [(name: [UInt8], score: Double)] = []
        // Redis sums from the smallest set to the largest, which affects rounding.
        let order = sources.indices.sorted { (sources[$0]?.count ?? 0, $0) < (sources[$1]?.count ?? 0, $1) }
        operation.forEach(sources) { name in
            if operation == .difference {
                members.append((name.array, sources[0]?.memberScore(name) ?? 0))
                return true
            }
            var score: Double?
            for source in order {
                guard let present = sources[source]?.memberScore(name) else { continue }
                let weighted = (aggregate == .count ? 1 : present) * weights[source]
                let number = weighted.isNaN ? 0 : weighted
                score = score.map { aggregate($0, number) } ?? number
            }
            members.append((name.array, score ?? 0))
            return true
        }
        members.sort {
            $0.score == $1.score ? $0.name.lexicographicallyPrecedes($1.name) : $0.score < $1.score
        }
        var sorted = ScoredNames()
        for (name, score) in members { name.withView { sorted.append($0, score) } }
        return sorted
    }
}

extension CollectionHandle {
    /// The score of `name`, which is 1 in a plain set. Nil if `name` is not a member.
    fileprivate func memberScore(_ name: ByteView) -> Double? {
        type == .set ? (element(name).exists ? 1 : nil) : score(of: name)
    }
}

extension Invocation {
    fileprivate func setOrSortedSet(_ index: Int) throws(CommandError) -> CollectionHandle? {
        if case .found(let set) = key(index).peekCollection(.set) { return set }
        return try collection(index, .sortedSet)
    }
}
