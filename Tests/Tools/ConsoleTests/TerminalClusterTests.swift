/// The views on a terminal, of three real nodes: what a person sees while links are cut, healed and data goes bad.
import A2TestSupport
import Testing

@testable import A2Console

@Suite(.blocking) struct TerminalClusterTests {
    private func stage(_ trio: Mesh, columns: Int = 100) throws -> TerminalStage {
        try TerminalStage(port: trio.nodes[0].port, label: "node-1.eu", columns: columns)
    }

    @Test(
        ":top follows a link that is cut and healed, a key that goes bad, another size; the prompt is back afterwards")
    func top() throws {
        let trio = try Mesh.trio()
        for index in 0..<20 { _ = try trio.call(0, "SET", "key:\(index)", "x") }
        let stage = try stage(trio)
        let terminal = stage.terminal
        #expect(terminal.output.contains("node-1 (eu) of 3. Tab completes"))
        try terminal.type(":top --interval 200ms --timeout 60s\r")
        try terminal.wait(for: "all well, all equal", seconds: 120)

        for other in ["1", "2"] { _ = try trio.call(2, "A2.LINK", other, "BLOCK") }
        try terminal.wait(for: "! isolated on node-3", seconds: 120)
        for index in 0..<20 { _ = try trio.call(0, "SET", "late:\(index)", "x") }
        try terminal.type("7/disabled\r")
        try terminal.wait(for: "node-3  A2.LINK disabled the links with node 2", seconds: 120)
        for other in ["1", "2"] { _ = try trio.call(2, "A2.LINK", other, "UP") }
        try terminal.wait(for: "all well, all equal", seconds: 120)

        _ = try trio.call(1, "A2.DEBUG", "CORRUPT", "key:7")
        try terminal.wait(for: "! key:7 differs on node-2", seconds: 120)
        try terminal.type("r")
        try terminal.wait(for: "! keys-diverged on", seconds: 120)

        try terminal.type(":@node-2 FLUSHALL\r")
        try terminal.wait(for: "Do it? (yes/no)", seconds: 120)
        try terminal.type("no\r")
        try terminal.wait(for: "Press Enter to return", seconds: 120)
        try terminal.type("\r")
        try terminal.wait(for: "a2 top", seconds: 120)
        try terminal.type(":keyspaces\r")
        try terminal.wait(for: "no strong keyspaces", seconds: 120)

        let waiter = try trio.nodes[1].connect(timeoutSeconds: 60)
        try waiter.send(raw: Array("BLPOP jobs 0\r\n".utf8))
        try terminal.type("5b")
        try terminal.wait(for: "waits: blpop jobs", seconds: 120)
        try terminal.type("ky")
        try terminal.wait(for: "ran @node-2 CLIENT KILL ID", seconds: 120)
        #expect(try waiter.receiveToEnd().isEmpty)

        terminal.resize(columns: 40, rows: 12)
        try terminal.wait(for: "\u{1B}[H")
        try terminal.type("?")
        try terminal.wait(for: "q, Esc")
        try terminal.type("q")
        try terminal.wait(for: "\u{1B}[?1049l")
        try terminal.wait(for: stage.prompt())
        try stage.run("GET key:8", shows: "\"x\"\r\n")
        try terminal.type("\u{4}")
        #expect(terminal.waitForExit() == 0)
        #expect(terminal.isCooked)
    }

    @Test("Names of the views are completed, and the prompt shows the one that was taken")
    func names() throws {
        let trio = try Mesh.trio()
        let stage = try stage(trio)
        try stage.terminal.type(":connect node-")
        try stage.terminal.press("\t", until: "node-1  node-2  node-3")
        try stage.terminal.type("3\r")
        try stage.terminal.wait(for: "node-3.ap> ")
        try stage.run("@node-1.eu INFO a2 | cat", shows: "a2_node_id:1\r")
        withExtendedLifetime(trio) {}
    }

    @Test("When the node that the console is connected to goes, the others are still known")
    func lostNode() throws {
        let trio = try Mesh.trio()
        let stage = try stage(trio)
        try stage.terminal.wait(for: "3 nodes")
        trio.nodes[0].stop()
        try stage.terminal.wait(for: "not connected> ")
        try stage.terminal.wait(for: "node-1 down")
        try stage.run(":status", shows: "node-1 (127.0.0.1:\(trio.nodes[0].port)): cannot connect")
        try stage.run("@node-3 INFO a2 | cat", shows: "a2_node_id:3\r")
        try stage.run(":connect node-9", shows: "; known nodes: node-1, node-2, node-3")
        try stage.run(":connect node-2", shows: "node-2.us> ")
        try stage.run("PING", shows: "PONG\r\n")
    }

    @Test("The state of the cluster appears at the right of the prompt and follows it")
    func status() throws {
        let trio = try Mesh.trio()
        let stage = try stage(trio)
        try stage.terminal.wait(for: "3 nodes")
        _ = try trio.call(0, "SET", "cart:17", "x")
        #expect(try poll(forSeconds: 40) { try trio.document("digest").members["state"] as? String == "equal" })
        _ = try trio.call(1, "A2.DEBUG", "CORRUPT", "cart:17")
        try stage.terminal.wait(for: "1 diverged")
        _ = try trio.call(1, "A2.SYNC")
        // The other nodes report the key too, if they compare it before it is repaired.
        try stage.terminal.wait(for: "keys-diverged on node-")
        try stage.terminal.wait(for: ", equal")
        for other in ["1", "2"] { _ = try trio.call(2, "A2.LINK", other, "BLOCK") }
        try stage.terminal.wait(for: "node-3 isolated")
        // The status gives way to what is typed, and comes back.
        try stage.terminal.type("GET ")
        try stage.terminal.wait(for: "key")
        try stage.terminal.type("\u{15}")
        try stage.terminal.wait(for: "node-3 isolated")
        try stage.run(":set nostatus", shows: stage.prompt())
        try stage.run("PING", shows: "PONG\r\n")
    }
}
