/// Drops the resets of removed increments without waiting for the settle cut.
///
/// An increment carries the whole sum of its run, so a reset has to stay for as long as that run may go on. Only its author
/// can continue a run. A reset is spent when no part of its run is live. It goes once the author has applied everything that
/// this node had applied to the cell: the author's next increment then begins a new run. Without this, every deleted, evicted
/// or expired counter would keep its entry while any member is away.
import Base
import CRDT

struct SpentResets {
    struct Reset {
        let cell: WaitingCounters.Place
        let dot: Stamp
    }

    /// By the author of the run and the cell's latest tick, so an absent author delays no other.
    private var queue = StampQueue<Reset>()

    var isEmpty: Bool { queue.count == 0 }
    var count: Int { queue.count }
    var footprintBytes: Int { queue.count * MemoryLayout<(Stamp, Reset)>.stride }

    /// Resets of one partition that are looked at in one step.
    static let sliceMax = 512

    mutating func insert(_ dot: Stamp, of cell: WaitingCounters.Place) {
        queue.insert(Reset(cell: cell, dot: dot), awaiting: Stamp(tick: cell.tick, replica: dot.replica))
    }

    fileprivate mutating func next(where isReady: (Reset) -> Bool) -> Reset? {
        queue.pop(whereItem: isReady)?.item
    }
}

extension Partition {
    /// The spent reset that the frame being written may drop at once: this replica will not continue the run.
    func ownReset(among spent: [Stamp]) -> Stamp? {
        if draftStamp.isZero || receiver.faults.contains(.resetsWaitForAll) { return nil }
        return spent.first { $0.replica == replica && $0 <= latestOwnStamp }
    }

    /// To be called before a cell is stored. `former` is its entry until now, whose spent resets are in the queue already.
    mutating func enqueue(spent: [Stamp], of handle: KeyHandle, modified: Stamp, former: Entry?) {
        if spent.isEmpty || isStandalone || receiver.faults.contains(.resetsWaitForAll) { return }
        let known = former?.spentResets ?? []
        let cell = WaitingCounters.Place(handle, tick: modified.tick)
        for dot in spent where !known.contains(dot) { spentResets.insert(dot, of: cell) }
    }

    /// One slice. Returns whether there may be more to drop at once.
    ///
    /// `hasOwnPast`: every frame that this replica ever wrote is here. Otherwise a peer may yet bring back one that continues
    /// a run.
    @discardableResult
    public mutating func dropSpentResets(hasOwnPast: Bool, _ context: inout ExecutionContext) -> Bool {
        if spentResets.isEmpty { return false }
        // Storing a cell may add to the queue, and the test for the next reset reads the partition.
        var ready: [SpentResets.Reset] = []
        var waiting = SpentResets()
        swap(&waiting, &spentResets)
        while ready.count < SpentResets.sliceMax,
            let reset = waiting.next(where: { mayDrop($0.dot, cellTick: $0.cell.tick, hasOwnPast) })
        {
            ready.append(reset)
        }
        swap(&waiting, &spentResets)
        let leavesAccessAlone = context.leavesAccessAlone
        context.leavesAccessAlone = true
        for reset in ready { drop(reset, hasOwnPast, &context) }
        context.leavesAccessAlone = leavesAccessAlone
        settleTouched(.zero)
        return ready.count == SpentResets.sliceMax
    }

    private func mayDrop(_ dot: Stamp, cellTick: UInt64, _ hasOwnPast: Bool) -> Bool {
        if cellTick <= settleCut.tick || receiver.faults.contains(.dropsResetsEarly) { return true }
        let author = dot.replica
        if author == replica { return hasOwnPast && dot <= latestOwnStamp }
        // The increments that it removes may still be on their way.
        guard receiver.versions.covers(dot) else { return false }
        // Heartbeats speak for an author that writes nothing here. Its frames also cover what an absent member wrote after
        // its last fence.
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

    private mutating func drop(_ reset: SpentResets.Reset, _ hasOwnPast: Bool, _ context: inout ExecutionContext) {
        let (cell, dot) = (reset.cell, reset.dot)
        guard let table = table(of: cell),
            let position = table.pointee.find(
                cell.hash, where: { $0.isUnsettled && hash(of: $0.key) == cell.hash && $0.spentResets.contains(dot) })
        else { return }
        let entry = position.entry
        guard mayDrop(dot, cellTick: entry.stamp.tick, hasOwnPast) else {
            return spentResets.insert(dot, of: cell.written(at: entry.stamp))
        }
        let hasExpired = entry.isGone && entry.hasDeadline && collection(of: table) == nil
        rewrite(position, table, cell, &context) { handle in
            var counter = entry.kind == .counter && !handle.isKeptUnsettled ? CompactCounter(entry) : nil
            counter?.dropReset(dot)
            if let counter, handle.partition.pointee.store(counter, at: position, for: handle) {
                // The compact forms do not look at the clock.
                if hasExpired, let stored = handle.slot?.entry { table.pointee.setGone(stored, true) }
                return
            }
            var state = handle.partition.pointee.state(of: entry)
            state.dropReset(dot)
            handle.partition.pointee.store(state, for: handle)
        }
    }
}

extension Entry {
    fileprivate var spentResets: [Stamp] {
        switch kind {
        case .counter: CompactCounter(self).spentResets
        case .general: general.takeUnretainedValue().state.spentResets
        case .bytes, .shared, .integer, .marked, .collection: []
        }
    }
}
