/// The search for expired keys that a node at maxmemory makes before it evicts a live key or refuses a write.
///
/// No index lists the expired keys, so the search walks the partitions in turn. Where it finds few it pauses: otherwise every
/// write to a full cache would pay for a walk.
import Base
import Engine

struct ExpiredSearch {
    let selection: ExpiredSelection
    private var partition = 0
    private var pausedAtMilliseconds: Int64?

    static let bucketsPerPartition = 64
    /// For one write.
    static let bucketsMax = 512
    /// A search that looks at more partitions and buckets than this for each key has found few.
    static let stepsPerKeyMax = 16
    private static let pauseMilliseconds: Int64 = 10

    init(_ selection: ExpiredSelection) { self.selection = selection }

    mutating func nextPartition() -> Int {
        partition = (partition + 1) % Slots.partitionCount
        return partition
    }

    func isPaused(at nowMilliseconds: Int64) -> Bool {
        pausedAtMilliseconds.map { abs(nowMilliseconds - $0) < Self.pauseMilliseconds } ?? false
    }

    mutating func pause(at nowMilliseconds: Int64) { pausedAtMilliseconds = nowMilliseconds }
}
