/// Redis' glob patterns, including their quirks: `*`, `?`, `[a-z]`, `[^x]`, `\x`.
///
/// Every element but `*` takes exactly one byte, so the stars divide a pattern into segments of fixed length, and the
/// leftmost match of each segment is as good as any. A segment is first tried position by position, which allocates nothing.
/// Once that has cost too much, the last segment is compared with the end of the text, and an inner one is found with the
/// Shift-And algorithm (Baeza-Yates and Gonnet, 1992). A match is thus linear in both lengths, with one word operation per
/// byte of text for every 64 elements of an inner segment. See `isTooComplex` for the bound on that factor.
///
/// The quirks: a class without `]` extends to the end of the pattern; `]` may end a range, which leaves the class open;
/// ranges compare signed bytes; a pattern with more than a thousand runs of `*` matches nothing; an empty string
/// matches only the empty pattern and, in `matchesName`, a single `*`.
public struct GlobPattern {
    private let pattern: ByteView
    private let ignoresCase: Bool

    private static let starRunsMax = 1000
    public static let innerSegmentElementsMax = 32_768

    /// Valid as long as `pattern` is.
    public init(_ pattern: ByteView, ignoresCase: Bool = false) {
        self.pattern = pattern
        self.ignoresCase = ignoresCase
    }

    /// A single `*`, for which commands skip matching.
    public var matchesEverything: Bool { pattern.count == 1 && isStar(0) }

    /// Whether more than `innerSegmentElementsMax` elements lie between two stars. No linear search for a sequence of
    /// classes is known, so commands refuse such a pattern.
    public var isTooComplex: Bool {
        guard pattern.count > Self.innerSegmentElementsMax else { return false }
        var at = segment(at: 0).end
        while at < pattern.count {
            let (elements, end) = segment(at: at + 1)
            if elements > Self.innerSegmentElementsMax, end < pattern.count { return true }
            at = end
        }
        return false
    }

    /// Matches as KEYS and SCAN do: a single `*` also matches the empty name.
    public func matchesName(_ name: ByteView) -> Bool { matchesEverything || matches(name) }

    public func matches(_ text: ByteView) -> Bool {
        guard !text.isEmpty else { return pattern.isEmpty }
        var at = 0
        var textAt = 0
        guard matchSegment(&at, text, &textAt) else { return false }
        var starRuns = 0
        while at < pattern.count {
            while at < pattern.count, isStar(at) { at += 1 }
            if at == pattern.count { return true }
            starRuns += 1
            guard starRuns <= Self.starRunsMax, findSegment(&at, text, &textAt) else { return false }
        }
        return textAt == text.count
    }

    // MARK: segments

    /// Whether the segment at `at` matches the text at `textAt`. Both advance past the match, or to just after the
    /// pattern's element that fails.
    @inline(__always)
    private func matchSegment(_ at: inout Int, _ text: ByteView, _ textAt: inout Int) -> Bool {
        while at < pattern.count, !isStar(at) {
            countVisit()
            guard textAt < text.count, accepts(nextElement(&at), text[textAt]) else { return false }
            textAt += 1
        }
        return true
    }

    /// Advances both indexes past the leftmost match of a segment that follows a star.
    private func findSegment(_ at: inout Int, _ text: ByteView, _ textAt: inout Int) -> Bool {
        let segmentAt = at
        var start = textAt
        var budget = 1024
        while budget > 0 {
            at = segmentAt
            textAt = start
            let isMatch = matchSegment(&at, text, &textAt)
            if isMatch, at < pattern.count || textAt == text.count { return true }
            if textAt == text.count { return false }
            start += 1
            budget += 8 - (at - segmentAt)
        }
        let (elements, end) = segment(at: segmentAt)
        guard elements <= text.count - start else { return false }
        if end == pattern.count {
            at = segmentAt
            textAt = text.count - elements
            return matchSegment(&at, text, &textAt)
        }
        guard let length = search(segmentAt: segmentAt, elements: elements, in: text.dropFirst(start)) else {
            return false
        }
        at = end
        textAt = start + length
        return true
    }

    private func segment(at start: Int) -> (elements: Int, end: Int) {
        var elements = 0
        var at = start
        while at < pattern.count, !isStar(at) {
            _ = nextElement(&at)
            elements += 1
        }
        return (elements, at)
    }

    /// Returns the end of the leftmost match. Bit `i` of the state says that the first `i + 1` elements match the bytes
    /// read last; bit `i` of a byte's mask, that element `i` accepts the byte.
    @inline(never)
    private func search(segmentAt: Int, elements: Int, in text: ByteView) -> Int? {
        let words = (elements + 63) / 64
        let masks = UnsafeMutablePointer<UInt64>.allocate(capacity: 257 * words)
        masks.initialize(repeating: 0, count: 257 * words)
        defer { masks.deallocate() }
        let state = masks + 256 * words
        var at = segmentAt
        for index in 0..<elements {
            let element = nextElement(&at)
            let column = masks + index / 64
            let bit = UInt64(1) << UInt64(index % 64)
            if case .literal(let byte) = element, !ignoresCase {
                column[Int(byte) * words] |= bit
                continue
            }
            for byte in UInt8.min...UInt8.max where accepts(element, byte) { column[Int(byte) * words] |= bit }
        }
        let lastBit = UInt64(1) << UInt64((elements - 1) % 64)
        // The words of the state from this index on are zero.
        var activeWords = 1
        for position in 0..<text.count {
            let mask = masks + Int(text[position]) * words
            if activeWords < words, state[activeWords - 1] >> 63 != 0 { activeWords += 1 }
            var word = activeWords - 1
            while word > 0 {
                state[word] = (state[word] << 1 | state[word &- 1] >> 63) & mask[word]
                word &-= 1
            }
            state[0] = (state[0] << 1 | 1) & mask[0]
            if state[words - 1] & lastBit != 0 { return position + 1 }
            while activeWords > 1, state[activeWords - 1] == 0 { activeWords -= 1 }
        }
        return nil
    }

    // MARK: elements

    private enum Element {
        case literal(UInt8)
        case anyByte
        /// Escaped members are always case-sensitive.
        case byteClass(members: ByteSet, escaped: ByteSet, isNegated: Bool)
    }

    @inline(__always)
    private func isStar(_ index: Int) -> Bool { pattern[index] == UInt8(ascii: "*") }

    @inline(__always)
    private func accepts(_ element: Element, _ byte: UInt8) -> Bool {
        switch element {
        case .literal(let literal): folded(literal) == folded(byte)
        case .anyByte: true
        case .byteClass(let members, let escaped, let isNegated):
            (members.contains(folded(byte)) || escaped.contains(byte)) != isNegated
        }
    }

    @inline(__always)
    private func nextElement(_ at: inout Int) -> Element {
        let first = pattern[at]
        at += 1
        switch first {
        case UInt8(ascii: "?"): return .anyByte
        case UInt8(ascii: "["): return nextClass(&at)
        case UInt8(ascii: "\\") where at < pattern.count:
            at += 1
            return .literal(pattern[at - 1])
        default: return .literal(first)
        }
    }

    private func nextClass(_ at: inout Int) -> Element {
        let end = pattern.count
        let isNegated = at < end && pattern[at] == UInt8(ascii: "^")
        if isNegated { at += 1 }
        var members = ByteSet()
        var escaped = ByteSet()
        while at < end {
            if pattern[at] == UInt8(ascii: "\\"), at + 1 < end {
                at += 1
                escaped.insert(pattern[at])
            } else if pattern[at] == UInt8(ascii: "]") {
                at += 1
                break
            } else if at + 2 < end, pattern[at + 1] == UInt8(ascii: "-") {
                let left = pattern[at]
                let right = pattern[at + 2]
                let isAscending = Int8(bitPattern: left) <= Int8(bitPattern: right)
                members.insert(from: folded(isAscending ? left : right), through: folded(isAscending ? right : left))
                at += 2
            } else {
                members.insert(folded(pattern[at]))
            }
            at += 1
        }
        return .byteClass(members: members, escaped: escaped, isNegated: isNegated)
    }

    @inline(__always)
    private func folded(_ byte: UInt8) -> UInt8 { ignoresCase ? asciiLowercased(byte) : byte }
}

/// Ranges are those of signed bytes: the low seven bits number a bit in the half that the sign selects.
private struct ByteSet {
    private var negative: UInt128 = 0
    private var positive: UInt128 = 0

    func contains(_ byte: UInt8) -> Bool { (byte < 128 ? positive : negative) &>> UInt128(byte & 127) & 1 != 0 }

    mutating func insert(_ byte: UInt8) {
        let bit = UInt128(1) &<< UInt128(byte & 127)
        if byte < 128 { positive |= bit } else { negative |= bit }
    }

    mutating func insert(from first: UInt8, through last: UInt8) {
        let low = Int(Int8(bitPattern: first))
        let high = Int(Int8(bitPattern: last))
        negative |= Self.bits(low + 128, min(high + 128, 127))
        positive |= Self.bits(max(low, 0), high)
    }

    private static func bits(_ low: Int, _ high: Int) -> UInt128 {
        low > high ? 0 : (UInt128.max << low) & (UInt128.max >> (127 - high))
    }
}
