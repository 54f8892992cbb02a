/// A node made of a snapshot, back among peers that continued without it.
import A2TestSupport
import Foundation
import Testing

extension EndToEnd {
    @Suite struct Restored {
        private func equal(_ left: RESPClient, _ right: RESPClient) throws {
            let isEqual = try poll(forSeconds: 30) { try left.call("A2.DIGEST") == right.call("A2.DIGEST") }
            #expect(isEqual)
        }

        @Test(
            "An old snapshot of a node, restored into the running cluster, brings nothing back",
            arguments: [false, true])
        func oldSnapshot(isSettled: Bool) throws {
            let directory = try TemporaryDirectory()
            let mesh = try Mesh.restartable(2)
            var first = try mesh.connect(0)
            let second = try mesh.connect(1)
            for _ in 0..<3 { #expect(try !first.call("INCR", "count").isError) }
            #expect(try first.call("MSET", "text", "old", "gone", "old", "kept", "old") == .ok)
            func waitUntilSettled() throws {
                guard isSettled else { return }
                let isPlain = try poll(forSeconds: 40) {
                    guard case .array(let parts) = try first.call("A2.META", "count") else { return false }
                    return parts.count > 3 && parts[3].string != "counter"
                }
                #expect(isPlain)
            }
            try waitUntilSettled()
            let snapshot = directory.file("old.a2s")
            let saved = try ChildProcess.run(
                try TestEnvironment.a2Binary(),
                ["snapshot", "save", "--node", mesh.address(0), "-o", snapshot, "-q"])
            #expect(saved.exit == .exited(0), "\(saved.output)")
            #expect(try first.call("INCR", "count") == .integer(4))
            #expect(try first.call("SET", "text", "new") == .ok)
            #expect(try first.call("DEL", "gone") == .integer(1))
            try equal(first, second)
            try waitUntilSettled()
            mesh.end(0, SIGTERM)
            #expect(try second.call("INCR", "count") == .integer(5))
            try FileManager.default.removeItem(atPath: mesh.path(0))
            let restored = try ChildProcess.run(
                try TestEnvironment.a2Binary(),
                ["snapshot", "restore", snapshot, "--data-dir", mesh.path(0)])
            #expect(restored.exit == .exited(0), "\(restored.output)")
            try mesh.start(0)
            try mesh.waitUntilWritable(0)
            first = try mesh.connect(0)
            #expect(try first.call("INCR", "count") == .integer(6))
            try equal(first, second)
            for client in [first, second] {
                #expect(try client.call("GET", "count").string == "6")
                #expect(try client.call("GET", "text").string == "new")
                #expect(try client.call("EXISTS", "gone") == .integer(0))
                #expect(try client.call("GET", "kept").string == "old")
                let info = try client.call("INFO", "a2").string ?? ""
                #expect(info.contains("a2_keys_diverged:0") && info.contains("a2_forks:0"))
            }
        }
    }
}
