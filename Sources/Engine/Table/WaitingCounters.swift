/// Compact counters and marked values on their way back to plain ones.
///
/// A counter is put in line once, with the increment that makes it one, by its hash alone; a bit in its entry
/// says that it stands there. When the cut has passed what it was written with, it settles, or goes to the end
/// if it was written since: a key that is always written is looked at once per round of the cut, not once per
/// write.
import Base
import CRDT

struct WaitingCounters {
    struct Place {
        let hash: UInt64
        /// The tick of the counter's latest write when it came to wait.
        let tick: UInt64
        let database: UInt8
        /// Of the collection that it stands in, and the hash of that one's key; `.string` for a key's own value.
        let type: ValueType
        let keyHash: UInt64

        func written(at stamp: Stamp) -> Place {
            Place(hash: hash, tick: stamp.tick, database: database, type: type, keyHash: keyHash)
        }
    }

    /// What a slice takes: a share of the line, so that a counter in use is mostly found settled by its next
    /// write instead of being made plain for it, and never long.
    var slice: Int { min(max(count / 16, Self.sliceMin), Self.sliceMax) }

    private static let sliceMin = 64
    private static let sliceMax = 512

    private var line: [Place] = []
    private var head = 0
    var pruning = PruningPace()

    var isEmpty: Bool { head == line.count }
    var count: Int { line.count - head }
    var footprintBytes: Int { line.capacity * MemoryLayout<Place>.stride }

    @inline(__always)
    mutating func append(_ place: Place) {
        if head > 64, head * 2 > line.count { compact() }
        line.append(place)
    }

    mutating func removeAll(where isStale: (Place) -> Bool) {
        compact()
        line.removeAll(where: isStale)
        if line.capacity > 4 * line.count { line = line.map { $0 } }
    }

    @inline(never)
    private mutating func compact() {
        line.removeSubrange(0..<head)
        head = 0
    }

    /// The first in line, if the cut has passed it.
    mutating func next(_ cut: Stamp) -> Place? {
        guard head < line.count, line[head].tick <= cut.tick else { return nil }
        let place = line[head]
        head += 1
        if head == line.count {
            if line.capacity > 1024 { line = [] } else { line.removeAll(keepingCapacity: true) }
            head = 0
        }
        return place
    }

    /// Shows the first of the line, for prefetching.
    @inline(__always)
    func peek(_ countMax: Int, _ cut: Stamp, _ body: (Place) -> Void) {
        for place in line[head..<min(head + countMax, line.count)] where place.tick <= cut.tick { body(place) }
    }
}

extension KeyHandle {
    /// Returns false, with nothing changed, where the general rules are needed.
    fileprivate func settleCompactly(_ position: SlotPosition) -> Bool {
        guard position.entry.kind == .counter else {
            var value = MarkedValue(position.entry)
            return value.settleAndStore(at: position, for: self)
        }
        var counter = CompactCounter(position.entry)
        let cut = partition.pointee.isStandalone ? counter.modified : partition.pointee.settleCut
        return !isKeptUnsettled && counter.settle(cut) && partition.pointee.store(counter, at: position, for: self)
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
}

extension Partition {
    /// Drops the places of counters that are gone, and all but the first of a counter that was made anew.
    mutating func pruneWaitingCounters() {
        guard waitingCounters.pruning.isDue(count: waitingCounters.count, liveMax: owningEntries) else { return }
        var waiting = WaitingCounters()
        swap(&waiting, &waitingCounters)
        var counters: [Entry] = []
        waiting.removeAll { place in
            guard let table = table(of: place) else { return true }
            let before = counters.count
            // Without its mark the counter is not found again from a later place.
            while let entry = waitingSlot(place, table)?.entry {
                entry.waits = false
                if entry.kind == .counter || entry.kind == .marked { counters.append(entry) }
            }
            return counters.count == before
        }
        for entry in counters { entry.waits = true }
        waiting.pruning.note(kept: waiting.count)
        swap(&waiting, &waitingCounters)
    }

    /// One slice.
    mutating func settleCounters(_ context: inout ExecutionContext) {
        if waitingCounters.isEmpty { return }
        let cut = isStandalone ? Stamp.distantFuture : settleCut
        // Settling counts as no use of a key.
        let leavesAccessAlone = context.leavesAccessAlone
        context.leavesAccessAlone = true
        defer { context.leavesAccessAlone = leavesAccessAlone }
        for step in 0..<waitingCounters.slice {
            if step % 8 == 0 { prefetchCounters(cut) }
            guard let place = waitingCounters.next(cut) else { return }
            if let table = table(of: place) { settleNext(place, table, cut, &context) }
        }
    }

    private mutating func prefetchCounters(_ cut: Stamp) {
        waitingCounters.peek(8, cut) {
            if $0.type == .string { tables[Int($0.database)].prefetchBucket($0.hash) }
        }
        waitingCounters.peek(8, cut) {
            if $0.type == .string { tables[Int($0.database)].prefetchEntry($0.hash, secondLineOffset: 64) }
        }
    }

    /// Nil where its collection has gone since.
    func table(of place: WaitingCounters.Place) -> UnsafeMutablePointer<Table>? {
        let table = changeableTable(Int(place.database))
        if place.type == .string { return table }
        return table.pointee.find(place.keyHash) {
            $0.kind == .collection && $0.collection.pointee.type == place.type && hash(of: $0.key) == place.keyHash
        }?.entry.collection.table
    }

    private func waitingSlot(_ place: WaitingCounters.Place, _ table: UnsafeMutablePointer<Table>) -> SlotPosition? {
        // The cell of a collection's deadline has no name. Its tag differs from that of an element with an empty name.
        let isDeadline = place.type != .string && place.hash == table.pointee.deadlineHash
        return table.pointee.find(place.hash) {
            $0.waits && (isDeadline ? $0.keyLength == 0 : hash(of: $0.key) == place.hash)
        }
    }

    private mutating func settleNext(
        _ place: WaitingCounters.Place, _ table: UnsafeMutablePointer<Table>, _ cut: Stamp,
        _ context: inout ExecutionContext
    ) {
        while let position = waitingSlot(place, table) {
            position.entry.waits = false
            guard position.entry.kind == .counter || position.entry.kind == .marked else { continue }
            if position.entry.stamp <= cut {
                settle(position, table, place, &context)
            } else {
                position.entry.waits = true
                waitingCounters.append(place.written(at: position.entry.stamp))
                return
            }
        }
    }

    private mutating func settle(
        _ position: SlotPosition, _ table: UnsafeMutablePointer<Table>, _ place: WaitingCounters.Place,
        _ context: inout ExecutionContext
    ) {
        rewrite(position, table, place, &context) { handle in
            if !handle.settleCompactly(position) { handle.partition.pointee.store(handle.state, for: handle) }
        }
    }

    /// Lends the handle of a cell that `body` stores in another form, with the same value.
    @inline(__always)
    mutating func rewrite(
        _ position: SlotPosition, _ table: UnsafeMutablePointer<Table>, _ place: WaitingCounters.Place,
        _ context: inout ExecutionContext, _ body: (KeyHandle) -> Void
    ) {
        // The name lies in the entry, which is about to be freed.
        context.text.removeAll()
        context.text.append(position.entry.key)
        let name = context.text.view
        if let collection = collection(of: table) {
            touch(collection)
            if place.hash != table.pointee.deadlineHash { leaveOrder(of: collection, name, place.hash) }
        }
        withUnsafeMutablePointer(to: &self) { partition in
            withUnsafeMutablePointer(to: &context) { context in
                let handle = KeyHandle(
                    partition: partition, context: context, database: Int(place.database),
                    collection: partition.pointee.collection(of: table), hash: place.hash, name: name)
                body(handle)
                handle.noteNeighbours()
            }
        }
    }

    /// Makes a counter the key's state, in the most compact form that says it all.
    mutating func store(_ counter: CompactCounter, shown: Int64, at position: SlotPosition?, for handle: KeyHandle) {
        if counter.hasResets {
            let spent = counter.spentResets
            if let own = ownReset(among: spent) {
                var counter = counter
                counter.dropReset(own)
                return store(counter, shown: shown, at: position, for: handle)
            }
            enqueue(spent: spent, of: handle, modified: counter.modified, former: position?.entry)
        }
        if !counter.exists, !counter.marks.isBlank { noteOrphan(handle.place, modified: counter.modified) }
        let deadline = counter.deadline
        if counter.isPlain {
            handle.shape(
                position, kind: .integer, valueLength: 8, deadline: deadline, stamp: counter.modified
            ).integer = counter.base
            return
        }
        if counter.isBlank {
            if let position { discard(position, handle.table, handle.hash) }
            return
        }
        let needed = counter.bytesNeeded
        let entry: Entry
        if let present = position?.entry, present.kind == .counter, present.storedValueLength >= needed,
            present.hasDeadline == (deadline != nil)
        {
            entry = present
            entry.stamp = counter.modified
            if let deadline { handle.setDeadline(entry, deadline) }
            handle.noteAccess(entry)
        } else {
            entry = handle.shape(
                position, kind: .counter, valueLength: needed, deadline: deadline, stamp: counter.modified)
        }
        counter.write(to: entry, shown: shown)
        handle.collection?.pointee.mayHaveHistories = true
        handle.table.pointee.setGone(entry, !entry.counterExists)
        if !entry.waits {
            entry.waits = true
            waitingCounters.append(WaitingCounters.Place(handle, tick: counter.modified.tick))
        }
    }

    /// The same from a general state. False, and nothing done, where it does not fit.
    mutating func store(_ counter: CompactCounter, at position: SlotPosition?, for handle: KeyHandle) -> Bool {
        guard let shown = counter.shown else { return false }
        store(counter, shown: shown, at: position, for: handle)
        return true
    }

    /// A plain number as a counter without increments; nil for what is no number.
    mutating func counter(plain entry: Entry) -> CompactCounter? {
        guard let number = entry.kind == .integer ? entry.integer : entry.inlineBytes.canonicalInteger else {
            return nil
        }
        return CompactCounter(
            plain: number, stamp: entry.stamp, deadline: entry.hasDeadline ? entry.deadlineMilliseconds : nil,
            isSettled: isStandalone || entry.stamp <= settleCut)
    }

    /// Gives a counter the general form, for callers that look at what a deadline has left of it.
    mutating func generalize(_ position: SlotPosition, _ handle: KeyHandle) {
        if let collection = handle.collection { leaveOrder(of: collection, position.entry, handle.hash) }
        let state = CompactCounter(position.entry).state
        let entry = handle.shape(
            position, kind: .general, valueLength: 8, deadline: state.effectiveDeadline, stamp: state.modified)
        give(state, to: entry)
        if !isStandalone { unsettled.insert(DatabaseKey(handle.place)) }
    }

    /// The stamp that a write would have now.
    @inline(__always)
    func nextStamp(_ context: borrowing ExecutionContext) -> Stamp {
        if !draftStamp.isZero { return draftStamp }
        var clock = clock
        return clock.next(unixMilliseconds: context.nowMilliseconds, replica: replica)
    }
}
