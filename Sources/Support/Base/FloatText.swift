/// Floating-point numbers to and from text, through C's printf and strtold as in Redis.
import A2CIntrinsics

extension LongDouble {
    /// The format of INCRBYFLOAT in Redis: "%.17Lf" without trailing zeros, and no "-0". Nil when not finite.
    public var humanText: [UInt8]? {
        guard isFinite else { return nil }
        let usualCapacity = 64
        var text = [UInt8](repeating: 0, count: usualCapacity)
        var length = a2_long_double_print(bits, &text, usualCapacity)
        if length >= usualCapacity {
            text = [UInt8](repeating: 0, count: length + 1)
            length = a2_long_double_print(bits, &text, length + 1)
        }
        guard length > 0 else { return nil }
        while text[length - 1] == UInt8(ascii: "0") { length -= 1 }
        if text[length - 1] == UInt8(ascii: ".") { length -= 1 }
        text.removeSubrange(length...)
        if text.elementsEqual("-0".utf8) { text.removeFirst() }
        return text
    }

    /// Parses as strtold does, with Redis' checks: no surrounding space, trailing bytes, NaN, overflow or underflow. An
    /// explicit infinity is accepted.
    public init?(text: ByteView) {
        guard text.count > 0, text.count < 5 * 1024 else { return nil }
        var spellsInfinity = false
        var hasNonzeroDigit = false
        let isHexadecimal =
            text.firstIndex(of: UInt8(ascii: "x")) != nil || text.firstIndex(of: UInt8(ascii: "X")) != nil
        var inExponent = false
        for index in 0..<text.count {
            let byte = asciiLowercased(text[index])
            switch byte {
            case UInt8(ascii: "0"), UInt8(ascii: "+"), UInt8(ascii: "-"), UInt8(ascii: "."), UInt8(ascii: "x"): break
            case UInt8(ascii: "1")...UInt8(ascii: "9"): if !inExponent { hasNonzeroDigit = true }
            case UInt8(ascii: "p"): inExponent = true
            case UInt8(ascii: "e") where !isHexadecimal: inExponent = true
            case UInt8(ascii: "a")...UInt8(ascii: "f") where isHexadecimal: hasNonzeroDigit = true
            case UInt8(ascii: "i"): spellsInfinity = true
            case UInt8(ascii: "n"), UInt8(ascii: "f"), UInt8(ascii: "t"), UInt8(ascii: "y"): break
            default: return nil
            }
        }
        var bits = a2_long_double()
        guard a2_long_double_parse(text.string, &bits) else { return nil }
        self.init(bits: bits)
        if !isFinite, !spellsInfinity { return nil }
        if isZero, hasNonzeroDigit { return nil }
    }
}
