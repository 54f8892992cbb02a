/// Values of a state that no reader sees, because their key holds a later value of another type.
import Base
import CRDT

extension VisibleKeys {
    /// A collection stands there as a whole.
    static func hiddenValues(in state: ByteView, partition: Int, at now: Int64) throws(ToolFailure) -> Set<DatabaseKey>
    {
        var written: [DatabaseKey: Stamp] = [:]
        var expired: Set<DatabaseKey> = []
        var losses = Losses()
        try forEachCell(in: state, partition: partition, at: now, &losses) { cell in
            let key = DatabaseKey(cell.place)
            let value = key.collection ?? key
            if cell.place.part != .deadline {
                written[value] = max(written[value] ?? .zero, cell.written)
            } else if let deadline = cell.collectionDeadline, deadline <= now {
                expired.insert(value)
            }
        }
        let byName = Dictionary(grouping: written.filter { !expired.contains($0.key) }) {
            DatabaseKey(database: $0.key.database, key: $0.key.key)
        }
        var hidden: Set<DatabaseKey> = []
        for values in byName.values where values.count > 1 {
            let ranked = values.sorted { $0.key.type.rank(written: $0.value) < $1.key.type.rank(written: $1.value) }
            hidden.formUnion(ranked.dropLast().map(\.key))
        }
        return hidden
    }
}
