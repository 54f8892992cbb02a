/// Packed patches in states that overtake frames, are written in slices, or reach a node that has lost its memory.
#if DEBUG
    import A2CRDT
    import A2TestSupport
    import Testing

    @Suite(.longRunning) struct PackedStateTests {
        @Test("Replicas that pack agree with one that only applies frames", arguments: [2, 3])
        func agreement(members: Int) {
            var packFrames = 0
            for seed: UInt64 in 0..<60 {
                var plan = FleetPlan()
                plan.members = members
                plan.packs = true
                plan.faults = .packsEagerly
                var fleet = Fleet(seed: seed, plan: plan)
                fleet.run()
                #expect(fleet.failures == [], "seed \(seed)")
                packFrames += fleet.packFrames
            }
            #expect(packFrames > 30, "packing hardly happened")
        }
    }
#endif
