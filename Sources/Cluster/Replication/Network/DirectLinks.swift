/// Opens one direct link between each pair of members, and hands it to the voting thread.
///
/// The peer thread can wait a minute for a script's partition, which must not cause an election. So it only dials and
/// authenticates these links, on the peer port and like any other. The member with the lower node id dials, once it
/// wants direct links and its ordinary link shows that the other is up.
import A2Base
import A2Consensus
import A2Membership
import A2NodeState
import A2PeerWire

/// From the thread that uses the direct links.
public enum DirectLinkNotice: Equatable, Sendable {
    case wanted
    case closed(link: Int)
    /// While true, this node may not leave the cluster.
    case holdsVotes(Bool)
}

/// The nodes with which direct links may exist.
public struct DirectPeers: Equatable, Sendable {
    public var members: [ClusterMember] = []
    /// The settings of A2.LINK.
    public var disabled: [UInt8] = []
    public var delayMilliseconds: [UInt8: Int] = [:]

    public init() {}
}

public struct OpenedDirectLink: Sendable {
    public let end: LinkEnd
    public let isDialler: Bool
    /// Nil without a secret, and over TLS.
    public let seal: LinkSeal?
    /// To be sent as they are, before anything else.
    public let unsent: [UInt8]
}

public enum DirectLinkAction: Sendable {
    /// The network has forgotten this link. The host passes its connection on, and later sends the notice `closed`.
    case handOver(OpenedDirectLink)
    case peers(DirectPeers)
}

struct DirectLinks {
    private struct Dial {
        var backoff = Backoff(millisecondsMin: 50, millisecondsMax: 1000)
        /// Nil while a connection is being opened or is in use.
        var dueMilliseconds: Int64? = 0
        var link: Int?
    }

    private var isWanted = false
    private(set) var holdsVotes = false
    private var dials: [UInt8: Dial] = [:]
    private var announced: (tableVersion: UInt64, node: UInt8, isStaying: Bool)?

    /// Dial targets are not negative, so these cannot be confused with them.
    static func target(of node: UInt8) -> Int { -Int(node) }
    static func node(ofTarget target: Int) -> UInt8? { target < 0 ? UInt8(-target) : nil }

    mutating func take(_ notice: DirectLinkNotice, _ random: inout SeededRandom, _ now: Moment) {
        switch notice {
        case .wanted: isWanted = true
        case .holdsVotes(let holds): holdsVotes = holds
        case .closed(let link): if let node = dialledNode(of: link) { retry(node, &random, now) }
        }
    }

    func dialledNode(of link: Int) -> UInt8? { dials.first { $0.value.link == link }?.key }

    mutating func noteDialled(_ node: UInt8, link: Int) { dials[node]?.link = link }

    mutating func noteOpened(_ node: UInt8) { dials[node]?.backoff.succeeded() }

    mutating func retry(_ node: UInt8, _ random: inout SeededRandom, _ now: Moment) {
        guard var dial = dials[node] else { return }
        dial.link = nil
        dial.dueMilliseconds = now.monotonicMilliseconds + dial.backoff.failed(&random)
        dials[node] = dial
    }

    /// Nil if the node is not to be dialled.
    func dueMilliseconds(_ node: UInt8) -> Int64? { isWanted ? dials[node, default: Dial()].dueMilliseconds : nil }

    mutating func noteDialling(_ node: UInt8) { dials[node, default: Dial()].dueMilliseconds = nil }

    /// Returns whether the members have to be announced again.
    mutating func noteState(tableVersion: UInt64, node: UInt8, isStaying: Bool) -> Bool {
        defer { announced = (tableVersion, node, isStaying) }
        return announced.map { $0 != (tableVersion, node, isStaying) } ?? true
    }

    mutating func notePolicyChange() { announced = nil }
}

extension PeerNetwork {
    public func take(_ notice: DirectLinkNotice, _ now: Moment) { directLinks.take(notice, &random, now) }

    /// Returns when the next dial is due.
    func tendDirectLinks(_ now: Moment) -> Int64 {
        if directLinks.noteState(tableVersion: members.version, node: replica.node, isStaying: membership.isStaying) {
            actions.append(.direct(.peers(directPeers)))
        }
        var next = Int64.max
        for link in upstreams {
            guard let node = link.peer?.replica.node, node > replica.node, let target = link.target,
                let due = directLinks.dueMilliseconds(node)
            else { continue }
            if due > now.monotonicMilliseconds {
                next = min(next, due)
            } else {
                directLinks.noteDialling(node)
                actions.append(.dial(target: DirectLinks.target(of: node), address: targets[target].address))
            }
        }
        return next
    }

    private var directPeers: DirectPeers {
        var peers = DirectPeers()
        peers.members = [ClusterMember(node: replica.node, region: identity.region, isLeaving: !membership.isStaying)]
        for entry in members.present where !peers.members.contains(where: { $0.node == entry.replica.node }) {
            let node = entry.replica.node
            peers.members.append(ClusterMember(node: node, region: entry.region))
            if policies.isDown(node) { peers.disabled.append(node) }
            peers.delayMilliseconds[node] = policies.delayMilliseconds(node)
        }
        return peers
    }

    func dialledDirect(_ node: UInt8, link number: Int, socket: String, _ now: Moment) {
        let address = upstreams.first { $0.peer?.replica.node == node }?.place ?? socket
        let link = PeerLink(
            number: number, target: nil, place: address, handshake: handshake(.dialler),
            sealed: sealedConnection(.dialler, LinkPlace(name: address, socket: socket)), tableVersion: members.version,
            now)
        links.append(link)
        directLinks.noteDialled(node, link: number)
        if let sealed = link.sealed { sealed.start() } else { greet(link) }
    }

    func greetDirect(_ node: UInt8, on link: PeerLink) {
        guard let clusterID = formation.clusterID else { return close(link) }
        var greeting = DirectGreeting(
            clusterID: clusterID, sender: replica.node, incarnation: incarnation, receiver: node)
        greeting.protocolVersion = formatLevel.peerProtocol
        link.send(.direct(greeting))
    }

    /// Both ends must be members that have an ordinary link, whose handshake has checked everything else.
    func receive(_ greeting: DirectGreeting, _ link: PeerLink) {
        let dialled = directLinks.dialledNode(of: link.number)
        let isLinked = links.contains {
            $0.isEstablished && $0.peer?.replica.node == greeting.sender && $0.peer?.incarnation == greeting.incarnation
        }
        guard isLinked, formation.isMember, greeting.clusterID == formation.clusterID,
            greeting.receiver == replica.node,
            greeting.protocolVersion <= spokenProtocols.upperBound, greeting.sender != replica.node,
            dialled.map({ $0 == greeting.sender }) ?? link.handshake.awaitsHello
        else { return close(link) }
        if dialled == nil { greetDirect(greeting.sender, on: link) } else { directLinks.noteOpened(greeting.sender) }
        let unsent = link.outgoing.pointee.array
        var seal: LinkSeal?
        if case .open(let opened) = link.sealed?.state { seal = opened }
        link.isClosing = true
        links.removeAll { $0 === link }
        let end = LinkEnd(node: greeting.sender, link: link.number)
        actions.append(
            .direct(.handOver(OpenedDirectLink(end: end, isDialler: dialled != nil, seal: seal, unsent: unsent))))
    }
}
