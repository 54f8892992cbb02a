/// Three real nodes, seen with nothing but the console: which node lags, by how much, and which key has diverged.
import A2Base
import A2Options
import A2RESPClient
import A2TestSupport
import Foundation
import Synchronization
import Testing

@testable import A2Console

private func list(_ value: Any?) -> [[String: Any]] { value as? [[String: Any]] ?? [] }

@Suite(.blocking) struct ViewClusterTests {
    @Test("An operator with only the console finds which node lags, by how much, and which key has diverged")
    func detective() throws {
        let trio = try Mesh.trio()
        for index in 0..<300 { _ = try trio.call(index % 3, "SET", "key:\(index)", "value:\(index)") }
        #expect(try poll(forSeconds: 40) { try trio.document("digest").members["state"] as? String == "equal" })

        // All is well: every view ends with 0, and one node was enough to find the others.
        for line in ["status", "lag", "digest", "top", "lag --probe", "show key:7 --nodes", "show key:7 --meta --all"] {
            let (status, members) = try trio.document(line)
            #expect(status == 0, "\(line): \(members)")
            #expect(members["schema_version"] as? Int == 1 && list(members["nodes"]).count == 3, "\(line): \(members)")
        }

        // Node 3 is cut off from both peers while node 1 writes. With one link left, node 2 would fill the gap.
        for other in ["1", "2"] { #expect(try trio.call(2, "A2.LINK", other, "BLOCK") == .ok) }
        for index in 0..<40 { _ = try trio.call(0, "SET", "late:\(index)", "x") }
        var status = Int32(0)
        var members = [String: Any]()
        let isSeen = try poll(forSeconds: 40) {
            (status, members) = try trio.document("lag")
            let links = list(members["links"])
            let link = links.first { $0["reader"] as? String == "node-3" && $0["writer"] as? String == "node-1" }
            return status == 1 && link?["state"] as? String == "down" && (link?["silent_ms"] as? Int ?? 0) >= 500
        }
        #expect(isSeen, "\(members)")
        #expect(list(members["nodes"]).map { $0["state"] as? String } == ["up", "up", "isolated"], "\(members)")
        let why = try trio.console("status", isJSON: false).text
        #expect(why.contains("critical: isolated on node-3 for "), "\(why)")
        let unwrapped = why.split(whereSeparator: \.isWhitespace).joined(separator: " ")
        #expect(unwrapped.contains(": A2.LINK has disabled the link"), "\(why)")
        (status, members) = try trio.document("digest")
        #expect(status == 1 && members["state"] as? String == "in-flight", "\(members)")
        #expect((members["summary"] as? String)?.hasPrefix("node-1 and node-2 agree; node-3 is ") == true, "\(members)")
        #expect(
            list(members["missing"]).contains { $0["node"] as? String == "node-3" && $0["replica"] as? String == "1" })
        (status, members) = try trio.document("show --nodes late:3")
        #expect(members["state"] as? String == "in-flight" && members["differs"] as? Bool == true, "\(members)")
        (status, members) = try trio.document("lag --probe --from node-1 --limit 300ms")
        let readers = list(list(members["runs"]).first?["readers"])
        #expect(status == 1 && readers.count == 2)
        #expect(readers.first { $0["node"] as? String == "node-2" }?["state"] as? String == "seen")
        #expect(readers.first { $0["node"] as? String == "node-3" }?["state"] as? String == "missing")

        // A key of node 2 goes bad meanwhile, in the middle of what is in flight.
        #expect(try trio.call(1, "A2.DEBUG", "CORRUPT", "key:7") == .ok)
        (status, members) = try trio.document("digest --all")
        let diverged = list(members["keys"]).filter { $0["state"] as? String == "diverged" }
        #expect(status == 1 && members["state"] as? String == "diverged", "\(members)")
        #expect(diverged.map { $0["key"] as? String } == ["key:7"], "\(members)")
        let text = try trio.console("digest", isJSON: false).text
        #expect(text.contains("node-2 has diverged in 1 key") && text.contains("key:7"), "\(text)")

        // Healed: what was in flight arrives, what has diverged stays until it is repaired.
        for other in ["1", "2"] { #expect(try trio.call(2, "A2.LINK", other, "UP") == .ok) }
        #expect(
            try poll(forSeconds: 40) {
                (status, members) = try trio.document("digest")
                return (members["partitions"] as? [String: Any])?["in_flight"] as? Int == 0
            })
        #expect(status == 1 && list(members["keys"]).map { $0["key"] as? String } == ["key:7"], "\(members)")
        (status, members) = try trio.document("top")
        #expect(list(members["nodes"]).map { $0["partitions_diverged"] as? Int } == [0, 1, 0], "\(members)")
        (status, members) = try trio.document("show --nodes key:7")
        let value = list(members["fields"]).first { $0["field"] as? String == "value" }
        #expect(status == 1 && members["state"] as? String == "diverged" && value?["differs"] as? Bool == true)
        #expect(try trio.call(1, "A2.SYNC") == .ok)
        #expect(try poll(forSeconds: 40) { try trio.document("digest").status == 0 })
        try checkWithoutSecond(trio)
    }

    private func checkWithoutSecond(_ trio: Mesh) throws {
        trio.nodes[1].stop()
        let (status, members) = try trio.document("status")
        let second = list(members["nodes"]).first { $0["name"] as? String == "node-2" }
        #expect(status == 1 && second?["state"] as? String == "down", "\(members)")
        for line in ["lag", "digest", "lag --probe", "show key:7 --nodes"] {
            #expect(try trio.document(line).status == 1, "\(line)")
        }
    }

    @Test("a2 console ends with 0, 1 or 2 for scripts, and prints a document")
    func program() throws {
        let trio = try Mesh.trio()
        _ = try trio.call(0, "SET", "cart:17", "three apples")
        #expect(try poll(forSeconds: 40) { try trio.program("digest").exit == .exited(0) })
        #expect(try trio.program("status").text.contains("node-3"))
        #expect(try trio.program("status --what").exit == .exited(2))
        #expect(try trio.call(1, "A2.DEBUG", "CORRUPT", "cart:17") == .ok)
        let (exit, document) = try trio.program("digest", "--json")
        #expect(exit == .exited(1) && document.contains(#""key":"cart:17","partition":"#), "\(document)")
    }

    @Test("A node is reached by every name that a view shows, and @all is every node that the views show")
    func names() throws {
        let trio = try Mesh.trio()
        for index in 0..<3 { _ = try trio.call(index, "CONFIG", "SET", "maxmemory", "\((index + 1) << 30)") }
        func run(_ lines: String..., flags: [String] = []) throws -> String {
            let arguments = ["console", "-p", "\(trio.nodes[0].port)"] + flags + lines.flatMap { ["-c", $0] }
            return try ChildProcess.run(try TestEnvironment.a2Binary(), arguments).output
        }
        for name in ["node-3", "3", "127.0.0.1:\(trio.nodes[2].port)"] {
            #expect(try run("@\(name) CONFIG GET maxmemory") == "maxmemory\n\(3 << 30)\n", "\(name)")
            #expect(try run(":connect \(name)", "INFO a2").contains("a2_node_id:3"), "\(name)")
        }
        #expect(try run("@all ECHO x") == "node-1:\nx\nnode-2:\nx\nnode-3:\nx\n")
        #expect(try run("@node-4 PING").contains("there is no node 'node-4'; known: node-1, node-2, node-3"))
        trio.nodes[1].stop()
        let rest = try run("@all ECHO x", flags: ["--json"])
        #expect(rest.hasPrefix(#"{"node-1":"x","node-2":{"error":"cannot connect"#), "\(rest)")
        #expect(rest.hasSuffix("\"node-3\":\"x\"}\n"), "\(rest)")
    }

    @Test("A Redis among the nodes is a row that says so, and its keys are compared all the same")
    func foreign() throws {
        let redis = try ServerProcess.start(.redis)
        let node = try ServerProcess.start(.a2, .init(settings: [(name: "peer-port", value: "0")]))
        for server in [redis, node] {
            _ = try server.connect().call("SET", "same", "v")
            _ = try server.connect().call("SET", "other", server.kind == .redis ? "a" : "b")
        }
        let endpoints = [node, redis].map { Endpoint(host: "127.0.0.1", port: UInt16($0.port)) }
        let questions = ClusterQuestions(gatherer: ClusterGatherer(endpoints))
        let reading = questions.lag().reading
        #expect(reading.nodes[0].isAnswering)
        guard case .foreign(let version) = reading.nodes[1].condition else {
            Issue.record("\(reading.nodes[1])")
            return
        }
        #expect(version.hasPrefix("Redis "))
        #expect(!questions.diff(Array("same".utf8)).isNegative)
        #expect(questions.diff(Array("other".utf8)).isNegative)
        #expect(questions.digest().reading.agreement == nil && questions.digest().isNegative)
    }

    @Test("Words that make no sense are refused, with what would make some")
    func usage() {
        let cases = [
            ("status", "--wait soon", "--wait takes a time from 10ms to 1000h such as 500ms or 2s, not 'soon'"),
            ("status", "--wait", "--wait needs a value: :status [--wait TIME]"),
            ("status", "x", "wrong number of arguments: :status [--wait TIME]"),
            ("show", "--nodes", "wrong number of arguments: :show KEY [--nodes | --meta [--all]] [--json]"),
            ("status", "--what", "unknown flag '--what': :status [--wait TIME]"),
        ]
        for (name, words, message) in cases {
            let context = ViewContext(endpoints: [Endpoint(host: "127.0.0.1", port: 1)])
            #expect(throws: ViewUsage(description: message)) {
                let words = words.split(separator: " ").map { Array($0.utf8) }
                _ = try ViewCommand.named(name, words)?.run(words, context)
            }
        }
    }
}
