/// Restored values that meet concurrent writes. A2_RUNS sets how
/// many seeds each test takes, A2_SEED the first.

import A2CRDT
import A2RESP
import A2TestSupport
import Testing

@testable import A2Simulator

@Suite(.longRunning) struct PastTests {
    @Test("Nodes agree when former values come back among other writes", arguments: CollectionTypes.allCases)
    func agreement(types: CollectionTypes) {
        for seed in Search.seeds(count: 15) {
            var plan = SimulationPlan(members: 3)
            plan.types = types
            plan.putsBack = true
            var simulation = Simulation(seed: seed, plan: plan)
            if TestEnvironment.variable("A2_SIM_TRACE") != nil { simulation.trace = { print($0) } }
            simulation.run()
            #expect(simulation.failures.isEmpty, "seed \(seed)")
        }
    }

    @Test(
        "A write on another node that the undo has not seen is not overwritten",
        arguments: [
            ["SET k old", "SET k new", "SET k new"], ["SET k 5", "SET k 7", "SET k 7"],
            ["SET k 5", "INCR k", "SET k 6"],
            ["SET k old", "APPEND k new", "SET k new"], ["HSET k a old b old", "HSET k a new", "HSET k a new b old"],
            ["ZADD k 1 a 2 b", "ZADD k 9 a", "ZADD k 9 a 2 b"], ["SADD k a", "SADD k b", "SADD k a b"],
        ], [false, true])
    func race(commands: [String], isEarlier: Bool) throws {
        let former = commands[0]
        let racing = commands[1]
        let outcome = commands[2]
        var regions = Regions(2)
        var expected = Regions(2)
        expected.run(0, outcome)
        expected.synchronize()
        regions.run(0, former)
        guard case .bulk(let dump) = regions.run(0, "DUMP k") else { throw TestSupportError("no dump") }
        regions.run(0, "FLUSHDB")
        regions.settle()
        if isEarlier { regions.run(1, racing) }
        regions.run(0, "PING")
        #expect(
            regions.simulation.nodes[0].run(["A2.RESTORE", Regions.key, "0"].map { Array($0.utf8) } + [dump]) == .ok)
        if !isEarlier { regions.run(1, racing) }
        regions.synchronize()
        #expect(regions.shown() == expected.shown())
        regions.settle()
        #expect(regions.shown() == expected.shown())
    }
}
