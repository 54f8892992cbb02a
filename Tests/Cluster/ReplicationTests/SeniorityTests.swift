/// Which node Sentinel clients are sent to: when a node keeps its seniority, and when that starts again from zero.
import A2Base
import A2Membership
import Testing

@Suite struct SeniorityTests {
    @Test("The region's majority decides, then the cluster's") func sides() {
        #expect(Seniority.Side(region: [true, false], elsewhere: [false, false, false]) == .larger)
        #expect(Seniority.Side(region: [false, false], elsewhere: [true, true, true]) == .smaller)
        #expect(Seniority.Side(region: [false], elsewhere: [true]) == .larger)
        #expect(Seniority.Side(region: [false], elsewhere: []) == .equal)
    }

    /// One step every second, from second 1 on. Returns the second since which the node counts as ready.
    private func readySecond(_ steps: [(side: Seniority.Side, clientBytes: UInt64)]) -> UInt64 {
        var seniority = Seniority()
        for (index, step) in steps.enumerated() {
            let time = Int64(index + 1) * 1000
            seniority.update(
                isReady: true, side: step.side, clientBytes: step.clientBytes,
                Moment(unixMilliseconds: time, monotonicMilliseconds: time))
        }
        return seniority.readyUnixMilliseconds / 1000
    }

    @Test("A node on the smaller side starts again, once") func minority() {
        #expect(readySecond([(.larger, 0), (.larger, 0), (.larger, 0)]) == 1)
        #expect(readySecond([(.larger, 0), (.smaller, 1), (.smaller, 2), (.larger, 3)]) == 2)
    }

    @Test("Of two equal sides, the one that clients still reach keeps its place") func tie() {
        #expect(readySecond([(.larger, 0), (.equal, 5), (.equal, 6), (.equal, 6), (.larger, 6)]) == 1)
        #expect(readySecond([(.larger, 0), (.equal, 5), (.equal, 5), (.equal, 5), (.larger, 6)]) == 3)
    }
}
