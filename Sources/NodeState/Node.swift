/// The node as its commands see it: identity, limits, statistics, settings. One per process, shared by all
/// loops. What commands must know on every write is an atomic of its own; the rest stands behind locks.
import Base
import Engine
import Options
import Replication
import Synchronization

public final class Node: Sendable {
    private let replicaNumber: Atomic<UInt16>
    /// What every node has, because any may write to any of them.
    public let databaseCount: Int
    /// What clients of this one may choose from.
    public let selectableCount: Int
    public let partitions: PartitionArray
    public let backlog: Backlog
    public let statistics: [LoopStatistics]
    public let identity: NodeIdentity
    public let process: ProcessInterface
    public let slowLog = SlowLog()
    public let latency = LatencyMonitor()
    public let rates = RateMeter()
    public let hotKeys = HotKeys()
    public let history = FigureHistory()
    public let scripts = ScriptStore()
    public let users: UserDirectory
    public let audience = Audience()
    public let interest = PeerInterest()
    public let quotas: QuotaCoordinator
    public let clientEvents: ClientEvents
    public let channels: ChannelTable
    public let tracking: TrackingTable
    /// By partition.
    public let listeners: [PartitionListeners]

    /// Commands that take longer are offered to the slow log and the latency monitor: the lower of the two.
    public let slowTicks = Atomic<UInt64>(.max)
    /// How long a script may run on a loop, and how long at all.
    public let loopScriptTicksMax = Atomic<UInt64>(.max)
    public let scriptTicksMax = Atomic<UInt64>(.max)
    private let scriptBytesMax = Atomic<Int>(0)
    let slowLogTicks = Atomic<UInt64>(.max)
    let latencyTicks = Atomic<UInt64>(.max)
    /// 0: no limit.
    public let memoryLimitBytes = Atomic<Int>(0)
    public let policyNumber = Atomic<Int>(0)
    public let evictionSamplesNumber = Atomic<Int>(5)
    let frequencyLogFactor = Atomic<Int>(10)
    public let streamNodeEntries = Atomic<Int>(1)
    public let streamReading = StreamReading()
    let frequencyDecayMinutes = Atomic<Int>(1)
    /// DEBUG SET-ACTIVE-EXPIRE 0 stops the sweep; reads hide expired keys all the same.
    public let sweepsExpired = Atomic<Bool>(true)
    let peakBytes = Atomic<Int>(0)
    private let dataBytes = Atomic<Int>(0)
    /// What clients keep in memory beside the data: requests that have not arrived whole, queued commands, replies.
    public let clientBytes = Atomic<Int>(0)
    /// Writes of clients that were refused because memory is full.
    public let writesRefused = Atomic<UInt64>(0)
    let errorReplies = Atomic<UInt64>(0)

    /// How far each peer has taken in this node's backlog.
    public let acknowledgements = PeerAcknowledgements()
    /// What replication last said of itself.
    public let cluster = Guarded<ClusterReport>(ClusterReport())
    /// The keys that the script thread copies in parts. A loop reads them when that thread tells it of a reservation.
    public let copiedKeys = Guarded<Set<[UInt8]>>([])
    private let gates = Guarded(WriteGates())
    /// What the log and the snapshots last said of themselves.
    public let persistence = Guarded<PersistenceReport>(PersistenceReport())
    private let loading = Atomic<Bool>(false)
    /// Which commands are looked at before they run: `Care`.
    private let care = Atomic<UInt8>(0)

    let settingsBox: Guarded<Settings>
    /// What the process had counted at the last CONFIG RESETSTAT.
    public let baseline = Guarded<ProcessReadings>(ProcessReadings())

    public init(
        replica: Replica, commands: CommandTable, databaseCount: Int, partitions: PartitionArray, backlog: Backlog,
        statistics: [LoopStatistics], settings: Settings = Settings(), identity: NodeIdentity = NodeIdentity(),
        process: ProcessInterface = ProcessInterface()
    ) {
        replicaNumber = Atomic(replica.rawValue)
        self.databaseCount = databaseCount
        selectableCount = min(databaseCount, settings.integer(.databases))
        self.partitions = partitions
        self.backlog = backlog
        self.statistics = statistics
        self.identity = identity
        self.process = process
        users = UserDirectory(commands)
        quotas = QuotaCoordinator(node: replica.node)
        clientEvents = ClientEvents(loopCount: identity.loopCount)
        channels = ChannelTable(clientEvents, interest)
        tracking = TrackingTable(audience)
        listeners = (0..<Slots.partitionCount).map { PartitionListeners(partitions[$0]) }
        settingsBox = Guarded(settings)
        adopt(settings)
    }

    /// Without the system databases.
    public var clientDatabaseCount: Int { min(databaseCount, Limits.databasesMax) }

    /// Why the node is no member of a cluster yet; nil for a member.
    public var waitingText: String? {
        guard isLoading else { return nil }
        return cluster.withLock { $0.obstacle.isEmpty ? nil : "LOADING this node is not ready: \($0.obstacle)" }
    }

    /// Without --name and --node-id it follows the node id, which the cluster assigns.
    public var name: String {
        let known = cluster.withLock { $0.name }
        return known.isEmpty ? settings.nodeName : known
    }

    /// The replica that this node writes as.
    public var replica: Replica { Replica(rawValue: replicaNumber.load(ordering: .relaxed)) }

    /// The node could not be sure of its past. Every partition has been told, and nothing has been written since.
    public func goOn(as replica: Replica) { replicaNumber.store(replica.rawValue, ordering: .relaxed) }

    /// The error for writes that one reason causes; nil while the reason does not hold.
    public subscript(gate reason: WriteGate.Reason) -> WriteGate? {
        get { gates.withLock { $0[reason] } }
        set {
            gates.withLock { $0[reason] = newValue }
            refreshCare()
        }
    }

    /// The error that a client's write gets; nil while clients may write.
    public var shutGate: WriteGate? { gates.withLock { $0.first?.gate } }
    /// The same without the disk's reason, which is the last.
    public var writeGate: WriteGate? { gates.withLock { $0.first?.reason == .disk ? nil : $0.first?.gate } }
    public var diskGate: WriteGate? { self[gate: .disk] }

    /// Whether everything before this position of the backlog would survive a crash.
    public func isOnDisk(_ position: UInt64) -> Bool {
        guard let log = backlog.log else { return false }
        return log.durablePosition >= position
    }

    /// The node came back with nothing, and its peers have not told it yet what there is: clients that ask for a
    /// key get LOADING.
    public var isLoading: Bool {
        get { loading.load(ordering: .relaxed) }
        set {
            loading.store(newValue, ordering: .relaxed)
            refreshCare()
        }
    }

    private enum Care {
        static let none: UInt8 = 0
        /// Memory is limited, or a gate is shut.
        static let ofWrites: UInt8 = 1
        static let ofAll: UInt8 = 2
    }

    private func refreshCare() {
        let isShut = shutGate != nil
        let isLimited = memoryLimitBytes.load(ordering: .relaxed) > 0
        care.store(
            isLoading || !audience.events.isDisjoint(with: [.new, .miss])
                ? Care.ofAll : isShut || isLimited ? Care.ofWrites : Care.none, ordering: .relaxed)
    }

    /// Whether a command may run without being looked at.
    @inline(__always)
    public func admitsPlainly(_ flags: CommandFlags) -> Bool {
        let care = care.load(ordering: .relaxed)
        return care == Care.none || care == Care.ofWrites && !flags.contains(.write)
    }

    /// What the scripts of one thread may take; nil where scripts are turned off.
    public var scriptMemoryBytesMax: Int? {
        let bytes = scriptBytesMax.load(ordering: .relaxed)
        return bytes > 0 ? bytes : nil
    }

    public var evictionPolicy: EvictionPolicy {
        EvictionPolicy(rawValue: policyNumber.load(ordering: .relaxed)) ?? .noEviction
    }

    /// Whether a client may use the commands that can hurt.
    public func allowsDebugging(_ session: borrowing Session) -> Bool {
        switch settingsBox.withLock({ $0.text(.enableDebugCommand) }) {
        case "yes": true
        case "local": session.isLocal
        default: false
        }
    }

    public var evictionSamples: Int { evictionSamplesNumber.load(ordering: .relaxed) }

    /// Memory of keys, values and tables over all partitions: exact under a limit, else as of the last upkeep.
    public func usedBytes() -> Int { dataBytes.load(ordering: .relaxed) }

    /// The caller holds the partition.
    public func report(_ partition: UnsafeMutablePointer<Partition>) {
        let change = partition.pointee.takeUnreportedBytes()
        if change != 0 { dataBytes.add(change, ordering: .relaxed) }
    }

    /// No node is so empty that it takes less.
    private static let ownBytes = 1024

    /// Whether data and clients together take more than maxmemory.
    public var isOverMemoryLimit: Bool {
        let limit = memoryLimitBytes.load(ordering: .relaxed)
        return limit > 0 && usedBytes() + clientBytes.load(ordering: .relaxed) + Self.ownBytes > limit
    }

    /// Clients can have at most this much of the data evicted: what one of them queues or leaves unread goes by itself,
    /// and an evicted key is gone on every node.
    public var evictableBytes: Int { usedBytes() - memoryLimitBytes.load(ordering: .relaxed) / 2 }

    /// Whether a client may send a larger argument. Where keys are evicted, the command makes room for itself.
    public var hasRoomForArguments: Bool {
        if evictionPolicy == .noEviction { return !isOverMemoryLimit }
        let limit = memoryLimitBytes.load(ordering: .relaxed)
        return limit == 0 || clientBytes.load(ordering: .relaxed) <= limit / 2
    }

    /// Of data and clients; and the most it ever was at a tick or an INFO.
    public func memoryNow() -> (used: Int, peak: Int) {
        let used = usedBytes() + clientBytes.load(ordering: .relaxed)
        return (used, max(peakBytes.max(used, ordering: .relaxed).newValue, used))
    }

    /// To be called about ten times a second by one loop.
    public func sample(nowMilliseconds: Int64) {
        let traffic = process.traffic()
        var commands: UInt64 = 0
        for loop in statistics { commands &+= loop.commandCount }
        rates.sample(
            nowMilliseconds: nowMilliseconds, commands: commands, inputBytes: traffic.inputBytes,
            outputBytes: traffic.outputBytes)
        _ = memoryNow()
        hotKeys.tick(nowMilliseconds: nowMilliseconds)
        history.tick(self, commands: commands, nowMilliseconds: nowMilliseconds)
    }

    /// A command that took at least `slowTicks`.
    public func noteSlow(
        _ command: CommandSpec.Reference, _ arguments: Arguments, _ session: borrowing Session, ticks: UInt64,
        nowMilliseconds: Int64
    ) {
        let flags = command.pointee.flags
        if ticks > slowLogTicks.load(ordering: .relaxed), !flags.contains(.skipSlowLog) {
            slowLog.add(
                command, arguments, session, microseconds: microseconds(ticks), nowSeconds: nowMilliseconds / 1000)
        }
        if ticks > latencyTicks.load(ordering: .relaxed) {
            latency.add(
                flags.contains(.fast) ? .fastCommand : .command, milliseconds: Int64(microseconds(ticks) / 1000),
                nowSeconds: nowMilliseconds / 1000)
        }
    }

    /// Something of the server's own that kept clients waiting.
    public func noteEvent(_ event: LatencyMonitor.Event, ticks: UInt64, nowMilliseconds: Int64) {
        if ticks > latencyTicks.load(ordering: .relaxed) {
            latency.add(
                event, milliseconds: Int64(microseconds(ticks) / 1000), nowSeconds: nowMilliseconds / 1000)
        }
    }

    /// A write was refused because memory is full.
    public func countRefusedWrite() { writesRefused.add(1, ordering: .relaxed) }

    /// What all loops together counted of a row.
    public func statistics(of row: CommandSpec) -> LoopStatistics.Row {
        var sum = LoopStatistics.Row()
        for loop in statistics { loop.add(row.index, to: &sum) }
        return sum
    }

    // MARK: Ticks

    public func microseconds(_ ticks: UInt64) -> UInt64 {
        UInt64(Double(ticks) * process.nanosecondsPerTick / 1000)
    }

    public func ticks(microseconds: Int) -> UInt64 {
        let ticks = Double(microseconds) * 1000 / process.nanosecondsPerTick
        // A command is slow when it takes more ticks than this: one less, so that the threshold itself counts.
        return ticks < 1 ? 0 : UInt64(min(ticks, 0x1p62)) - 1
    }

    // MARK: Settings

    public var settings: Settings { settingsBox.withLock { $0 } }

    /// CONFIG SET: all changes or none.
    public func change(_ changes: [(name: String, value: String)]) throws(ChangeError) {
        let result = try settingsBox.withLock { (settings) throws(ChangeError) in
            var result = try settings.changed(changes)
            // The same path again means that the file has changed.
            let files = changes.compactMap { OptionTable.row(named: $0.name) }.filter { $0.kind == .path }.map(\.option)
            result.options += files.filter { !result.options.contains($0) }
            if let objection = process.objection(result.settings, result.options) { throw objection }
            settings = result.settings
            adopt(result.settings)
            return result
        }
        if !result.options.isEmpty { process.onConfigurationChange(result.settings, result.options) }
    }

    /// Takes the values of `options`, and where they come from, out of settings that were read again. Returns which
    /// of them differed.
    public func reload(_ options: [Option], from loaded: Settings) throws(ChangeError) -> [Option] {
        let result = try settingsBox.withLock { (settings) throws(ChangeError) in
            let changed = options.filter { settings[$0] != loaded[$0] }
            var new = settings
            for option in options { new.set(option, loaded[option], from: loaded.source(of: option)) }
            if let objection = process.objection(new, changed) { throw objection }
            settings = new
            adopt(new)
            return (settings: new, options: changed)
        }
        if !result.options.isEmpty { process.onConfigurationChange(result.settings, result.options) }
        return result.options
    }

    /// Takes over what commands look at without a lock.
    private func adopt(_ settings: Settings) {
        users.adopt(settings)
        quotas.waitMilliseconds.store(Int64(settings.integer(.quotaWait)), ordering: .relaxed)
        memoryLimitBytes.store(settings.integer(.maxmemory), ordering: .relaxed)
        evictionSamplesNumber.store(settings.integer(.maxmemorySamples), ordering: .relaxed)
        policyNumber.store(Self.policy(named: settings.text(.maxmemoryPolicy)).rawValue, ordering: .relaxed)
        frequencyLogFactor.store(settings.integer(.lfuLogFactor), ordering: .relaxed)
        frequencyDecayMinutes.store(settings.integer(.lfuDecayTime), ordering: .relaxed)
        let slower = settings.integer(.slowlogLogSlowerThan)
        let logged = slower < 0 || settings.integer(.slowlogMaxLen) == 0 ? UInt64.max : ticks(microseconds: slower)
        let threshold = settings.integer(.latencyMonitorThreshold)
        let monitored = threshold == 0 ? UInt64.max : ticks(microseconds: min(threshold, 1 << 40) * 1000)
        loopScriptTicksMax.store(
            ticks(microseconds: min(max(settings.integer(.busyReplyThreshold), 1), 50) * 1000), ordering: .relaxed)
        let scriptLimit = settings.integer(.scriptTimeLimit)
        scriptTicksMax.store(
            scriptLimit == 0 ? .max : ticks(microseconds: scriptLimit * 1000), ordering: .relaxed)
        scriptBytesMax.store(
            settings.flag(.scripts) ? settings.integer(.scriptMemoryMax) : 0, ordering: .relaxed)
        let events = KeyEvents(letters: settings.text(.notifyKeyspaceEvents)) ?? []
        audience.events =
            events.isDisjoint(with: [.onKeyChannel, .onEventChannel])
            ? [] : events.union(settings.flag(.notifyFromPeers) ? .fromPeers : [])
        interest.turnMilliseconds.store(Int64(settings.integer(.popTurnMilliseconds)), ordering: .relaxed)
        tracking.keysMax.store(settings.integer(.trackingTableMaxKeys), ordering: .relaxed)
        streamNodeEntries.store(max(settings.integer(.streamNodeMaxEntries), 1), ordering: .relaxed)
        streamReading.adopt(settings)
        slowLogTicks.store(logged, ordering: .relaxed)
        latencyTicks.store(monitored, ordering: .relaxed)
        slowTicks.store(min(logged, monitored), ordering: .relaxed)
        refreshCare()
        slowLog.trim(to: settings.integer(.slowlogMaxLen))
    }

    private static func policy(named name: String) -> EvictionPolicy {
        switch name {
        case "allkeys-lru": .allKeysLRU
        case "allkeys-lfu": .allKeysLFU
        case "allkeys-random": .allKeysRandom
        case "volatile-lru": .volatileLRU
        case "volatile-lfu": .volatileLFU
        case "volatile-random": .volatileRandom
        case "volatile-ttl": .volatileTTL
        default: .noEviction
        }
    }

    /// What a loop must know of the settings, brought up to date: called once a tick.
    public func refresh(_ access: inout AccessClock) {
        access.countsFrequency = evictionPolicy.countsFrequency
        access.logFactor = frequencyLogFactor.load(ordering: .relaxed)
        access.decayMinutes = frequencyDecayMinutes.load(ordering: .relaxed)
    }
}
