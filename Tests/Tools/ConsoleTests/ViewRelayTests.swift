/// Views through one node: the console reaches one client port of three.
import A2RESPClient
import A2TestSupport
import Foundation
import Testing

@testable import A2Console

@Suite(.blocking) struct ViewRelayTests {
    private func nodes(_ members: [String: Any], _ field: String) -> [String?] {
        (members["nodes"] as? [[String: Any]] ?? []).map { $0[field] as? String }
    }

    @Test("Figures, digests and values come over the peer links, until the client ports answer again")
    func throughOneNode() throws {
        let trio = try Mesh.trio()
        try trio.addSampleKeys()
        // With maxclients 1, these connections keep the console from connecting to nodes 2 and 3.
        let holders = try trio.nodes[1...].map { try $0.connect() }
        for holder in holders { #expect(try holder.call("CONFIG", "SET", "maxclients", "1") == .ok) }
        #expect(
            try poll(forSeconds: 60) {
                try trio.document("digest --timeout 60s").members["state"] as? String == "equal"
            })
        for line in Mesh.views where !line.hasPrefix("memory") {
            let (status, members) = try trio.document(line)
            // Nodes that refuse clients are not healthy.
            let expected: Int32 = ["status", "top"].contains { line.hasPrefix($0) } ? 1 : 0
            #expect(
                status == expected && nodes(members, "asked_through") == [nil, "node-1", "node-1"],
                "\(line): \(members)")
        }
        let clients = try trio.console("clients --timeout 60s", isJSON: false).text
        #expect(
            clients.contains("node-2") && !clients.contains("ERR") && !clients.contains("client|list"), "\(clients)")

        #expect(try holders[1].call("A2.DEBUG", "CORRUPT", "ready:0") == .ok)
        let top = try trio.console("top --timeout 60s", isJSON: false)
        #expect(top.status == 1 && top.text.contains("! ready:0 differs on node-3"), "\(top)")
        #expect(
            top.text.contains("node-2 and node-3: asked through node-1 (it has reached maxclients)"), "\(top)")
        #expect(try trio.document("show --nodes ready:0 --timeout 60s").members["state"] as? String == "diverged")

        let open = ClusterGatherer(
            [Endpoint(host: "127.0.0.1", port: UInt16(trio.nodes[0].port))],
            limits: ClusterLimits(connectMilliseconds: 60_000, silenceMilliseconds: 60_000))
        #expect(open.read().isWhole)
        for other in ["1", "2"] { _ = try holders[1].call("A2.LINK", other, "BLOCK") }
        // The node still serves clients, so it must not be called down.
        #expect(poll(forSeconds: 60) { open.read().nodes.map(\.stateCell.text).last == "isolated" })
        for other in ["1", "2"] { _ = try holders[1].call("A2.LINK", other, "UP") }
        #expect(poll(forSeconds: 60) { open.read().isWhole })
        for holder in holders { _ = try holder.call("CONFIG", "SET", "maxclients", "100") }
        #expect(poll(forSeconds: 60) { open.read().nodes.allSatisfy { $0.isAnswering && $0.relay == nil } })
    }

    @Test("A2.RELAY is for administrators, passes on only what they may read, and never writes")
    func permissions() throws {
        let trio = try Mesh.trio()
        let client = try trio.nodes[0].connect(timeoutSeconds: 120)
        func call(_ line: String) throws -> Reply {
            try client.call(bytes: line.split(separator: " ").map { Array($0.utf8) })
        }
        let other = try trio.nodes[1].connect()
        _ = try other.call("SELECT", "3")
        _ = try other.call("SETRANGE", "large", "\(1 << 17)", "x")
        _ = try call("SELECT 3")
        let replies = try call("A2.RELAY 2 2 STRLEN large 2 LLEN large 2 INFO a2")
        guard case .array(let parts) = replies, parts.count == 3 else { throw TestSupportError("\(replies)") }
        #expect(parts[0] == .integer(1 << 17 + 1) && parts[1].isError)
        #expect(parts[2].string?.contains("a2_node_id:2\r\n") == true)
        let refusals = [
            ("2" + String(repeating: " 4 GETRANGE large 0 -1", count: 130), "ERR the reply is too large"),
            ("2 2 DEL large", "ERR 'DEL' cannot be relayed"),
            ("2 1 INFO 1 FLUSHALL", "ERR 'FLUSHALL' cannot"), ("2 2 SLOWLOG RESET", "ERR 'SLOWLOG' cannot"),
            ("2 4 A2.RELAY 3 1 INFO", "ERR 'A2.RELAY' cannot"), ("2 1 TYPE", "ERR wrong number"),
            ("2 0 INFO", "ERR numwords"), ("2 2 INFO", "ERR numwords"), ("2 9223372036854775807 INFO", "ERR numwords"),
            ("1 1 INFO", "ERR no such peer"), ("2" + String(repeating: " 1 INFO", count: 257), "ERR at most 256"),
        ]
        for (words, error) in refusals {
            #expect(try call("A2.RELAY " + words).string?.hasPrefix(error) == true, "\(words)")
        }
        #expect(try other.call("EXISTS", "large") == .integer(1))

        _ = try call("ACL SETUSER app on nopass ~* +@all -@admin")
        _ = try call("ACL SETUSER narrow on nopass ~own:* +@all -client|list")
        _ = try call("AUTH app x")
        #expect(try call("A2.RELAY 2 2 TYPE own:1").string?.hasPrefix("NOPERM") == true)
        _ = try call("AUTH narrow x")
        #expect(try call("A2.RELAY 2 2 TYPE own:1").isError == false)
        for words in ["2 TYPE own:1 2 STRLEN large", "1 A2.DIGEST", "1 A2.EVENTS", "2 CLIENT LIST"] {
            #expect(try call("A2.RELAY 2 " + words).string?.hasPrefix("NOPERM") == true, "\(words)")
        }

        // A request that is on its way when the link closes gets an answer all the same.
        _ = try trio.call(2, "A2.LINK", "1", "DELAY", "3600000")
        #expect(poll(forSeconds: 60) { trio.nodes[2].log.contains("A2.LINK delays") })
        try client.send(raw: Array("A2.RELAY 3 1 DBSIZE\r\n".utf8))
        _ = try trio.call(0, "A2.LINK", "3", "BLOCK")
        #expect(try client.receive().string?.contains("node 3 did not answer") == true)
    }
}
