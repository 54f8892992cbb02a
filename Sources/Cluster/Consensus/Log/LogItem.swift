/// The entries of a keyspace's log, and positions in it.

/// An entry's index and the ballot under which it was written. Two logs that share a position are equal up to it.
public struct LogPosition: Equatable, Comparable, Sendable {
    public var index: Int
    public var ballot: Ballot

    /// Before the first entry.
    public static let start = LogPosition(index: 0, ballot: .zero)

    public init(index: Int, ballot: Ballot) {
        self.index = index
        self.ballot = ballot
    }

    /// Orders logs by their last positions: the higher ballot is better, and then the greater length.
    public static func < (left: LogPosition, right: LogPosition) -> Bool {
        left.ballot == right.ballot ? left.index < right.index : left.ballot < right.ballot
    }
}

/// One entry.
public struct LogItem: Equatable, Sendable {
    public enum Content: Equatable, Sendable {
        /// An entry that changes nothing. A new owner appends one first, to commit the entries of earlier owners. An
        /// owner also appends one to answer `entryRequest`.
        case barrier
        case payload([UInt8])
        indirect case configuration(Configuration)
    }

    public var ballot: Ballot
    public var content: Content

    public init(ballot: Ballot, _ content: Content) {
        self.ballot = ballot
        self.content = content
    }

    public var payload: [UInt8]? { if case .payload(let bytes) = content { bytes } else { nil } }

    /// The item's approximate size in memory and on disk, for limits.
    public var byteCount: Int { 64 + (payload?.count ?? 0) }
}

/// Consecutive entries of some log. They can be appended to any log that contains the position `previous`.
public struct LogFragment: Equatable, Sendable {
    public var previous: LogPosition
    public var items: [LogItem]

    public init(previous: LogPosition, items: [LogItem]) {
        self.previous = previous
        self.items = items
    }

    public var last: LogPosition { position(afterCount: items.count) }

    public func position(afterCount count: Int) -> LogPosition {
        count == 0 ? previous : LogPosition(index: previous.index + count, ballot: items[count - 1].ballot)
    }
}

/// Describes a snapshot, which was written while entries were applied.
public struct SnapshotMark: Equatable, Sendable {
    /// The last entry that was applied before writing the snapshot began. Replay starts after it.
    public var first: LogPosition
    /// The index of the last entry that was applied before writing the snapshot ended. A loaded state is consistent
    /// only once replay has reached it.
    public var lastIndex: Int
    /// The configuration at `first`.
    public var configuration: Configuration
    public var byteCount: Int

    public init(first: LogPosition, lastIndex: Int, configuration: Configuration, byteCount: Int) {
        self.first = first
        self.lastIndex = lastIndex
        self.configuration = configuration
        self.byteCount = byteCount
    }
}
