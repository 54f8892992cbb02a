/// Limits on the cost of one client: replies it does not read, memory, descriptors.
import A2TestSupport
import Foundation
import Testing

extension EndToEnd {
    @Suite struct ClientLimits {
        @Test("A client that does not take its replies is closed at the output-buffer limit")
        func outputBufferLimit() throws {
            let server = try startSubject()
            let admin = try server.connect()
            #expect(
                try admin.call("CONFIG", "SET", "client-output-buffer-limit", "normal 4194304 0 0") == .ok)
            #expect(try admin.call(bytes: [bytes("SET"), bytes("big"), Array(repeating: 120, count: 1 << 20)]) == .ok)
            let greedy = try server.connect()
            let request = Array(repeating: bytes("GET big\r\n"), count: 500).flatMap { $0 }
            #expect(greedy.sendWithoutReading(raw: request) == request.count)
            let isClosed = try poll(forSeconds: 40) {
                let list = try admin.call("CLIENT", "LIST").string ?? ""
                return !list.contains("addr=127.0.0.1:\(greedy.localPort) ")
            }
            #expect(isClosed)
            #expect(try greedy.receiveToEnd().count < 500 << 20)
            #expect(server.process.residentBytes < 300 << 20)
            #expect(try admin.call("PING") == .simple(bytes("PONG")))
        }

        @Test(
            "A reply that passes a limit while it is built closes its client and takes no more memory",
            arguments: [["client-output-buffer-limit", "normal 8mb 0 0"], ["maxmemory", "8mb"]])
        func replyBeingBuilt(setting: [String]) throws {
            let server = try startSubject(.init(threads: 1))
            let admin = try server.connect()
            let large = String(repeating: "x", count: 100_000)
            #expect(try admin.call(["CONFIG", "SET"] + setting) == .ok)
            #expect(try admin.call("SADD", "set", large) == .integer(1))
            let streams = String(repeating: "s ", count: 4000) + String(repeating: "0 ", count: 4000)
            // With this threshold, the script below runs long enough to move to the script thread.
            #expect(try admin.call("CONFIG", "SET", "busy-reply-threshold", "1") == .ok)
            let longScript = "EVAL \"for i = 1, 20000 do redis.call('PING') end\" 0"
            let requests = [
                "SRANDMEMBER set -4000", "MULTI\r\n\(longScript)\r\nSRANDMEMBER set -4000\r\nEXEC",
                "XREAD BLOCK 0 STREAMS \(streams)",
            ]
            for request in requests {
                let greedy = try server.connect()
                try greedy.send(raw: bytes(request + "\r\n"))
                if request.hasPrefix("XREAD") {
                    #expect(
                        try poll(forSeconds: 40) {
                            try admin.call("INFO").string?.contains("blocked_clients:1") == true
                        })
                    #expect(try admin.call("XADD", "s", "1-1", "a", large) == .text("1-1"))
                }
                #expect(try greedy.receiveToEnd().count < 100, "\(request.prefix(20))")
            }
            #expect(try admin.call("PING") == .simple(bytes("PONG")))
            #expect(server.log.contains("client closed"))
        }

        @Test("A client without the password is closed when it does not read its refusals, and takes no memory")
        func unauthenticatedClientThatDoesNotRead() throws {
            let server = try startSubject(.init(password: "secret", threads: 1))
            let admin = try server.connect()
            let stranger = try RESPClient(port: server.port)
            let requests = Array(repeatElement(bytes("nonsense\r\n"), count: 20_000).joined())
            let residentBefore = server.process.idleResidentBytes
            let isClosed = try poll(forSeconds: 40) {
                for _ in 0..<50 { _ = stranger.sendWithoutReading(raw: requests) }
                let list = try admin.call("CLIENT", "LIST").string ?? ""
                return !list.contains("addr=127.0.0.1:\(stranger.localPort) ")
            }
            #expect(isClosed)
            let growth = server.process.residentBytes - residentBefore
            #expect(growth < 8 << 20, "\(growth >> 10) KiB")
            #expect(server.log.contains("does not read its replies"))
        }

        @Test("A client that reads slowly is not idle")
        func slowDownload() throws {
            let server = try startSubject(.init(threads: 1))
            let size = 40 << 20
            let client = try server.connect()
            #expect(try client.call(bytes: [bytes("SET"), bytes("big"), [UInt8](repeating: 120, count: size)]) == .ok)
            // The timeout is set only now, because a busy machine takes more than a second to prepare the value.
            #expect(try client.call("CONFIG", "SET", "timeout", "1") == .ok)
            #expect(client.sendWithoutReading(raw: bytes("GET big\r\n")) == 9)
            let start = ContinuousClock.now
            var received = 0
            let hasEnded = poll(forSeconds: 40) {
                // Reads at a pace at which the whole value takes 1.8 seconds.
                let elapsed = ContinuousClock.now - start
                while received < Int(Double(size) * (elapsed / .seconds(1.8))) + 1, received < size + 13 {
                    let count = client.dropAvailable()
                    if count == 0 { return client.isAtEnd }
                    received += count
                }
                return received >= size + 13
            }
            #expect(hasEnded && received == size + 13, "\(received) of \(size)")
        }

        @Test(
            "The soft output limit holds for a client that does nothing at all, and the one for subscribers in MONITOR")
        func silentOverLimit() throws {
            let server = try startSubject(.init(threads: 1))
            let admin = try server.connect()
            let limits = "normal 0 1mb 1 pubsub 4mb 0 0"
            #expect(try admin.call("CONFIG", "SET", "client-output-buffer-limit", limits) == .ok)
            let value = [UInt8](repeating: 120, count: 20 << 20)
            #expect(try admin.call(bytes: [bytes("SET"), bytes("big"), value]) == .ok)
            let silent = try server.connect()
            #expect(silent.sendWithoutReading(raw: bytes("GET big\r\n")) == 9)
            let monitor = try server.connect()
            #expect(try monitor.call("MONITOR") == .ok)
            let part = [UInt8](repeating: 120, count: 1 << 20)
            let areClosed = try poll(forSeconds: 40) {
                _ = try admin.call(bytes: [bytes("SET"), bytes("k"), part])
                let list = try admin.call("CLIENT", "LIST").string ?? ""
                return [silent, monitor].allSatisfy { !list.contains("addr=127.0.0.1:\($0.localPort) ") }
            }
            #expect(areClosed)
        }

        @Test(
            "Many requests for large replies take memory as they are read, and a pipeline sent whole is answered whole")
        func amplification() throws {
            let server = try startSubject(.init(threads: 1))
            let client = try server.connect()
            let value = [UInt8](repeating: 120, count: 15_000)
            #expect(try client.call(bytes: [bytes("SET"), bytes("k"), value]) == .ok)
            let residentBefore = server.process.idleResidentBytes
            let requests = Array(repeatElement(bytes("GET k\r\n"), count: 4096).joined())
            #expect(client.sendWithoutReading(raw: requests) == requests.count)
            let other = try server.connect()
            for _ in 0..<5 { #expect(try other.call("PING") == .simple(bytes("PONG"))) }
            let growth = server.process.peakResidentBytes - residentBefore
            #expect(growth < 40 << 20, "\(growth >> 20) MiB")
            #expect(drop(4096 * (value.count + 10), from: client))

            // The client sends the whole pipeline before it reads any reply, and the pipeline is larger than the sockets'
            // buffers.
            var pipeline: [UInt8] = []
            RESPClient.encode([bytes("ECHO"), value], into: &pipeline)
            for _ in 0..<10 { pipeline += pipeline }
            var sent = 0
            let isSent = poll(forSeconds: 40) {
                let count = client.sendWithoutReading(raw: Array(pipeline[sent...]))
                sent += max(count, 0)
                return sent == pipeline.count
            }
            #expect(isSent)
            #expect(drop(1024 * (value.count + 10), from: client))
            #expect(try client.call("PING") == .simple(bytes("PONG")))
        }

        private func drop(_ byteCount: Int, from client: RESPClient) -> Bool {
            var left = byteCount
            return poll(forSeconds: 40) {
                while case let count = client.dropAvailable(), count > 0 { left -= count }
                return left <= 0
            } && left == 0
        }

        @Test("Without a descriptor for the next client the server does not spin, and takes it once there is one")
        func noDescriptors() throws {
            let server = try startSubject(.init(threads: 1))
            let admin = try server.connect()
            // The peer thread opens its descriptors after the first clients are served, and then reports the cluster.
            try #require(
                try poll(forSeconds: 40) { try admin.call("INFO", "a2").string?.contains("a2_cluster_id:\r") == false })
            func limitOpenFiles(to count: Int) throws {
                let limited = try ChildProcess.run(
                    TestEnvironment.program("prlimit"), ["--pid", "\(server.process.identifier)", "--nofile=\(count):"])
                #expect(limited.exit == .exited(0), "\(limited.output)")
            }
            try limitOpenFiles(to: 3)
            func turns() throws -> Int {
                let text = try admin.call("INFO", "a2").string ?? ""
                let line = text.split(whereSeparator: \.isNewline).first { $0.hasPrefix("a2_loop_turns_total:") }
                return line.flatMap { Int($0.split(separator: ":")[1]) } ?? -1
            }
            let clients = try (0..<10).map { _ in try server.connect() }
            #expect(poll(forSeconds: 40) { server.log.contains("connection not accepted") })
            let before = try turns()
            #expect(try admin.call("WAIT", "1", "500") == .integer(0))
            let count = try turns() - before
            #expect(count < 100, "\(count) turns")
            let finding = "it has reached its limit of 3 open files"
            #expect(try poll(forSeconds: 40) { try admin.texts("A2.HEALTH").joined().contains(finding) })
            try limitOpenFiles(to: 200)
            #expect(try clients[9].call("PING") == .simple(bytes("PONG")))
        }

        @Test("Memory of many idle and vanished clients comes back")
        func vanishingClients() throws {
            let server = try startSubject()
            let admin = try server.connect()
            for _ in 0..<20 {
                let clients = try (0..<50).map { _ in try server.connect() }
                // Each client sends half a request, and then disconnects.
                for client in clients { try client.send(raw: bytes("*2\r\n$3\r\nGET\r\n$100000\r\nhalf")) }
            }
            let isAlone = try poll(forSeconds: 40) {
                try admin.call("INFO", "clients").string?.contains("connected_clients:1\r\n") == true
            }
            #expect(isAlone)
            #expect(server.process.residentBytes < 300 << 20)
        }
    }
}
