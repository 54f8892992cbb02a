/// The cost of an operation depends on what it changes, however large the collection is.
import A2Execution
import A2NodeState
import A2Replication

#if DEBUG
    import A2Base
    import A2CRDT
    import A2Commands
    import Glibc
    import A2RESP
    import A2TestSupport
    import Testing

    @testable import A2Keyspace
    @testable import A2Simulator

    @Suite(.longRunning) struct LargeCollectionTests {
        struct Kind: Sendable {
            /// `#` stands for the number of an element.
            let fill: String
            let element: String
            let changes: [String]

            func commands(count: Int) -> [String] {
                stride(from: 0, to: count, by: 100).map { first in
                    fill + (first..<first + 100).map { " " + element.replacing("#", with: "\($0)") }.joined()
                }
            }
        }

        static let kinds = [
            Kind(
                fill: "SADD k", element: "m#",
                changes: ["SADD k new", "SADD k m1", "SREM k m2 m3", "SMOVE k l m4", "EXPIRE k 900", "DEL k"]),
            Kind(
                fill: "HSET k", element: "f# 1",
                changes: ["HSET k f1 x", "HINCRBY k f2 1", "HDEL k f2", "HEXPIRE k 900 FIELDS 1 f3"]),
            Kind(
                fill: "ZADD k", element: "# m#",
                changes: ["ZADD k 7 m1", "ZINCRBY k 0.5 m2", "ZPOPMIN k", "ZREMRANGEBYRANK k 5 9"]),
            Kind(
                fill: "RPUSH k", element: "e#",
                changes: ["LPUSH k x", "RPOP k", "LSET k 300 y", "LTRIM k 2 -2", "SET k v"]),
        ]

        private func visits(_ body: () -> Void) -> Int {
            let before = Table.visits
            body()
            return Table.visits - before
        }

        private func writeAndUndo(
            _ partition: UnsafeMutablePointer<Partition>, _ context: UnsafeMutablePointer<ExecutionContext>
        ) {
            context.pointee.drafts = true
            Regions.key.withBytes { name in
                let key = partition.handle(CellPlace(database: 0, key: name), context)
                key.makeCollection(key.type ?? .set)?.elementToChange(ByteView("undone")).set(.bytes(ByteView("1")))
            }
            partition.pointee.undoDraft(&context.pointee)
            context.pointee.endDraft()
        }

        private func costs(_ kind: Kind, count: Int) -> [String: Int] {
            var regions = Regions(2)
            // Turns off the simulator's trial rollbacks of drafts, because the check after each visits every cell.
            regions.simulation.nodes[0].executor.rehearsesRollback = false
            for command in kind.commands(count: count) {
                regions.run(0, command)
                regions.synchronize()
            }
            var costs: [String: Int] = [:]
            let partition = regions.simulation.nodes[0].partition(Slots.partition("{a}"))
            var export = StateExport(.everything)
            var bytes = ByteBuffer()
            export.writeHead(partition, into: &bytes)
            costs["slice of a state"] = visits { _ = export.writeSlice(partition, bucketsMax: 32, into: &bytes) }
            var survey = PartitionSurvey(.total, before: regions.now, key: (1, 2))
            costs["slice of a digest"] = visits { _ = survey.advance(partition, stepsMax: 100) }
            costs["undo"] = visits { writeAndUndo(partition, regions.simulation.nodes[0].executor.context) }
            for command in kind.changes {
                costs[command] = visits { regions.run(0, command) }
                costs["merge of \(command)"] = visits { while regions.simulation.deliver(from: 0, to: 1) {} }
            }
            costs["settling"] = visits {
                for _ in 0..<4 {
                    regions.beat()
                    regions.deliverAmongMembers()
                }
            }
            return costs
        }

        @Test(
            "Writes, undoing, merges, settling and slices look at as many buckets in a large collection as in a small one",
            arguments: kinds)
        func visited(kind: Kind) {
            let count = getenv("A2_SIM_ELEMENTS").flatMap { Int(String(cString: $0)) } ?? 6000
            let small = costs(kind, count: 1000)
            let large = costs(kind, count: count)
            // The slack is for the sampling of 64 entries, whose number of buckets varies. A walk of the large table
            // would take over 1,000.
            for (step, cost) in large { #expect(cost <= small[step, default: 0] + 40, "\(step)") }
        }

        @Test("A state ends although a large collection is last in it")
        func lastInState() {
            var regions = Regions(1)
            let core = regions.simulation.nodes[0]
            let partition = core.partition(Slots.partition("{a}"))
            core.session.pointee.database = partition.pointee.databaseCount - 1
            for command in Self.kinds[0].commands(count: 300) { regions.run(0, command) }
            var export = StateExport(.everything)
            var bytes = ByteBuffer()
            export.writeHead(partition, into: &bytes)
            let isDone = export.writeSlice(partition, bucketsMax: 10_000, into: &bytes)
            #expect(isDone)
        }

        @Test("One field that differs is repaired without sending the hash", arguments: [0, 1])
        func repair(spoiled: Int) {
            let scenario = DirectedScenario.mesh(3, backlogBytes: 1 << 20)
            for command in Self.kinds[1].commands(count: 3000) { scenario.run(0, command) }
            scenario.pass(3000)
            let core = scenario.node(spoiled).core
            _ = core.partition(Slots.partition("k")).pointee.corrupt(
                database: 0, key: ByteView("k"), &core.executor.context.pointee)
            #expect(scenario.shown("k").count == 2)
            let before = scenario.sum { $0.peers[0].bytesReceived + $0.peers[1].bytesReceived }
            scenario.node(0).stack.request(.sync(node: nil), scenario.cluster.moment(0))
            for _ in 0..<10 {
                scenario.pass(100)
                // Discards the expected error about differing data, because the simulator stops when a node logs an
                // error.
                scenario.cluster.failures.removeAll { $0.contains("differ from") }
            }
            #expect(scenario.shown("k").count == 1)
            #expect(scenario.sum { $0.peers[0].bytesReceived + $0.peers[1].bytesReceived } - before < 15_000)
        }
    }
#endif
