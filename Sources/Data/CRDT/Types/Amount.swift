/// A counter amount: an exact decimal, so that sums are independent of order and grouping.
///
/// Replicas fold increments into a value at different times. With binary floating point each grouping would round
/// differently and nodes would disagree in the last digit, so sums are integers in units of 10⁻¹⁷, the last digit that
/// INCRBYFLOAT prints. The author of an INCRBYFLOAT computes in `LongDouble` as Redis does and replicates the exact
/// difference between the two printed values. Arithmetic wraps: only the total must fit.
import A2Base

public struct Amount: Equatable, Sendable {
    public var units: Int128

    public static let zero = Amount(units: 0)
    public static let unitsPerOne: Int128 = 100_000_000_000_000_000
    public static let fractionDigits = 17

    public init(units: Int128) { self.units = units }

    public init(_ integer: Int64) { units = Int128(integer) * Self.unitsPerOne }

    /// The value as an Int64, if it is exactly one.
    public var integer: Int64? {
        let (quotient, remainder) = units.quotientAndRemainder(dividingBy: Self.unitsPerOne)
        return remainder == 0 ? Int64(exactly: quotient) : nil
    }

    public var isWhole: Bool { units % Self.unitsPerOne == 0 }

    public static func + (left: Amount, right: Amount) -> Amount { Amount(units: left.units &+ right.units) }
    public static func - (left: Amount, right: Amount) -> Amount { Amount(units: left.units &- right.units) }
    public static func += (left: inout Amount, right: Amount) { left.units &+= right.units }

    /// Parses a decimal (sign, digits, point, exponent). Nil if it is malformed, out of range or has more than 17
    /// fraction digits.
    public init?(decimal text: ByteView) {
        guard let (amount, isExact) = Self.read(text), isExact else { return nil }
        self = amount
    }

    /// Parses a decimal and rounds it to the 17 fraction digits that INCRBYFLOAT prints.
    public init?(rounding text: ByteView) {
        guard let (amount, _) = Self.read(text) else { return nil }
        self = amount
    }

    private static func read(_ text: ByteView) -> (amount: Amount, isExact: Bool)? {
        if let integer = text.canonicalInteger { return (Amount(integer), true) }
        var scanner = DecimalScanner(text)
        guard let units = scanner.units() else { return nil }
        return (Amount(units: units), scanner.isExact)
    }

    /// Decimal text without trailing zeros, as INCR and INCRBYFLOAT store it.
    public var text: [UInt8] {
        let (whole, fraction) = units.magnitude.quotientAndRemainder(dividingBy: Self.unitsPerOne.magnitude)
        var text = ByteBuffer(capacity: 64)
        if units < 0 { text.append(UInt8(ascii: "-")) }
        if let small = UInt64(exactly: whole) { text.append(decimal: small) } else { text.append(String(whole)) }
        guard fraction > 0 else { return text.array }
        // A leading 1 keeps the fraction's leading zeros, and then becomes the point.
        let point = text.count
        text.append(decimal: UInt64(fraction + Self.unitsPerOne.magnitude))
        text.patch(littleEndian: UInt8(ascii: "."), at: point)
        while text.view[text.count - 1] == UInt8(ascii: "0") { text.truncate(to: text.count - 1) }
        return text.array
    }
}

/// Reads one decimal number into units of 10⁻¹⁷.
private struct DecimalScanner {
    private let text: ByteView
    private var at = 0
    private var magnitude: UInt128 = 0
    /// The power of ten `magnitude` is to be multiplied with.
    private var power = 0
    private var trailingZeros = 0
    /// False once a nonzero digit has been dropped.
    private(set) var isExact = true

    init(_ text: ByteView) { self.text = text }

    mutating func units() -> Int128? {
        // Redis reads numbers of at most this length.
        guard text.count > 0, text.count < 5 * 1024 else { return nil }
        let negative = text[0] == UInt8(ascii: "-")
        if negative || text[0] == UInt8(ascii: "+") { at = 1 }
        let whole = digits(fraction: false)
        var fraction = 0
        if at < text.count, text[at] == UInt8(ascii: ".") {
            at += 1
            fraction = digits(fraction: true)
        }
        guard whole + fraction > 0 else { return nil }
        if at < text.count, text[at] | 0x20 == UInt8(ascii: "e") {
            at += 1
            guard let exponent = exponent() else { return nil }
            power += exponent
        }
        guard at == text.count else { return nil }
        return scaled(negative: negative)
    }

    /// Consumes the digits at `at`, and returns how many there were. Digits beyond the available precision count as
    /// zeros.
    private mutating func digits(fraction: Bool) -> Int {
        let first = at
        while at < text.count, text[at] &- 48 < 10 {
            let digit = text[at] &- 48
            if fraction { power -= 1 }
            if digit != 0, isExact, multiply(byTenTo: magnitude == 0 ? 1 : trailingZeros + 1) {
                magnitude += UInt128(digit)
                trailingZeros = 0
            } else {
                if digit != 0 { isExact = false }
                trailingZeros += 1
            }
            at += 1
        }
        return at - first
    }

    private mutating func multiply(byTenTo exponent: Int) -> Bool {
        if magnitude == 0 { return true }
        guard exponent < 39 else { return false }
        var result = magnitude
        for _ in 0..<exponent {
            let (product, overflow) = result.multipliedReportingOverflow(by: 10)
            // Leave room to add a digit.
            if overflow || product > UInt128.max - 10 { return false }
            result = product
        }
        magnitude = result
        return true
    }

    private mutating func exponent() -> Int? {
        var negative = false
        if at < text.count, text[at] == UInt8(ascii: "-") || text[at] == UInt8(ascii: "+") {
            negative = text[at] == UInt8(ascii: "-")
            at += 1
        }
        let first = at
        var value = 0
        while at < text.count, text[at] &- 48 < 10 {
            value = min(value * 10 + Int(text[at] &- 48), 1_000_000)
            at += 1
        }
        return at == first ? nil : negative ? -value : value
    }

    private mutating func scaled(negative: Bool) -> Int128? {
        if magnitude == 0 { return 0 }
        let exponent = power + trailingZeros + Amount.fractionDigits
        if exponent < 0 { round(digits: -exponent) }
        if exponent > 0, !multiply(byTenTo: exponent) { return nil }
        guard let value = Int128(exactly: magnitude) else { return nil }
        return negative ? -value : value
    }

    /// Drops the last digits, rounding half up.
    private mutating func round(digits: Int) {
        isExact = false
        var dropped: UInt128 = 0
        // The magnitude has fewer than 40 digits.
        for _ in 0..<min(digits, 40) { (magnitude, dropped) = magnitude.quotientAndRemainder(dividingBy: 10) }
        if dropped >= 5 { magnitude += 1 }
    }
}
