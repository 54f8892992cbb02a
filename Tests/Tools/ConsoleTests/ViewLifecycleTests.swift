/// Every view of three real nodes after the events in the life of a cluster, and when it is interrupted.
import A2RESPClient
import A2TestSupport
import Foundation
import Glibc
import Testing

@testable import A2Console

@Suite(.blocking) struct ViewLifecycleTests {
    private func crash(_ node: ServerProcess) {
        node.process.signal(SIGKILL)
        _ = node.process.waitForExit(seconds: 60)
    }

    /// Waits until the cluster has converged. From then on every view must be green at its first attempt.
    private func expectHealthy(_ trio: Mesh, _ open: ClusterGatherer, after event: String) throws {
        try trio.waitUntilLinked()
        let isEqual = try poll(forSeconds: 60) {
            try trio.console("status --timeout 60s").status == 0
                && trio.document("digest --timeout 60s").members["state"] as? String == "equal"
        }
        guard isEqual else {
            throw TestSupportError("after \(event): \(try trio.console("status", isJSON: false).text)")
        }
        for line in Mesh.views {
            let (status, members) = try trio.document(line)
            let states = (members["nodes"] as? [[String: Any]] ?? []).map { $0["state"] as? String }
            #expect(status == 0 && states.allSatisfy { $0 == "up" }, "after \(event), \(line): \(members)")
            #expect(states.count == 3 || line.hasPrefix("memory"), "after \(event), \(line): \(members)")
        }
        let reading = open.read()
        #expect(reading.isHealthy && reading.nodes.allSatisfy { $0.relay == nil }, "after \(event): \(reading.remarks)")
        #expect(reading.nodes.map(\.address) == trio.nodes.map { "127.0.0.1:\($0.port)" }, "after \(event)")
    }

    private func gatherer(_ trio: Mesh) -> ClusterGatherer {
        ClusterGatherer(
            [Endpoint(host: "127.0.0.1", port: UInt16(trio.nodes[0].port))],
            limits: ClusterLimits(connectMilliseconds: 60_000, silenceMilliseconds: 60_000))
    }

    @Test("Every view is green after a crash recovery, a change of address, a replacement and a restore")
    func recoveries() throws {
        let root = try TemporaryDirectory()
        let trio = try Mesh.trio(directories: ["1", "2", "3"].map(root.file))
        try trio.addSampleKeys()
        let open = gatherer(trio)
        try expectHealthy(trio, open, after: "the start")

        // Node 3 cannot ask node 2 for its own writes, so it continues under a spare replica id.
        crash(trio.nodes[1])
        crash(trio.nodes[2])
        #expect(try trio.console("top --timeout 60s", isJSON: false).text.contains("2 down"))
        try trio.start(2)
        #expect(try poll(forSeconds: 60) { try trio.call(2, "SET", "again", "1") == .ok })
        try trio.start(1)
        try expectHealthy(trio, open, after: "a crash")
        let incidents = try trio.console("top --timeout 60s", isJSON: false).text
        #expect(incidents.contains("restarted") && !incidents.contains("cannot reach"), "\(incidents)")

        crash(trio.nodes[2])
        trio.peerPorts[2] = try ServerProcess.freePort()
        try trio.start(2)
        try expectHealthy(trio, open, after: "a change of address")

        crash(trio.nodes[1])
        trio.directories[1] = root.file("replacement")
        try trio.start(1)
        try expectHealthy(trio, open, after: "a replacement")

        let program = try TestEnvironment.a2Binary()
        let backup = root.file("backup.a2s")
        let saved = try ChildProcess.run(
            program, ["snapshot", "save", "--node", "127.0.0.1:\(trio.nodes[0].port)", "--output", backup])
        try #require(saved.exit == .exited(0), "\(saved)")
        for node in trio.nodes { crash(node) }
        trio.directories = ["4", "5", "6"].map(root.file)
        let restored = try ChildProcess.run(program, ["snapshot", "restore", backup, "--data-dir", root.file("4")])
        try #require(restored.exit == .exited(0), "\(restored)")
        for index in 0..<3 { try trio.start(index) }
        try expectHealthy(trio, gatherer(trio), after: "a restore")
        #expect(try trio.call(2, "HGET", "cart:5", "apples").string == "5")
    }

    @Test("Every view ends when it is interrupted, at any of its first steps or while it waits for a stalled node")
    func interruptions() throws {
        let trio = try Mesh.trio()
        try trio.addSampleKeys()
        _ = try trio.call(1, "A2.DEBUG", "CORRUPT", "ready:1")
        for line in Mesh.views {
            for last in [0, 1, 2, 4, 7, 12] {
                var checks = 0
                let text = try trio.console(line, isJSON: false) {
                    checks += 1
                    return checks > last
                }.text
                #expect(!text.contains("down") && !text.contains("DOWN"), "\(line) at \(last): \(text)")
            }
        }
        let stage = try TerminalStage(port: trio.nodes[0].port, label: "node-1.eu")
        trio.nodes[2].process.signal(SIGSTOP)
        defer { trio.nodes[2].process.signal(SIGCONT) }
        for (number, line) in (Mesh.views + ["lag --watch 1s"]).enumerated() where !line.hasPrefix("memory") {
            try stage.terminal.type(":" + line.replacing("60s", with: "1h") + "\r")
            try stage.terminal.wait(for: "\r\n")
            try stage.terminal.press("\u{3}", until: stage.prompt())
            try stage.terminal.press("ECHO back\(number)\r", until: "\"back\(number)\"")
        }
    }
}
