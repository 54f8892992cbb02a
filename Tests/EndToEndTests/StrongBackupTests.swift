/// `a2 snapshot` and `a2 inspect` with strong keys.
import A2TestSupport
import Foundation
import Testing

extension EndToEnd {
    @Suite struct StrongBackupTests {
        @discardableResult
        private func tool(_ line: String) throws -> String {
            let run = try ChildProcess.run(try TestEnvironment.a2Binary(), line.split(separator: " ").map(String.init))
            try #require(run.exit == .exited(0), "\(line): \(run.output)")
            return run.output
        }

        private func start(in directory: String) throws -> ServerProcess {
            try ServerProcess.start(.a2, .init(settings: [("data-dir", directory), ("strong-timeout", "40000")]))
        }

        @Test(
            "A backup restores strong keys into their keyspaces, with their versions",
            arguments: ["", " --as-new-writes"])
        func backup(flags: String) throws {
            let scratch = try TemporaryDirectory()
            let old = scratch.file("old")
            let new = scratch.file("new")
            let file = scratch.file("backup.a2s")
            let source = try start(in: old)
            let client = try source.connect()
            for name in ["s", "t", "empty"] { try client.run("A2.KEYSPACE CREATE \(name) PREFIX \(name):") }
            for number in 0..<40 { try client.run("SADD s:set:\(number % 7) \(number)") }
            for line in ["SET plain 1", "RPUSH t:list a b c", "EXPIRE t:list 9999", "INCR t:n", "XADD s:log * f v"] {
                try #require(try client.errorCode(line) == "")
            }
            let version = try #require(try client.run("A2.SET s:lock me").integerValue)
            try tool("snapshot save --node :\(source.port) -o \(file)")
            #expect(try tool("inspect key t:list --node :\(source.port)").contains("a b c"))
            source.stop()
            try tool("snapshot diff \(file) \(old)")
            #expect(try tool("inspect key s:lock --data-dir \(old)").contains("me"))
            #expect(try tool("inspect key t:list --data-dir \(old)").contains(#""a" "b" "c""#))

            // Only in a new cluster is it certain that the old voters are gone.
            #expect(
                try tool("snapshot restore \(file) --data-dir \(new)" + flags).contains("RECOVER s FORCE")
                    == flags.isEmpty)
            let restored = try start(in: new)
            let next = try restored.connect()
            try #require(try poll(forSeconds: 40) { try next.run("A2.READY") == .ok })
            for name in ["s", "t", "empty"] where flags.isEmpty {
                #expect(try next.run("A2.KEYSPACE RECOVER \(name) FORCE").description.hasPrefix("+OK keyspace"))
            }
            #expect(try next.run("A2.GET s:lock") == .array([.text("me"), .integer(version)]))
            #expect(try next.run("LRANGE t:list 0 -1").elements?.count == 3)
            try tool("snapshot diff \(file) :\(restored.port)")
            #expect(try #require(try next.run("A2.SET s:lock you").integerValue) > version)
            // No copy of a strong key is left among the CRDT keys.
            for name in ["s", "t"] { #expect(try next.run("A2.KEYSPACE DROP \(name)") == .ok) }
            #expect(try next.run("KEYS *") == .array([.text("plain")]))
        }

        @Test("A voter that was only cut off from a recovery keeps its copy, and its writes can be restored")
        func supersededFolder() throws {
            let mesh = try Mesh.durable(3, extra: ["--strong-timeout", "35000"])
            let majority = try mesh.connect(0)
            let isolated = try mesh.connect(2)
            try #require(try majority.run("A2.KEYSPACE CREATE s PREFIX s:") == .ok)
            try #require(try majority.run("SET s:order old") == .ok && isolated.run("A2.READ LOCAL") == .ok)
            try #require(try poll(forSeconds: 40) { try isolated.run("GET s:order").string == "old" })
            for other in 0..<2 { try mesh.link(2, other, "BLOCK") }
            try #require(try isolated.run("A2.KEYSPACE RECOVER s FORCE").description.hasPrefix("+OK keyspace"))
            try #require(try majority.run("SET s:order acknowledged") == .ok)
            for other in 0..<2 { try mesh.link(2, other, "UP") }
            try #require(poll(forSeconds: 40) { mesh.log(1).contains(".superseded") })
            try #require(try poll(forSeconds: 40) { try majority.run("GET s:order").string == "old" })

            let folder = try #require(mesh.log(1).split(separator: " ").first { $0.hasSuffix(".superseded") })
            let scratch = try TemporaryDirectory()
            try tool("snapshot save --data-dir \(folder) -o \(scratch.file("kept.a2s"))")
            try tool(
                "snapshot restore \(scratch.file("kept.a2s")) --into \(mesh.address(0)) --as-new-writes --key s:order")
            #expect(try majority.run("GET s:order").string == "acknowledged")
        }

        @Test("No tool counts or prints system records as keys")
        func systemRecords() throws { try runSteps("system_records", of: "operation.py") }

        @Test("Undo takes a converted key from the side that had it at that time")
        func undoAcrossConversions() throws {
            let scratch = try TemporaryDirectory()
            let directory = scratch.file("data")
            let server = try start(in: directory)
            let client = try server.connect()
            func undo(_ lines: [String], to expected: String) throws {
                for line in lines { try #require(try client.run(line) == .ok) }
                try client.run("WAITAOF 1 0 0")
                let versions = try tool("inspect history v:k --data-dir \(directory)").split(separator: "\n")
                let stamp = try #require(versions.last { $0.contains("wrong") }).components(separatedBy: "  ")[2]
                try tool("snapshot restore \(directory) --until \(stamp) --key v:k --overwrite --into :\(server.port)")
                #expect(try client.run("GET v:k") == .text(expected))
            }
            try undo(["SET v:k first", "SET v:k wrong", "A2.KEYSPACE ADOPT v PREFIX v: FORCE"], to: "first")
            // SAVE keeps the mistake out of the millisecond in which the release ends.
            try undo(["A2.KEYSPACE RELEASE v", "SET v:k released", "SAVE", "SET v:k wrong"], to: "released")
        }

        @Test("Undo restores strong keys after a flush and after one write, and lists their history")
        func undo() throws {
            let scratch = try TemporaryDirectory()
            let directory = scratch.file("data")
            let server = try start(in: directory)
            let client = try server.connect()
            try #require(try client.run("A2.KEYSPACE CREATE s PREFIX s:") == .ok)
            for line in ["SET plain 1", "RPUSH s:list a b", "SET s:again old", "SET s:gone old"] {
                try client.run(line)
            }
            // One entry has the last write before the mistake, and the mistake.
            _ = try client.pipeline([["SET", "s:last", "1"], ["SET", "s:last", "2"]].map { $0.map(bytes) })
            for line in ["FLUSHALL", "SET s:again new", "SET s:gone new", "DEL s:gone"] { try client.run(line) }
            func waitForHistory(of key: String, versions: Int) throws -> [Substring] {
                var lines: [Substring] = []
                let isLogged = poll(forSeconds: 40) {
                    lines = (try? tool("inspect history \(key) --data-dir \(directory)"))?.split(separator: "\n") ?? []
                    return lines.count == versions
                }
                try #require(isLogged, "\(lines)")
                return lines
            }
            _ = try waitForHistory(of: "s:gone", versions: 4)

            #expect(
                try tool("snapshot restore \(directory) --until flush --into :\(server.port)").contains(
                    "3 keys written"))
            let values = try client.run("MGET s:again s:gone s:last").elements?.map(\.string)
            #expect(values == ["new", nil, "2"])
            #expect(try client.run("LRANGE s:list 0 -1") == .array([.text("a"), .text("b")]))
            #expect(try client.run("GET plain") == .text("1"))

            let stamp = try waitForHistory(of: "s:last", versions: 4)[1].components(separatedBy: "  ")[2]
            try tool("snapshot restore \(directory) --until \(stamp) --key s:last --overwrite --into :\(server.port)")
            #expect(try client.run("GET s:last") == .text("1"))
        }
    }
}
