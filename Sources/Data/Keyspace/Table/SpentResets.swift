/// Drops the resets of removed increments without waiting for the settle cut.
///
/// An increment carries its run's whole sum, so a reset must stay while that run can continue, and only the run's
/// author can continue it. A reset is *spent* when no part of its run is live. It is dropped once the author has
/// applied everything that this node had applied to the cell, since the author's next increment then starts a new run.
/// Otherwise every deleted, evicted or expired counter would keep its entry while any member is unreachable.
import A2Base
import A2CRDT

struct SpentResets {
    struct Reset {
        let cell: WaitingCounters.Place
        let dot: Stamp
    }

    /// Keyed by the run's author and the cell's latest tick, so an unreachable author delays no other.
    private var queue = StampQueue<Reset>()

    var isEmpty: Bool { queue.count == 0 }
    var count: Int { queue.count }
    var footprintBytes: Int { queue.count * MemoryLayout<(Stamp, Reset)>.stride }

    /// The most resets of one partition examined in one step.
    static let sliceMax = 512

    fileprivate mutating func insert(_ dot: Stamp, of cell: WaitingCounters.Place) {
        queue.insert(Reset(cell: cell, dot: dot), awaiting: Stamp(tick: cell.tick, replica: dot.replica))
    }

    /// Queues the cell's newly spent resets. Call before storing the cell. `former` is its previous entry, whose spent
    /// resets are already queued.
    mutating func enqueue(_ spent: [Stamp], of handle: KeyHandle, modified: Stamp, former: Entry?) {
        if spent.isEmpty || handle.partition.pointee.isStandalone
            || handle.partition.pointee.faults.contains(.resetsWaitForAll)
        {
            return
        }
        let known = former?.spentResets ?? []
        let cell = WaitingCounters.Place(handle, tick: modified.tick)
        for dot in spent where !known.contains(dot) { insert(dot, of: cell) }
    }

    /// Takes from the queue, and returns, up to `sliceMax` resets that may now be dropped.
    mutating func takeReady(hasAllOwnWrites: Bool, _ causal: borrowing CausalState) -> [Reset] {
        var ready: [Reset] = []
        while ready.count < Self.sliceMax,
            let next = queue.pop(whereItem: { causal.mayDrop($0.dot, cellTick: $0.cell.tick, hasAllOwnWrites) })
        {
            ready.append(next.item)
        }
        return ready
    }
}

extension SpentResets.Reset {
    func drop(hasAllOwnWrites: Bool, _ partition: inout Partition, _ context: inout ExecutionContext) {
        guard let table = cell.table(in: partition.tables),
            let position = table.pointee.find(
                cell.hash,
                where: { $0.isUnsettled && partition.hash(of: $0.key) == cell.hash && $0.spentResets.contains(dot) })
        else { return }
        let entry = position.entry
        guard partition.causal.mayDrop(dot, cellTick: entry.stamp.tick, hasAllOwnWrites) else {
            return partition.spentResets.insert(dot, of: cell.written(at: entry.stamp))
        }
        let hasExpired = entry.isGone && entry.hasDeadline && partition.collection(of: table) == nil
        cell.rewrite(at: position, table: table, partition: &partition, context: &context) { handle in
            var counter = entry.kind == .counter && !handle.isKeptUnsettled ? CompactCounter(entry) : nil
            counter?.dropReset(dot)
            if var counter, counter.store(at: position, for: handle) {
                // Restore the gone flag, because storing a compact counter does not check its expiry.
                if hasExpired, let stored = handle.slot?.entry { table.pointee.setGone(stored, true) }
                return
            }
            var state = handle.partition.pointee.state(of: entry)
            state.dropReset(dot)
            state.store(for: handle)
        }
    }
}

extension Partition {
    /// Queues the spent resets of an element that has returned from the tier, if their turn may have come while it was
    /// there. The others are still queued, and adding them at each load would let the queue grow without a bound.
    mutating func requeueSpentResets(of entry: Entry, at place: CellPlace, hash cellHash: UInt64) {
        if isStandalone || faults.contains(.resetsWaitForAll) { return }
        for dot in entry.spentResets where causal.mayDrop(dot, cellTick: entry.stamp.tick, true) {
            let cell = WaitingCounters.Place(
                hash: cellHash, tick: entry.stamp.tick, database: UInt8(place.database), type: place.type,
                keyHash: hash(of: place.key))
            spentResets.insert(dot, of: cell)
        }
    }
}

extension CausalState {
    /// The spent reset that the current frame may drop at once, because this replica will not continue the run.
    func ownReset(among spent: [Stamp]) -> Stamp? {
        if draftStamp.isZero || faults.contains(.resetsWaitForAll) { return nil }
        return spent.first { $0.replica == replica && $0 <= latestOwnStamp }
    }

    fileprivate func mayDrop(_ dot: Stamp, cellTick: UInt64, _ hasAllOwnWrites: Bool) -> Bool {
        if cellTick <= settleCut.tick || faults.contains(.dropsResetsEarly) { return true }
        let author = dot.replica
        if author == replica { return hasAllOwnWrites && dot <= latestOwnStamp }
        // Keep the reset while the increments that it removes may still be in flight.
        guard receiver.versions.covers(dot) else { return false }
        // Heartbeats give the progress of an author that writes nothing here. The dependencies of the author's frames
        // also cover an unreachable member's writes after that member's last fence.
        let announced = members.applied(by: author)
        let told = dependencyChain.last(of: author).map { dependencyChain.origins[$0].versions } ?? VersionVector()
        func isApplied(upTo latest: Stamp) -> Bool {
            let origin = latest.replica
            // A frame that is older than the increment cannot have removed it.
            if origin == author || latest < dot { return true }
            return max(announced[origin], told[origin]).tick >= min(latest.tick, cellTick)
        }
        return isApplied(upTo: latestOwnStamp) && receiver.versions.stamps.allSatisfy(isApplied)
    }
}

extension Entry {
    fileprivate var spentResets: [Stamp] {
        switch kind {
        case .counter: CompactCounter(self).spentResets
        case .general: general.takeUnretainedValue().state.spentResets
        case .bytes, .shared, .integer, .marked, .collection, .cold: []
        }
    }
}
