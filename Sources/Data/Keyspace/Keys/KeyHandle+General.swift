/// The general write path, for keys whose history a plain record cannot handle.
///
/// Operations are composed into one `Delta` against the key's state, which is then applied with the same merge that
/// peers use.
import A2Base
import A2CRDT

extension KeyHandle {
    /// The whole state of the cell in general form, whether it has expired or not.
    public var state: KeyState {
        if let entry = slot?.entry { return entry.isDeletedByDraft ? KeyState() : partition.pointee.state(of: entry) }
        var state = KeyState()
        packedCell()?.withEntry { state = partition.pointee.state(of: $0) }
        return state
    }

    /// Applies the operations as one write and appends its record. Returns false, and changes nothing, if they are
    /// invalid for the current value.
    @discardableResult
    func compose(_ operations: [KeyOperation], keepsEpoch: Bool = false) -> Bool {
        if operations.count == 1, add(operations[0]) { return true }
        _ = partition.pointee.stampForWrite(&context.pointee)
        var author = partition.pointee.causal.author(at: context.pointee.nowMilliseconds)
        author.keepsEpoch = keepsEpoch
        if let collection, place.part == .element { author.horizon = collection.pointee.flaggedHorizon }
        if !keepsEpoch, case .clear? = operations.first, let entry = slot?.entry {
            author.keepsEpoch = partition.pointee.causal.skipsEpoch(deleting: entry, at: author.nowMilliseconds)
        }
        var before = state
        var delta = Delta()
        for operation in operations {
            guard delta.compose(operation, before: before, author: author) else { return false }
        }
        // The ledger cells of a restored quota are new writes, not restored values.
        if context.pointee.draftYields, database < Limits.databasesMax { delta.base?.yields = true }
        if author.dependencies != nil {
            partition.pointee.causal.rememberUnseen(delta, of: DatabaseKey(place), by: author)
        }
        if slot?.entry.kind == .general {
            // Drop this copy of the state: with a second reference, the merge would copy the patches.
            before = KeyState()
            let isMerged = InPlaceString(self)?.merge(delta, stamp: author.stamp) { $0.apply(delta, author: author) }
            if isMerged != true { become(state.applying(delta, author: author)) }
        } else {
            become(before.applying(delta, author: author))
        }
        if !delta.isEmpty { RecordCodec.append(delta, place, to: &context.pointee.records) }
        return true
    }

    /// Writes the operation as an `Addition`. Returns false, and changes nothing, if that is not possible.
    private func add(_ operation: KeyOperation) -> Bool {
        guard partition.writesPlainRecords else { return false }
        let stamp = partition.pointee.stampForWrite(&context.pointee)
        var addition: Addition?
        let isAdded = GeneralState.add(to: self, stamp: stamp) { state in
            addition = state.addition(of: operation, by: partition.pointee.causal.author(at: nowMilliseconds))
            return addition
        }
        if isAdded, let addition { RecordCodec.append(addition.delta, place, to: &context.pointee.records) }
        return isAdded
    }

    /// Stores the state that a local or remote write has produced.
    func become(_ state: KeyState) {
        state.store(for: self)
        announceChange()
    }

    func generalSet(_ value: NewValue, _ deadline: Int64?) {
        compose([.set(value.view.array, deadline.map { .at($0) } ?? .none)])
        if case .block(let block) = value { block.release() }
    }

    func generalIncrement(by amount: Int64) throws(IncrementFailure) -> Int64 {
        let (sum, overflow) = try integer(of: liveEntry()).addingReportingOverflow(amount)
        if overflow { throw .overflow }
        guard compose([.increment(amount)]) else { throw .notANumber }
        return sum
    }

    /// The current value as an integer, for INCR; 0 for a missing key. Throws if the value is not an integer.
    func integer(of live: SlotPosition?) throws(IncrementFailure) -> Int64 {
        guard let entry = live?.entry else { return 0 }
        switch value(of: entry) {
        case .missing: return 0
        case .wrongType: throw .wrongType
        case .integer(let number): return number
        case .bytes(let view):
            guard let number = view.canonicalInteger else { throw .notANumber }
            return number
        case .shared: throw .notANumber
        }
    }

    /// INCRBYFLOAT: adds, and returns the new value as Redis writes it; valid until the next write.
    public func incrementFloat(by amount: LongDouble) throws(IncrementFailure) -> ByteView {
        let value = peek()
        if case .wrongType = value { throw .wrongType }
        var present: LongDouble = 0
        var exact: Amount?
        if let view = bytes(of: value) {
            if !isStandalone { exact = Amount(rounding: view) }
            guard let number = LongDouble(text: view) else { throw .notANumber }
            present = number
        }
        guard let text = (present + amount).humanText else { throw .overflow }
        deleteLosers()
        if drafts {
            draftIncrementFloat(to: text)
        } else if let exact, let sum = text.withView({ Amount(decimal: $0) }), sum.units.magnitude < Amount(.max).units,
            add(.count(sum - exact))
        {
            context.pointee.text.removeAll()
            context.pointee.text.append(text)
            return context.pointee.text.view
        } else {
            guard compose([.incrementFloat(amount)]) else { throw .overflow }
            let sum = text.withView { Amount(decimal: $0) }
            if exact == nil && present != 0 || (sum?.units.magnitude ?? .max) >= Amount(.max).units { claimOverwrite() }
        }
        return bytes(of: peek()) ?? .empty
    }

    func generalDeadline(_ milliseconds: Int64?) {
        let wasRaw = liveEntry()?.entry.isRaw ?? false
        compose([.setDeadline(milliseconds)])
        // The value is unchanged, so keep its encoding.
        if wasRaw, let entry = liveEntry()?.entry, entry.kind == .bytes || entry.kind == .marked {
            entry.isRaw = true
        }
    }

    /// Returns the new length of the value.
    func generalPatch(_ operation: PatchOperation) -> Int {
        let wasThere = exists
        compose([.patches([operation])])
        // APPEND to a missing key stores the value as SET would.
        if case .append = operation, !wasThere {
            return liveEntry().map { $0.entry.valueLength(at: nowMilliseconds) } ?? 0
        }
        if let entry = liveEntry()?.entry, entry.kind == .bytes { entry.isRaw = true }
        if let length = lengthUnderLateAppends { return length }
        // Build the visible copy of a large string now: this write has a memory grant for it, and the next read would
        // not.
        if let entry = liveEntry()?.entry, entry.kind == .general,
            entry.general.takeUnretainedValue().stateBytes > 1 << 20
        {
            return bytes(of: value(of: entry))?.count ?? 0
        }
        return liveEntry().map { $0.entry.valueLength(at: nowMilliseconds) } ?? 0
    }

    /// The visible value, of any type.
    public var visible: VisibleValue? {
        if let collection = peekCollection() { return collection.visible }
        if isBehindCollection { return nil }
        return state.visible(at: nowMilliseconds).map { .string($0) }
    }

    /// The visible deadline; nil for none, or for a missing key.
    public var visibleDeadline: Int64? {
        if let owner = shownCollection() { return owner.collection.deadline }
        if isBehindCollection { return nil }
        return state.deadline(at: nowMilliseconds)
    }
}

extension Partition {
    /// The state of a cell in general form, whether it has expired or not.
    mutating func state(of entry: Entry) -> KeyState {
        let stamp = entry.isDrafted ? draftStamp : entry.stamp
        switch entry.kind {
        case .general, .counter, .marked: return entry.unsettledState ?? KeyState()
        case .collection: return KeyState()
        case .cold: preconditionFailure("a value is read that has not been loaded")
        case .bytes, .shared, .integer:
            let isSettled = stamp <= settleCut || isStandalone
            return KeyState(value: entry.text, stamp: stamp, deadline: entry.effectiveDeadline, isSettled: isSettled)
        }
    }
}

extension KeyState {
    /// Stores this as the key's state, in the most compact lossless form.
    func store(for handle: KeyHandle) {
        var state = self
        let partition = handle.partition
        let isStandalone = handle.isStandalone
        let settleCut = handle.partition.pointee.settleCut
        let position = handle.slot
        let isMarks = handle.collection != nil && handle.place.part == .deadline
        let isHeld =
            !isStandalone && !isMarks
            && (handle.decidesContest(state) || handle.isBehindHorizon
                || handle.context.pointee.audience.isFollowed(handle.database)
                    && (state.effectiveDeadline ?? .max) <= settleCut.unixMilliseconds)
        if isMarks {
            state.settleMarks(isStandalone ? state.modified : settleCut, expiredBy: isStandalone ? .min : nil)
        } else if isStandalone {
            state.settle(state.modified, expiredBy: .min)
        } else if !isHeld {
            state.settle(settleCut)
        }
        let spent = state.spentResets
        if let own = partition.pointee.causal.ownReset(among: spent) { state.dropReset(own) }
        if state.isBlank {
            // A remove that arrived before its targets finds nothing, but still counts as a remove.
            partition.pointee.resurrectedKeys.noteVanishing(state.modified)
            if let position { partition.pointee.discard(position, handle.table, handle.hash) }
            return
        }
        if let compact = state.compact {
            compact.value.withView {
                handle.putPlain($0, deadline: compact.deadline, stamp: compact.dot, position: position)
            }
            return
        }
        let waits = !isStandalone && state.modified > settleCut
        if waits, !isMarks, var counter = CompactCounter(state),
            counter.store(at: position, for: handle)
        {
            return
        }
        if isMarks || waits && state.cell.exists, MarkedValue.with(state, { $0.store(at: position, for: handle) }) {
            return
        }
        if waits, ConcurrentValues.store(state, at: position, for: handle) { return }
        if !spent.isEmpty {
            partition.pointee.spentResets.enqueue(
                state.spentResets, of: handle, modified: state.modified, former: position?.entry)
        }
        if !state.cell.exists, !state.lifetime.isBlank, !isMarks {
            partition.pointee.noteOrphan(handle.place, modified: state.modified)
        }
        let entry = handle.shape(
            position, kind: .general, valueLength: 8, deadline: state.effectiveDeadline, stamp: state.modified)
        partition.pointee.give(state, to: entry)
        // Only cells with increments or resets need records of their own; a whole-collection clear suffices for all
        // others.
        if state.cell.hasIncrements || !state.cell.resets.isEmpty { handle.collection?.pointee.mayHaveHistories = true }
        handle.table.pointee.setGone(entry, !isMarks && !state.exists(at: handle.nowMilliseconds))
        // Queue the cell if it has yet to settle, or was held back from settling. Any other state stays as it is until
        // the next write.
        if waits {
            partition.pointee.unsettled.insert(DatabaseKey(handle.place), due: state.modified)
        } else if isHeld {
            partition.pointee.collections.contestedCells.insert(DatabaseKey(handle.place))
        }
    }
}
