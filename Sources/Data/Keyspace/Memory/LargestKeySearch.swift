/// Finds the largest key of a partition, a few buckets at a time.
import A2Base

public struct LargestKeySearch: Sendable {
    public struct Key: Sendable {
        public let database: Int
        /// Truncated to `nameBytesMax`.
        public let name: [UInt8]
        public let bytes: Int
    }

    /// The result of the last complete pass.
    public private(set) var largest: Key?
    private var candidate: Key?
    private var database = 0
    private var position: UInt64 = 0

    private static let nameBytesMax = 200
    /// A step looks at about this many entries.
    private static let entriesPerStep = 1024

    public init() {}

    /// Continues the search by one slice. The caller must hold the partition's lock.
    public mutating func step(in partition: UnsafeMutablePointer<Partition>, databaseCount: Int) {
        var entriesLeft = Self.entriesPerStep
        while entriesLeft > 0, database < databaseCount {
            entriesLeft -= 1
            let next = partition.pointee.tables[database].visit(position) { slot in
                let entry = slot.entry
                entriesLeft -= entry.kind == .collection && !entry.isClosed ? Table.samplesDefault : 1
                guard !entry.isGone, case let bytes = entry.footprintBytes, bytes > (candidate?.bytes ?? 0) else {
                    return
                }
                candidate = Key(database: database, name: Array(entry.key.raw.prefix(Self.nameBytesMax)), bytes: bytes)
            }
            position = next ?? 0
            if next == nil { database += 1 }
        }
        guard database == databaseCount else { return }
        largest = candidate.take()
        database = 0
    }
}
