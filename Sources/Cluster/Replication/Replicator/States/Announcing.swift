/// Schedules heartbeats, and tracks which of their fences and cuts are durable.
import A2Base
import A2Membership

struct HeartbeatPace {
    private(set) var nextDue: MonotonicTime = .zero
    /// The end of the backlog at the last heartbeat. `framesApplied` is the count of applied frames at that time.
    private var position: UInt64 = 0
    private var framesApplied: UInt64 = 0

    mutating func start(_ now: Moment) { nextDue = now.monotonic }

    /// Plans the next heartbeat: sooner if the node has written or applied anything since the last.
    mutating func beat(
        position: UInt64, framesApplied: UInt64, memberCount: Int, _ settings: ReplicationSettings, _ now: Moment
    ) {
        let isBusy = position != self.position || framesApplied != self.framesApplied
        self.position = position
        self.framesApplied = framesApplied
        nextDue =
            now.monotonic + Self.intervalMilliseconds(isBusy: isBusy, memberCount: memberCount, settings)
    }

    /// A heartbeat lists every member and goes to every member, so a large cluster sends them less often.
    static func intervalMilliseconds(isBusy: Bool, memberCount: Int, _ settings: ReplicationSettings) -> Int64 {
        let usual = isBusy ? settings.timing.heartbeatBusyMilliseconds : settings.timing.heartbeatIdleMilliseconds
        return isLarge(memberCount: memberCount) ? max(usual, 10 * Int64(memberCount)) : usual
    }

    static func isLarge(memberCount: Int) -> Bool { memberCount > 25 }

    /// Notes the backlog's end after the heartbeat's own log entries, so that they do not count as activity.
    mutating func skip(to position: UInt64) { self.position = position }
}

/// The cuts that were last logged, and the entries logged since.
struct CutsEntered {
    private var cut = Stamp.zero
    private var settleCut = Stamp.zero
    private var fences = VersionVector()
    private var unixMilliseconds = Int64.min
    /// The end of the backlog at the last check.
    private(set) var position: UInt64 = 0
    /// No write in the log is later than this.
    private var newsMilliseconds = Int64.max
    /// Other entries have been logged since the cuts were last logged.
    private var hasNews = false

    mutating func noteNews(upTo position: UInt64, latestMilliseconds: Int64) {
        self.position = position
        newsMilliseconds = latestMilliseconds
        hasNews = true
    }

    /// Whether the cut or the fences should be logged. Once the logged fences cover every write in the log, later ones
    /// add nothing and would fill an idle node's disk.
    func lacks(cut newCut: Stamp, fences newFences: VersionVector) -> Bool {
        hasNews || isWorthEntering(newCut, over: cut)
            || newFences.stamps.contains { isWorthEntering($0, over: fences[$0.replica]) }
    }

    func lacks(settleCut newCut: Stamp) -> Bool { isWorthEntering(newCut, over: settleCut) }

    /// Whether the cuts were last logged at least a second ago, or the clock has been set back since.
    func isOld(nowMilliseconds now: Int64) -> Bool { now >= unixMilliseconds + 1000 || now < unixMilliseconds }

    private func isWorthEntering(_ stamp: Stamp, over entered: Stamp) -> Bool {
        stamp > entered && entered.unixMilliseconds <= newsMilliseconds
    }

    mutating func note(_ stability: Stability, fences: VersionVector, position: UInt64, nowMilliseconds: Int64) {
        cut = stability.cut
        settleCut = stability.settleCut
        self.fences = fences
        self.position = position
        unixMilliseconds = nowMilliseconds
        hasNews = false
    }
}

/// The fences and the cut that this node announces. Peers settle on the assumption that it has everything up to them, in
/// all its partitions and even after a crash.
struct Announcing {
    private var fences = DurableProgress<VersionVector>(VersionVector())
    private var cut = DurableProgress<Stamp>(.zero)
    /// While a partition is unconfirmed, the node announces no later fences of other replicas than these.
    var pausedFences: VersionVector?
    var cutsEntered = CutsEntered()

    /// Notes the progress at a position of the log, and returns the part that may be announced. Without a log,
    /// `durablePosition` is nil.
    mutating func advance(
        fences applied: VersionVector, of own: Replica, cut reached: Stamp, at position: UInt64,
        durablePosition: UInt64?
    ) -> (fences: VersionVector, cut: Stamp) {
        var held = pausedFences ?? applied
        if pausedFences != nil { held.advance(to: applied[own]) }
        guard let durablePosition else { return (held, reached) }
        fences.note(held, at: position)
        cut.note(reached, at: position)
        fences.advance(to: durablePosition)
        cut.advance(to: durablePosition)
        return (fences.latest, cut.latest)
    }
}
