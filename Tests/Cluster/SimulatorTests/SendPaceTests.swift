/// When the frames of a light load leave a node, for its own region and for others.
import A2Base
import A2Membership
import Testing

@testable import A2Replication

@Suite struct SendPaceTests {
    /// Writes a frame every `interval` milliseconds, and returns for each the milliseconds until it may leave the
    /// region.
    private func remoteDelays(everyMilliseconds interval: Int64, isAwaited: Bool = false) -> [Int64] {
        var pace = SendPace()
        var written: [Int64] = []
        var delays: [Int64] = []
        for time in 1000..<1000 + 100 * interval {
            if time.isMultiple(of: interval) { written.append(time) }
            let end = UInt64(written.count)
            let sent = pace.end
            let now = Moment(unixMilliseconds: time, monotonicMilliseconds: time)
            pace.advance(tellableEnd: end, awaitedPosition: isAwaited ? end : 0, hasRemoteLinks: true, now)
            if pace.end > sent { pace.noteFramesSent(count: 1) }
            #expect(pace.end == end, "a write must reach its own region at once")
            #expect(pace.remoteEnd == end || pace.nextDue(tellableEnd: end) <= now.monotonic + 4)
            while delays.count < pace.remoteEnd { delays.append(time - written[delays.count]) }
        }
        return delays
    }

    @Test("A steady light load leaves the region in batches")
    func steady() {
        let delays = remoteDelays(everyMilliseconds: 1)
        #expect(delays.max() == 3)
        #expect(delays.count { $0 == 0 } < 40)
    }

    @Test("Sparse writes, and those that a client waits for, leave at once")
    func atOnce() {
        #expect(remoteDelays(everyMilliseconds: 5).max() == 0)
        #expect(remoteDelays(everyMilliseconds: 1, isAwaited: true).max() == 0)
    }
}
