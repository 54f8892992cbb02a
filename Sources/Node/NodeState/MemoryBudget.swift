/// The memory that data and clients use, `maxmemory`, and the settings that decide how memory is reclaimed.
import A2Base
import A2Keyspace
import A2Options
import Synchronization

public struct MemoryBudget: ~Copyable, Sendable {
    @usableFromInline let limit = Atomic<Int>(0)
    /// `limit`, or the ceiling of `MemoryPressure` while that is lower.
    private let enforcedLimit = Atomic<Int>(0)
    private let ceiling = Atomic<Int>(.max / 2)
    private let pressureLevel = Atomic(MemoryPressure.Level.calm)
    private let consumerBytes = Guarded<[MemoryShares.Consumer: Int]>([:])
    /// This limit and the next three are copies of the limits in `MemoryShares`, which explains them.
    private let mergedLimit = Atomic<Int>(.max / 2)
    private let workingLimit = Atomic<Int>(.max / 2)
    private let residentLimit = Atomic<Int>(.max / 2)
    private let processLimit = Atomic<Int>(.max / 2)
    /// The resident memory that neither data, clients nor grants explained at the last reading.
    private let overhead = Atomic<Int>(0)
    /// The size of the state transfers from peers that are postponed for lack of memory.
    public let unmergedBytes = Atomic<Int>(0)
    /// For each peer, the size of this node's data at which that peer will be full. `lowestPeerLimit` is their minimum.
    private let peerLimits = Guarded<[UInt8: Int]>([:])
    private let lowestPeerLimit = Atomic<Int>(.max)
    /// Writes change `data` and read the limits, so it has a cache line to itself.
    private let paddingBefore = InlineArray<7, UInt64>(repeating: 0)
    private let data = Atomic<Int>(0)
    private let paddingAfter = InlineArray<7, UInt64>(repeating: 0)
    /// The part of `dataBytes` that is in strong keyspaces.
    public let strongBytes = Atomic<Int>(0)
    private let peak = Atomic<Int>(0)
    /// Memory of clients: incomplete requests, queued commands and replies.
    public let clientBytes = Atomic<Int>(0)
    /// A client's buffers count in `clientBytes` from this size on. Smaller buffers are treated as a fixed cost of each
    /// connection, which `maxclients` bounds.
    public let uncountedClientBytes = Atomic<Int>(64 << 10)
    private let granted = Atomic<Int>(0)
    /// The sum of all grants since the start.
    public let grantedTotalBytes = Atomic<Int>(0)
    /// The estimated memory of the table of CLIENT TRACKING.
    let trackedBytes = Atomic<Int>(0)
    /// Client writes refused because memory is full.
    public let writesRefused = Atomic<UInt64>(0)
    /// DEBUG SET-ACTIVE-EXPIRE 0 stops the sweep; reads still hide expired keys.
    public let sweepsExpired = Atomic<Bool>(true)
    /// The last attempt to evict found nothing.
    private let hasEvictionFailed = Atomic<Bool>(false)
    private let policy = Atomic<Int>(0)
    private let samples = Atomic<Int>(5)
    private let frequencyLogFactor = Atomic<Int>(10)
    private let frequencyDecayMinutes = Atomic<Int>(1)
    private let arenaTotals = Guarded(ArenaStatistics())
    /// The current round of reporting key reads to the peers; see `ReadExchange`. The peer thread sets it, and
    /// `refresh` copies it to each loop.
    public let reportRound = Guarded(ReportRound.off)
    /// The source of the partitions' memory pages, kept for partitions that are created after the start.
    public let pages: PageSource
    public let hasTier: Bool
    /// The last attempt to spill found the tier full, or nothing eligible.
    private let isSpillingStuck = Atomic<Bool>(false)
    /// The number of strong keyspaces that may have values to spill. Only a keyspace's own runner can spill them.
    public let spillingKeyspaces = Atomic<Int>(0)
    private let ineligible = Atomic<Int>(0)
    private let unsettled = Atomic<Int>(0)
    /// Since when unsettled values have kept memory above `Spiller.Level.writer`; otherwise zero.
    private let unsettledSinceMilliseconds = Atomic<Int64>(0)
    private let isSettling = Atomic<Bool>(false)

    init(pages: PageSource) {
        self.pages = pages
        hasTier = pages.coldStore != nil
    }

    /// `maxmemory`, or the limit that memory pressure has imposed on a node without one; 0 means no limit. Inlined,
    /// because every write reads it.
    @inlinable @inline(__always)
    public var limitBytes: Int { limit.load(ordering: .relaxed) }

    /// Memory of keys, values and tables in all partitions, as of the last upkeep. Under a limit, it is never off by more
    /// than a thousandth of that limit.
    public var dataBytes: Int { data.load(ordering: .relaxed) }

    @inline(__always)
    public var pressure: MemoryPressure.Level { pressureLevel.load(ordering: .relaxed) }

    /// Makes writes and merges wait until the next reading of the pressure, unless they are refused anyway.
    public func holdWrites() { if pressure != .full { pressureLevel.store(.holding, ordering: .relaxed) } }

    public var evictionPolicy: EvictionPolicy {
        EvictionPolicy(rawValue: policy.load(ordering: .relaxed)) ?? .noEviction
    }

    public var evictionSamples: Int { samples.load(ordering: .relaxed) }

    /// Memory of data and clients, and its maximum over all calls.
    public func usedAndPeakBytes() -> (used: Int, peak: Int) {
        let used = dataBytes + clientBytes.load(ordering: .relaxed)
        return (used, max(peak.max(used, ordering: .relaxed).newValue, used))
    }

    /// Adds the change of the partition's memory since its last report to `dataBytes`. The caller holds the partition's
    /// lock.
    public func report(_ partition: UnsafeMutablePointer<Partition>) {
        let change = partition.pointee.takeUnreportedBytes()
        if change != 0 { data.add(change, ordering: .relaxed) }
    }

    /// `report` for each write. It leaves small changes to later writes or to upkeep, because all threads share the total.
    public func reportIfSignificant(_ partition: UnsafeMutablePointer<Partition>) {
        report(changeBytes: partition.pointee.takeUnreportedBytes(bytesMin: limitBytes / 1024 / Slots.partitionCount))
    }

    /// The totals of all arenas at the last upkeep.
    public var arenas: ArenaStatistics { arenaTotals.withLock { $0 } }

    /// Updates `arenas`, and with a tier `ineligibleBytes`, from this partition. The caller holds the partition's lock.
    public func reportArena(_ partition: UnsafeMutablePointer<Partition>) {
        report(partition.pointee.arenaStatistics, of: partition)
        if hasTier { add(partition.pointee.takeUnreportedIneligible()) }
    }

    private func report(_ current: ArenaStatistics, of partition: UnsafeMutablePointer<Partition>) {
        let former = exchange(&partition.pointee.reportedArena, with: current)
        if former != current { arenaTotals.withLock { $0.replace(former, with: current) } }
    }

    /// Adds a change to `dataBytes`, for data that is not counted in any partition.
    public func report(changeBytes: Int) { if changeBytes != 0 { data.add(changeBytes, ordering: .relaxed) } }

    /// Removes the partition's memory from all totals. Call before the partition is destroyed.
    public func withdraw(_ partition: UnsafeMutablePointer<Partition>) {
        report(partition)
        report(ArenaStatistics(), of: partition)
        add(partition.pointee.takeUnreportedIneligible(isEnding: true))
        data.subtract(partition.pointee.usedBytes, ordering: .relaxed)
    }

    /// Whether a cache keyspace of this size has to give up keys. It does so before the node reaches its limit, and so
    /// before CRDT keys are evicted, as long as it is larger than they are or they cannot be evicted.
    public func needsEviction(fromCacheOfBytes bytes: Int) -> Bool {
        guard isAbove(.writer), evictionPolicy != .noEviction, !canSpill else { return false }
        let crdtBytes = dataBytes - strongBytes.load(ordering: .relaxed)
        return bytes >= crdtBytes || hasEvictionFailed.load(ordering: .relaxed) || isFullForStrongKeys
    }

    /// Whether writes to strong keys have to be refused for lack of memory. Only a cache keyspace evicts. Under an
    /// eviction policy the node is always near its limit, so their writes are refused only once evicting CRDT keys has
    /// stopped making room.
    public var isFullForStrongKeys: Bool {
        if pressure == .full { return true }
        guard isOverLimit else { return false }
        // The ceiling can fall far below the data at once, and eviction needs a moment to follow it.
        let isEvicting = !hasTier && !hasEvictionFailed.load(ordering: .relaxed)
        return !makesRoom || (isEvicting ? dataBytes - limitBytes > limitBytes / 8 : isOutOfBounds)
    }

    private var isOutOfBounds: Bool { dataBytes - enforcedBytes > min(limitBytes / 8, ceilingBytes - enforcedBytes) }

    /// The memory at which the node evicts, spills or refuses writes; 0 for none.
    public var enforcedBytes: Int { enforcedLimit.load(ordering: .relaxed) }
    private var ceilingBytes: Int { ceiling.load(ordering: .relaxed) }
    public var mergedBytesMax: Int { min(mergedLimit.load(ordering: .relaxed), ceilingBytes) }

    public func share(of consumer: MemoryShares.Consumer) -> Int { consumerBytes.withLock { $0[consumer] ?? 0 } }

    /// Whether the node frees memory by itself when it needs some.
    public var makesRoom: Bool { evictionPolicy != .noEviction || canSpill }

    /// The minimum memory use of an empty node.
    private static let ownBytes = 1024

    /// Whether data and clients together take more than `enforcedBytes`; false without a limit.
    public var isOverLimit: Bool {
        let limit = enforcedBytes
        return limit > 0 && dataBytes + clientBytes.load(ordering: .relaxed) + Self.ownBytes > limit
    }

    /// Whether memory is full and neither eviction nor spilling will free any. It is for code that cannot evict because
    /// it holds partitions. `isOverLimit` would not do: a full cache is above its limit most of the time, since other
    /// loops and peers write too.
    public var isExhausted: Bool {
        if pressure == .full { return true }
        return isOverLimit && !canSpill && (evictionPolicy == .noEviction || hasEvictionFailed.load(ordering: .relaxed))
    }

    public func noteEviction(hasFailed: Bool) {
        if hasEvictionFailed.load(ordering: .relaxed) != hasFailed {
            hasEvictionFailed.store(hasFailed, ordering: .relaxed)
        }
    }

    /// Whether the data exceeds its limit by 1/32 or more. A smaller excess is tolerated, because evictions replicate,
    /// and those that a peer has already made may remove the excess when they arrive.
    public var isFarOverLimit: Bool {
        let limit = enforcedBytes
        return limit > 0 && dataBytes - limit >= limit / 32
    }

    /// The memory that requests and replies can take before the process reaches its limit.
    public var spareBytes: Int { workingBytes - dataBytes - trackedBytes.load(ordering: .relaxed) - grantedBytes }

    /// The memory for data, requests and replies together.
    public var workingBytes: Int { min(workingLimit.load(ordering: .relaxed), ceilingBytes + ceilingBytes / 64) }

    /// The limit of the table of CLIENT TRACKING. It is long-lived, so it gets only a part of the memory that data will
    /// not need.
    var trackedBytesMax: Int { max((workingBytes - max(dataBytes, enforcedBytes)) / 4, 4 << 20) }

    /// How much an index may grow. It has a margin beyond `mergedBytesMax`, which the writes of peers can reach.
    public var roomForIndexesBytes: Int { indexRetryBytes + indexMarginBytes }

    /// The free memory without the margin of `roomForIndexesBytes`. An abandoned index is built again only if it fits
    /// into this.
    var indexRetryBytes: Int { mergedLimit.load(ordering: .relaxed) - dataBytes }

    /// How much strong keyspaces may still grow once the node takes no more data from its peers.
    var strongMarginBytes: Int { max(min(indexMarginBytes / 2, 32 << 20), 1 << 20) }

    private var indexMarginBytes: Int {
        max(workingLimit.load(ordering: .relaxed) - mergedLimit.load(ordering: .relaxed), 0) / 2
    }

    /// Whether the node has no memory left for the writes of peers: the data exceeds `mergedBytesMax`, or the pressure
    /// is `full`.
    @inline(__always)
    public var isFullOfMerges: Bool { dataBytes > mergedBytesMax || pressure == .full }

    /// Whether the node makes room for what its peers send. Values that wait to settle count as room, because only the
    /// messages of the peers settle them.
    public var makesRoomForPeers: Bool { makesRoom && !isExhausted || isFullOfUnsettledValues && pressure != .full }

    /// How much more data the peers may add; negative beyond the limit.
    public var roomForPeersBytes: Int { makesRoomForPeers ? .max / 2 : mergedBytesMax - dataBytes }

    /// Records a peer's `roomForPeersBytes`; nil if the peer has no limit or no link. The peer's data is assumed to
    /// grow like this node's.
    public func note(roomBytes: Int?, ofPeer peer: UInt8) {
        peerLimits.withLock { limits in
            limits[peer] = roomBytes.map { $0 > 0 ? dataBytes + min($0, .max / 4) : .min }
            lowestPeerLimit.store(limits.values.min() ?? .max, ordering: .relaxed)
        }
    }

    /// The peers that have no room left, in ascending order.
    public var fullPeers: [UInt8] {
        guard case let bytes = dataBytes, bytes > lowestPeerLimit.load(ordering: .relaxed) else { return [] }
        return peerLimits.withLock { $0.filter { bytes > $0.value }.keys.sorted() }
    }

    /// Whether memory is too full to merge the frames of peers. A later state transfer then brings their writes.
    @inline(__always)
    public var stallsPeers: Bool { isFullOfMerges && !makesRoomForPeers }

    /// Whether there is memory to merge a peer's state of this size. A full node still merges small states, because
    /// only they bring the peers' deletions. With `isStaged`, the state is in memory and has lowered the ceiling
    /// already.
    public func admitsState(bytes: Int, isStaged: Bool = false) -> Bool {
        let limit = mergedLimit.load(ordering: .relaxed)
        if pressure == .full { return bytes < limit / 16384 }
        let room = limit - dataBytes
        return bytes <= roomForPeersBytes || isStaged && bytes <= room || bytes < limit / 1024 && -room < limit / 32
    }

    /// The limit of all clients' memory. It allows for one request of the size that is always granted, whose buffer may
    /// be twice as large.
    private var clientBytesMax: Int {
        max(RequestMemory.sharedBytesMax(limitBytes, dataBytes, spareBytes), 2 * RequestMemory.bytesMin)
    }

    /// Whether the clients hold more than they may together, so that one of them has to be closed.
    public var areClientsOverLimit: Bool { clientBytes.load(ordering: .relaxed) > clientBytesMax }

    /// Whether the clients hold so much that large requests have to wait in their sockets.
    public var areClientsNearLimit: Bool { clientBytes.load(ordering: .relaxed) > clientBytesMax / 2 }

    /// The most data that client memory pressure may evict. Client buffers are temporary, whereas an evicted key is
    /// lost on every node.
    public var evictableBytes: Int { dataBytes - enforcedBytes / 2 }

    /// Whether the clients hold about half of `maxmemory` or more. A cache refuses writes for their buffers only then,
    /// however low the ceiling is, because running the writes is what frees those buffers.
    public var areClientsOverHalfOfLimit: Bool {
        clientBytes.load(ordering: .relaxed) + Self.ownBytes > limitBytes / 2
    }

    /// Whether a client may send a large argument. With an eviction policy or a tier, the command makes its own room.
    public var hasRoomForArguments: Bool {
        if clientBytes.load(ordering: .relaxed) > max(spareBytes, 3 * RequestMemory.bytesMin) { return false }
        if !makesRoom { return !isOverLimit }
        let limit = limitBytes
        return limit == 0 || clientBytes.load(ordering: .relaxed) <= limit / 2
    }

    public func countRefusedWrite() { writesRefused.add(1, ordering: .relaxed) }

    // MARK: Grants

    public var grantedBytes: Int { granted.load(ordering: .relaxed) }

    /// The most that `grant` would give now. A full node still runs one request of `RequestMemory.bytesMin` at a time.
    public func grantableBytes(for purpose: MemoryGrant.Purpose) -> Int { grantsMax(for: purpose) - grantedBytes }

    private var usedBytes: Int {
        dataBytes + clientBytes.load(ordering: .relaxed) + trackedBytes.load(ordering: .relaxed)
    }

    /// The ceiling of `MemoryPressure` has a floor that protects the data, so it does not reflect all of the overhead.
    private var freeBytes: Int {
        residentLimit.load(ordering: .relaxed) - overhead.load(ordering: .relaxed) - usedBytes
    }

    private var freeWorkingBytes: Int { min(workingBytes - usedBytes, freeBytes) }

    /// How much data has to go before a grant of `missingBytes` more than now is possible. The present grants do not
    /// count, because they end soon.
    public func excessBytes(forMissing missingBytes: Int) -> Int {
        missingBytes - grantedBytes + max(RequestMemory.bytesMin - freeWorkingBytes, 0)
    }

    private func grantsMax(for purpose: MemoryGrant.Purpose) -> Int {
        let residentBytesMax = residentLimit.load(ordering: .relaxed)
        let bytes = max(freeWorkingBytes, RequestMemory.bytesMin)
        guard purpose == .removal else { return bytes }
        let setAsideBytes = max(residentBytesMax - workingLimit.load(ordering: .relaxed), 0) / 2
        let reserveBytes = processLimit.load(ordering: .relaxed) - residentBytesMax
        return bytes + min(setAsideBytes, max(freeBytes - bytes, 0) + reserveBytes / 2)
    }

    /// Raises a grant of `heldBytes` to `bytes`. It never waits, so the caller may hold partitions. Returns false, and
    /// changes nothing, if the memory is not free.
    public func grant(_ bytes: Int, held heldBytes: inout Int, for purpose: MemoryGrant.Purpose) -> Bool {
        guard bytes > max(heldBytes, MemoryGrant.ungrantedBytesMax) else { return true }
        let totalMax = grantsMax(for: purpose)
        guard bytes <= totalMax else { return false }
        // A caller that grows in small steps does not touch the counter each time.
        let stepBytes = min(MemoryGrant.ungrantedBytesMax / 4, totalMax - grantedBytes)
        let wanted = heldBytes > 0 ? max(bytes, heldBytes + stepBytes) : bytes
        guard granted.add(wanted - heldBytes, ordering: .relaxed).newValue <= totalMax else {
            granted.subtract(wanted - heldBytes, ordering: .relaxed)
            return false
        }
        grantedTotalBytes.wrappingAdd(wanted - heldBytes, ordering: .relaxed)
        heldBytes = wanted
        return true
    }

    public func endGrant(held heldBytes: inout Int) {
        guard heldBytes > 0 else { return }
        let left = granted.subtract(exchange(&heldBytes, with: 0), ordering: .relaxed).newValue
        invariant(left >= 0, "more memory is returned than was granted")
    }

    // MARK: The tier

    public var tier: ColdStore? { pages.coldStore }

    /// The data in memory and in the tier.
    public var storedBytes: Int { dataBytes + (tier?.statistics.liveBytes ?? 0) }

    /// The memory that the latest rounds of spilling found not eligible for the tier.
    public var ineligibleBytes: Int { ineligible.load(ordering: .relaxed) }

    public var unsettledBytes: Int { unsettled.load(ordering: .relaxed) }

    func add(_ change: IneligibleMemory) {
        if change.bytes != 0 { ineligible.add(change.bytes, ordering: .relaxed) }
        if change.unsettledBytes != 0 { unsettled.add(change.unsettledBytes, ordering: .relaxed) }
    }

    /// The tier has room, and much of the memory is in values that cannot move there until they settle.
    public var isFullOfUnsettledValues: Bool {
        hasTier && unsettledBytes > limitBytes / 16 && isAbove(.writer) && tier?.room != .full
    }

    /// Whether the writes of clients have to wait until unsettled values have settled and can be spilled. The writes of
    /// peers must not wait, because their messages settle those values.
    public var awaitsSettling: Bool { isSettling.load(ordering: .relaxed) }

    /// The longest time that writes wait for values to settle. After that, a member is assumed to be down.
    private static let settlingMillisecondsMax: Int64 = 5000

    private func reviewSettling(isStuck: Bool, nowMilliseconds: Int64) {
        let former = unsettledSinceMilliseconds.load(ordering: .relaxed)
        var since = former != 0 && isAbove(.writer) ? former : 0
        if since == 0, isStuck, isFullOfUnsettledValues { since = nowMilliseconds }
        if since != former { unsettledSinceMilliseconds.store(since, ordering: .relaxed) }
        let waits = since != 0 && abs(nowMilliseconds - since) < Self.settlingMillisecondsMax
        if waits != awaitsSettling { isSettling.store(waits, ordering: .relaxed) }
    }

    public var canSpill: Bool { hasTier && !isSpillingStuck.load(ordering: .relaxed) }

    public func isAbove(_ level: Spiller.Level) -> Bool {
        let limit = enforcedBytes
        return limit > 0
            && dataBytes + clientBytes.load(ordering: .relaxed) + Self.ownBytes > limit - limit / 100
                * (100 - level.rawValue)
    }

    /// Whether new data has to wait until the tier's disk has caught up.
    @inline(__always)
    public var awaitsTier: Bool { hasTier && isAbove(.writer) && tier?.room == .behind }

    /// Records the outcome of spilling CRDT keys, and returns the outcome for the whole node: it is not `stuck` while
    /// strong keyspaces may still spill, or values are about to settle.
    public func noteSpilling(_ outcome: Spiller.Outcome, nowMilliseconds: Int64) -> Spiller.Outcome {
        let isLeftToRunners =
            outcome == .stuck && spillingKeyspaces.load(ordering: .relaxed) > 0 && tier?.room != .full && !isOutOfBounds
        reviewSettling(isStuck: outcome == .stuck && !isLeftToRunners, nowMilliseconds: nowMilliseconds)
        let isStuck = outcome == .stuck && !isLeftToRunners && !awaitsSettling
        if isSpillingStuck.load(ordering: .relaxed) != isStuck { isSpillingStuck.store(isStuck, ordering: .relaxed) }
        return outcome == .stuck && !isStuck ? .relieved : outcome
    }

    // MARK: Settings

    func adopt(_ settings: Settings) {
        let shares = settings.memoryShares
        consumerBytes.withLock { bytes in
            for consumer in MemoryShares.Consumer.allCases { bytes[consumer] = shares.bytes(for: consumer) }
            limit.store(settings.integer(.maxmemory), ordering: .relaxed)
            enforceCeiling()
        }
        mergedLimit.store(shares.mergedBytesMax, ordering: .relaxed)
        workingLimit.store(shares.workingBytesMax, ordering: .relaxed)
        residentLimit.store(shares.residentBytesMax, ordering: .relaxed)
        processLimit.store(shares.processBytes, ordering: .relaxed)
        samples.store(settings.integer(.maxmemorySamples), ordering: .relaxed)
        policy.store(Self.policy(named: settings.text(.maxmemoryPolicy)).rawValue, ordering: .relaxed)
        frequencyLogFactor.store(settings.integer(.lfuLogFactor), ordering: .relaxed)
        frequencyDecayMinutes.store(settings.integer(.lfuDecayTime), ordering: .relaxed)
    }

    /// Applies a new reading of the memory pressure. On a node without `maxmemory`, a non-nil `impliedBytes` becomes
    /// the limit; returns true in that case.
    func adopt(_ pressure: MemoryPressure, residentBytes: Int, impliedBytes: Int?) -> Bool {
        // How much of the granted memory has been allocated is unknown, so the former overhead is kept if it is within
        // these bounds.
        let overheadMax = max(residentBytes - usedBytes, 0)
        let overheadMin = max(overheadMax - grantedBytes, overhead.load(ordering: .relaxed))
        overhead.store(min(overheadMin, overheadMax), ordering: .relaxed)
        pressureLevel.store(pressure.level, ordering: .relaxed)
        return consumerBytes.withLock { _ in
            let implied = limitBytes == 0 ? impliedBytes : nil
            if let implied { limit.store(implied, ordering: .relaxed) }
            ceiling.store(pressure.ceilingBytes, ordering: .relaxed)
            enforceCeiling()
            return implied != nil
        }
    }

    /// Call under the lock of `consumerBytes`. The limit stays about 3% below the ceiling, to leave room for the writes
    /// that peers have accepted at the same time.
    private func enforceCeiling() { enforcedLimit.store(min(limitBytes, ceilingBytes / 33 * 32), ordering: .relaxed) }

    private static func policy(named name: String) -> EvictionPolicy {
        switch name {
        case "allkeys-lru": .allKeysLRU
        case "allkeys-lfu": .allKeysLFU
        case "allkeys-random": .allKeysRandom
        case "volatile-lru": .volatileLRU
        case "volatile-lfu": .volatileLFU
        case "volatile-random": .volatileRandom
        case "volatile-ttl": .volatileTTL
        default: .noEviction
        }
    }

    /// Updates an event loop's copy of the eviction settings. Called once per tick.
    public func refresh(_ access: inout AccessClock) {
        access.countsFrequency = evictionPolicy.countsFrequency
        access.logFactor = frequencyLogFactor.load(ordering: .relaxed)
        access.decayMinutes = frequencyDecayMinutes.load(ordering: .relaxed)
        access.round = reportRound.withLock { $0 }
    }
}
