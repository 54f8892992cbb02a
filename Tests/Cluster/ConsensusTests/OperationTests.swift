/// Failover, hand-over, changes of voters and recovery, in simulated time with the timers of real nodes.
import A2Consensus
import A2Simulator
import A2TestSupport
import Testing

@Suite(.longRunning) struct OperationTests {
    @Test("After the owner is killed, writes continue within 2.5 s", arguments: 0..<UInt64(4))
    func failover(seed: UInt64) throws {
        let cluster = try ToyCluster(ToyCluster.plan([1, 1, 1]), seed: seed)
        try cluster.write(at: 2)
        cluster.world.machine(1).stop(.kill)
        #expect(try cluster.write(at: 2) < 2500)
    }

    @Test("A voter knows of a commit when its client does, so that it can answer LOCAL reads without the owner")
    func commitBeforeReply() throws {
        let cluster = try ToyCluster(ToyCluster.plan([1, 1, 1]))
        let owner = cluster.world.machine(1)
        let origin = cluster.world.machine(2)
        var commits: [Int?] = []
        cluster.application.write(to: cluster.keyspace, at: origin) {
            commits = [owner, origin].map { $0.status(cluster.keyspace)?.commit }
        }
        try cluster.wait { !commits.isEmpty }
        #expect(commits[0] == commits[1])
    }

    @Test("An idle keyspace sends no heartbeats, and still notices a lost owner", arguments: [false, true])
    func idleness(isSilent: Bool) throws {
        let cluster = try ToyCluster(ToyCluster.plan([2, 1, 1]))
        cluster.world.run(milliseconds: 4000)
        let before = cluster.world.machines.reduce(0) { $0 + $1.votingMessageCount }
        cluster.world.run(milliseconds: 60_000)
        #expect(cluster.world.machines.reduce(-before) { $0 + $1.votingMessageCount } < 100)
        #expect(try cluster.status(at: 2).ballot.number == 1 && cluster.write(at: 2) < 50)
        cluster.world.run(milliseconds: 4000)
        if isSilent { cluster.world.isolate([1]) } else { cluster.world.machine(1).stop(.kill) }
        #expect(try cluster.write(at: 2) < 2500)
    }

    @Test("An owner whose disk hangs hands over, even if it is pinned") func hungDisk() throws {
        let cluster = try ToyCluster(ToyCluster.plan([3]))
        #expect(try cluster.change(.owner(1), at: 1) == "")
        cluster.keepWriting(at: 2)
        cluster.world.machine(1).hangDisk(microseconds: 10_000_000)
        try cluster.wait(seconds: 3) { (cluster.owner ?? 1) != 1 }
        try cluster.wait { cluster.owner == 1 }
        #expect(cluster.slowestMilliseconds < 100)
    }

    @Test("A deposed owner keeps its state if its last write is committed after all") func noReload() throws {
        let cluster = try ToyCluster(ToyCluster.plan([2]))
        cluster.world.machine(2).stop(.kill)
        cluster.application.write(to: cluster.keyspace, at: cluster.world.machine(1)) {}
        try cluster.wait { cluster.owner == nil }
        cluster.world.machine(2).start()
        try cluster.write(at: 1)
        #expect(try cluster.status(at: 1).reloads == 0)
    }

    @Test(
        "Every region has a copy, and the ownership follows the writers there",
        arguments: [[1, 1], [3, 3], [1, 1, 1, 1], [3, 3, 3, 1]])
    func everyRegion(regions: [Int]) throws {
        let cluster = try ToyCluster(ToyCluster.plan(regions))
        let last = UInt8(cluster.world.machines.count)
        func regionsWithCopy() -> Set<Int> {
            let commit = cluster.world.machine(1).status(cluster.keyspace)?.commit ?? 0
            return Set(
                cluster.world.machines.filter { ($0.status(cluster.keyspace)?.applied ?? 0) >= commit - 2 }.map(
                    \.region))
        }
        for _ in 0..<5 { #expect(try cluster.write(at: 1) < (regions.count == 2 ? 1 : 50)) }
        try cluster.wait { regionsWithCopy().count == regions.count }
        cluster.keepWriting(at: last, everyMilliseconds: 100)
        try cluster.wait { cluster.owner.map { cluster.world.machine($0).region } == regions.count - 1 }
        cluster.world.run(milliseconds: 12_000)
        #expect(try cluster.write(at: last) < (regions.count == 2 ? 2 : 50) && regionsWithCopy().count == regions.count)
    }

    @Test("Votes and owners spread evenly, and then stay", arguments: [[6], [1, 1, 1]])
    func balance(regions: [Int]) throws {
        let cluster = try ToyCluster(ToyCluster.plan(regions), founders: Array(repeating: 1, count: 8))
        func statuses() -> [KeyspaceStatus] { cluster.world.machine(2).consensus?.statuses ?? [] }
        cluster.world.run(milliseconds: 90_000)
        let settled = statuses()
        for node in cluster.world.machines.map(\.node) {
            #expect(settled.count { $0.voters.contains { $0.voter.node == node } } == 24 / cluster.world.machines.count)
            #expect(settled.count { $0.owner == node } <= 8 / cluster.world.machines.count + 1)
        }
        cluster.world.run(milliseconds: 30_000)
        #expect(statuses().map(\.commit) == settled.map(\.commit) && cluster.world.failures == [])
    }

    @Test("Under GLOBAL, RECOVER on any node of the remaining region has every write") func lostRegion() throws {
        var plan = ToyCluster.plan([3, 3])
        plan.scope = .global
        let cluster = try ToyCluster(plan)
        cluster.world.cut(1, 4)
        for _ in 0..<10 { try cluster.write(at: 1) }
        for node in UInt8(1)...3 { cluster.world.machine(node).loseDisk() }
        let new = KeyspaceID(rawValue: 77)
        cluster.world.machine(4).post(.recover(cluster.keyspace, as: new))
        try cluster.wait { cluster.keyspace == new && cluster.owner == 4 }
        #expect(cluster.application.entryCount(new) == 10)
    }

    @Test("Voters whose syncs outlast the election timeout still elect an owner") func slowDisks() throws {
        var plan = ToyCluster.plan([5])
        plan.namedNodes = [1, 2, 3, 4, 5]
        plan.diskMicroseconds = 6_000_000
        let application = ToyApplication(plan, seed: 1, hasClients: false)
        for machine in application.world.machines { machine.start() }
        #expect(application.world.run(milliseconds: 120_000) { application.isReady })
        #expect(try #require(application.world.machine(1).status(application.keyspaces[0])).ballot.counter <= 5)
    }

    @Test("A hand-over pauses for at most four round trips, and needs no reload") func handOver() throws {
        let cluster = try ToyCluster(ToyCluster.plan([1, 1, 1]))
        let usual = try cluster.write(at: 3)
        cluster.keepWriting(at: 3, everyMilliseconds: 0)
        #expect(try cluster.change(.owner(2), at: 3) == "")
        cluster.world.run(milliseconds: 500)
        #expect(cluster.owner == 2 && Double(cluster.slowestMilliseconds) <= usual + 4 * 40)
        let status = try cluster.status(at: 1)
        #expect(status.reloads == 0 && status.handOvers == 1 && status.owner == 2)
    }

    @Test("An orderly stop hands over first, and a pinned owner gets the keyspace back") func retire() throws {
        let cluster = try ToyCluster(ToyCluster.plan([3]))
        #expect(try cluster.change(.owner(1), at: 2) == "")
        cluster.keepWriting(at: 3)
        cluster.world.machine(1).post(.retire)
        cluster.world.run(milliseconds: 5)
        try cluster.wait { cluster.world.machine(1).consensus?.hasRetired == true }
        cluster.world.machine(1).stop(.orderly)
        cluster.world.run(milliseconds: 500)
        #expect(cluster.owner != nil && cluster.slowestMilliseconds < 50)
        cluster.world.machine(1).start()
        try cluster.wait { cluster.owner == 1 }
    }

    @Test("Ownership follows the traffic after two windows, unless it is pinned or the traffic is even")
    func traffic() throws {
        let cluster = try ToyCluster(ToyCluster.plan([1, 1, 1], roundTripMilliseconds: 10))
        cluster.keepWriting(at: 3, everyMilliseconds: 150)
        cluster.world.run(milliseconds: 9000)
        #expect(cluster.owner == 1)
        try cluster.wait(seconds: 2) { cluster.owner == 3 }
        #expect(try cluster.change(.owner(1), at: 1) == "")
        cluster.world.run(milliseconds: 11_000)
        #expect(cluster.owner == 1)
        cluster.keepWriting(at: 2, everyMilliseconds: 150)
        cluster.world.run(milliseconds: 5000)
        #expect(try cluster.change(.owner(nil), at: 1) == "")
        cluster.world.run(milliseconds: 11_000)
        #expect(cluster.owner == 1)
    }

    @Test("AUTO grows from one voter to three and nine under load, by snapshot, and replaces a wiped one")
    func growth() throws {
        var plan = ToyCluster.plan([1], roundTripMilliseconds: 4)
        plan.settings.snapshotAfterBytes = 1000
        plan.settings.cacheBytes = 0
        let cluster = try ToyCluster(plan)
        cluster.keepWriting(at: 1, everyMilliseconds: 20)
        cluster.world.run(milliseconds: 1000)
        for (regions, count) in [([1, 2], 3), ([0, 0, 1, 1, 2, 2], 9)] {
            for region in regions { cluster.world.addMachine(region: region).start() }
            try cluster.wait { cluster.voters.count == count }
        }
        #expect(try cluster.status(at: 1).tolerance.nodesBesideRegion == 1)
        let before = cluster.voters
        cluster.world.machine(5).loseDisk()
        cluster.world.run(milliseconds: 3000)
        #expect(cluster.voters == before, "silence removes no voter")
        #expect(try cluster.status(at: 2).remainingTolerance?.nodesBesideRegion == 0)
        cluster.world.machine(5).start()
        try cluster.wait { cluster.voters.count == 9 && cluster.voters != before }
        #expect(cluster.slowestMilliseconds < 50 && cluster.world.judge.counts.transfers >= 9)
    }

    @Test("A leaving owner is replaced before it may go, and later deletes its copy") func leave() throws {
        let cluster = try ToyCluster(ToyCluster.plan([4]))
        cluster.keepWriting(at: 4, everyMilliseconds: 200)
        let leaver = cluster.world.machine(1)
        let voter = leaver.consensus?.inspect(cluster.keyspace)?.voter
        #expect(try leaver.consensus?.holdsVotes == true && cluster.status(at: 4).role == .forwarder)
        cluster.world.setMembers(
            cluster.world.members.map { ClusterMember(node: $0.node, region: $0.region, isLeaving: $0.node == 1) })
        try cluster.wait { leaver.consensus?.holdsVotes == false }
        try cluster.wait(seconds: 1) { cluster.voters.map(\.node) == [2, 3, 4] }
        try cluster.wait { !leaver.disk.paths.contains { $0.hasSuffix(".a2l") } }
        cluster.world.run(milliseconds: 600)
        #expect(
            try leaver.consensus?.inspect(cluster.keyspace)?.voter != voter && cluster.status(at: 1).role == .forwarder)
        try cluster.write(at: 1)
    }

    @Test("Under LOCAL the owner survives another region, hands over without it, and can remove that region")
    func deadRegion() throws {
        var plan = ToyCluster.plan([3, 3, 3])
        plan.scope = .local
        let cluster = try ToyCluster(plan)
        for node in UInt8(7)...9 { cluster.world.machine(node).stop(.kill) }
        cluster.world.run(milliseconds: 2000)
        #expect(try cluster.write(at: 1) < 1 && cluster.owner == 1 && cluster.status(at: 1).remainingTolerance == nil)
        cluster.world.machine(1).post(.retire)
        try cluster.wait(seconds: 1) { cluster.owner == 2 || cluster.owner == 3 }
        cluster.world.machine(1).stop(.orderly)
        try cluster.write(at: 2)
        #expect(try cluster.change(.voters([1, 2, 3, 4, 5, 6]), at: 2) == "")
    }

    @Test("A minority serves local reads, refuses changes, and does not disturb the owner on its return")
    func minority() throws {
        let cluster = try ToyCluster(ToyCluster.plan([1, 1, 1]))
        try cluster.write(at: 1)
        cluster.world.isolate([1])
        cluster.application.write(to: cluster.keyspace, at: cluster.world.machine(1)) {}
        cluster.world.run(milliseconds: 6000)
        #expect(try cluster.status(at: 1).owner == nil)
        var hasRead = false
        cluster.application.readLocally(cluster.keyspace, at: cluster.world.machine(1)) { hasRead = true }
        // The first read only starts the reload. A real node would repeat the read, so the test does too.
        cluster.world.run(milliseconds: 500)
        cluster.application.readLocally(cluster.keyspace, at: cluster.world.machine(1)) { hasRead = true }
        try cluster.wait(seconds: 1) { hasRead }
        #expect(try cluster.change(.owner(1), at: 1).hasPrefix("NOQUORUM"))
        let ballot = try cluster.status(at: 2).ballot
        cluster.world.isolate([])
        try cluster.write(at: 1)
        #expect(try cluster.status(at: 1).ballot == ballot)
        #expect(try cluster.change(.owner(9), at: 1) == "ERR node 9 is not a voter of this keyspace")
        #expect(try cluster.change(.voters([1, 9]), at: 1) == "ERR node 9 is not a reachable member of the cluster")
    }

    @Test("RECOVER on one of two voters loses nothing, and the other becomes a voter again") func recover() throws {
        var plan = ToyCluster.plan([2])
        plan.settings.snapshotAfterBytes = 1000
        let cluster = try ToyCluster(plan)
        for _ in 0..<40 { try cluster.write(at: 1) }
        cluster.world.machine(1).loseDisk()
        let new = KeyspaceID(rawValue: 77)
        cluster.world.machine(2).post(.recover(cluster.keyspace, as: new))
        try cluster.wait { cluster.keyspace == new && cluster.owner == 2 }
        try cluster.write(at: 2)
        #expect(cluster.application.entryCount(new) == 41)
        #expect(cluster.world.machine(2).disk.paths.allSatisfy { $0.contains(new.description) })
        cluster.world.machine(1).start()
        try cluster.wait { cluster.voters.count == 2 }
    }
}
