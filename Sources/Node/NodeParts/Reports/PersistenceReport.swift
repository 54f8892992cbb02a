/// The latest status of the write-ahead log and the snapshots, for INFO, LASTSAVE, health and `SnapshotSchedule`.
import A2Base

public struct PersistenceReport: Sendable {
    public enum Shortage: Sendable {
        case space, descriptors
    }

    /// Whether there is a log at all.
    public var isDurable = false
    public var fsync = "no"
    /// Log positions, in bytes of entries since the log was created.
    public var logStart: UInt64 = 0
    public var logEnd: UInt64 = 0
    public var logDurable: UInt64 = 0
    public var segmentCount = 0
    public var batches: UInt64 = 0
    public var syncs: UInt64 = 0
    public var lastSyncMicroseconds: Int64 = 0
    public var slowestSyncMicroseconds: Int64 = 0
    public var syncDurations = DurationHistogram()
    /// The resource that the log lacks for its next segment.
    public var shortage: Shortage?
    public var diskIsFull: Bool { shortage == .space }
    /// The free disk space that the log needs in order to continue: its next segment, and the batch that waits to be
    /// written.
    public var neededDiskBytes = 0
    /// See `SnapshotSchedule.Decision.isDiskPressed`.
    public var diskIsPressed = false
    /// Writes have recently waited seconds for the disk.
    public var diskIsSlow = false
    /// The damage that the scrubber has found, until a new snapshot has replaced it.
    public var damage: String?
    /// The text "is gone" or "is not writable", said of the data directory; nil if the directory is usable.
    public var directoryFault: String?
    /// The space of the file system that holds the log; nil until it was measured.
    public var diskSpace: DiskSpace?

    public var isSaving = false
    public var saveStartMilliseconds: Int64 = 0
    public var lastSaveUnixSeconds: Int64 = 0
    /// The duration of the last attempt; -1 before the first.
    public var lastSaveSeconds: Int64 = -1
    public var lastSaveFailed = false
    public var saves: UInt64 = 0
    public var snapshotBytes = 0
    public var snapshotKeys = 0
    public var snapshotCount = 0
    /// An undo can restore every moment after this one.
    public var undoReachUnixMilliseconds: Int64?
    /// The log position at which the last snapshot began.
    public var snapshotStart: UInt64 = 0
    public var framesAtSave: UInt64 = 0

    /// Startup recovery statistics.
    public var keysLoaded = 0
    public var framesReplayed = 0
    public var loadMilliseconds: Int64 = 0
    public var bytesTruncated = 0

    public init() {}

    /// Tells the operator how much disk space to free. The amount includes a margin, because it is rounded for display.
    public var fullDiskAdvice: String {
        let missingBytes = max(neededDiskBytes - (diskSpace?.freeBytes ?? 0), 0) + neededDiskBytes / 8
        return
            "free at least \(String(humanBytes: missingBytes)) in the file system of its data directory, or enlarge it. "
            + "Deleted keys free their disk space only once a snapshot of the remaining data fits"
    }
}

public struct DiskSpace: Sendable, Equatable {
    public let freeBytes: Int
    public let totalBytes: Int
    /// The node has warned that the disk is filling.
    public let isLow: Bool

    public init(freeBytes: Int, totalBytes: Int, isLow: Bool) {
        self.freeBytes = freeBytes
        self.totalBytes = totalBytes
        self.isLow = isLow
    }
}

public struct DurationHistogram: Sendable {
    public static let boundsMicroseconds: [Int64] = [250, 1000, 4000, 16_000, 64_000, 256_000, 1_024_000, .max]
    /// For each of `boundsMicroseconds`, the number of durations at or below that bound.
    public private(set) var counts = boundsMicroseconds.map { _ in 0 }
    public private(set) var sumMicroseconds: Int64 = 0

    public init() {}

    public mutating func add(microseconds: Int64) {
        sumMicroseconds += microseconds
        for index in counts.indices where microseconds <= Self.boundsMicroseconds[index] { counts[index] += 1 }
    }
}
