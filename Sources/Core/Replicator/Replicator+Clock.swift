/// Clocks: how far ahead of ours a peer's stamps are followed, and whether our own time can be trusted with stamps.
///
/// A clock that has followed a stamp never goes back behind it, and tells its own peers. So one limit holds for every stamp
/// of a peer, wherever it stands. Frames and states beyond it wait until their time has come; they are told by where
/// they are read. All else that a message names is seen by `believed` before anything is done with it.
import Base
import Commands
import NodeState
import Replication

extension Replicator {
    func startClockGuard(_ now: Moment) {
        clock.limits = ClockGuard(now, limitMilliseconds: settings.timing.clockLeadMilliseconds)
        clock.limits?.confirm(stability.cut)
        clock.latestMomentMilliseconds = executor.latestMomentMilliseconds()
        let lead = stability.cut.unixMilliseconds - now.unixMilliseconds
        guard lead > settings.timing.clockLeadMilliseconds else { return }
        log(
            .warning,
            "what this cluster has written is stamped \(lead / 1000) seconds ahead of this node's clock: where that is right, "
                + "see Clocks in a2-replication(7)")
    }

    func isTooFarAhead(_ stamp: Stamp, _ now: Moment) -> Bool {
        clock.limits?.isTooFarAhead(stamp, now) ?? false
    }

    /// The latest stamp that a state may hold to be joined now.
    func latestFollowed(_ now: Moment) -> Stamp { clock.limits?.latestFollowed(now) ?? .distantFuture }

    /// What of a message counts that names stamps up to `latest`. Fences and cuts beyond the limit prove nothing, and
    /// neither does what stands beside them: the peer's clock is wrong, or ours, or it is damaged.
    func believed(_ message: LinkMessage, latest: Stamp, _ link: PeerLink, _ now: Moment) -> LinkMessage {
        let limit = latestFollowed(now)
        guard latest > limit else { return message }
        counters.heldAhead &+= 1
        complainOfStamps(latest, link, now)
        switch message {
        case .heartbeat(let heartbeat): return .heartbeat(heartbeat.sign)
        case .versions(let report):
            // What the partitions lack is asked for when its time has come.
            return .versions(VersionsReport(applied: [], partitions: report.partitions))
        case .members(let entries):
            return .members(
                entries.map { entry in
                    var entry = entry
                    entry.cut = min(entry.cut, limit)
                    return entry
                })
        default: return message
        }
    }

    private func complainOfStamps(_ latest: Stamp, _ link: PeerLink, _ now: Moment) {
        guard let peer = link.peer, let withheld = complaints.stamps.note(nowMilliseconds: now.monotonicMilliseconds)
        else { return }
        let lead = (latest.unixMilliseconds - now.unixMilliseconds) / 1000
        log(
            .error,
            "\(describe(peer)) speaks of writes \(lead) seconds ahead of this node's clock: they are held and not followed"
                + "\(withheld > 0 ? " (\(withheld) more messages like it before)" : ""); see Clocks in a2-replication(7)"
        )
    }

    /// Shuts the gate while our clock leads those of the peers, and opens it when it does not any more.
    func checkClock(_ now: Moment) {
        guard isCounting, !past.isAsking, standing.isStaying else { return }
        // What was written before the leap was seen has driven partitions ahead: their stamps would be held. By following
        // a peer, whose clock leads ours as ours leads the others', they get no further than twice the limit.
        let followedMax = now.unixMilliseconds + 2 * settings.timing.clockLeadMilliseconds
        if clock.isRefused { clock.latestMomentMilliseconds = executor.latestMomentMilliseconds() }
        let lease =
            clock.isRefused || clock.latestMomentMilliseconds > followedMax ? clock.latestMomentMilliseconds : nil
        guard let verdict = clock.limits?.verdict(leaseUnixMilliseconds: lease, now) else { return }
        switch verdict {
        case .trusted:
            if clock.trustAgain() {
                node.writeGate = nil
                log(.notice, "the clock is right again: this node takes writes")
            }
        case .behind(let text): complainAboutClock(text)
        case .refuseWrites(let text):
            complainAboutClock(text)
            guard node.writeGate == nil || node.writeGate == .asksForPast else { return }
            past.giveUp()
            clock.refuse()
            node.writeGate = WriteGate("MISCONF \(text)")
        }
    }

    private func complainAboutClock(_ text: String) {
        // The seconds in the text change: the first complaint is enough.
        if clock.suspect() { log(.error, text) }
    }
}
