/// A command's request to the server, which owns connections, files and clocks. The handler has validated the
/// arguments; the event loop carries out the request and writes the reply.
import A2Base
import A2Keyspace
import A2NodeState
import A2PeerWire
import A2RESP

public enum HostRequest {
    /// CLIENT LIST and CLIENT INFO: one line per matching client.
    case clientList(ClientFilter)
    /// CLIENT KILL. With `repliesCount` the reply is how many were killed, else OK or "No such client".
    case clientKill(ClientFilter, repliesCount: Bool)
    case clientPause(milliseconds: Int64, writesOnly: Bool)
    case clientUnpause
    case clientUnblock(id: UInt64, withError: Bool)
    case monitor
    /// RESET of a monitor or subscriber: stop all subscriptions and monitoring. The reply is already written.
    case stopListening
    indirect case subscribe(SubscriptionRequest)
    /// DEBUG SLEEP: pause this connection only.
    case sleep(milliseconds: Int)
    /// WAIT and WAITAOF.
    case waitForPeers(PeerWaitRequest)
    case awaitVisibility(VisibilityWait)
    /// A request for the peer thread. The reply is OK.
    case peers(PeerRequest)
    indirect case invite(Invitation)
    case redeem(secretDigest: [UInt8], nodeKey: PublicKey)
    /// A2.FILES.
    indirect case files(FileRequest)
    /// The subcommands of A2.KEYSPACE that change something.
    indirect case keyspaces(KeyspaceRequest)
    /// A2.RELAY. The peer's answer is the reply.
    indirect case relay(node: UInt8, commands: [[[UInt8]]])
    /// SAVE and BGSAVE. The reply is already written, unless the client waits for completion.
    case save(SaveRequest)
    /// BGSAVE CANCEL.
    case cancelSave
    /// MIGRATE. The command has not finished: it runs again once the target server has answered.
    indirect case migrate(KeyMigrationRequest)
    /// A2.EXPORT KEYSPACE with a piece. Only the runner of that keyspace gets it.
    case exportKeyspace(id: Int64, piece: Int64)
    case shutdown(ShutdownMode)
    /// CONFIG REWRITE.
    case rewriteConfiguration
    /// SYNC and PSYNC: the connection leaves its loop for a thread that serves a Redis replica.
    case serveReplica
}

/// Waits until `peerCount` peers have all writes made so far, or until the timeout.
public struct PeerWaitRequest: Sendable {
    public let kind: PeerAcknowledgements.Kind
    public let peerCount: Int
    /// 0 means no timeout.
    public let timeoutMilliseconds: Int
    /// Also wait until the writes are durable on this node.
    public let waitsForDisk: Bool
    /// On spread data, the partitions that the client has written.
    public var partitions: PartitionSet?

    public init(
        kind: PeerAcknowledgements.Kind, peerCount: Int, timeoutMilliseconds: Int, waitsForDisk: Bool,
        partitions: PartitionSet?
    ) {
        self.kind = kind
        self.peerCount = peerCount
        self.timeoutMilliseconds = timeoutMilliseconds
        self.waitsForDisk = waitsForDisk
        self.partitions = partitions
    }
}

/// A payload that a node hands out once, to the client that knows the secret.
public struct Invitation: Sendable {
    public let name: String
    /// The user who sent A2.INVITE.
    public let inviter: String
    /// SHA-256, in hexadecimal digits.
    public let secretDigest: [UInt8]
    public let lifetimeMilliseconds: Int64
    public let payload: [UInt8]

    public init(name: String, inviter: String, secretDigest: [UInt8], lifetimeMilliseconds: Int64, payload: [UInt8]) {
        self.name = name
        self.inviter = inviter
        self.secretDigest = secretDigest
        self.lifetimeMilliseconds = lifetimeMilliseconds
        self.payload = payload
    }
}

public enum FileRequest: Sendable {
    case list(sinceUnixMilliseconds: Int64)
    case read(path: String, Range<Int>)
}

public enum SaveRequest: Sendable {
    case background
    /// Reply when the snapshot is complete.
    case andWait
}

/// A server request inside a transaction. `following` is the part of EXEC's reply up to the next request, and is held
/// back until this request is answered.
public struct OrderedRequest {
    public let request: HostRequest
    public let following: [UInt8]

    public init(_ request: HostRequest, following: [UInt8]) {
        self.request = request
        self.following = following
    }
}

public struct ShutdownMode: Sendable {
    /// NOW: do not wait for clients or peers.
    public var isImmediate = false
    /// FORCE: ignore errors on the way.
    public var isForced = false
    /// ABORT: cancel a shutdown in progress.
    public var isAbort = false

    public init() {}
}

/// Selects the clients that meet all conditions, for CLIENT LIST or KILL.
public struct ClientFilter: Sendable {
    public enum Condition: Sendable, Equatable {
        case ids([UInt64])
        case type(ClientType)
        case address([UInt8]), localAddress([UInt8]), host([UInt8])
        case user([UInt8]), name([UInt8]), libraryName([UInt8]), libraryVersion([UInt8])
        case ageSecondsMin(Int64), idleSecondsMin(Int64)
        case database(Int)
        /// Letters of CLIENT LIST, all of which the client must have.
        case flags([UInt8]), capabilities([UInt8])
        indirect case not(Condition)
    }

    public var conditions: [Condition] = []
    /// Do not kill the caller.
    public var skipsCaller = false
    /// The caller's protocol at the time of the request; a later HELLO in the same transaction may change it.
    public var protocolVersion: UInt8 = 2

    public init() {}
}

public enum ClientType: String, Sendable {
    case normal, master, replica, pubsub
}

/// A subscribe or unsubscribe request for the connection's event loop.
public struct SubscriptionRequest {
    public let kind: Topic.Kind
    public let begins: Bool
    /// Empty when unsubscribing from everything.
    public let names: [[UInt8]]
    /// The first element of each confirmation.
    public let word: String

    public init(kind: Topic.Kind, begins: Bool, names: [[UInt8]], word: String) {
        self.kind = kind
        self.begins = begins
        self.names = names
        self.word = word
    }
}
