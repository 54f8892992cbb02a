/// A node's links to its peers: dialling, handshakes, the member table and failure detection.
///
/// The network is a state machine without sockets, clocks or threads. Its driver (the peer thread, or the simulator)
/// opens connections when an action asks for it, and moves the bytes. The network handles membership and health
/// messages itself, and passes every other message to the `PeerProtocol` that owns its kind.
import A2Backlog
import A2Base
import A2Consensus
import A2Execution
import A2Membership
import A2NodeState
import A2PeerWire
import Synchronization

/// The target size of a link's output, unless the limit is lower. More would just wait here instead of in the backlog.
private let outputBytesWanted = 1024 * 1024
/// The target size while large messages are sent in pieces, which bounds the delay of small ones.
private let outputBytesBesidePieces = 16 * 1024
/// A link counts as congested for this long after its connection has refused output.
private let congestionMilliseconds: Int64 = 20

public final class PeerNetwork {
    var settings: ReplicationSettings
    let node: Node
    var random: SeededRandom
    var actions: [PeerAction] = []
    private var protocols: [RegisteredProtocol] = []
    /// The protocol that handles each kind of message, indexed by the kind's raw value.
    private var owners = [RegisteredProtocol?](repeating: nil, count: 256)
    private var streamProtocols: [RegisteredProtocol] = []
    /// Since the last full turn, the driver has delivered input other than messages of the frame stream, which are
    /// counted separately.
    var hasNews = true
    var streamMessageCount: UInt64 = 0
    var pace = SendPace()
    /// The threads that share the work for each byte and each frame.
    public let lanes: Lanes
    let compression: LinkCompression
    let collected = CollectedFrames()
    /// The time that the driver passed to the current call.
    private(set) var now = Moment(unixMilliseconds: 0, monotonicMilliseconds: 0)

    /// Ascending by number.
    var links: [PeerLink] = []
    var targets: [DialTarget] = []
    /// Every peer that has ever completed a handshake, ascending by replica.
    var peers: [Peer] = []
    var policies = LinkPolicies()
    var tunnels = Tunnels()
    var standbys = Standbys()
    var directLinks = DirectLinks()
    /// How far each peer's backlog is durable here, including from earlier runs.
    var storedResumePoints: [HandshakeFacts.ResumePoint] = []
    var nextResumePoints: MonotonicTime = .zero
    /// The member table that made this joiner start over. Its next attempt begins with that table, so that it does not
    /// load from the expelled node again.
    var briefing: (cluster: ClusterID?, entries: [MemberEntry])?

    var formation: ClusterFormation
    var nodeIDs: NodeIDAssignment
    var members = MemberTable()
    var storedMembersVersion: UInt64 = 0
    var membership = MembershipState()
    var holdings = MemberHoldings()
    /// The incarnation of this directory by which peers know the node.
    var incarnation: UInt128
    /// Another cluster that lists this node as a member, while this node's cluster has no other.
    var rivalCluster: ClusterID?
    /// The last member that answered has refused this node's name, because the name was removed from the cluster.
    var isRetired = false
    var runs: RunState

    // Each of these is declared in the file of the protocol that owns it, and only that file can set its fields.
    let spares: OwnedSpares
    let plan = FollowedPlan()
    let format: AdoptedFormat
    let voting = VotingDecision()

    var detector: FailureDetector
    var health = HealthWatch()
    var clock: ClusterClock
    var complaints = Complaints()
    /// The counters of the report, for all protocols. `ClusterReporter` adds the rest.
    var counters = ClusterReport()

    /// The replicator's answers to questions about the data. Without a replicator, they are those of an empty node.
    private(set) var data = DataQueries()

    #if DEBUG
        var faults = ReplicatorFaults.injected
    #else
        var faults: ReplicatorFaults { [] }
    #endif

    init(
        node: Node, settings: ReplicationSettings, random: SeededRandom, lanes: Lanes = .one, recovered: RecoveredState
    ) {
        var random = random
        self.settings = settings
        self.node = node
        self.lanes = lanes
        compression = LinkCompression(on: lanes)
        spares = OwnedSpares(recovered.cluster)
        format = AdoptedFormat(recovered.formatLevel)
        runs = RunState(recovered)
        clock = ClusterClock(limitMilliseconds: settings.timing.clockLeadMilliseconds)
        incarnation = recovered.incarnation ?? settings.incarnation
        detector = FailureDetector(
            own: node.replica, timing: settings.timing.detector, random: SeededRandom(seed: random.next()))
        formation = ClusterFormation(.waiting, settings, ticket: random.next())
        nodeIDs = NodeIDAssignment(promises: recovered.cluster.promises)
        self.random = random
        if faults.contains(.ignoresRuns) { runs.kept = KeptRuns() }
    }

    /// The replica that this node writes as. It changes if the node may have lost its own writes.
    var replica: Replica { node.replica }
    var nodeID: UInt8 { node.id }

    public var hasEverMet: Bool { members.hasNode(besides: nodeID) }

    func start(_ now: Moment) {
        setClock(now)
        for address in settings.seeds { addTarget(address) }
    }

    func setClock(_ now: Moment) {
        hasNews = true
        setStreamClock(now)
    }

    func setStreamClock(_ now: Moment) {
        self.now = now
        notify(.clockSet)
    }

    public func takeActions() -> [PeerAction] {
        defer { actions.removeAll(keepingCapacity: true) }
        return actions
    }

    // MARK: protocols

    /// Adds a protocol, which then gets the messages of its kinds. Protocols run in the order of their registration.
    /// The caller keeps them alive.
    func register(_ handler: some PeerProtocol) {
        protocols.append(RegisteredProtocol(handler))
        if handler.followsStream { streamProtocols += protocols.suffix(1) }
        for kind in handler.kinds {
            precondition(owners[Int(kind.rawValue)] == nil, "a message kind has one owner")
            owners[Int(kind.rawValue)] = protocols.last
        }
    }

    /// Sets the replicator's answers to questions about the data. Call once, before `start`.
    func attach(_ queries: DataQueries) {
        data = queries
    }

    func notify(_ event: PeerEvent) {
        switch event {
        case .clockSet, .framesDue, .streamApplied: for handler in streamProtocols { handler.handle(event, now) }
        default: for handler in protocols { handler.handle(event, now) }
        }
    }

    func annotate(_ heartbeat: inout Heartbeat, _ now: Moment) {
        heartbeat.isShutOut = !membership.removalNotices.isEmpty
        heartbeat.detectorIncarnation = detector.incarnation
        heartbeat.reports = detector.reports(now)
        heartbeat.memoryLimitBytes = UInt64(node.memory.limitBytes)
        for handler in protocols { handler.annotate(&heartbeat, now) }
    }

    func dispatch(_ message: LinkMessage, _ link: PeerLink, _ now: Moment) {
        guard let owner = owners[Int(message.kind.rawValue)] else { return reject(message, link) }
        owner.receive(message, link, now)
    }

    /// Closes a link on which a message arrived that no protocol handles, or that belongs to the other direction.
    func reject(_ message: LinkMessage, _ link: PeerLink) {
        fail(link, "an unexpected message of type \(message.kind)")
    }

    /// Runs the protocols' timers and fills the links' outputs. Returns whether more could be sent at once.
    func tick(_ now: Moment) -> Bool {
        for handler in protocols { handler.tick(now) }
        checkMembership(now)
        return fillLinks(now)
    }

    func fillLinks(_ now: Moment) -> Bool {
        releaseFrames(now)
        var hasMore = false
        for link in links where link.isEstablished {
            let mark = link.output.pointee.count
            hasMore = fill(link, now) || hasMore
            guard link.isRemote, settings.compressesLinks else { continue }
            compression.add(
                link.output, from: mark, isCongested: link.congestedAt > now.monotonic - congestionMilliseconds)
        }
        compression.compress(now)
        return hasMore
    }

    func releaseFrames(_ now: Moment) {
        pace.advance(
            tellableEnd: tellableEnd, awaitedPosition: node.cluster.acknowledgements.awaitedPosition,
            hasRemoteLinks: links.contains { $0.isRemote }, now)
        notify(.framesDue)
    }

    /// The backlog position up to which the links may send in this turn.
    var sendableEnd: UInt64 { min(pace.end, tellableEnd) }

    func sendableEnd(on link: PeerLink) -> UInt64 { link.isRemote ? min(pace.remoteEnd, tellableEnd) : sendableEnd }

    public var isBatching: Bool { linksWithPeers && pace.isBatching }

    var nextBatch: MonotonicTime { pace.nextDue(tellableEnd: tellableEnd) }

    func nextStream(_ now: Moment) -> MonotonicTime {
        streamProtocols.reduce(nextBatch) { min($0, $1.nextTick(now)) }
    }

    func nextTick(_ now: Moment) -> MonotonicTime {
        protocols.reduce(nextDial) { min($0, $1.nextTick(now)) }
    }

    /// Lets the protocols send in turns until the output is full. Returns whether more could be sent at once.
    func fill(_ link: PeerLink, _ now: Moment) -> Bool {
        while link.unsentByteCount < outputBytesMax(link) {
            var hasSent = false
            for handler in streamProtocols where handler.send(link, now) { hasSent = true }
            if !hasSent, !sendPieces(link) { return false }
        }
        return link.isUpstream || link.hasPieces
    }

    private func outputBytesMax(_ link: PeerLink) -> Int {
        min(link.hasPieces ? outputBytesBesidePieces : outputBytesWanted, settings.bounds.linkOutputBytesMax)
    }

    private func sendPieces(_ link: PeerLink) -> Bool {
        let hasStream = sendPiece(of: .stream, link)
        return sendPiece(of: .bulk, link) || hasStream
    }

    func sendPiece(of channel: LinkChannel, _ link: PeerLink) -> Bool {
        link.sendPiece(of: channel, tellableEnd: faults.contains(.tellsUnsynced) ? .max : tellableEnd)
    }

    /// The backlog position up to which peers may learn of writes, in any form. With `fsync always` or an absent
    /// member, that is the end of the durable part; otherwise the backlog's end.
    var tellableEnd: UInt64 {
        guard let log = node.backlog.log, log.tellsOnlyDurable else {
            return node.backlog.end
        }
        return min(log.durablePosition, node.backlog.end)
    }

    /// Sends a message that reveals the latest writes, once peers may learn of them.
    func sendRevealing(_ message: LinkMessage, on link: PeerLink) {
        link.endRelayedRun()
        let mark = link.output.pointee.count
        link.output.pointee.append(message)
        link.stream.tellsUpTo = node.backlog.end
        link.keepInOrder(from: mark, hasToWait: link.stream.tellsUpTo > tellableEnd)
    }

    // MARK: peers

    /// The established links that this node dialled, and those that it accepted. The sequences are lazy, so an
    /// iteration skips links that close meanwhile.
    var upstreams: some Sequence<PeerLink> { links.lazy.filter { $0.isEstablished && $0.isUpstream } }
    var downstreams: some Sequence<PeerLink> { links.lazy.filter { $0.isEstablished && !$0.isUpstream } }

    func link(_ number: Int) -> PeerLink? {
        (links.index(of: number) { $0.number } ?? links.firstIndex { $0.number == number }).map { links[$0] }
    }

    /// The link on which a peer sends its data to this node.
    func downstream(from replica: Replica) -> PeerLink? {
        guard let number = peer(replica)?.downstream, let link = link(number), link.isEstablished else { return nil }
        return link
    }

    func peer(_ replica: Replica) -> Peer? { index(of: replica).map { peers[$0] } }

    private func index(of replica: Replica) -> Int? { peers.index(of: replica) { $0.identity.replica } }

    func change(_ replica: Replica, _ body: (inout Peer) -> Void) {
        guard let index = index(of: replica) else { return }
        body(&peers[index])
    }

    #if DEBUG
        func checkInvariants() {
            invariant(zip(links, links.dropFirst()).allSatisfy { $0.number < $1.number }, "the links are out of order")
            invariant(
                zip(peers, peers.dropFirst()).allSatisfy { $0.identity.replica < $1.identity.replica },
                "the peers are out of order")
            for link in links {
                if let target = link.target, link.helper == nil {
                    invariant(targets[target].state == .connected, "an address is dialled beside its open link")
                }
                guard link.isEstablished, let replica = link.peerReplica else { continue }
                let current = link.isUpstream ? peer(replica)?.upstream : peer(replica)?.downstream
                invariant(current == link.number, "a peer has two links in one direction")
                invariant(!runs.standing.isExcluded, "an excluded process has a link")
            }
            for peer in peers {
                let current = [peer.upstream, peer.downstream].compactMap(\.self)
                invariant(current.allSatisfy { link($0)?.isEstablished == true }, "a peer refers to a closed link")
            }
            invariant(zip(spares.ids, spares.ids.dropFirst()).allSatisfy(<), "the spare replica ids are out of order")
            invariant(!spares.ids.contains(replica), "the node could give away the replica id that it writes as")
        }
    #endif

    func log(_ severity: LogSeverity, _ text: String) { actions.append(.log(severity, text)) }

    /// Logs a refusal, unless one of its kind was logged a moment ago.
    func logRefusal(_ text: String, _ limiter: inout LogLimiter, _ now: Moment) {
        guard let withheld = limiter.note(now: now.monotonic) else { return }
        log(.warning, withheld > 0 ? "\(text) (\(withheld) similar messages suppressed)" : text)
    }
}

/// The network's questions about the data, to which it has no access. The replicator answers them.
struct DataQueries {
    var describe: (inout HandshakeProfile) -> Void = { _ in }
    var hasData: () -> Bool = { false }
    var latestStamp: (Replica) -> Stamp = { _ in .zero }
}

/// A node that has completed a handshake with this one.
struct Peer {
    var identity: PeerIdentity
    /// The position up to which the peer's backlog has been applied here, for resuming after a link failure; nil if
    /// unknown.
    var resumePosition: UInt64?
    /// The position up to which the peer's backlog has arrived, while some of its earlier writes are still missing.
    var resumeWithGaps: UInt64?
    /// The position up to which the peer's backlog is also on this node's disk.
    var resumeOnDisk: UInt64?
    /// The number of the link that this node dialled, which carries its frames to the peer. `downstream` is the link
    /// that the peer dialled. Each is nil while that link is down.
    var upstream: Int?
    var downstream: Int?
    var roundTripMilliseconds: Int64?
    /// How far this node lags behind the peer's writes; nil until one of its heartbeats has been applied.
    var lag: StreamLag?
    var fitness: FitnessReport?
    /// The monotonic time at which the reporter last found the peer to have been silent for long. It tells whether the
    /// peer has only just returned.
    var lastSilence = MonotonicTime.distantPast
    /// The peer's maxmemory, 0 for none; nil until it has reported one.
    var memoryLimitBytes: UInt64?
    var framesReceived: UInt64 = 0
    var framesSent: UInt64 = 0
    var bytesReceived: UInt64 = 0
    var bytesSent: UInt64 = 0
    var keysRepaired: UInt64 = 0
}

extension PeerIdentity {
    /// How log lines name the peer.
    var logName: String { "node \(node) (\(name)\(region.isEmpty ? "" : " in \(region)"), \(address))" }
}

/// Rate limits for log messages that other machines can trigger at will.
struct Complaints {
    /// Unauthenticated connections and refused peers are limited separately, so that a port scanner does not hide a
    /// refused peer.
    var unauthenticated = LogLimiter(intervalMilliseconds: 10_000)
    var refusedPeers = LogLimiter(intervalMilliseconds: 10_000)
    /// Limits the warning about stamps from the future, which a peer whose clock is ahead triggers with every
    /// heartbeat.
    var stamps = LogLimiter(intervalMilliseconds: 60_000)
}
