/// The state of replication as the peer thread publishes it for the loops.
import A2Base
import A2Health
import A2Membership
import Synchronization

public struct ClusterStatus: ~Copyable, Sendable {
    private let report = Guarded(ClusterReport())
    public let acknowledgements = PeerAcknowledgements()
    public let keyspaces = KeyspaceRegistry()
    public let plans = PlanRegistry()
    public let routing = RoutingStatus()
    public let source = SourceStatus()
    public let records = ClusterRecordRegistry()
    public let holdings = HoldingRegistry()
    /// Client writes wait until this monotonic time; see `WriteThrottle`.
    public let throttledUntilMilliseconds = Atomic<Int64>(0)
    /// A2.DEBUG PEERPORT.
    public let refusesPeers = Atomic<Bool>(false)
    /// Rises at least twice a second while the log works; 0 without a log.
    public let logStepCount = Atomic<UInt64>(0)

    public init() {}

    public func withLock<Result: Sendable>(_ body: (inout ClusterReport) -> Result) -> Result {
        report.withLock { body(&$0) }
    }

    /// The report, with the peers' lags recomputed for the monotonic time `now`, because the peer thread may not have
    /// run for a while.
    public func report(at now: MonotonicTime) -> ClusterReport {
        var report = report.withLock { $0 }
        for (index, peer) in report.peers.enumerated() where peer.lagMilliseconds != nil {
            if let lag = peer.lag { report.peers[index].lagMilliseconds = lag.milliseconds(at: now) }
        }
        return report
    }

    /// The part of the backlog that a peer has not acknowledged, also while there is no link to it.
    public func pendingBytes(of peer: ClusterReport.Peer, backlogEnd end: UInt64) -> UInt64 {
        if peer.outgoing == .up || !peer.isPresent { return peer.pendingBytes }
        return peer.bytes(after: acknowledgements.position(.applied, node: peer.node) ?? 0, backlogEnd: end)
    }

    /// Whether the replica may still write: false once it has departed or been superseded. True for a replica that the
    /// report does not list, which may have joined since.
    public func mayStillWrite(_ replica: Replica) -> Bool {
        report.withLock { $0.peers.first { $0.replica == replica }?.isPresent ?? true }
    }
}
