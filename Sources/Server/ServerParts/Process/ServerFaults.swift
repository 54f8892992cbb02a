/// Rules of the server's threads that a mutation test leaves out. See `Mutations`.
import A2Base

public struct ServerFaults: OptionSet, Sendable {
    public let rawValue: UInt16

    public init(rawValue: UInt16) { self.rawValue = rawValue }

    /// A2.LEAVE, A2.EXPEL and A2.UPGRADE reply before the member table is on disk.
    public static let repliesBeforeMembersAreDurable = ServerFaults(rawValue: 1 << 0)
    /// The lease follows a jump of the clock that the node refuses, and never falls.
    public static let leaseFollowsAnyClock = ServerFaults(rawValue: 1 << 1)
    /// While a member is away, the identity says that a crash loses nothing that peers have seen. These three faults
    /// make that false: during the absence, at its start, and at its end.
    public static let sendsUnsyncedWhileMarked = ServerFaults(rawValue: 1 << 2)
    public static let marksBeforeSyncing = ServerFaults(rawValue: 1 << 3)
    public static let sendsBeforeUnmarking = ServerFaults(rawValue: 1 << 4)
    /// A restart issues stamps by the wall clock, although earlier ones may have reached the end of the lease.
    public static let ignoresLease = ServerFaults(rawValue: 1 << 5)
    /// The lease follows the wall clock, also where a peer has driven a partition's clock past it.
    public static let leasesByWallClock = ServerFaults(rawValue: 1 << 6)
    /// The positions of the backlog begin at zero in every run.
    public static let reusesPositions = ServerFaults(rawValue: 1 << 7)
    /// Under these two faults, the member table or a new replica id is not written to the identity file.
    public static let forgetsMembers = ServerFaults(rawValue: 1 << 8)
    public static let forgetsReplicaID = ServerFaults(rawValue: 1 << 9)
    /// An orderly stop marks the log as complete, although the node still lacks some of its earlier writes.
    public static let marksAnyStopAsClean = ServerFaults(rawValue: 1 << 10)
    /// After a rollback, the next backup reaches back to the last one that the directory knows.
    public static let claimsLostHistory = ServerFaults(rawValue: 1 << 11)
    /// WAIT and WAITAOF count the acknowledgements that end up to 200 bytes before the client's write.
    public static let waitsForEarlierWrites = ServerFaults(rawValue: 1 << 12)

    public var isInjected: Bool { Self.injected.contains(self) }
}
