/// Warns of a filling disk while there is still time to act, and publishes its free space for INFO and /metrics.
import A2Base
import A2NodeState
import A2OS
import A2Options

/// Decides when free space is low, and when that is worth another line in the log.
struct DiskAlarm {
    enum Change: Equatable {
        case fell, recovered
    }

    /// The free space at the last warning; nil while there is enough.
    private var warnedAtBytes: Int?

    var isLow: Bool { warnedAtBytes != nil }

    /// The cap on the warning threshold of a tenth of the disk, because a tenth of a very large disk would last for
    /// weeks.
    private static let reserveBytesMax = 16 << 30

    /// `neededBytes`: what the next snapshot and the next segments will take. The warning is repeated whenever the free
    /// space has halved, and ends only well above its threshold, so that snapshots do not make it flap.
    mutating func note(freeBytes: Int, totalBytes: Int, neededBytes: Int) -> Change? {
        let threshold = max(min(totalBytes / 10, Self.reserveBytesMax), neededBytes)
        if freeBytes < (warnedAtBytes.map({ $0 / 2 }) ?? threshold) {
            warnedAtBytes = freeBytes
            return .fell
        }
        guard isLow, freeBytes - threshold / 4 >= threshold else { return nil }
        warnedAtBytes = nil
        return .recovered
    }
}

public struct DiskWatch {
    private let path: String
    private var alarm = DiskAlarm()
    private var due: MonotonicTime = .zero
    private var dueLogPosition: UInt64 = 0

    private static let intervalMilliseconds: Int64 = 1000

    public init(path: String) { self.path = path }

    /// Measures once a second, and several times for each segment of the log. Returns whether it was due.
    public mutating func measureIfDue(_ node: Node, _ logger: Logger, logEnd: UInt64, now: MonotonicTime) -> Bool {
        guard now >= due || logEnd >= dueLogPosition else { return false }
        due = now + Self.intervalMilliseconds
        dueLogPosition = logEnd + UInt64(min(node.settings.integer(.logSegmentBytes) / 8, 1 << 20))
        measure(node, logger)
        return true
    }

    private mutating func measure(_ node: Node, _ logger: Logger) {
        let fault = MachineFacts.fault(ofDirectory: path, marker: "LOCK")
        node.persistence.withLock { $0.directoryFault = fault }
        // Some network file systems report a size of 0.
        guard let (free, total) = MachineFacts.diskSpace(path), total > 0 else { return }
        let needed = node.persistence.withLock { $0.snapshotBytes } + 2 * node.settings.integer(.logSegmentBytes)
        let change = alarm.note(freeBytes: free, totalBytes: total, neededBytes: needed)
        let space = DiskSpace(freeBytes: free, totalBytes: total, isLow: alarm.isLow)
        node.persistence.withLock { $0.diskSpace = space }
        let amounts = "\(String(humanBytes: free)) of \(String(humanBytes: total)) free"
        switch change {
        case .fell:
            logger.warning(
                "disk space is low, \(amounts): this node rejects writes once the disk is full. Free some space, "
                    + "enlarge the disk, or lower snapshot-keep and snapshot-keep-hours",
                ["path": .text(path)])
        case .recovered: logger.notice("disk space is no longer low, \(amounts)")
        case nil: break
        }
    }
}
