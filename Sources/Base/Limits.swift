/// Every bound in one place: Redis' own where Redis has one.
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
    /// A frame with more bytes of records is a large one: they are kept beside the backlog and sent in pieces.
    public static let backlogFrameBytesMax = 1024 * 1024
    /// The latest deadline of a hash's field, in Unix milliseconds. Redis has no room for later ones.
    public static let fieldDeadlineMillisecondsMax: Int64 = (1 << 46) - 1
    /// Databases that clients select.
    public static let databasesMax = 16
    /// Behind those stand the system databases: 16 for scripts and libraries, 17 for users, 18 for the ledgers of quotas. They replicate and persist as
    /// the others do; SELECT, FLUSHALL and eviction do not reach them.
    public static let storedDatabases = 19
}

extension Limits {
    /// Whether a string of this length can be a key's value, or its name. Every node has to read what any node writes,
    /// so all go by this one answer: commands refuse what is longer, merging leaves out what would make a value longer,
    /// and records, states and snapshots that hold something longer are damaged.
    @inline(__always)
    public static func admitsValue(bytes: Int) -> Bool { bytes <= valueBytesMax }

    #if DEBUG
        /// Tests make it small, so that every path meets it: in a process of their own, since it holds for all of one.
        public static let valueBytesMaxForTests = Atomic<Int>(bulkBytesMax)
        public static var valueBytesMax: Int { valueBytesMaxForTests.load(ordering: .relaxed) }
    #else
        public static let valueBytesMax = bulkBytesMax
    #endif
}
