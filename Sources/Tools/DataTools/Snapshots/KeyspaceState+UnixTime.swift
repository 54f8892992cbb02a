/// Exports a strong keyspace with deadlines in Unix time, from which a step of a clock separates the keyspace's time.
import A2Base
import A2CRDT
import A2Execution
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

/// Shifts deadlines to Unix time. Stamps stay as they are, because those of strings are their versions.
///
/// A stamp can then be later than its key's deadline, and such a write expires only if it precedes the one that set the
/// deadline. So the deadline of a collection gets the stamp of its last write.
private struct TimeShift {
    let offset: Int64
    /// The last write of each collection.
    var lastWrites: [DatabaseKey: Stamp] = [:]

    mutating func note(_ entry: StateEntry) {
        guard let place = entry.place, place.isInCollection, let stamp = entry.lastWrite,
            let collection = DatabaseKey(place).collection
        else { return }
        lastWrites[collection] = max(lastWrites[collection] ?? .zero, stamp)
    }

    func apply(to entry: StateEntry) -> StateEntry {
        switch entry {
        case .plain(var plain):
            plain.deadline = plain.deadline.map(shifted(deadline:))
            return .plain(plain)
        case .general(let place, let state) where place.part == .deadline:
            guard let deadline = state.lifetime.deadline(of: nil) else { return entry }
            let stamp = DatabaseKey(place).collection.flatMap { lastWrites[$0] } ?? state.modified
            return .general(place, KeyState(collectionDeadline: shifted(deadline: deadline), stamp: stamp))
        case .general(let place, let state):
            guard let value = state.visible(at: .min), let deadline = state.effectiveDeadline else { return entry }
            return .general(
                place, KeyState(settledValue: value, dot: state.modified, deadline: shifted(deadline: deadline)))
        case .name: return entry
        }
    }

    private func shifted(deadline: Int64) -> Int64 {
        max(min(deadline, Lifetime.never - 1 + min(offset, 0)) - offset, 1)
    }
}
