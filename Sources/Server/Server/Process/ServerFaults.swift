/// Rules of the server's threads that a mutation test leaves out. See `Mutations`.
import A2Base

struct ServerFaults: OptionSet, Sendable {
    let rawValue: UInt8

    /// A2.LEAVE, A2.EXPEL and A2.UPGRADE reply before the member table is on disk.
    static let repliesBeforeMembersAreDurable = ServerFaults(rawValue: 1 << 0)
    /// The lease follows a jump of the clock that the node refuses, and never falls.
    static let leaseFollowsAnyClock = ServerFaults(rawValue: 1 << 1)
    /// While a member is away, the identity says that a crash loses nothing that peers have seen. These three make that
    /// false throughout, at its start, and at its end.
    static let sendsUnsyncedWhileMarked = ServerFaults(rawValue: 1 << 2)
    static let marksBeforeSyncing = ServerFaults(rawValue: 1 << 3)
    static let sendsBeforeUnmarking = ServerFaults(rawValue: 1 << 4)

    var isInjected: Bool { Self.injected.contains(self) }
}
