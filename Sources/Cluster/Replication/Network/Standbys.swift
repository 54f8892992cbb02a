/// Links to a member that can dial but cannot be dialled, such as one behind NAT.
///
/// That member keeps a few authenticated connections open to each peer whose link is missing: its *standbys*. On a standby
/// the peer asks for a tunnel, with the member as both helper and destination. The member answers, and then starts afresh
/// on the connection as if it had accepted it. So the roles, the handshake and the encryption are those of any link.
///
/// The greeting that opens a standby has the form of a request for a tunnel whose destination is the sender itself.
import A2Base
import A2Membership
import A2PeerWire

struct Standbys {
    enum Role: Equatable {
        case made(to: UInt8)
        case received(from: UInt8)
    }

    /// By node id, when this node may open its next standby to that member. Only members that need standbys have an
    /// entry.
    var due: [UInt8: MonotonicTime] = [:]
    var dialling: Set<UInt8> = []
    /// The requests that wait for a standby, the oldest first.
    var requests: [(request: Tunnels.Request, deadline: MonotonicTime)] = []

    /// Added to a node id, it gives the dial target of a standby.
    static let targetOffset = 1 << 21
    /// The number of standbys kept open to each peer. Like any connection without a handshake, a standby is closed
    /// after a few seconds.
    static let openCountMax = 2

    static func node(ofTarget target: Int) -> UInt8? { UInt8(exactly: target - targetOffset) }
}

extension PeerNetwork {
    func maintainStandbys(_ now: Moment) {
        let former = exchange(&standbys.due, with: [:])
        for link in upstreams where link.helper == nil {
            guard let peer = link.peer, needsStandbys(peer), let address = ownAddress(ofPeerOn: link) else { continue }
            let due = former[peer.node] ?? now.monotonic + settings.timing.tunnelMilliseconds
            standbys.due[peer.node] = due
            guard now.monotonic >= due,
                links.count(where: { $0.standby == .made(to: peer.node) }) < Standbys.openCountMax,
                standbys.dialling.insert(peer.node).inserted
            else { continue }
            actions.append(.dial(target: Standbys.targetOffset + Int(peer.node), address: address))
        }
        for link in links where !link.isClosing {
            if case .received(let node) = link.standby { useIfWanted(link, from: node) }
        }
        while let (request, deadline) = standbys.requests.first, deadline <= now.monotonic {
            standbys.requests.removeFirst()
            abandon(request, now)
        }
    }

    /// Whether the peer has no link to this node, or has one only through a standby. A link that is merely slow needs
    /// none, because its replacement would have to start the stream over.
    private func needsStandbys(_ peer: PeerIdentity) -> Bool {
        downstream(from: peer.replica).map { $0.helper == nodeID } ?? true
    }

    /// Postpones the next standby to `node`. Call when that peer has closed a standby at once, or could not be dialled.
    func delayStandbys(to node: UInt8, _ now: Moment) {
        standbys.due[node]? = now.monotonic + settings.timing.tunnelMilliseconds
    }

    func receiveStandby(from node: UInt8, _ link: PeerLink) {
        guard link.handshake.awaitsHello, link.standby == nil else { return close(link) }
        link.standby = .received(from: node)
        useIfWanted(link, from: node)
    }

    private func useIfWanted(_ link: PeerLink, from node: UInt8) {
        if let target = targetLackingLink(to: node) {
            use(link, for: Tunnels.Request(target: target, helper: node, destination: node))
        } else if let index = standbys.requests.firstIndex(where: { $0.request.helper == node }) {
            use(link, for: standbys.requests.remove(at: index).request)
        }
    }

    /// The dial target under which to open the ordinary link to `node` on a standby. Nil if that link is open or being
    /// opened, or if the node's address is not a known target.
    private func targetLackingLink(to node: UInt8) -> Int? {
        guard !upstreams.contains(where: { $0.peer?.node == node }),
            let address = downstreams.first(where: { $0.peer?.node == node })?.peer?.address,
            let index = targets.firstIndex(where: { $0.address == address }),
            case let target = Tunnels.targetOffset + index,
            !links.contains(where: {
                $0.tunnelRequest?.helper == node && $0.tunnelRequest?.target == target
                    || $0.target == index && $0.helper == node && $0.peer == nil
            })
        else { return nil }
        return target
    }

    func awaitStandby(for request: Tunnels.Request, _ now: Moment) {
        if let link = links.last(where: { $0.standby == .received(from: request.helper) && !$0.isClosing }) {
            return use(link, for: request)
        }
        standbys.requests.append((request, now.monotonic + settings.timing.handshakeMilliseconds))
    }

    /// Gives up the requests that wait for a standby of `node`, so that they are dialled on another path. Call when the
    /// ordinary link has taken such a path, because that member then opens no more standbys.
    func abandonStandbys(of node: UInt8, _ now: Moment) {
        let waiting = standbys.requests.filter { $0.request.helper == node }
        standbys.requests.removeAll { $0.request.helper == node }
        for (request, _) in waiting { abandon(request, now) }
    }

    private func use(_ standby: PeerLink, for request: Tunnels.Request) {
        probe("a link uses a connection that its acceptor has opened")
        standby.standby = nil
        standby.tunnelRequest = request
        greetDirect(request.helper, destination: request.destination, on: standby)
    }
}
