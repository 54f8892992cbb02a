/// The thread that sends this node's backups.
///
/// Each node follows the schedule by itself, so a dead node stops no other. The thread only reads files that the node
/// writes anyway: no client waits for the store, and no log is kept for it.
import A2Backlog
import A2Backup
import A2Base
import A2Consensus
import A2NodeState
import A2OS
import A2Options
import A2PeerWire
import A2Storage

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
    private var opened: (destination: Destination, store: any ObjectStore)?
    private var writer: BackupWriter?
    /// The value of `ClusterRecords.backupRequestField` when `writer` began.
    private var servedRequest: String?
    private var gapStartUnixMilliseconds: Int64?
    private var expiredObjects: ArraySlice<String> = []
    private var lastShipmentMilliseconds: Int64 = 0
    private var nextFullAttemptMilliseconds: Int64 = 0
    private var warnings = LogLimiter(intervalMilliseconds: 60_000)

    init(_ node: Node, log: LogControl?, logger: Logger) {
        self.node = node
        self.log = log
        self.logger = logger
    }

    private var records: RecordDirectory { node.cluster.records }

    /// A new schedule comes with a request, and both together must cause one backup, to the new store. So this waits
    /// until the main thread has applied the settings in the records.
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
            do {
                try turn(request: request, destination: destination(in: settings))
                MachineFacts.pause(milliseconds: 100)
            } catch {
                report(error)
                if request != servedRequest { noteOutcome(of: request, failure: "\(error)") }
                MachineFacts.pause(milliseconds: 2000)
            }
        }
    }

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
        let now = SystemClock.wallMilliseconds
        records.backup.withLock { $0.sinceUnixMilliseconds = $0.sinceUnixMilliseconds ?? now }
        guard log != nil else { throw BackupFailure.refused("a node with --ephemeral has no files to back up") }
        let store = try opened?.store ?? destination.location.open()
        opened = (destination, store)
        try shipIfDue()
        let dueUnixMilliseconds = (writer?.index.fromUnixMilliseconds ?? 0) + milliseconds(.backupEverySeconds)
        if now >= dueUnixMilliseconds || request != servedRequest, node.startupObstacle == nil,
            SystemClock.monotonicMilliseconds >= nextFullAttemptMilliseconds
        {
            try sendFull(to: store, destination)
            servedRequest = request
            noteOutcome(of: request, failure: nil)
            expiredObjects = try BackupCatalog(store, clusterID: destination.clusterID)
                .expire(beforeUnixMilliseconds: now - milliseconds(.backupKeepSeconds), by: node.id)[...]
        }
        try removeExpired(from: store)
    }

    private func milliseconds(_ option: Option) -> Int64 { Int64(node.settings.integer(option)) * 1000 }

    private func close() {
        opened = nil
        writer = nil
        gapStartUnixMilliseconds = nil
        expiredObjects = []
        records.backup.withLock { $0 = BackupReport() }
    }

    private func sendFull(to store: any ObjectStore, _ destination: Destination) throws {
        // This fails early, before the files are read, if the store is away.
        _ = try store.list("index")
        // A backup that keeps failing near its end must not occupy the network all the time.
        let started = SystemClock.monotonicMilliseconds
        defer { nextFullAttemptMilliseconds = 2 * SystemClock.monotonicMilliseconds - started }
        var next = try BackupWriter(
            of: node.settings.text(.dataDir), owner: (destination.clusterID, destination.node, node.name),
            holding: scope.partitions, to: store, key: destination.key
        ) { sentBytes in
            guard self.destination(in: node.settings) == destination else {
                throw BackupFailure.refused("the schedule has changed")
            }
            records.backup.withLock { $0.sentBytes = sentBytes }
            try shipIfDue()
        }
        let time = try awaitFiles(after: next.index.fromUnixMilliseconds)
        try continueBackup(untilUnixMilliseconds: time)
        try next.ship(untilUnixMilliseconds: time, scope: scope)
        writer = next
        let from = next.index.fromUnixMilliseconds
        let gap = gapStartUnixMilliseconds.take().flatMap { $0 < from ? $0...from : nil }
        records.backup.withLock {
            $0.fullUnixMilliseconds = from
            $0.gap = gap ?? $0.gap
        }
        noteShipped(untilUnixMilliseconds: time)
        logger.notice("full backup sent", ["backup": .text(next.index.id), "bytes": .number(next.index.bytes)])
    }

    private func shipIfDue() throws {
        let now = SystemClock.monotonicMilliseconds
        guard let writer, now - lastShipmentMilliseconds >= milliseconds(.backupLogSeconds) else { return }
        lastShipmentMilliseconds = now
        guard try writer.isInStore() else { return abandon(reason: "its index is no longer in the store") }
        try continueBackup(untilUnixMilliseconds: try awaitFiles(after: writer.index.untilUnixMilliseconds))
    }

    private func continueBackup(untilUnixMilliseconds time: Int64) throws {
        guard writer != nil else { return }
        let scope = scope
        do {
            try writer?.ship(untilUnixMilliseconds: time, scope: scope)
            noteShipped(untilUnixMilliseconds: time)
        } catch let error as StorageError where error.isCorruption { abandon(reason: error.withoutAdvice) }
    }

    private func abandon(reason: String) {
        gapStartUnixMilliseconds = writer.take()?.index.untilUnixMilliseconds
        logger.warning(
            "the backup cannot be continued, so this node sends a new full one; a2 backup list shows any gap",
            ["reason": .text(reason)])
    }

    /// Returns a time before which all writes are in the files.
    private func awaitFiles(after earlier: Int64) throws -> Int64 {
        let time = max(SystemClock.wallMilliseconds, earlier + 1)
        if log?.awaitFiles(of: node, timeoutMilliseconds: 30_000) == true { return time }
        throw BackupFailure.unavailable("the latest writes have not reached this node's disk")
    }

    private var scope: BackupScope {
        var scope = BackupScope()
        let holding = node.cluster.holdings.view.own
        // A node that was removed no longer receives the cluster's writes.
        guard node[gate: .barred] == nil, node[gate: .membershipInDoubt] == nil else { return scope }
        scope.partitions = holding.takingClients.union(holding.complete)
        scope.allKeyspaces = node.cluster.keyspaces.contents.catalog.entries.filter(\.holdsKeys).map(\.id.description)
        let copies = node.process.keyspaceStatuses().filter { $0.role != .forwarder && $0.commit > 0 }
        scope.heldKeyspaces = copies.map(\.keyspace.description).sorted()
        scope.members = node.memberNodes
        return scope
    }

    /// For half a second at a time, so that shipments continue. After a failure, the next full backup tries again.
    private func removeExpired(from store: any ObjectStore) throws {
        let deadline = SystemClock.monotonicMilliseconds + 500
        var rest = exchange(&expiredObjects, with: [])
        while SystemClock.monotonicMilliseconds < deadline, let name = rest.popFirst() { try store.remove(name) }
        expiredObjects = rest
    }

    private func noteShipped(untilUnixMilliseconds time: Int64) {
        records.backup.withLock {
            $0.shippedUnixMilliseconds = time
            $0.failure = nil
        }
    }

    private func noteOutcome(of request: String?, failure: String?) {
        records.noteOutcome(ofField: ClusterRecords.backupRequestField, value: request, failure: failure)
    }

    private func report(_ error: any Error) {
        records.backup.withLock { $0.failure = "\(error)" }
        guard warnings.note(nowMilliseconds: SystemClock.monotonicMilliseconds) != nil else { return }
        logger.warning(
            "a step of the backup has failed, and will be repeated; check the store and this node's login to it",
            ["reason": "\(error)"])
    }
}
