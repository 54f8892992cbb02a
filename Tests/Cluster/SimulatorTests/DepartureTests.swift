/// A departed node is counted until every peer that may have more of its writes has been asked, and the gate waits for
/// that and for the clock.
import A2Base
import A2CRDT
import A2Commands
import A2NodeState
import A2PeerWire
import A2Replication
import Testing

@testable import A2Simulator

@Suite struct DepartureTests {
    private static func identity(_ number: UInt8) throws -> PeerIdentity {
        PeerIdentity(
            cluster: "c", replica: Replica(node: number), incarnation: UInt128(number) * 11, name: "",
            region: "", address: try PeerAddress("host\(number):1"))
    }

    /// The replicas that the node has last said that it counts.
    private func counted(_ desk: Desk, _ link: Int) throws -> [Replica] {
        try desk.heard(link) { message in
            if case .heartbeat(let heartbeat) = message { heartbeat.counted } else { nil }
        }.last ?? []
    }

    @Test("A node that has left is counted until every member has reported what it has")
    func members() throws {
        let desk = try Desk()
        let (from, to) = try desk.becomeWritable()
        let third = try Self.identity(3)
        let fourth = try Self.identity(4)
        let fromThird = try desk.linkFrom(third)
        desk.reportNothing(fromThird)
        desk.say(.members([MemberEntry(fourth)]), from)
        desk.pass(600)
        #expect(try counted(desk, to).contains(fourth.replica))
        desk.say(.members([MemberEntry(fourth, status: .left)]), from)
        desk.pass(600)
        #expect(try counted(desk, to).contains(fourth.replica))
        desk.reportNothing(from)
        desk.pass(600)
        #expect(try counted(desk, to).contains(fourth.replica), "only one of two has been asked")
        desk.say(.versions(VersionsReport(applied: [], partitions: [])), fromThird)
        desk.pass(600)
        #expect(try counted(desk, to).contains(fourth.replica), "that report was sent before the question arrived")
        desk.reportNothing(fromThird)
        desk.pass(600)
        #expect(try !counted(desk, to).isEmpty)
        desk.pass(600)
        #expect(try !counted(desk, to).contains(fourth.replica))
    }

    @Test("The applied fence of a departed node that no member counts rises with all others", arguments: [false, true])
    func fencesOfGone(isFaulty: Bool) throws {
        let desk = try Desk()
        #if DEBUG
            if isFaulty { desk.stack.leaveOut(.leavesFencesOfGone) }
        #else
            if isFaulty { return }
        #endif
        let (from, to) = try desk.becomeWritable()
        let third = try Self.identity(3).replica
        desk.say(.members([MemberEntry(try Self.identity(3), status: .left)]), from)
        desk.reportNothing(from)
        var announced: [UInt64] = []
        for _ in 0..<4 {
            var heartbeat = Heartbeat(unixMilliseconds: desk.now)
            heartbeat.fenceTick = UInt64(desk.now - Stamp.epochMilliseconds) << Stamp.counterBits
            heartbeat.counted = [desk.node.replica, desk.peer.replica]
            desk.say(.heartbeat(heartbeat), from)
            desk.pass(600)
            announced += try desk.heard(to) { message in
                guard case .heartbeat(let said) = message else { return nil }
                return said.applied.first { $0.replica == third }?.tick
            }
        }
        #expect((announced.count > 2) != isFaulty, "\(announced)")
        #expect(zip(announced, announced.dropFirst()).allSatisfy { $0 < $1 })
    }

    @Test("Before the gate opens, members are asked about replicas of which they may know more since a departure")
    func gate() throws {
        let desk = try Desk()
        let from = try desk.linkFrom()
        _ = try desk.linkTo()
        var heartbeat = Heartbeat(unixMilliseconds: desk.now)
        heartbeat.counted = [desk.node.replica, desk.peer.replica]
        desk.reportNothing(from)
        desk.say(.members([MemberEntry(try Self.identity(4), status: .left)]), from)
        desk.say(.heartbeat(heartbeat), from)
        desk.turn()
        #expect(desk.node.core.node.writeGate != nil)
        for _ in 0..<2 {
            #expect(desk.node.core.node.writeGate != nil)
            desk.reportNothing(from)
            desk.pass(1)
        }
        #expect(desk.node.core.node.writeGate == nil)
    }

    @Test(
        "A peer that has answered is asked once more before the gate opens: it may have learned of this node meanwhile")
    func confirmed() throws {
        let desk = try Desk()
        let from = try desk.linkFrom()
        _ = try desk.linkTo()
        var heartbeat = Heartbeat(unixMilliseconds: desk.now)
        heartbeat.counted = [desk.node.replica, desk.peer.replica]
        desk.reportNothing(from)
        desk.say(.heartbeat(heartbeat), from)
        _ = try desk.heard(from) { $0 }
        desk.pass(1)
        let requests = try desk.heard(from) { message in
            if case .versionsRequest = message { true } else { nil }
        }
        #expect(requests == [true])
        #expect(desk.node.core.node.writeGate != nil)
        desk.reportNothing(from)
        desk.pass(1)
        #expect(desk.node.core.node.writeGate == nil)
    }

    @Test("A gate does not open to a clock that leads all others by an hour, not for a turn")
    func clock() throws {
        let desk = try Desk()
        let from = try desk.linkFrom()
        _ = try desk.linkTo()
        var heartbeat = Heartbeat(unixMilliseconds: desk.now - 3_600_000)
        heartbeat.counted = [desk.node.replica, desk.peer.replica]
        for _ in 0..<3 {
            desk.say(.heartbeat(heartbeat), from)
            desk.pass(1)
        }
        for _ in 0..<5 {
            desk.reportNothing(from)
            desk.say(.heartbeat(heartbeat), from)
            desk.pass(1)
            #expect(desk.node.core.node.writeGate != nil)
        }
        #expect(desk.lines.contains { $0.contains("clock") })
    }

    @Test("The error follows a clock that is being corrected, and ends with the correction")
    func correctedClock() throws {
        let desk = try Desk()
        let (from, _) = try desk.becomeWritable()
        func error(leadSeconds: Int64) -> String? {
            desk.now += leadSeconds * 1000
            defer { desk.now -= leadSeconds * 1000 }
            for _ in 0..<2 {
                var heartbeat = Heartbeat(unixMilliseconds: desk.now - leadSeconds * 1000)
                heartbeat.counted = [desk.node.replica, desk.peer.replica]
                desk.say(.heartbeat(heartbeat), from)
                desk.pass(600)
            }
            return desk.node.core.node[gate: .clock]?.text
        }
        #expect(error(leadSeconds: 0) == nil)
        #expect(error(leadSeconds: 3650)?.contains("clock is 36") == true)
        #expect(error(leadSeconds: 250)?.contains("clock is 2") == true)
        #expect(error(leadSeconds: -30) == nil)
    }
}
