/// The messages on the direct link between two nodes.

public enum DirectMessage: Equatable, Sendable {
    /// `sentMilliseconds` is the sender's clock, and comes back in the pong.
    case ping(sentMilliseconds: Int64)
    /// Only an owner of 0.12 uses the wall clock in the answer.
    case pong(sentMilliseconds: Int64, unixMilliseconds: Int64)
    /// A request or a reply, opaque to the protocol.
    case addressed([UInt8])
    case voting(KeyspaceID, VotingMessage)
}

public enum VotingMessage: Equatable, Sendable {
    // Taking over.
    /// The pre-vote: asks whether the receiver would support an election. It changes no state.
    case probe
    /// Sent only if the receiver of `probe` would support an election.
    case probeReply(VoterID, promised: Ballot)
    case prepare(Ballot)
    case promise(Ballot, LogPromise)
    /// A candidate asks a voter for the entries after `previous`. If the voter's log lacks that position, it sends
    /// those after `commit`, the candidate's commit index.
    case fetch(Ballot, previous: LogPosition, commit: Int)
    case entries(Ballot, previous: LogPosition, [LogItem])
    /// Rejects a message because its ballot was below `promised`, the ballot that the rejecting node has promised.
    case refuse(promised: Ballot)
    /// The owner has given up its ballot. `last` is its last entry, which is committed, and `successor` may take the
    /// next ballot without an election. The age is as in `LogPromise`.
    case handOver(last: LogPosition, successor: VoterID, ageMilliseconds: Int64? = nil)

    // Repairing a log while there is no owner.
    /// Asks for `logEnd`. An owner does not answer, but resumes its heartbeats if it is idle.
    case survey
    case logEnd(promised: Ballot, last: LogPosition)
    /// Asks for entries as `fetch` does, but from a node that is no candidate.
    case repair(Ballot, previous: LogPosition, matched: Int)
    /// Asks the owner to append an entry after this index, because a damaged snapshot can only be replaced by a later
    /// one.
    case entryRequest(after: Int)

    // Committing.
    case accept(Accept)
    case accepted(Accepted)

    // Snapshots, for a follower or candidate that needs entries which the sender no longer has.
    case snapshotOffer(Ballot, SnapshotMark)
    case snapshotRequest(Ballot, snapshotIndex: Int, offset: Int)
    case snapshotPiece(Ballot, SnapshotPiece)

    // Between the owner and every node.
    indirect case owner(OwnerReport)
    /// A node's answer to an `owner` report: its offer to vote, and whether it has a copy or is leaving.
    case application(Application)
    /// Asks the owner to change the configuration. The change applies only to the configuration at
    /// `configurationIndex`, so that a repeated request cannot undo a later one.
    case change(KeyspaceChange, configurationIndex: Int, ticket: UInt64)
    case changeRefused(ticket: UInt64, reason: String)
}

public struct Application: Equatable, Sendable {
    public var applicant: Applicant
    public var isLeaving: Bool
    public var hasCopy: Bool
}

public struct LogPromise: Equatable, Sendable {
    public var voter: VoterID
    public var last: LogPosition
    public var configuration: Configuration
    /// See `VoterLog.reportedAgeMilliseconds`. It ends the message, and only from format level 4 on.
    public var ageMilliseconds: Int64?
}

/// The owner's phase 2 message, which sends log entries to a follower. Without entries it is a heartbeat.
public struct Accept: Equatable, Sendable {
    /// The round number of an Accept that only announces the commit index. The follower need not answer it.
    static let unansweredRound = 0

    public var ballot: Ballot
    public var previous: LogPosition
    public var items: [LogItem]
    public var commit: Int
    public var round: Int
}

public struct Accepted: Equatable, Sendable {
    public var ballot: Ballot
    public var voter: VoterID
    /// If true, the follower has synced the owner's log up to index `end`. If false, the follower's log lacks the
    /// Accept's `previous` position, and the owner must send again from the entry after `end`.
    public var fits: Bool
    public var end: Int
    public var round: Int
    /// The follower could become the owner now.
    public var isReady: Bool
}

public struct OwnerReport: Equatable, Sendable {
    public var ballot: Ballot
    /// Counts the times that the runner has started serving under this ballot. Nil while it does not serve.
    public var service: Int?
    public var commit: Int
    public var configuration: Configuration
    public var configurationIndex: Int
    /// In the order of the configuration's voters.
    public var voters: [KeyspaceStatus.VoterStatus]
    public var summary: [UInt8]
    /// The nodes that get the log without voting.
    public var learners: [KeyspaceStatus.VoterStatus] = []
    /// The owner is idle and sends no heartbeats. Until its next report, the pings on this link show that it is alive.
    public var isIdle = false

    func hasCopy(on node: UInt8) -> Bool { (voters + learners).contains { $0.voter.node == node } }

    /// No change of voters is in progress.
    var isConfigurationFinal: Bool { configuration.next == nil && configurationIndex <= commit }
}
