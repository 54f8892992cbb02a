/// Observers of invariants, and the record of probes.
import A2Base
import Testing

#if DEBUG
    @Suite struct InvariantTests {
        @Test("The innermost observer gets a violation, and the code continues") func observers() {
            var outer: [String] = []
            var inner: [String] = []
            let results = Invariants.observe(
                { outer.append($0) },
                during: {
                    let first = Invariants.observe({ inner.append($0) }, during: { invariant(false, "first") })
                    return [first, invariant(true, "second"), invariant(false, "third")]
                })
            #expect(results == [false, true, false])
            #expect(inner.map { $0.hasPrefix("violated invariant: first") } == [true])
            #expect(outer.map { $0.hasPrefix("violated invariant: third") } == [true])
            #expect(!Invariants.isObserved)
        }

        @Test("A probe is recorded when it is passed") func probes() {
            #expect(!Probes.reached.contains("a test passes a probe"))
            probe("a test passes a probe")
            #expect(Probes.reached.contains("a test passes a probe"))
        }
    }
#endif
