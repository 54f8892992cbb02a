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

extension Tool {
    public func backupLocation() throws -> BackupLocation {
        guard let location = BackupLocation(try operand(0, "STORE")) else {
            throw UsageError("STORE must be " + BackupLocation.syntax)
        }
        return location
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

/// The backups that the flags select.
struct BackupChoice {
    let catalog: BackupCatalog
    let timeline: BackupTimeline
    let keys: [KeyPair]
    let unixMilliseconds: Int64

    init(_ tool: Tool) throws {
        keys = try tool.arguments.values("key-file").map(KeyPair.init(file:))
        let until = try tool.value("until").map {
            try TimeText.past($0, flag: "until", now: SystemClock.wallMilliseconds)
        }
        let ignored = tool.arguments.values("without")
        catalog = try BackupCatalog(tool.backupLocation().open(), clusterID: tool.value("cluster-id") ?? "")
        // Without that index, the restore might silently stop at an earlier time.
        if let (id, reason) = catalog.damage.filter({ !ignored.contains($0.key) }).min(by: <) {
            throw Self.damage(reason, in: id)
        }
        timeline = BackupTimeline(catalog.backups.filter { !ignored.contains($0.id) })
        let clusters = Set(timeline.backups.map(\.clusterID)).sorted()
        guard clusters.count <= 1 else {
            throw ToolFailure.refused(
                "the store has backups of the clusters \(clusters.joined(separator: ", ")): see a2 backup list, and choose one with --cluster-id"
            )
        }
        guard let latest = timeline.latestCompleteUnixMilliseconds else {
            throw ToolFailure.refused("the store has no complete backup")
        }
        let time = until ?? latest
        unixMilliseconds = time
        guard !timeline.isComplete(at: time) else { return }
        let periods = timeline.completePeriods
        let nearest = [
            periods.last { $0.upperBound < time }?.upperBound, periods.first { $0.lowerBound > time }?.lowerBound,
        ].compactMap { $0 }
        throw ToolFailure.refused(
            "\(TimeText.utc(time)) is \(nearest.count == 2 ? "in a gap of" : "outside") the backups. The nearest that can be restored: "
                + nearest.map { TimeText.utc($0) }.joined(separator: " or "))
    }

    private static func damage(_ reason: String, in id: String) -> ToolFailure {
        .corrupt("\(reason). Nothing was changed. To use only the other backups, add --without \(id)")
    }

    func unpack(_ backup: BackupIndex, untilUnixMilliseconds time: Int64, into copy: DirectoryCopy?, _ tool: Tool)
        throws
    {
        let progress = Progress(tool, "fetching the backup of \(backup.nodeName)")
        defer { progress.end() }
        var bytes = 0
        do {
            try catalog.unpack(backup, untilUnixMilliseconds: time, keys: keys, into: copy) {
                bytes += $0
                progress.show(String(humanBytes: bytes))
            }
        } catch BackupFailure.damaged(let reason) { throw Self.damage(reason, in: backup.id) }
    }
}

struct BackupSnapshot: SnapshotSource {
    let past: PastSnapshot
    let keyspaces: [OpenKeyspace]
    private let renewed: RenewedSnapshot
    private let strong: PastStrongKeys
    private let acceptsDoubt: Bool

    /// A node logs a peer's write, or the commit of a strong one, some time after it was made.
    private static let lateWritesMilliseconds: Int64 = 60_000

    var name: String { "the backup" }
    var description: SnapshotDescription { renewed.description }

    init(_ choice: BackupChoice, acceptsDoubt: Bool, _ tool: Tool) throws {
        self.acceptsDoubt = acceptsDoubt
        let time = choice.unixMilliseconds
        let history = ClusterHistory()
        for backup in choice.timeline.sources(at: time) {
            let copy = try DirectoryCopy(at: history.temporaryPath())
            try choice.unpack(backup, untilUnixMilliseconds: time + Self.lateWritesMilliseconds, into: copy, tool)
            try history.add(copy.path, named: "the backup \(backup.id)", endsEarly: backup.untilUnixMilliseconds < time)
            guard backup.untilUnixMilliseconds < time - 10_000 else { continue }
            tool.warn(
                "the backup of \(backup.nodeName) ends at \(TimeText.utc(backup.untilUnixMilliseconds)): its later writes are "
                    + "restored only if they reached another node")
        }
        guard !history.sources.isEmpty else { throw ToolFailure.corrupt("the backup names no member") }
        let moment = UndoMoment(end: PastEnd(unixMilliseconds: time))
        past = try PastSnapshot(history, keyspaces: [], moment: moment, keys: KeySelection(), tool: tool)
        keyspaces = try OpenKeyspace.all(in: past.state(OpenKeyspace.catalogPartition), refusesConversion: true)
        renewed = try RenewedSnapshot(past, nowMilliseconds: SystemClock.wallMilliseconds)
        // A backup still has the folder of a keyspace that was dropped.
        let open = keyspaces.map(\.id)
        strong = try PastStrongKeys(
            history.keyspaces { _ in true }.filter { open.contains($0.id) }, moment, KeySelection())
        for keyspace in keyspaces where !strong.covers(keyspace.definition) {
            throw ToolFailure.refused(
                "no backup has the strong keyspace \(keyspace.definition.name) at that time: choose another with --until"
            )
        }
    }

    /// Strong keys keep their stamps, because a version must never fall.
    func state(_ partition: Int) throws(ToolFailure) -> [UInt8] {
        strong.keys.added(to: try renewed.state(partition), of: partition)
    }

    func forEachSection(_ body: SectionBody) throws(ToolFailure) -> SnapshotFooter {
        let origin = SnapshotOrigin(replica: description.replica ?? Replica(node: 1), countsOthers: false)
        let footer = try forEachState(origin: origin, body)
        guard past.absent.isEmpty else {
            throw .refused(
                "no backup has \(past.absent.count) of the partitions at that time: choose another with --until")
        }
        guard past.doubted.isEmpty || acceptsDoubt else {
            throw .refused(
                "writes around that time reached the backed-up nodes only together with later ones, so keys may be missing or "
                    + "older: choose another time with --until, or restore with --force")
        }
        return footer
    }
}
