/// Notices that a node is no longer a member, and the cost of a change of the member table.
import A2Base
import A2Commands
import A2NodeState
import A2PeerWire
import Testing

@testable import A2Simulator

@Suite struct RemovalTests {
    private static func identity(_ number: UInt8) throws -> PeerIdentity {
        PeerIdentity(
            cluster: "c", replica: Replica(node: number), incarnation: UInt128(number) * 11, name: "",
            region: "", address: try PeerAddress("host\(number):1"))
    }

    /// The node's own row, as a member sends it.
    private static func end(of desk: Desk, _ status: MemberStatus, isForced: Bool = false) throws -> LinkMessage {
        .members([
            MemberEntry(
                replica: desk.node.replica, incarnation: 11, name: "one", region: "", address: try PeerAddress("one:1"),
                status: status, epoch: 99, isForced: isForced)
        ])
    }

    private func gate(_ desk: Desk) -> String { desk.node.core.node.writeGate?.text ?? "" }

    @Test(
        "A node is out once every member has said so, and writes on until then",
        arguments: [MemberStatus.replaced, .left, .expelled])
    func unanimity(_ status: MemberStatus) throws {
        let desk = try Desk()
        let (second, _) = try desk.becomeWritable()
        let third = try desk.linkFrom(try Self.identity(3))
        desk.turn()
        desk.hasKeptMembers = false
        _ = try desk.heard(third) { $0 }
        for _ in 0..<5 {
            desk.say(try Self.end(of: desk, status), second)
            desk.pass(300)
        }
        #expect(gate(desk) == "" && !desk.hasKeptMembers)
        // The node does not pass the news on to its other peer either.
        #expect(try desk.heard(third) { if case .members = $0 { true } else { nil } }.isEmpty)
        desk.say(try Self.end(of: desk, status), third)
        desk.turn()
        #expect(gate(desk).hasPrefix("READONLY this node \(status.phrase)") && desk.hasKeptMembers)
    }

    @Test("A member that expels a node cannot remove that node's witnesses in the same message")
    func witnesses() throws {
        let desk = try Desk()
        let (second, _) = try desk.becomeWritable()
        _ = try desk.linkFrom(try Self.identity(3))
        let own = try Self.end(of: desk, .expelled)
        guard case .members(let rows) = own else { return }
        let third = MemberEntry(try Self.identity(3), status: .expelled)
        desk.say(.members([third] + rows), second)
        desk.say(.members([third]), second)
        desk.pass(300)
        #expect(gate(desk) == "")
    }

    @Test("Nodes that were expelled together do not write on for each other")
    func expelledTogether() throws {
        let desk = try Desk()
        let (second, _) = try desk.becomeWritable()
        let third = try desk.linkFrom(try Self.identity(3))
        desk.say(.refuse(Refusal(.expelled, "node 1 was expelled")), second)
        desk.pass(300)
        #expect(gate(desk) == "")
        var heartbeat = Heartbeat(unixMilliseconds: desk.now)
        heartbeat.isShutOut = true
        desk.say(.heartbeat(heartbeat), third)
        desk.turn()
        #expect(gate(desk).hasPrefix("READONLY node 2 (two) reports that this node was expelled"))
    }

    @Test(
        "The only other member shuts a node out no longer than it says so, by force or not", arguments: [false, true])
    func onlyOther(isForced: Bool) throws {
        let desk = try Desk()
        let (second, _) = try desk.becomeWritable()
        desk.hasKeptMembers = false
        desk.say(try Self.end(of: desk, .expelled, isForced: isForced), second)
        desk.turn()
        #expect(gate(desk).hasPrefix("READONLY node 2 (two) reports that this node was expelled"))
        for _ in 0..<30 { desk.pass(1000) }
        #expect(gate(desk) == "" && !desk.hasKeptMembers)
    }

    @Test("Where no other member is in reach a node waits, until the author links again or says it no more")
    func doubt() throws {
        let desk = try Desk()
        let (second, _) = try desk.becomeWritable()
        desk.say(.members([MemberEntry(try Self.identity(3))]), second)
        desk.say(.refuse(Refusal(.expelled, "node 1 was expelled")), second)
        desk.turn()
        #expect(gate(desk).contains("reports that this node was expelled, and too few other members contradict it"))
        let again = try desk.linkFrom()
        desk.turn()
        #expect(gate(desk) == "")
        desk.say(.refuse(Refusal(.expelled, "node 1 was expelled")), again)
        for _ in 0..<15 { desk.pass(1000) }
        #expect(gate(desk).contains("too few other members"))
        for _ in 0..<15 { desk.pass(1000) }
        #expect(gate(desk) == "")
    }

    @Test("A change is sent once, and many departures are asked about together")
    func cost() throws {
        let desk = try Desk()
        let (second, _) = try desk.becomeWritable()
        let third = try desk.linkFrom(try Self.identity(3))
        desk.turn()
        func heard() throws -> (rows: Int, requests: Int) {
            let found = try desk.heard(third) { message in
                switch message {
                case .members(let rows): (rows.count, 0)
                case .versionsRequest: (0, 1)
                default: nil
                }
            }
            return (found.reduce(0) { $0 + $1.0 }, found.reduce(0) { $0 + $1.1 })
        }
        _ = try heard()
        let rows = try (10..<74).map { MemberEntry(try Self.identity($0), status: .left) }
        desk.say(.members(rows), second)
        desk.turn()
        #expect(try heard() == (64, 1))
        desk.say(.members(rows), second)
        desk.turn()
        #expect(try heard() == (0, 0))
    }
}
