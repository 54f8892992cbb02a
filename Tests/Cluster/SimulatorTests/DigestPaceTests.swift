/// The comparison of digests shares a thread with replication, so it works in slices and skips what has not changed.
import A2Execution
import A2Membership
import A2NodeState
import A2Replication

#if DEBUG
    import A2Base
    import A2Commands
    import A2RESP
    import A2TestSupport
    import Testing

    @testable import A2Keyspace
    @testable import A2Simulator

    @Suite(.longRunning) struct DigestPaceTests {
        private static let fieldCount = 60_000

        private func filledPair() -> DirectedScenario {
            let scenario = DirectedScenario([[1], [0]], backlogBytes: 1 << 22) {
                $0.timing.antiEntropyMilliseconds = 30_000
            }
            scenario.pass(1500)
            scenario.node(0).core.executor.rehearsesRollback = false
            for first in stride(from: 0, to: Self.fieldCount, by: 2000) {
                scenario.run(0, "HSET {a}hash" + (first..<first + 2000).map { " f\($0) v" }.joined())
            }
            scenario.run(0, "SET {a}lease v EX 3600")
            scenario.pass(4000)
            return scenario
        }

        /// Lets time pass, and returns the number of table visits in each millisecond.
        private func visits(_ scenario: DirectedScenario, milliseconds: Int) -> [Int] {
            (0..<milliseconds).map { _ in
                let before = Table.visits
                scenario.pass(1)
                return Table.visits - before
            }
        }

        @Test("A round is spread over many turns, and the next one skips an unchanged partition that has a TTL")
        func slices() {
            let scenario = filledPair()
            let first = visits(scenario, milliseconds: 30_000)
            let total = first.reduce(0, +)
            #expect(total > Self.fieldCount / 7)
            #expect((first.max() ?? 0) < total / 5, "of \(total)")
            // More than a minute, so that the rounds ask about a later time.
            #expect(visits(scenario, milliseconds: 100_000).reduce(0, +) < total / 10)
        }

        @Test("A difference is still found while its partition's survey takes many turns")
        func finds() {
            let scenario = filledPair()
            let core = scenario.node(1).core
            _ = core.partition(Slots.partition("{a}")).pointee.corrupt(
                database: 0, key: ByteView("{a}hash"), &core.executor.context.pointee)
            #expect(scenario.shown("{a}hash").count == 2)
            for _ in 0..<400 {
                scenario.pass(100)
                // Discards the expected error about differing data, because the simulator stops when a node logs an
                // error.
                scenario.cluster.failures.removeAll { $0.contains("differ from") }
            }
            #expect(scenario.sum { UInt64($0.disputes.keyCount) } == 2)
            let other = scenario.cluster.slots[0].number
            scenario.node(1).stack.request(.takeCopy(node: other, key: nil), scenario.cluster.moment(1))
            scenario.pass(3000)
            #expect(scenario.shown("{a}hash").count == 1)
        }

        @Test("Cached sums are not used for a time at which a key has expired")
        func expiry() {
            var regions = Regions(2)
            regions.run(0, "SET k v PX 5000")
            let partition = regions.simulation.nodes[0].partition(Slots.partition("{a}"))
            let now = regions.now
            let sums = [1000, 9000, 2000].map { partition.pointee.digest(before: now + $0, key: (1, 2)).sum }
            #expect(sums[0] != 0 && sums[1] == 0 && sums[2] == sums[0])
        }
    }
#endif
