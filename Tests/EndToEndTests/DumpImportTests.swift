/// Dumps that the program itself imports, so that .ci/nightly checks the optimized reader too.
///
/// `A2_SECONDS` extends the search for damage, and `A2_SEED` sets where it begins.
import A2Base
import A2TestSupport
import Foundation
import Testing

extension EndToEnd {
    @Suite struct DumpImport {
        /// A dump without a checksum: three kinds of value that a2 skips, a list, a packed hash and a compressed string.
        private func dump(skippedBytes: Int) -> [UInt8] {
            let length = withUnsafeBytes(of: UInt32(skippedBytes).bigEndian) { Array($0) }
            let skipped = [0x80] + length + [UInt8](repeating: 120, count: skippedBytes)
            let records: [[[UInt8]]] = [
                [bytes("REDIS0012")],
                [[7, 6], bytes("module"), [1, 5], skipped, [0]],
                [[22, 5], bytes("plain"), [1, 0], skipped, skipped],
                [[23, 6], bytes("packed"), skipped],
                [[1, 4], bytes("list"), [2, 1, 97, 0xC0, 5]],
                [[16, 4], bytes("hash"), [12, 12, 0, 0, 0, 2, 0, 0x81, 97, 2, 5, 1, 0xFF]],
                [[0, 6], bytes("string"), [0xC3, 5, 10, 0, 97, 0xE0, 0, 0]],
                [[0xFF], [UInt8](repeating: 0, count: 8)],
            ]
            return records.flatMap { $0.flatMap { $0 } }
        }

        /// Returns whether a snapshot was written. The program may refuse the dump, but must not crash.
        private func imports(_ dump: [UInt8], _ label: String) throws -> Bool {
            let directory = try TemporaryDirectory()
            let snapshot = directory.file("dump.a2s")
            try Data(dump).write(to: URL(fileURLWithPath: directory.file("dump.rdb")))
            let result = try ChildProcess.run(
                TestEnvironment.a2Binary(), ["snapshot", "import-rdb", directory.file("dump.rdb"), "-o", snapshot])
            guard case .exited = result.exit else { throw TestSupportError("\(label): \(result)") }
            return withExtendedLifetime(directory) { FileManager.default.fileExists(atPath: snapshot) }
        }

        @Test("Values that a2 cannot store are skipped, whatever their size", arguments: [100, 140_000, 4_000_000])
        func skipsValues(skippedBytes: Int) throws {
            let isImported = try imports(dump(skippedBytes: skippedBytes), "\(skippedBytes) bytes")
            #expect(isImported)
        }

        @Test("A bad dump writes nothing into a node, from a file or a pipe")
        func wrongChecksum() throws { try runSteps("damaged_dump", of: "migration.py") }

        @Test("An endless reply of another server ends its connection")
        func endlessReplies() throws { try runSteps("endless_replies", of: "migration.py") }

        @Test("A SCAN that never ends gets an error")
        func endlessScan() throws { try runSteps("endless_scan", of: "migration.py") }

        @Test("A source that hides its keys, or sends one that is too large, gets an error")
        func lyingSource() throws { try runSteps("lying_source", of: "migration.py") }

        @Test("A damaged dump does not crash the import") func damage() throws {
            let deadline = Deadline(seconds: Search.seconds ?? 0)
            let firstSeed = Search.fuzzerSeed()
            var seed = firstSeed
            while seed < firstSeed + 5 || !deadline.hasPassed {
                var random = SeededRandom(seed: seed)
                var damaged = dump(skippedBytes: random.below(8))
                for _ in 0...random.below(3) { damaged[random.below(damaged.count)] = UInt8(random.below(256)) }
                _ = try imports(damaged, "seed \(seed)")
                seed += 1
            }
        }
    }
}
