/// Voters whose files are damaged lose nothing while each entry and snapshot has a good copy somewhere.
import A2Base
import A2Consensus
import A2Simulator
import A2TestSupport
import Testing

@Suite(.longRunning) struct VoterRepairTests {
    private func files(of machine: VotingMachine, suffix: String) -> [String] {
        machine.disk.paths.filter { $0.hasSuffix(suffix) && !$0.contains(".damaged") }
    }

    private func usedBytes(_ machine: VotingMachine, _ path: String) -> Int {
        machine.disk.bytes(of: path)?.lastIndex { $0 != 0 } ?? 0
    }

    private func flip(_ path: String, at offset: Int, on machine: VotingMachine) {
        var bytes = machine.disk.bytes(of: path) ?? []
        bytes[offset] ^= 4
        machine.disk.setBytes(bytes, of: path)
    }

    private func expectAllWrites(_ cluster: ToyCluster, count: UInt64, seed: UInt64 = 0) throws {
        for machine in cluster.world.machines { machine.start() }
        try cluster.write(at: 1)
        #expect(cluster.application.entryCount(cluster.keyspace) == count + 1, "A2_SEED=\(seed)")
        try cluster.wait { cluster.world.machines.allSatisfy { $0.status(cluster.keyspace)?.damage == nil } }
    }

    @Test("All voters are damaged in different entries, and complete each other's logs", arguments: [2, 3])
    func differentEntries(voterCount: Int) throws {
        for seed in Search.seeds(count: 6) {
            var random = SeededRandom(seed: seed)
            var plan = ToyCluster.plan([voterCount])
            plan.settings.messageBytes = seed % 2 == 0 ? 1 : 4000
            plan.segmentBytes = 64 << 10
            let cluster = try ToyCluster(plan, seed: seed)
            for number in 0..<120 {
                if number % 30 == 29 { _ = try cluster.change(.owner(UInt8(1 + random.below(voterCount))), at: 1) }
                try cluster.write(at: 1)
            }
            let voters = cluster.voters
            for machine in cluster.world.machines { machine.stop(seed % 3 == 0 ? .orderly : .kill) }
            // Each voter is damaged in two of six separate stretches of the log, and in a small file.
            for (place, stretch) in (0..<6).shuffled(using: &random).enumerated() {
                let machine = cluster.world.machines[place % voterCount]
                let path = files(of: machine, suffix: ".a2l")[0]
                let length = usedBytes(machine, path) / 11
                flip(path, at: 2 * stretch * length + random.below(length), on: machine)
                flip(files(of: machine, suffix: place < 3 ? "/voter" : "/checkpoint")[0], at: 16 + place, on: machine)
            }
            try expectAllWrites(cluster, count: 120, seed: seed)
            #expect(cluster.voters == voters, "A2_SEED=\(seed)")
        }
    }

    @Test("Two voters have a damaged snapshot, and the third a damaged log") func snapshots() throws {
        var plan = ToyCluster.plan([3])
        plan.settings.snapshotAfterBytes = 3000
        let cluster = try ToyCluster(plan)
        for _ in 0..<45 { try cluster.write(at: 1) }
        cluster.world.run(milliseconds: 500)
        for _ in 0..<15 { try cluster.write(at: 1) }
        for machine in cluster.world.machines {
            machine.stop(.kill)
            let path = try #require(files(of: machine, suffix: machine.node == 3 ? ".a2l" : ".a2s").last)
            flip(path, at: machine.node == 3 ? usedBytes(machine, path) - 600 : 30, on: machine)
        }
        try expectAllWrites(cluster, count: 60)
    }

    @Test("The scrubber replaces the same damage on all voters from their memory", arguments: [1, 3])
    func scrubbing(voterCount: Int) throws {
        let cluster = try ToyCluster(ToyCluster.plan([voterCount]))
        for _ in 0..<20 { try cluster.write(at: 1) }
        for suffix in [".a2l", ".a2s", ".a2s", "/checkpoint", "/checkpoint.copy"] {
            cluster.world.run(milliseconds: 4000)
            for machine in cluster.world.machines {
                flip(
                    try #require(files(of: machine, suffix: suffix).last), at: suffix == ".a2l" ? 900 : 30, on: machine)
                machine.scrub()
            }
        }
        for machine in cluster.world.machines { machine.stop(.powerLoss) }
        try expectAllWrites(cluster, count: 20)
        for machine in cluster.world.machines { #expect(machine.disk.paths.allSatisfy { !$0.contains(".damaged") }) }
    }
}
