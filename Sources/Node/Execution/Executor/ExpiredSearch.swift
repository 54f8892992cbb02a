/// The search for expired keys that a node at maxmemory runs before it evicts a live key or rejects a write.
///
/// The search scans the due ranges of the partitions in turn. If it finds few it pauses; otherwise every
/// write to a full cache would pay for a scan.
import A2Base
import A2Keyspace
import A2NodeState

struct ExpiredSearch {
    let selection: ExpiredSelection
    private var partition = 0
    private var pausedAtMilliseconds: Int64?
    private var pauseMilliseconds: Int64 = 0
    private var hasFoundDueRange = false

    static let bucketsPerPartition = 64
    /// The most buckets that one write's search examines.
    static let bucketsMax = 512
    /// A search that examines more partitions and buckets than this per key found is unproductive.
    static let stepsPerKeyMax = 16

    init(_ selection: ExpiredSelection) { self.selection = selection }

    /// Lets `remove` work on the next partitions until there is room. Returns whether the search was worth its cost.
    mutating func run(on node: Node, _ remove: (_ partition: Int) -> (buckets: Int, keys: Int)) -> Bool {
        var partitionsSeen = 0
        var buckets = 0
        var removed = 0
        while node.memory.isOverLimit, partitionsSeen < Slots.partitionCount, buckets < Self.bucketsMax {
            partitionsSeen += 1
            partition = (partition + 1) % Slots.partitionCount
            let work = remove(partition)
            buckets += work.buckets
            removed += work.keys
        }
        hasFoundDueRange = buckets > 0
        return removed * Self.stepsPerKeyMax >= partitionsSeen + buckets
    }

    func isPaused(at nowMilliseconds: Int64) -> Bool {
        pausedAtMilliseconds.map { abs(nowMilliseconds - $0) < pauseMilliseconds } ?? false
    }

    /// Pauses the search. The pause is longer for a cache in which no key is due, because a search that finds nothing
    /// still locks every partition.
    mutating func pause(at nowMilliseconds: Int64, canEvict: Bool) {
        pausedAtMilliseconds = nowMilliseconds
        pauseMilliseconds = canEvict && !hasFoundDueRange ? 50 : 10
    }
}
