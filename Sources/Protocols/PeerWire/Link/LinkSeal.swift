/// Authenticates a plaintext link after the proofs of the secret. Each piece carries a code that only the link's two
/// ends can compute, so an attacker cannot insert, change, drop or replay a piece.
///
///     length   u32   of the bytes
///     check    u32   of the length, as in a message
///     code     u128  over the number of pieces before this one, and the bytes
///     bytes
///
/// The code is SipHash-2-4 under a key of the link and the direction. Nothing is encrypted.
import A2Base

public struct LinkSeal: Sendable {
    private struct Direction {
        let key: (UInt64, UInt64)
        var pieces: UInt64 = 0

        /// The MAC of the next piece.
        mutating func code(_ bytes: ByteView) -> UInt128 {
            var fingerprint = Fingerprint(key: key)
            fingerprint.combine(pieces)
            fingerprint.combine(bytes)
            pieces &+= 1
            return fingerprint.finish()
        }
    }

    private var sending: Direction
    private var receiving: Direction

    private static let pieceBytesMax = 64 * 1024
    private static let prefixBytes = 24

    /// Only the first 16 bytes of each key are used.
    init(sending: [UInt8], receiving: [UInt8]) {
        self.sending = Direction(key: Self.words(sending))
        self.receiving = Direction(key: Self.words(receiving))
    }

    private static func words(_ key: [UInt8]) -> (UInt64, UInt64) {
        key.withView { (UInt64(littleEndian: $0.word64(at: 0)), UInt64(littleEndian: $0.word64(at: 8))) }
    }

    /// Consumes all of `bytes` and appends it to `sealed` in pieces.
    public mutating func seal(_ bytes: inout ByteBuffer, into sealed: inout ByteBuffer) {
        while !bytes.isEmpty {
            let piece = bytes.view.slice(0, min(bytes.count, Self.pieceBytesMax))
            let length = UInt32(truncatingIfNeeded: piece.count)
            sealed.append(littleEndian: length)
            sealed.append(littleEndian: MessageEnvelope.check(length))
            sealed.append(littleEndian: sending.code(piece))
            sealed.append(piece)
            bytes.consume(piece.count)
        }
    }

    /// Verifies and consumes each complete piece in `sealed`, and appends its contents to `bytes`.
    public mutating func open(_ sealed: inout ByteBuffer, into bytes: inout ByteBuffer) throws(MessageFailure) {
        while sealed.count >= Self.prefixBytes {
            let view = sealed.view
            let length = view.word32(at: 0).littleEndian
            guard view.word32(at: 4).littleEndian == MessageEnvelope.check(length), length <= Self.pieceBytesMax else {
                throw .seal
            }
            guard view.count >= Self.prefixBytes + Int(length) else { return }
            let piece = view.slice(Self.prefixBytes, Int(length))
            let code =
                UInt128(UInt64(littleEndian: view.word64(at: 16))) << 64
                | UInt128(UInt64(littleEndian: view.word64(at: 8)))
            guard code == receiving.code(piece) else { throw .seal }
            bytes.append(piece)
            sealed.consume(Self.prefixBytes + Int(length))
        }
    }
}
