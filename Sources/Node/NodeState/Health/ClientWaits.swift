/// Why requests wait for their replies, and the one that has waited longest.
///
/// A wait begins in the turn in which a loop reads the request, and ends when the reply is offered to the socket. A wait
/// that the client has asked for, as with BLPOP or WAIT, does not count.
public enum WaitCause: String, Sendable {
    /// CLIENT PAUSE.
    case pause
    /// The log or the tier takes no more writes, or the reply waits for a sync.
    case disk
    /// Writes are slowed down until a peer has caught up.
    case throttle
    /// The client's own script, or one that holds its partitions.
    case script
    /// A migration or a conversion holds clients for its switch, or subscribers have fallen behind.
    case held
    case scan
    case tier
    case quorum
    /// The home of a spread key, or the owner and the voters of a strong keyspace.
    case otherNode = "other-node"
    /// The target of MIGRATE.
    case otherServer = "other-server"
    /// The event loop has spent a long time on the commands of one turn.
    case execution

    /// A wait of at least this duration is long, and is counted by its cause.
    public static let longMilliseconds = 500
}

public struct OldestWait: Sendable {
    public private(set) var milliseconds: Int64
    public private(set) var cause: WaitCause
    /// The number of all waiting clients.
    public private(set) var clientCount = 1

    public init(milliseconds: Int64, cause: WaitCause) {
        self.milliseconds = milliseconds
        self.cause = cause
    }

    public func merged(with other: OldestWait?) -> OldestWait {
        guard let other else { return self }
        var older = other.milliseconds > milliseconds ? other : self
        older.clientCount = clientCount + other.clientCount
        return older
    }
}

/// A client whose socket takes none of its output.
public struct StuckReader: Sendable {
    public let id: UInt64
    public let address: String
    public let unsentBytes: Int
    /// When the socket stopped taking output, by the steady clock.
    public let sinceMilliseconds: Int64

    public init(id: UInt64, address: String, unsentBytes: Int, sinceMilliseconds: Int64) {
        self.id = id
        self.address = address
        self.unsentBytes = unsentBytes
        self.sinceMilliseconds = sinceMilliseconds
    }

    public func older(_ other: StuckReader?) -> StuckReader {
        if let other, other.sinceMilliseconds < sinceMilliseconds { other } else { self }
    }
}
