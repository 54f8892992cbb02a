/// The policy of one kind of place where commands run: who gets a piece, how it is encoded, and when it may be repeated.
///
/// This is a class to be overridden, because the path of a request has no existentials. All times are monotonic
/// milliseconds.
import A2Base
import A2NodeState

open class RemoteDestination {
    public enum Report {
        /// The client's command has blocked. A timeout of 0 means that it waits without limit.
        case blocked(timeoutMilliseconds: Int64)
        /// Each piece of the client's batch is answered, or pending again.
        case roundEnded
        /// Keys whose cached values the tracking client must drop. Nil means all keys.
        case invalidated(keys: [[UInt8]]?)
    }

    /// The pending reports for clients, which `RemoteSession` takes.
    var reports: [(client: RemoteClient, report: Report)] = []

    public init() {}

    public final func report(_ report: Report, of client: RemoteClient) { reports.append((client, report)) }

    open func serves(_ target: RemoteBatch.Target) -> Bool { false }

    /// Sends or answers pending pieces; the first pending piece is always one for this destination. Exactly one
    /// `roundEnded` follows. A round that answers nothing must not end at once.
    open func startRound(of batch: RemoteBatch, for client: RemoteClient, now: MonotonicTime) {}

    /// Ends the round of a blocking command early. Its piece becomes pending only once it is known not to have run.
    open func cancelWait(of client: RemoteClient, now: MonotonicTime) {}

    /// Call when the connection closes during a round, so that commands that are still queued need not start.
    /// `isExpelled`: this node closes the connection, rather than the client.
    open func abandon(_ client: RemoteClient, isExpelled: Bool, now: MonotonicTime) {}

    /// Call when `RemoteClient.broadcast` has changed. If `isAwaited`, returns the targets that have to confirm the
    /// change. Otherwise the client's whole cache is invalidated once the other nodes have the change.
    open func subscribe(_ client: RemoteClient, isAwaited: Bool) -> [RemoteBatch.Target] { [] }

    /// Frees the client's state. Call when the client has disconnected, and its last batch has ended.
    open func release(_ client: RemoteClient, now: MonotonicTime) {}
}

extension Node {
    /// How long a home or the source of a migration may take for a command that does not block. It is generous, because
    /// a slow script or KEYS is no failure, and a failed home is noticed much sooner.
    public var remoteReplyMillisecondsMax: Int64 { max(20_000, cluster.keyspaces.timeoutMilliseconds) }
}
