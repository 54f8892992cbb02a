/// The state that the server's threads share: the node, the interfaces of the threads, the client limits and the pause.
import A2Backlog
import A2Base
import A2Commands
import A2Execution
import A2Migration
import A2NodeState
import A2OS
import A2Options
import A2PeerWire
import A2Storage
import Synchronization

/// The connection settings that an operator may change at run time.
struct ConnectionLimits: Sendable {
    var clientsMax = 10_000
    var consistency = Consistency.local
    var quorumTimeoutMilliseconds: Int64 = 5000
    var idleSecondsMax = 0
    var loginMillisecondsMax: Int64 = 10_000
    var keepAliveSeconds = 300
    var bulkBytesMax = Limits.bulkBytesMax
    var queryBufferBytesMax = Limits.queryBufferBytesMax
    var output = OutputLimits.standard
    /// The TLS port for clients. This and the next two ports are 0 if they are not open.
    var tlsPort = 0
    var httpPort = 0
    var sentinelPort = 0
    var encryptsSentinel = false
    var clientBytesMax = 0
    var encryptsHTTP = false
    var servesHTTPCommands = true
    var grpcPort = 0
    var encryptsGRPC = false
    var isProtected = true
    var ticksPerSecond = 10
    var busyMilliseconds = 5000
}

final class ProcessState: Sendable {
    let node: Node
    let locks: PartitionLocks
    let mailboxes: [Mailbox<LoopMessage>]
    let counters: [LoopCounters]
    let nextClient = Atomic<UInt64>(1)
    /// Clients connected to all loops.
    let clientCount = Atomic<Int>(0)
    /// The number of clients that have a `ReservedPlace`.
    let reservedCount = Atomic<Int>(0)
    let monitorCount = Atomic<Int>(0)
    /// Until when clients are paused, by the monotonic clock; 0 when they are not.
    let pausedUntil = Atomic<Int64>(0)
    /// Whether the pause holds back writes only. Set this flag before `pausedUntil`, so that no read waits for a pause
    /// of writes.
    let pausesWritesOnly = Atomic<Bool>(false)
    let isDraining = Atomic<Bool>(false)
    let loopsRunning: Atomic<Int>
    let peers: PeerControl
    let voting: VotingControl
    let runners: RunnerPool
    let scripts: ScriptQueue
    /// Wakes the thread that follows a Redis server.
    let followerWakeUp: WakeUp
    let certificates: CertificateWatch
    let bound = Guarded<BoundListeners?>(nil)
    /// All listeners for clients, as the first loop's `Acceptor` has them.
    let listeners = Guarded<[Int32]>([])
    let replicationClients = ReplicationClients()
    let keyMigrator = KeyMigrator()
    /// Nil without peer-key-file.
    let secrets: SecretControl?
    /// Nil where nothing is kept on disk.
    let log: LogControl?
    private let limitsBox: Guarded<ConnectionLimits>
    private let rewriteRequests = Guarded<[PendingReply]>([])
    /// Asks the main thread to stop the process.
    let stop: Stop
    let logger: Logger

    init(
        node: Node, locks: PartitionLocks, mailboxes: [Mailbox<LoopMessage>], peers: PeerControl,
        log: LogControl? = nil, directory: String? = nil,
        stop: Stop,
        logger: Logger
    ) throws(SystemError) {
        voting = try VotingControl(
            VotingControl.Host(
                identity: { (node.id, node.settings.text(.region)) },
                uncommittedBytesMax: { node.memory.share(of: .keyspace) },
                electionMilliseconds: { node.cluster.keyspaces.electionMilliseconds },
                reportsEntryAge: { node.backlog.formatLevel >= .fourth },
                memory: { $0.read(node) },
                scrubSeconds: { node.settings.integer(.scrubInterval) },
                retention: { SnapshotRetention.current(node, diskUsedPercent: $0) },
                takeShippedKeyspaces: { BackupThread.takeShippedKeyspaces(of: node) },
                directory: directory,
                peers: peers,
                logger: logger))
        scripts = try ScriptQueue()
        runners = RunnerPool(node, locks, voting)
        followerWakeUp = try WakeUp()
        secrets = node.settings.text(.peerKeyFile).isEmpty ? nil : try SecretControl()
        certificates = CertificateWatch(logger)
        certificates.look(node.settings)
        self.node = node
        self.locks = locks
        self.mailboxes = mailboxes
        self.peers = peers
        self.log = log
        self.stop = stop
        self.logger = logger
        loopsRunning = Atomic(mailboxes.count)
        counters = mailboxes.map { _ in LoopCounters() }
        limitsBox = Guarded(ConnectionLimits(node.settings))
    }

    /// At the end of a thread's turn: wakes the loops that have client events.
    @inline(__always)
    func wakeForClientEvents(except own: Int? = nil) {
        node.clientEvents.wakeLoops { if $0 != own { mailboxes[$0].wakeUp.signal() } }
    }

    /// Whether every loop has ticked within two seconds, or is waiting for the disk, which a restart would not cure.
    var allLoopsTurn: Bool {
        let oldest = SystemClock.monotonicTime - 2000
        return counters.allSatisfy {
            $0.isAtDisk.load(ordering: .acquiring) || $0.lastTick > oldest
        }
    }

    /// The log, the tier or the return of free memory is so far behind that no more data is taken from peers.
    var isLogBehind: Bool {
        if node.memory.pressure == .holding { return true }
        guard let log else { return false }
        if log.isBehind(node.backlog) || node.memory.awaitsTier { return true }
        guard node.diskGate != nil else { return false }
        // On a full disk, the rest of the last segment is for the removals that free it.
        let keptBytes = node.settings.integer(.logSegmentBytes) / 2
        return !log.buffer.hasReservedSpace(upTo: node.backlog.end + UInt64(keptBytes))
    }

    var descriptors: DescriptorBudget { DescriptorBudget(loopCount: mailboxes.count) }

    var limits: ConnectionLimits { limitsBox.withLock { $0 } }

    /// Passes changed settings on to the loops, the log, the peer thread, TLS and the logger. They are read under the
    /// lock, so that the later of two changes wins.
    func adoptSettings(_ changed: [Option]) {
        limitsBox.withLock {
            let settings = node.settings
            $0 = ConnectionLimits(settings)
            log?.follow(FsyncPolicy(settings))
            guard !Set(changed).isDisjoint(with: [.copies, .zone, .weight, .replaceAfter]) else { return }
            let request = PeerRequest.place(
                PlacementOptions(settings), replaceAfterMilliseconds: settings.replaceAfterMilliseconds)
            peers.mailbox.post(.request(request))
        }
        if changed.contains(where: \.isOfTLS) { certificates.look(node.settings) }
        if let level = LogLevel(named: node.settings.text(.logLevel)) { logger.level = level }
        for mailbox in mailboxes { mailbox.post(.reloadLimits) }
        logger.info("settings changed", ["options": .text(changed.map(\.name).joined(separator: ", "))])
    }

    /// CONFIG REWRITE: the main thread writes the file, because a loop must not wait for that.
    func requestRewrite(_ reply: PendingReply) {
        rewriteRequests.withLock { $0.append(reply) }
        stop.wakeUp.signal()
    }

    func takeRewriteRequests() -> [PendingReply] { rewriteRequests.withLock { exchange(&$0, with: []) } }

    func pause(_ now: MonotonicTime) -> LoopConditions.Pause {
        guard MonotonicTime(milliseconds: pausedUntil.load(ordering: .acquiring)) > now else { return .off }
        return pausesWritesOnly.load(ordering: .relaxed) ? .writes : .all
    }
}

/// One loop's counters, which INFO sums up. Written only by that loop, except that the accepting loop also adds to
/// `clients`.
final class LoopCounters: Sendable {
    let clients = Atomic<Int>(0)
    let blockedClients = Atomic<Int>(0)
    /// Clients that wait in WAIT or WAITAOF, or for quota tokens. The peer thread notifies their loop of changes.
    let clientsWaiting = Atomic<Int>(0)
    /// Clients whose replies wait for the disk. Their loop is notified when more is durable.
    let repliesAwaitingSync = Atomic<Int>(0)
    /// The loop is waiting for the disk, which is no reason to restart the process. Cleared at its next turn.
    let isAtDisk = Atomic<Bool>(false)
    let connectionsReceived = Atomic<UInt64>(0)
    let connectionsRejected = Atomic<UInt64>(0)
    let handshakesFailed = Atomic<UInt64>(0)
    let clientsEvicted = Atomic<UInt64>(0)
    /// The bytes charged to this loop's clients, for `ClientEviction`. `largestEvictableBytes` is the charge of the
    /// largest client that may be evicted, or -1 until the loop has counted above the limit.
    let chargedBytes = Atomic<Int>(0)
    let largestEvictableBytes = Atomic<Int>(-1)
    let inputBytes = Atomic<UInt64>(0)
    let outputBytes = Atomic<UInt64>(0)
    let reads = Atomic<UInt64>(0)
    let writes = Atomic<UInt64>(0)
    /// The CPU time of the loop's thread, and its clients' buffer memory. Updated by the tick.
    let userCPUMicroseconds = Atomic<Int64>(0)
    let systemCPUMicroseconds = Atomic<Int64>(0)
    let clientBytes = Atomic<Int>(0)
    let clientOrigins = Guarded(FrequentValues<ClientOrigin>())
    let oldestWait = Guarded<OldestWait?>(nil)
    let stuckReader = Guarded<StuckReader?>(nil)
    let turns = Atomic<UInt64>(0)
    /// The `KeyspaceRegistry.generation` that the loop has adopted. It runs no command admitted under an earlier one.
    let keyspaceGeneration = Atomic<UInt64>(0)
    /// The `SourceStatus.generation` whose phase of a migration all commands of the loop comply with.
    let migrationGeneration = Atomic<UInt64>(0)
    /// The monotonic time of the last tick.
    let tickMilliseconds = Atomic<Int64>(.max)
    var lastTick: MonotonicTime { MonotonicTime(milliseconds: tickMilliseconds.load(ordering: .relaxed)) }
    let inputBufferBytesMax = Atomic<Int>(0)
    let outputBufferBytesMax = Atomic<Int>(0)

    @inline(__always)
    static func bump(_ counter: borrowing Atomic<UInt64>, _ amount: Int) {
        counter.store(counter.load(ordering: .relaxed) &+ UInt64(amount), ordering: .relaxed)
    }
}

/// A shutdown request to the main thread.
final class Stop: Sendable {
    enum Request: Int, Sendable {
        case none, graceful, immediate
    }

    private let request = Guarded<(kind: Request, reason: String, status: Int32)>((.none, "", ExitStatus.success))
    let wakeUp: WakeUp

    init() throws(SystemError) { wakeUp = try WakeUp() }

    /// The first reason and exit status stay; a more urgent kind replaces a lesser one.
    func ask(_ kind: Request, reason: String, status: Int32 = ExitStatus.success) {
        request.withLock { request in
            if request.kind == .none { request = (kind, reason, status) }
            if kind.rawValue > request.kind.rawValue { request.kind = kind }
        }
        wakeUp.signal()
    }

    var current: (kind: Request, reason: String, status: Int32) { request.withLock { $0 } }
}

extension LoopCounters {
    var hangsAtDisk: Bool {
        isAtDisk.load(ordering: .relaxed)
            && lastTick < SystemClock.monotonicTime - 500
    }
}
