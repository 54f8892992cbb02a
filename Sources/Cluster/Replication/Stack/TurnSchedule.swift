/// Decides when a turn only has to send and merge frames, so that a busy node runs the other protocols less often.
import A2Base
import A2Membership

struct TurnSchedule {
    private var lastFull = MonotonicTime.distantPast
    private var timersDue = MonotonicTime.distantPast
    private var durablePosition: UInt64?
    private var traffic: UInt64 = 0

    /// The protocols that poll for the effects of frames are delayed by this much, and by twice as much at most.
    private static let pollMilliseconds: Int64 = 20

    /// Whether this turn only has to send and merge frames. `traffic` changes with every frame or published message.
    mutating func isStreamTurn(traffic: UInt64, durablePosition: UInt64?, _ now: Moment) -> Bool {
        let isSynced = exchange(&self.durablePosition, with: durablePosition) != durablePosition
        return exchange(&self.traffic, with: traffic) != traffic && !isSynced
            && now.monotonic < min(timersDue, lastFull + Self.pollMilliseconds)
    }

    mutating func noteFullTurn(timersDue: MonotonicTime, _ now: Moment) {
        self.timersDue = timersDue
        lastFull = now.monotonic
    }

    /// After a stream turn: when the next full one is due.
    var due: MonotonicTime { min(timersDue, lastFull + 2 * Self.pollMilliseconds) }
}
