/// Opens the direct links between members, and hands each to the thread that uses it.
///
/// The peer thread can wait a minute for a script's partition, which must delay neither a vote nor a command. So it only
/// dials and authenticates these links, on the peer port and like any other, once a thread wants them and the ordinary
/// link shows that the other member is up. The member with the lower node id dials the link for votes. A link for
/// commands is dialled for the event loop that sends them.
import A2Base
import A2Consensus
import A2Membership
import A2NodeState
import A2PeerWire

/// A notice to the peer thread from a thread that uses direct links.
public enum DirectLinkNotice: Equatable, Sendable {
    case wanted(LinkPurpose)
    case closed(link: Int)
    /// Whether this node votes in a strong keyspace. While it does, it may not leave the cluster.
    case holdsVotes(Bool)
}

/// The nodes with which direct links may exist.
public struct DirectPeers: Equatable, Sendable {
    public var members: [ClusterMember] = []
    /// The nodes whose direct path A2.LINK has set down. `blocked` are those that no tunnel may reach either.
    public var down: [UInt8] = []
    public var blocked: [UInt8] = []
    public var delayMilliseconds: [UInt8: Int] = [:]
    /// By node id, the member through which this node tunnels its links to that node. A node that is dialled directly
    /// has no entry.
    public var helpers: [UInt8: UInt8] = [:]
    /// The numbers of the links whose key, secret or process is no longer accepted.
    public var revokedLinks: Set<Int> = []
    public var votingRight = VotingRight.withheld

    public init() {}

    public func allows(_ node: UInt8, helper: UInt8?) -> Bool {
        members.contains { $0.node == node } && !(helper == nil ? down : blocked).contains(node)
    }
}

public struct OpenedDirectLink: Sendable {
    public let end: LinkEnd
    public let purpose: LinkPurpose
    public let isDialler: Bool
    public let helper: UInt8?
    /// Protects the link's further bytes. Nil if the cluster has no secret, or if TLS protects the link.
    public let seal: LinkSeal?
    /// Bytes that the thread which takes the link must send unchanged, before anything else.
    public let unsent: [UInt8]
}

public enum DirectLinkAction: Sendable {
    /// The network has forgotten this link. The host passes its connection on, and later sends the notice `closed`.
    case handOver(OpenedDirectLink)
    case peers(DirectPeers)
}

struct DirectLinks {
    struct Target: Hashable {
        let node: UInt8
        let purpose: LinkPurpose

        /// This target's number in dial actions. It is negative, to differ from those of ordinary dial targets.
        var number: Int { -(Int(purpose.number) << 8 | Int(node)) }
    }

    private struct Dial {
        enum Stage: Equatable {
            case due(time: MonotonicTime)
            case opening, open
        }

        let purpose: LinkPurpose
        var stage = Stage.due(time: .zero)
        var backoff = Backoff(millisecondsMin: 50, millisecondsMax: 1000)
    }

    private var wanted: [LinkPurpose] = []
    private(set) var holdsVotes = false
    /// By node id, the state of dialling that node for each wanted purpose.
    private var dials = [[Dial]](repeating: [], count: 256)
    /// By link number, the target for which this node has dialled the link.
    private(set) var dialled: [Int: Target] = [:]
    /// By link number, the credentials of the links that were handed to another thread.
    var credentials: [Int: LinkCredentials] = [:]
    /// By link number, the node and run at the other end of each link that was handed to another thread and is not
    /// `ended`.
    var ends: [Int: (node: UInt8, run: UInt64?)] = [:]
    /// The links that were handed over and have to close.
    private(set) var ended: Set<Int> = []
    private var announced: (tableVersion: UInt64, node: UInt8, isStaying: Bool)?

    /// The limit on links that are being opened to one node at a time. All loops of all members dial a restarted node,
    /// and that node limits its unauthenticated connections.
    private static let openingMax = 4

    static func target(numbered number: Int) -> Target? {
        number < 0 ? Target(node: UInt8(-number & 255), purpose: LinkPurpose(number: UInt16(-number >> 8))) : nil
    }

    mutating func take(_ notice: DirectLinkNotice, _ random: inout SeededRandom, _ now: Moment) {
        switch notice {
        case .wanted(let purpose): if !wanted.contains(purpose) { wanted.append(purpose) }
        case .holdsVotes(let holds): holdsVotes = holds
        case .closed(let link):
            credentials[link] = nil
            ends[link] = nil
            ended.remove(link)
            if let target = dialled.removeValue(forKey: link) { retry(target, &random, now) }
        }
    }

    mutating func noteDialled(_ target: Target, link: Int) { dialled[link] = target }

    /// Marks the link as open. The other links to that node end their backoff, so that all loops soon agree that the
    /// node is reachable.
    mutating func noteOpened(_ target: Target) {
        let node = Int(target.node)
        for (index, dial) in dials[node].enumerated() {
            if dial.purpose == target.purpose {
                dials[node][index] = Dial(purpose: dial.purpose, stage: .open)
            } else if case .due = dial.stage {
                dials[node][index].stage = .due(time: .zero)
            }
        }
    }

    mutating func retry(_ target: Target, _ random: inout SeededRandom, _ now: Moment) {
        let node = Int(target.node)
        guard let index = dials[node].firstIndex(where: { $0.purpose == target.purpose }) else { return }
        let delay = dials[node][index].backoff.failed(&random)
        dials[node][index].stage = .due(time: now.monotonic + delay)
    }

    /// Marks the direct links to `peer` that are due as opening, and returns them with the time at which the next one
    /// is due (`.distantFuture` if none is waiting).
    mutating func takeDue(to peer: UInt8, from own: UInt8, _ now: Moment) -> (due: [Target], nextDue: MonotonicTime) {
        let node = Int(peer)
        for purpose in wanted.dropFirst(dials[node].count) { dials[node].append(Dial(purpose: purpose)) }
        var due: [Target] = []
        var next = MonotonicTime.distantFuture
        for (index, dial) in dials[node].enumerated() {
            guard case .due(let time) = dial.stage, dial.purpose != .votes || own < peer else { continue }
            if time > now.monotonic {
                next = min(next, time)
            } else if dial.purpose == .votes || dials[node].count(where: { $0.stage == .opening }) < Self.openingMax {
                dials[node][index].stage = .opening
                due.append(Target(node: peer, purpose: dial.purpose))
            }
        }
        return (due, next)
    }

    /// Returns whether `DirectPeers` has to be announced again: the arguments differ from those of the last call, or
    /// `notePolicyChange` was called since.
    mutating func noteState(tableVersion: UInt64, node: UInt8, isStaying: Bool) -> Bool {
        defer { announced = (tableVersion, node, isStaying) }
        return announced.map { $0 != (tableVersion, node, isStaying) } ?? true
    }

    mutating func notePolicyChange() { announced = nil }

    /// Ends the links with the node's other runs. A former process may only be paused, and must not go on voting when
    /// it wakes.
    mutating func endLinks(with node: UInt8, except run: UInt64) { endLinks { $0 == node && $1 != run } }

    mutating func endAllLinks() { endLinks { _, _ in true } }

    private mutating func endLinks(where isMeant: (_ node: UInt8, _ run: UInt64?) -> Bool) {
        for (link, end) in ends where isMeant(end.node, end.run) {
            ends[link] = nil
            ended.insert(link)
            notePolicyChange()
        }
    }
}

extension PeerNetwork {
    public func take(_ notice: DirectLinkNotice, _ now: Moment) { directLinks.take(notice, &random, now) }

    /// Announces changes of `DirectPeers`, and dials the direct links that are due. Returns the monotonic time of the
    /// next dial.
    func maintainDirectLinks(_ now: Moment) -> MonotonicTime {
        if directLinks.noteState(tableVersion: members.version, node: nodeID, isStaying: membership.isStaying) {
            actions.append(.direct(.peers(directPeers)))
        }
        var next = MonotonicTime.distantFuture
        for link in upstreams where formation.isMember {
            guard let node = link.peer?.node, node != nodeID, let address = ownAddress(ofPeerOn: link) else { continue }
            let (due, nextDue) = directLinks.takeDue(to: node, from: nodeID, now)
            for direct in due {
                if let helper = link.helper {
                    dial(Tunnels.Request(target: direct.number, helper: helper, destination: node), now)
                } else {
                    actions.append(.dial(target: direct.number, address: address))
                }
            }
            next = min(next, nextDue)
        }
        return next
    }

    private var directPeers: DirectPeers {
        var peers = DirectPeers()
        peers.members = [ClusterMember(node: nodeID, region: identity.region, isLeaving: !membership.isStaying)]
        peers.members[0].losesPackets = detector.stall == .packetLoss
        for entry in members.present where !peers.members.contains(where: { $0.node == entry.node }) {
            let node = entry.node
            peers.members.append(
                ClusterMember(node: node, region: entry.region, isOverdue: plan.overdueNodes.contains(node)))
            if policies.isDown(node) { peers.down.append(node) }
            if policies.isBlocked(node) { peers.blocked.append(node) }
            peers.delayMilliseconds[node] = policies.delayMilliseconds(node)
        }
        peers.helpers = tunnels.helpers
        peers.votingRight = voting.right
        peers.revokedLinks = directLinks.ended
        for (link, credentials) in directLinks.credentials where settings.trust.verdict(on: credentials) != .admitted {
            peers.revokedLinks.insert(link)
        }
        return peers
    }

    func greetDirect(_ receiver: UInt8, for purpose: LinkPurpose = .votes, destination: UInt8? = nil, on link: PeerLink)
    {
        guard let clusterID = formation.clusterID else { return close(link) }
        var greeting = DirectGreeting(
            clusterID: clusterID, sender: nodeID, incarnation: incarnation, receiver: receiver)
        greeting.purpose = purpose
        greeting.helper = link.helper
        greeting.destination = destination
        greeting.protocolVersion = format.level.peerProtocol
        if links.contains(where: { $0.isEstablished && $0.peer?.node == receiver && $0.runs != nil }) {
            greeting.run = runs.id
        }
        link.send(.direct(greeting))
    }

    /// Handles the greeting that opens a direct link or a tunnel. It is accepted only from a process that already has
    /// an ordinary link with this node, because that link's handshake has checked everything else.
    func receive(_ greeting: DirectGreeting, _ link: PeerLink) {
        let dialled = directLinks.dialled[link.number]
        let target = DirectLinks.Target(node: greeting.sender, purpose: greeting.purpose)
        let isLinked = links.contains {
            $0.isEstablished && $0.peer?.node == greeting.sender && $0.peer?.incarnation == greeting.incarnation
                && $0.runs?.id == greeting.run
        }
        guard isLinked, greeting.clusterID == formation.clusterID,
            greeting.receiver == nodeID,
            greeting.protocolVersion <= spokenProtocols.upperBound, greeting.sender != nodeID
        else { return close(link) }
        if let request = link.tunnelRequest { return enterTunnel(request, after: greeting, link) }
        if let destination = greeting.destination { return serveTunnel(from: greeting.sender, to: destination, link) }
        guard formation.isMember, link.standby == nil, dialled.map({ $0 == target }) ?? link.handshake.awaitsHello
        else {
            return close(link)
        }
        if dialled == nil {
            greetDirect(target.node, for: target.purpose, on: link)
        } else {
            directLinks.noteOpened(target)
        }
        let unsent = link.outgoing().pointee.array
        var seal: LinkSeal?
        if case .open(let opened) = link.sealed?.state { seal = opened }
        detach(link)
        directLinks.credentials[link.number] = link.sealed?.credentials
        directLinks.ends[link.number] = (greeting.sender, greeting.run)
        let end = LinkEnd(node: greeting.sender, link: link.number)
        let opened = OpenedDirectLink(
            end: end, purpose: target.purpose, isDialler: dialled != nil, helper: link.helper ?? greeting.helper,
            seal: seal, unsent: unsent)
        actions.append(.direct(.handOver(opened)))
    }
}
