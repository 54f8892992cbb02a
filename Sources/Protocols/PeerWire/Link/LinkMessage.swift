/// The messages of the peer protocol.
///
/// The dialler is the upstream: its frames, heartbeats and states flow to the acceptor, whose acknowledgements and
/// requests flow back. Both directions use `MessageEnvelope`. Bulk bodies are views into the input buffer, so a handler
/// must copy them to keep them.
import A2Base

public enum LinkMessage: Equatable {
    // Sent first if the cluster has a secret; see `LinkOpening`.
    case greeting(version: UInt8, nonce: UInt128)
    case proof(LinkProof)

    // Handshake.
    case hello(Hello)
    case challenge(Challenge)
    /// The dialler accepts the acceptor.
    case consent
    /// `resume` is how far the acceptor has applied the dialler's backlog; nil if unknown for this incarnation. In a
    /// spread cluster, `holding` is the acceptor's first holding on this link, so that the stream is never resumed
    /// under an older filter.
    case welcome(resume: UInt64?, holding: Holding? = nil)
    case refuse(Refusal)
    /// In place of the handshake, between nodes that do not share a cluster.
    case introduction(Introduction)
    /// In place of the handshake, between members that open a direct link.
    case direct(DirectGreeting)
    /// Sent only to a process that understands it; see `Hello.announcesRuns`.
    case runs(RunStatement)

    // From the upstream.
    /// Consecutive frames from the backlog, and the backlog position after the last complete one. The last frame may be
    /// incomplete; the next `frames` message continues it.
    case frames(position: UInt64, frames: ByteView)
    /// Asks for an acknowledgement as soon as the frames so far are applied. Otherwise it follows the next heartbeat.
    case acknowledgementRequest
    case relay(RelayMessage)
    /// A compressed `frames` or `piece` message; see `LinkCompression`.
    case compressed(ByteView)
    /// The backlog has overwritten frames that the downstream had not received. The stream continues at `position`, and
    /// the downstream must get the earlier writes by other means, such as a state transfer.
    case jumped(position: UInt64)
    case heartbeat(Heartbeat)
    /// Changes to the subscriptions of the sender's clients; on a new link, all of them.
    case interest([InterestChange])
    /// A message of PUBLISH. It is sent after every frame that was written before it.
    case publish(channel: Topic, payload: ByteView)
    /// The sender's client address, sent on each new link.
    case entrance(Entrance)
    case quotas([QuotaMessage])
    /// Keys that the sender's clients have read, as `ReadReports` encodes them.
    case reads(ByteView)
    /// The sender's `NodeHealth`.
    case health(ByteView)
    /// Precedes each state in a spread cluster, with the sender's phase and floor of that partition. No state follows
    /// if the sender lacks the partition.
    case statePhase(request: UInt64, HoldingPhase, floor: Stamp)
    /// The sender's floors. In a spread cluster they precede each `versions` message, and follow each change of a
    /// serving partition's floor.
    case floors(Floors)

    // From the downstream.
    case acknowledgement(Acknowledgement)

    // From either side.
    /// The next bytes of a channel, which is a sequence of messages split at arbitrary offsets.
    case piece(of: LinkChannel, ByteView)
    /// Changes to the sender's member table; the whole table the first time.
    case members([MemberEntry])
    /// Rows of the member table that did not fit into the `members` message that follows. The receiver merges them
    /// together with that message. In a handshake they are the whole table, which is merged with the next step.
    case firstMembers([MemberEntry])
    /// The sender's holding. A downstream numbers its holdings on each link from 1, and the upstream filters its stream
    /// by them.
    case holding(number: UInt64, Holding)
    /// A sign of life between the heartbeats of a large cluster.
    case alive
    case versionsRequest
    case versions(VersionsReport)
    case stateRequest(request: UInt64, partition: Int, body: ByteView)
    case state(request: UInt64, partition: Int, isLast: Bool, body: ByteView)
    case digestRequest(DigestRequest)
    case digestReply(request: UInt64, body: ByteView)
    case keyStatesRequest(request: UInt64, partition: Int, keys: KeyNames)
    case keyStates(request: UInt64, body: ByteView)
    case probe(sequence: UInt64, about: Replica)
    case probeReply(sequence: UInt64, report: PeerReport)
    /// Asks for the version vectors of these partitions, before commands with the consistency `quorum`. With
    /// `awaitsDisk`, the answer must show only writes that the answering node would still have, or know to be lost,
    /// after a crash.
    case quorumQuestion(round: UInt64, partitions: PartitionSet, awaitsDisk: Bool = false)
    case quorumAnswer(QuorumAnswer)
    case spares(SpareMessage)
    /// Sent on both links with a peer, when they open and whenever the report changes, but only to a process that has
    /// sent `runs`.
    case fitness(FitnessReport, unixMilliseconds: Int64)
}

public enum MessageKind: UInt8, Sendable, CaseIterable {
    case hello = 1
    case challenge, consent, welcome, refuse, greeting, proof, introduction, direct, runs
    case frames = 16
    case jumped, heartbeat, acknowledgement, piece, interest, publish, entrance, quotas, reads, health
    case acknowledgementRequest, relay, compressed
    case members = 32
    case versionsRequest, versions, stateRequest, state, digestRequest, digestReply, keyStatesRequest
    case keyStates, probe, probeReply
    case alive = 47
    case holding, statePhase
    case quorumQuestion = 50
    case quorumAnswer
    case spares = 56
    case floors, firstMembers, fitness
}

/// A queue for messages that are larger than a piece, or that must not overtake such a message.
public enum LinkChannel: UInt8, Sendable, CaseIterable {
    /// Frames, and messages that must not arrive before them.
    case stream = 0
    /// State transfer and anti-entropy, which frames may overtake.
    case bulk = 1
}

/// A node's identity in a handshake.
public struct PeerIdentity: Equatable, Sendable {
    public var cluster: String
    public var replica: Replica
    public var node: UInt8
    public var incarnation: UInt128
    public var name: String
    public var region: String
    public var address: PeerAddress
    /// The client port on the same host; 0 if not advertised.
    public var clientPort: UInt16

    public init(
        cluster: String, replica: Replica, incarnation: UInt128, name: String, region: String, address: PeerAddress,
        clientPort: UInt16 = 0
    ) {
        self.cluster = cluster
        self.replica = replica
        node = replica.impliedNode
        self.incarnation = incarnation
        self.name = name
        self.region = region
        self.address = address
        self.clientPort = clientPort
    }
}

public struct Hello: Equatable, Sendable {
    public var lowestProtocol: UInt8
    public var highestProtocol: UInt8
    public var identity: PeerIdentity
    /// New for each handshake, so that a node can detect that it has dialled itself.
    public var nonce: UInt128
    public var profile: HandshakeProfile

    public init(
        lowestProtocol: UInt8, highestProtocol: UInt8, identity: PeerIdentity, nonce: UInt128,
        profile: HandshakeProfile = HandshakeProfile()
    ) {
        self.lowestProtocol = lowestProtocol
        self.highestProtocol = highestProtocol
        self.identity = identity
        self.nonce = nonce
        self.profile = profile
    }
}

public struct Challenge: Equatable, Sendable {
    /// The version both will speak from here on.
    public var protocolVersion: UInt8
    public var identity: PeerIdentity
    public var profile: HandshakeProfile

    public init(protocolVersion: UInt8, identity: PeerIdentity, profile: HandshakeProfile = HandshakeProfile()) {
        self.protocolVersion = protocolVersion
        self.identity = identity
        self.profile = profile
    }
}

/// A node's membership state, which both ends of a handshake report.
public struct HandshakeProfile: Equatable, Sendable {
    public var clusterID: ClusterID?
    /// An upper bound on the cuts in the cluster; zero for a node that has never had a peer.
    public var horizon: Stamp
    /// The node accepted writes before all peers had reported its earlier writes, so its replica id may have been used
    /// before.
    public var isUnsure = false
    /// The node has not loaded the cluster's data yet.
    public var isJoining = false
    /// The node's id comes from the cluster, and not from --node-id.
    public var hasAssignedID = false
    /// The node has a data directory.
    public var isDurable = false
    /// The incarnations of the nodes that it counts as members, or has linked with.
    public var companions: [UInt128] = []
    /// The member through which the dialler has tunnelled the connection.
    public var helper: UInt8?

    public init(clusterID: ClusterID? = nil, horizon: Stamp = .zero) {
        self.clusterID = clusterID
        self.horizon = horizon
    }
}

public enum RefusalCode: UInt8, Sendable, CaseIterable {
    /// A code that this build does not know; the text gives the reason.
    case other = 0
    case otherCluster, secretMissing, secretWrong, protocolVersion
    /// A node has dialled itself: nothing to report.
    case oneself
    case duplicateNode, expelled, unexpectedMessage, malformedMessage, busy, otherHistory
    /// A different node answered than the one that was dialled.
    case elsewhere
    /// The node has written under a replica id that another incarnation has used, so their stamps could collide.
    case nameUsed
    /// The joiner's assigned id belongs to another name, or its name is retired.
    case idTaken
    /// The member is linked with another run on the same directory, and waits for it to answer a probe.
    case probingOtherRun
    /// The other run on the same directory has answered the probe, so the refused process is a duplicate.
    case otherRunAlive
}

public struct Refusal: Error, Equatable, Sendable {
    public var code: RefusalCode
    public var text: String

    public init(_ code: RefusalCode, _ text: String) {
        self.code = code
        self.text = text
    }
}

/// A fence and the sender's progress. It is sent after everything in the backlog before `position`.
public struct Heartbeat: Equatable, Sendable {
    /// The fence: every stamp that the sender issues from now on has a higher tick than this.
    public var fenceTick: UInt64
    public var unixMilliseconds: Int64
    /// Where the sender's backlog ended at the fence.
    public var position: UInt64
    /// Per replica, the highest fence up to which the sender has applied everything, in all partitions.
    public var applied: [AppliedFence]
    /// The sender's stable cut.
    public var cut: Stamp
    /// The replicas that the sender's cut waits for.
    public var counted: [Replica]
    /// A member has notified the sender that it is no longer a member.
    public var isShutOut: Bool
    /// Raised by the sender to refute that it is suspect or dead.
    public var detectorIncarnation: UInt64
    /// The sender's view of the other nodes' health.
    public var reports: [PeerReport]
    /// The sender's maxmemory; 0 for none.
    public var memoryLimitBytes: UInt64
    public var shares = ShareReport()

    public init(
        fenceTick: UInt64 = 0, unixMilliseconds: Int64, position: UInt64 = 0, applied: [AppliedFence] = [],
        cut: Stamp = .zero, counted: [Replica] = [], isShutOut: Bool = false,
        detectorIncarnation: UInt64 = 0, reports: [PeerReport] = [], memoryLimitBytes: UInt64 = 0
    ) {
        self.fenceTick = fenceTick
        self.unixMilliseconds = unixMilliseconds
        self.position = position
        self.applied = applied
        self.cut = cut
        self.counted = counted
        self.isShutOut = isShutOut
        self.detectorIncarnation = detectorIncarnation
        self.reports = reports
        self.memoryLimitBytes = memoryLimitBytes
    }
}

extension Heartbeat {
    /// A copy of this heartbeat that is only a sign of life: it keeps the health reports and the counted replicas, but
    /// has no fence and no progress.
    public var sign: Heartbeat {
        var sign = self
        sign.fenceTick = 0
        sign.applied = []
        sign.cut = .zero
        sign.shares = ShareReport()
        return sign
    }

    /// Whether this heartbeat is only a sign of life. Also true for those of a new node that has neither a fence nor
    /// data yet.
    public var isSign: Bool { fenceTick == 0 && applied.isEmpty }
}

public struct AppliedFence: Equatable, Sendable {
    public var replica: Replica
    public var tick: UInt64

    public init(_ replica: Replica, tick: UInt64) {
        self.replica = replica
        self.tick = tick
    }
}

public enum PeerHealth: UInt8, Comparable, Sendable, CaseIterable {
    case alive = 0
    case suspect = 1
    case dead = 2

    public static func < (left: PeerHealth, right: PeerHealth) -> Bool { left.rawValue < right.rawValue }
}

/// One node's report on another's health.
public struct PeerReport: Equatable, Sendable {
    public var replica: Replica
    /// The detector incarnation of `replica` that the report refers to.
    public var incarnation: UInt64
    public var health: PeerHealth
    /// The time since the reporter last heard directly from `replica`; nil if it never has.
    public var heardMilliseconds: UInt32?

    public init(_ replica: Replica, incarnation: UInt64, health: PeerHealth, heardMilliseconds: UInt32?) {
        self.replica = replica
        self.incarnation = incarnation
        self.health = health
        self.heardMilliseconds = heardMilliseconds
    }
}

public struct Acknowledgement: Equatable, Sendable {
    /// The downstream has applied everything in the upstream's backlog before this position.
    public var appliedPosition: UInt64
    /// The downstream has everything before this position of the upstream's backlog on its disk.
    public var durablePosition: UInt64
    /// The `unixMilliseconds` of the last heartbeat received, echoed so that the upstream can measure the round trip.
    public var echoedUnixMilliseconds: Int64
    /// Frames applied on this link so far.
    public var frameCount: UInt64
    /// The number, on this link, of the downstream's holding; 0 before the first. The positions apply to the partitions
    /// that take clients in that holding.
    public var holdingNumber: UInt64 = 0
    /// The partitions to which the positions do not apply: new copies that may still lack earlier writes of the
    /// upstream.
    public var lagging = PartitionSet()
    /// The number of the next relayed part that the downstream expects.
    public var relayedNumber: UInt64 = 0
    /// The downstream has blocked clients, for which frames should not be delayed.
    public var hasWaiters = false
    /// Merging takes most of the downstream's time.
    public var isSaturated = false

    public init(
        appliedPosition: UInt64, durablePosition: UInt64, echoedUnixMilliseconds: Int64, frameCount: UInt64
    ) {
        self.appliedPosition = appliedPosition
        self.durablePosition = durablePosition
        self.echoedUnixMilliseconds = echoedUnixMilliseconds
        self.frameCount = frameCount
    }
}

/// Everything a node has applied, at one moment.
public struct VersionsReport: Equatable, Sendable {
    /// Captured before the version vectors: per replica, the fence up to which the sender has everything.
    public var applied: [AppliedFence]
    public var partitions: [PartitionVersions]
    /// The sender has loaded its cluster's data, so a joiner that has all of this is complete.
    public var isComplete: Bool
    /// The number, on this link, of the asker's holding for which the report was made. Only partitions that both nodes
    /// hold are listed.
    public var holdingNumber: UInt64 = 0

    public init(applied: [AppliedFence], partitions: [PartitionVersions], isComplete: Bool = true) {
        self.isComplete = isComplete
        self.applied = applied
        self.partitions = partitions
    }
}

public struct PartitionVersions: Equatable, Sendable {
    public var partition: Int
    public var versions: VersionVector

    public init(partition: Int, versions: VersionVector) {
        self.partition = partition
        self.versions = versions
    }
}

public struct DigestRequest: Equatable, Sendable {
    public enum Level: Equatable, Sendable {
        /// Asks for the digests of whole partitions. The periodic round is paced; that of A2.SYNC is not.
        case partitions(isPaced: Bool)
        /// Divides a partition's keys into `count` buckets by their salted hashes. The peer lists the keys of the
        /// `wanted` buckets or, if none is wanted, sends the sums of all buckets.
        case buckets(partition: Int, count: Int, salt: UInt64, wanted: [Int])
        case ranges(Ranges)
    }

    /// The cells of a large key, divided by their hashes.
    public struct Ranges: Equatable, Sendable {
        public var database: UInt8
        public var key: [UInt8]
        public var count: Int
        /// The ranges whose states the peer should send. If empty, it sends the sums of all ranges.
        public var wanted: [Int]

        public static let countMax = 1 << 20

        public init(database: UInt8, key: [UInt8], count: Int, wanted: [Int] = []) {
            self.database = database
            self.key = key
            self.count = count
            self.wanted = wanted
        }
    }

    public var request: UInt64
    /// Both sides exclude keys that expire before this time. The responder may have to choose a later one.
    public var expiryUnixMilliseconds: Int64
    public var level: Level
    /// The responder delays its answer until it has these writes of the partition.
    public var versions = VersionVector()

    public init(request: UInt64, expiryUnixMilliseconds: Int64, level: Level) {
        self.request = request
        self.expiryUnixMilliseconds = expiryUnixMilliseconds
        self.level = level
    }
}

/// The key names in a message, iterated without building an array.
public struct KeyNames: Equatable, Sequence {
    public struct Name: Equatable {
        public var database: UInt8
        public var name: ByteView
    }

    /// A sequence of database and length-prefixed name, validated during decoding.
    public let bytes: ByteView

    public init(checked bytes: ByteView) { self.bytes = bytes }

    public struct Iterator: IteratorProtocol {
        fileprivate var reader: ByteReader

        public mutating func next() -> Name? {
            guard !reader.isAtEnd else { return nil }
            let database = reader.byte()
            let name = reader.lengthPrefixed()
            return reader.isValid ? Name(database: database, name: name) : nil
        }
    }

    public func makeIterator() -> Iterator { Iterator(reader: ByteReader(bytes)) }
}

extension ByteBuffer {
    /// Adds one name to the bytes of a `KeyNames`.
    public mutating func appendKeyName(database: UInt8, _ name: ByteView) {
        append(database)
        append(varint: name.count)
        append(name)
    }
}
