/// Cluster bootstrap: how a node without a cluster founds or joins one. No step depends on a timeout.
///
///     waiting → member             it founds a cluster
///     waiting → joining → member   a member has answered, and then the node has loaded its data
///     joining → waiting            no node has that data any more
///     member  → waiting            an unused cluster of one gives way
///     departed → waiting           a node that had left is started again
///
/// A waiting node keeps polling its set: its configured peers, the nodes that dial it, their peers, and so on. It
/// founds a cluster when all of them are waiting with a higher ticket, and have confirmed that after the last change it
/// saw. So there was a moment at which the whole set was waiting. A process that starts later must poll this node
/// before it founds, which counts as a change here.
///
/// The set only keeps a node from founding. A node joins a cluster only if one of its configured peers belongs to it,
/// or if a node with which it has waited has founded it. Any other cluster may merely be dialling a reused address.
import A2Base
import A2PeerWire

public struct ClusterFormation: Sendable {
    public enum Phase: Equatable, Sendable {
        case waiting
        case joining(ClusterID)
        case member(ClusterID)
        /// The node left by A2.LEAVE in an earlier run, and still has its old data.
        case departed(ClusterID)
    }

    public enum Decision: Equatable, Sendable {
        case found(nodeID: UInt8)
        /// The joiner copies the member's promises of node ids, which a rolling restart of diskless members would
        /// otherwise lose.
        case join(ClusterID, nodeID: UInt8, promises: [NodeIDHolder])
    }

    private struct Contact {
        var answer: Introduction?
        /// The ticket with which this address was last seen waiting.
        var waitingTicket: UInt64?
        /// The value of `step` when the latest poll was sent. `confirmedStep` is its value when the last answered poll
        /// was sent, or when a poll last failed.
        var askedStep: UInt64 = 0
        var confirmedStep: UInt64 = 0
    }

    public private(set) var phase: Phase
    public private(set) var ticket: UInt64
    /// The nodes that this node polls, without itself.
    public private(set) var addresses: [PeerAddress] = []
    /// This node has founded its cluster in this run. `hasJoined` says that it has joined one in this run.
    public private(set) var hasFounded = false
    public private(set) var hasJoined = false
    /// For mutation tests: see `ReplicatorFaults`.
    public var ignoresSilentNodes = false
    public var skipsPromises = false

    private let own: PeerAddress
    private let name: String
    private let givenNodeID: UInt8?
    /// The configured peers, and the members of a cluster that this node has given up.
    private var namedPeers: [PeerAddress] = []
    /// `namedPeers`, and the nodes that have dialled this one.
    private var directPeers: [PeerAddress] = []
    /// The state of polling each address. It is only looked up, never iterated, so that hash order cannot affect a
    /// decision.
    private var contacts: [PeerAddress: Contact] = [:]
    /// A logical clock that orders polls relative to changes in the answers, so that a decision uses only polls sent
    /// after the last change.
    private var step: UInt64 = 0
    private var changedStep: UInt64 = 0
    /// The value of `step` when the operator ran A2.INIT; nil if none is pending.
    private var forcedStep: UInt64?

    public init(_ phase: Phase, _ settings: ReplicationSettings, ticket: UInt64) {
        self.phase = phase
        self.ticket = ticket
        own = settings.advertise
        name = settings.name
        givenNodeID = settings.isNodeNumberGiven ? settings.nodeNumber : nil
        addNamed(settings.seeds)
    }

    public var isWaiting: Bool { phase == .waiting }
    public var isJoining: Bool { if case .joining = phase { true } else { false } }
    public var isMember: Bool { if case .member = phase { true } else { false } }
    public var isDeparted: Bool { if case .departed = phase { true } else { false } }

    public var clusterID: ClusterID? {
        switch phase {
        case .waiting: nil
        case .joining(let id), .member(let id), .departed(let id): id
        }
    }

    // MARK: Transitions

    public mutating func found(_ id: ClusterID) {
        invariant(isWaiting, "a node that has a cluster founds another")
        phase = .member(id)
        hasFounded = true
        forcedStep = nil
    }

    public mutating func join(_ id: ClusterID) {
        invariant(isWaiting, "a node that has a cluster joins another")
        phase = .joining(id)
        hasJoined = true
        forcedStep = nil
    }

    public mutating func finishJoining() {
        guard case .joining(let id) = phase else { preconditionFailure("the node is not joining") }
        phase = .member(id)
    }

    /// Returns to the waiting phase. `peers` are polled too, because they may have the data of the cluster that the
    /// node gives up.
    public mutating func wait(ticket: UInt64, peers: [PeerAddress]) {
        phase = .waiting
        self.ticket = ticket
        contacts = [:]
        hasFounded = false
        hasJoined = false
        addNamed(peers)
    }

    /// Polls these peers from now on, and lets this node join their cluster.
    public mutating func addNamed(_ peers: [PeerAddress]) {
        namedPeers += peers.filter { !namedPeers.contains($0) }
        add(peers)
    }

    /// A2.INIT. The node polls once more, and founds a cluster unless a member answers.
    public mutating func force() {
        noteChange()
        probe("an operator forces a founding")
        forcedStep = step
    }

    // MARK: Introductions

    /// The waiting node's introduction. `address` is nil for the answer to a node that has dialled.
    public mutating func introduce(_ identity: PeerIdentity, to address: PeerAddress?) -> Introduction {
        var introduction = Introduction(identity, .waiting, clusterID: nil, ticket: ticket, nodeID: givenNodeID)
        introduction.peers = directPeers
        guard let address else { return introduction }
        step += 1
        contacts[address, default: Contact()].askedStep = step
        if case .asking(let wanted, let members) = choice,
            members.contains(where: { $0.nodeID == contacts[address]?.answer?.nodeID })
        {
            introduction.wantedNodeID = wanted
        }
        return introduction
    }

    /// Records the result of polling `address`. `answer` is nil if the poll has failed.
    public mutating func note(_ answer: Introduction?, from address: PeerAddress) {
        var contact = contacts[address] ?? Contact()
        let isNews = contact.answer != answer
        step += 1
        contact.confirmedStep = answer == nil ? step : contact.askedStep
        contact.answer = answer
        if let answer, answer.phase == .waiting { contact.waitingTicket = answer.ticket }
        contacts[address] = contact
        if isNews { noteChange() }
    }

    /// Handles the introduction of a node that has dialled this one. If the node is new, or its ticket or phase differs
    /// from its last answer, adds it to the polled peers and returns true.
    public mutating func noteDialler(_ theirs: Introduction) -> Bool {
        let address = theirs.identity.address
        if theirs.ticket == ticket { return false }
        if theirs.phase == .waiting { contacts[address, default: Contact()].waitingTicket = theirs.ticket }
        let known = contacts[address]?.answer
        if directPeers.contains(address), known?.ticket == theirs.ticket, known?.phase == theirs.phase { return false }
        add([address])
        return true
    }

    /// Whether the decision needs another poll of this address.
    public func isDue(_ address: PeerAddress) -> Bool {
        guard let contact = contacts[address] else { return true }
        return contact.confirmedStep <= (contact.answer == nil ? forcedStep ?? 0 : changedStep)
    }

    private mutating func add(_ peers: [PeerAddress]) {
        for peer in peers where peer != own && !directPeers.contains(peer) {
            if directPeers.count < Introduction.peersMax { directPeers.append(peer) }
        }
        noteChange()
    }

    /// Advances the step and rebuilds `addresses` from the answers. Nodes advertise only their direct peers, so a node
    /// that is gone drops out once its peers have restarted.
    private mutating func noteChange() {
        step += 1
        changedStep = step
        addresses = directPeers
        var seen = Set(directPeers + [own])
        var next = 0
        while next < addresses.count, addresses.count < 2 * Introduction.peersMax {
            if let answer = contacts[addresses[next]]?.answer {
                addresses += (answer.peers + answer.holders.compactMap(\.address)).filter { seen.insert($0).inserted }
            }
            next += 1
        }
    }

    // MARK: Deciding

    private var answers: [Introduction] { addresses.compactMap { contacts[$0]?.answer } }
    private var silentAddresses: [PeerAddress] { addresses.filter { contacts[$0]?.answer == nil } }
    private var reservedNodeIDs: [UInt8] { answers.filter { $0.phase == .waiting }.compactMap(\.nodeID) }

    /// The highest format level up to `limit` that all nodes which have answered can read.
    public func readableLevel(atMost limit: FormatLevel) -> FormatLevel {
        answers.reduce(limit) { min($0, FormatLevel(peerProtocol: $1.protocols.upperBound) ?? .base) }
    }

    /// The member whose cluster this node will join. An unused cluster ranks last, because it yields to any other.
    public var sponsor: Introduction? {
        if answers.contains(where: { $0.phase == .excluding }) { return nil }
        let named = answers.filter { $0.phase.admitsJoiners && $0.clusterID.map(isNamed) == true }
        return named.first { $0.phase == .member } ?? named.first
    }

    private func isNamed(_ cluster: ClusterID) -> Bool {
        namedPeers.contains { contacts[$0]?.answer?.clusterID == cluster }
            || addresses.contains { contacts[$0]?.waitingTicket == cluster.founderTicket }
    }

    private var choice: NodeIDChoice? {
        guard let sponsor else { return nil }
        if let givenNodeID { return .granted(givenNodeID) }
        let cluster = answers.filter { $0.clusterID == sponsor.clusterID && $0.phase != .refused }
        let choice = NodeIDChoice(name: name, answers: cluster, reserved: reservedNodeIDs)
        if skipsPromises, case .asking(let nodeID, _) = choice { return .granted(nodeID) }
        return choice
    }

    /// Decides whether to found a cluster or to join one. Returns nil while the node must keep waiting.
    public mutating func decide() -> Decision? {
        if let sponsor, let id = sponsor.clusterID {
            forcedStep = nil
            guard case .granted(let nodeID) = choice else { return nil }
            return .join(id, nodeID: nodeID, promises: sponsor.holders.filter { $0.status == .promised })
        }
        guard !addresses.contains(where: isDue) else { return nil }
        let isLowest = answers.allSatisfy { $0.phase == .waiting && $0.ticket >= ticket }
        guard forcedStep != nil || isLowest && (silentAddresses.isEmpty || ignoresSilentNodes) else { return nil }
        let reserved = reservedNodeIDs
        return .found(nodeID: givenNodeID ?? (1...255).first { !reserved.contains($0) } ?? 1)
    }

    /// For the log and INFO: why the node waits, and what the operator can do.
    public var obstacle: String {
        switch choice {
        case .asking(_, let members):
            let names = members.map { "node \($0.nodeID) (\($0.name))" }.joined(separator: ", ")
            return "every member must approve a new node id, and these have not: \(names). "
                + "Start them, expel them (A2.EXPEL), or give this node a --node-id"
        case .exhausted: return "all 255 node ids are in use. Give this node the --node-id of one that is gone"
        case .granted: return "it is about to join"
        case nil:
            if let stranger = answers.first(where: { $0.phase.admitsJoiners }) {
                return "\(stranger.identity.label) belongs to a cluster that is not among this node's peers. To join "
                    + "that cluster, restart this node with --peer \(stranger.identity.address). To found a separate "
                    + "one, run 'a2 cluster init' on this node"
            }
            let missing = addresses.filter { contacts[$0]?.answer?.phase != .waiting }
            if missing.isEmpty { return "all peers are waiting, and one of them is about to found the cluster" }
            return "no member has answered, and these peers are not known to be empty: "
                + missing.map(\.description).joined(separator: ", ")
                + ". Start them, or run 'a2 cluster init' on one node to found a new, empty cluster"
        }
    }
}
