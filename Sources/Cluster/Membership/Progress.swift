/// Whether a node that is running also gets its work done. All times are milliseconds of the monotonic clock.
///
/// A node is *stuck* while its log makes no progress or its links lose packets, which it reports itself, or while it is
/// heard but acknowledges nothing. The failure detector calls it *stalled* only if other nodes do better, and keeps
/// that verdict for the duration of a `Probation`.
import A2Base

/// How long a node may take to answer, or its disk to finish one step.
let stuckMillisecondsMin: Int64 = 2000

/// Keeps a verdict in force after its last evidence. Each relapse doubles that time, so that it does not flap.
struct Probation: Sendable {
    private var end: MonotonicTime?
    private var lengthMilliseconds: Int64 = 0

    private static let lengthMillisecondsMin: Int64 = 5000
    private static let lengthMillisecondsMax: Int64 = 80_000
    private static let relapseMillisecondsMax: Int64 = 20_000

    func isActive(_ present: MonotonicTime) -> Bool { present < (end ?? .distantPast) }

    mutating func extend(_ present: MonotonicTime) {
        if !isActive(present) {
            let isRelapse = end.map { present - $0 < Self.relapseMillisecondsMax } ?? false
            lengthMilliseconds =
                isRelapse ? min(2 * lengthMilliseconds, Self.lengthMillisecondsMax) : Self.lengthMillisecondsMin
        }
        end = present + lengthMilliseconds
    }
}

struct PeerProgress: Sendable {
    var probation = Probation()
    /// How long the peer has kept sending messages without answering a heartbeat; nil if no answer is outstanding.
    private var unansweredMilliseconds: Int64?
    private var reportedUntil = MonotonicTime.distantPast

    /// How long a peer's report of its own stall stays valid. A stalled node repeats the report twice a second.
    private static let reportMillisecondsMax: Int64 = 1500

    mutating func expectAnswer() { unansweredMilliseconds = unansweredMilliseconds ?? 0 }

    mutating func noteAnswer() { unansweredMilliseconds = nil }

    mutating func noteHeard(milliseconds: Int64) { unansweredMilliseconds? += milliseconds }

    mutating func noteReport(_ present: MonotonicTime) { reportedUntil = present + Self.reportMillisecondsMax }

    func reportsStall(_ present: MonotonicTime) -> Bool { present < reportedUntil }

    func isStuck(_ present: MonotonicTime, roundTrip: RoundTrip) -> Bool {
        reportsStall(present)
            || (unansweredMilliseconds ?? 0) > stuckMillisecondsMin + min(roundTrip.milliseconds, stuckMillisecondsMin)
    }
}

/// The progress of this node's own log.
struct DiskProgress: Sendable {
    var probation = Probation()
    /// The steps that the log has finished; 0 without a log.
    var stepCount: UInt64 = 0 { didSet { if stepCount != oldValue { idleMilliseconds = 0 } } }
    var idleMilliseconds: Int64 = 0

    /// Whether the log has missed a step. Even an idle log makes two steps a second.
    var isLate: Bool { stepCount > 0 && idleMilliseconds > 700 }
    var isStuck: Bool { stepCount > 0 && idleMilliseconds > stuckMillisecondsMin }
}
