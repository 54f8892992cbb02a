/// The state behind A2.HEALTH: what the rules need of the past, and the latest reports of this node and its peers.
import A2Base
import A2Health

public final class HealthMonitor: Sendable {
    public struct PeerReport: Sendable {
        public let health: NodeHealth
        /// The monotonic time until which the report counts as current.
        fileprivate var expiry: MonotonicTime
        /// A lower bound of how far the peer's wall clock is ahead of this node's. The report's time in transit makes
        /// the lead look smaller than it is.
        public let clockLeadMilliseconds: Int64
    }

    public let activity = Guarded(RecentActivity())
    public let forecasts = Guarded(Forecast.Resource.allCases.map { (resource: $0, forecast: Forecast(of: $0)) })
    public let symptoms = Guarded<[Symptom.Measure: Symptom]>([:])
    public let queues = QueueWatch()
    /// The errors in files that would make a restart of this node fail, keyed by "configuration" or "certificate".
    public let startObstacles = Guarded<[String: String]>([:])
    public let history = Guarded(FindingHistory())
    public let bigKeys = BigKeys()
    public let conflicts = ConflictLog()
    /// When a client's FLUSHALL or FLUSHDB last removed keys here, on the monotonic clock, and the value of
    /// `ClusterRecords.undoneField` at that time.
    public let lastFlush = Guarded<(time: MonotonicTime, undone: String?)?>(nil)
    /// The note of the node's latest crash. `summary` is set only during the first minutes of the run after that crash.
    public let crash = Guarded<(note: String, summary: String?)>(("", nil))
    /// The latest frame from a peer that could not be decoded, with its monotonic time. `write` is nil if the header is
    /// bad.
    public let undecodableFrame = Guarded<(write: Culprit?, author: Replica, time: MonotonicTime)?>(nil)
    /// For each peer, the monotonic times at which its link has closed during the peer's present run.
    private let losses = Guarded<[Replica: [MonotonicTime]]>([:])
    /// This node's latest health report for its peers, and the sequence number of that report.
    private let own = Guarded<(health: NodeHealth, number: Int)?>(nil)
    private let peers = Guarded<[Replica: PeerReport]>([:])

    /// The name of the health report's figure that holds the start time of the process, by which peers notice a
    /// restart.
    public static let startFigure = "started-ms"
    /// The name of the health report's figure for `MemoryBudget.roomForPeersBytes`, in megabytes. A node that frees
    /// memory by itself omits the figure.
    public static let roomFigure = "memory-room-mb"
    private static let reportAgeMillisecondsMax: Int64 = 15_000

    public var latest: (health: NodeHealth, number: Int)? { own.withLock { $0 } }

    public func publish(_ health: NodeHealth) { own.withLock { $0 = (health, ($0?.number ?? 0) + 1) } }

    public func receive(_ health: NodeHealth, from peer: Replica, now: MonotonicTime, unixMilliseconds: Int64) {
        let report = PeerReport(
            health: health, expiry: now + Self.reportAgeMillisecondsMax,
            clockLeadMilliseconds: health.unixMilliseconds - unixMilliseconds)
        let former = peers.withLock { $0.updateValue(report, forKey: peer) }
        // A restart closes the link too, so the link losses of the peer's former run are forgotten.
        let start = health.figures[Self.startFigure]
        if start != former?.health.figures[Self.startFigure] { losses.withLock { $0[peer] = nil } }
    }

    public func noteLinkClosed(from peer: Replica, now: MonotonicTime) {
        let hadReport = peers.withLock { peers in
            defer { peers[peer]?.expiry = .distantPast }
            return (peers[peer]?.expiry ?? .distantPast) > .distantPast
        }
        if hadReport { losses.withLock { $0[peer] = ($0[peer] ?? []).suffix(99) + [now] } }
    }

    public func linkLosses(with peer: Replica) -> [MonotonicTime] { losses.withLock { $0[peer] ?? [] } }

    /// The peer's latest report, even if it has expired, because it may explain why the peer has fallen silent.
    public func lastReport(of peer: Replica) -> NodeHealth? { peers.withLock { $0[peer]?.health } }

    public func peerReports(now: MonotonicTime) -> [Replica: PeerReport] {
        peers.withLock { $0.filter { now < $0.value.expiry } }
    }
}
