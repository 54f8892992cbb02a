/// The arguments of ZRANGE and its variants.
import A2Base
import A2CRDT
import A2Keyspace
import A2NodeState
import A2RESP

/// The parsed arguments of a range command.
public struct RangeRequest {
    public let source: Int
    let range: MemberRange
    public private(set) var reversed: Bool
    public private(set) var withScores = false
    private var offset: Int64 = 0
    private var limit: Int64 = -1

    /// `kind` and `reversed` are passed if the command's name determines them.
    public init(
        _ arguments: Arguments, source: Int, kind given: MemberRange.Kind? = nil, reversed direction: Bool? = nil,
        stores: Bool = false
    ) throws(CommandError) {
        var kind = given
        var reversed = direction
        var hasLimit = false
        var index = source + 3
        while index < arguments.count {
            if !stores, arguments.isWord(index, "withscores") {
                withScores = true
            } else if index + 2 < arguments.count, arguments.isWord(index, "limit") {
                offset = try arguments.integer(index + 1)
                limit = try arguments.integer(index + 2)
                hasLimit = true
                index += 2
            } else if direction == nil, arguments.isWord(index, "rev") {
                reversed = true
            } else if kind == nil, arguments.isWord(index, "bylex") {
                kind = .names
            } else if kind == nil, arguments.isWord(index, "byscore") {
                kind = .scores
            } else {
                throw .syntax
            }
            index += 1
        }
        if hasLimit, (kind ?? .places) == .places {
            guard limit == -1 else {
                throw .fixed("ERR syntax error, LIMIT is only supported in combination with either BYSCORE or BYLEX")
            }
            // Redis treats a count of -1 as no LIMIT, and ignores the offset.
            offset = 0
        }
        if withScores, kind == .names {
            throw .fixed("ERR syntax error, WITHSCORES not supported in combination with BYLEX")
        }
        self.source = source
        self.reversed = reversed ?? false
        // In reverse order the upper bound comes first.
        let isSwapped = self.reversed && (kind ?? .places) != .places
        let low = arguments[source + (isSwapped ? 2 : 1)]
        let high = arguments[source + (isSwapped ? 1 : 2)]
        range = try MemberRange(kind ?? .places, low, high)
    }

    public func places(in members: CollectionHandle) -> Range<Int> {
        let found = members.places(of: range, reversed: reversed)
        guard offset >= 0, offset < Int64(found.count) else { return 0..<0 }
        let kept = limit < 0 ? found.count - Int(offset) : min(Int(clamping: limit), found.count - Int(offset))
        let first = reversed ? found.upperBound - Int(offset) - kept : found.lowerBound + Int(offset)
        return first..<first + kept
    }
}

extension Invocation {
    /// How many members a ZRANGESTORE would store.
    var storedRangeCount: Int {
        guard case .found(let members) = key(2).peekCollection(.sortedSet) else { return 0 }
        return (try? RangeRequest(arguments, source: 2, stores: true))?.places(in: members).count ?? 0
    }
}
