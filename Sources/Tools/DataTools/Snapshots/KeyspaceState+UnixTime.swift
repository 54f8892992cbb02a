/// Exports a strong keyspace with deadlines in Unix time, from which a step of a clock separates the keyspace's time.
import A2Base
import A2CRDT
import A2Keyspace
import A2Strong
import A2ToolSupport

extension KeyspaceState {
    /// `offset` is the keyspace's time minus Unix time, in milliseconds.
    func exportInUnixTime(offset: Int64) throws(ToolFailure) -> [UInt8] {
        let state = withExtendedLifetime(self) { StateExport.whole(partition) }
        if offset == 0 { return state }
        return try state.withView { (state) throws(ToolFailure) in
            var shift = TimeShift(offset: offset)
            let head = try CollectionHorizons.forEachEntry(in: state, partition: 0) { shift.note($0) }
            var entries = ByteBuffer(capacity: state.count)
            _ = try CollectionHorizons.forEachEntry(in: state, partition: 0) {
                shift.apply(to: $0).encode(to: &entries)
            }
            return StateExport.ofOneMoment(entries.view, head.context.versions.stamps.max() ?? .zero, partition: 0)
        }
    }
}

/// Shifts deadlines to Unix time. The stamps of expiring keys are shifted too, because a write stamped after its key's
/// deadline would survive the expiry. The keyspace's version is kept, so that later writes still get higher versions.
private struct TimeShift {
    let offset: Int64
    var expiringCollections: Set<DatabaseKey> = []

    mutating func note(_ entry: StateEntry) {
        guard case .general(let place, let state) = entry, place.part == .deadline,
            state.lifetime.deadline(of: nil) != nil, let collection = DatabaseKey(place).collection
        else { return }
        expiringCollections.insert(collection)
    }

    func apply(to entry: StateEntry) -> StateEntry {
        switch entry {
        case .plain(var plain):
            if plain.deadline != nil || isExpiring(plain.place) { plain.stamp = shifted(plain.stamp) }
            plain.deadline = plain.deadline.map(shifted(deadline:))
            return .plain(plain)
        case .general(let place, let state) where place.part == .deadline:
            guard let deadline = state.lifetime.deadline(of: nil) else { return entry }
            return .general(
                place, KeyState(collectionDeadline: shifted(deadline: deadline), stamp: shifted(state.modified)))
        case .general(let place, let state):
            guard let value = state.visible(at: .min), state.effectiveDeadline != nil || isExpiring(place) else {
                return entry
            }
            let deadline = state.effectiveDeadline.map(shifted(deadline:))
            return .general(place, KeyState(settledValue: value, dot: shifted(state.modified), deadline: deadline))
        case .name: return entry
        }
    }

    private func isExpiring(_ place: CellPlace) -> Bool {
        !expiringCollections.isEmpty && DatabaseKey(place).collection.map(expiringCollections.contains) == true
    }

    private func shifted(deadline: Int64) -> Int64 {
        max(min(deadline, Lifetime.never - 1 + min(offset, 0)) - offset, 1)
    }

    private func shifted(_ stamp: Stamp) -> Stamp {
        let ticks = UInt64(max(offset, 0)) << Stamp.counterBits
        return Stamp(tick: stamp.tick > ticks ? stamp.tick - ticks : 1, replica: stamp.replica)
    }
}
