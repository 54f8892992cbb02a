/// One of a node's 256 partitions: the keys of 64 consecutive hash slots, their hybrid logical clock and causal
/// context.
///
/// A strong keyspace has all its keys in one further `Partition`. A partition is the unit of locking. Callers hold the
/// lock; nothing here deals with threads. A write takes a stamp from the clock, is applied, and leaves its record in
/// the execution context. After the command, the executor encodes the records as a frame, the unit of logging and
/// replication, and closes the draft.
import A2Base
import A2CIntrinsics
import A2CRDT

public struct Partition: ~Copyable {
    public let index: Int
    let hashSeed: UInt64
    /// One per logical database.
    let tables: UnsafeMutablePointer<Table>
    public let databaseCount: Int
    /// Whether clients are blocked on keys of this partition. `hasTrackers` says whether clients track its keys for
    /// caching. The executor maintains both.
    public var hasWaiters = false
    public var hasTrackers = false
    public var phase = HoldingPhase.confirmed
    /// The keys written during an anti-entropy comparison of the partition; nil while none runs.
    var writtenKeys: WrittenKeys?
    /// Set if the node skips a write or drops a key of this partition.
    var quarantine: Quarantine?
    /// Keys that a client watches, and whether they were written since.
    var watches: WatchList
    public var indexes = PartitionIndexes()

    public let pages: PageSource
    var arena: Arena
    var compaction = Compaction()

    public var causal: CausalState
    public var claims = ClaimJournal()
    var deletions = RecentDeletions()
    /// Tracks keys whose stamps do not reveal an earlier remove.
    var resurrectedKeys = ResurrectedKeys()
    /// Keys in general form, to be settled when the cut moves.
    var unsettled = WaitingKeys()
    /// Counters that have not settled.
    var waitingCounters = WaitingCounters()
    var spentResets = SpentResets()
    var packer = PatchPacker()
    var collections = CollectionList()
    /// This partition's part of the draft.
    var draftedKeys = Chain()
    var draftedFlushes = Chain()
    var digestCache = DigestCache()
    /// Nil until the first range scan.
    var names: OrderedNames?

    /// Bytes that entries own and `Arena.liveBytes` does not count: shared blocks, histories and collections.
    var ownedBytes = 0
    /// Bytes of cached visible values in general states.
    var shownBytes = 0
    /// Entries that hold something the arena cannot free by itself, or a history.
    var owningEntries = 0
    /// The memory usage last added to the node's total.
    private var reportedBytes = 0
    public var reportedArena = ArenaStatistics()
    /// Bytes of all tables' bucket arrays.
    var tableBytes = 0
    /// A table has grown or lost an entry. While this is false, maintenance need not look at the tables of all
    /// databases.
    var mayResizeTables = false

    var deadlines = DeadlineIndex()
    let sweep = ExpirySweep()
    public let removal = ExpiredRemoval()
    var sample = DeadlineSample()
    public var readReports = ReadReports()
    public var quotas = QuotaBook()
    var cold = ColdKeys()
    private let addressOnly = AddressOnly()

    public init(
        index: Int, replica: Replica, databases: Int = Limits.storedDatabases, hashSeed: UInt64,
        pages: PageSource = .heap
    ) {
        self.index = index
        causal = CausalState(replica)
        self.hashSeed = hashSeed
        watches = WatchList(seed: hashSeed)
        self.pages = pages
        databaseCount = databases
        arena = Arena(pages: pages)
        tables = .allocate(capacity: databases)
        for database in 0..<databases { (tables + database).initialize(to: Table(hashSeed: hashSeed)) }
    }

    deinit {
        // Entries that own memory are freed one by one; the arena frees the rest.
        collections.releaseAbandoned(pages)
        for borrowed in cold.borrowed { Self.releaseOwned(borrowed.stub, pages) }
        for database in 0..<databaseCount {
            if owningEntries > 0 {
                var position: UInt64? = 0
                while let at = position {
                    position = tables[database].visit(at) { Self.releaseOwned($0.entry, pages) }
                }
            }
            tables[database].releaseArrays(pages)
        }
        tables.deinitialize(count: databaseCount)
        tables.deallocate()
    }

    /// Exchanges the cells and their bookkeeping with another partition of the same node. The causal state and the
    /// clients' registrations stay, and so does the address of the tables, from which loops prefetch without the lock.
    mutating func exchangeCells(with other: inout Partition) {
        precondition(hashSeed == other.hashSeed && databaseCount == other.databaseCount, "partitions of two nodes")
        for database in 0..<databaseCount {
            swap(&changeableTable(database).pointee, &other.changeableTable(database).pointee)
        }
        swap(&arena, &other.arena)
        swap(&compaction, &other.compaction)
        swap(&resurrectedKeys, &other.resurrectedKeys)
        swap(&unsettled, &other.unsettled)
        swap(&waitingCounters, &other.waitingCounters)
        swap(&spentResets, &other.spentResets)
        swap(&packer, &other.packer)
        swap(&collections, &other.collections)
        swap(&names, &other.names)
        swap(&cold.borrowed, &other.cold.borrowed)
        swap(&cold.recordBytes, &other.cold.recordBytes)
        swap(&ownedBytes, &other.ownedBytes)
        swap(&shownBytes, &other.shownBytes)
        swap(&owningEntries, &other.owningEntries)
        swap(&tableBytes, &other.tableBytes)
        swap(&mayResizeTables, &other.mayResizeTables)
        swap(&deadlines, &other.deadlines)
        removal.exchangeOrphans(with: other.removal)
        swap(&quotas.counts.keys, &other.quotas.counts.keys)
        watches.markAllWritten()
        indexes.removeAll()
    }

    /// A table for mutation. Under ThreadSanitizer the compiler treats a change of `tables[database]` as an access to
    /// the whole partition, and rejects or crashes on `&arena` in the same call.
    @inline(__always)
    func changeableTable(_ database: Int) -> UnsafeMutablePointer<Table> { tables + database }

    // Hot-path readers are `mutating` so that the partition is passed by address. For a borrowing call through a
    // pointer the compiler would copy the whole partition to the stack.

    @inline(__always)
    public func hash(of key: ByteView) -> UInt64 { keyHash(key, seed: hashSeed) }

    public var hasSecretSeed: Bool { HashSeed.isSecret(hashSeed) }

    /// The number of entries in all databases, visible or not.
    public var keyCount: Int {
        var sum = 0
        for database in 0..<databaseCount { sum += tables[database].count }
        return sum
    }

    /// Memory used by keys, values, tables and unsettled history, excluding memory about to be freed.
    public var usedBytes: Int {
        mutating get { max(footprintBytes - collections.abandoned.bytes - collections.stagedBytes, 0) }
    }

    /// Memory usage including memory about to be freed.
    public var footprintBytes: Int {
        mutating get {
            arena.liveBytes + tableBytes + ownedBytes + shownBytes + unsettled.footprintBytes
                + waitingCounters.footprintBytes + spentResets.footprintBytes + quotas.footprintBytes
                + packer.footprintBytes + deadlines.footprintBytes + indexes.footprintBytes
                + causal.receiver.pendingClears.footprintBytes
        }
    }

    /// The change in `usedBytes` since it was last taken, to be added to the node's total. A change of less than
    /// `bytesMin` is left for later.
    public mutating func takeUnreportedBytes(bytesMin: Int = 0) -> Int {
        let change = usedBytes - reportedBytes
        guard abs(change) >= bytesMin else { return 0 }
        reportedBytes += change
        return change
    }

    /// Call after tables may have changed size other than by an insert.
    mutating func recountTableBytes() {
        tableBytes = 0
        for database in 0..<databaseCount { tableBytes += tables[database].bucketBytes }
    }

    /// Memory taken from the page source for entries, used or not.
    public var spanBytes: Int { arena.spanBytes }

    // MARK: The causal state, as commands read it

    @inline(__always) public var replica: Replica { causal.replica }
    @inline(__always) public var isStandalone: Bool { causal.isStandalone }
    @inline(__always) public var latestOwnStamp: Stamp { causal.latestOwnStamp }
    public var versions: VersionVector { causal.versions }
    @inline(__always) public var announcedCut: Stamp { causal.announcedCut }
    @inline(__always) public var settleCut: Stamp { causal.settleCut }
    @inline(__always) var holdsAhead: Bool { causal.holdsAhead }
    @inline(__always) var faults: Faults { causal.faults }

    #if DEBUG
        /// Disables rules, so that tests can show that each is needed.
        public mutating func leaveOut(_ faults: Faults) { causal.receiver.faults = faults }

        /// Sets the size limits of packed blocks. Call only while the partition is empty.
        public mutating func setPacking(_ packing: Packing) { collections.packing = packing }
    #endif

    /// Call when the node gets its first peer. From then on a write is stable only once every member has applied it.
    public mutating func startCounting() {
        guard isStandalone else { return }
        causal.startCounting()
        resurrectedKeys.noteRemoval(latestOwnStamp)
    }

    /// Adopts the node's cuts and fences. No cell settles until `settleWhatIsStable` is called.
    public mutating func adopt(cut: Stamp, settleCut: Stamp, fences: VersionVector) {
        let settleCut = quarantine?.admits(settleCut: settleCut, in: index) == false ? .zero : settleCut
        causal.adopt(cut: cut, settleCut: settleCut, fences: fences)
        resurrectedKeys.settle(settleCut)
        claims.trim(upTo: cut)
        if !isStandalone { deletions.settle(causal.settleCut) }
    }

    /// Makes the next export keep the stamp of every key; see `ResurrectedKeys`. Only for a partition that never has
    /// peers.
    public mutating func exportOwnStamps() { resurrectedKeys = ResurrectedKeys() }

    // MARK: Drafting a frame

    /// The stamp of the frame being drafted, zero while nothing has been written.
    @inline(__always)
    public internal(set) var draftStamp: Stamp {
        get { causal.draftStamp }
        set { causal.draftStamp = newValue }
    }

    /// A lower bound on the next stamp's time, in Unix milliseconds. It can be ahead of the wall clock after a restart
    /// or because of a peer's clock. The fixed windows of quotas follow it, and so do the generated stream ids of a
    /// node with peers.
    @inline(__always)
    public var momentMilliseconds: Int64 { causal.clock.unixMilliseconds }

    /// The current frame's stamp. The frame's first write generates it.
    @inline(__always)
    mutating func stampForWrite(_ context: inout ExecutionContext) -> Stamp {
        causal.stampForWrite(at: context.wallMilliseconds)
    }

    /// Closes the draft after its frame has been written.
    @inline(__always)
    public mutating func closeDraft() {
        assert(draftStamp > latestOwnStamp, "a frame that does not raise this replica's version")
        causal.latestOwnStamp = draftStamp
        resurrectedKeys.noteWrite(draftStamp)
        settleTouched(draftStamp, isOwnFrame: true)
        draftStamp = .zero
    }

    /// Ends a command that has written no frame. The command may have touched a collection, as SREM of a missing member
    /// does. Without this call, the next frame would count as a write of that collection.
    @inline(__always)
    public mutating func closeEmptyDraft() {
        claims.dropDrafted()
        if collections.hasPending { settleAfterReading() }
    }

    // MARK: Entries

    /// Releases an entry's memory outside the arena, when the partition is destroyed.
    static func releaseOwned(_ entry: Entry, _ pages: PageSource) {
        switch entry.kind {
        case .shared: entry.block.release()
        case .general: entry.general.release()
        case .collection: return entry.releaseCollection(pages)
        case .cold: pages.coldStore?.operations.release(Stub(entry).id)
        case .bytes, .integer, .counter, .marked: break
        }
        if entry.allocatedBytes > Arena.blockBytesMax { entry.address.deallocate() }
    }

    @inline(__always)
    static func ownsMemory(_ entry: Entry) -> Bool {
        entry.kind.rawValue >= Entry.Kind.shared.rawValue || entry.allocatedBytes > Arena.blockBytesMax
    }

    @inline(__always)
    mutating func allocate(
        kind: Entry.Kind, key: ByteView, valueLength: Int, deadline: Int64?, stamp: Stamp, access: UInt32
    ) -> Entry {
        let bytes = Entry.bytesNeeded(key: key.count, value: valueLength, deadline: deadline != nil)
        let entry = Entry(address: arena.allocate(bytes))
        entry.initialize(
            kind: kind, key: key, valueLength: valueLength, deadline: deadline, stamp: stamp, access: access)
        if Self.ownsMemory(entry) { owningEntries += 1 }
        return entry
    }

    @inline(__always)
    mutating func free(_ entry: Entry) {
        if Self.ownsMemory(entry) { return freeOwned(entry) }
        arena.free(entry.address, entry.allocatedBytes)
    }

    @inline(never)
    private mutating func freeOwned(_ entry: Entry) {
        switch entry.kind {
        case .shared:
            ownedBytes -= entry.block.footprintBytes
            entry.block.release()
        case .general: take(entry.general)
        case .cold: releaseRecord(of: Stub(entry))
        case .collection:
            if entry.hasRecord { releaseRecord(of: Stub(entry)) }
            if entry.isClosed { collections.count -= 1 } else { entry.collection.release(&self) }
            return entry.freeOwner(&self)
        case .bytes, .integer, .counter, .marked: break
        }
        freeShell(entry)
    }

    /// Frees the entry of a key that a write has removed entirely.
    mutating func discard(_ position: SlotPosition, _ table: UnsafeMutablePointer<Table>, _ hash: UInt64) {
        resurrectedKeys.noteVanishing(position.entry.stamp)
        forget(position, table, hash)
    }

    /// Removes the entry from its table and frees it.
    mutating func forget(_ position: SlotPosition, _ table: UnsafeMutablePointer<Table>, _ hash: UInt64) {
        let entry = position.entry
        if entry.isOrdered, let collection = collection(of: table) { collection.leaveOrder(entry, hash, &ownedBytes) }
        if entry.isGone { table.pointee.countGone(entry, -1) }
        if entry.hasDeadline { table.pointee.volatileCount -= 1 }
        table.pointee.remove(position, hash, &arena)
        mayResizeTables = true
        // The removed entry may have hidden another type.
        if collections.mayBeContested, collection(of: table) == nil { showWinner(table - tables, entry.key, hash) }
        free(entry)
        if table.pointee.count == 0, let collection = collection(of: table) { touch(collection) }
    }
}

/// A node's partitions, in memory laid out by the host, which places a lock beside each.
public struct PartitionArray: @unchecked Sendable {
    private let first: UnsafeMutableRawPointer
    private let strideBytes: Int

    public init(first: UnsafeMutableRawPointer, strideBytes: Int) {
        self.first = first
        self.strideBytes = strideBytes
    }

    @inline(__always)
    public subscript(index: Int) -> UnsafeMutablePointer<Partition> {
        assert(index >= 0 && index < Slots.partitionCount, "partition \(index)")
        return (first + index * strideBytes).assumingMemoryBound(to: Partition.self)
    }

    /// One partition, with the index 0, holds all keys, as in a strong keyspace.
    @inline(__always) public var isSingle: Bool { strideBytes == 0 }
    public var count: Int { isSingle ? 1 : Slots.partitionCount }

    @inline(__always)
    public func index(of key: ByteView) -> Int { isSingle ? 0 : Slots.partition(of: key) }
}

/// Prefetch hints, also usable without the lock. They take pointers because a borrowing call copies the partition.
extension UnsafeMutablePointer<Partition> {
    /// Prefetches the lock and the fields that every write uses, because the partitions together exceed a core's
    /// fastest caches.
    @inline(__always)
    public func prefetchState() {
        a2_prefetch_write(self)
        // The prefetches only compute addresses, but ThreadSanitizer counts an inout argument as a write.
        #if !A2_THREAD_SANITIZER
            withUnsafeMutablePointer(to: &pointee.causal) { a2_prefetch_write($0) }
            withUnsafeMutablePointer(to: &pointee.collections) { a2_prefetch_read($0) }
        #endif
    }

    /// Reads the table's size and address without the lock. A stale value only gives a useless hint, but
    /// ThreadSanitizer reports it.
    public func prefetchBucket(database: Int, hash: UInt64) {
        #if !A2_THREAD_SANITIZER
            pointee.tables[database].prefetchBucket(hash)
        #endif
    }

    /// Prefetches a key's entry; the table must not be replaced meanwhile. A small entry usually spans two cache lines,
    /// and an unsettled counter always does. A closed collection is longer still.
    public func prefetchEntry(database: Int, hash: UInt64) {
        pointee.tables[database].prefetchEntry(
            hash, secondLineOffset: pointee.isStandalone ? 48 : 64, isLong: !pointee.collections.isEmpty)
    }
}
