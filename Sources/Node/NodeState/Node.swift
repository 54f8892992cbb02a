/// The state that all threads of a node share. Each part owns its state; `Node` creates the parts and distributes the
/// settings to them. The parts that every request reads are stored inline, so reaching them counts no reference.
import A2Backlog
import A2Base
import A2Keyspace
@_exported import A2NodeParts
import A2Options
import A2PeerWire
import Synchronization

/// The two ids of a node, which can change while other threads read them.
private struct CurrentIDs: ~Copyable, Sendable {
    let node: Atomic<UInt8>
    let replica: Atomic<UInt16>

    init(node: UInt8, replica: Replica) {
        self.node = Atomic(node)
        self.replica = Atomic(replica.rawValue)
    }
}

public final class Node: Sendable {
    private let ids: CurrentIDs
    /// The same on every node, because any node may write to any database.
    public let databaseCount: Int
    public let partitions: PartitionArray
    public let backlog: Backlog
    public let statistics: NodeStatistics
    public let identity: NodeIdentity
    public let process: ProcessInterface
    public let scripts = ScriptStore()
    public let users: UserRegistry
    public let quotas: QuotaCoordinator
    public let clientEvents: ClientEvents
    public let listeners: Listeners
    public let memory: MemoryBudget
    public let configuration: NodeConfiguration
    public let cluster = ClusterStatus()
    public let indexes = IndexRegistry()
    public let health = HealthMonitor()
    public let parked = ParkedPartitions()
    public let quarantine = Quarantine()
    public let deletions = DeletionPolicy()

    private let gates = Guarded(WriteGates())
    /// The latest status of the write-ahead log and the snapshots.
    public let persistence = Guarded<PersistenceReport>(PersistenceReport())
    private let loading = Atomic<Bool>(false)
    /// Which commands need admission checks before they run; a `SlowPath` value.
    private let slowPath = Atomic<UInt8>(0)

    public init(
        id: UInt8? = nil, replica: Replica, commands: CommandTable, databaseCount: Int, partitions: PartitionArray,
        backlog: Backlog,
        statistics: [LoopStatistics], settings: Settings = Settings(), identity: NodeIdentity = NodeIdentity(),
        process: ProcessInterface = ProcessInterface()
    ) {
        ids = CurrentIDs(node: id ?? replica.impliedNode, replica: replica)
        self.databaseCount = databaseCount
        self.partitions = partitions
        self.backlog = backlog
        self.statistics = NodeStatistics(statistics, TickRate(nanosecondsPerTick: process.nanosecondsPerTick), commands)
        self.identity = identity
        self.process = process
        memory = MemoryBudget(pages: partitions[0].pointee.pages)
        users = UserRegistry(commands)
        quotas = QuotaCoordinator(node: id ?? replica.impliedNode)
        clientEvents = ClientEvents(loopCount: identity.loopCount)
        listeners = Listeners(partitions, clientEvents)
        configuration = NodeConfiguration(settings, databaseCount: databaseCount)
        for index in 0..<partitions.count { partitions[index].pointee.adopt(deletions) }
        adopt(settings)
    }

    /// Whether the cluster's format level lets a client's deletion overrule writes that have not arrived.
    @inline(__always)
    public var declaresDeletions: Bool { backlog.formatLevel >= .fourth }

    /// The number of databases, not counting the system databases.
    public var clientDatabaseCount: Int { min(databaseCount, Limits.databasesMax) }

    /// The LOADING error that says why the node has not joined a cluster yet; nil once it has loaded, or if no reason
    /// is known.
    public var waitingText: String? {
        guard isLoading else { return nil }
        return cluster.withLock { $0.obstacle.isEmpty ? nil : "LOADING this node is not ready: \($0.obstacle)" }
    }

    /// The node's name. Without --name and --node-id, it is derived from the node id that the cluster assigns.
    public var name: String {
        let known = cluster.withLock { $0.name }
        return known.isEmpty ? settings.nodeName : known
    }

    /// The node ids of the members, with this node's, in ascending order.
    public var memberNodes: [UInt8] {
        Set(cluster.withLock { $0.peers.filter(\.isPresent).map(\.node) } + [id]).sorted()
    }

    /// The node id changes only when the node founds or joins a cluster.
    public var id: UInt8 {
        get { ids.node.load(ordering: .relaxed) }
        set { ids.node.store(newValue, ordering: .relaxed) }
    }

    /// The replica that this node writes as.
    public var replica: Replica { Replica(rawValue: ids.replica.load(ordering: .relaxed)) }

    /// Sets `replica` to a new id, which a node takes when it may have lost some of its own writes. The caller must
    /// have switched all partitions to that id already.
    public func switchReplica(as replica: Replica) { ids.replica.store(replica.rawValue, ordering: .relaxed) }

    /// The error for writes that one reason causes; nil while the reason does not hold.
    public subscript(gate reason: WriteGate.Reason) -> WriteGate? {
        get { gates.withLock { $0[reason] } }
        set {
            gates.withLock { $0[reason] = newValue }
            refreshSlowPath()
        }
    }

    /// The error that a client's write gets; nil while clients may write.
    public var shutGate: WriteGate? { gates.withLock { $0.first?.gate } }
    /// Like `shutGate`, for the node's own writes and those of the system databases, which continue while it follows a
    /// Redis.
    public var systemGate: WriteGate? { gate(before: .following) }
    /// Like `systemGate`, but it also ignores the reason `disk`.
    public var writeGate: WriteGate? { gate(before: .disk) }

    /// Like `shutGate`, but only for the reasons that concern this node alone. It ignores `following`, a full disk and
    /// a wrong clock, which all nodes can have at once.
    var ownGate: WriteGate? { gates.withLock { $0.first(except: [.clock, .disk, .following]) } }

    private func gate(before reason: WriteGate.Reason) -> WriteGate? {
        gates.withLock { $0.first.flatMap { $0.reason < reason ? $0.gate : nil } }
    }

    public var diskGate: WriteGate? { self[gate: .disk] }

    /// The error for a command that only removes keys; nil if it may run. A full disk admits it while the log has
    /// reserved space, because a snapshot of less data frees the disk. On a full disk writes fail instead of waiting,
    /// so the command is also refused where it would have to wait for the log or the lease.
    public func removalGate(isFlush: Bool, nowMilliseconds: Int64) -> WriteGate? {
        guard diskGate != nil else { return shutGate }
        // A frame that does not fit into the log would block the snapshot too. The last part of the space is kept for a
        // flush.
        let marginBytes = settings.integer(.logSegmentBytes) / (isFlush ? 8 : 4)
        guard let log = backlog.log, log.hasReservedSpace(upTo: backlog.end + UInt64(marginBytes)),
            log.pendingBytes(end: backlog.end) <= backlog.capacity / 2,
            !log.awaitsLease(atMilliseconds: nowMilliseconds)
        else { return shutGate }
        return writeGate ?? self[gate: .following]
    }

    /// Applies the stored REPLICAOF or migration to this node's state and write gate. Call whenever the stored source
    /// may have changed, with its partition locked.
    public func adoptSource(_ stored: StoredSource) {
        let order = stored.order
        let migration = stored.migration
        // Must be set before the write gate opens below: see `Audience.followedDatabases`.
        listeners.audience.followedDatabases = stored.hasPosition ? order?.databases.targetMask ?? 0 : 0
        // Close the databases before a cancelled migration stops forwarding, so that the two sides never both accept
        // writes.
        let refilled = migration?.phase.stance == .serves ? 0 : order?.databases.targetMask ?? 0
        if case let closed = stored.closedDatabases & ~refilled, closed != cluster.source.closedDatabases {
            cluster.source.closedDatabases = closed
            refreshSlowPath()
        }
        guard cluster.source.adopt(order, migration) else { return }
        let isReplica = order != nil && migration == nil
        self[gate: .following] = isReplica ? WriteGate("READONLY You can't write against a read only replica.") : nil
        process.onSourceChange()
    }

    /// Whether everything before this position of the backlog would survive a crash.
    public func isOnDisk(_ position: UInt64) -> Bool {
        guard let log = backlog.log else { return false }
        return log.durablePosition >= position
    }

    /// The node started without data and has not received its peers' state yet. Key commands get LOADING.
    public var isLoading: Bool {
        get { loading.load(ordering: .relaxed) }
        set {
            // Update the users first, so that a client that has seen the end of loading finds its user confirmed.
            users.noteLoading(newValue)
            loading.store(newValue, ordering: .relaxed)
            refreshSlowPath()
        }
    }

    private enum SlowPath {
        static let none: UInt8 = 0
        /// Only writes need the checks, because memory is limited, or a write gate or a database is closed.
        static let ofWrites: UInt8 = 1
        static let ofAll: UInt8 = 2
    }

    /// Stores under the lock: otherwise a thread that saw an open gate could overwrite the value of one that has closed it.
    private func refreshSlowPath() {
        gates.withLock { gates in
            let checksAll =
                isLoading || cluster.source.isMigrating || !listeners.audience.events.isDisjoint(with: [.new, .miss])
            let checksWrites = gates.first != nil || memory.limitBytes > 0 || cluster.source.closedDatabases != 0
            slowPath.store(
                checksAll ? SlowPath.ofAll : checksWrites ? SlowPath.ofWrites : SlowPath.none, ordering: .releasing)
        }
    }

    /// Whether a command may run without admission checks.
    @inline(__always)
    public func admitsPlainly(_ flags: CommandFlags) -> Bool {
        // An admitted command must see what was set before the gate opened, such as the node id and the followed databases.
        let slowPath = slowPath.load(ordering: .acquiring)
        return slowPath == SlowPath.none || slowPath == SlowPath.ofWrites && !flags.contains(.write)
    }

    /// Samples the statistics, drops idle search cursors and resumes an abandoned index. One loop calls it about ten
    /// times a second.
    public func sample(nowMilliseconds: Int64) {
        statistics.sample(usedBytes: memory.usedAndPeakBytes().used, cluster, process, nowMilliseconds: nowMilliseconds)
        indexes.dropIdleCursors(nowMilliseconds: nowMilliseconds, memory)
        resumeAbandonedIndex()
    }

    /// The address that clients are given for this node. `host` is used where no option names one.
    public func entrance(at host: String) -> Entrance {
        let settings = settings
        let first = process.readings().port
        let tls = settings.integer(.tlsPort)
        func announced(_ option: Option, or port: Int) -> UInt16 {
            UInt16(settings.integer(option) == 0 ? port : settings.integer(option))
        }
        var entrance = Entrance(
            host: [.clusterAnnounceHostname, .clusterAnnounceIP].map(settings.text).first { !$0.isEmpty } ?? host,
            port: announced(.clusterAnnouncePort, or: first == tls ? 0 : first),
            tlsPort: announced(.clusterAnnounceTLSPort, or: tls))
        entrance.sentinelPort = UInt16(settings.integer(.sentinelPort))
        return entrance
    }

    /// Applies a new reading of the memory pressure. Counting the memory of every write costs time, so without
    /// `maxmemory` the counting begins only near the limit of the process.
    public func adopt(_ pressure: MemoryPressure, residentBytes: Int, _ shares: MemoryShares) {
        let isNear = residentBytes > shares.processBytes / 4 * 3
        if memory.adopt(pressure, residentBytes: residentBytes, impliedBytes: isNear ? shares.processBytes : nil) {
            refreshSlowPath()
        }
    }

    // MARK: Settings

    public var settings: Settings { configuration.settings }

    /// CONFIG SET: applies all changes or none.
    public func change(_ changes: [(name: String, value: String)]) throws(ChangeError) {
        _ = try configuration.update(process, adopt: adopt) { (settings) throws(ChangeError) in
            var result = try settings.changed(changes)
            // Setting a path to the same value requests a reload of the file.
            let files = changes.compactMap { OptionTable.row(named: $0.name) }.filter { $0.kind == .path }.map(\.option)
            result.options += files.filter { !result.options.contains($0) }
            return result
        }
    }

    /// Takes the values of `options`, and their sources, from settings that were read again. Returns those that differed.
    public func reload(_ options: [Option], from loaded: Settings) throws(ChangeError) -> [Option] {
        try configuration.update(process, adopt: adopt) { settings in
            var new = settings
            for option in options { new.set(option, loaded[option], from: loaded.source(of: option)) }
            return (new, options.filter { settings[$0] != loaded[$0] })
        }
    }

    /// Passes the settings to the parts of the node, each of which keeps a copy that it can read without a lock.
    private func adopt(_ settings: Settings) {
        users.adopt(settings)
        quotas.waitMilliseconds.store(Int64(settings.integer(.quotaWait)), ordering: .relaxed)
        memory.adopt(settings)
        deletions.adopt(
            prefixes: settings.list(.deletionWins).map { Array($0.utf8) }, bytesMax: memory.share(of: .deletions))
        scripts.adopt(settings, statistics.tickRate)
        listeners.adopt(settings)
        configuration.streams.adopt(settings)
        statistics.adopt(settings)
        cluster.keyspaces.adopt(settings)
        cluster.routing.adopt(settings)
        refreshSlowPath()
    }
}
