/// Sorted set ranges: by rank, by score or lexicographic.
import A2Base
import A2CRDT
import A2Keyspace
import A2NodeState

extension Double {
    /// Parses like strtod: leading space and anything after a NUL are ignored. An empty string is zero, and overflow
    /// gives infinity.
    public init?(loosely text: ByteView) {
        var digits = text.firstIndex(of: 0).map { text.slice(0, $0) } ?? text
        while digits.count > 0, digits[0] == 32 || 9...13 ~= digits[0] { digits = digits.dropFirst(1) }
        if digits.isEmpty {
            self = 0
        } else if let number = Double(text: digits) {
            self = number
        } else {
            guard let number = Double(digits.string), !number.isNaN else { return nil }
            self = number
        }
    }
}

public enum MemberRange {
    case places(Int64, Int64)
    case scores(ScoreBound, ScoreBound)
    case names(NameBound, NameBound)

    public struct ScoreBound {
        let score: Double
        let isExclusive: Bool

        init?(_ text: ByteView) {
            isExclusive = text.count > 0 && text[0] == UInt8(ascii: "(")
            guard let score = Double(loosely: isExclusive ? text.dropFirst(1) : text) else { return nil }
            self.score = score
        }
    }

    public enum NameBound {
        case first, last
        case name(ByteView, isExclusive: Bool)

        init?(_ text: ByteView) {
            guard text.count > 0 else { return nil }
            switch text[0] {
            case UInt8(ascii: "-") where text.count == 1: self = .first
            case UInt8(ascii: "+") where text.count == 1: self = .last
            case UInt8(ascii: "["): self = .name(text.dropFirst(1), isExclusive: false)
            case UInt8(ascii: "("): self = .name(text.dropFirst(1), isExclusive: true)
            default: return nil
            }
        }
    }

    public enum Kind: Sendable {
        case places, scores, names
    }

    /// Parses a range from two arguments, the lower bound first.
    public init(_ kind: Kind, _ low: ByteView, _ high: ByteView) throws(CommandError) {
        switch kind {
        case .places:
            guard let start = low.canonicalInteger, let stop = high.canonicalInteger else { throw .notInteger }
            self = .places(start, stop)
        case .scores:
            guard let low = ScoreBound(low), let high = ScoreBound(high) else {
                throw .fixed("ERR min or max is not a float")
            }
            self = .scores(low, high)
        case .names:
            guard let low = NameBound(low), let high = NameBound(high) else {
                throw .fixed("ERR min or max not valid string range item")
            }
            self = .names(low, high)
        }
    }
}

extension CollectionHandle {
    /// The ranks of the members in a range. With `reversed`, rank arguments count from the highest score.
    public func places(of range: MemberRange, reversed: Bool = false) -> Range<Int> {
        let places: Range<Int>
        switch range {
        case .places(let start, let stop):
            let found = Range(from: start, through: stop, of: count)
            return reversed ? count - found.upperBound..<count - found.lowerBound : found
        case .scores(let low, let high):
            let first = count(below: low.score, includingEqual: low.isExclusive)
            places = first..<max(first, count(below: high.score, includingEqual: !high.isExclusive))
        case .names(let low, let high):
            let first = place(of: low, isLow: true)
            places = first..<max(first, place(of: high, isLow: false))
        }
        return places
    }

    private func place(of bound: MemberRange.NameBound, isLow: Bool) -> Int {
        switch bound {
        case .first: 0
        case .last: count
        case .name(let name, let isExclusive): count(before: name, includingEqual: isLow == isExclusive)
        }
    }
}
