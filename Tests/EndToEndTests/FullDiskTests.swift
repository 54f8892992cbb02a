/// A disk that is full for a while: writes are refused with the reason, reads continue, and writes are accepted again
/// by themselves once there is room.
import A2TestSupport
import Foundation
import Glibc
import Testing

@Suite(.blocking) struct FullDiskTests {
    @Test(
        "While the disk is full reads are answered, and writes are taken again once it has room",
        arguments: ["always", "everysec"])
    func fullForAWhile(fsync: String) throws {
        let directory = try TemporaryDirectory()
        let full = directory.file("full")
        let arguments = ["--fsync", fsync, "--log-segment-bytes", "4mb"]
        let server = try ServerProcess.durable(
            in: directory, arguments,
            environment: ["LD_PRELOAD": try Shim.full.build(in: directory), "FULL_DISK_WHILE": full])
        let client = try server.connect()
        #expect(try client.call("SET", "before", "1") == .ok)
        _ = try directory.write("", to: "full")

        // Writes succeed until the existing log segments are full, and no longer.
        let value = String(repeating: "x", count: 100_000)
        var taken = 0
        var refusal = ""
        while taken < 500, refusal.isEmpty {
            let reply = try client.call("SET", "large:\(taken)", value)
            if reply == .ok { taken += 1 } else { refusal = reply.string ?? "\(reply)" }
            // A client that outruns the log's thread uses up the space that is reserved for deletions.
            if reply == .ok { _ = try client.call("WAITAOF", "1", "0", "5000") }
        }
        #expect(refusal.hasPrefix("MISCONF "), "after \(taken): \(refusal)\n\(server.process.output)")
        #expect(taken > 0)
        let other = try server.connect()
        #expect(try other.call("PING").string?.hasPrefix("MISCONF ") == true)
        #expect(try other.call("GET", "before").string == "1")
        #expect(try other.call("APPEND", "before", "2").isError)
        #expect(try other.call("DEL", "large:0") == .integer(1))
        #expect(try other.call("GET", "before").string == "1")
        #expect(server.process.output.contains("the disk is full"))
        #expect(try other.call("A2.READY") == .ok, "no other node could serve its clients")

        try FileManager.default.removeItem(atPath: full)
        let isTaken = poll(forSeconds: 40) { (try? other.call("SET", "after", "1")) == .ok }
        #expect(isTaken, "\(server.process.output)")
        #expect(server.process.output.contains("disk space is available again"))
        #expect(try other.call("PING").string == "PONG")

        // Nothing of it is lost, and nothing that was refused is there.
        _ = try other.call("WAITAOF", "1", "0", "5000")
        server.end(SIGKILL)
        let restarted = try ServerProcess.durable(in: directory, arguments)
        let again = try restarted.connect()
        #expect(try again.call("DBSIZE") == .integer(Int64(taken + 1)))
        #expect(try again.call("GET", "after").string == "1")
        restarted.end(SIGTERM)
    }

    @Test("A voter whose disk is full reports that it cannot vote, until there is room")
    func voter() throws {
        let directory = try TemporaryDirectory()
        let full = directory.file("full")
        let server = try ServerProcess.durable(
            in: directory, ["--strong-timeout", "120000"],
            environment: ["LD_PRELOAD": try Shim.full.build(in: directory), "FULL_DISK_WHILE": full])
        let writer = try server.connect()
        let reader = try server.connect()
        try #require(try poll(forSeconds: 40) { try writer.run("A2.KEYSPACE CREATE s PREFIX s:") == .ok })
        try #require(try writer.run("SET s:before 1") == .ok)
        _ = try directory.write("", to: "full")
        // Larger than a segment of the keyspace's log.
        writer.enqueue([bytes("SET"), bytes("s:large"), [UInt8](repeating: 120, count: 9 << 20)])
        try writer.flush()
        try #require(try poll(forSeconds: 40) { try reader.keyspaceField("s", "disk-full") == .integer(1) })
        #expect(try reader.keyspaceField("s", "spare-nodes") == .integer(-1))
        let status = try runTool("cluster status -p \(server.port)").output
        #expect(status.contains("cannot vote in strong keyspaces"), "\(status)")

        try FileManager.default.removeItem(atPath: full)
        #expect(try writer.receive() == .ok)
        #expect(try poll(forSeconds: 40) { try reader.keyspaceField("s", "disk-full") == .integer(0) })
        #expect(try reader.keyspaceField("s", "spare-nodes") == .integer(0))
        server.end(SIGKILL)
    }

    @Test(
        "Writes that exceed the reserved space are not acknowledged, and those before them are kept",
        arguments: [(20_000, 300), (700_000, 8), (5_000_000, 1)])
    func beyondReserve(valueBytes: Int, count: Int) throws {
        let directory = try TemporaryDirectory()
        let arguments = ["--fsync", "everysec", "--log-segment-bytes", "1mb", "--threads", "1"]
        let server = try ServerProcess.durable(
            in: directory, arguments,
            environment: [
                "LD_PRELOAD": try Shim.full.build(in: directory), "FULL_DISK_WHILE": directory.file("full"),
            ])
        let writer = try server.connect(timeoutSeconds: 20)
        let reader = try server.connect()
        #expect(try writer.call("RPUSH", "list", "before") == .integer(1))
        _ = try directory.write("", to: "full")
        let value = [UInt8](repeating: 120, count: valueBytes)
        for _ in 0..<count { writer.enqueue([bytes("RPUSH"), bytes("list"), value]) }
        // The server stops reading from a client whose write it holds, and the socket may not take the rest.
        do { try writer.flush() } catch RESPClient.Failure.timedOut {}
        #expect(poll(forSeconds: 40) { server.process.output.contains("the disk is full") })
        #expect(try reader.call("EXISTS", "list") == .integer(1))

        server.end(SIGTERM)
        var acknowledged: Int64 = 1
        while let reply = try? writer.receive() {
            if case .integer(let length) = reply { acknowledged = length }
        }
        let restarted = try ServerProcess.durable(in: directory, arguments)
        #expect(try restarted.connect().call("LINDEX", "list", "\(acknowledged - 1)").string != nil)
        restarted.end(SIGKILL)
    }

    @Test("An ordered end on a full disk takes seconds, and peers send again what found no room")
    func endWhileFull() throws {
        let directory = try TemporaryDirectory()
        let peerDirectory = try TemporaryDirectory()
        let peerPort = try ServerProcess.freePort()
        let peer = try ServerProcess.durable(in: peerDirectory, ["--peer-port", "\(peerPort)", "--node-id", "1"])
        let arguments = ["--node-id", "2", "--peer", "127.0.0.1:\(peerPort)", "--log-segment-bytes", "1mb"]
        let server = try ServerProcess.durable(
            in: directory, arguments,
            environment: [
                "LD_PRELOAD": try Shim.full.build(in: directory), "FULL_DISK_WHILE": directory.file("full"),
            ])
        let client = try server.connect()
        #expect(try poll(forSeconds: 40) { try client.call("SET", "writable", "1") == .ok })
        _ = try directory.write("", to: "full")
        let writer = try peer.connect()
        // The value has to be large: with smaller ones, replication would pause before the log's reserved space is used
        // up.
        let value = [UInt8](repeating: 120, count: 5_000_000)
        #expect(try writer.call(bytes: [bytes("SET"), bytes("large"), value]) == .ok)
        #expect(try poll(forSeconds: 40) { try client.call("EXISTS", "large") == .integer(1) })
        #expect(poll(forSeconds: 40) { server.process.output.contains("the disk is full") })

        let start = ContinuousClock.now
        server.end(SIGTERM)
        #expect(server.process.exitStatus == .exited(0))
        #expect(ContinuousClock.now - start < .seconds(15))
        #expect(server.process.output.contains("without saving the latest replicated writes"))

        let restarted = try ServerProcess.durable(in: directory, arguments)
        let again = try restarted.connect()
        #expect(try poll(forSeconds: 40) { try again.call("DBSIZE") == .integer(2) })
        restarted.end(SIGKILL)
        peer.end(SIGKILL)
    }

    @Test("A node that stops reading a peer because its disk is full says so, and catches up later")
    func logBehind() throws {
        let directory = try TemporaryDirectory()
        let peerDirectory = try TemporaryDirectory()
        let full = directory.file("full")
        let peerPort = try ServerProcess.freePort()
        let peer = try ServerProcess.durable(in: peerDirectory, ["--peer-port", "\(peerPort)", "--node-id", "1"])
        let server = try ServerProcess.durable(
            in: directory,
            [
                "--node-id", "2", "--peer", "127.0.0.1:\(peerPort)", "--log-segment-bytes", "1mb", "--window-bytes",
                "4mb",
            ],
            environment: ["LD_PRELOAD": try Shim.full.build(in: directory), "FULL_DISK_WHILE": full])
        let client = try server.connect()
        #expect(try poll(forSeconds: 40) { try client.call("SET", "writable", "1") == .ok })
        _ = try directory.write("", to: "full")
        let writer = try peer.connect()
        let value = [UInt8](repeating: 120, count: 100_000)
        for key in 0..<100 { #expect(try writer.call(bytes: [bytes("SET"), bytes("key:\(key)"), value]) == .ok) }
        #expect(poll(forSeconds: 60) { peer.process.output.contains("is stalled") })
        #expect(server.process.output.contains("replication to this node is paused"))
        #expect(try client.call("PING").string?.hasPrefix("MISCONF ") == true)

        try FileManager.default.removeItem(atPath: full)
        #expect(try poll(forSeconds: 60) { try client.call("DBSIZE") == .integer(101) }, "\(server.process.output)")
        server.end(SIGKILL)
        peer.end(SIGKILL)
    }

    @Test("Data that peers send while the disk is full waits, whatever its size, and nothing of it is lost")
    func fullBesidePeer() throws {
        let directory = try TemporaryDirectory()
        let peerDirectory = try TemporaryDirectory()
        let full = directory.file("full")
        let peerPort = try ServerProcess.freePort()
        let peer = try ServerProcess.durable(in: peerDirectory, ["--peer-port", "\(peerPort)", "--node-id", "1"])
        let arguments = ["--node-id", "2", "--peer", "127.0.0.1:\(peerPort)", "--log-segment-bytes", "4mb"]
        let server = try ServerProcess.durable(
            in: directory, arguments,
            environment: ["LD_PRELOAD": try Shim.full.build(in: directory), "FULL_DISK_WHILE": full])
        let client = try server.connect()
        #expect(try poll(forSeconds: 40) { try client.call("SET", "writable", "1") == .ok })
        _ = try directory.write("", to: "full")

        let writer = try peer.connect()
        let value = String(repeating: "x", count: 1_100_000)
        // The smaller values fill most of a batch, so either they or the large one meet the full disk first.
        let smaller = String(repeating: "x", count: 95_000)
        for round in 0..<12 {
            for key in 0..<10 { writer.enqueue(["SET", "small:\(round):\(key)", smaller].map { Array($0.utf8) }) }
            writer.enqueue(["SET", "large:\(round)", value].map { Array($0.utf8) })
            writer.enqueue(["SET", "last", "\(round)"].map { Array($0.utf8) })
        }
        try writer.flush()
        for _ in 0..<144 { #expect(try writer.receive() == .ok) }
        #expect(poll(forSeconds: 40) { server.process.output.contains("the disk is full") })
        #expect(server.process.isRunning)

        try FileManager.default.removeItem(atPath: full)
        #expect(try poll(forSeconds: 40) { try client.call("GET", "last").string == "11" })
        #expect(poll(forSeconds: 40) { server.process.output.contains("disk space is available again") })
        #expect(try poll(forSeconds: 40) { try client.call("SET", "after", "1") == .ok })
        _ = try client.call("WAITAOF", "1", "0", "10000")
        server.end(SIGKILL)
        let restarted = try ServerProcess.durable(in: directory, arguments)
        let again = try restarted.connect()
        // With its disk full, the node could not record that it had received all of its peer's writes, so it asks
        // again.
        #expect(try poll(forSeconds: 40) { try again.call("DBSIZE") == .integer(135) })
        #expect(try again.call("STRLEN", "large:11") == .integer(Int64(value.utf8.count)))
        restarted.end(SIGTERM)
        peer.end(SIGTERM)
    }
}
