/// The parts of the server process that the threads of this module need.
import A2Backlog
import A2Base
import A2CRDT
import A2Commands
import A2Execution
import A2Keyspace
import A2NodeState
import A2OS
import A2PeerWire
@_exported import A2RedisLink
import A2Strong

public struct KeyspaceAccess: Sendable {
    /// Sends a call to the owner of a strong keyspace, and waits for the answer. Nil if none came within
    /// strong-timeout.
    public let callOwner: @Sendable (OwnerCall) -> [UInt8]?
    /// Wakes the event loops, and returns the `KeyspaceRegistry.generation` that all of them follow.
    public let followedGeneration: @Sendable () -> UInt64
    public let requestSync: @Sendable () -> Void
    /// Submits a request such as the creation or the release of a keyspace. `reply` gets a status or an error, with its
    /// `+` or `-`.
    public var submit: @Sendable (KeyspaceRequest, _ reply: @escaping @Sendable (String) -> Void) -> Void = { _, _ in }

    public init(
        callOwner: @escaping @Sendable (OwnerCall) -> [UInt8]?, followedGeneration: @escaping @Sendable () -> UInt64,
        requestSync: @escaping @Sendable () -> Void
    ) {
        self.callOwner = callOwner
        self.followedGeneration = followedGeneration
        self.requestSync = requestSync
    }

    public static let none = KeyspaceAccess(callOwner: { _ in nil }, followedGeneration: { 0 }, requestSync: {})
}

public struct MigrationHost: Sendable {
    public let node: Node
    let locking: PartitionLocks
    public let keyspaces: KeyspaceAccess
    let clients: ReplicationClients
    let nextClientID: @Sendable () -> UInt64
    /// The directory for temporary files, which exist only while they are open.
    let spoolDirectory: String
    /// False while the log cannot take writes stamped at this time, and once the process is stopping.
    public let mayWrite: @Sendable (_ unixMilliseconds: Int64) -> Bool
    /// Wakes the log, the peers and listening clients.
    public let announceWrites: @Sendable () -> Void
    /// Returns when every event loop has finished the commands that it had admitted.
    let awaitLoops: @Sendable () -> Void
    /// Hands a socket to an event loop, which serves it as a client that may read all keys.
    let adoptReader: @Sendable (Int32) -> Void
    /// Returns the lowest `SourceStatus.generation` that any event loop has adopted. A loop adopts one once its
    /// commands comply with that phase of the migration. Wakes the loops, but does not wait for them.
    public var adoptedMigrationGeneration: @Sendable () -> UInt64 = { 0 }

    public init(
        _ node: Node, locking: PartitionLocks, clients: ReplicationClients,
        nextClientID: @escaping @Sendable () -> UInt64,
        spoolDirectory: String, mayWrite: @escaping @Sendable (Int64) -> Bool,
        announceWrites: @escaping @Sendable () -> Void, awaitLoops: @escaping @Sendable () -> Void,
        adoptReader: @escaping @Sendable (Int32) -> Void, keyspaces: KeyspaceAccess = .none
    ) {
        self.keyspaces = keyspaces
        self.node = node
        self.locking = locking
        self.spoolDirectory = spoolDirectory
        self.clients = clients
        self.nextClientID = nextClientID
        self.adoptReader = adoptReader
        self.mayWrite = mayWrite
        self.announceWrites = announceWrites
        self.awaitLoops = awaitLoops
    }

    /// Loads the node's system databases, which include the stored source. Call after recovery, before the first
    /// client.
    public func adoptStoredSource() { client(replaysPrimary: false).loadSystemDatabases() }

    public func client(replaysPrimary: Bool) -> DirectClient {
        let client = DirectClient(
            node, locking: locking, random: SeededRandom(seed: Entropy.seed), replaysPrimary: replaysPrimary)
        client.setClock(SystemClock.wallMilliseconds)
        return client
    }

    /// Whether the node may write to its system databases now.
    var isWritable: Bool { node.systemGate == nil && !node.isLoading && mayWrite(SystemClock.wallMilliseconds) }

    func isDurable(_ position: UInt64) -> Bool { node.backlog.log == nil || node.isOnDisk(position) }

    /// Takes the next steps of a pledge. Returns the version vectors of `partitions` once they may be reported, and nil
    /// until then.
    ///
    /// The log reports as durable only the positions of this node's own writes, so `writeRecord` has to append such a
    /// write after the frames of the peers.
    public func advance(
        _ pledge: inout Pledge, of partitions: PartitionSet, _ client: DirectClient,
        isPrepared: () -> Bool, writeRecord: () -> Void
    ) -> [VersionVector]? {
        while true {
            switch pledge.next(isPrepared: isPrepared, isDurable: isDurable) {
            case .wait: return nil
            case .report(let versions): return versions
            case .sync:
                let versions = client.versions(of: partitions)
                writeRecord()
                pledge.noteSync(upTo: node.backlog.end, versions: versions)
                probe("a member syncs for a switch-over")
                if pledge.awaitsDisk { keyspaces.requestSync() }
            }
        }
    }

    /// Whether this node has a confirmed copy of every partition; throws if they do not fit into its memory. On spread
    /// data, the node that follows the source first takes the partitions that it lacks; see `Placement.follower`.
    func holdsAllPartitions() throws(FollowFailure) -> Bool {
        guard node.cluster.holdings.isSpread else { return true }
        let view = node.cluster.holdings.view
        if view.waits.contains(where: { $0.reason == .memory }) {
            throw .stop(
                "this node needs all partitions, and they exceed 80% of maxmemory: raise it, then repeat the command")
        }
        return view.own.confirmed == .all
    }

    public func notice(_ text: String) { node.process.log(2, text) }
    public func warn(_ text: String) { node.process.log(3, text) }

    public static func sleep(milliseconds: Int) {
        var none: [Readiness] = []
        _ = Readiness.wait(&none, timeoutMilliseconds: milliseconds)
    }
}

extension DirectClient {
    /// Like `visit`, but sets the client's clock under the partition's lock, so that its time is not before that of an
    /// expiry already announced in the partition.
    public func visitNow(_ partition: Int, _ body: (PartitionVisit) -> Void) {
        visit(partition) { visit in
            setClock(SystemClock.wallMilliseconds)
            body(visit)
        }
    }

    /// The version vector of each partition, by its index; empty for those that are not in `partitions`.
    public func versions(of partitions: PartitionSet) -> [VersionVector] {
        (0..<Slots.partitionCount).map { index in
            partitions.contains(index) ? visit(index) { $0.partition.pointee.versions } : VersionVector()
        }
    }

    /// Whether these partitions have all the writes in `barrier`, which is the result of `versions` on another node.
    public func hasPassed(_ barrier: [VersionVector], in partitions: PartitionSet) -> Bool {
        partitions.array.allSatisfy { index in
            visit(index) { visit in barrier[index].stamps.allSatisfy { visit.partition.pointee.causal.hasPassed($0) } }
        }
    }
}

extension PartitionVisit {
    /// Sets a field of the `KeyspaceCatalog`. The partition must be `StoredUsers.partition`, with an open draft.
    public func setCatalogField(_ name: [UInt8], to value: [UInt8]) {
        let fields = key(KeyspaceCatalog.key, database: StoredUsers.database).makeCollection(.hash)
        name.withView { name in value.withView { fields?.elementToChange(name).set(.bytes($0)) } }
    }
}
