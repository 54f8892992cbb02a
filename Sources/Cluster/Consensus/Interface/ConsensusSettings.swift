/// The protocol's timing and sizes, and the faults that tests inject.
import A2Base

public struct ConsensusSettings: Sendable {
    public var heartbeatMilliseconds: Int64 = 100
    /// The minimum time without a message from the owner before a voter starts an election. The actual timeout is the
    /// larger of this and three round trips, plus a random part of up to half of that.
    public var electionMilliseconds: Int64 = 1000
    /// An owner steps down after this long without a commit quorum.
    public var quorumLossMilliseconds: Int64 = 5000
    /// The interval of the owner's reports to all nodes, and of round trip measurements.
    public var reportMilliseconds: Int64 = 500
    public var trafficWindowMilliseconds: Int64 = 5000
    /// How long a node keeps its copy once it is neither a voter nor a learner. It is also the timeout of a stalled
    /// snapshot transfer, and the delay before a failed snapshot is tried again.
    public var retentionMilliseconds: Int64 = 10_000
    public var changeTimeoutMilliseconds: Int64 = 30_000

    /// The size at which a batch of entries ends, in a message or in an order to the runner. The last entry of the
    /// batch may go beyond it.
    public var messageBytes = workLimit(1 << 20, small: 2 << 10)
    /// The maximum size of the entries that one follower has been sent and has not acknowledged.
    public var windowBytes = workLimit(16 << 20, small: 8 << 10)
    public var uncommittedBytes = 64 << 20
    /// The maximum size of the committed entries that stay in memory.
    public var cacheBytes = workLimit(4 << 20, small: 4 << 10)
    /// A snapshot is taken when the log has grown by this much since the last snapshot, or by that snapshot's size if
    /// it is larger.
    public var snapshotAfterBytes = workLimit(64 << 20, small: 32 << 10)

    public init() {}

    /// An idle keyspace has one tick, and one report, in this interval.
    var idleTickMilliseconds: Int64 { 10 * reportMilliseconds }
}

/// Fault injection for debug builds: each flag disables one rule, so that tests can show that it is needed.
public struct ConsensusFaults: OptionSet, Sendable {
    public let rawValue: UInt32
    public init(rawValue: UInt32) { self.rawValue = rawValue }

    /// The commit quorum (Q2) accepts a majority of all voters, but the election quorum (Q1) does not require one.
    public static let takeoverWithoutMajority = ConsensusFaults(rawValue: 1 << 0)
    public static let promiseBeforeSync = ConsensusFaults(rawValue: 1 << 1)
    /// A follower acknowledges, and the owner counts itself, before the sync.
    public static let acknowledgementBeforeSync = ConsensusFaults(rawValue: 1 << 2)
    /// After a restart, a former owner resumes its old ballot instead of starting an election.
    public static let resumesBallot = ConsensusFaults(rawValue: 1 << 3)
    public static let keepsOwnLog = ConsensusFaults(rawValue: 1 << 4)
    public static let takesLongestLog = ConsensusFaults(rawValue: 1 << 5)
    /// The candidate fills the slots after the best log from older logs, as textbook Paxos does.
    public static let fillsSlots = ConsensusFaults(rawValue: 1 << 6)
    /// The owner commits entries of older ballots by counting their copies.
    public static let commitsBeforeBarrier = ConsensusFaults(rawValue: 1 << 7)
    /// A follower also commits entries of its log that it has not compared with the owner's.
    public static let commitsUnmatched = ConsensusFaults(rawValue: 1 << 8)
    public static let changesVotersAtOnce = ConsensusFaults(rawValue: 1 << 9)
    /// A node that returns under a new voter id reports that it has caught up before it has regained its vote.
    public static let skipsRegaining = ConsensusFaults(rawValue: 1 << 24)
    /// A new voter must have acknowledged the commit index of the last tick, with no allowance for its round trip time.
    public static let ignoresRoundTrip = ConsensusFaults(rawValue: 1 << 25)
    /// A node stops waiting for its vote after five seconds without entries, although the keyspace has an owner.
    public static let givesUpBesideOwner = ConsensusFaults(rawValue: 1 << 26)
    /// The joint configuration ends before it is committed.
    public static let leavesJointEarly = ConsensusFaults(rawValue: 1 << 10)
    /// The candidate evaluates Q1 with the voters of its own log.
    public static let countsOwnVoters = ConsensusFaults(rawValue: 1 << 11)
    /// A reply waits for its round, but not for the commit of the state that it saw.
    public static let repliesBeforeCommit = ConsensusFaults(rawValue: 1 << 12)
    public static let repliesWithoutRound = ConsensusFaults(rawValue: 1 << 13)
    /// A reply is released by a heartbeat round that began before its batch ran.
    public static let countsEarlierRound = ConsensusFaults(rawValue: 1 << 14)
    /// A deposed owner keeps a state that is ahead of the commit.
    public static let skipsReload = ConsensusFaults(rawValue: 1 << 15)
    /// A batch that the runner proposed under a ballot that this node no longer owns is still appended to the log.
    public static let appendsLateBatch = ConsensusFaults(rawValue: 1 << 16)
    /// A snapshot is adopted before all changes in it are committed.
    public static let adoptsUncommittedSnapshot = ConsensusFaults(rawValue: 1 << 17)
    /// A loaded snapshot serves reads before the replay has reached its last index.
    public static let readsBeforeSnapshotEnd = ConsensusFaults(rawValue: 1 << 18)
    /// The owner's quorums leave out the voters that appear to be down.
    public static let quorumsFromHealth = ConsensusFaults(rawValue: 1 << 19)
    public static let noticesBeforeCommit = ConsensusFaults(rawValue: 1 << 20)
    /// A voter takes part in elections although damage has shortened its log.
    public static let votesWithLostEntries = ConsensusFaults(rawValue: 1 << 21)
    /// A successor skips phase 1, but uses the ballot of a new election instead of the next one after the owner's, so
    /// another candidate's ballot may lie in between.
    public static let succeedsUnderDistantBallot = ConsensusFaults(rawValue: 1 << 22)
    /// An owner keeps its ballot after it has named a successor.
    public static let keepsBallotAfterHandOver = ConsensusFaults(rawValue: 1 << 23)
}
