/// Whole clusters under random schedules. A failing seed is replayed with A2_SEED, A2_RUNS sets how many
/// seeds each profile takes, A2_SIM_PROFILE picks one profile, A2_SIM_TRACE prints what
/// happens, and with A2_SIM_KEY what each node remembers of a key. A fault that a seed has found gets a scenario in
/// `RegressionTests`.
import A2Base
import A2TestSupport
import Glibc
import Testing

@testable import A2Simulator

@Suite(.longRunning) struct ClusterTests {
    static let seeds = Search.seeds(count: 9)

    static func plan(_ profile: ClusterPlan.Profile, seed: UInt64) -> ClusterPlan {
        var random = SeededRandom(seed: seed ^ 0x5EED)
        var plan = ClusterPlan(profile, nodes: [2, 3, 3, 3, 4, 5][random.below(6)])
        if seed % 5 == 2 { plan.sweepsMeanwhile = true }
        plan.losesMember = seed % 4 == 3
        return plan
    }

    @Test("Clusters agree in spite of everything", arguments: ClusterPlan.Profile.allCases)
    func agreement(profile: ClusterPlan.Profile) {
        if let wanted = getenv("A2_SIM_PROFILE"), String(cString: wanted) != "\(profile)" { return }
        var counts = Cluster.Counts()
        var runs = 0
        let wanted = Self.seeds.count
        // Runs further seeds until one reuses a freed replica id. About one seed in five does, and which ones changes
        // with the protocol.
        let needsName = profile == .names && wanted > 5
        while runs < wanted || needsName && counts.namesTaken == 0, runs < 2 * wanted + 40 {
            let cluster = run(profile, seed: Self.seeds.lowerBound + UInt64(runs))
            if !cluster.failures.isEmpty, getenv("A2_SIM_GOES_ON") == nil { return }
            counts += cluster.counts
            runs += 1
        }
        print("\(profile): \(runs) clusters")
        if getenv("A2_SIM_COUNTS") != nil { print(profile, counts) }
        if profile == .absences, wanted > 2 { #expect(counts.sweptKeys > 0) }
        if needsName { #expect(counts.namesFreed > 0 && counts.namesTaken > 0) }
    }

    static func spreadPlan(_ profile: ClusterPlan.Profile, seed: UInt64) -> ClusterPlan {
        var random = SeededRandom(seed: seed ^ 0x5EED)
        var plan = ClusterPlan(spread: profile, random: &random)
        if seed % 5 == 2 { plan.sweepsMeanwhile = true }
        plan.losesMember = seed % 4 == 3
        return plan
    }

    @Test("So do clusters whose partitions are spread and move", arguments: ClusterPlan.Profile.allCases)
    func spread(profile: ClusterPlan.Profile) {
        let isSearch = Search.seed != nil || Search.runs != nil
        let wanted = TestEnvironment.variable("A2_SIM_PROFILE")?.split(separator: ",").contains("\(profile)")
        // By default only one profile runs here; the soak runs all.
        guard wanted ?? (isSearch || profile == .diskEverything) else { return }
        for seed in Search.seeds(count: 1) {
            let cluster = run(profile, seed: seed, isSpread: true)
            if getenv("A2_SIM_COUNTS") != nil { print(profile, seed, cluster.counts) }
            if !cluster.failures.isEmpty, getenv("A2_SIM_GOES_ON") == nil { return }
        }
    }

    static func replay(_ profile: ClusterPlan.Profile, seed: UInt64, isSpread: Bool) -> Comment {
        let test = isSpread ? "spread" : "agreement"
        // Interpolation into a `Comment` would print the profile with a leading dot, so it becomes a string first.
        let name = String(describing: profile)
        return "replay: A2_SIM_PROFILE=\(name) A2_SEED=\(seed) .ci/full --filter ClusterTests/\(test)"
    }

    private func run(_ profile: ClusterPlan.Profile, seed: UInt64, isSpread: Bool = false) -> Cluster {
        let cluster = Cluster(
            seed: seed, plan: isSpread ? Self.spreadPlan(profile, seed: seed) : Self.plan(profile, seed: seed))
        if getenv("A2_SIM_TRACE") != nil { cluster.trace = { print($0) } }
        if let key = getenv("A2_SIM_KEY") { cluster.watchedKey = Array(String(cString: key).utf8) }
        cluster.run()
        if !cluster.failures.isEmpty {
            Issue.record("\(profile), seed \(seed): \(cluster.failures.prefix(5).joined(separator: "\n"))")
            Issue.record(Self.replay(profile, seed: seed, isSpread: isSpread))
        }
        return cluster
    }
}
