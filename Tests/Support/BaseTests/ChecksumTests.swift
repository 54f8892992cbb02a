/// CRC32C by instruction and by tables, CRC16 as Redis Cluster has it, and the hashes of names.
import A2Base
import A2CIntrinsics
import Testing

@Suite struct ChecksumTests {
    @Test("Checksums are those of their definitions")
    func vectors() {
        let digits = Array("123456789".utf8)
        #expect(digits.withView { crc32c($0) } == 0xE306_9283)
        #expect(digits.withView { crc16($0) } == 0x31C3)
        #expect([UInt8](repeating: 0, count: 32).withView { crc32c($0) } == 0x8A91_36AA)
    }

    /// Each name begins with a word that makes one factor of `sharedHash` 0, -1 or 1.
    @Test("Clients cannot choose names that collide in a table", arguments: [0, UInt64.max, 1], [8, 16, 24, 32])
    func chosenNames(factor: UInt64, tailBytes: Int) {
        let seed = HashSeed.secret(from: 0x1234_5678_9ABC)
        let hashes = (0..<1000 as Range<UInt64>).map { number in
            let block = withUnsafeBytes(of: (factor ^ 0xA076_1D64_78BD_642F, number)) { Array($0) }
            return (block + block + block).prefix(8 + tailBytes).map(\.self).withView { keyHash($0, seed: seed) }
        }
        #expect(Set(hashes).count == 1000)
    }

    @Test("Peers and the keyspaces of release 0.11 keep their hash") func sharedValues() {
        let names = ["abc", "abcdefg", "abcdefghijk", "abcdefghijklmnopqrstuvwxyz"].map { Array($0.utf8) }
        let recorded: [UInt64] = [
            0xF46F_44DF_50E4_5B41, 0xFDA6_8590_7DF9_5B98, 0x0C34_651C_71D7_19F6, 0x2E04_2518_EA40_20D0,
        ]
        #expect(names.map { $0.withView { sharedHash($0, seed: 0xA2A2) } } == recorded)
        #expect(names.allSatisfy { $0.withView { keyHash($0, seed: 77) == sharedHash($0, seed: 77) } })
    }

    @Test("CRC16 is the same by tables and bit by bit, at every length")
    func slotLengths() {
        var random = SeededRandom(seed: 4)
        var bytes = [UInt8]()
        var expected: UInt16 = 0
        for _ in 0..<40 {
            #expect(bytes.withView { crc16($0) } == expected, "\(bytes.count) bytes")
            bytes.append(UInt8(truncatingIfNeeded: random.next()))
            expected ^= UInt16(bytes[bytes.count - 1]) << 8
            for _ in 0..<8 { expected = expected << 1 ^ (expected & 0x8000 == 0 ? 0 : 0x1021) }
        }
    }

    @Test("CRC32C is the same by instruction and by tables, whole and in parts, at every length")
    func lengths() {
        var random = SeededRandom(seed: 4)
        let bytes = (0..<2400).map { _ in UInt8(truncatingIfNeeded: random.next()) }
        // From 768 bytes on, the instruction works on three stripes.
        for length in Array(0...80) + [767, 768, 769, 1535, 1536, 1543, 2400] {
            bytes.withView { all in
                let view = all.slice(0, length)
                let whole = crc32c(view)
                #expect(a2_crc32c_portable(0, view.start, length) == whole, "\(length) bytes")
                for at in 0...length {
                    #expect(crc32c(view.dropFirst(at), continuing: crc32c(view.slice(0, at))) == whole)
                }
            }
        }
    }
}
