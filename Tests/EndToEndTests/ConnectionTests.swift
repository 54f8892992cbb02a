/// A server's connections: their number, timeouts, limits and monitors.
import A2TestSupport
import Glibc
import Testing

extension EndToEnd {
    @Suite struct Connections {
        @Test("One client too many gets an error and is closed")
        func maxclients() throws {
            let pair = try ServerPair(.init(settings: [("maxclients", "10")]))
            var answers: [String] = []
            for server in [pair.oracle, pair.subject] {
                // The connection that waited for the server to start may still be counted.
                var clients: [RESPClient] = []
                let isFull = try poll(forSeconds: 40) {
                    while clients.count < 10 {
                        let client = try RESPClient(port: server.port)
                        guard try client.call("PING") == .simple(bytes("PONG")) else { break }
                        clients.append(client)
                    }
                    return clients.count == 10
                }
                #expect(isFull, "\(server.kind.rawValue) took \(clients.count) clients")
                answers.append(escaped(try RESPClient(port: server.port).receiveToEnd()))
                clients.removeLast()
                let hasRoom = poll(forSeconds: 40) {
                    (try? RESPClient(port: server.port).call("PING")) == .simple(bytes("PONG"))
                }
                #expect(hasRoom, "\(server.kind.rawValue) keeps the place of a client that left")
            }
            #expect(answers[1] == answers[0])
        }

        @Test("An idle client is closed after the timeout, a busy one is not")
        func timeout() throws {
            let server = try startSubject(.init(settings: [("timeout", "1")]))
            let idle = try server.connect(timeoutSeconds: 20)
            let busy = try server.connect()
            let closed = try poll(forSeconds: 40) {
                let answer = try busy.call("PING")
                return idle.isAtEnd || answer != .simple(bytes("PONG"))
            }
            #expect(closed)
            #expect(try busy.call("PING") == .simple(bytes("PONG")))
        }

        @Test("CLIENT KILL closes the clients it names")
        func clientKill() throws {
            let server = try startSubject()
            let admin = try server.connect()
            let byIdentifier = try server.connect()
            let identifier = try #require(try byIdentifier.call("CLIENT", "ID").integerValue)
            #expect(try admin.call("CLIENT", "KILL", "ID", "\(identifier)") == .integer(1))
            #expect(try byIdentifier.receiveToEnd().isEmpty)
            let byAddress = try server.connect()
            _ = try byAddress.call("PING")
            #expect(try admin.call("CLIENT", "KILL", "ADDR", "127.0.0.1:\(byAddress.localPort)") == .integer(1))
            #expect(try byAddress.receiveToEnd().isEmpty)
            let oldForm = try server.connect()
            _ = try oldForm.call("PING")
            #expect(try admin.call("CLIENT", "KILL", "127.0.0.1:\(oldForm.localPort)") == .ok)
            #expect(try oldForm.receiveToEnd().isEmpty)
            let others = try (0..<3).map { _ in try server.connect() }
            for other in others { _ = try other.call("PING") }
            #expect(try admin.call("CLIENT", "KILL", "TYPE", "normal") == .integer(3))
            for other in others { #expect(try other.receiveToEnd().isEmpty) }
            #expect(try admin.call("CLIENT", "KILL", "TYPE", "normal", "SKIPME", "no") == .integer(1))
            #expect(try admin.receiveToEnd().isEmpty)
        }

        @Test("A listing in a transaction comes in the protocol it was asked in", arguments: ["LIST", "INFO"])
        func listBeforeHello(word: String) throws {
            let pair = try ServerPair()
            let answers = try [pair.oracle, pair.subject].map { server in
                let client = try server.connect()
                for command in [["MULTI"], ["CLIENT", word], ["HELLO", "3"], ["CLIENT", word]] {
                    _ = try client.call(bytes: command.map { bytes($0) })
                }
                return try client.call("EXEC").elements?.map(\.typeName) ?? []
            }
            #expect(answers[0].count == 3 && answers[0] == answers[1], "\(answers)")
        }

        @Test("MONITOR shows every command in redis-server's words")
        func monitor() throws {
            let pair = try ServerPair()
            let lines = try [pair.oracle, pair.subject].map { server -> [String] in
                let watcher = try server.connect()
                #expect(try watcher.call("MONITOR") == .ok)
                let client = try server.connect()
                let commands: [[[UInt8]]] = [
                    [bytes("SET"), bytes("k"), [0, 255, 10, 13, 9, 7, 8, 34, 92, 32, 127]], [bytes("get"), bytes("k")],
                    [bytes("SELECT"), bytes("3")], [bytes("GET"), []], [bytes("NOSUCH")], [bytes("GET")],
                    [bytes("MULTI")], [bytes("INCR"), bytes("n")], [bytes("EXEC")], [bytes("ECHO"), bytes("last")],
                ]
                for command in commands { _ = try client.call(bytes: command) }
                var lines: [String] = []
                while lines.last?.hasSuffix("\"ECHO\" \"last\"") != true {
                    let reply = try watcher.receive()
                    guard case .simple(let line) = reply else { throw TestSupportError("MONITOR sent \(reply)") }
                    lines.append(String(decoding: line, as: UTF8.self))
                }
                let time = #/^[0-9]{10}\.[0-9]{6} \[/#
                for line in lines { #expect(line.prefixMatch(of: time) != nil, "\(server.kind.rawValue): \(line)") }
                return lines.map { line in
                    line.replacing(#/^[0-9.]+ /#, with: "").replacing("127.0.0.1:\(client.localPort)", with: "client")
                }
            }
            #expect(lines[1] == lines[0])
        }

        @Test("A client that sends ahead before the password, or forgets it later, gets every answer")
        func repliesAroundAuthentication() throws {
            let server = try startSubject(.init(password: "secret"))
            let client = try RESPClient(port: server.port)
            for _ in 0..<300 { client.enqueue([bytes("GET"), bytes("k")]) }
            for _ in 0..<300 { #expect(try client.receive().string?.hasPrefix("NOAUTH") == true) }
            #expect(try client.call("AUTH", "secret") == .ok)
            let value = [UInt8](repeating: 120, count: 15_000)
            #expect(try client.call(bytes: [bytes("SET"), bytes("k"), value]) == .ok)
            for _ in 0..<10 { client.enqueue([bytes("GET"), bytes("k")]) }
            client.enqueue([bytes("RESET")])
            for _ in 0..<10 { #expect(try client.receive() == .bulk(value)) }
            #expect(try client.receive() == .simple(bytes("RESET")))
        }

        @Test("CLIENT REPLY holds for commands that wait before they answer", arguments: [2, 3])
        func silentWaiting(protocolVersion: Int) throws {
            let server = try startSubject(.init(settings: [("enable-debug-command", "yes")]))
            let client = try server.connect(protocolVersion: protocolVersion)
            // Writes so many keys that KEYS and SCAN need several turns of the event loop.
            for key in 0..<30_000 { client.enqueue([bytes("SET"), bytes("key:\(key)"), bytes("v")]) }
            for _ in 0..<30_000 { _ = try client.receive() }
            for command in [
                "CLIENT LIST", "KEYS *", "WAIT 1 10", "DEBUG SLEEP 0.01", "CLIENT KILL ID 0", "SCAN 0 COUNT 1000000",
                "MULTI\r\nCLIENT LIST\r\nPING\r\nWAIT 1 10\r\nCLIENT LIST\r\nECHO x\r\nEXEC",
            ] {
                try client.send(raw: bytes("CLIENT REPLY OFF\r\n\(command)\r\nCLIENT REPLY ON\r\n"))
                #expect(try client.receive() == .ok, "\(command)")
                if command.hasPrefix("MULTI") { continue }
                try client.send(raw: bytes("CLIENT REPLY SKIP\r\n\(command)\r\nPING\r\n"))
                #expect(try client.receive() == .simple(bytes("PONG")), "\(command)")
            }
        }

        @Test("A long pipeline lets other clients in, and runs to its end after its client has stopped sending")
        func longPipeline() throws {
            let server = try startSubject(.init(threads: 1))
            let writer = try server.connect()
            let reader = try server.connect()
            _ = try writer.call("SETRANGE", "large", "\(32 << 20)", "x")
            try reader.send(raw: bytes("BLPOP begun 0\r\nINCRBY count 0\r\n"))
            #expect(try poll(forSeconds: 20) { try writer.call("CLIENT", "LIST").string?.contains("flags=b") == true })
            let slowCount = 8
            let count = 4000
            let slow = String(repeating: "BITCOUNT large\r\n", count: slowCount)
            try writer.send(raw: bytes("RPUSH begun 1\r\n" + slow + String(repeating: "INCR count\r\n", count: count)))
            shutdown(writer.descriptor, Int32(SHUT_WR))
            _ = try reader.receive()
            #expect(try #require(try reader.receive().integerValue) < count)
            let replies = try (0...slowCount + count).map { _ in try writer.receive() }
            #expect(replies.last == .integer(Int64(count)))
        }

        @Test("Clients that went before they were accepted are not taken for clients of other machines")
        func goneBeforeAccepted() throws {
            let server = try startSubject(.init(threads: 1))
            let admin = try server.connect()
            #expect(try admin.call("PING") == .simple(bytes("PONG")))
            server.process.signal(SIGSTOP)
            for _ in 0..<20 {
                let client = try RESPClient(port: server.port)
                // Closing resets the connection.
                var option = linger(l_onoff: 1, l_linger: 0)
                setsockopt(client.descriptor, SOL_SOCKET, SO_LINGER, &option, socklen_t(MemoryLayout<linger>.size))
                client.close()
            }
            server.process.signal(SIGCONT)
            // The server accepts this connection after all the reset ones, so it has dealt with them by the time it
            // replies.
            #expect(try server.connect().call("PING") == .simple(bytes("PONG")))
            #expect(!server.log.contains("refused"), "\(server.log)")
        }
    }
}
