/// Counts the most frequent values of a stream in bounded memory.

public struct FrequentValues<Value: Equatable & Sendable>: Sendable {
    private var counts: [(value: Value, count: Int)] = []
    public private(set) var total = 0

    private static var valuesMax: Int { 16 }

    public init() {}

    /// The most frequent value. Its count is a lower bound, because the value may have been dropped from the table for
    /// a while.
    public var first: (value: Value, count: Int)? { counts.max { $0.count < $1.count } }

    /// A lower bound of how often such values have occurred.
    public func count(where isIncluded: (Value) -> Bool) -> Int {
        counts.reduce(0) { $0 + (isIncluded($1.value) ? $1.count : 0) }
    }

    public mutating func add(_ value: Value, count: Int = 1) {
        total += count
        if let index = counts.firstIndex(where: { $0.value == value }) {
            counts[index].count += count
        } else if counts.count < Self.valuesMax {
            counts.append((value, count))
        } else if let rarest = counts.indices.min(by: { counts[$0].count < counts[$1].count }) {
            counts[rarest] = (value, count)
        }
    }

    public mutating func merge(_ other: FrequentValues) {
        let sum = total + other.total
        for (value, count) in other.counts { add(value, count: count) }
        total = sum
    }
}
