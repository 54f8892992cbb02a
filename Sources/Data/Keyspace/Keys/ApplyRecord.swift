/// Applies SET, DEL, INCR and EXPIRE. The author, a peer and log replay all use the same function.
///
/// The callers differ in what the record's author had observed, and in their surrounding steps:
///
///     author              observed all     checks type and overflow before; writes record and reply after
///     peer's frame        frame's context  checks order and all records before; advances the version vector after
///     standalone replay   observed all     skips what the snapshot has; advances the clock and the own stamp after
///
/// The entry is changed in place, with no other allocation. A standalone node keeps plain values, because its writes
/// are stable at once. With peers an increment turns a number into a compact counter. Other cases take the general
/// path, `KeyState.merge`; both paths produce the same state.
import A2Base
import A2CIntrinsics
import A2CRDT

/// The writes in the partition that a record's author had observed.
protocol ObservedWrites {
    func covers(_ dot: Stamp) -> Bool
    /// The stable cut that the record's frame announces; nil if this node is writing that frame.
    var frameCut: Stamp? { get }
}

extension FrameContext: ObservedWrites {
    var frameCut: Stamp? { cut }
}

/// The author has seen everything that is here.
struct SeenAll: ObservedWrites {
    @inline(__always)
    func covers(_ dot: Stamp) -> Bool { true }

    var frameCut: Stamp? { nil }
}

extension PlainRecord {
    @inline(__always)
    var isSetOrDelete: Bool { lifetime == nil && !increments && resetCount == 0 }

    /// Whether the record, written at `stamp`, leaves nothing of a plain value written at `old`, because its author had
    /// observed it. True if there is no value. This decides for entries and for packed cells.
    @inline(__always)
    func replaces<Author: ObservedWrites>(
        _ old: Stamp?, stamp: Stamp, author: borrowing Author, partition: UnsafeMutablePointer<Partition>
    ) -> Bool {
        guard let old else { return true }
        guard clears, old < stamp else { return false }
        if old <= partition.pointee.settleCut { return true }
        return author.covers(old)
    }
}

extension UnsafeMutablePointer<Partition> {
    /// Writes seen beyond the version vector must be listed in a local record, which needs the general path.
    @inline(__always)
    var writesPlainRecords: Bool { !pointee.holdsAhead && pointee.faults.isDisjoint(with: .lifetimeRules) }
}

extension KeyHandle {
    /// Applies a record written at `stamp` to the entry at `position`, which may have expired. Returns false, and
    /// changes nothing, if the general path is needed.
    ///
    /// `block` optionally holds the record's value; its reference passes to the key.
    @inline(__always)
    func apply<Author: ObservedWrites>(
        _ record: PlainRecord, stamp: Stamp, author: borrowing Author, position: SlotPosition?,
        block: CountedBlock? = nil
    ) -> Bool {
        assert(position?.entry.kind != .cold || record.isSetOrDelete, "a record needs a value that is not loaded")
        if record.lifetime != nil { return applyWithLifetime(record, stamp: stamp, author: author, position: position) }
        if let entry = position?.entry {
            if entry.isUnsettled {
                if entry.kind == .marked {
                    return replaceMarked(record, stamp: stamp, author: author, position: position, block: block)
                }
                guard entry.kind == .counter, !isStandalone else { return false }
                if extendRun(entry, record, stamp) { return true }
                return applyToCounter(record, stamp: stamp, author: author, position: position, block: block)
            }
            if record.isSetOrDelete {
                guard record.replaces(entry.stamp, stamp: stamp, author: author, partition: partition) else {
                    return false
                }
                replaceAll(at: position, record: record, stamp: stamp, block: block)
                return true
            }
        } else if record.isSetOrDelete {
            replaceAll(at: nil, record: record, stamp: stamp, block: block)
            return true
        }
        if isStandalone { return add(record, stamp, position) }
        return applyToCounter(record, stamp: stamp, author: author, position: position, block: block)
    }

    /// SET and DEL: replaces the previous state entirely.
    @inline(always)
    private func replaceAll(
        at position: SlotPosition?, record: PlainRecord, stamp: Stamp, block: CountedBlock?
    ) {
        if record.setsBase {
            putPlain(record.value, deadline: record.deadline, stamp: stamp, position: position, block: block)
        } else if let position {
            partition.pointee.discard(position, table, hash)
        }
    }

    // MARK: lifetime marks

    @inline(never)
    private func applyWithLifetime<Author: ObservedWrites>(
        _ record: PlainRecord, stamp: Stamp, author: borrowing Author, position: SlotPosition?
    ) -> Bool {
        if record.setsBase { return false }
        var value = MarkedValue()
        let entry = position?.entry
        if let entry, entry.kind == .marked {
            value = MarkedValue(entry)
        } else if let entry, entry.kind == .bytes, entry.inlineBytes.canonicalInteger == nil {
            value = MarkedValue(plain: entry, isSettled: entry.stamp <= partition.pointee.settleCut)
        } else if entry != nil || record.place.part == .element {
            if isStandalone || entry?.kind == .general { return false }
            return applyToCounter(record, stamp: stamp, author: author, position: position, block: nil)
        }
        if record.clears || record.increments || record.resetCount > 0 || !value.losers.isEmpty { return false }
        if value.isSetSettled, stamp <= (value.winner?.dot ?? .zero) { return false }
        value.modified = max(value.modified, stamp)
        return record.apply(to: &value.marks, stamp: stamp, cut: author.frameCut ?? partition.pointee.announcedCut)
            && value.settleAndStore(at: position, for: self)
    }

    /// SET and DEL of a marked value.
    @inline(never)
    private func replaceMarked<Author: ObservedWrites>(
        _ record: PlainRecord, stamp: Stamp, author: borrowing Author, position: SlotPosition?, block: CountedBlock?
    ) -> Bool {
        let author = copy author
        guard let entry = position?.entry, record.clears, !record.increments, record.resetCount == 0,
            entry.stamp < stamp, MarkedValue(entry).isRemoved(by: { author.covers($0) })
        else { return false }
        replaceAll(at: position, record: record, stamp: stamp, block: block)
        return true
    }

    /// Stores a value that needs no history.
    @inline(__always)
    func putPlain(
        _ value: ByteView, deadline: Int64?, stamp: Stamp, position: SlotPosition?, block: CountedBlock? = nil
    ) {
        if block == nil, value.count < Limits.sharedValueBytesMin {
            let entry = shape(position, kind: .bytes, valueLength: value.count, deadline: deadline, stamp: stamp)
            a2_memory_copy(entry.valueAddress, value.start, value.count)
            return
        }
        let block = block ?? .copying(value)
        let entry = shape(position, kind: .shared, valueLength: 8, deadline: deadline, stamp: stamp)
        entry.block = block
        partition.pointee.ownedBytes += block.footprintBytes
    }

    // MARK: INCR on a standalone node

    @inline(__always)
    private func add(_ record: PlainRecord, _ stamp: Stamp, _ position: SlotPosition?) -> Bool {
        guard record.runStart.isZero, !record.setsBase, record.resetCount == 0 else { return false }
        guard let entry = position?.entry, !record.clears else {
            shape(position, kind: .integer, valueLength: 8, deadline: nil, stamp: stamp).integer = record.amount
            return true
        }
        let present: Int64
        switch entry.kind {
        case .integer: present = entry.integer
        case .bytes:
            guard let number = entry.inlineBytes.canonicalInteger else { return false }
            present = number
        case .shared, .cold, .general, .counter, .marked, .collection: return false
        }
        let (sum, overflow) = present.addingReportingOverflow(record.amount)
        if overflow { return false }
        if entry.kind == .integer {
            entry.integer = sum
            entry.stamp = stamp
            noteAccess(entry)
            return true
        }
        let deadline = entry.effectiveDeadline
        shape(position, kind: .integer, valueLength: 8, deadline: deadline, stamp: stamp).integer = sum
        return true
    }

    // MARK: with peers

    /// Applies an increment that continues one of the counter's runs, in place. Returns false, and changes nothing, if
    /// the record does more, the run is missing, a sum overflows, or the key has expired.
    @inline(__always)
    private func extendRun(_ entry: Entry, _ record: PlainRecord, _ stamp: Stamp) -> Bool {
        guard !record.clears, !record.setsBase, record.resetCount == 0, !record.runStart.isZero else { return false }
        let replica = stamp.replica
        for index in 0..<entry.counterPartCount {
            let run = entry.counterPart(index)
            guard run.start == record.runStart, run.last.replica == replica, run.last < stamp else { continue }
            if entry.hasDeadline, entry.isGone || partition.pointee.hasSettledPast(entry) { return false }
            let (more, overflow) = record.runSum.subtractingReportingOverflow(run.sum)
            let (shown, shownOverflow) = entry.counterShown.addingReportingOverflow(more)
            if overflow || shownOverflow { return false }
            entry.extendCounterRun(index, last: stamp, sum: record.runSum)
            entry.counterShown = shown
            entry.stamp = max(entry.stamp, stamp)
            noteAccess(entry)
            return true
        }
        return false
    }

    /// The remaining cases: converting a number to a counter, starting a run, and applying resets.
    @inline(never)
    private func applyToCounter<Author: ObservedWrites>(
        _ record: PlainRecord, stamp: Stamp, author: borrowing Author, position: SlotPosition?, block: CountedBlock?
    ) -> Bool {
        let settleCut = partition.pointee.settleCut
        if let entry = position?.entry, entry.hasDeadline, partition.pointee.hasSettledPast(entry) { return false }
        var counter = CompactCounter()
        guard !isKeptUnsettled, load(&counter, under: record, author, position) else { return false }
        counter.modified = max(counter.modified, stamp)
        if record.clears {
            let author = copy author
            counter.clear { author.covers($0) }
        }
        for index in 0..<record.resetCount {
            let reset = record.reset(index)
            guard counter.raise(reset.dot, sum: reset.sum) else { return false }
        }
        if record.setsBase {
            guard counter.baseDot.isZero else { return false }
            guard let number = record.value.canonicalInteger else {
                guard counter.isBlank, !record.increments, counter.modified == stamp else { return false }
                replaceAll(at: position, record: record, stamp: stamp, block: block)
                return true
            }
            counter.setBase(number, dot: stamp, deadline: record.deadline)
        }
        if record.increments {
            let start = record.runStart.isZero ? stamp : record.runStart
            guard counter.insert(start: start, last: stamp, sum: record.runSum) else { return false }
        }
        let cut = author.frameCut ?? partition.pointee.announcedCut
        guard record.apply(to: &counter.marks, stamp: stamp, cut: cut), counter.settle(settleCut),
            let shown = counter.shown
        else { return false }
        counter.store(shown: shown, at: position, for: self)
        return true
    }

    /// Loads the entry into a blank counter. Returns false if it cannot be one and this record does not remove it.
    private func load<Author: ObservedWrites>(
        _ counter: inout CompactCounter, under record: PlainRecord, _ author: borrowing Author,
        _ position: SlotPosition?
    ) -> Bool {
        guard let entry = position?.entry else { return true }
        let settleCut = partition.pointee.settleCut
        if entry.kind == .counter {
            counter.take(entry)
            // The counter may have settled completely since it was last accessed.
            return counter.modified > settleCut || counter.settle(settleCut)
        }
        if record.replaces(entry.stamp, stamp: .distantFuture, author: author, partition: partition) {
            counter.modified = entry.stamp
            return true
        }
        let isSettled = partition.pointee.isStandalone || entry.stamp <= partition.pointee.settleCut
        return entry.kind != .shared && counter.take(plain: entry, isSettled: isSettled)
    }
}

extension Partition {
    /// Whether the settle cut has passed the entry's deadline, so that settling drops the expired parts.
    @inline(__always)
    func hasSettledPast(_ entry: Entry) -> Bool { entry.deadlineMilliseconds <= settleCut.unixMilliseconds }
}
