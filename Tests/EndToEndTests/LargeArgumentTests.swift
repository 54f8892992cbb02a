/// Arguments for which there is no memory cost the client its command, not the server its life.
import A2TestSupport
import Testing

extension EndToEnd {
    @Suite struct LargeArguments {
        /// `SET key value`, sent in parts, so that the test itself stays small.
        private func set(_ key: String, byteCount: Int, _ client: RESPClient) throws {
            let part = [UInt8](repeating: 120, count: 1 << 20)
            try client.send(raw: bytes("*3\r\n$3\r\nSET\r\n$\(key.utf8.count)\r\n\(key)\r\n$\(byteCount)\r\n"))
            for _ in 0..<byteCount >> 20 { try client.send(raw: part) }
            try client.send(raw: bytes("\r\n"))
        }

        @Test("Announced lengths cost no memory, and arguments that cannot be allocated are refused")
        func systemLimit() throws {
            let server = try startSubject(.init(threads: 1))
            // This write allocates the table of the key's partition before the limit is set.
            #expect(try server.connect().call("SET", "k", "1") == .ok)
            // Limits the address space of the process, to imitate the memory limit of a container.
            let limit = server.process.mappedBytes + 180 << 20
            let limited = try ChildProcess.run(
                TestEnvironment.program("prlimit"), ["--pid", "\(server.process.identifier)", "--as=\(limit)"])
            #expect(limited.exit == .exited(0), "\(limited.output)")
            let announcing = try (0..<3).map { _ in try server.connect() }
            for client in announcing { try client.send(raw: bytes("*2\r\n$4\r\nECHO\r\n$536870912\r\nx")) }

            let client = try server.connect()
            try set("k", byteCount: 150 << 20, client)
            let refusal = try client.receive().string ?? ""
            #expect(refusal.hasPrefix("OOM the system has no memory"), "\(refusal)")
            #expect(try client.call("GET", "k").string == "1")
            try set("k", byteCount: 2 << 20, client)
            #expect(try client.receive() == .ok)
            #expect(try client.call("STRLEN", "k") == .integer(2 << 20))
        }

        @Test("Above maxmemory a large argument is dropped while it comes, and its command refused")
        func memoryLimit() throws {
            let server = try startSubject(.init(settings: [("maxmemory", "20mb")], threads: 1))
            let client = try server.connect()
            let residentBefore = server.process.idleResidentBytes
            try set("k", byteCount: 100 << 20, client)
            #expect(try client.receive().string?.hasPrefix("OOM command not allowed") == true)
            let growth = server.process.peakResidentBytes - residentBefore
            #expect(growth < 50 << 20, "\(growth >> 20) MiB")
            #expect(try client.call("MULTI") == .ok)
            #expect(try client.call("SET", "other", "1").string == "QUEUED")
            try set("k", byteCount: 30 << 20, client)
            #expect(try client.receive().string?.hasPrefix("OOM") == true)
            #expect(try client.call("EXEC").string?.hasPrefix("EXECABORT") == true)
            #expect(try client.call("DBSIZE") == .integer(0))
            try set("k", byteCount: 10 << 20, client)
            #expect(try client.receive() == .ok)
        }

        @Test("Queued commands count as memory, and are freed with their client")
        func queuedCommands() throws {
            let server = try startSubject(.init(settings: [("maxmemory", "10mb")], threads: 1))
            let client = try server.connect()
            let other = try server.connect()
            #expect(try client.call("MULTI") == .ok)
            let value = [UInt8](repeating: 120, count: 100_000)
            var queued = 0
            while queued < 300, try client.call(bytes: [bytes("SET"), bytes("k"), value]).string == "QUEUED" {
                queued += 1
                if queued == 90 {
                    #expect(try other.call("INFO", "memory").string?.contains("used_memory_human:8") == true)
                }
            }
            #expect(queued > 90 && queued < 110, "\(queued)")
            // The refused transaction will never run, so it keeps nothing.
            #expect(try other.call("SET", "k", "1") == .ok)
            #expect(try client.call("EXEC").string?.hasPrefix("EXECABORT") == true)

            #expect(try client.call("MULTI") == .ok)
            for _ in 0..<97 { _ = try client.call(bytes: [bytes("GET"), value]) }
            client.close()
            #expect(
                try poll(forSeconds: 40) { try other.call("SET", "k", String(repeating: "x", count: 1 << 20)) == .ok })
        }
    }
}
