/// Builds the plain record of a local write from the entry that it changes: counter runs, resets and lifetime marks.
import A2Base
import A2CRDT

extension PlainRecord {
    /// Adds a reset for each replica's latest run, to identify the increments that the clear removes. Returns false if
    /// the record has no room for them.
    @inline(never)
    mutating func addResets(of counter: CompactCounter) -> Bool {
        for index in counter.runsInOrder where counter.isLatestRun(index) {
            guard reset(counter[index].last, sum: counter[index].sum) else { return false }
        }
        return true
    }

    /// Adds an increment to the record, and the deadline that stays in force: `deadline` if the frame sets one,
    /// otherwise the entry's. Returns false if the general path is needed.
    @inline(__always)
    mutating func addIncrement(
        _ amount: Int64, setting deadline: Int64? = nil, _ entry: Entry?, _ partition: UnsafeMutablePointer<Partition>
    ) -> Bool {
        guard addRun(amount, entry, partition) else { return false }
        let living = clears ? nil : entry
        if deadline == nil {
            guard let living, !partition.pointee.isStandalone,
                living.hasDeadline || living.kind == .counter && living.counterHasDeadlineMarks
            else { return true }
        }
        return addLifetime(setting: deadline, living, partition)
    }

    /// Adds the result of `LifetimeRules.change` for a write to this entry, no part of which has expired. Returns false
    /// if the general path is needed.
    @inline(never)
    mutating func addLifetime(setting deadline: Int64?, _ entry: Entry?, _ partition: UnsafeMutablePointer<Partition>)
        -> Bool
    {
        var set: WinningSet? = nil
        var marks: CompactLifetime = CompactLifetime()
        if let entry {
            switch entry.kind {
            case .bytes, .integer:
                set = WinningSet(dot: entry.stamp, deadline: entry.effectiveDeadline)
            case .counter:
                let counter = CompactCounter(entry)
                set = counter.winner
                marks = counter.marks
            case .marked:
                let value = MarkedValue(entry)
                set = value.winner
                marks = value.marks
            case .shared, .cold, .general, .collection: return false
            }
        }
        var fits = true
        let change = marks.change(
            setting: deadline, of: set, by: partition.pointee.replica, cut: partition.pointee.announcedCut
        ) { if !remove($0) { fits = false } }
        lifetime = change
        return fits
    }

    /// Continues this replica's run unless a member may have folded it; otherwise starts one. Returns false on
    /// overflow.
    @inline(__always)
    private mutating func addRun(_ amount: Int64, _ entry: Entry?, _ partition: UnsafeMutablePointer<Partition>) -> Bool
    {
        guard let entry else {
            clears = true
            increment(by: amount)
            return true
        }
        guard entry.kind == .counter else {
            increment(by: amount)
            return true
        }
        let replica = partition.pointee.replica
        let folded = partition.pointee.causal.foldedUpTo
        for index in 0..<entry.counterPartCount {
            let run = entry.counterPart(index)
            guard !run.isReset, run.last > folded, run.last.replica == replica else { continue }
            let (runSum, overflow) = run.sum.addingReportingOverflow(amount)
            increment(by: amount, runStart: run.start, sum: runSum)
            return !overflow
        }
        clears = !entry.counterExists
        increment(by: amount)
        return true
    }
}

extension CompactCounter {
    /// Whether this is the latest live run of its replica.
    fileprivate func isLatestRun(_ index: Int) -> Bool {
        !self[index].isReset && lastRun(of: self[index].last.replica)?.last == self[index].last
    }

    /// The indices of the parts in the order of their last stamps, which is how the general form lists runs.
    fileprivate var runsInOrder: [Int] { (0..<count).sortedInline { self[$0].last < self[$1].last } }
}
