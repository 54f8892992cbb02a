/// The queue of compact counters and marked values that wait to settle into plain values.
///
/// A counter is queued once, by hash, when an increment creates it; a flag in its entry records that. When the cut
/// passes its queued stamp it settles, or is requeued if it was written since. A hot key is thus examined once per
/// advance of the cut, not once per write.
import A2Base
import A2CRDT

struct WaitingCounters {
    struct Place {
        let hash: UInt64
        /// The tick of the counter's latest write when it was queued.
        let tick: UInt64
        let database: UInt8
        /// The type and key hash of the containing collection; `.string` for a key's own value.
        let type: ValueType
        let keyHash: UInt64

        func written(at stamp: Stamp) -> Place {
            Place(hash: hash, tick: stamp.tick, database: database, type: type, keyHash: keyHash)
        }
    }

    /// The slice size: a bounded fraction of the queue, so that an active counter is usually settled by its next write
    /// instead of being made plain first.
    var slice: Int { min(max(count / 16, Self.sliceMin), Self.sliceMax) }

    private static let sliceMin = 64
    private static let sliceMax = 512

    private var line: [Place] = []
    private var head = 0
    private var pruning = PruningPace()

    var isEmpty: Bool { head == line.count }
    var count: Int { line.count - head }
    var footprintBytes: Int { line.capacity * MemoryLayout<Place>.stride }

    @inline(__always)
    mutating func append(_ place: Place) {
        if head > 64, head * 2 > line.count { compact() }
        line.append(place)
    }

    /// Drops the places of counters that are gone, and all but the first place of a counter that was created again.
    mutating func prune(in partition: borrowing Partition) {
        guard pruning.isDue(count: count, liveMax: partition.owningEntries) else { return }
        compact()
        var counters: [Entry] = []
        line.removeAll { place in
            if let owner = place.owner(in: partition.tables), owner.isClosed {
                // In a closed collection, the key's entry carries the `waits` flag of the lifetime marks.
                guard owner.waits, place.hash == partition.tables[0].deadlineHash else { return true }
                owner.waits = false
                counters.append(owner)
                return false
            }
            guard let table = place.table(in: partition.tables) else { return true }
            let before = counters.count
            // With its flag cleared, the counter is not found again from a later place.
            while let entry = place.waitingSlot(table)?.entry {
                entry.waits = false
                if entry.kind == .counter || entry.kind == .marked { counters.append(entry) }
            }
            return counters.count == before
        }
        if line.capacity > 4 * line.count { line = line.map { $0 } }
        for entry in counters { entry.waits = true }
        pruning.note(kept: count)
    }

    @inline(never)
    private mutating func compact() {
        line.removeSubrange(0..<head)
        head = 0
    }

    /// Pops the first item if the cut has passed it.
    mutating func next(_ cut: Stamp) -> Place? {
        guard head < line.count, line[head].tick <= cut.tick else { return nil }
        let place = line[head]
        head += 1
        if head == line.count {
            if line.capacity > 32 { line = [] } else { line.removeAll(keepingCapacity: true) }
            head = 0
        }
        return place
    }

    /// Prefetches the entries of the next eight items, and the buckets of the eight after them.
    func prefetch(upTo cut: Stamp, isFirst: Bool, _ tables: UnsafeMutablePointer<Table>) {
        func isDue(_ index: Int) -> Bool { line[index].tick <= cut.tick && line[index].type == .string }
        let middle = min(head + 8, line.count)
        let end = min(head + 16, line.count)
        for index in (isFirst ? head : middle)..<end where isDue(index) {
            tables[Int(line[index].database)].prefetchBucket(line[index].hash)
        }
        for index in head..<middle where isDue(index) {
            tables[Int(line[index].database)].prefetchEntry(line[index].hash, secondLineOffset: 64)
        }
    }
}

extension KeyHandle {
    /// Settles the counter or marked value in its compact form. Returns false, and changes nothing, if the general path
    /// is needed.
    fileprivate func settleCompactly(_ position: SlotPosition) -> Bool {
        guard position.entry.kind == .counter else {
            var value = MarkedValue(position.entry)
            return value.settleAndStore(at: position, for: self)
        }
        let entry = position.entry
        let cut = partition.pointee.isStandalone ? entry.stamp : partition.pointee.settleCut
        if isKeptUnsettled { return false }
        // The usual case needs no decoding: only the visible value is left.
        if entry.stamp <= cut, entry.counterExists, !entry.hasDeadline, !entry.counterHasDeadlineMarks {
            let shown = entry.counterShown
            shape(position, kind: .integer, valueLength: 8, deadline: nil, stamp: entry.stamp).integer = shown
            return true
        }
        var counter = CompactCounter(entry)
        return counter.settle(cut) && counter.store(at: position, for: self)
    }
}

extension WaitingCounters.Place {
    @inline(__always)
    init(_ handle: KeyHandle, tick: UInt64) {
        let collection = handle.collection
        self.init(
            hash: handle.hash, tick: tick, database: UInt8(truncatingIfNeeded: handle.database),
            type: collection?.pointee.type ?? .string,
            keyHash: collection.map { handle.partition.pointee.hash(of: $0.pointee.owner.key) } ?? 0)
    }

    /// The entry of the cell's collection, if that still exists. `tables` are the partition's; borrowing the partition
    /// itself would copy it.
    fileprivate func owner(in tables: UnsafeMutablePointer<Table>) -> Entry? {
        if type == .string { return nil }
        let table = tables + Int(database)
        return table.pointee.find(keyHash) {
            $0.valueType == type && A2Base.keyHash($0.key, seed: table.pointee.hashSeed) == keyHash
        }?.entry
    }

    /// The table that holds the cell; nil if the cell's collection no longer exists, or is closed.
    func table(in tables: UnsafeMutablePointer<Table>) -> UnsafeMutablePointer<Table>? {
        if type == .string { return tables + Int(database) }
        return owner(in: tables).flatMap { $0.isClosed ? nil : $0.collection.looseCells }
    }

    fileprivate func waitingSlot(_ table: UnsafeMutablePointer<Table>) -> SlotPosition? {
        // The cell of a collection's deadline has no name. Its tag differs from that of an element with an empty name.
        let isDeadline = type != .string && hash == table.pointee.deadlineHash
        return table.pointee.find(hash) {
            $0.waits && (isDeadline ? $0.keyLength == 0 : A2Base.keyHash($0.key, seed: table.pointee.hashSeed) == hash)
        }
    }

    /// Settles the queued cells that have this item's hash. One that was written after the cut goes to the end of the
    /// queue.
    func settle(upTo cut: Stamp, _ partition: inout Partition, _ context: inout ExecutionContext) {
        if let owner = owner(in: partition.tables), owner.waits {
            if settlesClosed(owner, upTo: cut, &partition) { return }
            _ = owner.openCollection(database: Int(database), &partition)
        }
        guard let table = table(in: partition.tables) else { return }
        while let position = waitingSlot(table) {
            position.entry.waits = false
            guard position.entry.kind == .counter || position.entry.kind == .marked else { continue }
            guard position.entry.stamp <= cut else {
                position.entry.waits = true
                return partition.waitingCounters.append(written(at: position.entry.stamp))
            }
            rewrite(at: position, table: table, partition: &partition, context: &context) { handle in
                if !handle.settleCompactly(position) { handle.state.store(for: handle) }
            }
        }
    }

    /// Handles this queue item without opening the closed hash `owner`, which would cost more than its write did. That
    /// suffices for most marks, which are too recent or have nothing to drop. Returns false, and changes nothing, if
    /// the collection must be opened.
    private func settlesClosed(_ owner: Entry, upTo cut: Stamp, _ partition: inout Partition) -> Bool {
        guard owner.isClosed, ClosedCollection(owner: owner).isHashInMemory, !partition.isStandalone else {
            return false
        }
        // All fields of a closed hash are plain.
        guard hash == partition.tables[Int(database)].deadlineHash else { return true }
        let value = MarkedValue(closed: ClosedCollection(owner: owner).parts.marks)
        guard value.modified <= cut else {
            partition.waitingCounters.append(written(at: value.modified))
            return true
        }
        // A single EXPIRE is the deciding mark, so `keepDecidingMark` would leave it as it is.
        guard value.marks.count == 1, value.marks[0].flags.intersection(.roles) == .expire,
            value.marks[0].deadline > cut.unixMilliseconds, value.marks[0].deadline != Lifetime.never
        else { return false }
        owner.waits = false
        let table = partition.changeableTable(Int(database))
        if let slot = table.pointee.find(keyHash, where: { $0.address == owner.address }) {
            ClosedCollection(owner: owner).trimMarks(at: slot, &partition)
        }
        return true
    }

    /// Calls `body` with the handle of the cell at `position`. `body` must keep the cell's value, and may only change
    /// its form.
    @inline(__always)
    func rewrite(
        at position: SlotPosition, table: UnsafeMutablePointer<Table>, partition: inout Partition,
        context: inout ExecutionContext, body: (KeyHandle) -> Void
    ) {
        // Copy the name, because its entry is about to be freed.
        context.text.removeAll()
        context.text.append(position.entry.key)
        let name = context.text.view
        if let collection = partition.collection(of: table) {
            partition.touch(collection)
            if hash != table.pointee.deadlineHash {
                collection.leaveOrder(name, hash, &partition.ownedBytes)
                collection.pointee.packable.append(hash)
            }
        }
        withUnsafeMutablePointer(to: &partition) { partition in
            withUnsafeMutablePointer(to: &context) { context in
                let handle = KeyHandle(
                    partition: partition, context: context, database: Int(database),
                    collection: partition.pointee.collection(of: table), hash: hash, name: name)
                Activity.beginKey(handle.place.key, database: handle.database)
                body(handle)
                handle.noteNeighbours()
                Activity.endKey()
            }
        }
    }
}

extension CompactCounter {
    /// Loads the entry's plain number into this counter, which must be blank. Returns false if the value is not a
    /// number.
    mutating func take(plain entry: Entry, isSettled: Bool) -> Bool {
        guard let number = entry.kind == .integer ? entry.integer : entry.inlineBytes.canonicalInteger else {
            return false
        }
        modified = entry.stamp
        setBase(number, dot: entry.stamp, deadline: entry.effectiveDeadline)
        isBaseSettled = isSettled
        return true
    }

    /// Stores this as the key's state, in the most compact lossless form.
    /// `mutating`, because the compiler would otherwise copy the counter for the call.
    mutating func store(shown: Int64, at position: SlotPosition?, for handle: KeyHandle) {
        let partition = handle.partition
        if hasResets {
            let spent = spentResets
            if let own = partition.pointee.causal.ownReset(among: spent) {
                dropReset(own)
                return store(shown: shown, at: position, for: handle)
            }
            partition.pointee.spentResets.enqueue(spent, of: handle, modified: modified, former: position?.entry)
        }
        if !exists, !marks.isBlank { partition.pointee.noteOrphan(handle.place, modified: modified) }
        let deadline = deadline
        if isPlain {
            handle.shape(
                position, kind: .integer, valueLength: 8, deadline: deadline, stamp: modified
            ).integer = base
            return
        }
        if isBlank {
            if let position { partition.pointee.discard(position, handle.table, handle.hash) }
            return
        }
        let needed = bytesNeeded
        let entry: Entry
        if let present = position?.entry, present.kind == .counter, present.storedValueLength >= needed,
            present.hasDeadline == (deadline != nil)
        {
            entry = present
            entry.stamp = modified
            if let deadline { handle.setDeadline(entry, deadline) }
            handle.noteAccess(entry)
        } else {
            entry = handle.shape(
                position, kind: .counter, valueLength: needed, deadline: deadline, stamp: modified)
        }
        write(to: entry, shown: shown)
        handle.collection?.pointee.mayHaveHistories = true
        handle.table.pointee.setGone(entry, !entry.counterExists)
        if !entry.waits {
            entry.waits = true
            partition.pointee.waitingCounters.append(WaitingCounters.Place(handle, tick: modified.tick))
        }
    }

    /// Like `store(shown:at:for:)`, but computes the visible value. Returns false, with nothing changed, if it
    /// overflows.
    mutating func store(at position: SlotPosition?, for handle: KeyHandle) -> Bool {
        guard let shown else { return false }
        store(shown: shown, at: position, for: handle)
        return true
    }

    /// Converts a counter to the general form, which can represent a partly expired value.
    static func generalize(_ position: SlotPosition, _ handle: KeyHandle) {
        let partition = handle.partition
        if let collection = handle.collection {
            collection.leaveOrder(position.entry, handle.hash, &partition.pointee.ownedBytes)
        }
        let state = CompactCounter(position.entry).state
        let entry = handle.shape(
            position, kind: .general, valueLength: 8, deadline: state.effectiveDeadline, stamp: state.modified)
        partition.pointee.give(state, to: entry)
        if !partition.pointee.isStandalone { partition.pointee.unsettled.insert(DatabaseKey(handle.place)) }
    }
}
