/// Why requests wait for their replies, and the one that has waited longest.
///
/// A wait begins in the turn in which a loop reads the request, and ends when the reply is offered to the socket. If
/// the loop has woken up late for that turn, the wait begins when it was due. A wait that the client has asked for, as with
/// BLPOP or WAIT, does not count.
import A2Base

public enum WaitCause: Int, CaseIterable, Sendable {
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
    case otherNode
    /// The target of MIGRATE.
    case otherServer
    /// The event loop has spent a long time on the commands of one turn.
    case execution
    /// The event loop has woken up late, because the process did not run.
    case cpu

    public var name: String {
        switch self {
        case .pause: "pause"
        case .disk: "disk"
        case .throttle: "throttle"
        case .script: "script"
        case .held: "held"
        case .scan: "scan"
        case .tier: "tier"
        case .quorum: "quorum"
        case .otherNode: "other-node"
        case .otherServer: "other-server"
        case .execution: "execution"
        case .cpu: "cpu"
        }
    }

    /// Whether such a wait includes a trip over the network even when all is well.
    public var isRemote: Bool { self == .quorum || self == .otherNode || self == .otherServer }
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
    public let since: MonotonicTime

    public init(id: UInt64, address: String, unsentBytes: Int, since: MonotonicTime) {
        self.id = id
        self.address = address
        self.unsentBytes = unsentBytes
        self.since = since
    }

    public func older(_ other: StuckReader?) -> StuckReader {
        if let other, other.since < since { other } else { self }
    }
}
