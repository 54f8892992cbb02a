/// Fault injection: each flag disables one rule of strong keyspaces or their conversion, so that a test can show
/// that the rule is needed.

public struct StrongFaults: OptionSet, Sendable {
    public let rawValue: UInt32
    public init(rawValue: UInt32) { self.rawValue = rawValue }

    /// Only the owner remembers replies; entries do not carry them.
    public static let omitsRows = StrongFaults(rawValue: 1 << 0)
    /// A request with a lower number than its row runs.
    public static let runsOlderRequests = StrongFaults(rawValue: 1 << 1)
    /// A write command that changed nothing leaves no row.
    public static let omitsRowWithoutWrite = StrongFaults(rawValue: 1 << 2)
    /// The origin answers the timeout of a blocked command by itself.
    public static let timesOutAtOrigin = StrongFaults(rawValue: 1 << 3)
    /// An EXEC passes whose watch the owner does not know.
    public static let passesUnknownWatch = StrongFaults(rawValue: 1 << 4)
    /// An entry's time is the owner's wall clock.
    public static let followsOwnClock = StrongFaults(rawValue: 1 << 5)
    /// A follower frees expired keys by its own clock.
    public static let sweepsByOwnClock = StrongFaults(rawValue: 1 << 6)
    /// A read finds a key expired although no entry has recorded that time.
    public static let expiresWithoutEntry = StrongFaults(rawValue: 1 << 7)
    /// Messages and notifications are published before their batch is committed.
    public static let publishesEarly = StrongFaults(rawValue: 1 << 8)
    /// A node votes for a new keyspace before its pledge is on its disk.
    public static let votesBeforeSync = StrongFaults(rawValue: 1 << 9)

    // The rules of ADOPT and RELEASE.
    /// Clients stay blocked on the CRDT keys.
    public static let leavesWaiters = StrongFaults(rawValue: 1 << 16)
    /// A member does not wait for the last writes of the others.
    public static let skipsBarrier = StrongFaults(rawValue: 1 << 17)
    /// A member reports before its log is synced.
    public static let reportsBeforeSync = StrongFaults(rawValue: 1 << 18)
    /// A conversion is not aborted when it has held the clients for longer than its option PAUSE allows.
    public static let pausesWithoutLimit = StrongFaults(rawValue: 1 << 19)
    /// A frozen member that gets no answer serves the CRDT keys again.
    public static let thawsAlone = StrongFaults(rawValue: 1 << 20)
    /// A member that has restarted or joined takes part as if it had from the start.
    public static let admitsLatecomers = StrongFaults(rawValue: 1 << 21)
    /// Hidden CRDT keys stay.
    public static let skipsCleanup = StrongFaults(rawValue: 1 << 22)
    /// The owner serves clients during the freeze.
    public static let servesWhileFrozen = StrongFaults(rawValue: 1 << 23)
    /// A released keyspace does not look up the outcome of a repeated request.
    public static let returnsWithoutRows = StrongFaults(rawValue: 1 << 24)
    /// A report counts for the current attempt, whichever it names.
    public static let ignoresAttempt = StrongFaults(rawValue: 1 << 25)
    /// Only the members that the owner knows have to report.
    public static let ignoresJoiners = StrongFaults(rawValue: 1 << 26)
    /// The freeze holds only writes.
    public static let readsWhileFrozen = StrongFaults(rawValue: 1 << 27)
    /// A member mistakes the copies of a release for leftovers, and deletes them.
    public static let cleansUpDuringRelease = StrongFaults(rawValue: 1 << 28)
    /// A conversion goes on without a copier that has left the cluster.
    public static let forgetsCopiers = StrongFaults(rawValue: 1 << 29)
}
