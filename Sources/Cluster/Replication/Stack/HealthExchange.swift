/// Sends this node's health report to its peers, so that a node which admits no client can still be diagnosed.
import A2Base
import A2Health
import A2Membership
import A2NodeState
import A2PeerWire

final class HealthExchange: PeerProtocol {
    let network: PeerNetwork
    let kinds: [MessageKind] = [.health]
    private var sent: (number: Int, codes: [Finding.Code], time: MonotonicTime)?
    private var due = MonotonicTime.distantPast

    /// How often a turn checks for a new health report. The exchange has no timer, because `ClusterReporter` causes a
    /// turn several times a second.
    private static let lookMilliseconds: Int64 = 100
    /// The interval at which a report with unchanged codes is sent again, only to refresh its figures.
    private static let refreshMilliseconds: Int64 = 3000

    init(_ network: PeerNetwork) { self.network = network }

    func receive(_ message: LinkMessage, _ link: PeerLink, _ now: Moment) {
        guard case .health(let bytes) = message, !link.isUpstream, let peer = link.peer else {
            return network.reject(message, link)
        }
        guard let health = NodeHealth(decoding: bytes) else { return network.fail(link, "a malformed health report") }
        guard health.settings["version"]?.hasPrefix("0.10.") != true else { return refuseUnsupported(peer, now) }
        node.health.receive(
            health, from: peer.replica, now: now.monotonic,
            unixMilliseconds: now.unixMilliseconds)
        node.memory.note(
            roomBytes: health.figures[HealthMonitor.roomFigure].map { Int(min(max($0, 0), 1 << 32)) << 20 },
            ofPeer: peer.node)
    }

    /// Refuses a peer that runs release 0.10, whose anti-entropy chooses blindly between copies with equal stamps and
    /// would spread a damaged value. Only its health report reveals it, because 0.10 has the format level of 0.11 and a
    /// handshake names no release.
    private func refuseUnsupported(_ peer: PeerIdentity, _ now: Moment) {
        let refusal = Refusal(
            .protocolVersion,
            "\(peer.logName) runs release 0.10, which is not supported: upgrade to 0.11 first; see a2 help upgrade")
        for link in network.links where link.peerReplica == peer.replica && !link.isClosing {
            link.send(.refuse(refusal))
            network.noteRefusal(refusal, isTheirs: false, isProved: true, link, now)
            network.close(link)
        }
    }

    func handle(_ event: PeerEvent, _ now: Moment) {
        switch event {
        case .streamStarted: sent = nil
        case .linkClosed(let link, wasCurrent: true) where !link.isUpstream:
            guard let peer = link.peer else { break }
            node.health.noteLinkClosed(from: peer.replica, now: node.process.monotonicTime())
            node.memory.note(roomBytes: nil, ofPeer: peer.node)
        default: break
        }
    }

    func tick(_ now: Moment) {
        guard now.monotonic >= due else { return }
        due = now.monotonic + Self.lookMilliseconds
        // Skip a report that a joiner made before it got its present name.
        guard let (health, number) = node.health.latest, number != sent?.number, health.name == node.name else {
            return
        }
        let codes = health.findings.map(\.code)
        if let sent, sent.codes == codes, now.monotonic - sent.time < Self.refreshMilliseconds {
            return
        }
        sent = (number, codes, now.monotonic)
        health.encoded.withView { bytes in
            // Skip links with much unsent output: a peer with a full disk may not read its link for hours.
            for link in network.upstreams where link.unsentByteCount < settings.bounds.linkOutputBytesMax / 4 {
                link.send(.health(bytes))
            }
        }
    }
}
