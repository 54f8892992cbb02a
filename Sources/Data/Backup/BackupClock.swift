/// How exactly the cluster's time dates a node's backups and logs.
import A2Base

public struct BackupClock {
    private var last: ClockLead?
    private var largestErrorMilliseconds: Int64 = 0
    private var uncertaintyMilliseconds: Int64 = 0

    public init() {}

    /// Records the cluster's clock, and how far the members' clocks differ from it.
    public mutating func note(_ clock: ClockLead, spreadMilliseconds: Int64) {
        let step = abs(clock - (exchange(&last, with: clock) ?? clock))
        largestErrorMilliseconds = max(largestErrorMilliseconds, step, spreadMilliseconds)
    }

    /// Returns the uncertainty of the dates since the last call. It changes only when it must, because each change
    /// lengthens the backup's index.
    public mutating func takeUncertaintyMilliseconds() -> Int64 {
        let error = exchange(&largestErrorMilliseconds, with: 0)
        if error > uncertaintyMilliseconds || error < uncertaintyMilliseconds / 2 {
            let precision = ClockLead.precisionMilliseconds
            uncertaintyMilliseconds = error > precision ? error + precision : 0
        }
        return uncertaintyMilliseconds
    }
}

extension BackupIndex {
    /// The date at which to cut the node's log in order to restore `time`. They differ only in a backup of 0.12, whose
    /// log is dated by the node's own clock. If that was set just then, the later date loses no write, and the restore
    /// reports the step as its uncertainty.
    public func logDate(of time: Int64) -> Int64 {
        let reached = scopes.prefix { $0.afterUnixMilliseconds < time }
        return time + (reached.suffix(2).map(\.scope.clockLeadMilliseconds).max() ?? 0)
    }
}

/// The files of an unpacked backup up to the shipment that reaches the time to restore, and when they were listed.
public struct BackupListing {
    var firstShipmentUnixMilliseconds = Int64.max
    /// The length of each file, by its path in the copy.
    var fileBytes: [String: Int] = [:]
    /// The lengths in the full backup.
    var fullFileBytes: [String: Int] = [:]

    /// False for a batch of a later shipment, which was written after the time to restore whatever its date is.
    public func contains(_ path: String, at offset: Int) -> Bool { offset < fileBytes[path] ?? 0 }

    /// Whether the batch at this place is dated later than it can have been written, because the full backup has it. The
    /// clocks were then set back before that backup began.
    public func isPostdated(_ unixMilliseconds: Int64, in path: String, at offset: Int) -> Bool {
        unixMilliseconds > firstShipmentUnixMilliseconds && offset < fullFileBytes[path] ?? 0
    }
}
