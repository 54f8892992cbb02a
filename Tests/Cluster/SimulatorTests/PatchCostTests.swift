/// The work of a patch does not grow with the patches before it, although nothing settles.
#if DEBUG
    import A2Execution
    import A2Base
    import A2TestSupport
    import Testing

    @testable import A2CRDT
    @testable import A2Keyspace
    @testable import A2Simulator

    @Suite(.longRunning) struct PatchCostTests {
        struct Load: Sendable, CustomStringConvertible {
            let description: String
            var setup: [String] = []
            /// The steps of one round, as in a `Story`. "#" stands for a number that grows.
            let round: [String]
        }

        static let loads = [
            Load(description: "SETBIT", round: ["0 SETBIT k # 1"]),
            Load(description: "SETRANGE", setup: ["0 SET k v", "settle"], round: ["0 SETRANGE k # ab"]),
            Load(description: "BITFIELD", round: ["0 BITFIELD k INCRBY u8 # 1 SET u8 90000 1"]),
            Load(description: "APPEND behind INCR", setup: ["0 INCR k"], round: ["0 APPEND k #"]),
            Load(description: "PFADD", round: ["0 PFADD k #"]),
            Load(description: "with EXPIRE", round: ["0 SETBIT k # 1", "0 EXPIRE k 900"]),
            Load(description: "in a MULTI", round: ["0 MULTI", "0 SETBIT k # 1", "0 EXPIRE k 900", "0 EXEC"]),
            Load(
                description: "on concurrent SETs", setup: ["0 SET k a", "1 SET k b", "sync"], round: ["0 APPEND k #"]),
            Load(description: "SETBIT in two regions", round: ["0 SETBIT k # 1", "1 SETBIT k # 0"]),
            Load(description: "APPEND in two regions", round: ["0 APPEND k a#", "1 APPEND k b#"]),
        ]

        /// Node 2 is away. The measured work is that of the author, of its peer, and of a reader on each of them.
        @Test("Late rounds cost what early rounds cost", arguments: loads)
        func cost(load: Load) {
            var regions = Regions(3)
            for step in load.setup { regions.play(step) }
            var visits = [Int]()
            var moves = 0
            for number in 0..<400 {
                let before = (visits: Table.visits, addresses: addresses(regions))
                for step in load.round { regions.play(step.replacing("#", with: "\(number * 7)")) }
                for step in ["0>1", "1>0", "0 GETBIT k 1", "1 GETBIT k 1"] { regions.play(step) }
                visits.append(Table.visits - before.visits)
                if addresses(regions) != before.addresses { moves += 1 }
            }
            #expect(visits.suffix(20).reduce(0, +) <= 2 * visits.prefix(20).reduce(0, +), "\(visits)")
            // The list of patches moves when it outgrows its capacity, and whenever it is copied.
            #expect(moves < 30)
            regions.synchronize()
            #expect(regions.answers("GET k").count == 1)
        }

        @Test(
            "A peer's write costs the same however many local ones were made while it was under way",
            arguments: ["SETBIT k # 1", "PFADD k #"])
        func concurrent(command: String) {
            func visitsPerWrite(count: Int) -> Int {
                var regions = Regions(3)
                for number in 0..<2 * count {
                    regions.play("\(number % 2) " + command.replacing("#", with: "\(number * 7)"))
                }
                let before = Table.visits
                while regions.simulation.deliver(from: 0, to: 1) {}
                let visits = Table.visits - before
                regions.synchronize()
                #expect(regions.answers("GET k").count == 1)
                return visits / count
            }
            let few = visitsPerWrite(count: 40)
            let many = visitsPerWrite(count: 640)
            #expect(many <= 2 * few, "\(few) and \(many) visits")
        }

        @Test(
            "The writes of a lagging peer do not each pass all later patches",
            arguments: ["APPEND k #", "SETRANGE k # ab"])
        func lagging(command: String) {
            var regions = Regions(3)
            let count = 1100
            for number in 0..<2 * count {
                regions.play("\(number / count) " + command.replacing("#", with: "\(number)"))
            }
            let before = Table.visits
            while regions.simulation.deliver(from: 0, to: 1) {}
            // Each write takes a few binary searches.
            #expect(Table.visits - before < 50 * count)
            regions.synchronize()
            #expect(regions.answers("GET k").count == 1)
        }

        private func addresses(_ regions: Regions) -> [UInt] {
            (0..<2).map { node in
                regions.state(node).cell.patches.latest.withUnsafeBufferPointer { UInt(bitPattern: $0.baseAddress) }
            }
        }
    }

    extension Regions {
        func state(_ index: Int) -> KeyState {
            let node = simulation.nodes[index]
            let partition = simulation.nodes[index].partition(Self.partition)
            return Array(Self.key.utf8).withView { name in
                KeyHandle(
                    partition: partition, context: node.executor.context, database: 0,
                    hash: partition.pointee.hash(of: name), name: name
                ).state
            }
        }
    }
#endif
