/// Every reason for which a client's commands wait.
///
/// `Scheduler.suspend` begins a wait, with an optional deadline. `EventLoop.resume` ends it, and `EventLoop.cancelWait`
/// ends it early. A new reason is a case with its traits, and the loop derives the rest from these.
import A2Base
import A2Commands
import A2Execution
import A2NodeState

enum Suspension {
    /// The command has not started, and will be routed again: see `WaitReason`. The cause is nil for a client that is
    /// delayed after wrong passwords, since the node is not at fault.
    case admission(WaitCause?)
    /// Another thread completes its `PendingReply`, or runs its script.
    case thread
    /// The command has not started, and the tier is reading its values.
    case coldValues
    /// MIGRATE waits for its target, and then runs again.
    case keyMigration
    /// A scan of the partitions is in progress.
    case walk(Walk, Transaction)
    /// DEBUG SLEEP.
    case timer
    /// BLPOP and the other blocking commands.
    case keys(Waiter)
    /// WAIT or WAITAOF: too few peers have acknowledged the earlier writes, or these are not on disk yet.
    case peers(PeerWait)
    /// A2.AWAIT: writes of other nodes have not arrived.
    case visibility(VisibilityWait, until: MonotonicTime)
    /// A peer has been asked for tokens of a quota.
    case tokens(Transaction, changeCount: UInt64, until: MonotonicTime)
    /// The peer thread has a `QuorumRequest` of the client.
    case quorum(hasWritten: Bool)
    /// The client waits for a batch of commands that the `RemoteSession` has forwarded.
    case remote(isBlocked: Bool)

    /// An event after which the loop reviews all clients that wait for it.
    enum Trigger: Int, CaseIterable {
        case admissionChanged, peersAnswered, turn
    }

    struct Traits {
        /// INFO counts the client as blocked. Other waits look like an ordinary command that takes a while.
        var isBlocked = false
        /// Push messages must not precede the reply.
        var defersPushes = false
        /// The command may have written, so a connection that is ending stays open for the reply.
        var delaysClose = false
        /// Nil if only a message for this client, or its deadline, ends the wait.
        var trigger: Trigger?
    }

    var traits: Traits {
        switch self {
        case .admission: Traits(isBlocked: true, trigger: .admissionChanged)
        case .thread, .quorum(hasWritten: false): Traits(defersPushes: true)
        case .keyMigration: Traits()
        case .coldValues: Traits(delaysClose: true)
        case .walk: Traits(defersPushes: true, trigger: .turn)
        case .timer: Traits(isBlocked: true, defersPushes: true)
        case .keys, .visibility, .remote(isBlocked: true): Traits(isBlocked: true)
        case .peers, .tokens: Traits(isBlocked: true, trigger: .peersAnswered)
        case .quorum(hasWritten: true), .remote(isBlocked: false): Traits(defersPushes: true, delaysClose: true)
        }
    }
}

extension Suspension {
    /// The cause that `WaitMeter` records; nil if the client has asked to wait, as with BLPOP.
    var cause: WaitCause? {
        switch self {
        case .admission(let cause): cause
        case .thread: .script
        case .coldValues: .tier
        case .keyMigration: .otherServer
        case .walk: .scan
        case .quorum: .quorum
        case .remote(isBlocked: false): .otherNode
        case .timer, .keys, .peers, .visibility, .tokens, .remote(isBlocked: true): nil
        }
    }
}
