/// Enforces maxmemory: a client's write makes room or is rejected, and upkeep evicts to make room for peers' frames.
///
/// Values are first spilled to the tier, if there is one. Then expired keys are removed, under every policy. An
/// eviction is an ordinary delete with its own frame.
import A2Backlog
import A2Base
import A2Commands
import A2Keyspace
import A2NodeState
import Synchronization

extension Executor {
    /// Reports the partition's memory to the node, and notes whether its indexes need updating. Call after a commit,
    /// with the partition locked.
    @inline(__always)
    mutating func reportMemory(of index: Int) {
        let partition = partitions[index]
        node.memory.reportIfSignificant(partition)
        if !partition.pointee.indexes.isEmpty, partition.pointee.indexes.rest == nil { unindexed.insert(index) }
    }

    @inline(never)
    func returnGrantedMemory() {
        let place = context
        var heldBytes = exchange(&place.pointee.grantedBytes, with: 0)
        node.memory.endGrant(held: &heldBytes)
    }

    /// Updates the search indexes for the keys that this executor has written; only then does their memory change. If
    /// that were left to upkeep, writers would pass the limit, and eviction would go on long after it had made room. No
    /// partition may be locked.
    @inline(never)
    public mutating func indexWrittenKeys() {
        if unindexed.isEmpty { return }
        // Indexing may find expired keys, which the current client has not written.
        let client = writer.take()
        defer { writer = client }
        exchange(&unindexed, with: PartitionSet()).subtracting(reserved).forEach { index in
            locking.acquire(index)
            indexWrittenKeys(in: index)
            locking.release(index)
        }
    }

    private mutating func indexWrittenKeys(in index: Int) {
        PartitionVisit(partition: partitions[index], context: context, bucketsMax: Self.walkBucketsMax)
            .indexWrittenKeys(on: node)
        partitions[index].pointee.closeEmptyDraft()
        node.memory.report(partitions[index])
        notifyListeners()
    }

    /// Spills, expires or evicts keys to get under the memory limit. Returns true if writes that need memory must be
    /// rejected.
    public mutating func isOutOfMemory() -> Bool {
        guard node.memory.limitBytes > 0 else { return false }
        if node.memory.pressure == .full { return true }
        if !unindexed.isEmpty { indexWrittenKeys() }
        if node.memory.hasTier, keyspaces.scope == nil, spill(downTo: .writer) != .stuck { return false }
        guard node.memory.isOverLimit else { return false }
        if keyspaces.scope != nil { return node.memory.isFullForStrongKeys }
        let hasFailed = failsToMakeRoom()
        node.memory.noteEviction(hasFailed: hasFailed)
        return hasFailed
    }

    private mutating func failsToMakeRoom() -> Bool {
        // While this cluster follows a Redis primary, only that primary may remove keys.
        if node[gate: .following] != nil { return true }
        let policy = node.memory.evictionPolicy
        // A queued read gets here too. An eviction is a write, and would fork the history of a node that is still
        // recovering its earlier writes from peers.
        guard takesWrites else { return policy == .noEviction || node.memory.isFarOverLimit }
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
            guard node.memory.evictableBytes > 0 else { return node.memory.areClientsOverHalfOfLimit }
            guard let freedBytes = evictOne() else { return true }
            if !node.memory.isOverLimit { return false }
            // Evicting a cold key frees little memory, but makes room in the tier.
            if node.memory.hasTier, spill(downTo: .writer) != .stuck { return false }
            // A peer's counter is freed only after its next heartbeat. Evicting until then would empty the cache.
            if freedBytes <= 0 { delayed += 1 }
            if delayed >= 2, !node.memory.isFarOverLimit { return false }
        }
        return false
    }

    /// Evicts a few keys to make room for data that no client of this node has written: peers' frames, and partitions
    /// that move here. Returns whether that has freed memory, so that it is worth repeating at once.
    public mutating func evictExcess() -> Bool {
        guard node.memory.isFarOverLimit, node.memory.evictionPolicy != .noEviction, takesWrites, !node.memory.canSpill
        else { return false }
        if freesExpired(canEvict: true) { return true }
        guard evictions.beginBackgroundRound() else { return false }
        var freedBytes = 0
        for _ in 0..<8 where node.memory.isFarOverLimit {
            guard let bytes = evictOne() else { return false }
            freedBytes += bytes
        }
        evictions.endBackgroundRound(hasFreedMemory: freedBytes > 0)
        return freedBytes > 0
    }

    /// Evicts on the thread that merges peers' frames once the process is full, because upkeep gets only part of a
    /// loop's time.
    @inline(never)
    public mutating func evictForPeers() {
        guard node.memory.evictionPolicy != .noEviction, takesWrites, !node.memory.canSpill else { return }
        let former = exchange(&reserved, with: busyPartitions)
        defer { reserved = former }
        // While a member is away, some deletions free nothing.
        var futileCount = 0
        // Bound the work: the limit can fall by a hundred megabytes at once, and this thread also sends the heartbeats.
        for _ in 0..<16384 {
            guard node.memory.dataBytes > node.memory.mergedBytesMax, futileCount < 16 else { break }
            probe("the thread of the peers evicts")
            futileCount = (evictOne() ?? 0) > 0 ? 0 : futileCount + 1
        }
        node.memory.noteEviction(hasFailed: futileCount == 16)
    }

    /// Removes expired keys. Returns whether the write may go ahead: there is room now, or there are more expired keys
    /// for the next write to remove.
    private mutating func freesExpired(canEvict: Bool) -> Bool {
        let now = context.pointee.nowMilliseconds
        for index in expiredSearches.indices where !expiredSearches[index].isPaused(at: now) && takesWrites {
            var search = expiredSearches[index]
            defer { expiredSearches[index] = search }
            let selection = search.selection
            if search.run(on: node, { removeExpired(selection, in: $0) }) { return true }
            let hasRoom = !node.memory.isOverLimit
            // Without eviction a pause means rejected writes, so a search that has made room is worth its cost.
            if canEvict || !hasRoom { search.pause(at: now, canEvict: canEvict) }
            if hasRoom { return true }
        }
        return false
    }

    private mutating func removeExpired(_ selection: ExpiredSelection, in index: Int) -> (buckets: Int, keys: Int) {
        if reserved.contains(index) { return (0, 0) }
        locking.acquire(index)
        defer { locking.release(index) }
        guard partitions[index].pointee.phase.takesClients else { return (0, 0) }
        let buckets = partitions[index].pointee.removal.search(
            &partitions[index].pointee, for: selection, bucketsMax: ExpiredSearch.bucketsPerPartition, &context.pointee)
        defer { node.memory.report(partitions[index]) }
        return (buckets, removeSelected(index))
    }

    /// Evicts one key. Returns the bytes freed, or nil if there is nothing to evict.
    mutating func evictOne() -> Int? {
        guard let best = evictions.choose(on: node, locking: locking, skipping: reserved, context) else { return nil }
        locking.acquire(best.partition)
        defer { locking.release(best.partition) }
        guard partitions[best.partition].pointee.phase.takesClients else { return 0 }
        let before = partitions[best.partition].pointee.usedBytes
        best.evict(from: partitions[best.partition], context)
        // Publish the counters at once, so that a client that misses the key finds the eviction counted in INFO.
        publishCounts()
        commitOne(best.partition)
        if unindexed.contains(best.partition) { indexWrittenKeys(in: best.partition) }
        node.memory.report(partitions[best.partition])
        return before - partitions[best.partition].pointee.usedBytes
    }
}
