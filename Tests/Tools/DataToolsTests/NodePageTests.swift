/// The output of `a2 inspect node` about peers, from replies made by hand.
import A2RESP
import A2RESPClient
import Testing

@testable import A2Admin

@Suite struct NodePageTests {
    private func peer(_ id: Int64, lag: Int64?, _ link: String, _ reason: String? = nil) -> ReplyValue {
        func text(_ value: String) -> ReplyValue { .bulk(Array(value.utf8)) }
        let fields: [(String, ReplyValue)] = [
            ("name", text("node-\(id)")), ("address", text("10.0.0.\(id):16379")), ("membership", text("member")),
            ("health", text("alive")), ("outgoing", text(link)), ("incoming", text(link)),
            ("reason", reason.map(text) ?? .null), ("lag-ms", lag.map { .integer($0) } ?? .null),
        ]
        return .map(fields.map { ReplyPair(key: text($0.0), value: $0.1) })
    }

    private func row(_ name: String, _ page: NodePage) -> String? { page.rows.first { $0.0 == name }?.1 }

    @Test("The lag of a peer that is not heard is unknown")
    func unknownLag() {
        let info = InfoText("a2_peers:2\r\na2_peers_up:1\r\nmaxmemory:1048576\r\nmaxmemory_human:1.00M\r\n")
        let page = NodePage(info, [peer(2, lag: 1, "up"), peer(3, lag: nil, "down", "connection refused")])
        #expect(row("peers", page) == "1 of 2 linked, lag at most 1 ms, unknown of node-3")
        #expect(row("memory", page)?.contains("at most 1.00M") == true)
        #expect(row("peers", NodePage(info, [peer(2, lag: 1, "up")])) == "1 of 2 linked, lag at most 1 ms")
    }
}
