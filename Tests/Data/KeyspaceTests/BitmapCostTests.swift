/// A bitmap that is written all the time while a member is away.
#if DEBUG
    import A2Base
    import A2TestSupport
    import Testing

    @testable import A2Keyspace

    @Suite(.longRunning) struct BitmapCostTests {
        @Test("The 100,000th SETBIT costs at most twice the average of the first thousand, also on the peer")
        func hundredThousandBits() throws {
            let nodes = pair()
            let name = Array("k".utf8)
            var firstThousand = 0
            for number in 1...100_000 {
                let before = Table.visits
                nodes[0].write(PartitionBench.start) { bench in
                    // Writes without a draft, as a command outside a transaction does.
                    bench.context.pointee.drafts = false
                    bench.with(name) { key in
                        _ = key.peek()
                        key.setBit(at: number * 7, to: true)
                    }
                }
                guard let frame = nodes[0].sent.popLast(), nodes[1].receive(frame, PartitionBench.start) == .applied
                else {
                    Issue.record("SETBIT \(number) has not reached the peer")
                    return
                }
                let visits = Table.visits - before
                if number <= 1000 { firstThousand += visits }
                // Checked on the way, so that a quadratic cost ends the test early.
                if number.isMultiple(of: 2000) { try #require(visits * 1000 <= 2 * firstThousand, "SETBIT \(number)") }
            }
            #expect(nodes[0].shown("k") == nodes[1].shown("k"))
        }
    }
#endif
