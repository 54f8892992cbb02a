/// The three hashes: CRC16 for key slots, a keyed 64-bit hash for names, and CRC32C for checksums.
import A2CIntrinsics

@inlinable
public func crc32c(_ bytes: ByteView, continuing crc: UInt32 = 0) -> UInt32 {
    a2_crc32c(crc, bytes.start, bytes.count)
}

/// Seeds for `keyHash` with which clients cannot force collisions.
public enum HashSeed {
    /// The lowest 16 bits of such a seed.
    private static var mark: UInt16 { 0xA2A2 }

    public static func secret(from random: UInt64) -> UInt64 { random << 16 | UInt64(mark) }

    /// A seed that gives the same hashes in release 0.11.
    public static func shared(from random: UInt64) -> UInt64 { isSecret(random) ? random ^ 1 : random }

    @inline(__always)
    public static func isSecret(_ seed: UInt64) -> Bool { UInt16(truncatingIfNeeded: seed) == mark }
}

/// A keyed hash for tables. It is not cryptographic.
///
/// A seed from `HashSeed.secret` enters both factors of each product, and hides the length. Any other seed gives
/// `sharedHash`. The strong keyspaces that are created at format level 2 have such seeds, so their SCAN cursors mean
/// the same to voters of release 0.11.
@inline(__always)
public func keyHash(_ bytes: ByteView, seed: UInt64) -> UInt64 {
    foldedHash(bytes, seed: seed, mask: HashSeed.isSecret(seed) ? seed &* 0x9E37_79B9_7F4A_7C15 : 0)
}

/// The hash of release 0.11, for values that peers exchange or must agree on. A change needs a new format level.
///
/// The seed enters only one factor of each product. A client can make the other one zero, and so choose names that
/// collide under every seed. Do not index a table by this hash, or identify a name by it alone.
@inline(__always)
public func sharedHash(_ bytes: ByteView, seed: UInt64) -> UInt64 { foldedHash(bytes, seed: seed, mask: 0) }

/// Multiplies and folds eight-byte words.
@inline(__always)
private func foldedHash(_ bytes: ByteView, seed: UInt64, mask: UInt64) -> UInt64 {
    let count = bytes.count
    let whitening = mask ^ 0xA076_1D64_78BD_642F
    var state = seed ^ (UInt64(truncatingIfNeeded: count) &* (mask ^ 0x9E37_79B9_7F4A_7C15))
    if count >= 16 {
        var at = 0
        while at + 16 <= count {
            state = fold(bytes.word64(at: at) ^ whitening, bytes.word64(at: at + 8) ^ state)
            at += 16
        }
        if at < count {
            state = fold(
                bytes.word64(at: count - 16) ^ mask ^ 0xE703_7ED1_A0B4_28DB, bytes.word64(at: count - 8) ^ state)
        }
    } else if count >= 8 {
        state = fold(bytes.word64(at: 0) ^ whitening, bytes.word64(at: count - 8) ^ state)
    } else if count >= 4 {
        let low = UInt64(bytes.word32(at: 0))
        let high = UInt64(bytes.word32(at: count - 4))
        state = fold((low | high << 32) ^ whitening, state ^ 0x8EBC_6AF0_9C88_C6E3)
    } else if count > 0 {
        let word = UInt64(bytes[0]) | UInt64(bytes[count >> 1]) << 8 | UInt64(bytes[count - 1]) << 16
        state = fold(word ^ whitening, state ^ 0x8EBC_6AF0_9C88_C6E3)
    }
    return fold(state ^ 0x5899_65CC_7537_4CC3, seed ^ 0x1D8E_4E27_C47D_124F)
}

@inline(__always)
private func fold(_ left: UInt64, _ right: UInt64) -> UInt64 {
    let product = left.multipliedFullWidth(by: right)
    return product.high ^ product.low
}

/// Redis Cluster hash slots. A partition holds 64 consecutive slots.
public enum Slots {
    public static let count = 16384
    public static let partitionCount = 256
    public static let perPartition = 64

    /// The hash tag: the contents of the first `{…}` if not empty, otherwise the whole key.
    @inline(__always)
    public static func tag(of key: ByteView) -> ByteView {
        guard let open = key.firstIndex(of: UInt8(ascii: "{")) else { return key }
        let rest = key.dropFirst(open + 1)
        guard let close = rest.firstIndex(of: UInt8(ascii: "}")), close > 0 else { return key }
        return rest.slice(0, close)
    }

    @inline(__always)
    public static func slot(of key: ByteView) -> Int {
        Int(crc16(tag(of: key)) & 16383)
    }

    @inline(__always)
    public static func partition(of key: ByteView) -> Int {
        slot(of: key) / perPartition
    }
}

/// CRC16-CCITT (XMODEM), as Redis Cluster uses it.
@inlinable
public func crc16(_ bytes: ByteView) -> UInt16 { a2_crc16(bytes.start, bytes.count) }
