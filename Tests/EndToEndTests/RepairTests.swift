/// A node with corrupt files starts with --repair-from-peers, and fetches what it has lost.
import A2TestSupport
import Foundation
import Glibc
import Testing

@Suite(.blocking) struct RepairTests {
    private let shortHistory = ["--log-segment-bytes", "1mb", "--snapshot-keep", "1", "--snapshot-keep-hours", "0"]

    /// Writes 30 keys, and takes snapshots until the first segment of the log has been deleted.
    private func moveFirstSegmentIntoSnapshot(_ client: RESPClient, _ directory: TemporaryDirectory) throws {
        let value = String(repeating: "x", count: 100_000)
        for key in 0..<30 { #expect(try client.call("SET", "key:\(key)", value) == .ok) }
        let firstSegment = directory.file("data/log/00000001.a2l")
        try #require(FileManager.default.fileExists(atPath: firstSegment))
        try #require(
            try poll(forSeconds: 40) {
                try client.call("SAVE") == .ok && !FileManager.default.fileExists(atPath: firstSegment)
            })
    }

    private func corruptSnapshots(in directory: TemporaryDirectory) throws {
        for name in try FileManager.default.contentsOfDirectory(atPath: directory.file("data/snapshot")) {
            _ = try directory.write("corrupt", to: "data/snapshot/\(name)")
        }
    }

    @Test("A node without peers refuses a repair that would leave it empty, and keeps its files")
    func withoutPeers() throws {
        let directory = try TemporaryDirectory()
        let server = try ServerProcess.durable(in: directory, shortHistory)
        try moveFirstSegmentIntoSnapshot(try server.connect(), directory)
        server.end(SIGTERM)
        try corruptSnapshots(in: directory)
        func names() throws -> [String] {
            try ["data/log", "data/snapshot"].flatMap {
                try FileManager.default.contentsOfDirectory(atPath: directory.file($0)).sorted()
            }
        }
        let before = try names()
        let error = #expect(throws: TestSupportError.self) {
            try ServerProcess.durable(in: directory, shortHistory + ["--repair-from-peers", "yes"])
        }
        #expect(String(describing: error).contains("this node has no peers"))
        #expect(try names() == before)
    }
}
