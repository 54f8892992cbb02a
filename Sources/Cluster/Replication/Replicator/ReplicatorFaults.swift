/// Fault injection for debug builds: each flag disables one replication rule, so that tests can show it is needed.
import A2Base
import A2Execution
import A2PeerWire

public struct ReplicatorFaults: OptionSet, Sendable {
    public let rawValue: UInt64
    public init(rawValue: UInt64) { self.rawValue = rawValue }

    // Bits 48 to 56 disable fixes for bugs that the soak test found.
    /// A waiting node founds a cluster without the answers of the nodes that it cannot reach.
    public static let foundsWithoutSilentNodes = ReplicatorFaults(rawValue: 1 << 48)
    /// A joiner takes a free node id without the promises of the members.
    public static let skipsPromises = ReplicatorFaults(rawValue: 1 << 49)
    /// A joiner treats another joiner's data as the cluster's.
    public static let trustsJoiner = ReplicatorFaults(rawValue: 1 << 50)
    /// A joiner that abandons its cluster keeps the data that it has loaded.
    public static let keepsPartialData = ReplicatorFaults(rawValue: 1 << 51)
    /// A node's handshake lists the members of its table although it has heard from none of them.
    public static let namesUnheardMembers = ReplicatorFaults(rawValue: 1 << 53)
    /// The handshake of a dead process completes after its successor has joined.
    public static let acceptsLateHandshake = ReplicatorFaults(rawValue: 1 << 54)
    /// A restored copy resumes a stream at a position that another run may have used.
    public static let resumesFromCopy = ReplicatorFaults(rawValue: 1 << 55)
    /// A peer resumes a stream at the position where its sender recovered writes that the stream lacks.
    public static let resumesPastRecoveredWrites = ReplicatorFaults(rawValue: 1 << 56)

    /// A fence is sent before the frames that it covers.
    public static let fenceBeforeFrames = ReplicatorFaults(rawValue: 1)
    /// A heartbeat is accepted although some of its sender's writes are missing.
    public static let heartbeatInSpiteOfHoles = ReplicatorFaults(rawValue: 2)
    /// Heartbeats use the other connection, where they are not ordered after frames.
    public static let heartbeatOutOfBand = ReplicatorFaults(rawValue: 4)
    /// A node that may have lost its own writes accepts new ones at once.
    public static let noGate = ReplicatorFaults(rawValue: 8)
    /// A frame is applied regardless of its predecessor.
    public static let ignoresPrevious = ReplicatorFaults(rawValue: 16)
    /// One partition's state advances the version vectors of all partitions in which the peer was ahead.
    public static let stateCountsForAll = ReplicatorFaults(rawValue: 32)
    /// Stability waits only for connected members.
    public static let countsReachableOnly = ReplicatorFaults(rawValue: 64)
    /// Progress is announced before it is durable.
    public static let announcesUnsynced = ReplicatorFaults(rawValue: 128)
    /// A joiner is counted only by the members that it has met.
    public static let countsMetOnly = ReplicatorFaults(rawValue: 512)
    /// The announced data is durable, but the announced fences are not logged.
    public static let forgetsFences = ReplicatorFaults(rawValue: 1024)
    /// The fence of a departed replica never advances.
    public static let leavesFencesOfGone = ReplicatorFaults(rawValue: 4096)
    /// Under `fsync always`, version reports and states are sent before their writes are durable.
    public static let tellsUnsynced = ReplicatorFaults(rawValue: 8192)
    /// A published message does not wait for earlier writes.
    public static let messagesPassFrames = ReplicatorFaults(rawValue: 16384)

    // Bits 32 to 46 disable the rules of moves.
    /// The cut and the announced fences advance while a partition is unconfirmed.
    public static let neverPauses = ReplicatorFaults(rawValue: 1 << 32)
    /// An unconfirmed partition adopts the node's cuts and fences.
    public static let adoptsUnconfirmed = ReplicatorFaults(rawValue: 1 << 33)
    /// The state of a serving holder counts as a base, whatever its floor.
    public static let takesAnyBase = ReplicatorFaults(rawValue: 1 << 34)
    /// A partition is confirmed without the answers of unreachable members.
    public static let skipsAbsentMembers = ReplicatorFaults(rawValue: 1 << 35)
    /// The answer to an earlier holding confirms a new partition.
    public static let acceptsOldAnswers = ReplicatorFaults(rawValue: 1 << 36)
    /// A change of phase takes effect before it is durable.
    public static let actsBeforeDisk = ReplicatorFaults(rawValue: 1 << 37)
    /// The fences in a version report are adopted although the peer lacks some of this node's partitions.
    public static let takesAnyFences = ReplicatorFaults(rawValue: 1 << 38)
    /// The cut waits only for the members that share a partition with this node.
    public static let countsSharersOnly = ReplicatorFaults(rawValue: 1 << 39)
    /// A leaving partition is dropped without waiting for a cut.
    public static let dropsAtOnce = ReplicatorFaults(rawValue: 1 << 40)
    /// A leaving partition is dropped at the stable cut instead of the settle cut.
    public static let dropsAtOwnCut = ReplicatorFaults(rawValue: 1 << 41)
    /// Sending a state does not postpone the drop of its partition.
    public static let forgetsPassedStates = ReplicatorFaults(rawValue: 1 << 42)
    /// A planned holder that is leaving counts as one that stays.
    public static let countsLeavingHolders = ReplicatorFaults(rawValue: 1 << 43)
    /// A node that has lost its partitions continues under its replica id.
    public static let keepsNameAfterLoss = ReplicatorFaults(rawValue: 1 << 44)
    /// The fences in a version report are adopted for partitions that the peer has confirmed only after the report.
    public static let takesEarlierFences = ReplicatorFaults(rawValue: 1 << 45)
    /// A holder that returns is a home at once.
    public static let servesBeforeCatchingUp = ReplicatorFaults(rawValue: 1 << 46)
    /// A node learns a member's claims only from that member.
    public static let ignoresRelayedClaims = ReplicatorFaults(rawValue: 1 << 21)
    /// The member table is stored without the claims of other members.
    public static let forgetsClaimsOfPeers = ReplicatorFaults(rawValue: 1 << 22)
    /// A quorum read keeps its answers when the claims change.
    public static let keepsOutdatedAnswers = ReplicatorFaults(rawValue: 1 << 23)
    /// A new copy votes at once.
    public static let votesWithoutReading = ReplicatorFaults(rawValue: 1 << 24)
    /// A new copy votes although a silent holder could read without hearing of it.
    public static let votesBesideLoneReader = ReplicatorFaults(rawValue: 1 << 25)
    /// A holder's acknowledgement counts although its vote has ended, and it has earned no new one.
    public static let countsEndedVotes = ReplicatorFaults(rawValue: 1 << 26)
    /// An ended claim does not count as silent.
    public static let ignoresEndedClaims = ReplicatorFaults(rawValue: 1 << 27)
    /// An ended claim is released while its last writes are on one voter only.
    public static let releasesWithoutWriteBack = ReplicatorFaults(rawValue: 1 << 28)
    /// A quorum command does not wait for the writes that its answers have.
    public static let skipsReadRepair = ReplicatorFaults(rawValue: 1 << 61)

    /// The floor of a confirmed copy is only its node's cut.
    public static let takesCutForFloor = ReplicatorFaults(rawValue: 1 << 18)
    /// A serving copy has the floor of its node's confirmed ones.
    public static let givesServingCopiesOwnFloor = ReplicatorFaults(rawValue: 1 << 19)
    /// A serving copy keeps the floor of its base, and does not adopt those of the holders that it has caught up with.
    public static let keepsFloorOfBase = ReplicatorFaults(rawValue: 1 << 20)
    /// A node takes any replica id that no reachable member knows to be used, instead of one of its spares.
    public static let guessesReplicaID = ReplicatorFaults(rawValue: 1 << 15)
    /// A gift of spare ids stays on the giver's disk.
    public static let keepsGivenSpares = ReplicatorFaults(rawValue: 1 << 16)
    /// A copied directory uses the spare ids of its original.
    public static let usesSparesOfCopy = ReplicatorFaults(rawValue: 1 << 17)
    /// A node says nothing about its runs, and checks nobody's.
    public static let ignoresRuns = ReplicatorFaults(rawValue: 1 << 29)
    /// A node leaves although no loaded member has its data.
    public static let leavesUncovered = ReplicatorFaults(rawValue: 1 << 30)
    /// A peer's acknowledgement counts for a quorum write although it ends 200 bytes before that write does.
    public static let acceptsShortAcknowledgement = ReplicatorFaults(rawValue: 1 << 31)
}

extension Replicator {
    #if DEBUG
        /// Marks as applied every write in which a link's peer was ahead.
        func claimAll(_ link: PeerLink) {
            for need in repair.needs where need.link == link.number {
                for stamp in need.wanted.stamps where stamp.replica != replica {
                    let latest = executor.versions(need.partition)[stamp.replica]
                    let header = FrameHeader(
                        partition: need.partition, stamp: stamp, prev: latest, cut: .zero, dependencies: [],
                        hasAllDependencies: true, isGrouped: false)
                    _ = [UInt8]().withView { executor.receive(header, records: $0, bytes: .empty) }
                }
            }
        }
    #endif
}
