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

        /// The MAC of a piece that follows the next one at this distance.
        func code(_ bytes: ByteView, ahead: Int) -> UInt128 {
            var fingerprint = Fingerprint(key: key)
            fingerprint.combine(pieces &+ UInt64(ahead))
            fingerprint.combine(bytes)
            return fingerprint.finish()
        }
    }

    private typealias Piece = (bytes: ByteView, code: UInt128)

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
    public mutating func seal(_ bytes: inout ByteBuffer, into sealed: inout ByteBuffer, on lanes: Lanes = .one) {
        let view = bytes.view
        func piece(_ index: Int) -> ByteView {
            let rest = view.dropFirst(index * Self.pieceBytesMax)
            return rest.slice(0, min(rest.count, Self.pieceBytesMax))
        }
        let count = (view.count + Self.pieceBytesMax - 1) / Self.pieceBytesMax
        withUnsafeTemporaryAllocation(of: UInt128.self, capacity: count) { codes in
            lanes.forEach(count) { [sending] index, _ in codes[index] = sending.code(piece(index), ahead: index) }
            for index in 0..<count {
                let length = UInt32(truncatingIfNeeded: piece(index).count)
                sealed.append(littleEndian: length)
                sealed.append(littleEndian: MessageEnvelope.check(length))
                sealed.append(littleEndian: codes[index])
                sealed.append(piece(index))
            }
        }
        sending.pieces &+= UInt64(count)
        bytes.removeAll()
    }

    /// Verifies and consumes each complete piece in `sealed`, and appends its contents to `bytes`.
    public mutating func open(
        _ sealed: inout ByteBuffer, into bytes: inout ByteBuffer, on lanes: Lanes = .one
    ) throws(MessageFailure) {
        var rest = sealed.view
        var count = 0
        while let piece = try Self.firstPiece(of: rest) {
            count += 1
            rest = rest.dropFirst(Self.prefixBytes + piece.bytes.count)
        }
        guard count > 0 else { return }
        let whole = sealed.view.slice(0, sealed.count - rest.count)
        let isValid = withUnsafeTemporaryAllocation(of: Piece.self, capacity: count) { pieces in
            var rest = whole
            for index in 0..<count {
                pieces[index] = (try? Self.firstPiece(of: rest)) ?? (.empty, 0)
                rest = rest.dropFirst(Self.prefixBytes + pieces[index].bytes.count)
            }
            // Each code becomes zero if it is right.
            let piecesPerLaneMin = count * Self.pieceBytesMax / whole.count + 1
            lanes.forEach(count, itemsPerLaneMin: piecesPerLaneMin) { [receiving] index, _ in
                pieces[index].code ^= receiving.code(pieces[index].bytes, ahead: index)
            }
            for piece in pieces {
                guard piece.code == 0 else { return false }
                bytes.append(piece.bytes)
            }
            return true
        }
        guard isValid else { throw .seal }
        receiving.pieces &+= UInt64(count)
        sealed.consume(whole.count)
    }

    /// Nil if the piece is incomplete.
    private static func firstPiece(of view: ByteView) throws(MessageFailure) -> Piece? {
        guard view.count >= prefixBytes else { return nil }
        let length = view.word32(at: 0).littleEndian
        guard view.word32(at: 4).littleEndian == MessageEnvelope.check(length), length <= pieceBytesMax else {
            throw .seal
        }
        guard view.count >= prefixBytes + Int(length) else { return nil }
        let code =
            UInt128(UInt64(littleEndian: view.word64(at: 16))) << 64 | UInt128(UInt64(littleEndian: view.word64(at: 8)))
        return (view.slice(prefixBytes, Int(length)), code)
    }
}
