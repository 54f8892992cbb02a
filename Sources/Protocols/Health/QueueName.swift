/// Recognizes the keys of job queues by their names, for a queue whose workers have not been seen.

public struct QueueName {
    private let lowercased: [UInt8]

    private static let waitingWords: [StaticString] = [
        "queue", "job", "task", "celery", "work", "schedule", "retry", "delay", "defer", "wait", "due",
    ]
    /// Job libraries keep their history in sets and lists with similar names.
    private static let historyWords: [StaticString] = [
        "finished", "failed", "dead", "completed", "canceled", "results", "wip", "started", "executions",
    ]

    public init(_ key: some Sequence<UInt8>) { lowercased = key.map { $0 &- 0x41 < 26 ? $0 | 0x20 : $0 } }

    private func has(_ word: StaticString) -> Bool {
        let length = word.utf8CodeUnitCount
        return (0..<max(lowercased.count - length + 1, 0)).contains { start in
            (0..<length).allSatisfy { lowercased[start + $0] == word.utf8Start[$0] }
        }
    }

    /// The name alone is reason enough to expect a worker.
    public var isCertain: Bool { (has("queue") || lowercased.elementsEqual("celery".utf8)) && !isOfHistory }

    public var isLikely: Bool {
        // Celery keeps the jobs of each priority in a list of their own.
        lowercased.dropLast().suffix(2).elementsEqual([0x06, 0x16])
            || Self.waitingWords.contains(where: has) && !isOfHistory
    }

    public var isOfHistory: Bool { Self.historyWords.contains(where: has) }

    /// Unix milliseconds for a number of seconds or milliseconds that looks like a date of this century, as the score of
    /// a scheduled job does.
    public static func time(of number: Double) -> Int64? {
        [number * 1000, number].first { 1e12..<4.2e12 ~= $0 }.map { Int64($0) }
    }
}
