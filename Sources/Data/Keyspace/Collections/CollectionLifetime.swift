/// Expiry of collections.
///
/// A collection's lifetime marks are an extra cell in its table, without name or value, so state transfer, clears and
/// digests treat them like an element. Elements store nothing for the deadline. The marks get one record at the end of
/// a frame.
///
/// The expiry horizon usually hides all elements or none. If it hides only some, a reader first flags those as gone.
/// The flags last until the collection next changes, since a peer's frame can move the horizon back. A client's write
/// or the sweep then removes the elements with a frame.
import A2Base
import A2CRDT

extension UnsafeMutablePointer<Collection> {
    @inline(__always)
    var marksCell: SlotPosition? { pointee.mayHaveMarks ? findMarks() : nil }

    @inline(never)
    private func findMarks() -> SlotPosition? { pointee.storage.find(.empty, pointee.storage.marksHash) }

    /// The earliest time at which any element expires under the collection's own TTL, as of the last frame; nil for
    /// never.
    var firstEnd: Int64? { marksCell?.entry.firstEndOfMarks }

    /// The deadline that readers see, in Unix milliseconds; nil for never.
    var deadline: Int64? {
        if pointee.draftedDeadline != 0 {
            return pointee.draftedDeadline == Lifetime.never ? nil : pointee.draftedDeadline
        }
        if pointee.flaggedHorizon == 0 { return firstEnd }
        return marksCell?.entry.unsettledState?.hiding(before: pointee.flaggedHorizon).lifetime.deadline(of: nil)
    }

    /// The collection's expiry horizon at the given time: writes stamped before it have expired. Zero if none has.
    func horizon(at unixMilliseconds: Int64) -> Int64 {
        guard pointee.owner.hasDeadline, pointee.owner.deadlineMilliseconds <= unixMilliseconds,
            let entry = marksCell?.entry
        else { return 0 }
        if entry.kind == .marked { return MarkedValue(entry).marks.horizon(at: unixMilliseconds) }
        return entry.unsettledState?.lifetime.horizon(at: unixMilliseconds) ?? 0
    }

    /// Whether all elements have expired at the given time.
    @inline(__always)
    func isExpired(at unixMilliseconds: Int64) -> Bool {
        pointee.owner.hasDeadline && pointee.owner.deadlineMilliseconds <= unixMilliseconds
            && hasNoSurvivor(at: unixMilliseconds)
    }

    @inline(never)
    private func hasNoSurvivor(at unixMilliseconds: Int64) -> Bool {
        let horizon = horizon(at: unixMilliseconds)
        if horizon == 0 { return false }
        if horizon == pointee.flaggedHorizon { return count == 0 }
        if horizon > pointee.latest.unixMilliseconds, pointee.draftedCells.isEmpty { return true }
        var position: UInt64? = 0
        var hasSurvivor = pointee.storage.packed.hasStamp { $0.unixMilliseconds >= horizon }
        while let at = position, !hasSurvivor {
            position = pointee.storage.visitLoose(at) { slot in
                guard !pointee.storage.isMarks(slot), pointee.type.exists(through: slot.entry.key) else { return }
                if slot.entry.outlives(horizon) { hasSurvivor = true }
            }
        }
        return !hasSurvivor
    }

    /// Whether all writes of the element are before `flaggedHorizon`, so that nothing of it is visible.
    @inline(__always)
    func hides(_ entry: Entry) -> Bool { pointee.flaggedHorizon != 0 && !entry.outlives(pointee.flaggedHorizon) }

    /// Flags exactly the elements that the horizon hides. Zero clears the flags. Only entries have flags, so these
    /// elements are unpacked; they are about to be removed.
    func flagElements(before horizon: Int64, _ partition: inout Partition) {
        if horizon != 0 { unpackAll(where: { $0.unixMilliseconds < horizon }, &partition) }
        pointee.flaggedHorizon = horizon
        let now = pointee.order?.pointee.hiddenUpToMilliseconds ?? .min
        forgetOrder(&partition.ownedBytes)
        var elements: [Entry] = []
        forEachLooseCell { if $0.part == .element, !$1.entry.isDrafted { elements.append($1.entry) } }
        for entry in elements {
            if entry.kind == .general { entry.setHorizon(horizon) }
            pointee.storage.setGone(entry, entry.isExpired(at: now) || hides(entry))
        }
    }
}

extension Entry {
    /// The earliest expiry according to the lifetime marks in this entry, which must be a collection's marks cell; nil
    /// for never.
    var firstEndOfMarks: Int64? {
        kind == .marked ? MarkedValue(self).marks.firstEnd(of: nil) : unsettledState?.lifetime.firstEnd(of: nil)
    }

    fileprivate func outlives(_ horizon: Int64) -> Bool {
        if isDrafted { return !isGone }
        if stamp.unixMilliseconds < horizon { return false }
        return unsettledState?.hiding(before: horizon).cell.exists ?? true
    }

    fileprivate func hasValue(before horizon: Int64) -> Bool {
        guard let state = unsettledState else { return stamp.unixMilliseconds < horizon }
        return state.hiding(before: horizon).cell != state.cell
    }
}

/// The operations on a collection's lifetime that need its partition.
struct CollectionLifetime {
    let collection: UnsafeMutablePointer<Collection>
    let partition: UnsafeMutablePointer<Partition>
    let context: UnsafeMutablePointer<ExecutionContext>

    private func cell(_ name: ByteView, _ hash: UInt64) -> KeyHandle {
        KeyHandle(
            partition: partition, context: context, database: collection.pointee.database, collection: collection,
            hash: hash, name: name)
    }

    // MARK: before a read

    func flagExpiredElements() {
        let now = context.pointee.nowMilliseconds
        var horizon = collection.horizon(at: now)
        // If the horizon is past the latest write, no element needs a flag: `isExpired` hides the whole collection.
        if horizon > collection.pointee.latest.unixMilliseconds, collection.pointee.draftedCells.isEmpty { horizon = 0 }
        if horizon == collection.pointee.flaggedHorizon || collection.pointee.isFlushed { return }
        collection.flagElements(before: horizon, &partition.pointee)
        // Only the general form can represent a partly expired counter.
        collection.forEachLooseCell { place, slot in
            guard slot.entry.kind == .counter, !slot.entry.isGone, slot.entry.hasValue(before: horizon) else { return }
            place.element.array.withView { name in
                CompactCounter.generalize(slot, cell(name, partition.pointee.hash(of: name)))
            }
            slot.entry.setHorizon(horizon)
        }
    }

    // MARK: at the end of a frame

    /// Writes the record of the lifetime marks, if the frame has created the collection, set its deadline, or written
    /// to it while it has a deadline. Removes the marks if the collection is now empty.
    func writeRecord() {
        guard collection.pointee.database < Limits.databasesMax else { return }
        guard collection.count > 0 else { return clearMarks() }
        let isStandalone = partition.pointee.isStandalone
        let isBirth = !isStandalone && (collection.pointee.isFlushed || collection.pointee.isRefilled)
        var deadline = collection.pointee.draftedDeadline == 0 ? nil : collection.pointee.draftedDeadline
        let marks = cell(.empty, collection.pointee.storage.marksHash)
        let position = collection.marksCell
        if position == nil, deadline == nil, !isBirth { return }
        // `replaceMarks` has written the record.
        if collection.pointee.isFlushed, position?.entry.stamp == partition.pointee.draftStamp { return }
        let isPartlyExpired = collection.horizon(at: context.pointee.nowMilliseconds) != 0
        if isPartlyExpired { removeExpiredElements() }
        if isStandalone, deadline == nil, !isPartlyExpired {
            // A standalone node keeps one mark, which must be as late as any write stamped after the deadline.
            deadline = collection.firstEnd
            guard (deadline ?? .max) <= partition.pointee.draftStamp.unixMilliseconds else { return }
        }
        collection.pointee.mayHaveMarks = true
        if !isPartlyExpired, !isBirth || position == nil,
            writePlainly(marks, position: position, isBirth: isBirth, deadline: deadline)
        {
            return
        }
        marks.compose([.markCollection(isBirth: isBirth, deadline: deadline)])
    }

    /// For a frame that clears the collection and fills it again, where the former marks have to be removed by name. The
    /// removal and the new marks share a record, because a frame has only one per cell.
    func replaceMarks() {
        let deadline = collection.pointee.draftedDeadline == 0 ? nil : collection.pointee.draftedDeadline
        let isBirth = !partition.pointee.isStandalone && collection.pointee.database < Limits.databasesMax
        let mark: [KeyOperation] =
            isBirth || deadline != nil ? [.markCollection(isBirth: isBirth, deadline: deadline)] : []
        collection.pointee.mayHaveMarks = true
        cell(.empty, collection.pointee.storage.marksHash).compose([.clear] + mark, keepsEpoch: true)
    }

    /// Removes the lifetime marks, after the frame has removed the last element without a whole-collection clear.
    private func clearMarks() {
        guard let position = collection.marksCell, position.entry.stamp < partition.pointee.draftStamp,
            collection.pointee.flaggedHorizon == 0, !collection.pointee.owner.hasDeadline
        else { return }
        let marks = cell(.empty, collection.pointee.storage.marksHash)
        var record = PlainRecord(marks.place)
        record.clears = true
        if !marks.write(record, position) { marks.compose([.clear]) }
    }

    private func writePlainly(_ marks: KeyHandle, position: SlotPosition?, isBirth: Bool, deadline: Int64?)
        -> Bool
    {
        var record = PlainRecord(marks.place)
        guard record.addLifetime(setting: deadline, position?.entry, partition) else { return false }
        if isBirth {
            record.lifetime = record.lifetime ?? LifetimeChange()
            record.lifetime?.flags.insert(.birth)
        }
        return record.lifetime == nil || marks.write(record, position)
    }

    private func removeExpiredElements() {
        flagExpiredElements()
        let horizon = collection.pointee.flaggedHorizon
        if partition.pointee.faults.contains(.keepsHiddenParts) { return }
        var names: [[UInt8]] = []
        collection.forEachLooseCell { place, slot in
            if place.part == .element, slot.entry.hasValue(before: horizon) { names.append(place.element.array) }
        }
        for name in names {
            name.withView { name in
                let element = cell(name, partition.pointee.hash(of: name))
                collection.willChange(name, element.hash, &partition.pointee)
                element.compose([.removeExpired])
            }
        }
    }

    /// Makes the current frame remove the expired elements of a partly expired collection (see `writeRecord`), for the
    /// sweep. Does nothing until the collection has settled, because a frame in flight could still extend the deadline.
    /// Also does nothing if an element is itself partly expired: removing that part writes a value, which could
    /// overwrite a client's.
    func removeExpiredPart() {
        let cut = partition.pointee.settleCut
        let now = context.pointee.nowMilliseconds
        let horizon = collection.horizon(at: now)
        guard horizon != 0, collection.pointee.latest <= cut, collection.horizon(at: cut.unixMilliseconds) == horizon,
            !collection.isExpired(at: now), !collection.pointee.isContested
        else { return }
        var isDivided = false
        collection.forEachLooseCell { _, slot in
            if slot.entry.isUnsettled, slot.entry.hasValue(before: horizon), slot.entry.outlives(horizon) {
                isDivided = true
            }
        }
        if isDivided { return }
        _ = partition.pointee.stampForWrite(&context.pointee)
        partition.pointee.touch(collection)
        collection.pointee.writes = .renewals
    }
}

extension UnsafeMutablePointer<Collection> {
    /// Calls `body` with the collection's `CollectionLifetime`. The writes of `body` do not yield to concurrent writes
    /// (see `draftYields`), and do not count as an access of the key.
    @inline(never)
    func withLifetime(
        _ partition: UnsafeMutablePointer<Partition>, _ context: UnsafeMutablePointer<ExecutionContext>,
        _ body: (CollectionLifetime) -> Void
    ) {
        let yields = context.pointee.draftYields
        let leavesAccessAlone = context.pointee.leavesAccessAlone
        context.pointee.draftYields = false
        context.pointee.leavesAccessAlone = true
        body(CollectionLifetime(collection: self, partition: partition, context: context))
        context.pointee.draftYields = yields
        context.pointee.leavesAccessAlone = leavesAccessAlone
    }
}
