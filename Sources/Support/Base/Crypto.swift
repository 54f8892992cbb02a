/// Cryptographic hashes and key derivation, computed by OpenSSL.
import A2CCrypto

public enum SHA1 {
    /// Writes 20 bytes. It returns no array, because EVAL hashes its script on every call.
    public static func digest(_ bytes: ByteView, into digest: UnsafeMutableRawPointer) {
        a2_sha1(bytes.start, bytes.count, digest)
    }
}

public enum SHA256 {
    public static func digest(_ bytes: ByteView) -> [UInt8] { filled { a2_sha256(bytes.start, bytes.count, $0) } }
}

/// HMAC-SHA-256 (RFC 2104).
public enum HMAC {
    public static func code(key: [UInt8], message: ByteView) -> [UInt8] {
        filled { a2_hmac_sha256(key, Int32(key.count), message.start, message.count, $0) }
    }

    /// PBKDF2 (RFC 8018): a key of 32 bytes. Each guess at the secret costs `rounds` HMACs.
    public static func stretched(_ secret: [UInt8], salt: [UInt8], rounds: UInt32) -> [UInt8] {
        filled { a2_pbkdf2_sha256(secret, Int32(secret.count), salt, Int32(salt.count), Int32(rounds), $0) }
    }

    /// Compares two secrets in a time that depends only on their lengths, not on their contents.
    public static func areEqual(_ left: [UInt8], _ right: [UInt8]) -> Bool {
        left.count == right.count && a2_equal_in_constant_time(left, right, left.count)
    }
}

func filled(count: Int = 32, by compute: (UnsafeMutableRawPointer) -> Void) -> [UInt8] {
    var bytes = [UInt8](repeating: 0, count: count)
    compute(&bytes)
    return bytes
}

extension [UInt8] {
    public init?(hexadecimal text: String) {
        let digits = text.compactMap(\.hexDigitValue)
        guard digits.count == text.utf8.count, digits.count % 2 == 0 else { return nil }
        self = stride(from: 0, to: digits.count, by: 2).map { UInt8(digits[$0] << 4 | digits[$0 + 1]) }
    }

    /// Two digits a byte, in lower case.
    public var hexadecimal: String {
        let digits = ByteView("0123456789abcdef")
        return String(unsafeUninitializedCapacity: 2 * count) { text in
            for (index, byte) in enumerated() {
                text[2 * index] = digits[Int(byte >> 4)]
                text[2 * index + 1] = digits[Int(byte & 15)]
            }
            return 2 * count
        }
    }
}
