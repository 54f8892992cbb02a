/// A node that comes back from its disk: which cluster it has, and what the disk must know before any peer does.
import A2Backlog
import A2Base
import A2CRDT
import A2Commands
import A2Keyspace
import A2Membership
import A2NodeState
import A2PeerWire
import A2RESP
import Synchronization
import Testing

@testable import A2Execution
@testable import A2Replication
@testable import A2Simulator

@Suite struct RecoveredReplicatorTests {
    private static func past(of desk: Desk) throws -> RecoveredState {
        var table = MemberTable()
        table.admit(desk.node.settings.identity)
        table.admit(
            PeerIdentity(
                cluster: "c", replica: Replica(node: 3), incarnation: 33, name: "three", region: "",
                address: try PeerAddress("three:1")))
        var recovered = RecoveredState(members: table.entries)
        recovered.cluster.spares = [Replica.pool[0]]
        return recovered
    }

    @Test(
        "A node that stopped before it had loaded its peers' data reports that, and not missing keys",
        arguments: [true, false])
    func endedWhileLoading(_ wasLoading: Bool) throws {
        let members = try Self.past(of: Desk()).members
        let past = RecoveredState(members: members, cluster: KeptCluster(isLoading: wasLoading))
        let desk = try Desk(recovered: past, writing: ["SET some thing"], seeds: [])
        let core = desk.node.core
        desk.pass(60_000)
        #expect(core.node.isLoading == wasLoading)
        guard wasLoading else { return }
        #expect(core.run(["GET", "other"].map { Array($0.utf8) }) == .error(CommandError.loading.text))
        for target in desk.dials { desk.network.dialFailed(target: target, reason: "away", desk.moment) }
        let from = try desk.linkFrom()
        desk.reportNothing(from)
        for _ in 0..<3 {
            desk.pass(3000)
            desk.say(.members([]), from)
        }
        desk.say(.refuse(Refusal(.busy, "")), from)
        desk.pass(10)
        #expect(core.node.isLoading && desk.loading.isEmpty, "the disk does not have it yet")
        core.node.backlog.log?.noteDurable(upTo: core.node.backlog.end)
        desk.pass(10)
        #expect(!core.node.isLoading && desk.loading == [false])
    }

    @Test("A restarted node accepts writes at once if all its known peers have departed")
    func allGone() throws {
        var table = MemberTable()
        let other = Replica(node: 3)
        table.admit(try Desk().node.settings.identity)
        table.admit(
            PeerIdentity(
                cluster: "c", replica: other, incarnation: 33, name: "three", region: "",
                address: try PeerAddress("three:1")))
        table.leave(other)
        let desk = try Desk(recovered: RecoveredState(members: table.entries), seeds: [], gate: .recovering)
        #expect(desk.node.core.node.writeGate == nil)
    }

    @Test("A node that had peers and lost its writes takes another name unless all of them answer")
    func lostAll() throws {
        let desk = try Desk(recovered: try Self.past(of: Desk()))
        let link = try desk.linkFrom()
        _ = try desk.linkTo()
        desk.reportNothing(link)
        var heartbeat = Heartbeat(unixMilliseconds: desk.now)
        heartbeat.counted = [desk.node.replica, desk.peer.replica]
        desk.say(.heartbeat(heartbeat), link)
        desk.pass(100)
        #expect(desk.node.core.node.writeGate != nil)
        desk.pass(desk.node.settings.timing.recoveryMilliseconds)
        desk.turn()
        #expect(desk.node.replica == Replica(rawValue: 257))
        #expect(desk.node.core.node.writeGate == nil)
    }

    @Test(
        "A node whose disk has everything keeps its name, and waits neither for unreachable peers nor long for others")
    func whole() throws {
        var past = try Self.past(of: Desk())
        past.isWhole = true
        let alone = try Desk(recovered: past, gate: .recovering)
        #expect(alone.node.core.node.writeGate != nil)
        for target in alone.dials { alone.network.dialFailed(target: target, reason: "refused", alone.moment) }
        alone.turn()
        #expect(alone.node.core.node.writeGate == nil && alone.node.replica == Replica(node: 1))

        let slow = try Desk(recovered: past, gate: .recovering)
        slow.pass(400)
        #expect(slow.node.core.node.writeGate != nil)
        slow.pass(100)
        #expect(slow.node.core.node.writeGate == nil && slow.node.replica == Replica(node: 1))
    }

    @Test(
        "With fsync always a peer learns of a write once the disk has it, whether by versions or by a state",
        arguments: [ReplicatorFaults(), .tellsUnsynced])
    func withheld(leftOut: ReplicatorFaults) throws {
        let value = String(repeating: "v", count: 100_000)
        let desk = try Desk(recovered: RecoveredState(), writing: ["SET k \(value)"])
        let partition = Array("k".utf8).withView { Slots.partition(of: $0) }
        let log = try #require(desk.node.core.node.backlog.log)
        log.isSynchronous.store(true, ordering: .relaxed)
        desk.stack.leaveOut(leftOut)
        let link = try desk.linkTo()
        let from = try desk.linkFrom()
        desk.reportNothing(from)
        desk.say(.versionsRequest, link)
        var body = ByteBuffer()
        StateRequest(versions: VersionVector(), fences: VersionVector(), isEmpty: true).encode(to: &body)
        desk.say(.stateRequest(request: 1, partition: partition, body: body.view), link)
        var heard: [MessageKind] = []
        func listen() throws {
            desk.pass(1)
            heard += try desk.heard(link) { $0.kind }
        }
        for _ in 0..<9 { try listen() }
        #expect(heard.contains(.versions) == !leftOut.isEmpty && heard.contains(.state) == !leftOut.isEmpty, "\(heard)")
        desk.node.core.drainBacklog()
        log.noteDurable(upTo: desk.node.core.drainedPosition)
        for _ in 0..<9 { try listen() }
        #expect(heard.contains(.versions) && heard.contains(.state), "\(heard)")
    }

    /// The peer reports that it has none of the node's earlier writes. It then sends heartbeats that count the node as
    /// a member, until the node's time to wait for other peers has run out.
    private static func tell(_ desk: Desk, _ link: Int) {
        desk.reportNothing(link)
        for _ in 0..<6 {
            var heartbeat = Heartbeat(unixMilliseconds: desk.now)
            heartbeat.counted = [desk.node.replica, desk.peer.replica]
            desk.say(.heartbeat(heartbeat), link)
            desk.pass(desk.node.settings.timing.recoveryMilliseconds / 5)
        }
    }

    @Test("A copy of a directory takes no other name: all have to answer")
    func copied() throws {
        var past = try Self.past(of: Desk())
        past.isCopy = true
        let desk = try Desk(recovered: past)
        let link = try desk.linkFrom()
        // Node 3 does not answer.
        _ = try desk.takeDial()
        _ = try desk.linkTo()
        Self.tell(desk, link)
        #expect(desk.node.replica == Replica(node: 1))
        let text = desk.node.core.node.writeGate?.text ?? ""
        #expect(text.hasPrefix("READONLY the data directory of this node is a copy"), "\(text)")
        #expect(text.hasSuffix("(A2.EXPEL): node 3 (three)") && desk.lines.contains { text.hasSuffix($0) }, "\(text)")
        #expect(!desk.isAtHome)
    }

    @Test("A copy waits for members, not for abandoned addresses")
    func copiedWithOldSeeds() throws {
        var table = MemberTable()
        table.admit(try Desk().node.settings.identity)
        table.admit(try Desk().peer)
        let seeds = [try PeerAddress("gone:1")]
        let desk = try Desk(recovered: RecoveredState(members: table.entries, isCopy: true), seeds: seeds)
        let link = try desk.linkFrom()
        _ = try desk.linkTo()
        desk.say(.spares(.gift([Replica.pool[0]])), link)
        Self.tell(desk, link)
        desk.turn()
        #expect(desk.node.core.node.writeGate == nil && desk.isAtHome, "\(desk.lines)")
    }

    @Test("A copy that has never had a peer accepts writes at once")
    func copiedAlone() throws {
        let desk = try Desk(recovered: RecoveredState(isCopy: true), seeds: [], gate: .recovering)
        #expect(desk.node.core.node.writeGate == nil && desk.isAtHome)
    }

    /// The only spare id of node 1 was used by a former directory.
    private static func usedUp(closing: Replica?) throws -> RecoveredState {
        var table = MemberTable()
        for number: UInt16 in [257, 513] {
            var former = try Desk().node.settings.identity
            former.replica = Replica(rawValue: number)
            former.incarnation = 5
            table.admit(former)
            table.leave(former.replica)
        }
        if let closing {
            table.close(closing)
            table.free(closing)
        }
        for entry in try past(of: Desk()).members { table.merge([entry]) }
        var recovered = RecoveredState(members: table.entries)
        recovered.cluster.spares = [Replica(rawValue: 513)]
        return recovered
    }

    @Test("Where all names are used up, one that is free again is taken, but not before a peer has sent all it has")
    func reusedName() throws {
        let free = Replica(rawValue: 513)
        for (closing, isReached) in [(nil, true), (free, false), (free, true)] {
            let desk = try Desk(recovered: try Self.usedUp(closing: closing))
            let links = isReached ? [try desk.linkFrom(), try desk.linkTo()] : []
            if let link = links.first { desk.reportNothing(link) }
            for _ in 0..<11 {
                for link in links {
                    var heartbeat = Heartbeat(unixMilliseconds: desk.now)
                    heartbeat.counted = [desk.node.replica, desk.peer.replica]
                    desk.say(link == links[0] ? .heartbeat(heartbeat) : .members([]), link)
                }
                desk.pass(1000)
            }
            desk.turn()
            let isFree = closing != nil && isReached
            #expect((desk.node.replica == free) == isFree, "\(desk.node.replica)")
            #expect((desk.node.core.node.writeGate == nil) == isFree)
            #expect(desk.lines.contains { $0.contains("has a spare replica id") } == !isFree)
        }
    }

    @Test("A name is free again once no member counts it any more and what all have of it has settled")
    func closing() throws {
        var past = try Self.past(of: Desk())
        var table = MemberTable()
        table.merge(past.members)
        let gone = Replica(node: 3)
        table.leave(gone)
        past.members = table.entries
        let desk = try Desk(recovered: past)
        let from = try desk.becomeWritable().from
        func beat(cut: Stamp, counted: [Replica]) {
            desk.pass(500)
            // Makes all of the node's frames durable at once.
            desk.node.core.drainBacklog()
            desk.node.core.node.backlog.log?.noteDurable(upTo: desk.node.core.drainedPosition)
            desk.pass(500)
            let tick = UInt64(desk.now - Stamp.epochMilliseconds) << Stamp.counterBits
            var heartbeat = Heartbeat(unixMilliseconds: desk.now)
            heartbeat.fenceTick = tick
            heartbeat.applied = [
                AppliedFence(desk.node.replica, tick: tick), AppliedFence(desk.peer.replica, tick: tick),
            ]
            heartbeat.counted = counted
            heartbeat.cut = cut
            desk.say(.heartbeat(heartbeat), from)
            desk.turn()
        }
        func said(_ what: KeyPath<MemberEntry, Bool>) throws -> Bool {
            let tables = try desk.heard(from) { message in
                if case .members(let entries) = message { entries } else { nil }
            }
            return tables.contains { $0.contains { $0.replica == gone && $0[keyPath: what] } }
        }
        let both = [desk.node.replica, desk.peer.replica]
        // A member that counts the replica may still receive its writes.
        for _ in 0..<5 { beat(cut: desk.now(minus: 100), counted: both + [gone]) }
        #expect(try !said(\.isClosed))
        let last = desk.now(minus: 0)
        for _ in 0..<5 { beat(cut: last, counted: both) }
        #expect(try !said(\.isClosed), "the settle cut has not passed what was written when it was last counted")
        var cut = desk.now(minus: 100)
        while try !said(\.isClosed) {
            cut = desk.now(minus: 100)
            beat(cut: cut, counted: both)
            try #require(desk.monotonic < 60_000)
        }
        for _ in 0..<5 { beat(cut: cut, counted: both) }
        #expect(try !said(\.isFree), "nobody need have heard yet that it is closed")
        for _ in 0..<5 { beat(cut: desk.now(minus: 100), counted: both) }
        #expect(try said(\.isFree))
        #expect(desk.lines.count { $0.contains("replica id can be reused") } == 1)
    }

    @Test("A node that accepted writes before all had answered says so after a restart as well, until all have")
    func unsure() throws {
        var past = try Self.past(of: Desk())
        past.isWhole = true
        past.isUnsure = true
        let desk = try Desk(recovered: past)
        desk.pass(desk.node.settings.timing.recoveryMilliseconds + 100)
        #expect(desk.node.core.node.writeGate == nil)
        let said = try desk.heard(desk.dialled()) { message in
            if case .hello(let hello) = message { hello.profile.isUnsure } else { nil }
        }
        #expect(said == [true])
        #expect(desk.names.isEmpty)

        // Node 3 is gone meanwhile, and node 2 answers.
        past.members.removeAll { $0.node == 3 }
        let sure = try Desk(recovered: past)
        _ = try sure.becomeWritable()
        #expect(sure.node.core.node.writeGate == nil)
        #expect(sure.names.map(\.isUnsure) == [false])
    }
}
