/// Sends this node's holding on every link, and receives those of the peers.
///
/// On a link that this node accepted, the holding is a filter and a question: the peer sends only frames of the held
/// partitions, and answers with their version vectors. On a link that this node dialled, the holding only informs the
/// peer, and precedes every later heartbeat. No peer relays it.
import A2Base
import A2NodeState
import A2PeerWire

struct HoldingExchange {
    let network: PeerNetwork

    /// Sends this node's holding on every established link. With `asks`, as after taking new partitions, the peers must
    /// report their version vectors again, and their earlier answers no longer count.
    func announce(asks: Bool) {
        guard network.holdings.isAnnouncing else { return }
        for link in network.links where link.isEstablished { announce(on: link, asks: asks) }
    }

    /// Asks all peers for their version vectors again. A peer applies a departed replica's frames until it hears of the
    /// departure, so an earlier report may lack some. Only the holding's number distinguishes the answer from such a
    /// report, so a cluster that is not spread uses holdings for this too.
    func askAfterDeparture() {
        for link in network.downstreams { announce(on: link, asks: true) }
    }

    private func announce(on link: PeerLink, asks: Bool) {
        guard !link.isUpstream else { return link.send(.holding(number: 0, network.holdings.own)) }
        link.receiving.question.sentNumber += 1
        // Send the member table first, so that the peer stops applying the frames of departed replicas before it
        // answers.
        if asks { link.sendChanges(network.members) }
        link.send(.holding(number: link.receiving.question.sentNumber, network.holdings.own))
        // Acknowledge only after the peer's first report. Until then the applied position may belong to another
        // backlog, if the peer's directory was restored.
        if !link.receiving.comparison.awaitsReport { link.receiving.owesAcknowledgement = true }
        guard asks else { return }
        if !network.faults.contains(.acceptsOldAnswers) {
            link.receiving.comparison.ask(forHolding: link.receiving.question.sentNumber)
        }
        link.send(.versionsRequest)
    }

    /// Announces the holding on a new link if that is needed. A downstream has already sent its first holding in the
    /// handshake's welcome.
    func begin(_ link: PeerLink, hasDepartures: Bool) {
        if hasDepartures, !link.isUpstream { return announce(on: link, asks: true) }
        guard network.holdings.isAnnouncing else { return }
        let needsAnswer = !network.holdings.own.unconfirmed.isEmpty
        if link.isUpstream || needsAnswer || link.receiving.question.sentNumber == 0 {
            announce(on: link, asks: needsAnswer)
        }
    }

    func receive(_ holding: Holding, number: UInt64, _ link: PeerLink) {
        guard !link.isUpstream else { return link.sending.filter.adopt(holding, number: number) }
        link.receiving.question.theirs = holding
        if let peer = link.peer { network.holdings.announced[peer.replica] = holding }
    }

    /// Forgets the holdings of departed members, and of those that have restarted and now hold every partition. Returns
    /// whether there were any.
    func forgetOutdated() -> Bool {
        var outdated = network.holdings.announced.keys.filter { network.members.current($0)?.status.isGone != false }
        for link in network.downstreams
        where link.receiving.question.theirs == nil && link.receiving.comparison.hasReport {
            if let peer = link.peer, network.holdings.announced[peer.replica] != nil { outdated.append(peer.replica) }
        }
        for replica in outdated { network.holdings.announced[replica] = nil }
        return !outdated.isEmpty
    }

    /// The links to ask for the writes of a member whose own stream has stopped: those whose peer has more in common
    /// with this node than the shared partition. If there are none, one random link, for the shared partition.
    var relayLinks: [PeerLink] {
        let held = network.holdings.own.held
        let links = Array(network.downstreams)
        let sharing = links.filter { ($0.receiving.question.theirs ?? .everything).held.intersection(held).count > 1 }
        return sharing.isEmpty && !links.isEmpty ? [links[network.random.below(links.count)]] : sharing
    }

    func publish(waits: [MoveWait]) {
        var view = HoldingView()
        view.own = network.holdings.own
        view.waits = waits
        for member in network.members.present {
            if let holding = network.holdings.announced[member.replica] { view.peers[member.node] = holding }
        }
        network.node.cluster.holdings.publish(view, isSpread: network.holdings.isSpread)
    }
}
