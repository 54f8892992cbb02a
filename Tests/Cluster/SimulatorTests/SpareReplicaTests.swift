/// Replica ids and node ids neither collide nor run out.
#if DEBUG
    import A2Base
    import A2Membership
    import A2NodeState
    import A2PeerWire
    import A2TestSupport
    import Testing

    @testable import A2Replication
    @testable import A2Simulator

    @Suite(.longRunning) struct SpareReplicaTests {
        private func trio(without rule: ReplicatorFaults = []) -> DirectedScenario {
            let scenario = DirectedScenario([]) {
                $0 = ClusterPlan(.disks, nodes: 3)
                $0.faultsOfReplication = rule
                $0.timing.recoveryMilliseconds = 1000
                $0.timing.dialMillisecondsMax = 200
            }
            for index in 0..<3 {
                scenario.cluster.slots[index].disk = ClusterDisk(replica: Replica(node: UInt8(index + 1)), sync: .often)
                scenario.cluster.start(index, seeds: index == 0 ? [] : [0])
            }
            scenario.pass(4000)
            return scenario
        }

        /// Crashes a node and starts it again. Returns the replica id under which it accepts writes again.
        @discardableResult
        private func crash(_ index: Int, losesDisk: Bool, _ scenario: DirectedScenario) -> Replica {
            scenario.cluster.end(index, scenario.node(index), isSilent: false)
            if losesDisk { scenario.cluster.wipe(index) }
            scenario.cluster.start(index, seeds: (0..<3).filter { $0 != index })
            #expect(scenario.passes(20_000) { scenario.node(index).takesWrites })
            return scenario.node(index).replica
        }

        @Test("The log does not call a node removed that has only changed its replica id") func formerID() {
            let scenario = trio()
            scenario.crash(2)
            #expect(crash(1, losesDisk: true, scenario).isPooled)
            scenario.cluster.start(2, seeds: [0, 1])
            var texts: [String] { scenario.node(0).lines.map(\.text).filter { $0.hasPrefix("finished removing") } }
            #expect(scenario.passes(120_000) { !texts.isEmpty })
            #expect(texts.allSatisfy { $0.contains("the former replica") }, "\(texts)")
        }

        private func sharedSpares(_ scenario: DirectedScenario) -> Set<Replica> {
            Set(scenario.node(0).network.spares.ids).intersection(scenario.node(1).network.spares.ids)
        }

        @Test("The members divide the whole pool") func division() {
            let scenario = trio()
            #expect(
                (0..<3).map(scenario.node).flatMap { $0.network.spares.ids + [$0.replica] }.filter(\.isPooled).sorted()
                    == Replica.pool)
        }

        @Test("A replaced node does not take an id that only an absent member knows", arguments: [true, false])
        func granted(hasRule: Bool) {
            let scenario = trio(without: hasRule ? [] : .guessesReplicaID)
            for other in [1, 2] { scenario.part(0, other) }
            let first = crash(1, losesDisk: false, scenario)
            scenario.pass(500)
            scenario.crash(2)
            scenario.join(0, 1)
            #expect((crash(1, losesDisk: true, scenario) != first) == hasRule)
        }

        @Test("A giver does not own its gift after a restart", arguments: [true, false])
        func spentOnDisk(hasRule: Bool) {
            let scenario = trio(without: hasRule ? [] : .keepsGivenSpares)
            scenario.crash(2)
            crash(1, losesDisk: true, scenario)
            scenario.restart(0, seeds: [1])
            #expect(sharedSpares(scenario).isEmpty == hasRule)
        }

        @Test("A copied directory does not own what its original has given away", arguments: [true, false])
        func copyHasNone(hasRule: Bool) {
            let scenario = trio(without: hasRule ? [] : .usesSparesOfCopy)
            scenario.cluster.copyDisk(0)
            scenario.crash(2)
            crash(1, losesDisk: true, scenario)
            scenario.crash(0)
            scenario.cluster.restoreDisk(0)
            scenario.cluster.start(0, seeds: [1])
            #expect(sharedSpares(scenario).isEmpty == hasRule)
        }

        @Test("An expulsion spares the earlier user of the replica id") func earlierUser() {
            var table = trio().node(0).network.members
            var rows = table.present
            for index in 0..<2 {
                rows[index].replica = Replica.pool[0]
                rows[index].epoch += UInt64(index)
            }
            rows[0].status = .left
            rows[0].isClosed = true
            table.merge(rows)
            table.expel(Replica.pool[0], cut: .zero, isForced: false)
            #expect(table.entries.filter { $0.status == .expelled }.map(\.node) == [rows[1].node])
        }

        @Test(
            "The spares outlast seven lost disks in any order",
            arguments: [[1, 1, 0, 0, 1, 1, 0], [1, 1, 1, 0, 1, 0, 0]])
        func anyOrder(losers: [Int]) {
            let scenario = trio()
            scenario.crash(2)
            #expect(Set(losers.map { crash($0, losesDisk: true, scenario) }).count == 7)
        }

        @Test("When the spares are used up, a node names the absent member, and its return restores the pool")
        func exhaustion() {
            let scenario = trio()
            scenario.crash(2)
            #expect(Set((0..<7).map { crash($0 % 2, losesDisk: true, scenario) }).count == 7)
            scenario.crash(1)
            scenario.cluster.wipe(1)
            scenario.cluster.start(1, seeds: [0, 2])
            #expect(
                scenario.passes(20_000) {
                    scenario.node(1).core.node.writeGate?.text.hasSuffix("node 3 (node3)") == true
                })
            scenario.cluster.start(2, seeds: [0, 1])
            #expect(scenario.passes(30_000) { (0..<3).allSatisfy { scenario.report($0).spareReplicaCount >= 168 } })
            #expect(scenario.rest() == [])
        }
    }
#endif
