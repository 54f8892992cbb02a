/// The messages that other threads send to an event loop.
import A2Base
import A2Commands
import A2Consensus
import A2NodeState
import A2Replication
import A2Strong

enum LoopMessage: Sendable {
    /// A connection that another loop has accepted. `isInReserve` means that it was admitted beyond maxclients.
    case adopt(descriptor: Int32, client: UInt64, isInReserve: Bool)
    /// A connection on which this process itself reads strong keys for a Redis replica, as
    /// `UserRegistry.replicaReader`.
    case adoptReader(descriptor: Int32, client: UInt64)
    /// Another thread has a request for the owner of a keyspace.
    case ownerCall(OwnerCall, reply: Mailbox<[UInt8]?>)
    /// Add this loop's clients to the answer.
    case query(ClientQuery)
    /// The bytes of a completed `PendingReply`. With `closes`, the client is closed after they are sent.
    case reply(PendingReply, bytes: [UInt8], closes: Bool)
    /// A line for this loop's MONITOR clients.
    case monitorLine([UInt8])
    /// Route again the commands that wait for admission, as after CLIENT UNPAUSE.
    case resumePaused
    /// The limits have changed: read them again.
    case reloadLimits
    /// For the accepting loop, after CONFIG SET has moved the client port.
    case replaceListeners([Int32], with: [Int32])
    /// The target of a client's MIGRATE has answered, or has failed to.
    case migrated(ClientAddress, KeyMigrationOutcome)
    /// The tier has read the values for which a client waits.
    case fetched(ClientAddress)
    /// Peers have acknowledged more: check the clients that wait for that.
    case peersAcknowledged
    /// The outcome of a client's `QuorumRequest`.
    case quorum(ClientAddress, QuorumOutcome)
    /// The log may have become more durable: send the replies that wait for that, or sync it.
    case logDurable
    /// Avoid these partitions while another thread holds them; nil ends the reservation.
    case reserve(PartitionSet?, PartitionReserver)
    case scriptEnded(ScriptJob)
    /// Replies, routes and answers of the strong keyspaces.
    case strong([ConsensusEvent])
    /// A new link for forwarded commands. `peers`, below, names the nodes with which such links may exist.
    case link(DirectLink)
    case peers(DirectPeers)
    /// A request to change the strong keyspaces. It goes to the first loop, which keeps their catalog.
    case keyspaces(KeyspaceRequest, reply: @Sendable (String) -> Void)
    /// A move from Redis has changed its phase or its primaries.
    case migrationChanged
    /// Serve what has arrived, send the pending replies, then stop.
    case drain
}

extension LoopMessage {
    var isAboutLinks: Bool {
        switch self {
        case .link, .peers: true
        default: false
        }
    }
}
