/// Data that is not durable yet makes clients' writes wait, and their replies, and nothing else does.
import A2TestSupport
import Foundation
import Testing

@Suite(.blocking) struct HeldWritesTests {
    @Test("No write is given a stamp beyond the lease on the disk; it waits for the next lease, and reads do not")
    func endOfLease() throws {
        let directory = try TemporaryDirectory()
        let still = directory.file("still")
        // Under another policy, the time since the last sync would hold the writes first.
        let server = try ServerProcess.durable(
            in: directory, ["--threads", "2", "--fsync", "no"],
            environment: ["LD_PRELOAD": try Shim.still.build(in: directory), "STILL_DISK_WHILE": still])
        var clients = try (0..<4).map { _ in try server.connect() }
        for (number, client) in clients.enumerated() { _ = try client.increment("key:\(number)") }
        _ = try directory.write("", to: "still")
        var lease: Int64 = 0
        let isNear = try poll(forSeconds: 40) {
            lease = try directory.leaseMilliseconds()
            return nowMilliseconds() > lease - 150
        }
        try #require(isNear, "the lease goes on to \(lease)")

        // Long enough for the lease to end.
        for client in clients { client.timeoutSeconds = 1 }
        var waiting: [RESPClient] = []
        var latest: Int64 = 0
        let areAllHeld = try poll(forSeconds: 30) {
            for (number, client) in clients.enumerated() {
                guard let written = try client.increment("key:\(number)") else {
                    waiting.append(client)
                    continue
                }
                latest = max(latest, written)
            }
            clients.removeAll { client in waiting.contains { $0 === client } }
            return clients.isEmpty
        }
        #expect(areAllHeld)
        #expect(latest < lease, "\(latest - lease) ms behind the lease")
        #expect(try directory.leaseMilliseconds() == lease)
        #expect(try server.connect().call("GET", "key:0").string != nil)

        try FileManager.default.removeItem(atPath: still)
        for client in waiting {
            client.timeoutSeconds = 20
            #expect(try client.receive().integerValue != nil)
        }
        server.end(SIGTERM)
    }

    @Test("A node whose disk needs longer to renew the lease than a usual lease lasts reports that, and still writes")
    func slowDisk() throws {
        let directory = try TemporaryDirectory()
        let server = try ServerProcess.durable(
            in: directory, ["--threads", "1"],
            environment: ["LD_PRELOAD": try Shim.still.build(in: directory), "SLOW_SYNC_WHILE": directory.file("slow")])
        let client = try server.connect()
        _ = try directory.write("", to: "slow")
        try #require(poll(forSeconds: 40) { server.process.output.contains("waiting for a slow disk") })
        #expect(try client.call("INFO", "persistence").string?.contains("a2_disk_slow:1") == true)
        client.timeoutSeconds = 60
        #expect(try client.call("INCR", "counter") == .integer(1))
        server.end(SIGKILL)
    }

    @Test("With `everysec` the writes that are acknowledged during a slow sync count towards the two seconds")
    func slowSyncs() throws {
        let directory = try TemporaryDirectory()
        let server = try ServerProcess.durable(
            in: directory, ["--threads", "1"],
            environment: ["LD_PRELOAD": try Shim.still.build(in: directory), "SLOW_LOG_WHILE": directory.file("slow")])
        let writer = try server.connect()
        let observer = try server.connect()
        _ = try directory.write("", to: "slow")
        // The observer's write follows the start of a sync, so only the next sync covers it.
        #expect(try observer.call("INCR", "counter") == .integer(1))
        _ = try observer.call("WAITAOF", "1", "0", "200")
        #expect(try observer.call("INCR", "counter") == .integer(2))
        let start = nowMilliseconds()
        observer.enqueue(["WAITAOF", "1", "0", "0"].map { bytes($0) })
        try observer.flush()
        var unsyncedMilliseconds: Int64 = 0
        let isSynced = try poll(forSeconds: 40) {
            let sent = nowMilliseconds()
            _ = try writer.call("INCR", "counter")
            guard observer.takeAvailable().isEmpty else { return true }
            unsyncedMilliseconds = sent - start
            return false
        }
        #expect(isSynced)
        #expect(isTimely(unsyncedMilliseconds < 2300), "\(unsyncedMilliseconds) ms of writes were unsynced")
        server.end(SIGKILL)
    }

    @Test("With `no` no write waits for a sync") func lazySyncs() throws {
        let directory = try TemporaryDirectory()
        let server = try ServerProcess.durable(in: directory, ["--fsync", "no"])
        let client = try server.connect()
        // Every write must be answered sooner than the next sync comes, which is ten seconds after the last.
        client.timeoutSeconds = 5
        let end = Date().addingTimeInterval(3.5)
        while Date() < end { #expect(try client.call("INCR", "counter").integerValue != nil) }
        server.end(SIGTERM)
    }

    @Test("With `always` a client that never stops asking is answered all the same") func neverStops() throws {
        let directory = try TemporaryDirectory()
        let server = try ServerProcess.durable(in: directory, ["--fsync", "always", "--threads", "1"])
        let client = try server.connect()
        let request = Array("*2\r\n$4\r\nINCR\r\n$7\r\ncounter\r\n".utf8)
        // Ten thousand a second whatever comes back, so that the server never finds nothing to read.
        var sent = 0
        var answered = 0
        var waiting: [Int] = []
        let start = Date()
        while Date().timeIntervalSince(start) < 2 {
            guard Double(sent) < Date().timeIntervalSince(start) * 10_000 else { continue }
            if client.sendWithoutReading(raw: request) == request.count { sent += 1 }
            answered += client.takeAvailable().count { $0 == UInt8(ascii: "\n") }
            waiting.append(sent - answered)
        }
        #expect(answered > 0)
        let usually = waiting.sorted()[waiting.count / 2]
        #expect(isTimely(usually < 500), "\(usually) requests wait for their replies, of \(sent)")
        server.end(SIGTERM)
    }

    @Test("With `always` a disk that does not answer holds back every reply, and the watchdog does not mind")
    func hangingSync() throws {
        let directory = try TemporaryDirectory()
        let manager = try NotifySocket(in: directory)
        let still = directory.file("still")
        let server = try ServerProcess.durable(
            in: directory, ["--fsync", "always", "--threads", "2"],
            environment: [
                "LD_PRELOAD": try Shim.still.build(in: directory), "STILL_SYNC_WHILE": still,
                "NOTIFY_SOCKET": manager.path, "WATCHDOG_USEC": "200000",
            ])
        let clients = try (0..<4).map { _ in try server.connect() }
        for client in clients { #expect(try client.call("INCR", "counter").integerValue != nil) }
        _ = try directory.write("", to: "still")
        for client in clients {
            client.enqueue(["INCR", "counter"].map { Array($0.utf8) })
            try client.flush()
        }
        // Long enough for a stalled loop to be noticed.
        #expect(manager.hears("WATCHDOG=1", count: manager.messages.count + 12))
        for client in clients { #expect(client.takeAvailable().isEmpty) }
        #expect(!server.process.output.contains("event loops are stalled"))

        try FileManager.default.removeItem(atPath: still)
        var seen: [Int64] = []
        for client in clients {
            client.timeoutSeconds = 20
            seen.append(try #require(try client.receive().integerValue))
        }
        #expect(seen.sorted() == [5, 6, 7, 8])
        // The disk was slow a moment ago, and is quick again.
        for number in 9..<40 { #expect(try clients[number % 4].call("INCR", "counter") == .integer(Int64(number))) }
        server.end(SIGKILL)
        let restarted = try ServerProcess.durable(in: directory)
        #expect(try restarted.connect().call("GET", "counter").string == "39")
        restarted.end(SIGTERM)
    }

    @Test("With `always` what a peer has sent goes to the disk when it comes, not at the next tick")
    func peersFrames() throws {
        let directory = try TemporaryDirectory()
        let peerDirectory = try TemporaryDirectory()
        let peerPort = try ServerProcess.freePort()
        let peer = try ServerProcess.durable(
            in: peerDirectory, ["--fsync", "always", "--peer-port", "\(peerPort)", "--node-id", "1"])
        let server = try ServerProcess.durable(
            in: directory, ["--fsync", "always", "--node-id", "2", "--peer", "127.0.0.1:\(peerPort)"])
        let client = try server.connect()
        #expect(try poll(forSeconds: 40) { try client.call("SET", "writable", "1") == .ok })
        let start = Date()
        for _ in 0..<100 {
            #expect(try client.call("INCR", "counter").integerValue != nil)
            #expect(try client.call("WAITAOF", "1", "1", "5000") == .array([.integer(1), .integer(1)]))
        }
        // Ten ticks a second would make it ten seconds.
        #expect(isTimely(Date().timeIntervalSince(start) < 5))
        server.end(SIGTERM)
        peer.end(SIGTERM)
    }

    @Test("One turn may write more than the backlog holds: the log's reader is woken", arguments: [1, 2])
    func turnLargerThanBacklog(threads: Int) throws {
        let directory = try TemporaryDirectory()
        let server = try ServerProcess.durable(
            in: directory, ["--fsync", "always", "--window-bytes", "1mb", "--threads", "\(threads)"])
        let value = String(repeating: "x", count: 20_000)
        let clients = try (0..<4).map { _ in try server.connect() }
        // Unless it is fetched it comes by itself after half a second, several times in each round.
        let start = Date()
        for round in 0..<60 {
            for client in clients {
                for key in 0..<40 { client.enqueue(["SET", "\(key)", value].map { Array($0.utf8) }) }
                try client.flush()
            }
            for client in clients {
                for _ in 0..<40 { #expect(try client.receive() == .ok, "in round \(round)") }
            }
        }
        #expect(isTimely(Date().timeIntervalSince(start) < 15))
        server.end(SIGTERM)
    }

    @Test("Setting `always` applies from the next write on, and so does unsetting it")
    func changedWhileRunning() throws {
        let directory = try TemporaryDirectory()
        let server = try ServerProcess.durable(in: directory, ["--fsync", "no"])
        let client = try server.connect()
        // In one round of some hundreds the log thread is still writing the identity for the policy before.
        for round in 0..<1000 {
            #expect(try client.call("CONFIG", "SET", "appendfsync", "always") == .ok)
            for _ in 0..<round % 16 { _ = try client.call("PING") }
            #expect(try client.call("INCR", "counter").integerValue != nil)
            // Already there: it does not have to wait.
            let synced = try client.call("WAITAOF", "1", "0", "1")
            #expect(synced.elements?.first?.integerValue == 1)
            #expect(try client.call("CONFIG", "SET", "appendfsync", "no") == .ok)
            #expect(try client.call("INCR", "counter").integerValue != nil)
        }
        server.end(SIGTERM)
    }
}
