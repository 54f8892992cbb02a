/// Reads the peers' clocks, and limits how far ahead their stamps may be.
///
/// A hybrid logical clock never goes back below a stamp that it has observed, and passes it on to its peers. So one
/// limit applies to every stamp from a peer, in any message. Frames and states beyond it are checked where they are
/// decoded, and wait until their time has come. All other messages pass through `believed` first.
import A2Base
import A2Membership
import A2NodeState
import A2PeerWire

extension PeerNetwork {
    /// Passes the wall clock in the link's latest message to the cluster's clock.
    func hearClock(showing time: UnixTime, on link: PeerLink, _ now: Moment) {
        guard let peer = link.peer else { return }
        let earliest = link.receiving.heartbeatDelay.earliestSentAt ?? link.openedAt
        clock.hear(peer.node, showing: time, sentAfter: earliest, now)
    }

    func isTooFarAhead(_ stamp: Stamp, _ now: Moment) -> Bool { stamp > clock.latestFollowed(now) }

    /// Sanitizes a message whose stamps reach up to `latest`. Fences and cuts beyond the limit are not trusted, nor is
    /// the progress reported with them: one of the two clocks is wrong, or the peer is faulty.
    func believed(_ message: LinkMessage, latest: Stamp, _ link: PeerLink, _ now: Moment) -> LinkMessage {
        let limit = clock.latestFollowed(now)
        guard latest > limit else { return message }
        counters.framesAhead &+= 1
        complainOfStamps(latest, link, now)
        switch message {
        case .heartbeat(let heartbeat):
            clock.noteFence(Stamp(tick: heartbeat.fenceTick, replica: replica), now)
            return .heartbeat(heartbeat.sign)
        case .versions(let report):
            // Drop the report's fences but keep its version vectors: the missing writes are requested once the local
            // clock nears their stamps.
            var believed = VersionsReport(applied: [], partitions: report.partitions)
            believed.holdingNumber = report.holdingNumber
            return .versions(believed)
        case .floors: return .floors(Floors())
        case .statePhase(let request, let phase, _): return .statePhase(request: request, phase, floor: .zero)
        case .members(var entries), .firstMembers(var entries):
            for index in entries.indices { entries[index].cut = min(entries[index].cut, limit) }
            return message.kind == .members ? .members(entries) : .firstMembers(entries)
        default: return message
        }
    }

    private func complainOfStamps(_ latest: Stamp, _ link: PeerLink, _ now: Moment) {
        guard let peer = link.peer, let withheld = complaints.stamps.note(now: now.monotonic)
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

/// How long the heartbeats of one link have waited behind its data.
///
/// A peer's clock that is set back differs from a queue in the order of the times: only then does a heartbeat have an
/// earlier time than the one before it.
struct HeartbeatDelay {
    private var last: (sentUnixMilliseconds: Int64, lastHeard: MonotonicTime)?
    /// How much longer the last heartbeat took than the fastest one.
    private(set) var delayMilliseconds: Int64 = 0
    /// The earliest monotonic time at which the last heartbeat may have been sent; nil without `begin`.
    private(set) var earliestSentAt: MonotonicTime?
    /// A fence of this node, and a monotonic time at which no later one had been issued.
    private var awaited: (fenceTick: UInt64, time: MonotonicTime)?

    /// Clocks whose rates differ by up to one part in this many add no delay. See `noteFence` for faster slews.
    private static let slewDivisor: Int64 = 60

    /// Records the first reading of the peer's clock, which was sent after the link opened at `openedAt`.
    mutating func begin(unixMilliseconds: Int64, openedAt: MonotonicTime, _ now: Moment) {
        note(unixMilliseconds: unixMilliseconds, now)
        earliestSentAt = openedAt
    }

    /// Limits the delay of the last heartbeat, which was sent after the fence of this node that it names. That takes no
    /// wall clock, and so removes what a slewed clock has added. `ownTick` is this node's latest fence.
    mutating func noteFence(namedTick: UInt64, ownTick: UInt64, _ now: Moment) {
        if let awaited {
            guard namedTick > awaited.fenceTick else { return }
            delayMilliseconds = min(delayMilliseconds, now.monotonic - awaited.time)
            earliestSentAt = max(earliestSentAt ?? .distantPast, awaited.time)
        }
        awaited = (max(ownTick, namedTick), now.monotonic)
    }

    /// Records a heartbeat that was sent at the peer's `unixMilliseconds`.
    mutating func note(unixMilliseconds: Int64, _ now: Moment) {
        let sent = min(max(unixMilliseconds, 0), 1 << 44)
        if let last, sent >= last.sentUnixMilliseconds {
            let passed = now.monotonic - last.lastHeard
            let growth = passed - passed / Self.slewDivisor - (sent - last.sentUnixMilliseconds)
            delayMilliseconds = max(delayMilliseconds + growth, 0)
            // A step of the peer's clock, in either direction, does not say how much later this heartbeat was sent.
            if let earliest = earliestSentAt, case let later = earliest + sent - last.sentUnixMilliseconds,
                later <= now.monotonic
            {
                earliestSentAt = later
            }
        } else {
            delayMilliseconds = 0
        }
        last = (sent, now.monotonic)
    }
}
