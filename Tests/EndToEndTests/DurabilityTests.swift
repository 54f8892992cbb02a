/// The data that survives an orderly stop or SIGKILL; from the log alone, and from snapshots with the log after
/// them. What only a disk that loses unsynced writes shows is tested elsewhere: SIGKILL keeps what the system holds.
import A2TestSupport
import Foundation
import Glibc
import Testing

@Suite(.blocking) struct DurabilityTests {
    private func fill(_ client: RESPClient) throws {
        for number in 0..<500 { _ = try client.call("SET", "key:\(number)", "value \(number)") }
        for _ in 0..<50 { _ = try client.call("INCR", "counter") }
        _ = try client.call("SET", "large", String(repeating: "x", count: 3_000_000))
        _ = try client.call("SET", "fleeting", "1", "PX", "1")
        _ = try client.call("SET", "lasting", "1", "EX", "1000")
        _ = try client.call("APPEND", "text", "one")
        _ = try client.call("APPEND", "text", " two")
        _ = try client.call("MULTI")
        for key in ["a", "b", "c", "d"] { _ = try client.call("SET", key, "together") }
        _ = try client.call("EXEC")
        _ = try client.call("DEL", "key:7")
        _ = try client.call("RENAME", "key:8", "renamed")
        // Waits until "fleeting" has expired. A fast build could otherwise take the digest within that key's TTL of 1
        // ms.
        try #require(try poll(forSeconds: 40) { try client.call("EXISTS", "fleeting") == .integer(0) })
    }

    private func digest(_ server: ServerProcess) throws -> String {
        try server.connect().call("A2.DIGEST").string ?? "none"
    }

    @Test("Everything is there after an ordered end, and after SIGKILL", arguments: ["always", "everysec", "no"])
    func comesBack(fsync: String) throws {
        let directory = try TemporaryDirectory()
        var before = ""
        for signal in [SIGTERM, SIGKILL, SIGTERM] {
            let server = try ServerProcess.durable(in: directory, ["--fsync", fsync])
            let client = try server.connect()
            if before.isEmpty {
                try fill(client)
            } else {
                #expect(try digest(server) == before)
                #expect(try client.call("GET", "counter").string == "50")
                #expect(try client.call("STRLEN", "large") == .integer(3_000_000))
                #expect(try client.call("GET", "text").string == "one two")
                #expect(try client.call("EXISTS", "key:7", "key:8", "fleeting") == .integer(0))
                #expect(try client.call("GET", "renamed").string == "value 8")
            }
            // After SIGKILL, only the fsync policy `always` guarantees the writes of the last second, so wait for the
            // sync.
            if signal == SIGKILL { _ = try client.call("WAITAOF", "1", "0", "5000") }
            before = try digest(server)
            server.end(signal)
        }
    }

    @Test("A snapshot shortens the log, and both together make the node again")
    func snapshots() throws {
        let directory = try TemporaryDirectory()
        let server = try ServerProcess.durable(
            in: directory, ["--log-segment-bytes", "1mb", "--snapshot-keep-hours", "0"])
        let client = try server.connect()
        try fill(client)
        #expect(try client.call("SAVE") == .ok)
        #expect(try server.info("rdb_saves") == "1")
        #expect(try server.info("rdb_last_bgsave_status") == "ok")
        for number in 0..<300 { _ = try client.call("INCRBY", "counter", "\(number)") }
        _ = try client.call("SET", "later", "1")
        let before = try digest(server)
        server.end(SIGTERM)
        let again = try ServerProcess.durable(in: directory, ["--snapshot-keep-hours", "0"])
        #expect(try digest(again) == before)
        #expect(try again.info("rdb_last_load_keys_loaded") != "0")
        // Takes snapshots until the first ones have been deleted, and with them the log before them.
        for _ in 0..<3 {
            _ = try again.connect().call("SET", "more", String(repeating: "y", count: 1_500_000))
            #expect(try again.connect().call("SAVE") == .ok)
        }
        let files = try FileManager.default.contentsOfDirectory(atPath: directory.file("data/snapshot"))
        #expect(files.filter { $0.hasSuffix(".a2s") }.count == 2, "\(files)")
        let isDropped = poll(forSeconds: 40) {
            let segments = try? FileManager.default.contentsOfDirectory(atPath: directory.file("data/log"))
            return segments?.contains("00000001.a2l") == false
        }
        #expect(isDropped)
        let last = try digest(again)
        again.end(SIGKILL)
        let third = try ServerProcess.durable(in: directory)
        #expect(try digest(third) == last)
    }

    @Test("A node with fewer databases to choose from has kept the others")
    func databases() throws {
        let directory = try TemporaryDirectory()
        let server = try ServerProcess.durable(in: directory)
        let client = try server.connect()
        #expect(try client.call("SELECT", "10") == .ok)
        #expect(try client.call("SET", "k", "v") == .ok)
        let before = try digest(server)
        server.end(SIGTERM)
        let fewer = try ServerProcess.durable(in: directory, ["--databases", "4"])
        #expect(try fewer.connect().call("SELECT", "10").string == "ERR DB index is out of range")
        #expect(try digest(fewer) == before)
        fewer.end(SIGTERM)
        let all = try ServerProcess.durable(in: directory)
        let again = try all.connect()
        #expect(try again.call("SELECT", "10") == .ok)
        #expect(try again.call("GET", "k").string == "v")
        all.end(SIGTERM)
    }

    @Test("Another node's directory, and one that is in use, are refused with the reason")
    func refusals() throws {
        let directory = try TemporaryDirectory()
        let server = try ServerProcess.durable(in: directory, ["--node-id", "3"])
        func refused(_ extra: [String]) throws -> (exit: ChildProcess.Exit, text: String) {
            let result = try ChildProcess.run(
                try TestEnvironment.a2Binary(),
                ["serve", "--data-dir", directory.file("data"), "--port", "0", "--peer-port", "0"] + extra)
            return (result.exit, result.output)
        }
        let second = try refused(["--node-id", "3"])
        #expect(second.exit != .exited(0) && second.text.contains("in use"), "\(second)")
        server.end(SIGTERM)
        let other = try refused(["--node-id", "4"])
        #expect(other.exit == .exited(6) && other.text.contains("node 3"), "\(other)")
    }

    @Test("BGSAVE, LASTSAVE and BGREWRITEAOF answer as Redis does; without a disk they say so")
    func commands() throws {
        let directory = try TemporaryDirectory()
        let server = try ServerProcess.durable(in: directory)
        let client = try server.connect()
        #expect(try client.call("BGSAVE") == .simple(Array("Background saving started".utf8)))
        let isSaved = poll(forSeconds: 40) { (try? server.info("rdb_saves")) == "1" }
        #expect(isSaved)
        #expect(
            try client.call("BGREWRITEAOF")
                == .simple(Array("Background append only file rewriting started".utf8)))
        #expect(
            try client.call("CONFIG", "GET", "appendonly")
                == .array([.bulk(Array("appendonly".utf8)), .bulk(Array("yes".utf8))]))
        #expect(try client.call("WAITAOF", "1", "0", "0") == .array([.integer(1), .integer(0)]))
        let ephemeral = try ServerProcess.start(.a2)
        #expect(try ephemeral.connect().call("SAVE").isError)
    }

    @Test("A node with data of its own is given a peer: both sides refuse, and keep their data")
    func joining() throws {
        let directories = [try TemporaryDirectory(), try TemporaryDirectory(), try TemporaryDirectory()]
        let port = try ServerProcess.freePort()
        let seed = ["--peer", "127.0.0.1:\(port)"]
        let first = try ServerProcess.durable(in: directories[0], ["--node-id", "1", "--peer-port", "\(port)"])
        let second = try ServerProcess.durable(in: directories[1], ["--node-id", "2"] + seed)
        for server in [first, second] {
            #expect(try poll(forSeconds: 30) { try server.connect().call("INCRBY", "count", "3").integerValue != nil })
        }
        let members = [first, second]
        #expect(
            try poll(forSeconds: 30) { try members.allSatisfy { try $0.connect().call("GET", "count").string == "6" } })
        var alone = try ServerProcess.durable(in: directories[2], ["--node-id", "3"])
        #expect(try alone.connect().call("INCRBY", "count", "5") == .integer(5))
        alone.end(SIGTERM)
        alone = try ServerProcess.durable(in: directories[2], ["--node-id", "3"] + seed)
        for (server, count) in [(first, "6"), (alone, "5")] {
            #expect(poll(forSeconds: 30) { server.process.output.contains("a2 snapshot restore --into") })
            #expect(try server.connect().call("GET", "count").string == count)
        }
    }

    @Test("A transaction larger than a quarter of the backlog is there whole after a crash, or nothing of it is")
    func largeTransaction() throws {
        let directory = try TemporaryDirectory()
        let options = ["--fsync", "no", "--window-bytes", "1mb"]
        let keys = (0..<40).map { "part:\($0)" }
        do {
            let server = try ServerProcess.durable(in: directory, options)
            let client = try server.connect()
            _ = try client.call("SET", "before", "1")
            _ = try client.call("MULTI")
            for (number, key) in keys.enumerated() {
                _ = try client.call("SET", key, String(repeating: "v", count: number == 7 ? 500_000 : 50_000))
            }
            _ = try client.call("EXEC")
            let isWritten = try poll(forSeconds: 40) { (try Int(server.info("a2_log_end")) ?? 0) > 2_400_000 }
            #expect(isWritten)
            server.end(SIGKILL)
        }
        let segment = directory.file("data") + "/log/00000001.a2l"
        let whole = try Data(contentsOf: URL(fileURLWithPath: segment))
        let end = (whole.lastIndex { $0 != 0 } ?? 0) + 1
        #expect(end > 2_400_000)
        for lost in [1, 100_000, 600_000, 1_500_000, 2_300_000, 0] {
            var torn = whole
            torn.resetBytes(in: end - lost..<whole.count)
            try torn.write(to: URL(fileURLWithPath: segment))
            let server = try ServerProcess.durable(in: directory, options)
            let reply = try server.connect().call(bytes: (["EXISTS"] + keys).map { bytes($0) })
            #expect(reply == .integer(lost == 0 ? 40 : 0), "\(lost) bytes lost")
            server.end(SIGKILL)
        }
    }
}
