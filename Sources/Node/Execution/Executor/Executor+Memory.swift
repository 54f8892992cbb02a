/// maxmemory: client writes are limited, but peers' frames always apply.
///
/// Expired keys are removed first, under every policy. An eviction is an ordinary delete with its own frame. Keys are
/// sampled from random partitions, as Redis samples its table, and the best candidate of a round is evicted.
import A2Base
import A2Commands
import A2Keyspace
import A2NodeState
import Synchronization

extension Executor {
    /// Frees memory until usage is under the limit. Returns true if nothing can be freed.
    public mutating func isOutOfMemory() -> Bool {
        guard node.memory.isOverLimit else { return false }
        if keyspaces.scope != nil { return node.memory.isFullForStrongKeys }
        // Only the primary may remove keys.
        if node[gate: .following] != nil { return true }
        let policy = node.memory.evictionPolicy
        // Do not attribute an eviction to the current client.
        let client = writer.take()
        defer { writer = client }
        if freesExpired(canEvict: policy != .noEviction) { return false }
        guard policy != .noEviction else { return true }
        let start = locking.ticks()
        defer {
            node.statistics.noteEvent(
                .evictionCycle, ticks: locking.ticks() &- start, nowMilliseconds: context.pointee.nowMilliseconds)
        }
        // Bound the evictions that one write waits for; the next write continues.
        var delayed = 0
        for _ in 0..<128 {
            guard node.memory.evictableBytes > 0, let freedBytes = evictOne(policy) else { return true }
            if !node.memory.isOverLimit { return false }
            // A peer's counter is freed only after its next heartbeat. Evicting until then would empty the cache.
            if freedBytes <= 0 { delayed += 1 }
            let limit = node.memory.limitBytes
            if delayed >= 2, node.memory.dataBytes - limit < limit / 32 { return false }
        }
        return false
    }

    /// Returns whether the write may go ahead: there is room now, or more expired keys for the next write to remove.
    private mutating func freesExpired(canEvict: Bool) -> Bool {
        let now = context.pointee.nowMilliseconds
        for index in expiredSearches.indices where !expiredSearches[index].isPaused(at: now) && takesWrites {
            var search = expiredSearches[index]
            defer { expiredSearches[index] = search }
            if run(&search) { return true }
            let hasRoom = !node.memory.isOverLimit
            // Without eviction a pause means rejected writes, so a search that has made room is worth its cost.
            if canEvict || !hasRoom { search.pause(at: now) }
            if hasRoom { return true }
        }
        return false
    }

    /// Removes expired keys until there is room. Returns whether the search was worth its cost.
    private mutating func run(_ search: inout ExpiredSearch) -> Bool {
        var partitionsSeen = 0
        var buckets = 0
        var removed = 0
        while node.memory.isOverLimit, partitionsSeen < Slots.partitionCount, buckets < ExpiredSearch.bucketsMax {
            partitionsSeen += 1
            let index = search.nextPartition()
            if reserved.contains(index) { continue }
            locking.acquire(index)
            defer { locking.release(index) }
            guard partitions[index].pointee.phase.takesClients else { continue }
            buckets += partitions[index].pointee.removal.search(
                &partitions[index].pointee, for: search.selection, bucketsMax: ExpiredSearch.bucketsPerPartition,
                &context.pointee)
            removed += removeSelected(index)
        }
        return removed * ExpiredSearch.stepsPerKeyMax >= partitionsSeen + buckets
    }

    /// Returns the bytes freed, or nil if there is nothing to evict.
    private mutating func evictOne(_ policy: EvictionPolicy) -> Int? {
        var sampler = EvictionSampler(policy)
        let start = context.pointee.random.below(Slots.partitionCount)
        for step in 0..<Slots.partitionCount {
            let index = (start + step * 97) & (Slots.partitionCount - 1)
            if reserved.contains(index) { continue }
            locking.acquire(index)
            if partitions[index].pointee.phase.takesClients {
                sampler.sample(&partitions[index].pointee, keysMax: node.memory.evictionSamples, &context.pointee)
            }
            locking.release(index)
            if sampler.sampledCount >= node.memory.evictionSamples { break }
        }
        guard let best = sampler.best else { return nil }
        locking.acquire(best.partition)
        defer { locking.release(best.partition) }
        guard partitions[best.partition].pointee.phase.takesClients else { return 0 }
        let before = partitions[best.partition].pointee.usedBytes
        best.evict(from: partitions[best.partition], context)
        // At once, so that a client who misses the key finds it counted in INFO.
        publishCounts()
        commitOne(best.partition)
        return before - partitions[best.partition].pointee.usedBytes
    }
}
