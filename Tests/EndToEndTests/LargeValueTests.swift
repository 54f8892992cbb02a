/// Values at the limit. They take gigabytes of memory: `A2_SLOW_TESTS=1` runs them.
import A2TestSupport
import Glibc
import Testing

extension EndToEnd {
    @Suite(
        .serialized, .enabled(if: TestEnvironment.runsSlowTests, "A2_SLOW_TESTS=1 runs the tests that take gigabytes"))
    struct LargeValues {
        @Test("512 MB go in and come out, in less than 1.3 GB of memory")
        func largestValue() throws {
            let server = try startSubject()
            let client = try server.connect(timeoutSeconds: 120)
            let size = 512 << 20
            let block = (0..<1 << 20).map { UInt8(truncatingIfNeeded: $0 &* 7 ^ $0 >> 8) }
            try client.send(raw: bytes("*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$\(size)\r\n"))
            for _ in 0..<512 { try client.send(raw: block) }
            try client.send(raw: bytes("\r\n"))
            #expect(try client.receive() == .ok)
            #expect(try client.call("STRLEN", "k") == .integer(Int64(size)))
            try client.send(raw: bytes("GET k\r\n"))
            let header = bytes("$\(size)\r\n")
            let wanted = header.count + size + 2
            var received = 0
            var differences = 0
            while received < wanted {
                let part = try client.receiveSome()
                // One byte of each part is enough to see blocks lost, doubled or out of order.
                let at = received - header.count
                if at >= 0, at < size, part[0] != block[at & (1 << 20 - 1)] { differences += 1 }
                received += part.count
            }
            #expect(received == wanted)
            #expect(differences == 0)
            #expect(server.process.peakResidentBytes < 1300 << 20, "\(server.process.peakResidentBytes >> 20) MiB")
            let admin = try server.connect()
            #expect(
                try admin.call("APPEND", "k", "x").string
                    == "ERR string exceeds maximum allowed size (proto-max-bulk-len)")
            #expect(try admin.call("SETRANGE", "k", "\(size - 1)", "x") == .integer(Int64(size)))
            #expect(try admin.call("SETBIT", "bits", "4294967295", "1") == .integer(0))
            #expect(try admin.call("BITCOUNT", "bits") == .integer(1))
            #expect(try admin.call("FLUSHALL", "SYNC") == .ok)
            client.close()
            #expect(poll(forSeconds: 40) { server.process.residentBytes < 300 << 20 })
        }

        @Test("A strong keyspace commits a string of 512 MB, and the next owner has it")
        func largestStrongValue() throws {
            let timeouts = [("strong-timeout", "200000"), ("strong-election-timeout", "40000")]
            let mesh = try Mesh(3, settings: timeouts, isDurable: true)
            try mesh.waitUntilAllWritable()
            let client = try mesh.node(0).connect(timeoutSeconds: 240)
            try #require(try client.run("A2.KEYSPACE CREATE s PREFIX s:") == .ok)
            try #require(try poll(forSeconds: 40) { try client.run("A2.KEYSPACE VOTERS s 1 2 3") == .ok })
            try #require(try poll(forSeconds: 40) { try client.run("A2.KEYSPACE OWNER s 2") == .ok })
            #expect(try client.run("SETRANGE s:k 536870911 x") == .integer(512 << 20))
            #expect(try client.run("HDEL s:k field").string?.hasPrefix("WRONGTYPE") == true)
            #expect(try client.run("SETRANGE s:k 536870910 w") == .integer(512 << 20))
            try #require(try poll(forSeconds: 200) { try client.run("A2.KEYSPACE OWNER s 3") == .ok })
            #expect(try client.run("GETRANGE s:k -2 -1").string == "wx")
        }
    }
}
