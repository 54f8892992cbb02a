/// This node's copy of the `ClusterRecords`, and how far its threads have carried them out.
import A2Base

public struct RecordOutcome: Equatable, Sendable {
    /// Of the value that the node has acted on.
    public let digest: String
    public let failure: String?
}

public struct BackupReport: Sendable {
    /// Since when this node has had to send backups; nil if it does not.
    public var sinceUnixMilliseconds: Int64?
    /// The store has this node's writes up to this time.
    public var shippedUnixMilliseconds: Int64?
    public var fullUnixMilliseconds: Int64?
    /// Of the full backup that is being sent.
    public var sentBytes = 0
    public var failure: String?
    /// The latest period whose log was dropped before it was sent, in Unix milliseconds.
    public var gap: ClosedRange<Int64>?

    public init() {}
}

public final class RecordDirectory: Sendable {
    private let records = Guarded(ClusterRecords())
    private let outcomesByField = Guarded<[String: RecordOutcome]>([:])
    /// Why this node could not carry out a rotation.
    public let rotationObstacles = Guarded<[Rotation.Secret: String]>([:])
    public let backup = Guarded(BackupReport())

    public var current: ClusterRecords { records.withLock { $0 } }
    public var outcomes: [String: RecordOutcome] { outcomesByField.withLock { $0 } }

    /// Returns whether anything has changed.
    public func adopt(_ new: ClusterRecords) -> Bool { records.withLock { exchange(&$0, with: new) != new } }

    /// Returns whether the outcome is new.
    @discardableResult
    public func noteOutcome(ofField field: String, value: String?, failure: String?) -> Bool {
        let outcome = RecordOutcome(digest: ClusterRecords.digest(of: value ?? ""), failure: failure)
        return outcomesByField.withLock { $0.updateValue(outcome, forKey: field) != outcome }
    }
}
