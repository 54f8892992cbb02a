/// Whole nodes under several workloads and faults at once. A2_RUNS sets the number of random scenarios.
import A2Base
import A2CRDT
import A2Consensus
import A2Execution
import A2Replication
import A2TestSupport
import Testing

@testable import A2Server
@testable import A2ServerParts

@Suite(.longRunning, .needsDebugBuild) struct ScenarioTests {
    @Test("Strong, spread, quorum and blocked clients pass moves, an expel and power loss, with the same trace twice")
    func everything() {
        let scenario = Scenario(
            layout: Layout(regions: [4], copies: 3, hasKeyspace: true),
            clients: [.linearizable, .sessions(.spread), .ledger, .quorum, .queue(.spread)],
            faults: [
                [Incident(.reweigh, at: .node(1)), Incident(.powerLoss, at: .node(2))],
                [Incident(.expel, at: .node(3))], [Incident(.blackout, at: .node(1))],
            ])
        for seed in Search.seeds(count: 1) {
            let outcome = scenario.run(seed: seed)
            #expect(outcome.failure == nil, "A2_SEED=\(seed)")
            #expect(scenario.run(seed: seed) == outcome, "A2_SEED=\(seed)")
        }
    }

    @Test("Nodes that spill every value keep the guarantees beside nodes without a tier")
    func spilling() {
        let scenario = Scenario(
            layout: Layout(regions: [4], copies: 3, hasKeyspace: true, spills: true),
            clients: [.linearizable, .sessions(.spread), .ledger, .quorum, .queue(.spread), .search(.spread)],
            faults: [
                [Incident(.reweigh, at: .node(2)), Incident(.powerLoss, at: .node(1))],
                [Incident(.blackout, at: .node(1))],
            ])
        for seed in Search.seeds(count: 1) { #expect(scenario.run(seed: seed).failure == nil, "A2_SEED=\(seed)") }
    }

    @Test("Backups follow a budget while its holders change and lose their disks")
    func lostShares() {
        let scenario = Scenario(
            layout: Layout(copies: 2, options: ["backup-log-seconds=1"]), clients: [.backups, .quotas],
            faults: [
                [Incident(.reweigh, at: .node(1))], [Incident(.replace, at: .node(2))],
                [Incident(.expel, at: .node(3))],
            ])
        for seed in Search.seeds(count: 1) { #expect(scenario.run(seed: seed).failure == nil, "A2_SEED=\(seed)") }
    }

    @Test("A write that WAIT or WAITAOF has confirmed is on as many nodes as the reply counts")
    func waits() {
        simulate(Layout(), mutation: ServerFaults.waitsForEarlierWrites, symptom: "have confirmed") { cluster in
            // Without a delay, a write reaches the peers before any client can ask them.
            for node in cluster.members {
                for peer in cluster.members where peer.id != node.id {
                    cluster.ask(node, "A2.LINK \(peer.id) DELAY 100")
                }
            }
            cluster.serving([.waits], thinkMilliseconds: 1000) { cluster.pass(milliseconds: 10_000) }
        }
    }

    @Test("Random scenarios keep the guarantees", arguments: Search.seeds(count: Scenario.turnCount))
    func random(seed: UInt64) {
        if Search.seed != nil, Search.runs == nil { endProcessOnHang() }
        _ = Self.runRandomScenario(seed: seed)
    }

    /// Faults of earlier releases. A2_SIM_MUTATION puts one back, to show how soon random scenarios find it.
    private static let formerFaults = [
        "shutdown": Mutations().adding(RoutingFaults.omitsEndOfForwarding),
        "leave": Mutations().adding(ServerFaults.repliesBeforeMembersAreDurable),
        "stale-home": Mutations().adding(ReplicatorFaults.servesBeforeCatchingUp).adding(
            RoutingFaults.acceptsLaggingHome),
        "runs": Mutations().adding(ReplicatorFaults.ignoresRuns),
        "own-writes": Mutations().adding(Faults.assumesOwnWrites),
        "last-copy": Mutations().adding(ReplicatorFaults.leavesUncovered),
        "ready-voter": Mutations().adding(ConsensusFaults.skipsRegaining),
        "short-ack": Mutations().adding(ReplicatorFaults.acceptsShortAcknowledgement),
        "short-wait": Mutations().adding(ServerFaults.waitsForEarlierWrites),
        "lease": Mutations().adding(ServerFaults.leaseFollowsAnyClock),
    ]

    private static var mutations: Mutations {
        let name = TestEnvironment.variable("A2_SIM_MUTATION")
        let mutations = name.flatMap { formerFaults[$0] }
        #expect(name == nil || mutations != nil, "A2_SIM_MUTATION must be one of \(formerFaults.keys.sorted())")
        return mutations ?? Mutations()
    }

    static func runRandomScenario(seed: UInt64) -> SimulatedCluster.Outcome {
        let scenario = Scenario(randomFrom: seed)
        let outcome = scenario.run(seed: seed, mutations: mutations)
        if let failure = outcome.failure {
            let replay = "A2_SEED=\(seed) .ci/full --filter ScenarioTests/"
            Issue.record("\(failure)\n\(scenario)\nreplay: \(replay)random\nreduce: \(replay)shrink")
        }
        return outcome
    }

    @Test(
        "The scenario of A2_SEED is printed without the parts that its failure does not need",
        .enabled(if: Search.seed != nil))
    func shrink() {
        /// Runs the scenario, and returns the first letters of its failure; nil if it passes. Numbers and quoted
        /// commands are left out, because they differ from run to run.
        func symptom(_ scenario: Scenario, _ seed: UInt64) -> String? {
            scenario.run(seed: seed, mutations: Self.mutations).failure.map {
                String($0.prefix { $0 != "[" }.filter(\.isLetter).prefix(40))
            }
        }
        let seed = Search.seed ?? 0
        let scenario = Scenario(randomFrom: seed)
        guard let wanted = symptom(scenario, seed) else { return }
        let smallest = scenario.shrunk(seed: seed) { symptom($0, $1) == wanted }
        Issue.record("\(smallest.scenario).run(seed: \(smallest.seed))")
    }

    @Test("Any run of consecutive seeds has each workload under a fault, and most of them are short") func turns() {
        let scenarios = (0..<Scenario.turnCount).map { Scenario(randomFrom: UInt64(5000 + $0)) }
        let names = Set((0..<1000).flatMap { Scenario(randomFrom: $0).clients.map(\.name) })
        #expect(Set(scenarios.flatMap { $0.clients.map(\.name) }) == names)
        #expect(scenarios.allSatisfy { !$0.faults.isEmpty })
        #expect(scenarios.count { $0.faults.count > 3 } <= 1)
    }

    @Test("Shrinking keeps only what a failure needs") func shrinking() {
        let kill = Incident(.kill, at: .probe)
        let scenario = Scenario(
            layout: Layout(copies: 2, spills: true, hasSmallLimits: true),
            clients: [.ledger, .accounts(.spread), .bulk],
            faults: [[Incident(.pause, at: .node(1))], [Incident(.join, at: .node(2)), kill], [kill]])
        let smallest = scenario.shrunk(seed: 7) { scenario, seed in
            seed > 7 && scenario.layout.spills && scenario.clients.contains(.accounts(.spread))
                && scenario.faults.joined().contains { $0.fault == .join }
        }
        let source = """
            Scenario(
                layout: Layout(copies: 2, spills: true),
                clients: [.accounts(.spread)],
                faults: [
                    [Incident(.join, at: .node(2), milliseconds: 3000)],
                ], thinkMilliseconds: 100)
            """
        #expect(smallest.scenario.description == source)
        #expect(smallest.seed == 8)
    }

    @Test("Seeds differ in their traces")
    func traces() {
        let traces = [1, 2].map { SimulatedCluster.run(Layout(regions: [1]), seed: $0) { _ in }.trace }
        #expect(traces[0] != traces[1])
    }
}
