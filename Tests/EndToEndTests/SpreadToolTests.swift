/// The tools on a spread cluster. Scripts/spread_operation.py also has undo, removal and restores into other sizes.
import A2TestSupport
import Testing

extension EndToEnd {
    @Suite struct SpreadTools {
        @discardableResult
        private func tool(_ line: String, succeeds: Bool = true) throws -> String {
            let run = try ChildProcess.run(try TestEnvironment.a2Binary(), line.split(separator: " ").map(String.init))
            try #require((run.exit == .exited(0)) == succeeds, "\(line): \(run.output)")
            return run.output
        }

        @Test("A backup has the keys of all nodes, and one node's part is never taken for them")
        func backup() throws {
            let mesh = try Mesh(2, settings: [("copies", "1")])
            let scratch = try TemporaryDirectory()
            try mesh.waitUntilPlaced()
            let client = try mesh.connect(0)
            let node = ":\(try mesh.node(0).port)"
            for number in 0..<40 {
                try #require(try poll(forSeconds: 60) { try client.run("SET k\(number) v") == .ok })
            }
            let all = scratch.file("all.a2s")
            let part = scratch.file("part.a2s")
            try tool("snapshot save --node \(node) -o \(all)")
            #expect(try tool("snapshot diff \(all) \(node) --cluster --key k*").contains("in 40 keys"))
            try tool("snapshot save --node \(node) --partial -o \(part)")
            #expect(try tool("snapshot status \(part)").contains("of 256 partitions"))
            #expect(try tool("snapshot export-rdb \(part) -o \(part).rdb", succeeds: false).contains("--partial"))
            mesh.kill(1)
            #expect(
                try tool("snapshot save --node \(node) --cluster -o \(all)", succeeds: false).contains("incomplete"))
        }
    }
}
