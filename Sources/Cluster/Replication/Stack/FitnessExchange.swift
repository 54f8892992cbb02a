/// Tells the peers how well this node can serve, and notices when it is the one node that loses packets.
///
/// A report goes out on both links with a peer, and only when it changes. The receiver prefers the link that it has
/// dialled: there the report waits behind no frames, and is read even when the disk is full.
import A2Base
import A2Membership
import A2NodeState
import A2PeerWire

final class FitnessExchange: PeerProtocol {
    let network: PeerNetwork
    let kinds: [MessageKind] = [.fitness]
    private var own = Fitness.worst
    /// The peers of this region to which this node often has to send packets again.
    private var lossyPeers: Set<Replica> = []
    private var hasCleanLink = false

    init(_ network: PeerNetwork) { self.network = network }

    func receive(_ message: LinkMessage, _ link: PeerLink, _ now: Moment) {
        guard case .fitness(let report, let unixMilliseconds) = message, let peer = link.peerReplica else {
            return network.reject(message, link)
        }
        if link.fitness.received == nil {
            link.noteFirstClockReading(
                unixMilliseconds: unixMilliseconds, handshakeMilliseconds: settings.timing.handshakeMilliseconds, now)
            network.hearClock(showing: UnixTime(milliseconds: unixMilliseconds), on: link, now)
        }
        let former = network.fitness(of: peer)
        link.fitness.received = report
        let current = network.fitness(of: peer)
        network.change(peer) { $0.fitness = current }
        if former?.own.impairment != current?.own.impairment || former?.echo.impairment != current?.echo.impairment {
            network.notify(.statusChanged)
        }
    }

    func handle(_ event: PeerEvent, _ now: Moment) {
        if case .linkEstablished(let link, _) = event { report(on: link, now) }
    }

    /// Sends this node's fitness to the peers if it has changed, and judges whether this node is the one that loses
    /// packets. Call with each status report.
    func announce(_ fitness: Fitness, _ now: Moment) {
        own = fitness
        let losses = lossesInRegion(now)
        lossyPeers = Set(losses.filter { $0.sampleCount >= PacketLoss.lossySampleCountMin }.map(\.peer))
        hasCleanLink = losses.contains { $0.sampleCount == 0 && !$0.isSeenByPeer }
        for link in network.links where link.isEstablished { report(on: link, now) }
        judgeOwnLoss(losses, now)
    }

    private func report(on link: PeerLink, _ now: Moment) {
        // A peer that does not read gets the latest report later.
        guard let peer = link.peerReplica, link.runs != nil,
            link.unsentByteCount < settings.bounds.linkOutputBytesMax / 4
        else { return }
        var report = FitnessReport(own: own, echo: network.fitness(of: peer)?.own ?? .best)
        report.seesLoss = lossyPeers.contains(peer)
        report.hasCleanLink = hasCleanLink
        guard exchange(&link.fitness.sent, with: report) != report else { return }
        link.send(.fitness(report, unixMilliseconds: now.machine.milliseconds))
    }

    private struct LossWithPeer {
        let peer: Replica
        /// The recent samples with loss in this node's sending direction.
        let sampleCount: Int
        let isSeenByPeer: Bool
    }

    /// The packet loss with the peers of this region. Loss between regions is no reason to send clients to another
    /// region, where they would suffer from it too.
    private func lossesInRegion(_ now: Moment) -> [LossWithPeer] {
        network.members.present.compactMap { member in
            guard member.region == settings.region, let peer = network.peer(member.replica),
                case let links = [peer.upstream, peer.downstream].compactMap({ $0.flatMap(network.link) }),
                !links.isEmpty
            else { return nil }
            return LossWithPeer(
                peer: member.replica, sampleCount: links.reduce(0) { $0 + $1.loss.lossySampleCount(now) },
                isSeenByPeer: network.fitness(of: member.replica)?.seesLoss == true)
        }
    }

    /// Blames this node for packet loss if it loses packets with most peers of its region, at least two, and each of
    /// those has another link without loss.
    private func judgeOwnLoss(_ losses: [LossWithPeer], _ now: Moment) {
        let witnesses = losses.filter { loss in
            guard lossyPeers.contains(loss.peer) || loss.isSeenByPeer,
                let report = network.fitness(of: loss.peer)
            else { return false }
            return report.hasCleanLink && report.own.impairment == .none
        }
        if witnesses.count >= 2, 2 * witnesses.count > losses.count { network.detector.noteOwnLoss(now) }
    }
}

extension PeerNetwork {
    /// The peer's latest fitness report, which is kept while a link is being replaced. A peer of release 0.11 says only
    /// whether Sentinel clients may use it.
    func fitness(of replica: Replica) -> FitnessReport? {
        guard let peer = peer(replica) else { return nil }
        let links = [peer.upstream, peer.downstream].compactMap { $0.flatMap(link) }
        if let report = links.lazy.compactMap(\.fitness.received).first { return report }
        guard links.contains(where: { $0.runs == nil }) else { return peer.fitness }
        // A missing entrance counts as ready, because a full disk keeps this node from reading that message.
        let isReady = !links.contains { $0.entrance?.readyUnixMilliseconds == 0 }
        return FitnessReport(own: isReady ? .best : .worst, echo: .worst)
    }

    /// Whether the host has to call `note(_:link:)` for this link.
    public func watchesLoss(link number: Int) -> Bool {
        link(number).map { $0.isEstablished && $0.helper == nil && $0.peer?.region == settings.region } ?? false
    }

    public func note(_ counters: PacketLoss.Counters, link number: Int, _ now: Moment) {
        link(number)?.loss.note(counters, now)
    }
}
