/// How much of a run was judged. A soak adds up the tallies of its seeds.

struct Tally: Equatable, Codable {
    struct Replies: Equatable, Codable {
        /// The number of replies, excluding those of failed nodes.
        var count = 0
        /// The number of errors, delays and stale answers that an excuse has covered.
        var excusedCount = 0
        /// The number of calls for which an error would have been excused.
        var excusableCount = 0
    }

    /// The counts of replies, by the name of the workload.
    var replies: [String: Replies] = [:]
    /// How often each `Excuse` was used, by its name.
    var uses: [String: Int] = [:]
    /// The longest time in the quiet end of a run that a2 took to do what was awaited.
    var longestWaitMilliseconds: Int64 = 0

    mutating func add(_ other: Tally) {
        replies.merge(other.replies) {
            Replies(
                count: $0.count + $1.count, excusedCount: $0.excusedCount + $1.excusedCount,
                excusableCount: $0.excusableCount + $1.excusableCount)
        }
        uses.merge(other.uses, uniquingKeysWith: +)
        longestWaitMilliseconds = max(longestWaitMilliseconds, other.longestWaitMilliseconds)
    }

    var lines: [String] {
        let workloads = replies.sorted { $0.key < $1.key }.map { name, replies in
            func percent(without part: Int) -> Double {
                Double(1000 * (replies.count - part) / max(replies.count, 1)) / 10
            }
            return "\(name): \(replies.count) replies, \(percent(without: replies.excusedCount))% right without an "
                + "excuse, \(percent(without: replies.excusableCount))% at a time when no error was allowed"
        }
        return workloads + Excuse.allCases.map { "excuse \($0): used \(uses[$0.rawValue] ?? 0) times" }
            + ["longest wait in a quiet end: \(longestWaitMilliseconds) ms"]
    }
}

extension SimulatedCluster {
    /// Fails the run unless there is an excuse.
    func require(_ excuse: Excuse?, for text: @autoclosure () -> String) {
        guard let excuse else { return fail(text()) }
        note("excused as \(excuse): \(text().prefix(200))", level: 2)
        tally.uses[excuse.rawValue, default: 0] += 1
    }
}
