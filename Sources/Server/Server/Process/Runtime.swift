/// The server process: binds its addresses, creates the node, and starts a thread per loop and one for the peers.
///
/// Everything is created before the first thread starts: the partitions, the backlog, and a mailbox for each loop. From
/// then on a loop owns its connections, and partitions are shared under their locks.
import A2Backlog
import A2Base
import A2Commands
import A2Execution
import A2Keyspace
import A2Migration
import A2NodeState
import A2OS
import A2Options
import A2PeerWire
import A2Replication
@_exported import A2ServerParts
import A2Storage
import A2Tier
import Synchronization

/// The runtime's startup settings.
struct RuntimeSettings: Sendable {
    var backlog = 511
    var peers = PeerOptions()
    var nodeNumber: UInt8 = 1
    var threads = 1
    var backlogBytes = 64 << 20
    /// The data directory; nil for a node that runs in memory only.
    var store: Store?
    var tier: Tier?
    /// The settings that CONFIG shows and changes.
    var options = Settings()
    var configurationPath: String?
}

final class Runtime {
    let shared: ProcessState
    let stop: Stop
    private let listeners: [Int32]
    private let peerListeners: [Int32]
    private var peerOptions: PeerOptions
    private var threads: [Thread] = []
    private let store: Store?
    private var recovered = RecoveredState()
    private var pump: LogPump?
    /// Held here until its thread starts, and nil afterwards.
    private var secretKeeper: SecretKeeper?
    let signals: Signals
    let poller: Poller

    /// Call before starting any thread, because threads inherit the signal mask.
    init(_ settings: RuntimeSettings, _ logger: Logger) throws(SystemError) {
        signals = try Signals()
        stop = try Stop()
        poller = try Poller(capacity: 8)
        let bound = try BoundListeners(settings.options)
        var listeners = bound.descriptors
        if case let path = settings.options.text(.unixsocket), !path.isEmpty {
            let permissions = UInt32(settings.options.text(.unixsocketperm), radix: 8) ?? 0
            listeners.append(
                try Socket.listen(path: path, permissions: permissions, backlog: settings.backlog).release())
        }
        for (host, port) in [Option.http, .grpc].compactMap(settings.options.address) {
            listeners += try BoundListeners.listen([host], port, settings.backlog)
        }
        self.listeners = listeners
        peerOptions = settings.peers
        store = settings.store
        peerListeners = try Self.listenForPeers(settings)
        let peerPort = peerListeners.first.map { Int(Socket.localPort($0)) } ?? 0
        shared = try Self.makeShared(settings, port: bound.port, peerPort: peerPort, stop, logger)
        shared.bound.withLock { $0 = bound }
        try poller.add(signals.descriptor, token: 0, for: .read)
        try poller.add(stop.wakeUp.descriptor, token: 1, for: .read)
    }

    /// The listening addresses, as "127.0.0.1:6379".
    var addresses: [String] { listeners.map { Socket.localAddress($0) } }

    /// The listening addresses of the peer port.
    var peerAddresses: [String] { peerListeners.map { Socket.localAddress($0) } }

    private static func listenForPeers(_ settings: RuntimeSettings) throws(SystemError) -> [Int32] {
        if settings.peers.addresses.isEmpty { return [] }
        do throws(SystemError) {
            return try BoundListeners.listen(settings.peers.addresses, settings.peers.port, settings.backlog)
        } catch {
            let hint = "for peers (--peer-port N chooses another port, 0 lets the system choose)"
            throw SystemError(operation: "\(error.operation) \(hint)", errno: error.errno)
        }
    }

    static func makeShared(
        _ settings: RuntimeSettings, port: Int, peerPort: Int, _ stop: Stop, _ logger: Logger
    ) throws(SystemError) -> ProcessState {
        // Compute one hash now. OpenSSL loads its providers at the first, which would otherwise count against the time
        // of the first script.
        _ = SHA256.digest(.empty)
        let memory = try MemoryThread()
        let replica = settings.store?.replica ?? Replica(node: settings.nodeNumber)
        let (partitions, locks) = PartitionLocks.makePartitions(
            replica: replica, databases: Limits.storedDatabases, hashSeed: HashSeed.secret(from: Entropy.seed),
            pages: memory.pageSource(coldStore: settings.tier?.store))
        let backlogMemory = HugePages.mapSparse(settings.backlogBytes)
        let log = try settings.store.map { (store) throws(SystemError) in try makeLog(store.keeper, logger) }
        let backlog = Backlog(
            capacity: settings.backlogBytes, memory: backlogMemory, start: settings.store?.backlogStart ?? 0,
            log: log?.buffer)
        let box = SharedBox()
        let node = Node(
            id: settings.store?.nodeID, replica: replica, commands: .shared, databaseCount: Limits.storedDatabases,
            partitions: partitions,
            backlog: backlog,
            // One set of statistics for each loop, and a last one for the script thread.
            statistics: (0..<settings.threads + 1).map { _ in
                LoopStatistics(rowCount: CommandTable.shared.rowCount)
            }, settings: settings.options,
            identity: NodeIdentity(
                settings.options, loopCount: settings.threads, configurationPath: settings.configurationPath),
            process: ProcessInterface(box, memory, port: port, peerPort: peerPort, loopCount: settings.threads))
        var mailboxes: [Mailbox<LoopMessage>] = []
        for _ in 0..<settings.threads { mailboxes.append(Mailbox(try WakeUp())) }
        let shared = try ProcessState(
            node: node, locks: locks, mailboxes: mailboxes, peers: try PeerControl(), log: log,
            directory: settings.store?.path, stop: stop,
            logger: logger)
        box.fill(shared)
        @Sendable func resume() {
            for mailbox in shared.mailboxes { mailbox.post(.resumePaused) }
            shared.peers.wakeUp.signal()
        }
        try memory.start(for: node, onRoom: resume)
        try settings.tier?.start(onRoom: resume)
        return shared
    }

    private static func makeLog(_ keeper: IdentityKeeper, _ logger: Logger) throws(SystemError) -> LogControl {
        let notifier = try BacklogNotifier()
        let buffer = LogBuffer(
            hastenReader: {
                notifier.wakeUp.signal()
                // The caller spins until the log has made room, and the log thread may need this core.
                Thread.yield()
            },
            extendLease: { moment, buffer in
                do throws(StorageError) {
                    try keeper.renewLease(of: buffer, latestMilliseconds: moment, logPosition: 0)
                } catch { LogControl.die(error, logger) }
            })
        return try LogControl(buffer: buffer, keeper: keeper, notifier: notifier, logger: logger)
    }

    /// Loads the node from its directory. Call before `start`.
    func recover(_ quarantine: QuarantineKeeper) throws(StoreFailure) {
        // A node without a disk cannot be cloned, but needs a run to take part in the checks of its peers.
        guard let store else { return recovered.runs.begin(DirectoryRun(id: max(Entropy.seed, 1), baseTick: 0)) }
        // Treat all databases as followed while loading: only the end of the log shows whether the cluster follows a
        // Redis server.
        shared.node.listeners.audience.followedDatabases = .max
        let progress = LoadProgress()
        let responder: LoadingResponder
        do { responder = try LoadingResponder(listeners, shared, progress) } catch { throw .system(error) }
        defer { responder.finish() }
        recovered = try store.load(into: shared, progress: progress)
        quarantine.finishLoading(&recovered)
        MigrationHost(shared).adoptStoredSource()
    }

    /// Loads the node keys and secrets if there is a peer-key-file. Call between `recover` and `start`.
    func loadSecrets(ignoresPasswordFile: Bool) throws {
        guard let control = shared.secrets else { return }
        let rotator = SecretRotator(
            node: shared.node, certificates: shared.certificates, logger: shared.logger,
            ignoresPasswordFile: ignoresPasswordFile)
        secretKeeper = try SecretKeeper(control, rotator: rotator)
        peerOptions.trust = secretKeeper?.trust
    }

    private func startSecretKeeper() throws(SystemError) {
        guard let keeper = secretKeeper.take() else { return }
        threads.append(
            try Thread.start(name: "a2-secrets") { [shared] in
                var keeper = keeper
                keeper.run(peers: shared.peers, store: MigrationHost(shared).store)
            })
    }

    /// Starts the threads for the log, snapshots, the loops, secrets, long scripts, the peers and a Redis source.
    func start() throws(SystemError) {
        // The peer thread opens the write gate and knows whether data must be loaded. Clients are served before that
        // thread runs, so a node with peers begins as loading: its clients must neither write nor conclude that keys
        // are missing.
        let hasPeers =
            !peerOptions.seeds.isEmpty || recovered.cluster.isLoading
            || recovered.members.contains { $0.node != shared.node.id }
        if hasPeers {
            shared.node[gate: .starting] = .recovering
            shared.node.isLoading = true
            // The peers check the clock before the lease follows it.
            shared.log?.buffer.trustedLeadMillisecondsMax.store(.min, ordering: .relaxed)
            shared.log?.buffer.isLeaseWithheld.store(true, ordering: .releasing)
        }
        shared.log?.hasAllOwnWrites.store(!hasPeers || recovered.isWhole, ordering: .releasing)
        shared.node.quotas.roster = QuotaRoster(
            alone: shared.node.id, isAdmitted: !hasPeers && recovered.meters == .known)
        shared.voting.setListener { [shared] in shared.runners.distribute($0, loops: shared.mailboxes) }
        try startLog()
        try startLoops()
        try startSecretKeeper()
        threads.append(
            try Thread.start(name: "a2-scripts", stackBytes: ScriptThread.stackBytes) { [shared] in
                ScriptThread(shared).run()
            })
        try startPeers()
        try Follower.start(MigrationHost(shared), wakeUp: shared.followerWakeUp)
    }

    private func startLog() throws(SystemError) {
        guard let store, let log = shared.log else { return }
        let shared = shared
        let pump = LogPump(shared, log, store)
        self.pump = pump
        log.follow(FsyncPolicy(shared.node.settings))
        log.note(isMemberAway: store.remembersPeers)
        // Persist a lease first, so that no stamp can be issued again after a crash.
        do throws(StorageError) {
            _ = try log.renewLease(shared, logPosition: 0)
        } catch { log.die(error) }
        log.isRunning.store(true, ordering: .releasing)
        log.snapshots.isRunning.store(true, ordering: .releasing)
        threads.append(
            try Thread.start(name: "a2-log") {
                do throws(SystemError) {
                    try LogThread(shared, log, pump).run()
                } catch {
                    preconditionFailure("the log thread could not start: \(error)")
                }
                log.isRunning.store(false, ordering: .releasing)
                shared.stop.wakeUp.signal()
            })
        threads.append(
            try Thread.start(name: "a2-snapshot") {
                do throws(SystemError) {
                    try SnapshotThread(shared, log, store).run()
                } catch {
                    preconditionFailure("the snapshot thread could not start: \(error)")
                }
                log.snapshots.isRunning.store(false, ordering: .releasing)
                shared.stop.wakeUp.signal()
            })
    }

    private func startPeers() throws(SystemError) {
        let shared = shared
        let options = peerOptions
        let listeners = peerListeners
        let addresses = peerAddresses
        let recovered = recovered
        let incarnation = store?.incarnation
        let resolver = try Resolver(answeringTo: shared.peers)
        var serving: LogServing?
        if let store { serving = try LogServing(store, answeringTo: shared.peers) }
        shared.peers.isRunning.store(true, ordering: .releasing)
        threads.append(
            try Thread.start(name: "a2-peers") { [serving] in
                do {
                    try PeerThread(
                        shared: shared, options: options, listeners: listeners, resolver: resolver,
                        serving: serving,
                        machine: PeerStack(
                            shared, options, listeners: addresses, incarnation: incarnation, recovered: recovered)
                    ).run()
                } catch {
                    preconditionFailure("the thread of the peers could not start: \(error)")
                }
                shared.peers.isRunning.store(false, ordering: .releasing)
                shared.stop.wakeUp.signal()
            })
    }

    private func startLoops() throws(SystemError) {
        for index in shared.mailboxes.indices {
            let shared = shared
            let pump = pump
            let listeners = index == 0 ? listeners : []
            threads.append(
                try Thread.start(name: "a2-loop-\(index)", stackBytes: ScriptThread.stackBytes) {
                    do {
                        // Created on its own thread, the only one that ever uses it.
                        let loop = try EventLoop(index: index, shared: shared, pump: pump, listeners: listeners)
                        loop.run()
                        shared.loopsRunning.subtract(1, ordering: .releasing)
                        shared.stop.wakeUp.signal()
                        loop.serveLinksUntilExit()
                    } catch {
                        preconditionFailure("loop \(index) could not start: \(error)")
                    }
                })
        }
    }
}
