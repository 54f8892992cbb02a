/// Acts on the verdict of `ClusterClock`: limits the clock lease, and rejects writes while stamps cannot be trusted.
import A2Backlog
import A2Base
import A2Execution
import A2Membership
import A2NodeState
import A2PeerWire
import Synchronization

extension Replicator {
    func resumeClock(_ now: Moment) {
        clock.latestStamp = UnixTime(milliseconds: executor.latestMomentMilliseconds())
        network.clock.resume(lease: clock.latestStamp, cut: stability.cut, now)
        let lead = stability.cut.unixMilliseconds - now.unixMilliseconds
        guard lead > network.clock.limitMilliseconds else { return }
        log(
            .warning,
            "the cluster's timestamps are \(lead / 1000) seconds ahead of this node's clock. Check the clock; if "
                + "it is correct, see Clocks in a2-replication(7)")
    }

    func checkClock(_ now: Moment) {
        network.clock.judge(among: network.members.present.map(\.node).filter { $0 != nodeID }, now)
        // A barred node has to raise its fence whatever its clock says, or it could not leave.
        guard network.membership.isStaying, node[gate: .barred] == nil else { return trustClock(upTo: nil, now) }
        let lead = network.clock.lead
        if let refusal = network.clock.refusal(latestStamp: clock.latestStamp, now) {
            if let lead { limitLease(to: lead) }
            clock.trust = .refused
            // Set each time, because the figures in the text change.
            node[gate: .clock] = WriteGate("MISCONF \(refusal.text)")
            node.backlog.log?.isLeaseWithheld.store(true, ordering: .releasing)
            if !exchange(&clock.hasComplained, with: true) { log(.error, refusal.text) }
        } else if lead != nil || network.formation.isMember && !recovery.isAsking {
            trustClock(upTo: lead, now)
            let isWrong = if case .wrong = network.clock.verdict { true } else { false }
            guard !exchange(&clock.hasComplained, with: isWrong), isWrong else { return }
            log(.error, ClockRefusal.notYetCorrected(-network.clock.errorMilliseconds(now)).text)
        }
    }

    private func limitLease(to lead: ClockLead?) {
        let limit = lead.map { $0 + network.clock.limitMilliseconds }
        node.backlog.log?.trustedLeadMillisecondsMax.store(limit?.milliseconds ?? .max, ordering: .relaxed)
    }

    private func trustClock(upTo lead: ClockLead?, _ now: Moment) {
        limitLease(to: lead)
        let former = exchange(&clock.trust, with: .trusted)
        if former == .trusted { return }
        node.backlog.log?.isLeaseWithheld.store(false, ordering: .releasing)
        node.backlog.log?.renewLease(atMilliseconds: now.unixMilliseconds)
        node[gate: .clock] = nil
        if former == .refused { log(.notice, "the clock no longer makes this node reject writes") }
    }

    /// Whether this node may promise to write nothing before its present time. That cannot be withdrawn, and no peer
    /// needs it before it is heard.
    var mayRaiseFence: Bool { clock.trust == .trusted && !network.clock.awaitsPeers }
}

struct ClockWatch {
    enum Trust {
        /// The node starts, and has not heard a peer. Another gate rejects its writes.
        case unchecked
        case trusted
        case refused
    }

    var trust = Trust.unchecked
    /// The present problem has been logged.
    var hasComplained = false
    /// The latest clock of any partition at the last heartbeat.
    var latestStamp = UnixTime(milliseconds: 0)
    private var last = UnixTime(milliseconds: 0)

    /// Returns whether the cluster's time is earlier than at the last call.
    mutating func noteTime(_ now: Moment) -> Bool { now.cluster < exchange(&last, with: now.cluster) }
}
