/// The state of a client that has run commands elsewhere, as far as it is the same for all destinations.
import A2Consensus
import A2NodeState

public final class RemoteClient {
    /// Why a blocking command must not wait any longer.
    public enum Interruption {
        case timeout
        case error(CommandError)
        /// Its database has moved back to Redis, where the wait continues.
        case diversion
    }

    /// The one place that has seen every write to the client's watched keys.
    public enum Watch: Equatable {
        case link(LinkEnd)
        case owner(WatchToken)
    }

    enum Stage {
        case betweenRounds
        case inRound(RemoteDestination)
        /// The next round waits until the client has read the replies so far.
        case backpressured
    }

    public let id: UInt64
    /// The address of the client's connection; nil once the client has disconnected.
    public internal(set) var address: ClientAddress?
    public internal(set) var batch: RemoteBatch?
    /// Where the client's keys are watched. Nil if the watch is lost, which fails the client's next transaction.
    public var watch: Watch?
    /// The client's BCAST options; nil unless it tracks with BCAST.
    public internal(set) var broadcast: BroadcastTracking?
    var stage = Stage.betweenRounds
    var user: (user: User, rules: [UInt8])?

    init(_ address: ClientAddress) {
        id = address.client
        self.address = address
    }

    /// Takes the place of a client that no longer awaits the reply to its blocking command, so that an element which
    /// is still popped for it is pushed back. `number` distinguishes it from the loop's other orphans, because its batch
    /// may pass to a destination that knows clients by their ids.
    public init(orphanOf batch: RemoteBatch, number: Int, at destination: RemoteDestination) {
        id = UInt64(Int.max - number)
        self.batch = RemoteBatch(undoing: batch)
        stage = .inRound(destination)
    }
}

/// The options of CLIENT TRACKING BCAST that other nodes need.
public struct BroadcastTracking: Equatable {
    let prefixes: [[UInt8]]
    let skipsOwnWrites: Bool
}
