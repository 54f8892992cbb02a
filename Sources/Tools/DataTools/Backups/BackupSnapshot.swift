/// The backups of a cluster at one time, as a snapshot. They are unpacked into directories, and replayed as for an undo.
import A2Backup
import A2Base
import A2Execution
import A2Keyspace
import A2NodeState
import A2OS
import A2Options
import A2Storage
import A2ToolSupport

struct BackupSnapshot: SnapshotSource {
    let history: ClusterHistory
    private(set) var keyspaces: [OpenKeyspace] = []
    private let past: PastSnapshot
    private let renewed: RenewedSnapshot
    private var strongKeys = StrongKeys()
    private var releases: [Release] = []

    /// A RELEASE that had ended on only some nodes at the time to restore. Clocks differ, so the backups of the other
    /// nodes (`unawareHolders`) may end before those nodes turned the keys into CRDT keys.
    private struct Release {
        let keyspace: OpenKeyspace
        let unawareHolders: [Int]
        var keys = StrongKeys()
    }

    var name: String { "the backup" }
    var description: SnapshotDescription { renewed.description }

    init(_ choice: inout BackupChoice, _ tool: Tool) throws {
        history = try choice.fetch()
        let point = choice.point
        let moment = UndoMoment(end: PastEnd(unixMilliseconds: point.unixMilliseconds))
        past = try PastSnapshot(history, keyspaces: [], moment: moment, keys: KeySelection(), tool: tool)
        let copies = try history.keyspaces { _ in true }
        var views: [(holder: Int, entries: [KeyspaceCatalog.Entry])] = []
        for holder in try past.holders(of: OpenKeyspace.catalogPartition) {
            let catalog = try KeyspaceCatalog(in: past.state(OpenKeyspace.catalogPartition, ofHolder: holder))
            views.append((holder, catalog.entries.filter(\.holdsKeys)))
        }
        let entries = try KeyspaceCatalog(in: past.state(OpenKeyspace.catalogPartition)).entries
        for entry in entries where entry.isOpen && !entry.isReturned {
            guard let definition = entry.definition else { continue }
            guard let state = try Self.state(of: entry, at: point, among: copies.filter { $0.id == entry.id }) else {
                guard entry.holdsKeys else { continue }
                throw ToolFailure.refused(
                    "no backup has the strong keyspace \(definition.name) at that time: choose another with --until")
            }
            keyspaces.append(OpenKeyspace(id: entry.id, definition: definition))
            try strongKeys.add(keyspace: state)
        }
        for released in entries where released.isReturned {
            let unaware = views.filter { $0.entries.contains { $0.id == released.id } }
            guard let entry = unaware.first?.entries.first(where: { $0.id == released.id }),
                let definition = entry.definition,
                let state = try Self.state(of: entry, at: point, among: copies.filter { $0.id == entry.id })
            else { continue }
            var release = Release(
                keyspace: OpenKeyspace(id: entry.id, definition: definition), unawareHolders: unaware.map(\.holder))
            // Skips the release if a later ADOPT has made these keys strong again.
            if keyspaces.contains(where: { $0.definition.overlaps(definition) }) { continue }
            try release.keys.add(keyspace: state)
            releases.append(release)
        }
        renewed = try RenewedSnapshot(
            past, keyspaces: keyspaces, lostShares: past.lostShares, nowMilliseconds: SystemClock.wallMilliseconds)
    }

    /// The keyspace's state at `point`. Nil if no copy reaches that time, or if an adoption had not ended, so that the
    /// CRDT keys are the valid ones.
    ///
    /// The keyspace catalog is replayed to the same time as the CRDT keys, but the keyspace's log is cut by another
    /// clock. The two can therefore disagree on whether a conversion had ended. If the catalog has the outcome, the
    /// catalog decides.
    private static func state(of entry: KeyspaceCatalog.Entry, at point: RestorePoint, among copies: [KeyspaceHistory])
        throws
        -> [UInt8]?
    {
        let time = point.sources.map { $0.logDate(of: point.unixMilliseconds) }.max() ?? point.unixMilliseconds
        for copy in copies {
            let period = copy.periodWithKeys
            let start = period?.lowerBound ?? .min
            if !entry.holdsKeys, start >= time { return nil }
            let inPeriod = min(time, period?.upperBound ?? .max)
            if start < .max, let state = try copy.state(inBackupAt: max(inPeriod, start + 1)) {
                return state
            }
        }
        return nil
    }

    /// The partition's CRDT keys with new stamps, plus its strong keys. Strong keys keep their stamps, because a key's
    /// version must never fall.
    func state(_ partition: Int) throws(ToolFailure) -> [UInt8] {
        let holders = releases.isEmpty ? [] : try past.holders(of: partition)
        let unfinished = releases.filter { holders.allSatisfy($0.unawareHolders.contains) }
        var renewed = renewed
        renewed.releasedKeyspaces = unfinished.map(\.keyspace)
        var state =
            try past.holds(partition)
            ? renewed.state(partition, of: past.node(holding: partition)) : renewed.state(partition)
        for release in unfinished { state = try release.keys.added(to: state, of: partition) }
        return try strongKeys.added(to: state, of: partition)
    }

    func forEachSection(_ body: SectionBody) throws(ToolFailure) -> SnapshotFooter {
        let origin = SnapshotOrigin(replica: description.replica ?? Replica(node: 1), countsOthers: false)
        let footer = try forEachState(origin: origin, body)
        guard past.absent.isEmpty else {
            throw .refused(
                "no backup has \(past.absent.count) of the partitions at that time: choose another with --until")
        }
        return footer
    }
}
