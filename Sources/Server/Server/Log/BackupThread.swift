/// The thread that sends this node's backups.
///
/// Each node follows the schedule by itself, so a dead node stops no other. The thread only reads files that the node
/// writes anyway, so no client waits for the store.
import A2Backlog
import A2Backup
import A2Base
import A2Consensus
import A2Health
import A2Keyspace
import A2Membership
import A2NodeState
import A2OS
import A2Options
import A2PeerWire
import A2Storage
import Synchronization

final class BackupThread {
    /// A change of any of these begins a new backup.
    private struct Destination: Equatable {
        let location: BackupLocation
        let key: PublicKey?
        let clusterID: String
        let node: UInt8
    }

    private let node: Node
    private let log: LogControl?
    private let logger: Logger
    private let processStart: MonotonicTime
    private let dataPath: String
    private var state: BackupState?
    private var clock = BackupClock()
    private var opened: (destination: Destination, upkeep: BackupUpkeep)?
    private var writer: BackupWriter?
    /// The last backup that could not be continued.
    private var abandoned: BackupIndex?
    /// The period since an earlier process's last shipment, which `writer` has the files for but does not list as
    /// restorable yet. The data directory may have been rolled back within it, and only a handshake with every member
    /// can rule that out.
    private var withheldPeriod: (afterUnixMilliseconds: Int64, scope: BackupScope)?
    /// The value of `ClusterRecords.backupRequestField` when `writer` began.
    private var servedRequest: String?
    /// The latest attempt at a full backup: the request that was current then, and its monotonic start and end.
    private var attempt: (request: String?, start: MonotonicTime, end: MonotonicTime) = (nil, .zero, .zero)
    /// The pause after `attempt`. It doubles with each attempt, until one leaves a backup that can be continued.
    private var retryPauseMilliseconds: Int64 = 0
    /// These times are monotonic.
    private var lastFull: MonotonicTime = .zero
    private var lastShipment: MonotonicTime = .zero
    private var indexMissingSince: MonotonicTime?
    /// While true, no retired keyspace folder is reported as shipped: the full backup may need one that the previous
    /// backup has sent.
    private var isSendingFull = false
    /// The partitions that the node has held since its last shipment, and those of them that it has not held throughout.
    private var partitions = (held: PartitionSet(), interrupted: PartitionSet())
    private var warnings = LogLimiter(intervalMilliseconds: 60_000)

    /// The wait after a start before the first backup, so that the node has measured its peers' clocks and has their
    /// health reports.
    private static let settlingMilliseconds: Int64 = 3000
    private static let retryPauseMillisecondsMin: Int64 = 2000
    private static let retryPauseMillisecondsMax: Int64 = 300_000

    init(_ node: Node, log: LogControl?, logger: Logger, processStart: MonotonicTime) {
        self.node = node
        self.log = log
        self.logger = logger
        self.processStart = processStart
        dataPath = node.settings.text(.dataDir)
        state = log == nil ? nil : BackupState(in: dataPath)
    }

    /// Takes the removed keyspaces whose folders the backup no longer needs; nil if the node sends no backups. The
    /// destination is read from the cluster's records first, because just after a start the settings lack it.
    static func takeShippedKeyspaces(of node: Node) -> [KeyspaceID]? {
        let records = node.cluster.records
        guard !(records.current.setting(.backupTo) ?? node.settings.text(.backupTo)).isEmpty else { return nil }
        return records.backup.withLock { $0.isHeld ? nil : exchange(&$0.shippedKeyspaces, with: []) }
    }

    private var records: ClusterRecordRegistry { node.cluster.records }
    private var peers: [ClusterReport.Peer] { node.cluster.withLock { $0.peers } }

    /// Returns the operator's latest request for a backup, and the settings. A new schedule comes with a request, and
    /// both together must cause one backup, to the new store. So this waits until the main thread has applied the
    /// settings in the records.
    private func instructions() -> (request: String?, settings: Settings) {
        while true {
            let stored = records.current
            let outcomes = records.outcomes
            let isApplied = [Option.backupTo, .backupPublicKey].map(ClusterRecords.field).allSatisfy { field in
                stored.fields[field].map { outcomes[field]?.digest == ClusterRecords.digest(of: $0) } ?? true
            }
            let settings = node.settings
            if isApplied, records.current == stored {
                return (stored.fields[ClusterRecords.backupRequestField], settings)
            }
            MachineFacts.pause(milliseconds: 20)
        }
    }

    func run() {
        while true {
            let (request, settings) = instructions()
            noteLostHistory()
            partitions.interrupted.formUnion(partitions.held.subtracting(presentPartitions))
            do {
                try turn(request: request, destination: destination(in: settings))
                MachineFacts.pause(milliseconds: 100)
            } catch {
                report(error)
                if request != servedRequest { noteOutcome(of: request, failure: "\(error)") }
                MachineFacts.pause(milliseconds: 2000)
            }
            #if DEBUG
                if Invariants.isObserved { checkInvariants() }
            #endif
        }
    }

    #if DEBUG
        private func checkInvariants() {
            guard let writer else { return }
            invariant(opened != nil, "a backup continues without its store")
            invariant(abandoned == nil, "an abandoned backup is kept beside its successor")
            invariant(
                writer.position.shipmentCount == 0 || sentPosition == writer.position,
                "a restart would take the node's own shipments for those of a clone")
            writer.checkInvariants()
        }
    #endif

    private func destination(in settings: Settings) -> Destination? {
        guard let location = BackupLocation(settings.text(.backupTo)), !node.isLoading,
            let clusterID = node.cluster.withLock({ $0.clusterID })
        else { return nil }
        return Destination(
            location: location, key: PublicKey(text: settings.text(.backupPublicKey)), clusterID: "\(clusterID)",
            node: node.id)
    }

    private func turn(request: String?, destination: Destination?) throws {
        if let former = opened?.destination, former != destination { close() }
        guard let destination else {
            if !node.isLoading { noteOutcome(of: request, failure: "it has no store for backups") }
            return close()
        }
        guard log == nil || maySend(request: request ?? "") else { return }
        let now = SystemClock.monotonicTime
        records.backup.withLock { $0.since = $0.since ?? now }
        guard log != nil else { throw BackupFailure.refused("a node with --ephemeral has no files to back up") }
        // A misdated backup would claim times that it does not have.
        if SystemClock.clusterLead == nil, node[gate: .clock] != nil {
            throw BackupFailure.refused("the node's clock is behind its disk: correct it, or start another member")
        }
        let upkeep =
            try opened?.upkeep
            ?? BackupUpkeep(node, store: destination.location.open(), clusterID: destination.clusterID)
        opened = (destination, upkeep)
        reviewLastAttempt(request: request)
        // A backup that keeps failing near its end must not occupy the network all the time.
        let pause = max(retryPauseMilliseconds, attempt.end - attempt.start)
        let isFullDue =
            (writer == nil || now - lastFull >= milliseconds(.backupEverySeconds)
                || request != servedRequest)
            && !node.isStarting && now >= attempt.end + pause
        // Retention comes first, because nothing else succeeds in a full store.
        let review = Result {
            try upkeep.reviewIfDue(isUrgent: isFullDue, currentID: writer?.index.id, unixMilliseconds: readClock())
        }
        let removal = Result { try upkeep.removeExpired() }
        try shipIfDue(isRequested: request != servedRequest)
        try review.get()
        if isFullDue { try attemptFull(upkeep, destination, request: request) }
        // An object that cannot be deleted must not prevent new backups.
        try removal.get()
        guard let current = writer?.index,
            let damaged = try upkeep.checkIfDue(current, meanwhile: { try shipIfDue() })
        else { return }
        logger.warning("a backup of this node is damaged; check the store", ["reason": .text(damaged.reason)])
        if damaged.id == writer?.index.id { abandon(reason: damaged.reason) }
    }

    /// Whether backups may be sent now. A copy of a cluster that was made for a test, and any node that joins it, must
    /// not send into the store of the original.
    private func maySend(request: String) -> Bool {
        let now = SystemClock.monotonicTime
        if opened == nil, node.memberNodes.count > 1, now - processStart < Self.settlingMilliseconds {
            return false
        }
        if sentPosition != nil { return true }
        let reports = node.health.peerReports(now: now).mapValues(\.health)
        if state == nil, opened == nil {
            if peers.contains(where: { $0.isLinked && reports[$0.replica] == nil }) { return false }
            if reports.values.contains(where: { $0.has(.backupHeld) }) { save(.held(request: request)) }
        }
        let isHeld =
            state == .held(request: request) && !reports.values.contains { $0.figures[BackupReport.ageFigure] != nil }
        records.backup.withLock { $0.isHeld = isHeld }
        return !isHeld
    }

    /// Writes the state to the data directory. A failure is ignored, because a full disk must not stop the backups. The
    /// next start then finds a state that is too old, and leaves a gap.
    private func save(_ new: BackupState) {
        state = new
        try? new.write(in: dataPath)
    }

    private func noteLostHistory() {
        guard log?.hasLostHistory.exchange(false, ordering: .relaxed) == true else { return }
        withheldPeriod = nil
        // A backup of this process ends after the loss, so its successor may continue it.
        guard writer == nil, let sent = sentPosition else { return }
        save(.interrupted(id: sent.id, shipmentCount: sent.shipmentCount))
    }

    private func milliseconds(_ option: Option) -> Int64 { Int64(node.settings.integer(option)) * 1000 }

    private func readClock() -> Int64 {
        let now = Moment.now
        let spread = node.cluster.withLock { $0.clock.spreadMilliseconds }
        clock.note(ClockLead(showing: now.cluster, at: now.monotonic), spreadMilliseconds: spread)
        return now.cluster.milliseconds
    }

    private func close() {
        opened = nil
        writer = nil
        abandoned = nil
        retryPauseMilliseconds = 0
        records.backup.withLock { $0 = BackupReport() }
    }

    // MARK: Sending

    private var sentPosition: BackupPosition? {
        switch state {
        case .sending(let id, let count), .interrupted(let id, let count): BackupPosition(id: id, shipmentCount: count)
        case .held, nil: nil
        }
    }

    /// Ends the pause between attempts if the operator has made a new request, or the last attempt has succeeded. That
    /// is judged a turn later, because the check that follows a full backup may find it damaged.
    private func reviewLastAttempt(request: String?) {
        let hasSucceeded = writer?.hasStoredIndex == true && lastFull == attempt.start
        if hasSucceeded { records.backup.withLock { $0.fullFailure = nil } }
        if hasSucceeded || request != attempt.request { retryPauseMilliseconds = 0 }
    }

    private func attemptFull(_ upkeep: BackupUpkeep, _ destination: Destination, request: String?) throws {
        let started = SystemClock.monotonicTime
        defer { attempt = (request, started, SystemClock.monotonicTime) }
        retryPauseMilliseconds = min(
            max(2 * retryPauseMilliseconds, Self.retryPauseMillisecondsMin), Self.retryPauseMillisecondsMax)
        do { try sendFull(upkeep, destination, start: started) } catch {
            records.backup.withLock { $0.fullFailure = "\(error)" }
            throw error
        }
        servedRequest = request
        noteOutcome(of: request, failure: nil)
    }

    private func sendFull(_ upkeep: BackupUpkeep, _ destination: Destination, start started: MonotonicTime) throws {
        isSendingFull = true
        defer { isSendingFull = false }
        records.backup.withLock { $0.shippedKeyspaces = [] }
        let own = upkeep.backups.filter { $0.node == destination.node }
        let previous = writer?.index ?? abandoned ?? own.first { $0.precedes(sentPosition) }
        var index = BackupIndex(
            clusterID: destination.clusterID, node: destination.node, nodeName: node.name,
            fromUnixMilliseconds: readClock())
        index.sequence = ((own + [previous].compactMap(\.self)).map(\.sequence).max() ?? 0) + 1
        index.skippedWrites = node.quarantine.culprits.filter(\.isWrite)
        let keyPath = node.settings.text(.peerKeyFile)
        let keys = BackupKeys(
            encryption: destination.key,
            signing: keyPath.isEmpty ? nil : KeyPair(text: try Files.firstLine(of: keyPath)))
        // The directory may have been found to be rolled back during this turn.
        noteLostHistory()
        // After a rollback the files look continuous but lack writes, so the new backup must not continue the previous
        // one.
        let isInterrupted = if case .interrupted = state { !ServerFaults.claimsLostHistory.isInjected } else { false }
        var next = try BackupWriter(
            index, of: dataPath, after: isInterrupted ? nil : previous, scope: observeScope(), to: upkeep.store,
            keys: keys
        ) { sentBytes in
            guard self.destination(in: node.settings) == destination else {
                throw BackupFailure.refused("the schedule has changed")
            }
            records.backup.withLock { $0.sentBytes = sentBytes }
            try shipIfDue()
        }
        probe("a full backup is stored, and its index is not")
        if next.index.scopes.isEmpty { try? ship() }
        next.index.predecessor = sentPosition
        withheldPeriod = writer == nil && abandoned == nil ? next.index.scopes.popLast() : nil
        let start = next.index.startUnixMilliseconds
        let gap = abandoned.take().flatMap { $0.untilUnixMilliseconds < start ? $0.untilUnixMilliseconds...start : nil }
        writer = next
        lastFull = started
        // Ship the log again in half a second: the other nodes begin their backups a moment later, and a restore needs
        // a time that all cover.
        lastShipment = SystemClock.monotonicTime + 500 - milliseconds(.backupLogSeconds)
        records.backup.withLock {
            $0.lastFull = started
            $0.gap = gap ?? $0.gap
        }
        try ship()
        guard writer != nil else { throw BackupFailure.damaged("the new backup cannot be continued: see the log") }
        logger.notice("full backup sent", ["backup": .text(next.index.id), "bytes": .number(next.index.bytes)])
    }

    private func shipIfDue(isRequested: Bool = false) throws {
        let now = SystemClock.monotonicTime
        let interval = milliseconds(.backupLogSeconds)
        guard let writer, now - lastShipment >= interval else { return }
        lastShipment = now
        if try writer.isInStore() {
            indexMissingSince = nil
            return try ship()
        }
        // Wait a while before abandoning the backup, because a volume that is not mounted for a moment looks empty too.
        let since = indexMissingSince ?? now
        indexMissingSince = since
        let reason = "the index of its backup is no longer in the store"
        guard isRequested || now - since >= 10 * interval else { throw BackupFailure.unavailable(reason) }
        abandon(reason: reason)
    }

    private func ship() throws {
        guard var current = writer else { return }
        do {
            defer { writer = current }
            try current.resume()
            let ended = endedKeyspaces
            let time = readClock()
            guard time > current.index.untilUnixMilliseconds - 1000 else {
                throw BackupFailure.damaged("the clock has been set back")
            }
            // The shipment claims every write that was acknowledged before `time`. So the clock is read first, then the
            // log catches up, and only then are the files listed.
            guard log?.awaitFiles(of: node, timeoutMilliseconds: 30_000) == true else {
                throw BackupFailure.unavailable("the latest writes have not reached this node's disk")
            }
            current.index.intervalMilliseconds = milliseconds(.backupLogSeconds)
            noteKeys(in: &current.index, unixMilliseconds: time)
            let held = presentPartitions
            let scope = observeScope()
            claimWithheldPeriod(in: &current.index, scope: scope)
            try current.ship(untilUnixMilliseconds: time, scope: scope, endedKeyspaces: ended) {
                save(.sending(id: $0.id, shipmentCount: $0.shipmentCount))
            }
            partitions = (held, PartitionSet())
        } catch let error as StorageError where error.isCorruption {
            return abandon(reason: error.withoutAdvice)
        } catch BackupFailure.damaged(let reason) { return abandon(reason: reason) }
        records.backup.withLock {
            $0.shipped = (current.index.untilUnixMilliseconds, SystemClock.monotonicTime)
            $0.shippedKeyspaces = isSendingFull ? [] : current.shippedKeyspaces
            $0.failure = nil
        }
    }

    /// Adds `withheldPeriod` to the index once all members are linked, because each handshake looks for a rollback.
    private func claimWithheldPeriod(in index: inout BackupIndex, scope: BackupScope) {
        guard withheldPeriod != nil, !scope.members.isEmpty, scope.silentMembers.isEmpty else { return }
        noteLostHistory()
        if let period = withheldPeriod.take() { index.scopes.insert(period, at: 0) }
    }

    private func abandon(reason: String) {
        probe("a backup cannot be continued")
        abandoned = writer.take()?.index
        indexMissingSince = nil
        logger.warning(
            "the backup cannot be continued, so this node sends a new full one; a2 backup list shows any gap",
            ["reason": .text(reason)])
    }

    private func noteKeys(in index: inout BackupIndex, unixMilliseconds: Int64) {
        let list = records.current.nodeKeys
        index.knownKeys = list.allKeys.map(BackupIndex.id)
        for id in list.allKeys.filter(list.isRevoked).map(BackupIndex.id) where index.revokedKeys[id] == nil {
            index.revokedKeys[id] = unixMilliseconds
        }
    }

    private var presentPartitions: PartitionSet {
        let holding = node.cluster.holdings.view.own
        return holding.takingClients.union(holding.complete)
    }

    private var endedKeyspaces: [String] {
        node.cluster.keyspaces.contents.catalog.entries.filter { $0.isDropped || $0.isReturned }.map(\.id.description)
    }

    private func observeScope() -> BackupScope {
        var scope = BackupScope()
        _ = readClock()
        scope.uncertaintyMilliseconds = clock.takeUncertaintyMilliseconds()
        // A node that was removed no longer receives the cluster's writes.
        guard node[gate: .barred] == nil, node[gate: .membershipInDoubt] == nil else { return scope }
        let peers = peers
        // Leave out a partition that has left and come back since the last shipment. The earlier observation has it
        // too, so it would seem to have been held throughout.
        scope.partitions = presentPartitions.subtracting(partitions.interrupted)
        partitions.held.formUnion(scope.partitions)
        scope.allKeyspaces = node.cluster.keyspaces.contents.catalog.entries.filter(\.holdsKeys).map(\.id.description)
        scope.endedKeyspaces = endedKeyspaces
        scope.members = node.memberNodes
        scope.silentMembers = scope.members.filter { id in
            id != node.id && !peers.contains { $0.node == id && $0.isPresent && $0.hasAnyLink }
        }
        scope.formerMembers = Set(peers.map(\.node)).subtracting(scope.members).sorted()
        return scope
    }

    private func noteOutcome(of request: String?, failure: String?) {
        records.noteOutcome(ofField: ClusterRecords.backupRequestField, value: request, failure: failure)
    }

    private func report(_ error: any Error) {
        records.backup.withLock { $0.failure = "\(error)" }
        guard warnings.note(now: SystemClock.monotonicTime) != nil else { return }
        logger.warning(
            "a step of the backup has failed, and will be repeated; check the store and this node's login to it",
            ["reason": "\(error)"])
    }
}
