/// Packing of patches while a member is away: each rule ends as it should, and otherwise without the rule.
#if DEBUG
    import A2Base
    import A2CRDT
    import A2Keyspace
    import A2RESP
    import A2TestSupport
    import Testing

    @testable import A2Simulator

    @Suite struct PatchPackingTests {
        struct Rule: Sendable, CustomStringConvertible {
            let story: Story
            let without: Faults
            /// The cluster sizes with which the story is played. The last member is away, or is the second author.
            let sizes: [Int]
            var description: String { story.description }

            init(_ name: String, without: Faults, steps: String, answer: String, sizes: [Int] = [2, 3]) {
                story = Story(name, steps: steps, question: "GET k", answer: answer)
                self.without = without
                self.sizes = sizes
            }
        }

        /// In the steps, "away" lets eleven seconds pass. "0 fill" makes node 0 patch the first byte until packing is
        /// due. "pack 0 1" lets these nodes treat each other as connected, and exchange frames and heartbeats.
        static let rules = [
            Rule(
                "a pack leaves out what others have overwritten", without: .packsOverwritten,
                steps: "away; 0 SETRANGE k 1 aa; 1 SETRANGE k 1 b; 0 fill; pack 0 1", answer: "-ba", sizes: [3]),
            Rule(
                "a pack adds nothing where a DEL has removed its range", without: .packsWithoutLast,
                steps: "away; 0 SETRANGE k 1 a; 0 fill; 0>1; 1 DEL k; pack 0", answer: ""),
            Rule(
                "patches that the absent member may have are not packed", without: .packsOldPatches,
                steps: "0 SETRANGE k 0 old; 0>1; away; 1 DEL k; 0 fill; pack 0", answer: "-"),
            Rule(
                "patches that a linked member lacks are not packed", without: .packsUnshared,
                steps: "away; 0 SETRANGE k 0 old; 0>1; 1 DEL k; 0 fill; linked 0 1", answer: "-"),
            Rule(
                "APPENDs keep their order", without: .packsAppendsAcross,
                steps: "away; 0 APPEND k -a; 0 APPEND k b; 1 APPEND k c; 0 APPEND k d; 0 fill; pack 0 1",
                answer: "-abcd", sizes: [3]),
            Rule(
                "the absent member's patch stands before a pack", without: .neverPacks,
                steps: "away; 0 APPEND k a; 1 APPEND k x; 0 APPEND k b; 0 fill; pack 0", answer: "-ab"),
            Rule(
                "a DEL of a part of a pack removes none of it", without: .neverPacks,
                steps: "away; 0 SETRANGE k 1 a; 0>1; 1 DEL k; 0 fill; pack 0", answer: "-a"),
        ]

        @Test("A rule holds by frames and by states, and is needed", arguments: rules, [false, true])
        func rule(rule: Rule, byStates: Bool) {
            for members in rule.sizes {
                #expect(
                    outcome(rule.story, members: members, faults: [], byStates: byStates) == [rule.story.answer],
                    "\(members) members")
                #expect(
                    outcome(rule.story, members: members, faults: rule.without, byStates: false) != [rule.story.answer],
                    "\(members) members")
            }
        }

        private func outcome(_ story: Story, members: Int, faults: Faults, byStates: Bool) -> Set<String> {
            var regions = Regions(members, without: faults)
            for step in story.steps { regions.playPacking(step) }
            if byStates { regions.exchangeStates() } else { regions.synchronize() }
            let answers = regions.answers(story.question)
            regions.settle()
            return answers.union(regions.answers(story.question)).union(regions.simulation.failures)
        }

        @Test(
            "Memory follows the value on the author and on its peer", .longRunning,
            arguments: ["SETBIT k # 1", "SETRANGE k # ab", "APPEND k x", "PFADD k #"], [true, false])
        func memory(command: String, packs: Bool) {
            var regions = Regions(3, without: packs ? [] : .neverPacks)
            regions.playPacking("away")
            for number in 0..<500 {
                // Two regions write, except where their APPENDs would interleave.
                let node = command.hasPrefix("APPEND") ? 0 : number % 2
                regions.run(node, command.replacing("#", with: "\(number)"))
                if number % 20 == 19 { regions.playPacking("pack 0 1") }
            }
            for node in 0..<2 {
                let bytes = regions.state(node).footprintBytes
                #expect((bytes < 20_000) == packs, "\(bytes) bytes")
            }
            let value = regions.run(0, "GET k")
            regions.sendState(from: 1, to: 2)
            for node in 1..<3 { #expect(regions.run(node, "GET k") == value) }
            regions.synchronize()
            regions.settle()
            #expect(regions.shown().count == 1)
            #expect(regions.run(0, "GET k") == value)
        }

        @Test("A pack does not fail a WATCH")
        func watch() {
            var regions = Regions(3)
            for step in ["away", "0 fill", "0>1", "0 WATCH k", "1 WATCH k", "pack 0 1"] { regions.playPacking(step) }
            #expect(regions.state(1).cell.patches.count == 1)
            for node in 0..<2 {
                regions.run(node, "MULTI")
                #expect(regions.run(node, "EXEC") == .array([]))
            }
        }

        @Test("Linked nodes pack when the third has died, and it catches up", .longRunning)
        func overLinks() {
            let scenario = DirectedScenario.mesh(3)
            for node in 0..<2 { scenario.part(node, 2) }
            scenario.pass(11_000)
            for number in 0..<200 { scenario.run(number % 2, "SETBIT {a}c \(number) 1") }
            scenario.pass(1000)
            for node in 0..<2 { #expect(scenario.node(node).core.packsWritten > 0) }
            for node in 0..<2 { scenario.join(node, 2) }
            #expect(scenario.rest() == [])
            #expect(scenario.run(2, "BITCOUNT {a}c") == .integer(200))
        }

        @Test("Nodes that pack all the time agree with one that never settles", .longRunning, arguments: [2, 3])
        func randomFrames(members: Int) {
            var packs = 0
            for seed in 0..<max(SimulationTests.seedsPerBatch / 4, 1) {
                var plan = SimulationPlan(members: members, steps: 240)
                plan.types = .patches
                plan.faults = .packsEagerly
                var simulation = Simulation(seed: seed, plan: plan)
                simulation.run()
                #expect(simulation.failures == [], "seed \(seed)")
                packs += simulation.nodes.reduce(0) { $0 + $1.packsWritten }
            }
            #expect(packs > 0)
        }

        @Test(
            "So do clusters with states, snapshots and crashes", .longRunning,
            arguments: [ClusterPlan.Profile.partitions, .slowWalks, .diskEverything])
        func randomClusters(profile: ClusterPlan.Profile) {
            var packs = 0
            for seed in Search.seeds(count: 3) {
                var plan = ClusterTests.plan(profile, seed: seed)
                plan.patchesMostly = true
                plan.mergeFaults = .packsEagerly
                plan.clientMilliseconds = 10
                let cluster = Cluster(seed: seed, plan: plan)
                cluster.run()
                #expect(cluster.failures == [], "seed \(seed)")
                packs += cluster.slots.reduce(0) { $0 + ($1.node?.core.packsWritten ?? 0) }
            }
            // Only the nodes that run at the end are counted, and the other profiles restart them often.
            if profile == .partitions { #expect(packs > 0) }
        }
    }

    extension Regions {
        fileprivate init(_ members: Int, without faults: Faults) {
            var plan = SimulationPlan(members: members)
            plan.networkFails = false
            plan.faults = faults
            self.init(plan)
            settle()
        }

        fileprivate mutating func playPacking(_ step: String) {
            let nodes = step.compactMap(\.wholeNumberValue)
            if step == "away" {
                simulation.now += 11_000
            } else if step.hasSuffix("fill") {
                for _ in 0..<50 { run(nodes[0], "SETRANGE k 0 -") }
            } else if step.hasPrefix("pack") || step.hasPrefix("linked") {
                // With "linked" only the first node acts, and hears nothing from the others.
                pack(step.hasPrefix("pack") ? nodes : [nodes[0]], linked: nodes)
            } else {
                play(step)
            }
        }

        private mutating func pack(_ nodes: [Int], linked: [Int]) {
            for node in nodes { simulation.nodes[node].linked = linked.map { simulation.nodes[$0].replica } }
            for _ in 0..<3 {
                simulation.now += 1
                for node in nodes { simulation.heartbeat(node) }
                for origin in nodes { for node in nodes { while simulation.deliver(from: origin, to: node) {} } }
            }
            for node in nodes { simulation.nodes[node].linked = nil }
        }
    }
#endif
