/// A node with corrupt files starts with --repair-from-peers, and fetches what it has lost.
import A2TestSupport
import Foundation
import Glibc
import Testing

@Suite(.blocking) struct RepairTests {
    private let shortHistory = ["--log-segment-bytes", "1mb", "--snapshot-keep", "1", "--snapshot-keep-hours", "0"]

    /// Writes 30 keys.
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

    @Test("A node whose only snapshot is corrupt fetches all data, and then starts without the option")
    func onlySnapshot() throws {
        let directory = try TemporaryDirectory()
        let peerDirectory = try TemporaryDirectory()
        let peerPort = try ServerProcess.freePort()
        let peer = try ServerProcess.durable(in: peerDirectory, ["--peer-port", "\(peerPort)", "--node-id", "1"])
        let arguments = ["--node-id", "2", "--peer", "127.0.0.1:\(peerPort)"] + shortHistory
        let server = try ServerProcess.durable(in: directory, arguments)
        let client = try server.connect()
        #expect(try poll(forSeconds: 40) { try client.call("SET", "count", "1") == .ok })
        try moveFirstSegmentIntoSnapshot(client, directory)
        // The increment's frame follows one that only the snapshot has.
        #expect(try client.call("INCR", "count") == .integer(2))
        #expect(try client.call("WAIT", "1", "40000") == .integer(1))
        server.end(SIGTERM)
        try corruptSnapshots(in: directory)

        for (count, option) in [(2, ["--repair-from-peers", "yes"]), (3, [])] {
            let restarted = try ServerProcess.durable(in: directory, arguments + option)
            let again = try restarted.connect()
            #expect(try poll(forSeconds: 40) { try again.call("DBSIZE") == .integer(31) })
            #expect(try poll(forSeconds: 40) { try again.call("GET", "count").string == "\(count)" })
            #expect(try poll(forSeconds: 40) { try !again.call("INCR", "count").isError })
            #expect(try again.call("WAIT", "1", "40000") == .integer(1))
            #expect(try peer.connect().call("GET", "count").string == "\(count + 1)")
            #expect(option.isEmpty || poll(forSeconds: 40) { restarted.process.output.contains("snapshot written") })
            restarted.end(SIGTERM)
        }
        let names = try FileManager.default.contentsOfDirectory(atPath: directory.file("data/snapshot"))
        #expect(names.contains { $0.hasSuffix(".damaged") })
        peer.end(SIGKILL)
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
