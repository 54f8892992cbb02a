/// HMAC-SHA-256 (RFC 2104, RFC 4231): the proof that a peer knows a secret without saying it.
import CIntrinsics

public enum HMAC {
    public static func code(key: [UInt8], message: ByteView) -> [UInt8] {
        var (inner, outer) = begun(key)
        inner.update(message)
        inner.finished().withView { outer.update($0) }
        return outer.finished()
    }

    /// A key of 32 bytes that takes `rounds` as long to make as a code: a guess at the secret costs as much.
    /// PBKDF2 of RFC 8018.
    public static func stretched(_ secret: [UInt8], salt: [UInt8], rounds: UInt32) -> [UInt8] {
        let (inner, outer) = begun(secret)
        // The salt's first and only block.
        let first = (salt + [0, 0, 0, 1]).withView { code(key: secret, message: $0) }
        var words = first.withView { bytes in (0..<8).map { bytes.word32(at: $0 * 4).bigEndian } }
        a2_sha256_stretch(inner.state, outer.state, &words, rounds)
        return words.flatMap { word in
            stride(from: 24, through: 0, by: -8).map { UInt8(truncatingIfNeeded: word >> UInt32($0)) }
        }
    }

    /// The two hashes after the block that the key makes of each.
    private static func begun(_ key: [UInt8]) -> (inner: SHA256, outer: SHA256) {
        var block = key
        if key.count > SHA256.blockBytes { block = key.withView { SHA256.digest($0) } }
        block += [UInt8](repeating: 0, count: SHA256.blockBytes - block.count)
        var (inner, outer) = (SHA256(), SHA256())
        block.map { $0 ^ 0x36 }.withView { inner.update($0) }
        block.map { $0 ^ 0x5C }.withView { outer.update($0) }
        return (inner, outer)
    }

    /// Compares in a time that tells nothing of where the two differ, only whether they are as long as each other.
    public static func areEqual(_ left: [UInt8], _ right: [UInt8]) -> Bool {
        guard left.count == right.count else { return false }
        var difference: UInt8 = 0
        for (one, other) in zip(left, right) { difference |= one ^ other }
        return difference == 0
    }
}
