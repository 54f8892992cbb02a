/// This node's copy of the `ClusterRecords`, the outcome of acting on each field, and the state of its backups.
import A2Base
import A2Consensus
import A2Options

public struct ClusterRecordOutcome: Equatable, Sendable {
    /// The digest of the field's value that the node has acted on.
    public let digest: String
    public let failure: String?
}

/// The times are monotonic, unless their name says Unix.
public struct BackupReport: Sendable {
    /// Since when this node has been responsible for sending backups; nil while it is not.
    public var since: MonotonicTime?
    /// See `BackupState.held`.
    public var isHeld = false
    /// The backup store has this node's writes up to this time.
    public var shipped: (unixMilliseconds: Int64, monotonicTime: MonotonicTime)?
    /// The removed keyspaces whose folders the backup no longer needs.
    public var shippedKeyspaces: [KeyspaceID] = []
    public var lastFull: MonotonicTime?
    /// The bytes sent so far of the full backup that is under way.
    public var sentBytes = 0
    public var failure: String?
    /// Why the last full backup has failed. Unlike `failure`, it stays set while the log is still sent successfully on
    /// top of the previous full backup.
    public var fullFailure: String?
    /// The latest period whose log was dropped before it was sent, in Unix milliseconds.
    public var gap: ClosedRange<Int64>?
    /// At the last review of the store, the age of the latest time that the cluster's backups could restore.
    public var restorableLagMilliseconds: Int64 = 0
    public var forks: [String] = []
    /// When this node last read its backups back, and what was wrong.
    public var checkedAt: MonotonicTime?
    public var damage: String?

    public static let checkMilliseconds: Int64 = 86_400_000
    /// The name of a figure in the health report. Only a node that sends backups reports it.
    public static let ageFigure = "backup-age-s"

    public init() {}

    /// How far the backups may be behind without a finding.
    public static func patienceMilliseconds(_ settings: Settings) -> Int64 {
        Int64(settings.integer(.backupLogSeconds)) * 15_000
    }
}

public final class ClusterRecordRegistry: Sendable {
    private let records = Guarded(ClusterRecords())
    private let outcomesByField = Guarded<[String: ClusterRecordOutcome]>([:])
    /// For each secret, why this node could not apply a rotation of it.
    public let rotationObstacles = Guarded<[Rotation.Secret: String]>([:])
    public let backup = Guarded(BackupReport())

    public var current: ClusterRecords { records.withLock { $0 } }
    public var outcomes: [String: ClusterRecordOutcome] { outcomesByField.withLock { $0 } }

    /// Returns whether anything has changed.
    public func adopt(_ new: ClusterRecords) -> Bool { records.withLock { exchange(&$0, with: new) != new } }

    /// Records that this node has acted on this value of the field; `failure` is nil on success. Returns whether that
    /// differs from the outcome recorded before.
    @discardableResult
    public func noteOutcome(ofField field: String, value: String?, failure: String?) -> Bool {
        let outcome = ClusterRecordOutcome(digest: ClusterRecords.digest(of: value ?? ""), failure: failure)
        return outcomesByField.withLock { $0.updateValue(outcome, forKey: field) != outcome }
    }
}
