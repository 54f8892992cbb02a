/// The maintenance of the backup store. It reviews the store for the rules of health, deletes the backups that
/// have expired, and reads this node's own back to check them. All times are monotonic, unless their name says Unix.
import A2Backup
import A2Base
import A2NodeState
import A2OS
import A2Options

public final class BackupUpkeep {
    public let store: any ObjectStore
    private let node: Node
    private let clusterID: String
    private var catalog: BackupCatalog?
    private var nextReview = MonotonicTime.distantPast
    private var expiredObjects: ArraySlice<String> = []
    /// By the id of a backup, how many of its objects have been read back.
    private var checkedCounts: [String: Int] = [:]
    private var lastCheck: (id: String, time: MonotonicTime)?

    public init(_ node: Node, store: any ObjectStore, clusterID: String) {
        self.node = node
        self.store = store
        self.clusterID = clusterID
    }

    /// The backups that had not expired at the last review.
    public var backups: [BackupIndex] { catalog?.backups.filter { !$0.isExpired } ?? [] }

    private func milliseconds(_ option: Option) -> Int64 { Int64(node.settings.integer(option)) * 1000 }

    /// Reads the store's catalog if that is due or `isUrgent`, reports its state, and picks the expired backups to
    /// delete. `currentID` is never picked: it is the backup that the node continues, which may have no index yet.
    public func reviewIfDue(isUrgent: Bool, currentID: String?, unixMilliseconds: Int64) throws {
        let now = SystemClock.monotonicTime
        if isUrgent || now >= nextReview {
            nextReview = now + BackupReport.patienceMilliseconds(node.settings)
            let finished = backups.filter { $0.untilUnixMilliseconds < unixMilliseconds - 3_600_000 }
            let catalog = try BackupCatalog(store, clusterID: clusterID, known: finished)
            self.catalog = catalog
            let timeline = catalog.timeline(of: clusterID)
            let lag = timeline.latest.map { unixMilliseconds - $0.unixMilliseconds }
            node.cluster.records.backup.withLock { report in
                report.forks = timeline.forks.map(\.description)
                report.restorableLagMilliseconds = lag ?? now - (report.since ?? now)
            }
            if expiredObjects.isEmpty {
                let time = horizon(timeline, unixMilliseconds: unixMilliseconds)
                expiredObjects = try catalog.expired(of: clusterID, beforeUnixMilliseconds: time, by: node.id)
                    .filter { $0 != currentID }.flatMap(catalog.beginDeletion)[...]
            }
        }
    }

    /// Deletes the objects of expired backups, for half a second at a time so that shipments continue. After a failure,
    /// the next review tries again.
    public func removeExpired() throws {
        let now = SystemClock.monotonicTime
        var rest = exchange(&expiredObjects, with: [])
        while SystemClock.monotonicTime < now + 500, let name = rest.popFirst() { try store.remove(name) }
        expiredObjects = rest
    }

    /// The Unix time before which backups have expired, by the clock and also by this node's running time.
    private func horizon(_ timeline: BackupTimeline, unixMilliseconds: Int64) -> Int64 {
        let keep = milliseconds(.backupKeepSeconds)
        // The store has no record of the running time since the last shipment, which is long ago if the store is full.
        let report = node.cluster.records.backup.withLock { $0 }
        let unrecorded = (report.shipped?.monotonicTime ?? report.since).map {
            SystemClock.monotonicTime - $0
        }
        return min(
            timeline.time(runningFor: max(keep - (unrecorded ?? 0), 0), on: node.id) ?? 0, unixMilliseconds - keep)
    }

    /// After each full backup and once a day: looks for missing objects in all backups of this node, and reads the
    /// unread objects of `current` and its predecessor. `meanwhile` is called while reading, so that shipments
    /// continue. Returns a newly found damaged backup, if any.
    public func checkIfDue(_ current: BackupIndex, meanwhile: () throws -> Void) throws -> (id: String, reason: String)?
    {
        let now = SystemClock.monotonicTime
        guard lastCheck?.id != current.id || now - (lastCheck?.time ?? now) >= BackupReport.checkMilliseconds,
            expiredObjects.isEmpty
        else { return nil }
        var catalog = try BackupCatalog(store, clusterID: clusterID)
        try catalog.findMissingObjects { $0.node == node.id }
        var damage = catalog.damage.filter { BackupCatalog.node(of: $0.key) == node.id }
        let recent = catalog.backups.filter {
            [current.id, current.predecessor?.id].contains($0.id) && $0.sequence > 0 && !$0.isExpired
                && damage[$0.id] == nil
        }
        checkedCounts = checkedCounts.filter { id, _ in recent.contains { $0.id == id } }
        for backup in recent {
            do {
                for number in (0...backup.shipmentCount).dropFirst(checkedCounts[backup.id] ?? 0) {
                    try catalog.check(backup, object: number, progress: meanwhile)
                    checkedCounts[backup.id] = number + 1
                }
            } catch BackupFailure.damaged(let reason) {
                if try !catalog.hasExpiredMeanwhile(backup) { damage[backup.id] = reason }
            }
        }
        probe("a node has checked its backups")
        lastCheck = (current.id, now)
        nextReview = .distantPast
        let worst = damage[current.id].map { (current.id, $0) } ?? damage.min(by: <).map { ($0.key, $0.value) }
        let former = node.cluster.records.backup.withLock { report in
            report.checkedAt = now
            return exchange(&report.damage, with: worst?.1)
        }
        return worst?.1 == former ? nil : worst
    }
}
