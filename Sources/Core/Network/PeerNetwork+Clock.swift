/// Clocks: how far ahead of ours a peer's stamps are followed, and whether our own time can be trusted with stamps.
///
/// A clock that has followed a stamp never goes back behind it, and tells its own peers. So one limit holds for every stamp
/// of a peer, wherever it stands. Frames and states beyond it wait until their time has come; they are told by where
/// they are read. All else that a message names is seen by `believed` before anything is done with it.
import Base
import NodeState
import Replication

extension PeerNetwork {
    func isTooFarAhead(_ stamp: Stamp, _ now: Moment) -> Bool {
        clockGuard?.isTooFarAhead(stamp, now) ?? false
    }

    /// The latest stamp that a state may hold to be joined now.
    func latestFollowed(_ now: Moment) -> Stamp { clockGuard?.latestFollowed(now) ?? .distantFuture }

    /// What of a message counts that names stamps up to `latest`. Fences and cuts beyond the limit prove nothing, and
    /// neither does what stands beside them: the peer's clock is wrong, or ours, or it is damaged.
    func believed(_ message: LinkMessage, latest: Stamp, _ link: PeerLink, _ now: Moment) -> LinkMessage {
        let limit = latestFollowed(now)
        guard latest > limit else { return message }
        counters.framesAhead &+= 1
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
            "\(peer.logName) sent timestamps \(lead) seconds ahead of this node's clock: its writes are delayed "
                + "until then"
                + "\(withheld > 0 ? " (\(withheld) similar messages suppressed)" : ""). Check both clocks; see Clocks in a2-replication(7)"
        )
    }
}
