/// Parses doubles: client-supplied scores, weights and coordinates as Redis parses them, and a2's own output.

extension Double {
    /// Parses a decimal as strtod does. Nil for invalid input, NaN, overflow to infinity and underflow to zero.
    public init?(text: ByteView) {
        if let short = Self(short: text) {
            self = short
            return
        }
        guard let precise = LongDouble(text: text), let value = Double(text.string) else { return nil }
        if value.isInfinite && precise.isFinite || value.isZero && !precise.isZero { return nil }
        self = value
    }

    /// The fast path, for so few digits that double arithmetic rounds correctly. Covers nearly every score.
    private init?(short text: ByteView) {
        guard text.count > 0, text.count <= 17 else { return nil }
        let isNegative = text.start[0] == UInt8(ascii: "-")
        let first = isNegative ? 1 : 0
        var magnitude: UInt64 = 0
        var point = -1
        for index in first..<text.count {
            let digit = text.start[index] &- 48
            if digit < 10 {
                magnitude = magnitude &* 10 &+ UInt64(digit)
            } else if text.start[index] == UInt8(ascii: "."), point < 0 {
                point = index
            } else {
                return nil
            }
        }
        guard text.count - first > (point < 0 ? 0 : 1), magnitude <= 1 << 53 else { return nil }
        var value = Double(Int64(truncatingIfNeeded: magnitude))
        if point >= 0 { value /= Self.powersOfTen[text.count - 1 - point] }
        self = isNegative ? -value : value
    }

    /// Exactly representable as doubles.
    private static let powersOfTen: [Double] = [
        1, 1e1, 1e2, 1e3, 1e4, 1e5, 1e6, 1e7, 1e8, 1e9, 1e10, 1e11, 1e12, 1e13, 1e14, 1e15, 1e16, 1e17,
    ]

    /// An integer with the same sort order. Both zeros map to the same value.
    @inline(__always)
    public var orderedBits: UInt64 {
        let bits = (self + 0).bitPattern
        return bits >> 63 == 1 ? ~bits : bits | 1 << 63
    }
}
