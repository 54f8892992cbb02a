/// The messages between the protocol and the rest of a node: the catalog, the *origins* (which send clients' requests
/// to a keyspace's owner) and the operator's commands.

/// A member of the cluster, as the choice of voters sees it.
public struct ClusterMember: Equatable, Sendable {
    public var node: UInt8
    public var region: String
    /// The member is about to leave, and must stop being a voter.
    public var isLeaving: Bool
    /// The member has been dead or stalled for `replace-after`, while most of its region was running.
    public var isOverdue: Bool
    /// The member's links lose so many packets that it should own no keyspace. Set only in the entry for this node
    /// itself.
    public var losesPackets = false

    public init(node: UInt8, region: String, isLeaving: Bool = false, isOverdue: Bool = false) {
        self.isOverdue = isOverdue
        self.node = node
        self.region = region
        self.isLeaving = isLeaving
    }
}

/// Whether a process may vote, and with which promises.
public enum VotingRight: Equatable, Sendable {
    /// The process opens no keyspace, because another process may be voting under the same voter ids.
    case withheld
    /// The process may vote. Each folder keeps its promises and its voter id, unless the folder is a copy.
    case granted
    /// The data directory was moved with all its promises, so copied folders keep their voter ids too.
    case inherited
    /// The data directory may lack promises, so every folder gets another voter id.
    case renounced
}

/// How much memory this node and its peers have for strong keys.
public struct VoterMemory: Equatable, Sendable {
    public enum Level: Comparable, Sendable {
        case available
        /// As an owner, the node would refuse the writes that add data. It still follows other owners.
        case short
        /// The node can take no further entry, and is silent to the owners as if it were down.
        case exhausted
    }

    public var own = Level.available
    /// The peers that are about to be `exhausted` if a keyspace grows, in ascending order.
    public var fullPeers: [UInt8] = []

    public init(own: Level = .available, fullPeers: [UInt8] = []) {
        self.own = own
        self.fullPeers = fullPeers
    }
}

public enum KeyspaceChange: Equatable, Sendable {
    /// Moves the ownership to the given node and pins it there. With nil, the ownership follows the traffic.
    case owner(UInt8?)
    /// Moves the votes to the given nodes. With nil, the voters are chosen automatically.
    case voters([UInt8]?)
}

public enum ConsensusInput: Sendable {
    /// Create the keyspace's folder if it is missing, and answer `prepared` once it is durable.
    case prepare(KeyspaceID)
    /// Take part in a keyspace: on every node, at every start, always with the same first configuration. `label` is
    /// stored in the folder for offline tools.
    case open(KeyspaceID, first: Configuration, label: [UInt8])
    /// Forget the keyspace and delete its folder, whether it is open or not. With `keepsFolder`, a folder on disk that
    /// has log entries is renamed instead.
    case drop(KeyspaceID, keepsFolder: Bool = false)
    /// Copy the best log in reach into the new keyspace `as`, whose only voter is this node, and answer `recovered`. A
    /// trial only reports which log would be used, and creates no keyspace.
    case recover(KeyspaceID, as: KeyspaceID, isTrial: Bool = false)
    /// Forwarded to the owner, and answered with `changed`.
    case change(KeyspaceID, KeyspaceChange, ticket: UInt64)
    case runner(KeyspaceID, RunnerReport)
    /// Send a request or a reply to a node at once, without waiting for a commit.
    case send(AddressedMessage)
    /// All members, including this node.
    case members([ClusterMember])
    case memory(VoterMemory)
    /// Sets this process's right to vote. A different right closes all keyspaces, and opens them again unless it is
    /// `withheld`.
    case votingRight(VotingRight)
    /// The process is stopping: hand over every keyspace that it owns, and start no election.
    case retire
}

public enum ConsensusEvent: Sendable {
    case runner(KeyspaceID, RunnerOrder)
    case prepared(KeyspaceID, Applicant)
    case recovered(KeyspaceID, RecoveryOutcome)
    /// `failure` is a whole error reply without the dash, or nil after the change has taken effect.
    case changed(ticket: UInt64, failure: String?)
    case received([UInt8], from: LinkEnd)
    case route(KeyspaceID, VoterRoute)
    /// The link has closed, so messages in either direction may have been lost.
    case linkClosed(LinkEnd)
    case notice(String)
    case warning(String)
}

public enum RecoveryOutcome: Sendable {
    /// A description for the operator: the log from which a recovery continues, and the writes that it loses.
    public struct Account: Sendable {
        /// The copy and its last entry, such as "the log of node 2, up to entry 16".
        public var source: String
        /// Describes the lost writes in whole sentences, without the last full stop.
        public var loss: String
        /// Entries that were committed or synced are known to be missing.
        public var isLossCertain: Bool
    }

    case done(first: Configuration, Account)
    case trial(Account)
    /// No usable copy is in reach. `damage` describes the damage to this node's own copy; nil if none is known.
    case failed(damage: String?)
}

/// The nodes to which this node sends its clients' requests for one keyspace.
public struct VoterRoute: Equatable, Sendable {
    /// The owner's node. Nil while no serving owner is known, or there is no link to it.
    public var owner: UInt8?
    /// Changes whenever requests that were sent to the owner may have been dropped, even if `owner` is the same.
    public var epoch = 0
    /// The node for LOCAL reads: a reachable voter or learner of this region, or else `nearest`.
    public var local: UInt8?
    /// The node for NEAREST reads: the reachable copy with the lowest round trip, which may be this node. Nil if there
    /// is none.
    public var nearest: UInt8?

    public init() {}
}

/// One node's view of a keyspace. A busy owner sends its statistics to all nodes twice a second.
public struct KeyspaceStatus: Equatable, Sendable {
    public enum Role: String, Sendable {
        case owner, candidate, follower
        /// The node copies the log without voting: for a region that has no voter, or in order to become one.
        case learner
        /// The node holds no copy, and forwards all requests.
        case forwarder
    }

    public struct VoterStatus: Equatable, Sendable {
        public var voter: Voter
        /// The number of committed entries that the voter lacks.
        public var lagEntries: Int
        /// The voter has answered the owner within the election timeout.
        public var isResponsive: Bool
    }

    public var keyspace: KeyspaceID
    public var role: Role
    public var owner: UInt8?
    public var ballot: Ballot
    public var commit: Int
    /// The index of the last entry that this node's runner has applied. `snapshotIndex` is the entry after which replay
    /// of this node's snapshot starts.
    public var applied: Int
    public var snapshotIndex: Int
    /// The size of this node's log since its snapshot.
    public var logBytes: Int
    public var configuration: Configuration
    public var voters: [VoterStatus]
    public var learners: [VoterStatus]
    /// This and the next two counters count events on this node since it opened the keyspace.
    public var reloads: Int
    public var takeovers: Int
    public var handOvers: Int
    public var summary: [UInt8]
    /// This node has no disk space for its log, so it does not count towards a commit.
    public var isDiskFull: Bool
    public var isDiskStalled: Bool
    /// Describes damage to this node's files that has not been repaired yet.
    public var damage: String?
    /// Whether this process may vote in the keyspace, and with which promises.
    public var votingRight = VotingRight.granted
    /// This node is still loading the keyspace after opening it, or is waiting to regain the vote that it had under a
    /// former voter id.
    public var isCatchingUp = false
    /// This node has no memory for further entries, so it does not count towards a commit.
    public var lacksMemory = false
    /// The nodes of the other voters whose memory is full. The keyspace grows only while it can commit without them.
    public var fullVoters: [UInt8] = []

    /// Whether the voters that answer are a commit quorum.
    public var canCommit: Bool {
        configuration.isCommitQuorum { voter in voters.contains { $0.voter.id == voter.id && $0.isResponsive } }
    }

    /// The failures that the voters survive when all are up.
    public var tolerance: FailureTolerance { configuration.tolerance }

    /// The further failures that the voters survive, given those that are down or full now. Nil if too many are
    /// missing to elect an owner.
    public var remainingTolerance: FailureTolerance? {
        configuration.tolerance(without: Set(missingVoters.map(\.id)))
    }

    public var missingVoters: [Voter] {
        voters.filter { !$0.isResponsive || fullVoters.contains($0.voter.node) }.map(\.voter)
    }
}
