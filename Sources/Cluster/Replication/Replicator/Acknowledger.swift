/// Acknowledgements: tells each peer how far its backlog has been applied here, and records the peers' acknowledgements
/// for WAIT.
///
/// A downstream acknowledges after a heartbeat, after a sync of its log, and on request.
import A2Backlog
import A2Base
import A2Membership
import A2NodeState
import A2PeerWire
import Synchronization

struct Acknowledger {
    private let network: PeerNetwork
    /// The log's durable position when it was last acknowledged to peers.
    private var acknowledgedPosition: UInt64 = 0
    var load = MergeLoad()
    private(set) var throttle = WriteThrottle()
    /// When merging a peer's frame last found a blocked client, on the monotonic clock.
    var waitersSeenAt = MonotonicTime.distantPast

    /// The least time between two requests for an acknowledgement on a link, while no client waits.
    private static let requestMilliseconds: Int64 = 50
    private static let waitersMillisecondsMax: Int64 = 2000

    init(_ network: PeerNetwork) { self.network = network }

    private var node: Node { network.node }
    var hasWaiters: Bool { waitersSeenAt > network.now.monotonic - Self.waitersMillisecondsMax }

    mutating func tick(hasHoles: (PeerLink) -> Bool) {
        acknowledgeDurable()
        for link in network.downstreams {
            if network.holdings.isAnnouncing { reviewNewCopies(link, hasHoles) }
            acknowledge(link)
        }
        throttleWrites(network.now)
    }

    private func unsentShare(_ link: PeerLink) -> Double {
        Double(node.backlog.end - link.sending.cursor) / Double(node.backlog.capacity)
    }

    private mutating func throttleWrites(_ now: Moment) {
        var share = 0.0
        for link in network.links where link.sending.lag.throttles(now) { share = max(share, unsentShare(link)) }
        guard let pause = throttle.pauseMilliseconds(unsentShare: share, now) else { return }
        node.cluster.throttledUntilMilliseconds.store((now.monotonic + pause).milliseconds, ordering: .relaxed)
        network.counters.throttledMilliseconds += pause
    }

    /// Asks the peer to acknowledge what it has been sent, if a client waits or the last request is old enough. Call
    /// after sending frames or a position.
    func requestIfDue(on link: PeerLink, _ now: Moment) {
        guard link.sending.cursor > link.sending.requestedPosition, !link.sending.owesPosition else { return }
        let isRested = link.sending.requestedAt <= now.monotonic - Self.requestMilliseconds
        guard network.pace.isAwaited || isRested && !link.relayOutbox.isRunOpen else { return }
        link.sending.requestedPosition = link.sending.cursor
        link.sending.requestedAt = now.monotonic
        link.send(.acknowledgementRequest)
    }

    private var serving: PartitionSet { network.holdings.own.partitions(in: .serving) }

    /// Decides when newly served partitions count in acknowledgements. The applied position alone does not show that,
    /// because it skips the frames of a partition that was filling or not yet held.
    private func reviewNewCopies(_ link: PeerLink, _ hasHoles: (PeerLink) -> Bool) {
        if link.receiving.question.newCopies.isNews(serving), link.receiving.comparison.coversHolding, !hasHoles(link) {
            link.receiving.question.newCopies.noteCaughtUp(serving, at: node.backlog.end)
            if node.backlog.log != nil { network.actions.append(.syncLog) }
        }
        if link.receiving.question.newCopies.advance(
            serving: serving, durablePosition: node.backlog.log?.durablePosition ?? .max)
        {
            link.receiving.owesAcknowledgement = true
        }
    }

    /// Sends the peer the position up to which its backlog has been applied here.
    private func acknowledge(_ link: PeerLink) {
        if let requested = link.receiving.requestedPosition, requested <= link.receiving.appliedPosition {
            link.receiving.requestedPosition = nil
            link.receiving.owesAcknowledgement = true
        }
        guard link.receiving.owesAcknowledgement else { return }
        // Send the member table first, because the writer must know every quorum claim that this node knows. The
        // acknowledgement waits while the table is queued, since it would overtake it.
        link.sendChanges(network.members)
        guard link.stream.isEmpty else { return }
        link.receiving.owesAcknowledgement = false
        let applied = link.receiving.appliedPosition
        link.receiving.acknowledgedDurable = durablePosition(link, applied)
        let syncsFirst = node.backlog.log?.syncsBeforeSending.load(ordering: .relaxed) == true
        var acknowledgement = Acknowledgement(
            appliedPosition: syncsFirst ? link.receiving.acknowledgedDurable : applied,
            durablePosition: link.receiving.acknowledgedDurable,
            echoedUnixMilliseconds: link.receiving.echoUnixMilliseconds, frameCount: link.receiving.framesApplied)
        acknowledgement.holdingNumber = link.receiving.question.sentNumber
        acknowledgement.lagging = serving.subtracting(link.receiving.question.newCopies.caughtUp)
        acknowledgement.relayedNumber = link.relayInbox.nextNumber
        acknowledgement.hasWaiters = hasWaiters
        acknowledgement.isSaturated = load.isSaturated && applied == link.receiving.receivedPosition
        link.send(.acknowledgement(acknowledgement))
        link.receiving.echoUnixMilliseconds = 0
    }

    /// The position up to which the peer's backlog is both applied and durable here.
    private func durablePosition(_ link: PeerLink, _ applied: UInt64) -> UInt64 {
        guard let log = node.backlog.log else { return applied }
        link.receiving.durable.note(applied, at: node.backlog.end)
        advanceDurable(link, to: log.durablePosition)
        return link.receiving.durable.latest
    }

    private func advanceDurable(_ link: PeerLink, to position: UInt64) {
        link.receiving.durable.advance(to: position)
        let latest = link.receiving.durable.latest
        if latest > 0, let peer = link.peer { network.change(peer.replica) { $0.resumeOnDisk = latest } }
    }

    /// Acknowledges a peer's frames once they are durable, because one of its clients may be waiting for that.
    private mutating func acknowledgeDurable() {
        guard let log = node.backlog.log else { return }
        let durable = log.durablePosition
        guard durable != acknowledgedPosition else { return }
        acknowledgedPosition = durable
        for link in network.downstreams {
            advanceDurable(link, to: durable)
            if link.receiving.durable.latest > link.receiving.acknowledgedDurable {
                link.receiving.owesAcknowledgement = true
            }
        }
    }

    func receive(_ acknowledgement: Acknowledgement, _ link: PeerLink, _ now: Moment) {
        guard let peer = link.peer, acknowledgement.appliedPosition <= node.backlog.end else {
            return network.fail(link, "an acknowledgement beyond the end of the backlog")
        }
        guard acknowledgement.durablePosition <= acknowledgement.appliedPosition else {
            return network.fail(link, "an acknowledgement of more durable writes than applied ones")
        }
        network.detector.noteAnswer(from: peer.replica)
        link.sending.acknowledged = max(link.sending.acknowledged, acknowledgement.appliedPosition)
        link.sending.framesAcknowledged = acknowledgement.frameCount
        link.relayOutbox.remove(before: acknowledgement.relayedNumber, now)
        link.sending.hasWaiters = acknowledgement.hasWaiters
        if acknowledgement.hasWaiters { network.pace.hurry(now) }
        link.sending.lag.note(unsentShare: unsentShare(link), isSaturated: acknowledgement.isSaturated, now)
        // Count only an acknowledgement for the current holding. One that has overtaken the holding that it names is
        // skipped, and the next one counts.
        if acknowledgement.holdingNumber == link.sending.filter.number {
            count(acknowledgement, of: peer.node, link)
        }
        if let place = link.sending.unechoed.firstIndex(where: {
            $0.unixMilliseconds == acknowledgement.echoedUnixMilliseconds
        }) {
            network.notify(.heartbeatAcknowledged(by: peer, sent: link.sending.unechoed[place]))
            link.sending.unechoed.removeFirst(place + 1)
        }
        if acknowledgement.echoedUnixMilliseconds > 0 {
            let trip = max(now.machine.milliseconds - acknowledgement.echoedUnixMilliseconds, 0)
            network.detector.measured(roundTripMilliseconds: trip, with: peer.replica)
            network.change(peer.replica) { $0.roundTripMilliseconds = trip }
        }
    }

    private func count(_ acknowledgement: Acknowledgement, of peer: UInt8, _ link: PeerLink) {
        let marks = node.cluster.acknowledgements
        let counted = link.sending.filter.takingClients.subtracting(acknowledgement.lagging)
        if exchange(&link.sending.filter.counted, with: counted) != counted { marks.restrict(node: peer, to: counted) }
        marks.note(.applied, node: peer, upTo: link.sending.acknowledged)
        marks.note(.durable, node: peer, upTo: acknowledgement.durablePosition)
    }
}
