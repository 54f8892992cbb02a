/// Three nodes, of which one receives removes and the writes that they remove in the wrong order. Work is counted in visits
/// of buckets and index entries, so the bounds do not depend on the machine.
#if DEBUG
    import A2Execution
    import A2Base
    import A2CRDT
    import A2RESP
    import A2TestSupport
    import Testing

    @testable import A2Keyspace
    @testable import A2Simulator

    @Suite(.longRunning) struct UnequalDelayTests {
        private func visits(_ body: () -> Void) -> Int {
            let before = Table.visits
            body()
            return Table.visits - before
        }

        /// Node 0 produces and node 1 consumes. The commands have `#` for the number of the job.
        private func visitsPerJob(_ jobs: Int, _ commands: [String], first: Int) -> Int {
            var regions = Regions(3)
            for node in 0..<3 { regions.simulation.nodes[node].executor.rehearsesRollback = false }
            for job in 0..<jobs {
                regions.run(0, commands[0].replacing("#", with: "\(job)"))
                while regions.simulation.deliver(from: 0, to: 1) {}
                // The producer hears nothing of this, so only the consumer sees the collection run empty.
                regions.run(1, commands[1].replacing("#", with: "\(job)"))
            }
            let cost = visits {
                for origin in [first, 1 - first] { while regions.simulation.deliver(from: origin, to: 2) {} }
            }
            regions.synchronize()
            #expect(regions.shown().count == 1)
            #expect(
                History(of: regions.simulation.nodes[2].partition(Slots.partition("{a}")).pointee).pendingClears == 0)
            return cost / jobs
        }

        @Test(
            "Catching up costs the same per job for any number of jobs, whichever link comes first",
            arguments: [
                ["RPUSH k #", "LPOP k"], ["ZADD k # m#", "ZPOPMIN k"], ["SET k #", "DEL k"],
                ["SET {a}# v", "DEL {a}#"],
                ["SET {a}# v", "SET k #"],
            ], [0, 1])
        func catchUp(commands: [String], first: Int) {
            let few = visitsPerJob(200, commands, first: first)
            let many = visitsPerJob(1600, commands, first: first)
            #expect(many <= few * 3 / 2 + 4, "\(few) visits a job for 200 jobs, \(many) for 1,600")
        }

        private func visitsPerJob(seed: UInt64, _ profile: ClusterPlan.Profile) -> Int {
            let scenario = DirectedScenario([[1, 2], [0, 2], [0, 1]], backlogBytes: 1 << 20, profile, seed: seed)
            // A scan visits a block of the tiny layout for every four cells, so both runs use the layout of a real node.
            for node in 0..<3 {
                scenario.node(node).core.partition(Slots.partition("{a}")).pointee.setPacking(.standard)
            }
            // The consumer's pops take a while to reach the producer, whose queue therefore never runs empty.
            scenario.cluster.delays[1][0] = 20
            if profile == .calm { scenario.cluster.delays = scenario.cluster.delays.map { $0.map { _ in 1 } } }
            scenario.pass(3000)
            let jobs = 2000
            let cost = visits {
                for job in 0..<jobs {
                    scenario.run(0, "RPUSH {a}q \(job)", later: job % 4 == 0 ? 1 : 0)
                    for _ in 0..<2 { scenario.run(1, "LPOP {a}q", later: 0) }
                }
                scenario.pass(500)
            }
            #expect(scenario.rest() == [])
            return cost / jobs
        }

        @Test("A queue costs about as much with one slow link as without", arguments: [0, 1] as [UInt64])
        func steadyQueue(seed: UInt64) {
            let even = visitsPerJob(seed: seed, .calm)
            let uneven = visitsPerJob(seed: seed, .unequalDelays)
            #expect(uneven <= 2 * even, "\(even) visits a job with equal delays, \(uneven) with unequal ones")
        }

        @Test("A peer's DEL fails a WATCH although every element outlives it")
        func watch() {
            var regions = Regions(2)
            regions.run(1, "SADD k seen")
            regions.synchronize()
            for command in ["SADD k unseen", "SREM k seen", "WATCH k"] { regions.run(0, command) }
            regions.run(1, "DEL k")
            while regions.simulation.deliver(from: 1, to: 0) {}
            for command in ["MULTI", "INCR l"] { regions.run(0, command) }
            #expect(regions.run(0, "EXEC") == .nullArray)
        }

        @Test("A pending clear goes when the last of its dependencies arrives, and not before")
        func purge() {
            let replicas = (1...3).map { Replica(node: $0) }
            func stamp(_ tick: UInt64, _ replica: Int) -> Stamp { Stamp(tick: tick, replica: replicas[replica]) }
            func key(_ tick: UInt64) -> DatabaseKey { DatabaseKey(database: 0, key: Array("\(tick)".utf8)) }
            var clears = PendingClears()
            var versions = VersionVector()
            for tick in 1...100 as ClosedRange<UInt64> {
                let seen = VersionVector([stamp(tick, 0), stamp(101 - tick, 1)])
                clears.insert(
                    FrameContext(stamp: stamp(200 + tick, 2), dependencies: seen, prev: .zero, cut: .zero),
                    of: key(tick))
            }
            versions.advance(to: stamp(60, 0))
            clears.purge(versions)
            #expect(clears.count == 100)
            #expect(visits { clears.purge(versions) } == 0)
            versions.advance(to: stamp(50, 1))
            clears.purge(versions)
            #expect(clears.count == 90)
            #expect(clears.covers(stamp(51, 1), of: key(50)) && clears.covers(stamp(61, 0), of: key(61)))
        }
    }
#endif
