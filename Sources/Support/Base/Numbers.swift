/// Decimal formatting and parsing of integers, as strict as in Redis.
import A2CIntrinsics

/// Two digits at a time: "00" to "99".
private let digitPairs: StaticString =
    "00010203040506070809101112131415161718192021222324252627282930313233343536373839404142434445464748495051525354555657585960616263646566676869707172737475767778798081828384858687888990919293949596979899"

/// Writes `value` in decimal and returns the number of bytes, at most 20.
@inline(__always)
public func writeDecimal(_ value: Int64, to place: UnsafeMutablePointer<UInt8>) -> Int {
    if value >= 0 { return writeDecimal(UInt64(value), to: place) }
    place[0] = UInt8(ascii: "-")
    return 1 + writeDecimal(value.magnitude, to: place + 1)
}

public func writeDecimal(_ value: UInt64, to place: UnsafeMutablePointer<UInt8>) -> Int {
    if value < 10 {
        place[0] = 48 &+ UInt8(truncatingIfNeeded: value)
        return 1
    }
    let length = decimalLength(value)
    var rest = value
    var at = place + length
    while rest >= 100 {
        at -= 2
        writePair(rest % 100, to: at)
        rest /= 100
    }
    if rest >= 10 { writePair(rest, to: place) } else { place[0] = 48 &+ UInt8(truncatingIfNeeded: rest) }
    return length
}

@inline(always)
private func writePair(_ pair: UInt64, to place: UnsafeMutablePointer<UInt8>) {
    a2_memory_copy(place, digitPairs.utf8Start + Int(truncatingIfNeeded: pair &* 2), 2)
}

/// How many digits `value` has in decimal.
public func decimalLength(_ value: UInt64) -> Int {
    var length = 1
    var rest = value
    while rest >= 10_000 {
        length &+= 4
        rest /= 10_000
    }
    return length &+ (rest < 100 ? rest < 10 ? 0 : 1 : rest < 1000 ? 2 : 3)
}

/// How many bytes `value` takes in decimal, sign included.
public func decimalLength(_ value: Int64) -> Int {
    (value < 0 ? 1 : 0) + decimalLength(value.magnitude)
}

extension ByteView {
    /// The value, if the bytes are a canonical Int64 (optional leading '-', no '+', leading zero or space). These are
    /// exactly the strings that Redis treats as integers.
    @inline(__always)
    public var canonicalInteger: Int64? {
        let first = count == 0 ? 0 : start[0]
        // The first byte rules out most values.
        guard first &- 48 < 10 || first == UInt8(ascii: "-") else { return nil }
        return parsedInteger
    }

    private var parsedInteger: Int64? {
        guard count <= 20 else { return nil }
        let negative = start[0] == UInt8(ascii: "-")
        var at = negative ? 1 : 0
        guard at < count else { return nil }
        if start[at] == 48 { return count == 1 ? 0 : nil }
        var magnitude: UInt64 = 0
        while at < count {
            let digit = start[at] &- 48
            guard digit < 10 else { return nil }
            let (product, overflow) = magnitude.multipliedReportingOverflow(by: 10)
            let (sum, carry) = product.addingReportingOverflow(UInt64(digit))
            if overflow || carry { return nil }
            magnitude = sum
            at += 1
        }
        if negative {
            guard magnitude <= Int64.min.magnitude else { return nil }
            return Int64(truncatingIfNeeded: 0 &- magnitude)
        }
        return Int64(exactly: magnitude)
    }
}
