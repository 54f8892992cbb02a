/// The rule of SET, DEL, INCR and EXPIRE: one function for the author, for a peer's frame and for the replay of a log.
///
/// The callers differ in what the record's author had seen of the key, and in what they do around it:
///
///     author             sees all of it    checks type and overflow before, writes record and reply after
///     a peer's frame     its context       has placed the frame and looked at all records; versions rise after
///     replay, alone      saw all of it     skips what the snapshot has; the clock and the own stamp rise after
///
/// The entry is changed in place and nothing is allocated besides it. A node that is its own only member keeps plain
/// values: what it has written is stable at once. With peers an increment makes a compact counter of a number.
/// Whatever does not fit goes by the general rules in `CRDT/Merge`; both leave the same state.
import Base
import CIntrinsics
import CRDT

/// What the author of a record had seen of the partition when it wrote it.
protocol Observation {
    func covers(_ dot: Stamp) -> Bool
    /// The cut of the record's frame; nil if this node is writing that frame.
    var frameCut: Stamp? { get }
}

extension FrameContext: Observation {
    var frameCut: Stamp? { cut }
}

/// The author has seen everything that is here.
struct SeenAll: Observation {
    @inline(__always)
    func covers(_ dot: Stamp) -> Bool { true }

    var frameCut: Stamp? { nil }
}

extension KeyHandle {
    /// Applies a record written under `stamp` to the key's entry at `position`, which is looked up whether it has expired
    /// or not. False, and nothing changed, where the general rules are needed.
    ///
    /// `block` holds the record's value where the caller has it in one; its reference passes to the key.
    @inline(__always)
    func apply<Author: Observation>(
        _ record: PlainRecord, _ stamp: Stamp, _ author: borrowing Author, _ position: SlotPosition?,
        block: CountedBlock? = nil
    ) -> Bool {
        if record.lifetime != nil { return applyWithLifetime(record, stamp, author, position) }
        if let entry = position?.entry {
            if entry.isUnsettled {
                if entry.kind == .marked { return replaceMarked(record, stamp, author, position, block) }
                guard entry.kind == .counter, !isStandalone else { return false }
                if extendRun(entry, record, stamp) { return true }
                return applyToCounter(record, stamp, author, position, block)
            }
            if !record.increments, record.resetCount == 0 {
                guard record.clears, covers(entry, stamp, author) else { return false }
                replaceAll(position, record, stamp, block)
                return true
            }
        } else if !record.increments, record.resetCount == 0 {
            replaceAll(nil, record, stamp, block)
            return true
        }
        if isStandalone { return add(record, stamp, position) }
        return applyToCounter(record, stamp, author, position, block)
    }

    /// Whether the author of a clear has seen all that a plain value says.
    @inline(__always)
    private func covers<Author: Observation>(
        _ entry: Entry, _ stamp: Stamp, _ author: borrowing Author
    ) -> Bool {
        guard entry.stamp < stamp else { return false }
        if entry.stamp <= partition.pointee.settleCut { return true }
        return author.covers(entry.stamp)
    }

    /// SET and DEL: what stood there is gone.
    @inline(__always)
    private func replaceAll(
        _ position: SlotPosition?, _ record: PlainRecord, _ stamp: Stamp, _ block: CountedBlock?
    ) {
        if record.setsBase {
            putPlain(record.value, record.deadline, stamp, position, block: block)
        } else if let position {
            partition.pointee.discard(position, table, hash)
        }
    }

    // MARK: lifetime marks

    @inline(never)
    private func applyWithLifetime<Author: Observation>(
        _ record: PlainRecord, _ stamp: Stamp, _ author: borrowing Author, _ position: SlotPosition?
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
            return applyToCounter(record, stamp, author, position, nil)
        }
        if record.clears || record.increments || record.resetCount > 0 { return false }
        if value.isSetSettled, stamp <= value.winner?.dot ?? .zero { return false }
        value.modified = max(value.modified, stamp)
        return record.apply(to: &value.marks, stamp: stamp, cut: author.frameCut ?? partition.pointee.announcedCut)
            && value.settleAndStore(at: position, for: self)
    }

    /// SET and DEL of a marked value.
    @inline(never)
    private func replaceMarked<Author: Observation>(
        _ record: PlainRecord, _ stamp: Stamp, _ author: borrowing Author, _ position: SlotPosition?,
        _ block: CountedBlock?
    ) -> Bool {
        let author = copy author
        guard let entry = position?.entry, record.clears, !record.increments, record.resetCount == 0,
            entry.stamp < stamp, MarkedValue(entry).isRemoved(by: { author.covers($0) })
        else { return false }
        replaceAll(position, record, stamp, block)
        return true
    }

    /// Stores a value that says all there is to say of the key.
    @inline(__always)
    func putPlain(
        _ value: ByteView, _ deadline: Int64?, _ stamp: Stamp, _ position: SlotPosition?, block: CountedBlock? = nil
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

    // MARK: INCR on a node that is alone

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
        case .shared, .general, .counter, .marked, .collection: return false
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

    /// A run that is here goes on.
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

    /// The rest: a number becomes a counter, a run begins, resets arrive.
    @inline(never)
    private func applyToCounter<Author: Observation>(
        _ record: PlainRecord, _ stamp: Stamp, _ author: borrowing Author, _ position: SlotPosition?,
        _ block: CountedBlock?
    ) -> Bool {
        let settleCut = partition.pointee.settleCut
        if let entry = position?.entry, entry.hasDeadline, partition.pointee.hasSettledPast(entry) { return false }
        guard !isKeptUnsettled, var counter = counter(under: record, author, position) else { return false }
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
                replaceAll(position, record, stamp, block)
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

    /// What is there as a counter; nil where it is none and does not go with this record.
    private func counter<Author: Observation>(
        under record: PlainRecord, _ author: borrowing Author, _ position: SlotPosition?
    ) -> CompactCounter? {
        guard let entry = position?.entry else { return CompactCounter() }
        let settleCut = partition.pointee.settleCut
        if entry.kind == .counter {
            var counter = CompactCounter(entry)
            // It may have settled as a whole since anything looked at it.
            return counter.modified > settleCut || counter.settle(settleCut) ? counter : nil
        }
        if record.clears, covers(entry, .distantFuture, author) {
            var counter = CompactCounter()
            counter.modified = entry.stamp
            return counter
        }
        let isSettled = partition.pointee.isStandalone || entry.stamp <= partition.pointee.settleCut
        return entry.kind == .shared ? nil : CompactCounter(plain: entry, isSettled: isSettled)
    }
}

extension Partition {
    /// Whether the entry's deadline has passed for every frame that is still to come: settling takes what it hides.
    @inline(__always)
    func hasSettledPast(_ entry: Entry) -> Bool { entry.deadlineMilliseconds <= settleCut.unixMilliseconds }
}
