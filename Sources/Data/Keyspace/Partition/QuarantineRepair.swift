/// The frames that make all copies of a key equal after a write was skipped, or the key dropped; see `Quarantine`.
///
/// A value that is written anew survives a concurrent removal, as every write does. So the repair writes as few cells
/// as it can, and withdraws a value again when such a removal arrives.
import A2Base
import A2CRDT

/// A record of a skipped frame, without its values.
public struct SkippedRecord: Sendable {
    let cell: DatabaseKey
    let increment: Delta.Increment?
    /// The record empties its cell or collection, and leaves no part that has the frame's stamp.
    let isRemoval: Bool

    init(_ cell: DatabaseKey, _ delta: Delta) {
        self.cell = cell
        increment = delta.increment
        isRemoval = delta.clears && delta.base == nil && delta.patches == nil && delta.increment == nil
    }
}

/// A skipped write whose repair is still to come. The state of a peer that has applied it must not bring it in.
struct UnrepairedWrite {
    let stamp: Stamp
    let targets: Set<Quarantine.Target>
    let records: [Quarantine.Target: [SkippedRecord]]

    /// Whether this write is a cause of the difference between the peer's state of a cell and this node's.
    func explains(_ theirs: KeyState, over own: KeyState, at cell: DatabaseKey, known: StateContext) -> Bool {
        let target = Quarantine.Target(cell)
        if target.isOfQuota || own.hasPart({ $0 == stamp }) { return false }
        if theirs.hasPart({ $0 == stamp }) { return true }
        guard own.earliestStamp < stamp, !theirs.hasPart({ !known.covers($0) }) else { return false }
        if targets.contains(.database(cell.database)) { return true }
        guard targets.contains(target) else { return false }
        // A target without records is a key of a flushed database, or of a frame that cannot be decoded.
        return records[target]?.contains { $0.isRemoval && ($0.cell == cell || $0.cell.part == .whole) } ?? true
    }
}

/// The writes of a repair to one key.
public struct Rewrite: Sendable {
    /// The repair's frames.
    var stamps: [Stamp]
    /// The unsettled writes whose values the repair's frames have written anew.
    let replaced: VersionVector
}

/// A peer's removal of a cell or of a whole collection. Its author had seen the replaced writes, but not the repair.
public struct OvertakenRemoval: Sendable {
    let cell: DatabaseKey
    let stamps: [Stamp]
}

/// Writes the repair frames of one partition. Valid while the partition is locked. The methods' `commit` closure must
/// end the frame that has been drafted.
public struct KeyRepair {
    private let partition: UnsafeMutablePointer<Partition>
    private let context: UnsafeMutablePointer<ExecutionContext>

    public init(_ partition: UnsafeMutablePointer<Partition>, _ context: UnsafeMutablePointer<ExecutionContext>) {
        self.partition = partition
        self.context = context
    }

    /// The keys of a database, for the repair of a skipped flush.
    public func targets(database: Int) -> [Quarantine.Target] {
        var targets: [Quarantine.Target] = []
        var position: UInt64? = 0
        while let at = position {
            position = partition.pointee.tables[database].visit(at) {
                targets.append(.init(database: database, name: $0.entry.key.array, type: $0.entry.valueType))
            }
        }
        return targets.filter { !$0.isOfQuota }
    }

    /// Replaces the key's value of one type, on all nodes, by this node's value. `records` is empty if it is not known
    /// which cells the `skipped` write has changed.
    ///
    /// Writes nothing if the value has that write, as it does if a snapshot was taken after it was applied. The new
    /// frame could crash its receivers just as the skipped one does.
    public func rewrite(
        _ key: DatabaseKey, skipped: Stamp?, records: [SkippedRecord], commit: () -> Void
    ) -> Rewrite? {
        let hasValue = withHandle(of: key) { $0.type == key.type }
        if hasValue, let skipped, withHandle(of: key, { $0.hasPart { $0 == skipped } }) { return nil }
        let cells = hasValue ? skipped.flatMap { differingCells(of: key, skipped: $0, records) } : nil
        var replaced = VersionVector()
        withHandle(of: key) { handle in
            guard hasValue else { return handle.clearEverywhere(key.type) }
            replaced = unsettledWrites(of: handle, in: cells)
            draftValues(of: handle, in: cells, corrections: skipped.map { corrections(records, at: $0) } ?? [])
        }
        let stamp = partition.pointee.draftStamp
        commit()
        for cell in cells ?? [] where !state(of: cell).exists(at: context.pointee.nowMilliseconds) {
            cell.withPlace { partition.handle($0, context).clearCell(at: $0) }
        }
        commit()
        if let skipped { for record in records { reset(record, at: skipped) } }
        commit()
        return stamp.isZero ? nil : Rewrite(stamps: [stamp], replaced: replaced)
    }

    /// The elements in which the copies of a collection can differ. Nil if that may be all of them.
    private func differingCells(of key: DatabaseKey, skipped: Stamp, _ records: [SkippedRecord]) -> [DatabaseKey]? {
        let cells = records.map(\.cell)
        guard key.type != .string, !cells.isEmpty, !cells.contains(where: { $0.part == .deadline }) else { return nil }
        // The write that creates a collection also has a clear, which removes nothing. So a clear counts only if the
        // collection has older writes.
        let hasCleared = cells.contains { $0.part == .whole } && withHandle(of: key) { $0.hasPart { $0 < skipped } }
        return hasCleared ? nil : cells.filter { $0.part == .element }
    }

    private func unsettledWrites(of handle: KeyHandle, in cells: [DatabaseKey]?) -> VersionVector {
        var writes = VersionVector()
        func note(_ stamp: Stamp) -> Bool {
            if stamp > partition.pointee.settleCut { writes.advance(to: stamp) }
            return false
        }
        if cells == nil { _ = handle.hasPart(note) }
        for cell in cells ?? [] { _ = state(of: cell).hasPart(note) }
        return writes
    }

    private typealias Correction = (cell: DatabaseKey, value: [UInt8]?)

    private func corrections(_ records: [SkippedRecord], at skipped: Stamp) -> [Correction] {
        records.compactMap { record in
            record.increment.flatMap { increment in
                correction(of: record.cell) { $0.leavingOut(increment, at: skipped) }
            }
        }
    }

    /// The cell's visible value after `change` is applied to its state; nil if `change` makes no visible difference.
    private func correction(of cell: DatabaseKey, _ change: (KeyState) -> KeyState) -> Correction? {
        let state = state(of: cell)
        let value = change(state).visible(at: context.pointee.nowMilliseconds)
        return value == state.visible(at: context.pointee.nowMilliseconds) ? nil : (cell, value)
    }

    private func draftValues(of handle: KeyHandle, in cells: [DatabaseKey]?, corrections: [Correction]) {
        var copies: [KeyCopy] = []
        if let cells, let collection = handle.peekCollection() {
            copies = [KeyCopy(changes: cells.map(\.element), of: collection)]
        } else {
            var position: CellPosition?
            repeat { copies.append(KeyCopy(handle, position: &position)) } while position != nil
        }
        handle.yieldToConcurrentWrites()
        for copy in copies { _ = copy.write(to: handle) }
        draft(corrections, to: handle)
    }

    private func draft(_ corrections: [Correction], to handle: KeyHandle) {
        for (cell, value) in corrections {
            cell.element.withView { name in
                let collection = cell.type == .string ? nil : handle.makeCollection(cell.type)
                if let value {
                    value.withView { (collection?.elementToChange(name) ?? handle).set(.bytes($0), deadline: .keep) }
                } else if let collection {
                    _ = collection.removeCell(name)
                } else {
                    handle.delete()
                }
            }
        }
    }

    /// Writes a reset that subtracts the run of a skipped increment up to the skipped write. It is needed because the
    /// author may continue that run until it receives the repair.
    private func reset(_ record: SkippedRecord, at skipped: Stamp) {
        guard let increment = record.increment, !partition.pointee.isStandalone,
            !state(of: record.cell).hasReset(skipped)
        else { return }
        var delta = Delta()
        delta.resets = [Reset(dot: skipped, sum: increment.sum)]
        let author = partition.pointee.causal.author(at: context.pointee.nowMilliseconds)
        record.cell.withPlace { place in
            let handle = partition.handle(place, context)
            handle.become(handle.state.applying(delta, author: author))
            RecordCodec.append(delta, place, to: &context.pointee.records)
        }
    }

    /// Drafts the peer's removal again, so that it also removes the values that the repair has written.
    public func draftWithdrawal(after removal: OvertakenRemoval) {
        withHandle(of: removal.cell) { handle in
            guard handle.type == removal.cell.type else { return }
            var cells = [removal.cell]
            if removal.cell.part == .whole {
                cells = removal.cell.type == .string ? [DatabaseKey(handle.place)] : []
                handle.peekCollection()?.collection.forEachCell { place, entry in
                    if place.part == .element, entry.isUnsettled { cells.append(DatabaseKey(place)) }
                }
            }
            let corrections = cells.compactMap { correction(of: $0) { $0.leavingOut(bases: removal.stamps) } }
            if corrections.isEmpty { return }
            probe("a repair is withdrawn after a concurrent removal")
            handle.yieldToConcurrentWrites()
            draft(corrections, to: handle)
        }
    }

    /// Takes away this node's tokens of each strict budget in the partition. Returns the budgets of which it had any.
    public func emptyBudgets(_ coordinator: QuotaCoordinator, rawMilliseconds: Int64, commit: () -> Void)
        -> [DatabaseKey]
    {
        var budgets: [DatabaseKey] = []
        var position: UInt64? = 0
        while let at = position {
            let found = partition.quotaLedgers(from: at)
            budgets += found.keys
            position = found.next
        }
        return budgets.filter { key in
            defer { commit() }
            return partition.withQuota(
                key, coordinator: coordinator, rawMilliseconds: rawMilliseconds, context: context
            ) { quota in
                guard quota.account.share.hasRule, quota.rule.kind == .budget, !quota.rule.isApproximate,
                    quota.held > 0
                else { return false }
                quota.changeStock(by: -quota.held)
                return true
            }
        }
    }

    private func withHandle<Result>(of key: DatabaseKey, _ body: (KeyHandle) -> Result) -> Result {
        key.key.withView { body(partition.handle(CellPlace(database: key.database, key: $0), context)) }
    }

    private func state(of cell: DatabaseKey) -> KeyState {
        withHandle(of: cell) { handle in
            if cell.type == .string { return handle.state }
            guard case .found(let collection) = handle.peekCollection(cell.type) else { return KeyState() }
            return cell.element.withView { collection.element($0).state }
        }
    }
}

extension KeyHandle {
    /// Writes a clear even if this node has no such value. DEL would write nothing for a value that only other nodes
    /// have.
    fileprivate func clearEverywhere(_ type: ValueType) {
        if type == .string { return clearCell(at: place) }
        let place = CellPlace(database: database, key: name, type: type, part: .whole)
        partitionDraft.flush(partition.collectionToChange(of: place, context))
    }

    fileprivate func clearCell(at place: CellPlace) {
        if slot != nil {
            compose([.clear], keepsEpoch: true)
            if !place.isInCollection { noteNeighbours() }
        } else {
            _ = partition.pointee.stampForWrite(&context.pointee)
            var record = PlainRecord(place)
            record.clears = true
            append(record)
        }
    }

    /// Whether `matches` is true for the stamp of any write in the key's value.
    fileprivate func hasPart(_ matches: (Stamp) -> Bool) -> Bool {
        guard let collection = peekCollection()?.collection else { return state.hasPart(matches) }
        var isFound = false
        collection.forEachCell { _, entry in
            isFound = isFound || (entry.unsettledState?.hasPart(matches) ?? matches(entry.stamp))
        }
        return isFound
    }
}
