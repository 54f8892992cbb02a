/// Tokens go where they are wanted, and what is no longer used takes no memory.
import A2Base
import A2CRDT
import A2Commands
import A2Keyspace
import A2NodeState
import A2Replication
import A2TestSupport
import Glibc
import Testing

@testable import A2Simulator

@Suite(.longRunning) struct QuotaSharingTests {
    @Test("A small limit lets exactly so many through, wherever they come", arguments: [(3, 5), (7, 5), (5, 1)])
    func smallLimit(nodes: Int, limit: Int) {
        let world = QuotaWorld(nodes: nodes)
        for _ in 0..<2 {
            let quota = world.make("sliding \(limit) 60000 0")
            for attempt in 1...limit + 2 {
                world.take(world.cluster.random.below(nodes), quota, waits: true)
                world.pass(310)
                #expect(quota.admitted == min(attempt, limit))
            }
        }
    }

    @Test(
        "One request gets more than its node holds",
        arguments: ["sliding 90 5000 0", "bucket 90 60000 90", "fixed 90 3600000 0", "budget 90 0 0"])
    func largeAmount(rule: String) {
        let world = QuotaWorld(nodes: 3)
        let quota = world.make(rule)
        world.take(1, quota, 90, waits: true)
        world.pass(310)
        #expect(quota.admitted == 90)
    }

    @Test("Nodes that have enough send nothing") func quiet() {
        let world = QuotaWorld(nodes: 3)
        let quota = world.make("sliding 300 1000 0")
        let frames = world.scenario.frameCount
        for step in 0..<90 {
            world.take(step % 3, quota)
            world.pass(30)
        }
        #expect(quota.admitted == 90 && world.messageCount == 0 && world.scenario.frameCount == frames)
    }

    @Test("A cut, a crash and a leave lose nothing of a budget") func wholeStock() {
        let world = QuotaWorld(nodes: 3)
        let stock = world.make("budget 100 0 0")
        world.isolate(0)
        world.drain(stock, on: 0, for: 4000, every: 500)
        #expect(stock.admitted == 34)
        world.heal()
        world.take(1, stock, 3)
        world.crashAndStart(1)
        world.pass(6000)
        world.scenario.node(2).stack.request(.leave, world.cluster.moment(2))
        world.drain(stock, on: 0, for: 3000)
        #expect(stock.admitted == 100 && world.violations == [])
        world.pass(6000)
        let rate = world.make("sliding 1 3600000 0")
        world.drain(rate, on: 0, for: 500)
        #expect(rate.admitted == 1)
    }

    @Test("The members get a dead node's rate, and write its stock off", arguments: [true, false]) func inheritance(
        isDead: Bool
    ) {
        let world = QuotaWorld(nodes: 3)
        let rate = world.make("sliding 30 500 0")
        let stock = world.make("budget 30 0 0")
        world.drain(rate, on: 2, for: 1000)
        world.scenario.crash(2)
        world.expel(2, isDead: isDead)
        world.pass(isDead ? 2500 : 6000)
        let before = rate.admitted
        world.drain(rate, on: 0, 1, for: 400)
        #expect(rate.admitted - before == 30)
        #expect(world.call(0, "GET \(stock.name)") == ["20"] && world.book(0).counts.writtenOff == 10)
    }

    @Test("A newcomer's arrival leaves the whole limit usable") func debts() {
        let world = QuotaWorld(nodes: 2)
        let quota = world.make("sliding 60 1000 0")
        world.drain(quota, on: 0, for: 1000)
        world.cluster.start(2, seeds: [0])
        world.drain(quota, on: 0, for: 6000)
        let before = quota.admitted
        world.drain(quota, on: 0, for: 1100)
        #expect(quota.admitted - before == 60 && world.violations == [])
    }

    @Test("An orderly stop keeps the meters") func orderlyStop() {
        let world = QuotaWorld(nodes: 1)
        let quota = world.make("sliding 10 9000 0")
        world.take(0, quota, 4)
        world.cluster.restart(0)
        world.cluster.start(0, seeds: [])
        world.drain(quota, on: 0)
        #expect(quota.admitted == 10)
    }

    @Test(
        "An approximate quota counts what it has heard, and keeps working in a network partition",
        arguments: ["60", "3600 FIXED", "6000 BUCKET 10", "0"])
    func approximate(window: String) {
        let world = QuotaWorld(nodes: 2)
        func take(_ index: Int, _ amount: Int) -> Bool {
            world.call(index, "QUOTATAKE 1 {a}k AMOUNT \(amount)")?.first == "0"
        }
        world.call(0, "QUOTASET {a}k 10 \(window) APPROX")
        #expect(take(0, 7))
        world.pass(400)
        world.isolate(1)
        world.pass(4000)
        #expect([take(1, 4), take(1, 3), take(0, 3), take(0, 1)] == [false, true, true, false])
    }

    @Test("Deleted quotas leave nothing behind") func nothingLeft() {
        let world = QuotaWorld(nodes: 3)
        for rule in ["sliding 30 500 0", "bucket 7 300 7", "budget 30 0 0"] {
            let quota = world.make(rule)
            world.drain(quota, on: 1, for: 500)
            world.call(2, "QUOTADEL \(quota.name)")
        }
        func isEmpty() -> Bool {
            (0..<3).allSatisfy {
                world.book($0).accounts.isEmpty
                    && !world.scenario.node($0).core.partition(Slots.partition("{a}")).hasQuotaLedgers
            }
        }
        for _ in 0..<100 where !isEmpty() { world.pass(1000) }
        #expect(isEmpty() && world.scenario.rest() == [])
    }

    /// Each seed is a cluster with four settings; A2_RUNS=50 A2_SIM_COUNTS=1 prints 200. Seed 0 is kept small.
    @Test(
        "Nearly as much is admitted as by one limiter that sees everything",
        arguments: Search.seeds(count: 1))
    func efficiency(seed: UInt64) {
        var random = SeededRandom(seed: seed)
        func fraction() -> Double { Double(random.next() >> 11 + 1) * 0x1p-53 }
        let (nodes, window) =
            seed == 0 ? (3, 4000) : (2 + random.below(6), [5000, 10_000, 10_000, 30_000][random.below(4)])
        let delay = [1...5, 20...120, 40...150][random.below(3)]
        let world = QuotaWorld(
            nodes: nodes, seed: seed,
            prepare: {
                $0.delays = $0.delays.map { $0.map { _ in Int64(delay.lowerBound + random.below(delay.count)) } }
            })
        let settings = (0..<4).map { _ in
            let quota = world.make("sliding \(Int(pow(10, 1.3 + fraction() * (seed == 0 ? 1 : 2)))) \(window) 0")
            return (
                quota: quota, ideal: QuotaWorld.Quota("", quota.rule),
                load: [0.3, 0.7, 0.9, 1.2, 1.5, 3][random.below(6)],
                weights: (0..<nodes).map { _ in pow(log(fraction()), 2) }
            )
        }
        var due = [0.0, 0, 0, 0]
        var before = [(Int64, Int64)]()
        var messages = 0
        for time in stride(from: 0, to: 12 * window, by: 10) {
            if time == 4 * window {
                before = settings.map { ($0.quota.admitted, $0.ideal.admitted) }
                messages = world.messageCount
            }
            for (shape, setting) in settings.enumerated() {
                while due[shape] < Double(time) {
                    due[shape] -= log(fraction()) * Double(window) / Double(setting.quota.rule.limit) / setting.load
                    var lot = fraction() * setting.weights.reduce(0, +)
                    let skewed =
                        setting.weights.firstIndex {
                            lot -= $0; return lot <= 0
                        } ?? 0
                    let turn = time / (2 * window)
                    world.take(
                        [random.below(nodes), skewed, turn, skewed + turn][shape] % nodes, setting.quota, waits: true)
                    if setting.ideal.used(at: Int64(time), clock: 0) < setting.quota.rule.limit {
                        setting.ideal.admit(1, at: Int64(time), clock: 0)
                    }
                }
            }
            world.pass(10)
        }
        let counts = zip(settings, before).map { [$0.quota.admitted - $1.0, $0.ideal.admitted - $1.1] }
        if TestEnvironment.variable("A2_SIM_COUNTS") != nil {
            print(
                "even, skewed, moving, skewed and moving:", counts,
                Double(world.messageCount - messages) / Double(32 * nodes), nodes, window, delay, settings.map(\.load))
        }
        #expect(world.violations == [] && counts.allSatisfy { $0[0] * 100 >= $0[1] * 85 }, "\(counts)")
    }
}
