/// Measures how long a loop's clients wait for their replies; see `WaitCause`.
///
/// Most requests are answered in the turn that reads them. These are only counted, and the clock is read once for all of
/// them at the end of the turn. A connection gets a time of its own when its reply is delayed beyond that.
import A2Base
import A2NodeState
import A2OS

/// A connection's requests that have not been measured yet.
struct UnansweredRequests {
    /// The connection's `commandCount` at its last reply.
    fileprivate var answeredCount = 0
    /// The start of the turn in which they began to wait; 0 unless they were delayed.
    fileprivate var sinceTicks: UInt64 = 0
    fileprivate var cause = WaitCause.execution
}

struct WaitMeter {
    private let tickRate: TickRate
    private let statistics: LoopStatistics
    private let ticksPerMillisecond: UInt64
    /// When the loop should have woken up at the latest.
    private var dueTicks = UInt64.max
    private var turnTicks: UInt64 = 0
    private var turnCause = WaitCause.execution
    /// The requests that this turn has read and answered.
    private var promptCount = 0

    /// A timer of a busy machine may be this late.
    private static var toleranceMilliseconds: UInt64 { 20 }

    init(_ statistics: LoopStatistics, _ tickRate: TickRate) {
        self.statistics = statistics
        self.tickRate = tickRate
        ticksPerMillisecond = tickRate.ticks(microseconds: 1000) + 1
    }

    @inline(__always)
    mutating func beginSleep(milliseconds: Int) {
        let allowed = UInt64(truncatingIfNeeded: milliseconds) &+ Self.toleranceMilliseconds
        dueTicks = SystemClock.ticks &+ allowed &* ticksPerMillisecond
    }

    var hasOverslept: Bool { SystemClock.ticks > dueTicks }

    /// Requests wait in their sockets while the process does not run, so a late turn counts from when it was due.
    @inline(__always)
    mutating func beginTurn() {
        turnTicks = SystemClock.ticks
        turnCause = .execution
        if turnTicks > dueTicks { backdateTurn() }
    }

    @inline(never)
    private mutating func backdateTurn() {
        statistics.countOverslept(ticks: turnTicks - dueTicks)
        turnTicks = dueTicks
        turnCause = .cpu
    }

    /// Call when the turn's replies have been sent.
    @inline(__always)
    mutating func endTurn() {
        if promptCount > 0 { record(exchange(&promptCount, with: 0), sinceTicks: turnTicks, cause: turnCause) }
    }

    /// Records that the connection's reply is delayed. `cause` is nil for a wait that is not measured, such as BLPOP's.
    func noteDelay(of connection: UnsafeMutablePointer<ClientConnection>, cause: WaitCause?) {
        // A forwarded command is measured on the client's own node, not on the node that hosts it.
        guard let cause, !connection.session.pointee.spread.isHosted else { return ignore(connection) }
        if connection.pointee.unanswered.sinceTicks == 0 { connection.pointee.unanswered.sinceTicks = turnTicks }
        connection.pointee.unanswered.cause = cause
    }

    func ignore(_ connection: UnsafeMutablePointer<ClientConnection>) {
        connection.pointee.unanswered = UnansweredRequests(answeredCount: connection.pointee.commandCount)
    }

    /// Call when the connection's replies are offered to its socket.
    @inline(__always)
    mutating func noteReplies(to connection: UnsafeMutablePointer<ClientConnection>) {
        let count = connection.pointee.commandCount &- connection.pointee.unanswered.answeredCount
        connection.pointee.unanswered.answeredCount = connection.pointee.commandCount
        if connection.pointee.unanswered.sinceTicks != 0 { return noteDelayedReplies(count, to: connection) }
        if connection.pointee.isOfApplication { promptCount &+= count }
    }

    @inline(never)
    private func noteDelayedReplies(_ count: Int, to connection: UnsafeMutablePointer<ClientConnection>) {
        let waiting = connection.pointee.unanswered
        if connection.pointee.isSuspended, count == 0 { return }
        // The later requests of a pipeline begin their own wait.
        connection.pointee.unanswered.sinceTicks = connection.pointee.isSuspended ? turnTicks : 0
        guard connection.pointee.isOfApplication else { return }
        record(max(count, 1), sinceTicks: waiting.sinceTicks, cause: waiting.cause)
    }

    @inline(__always)
    private func record(_ count: Int, sinceTicks: UInt64, cause: WaitCause) {
        let ticks = max(SystemClock.ticks, sinceTicks) &- sinceTicks
        statistics.countWaits(count, ticks: ticks, cause: cause)
    }

    /// The duration and cause of the delay of an application's request on this connection; nil if none is delayed.
    func wait(of connection: UnsafeMutablePointer<ClientConnection>) -> OldestWait? {
        let waiting = connection.pointee.unanswered
        guard waiting.sinceTicks != 0, connection.pointee.isSuspended || connection.pointee.isAwaitingSync else {
            return nil
        }
        // A command that has not been admitted is not the connection's last command yet.
        guard connection.pointee.isOfApplication || connection.pointee.waitTraits.trigger == .admissionChanged else {
            return nil
        }
        let microseconds = tickRate.microseconds(
            max(turnTicks, waiting.sinceTicks) - waiting.sinceTicks)
        return OldestWait(milliseconds: Int64(clamping: microseconds / 1000), cause: waiting.cause)
    }
}

extension ClientConnection {
    @inline(__always)
    fileprivate var isOfApplication: Bool { lastCommand?.pointee.flags.contains(.ofApplications) != false }
}
