/// Choosing which key to give up when memory runs out.
import Base
import CRDT

public enum EvictionPolicy: Int, Sendable, CaseIterable {
    case noEviction
    case allKeysLRU, allKeysLFU, allKeysRandom
    case volatileLRU, volatileLFU, volatileRandom, volatileTTL

    var considersVolatileOnly: Bool { rawValue >= Self.volatileLRU.rawValue }

    public var countsFrequency: Bool { self == .allKeysLFU || self == .volatileLFU }
}

public struct EvictionCandidate {
    let database: Int
    let key: [UInt8]
    /// Higher goes first.
    let score: UInt64
}

extension Partition {
    /// Looks at up to `keysMax` keys around a random place and keeps the best candidate in `best`.
    public mutating func sampleForEviction(
        _ policy: EvictionPolicy, keysMax: Int, best: inout EvictionCandidate?, _ context: inout ExecutionContext
    ) -> (sampled: Int, improved: Bool) {
        var sampled = 0
        var improved = false
        for database in 0..<min(databaseCount, Limits.databasesMax) {
            let eligible = policy.considersVolatileOnly ? volatileCount(database: database) : count(database: database)
            if eligible == 0 { continue }
            var position: UInt64? = context.random.next()
            var buckets = 0
            while let at = position, sampled < keysMax, buckets < 64 {
                buckets += 1
                position =
                    tables[database].visitBucket(with: at) { slot in
                        let entry = slot.entry
                        // What is gone already frees nothing.
                        if sampled >= keysMax || entry.isGone { return }
                        // Without its quota INCR would count without a limit.
                        if entry.kind == .collection, entry.collection.pointee.type == .quota { return }
                        if policy.considersVolatileOnly, !entry.hasDeadline { return }
                        sampled += 1
                        let score = evictionScore(entry, policy, context.access, &context.random)
                        if score > best?.score ?? 0 {
                            best = EvictionCandidate(database: database, key: entry.key.array, score: score)
                            improved = true
                        }
                    } ?? 0
            }
        }
        return (sampled, improved)
    }

    private func evictionScore(
        _ entry: Entry, _ policy: EvictionPolicy, _ clock: AccessClock, _ random: inout SeededRandom
    ) -> UInt64 {
        // Keys last written here go first: a node evicts its own writes before those of its peers.
        let own: UInt64 = entry.stamp.replica == replica ? 1 : 0
        switch policy {
        case .noEviction: return 0
        case .allKeysRandom, .volatileRandom: return 1 + random.next() >> 1
        case .allKeysLRU, .volatileLRU: return 2 + UInt64(clock.idleSeconds(entry.access)) * 2 + own
        case .allKeysLFU, .volatileLFU: return 2 + UInt64(255 - clock.decayedFrequency(entry.access)) * 2 + own
        case .volatileTTL: return UInt64(Int64.max - max(entry.deadlineMilliseconds, 0)) + 1
        }
    }

    /// Deletes the candidate as a client's DEL would, if it is still there.
    public mutating func evict(_ candidate: EvictionCandidate, _ context: inout ExecutionContext) {
        let deleted = candidate.key.withView { name in
            withUnsafeMutablePointer(to: &self) { partition in
                withUnsafeMutablePointer(to: &context) { context in
                    KeyHandle(
                        partition: partition, context: context, database: candidate.database,
                        hash: partition.pointee.hash(of: name), name: name
                    ).delete()
                }
            }
        }
        guard deleted else { return }
        context.evictedKeys &+= 1
        candidate.key.withView { context.notify(.evicted, "evicted", candidate.database, $0) }
    }
}
