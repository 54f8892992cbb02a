/// The backups and the time that the flags of `a2 backup verify` and `restore` select.
import A2Backup
import A2Base
import A2OS
import A2Options
import A2Storage
import A2ToolSupport

extension Tool {
    public func backupLocation() throws -> BackupLocation {
        guard let location = BackupLocation(try operand(0, "STORE")) else {
            throw UsageError("STORE must be " + BackupLocation.syntax)
        }
        return location
    }

    /// The catalog of the store's backups, limited to the cluster of --cluster-id, and without the backups that
    /// --without names.
    func backupCatalog() throws -> BackupCatalog {
        var catalog = try BackupCatalog(backupLocation().open(), clusterID: value("cluster-id") ?? "")
        for ids in try arguments.values("without").map(catalog.existingIDs) { catalog.ignore(ids) }
        return catalog
    }
}

extension BackupCatalog {
    func existingIDs(meantBy id: String) throws -> Set<String> {
        let ids = ids(meantBy: id)
        guard !ids.isEmpty else { throw ToolFailure.refused("the store has no backup \(id): see a2 backup list") }
        return ids
    }

    func onlyClusterID() throws -> String? {
        guard clusterIDs.count > 1 else { return clusterIDs.first }
        throw ToolFailure.refused(
            "the store has backups of the clusters \(clusterIDs.joined(separator: ", ")): see a2 backup list, and choose "
                + "one with --cluster-id")
    }
}

extension KeyPair {
    public init(file path: String) throws {
        guard let key = KeyPair(text: try Files.firstLine(of: path)) else {
            throw UsageError("\(path) is not a key file: 'a2 backup key FILE' creates one")
        }
        self = key
    }
}

extension BackupFork {
    var advice: String {
        "\(self). Stop the machine that is a copy. Then leave its backups out with --without ID, or delete them with "
            + "a2 backup prune --backup ID"
    }
}

extension RestorePoint.Lack {
    var text: String {
        let writes = afterUnixMilliseconds.map { "after \(TimeText.utc($0))" } ?? "(it has no backup yet)"
        return "the writes of \(nodeName) \(writes) are restored only if they had reached another node"
            + (wasRunning ? ", as is likely: it was running, and only its backup is missing" : "")
    }
}

struct BackupChoice {
    private(set) var catalog: BackupCatalog
    private(set) var point: RestorePoint
    let clusterID: String
    private let keys: [KeyPair]
    private let tool: Tool

    init(_ tool: Tool) throws {
        self.tool = tool
        keys = try tool.arguments.values("key-file").map(KeyPair.init(file:))
        let until = try tool.value("until").map {
            try TimeText.past($0, flag: "until", now: SystemClock.wallMilliseconds)
        }
        catalog = try tool.backupCatalog()
        clusterID = try catalog.onlyClusterID() ?? ""
        // If the time is not restorable, tries again without the backups that lack an object. `a2 backup list` ignores
        // those, and every time that it offers must be accepted here.
        if let until, catalog.timeline(of: clusterID).point(at: until) == nil {
            var checked = catalog
            try checked.findMissingObjects { _ in true }
            if checked.timeline(of: clusterID).point(at: until) != nil { catalog = checked }
        }
        let timeline = catalog.timeline(of: clusterID)
        if let fork = timeline.forks.first(where: { $0.later.fromUnixMilliseconds < (until ?? .max) }) {
            throw ToolFailure.refused(fork.advice)
        }
        let found = until == nil ? timeline.latest : until.flatMap(timeline.point)
        // A damaged backup could silently make the latest restorable time earlier. So it is an error, unless a time was
        // given or another node's backup is among the sources.
        for (id, reason) in catalog.damage.sorted(by: <) {
            let isReplaced = until != nil || found?.sources.contains { $0.node != BackupCatalog.node(of: id) } == true
            guard found != nil, isReplaced else {
                throw ToolFailure.corrupt(
                    "\(reason). Nothing was changed. To use only the other backups, add --without \(id)")
            }
            tool.warn(reason)
        }
        guard let found else { throw ToolFailure.refused(Self.alternatives(to: until, in: timeline)) }
        point = found
        if let objection = timeline.objection(to: found), !tool.has("force") {
            throw ToolFailure.refused("\(objection). Leave it out with --without ID, or accept it with --force")
        }
    }

    private static func alternatives(to time: Int64?, in timeline: BackupTimeline) -> String {
        let periods = timeline.periods.map(\.unixMilliseconds)
        guard let time, !periods.isEmpty else { return "the store has no complete backup" }
        let nearest = [
            periods.last { $0.upperBound < time }?.upperBound, periods.first { $0.lowerBound > time }?.lowerBound,
        ].compactMap { $0 }
        return
            "\(TimeText.utc(time)) is \(nearest.count == 2 ? "in a gap of" : "outside") the backups. The nearest that "
            + "can be restored: " + nearest.map { TimeText.utc($0) }.joined(separator: " or ")
    }

    /// Unpacks the sources of `point`. If one is damaged, the other nodes' copies take its place.
    mutating func fetch() throws -> ClusterHistory {
        let history = ClusterHistory()
        let skipped = catalog.timeline(of: clusterID).skippedWrites(keys: keys)
        let time = point.unixMilliseconds
        let folder = Environment.all["TMPDIR"] ?? "/tmp"
        if case let bytes = point.sources.reduce(0, { $0 + $1.bytes }), let space = MachineFacts.diskSpace(folder),
            space.freeBytes < bytes
        {
            // Only a warning, because restoring an early time unpacks only a part of the log.
            tool.warn(
                "the backups have \(String(humanBytes: bytes)), and \(folder) has "
                    + "\(String(humanBytes: space.freeBytes)) free: if they do not fit, set TMPDIR to another directory"
            )
        }
        for backup in point.sources {
            let copy = try history.newCopy()
            guard let listing = try unpack(backup, for: point, into: copy)
            else {
                let reason = catalog.damage[backup.id] ?? ""
                let timeline = catalog.timeline(of: clusterID)
                guard let other = timeline.point(at: time) else {
                    throw ToolFailure.corrupt(
                        "\(reason). Nothing was changed. Without it, \(Self.alternatives(to: time, in: timeline))")
                }
                tool.warn("\(reason), so other backups take its place")
                point = other
                return try fetch()
            }
            let cut = ClusterHistory.BackupCut(
                unixMilliseconds: backup.logDate(of: time), listing: listing,
                isAfterSnapshots: time > backup.fromUnixMilliseconds,
                endsEarly: backup.untilUnixMilliseconds < time, takesLateWrites: !point.lacks.isEmpty)
            try history.add(
                copy.path, named: "the backup \(backup.id)", cut: cut,
                skipping: skipped.map { "\($0.option) \($0.value)" })
        }
        return history
    }

    /// Calls `BackupCatalog.unpack` with a progress indicator, and returns its result. Nil if the backup is damaged;
    /// `catalog.damage` says how. Without a `point`, the whole backup is read.
    mutating func unpack(_ backup: BackupIndex, for point: RestorePoint?, into copy: DirectoryCopy?) throws
        -> BackupListing?
    {
        let progress = Progress(tool, "fetching the backup of \(backup.nodeName)")
        defer { progress.end() }
        var bytes = 0
        return try catalog.unpack(
            backup, untilUnixMilliseconds: point?.unixMilliseconds ?? .max,
            horizonUnixMilliseconds: point?.horizonUnixMilliseconds ?? .max, keys: keys, into: copy
        ) {
            bytes += $0
            progress.show(String(humanBytes: bytes))
        }
    }
}
