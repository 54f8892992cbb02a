/// Gathering from nodes that answer late, wrongly or not at all: a row that says so, and never a hang.
import A2Base
import A2Health
import A2OS
import A2RESP
import A2RESPClient
import A2TestSupport
import Testing

@testable import A2Console

@Suite(.blocking) struct ViewGatherTests {
    private let limits = ClusterLimits(
        connectMilliseconds: 20_000, silenceMilliseconds: 20_000, scanMilliseconds: 20_000)

    private func endpoint(_ port: Int) -> Endpoint { Endpoint(host: "127.0.0.1", port: UInt16(port)) }

    private func read(_ ports: Int...) -> ClusterReading {
        ClusterGatherer(ports.map(endpoint), limits: limits).read()
    }

    private func condition(_ reading: ClusterReading, _ place: Int = 0) -> String {
        if case .silent(let reason) = reading.nodes[place].condition {
            reason
        } else {
            "\(reading.nodes[place].condition)"
        }
    }

    @Test("From one node the others are learned, also over two steps, and are listed in order of their ids")
    func discovery() throws {
        let third = try ViewScriptedNode.node(3)
        let first = try ViewScriptedNode.node(1, peers: [(3, "127.0.0.1:\(third.port)")])
        let second = try ViewScriptedNode.node(2, peers: [(1, "127.0.0.1:\(first.port)")])
        let reading = read(second.port)
        #expect(reading.nodes.map(\.label) == ["node-1", "node-2", "node-3"])
        #expect(reading.nodes.allSatisfy(\.isAnswering) && reading.nodes[0].keys == 7)
        #expect(reading.link(reader: 0, writer: 2).lagMilliseconds == 4)
        for node in [first, second, third] { node.close() }
    }

    @Test("The age of a finding does not depend on its node's clock") func ageOfFinding() throws {
        let information = "server_time_usec:90000000000\r\na2_version:0.1.0\r\na2_node_id:1\r\na2_name:one\r\n"
        let node = try ViewScriptedNode { command in
            switch command {
            case "INFO": .bytes(ViewScriptedNode.bulk(information))
            case "A2.PEERS": .bytes("*0\r\n")
            case "A2.HEALTH":
                .bytes("%1\r\n+nodes\r\n*1\r\n%1\r\n+findings\r\n*1\r\n%1\r\n+since-ms\r\n:82500000\r\n")
            default: .bytes("%1\r\n+proto\r\n:3\r\n")
            }
        }
        let finding = try #require(read(node.port).nodes.first?.findings.first)
        #expect(finding.summary(nowUnixMilliseconds: SystemClock.wallMilliseconds).contains(" for 2 h:"))
        node.close()
    }

    @Test("A node whose client address no peer knows is named as such")
    func unaddressed() throws {
        let node = try ViewScriptedNode.node(1, peers: [(2, "")])
        let reading = read(node.port)
        #expect(reading.nodes.count == 1 && reading.unaddressed.map(\.id) == [2] && !reading.isWhole)
        node.close()
    }

    @Test("A node that is announced and does not listen has a row, with its name")
    func down() throws {
        let free = try ServerProcess.freePort()
        let node = try ViewScriptedNode.node(1, peers: [(2, "127.0.0.1:\(free)")])
        for reading in [read(node.port), read(node.port, free)] {
            #expect(reading.nodes.map(\.label) == ["node-1", "node-2"])
            #expect(condition(reading, 1) == "cannot connect: Connection refused")
            #expect(reading.link(reader: 1, writer: 0).state == .up, "what the other end says still counts")
        }
        node.close()
    }

    @Test("Silence, before and after the greeting, is reported after the limit, and delays no other node")
    func silence() throws {
        let mute = try ViewScriptedNode { _ in .silence }
        let late = try ViewScriptedNode { $0.hasPrefix("HELLO") ? .bytes("+OK\r\n") : .silence }
        let well = try ViewScriptedNode.node(1)
        var reading = ClusterReading()
        let limits = ClusterLimits(connectMilliseconds: 700, silenceMilliseconds: 700, scanMilliseconds: 700)
        let ports = [mute.port, late.port, well.port]
        let taken = secondsTaken { reading = ClusterGatherer(ports.map(endpoint), limits: limits).read() }
        #expect(taken < 10, "\(taken) s")
        #expect(reading.nodes[0].isAnswering)
        #expect(condition(reading, 1) == "connected, but no answer within 700 ms")
        #expect(condition(reading, 2) == "no answer within 700 ms")
        for node in [mute, late, well] { node.close() }
    }

    @Test("A node that speaks no RESP, wants a password or hangs up is reported as such")
    func refusals() throws {
        let cases: [(ViewScriptedNode.Answer, String)] = [
            (.bytes("HTTP/1.1 400 Bad Request\r\n\r\n"), "the server does not speak RESP"),
            (.bytes("-NOAUTH Authentication required.\r\n"), "NOAUTH Authentication required."),
            (.close, "the connection was closed before it answered"),
        ]
        for (answer, reason) in cases {
            let node = try ViewScriptedNode { _ in answer }
            #expect(condition(read(node.port)) == reason)
            node.close()
        }
    }

    @Test("A server from before HELLO is asked in the older protocol, with its password")
    func oldServer() throws {
        let node = try ViewScriptedNode { command in
            if command.hasPrefix("HELLO") { return .bytes("-ERR unknown command 'HELLO'\r\n") }
            if command.hasPrefix("AUTH") { return .bytes("+OK\r\n") }
            if command == "INFO" { return .bytes(ViewScriptedNode.bulk("redis_version:5.0.7\r\n")) }
            return .bytes("-ERR unknown command 'A2.PEERS'\r\n")
        }
        var seed = endpoint(node.port)
        seed.password = "secret"
        let reading = ClusterGatherer([seed], limits: limits).read()
        #expect(reading.nodes[0].condition == .foreign("Redis 5.0.7"))
        #expect(node.seen == ["HELLO 3 AUTH default secret SETNAME a2-console-views", "AUTH secret", "INFO"])
        node.close()
    }

    @Test("The state beside the prompt asks a server of another kind once, and never for peers")
    func plainRedis() throws {
        let node = try ViewScriptedNode { command in
            if command.hasPrefix("HELLO") { return .bytes("%1\r\n+proto\r\n:3\r\n") }
            return .bytes(ViewScriptedNode.bulk("redis_version:7.0.15\r\n"))
        }
        let status = PromptStatus([endpoint(node.port)])
        #expect(
            poll(forSeconds: 40) {
                _ = status.turn()
                return status.timeoutMilliseconds == -1
            })
        for _ in 0..<10 { #expect(!status.turn() && status.interests.isEmpty) }
        #expect(node.seen == ["HELLO 3 SETNAME a2-console-views", "INFO"])
        node.close()
    }

    @Test("A node that comes back is asked over a new connection")
    func reconnect() throws {
        let node = try ViewScriptedNode.node(1, more: { _ in .close })
        let gatherer = ClusterGatherer([endpoint(node.port)], limits: limits)
        #expect(gatherer.read().nodes[0].isAnswering)
        guard case .failure(let reason) = gatherer.ask([0: [[Array("X".utf8)]]])[0] else {
            Issue.record("no failure")
            return
        }
        #expect(reason == "the connection was closed")
        #expect(gatherer.read().nodes[0].isAnswering)
        node.close()
    }

    @Test("A loopback address announced by another machine's node is taken for that machine")
    func sibling() {
        let far = Endpoint(host: "db.example.org", port: 6379, user: "u", password: "p")
        #expect(
            far.sibling("127.0.0.1:7002")
                == Endpoint(host: "db.example.org", port: 7002, user: "u", password: "p"))
        #expect(far.sibling("10.0.0.2:7002")?.description == "10.0.0.2:7002")
        #expect(Endpoint(host: "127.0.0.1", port: 1).sibling("[::1]:7002")?.description == "[::1]:7002")
        #expect(far.sibling("") == nil)
    }

    @Test("A gatherer that is stopped while waiting returns at once")
    func stopped() throws {
        let mute = try ViewScriptedNode { _ in .silence }
        let gatherer = ClusterGatherer([endpoint(mute.port)], limits: ClusterLimits())
        gatherer.isStopped = { true }
        var reading = ClusterReading()
        #expect(isTimely(secondsTaken { reading = gatherer.read() } < 1))
        #expect(condition(reading) == "given up")
        mute.close()
    }
}
