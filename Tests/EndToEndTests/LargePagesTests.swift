/// A node on a kernel whose pages are larger than 4 KB, as on some arm64 systems.
import A2TestSupport
import Testing

extension EndToEnd {
    @Suite struct LargePages {
        private func spanBytes(_ client: RESPClient) throws -> Int {
            let report = try client.call("MEMORY", "MALLOC-STATS").string ?? ""
            return try #require(Int(report.dropFirst("spans:".count).prefix { $0.isNumber }))
        }

        @Test("A purge leaves the keys next to free memory intact", arguments: [16 << 10, 64 << 10])
        func purge(pageBytes: Int) throws {
            let directory = try TemporaryDirectory()
            let environment = ["LD_PRELOAD": try Shim.largePages.build(in: directory), "PAGE_BYTES": "\(pageBytes)"]
            let server = try ServerProcess.durable(in: directory, [], environment: environment)
            let client = try server.connect()
            let kept = (0..<6000).map { bytes("{\($0 % 8)}kept:\($0)") }
            let deleted = kept.indices.map { bytes("{\($0 % 8)}deleted:\($0)") }
            // Kept and deleted values are written alternately, so the spans that compaction empties lie between spans
            // that stay in use.
            let keptValue = [UInt8](repeating: 107, count: 480)
            let deletedValue = [UInt8](repeating: 100, count: 800)
            _ = try client.pipeline(zip(kept, deleted).map { [bytes("MSET"), $0, keptValue, $1, deletedValue] })
            let fullBytes = try spanBytes(client)
            _ = try client.call(bytes: [bytes("DEL")] + deleted)
            try #require(try poll(forSeconds: 40) { try spanBytes(client) < fullBytes * 2 / 3 })
            #expect(try client.call("MEMORY", "PURGE") == .ok)
            let replies = try client.pipeline(kept.map { [bytes("GET"), $0] })
            let intactCount = replies.count { $0.bytes == keptValue }
            #expect(intactCount == 6000)
        }
    }
}
