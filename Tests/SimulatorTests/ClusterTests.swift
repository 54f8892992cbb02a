/// Whole clusters under random schedules. A failing seed is replayed with A2_SIM_SEED, A2_SIM_RUNS sets how many
/// seeds each profile takes, A2_SIM_PROFILE picks one profile, A2_SIM_TRACE prints what
/// happens, and with A2_SIM_KEY what each node remembers of a key.
import Base
import Glibc
import Testing

@testable import Simulator

private func environment(_ name: String) -> UInt64? {
    guard let value = getenv(name) else { return nil }
    return UInt64(String(cString: value))
}

@Suite struct ClusterTests {
    static let seeds = environment("A2_SIM_RUNS") ?? 6

    static func plan(_ profile: ClusterPlan.Profile, seed: UInt64) -> ClusterPlan {
        var random = SeededRandom(seed: seed ^ 0x5EED)
        var plan = ClusterPlan(profile, nodes: [2, 3, 3, 3, 4, 5][random.below(6)])
        plan.sweepsMeanwhile = seed % 5 == 2
        return plan
    }

    /// Each was found by a soak, and stands for a rule that chance needs seldom.
    static let onceFailing: [(profile: ClusterPlan.Profile, seed: UInt64)] = [
        // A settled increment was joined as a SET by who had not heard of its author.
        (.partitions, 3196),
        // Who came from alone wrote before it had heard what the cluster had settled.
        (.partitions, 4224), (.everything, 4092),
        // A key that was deleted, and came back by a write older than the delete, was taken for known.
        (.skewed, 2114),
    ]

    @Test("What once failed does not fail again", arguments: onceFailing.indices)
    func regressions(index: Int) {
        let (profile, seed) = Self.onceFailing[index]
        let cluster = Cluster(seed: seed, plan: Self.plan(profile, seed: seed))
        cluster.run()
        for failure in cluster.failures.prefix(5) { Issue.record("\(profile), seed \(seed): \(failure)") }
    }

    @Test("Clusters agree in spite of everything", arguments: ClusterPlan.Profile.allCases)
    func agreement(profile: ClusterPlan.Profile) {
        if let wanted = getenv("A2_SIM_PROFILE"), String(cString: wanted) != "\(profile)" { return }
        var seeds = 0..<Self.seeds
        if let seed = environment("A2_SIM_SEED") { seeds = seed..<seed + 1 }
        var counts = Cluster.Counts()
        // About one seed in five takes a freed name, and each change of the protocol picks other seeds.
        let needsName = profile == .names && seeds.count > 5
        for seed in seeds.lowerBound..<seeds.upperBound + 40 {
            guard seeds.contains(seed) || (needsName && counts.namesTaken == 0) else { break }
            let cluster = Cluster(seed: seed, plan: Self.plan(profile, seed: seed))
            if getenv("A2_SIM_TRACE") != nil { cluster.trace = { print($0) } }
            if let key = getenv("A2_SIM_KEY") { cluster.watchedKey = Array(String(cString: key).utf8) }
            cluster.run()
            counts += cluster.counts
            guard cluster.failures.isEmpty else {
                Issue.record("\(profile), seed \(seed): \(cluster.failures.prefix(5).joined(separator: "\n"))")
                Issue.record("replay: A2_SIM_PROFILE=\(profile) A2_SIM_SEED=\(seed) swift test --filter ClusterTests")
                if getenv("A2_SIM_GOES_ON") == nil { return }
                continue
            }
        }
        if getenv("A2_SIM_COUNTS") != nil { print(profile, counts) }
        if needsName {
            #expect(counts.namesFreed > 0 && counts.namesTaken > 0)
        }
    }

    /// Schedules that have gone wrong once, and why. A change of the simulator's dice makes others of them.
    static let known: [(profile: ClusterPlan.Profile, seed: UInt64, what: String)] = [
        (.diskEverything, 1047, "what a crash lost got no new stamp when the first peer was met"),
        (.churn, 3122, "all of an empty window was acknowledged by one who lacked what stood in a former one"),
        (.diskEverything, 20_025, "a run of increments went on after its process, folded elsewhere"),
        (.snapshots, 20_057, "a crash lost new stamps, and the disk knew already that somebody had been met"),
        (.disks, 20_156, "the same behind a slow disk"),
        (.diskEverything, 20_178, "a node came back to a cluster that had never heard of its own"),
        (.diskEverything, 20_001, "a place that began empty took a name whose past lay on disks that were down"),
        (.disks, 20_300, "two clusters that were never told of each other"),
        (.disks, 21_080, "a crash lost all that a node had written, and it went on under the same name"),
        (.churn, 20_229, "the last who had heard a leaver out crashed just then"),
        (.churn, 21_138, "one who wrote alone was met by somebody whom a cluster was just letting in"),
        (.churn, 30_376, "two clusters let the same newcomer in at once"),
        (.skewed, 50_158, "a clock minutes behind asked for fingerprints of what one side had forgotten"),
        (.disks, 60_102, "a stream went on from exactly where its sender's own past had come back unannounced"),
        (.everything, 61_029, "a newcomer that met one who had left wrote before what the cluster had settled"),
        (.mixed, 64_007, "the first frame of a next generation followed a stamp of the former"),
        (.clocks, 200_056, "who took writes alone had had links, over which nothing came"),
        (.slowWalks, 134, "after a crash a node could not tell that it had what the others had settled"),
        (.everything, 163, "a leaver's last peer had everything, crashed without a word, and came back"),
        (.names, 7, "a node without a cut met one with a new name"),
        (.names, 20, "a freed name was taken up before all knew that it was free"),
        (.names, 800_061, "a node that came back empty did not hear up to where the others had all of its former life"),
        (.names, 900_068, "a node that had heard nothing wrote over what the others had settled"),
        (.crashes, 800_024, "one had asked another who then learned of his past from a life that ended"),
        (.copies, 9107, "a second run on one copy sent its window from the middle of an entry"),
        (.names, 9331, "a newcomer heard only a member that had lost its memory too"),
        (.churn, 9319, "members refused a newcomer for the old table of a node that had left"),
        (.calm, 9289, "a patch named a settled value that this node had settled further"),
        (.slow, 9331, "likewise"),
        (.copies, 9441, "a copy uses the stamp of a write that every node has lost"),
        (.copies, 9535, "a copy has the stamps from before its first meeting"),
        (.partitions, 9634, "a node that had heard nothing of its cluster brought its member table into another"),
        (.partitions, 9636, "likewise"),
        (.alone, 9893, "a node stopped before its disk had a member table, and came back into another cluster"),
        (.everything, 30_026, "after a forced expel a join removed a count that one side had settled"),
        (.clocks, 10_204, "two newcomers listened to each other for ever"),
        (.copies, 10_330, "a copy restarted before it had heard its peers"),
        (.copies, 1818, "a snapshot held frames of the next generation, and a replayed remove covered nothing"),
        (.diskEverything, 2610, "likewise"),
        (.flaky, 2945, "a state brought a patch on a value that had settled under another stamp"),
        (.alone, 2075, "after a crash a partition that had heard nothing got the cut of those that had"),
        (.alone, 2177, "a replay brought back an expired value, which hid the first peer's count"),
        (.churn, 1907, "the last handshake of a dead process replaced its successor"),
        (.churn, 2318, "only a node that was leaving knew the past of a node without a disk"),
        (.everything, 2631, "likewise"),
        (.names, 2938, "a node without a disk went on alone under a name that a member still counted"),
        (.churn, 9915, "a cluster let in a node on whose word a peer had just begun to take writes"),
    ]

    @Test("Schedules that have gone wrong once do not again", arguments: known.indices)
    func again(index: Int) {
        let (profile, seed, what) = Self.known[index]
        let cluster = Cluster(seed: seed, plan: Self.plan(profile, seed: seed))
        cluster.run()
        guard !cluster.failures.isEmpty else { return }
        Issue.record("\(profile), seed \(seed) (\(what)): \(cluster.failures.prefix(5).joined(separator: "\n"))")
    }
}
