/// Limits on requests, values, frames and databases that several modules share. Many of them are those of Redis.
import Synchronization

public enum Limits {
    /// Redis' proto-max-bulk-len default, and the most it can be set to here: see `admitsValue`.
    public static let bulkBytesMax = 512 * 1024 * 1024
    public static let argumentsMax = 1024 * 1024
    public static let inlineBytesMax = 64 * 1024
    /// An unauthenticated client may send only small requests.
    public static let bulkBytesMaxUnauthenticated = 16 * 1024
    public static let argumentsMaxUnauthenticated = 10
    /// The server closes the connection of an unauthenticated client that leaves more replies than this unread.
    public static let replyBytesMaxUnauthenticated = 16 * 1024
    public static let queryBufferBytesMax = 1024 * 1024 * 1024
    /// Commands parsed ahead of execution, so that their table slots can be prefetched together.
    public static let batchCommandsMax = 32
    /// An argument this large gets a block of its own, read straight from the socket, that SET can keep.
    public static let blockArgumentBytesMin = 1024 * 1024
    /// A value this large lives in a shared block outside its entry and is sent without a copy.
    public static let sharedValueBytesMin = 16 * 1024
    /// The records of a larger frame are stored outside the backlog and sent in pieces.
    public static let backlogFrameBytesMax = 1024 * 1024
    /// The latest hash field deadline that Redis can represent, in Unix milliseconds.
    public static let fieldDeadlineMillisecondsMax: Int64 = (1 << 46) - 1
    /// Databases that clients select.
    public static let databasesMax = 16
    /// The database of stored scripts and function libraries.
    public static let codeDatabase = databasesMax
    /// Includes the system databases: 16 for scripts and libraries, 17 for users, 18 for quota ledgers. They replicate
    /// and persist like the others, but SELECT, FLUSHALL and eviction do not reach them.
    public static let storedDatabases = 19
}

extension Limits {
    /// Whether a key or value may have this length. Every node must be able to read any node's writes, so one rule
    /// applies: commands reject longer strings, merges omit parts that would exceed it, and records, states and
    /// snapshots that exceed it are corrupt.
    @inline(__always)
    public static func admitsValue(bytes: Int) -> Bool { bytes <= valueBytesMax }

    #if DEBUG
        /// Tests lower it to reach the limit on every path. It is process-wide, so they need their own process.
        public static let valueBytesMaxForTests = Atomic<Int>(bulkBytesMax)
        public static var valueBytesMax: Int { valueBytesMaxForTests.load(ordering: .relaxed) }
    #else
        public static let valueBytesMax = bulkBytesMax
    #endif
}
