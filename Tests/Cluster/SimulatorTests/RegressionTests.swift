/// Faults of replication and recovery that the soak has found, each as a directed scenario.
///
/// A seed replays another schedule as soon as the simulator draws differently, so no seed is kept. A scenario with a
/// fault flag runs twice: it has to end well with the fix, and badly without.
import A2Backlog
import A2Membership
import A2NodeState

#if DEBUG
    import A2Base
    import A2CRDT
    import A2Commands
    import A2Keyspace
    import A2RESP
    import A2PeerWire
    import Testing

    @testable import A2Replication
    @testable import A2Execution
    @testable import A2Simulator

    @Suite struct RegressionTests {
        // MARK: Handshakes

        @Test("A joiner does not name the members of an old table as its companions", arguments: [true, false])
        func oldMemberTable(hasFix: Bool) throws {
            let desk = try Desk()
            if !hasFix { desk.stack.leaveOut(.namesUnheardMembers) }
            // The cluster may have expelled node 3 since, and would refuse a joiner that names it.
            let expelled = try third()
            desk.say(.members(table(desk.peer, expelled)), try desk.linkFrom())
            let companions = try desk.heard(desk.dialled()) { message in
                if case .hello(let hello) = message { hello.profile.companions } else { nil }
            }
            #expect(companions.map { $0.contains(expelled.incarnation) } == [!hasFix])
        }

        @Test("The late handshake of a dead process does not replace its successor", arguments: [true, false])
        func lateHandshake(hasFix: Bool) throws {
            let desk = try Desk()
            if !hasFix { desk.stack.leaveOut(.acceptsLateHandshake) }
            _ = try desk.linkFrom(try third(), horizon: desk.now(minus: 0))
            let late = desk.accept()
            let hello = Hello(
                lowestProtocol: Handshake.lowestProtocol, highestProtocol: Handshake.highestProtocol,
                identity: desk.peer, nonce: 1, profile: HandshakeProfile(clusterID: Desk.clusterID))
            desk.say(.hello(hello), late)
            var successor = desk.peer
            successor.incarnation = 0x5555 << 100
            desk.network.closed(link: try desk.linkFrom(successor), reason: "reset", desk.moment)
            desk.say(.consent, late)
            let present = desk.network.members.current(successor.replica)
            #expect((present?.incarnation == successor.incarnation) == hasFix)
        }

        @Test("Two tunnels to one member that open in the same turn both count as tunnels") func twoTunnels() throws {
            let desk = try Desk()
            let target = Tunnels.targetOffset + (try desk.takeDial())
            let numbers = [desk.accept(), desk.accept()]
            for (number, helper): (Int, UInt8) in zip(numbers, [3, 4]) {
                var greeting = DirectGreeting(
                    clusterID: try #require(Desk.clusterID), sender: helper, incarnation: 33, receiver: 1)
                greeting.destination = 2
                let request = Tunnels.Request(target: target, helper: helper, destination: 2)
                desk.network.enterTunnel(request, after: greeting, try #require(desk.network.link(number)))
            }
            for number in numbers { desk.network.dialled(target: target, link: number, desk.moment) }
            #expect(numbers.map { desk.network.link($0)?.helper } == [3, 4])
        }

        // MARK: Resuming a stream

        @Test("A peer's fence is not adopted between a jump of its stream and its next report") func fenceAfterJump()
            throws
        {
            let desk = try Desk()
            let link = try desk.becomeWritable().from
            let tick = desk.now(minus: 0).tick
            // The node expects the peer's write from the peer's stream. The missing write of the third node keeps the
            // comparison of versions open.
            let writes = [desk.peer.replica, try third().replica].map { Stamp(tick: tick - 1, replica: $0) }
            var report = VersionsReport(
                applied: [AppliedFence(desk.peer.replica, tick: tick)],
                partitions: [PartitionVersions(partition: 0, versions: VersionVector(writes))])
            report.holdingNumber = desk.network.link(link)?.receiving.question.sentNumber ?? 0
            desk.say(.versions(report), link)
            desk.turn()
            let request = try #require(desk.replicator.repair.needs.first?.request)
            desk.say(.jumped(position: 1000), link)
            desk.say(.statePhase(request: request, .absent, floor: .zero), link)
            #expect(desk.network.link(link)?.receiving.comparison.isCatchingUp == false)
            #expect(desk.replicator.fences[desk.peer.replica] < writes[0])
        }

        @Test("A restored copy resumes no stream", arguments: [true, false])
        func restoredCopy(hasFix: Bool) throws {
            let desk = try Desk(recovered: RecoveredState(members: try tableOfPair(), isCopy: true))
            if !hasFix { desk.stack.leaveOut(.resumesFromCopy) }
            #expect(try resumes(desk, at: desk.node.core.node.backlog.end) != hasFix)
        }

        @Test("No stream resumes where its sender recovered its own writes from peers", arguments: [true, false])
        func recoveredWrites(hasFix: Bool) throws {
            let desk = try Desk(recovered: RecoveredState(members: try tableOfPair()))
            if !hasFix { desk.stack.leaveOut(.resumesPastRecoveredWrites) }
            desk.replicator.recovery.noteComeBack()
            let to = try desk.becomeWritable().to
            try #require(desk.node.takesWrites)
            let endAtOpening = desk.node.core.node.backlog.end
            // The link breaks before the peer has read the versions that announce those writes.
            desk.network.closed(link: to, reason: "reset", desk.moment)
            desk.pass(6000)
            #expect(try resumes(desk, at: endAtOpening) != hasFix)
        }

        // MARK: Frames

        @Test("A frame that replaces a collection, known only from a state, has one record of its lifetime marks")
        func replacedMarks() throws {
            let scenario = DirectedScenario([[1, 2], [0, 2], [0, 1]]) { plan in
                plan.slowPipesPercent = 100
                plan.outputBytesMax = 300
                plan.stateMessageBytesMax = 256
            }
            for node in [1, 2] { scenario.runUntilTaken(node, "SADD {a}source new") }
            scenario.part(1, 2)
            let partition = scenario.node(1).core.partition(Slots.partition("{a}"))
            var count = 0
            while !partition.pointee.causal.showsMore, count < 3000 {
                scenario.run(2, "SADD {a}\(count) old", later: 5)
                count += 1
            }
            let showsMore = partition.pointee.causal.showsMore
            try #require(showsMore)
            for key in 0..<count { scenario.run(1, "COPY {a}source {a}\(key) REPLACE", later: 0) }
            scenario.join(1, 2)
            #expect(scenario.rest() == [])
        }

        // MARK: Recovery

        @Test("Nodes agree after a backup is restored that holds a write which all of them had lost")
        func backupBelowFence() {
            let scenario = DirectedScenario([[1], [0]], .disks) { $0.walkMilliseconds = 1 << 40 }
            let cluster = scenario.cluster
            func backUp(_ node: Int) -> ClusterDisk? {
                scenario.pass(8000)
                cluster.copyDisk(node)
                return cluster.slots[node].copy
            }
            func restore(_ copies: [ClusterDisk?]) {
                for node in 0..<2 {
                    scenario.crash(node)
                    cluster.slots[node].copy = copies[node]
                    cluster.restoreDisk(node)
                }
                for node in 0..<2 { cluster.start(node, seeds: [1 - node]) }
            }
            let early = [backUp(0), backUp(1)]
            scenario.runUntilTaken(0, "SET {a}k lost")
            let withWrite = backUp(1)
            restore(early)
            restore([backUp(0), withWrite])
            // Anti-entropy runs every 30 seconds.
            scenario.pass(70_000)
            #expect(scenario.rest() == [])
            #expect(scenario.shown("{a}k").count == 1)
        }

        @Test("A replay brings back no expired value that a lone node had freed", arguments: [true, false])
        func freedValue(hasFix: Bool) {
            let scenario = DirectedScenario([[]], .disks) { if !hasFix { $0.mergeFaults = .replaysFreedValues } }
            for command in ["SADD {a}k old", "PEXPIRE {a}k 50"] { scenario.runUntilTaken(0, command) }
            scenario.pass(1000)
            scenario.cluster.maintain(0, scenario.node(0), Slots.partition("{a}"))
            scenario.cluster.start(1, seeds: [0])
            scenario.runUntilTaken(1, "SET {a}other v")
            scenario.restart(0, seeds: [1])
            #expect((scenario.node(0).core.partition(Slots.partition("{a}")).pointee.count(database: 0) == 0) == hasFix)
        }

        @Test("A replayed DEL holds although its replica id began during the snapshot", arguments: [true, false])
        func newReplicaDuringSnapshot(hasFix: Bool) throws {
            let scenario = DirectedScenario([[1, 2], [0, 2], [0, 1]], .disks) { plan in
                // No snapshot but the one below.
                plan.walkMilliseconds = 1 << 40
                if !hasFix { plan.mergeFaults = .dropsSnapshotDependencies }
            }
            let cluster = scenario.cluster
            scenario.pass(8000)
            // With node 2 away nothing settles, and node 0 cannot be sure that it has all of its own earlier writes.
            scenario.crash(2)
            scenario.crash(0)
            cluster.slots[0].disk?.isWhole = false
            cluster.start(0, seeds: [1, 2])
            cluster.beginWalk(0, scenario.node(0))
            scenario.runUntilTaken(0, "SET {a}first v")
            try #require(scenario.node(0).replica.isPooled)
            scenario.runUntilTaken(1, "SET {a}k v")
            scenario.pass(8000)
            // This frame names the write of node 1 as a dependency, and the DEL does not repeat it.
            scenario.runUntilTaken(0, "SET {a}second v")
            cluster.walk(0, scenario.node(0))
            scenario.pass(8000)
            try #require(cluster.slots[0].disk?.snapshot != nil)
            #expect(scenario.run(0, "DEL {a}k") == .integer(1))
            scenario.restart(0, seeds: [1])
            #expect(scenario.run(0, "EXISTS {a}k", later: 0) == .integer(hasFix ? 0 : 1))
        }

        @Test("Digests leave out the keys that may have been freed, however far behind the asking clock is")
        func digestForSlowClock() throws {
            let desk = try Desk()
            let to = try desk.becomeWritable().to
            // Writes a key first, because an empty partition has no digest.
            #expect(desk.node.core.run(["SET", "k", "v"].map { Array($0.utf8) }) == .simple(Array("OK".utf8)))
            let cut = desk.now(minus: 0)
            desk.replicator.stability.resume(cut: cut, settleCut: cut)
            let request = DigestRequest(
                request: 1, expiryUnixMilliseconds: desk.now - 300_000, level: .partitions(isPaced: false))
            desk.say(.digestRequest(request), to)
            for _ in 0..<100 { desk.pass(1) }
            let expiries = try desk.heard(to) { message -> Int64? in
                guard case .digestReply(_, let body) = message else { return nil }
                var reader = ByteReader(body)
                return reader.zigzag()
            }
            #expect(expiries.map { $0 >= cut.unixMilliseconds } == [true])
        }

        // MARK: Steps that scenarios share

        private func third() throws -> PeerIdentity {
            PeerIdentity(
                cluster: "c", replica: Replica(node: 3), incarnation: 0x3333 << 100, name: "three",
                region: "", address: try PeerAddress("three:1"))
        }

        private func table(_ members: PeerIdentity...) -> [MemberEntry] {
            var table = MemberTable()
            for member in members { table.admit(member) }
            return table.entries
        }

        private func tableOfPair() throws -> [MemberEntry] {
            let desk = try Desk()
            return table(desk.node.settings.identity, desk.peer)
        }

        /// Whether the node continues its stream at the position that its peer names.
        private func resumes(_ desk: Desk, at position: UInt64) throws -> Bool {
            let link = try desk.dialled()
            desk.say(desk.challenge(), link)
            desk.say(.welcome(resume: position), link)
            desk.turn()
            let kinds = try desk.heard(link) { $0.kind }
            try #require(kinds.contains(.members), "the link is not up: \(desk.lines)")
            return !kinds.contains(.jumped)
        }
    }
#endif
