/// Announces the conflicts of a peer's frame with this node's writes. Both searches run before the merge.
import A2Base
import A2CRDT

struct ConflictSearch {
    let frame: FrameContext
    let partition: UnsafeMutablePointer<Partition>
    let context: UnsafeMutablePointer<ExecutionContext>

    @inline(never)
    func compareWithClaims(_ records: ByteView) {
        RecordSummary.forEach(in: records) { record, value in
            let place = record.place
            guard place.database < min(partition.pointee.databaseCount, Limits.databasesMax), !isKnownIndirectly(place)
            else { return }
            guard place.streamName == .progress else { return compare(record, value, at: place) }
            guard record.isMarked else { return }
            // A read without acknowledgement writes no pending cells, so compare the record with the pending cell of
            // the last id in each span that it delivered.
            var reader = ByteReader(value)
            for span in GroupProgress(&reader).handedOut.spans {
                let group = place.element.array.dropFirst().dropLast(2)
                ([StreamName.pending.rawValue] + group + span.ids.upperBound.bytes).withView { name in
                    var pending = place
                    pending.element = name
                    compare(record, value, at: pending)
                }
            }
        }
    }

    private func compare(_ record: RecordSummary, _ value: ByteView, at place: CellPlace) {
        let claims = partition.pointee.claims.takeClaims(
            against: record, at: place, in: frame, seed: partition.pointee.hashSeed, faults: partition.pointee.faults)
        for claim in claims {
            let hasValue = record.setsValue && place.type != .stream
            let own = Conflict.Side(claim.stamp, hasValue ? self.value(at: place, writtenAt: claim.stamp) : nil)
            let rival = Conflict.Side(frame.stamp, hasValue ? value : nil)
            announce(Conflict(claim.kind, at: place, own: own, rival: rival, client: claim.client))
        }
    }

    /// Announces a conflict if `value`, which the frame sets in the cell of `handle`, loses to a different and later
    /// local value.
    func compare(_ value: ByteView, with handle: KeyHandle) {
        guard context.pointee.reportsConflicts, let entry = handle.slot?.entry, entry.stamp > frame.stamp else {
            return
        }
        switch entry.kind {
        case .bytes: compare(value, withLatest: entry.inlineBytes, at: entry.stamp, of: handle.place)
        case .marked:
            guard let winner = MarkedValue(entry).winner else { return }
            compare(value, withLatest: entry.markedText, at: winner.dot, of: handle.place)
        case .integer, .shared, .collection, .cold, .general, .counter:
            guard let winner = handle.state.cell.bases.max(by: { $0.dot < $1.dot }) else { return }
            winner.value.withView { compare(value, withLatest: $0, at: winner.dot, of: handle.place) }
        }
    }

    private func compare(_ value: ByteView, withLatest latest: ByteView, at dot: Stamp, of place: CellPlace) {
        guard dot > frame.stamp, dot.replica == partition.pointee.replica, frame.origin != partition.pointee.replica,
            place.database < Limits.databasesMax, place.type == .string || place.type.hasPairs, place.type != .stream,
            latest != value, !isKnownIndirectly(place)
        else { return }
        let conflict = Conflict(
            .overwritten, at: place, own: .init(dot, latest), rival: .init(frame.stamp, value), client: 0)
        for case .conflict(let claimed) in context.pointee.announcements {
            // Do not report a conflict that a claim has already revealed. Those conflicts precede all `overwritten`
            // ones among the announcements.
            if claimed.kind == .overwritten { break }
            if claimed.key == conflict.key, claimed.rival.stamp == frame.stamp { return }
        }
        announce(conflict)
    }

    private func announce(_ conflict: Conflict) { context.pointee.announcements.append(.conflict(conflict)) }

    /// Whether the frame's effect on the cell may have arrived before the frame, through a third node's clear or a
    /// state transfer. That is possible because delivery is not causal.
    private func isKnownIndirectly(_ place: CellPlace) -> Bool {
        if partition.pointee.faults.contains(.ignoresIndirectOrder) { return false }
        return partition.pointee.causal.mayHoldAhead(frame.stamp)
            || !partition.pointee.causal.receiver.pendingClears.isEmpty
                && partition.pointee.causal.receiver.pendingClears.covers(frame.stamp, of: DatabaseKey(place))
    }

    /// The first 64 bytes of the cell's value, if that is still the one written at `stamp`; otherwise nil. Reads the
    /// entry directly, because a handle would expire it.
    private func value(at place: CellPlace, writtenAt stamp: Stamp) -> ByteView? {
        var isFound = false
        context.pointee.text.removeAll()
        partition.pointee.withEntry(at: place) { entry in
            guard let entry, entry.stamp == stamp, [.bytes, .integer, .marked, .shared].contains(entry.kind) else {
                return
            }
            context.pointee.text.append(Array(entry.text.prefix(64)))
            isFound = true
        }
        return isFound ? context.pointee.text.view : nil
    }
}
