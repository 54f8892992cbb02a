/// Chooses keys to evict at the memory limit.
import A2Base
import A2CRDT

public enum EvictionPolicy: Int, Sendable, CaseIterable {
    case noEviction
    case allKeysLRU, allKeysLFU, allKeysRandom
    case volatileLRU, volatileLFU, volatileRandom, volatileTTL

    public var considersVolatileOnly: Bool { rawValue >= Self.volatileLRU.rawValue }

    public var countsFrequency: Bool { self == .allKeysLFU || self == .volatileLFU }
    public var readsAccess: Bool { countsFrequency || self == .allKeysLRU || self == .volatileLRU }
}

public struct EvictionCandidate {
    public let partition: Int
    let database: Int
    let key: [UInt8]
    /// Higher scores are evicted first.
    let score: UInt64
    /// See `AccessClock.coldness`.
    public let coldness: Int

    /// Deletes the key as a client's DEL would, if it still exists.
    public func evict(
        from partition: UnsafeMutablePointer<Partition>, _ context: UnsafeMutablePointer<ExecutionContext>
    ) {
        key.withView { name in
            guard
                partition.pointee.deleteColdCollection(name, database: database, &context.pointee)
                    || partition.handle(CellPlace(database: database, key: name), context).delete()
            else { return }
            context.pointee.evictedKeys &+= 1
            context.pointee.notify(.evicted, event: "evicted", database: database, key: name)
        }
    }
}

/// Adds up the memory that a volatile policy can free in one partition, in slices.
public struct VolatileCount {
    private var database = 0
    private var position: UInt64 = 0
    private var keyBytes = 0
    /// The number of keys that a search index covers; `indexedVolatileCount` counts those of them that have a TTL.
    private var indexedCount = 0
    private var indexedVolatileCount = 0

    public init() {}

    /// Examines up to `bucketsLeft` buckets, and decrements that count. Returns the total bytes once all keys have been
    /// seen, and nil until then. The caller must hold the partition's lock.
    public mutating func step(_ partition: inout Partition, bucketsLeft: inout Int) -> Int? {
        while database < min(partition.databaseCount, Limits.databasesMax) {
            guard bucketsLeft > 0 else { return nil }
            var next: UInt64?
            if partition.volatileCount(database: database) > 0 {
                bucketsLeft -= 1
                let indexes = database == DerivedIndex.database ? partition.indexes.all : []
                next = partition.tables[database].visit(position) { add($0.entry, indexes) }
            }
            position = next ?? 0
            if next == nil { database += 1 }
        }
        let indexBytes = partition.indexes.footprintBytes / max(indexedCount, 1) * indexedVolatileCount
        return min(keyBytes + indexBytes, partition.usedBytes)
    }

    private mutating func add(_ entry: Entry, _ indexes: [DerivedIndex]) {
        guard !entry.isGone else { return }
        let isVolatile = entry.hasDeadline && !entry.valueType.rules.limitsWrites
        if isVolatile { keyBytes += entry.footprintBytes }
        guard entry.valueType != .string, indexes.contains(where: { $0.covers(entry.key) }) else { return }
        indexedCount += 1
        if isVolatile { indexedVolatileCount += 1 }
    }
}

/// Finds the best key to evict among random samples of several partitions.
public struct EvictionSampler {
    private let policy: EvictionPolicy
    public private(set) var best: EvictionCandidate?
    public private(set) var sampledCount = 0
    /// Whether cold keys are skipped, because while the tier has room, evicting one frees only its stub.
    public var sparesColdKeys = false

    public init(_ policy: EvictionPolicy) { self.policy = policy }

    /// Samples up to `keysMax` keys from a random position and keeps the best candidate in `best`. Each database
    /// contributes in proportion to its eligible keys, so that every key is equally likely to be sampled.
    public mutating func sample(_ partition: inout Partition, keysMax: Int, _ context: inout ExecutionContext) {
        let databases = 0..<min(partition.databaseCount, Limits.databasesMax)
        let audience = context.audience
        var eligibleTotal = 0
        for database in databases where !audience.isFollowed(database) {
            eligibleTotal += eligibleCount(in: &partition, database: database)
        }
        var eligibleSoFar = 0
        var rounding = 0
        var sampled = 0
        for database in databases where !audience.isFollowed(database) {
            let eligible = eligibleCount(in: &partition, database: database)
            if eligible == 0 { continue }
            // Shares are rounded at random, so that a database whose share is less than one key gets its turns.
            if eligibleSoFar == 0, eligible < eligibleTotal { rounding = context.random.below(eligibleTotal) }
            eligibleSoFar += eligible
            let sampledMax = (eligibleSoFar * keysMax + rounding) / eligibleTotal
            var position: UInt64? = context.random.next()
            var buckets = 0
            while let at = position, sampled < sampledMax, buckets < 64 {
                buckets += 1
                position =
                    partition.tables[database].visitBucket(with: at) { slot in
                        let entry = slot.entry
                        // Evicting a key that is already gone frees nothing.
                        if sampled >= sampledMax || entry.isGone { return }
                        if entry.valueType.rules.limitsWrites || sparesColdKeys && entry.isCold { return }
                        if policy.considersVolatileOnly, !entry.hasDeadline { return }
                        sampled += 1
                        let score = score(
                            entry, replica: partition.replica, clock: context.access, random: &context.random)
                        if score > (best?.score ?? 0) {
                            best = EvictionCandidate(
                                partition: partition.index, database: database, key: entry.key.array, score: score,
                                coldness: context.access.coldness(entry.access))
                        }
                    } ?? 0
            }
        }
        sampledCount += sampled
    }

    private func eligibleCount(in partition: inout Partition, database: Int) -> Int {
        policy.considersVolatileOnly ? partition.volatileCount(database: database) : partition.count(database: database)
    }

    private func score(
        _ entry: Entry, replica: Replica, clock: AccessClock, random: inout SeededRandom
    ) -> UInt64 {
        // Among equally cold keys, those last written here go first: a node evicts its own writes before those of its
        // peers.
        let own: UInt64 = entry.stamp.replica == replica ? 1 : 0
        switch policy {
        case .noEviction: return 0
        case .allKeysRandom, .volatileRandom: return 1 + random.next() >> 1
        case .allKeysLRU, .volatileLRU, .allKeysLFU, .volatileLFU:
            return 2 + UInt64(clock.coldness(entry.access)) * 2 + own
        case .volatileTTL: return UInt64(Int64.max - max(entry.deadlineMilliseconds, 0)) + 1
        }
    }
}
