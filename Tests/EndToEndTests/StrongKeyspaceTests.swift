/// Strong keyspaces over real processes: creation, routing, versions, and operation.
import Foundation
import TestSupport
import Testing

extension RESPClient {
    /// A command whose words are separated by spaces.
    @discardableResult
    func run(_ line: String) throws -> Reply { try call(line.split(separator: " ").map(String.init)) }

    /// The code of the error that a command gets; empty if it succeeds.
    func errorCode(_ line: String) throws -> String {
        let reply = try run(line)
        return reply.isError ? String((reply.string ?? "").prefix { $0 != " " }) : ""
    }

    func keyspaceField(_ name: String, _ field: String) throws -> Reply? {
        let pairs = try run("A2.KEYSPACE INFO \(name)").elements ?? []
        return pairs.firstIndex(of: .text(field)).map { pairs[$0 + 1] }
    }
}

extension EndToEnd {
    @Suite struct StrongKeyspaceTests {
        @Test("A keyspace is created, inspected, recovered and dropped")
        func lifeCycle() throws {
            let server = try ServerProcess.start(.a2, .init(settings: [("strong-timeout", "40000")]))
            let client = try server.connect()
            try client.run("SET old:1 v")
            #expect(try client.run("A2.KEYSPACE CREATE old PREFIX old:").string?.contains("CRDT keys") == true)
            #expect(try client.run("GET old:1") == .text("v"))
            #expect(try client.errorCode("A2.GET s:a") == "NOTSTRONG")
            for _ in 0..<2 { #expect(try client.run("A2.KEYSPACE CREATE s PREFIX s:") == .ok) }
            #expect(try client.run("A2.KEYSPACE CREATE s PREFIX t:").string?.contains("another definition") == true)
            #expect(try client.run("A2.KEYSPACE CREATE t PREFIX s:t").string?.contains("overlap") == true)
            #expect(try client.run("A2.KEYSPACE OF s:a") == .text("s"))
            #expect(try client.run("A2.KEYSPACE OF a").isNull)
            #expect(try client.run("A2.KEYSPACE LIST").elements?.count == 1)
            #expect(try client.keyspaceField("s", "prefix") == .text("s:"))
            #expect(try client.errorCode("A2.KEYSPACE HELP") == "")

            let version = try #require(try client.run("A2.SET s:a 1 IFVER 0").integerValue)
            #expect(try client.run("A2.SET s:a 2 IFVER 0").string == "VERMISMATCH \(version)")
            #expect(try client.run("A2.KEYSPACE OWNER s 1") == .ok)
            #expect(try client.run("A2.KEYSPACE VOTERS s AUTO") == .ok)
            #expect(try client.run("A2.KEYSPACE RECOVER s FORCE") == .ok)
            #expect(try client.run("A2.READ NEAREST") == .ok)
            #expect(try client.run("A2.GET s:a") == .array([.text("1"), .integer(version)]))
            #expect(try client.run("A2.SCAN s: s;").elements?.first?.elements?.count == 1)
            #expect(try client.run("A2.DEL s:a IFVER \(version)") == .integer(1))
            #expect(try #require(try client.run("A2.SET s:a 1").integerValue) > version)

            #expect(try client.run("A2.KEYSPACE DROP s") == .ok)
            #expect(try client.run("GET s:a").isNull)
            #expect(try client.run("A2.KEYSPACE LIST") == .array([]))
        }
    }
}
