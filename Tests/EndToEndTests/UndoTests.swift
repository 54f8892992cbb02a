/// `a2 snapshot restore --until` and `a2 inspect history` beside running nodes.

import A2TestSupport
import Foundation
import Testing

/// These options keep the snapshots and logs that undo needs, however full the disk of this machine is.
private let keepsPast = [
    "--snapshot-keep-hours", "24", "--snapshot-keep-disk-percent", "100", "--log-segment-bytes", "1mb",
]

private let everyType = [
    "SET text old PXAT 4102444800123", "INCRBY count 41", "HSET hash a 1 b 2",
    "HPEXPIREAT hash 4102444800456 FIELDS 1 a",
    "SADD set x", "PEXPIREAT set 4102444800789", "RPUSH list c a b", "ZADD scores 1.5 a -inf b", "PFADD seen a b",
    "XADD stream 1-1 f v", "XADD stream 2-1 g w", "XGROUP CREATE stream g 0",
    "XREADGROUP GROUP g c COUNT 1 STREAMS stream >",
    "SELECT 3", "SET text other", "QUOTASET quota 10 3600", "SELECT 0",
]

private let readings = [
    "GET text", "PEXPIRETIME text", "GET count", "HMGET hash a b", "HPEXPIRETIME hash FIELDS 2 a b", "SMEMBERS set",
    "PEXPIRETIME set", "LRANGE list 0 -1", "ZRANGE scores 0 -1 WITHSCORES", "PFCOUNT seen", "XRANGE stream - +",
    "XPENDING stream g", "SELECT 3", "GET text", "TYPE quota", "SELECT 0",
]

extension RESPClient {
    @discardableResult
    fileprivate func run(all lines: [String]) throws -> [Reply] {
        timeoutSeconds = 120
        let replies = try pipeline(lines.map { $0.split(separator: " ").map { Array($0.utf8) } })
        if let error = replies.first(where: \.isError) { throw TestSupportError("\(error)") }
        return replies
    }

    /// Returns a Unix time in milliseconds that is after all earlier writes and before all later ones. Syncs the log,
    /// and waits until the server's clock has passed that time.
    fileprivate func mark() throws -> Int64 {
        func now() -> Int64 { Int64(Date().timeIntervalSince1970 * 1000) }
        try run(all: ["WAITAOF 1 0 0"])
        let time = now() + 2
        try #require(
            try poll(forSeconds: 60) {
                let parts = try call("TIME").elements?.compactMap { Int64($0.string ?? "") } ?? []
                return parts[0] * 1000 + parts[1] / 1000 > time
            })
        return time
    }
}

@discardableResult
private func tool(_ line: String, status: Int32 = 0, says words: String..., at place: SourceLocation = #_sourceLocation)
    throws -> String
{
    let result = try ChildProcess.run(
        TestEnvironment.a2Binary(), line.split(separator: " ").map(String.init), seconds: 180)
    #expect(
        result.exit == .exited(status) && words.allSatisfy { result.output.contains($0) }, "\(line):\n\(result.output)",
        sourceLocation: place)
    return result.output
}

extension EndToEnd {
    @Suite struct Undo {
        @Test("A FLUSHALL among writes on three nodes is undone, and no newer write is touched")
        func flushOnThreeNodes() throws {
            let mesh = try Mesh.durable(3, extra: keepsPast)
            let clients = try (0..<3).map(mesh.connect)
            let numbers = 0..<600
            try clients[1].run(all: everyType + numbers.map { "SET key:\($0) old" } + ["SET again old"])
            try mesh.waitUntilEqual()
            let before = try clients[0].run(all: readings)
            try clients[0].run(all: ["SAVE"])

            // The flush removes some of these and misses others.
            for number in numbers { clients[1].enqueue(["SET", "during:\(number)", "x"].map { Array($0.utf8) }) }
            try clients[1].flush()
            try clients[0].run(all: ["FLUSHALL"])
            for _ in numbers { #expect(try clients[1].receive() == .ok) }
            try mesh.waitUntilEqual()
            try clients[0].run(
                all: numbers.prefix(100).map { "SET key:\($0) new" } + ["SET again new", "DEL again", "SAVE"])
            try mesh.waitUntilEqual()
            let undo = "undo flush --yes --node \(mesh.address(0))"
            let digest = try clients[0].call("A2.DIGEST")
            try tool(
                undo + " --dry-run", says: "a flush on node 1", "skipped without --overwrite: 101",
                "would be written")
            #expect(try clients[0].call("A2.DIGEST") == digest)

            // The undo cannot see the next writes, because their node is cut off, and its own writes get later stamps.
            for other in 0..<2 { try mesh.link(2, other, "BLOCK") }
            try clients[2].run(all: (100..<200).map { "SET key:\($0) new" })
            let directory = try TemporaryDirectory()
            let running = try ChildProcess(
                TestEnvironment.a2Binary(), undo.split(separator: " ").map(String.init),
                outputPath: directory.file("out"))
            poll(forSeconds: 180) { running.output.contains("writing ") || !running.isRunning }
            for number in 200..<300 { try clients[number % 2].run(all: ["SET key:\(number) new"]) }
            #expect(running.waitForExit(seconds: 180) == .exited(0), "\(running.output)")
            for other in 0..<2 { try mesh.link(2, other, "UP") }
            try mesh.waitUntilEqual()

            for client in clients {
                #expect(try client.run(all: readings) == before)
                #expect(
                    try client.run(all: numbers.map { "GET key:\($0)" })
                        == numbers.map { .text($0 < 300 ? "new" : "old") })
                #expect(try client.call(["EXISTS"] + numbers.map { "during:\($0)" }) == .integer(600))
                #expect(try client.call("GET", "again").isNull)
            }
            try tool(undo + " --json", says: #""gone":0,"written-since":301,"#, #""written":0"#)
        }

        @Test("Moments before snapshots and a crash come back: over newer values, in another node, in a new directory")
        func moments() throws {
            let directory = try TemporaryDirectory()
            let other = try TemporaryDirectory()
            let data = directory.file("data")
            let crashing = try ServerProcess.durable(in: directory, keepsPast)
            var client = try crashing.connect()
            try client.run(all: everyType)
            let first = (shown: try client.run(all: readings), time: try client.mark())
            try client.run(all: ["SAVE", "APPEND text er", "SAVE", "LPOP list", "SAVE"])
            crashing.end(SIGKILL)
            let server = try ServerProcess.durable(in: directory, keepsPast)
            client = try server.connect()
            // These writes get stamps ahead of the clock, as writes do just after a crash.
            try client.run(all: ["INCR count", "HDEL hash b"])
            let second = (shown: try client.run(all: readings), time: try client.mark())
            try client.run(all: ["SET text wrong", "DEL text stream", "SET count 0", "SET fresh 1", "WAITAOF 1 0 0"])

            let history = try tool("inspect history text --data-dir \(data)").split(separator: "\n").map {
                $0.components(separatedBy: "  ")
            }
            try #require(history.map { $0.dropFirst(3).first } == ["set,expire", "append", "set", "del"])
            #expect(history[1][1] == "node 1" && history[1][4] == #""older" until 2100-01-01T00:00:00.123Z"#)
            let undo = "undo --yes --node 127.0.0.1:\(server.port)"
            try tool("\(undo) \(history[3][2]) --key text", says: "1 keys written")
            try tool("\(undo) \(second.time)", says: "1 keys written", #"0 "count"  "42"; now "0""#)
            #expect(try client.run(all: ["GET text", "GET count"]) == [.text("wrong"), .text("0")])
            try tool("\(undo) \(second.time) --key * --overwrite", says: "2 keys written")
            #expect(try client.run(all: readings + ["GET fresh"]) == second.shown + [.text("1")])

            server.end(SIGKILL)
            let empty = try ServerProcess.start(.a2)
            try tool("snapshot restore \(data) --until \(first.time) --into 127.0.0.1:\(empty.port)")
            #expect(try empty.connect().run(all: readings) == first.shown)
            #expect(
                try empty.connect().call("INFO", "persistence").string?.contains("a2_undo_reach_seconds:-1") == true)
            try tool("snapshot restore \(data) --until \(second.time) --data-dir \(other.file("data"))")
            let restored = try ServerProcess.durable(in: other, keepsPast)
            #expect(try restored.connect().run(all: readings) == second.shown)
            restored.end(SIGKILL)
        }

        @Test("A node that got a flush by repair names the node that knows what it removed")
        func flushByRepair() throws {
            let mesh = try Mesh.durable(3, extra: keepsPast)
            let client = try mesh.connect(0)
            try client.run(all: ["SET {b}lost 1", "FLUSHALL", "SET {b}kept 1"])
            try mesh.waitUntilEqual()
            // The second node gets the next writes from the third, as states.
            try client.run(all: ["A2.LINK 2 BLOCK", "SET {a}lost 1", "FLUSHALL", "SET {a}after 1"])
            try mesh.waitUntilEqual()
            try client.run(all: ["A2.LINK 2 UP"])
            try tool("undo flush --yes --node \(mesh.address(1))", status: 1)
            try tool("undo flush --yes --node \(mesh.address(0))")
            #expect(try client.call("EXISTS", "{a}lost", "{b}kept") == .integer(2))
        }

        @Test("An impossible undo is reported, and nothing changes")
        func refusals() throws {
            let directory = try TemporaryDirectory()
            let server = try ServerProcess.durable(
                in: directory, keepsPast + ["--snapshot-keep", "1"],
                environment: [
                    "LD_PRELOAD": try Shim.full.build(in: directory), "FULL_DISK_WHILE": directory.file("full"),
                ])
            let client = try server.connect()
            let undo = "undo --yes --node 127.0.0.1:\(server.port)"
            let early = try client.mark()
            try client.run(all: ["SET lost 1", "SET brief 1 PX 200"])
            try #require(try poll(forSeconds: 60) { try client.call("GET", "brief").isNull })
            try client.run(all: ["SAVE"])
            _ = try client.mark()
            try client.run(all: ["FLUSHALL"])

            try tool("\(undo) flush --key nothing*", status: 1, says: #"no key matched "nothing*""#)
            try tool("\(undo) flush:2", status: 1, says: "only 1 FLUSHALL")
            try tool("\(undo) 2d", status: 1, says: "the log begins later", "reaches back to")
            try tool("\(undo) \(early)", status: 1, says: "no key matched")
            let history = try tool("inspect history brief --data-dir \(directory.file("data"))").components(
                separatedBy: "  ")
            let written = try #require(history.dropFirst(2).first.flatMap { Int($0.prefix(13)) })
            try tool("\(undo) \(written + 1) --key brief", says: "expired, not restored: 1", "nothing to write")
            try client.run(all: ["CONFIG SET maxmemory 1"])
            try tool("\(undo) flush", status: 1, says: "maxmemory", "Nothing was changed")

            let status = "snapshot status \(directory.file("data")) --json"
            func reach() throws -> Substring? { try tool(status, says: "undo-from-ms").split(separator: ":").last }
            let longest = try reach()
            try client.run(all: ["CONFIG SET maxmemory 0 snapshot-keep-disk-percent 0"])
            try #require(try poll(forSeconds: 60) { try reach() != longest })
            try tool("\(undo) \(early)", status: 1, says: "the log begins later")

            _ = try directory.write("", to: "full")
            try #require(
                try poll(forSeconds: 120) {
                    try client.call("SET", "filler", String(repeating: "x", count: 50_000)).isError
                })
            try #require(try poll(forSeconds: 60) { try server.info("a2_disk_full") == "1" })
            try tool("\(undo) flush", status: 1, says: "is full", "Nothing was changed")
            #expect(try client.call("KEYS", "*") == .array([.text("filler")]))
        }
    }
}
