/// Measures the lag behind each peer on this node's monotonic clock, so that a wrong wall clock does not hide it.
import A2Base
import A2Membership
import A2PeerWire

extension Replicator {
    private var heartbeatIntervalMilliseconds: Int64 {
        HeartbeatPace.intervalMilliseconds(isBusy: false, memberCount: network.members.present.count, settings)
    }

    /// Estimates when the peer made and sent a heartbeat that has just arrived. It may have been queued at its sender,
    /// and then on the way.
    func date(_ heartbeat: Heartbeat, _ link: PeerLink, _ now: Moment) {
        guard !heartbeat.isSign, let peer = link.peerReplica else { return }
        let sentUnixMilliseconds = min(max(heartbeat.unixMilliseconds, 0), 1 << 44)
        let named = heartbeat.applied.first { $0.replica == replica }.map { Stamp(tick: $0.tick, replica: replica) }
        link.receiving.heartbeatDelay.noteFence(namedTick: named?.tick ?? 0, ownTick: fences[replica].tick, now)
        let sent = now.monotonic - transitMilliseconds(sentUnixMilliseconds, after: named, link, now)
        // The peer makes a heartbeat within one interval after it has sent the one before.
        let earliest = link.receiving.lastBeat?.sentAt ?? link.openedAt
        var made = min(sent, earliest + heartbeatIntervalMilliseconds)
        // The heartbeat's fence gives the exact time at which it was made, unless the fence is ahead of the peer's
        // clock or is not advancing.
        let waited = sentUnixMilliseconds - Stamp(tick: heartbeat.fenceTick, replica: peer).unixMilliseconds
        if heartbeat.fenceTick > 0, waited >= 0 { made = min(sent, max(sent - waited, earliest)) }
        link.receiving.lastBeat = (made, sent)
    }

    /// Estimates how long the heartbeat was in transit. The wall clocks give that time if they agree. Otherwise two
    /// bounds limit the error: the transit is at least the heartbeat's delay beyond earlier ones, and the heartbeat was
    /// sent after the fence of this node that it names.
    private func transitMilliseconds(
        _ sentUnixMilliseconds: Int64, after named: Stamp?, _ link: PeerLink, _ now: Moment
    ) -> Int64 {
        var transit = now.unixMilliseconds - max(sentUnixMilliseconds, named?.unixMilliseconds ?? 0)
        if let earliest = link.receiving.heartbeatDelay.earliestSentAt {
            transit = min(transit, now.monotonic - earliest)
        }
        let linkAge = now.monotonic - link.openedAt
        return min(max(transit, link.receiving.heartbeatDelay.delayMilliseconds), linkAge)
    }

    /// Updates the lag behind the peer. Call once all writes that precede the heartbeat are applied; the writes before
    /// any later heartbeat that has arrived are then applied too.
    func noteLag(after heartbeat: Heartbeat, _ link: PeerLink, _ now: Moment) {
        guard !heartbeat.isSign, let peer = link.peerReplica, let made = link.receiving.lastBeat?.madeAt
        else { return }
        let interval = heartbeatIntervalMilliseconds
        network.change(peer) {
            let covered = max(made, $0.lag?.coveredAt ?? .distantPast)
            $0.lag = StreamLag(coveredAt: covered, intervalMilliseconds: interval, now)
        }
    }
}

extension PeerLink {
    /// Records the peer's wall clock as the baseline for the delay of its heartbeats. Call for a message that precedes
    /// all frames, because it has waited behind none. It was sent within `handshakeMilliseconds` of the link's opening,
    /// but a node with a full disk reads it much later.
    func noteFirstClockReading(unixMilliseconds: Int64, handshakeMilliseconds: Int64, _ now: Moment) {
        let arrivedAt = min(now.monotonic, openedAt + handshakeMilliseconds)
        let arrival = Moment(machine: now.unix, monotonic: arrivedAt, raw: now.raw, clusterLead: nil)
        receiving.heartbeatDelay.begin(
            unixMilliseconds: unixMilliseconds, openedAt: openedAt, arrival)
    }
}
