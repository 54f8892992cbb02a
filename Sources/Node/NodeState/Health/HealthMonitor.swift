/// The state behind A2.HEALTH: what the rules need of the past, and the latest reports of this node and its peers.
import A2Base
import A2Health

public final class HealthMonitor: Sendable {
    public struct PeerReport: Sendable {
        public let health: NodeHealth
        /// The monotonic time until which it counts as current.
        fileprivate var expiryMilliseconds: Int64
        /// The peer's clock leads by at least this much: the report's delay can only hide a lead.
        public let clockLeadMilliseconds: Int64
    }

    public let activity = Guarded(RecentActivity())
    public let forecasts = Guarded((memory: Forecast(), disk: Forecast()))
    public let history = Guarded(FindingHistory())
    public let bigKeys = BigKeys()
    public let conflicts = ConflictLog()
    /// The report for the peers, and how many there have been.
    private let own = Guarded<(health: NodeHealth, number: Int)?>(nil)
    private let peers = Guarded<[Replica: PeerReport]>([:])

    private static let reportAgeMillisecondsMax: Int64 = 15_000

    public var latest: (health: NodeHealth, number: Int)? { own.withLock { $0 } }

    public func publish(_ health: NodeHealth) { own.withLock { $0 = (health, ($0?.number ?? 0) + 1) } }

    public func receive(_ health: NodeHealth, from peer: Replica, nowMilliseconds: Int64, unixMilliseconds: Int64) {
        let report = PeerReport(
            health: health, expiryMilliseconds: nowMilliseconds + Self.reportAgeMillisecondsMax,
            clockLeadMilliseconds: health.unixMilliseconds - unixMilliseconds)
        peers.withLock { $0[peer] = report }
    }

    public func noteLinkClosed(from peer: Replica) { peers.withLock { $0[peer]?.expiryMilliseconds = .min } }

    /// However old it is, because it may explain why the peer has fallen silent.
    public func lastReport(of peer: Replica) -> NodeHealth? { peers.withLock { $0[peer]?.health } }

    public func peerReports(nowMilliseconds now: Int64) -> [Replica: PeerReport] {
        peers.withLock { $0.filter { now < $0.value.expiryMilliseconds } }
    }
}
