/// The rule by which a node judges its clock. All times are seconds from the start, and clocks are given by their error.
import A2Base
import Testing

@testable import A2Membership

private struct Judge {
    private static let start: Int64 = 1_800_000_000_000

    var clock = ClusterClock(limitMilliseconds: 60_000)
    var second: Int64 = 0
    var error: Int64
    var peers: [UInt8] = [2, 3, 4, 5]

    /// The node has stopped at the second `stopped`.
    init(error: Int64 = 0, stopped: Int64 = -10) {
        self.error = error
        clock.resume(lease: Self.time(stopped), cut: .zero, now)
    }

    static func time(_ second: Int64) -> UnixTime { UnixTime(milliseconds: start + second * 1000) }

    var now: Moment {
        Moment(
            machine: Self.time(second + error), monotonic: MonotonicTime(milliseconds: 5000 + second * 1000),
            raw: RawTime(milliseconds: 0), clusterLead: clock.lead)
    }

    /// Hears the peers 2, 3 and so on.
    mutating func hear(_ errors: [Int64], delay: Int64 = 0) {
        for (node, error) in zip(peers, errors) {
            clock.hear(node, showing: Self.time(second - delay + error), sentAfter: now.monotonic + -delay * 1000, now)
        }
    }

    /// The error of the time by which the node writes; nil if it rejects writes.
    mutating func errorOfWrites(latestStamp: Int64 = -1_000_000) -> Int64? {
        clock.judge(among: peers, now)
        return clock.refusal(latestStamp: Self.time(latestStamp), now) == nil
            ? (now.unix - Self.time(second)) / 1000 : nil
    }

    func follows(stampAt second: Int64) -> Bool {
        clock.latestFollowed(now).unixMilliseconds >= Self.time(second).milliseconds
    }
}

@Suite struct ClusterClockTests {
    @Test(
        "A starting node uses the median, or its own clock if that is later by no more than the limit",
        arguments: [
            (0, [0, 0], 0), (-3600, [0, 0], 0), (-5, [0, 0], 0), (60, [0, 0], 60), (61, [0, 0], nil),
            (0, [3600, 0], 0), (0, [-3600, 0], 0), (0, [3600, -3600], 0), (-3600, [0, 0, 3600], 0),
        ] as [(Int64, [Int64], Int64?)])
    func median(own: Int64, peers: [Int64], expected: Int64?) {
        var judge = Judge(error: own)
        judge.hear(peers)
        #expect(judge.errorOfWrites() == expected)
    }

    @Test(
        "Of two clocks, the disk decides; otherwise the one that is far ahead rejects writes",
        arguments: [
            (-3600, 0, -10, 0), (0, -3600, -10, 0), (3600, 0, -10, nil), (0, 3600, -10, 0), (0, -3600, -7200, nil),
            (-45, 0, -10, 0), (0, -45, -10, 0),
        ] as [(Int64, Int64, Int64, Int64?)])
    func twoClocks(own: Int64, peer: Int64, stopped: Int64, expected: Int64?) {
        var judge = Judge(error: own, stopped: stopped)
        judge.hear([peer])
        #expect(judge.errorOfWrites() == expected)
    }

    @Test(
        "A node that has heard no peer follows its clock, unless that is behind its disk",
        arguments: [(3600, 3600), (-70, -70), (-71, nil)] as [(Int64, Int64?)])
    func unknown(own: Int64, expected: Int64?) {
        var judge = Judge(error: own)
        #expect(judge.errorOfWrites() == expected)
        #expect(judge.clock.awaitsPeers)
        judge.peers = []
        #expect(judge.errorOfWrites(latestStamp: 7200) == own)
        #expect(!judge.clock.awaitsPeers)
    }

    @Test("A step shows while all peers are silent", arguments: [[0], [0, 0]] as [[Int64]]) func step(peers: [Int64]) {
        var judge = Judge()
        judge.hear(peers)
        #expect(judge.errorOfWrites() == 0)
        judge.second = 10_000
        for (error, expected) in [(3600, nil), (0, 0), (-3600, 0), (30, 30)] as [(Int64, Int64?)] {
            judge.error = error
            #expect(judge.errorOfWrites() == expected)
        }
    }

    @Test("Of two clocks that drift apart, only the later one rejects writes", arguments: [-1, 1] as [Int64])
    func drift(sign: Int64) {
        var right = Judge()
        var drifting = Judge()
        var verdicts: [Bool] = []
        for error in (0...100).map({ sign * $0 }) {
            drifting.error = error
            right.hear([error])
            drifting.hear([0])
            verdicts = [right.errorOfWrites() != nil, drifting.errorOfWrites() != nil]
        }
        #expect(verdicts == [sign > 0, sign < 0])
    }

    @Test("Messages that have waited make no clock look wrong") func delay() {
        var judge = Judge()
        judge.hear([0, 0], delay: 300)
        #expect(judge.errorOfWrites() == 0)
        #expect(judge.clock.errorMilliseconds(judge.now) == 0)
    }

    @Test("A delayed message does not undo what a quick one has shown") func narrowing() {
        var judge = Judge(error: -30)
        judge.hear([0, 0])
        judge.hear([0, 0], delay: 20)
        #expect(judge.errorOfWrites() == 0)
    }

    @Test("Stamps are followed up to the limit, which stays when all clocks are set back") func stamps() {
        var judge = Judge()
        judge.hear([0, 0])
        for error: Int64 in [0, -3600] {
            judge.error = error
            judge.hear([error, error])
            #expect(judge.errorOfWrites(latestStamp: 60) == error)
            #expect(judge.errorOfWrites(latestStamp: 61) == nil)
            #expect(judge.follows(stampAt: 60))
            #expect(!judge.follows(stampAt: 61))
        }
    }

    @Test("A leap of the node's own clock does not raise the limit for later") func leap() {
        var judge = Judge(error: 3600)
        _ = judge.errorOfWrites()
        judge.hear([0, 0])
        _ = judge.errorOfWrites()
        judge.error = 0
        #expect(!judge.follows(stampAt: 61))
    }

    @Test("A clock that is unset or impossible has no vote", arguments: [Int64.min, 1000, .max])
    func impossible(milliseconds: Int64) {
        var judge = Judge()
        judge.hear([-3600, -3600])
        for node: UInt8 in [2, 3] {
            judge.clock.hear(
                node, showing: UnixTime(milliseconds: milliseconds), sentAfter: judge.now.monotonic, judge.now)
        }
        #expect(judge.errorOfWrites() == 0)
        #expect(judge.clock.verdict == .unknown)
    }
}
