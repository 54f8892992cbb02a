/// The state that all keyspaces of a node share: the time, the links, the members and the output.
import A2Base

/// The events, disk requests and messages of one turn, which the voting thread or the simulator delivers.
public struct ConsensusOutput: Sendable {
    public var events: [ConsensusEvent] = []
    public var diskRequests: [DiskRequest] = []
    public var messages: [(message: DirectMessage, node: UInt8)] = []
    /// Direct links that the driver has to close, because their node is in `rejections`.
    public var abandonedLinks: [LinkEnd] = []
    /// The nodes that have sent an impossible value, and so lose their links. Each also has a warning in `events`.
    public var rejections: [(node: UInt8, defect: String)] = []
}

final class ProtocolContext {
    struct Link {
        let end: LinkEnd
        var lastHeard: MonotonicTime
        var roundTripMilliseconds: Int64?
        /// When the latest answered ping was sent. All that the other node had sent before then has arrived.
        var confirmedAt = MonotonicTime.distantPast
    }

    let node: UInt8
    let region: String
    let isDurable: Bool
    var settings: ConsensusSettings
    var random: SeededRandom
    /// Monotonic milliseconds.
    var now: MonotonicTime = .zero
    var raw = RawTime(milliseconds: 0)
    var reportsEntryAge = false
    /// When the disk last finished a write of any keyspace. Waiting behind the writes of other keyspaces does not count
    /// as a stall.
    var lastDiskProgress: MonotonicTime = .zero
    var output = ConsensusOutput()
    /// The direct links, indexed by node id; nil where there is none.
    var links = [Link?](repeating: nil, count: 256)
    /// Ascending.
    var linkedNodes: [UInt8] = []
    /// The members of the cluster; empty until they are known.
    var members: [ClusterMember] = []
    var isRetiring = false
    var votingRight = VotingRight.granted
    var load = KeyspaceLoad()
    var memory = VoterMemory() { didSet { if oldValue.own >= .short { lastShortage = now } } }
    /// When this node was last short of memory.
    private var lastShortage: MonotonicTime?

    #if DEBUG
        var faults = ConsensusFaults.injected
    #else
        var faults: ConsensusFaults { [] }
    #endif

    init(node: UInt8, region: String, isDurable: Bool, settings: ConsensusSettings, random: SeededRandom) {
        self.node = node
        self.region = region
        self.isDurable = isDurable
        self.settings = settings
        self.random = random
    }

    /// Whether this node must give up its votes: it is leaving the cluster, or it is stopping and has no disk, so that
    /// it will forget its promises.
    var isLeaving: Bool { isRetiring && !isDurable || members.contains { $0.node == node && $0.isLeaving } }

    var losesPackets: Bool { members.contains { $0.node == node && $0.losesPackets } }

    /// Whether this node should own no keyspace for lack of memory. That outlasts the shortage, or nodes that are all
    /// at their limits would pass their keyspaces back and forth.
    var isShortOfMemory: Bool {
        memory.own >= .short || lastShortage.map { now - $0 < settings.quorumLossMilliseconds } == true
    }

    func isLinked(_ node: UInt8) -> Bool { links[Int(node)] != nil }

    func roundTripMilliseconds(_ node: UInt8) -> Int64 { links[Int(node)]?.roundTripMilliseconds ?? 0 }

    /// How long `node` may be silent before it is presumed to be down.
    func patienceMilliseconds(_ node: UInt8) -> Int64 {
        max(settings.electionMilliseconds, 3 * roundTripMilliseconds(node))
    }

    func patienceMilliseconds(_ configuration: Configuration) -> Int64 {
        configuration.voters.reduce(settings.electionMilliseconds) { max($0, patienceMilliseconds($1.node)) }
    }

    /// Whether a node's periodic messages are still arriving, given the time of the last.
    func isRecent(_ time: MonotonicTime, from node: UInt8) -> Bool {
        now - time < settings.reportMilliseconds + patienceMilliseconds(node)
    }

    func isReachable(_ node: UInt8) -> Bool {
        links[Int(node)].map { isRecent($0.lastHeard, from: node) } ?? false
    }

    /// Whether every message that the linked nodes sent before the given time has arrived.
    func hasHeardLinks(since time: MonotonicTime) -> Bool {
        linkedNodes.allSatisfy { (links[Int($0)]?.confirmedAt ?? .distantFuture) >= time }
    }

    func newVoterID() -> VoterID { VoterID(rawValue: max(random.next(), 1)) }

    func applicant(_ id: VoterID) -> Applicant {
        Applicant(voter: Voter(id: id, node: node, region: region), isDurable: isDurable)
    }

    func send(_ message: DirectMessage, to node: UInt8) {
        guard isLinked(node) else { return }
        output.messages.append((message, node))
    }

    func deliver(_ message: AddressedMessage) {
        guard message.node == node else { return send(.addressed(message.bytes), to: message.node) }
        output.events.append(.received(message.bytes, from: LinkEnd(node: node)))
    }

    /// Records an impossible message from `node`. The link with that node closes at the end of the turn.
    func reject(_ defect: String, from node: UInt8, in keyspace: KeyspaceID) {
        guard !output.rejections.contains(where: { $0.node == node }) else { return }
        output.rejections.append((node, defect))
        warn(
            keyspace,
            "closing the link with node \(node), which sent an impossible value: \(defect). Check whether the disk "
                + "of a voter was rolled back; otherwise please report this bug")
    }

    func notice(_ keyspace: KeyspaceID, _ text: String) {
        output.events.append(.notice("strong keyspace \(keyspace): \(text)"))
    }

    func warn(_ keyspace: KeyspaceID, _ text: String) {
        output.events.append(.warning("strong keyspace \(keyspace): \(text)"))
    }
}
