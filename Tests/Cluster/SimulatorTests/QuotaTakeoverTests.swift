/// A rate gets the tokens of a dead member back, and the member's return interrupts nothing.
import A2Backlog
import A2Base
import A2CRDT
import A2Commands
import A2Keyspace
import A2Membership
import A2NodeState
import A2PeerWire
import A2TestSupport
import Synchronization
import Testing

@testable import A2Replication
@testable import A2Simulator

@Suite(.longRunning) struct QuotaTakeoverTests {
    /// The tokens that a node admits within four seconds, if no other node has clients.
    private func admitted(_ quota: QuotaWorld.Quota, on index: Int, of world: QuotaWorld) -> Int64 {
        let before = quota.admitted
        world.drain(quota, on: index, for: 4000)
        return quota.admitted - before
    }

    /// A cluster whose node 3 has gathered all tokens of the quota, and has then crashed.
    private func strand(_ rule: String, nodes: Int = 3) -> (QuotaWorld, QuotaWorld.Quota) {
        let world = QuotaWorld(nodes: nodes)
        let quota = world.make(rule)
        world.drain(quota, on: 2, for: 6000)
        world.scenario.crash(2)
        #expect(admitted(quota, on: 0, of: world) < 5)
        return (world, quota)
    }

    @Test(
        "The survivors get the whole rate, and so does the member when it returns",
        arguments: ["sliding 30 1000 0", "bucket 30 1000 30"])
    func wholeRate(rule: String) {
        let (world, quota) = strand(rule)
        world.drain(quota, on: 0, 1, for: 15_000)
        world.drain(quota, on: 1, for: 6000)
        #expect(admitted(quota, on: 1, of: world) >= 100)
        world.cluster.start(2, seeds: [0, 1])
        #expect(admitted(quota, on: 1, of: world) >= 100)
        world.drain(quota, on: 2, for: 6000)
        #expect(admitted(quota, on: 2, of: world) >= 100)
        #expect(world.violations == [] && world.cluster.failures == [])
    }

    @Test("A member that returns while the heir is dead admits requests, and takes over in turn") func heirDies() {
        let (world, quota) = strand("sliding 30 1000 0")
        world.drain(quota, on: 0, for: 15_000)
        world.scenario.crash(0)
        world.cluster.start(2, seeds: [0, 1])
        world.drain(quota, on: 2, for: 25_000)
        #expect(admitted(quota, on: 2, of: world) >= 100)
        #expect(world.violations == [] && world.cluster.failures == [])
    }

    @Test("A member that returns within the window keeps its share", arguments: [false, true])
    func earlyReturn(restartsHeir: Bool) {
        let world = QuotaWorld(nodes: 3)
        let quota = world.make("sliding 30 600000 0")
        world.isolate(2)
        world.drain(quota, on: 0, 1, for: 20_000, every: 250)
        #expect(quota.admitted == 20)
        if restartsHeir { for index in 0...1 { world.crashAndStart(index) } }
        world.heal()
        world.drain(quota, on: 2, for: 10_000)
        #expect(quota.admitted == 30 && world.violations == [])
    }

    @Test("The members need no heir for their leases after a restart") func restartWithoutHeir() {
        let (world, quota) = strand("sliding 30 1000 0")
        world.drain(quota, on: 0, for: 15_000)
        world.cluster.start(2, seeds: [0, 1])
        world.pass(5000)
        for index in 0..<3 { world.scenario.crash(index) }
        for index in 1...2 { world.cluster.start(index, seeds: [0, 3 - index]) }
        world.drain(quota, on: 1, for: 40_000)
        #expect(admitted(quota, on: 1, of: world) >= 100 && world.violations == [])
    }

    @Test("Members that restart with a shorter lease still wait for the longer one") func shorterLease() {
        let world = QuotaWorld(nodes: 3, adjust: { $0.timing.quotaIsolationMilliseconds = 60_000 })
        let quota = world.make("sliding 30 500 0")
        world.isolate(2)
        world.cluster.plan.timing.quotaIsolationMilliseconds = 3000
        for index in 0...1 { world.crashAndStart(index) }
        world.drain(quota, on: 0, 2, for: 90_000, every: 250)
        #expect(admitted(quota, on: 0, of: world) >= 200 && world.violations == [])
    }

    @Test("Nothing is taken over while a member may have a lease of unknown length from format level 2")
    func leaseOfLevelTwo() {
        let world = QuotaWorld(nodes: 3) { plan in
            plan.timing.quotaIsolationMilliseconds = 60_000
            plan.readableLevel = .base
        }
        world.cluster.plan.readableLevel = .third
        for index in 0..<3 { world.crashAndStart(index) }
        world.pass(5000)
        let quota = world.make("sliding 30 500 0")
        world.isolate(2)
        world.cluster.plan.timing.quotaIsolationMilliseconds = 3000
        for index in 0...1 { world.crashAndStart(index) }
        world.pass(5000)
        #expect(world.scenario.node(0).core.node.backlog.formatLevel == .base)
        world.scenario.node(0).stack.request(.raiseFormatLevel(.third), world.cluster.moment(0))
        world.drain(quota, on: 0, 1, 2, for: 40_000, every: 250)
        #expect(world.scenario.node(0).core.node.backlog.formatLevel == .third)
        #expect(world.violations == [])
    }

    @Test("A node that is cut off does not announce takeovers of the majority's shares") func isolatedNode() {
        let world = QuotaWorld(nodes: 3, adjust: { $0.timing.quotaIsolationMilliseconds = 60_000 })
        let quota = world.make("sliding 30 1000 0")
        world.isolate(0)
        world.drain(quota, on: 0, for: 20_000, every: 250)
        #expect(world.scenario.node(0).core.node.quotas.announcedTakeoverTick.load(ordering: .relaxed) == 0)
    }

    @Test("A member gets a lease from an heir that has changed its replica id while the member was down")
    func renamedHeir() {
        let (world, quota) = strand("sliding 30 1000 0", nodes: 5)
        world.scenario.crash(1)
        world.drain(quota, on: 0, for: 15_000)
        let former = world.scenario.node(0).replica
        for index in [0, 3, 4] { world.crashAndStart(index) }
        world.pass(10_000)
        #expect(world.scenario.node(0).replica != former)
        world.cluster.start(1, seeds: [0, 3, 4])
        world.drain(quota, on: 1, for: 30_000)
        #expect(admitted(quota, on: 1, of: world) >= 100 && world.violations == [])
    }

    /// The share can grow between two takeovers, so that both heirs complete theirs.
    @Test("The announcements of two heirs freeze the sum of their parts") func twoHeirs() {
        var ledger = QuotaLedger()
        for heir: UInt8 in 1...2 {
            LedgerCell.takeover(of: 3, by: heir).name(database: 0).withView { name in
                "10".withBytes { ledger.add(name: name, value: $0, database: 0) }
            }
        }
        #expect(ledger.frozenParts(of: 3) == 20)
    }

    @Test("Neither a budget, nor a rate without a majority, nor one at format level 2 is taken over")
    func exceptions() {
        for (rule, nodes, level) in [
            ("budget 30 0 0", 3, FormatLevel.third), ("sliding 30 1000 0", 4, .third), ("sliding 30 1000 0", 3, .base),
        ] {
            let world = QuotaWorld(nodes: nodes)
            let quota = world.make(rule)
            for index in 0..<nodes { world.scenario.node(index).core.node.backlog.formatLevel = level }
            world.scenario.crash(0)
            if nodes == 4 { world.scenario.crash(3) }
            world.drain(quota, on: 1, for: 25_000, every: 250)
            let admitted = quota.rule.kind == .budget ? quota.admitted : admitted(quota, on: 1, of: world) / 4
            #expect(admitted <= (nodes == 4 ? 0 : 20), "\(rule) on \(nodes) nodes at level \(level)")
        }
    }

    #if DEBUG
        /// Runs a schedule on three nodes, and expects that it exceeds the limit exactly if `fault` is injected.
        private func expectExcess(
            only fault: QuotaFaults, isInjected: Bool, rule: String, leaseMilliseconds: Int64 = 3000,
            schedule: (QuotaWorld, QuotaWorld.Quota) -> Void
        ) {
            let world = QuotaWorld(
                nodes: 3, faults: isInjected ? fault : [],
                adjust: { $0.timing.quotaIsolationMilliseconds = leaseMilliseconds })
            let quota = world.make(rule)
            schedule(world, quota)
            #expect(world.violations.isEmpty != isInjected, "\(quota.admitted) admitted, \(world.violations)")
            #expect(world.cluster.failures == [])
        }

        private func cutOffLiving(_ world: QuotaWorld, _ quota: QuotaWorld.Quota) {
            world.isolate(2)
            world.drain(quota, on: 0, 1, 2, for: 40_000, every: 250)
        }

        @Test("A takeover waits until the lease of a member that is cut off has ended", arguments: [false, true])
        func leases(isInjected: Bool) {
            expectExcess(
                only: .takesOverAtOnce, isInjected: isInjected, rule: "sliding 30 500 0", leaseMilliseconds: 15_000,
                schedule: cutOffLiving)
        }

        @Test("A share rests for one period before it is taken over", arguments: [false, true])
        func rest(isInjected: Bool) {
            expectExcess(
                only: .inheritsUnrested, isInjected: isInjected, rule: "sliding 30 20000 0", schedule: cutOffLiving)
        }

        @Test("A member that returns gets no lease until it knows of the takeover", arguments: [false, true])
        func staleReturn(isInjected: Bool) {
            expectExcess(only: .missesTakeovers, isInjected: isInjected, rule: "sliding 30 9000 0") { world, quota in
                // Node 2 gives its tokens away first, because its heartbeats would wait for writes of its own.
                world.drain(quota, on: 2, for: 20_000, every: 250)
                world.isolate(2)
                world.drain(quota, on: 0, for: 30_000, every: 250)
                world.scenario.breakConnections()
                world.scenario.join(1, 2)
                let network = world.scenario.node(1).network
                for _ in 0..<10_000 where !network.upstreams.contains(where: { $0.peer?.node == 3 }) { world.pass(1) }
                // The request for node 2's state is slow, while heartbeats are acknowledged on the other link.
                for connection in world.cluster.connections where connection.ends.map(\.node) == [1, 2] {
                    connection.pipes[1].delayMilliseconds = 4000
                }
                world.drain(quota, on: 0, 2, for: 8000, every: 250)
            }
        }

        @Test("A transfer that arrives after the takeover is a debt", arguments: [false, true])
        func lateTransfer(isInjected: Bool) {
            expectExcess(only: .ignoresDebts, isInjected: isInjected, rule: "sliding 30 9000 0") { world, quota in
                world.strandTransfer(of: quota, from: 2, to: 1)
                world.drain(quota, on: 0, for: 30_000, every: 250)
                world.scenario.part(0, 1)
                world.scenario.join(1, 2)
                world.drain(quota, on: 1, for: 6000, every: 250)
            }
        }
    #endif

    /// Each seed simulates two minutes, in which nodes stay away for long enough that their shares are taken over.
    @Test("Long absences and greedy clients never exceed a limit", arguments: Search.seeds(count: 3))
    func absences(seed: UInt64) {
        var random = SeededRandom(seed: seed)
        let count = 2 + random.below(4)
        let world = QuotaWorld(nodes: count, seed: seed) { plan in
            plan.faults =
                [.crash, .restart, .powerLoss, .reset, .slowDown, .cut, .join, .expel, .step].map {
                    ($0, [0, 1, 3][random.below(3)])
                } + [(.restart, 1)]
            plan.driftMax = 500
            plan.skewMilliseconds = [30, 2000, 20_000][random.below(3)]
            plan.timing.quotaIsolationMilliseconds = [3000, 12_000][random.below(2)]
        }
        let cluster = world.cluster
        for rule in [
            "sliding 12 700 0", "sliding 40 4000 0", "sliding 20 11000 0", "bucket 12 2500 12", "fixed 9 900 0",
        ] {
            world.make(rule, pause: 0)
        }
        for _ in 0..<10 where world.violations.isEmpty && cluster.failures.isEmpty {
            // The busiest node gathers the tokens, and is the likeliest to be cut off next.
            let busiest = random.below(count)
            for _ in 0..<10 + random.below(80) {
                world.pass(250)
                for quota in world.quotas {
                    world.drain(quota, on: busiest)
                    if cluster.chance(30) { world.drain(quota, on: random.below(count)) }
                }
                if random.below(80) == 0 { cluster.disturb() }
            }
            switch random.below(6) {
            case 0: world.heal()
            case 1, 2: for _ in 0..<count { world.scenario.join(random.below(count), random.below(count)) }
            case 3: world.isolate(random.below(count))
            default:
                world.heal()
                world.isolate(busiest)
            }
        }
        #expect(world.violations == [])
        #expect(cluster.failures == [])
    }
}
