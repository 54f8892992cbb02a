/// Clusters whose nodes run two releases. The level that only test builds have stands in for the next one.
import A2Base
import A2NodeState
import A2PeerWire
import A2RESP
import A2TestSupport
import Testing

@testable import A2Simulator

extension Scenario {
    /// Three members with disks.
    fileprivate init(releases: [FormatLevel]) {
        self.init([], .disks) {
            $0.nodes = 3
            $0.walkMilliseconds = 0
        }
        for index in 0..<3 {
            cluster.slots[index].release = releases[index]
            cluster.start(index, seeds: others(index))
        }
        pass(3000)
    }

    private func others(_ index: Int) -> [Int] { (0..<3).filter { $0 != index } }

    fileprivate func install(_ release: FormatLevel, on index: Int) {
        cluster.slots[index].release = release
        restart(index, seeds: others(index))
        pass(2000)
    }

    fileprivate func raise(at index: Int) {
        cluster.raiseFormatLevel(at: index)
        pass(1000)
    }

    fileprivate var levels: [UInt8] { cluster.formatLevels.map(\.rawValue) }

    fileprivate func incrementEverywhere() {
        for index in cluster.members { runUntilTaken(index, "INCR n") }
        pass(500)
    }

    fileprivate var counts: [ReplyValue] { cluster.members.map { run($0, "GET n") } }
}

@Suite(.longRunning) struct FormatLevelTests {
    private func all(_ count: Int) -> [ReplyValue] { Array(repeating: .bulk(Array("\(count)".utf8)), count: 3) }

    @Test("The level rises only once every member reads it, and until then the older binary can return")
    func rollingUpgrade() {
        let scenario = Scenario(releases: [.base, .base, .base])
        for (index, release) in [(0, FormatLevel.trial), (1, .trial), (0, .base), (2, .trial)] {
            scenario.install(release, on: index)
            scenario.raise(at: 1)
            scenario.incrementEverywhere()
            #expect(scenario.levels == [2, 2, 2])
        }
        #expect(
            scenario.run(1, "A2.UPGRADE 3")
                == .error(
                    Array(
                        "ERR node1 reads format levels up to 2: upgrade or remove it first".utf8)))
        scenario.install(.trial, on: 0)
        scenario.raise(at: 1)
        scenario.incrementEverywhere()
        #expect(scenario.levels == [3, 3, 3] && scenario.counts == all(15))
        // The log now has frames of both levels.
        scenario.install(.trial, on: 2)
        #expect(scenario.levels == [3, 3, 3] && scenario.counts == all(15) && scenario.rest() == [])
    }

    @Test("An absent member holds the level back, unless it has announced the next", arguments: [false, true])
    func absentMember(hasAnnounced: Bool) {
        let scenario = Scenario(releases: [.trial, .trial, hasAnnounced ? .trial : .base])
        scenario.cluster.end(2, scenario.node(2), isSilent: false, isClean: true)
        scenario.raise(at: 0)
        scenario.incrementEverywhere()
        scenario.cluster.start(2, seeds: [0])
        scenario.pass(3000)
        #expect(scenario.levels == (hasAnnounced ? [3, 3, 3] : [2, 2, 2]) && scenario.counts == all(2))
        #expect(scenario.rest() == [])
    }

    @Test("An older binary that returns unnoticed gets nothing of the new level, and its writes merge later")
    func returnsUnnoticed() {
        let scenario = Scenario(releases: [.trial, .trial, .trial])
        for other in 1...2 { scenario.part(0, other) }
        scenario.install(.base, on: 2)
        scenario.raise(at: 0)
        #expect(scenario.levels == [3, 2, 2])
        for other in 1...2 { scenario.join(0, other) }
        scenario.pass(12_000)
        scenario.incrementEverywhere()
        #expect(scenario.levels == [3, 3, 2] && scenario.counts.last == .bulk(Array("1".utf8)))
        let refusals = scenario.node(2).lines.map(\.text)
        #expect(refusals.contains { $0.contains("(format level 2)") && $0.contains("(format level 3)") }, "\(refusals)")
        scenario.install(.trial, on: 2)
        #expect(scenario.rest() == [] && scenario.levels == [3, 3, 3] && scenario.counts == all(3))
    }

    @Test("A new node adopts the level, and one with an older binary cannot join", arguments: [false, true])
    func joiner(isOlder: Bool) {
        let scenario = Scenario(releases: [.trial, .trial, .trial])
        scenario.raise(at: 0)
        scenario.incrementEverywhere()
        scenario.cluster.slots[3].release = isOlder ? .base : .trial
        scenario.cluster.start(3, seeds: [0])
        scenario.pass(5000)
        #expect(scenario.node(3).isComplete == !isOlder && scenario.levels.last == (isOlder ? 2 : 3))
        #expect(scenario.report(0).peers.count == (isOlder ? 2 : 3) && scenario.rest() == [])
    }

    @Test(
        "Clusters agree while binaries and the level change under other faults",
        arguments: TestEnvironment.runsSlowTests ? [false, true] : [false])
    func mixedLevels(isSpread: Bool) {
        let first = Search.seed ?? 0
        let wanted = Search.runs ?? 2
        var raisedCount = 0
        // A schedule need not reach the raise, so the search continues until one has.
        for seed in first..<first + 10 * UInt64(wanted) where raisedCount < wanted {
            var random = SeededRandom(seed: seed)
            let profile: ClusterPlan.Profile = seed % 2 == 0 ? .disks : .diskEverything
            var plan = isSpread ? ClusterPlan(spread: profile, random: &random) : ClusterPlan(profile, nodes: 3)
            plan.faults.append((.upgrade, 2 * plan.faults.reduce(0) { $0 + $1.1 }))
            plan.milliseconds = max(plan.milliseconds, 12_000)
            let cluster = Cluster(seed: seed, plan: plan)
            cluster.run()
            #expect(
                cluster.failures == [] && Set(cluster.formatLevels.map(\.rawValue)).count == 1, "A2_SEED=\(seed)")
            if cluster.formatLevels.contains(.trial) { raisedCount += 1 }
            print("seed \(seed), spread \(isSpread): format levels \(cluster.formatLevels)")
        }
        #expect(raisedCount > 0)
    }
}
