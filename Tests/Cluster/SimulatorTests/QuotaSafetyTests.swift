/// No limit is exceeded, whatever fails; and without each of its rules one is.
import A2Base
import A2CRDT
import A2Commands
import A2Keyspace
import A2NodeState
import A2TestSupport
import Testing

@testable import A2Simulator

@Suite(.longRunning) struct QuotaSafetyTests {
    /// Each seed simulates 30 seconds, which covers about 1,700 windows of its quotas.
    @Test(
        "Random faults and greedy clients never exceed a limit",
        arguments: Search.seeds(count: 3))
    func chaos(seed: UInt64) {
        var random = SeededRandom(seed: seed)
        let faults: [ClusterFault] = [
            .crash, .restart, .cut, .isolate, .join, .joinPartly, .leave, .expel, .step, .powerLoss, .reset, .slowDown,
            .copy, .setBack,
        ]
        let world = QuotaWorld(nodes: 2 + random.below(3), seed: seed) { plan in
            plan.faults = faults.map { ($0, [0, 1, 4][random.below(3)]) } + [(.crash, 1)]
            plan.driftMax = 500
            plan.skewMilliseconds = [30, 2000, 20_000][random.below(3)]
        }
        let cluster = world.cluster
        if TestEnvironment.variable("A2_SIM_TRACE") != nil { cluster.trace = { print($0) } }
        for window in [60, 700, 2500, 11_000] {
            for kind in ["sliding", "fixed", "bucket"] {
                let limit = [2, 5, 12, 40][random.below(4)]
                world.make("\(kind) \(limit) \(window) \(kind == "bucket" ? limit : 0)", pause: 0)
            }
        }
        for step in 0..<600 where world.violations.isEmpty && cluster.failures.isEmpty {
            world.pass(50)
            let running = cluster.slots.indices.filter { cluster.slots[$0].node != nil }
            if running.isEmpty { continue }
            if step % 150 == 0 {
                let budget = world.make("budget \(5 + random.below(150)) 0 0", pause: 0)
                for index in running { world.set(budget, on: index) }
            }
            for _ in 0..<4 {
                let quota = cluster.pick(world.quotas)
                let index = cluster.pick(running)
                switch random.below(quota.rule.kind == .budget ? 14 : 24) {
                // If the budget was lost with its only node, setting it again would create a new budget.
                case 0 where quota.rule.kind == .budget && world.call(index, "EXISTS \(quota.name)") != ["1"]: break
                case 0: world.set(quota, on: index)
                case 1..<13: world.take(index, quota, 1 + Int64(random.below(3)), waits: cluster.chance(50))
                case 23:
                    world.call(index, "DEL \(quota.name)")
                    world.set(quota, on: index)
                default: for index in cluster.chance(50) ? running : [index] { world.drain(quota, on: index) }
                }
            }
            if cluster.chance(2) { cluster.disturb() }
            if step == 100, seed % 3 == 0, cluster.members.count > 2 {
                // The expelled node keeps running, cut off from the others.
                world.isolate(cluster.members[1])
                world.expel(cluster.members[1], by: cluster.members[0])
            }
        }
        #expect(world.violations == [])
        #expect(cluster.failures == [])
        #expect(world.quotas.reduce(0) { $0 + $1.admitted } > 0)
    }

    #if DEBUG
        struct Rule: Sendable, CustomStringConvertible {
            let description: String
            let fault: QuotaFaults
            let quota: String
            let schedule: @Sendable (QuotaWorld, QuotaWorld.Quota) -> Void

            init(
                _ name: String, fault: QuotaFaults, quota: String,
                schedule: @escaping @Sendable (QuotaWorld, QuotaWorld.Quota) -> Void
            ) {
                description = name
                self.fault = fault
                self.quota = quota
                self.schedule = schedule
            }
        }

        private static let brief = "sliding 30 9000 0"
        private static let long = "sliding 30 60000 0"
        private static let budget = "budget 30 0 0"

        @Sendable private static func crashAfterAll(_ world: QuotaWorld, _ quota: QuotaWorld.Quota) {
            world.drain(quota, on: 0, 1, 2)
            world.crashAndStart(1)
            world.drain(quota, on: 1, for: 6000)
        }

        @Sendable private static func wipeAfterAll(_ world: QuotaWorld, _ quota: QuotaWorld.Quota) {
            world.isolate(1)
            world.drain(quota, on: 0, 1, 2)
            world.scenario.breakConnections()
            world.crashAndStart(1, wipes: true)
            world.heal()
            world.drain(quota, on: 1, for: 7000)
        }

        @Sendable private static func expelLiving(_ world: QuotaWorld, _ quota: QuotaWorld.Quota) {
            world.isolate(2)
            world.expel(2)
            world.drain(quota, on: 0, 1, 2, for: 6000)
        }

        static let rules = [
            Rule("only free tokens are given", fault: [.givesSpentTokens, .ignoresDebts], quota: brief) {
                world, quota in
                world.take(0, quota, 10)
                world.take(1, quota, 10)
                world.drain(quota, on: 2, for: 2000)
            },
            Rule("a gift is on the disk before it leaves", fault: .sendsTransfersUnsynced, quota: budget) {
                world, quota in
                world.drain(quota, on: 2)
                world.scenario.part(1, 2)
                world.drain(quota, on: 0, for: 400, every: 20)
                world.isolate(1)
                world.crashAndStart(1)
                world.drain(quota, on: 0, 1, 2, for: 4000)
            },
            Rule("short windows rest after a crash", fault: .noRestAfterCrash, quota: brief, schedule: crashAfterAll),
            Rule(
                "long windows are booked before the reply", fault: .repliesUnsynced, quota: long,
                schedule: crashAfterAll),
            Rule(
                "a sale is on the disk before the reply", fault: .repliesUnsynced, quota: budget,
                schedule: crashAfterAll),
            Rule("a node that lost its disk rests", fault: .trustsEmptyDisk, quota: long, schedule: wipeAfterAll),
            Rule(
                "a node that lost its disk has lost its stock", fault: .trustsEmptyDisk, quota: budget,
                schedule: wipeAfterAll),
            Rule("a deleted budget is marked before it is forgotten", fault: .forgetsBudgetsAtOnce, quota: budget) {
                world, quota in
                for index in 0..<3 { world.call(index, "DECRBY \(quota.name) 10") }
                world.call(0, "INCRBY \(quota.name) 30")
                world.pass(100)
                world.call(0, "DEL \(quota.name)")
                // Node 3 is the first to write, and is cut off at that moment.
                world.scenario.node(0).core.node[gate: .disk] = WriteGate("held")
                world.scenario.node(1).core.node[gate: .disk] = WriteGate("held")
                let frames = world.scenario.node(2).core.sent.count
                for step in 0..<5000 where world.scenario.node(2).core.sent.count == frames {
                    for index in 0..<3 where step % 100 == 0 {
                        world.cluster.syncNow(index, world.scenario.node(index))
                    }
                    world.pass(3)
                }
                world.isolate(2)
                for index in 0..<3 {
                    world.scenario.node(index).core.node[gate: .disk] = nil
                    world.set(quota, on: index)
                    world.drain(quota, on: index)
                }
            },
            Rule("clocks drift", fault: .noDriftMargin, quota: brief) { world, quota in
                for index in 0..<3 { world.take(index, quota, 10) }
                world.pass(8990)
                world.drain(quota, on: 0, for: 20, every: 1)
            },
            Rule("fixed windows go by the stamps' clock", fault: .cutsWindowsByWall, quota: "fixed 30 4000 0") {
                world, quota in
                world.cluster.slots[0].clock.skewMilliseconds += 2500
                world.pass(4000 - world.cluster.now % 4000 + 1000)
                world.take(0, quota, 10)
                world.pass(1000)
                world.drain(quota, on: 1, for: 1500)
            },
            Rule("a newcomer waits for all members", fault: .admitsNewcomerAtOnce, quota: long) { world, quota in
                world.isolate(2)
                world.drain(quota, on: 2)
                world.cluster.start(3, seeds: [0])
                world.pass(5000)
                world.drain(quota, on: 0, 1, 3, for: 2000)
            },
            Rule("a newcomer leaves unused what was spent before", fault: .ignoresDebts, quota: long) { world, quota in
                world.drain(quota, on: 0, 1, 2)
                // The newcomer would give its share to nodes that still ask for tokens.
                world.pass(20_000)
                world.cluster.start(3, seeds: [0])
                world.drain(quota, on: 3, for: 4000, every: 10)
            },
            Rule(
                "a node without a majority stops", fault: .noIsolation, quota: "sliding 30 500 0", schedule: expelLiving
            ),
            Rule(
                "the members wait until it has", fault: .retiresAtOnce, quota: "sliding 30 500 0", schedule: expelLiving
            ),
            Rule("an inherited share rests", fault: .inheritsUnrested, quota: brief, schedule: expelLiving),
        ]

        @Test("A rule left out is caught", arguments: rules, [true, false])
        func caught(rule: Rule, hasRule: Bool) {
            let world = QuotaWorld(
                nodes: 3, faults: hasRule ? [] : rule.fault,
                prepare: { cluster in
                    cluster.slots[0].clock.drift = 500
                    cluster.delays = cluster.delays.map { $0.map { _ in 5 } }
                    cluster.slots[1].disk = ClusterDisk(replica: Replica(node: 2), sync: .never)
                })
            let quota = world.make(rule.quota)
            world.set(quota, on: 1)
            rule.schedule(world, quota)
            #expect(world.violations.isEmpty == hasRule, "\(quota.admitted) admitted, \(world.violations)")
            if hasRule { #expect(world.cluster.failures == []) }
        }
    #endif

    @Test("A slow clock does not date bookings") func slowClock() {
        let world = QuotaWorld(nodes: 3)
        let quota = world.make("sliding 30 60000 0")
        world.set(quota, on: 1)
        world.cluster.slots[2].clock.skewMilliseconds -= 3_600_000
        world.drain(quota, on: 0, 1, 2)
        world.cluster.slots[2].clock.skewMilliseconds += 3_600_000
        world.crashAndStart(2)
        world.drain(quota, on: 2, for: 6000)
        #expect(world.violations.isEmpty, "\(quota.admitted) admitted, \(world.violations)")
    }

    @Test("A start with a clock that is ahead refills nothing") func wrongClock() {
        let world = QuotaWorld(nodes: 3)
        let quota = world.make("sliding 30 600000 0")
        world.drain(quota, on: 0, 1, 2)
        world.crashAndStart(2)
        world.cluster.slots[2].clock.skewMilliseconds += 3_600_000
        #expect(world.call(2, "GET \(quota.name)") == ["30"])
        world.cluster.slots[2].clock.skewMilliseconds -= 3_600_000
        world.drain(quota, on: 2, for: 6000)
        #expect(quota.admitted == 30 && world.call(2, "QUOTAGET \(quota.name) DETAILS")?.contains("ok") == true)
    }

    @Test("A bucket that has given half away fills half as fast") func slowerBucket() {
        let world = QuotaWorld(nodes: 2)
        let quota = world.make("bucket 40 4000 40")
        world.drain(quota, on: 0, for: 500)
        world.pass(1500)
        world.drain(quota, on: 1, for: 2600)
        world.drain(quota, on: 0)
        #expect(world.violations == [])
    }

    @Test("A window that is made longer is booked at once") func longerWindow() {
        let world = QuotaWorld(nodes: 1)
        for line in ["QUOTAINCR {a}k 10 5 10", "QUOTASET {a}k 10 3600"] { world.call(0, line) }
        world.crashAndStart(0)
        #expect(world.call(0, "INCR {a}k") == ["-1"])
    }

    @Test("A sale that waits does not become a counter") func deletedMeanwhile() {
        let world = QuotaWorld(nodes: 2)
        let name = world.make("budget 10 0 0").name
        #expect(world.call(0, "DECRBY \(name) 8", .first) == nil)
        world.call(0, "DEL \(name)")
        #expect(world.call(0, "DECRBY \(name) 8", .again) == ["ERR no such key"])
    }

    @Test("A budget that was made under two deals stays with the older")
    func oldestDeal() {
        var ledger = QuotaLedger()
        for nodes: [UInt8] in [[1, 2, 3], [2, 3]] {
            LedgerCell.deal(nodes.map { QuotaOwner($0) }).name(database: 0).withView {
                ledger.add(name: $0, value: .empty, database: 0)
            }
        }
        #expect(ledger.holdings(ofBudget: 31).map { [Int64($0.owner.node), $0.parts] } == [[2, 16], [3, 15]])
    }
}
