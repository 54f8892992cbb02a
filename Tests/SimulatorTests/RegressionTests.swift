/// Faults of replication and recovery that the soak has found, each as a directed scenario.
///
/// A seed replays another schedule as soon as the simulator draws differently, so no seed is kept. A scenario with a
/// fault flag runs twice: it has to end well with the fix, and badly without.
#if DEBUG
    import Base
    import CRDT
    import Commands
    import Engine
    import RESP
    import Replication
    import Testing

    @testable import Core
    @testable import Simulator

    @Suite struct RegressionTests {
        // MARK: Newcomers

        @Test("Of two newcomers that listen to each other, one speaks first", arguments: [true, false])
        func twoListeners(hasFix: Bool) throws {
            let (desk, from) = try listeningNewcomer(without: hasFix ? [] : .waitsForListeningPeers)
            var heartbeat = Heartbeat(unixMilliseconds: desk.now)
            heartbeat.counted = [desk.node.replica, desk.peer.replica]
            heartbeat.isListening = true
            desk.say(.heartbeat(heartbeat), from)
            desk.turn()
            #expect(desk.replicator.isListening != hasFix)
        }

        @Test("A newcomer goes on listening when the first member has no data either", arguments: [true, false])
        func emptyMember(hasFix: Bool) throws {
            let (desk, from) = try listeningNewcomer(without: hasFix ? [] : .trustsEmptyMember)
            desk.say(.members(table(desk.peer, try third())), from)
            desk.say(.versions(VersionsReport(applied: [], partitions: [])), from)
            desk.turn()
            #expect(desk.replicator.isListening == hasFix)
        }

        @Test(
            "A node that took writes without having heard its peers listens when it meets them again",
            arguments: [true, false], [true, false])
        func silentMeeting(hasFix: Bool, hadFormerRun: Bool) throws {
            let desk = try afterSilentMeeting(without: hasFix ? [] : .countsSilentMeeting, hadFormerRun: hadFormerRun)
            #expect(desk.node.core.run(["SET", "k", "v"].map { Array($0.utf8) }) == .ok)
            _ = try desk.linkFrom(horizon: desk.now(minus: 0))
            #expect(desk.replicator.isListening == hasFix)
        }

        // MARK: Two clusters never become one

        @Test("A node that has heard nothing of its cluster joins no other", arguments: [true, false])
        func countedButUnheard(hasFix: Bool) throws {
            let desk = try afterSilentMeeting(without: hasFix ? [] : .joinsSecondCluster, hadFormerRun: false)
            let link = try desk.linkFrom(try third(), horizon: desk.now(minus: 0))
            #expect(try refusals(desk, link) == (hasFix ? [.otherHistory] : []))
        }

        @Test(
            "A node that stopped before its disk had a member table joins no other cluster", arguments: [true, false])
        func stoppedBeforeMemberTable(hasFix: Bool) throws {
            let peer = try Desk().peer
            let point = HandshakeFacts.ResumePoint(peer.replica, incarnation: peer.incarnation, position: 1)
            let desk = try Desk(recovered: RecoveredPast(resumePoints: [point]))
            desk.replicator.acquaintance = Acquaintance(.sharedData)
            if !hasFix { desk.replicator.leaveOut(.joinsSecondCluster) }
            let link = try desk.linkFrom(try third(), horizon: desk.now(minus: 0))
            #expect(try refusals(desk, link) == (hasFix ? [.otherHistory] : []))
        }

        @Test("A node joins no other cluster after a peer has relied on its versions", arguments: [true, false])
        func reliedOn(hasFix: Bool) throws {
            let desk = try Desk()
            if !hasFix { desk.replicator.leaveOut(.ignoresAskingPeer) }
            desk.say(.versionsRequest, try desk.linkTo())
            // A dialler that has a cluster lets in only a node without a horizon.
            let link = try desk.linkFrom(try third(), horizon: desk.now(minus: 0))
            let horizons = try desk.heard(link) { message in
                if case .challenge(let challenge) = message { challenge.horizon } else { nil }
            }
            #expect(horizons.map(\.isZero) == [!hasFix])
        }

        // MARK: Handshakes

        @Test("A newcomer does not name the members of an old table as its companions", arguments: [true, false])
        func oldMemberTable(hasFix: Bool) throws {
            let desk = try Desk()
            if !hasFix { desk.replicator.leaveOut(.namesUnheardMembers) }
            // The cluster may have expelled node 3 since, and would refuse a newcomer that names it.
            let expelled = try third()
            desk.say(.members(table(desk.peer, expelled)), try desk.linkFrom())
            let companions = try desk.heard(desk.dialled()) { message in
                if case .hello(let hello) = message { hello.companions } else { nil }
            }
            #expect(companions.map { $0.contains(expelled.incarnation) } == [!hasFix])
        }

        @Test("The late handshake of a dead process does not replace its successor", arguments: [true, false])
        func lateHandshake(hasFix: Bool) throws {
            let desk = try Desk()
            if !hasFix { desk.replicator.leaveOut(.acceptsLateHandshake) }
            _ = try desk.linkFrom(try third(), horizon: desk.now(minus: 0))
            let late = desk.accept()
            let hello = Hello(
                lowestProtocol: Handshake.lowestProtocol, highestProtocol: Handshake.highestProtocol,
                identity: desk.peer, nonce: 1, horizon: .zero)
            desk.say(.hello(hello), late)
            var successor = desk.peer
            successor.incarnation = 0x5555 << 100
            desk.replicator.closed(link: try desk.linkFrom(successor), reason: "reset", desk.moment)
            desk.say(.consent, late)
            let present = desk.replicator.members.current(successor.replica)
            #expect((present?.incarnation == successor.incarnation) == hasFix)
        }

        // MARK: Resuming a stream

        @Test("A restored copy resumes no stream", arguments: [true, false])
        func restoredCopy(hasFix: Bool) throws {
            let desk = try Desk(recovered: RecoveredPast(members: try tableOfPair(), isCopy: true))
            if !hasFix { desk.replicator.leaveOut(.resumesFromCopy) }
            #expect(try resumes(desk, at: desk.node.core.node.window.end) != hasFix)
        }

        @Test("No stream resumes where its sender recovered its own writes from peers", arguments: [true, false])
        func recoveredWrites(hasFix: Bool) throws {
            let desk = try Desk(recovered: RecoveredPast(members: try tableOfPair()))
            if !hasFix { desk.replicator.leaveOut(.resumesPastRecoveredWrites) }
            desk.replicator.past.noteComeBack()
            let to = try desk.becomeWritable().to
            try #require(desk.node.takesWrites)
            let endAtOpening = desk.node.core.node.window.end
            // The link breaks before the peer has read the versions that announce those writes.
            desk.replicator.closed(link: to, reason: "reset", desk.moment)
            desk.pass(6000)
            #expect(try resumes(desk, at: endAtOpening) != hasFix)
        }

        // MARK: Recovery

        @Test("A replay brings back no expired value that a lone node had freed", arguments: [true, false])
        func freedValue(hasFix: Bool) {
            let scenario = Scenario([[], []], .disks) { if !hasFix { $0.mergeFaults = .replaysFreedValues } }
            scenario.runUntilTaken(1, "SET {a}k kept")
            scenario.pass(100)
            scenario.runUntilTaken(0, "SET {a}k expires PX 50")
            scenario.pass(1000)
            scenario.cluster.maintain(0, scenario.node(0), Slots.partition("{a}"))
            scenario.restart(1, seeds: [0])
            scenario.pass(3000)
            #expect(scenario.run(0, "GET {a}k") == .bulk(Array("kept".utf8)))
            scenario.restart(0, seeds: [1])
            #expect((scenario.shown("{a}k") == ["'kept'"]) == hasFix)
        }

        @Test("A replayed DEL holds although its generation began during the snapshot", arguments: [true, false])
        func generationDuringSnapshot(hasFix: Bool) throws {
            let scenario = Scenario([[1, 2], [0, 2], [0, 1]], .disks) { plan in
                // No snapshot but the one below.
                plan.walkMilliseconds = 1 << 40
                if !hasFix { plan.mergeFaults = .dropsSnapshotDependencies }
            }
            let cluster = scenario.cluster
            scenario.pass(8000)
            // With node 2 away nothing settles, and node 0 cannot be sure of its past.
            scenario.crash(2)
            scenario.crash(0)
            cluster.slots[0].disk?.isWhole = false
            cluster.start(0, seeds: [1, 2])
            cluster.beginWalk(0, scenario.node(0))
            scenario.runUntilTaken(0, "SET {a}first v")
            try #require(scenario.node(0).replica.generation == 1)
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

        @Test("A node resumes with no cut that one of its partitions has not reached")
        func cutOfFirstRepair() throws {
            // The crash came during the first repair: one partition had a peer's cut, the one with `k` had none.
            let cut = try Desk().now(minus: -1000)
            let desk = try Desk(recovered: RecoveredPast(cut: cut, settleCut: cut), writing: ["SET k v"])
            #expect(desk.replicator.stability.cut < cut && desk.replicator.stability.settleCut < cut)
        }

        @Test("Digests leave out the keys that may have been freed, however far behind the asking clock is")
        func digestForSlowClock() throws {
            let desk = try Desk()
            let to = try desk.becomeWritable().to
            // An empty partition has no digest.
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
                cluster: "c", replica: Replica(node: 3, generation: 0), incarnation: 0x3333 << 100, name: "three",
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

        private func refusals(_ desk: Desk, _ link: Int) throws -> [RefusalCode] {
            try desk.heard(link) { message in
                if case .refuse(let refusal) = message { refusal.code } else { nil }
            }
        }

        /// A node with data of its own that a cluster has just let in, and the link on which its peer speaks.
        private func listeningNewcomer(without fix: ReplicatorFaults) throws -> (desk: Desk, from: Int) {
            let desk = try Desk(recovered: RecoveredPast(), writing: ["SET k v"])
            desk.replicator.leaveOut(fix)
            _ = try desk.linkTo(horizon: desk.now(minus: 0))
            let from = try desk.linkFrom(horizon: desk.now(minus: 0))
            try #require(desk.replicator.isListening)
            return (desk, from)
        }

        /// A node without a disk whose peer linked and told no versions. It has given up waiting, and takes writes.
        private func afterSilentMeeting(without fix: ReplicatorFaults, hadFormerRun: Bool) throws -> Desk {
            let desk = try Desk()
            desk.replicator.leaveOut(fix)
            let from = try desk.linkFrom(horizon: desk.now(minus: 0))
            if hadFormerRun {
                var former = desk.node.settings.identity
                former.incarnation = 0x1111 << 100
                desk.say(.members(table(former, desk.node.settings.identity)), from)
            }
            for _ in 0..<2 { desk.pass(desk.node.settings.timing.ownPastMilliseconds) }
            let expected = hadFormerRun ? "goes on as" : "takes writes alone"
            try #require(desk.node.takesWrites && desk.lines.contains { $0.contains(expected) }, "\(desk.lines)")
            return desk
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
