/// SHA-256 (FIPS 180-4), for the proofs of the peers' handshake. Never on a hot path.
import CIntrinsics

public struct SHA256 {
    public static let digestBytes = 32
    public static let blockBytes = 64

    private(set) var state: [UInt32] = [
        0x6a09_e667, 0xbb67_ae85, 0x3c6e_f372, 0xa54f_f53a, 0x510e_527f, 0x9b05_688c, 0x1f83_d9ab, 0x5be0_cd19,
    ]
    /// Less than one block that waits for more.
    private var pending: [UInt8] = []
    private var byteCount: UInt64 = 0

    public init() {}

    public static func digest(_ bytes: ByteView) -> [UInt8] {
        var hash = SHA256()
        hash.update(bytes)
        return hash.finished()
    }

    public mutating func update(_ bytes: ByteView) {
        byteCount &+= UInt64(bytes.count)
        var rest = bytes
        if !pending.isEmpty {
            let missing = min(Self.blockBytes - pending.count, rest.count)
            pending += rest.slice(0, missing).raw
            rest = rest.dropFirst(missing)
            guard pending.count == Self.blockBytes else { return }
            let block = pending
            pending.removeAll(keepingCapacity: true)
            block.withView { compress($0) }
        }
        while rest.count >= Self.blockBytes {
            compress(rest.slice(0, Self.blockBytes))
            rest = rest.dropFirst(Self.blockBytes)
        }
        pending += rest.raw
    }

    /// The digest of everything so far; the hash itself can go on.
    public func finished() -> [UInt8] {
        var copy = self
        var padding: [UInt8] = [0x80]
        let length = (pending.count + 9 + Self.blockBytes - 1) / Self.blockBytes * Self.blockBytes
        padding += [UInt8](repeating: 0, count: length - pending.count - 9)
        for shift in stride(from: 56, through: 0, by: -8) {
            padding.append(UInt8(truncatingIfNeeded: (byteCount &* 8) >> UInt64(shift)))
        }
        padding.withView { copy.update($0) }
        var digest: [UInt8] = []
        for word in copy.state {
            for shift in stride(from: 24, through: 0, by: -8) {
                digest.append(UInt8(truncatingIfNeeded: word >> UInt32(shift)))
            }
        }
        return digest
    }

    private mutating func compress(_ block: ByteView) { a2_sha256_block(&state, block.start) }
}

extension [UInt8] {
    /// Two digits a byte, in lower case.
    public var hexadecimal: String {
        let digits = ByteView("0123456789abcdef")
        return String(unsafeUninitializedCapacity: 2 * count) { text in
            for (index, byte) in enumerated() {
                (text[2 * index], text[2 * index + 1]) = (digits[Int(byte >> 4)], digits[Int(byte & 15)])
            }
            return 2 * count
        }
    }
}
