/// The part of a client's session that concerns strong keyspaces.
import A2Consensus

public enum ReadMode: Sendable {
    /// The client has chosen none: `local` in a cache keyspace, and otherwise `consistent`.
    case unchosen
    /// The owner answers, after a quorum has confirmed that it is still the owner.
    case consistent
    /// A voter of this region answers from its committed state.
    case local
    /// The voter with the lowest round trip answers from its committed state.
    case nearest
}

/// Names a client's watched keys at the keyspace's owner. The token is unknown to any other owner, and to the same node
/// under a later ballot.
public struct WatchToken: Equatable, Sendable {
    public let ballot: Ballot
    public let counter: Int

    /// Stands for a WATCH without a reply, so that the EXEC fails.
    public static let unknown = WatchToken(ballot: .zero, counter: 0)

    public init(ballot: Ballot, counter: Int) {
        self.ballot = ballot
        self.counter = counter
    }
}

public struct StrongSession: Sendable {
    /// The treatment of a script without KEYS that calls a command on a strong key.
    public enum Redirect: Sendable {
        /// The script fails with CROSSKEYSPACE.
        case refused
        case allowed
        /// The script was rolled back, and has to run in this keyspace.
        case to(Keyspace)
    }

    public var readMode = ReadMode.unchosen
    /// For a command that spans strong keyspaces and the CRDT keys: the keyspaces' replies, collected before the
    /// command runs here. Otherwise nil.
    public var gathered: [[UInt8]]?
    public var redirect = Redirect.refused
    /// The session stands for a client at a keyspace's voter, where the reasons to reject CRDT writes do not apply.
    public var isHosted = false
    /// For a hosted session: the voter or the client's own node is at its maxmemory.
    public var isShortOfMemory = false
    /// For a hosted session: the other nodes have outvoted the voter's wall clock.
    public var distrustsClock = false

    public init() {}
}

extension Session {
    /// A tracking client reads a cache keyspace at the owner, because it could not keep what a copy has answered.
    public var readMode: ReadMode { strong.readMode == .unchosen && tracking != nil ? .consistent : strong.readMode }
}
