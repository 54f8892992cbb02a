/// The running and queued anti-entropy comparisons with peers, and when each partition was last compared. A comparison
/// checks the digests of groups of keys (`KeyBuckets`) to find the keys that differ.
import A2Base
import A2CRDT
import A2Keyspace
import A2Membership
import A2PeerWire

struct KeyComparisons {
    struct Running {
        let link: Int
        let partition: Int
        let buckets: KeyBuckets
        /// The partition's version vector at the start of the comparison. The partition records the keys of all later
        /// writes.
        let versions: VersionVector
        var deadline: MonotonicTime
        /// The requests whose answers have not been compared. `isAnswered` keeps a peer from causing a second survey.
        var questions: [(request: UInt64, level: DigestRequest.Level, isAnswered: Bool)] = []
        /// The disputed keys for which this node takes the peer's value where the stamps are equal. `awaitedStateCount`
        /// is the number of messages with the peer's key states that are still to come.
        var lostKeys: Set<DatabaseKey> = []
        var awaitedStateCount = 0

        var isFinished: Bool { questions.isEmpty && awaitedStateCount == 0 }
    }

    private struct History {
        /// When the partition was last compared. If it never was (`isCompared` is false), when its first round began.
        var comparedAt: MonotonicTime
        var isCompared: Bool
    }

    var running: [Running] = []
    private var waiting: [(link: Int, partition: Int, isPaced: Bool)] = []
    /// By link number: the partitions in `waiting`. It is never iterated, so that hash order has no effect.
    private var listed: [Int: PartitionSet] = [:]
    private var bucketCounts = [Int](repeating: bucketsMin, count: Slots.partitionCount)
    private var histories = [History?](repeating: nil, count: Slots.partitionCount)

    static let patienceMilliseconds: Int64 = 60_000
    static let bucketsMin = 64
    /// The number of buckets for each key written during a comparison, so that about seven of eight buckets are free of
    /// writes.
    private static let bucketsPerWrittenKey = 8
    /// The limit on concurrent comparisons. Several run at once, because each spends most of its time waiting for the
    /// network.
    private static let runningMax = 8

    mutating func enqueue(_ partition: Int, link: Int, isPaced: Bool) {
        if !isPaced {
            waiting.removeAll { $0.link == link && $0.partition == partition }
        } else if listed[link]?.contains(partition) == true {
            return
        }
        listed[link, default: PartitionSet()].insert(partition)
        waiting.insert((link, partition, isPaced), at: isPaced ? waiting.count : 0)
    }

    mutating func takeNext(hasCredit: Bool) -> (link: Int, partition: Int, bucketCount: Int)? {
        guard running.count < Self.runningMax,
            let index = waiting.firstIndex(where: { next in !running.contains { $0.partition == next.partition } }),
            hasCredit || !waiting[index].isPaced
        else { return nil }
        let (link, partition, _) = waiting.remove(at: index)
        listed[link]?.remove(partition)
        return (link, partition, bucketCounts[partition])
    }

    func place(of request: UInt64, link: Int) -> (comparison: Int, question: Int)? {
        for (index, comparison) in running.enumerated() where comparison.link == link {
            if let question = comparison.questions.firstIndex(where: { $0.request == request }) {
                return (index, question)
            }
        }
        return nil
    }

    /// Counts a received message of states. Returns the comparison that asked for it; nil if none did.
    mutating func noteStates(of partition: Int, link: Int) -> Running? {
        guard let index = running.firstIndex(where: { $0.link == link && $0.partition == partition }),
            running[index].awaitedStateCount > 0
        else { return nil }
        running[index].awaitedStateCount -= 1
        return running[index]
    }

    mutating func removeAll(link: Int) {
        listed[link] = nil
        waiting.removeAll { $0.link == link }
        for index in running.indices where running[index].link == link {
            running[index].questions = []
            running[index].awaitedStateCount = 0
        }
    }

    mutating func note(writtenKeys: Int, in partition: Int) {
        bucketCounts[partition] = max(writtenKeys * Self.bucketsPerWrittenKey, Self.bucketsMin)
    }

    // MARK: Ages

    mutating func noteRound(of partition: Int, _ now: Moment) {
        histories[partition] =
            histories[partition] ?? History(comparedAt: now.monotonic, isCompared: false)
    }

    mutating func noteCompared(_ partition: Int, _ now: Moment) {
        histories[partition] = History(comparedAt: now.monotonic, isCompared: true)
    }

    /// Forgets when each partition was last compared. Call when a partition may have lost its other holders: nothing
    /// would compare it any more, and its age would grow for ever.
    mutating func forgetAges() { histories = histories.map { _ in nil } }

    func oldestAge(among partitions: PartitionSet, _ now: Moment) -> (milliseconds: Int64, areAllCompared: Bool) {
        let known = partitions.array.compactMap { histories[$0] }
        guard let oldest = known.map(\.comparedAt).min() else { return (0, false) }
        return (now.monotonic - oldest, known.allSatisfy(\.isCompared))
    }
}
