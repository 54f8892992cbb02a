/// A set of the 256 partitions, in order.

public struct PartitionSet: Sendable, Equatable {
    private var words: (UInt64, UInt64, UInt64, UInt64) = (0, 0, 0, 0)

    public init() {}

    public init(_ partition: Int) { insert(partition) }

    public init(_ partitions: some Sequence<Int>) {
        for partition in partitions { insert(partition) }
    }

    public static let all: PartitionSet = {
        var set = PartitionSet()
        set.words = (.max, .max, .max, .max)
        return set
    }()

    public static func == (left: PartitionSet, right: PartitionSet) -> Bool { left.words == right.words }

    public var isEmpty: Bool { words.0 | words.1 | words.2 | words.3 == 0 }

    public mutating func insert(_ partition: Int) {
        let bit = UInt64(1) << UInt64(partition & 63)
        switch partition >> 6 {
        case 0: words.0 |= bit
        case 1: words.1 |= bit
        case 2: words.2 |= bit
        default: words.3 |= bit
        }
    }

    public func contains(_ partition: Int) -> Bool {
        let word =
            switch partition >> 6 {
            case 0: words.0
            case 1: words.1
            case 2: words.2
            default: words.3
            }
        return word >> UInt64(partition & 63) & 1 == 1
    }

    public mutating func formUnion(_ other: PartitionSet) {
        words.0 |= other.words.0
        words.1 |= other.words.1
        words.2 |= other.words.2
        words.3 |= other.words.3
    }

    public func union(_ other: PartitionSet) -> PartitionSet {
        var union = self
        union.formUnion(other)
        return union
    }

    public func intersects(_ other: PartitionSet) -> Bool {
        let low = (words.0 & other.words.0) | (words.1 & other.words.1)
        return low | (words.2 & other.words.2) | (words.3 & other.words.3) != 0
    }

    public func intersection(_ other: PartitionSet) -> PartitionSet { complement.union(other.complement).complement }

    public func subtracting(_ other: PartitionSet) -> PartitionSet { complement.union(other).complement }

    public func isSubset(of other: PartitionSet) -> Bool { !intersects(other.complement) }

    public mutating func remove(_ partition: Int) { self = subtracting(PartitionSet(partition)) }

    public var count: Int {
        words.0.nonzeroBitCount + words.1.nonzeroBitCount + words.2.nonzeroBitCount + words.3.nonzeroBitCount
    }

    /// Ascending.
    public var array: [Int] {
        var partitions: [Int] = []
        forEach { partitions.append($0) }
        return partitions
    }

    public var complement: PartitionSet {
        var others = PartitionSet()
        others.words = (~words.0, ~words.1, ~words.2, ~words.3)
        return others
    }

    /// Visits the partitions in ascending order.
    @inline(__always)
    public func forEach(_ body: (Int) -> Void) {
        Self.visit(words.0, 0, body)
        Self.visit(words.1, 64, body)
        Self.visit(words.2, 128, body)
        Self.visit(words.3, 192, body)
    }

    @inline(__always)
    private static func visit(_ word: UInt64, _ base: Int, _ body: (Int) -> Void) {
        var rest = word
        while rest != 0 {
            body(base + rest.trailingZeroBitCount)
            rest &= rest &- 1
        }
    }
}
