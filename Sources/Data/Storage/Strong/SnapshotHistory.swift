/// The older snapshots of a strong keyspace, which are kept with their log so that an undo can start from them.
import A2Base

/// The options snapshot-keep, snapshot-keep-hours, snapshot-keep-ratio and snapshot-keep-bytes at one moment.
public struct SnapshotRetention: Sendable {
    public var count: Int
    /// An undo has to reach back to this time.
    public var reachUnixMilliseconds: Int64
    /// 0 sets no limit.
    public var ratio = 0
    public var floorBytes = 0

    public init(count: Int, reachUnixMilliseconds: Int64) {
        self.count = count
        self.reachUnixMilliseconds = reachUnixMilliseconds
    }

    /// The time back to which history must be kept; `.max` if the history exceeds its size limit. The limit follows the
    /// largest snapshot, not the present data, because an accidental FLUSHALL must not delete the history that can undo
    /// it.
    public func reachUnixMilliseconds(snapshotBytes: [UInt64], logBytes: UInt64) -> Int64 {
        let sizes = snapshotBytes.map { Double($0) }
        let bytesMax = max(Double(ratio) * (sizes.max() ?? 0), Double(floorBytes))
        return ratio > 0 && sizes.reduce(Double(logBytes), +) > bytesMax ? .max : reachUnixMilliseconds
    }
}

public struct EarlierCheckpoint: Equatable, Sendable {
    /// 0 for the empty state before the first snapshot.
    let snapshotNumber: UInt64
    /// When the next snapshot replaced this one as the current snapshot.
    public let replacedUnixMilliseconds: Int64

    var name: String { "earlier-\(snapshotNumber)-\(replacedUnixMilliseconds)" }

    /// The oldest first.
    static func list(_ paths: StrongPaths, on disk: any Disk) throws(StorageError) -> [EarlierCheckpoint] {
        try disk.list(paths.folder).sorted().compactMap { name in
            let parts = name.split(separator: "-")
            guard parts.count == 3, parts[0] == "earlier", let number = UInt64(parts[1]), let time = Int64(parts[2])
            else { return nil }
            return EarlierCheckpoint(snapshotNumber: number, replacedUnixMilliseconds: time)
        }
        .sorted { $0.snapshotNumber < $1.snapshotNumber }
    }
}

struct SnapshotHistory {
    private let disk: any Disk
    private let paths: StrongPaths
    private(set) var kept: [EarlierCheckpoint]
    /// A cache of the readable checkpoints of `kept`; nil if they have to be read again.
    private var contents: [StrongCheckpoint]?

    init(_ paths: StrongPaths, on disk: any Disk) throws(StorageError) {
        self.paths = paths
        self.disk = disk
        kept = try EarlierCheckpoint.list(paths, on: disk)
    }

    /// The position from which the log is needed. Nil without a readable history.
    var logStart: UInt64? {
        kept.lazy.compactMap { try? StrongCheckpoint(paths.earlier($0), on: disk) }.first?.logStart
    }

    /// Keeps the checkpoint that is being replaced. On a full disk it is not kept, and an undo starts from an older
    /// one.
    mutating func add(_ checkpoint: StrongCheckpoint, unixMilliseconds: Int64) throws(StorageError) {
        let number = checkpoint.snapshot?.number ?? 0
        guard kept.last?.snapshotNumber != number else { return }
        let earlier = EarlierCheckpoint(snapshotNumber: number, replacedUnixMilliseconds: max(unixMilliseconds, 0))
        do throws(StorageError) {
            try checkpoint.write(paths, as: earlier, on: disk)
            kept.append(earlier)
            contents = nil
        } catch {
            guard error.isFull else { throw error }
            try? disk.remove(paths.earlier(earlier) + FileNames.besideSuffix)
        }
    }

    /// Whether the oldest kept snapshot is no longer needed under `retention`. The rule is that of
    /// `Manifest.withoutOldest`.
    mutating func exceeds(_ retention: SnapshotRetention, current: StrongCheckpoint, logEnd: UInt64) -> Bool {
        guard let oldest = kept.first, oldest.snapshotNumber == 0 || kept.count >= retention.count else { return false }
        let earlier = contents ?? kept.compactMap { try? StrongCheckpoint(paths.earlier($0), on: disk) }
        contents = earlier
        let reach = retention.reachUnixMilliseconds(
            snapshotBytes: (earlier + [current]).map { UInt64(clamping: $0.snapshot?.fileBytes ?? 0) },
            logBytes: logEnd - min((earlier.first ?? current).logStart, logEnd))
        return oldest.replacedUnixMilliseconds <= reach
    }

    mutating func removeOldest() throws(StorageError) {
        do { try disk.remove(paths.earlier(kept[0])) } catch { if error.errno != StorageError.noEntry { throw error } }
        try disk.syncDirectory(paths.folder)
        kept.removeFirst()
        contents = nil
    }
}
