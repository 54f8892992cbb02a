/// A keyed 128-bit fingerprint of a sequence of fields: SipHash-2-4 with 128-bit output.
///
/// Digests sum fingerprints, so two nodes with the same keys get the same sum in any order. An attacker without the key
/// cannot construct two states with equal sums.
public struct Fingerprint {
    @usableFromInline var state: (UInt64, UInt64, UInt64, UInt64)
    @usableFromInline var tail: UInt64 = 0
    @usableFromInline var length = 0

    public init(key: (UInt64, UInt64)) {
        state = (
            key.0 ^ 0x736f_6d65_7073_6575, key.1 ^ 0x646f_7261_6e64_6f6d ^ 0xEE, key.0 ^ 0x6c79_6765_6e65_7261,
            key.1 ^ 0x7465_6462_7974_6573
        )
    }

    /// Derives a key from a name, identically on every node.
    public static func key(named name: ByteView) -> (UInt64, UInt64) {
        var fingerprint = Fingerprint(key: (0, 0))
        fingerprint.combine(name)
        let sum = fingerprint.finish()
        return (UInt64(truncatingIfNeeded: sum), UInt64(truncatingIfNeeded: sum >> 64))
    }

    /// Adds raw bytes. Prefix consecutive variable-length fields with their lengths.
    @inline(always)
    public mutating func combine(_ bytes: ByteView) {
        // The compiler keeps a local copy in registers, because the bytes cannot overlap it.
        var copy = self
        var at = 0
        while at &+ 8 <= bytes.count {
            copy.combine(UInt64(littleEndian: bytes.word64(at: at)))
            at &+= 8
        }
        var rest: UInt64 = 0
        if at > 0 {
            rest = UInt64(littleEndian: bytes.word64(at: bytes.count &- 8)) >> (64 &- (bytes.count &- at) &* 8)
        } else {
            for index in 0..<bytes.count { rest |= UInt64(bytes[index]) &<< UInt64(truncatingIfNeeded: index &* 8) }
        }
        copy.combine(rest, byteCount: bytes.count &- at)
        self = copy
    }

    @inline(always)
    public mutating func combine(_ number: UInt64) { combine(number, byteCount: 8) }

    /// Adds the lowest bytes of a number. The others are zero.
    @inlinable @inline(always)
    mutating func combine(_ number: UInt64, byteCount: Int) {
        let filledBytes = length & 7
        let filledBits = UInt64(truncatingIfNeeded: filledBytes &* 8)
        tail |= number &<< filledBits
        length &+= byteCount
        guard filledBytes &+ byteCount >= 8 else { return }
        absorb(tail)
        tail = number >> (64 &- filledBits)
    }

    @inline(always)
    public mutating func finish() -> UInt128 {
        absorb(UInt64(truncatingIfNeeded: length) << 56 | tail)
        state.2 ^= 0xEE
        for _ in 0..<4 { round() }
        let low = state.0 ^ state.1 ^ state.2 ^ state.3
        state.1 ^= 0xDD
        for _ in 0..<4 { round() }
        let high = state.0 ^ state.1 ^ state.2 ^ state.3
        return UInt128(high) << 64 | UInt128(low)
    }

    @inlinable @inline(always)
    mutating func absorb(_ word: UInt64) {
        state.3 ^= word
        round()
        round()
        state.0 ^= word
    }

    @inlinable @inline(always)
    mutating func round() {
        state.0 = state.0 &+ state.1
        state.1 = Self.rotate(state.1, 13) ^ state.0
        state.0 = Self.rotate(state.0, 32)
        state.2 = state.2 &+ state.3
        state.3 = Self.rotate(state.3, 16) ^ state.2
        state.0 = state.0 &+ state.3
        state.3 = Self.rotate(state.3, 21) ^ state.0
        state.2 = state.2 &+ state.1
        state.1 = Self.rotate(state.1, 17) ^ state.2
        state.2 = Self.rotate(state.2, 32)
    }

    @inlinable @inline(always)
    static func rotate(_ word: UInt64, _ count: UInt64) -> UInt64 { word << count | word >> (64 - count) }

    /// The low half's bytes first, as the algorithm's own test vectors are printed.
    public static func hexadecimal(_ sum: UInt128) -> String {
        let digits = Array("0123456789abcdef".utf8)
        var text: [UInt8] = []
        for shift in stride(from: 0, to: 128, by: 8) {
            let byte = UInt8(truncatingIfNeeded: sum >> UInt128(shift))
            text.append(digits[Int(byte >> 4)])
            text.append(digits[Int(byte & 15)])
        }
        return String(decoding: text, as: UTF8.self)
    }
}
