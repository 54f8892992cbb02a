/// `a2 snapshot` on collections that two regions have written.
import A2TestSupport
import Testing

extension EndToEnd {
    @Suite struct CollectionSnapshots {
        private func snapshot(_ words: String...) throws -> String {
            let result = try ChildProcess.run(try TestEnvironment.a2Binary(), ["snapshot"] + words)
            #expect(result.exit == .exited(0), "\(result.output)")
            return result.output
        }

        @Test("A collection counts as one key, and of two types under one name Redis gets the one that shows")
        func keys() throws {
            let mesh = try Mesh(2)
            try mesh.waitUntilAllWritable()
            let first = try mesh.connect(0)
            let second = try mesh.connect(1)
            let directory = try TemporaryDirectory()
            let node = mesh.address(0)
            _ = try first.call("HSET", "h", "a", "1", "b", "2")
            _ = try first.call("EXPIRE", "h", "9000")
            _ = try first.call("RPUSH", "l", "a", "b", "c")
            _ = try snapshot("save", "--node", node, "-o", directory.file("one.a2s"))
            let status = try snapshot("status", directory.file("one.a2s"), "--json")
            // The mesh has written two strings.
            for field in [#""keys":4,"#, #""strings":2,"#, #""lists":1,"#, #""with-deadline":1,"#] {
                #expect(status.contains(field))
            }

            _ = try first.call("A2.LINK", "2", "BLOCK")
            #expect(
                try poll(forSeconds: 40) {
                    guard case .array(let peers) = try first.call("A2.PEERS"), case .array(let fields)? = peers.first
                    else { return false }
                    return fields.contains { $0.string == "A2.LINK has disabled the link" }
                })
            _ = try first.call("SADD", "both", "a")
            _ = try second.call("SET", "both", "b")
            _ = try first.call("SET", "{both}reversed", "b")
            _ = try second.call("SADD", "{both}reversed", "a")
            _ = try first.call("A2.LINK", "2", "UP")
            try mesh.waitUntilEqual()
            _ = try snapshot("save", "--node", node, "-o", directory.file("two.a2s"))
            _ = try snapshot(
                "export-rdb", directory.file("two.a2s"), "-o", directory.file("dump.rdb"), "--rdb-version", "10")
            let redis = try ServerProcess.start(
                .redis, ServerProcess.Options(settings: [(name: "dir", value: directory.path)]))
            for key in ["both", "{both}reversed"] {
                #expect(try redis.connect().call("TYPE", key) == first.call("TYPE", key))
            }
        }
    }
}
