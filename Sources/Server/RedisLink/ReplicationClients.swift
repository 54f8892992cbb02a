/// The links to Redis replicas and to the followed primaries. They belong to no event loop, so they are listed here for
/// CLIENT LIST and CLIENT KILL.
import A2Base
import A2Commands
import A2NodeState
import A2OS
import Synchronization

public final class ReplicationClient: Sendable {
    public let id: UInt64
    /// `master` or `replica`.
    public let type: ClientType
    public let address: String
    public let localAddress: String
    public let user: User
    public let name: [UInt8]
    public let createdAt = SystemClock.monotonicTime
    private let lastInputMilliseconds = Atomic<Int64>(SystemClock.monotonicTime.milliseconds)
    private let killed = Atomic<Bool>(false)

    public init(id: UInt64, type: ClientType, socket: Int32, user: User, name: [UInt8] = []) {
        self.id = id
        self.type = type
        self.user = user
        self.name = name
        address = Socket.peerAddress(socket)
        localAddress = Socket.localAddress(socket)
    }

    public var lastInput: MonotonicTime { MonotonicTime(milliseconds: lastInputMilliseconds.load(ordering: .relaxed)) }
    public var silentMilliseconds: Int64 { SystemClock.monotonicTime - lastInput }

    public func noteInput() { lastInputMilliseconds.store(SystemClock.monotonicTime.milliseconds, ordering: .relaxed) }

    /// Marks the link as killed. The link's own thread notices the mark and closes the socket.
    public func kill() { killed.store(true, ordering: .relaxed) }

    public var isKilled: Bool { killed.load(ordering: .relaxed) }
}

public final class ReplicationClients: Sendable {
    private let clients = Guarded<[ReplicationClient]>([])

    public init() {}

    public var all: [ReplicationClient] { clients.withLock { $0.filter { !$0.isKilled } } }

    public func add(_ client: ReplicationClient) { clients.withLock { $0.append(client) } }

    public func remove(_ client: ReplicationClient) { clients.withLock { $0.removeAll { $0 === client } } }
}
