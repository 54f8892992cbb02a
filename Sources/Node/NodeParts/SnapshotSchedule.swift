/// Decides when a snapshot is due: after the log has grown, and before the log fills the disk.
import A2Base
import A2Options

public struct SnapshotSchedule {
    public struct Decision: Equatable {
        /// The free disk space barely suffices for the next snapshot and log segments, so all files before the newest
        /// snapshot have to be deleted.
        public var isDiskPressed = false
        public var isSnapshotDue = false
    }

    /// The peak memory of the data since the last successful snapshot began. The next field is that since the last
    /// attempt.
    private var peakSinceSnapshotBytes = 0
    private var peakSinceAttemptBytes = 0
    /// The memory of the data when the last good snapshot ended, or when it was loaded.
    private var dataAtSnapshotBytes: Int?
    private var attempt = (startUnixMilliseconds: Int64(0), seenAt: MonotonicTime.zero)
    private var saves: UInt64 = 0

    /// The delay after a failed snapshot, unless most data is deleted meanwhile.
    private static let retryMilliseconds: Int64 = 60_000

    public init() {}

    /// Decides whether a snapshot is due, and whether the disk is short of space. `logEnd` is the present end of the
    /// log, which is more recent than `report.logEnd`.
    public mutating func decide(
        _ report: PersistenceReport, logEnd: UInt64, dataBytes: Int, settings: Settings, now: MonotonicTime
    ) -> Decision {
        follow(report, dataBytes: dataBytes, now: now)
        let segmentBytes = settings.integer(.logSegmentBytes)
        let grownBytes = Int(clamping: logEnd - min(report.snapshotStart, logEnd))
        let expectedBytes = expectedBytes(lastBytes: report.snapshotBytes, grownBytes: grownBytes, dataBytes: dataBytes)
        let freeBytes = report.diskSpace?.freeBytes ?? .max
        var decision = Decision()
        // The log keeps growing while a snapshot is written. A running snapshot has already taken a part of its space.
        let neededBytes = 3 * segmentBytes + (report.isSaving ? 0 : expectedBytes + expectedBytes / 4)
        decision.isDiskPressed = report.diskIsFull || freeBytes < neededBytes
        let awaitsRetry =
            report.lastSaveFailed && now - attempt.seenAt < Self.retryMilliseconds
            && dataBytes >= peakSinceAttemptBytes / 2
        guard !report.isSaving, !awaitsRetry else { return decision }
        decision.isSnapshotDue = grownBytes > max(settings.integer(.snapshotAfterBytes), report.snapshotBytes)
        // Deleting older snapshots is cheaper, and comes first.
        guard decision.isDiskPressed, report.snapshotCount <= 1, grownBytes > 0 else { return decision }
        // A snapshot lets the closed log segments be deleted. A snapshot that cannot fit would only take the log's last
        // space.
        let closedBytes = report.segmentCount > 1 ? max(grownBytes, segmentBytes) : 0
        let gainedBytes = closedBytes + report.snapshotBytes - expectedBytes
        if gainedBytes >= max(segmentBytes / 2, expectedBytes / 8), expectedBytes / 2 <= freeBytes {
            decision.isSnapshotDue = true
        }
        return decision
    }

    private mutating func follow(_ report: PersistenceReport, dataBytes: Int, now: MonotonicTime) {
        if report.saveStartMilliseconds != attempt.startUnixMilliseconds {
            attempt = (report.saveStartMilliseconds, now)
            peakSinceAttemptBytes = 0
        }
        if report.isSaving { attempt.seenAt = now }
        peakSinceAttemptBytes = max(peakSinceAttemptBytes, dataBytes)
        if exchange(&saves, with: report.saves) != report.saves || dataAtSnapshotBytes == nil {
            peakSinceSnapshotBytes = 0
            dataAtSnapshotBytes = dataBytes
        }
        peakSinceSnapshotBytes = max(peakSinceSnapshotBytes, peakSinceAttemptBytes)
    }

    /// Estimates the size of the next snapshot: its size at the data's peak, scaled by the fraction of the data that
    /// remains.
    private func expectedBytes(lastBytes: Int, grownBytes: Int, dataBytes: Int) -> Int {
        var atPeak = min(lastBytes + grownBytes, max(lastBytes, peakSinceSnapshotBytes))
        // Overwrites grow the log, but not the data.
        if let thenBytes = dataAtSnapshotBytes, lastBytes > 0, thenBytes > peakSinceSnapshotBytes / 2 {
            atPeak = min(atPeak, Int(Double(lastBytes) * Double(peakSinceSnapshotBytes) / Double(thenBytes)))
        }
        guard peakSinceSnapshotBytes > 0 else { return atPeak }
        return Int(Double(atPeak) * Double(max(dataBytes, 0)) / Double(peakSinceSnapshotBytes))
    }
}
