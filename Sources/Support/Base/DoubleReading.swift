/// Parses doubles: client-supplied scores, weights and coordinates as Redis parses them, and a2's own output.

extension Double {
    /// Parses a decimal as strtod does. Nil for invalid input, NaN, overflow to infinity and underflow to zero.
    public init?(text: ByteView) {
        if let plain = PlainDecimal(text) {
            self = plain.double
            return
        }
        guard let precise = LongDouble(text: text), let value = Double(text.string) else { return nil }
        if value.isInfinite && precise.isFinite || value.isZero && !precise.isZero { return nil }
        self = value
    }

    /// An integer with the same sort order. Both zeros map to the same value.
    @inline(__always)
    public var orderedBits: UInt64 {
        let bits = (self + 0).bitPattern
        return bits >> 63 == 1 ? ~bits : bits | 1 << 63
    }
}

/// A decimal of up to 19 digits without an exponent, which integer arithmetic converts exactly. Nearly every score is
/// one, and so are the numbers of an embedding.
public struct PlainDecimal {
    private var digits: UInt64 = 0
    private var decimals = 0
    private let isNegative: Bool

    /// The most decimals: 5^27 is the highest power of five that fits in 64 bits.
    private static var decimalsMax: Int { 27 }
    private static let powersOfFive = Array(sequence(first: 1 as UInt64) { $0 &* 5 }.prefix(decimalsMax + 1))

    public init?(_ text: ByteView) {
        guard text.count > 0, text.count <= Self.decimalsMax else { return nil }
        isNegative = text.start[0] == UInt8(ascii: "-")
        let first = isNegative ? 1 : 0
        var point = -1
        var index = first
        while index < text.count {
            if index &+ 8 <= text.count, digits < 100_000_000_000, let eight = Self.digits(in: text.word64(at: index)) {
                digits = digits &* 100_000_000 &+ eight
                index &+= 8
                continue
            }
            let digit = text.start[index] &- 48
            if digit < 10, digits < 1_000_000_000_000_000_000 {
                digits = digits &* 10 &+ UInt64(digit)
            } else if text.start[index] == UInt8(ascii: "."), point < 0 {
                point = index
            } else {
                return nil
            }
            index &+= 1
        }
        guard text.count - first > (point < 0 ? 0 : 1) else { return nil }
        if point >= 0 { decimals = text.count - 1 - point }
    }

    /// The number that eight bytes spell, if all are digits. Neighbours are joined in three steps.
    @inline(__always)
    private static func digits(in word: UInt64) -> UInt64? {
        let ones = word &- 0x3030_3030_3030_3030
        guard (ones | (ones &+ 0x7676_7676_7676_7676)) & 0x8080_8080_8080_8080 == 0 else { return nil }
        let twos = (ones &* 10 &+ ones >> 8) & 0x00FF_00FF_00FF_00FF
        let fours = (twos &* 100 &+ twos >> 16) & 0x0000_FFFF_0000_FFFF
        return (fours &* 10000 &+ fours >> 32) & 0xFFFF_FFFF
    }

    public var double: Double { isNegative ? -Self.double(digits, decimals) : Self.double(digits, decimals) }

    /// The double that is nearest to `digits / 10^decimals`.
    private static func double(_ digits: UInt64, _ decimals: Int) -> Double {
        if decimals == 0 || digits == 0 { return Double(digits) }
        let divisor = powersOfFive[decimals]
        // The quotient gets 63 or 64 bits, and its lowest stands for the remainder, so that it rounds only once.
        let dividend = UInt128(digits << digits.leadingZeroBitCount) << 63
        let (quotient, remainder) = (divisor << divisor.leadingZeroBitCount).dividingFullWidth(
            (UInt64(truncatingIfNeeded: dividend >> 64), UInt64(truncatingIfNeeded: dividend)))
        let exponent = divisor.leadingZeroBitCount - digits.leadingZeroBitCount - 63 - decimals
        return Double(quotient | min(remainder, 1)) * Double(bitPattern: UInt64(1023 + exponent) << 52)
    }

    /// Whether this decimal has a fraction and is how its double is printed: no shorter decimal parses to that double,
    /// and none of the same length is nearer to it. False in a tie.
    public var isShortest: Bool {
        guard decimals > 0, digits % 10 != 0 else { return false }
        // A double keeps any fifteen digits.
        if digits < 1_000_000_000_000_000 { return true }
        let value = Self.double(digits, decimals)
        guard case let shift = 1075 - Int(value.exponentBitPattern) - decimals, 1..<120 ~= shift else { return false }
        // In units of 10^-decimals / 2^shift, the double is exactly `scaled`, and the next one is `gap` away.
        let gap = UInt128(Self.powersOfFive[decimals])
        let scaled = UInt128(value.significandBitPattern | 1 << 52) &* gap
        func doubleDistance(to digits: UInt64) -> UInt128 {
            let other = UInt128(digits) &<< UInt128(truncatingIfNeeded: shift)
            return 2 &* (max(other, scaled) &- min(other, scaled))
        }
        let shorter = digits - digits % 10
        return doubleDistance(to: digits) < 1 &<< UInt128(truncatingIfNeeded: shift)
            && doubleDistance(to: shorter) > gap && doubleDistance(to: shorter + 10) > gap
    }
}
