/// Values of a state that no reader sees, because their key holds a later value of another type.
import A2Base
import A2CRDT
import A2ToolSupport

extension VisibleKeys {
    /// A collection is listed as a whole.
    static func hiddenValues(in state: ByteView, partition: Int, at now: Int64) throws(ToolFailure) -> Set<DatabaseKey>
    {
        var written: [DatabaseKey: Stamp] = [:]
        var existing: Set<DatabaseKey> = []
        var losses = Losses()
        try forEachCell(in: state, partition: partition, at: .min, &losses) { cell in
            let key = DatabaseKey(cell.place)
            let value = key.collection ?? key
            if cell.place.part != .deadline { written[value] = max(written[value] ?? .zero, cell.written) }
            if cell.place.makesValueExist { existing.insert(value) }
        }
        let values = written.filter { existing.contains($0.key) }
        let byName = Dictionary(grouping: values) { DatabaseKey(database: $0.key.database, key: $0.key.key) }
        let contests = byName.values.filter { $0.count > 1 }
        if contests.isEmpty { return [] }
        var living: Set<DatabaseKey> = []
        try forEachCell(in: state, partition: partition, at: now, &losses) { cell in
            let key = DatabaseKey(cell.place)
            if cell.place.makesValueExist { living.insert(key.collection ?? key) }
        }
        var hidden: Set<DatabaseKey> = []
        for values in contests {
            let contenders = values.map {
                Contender(type: $0.key.type, written: $0.value, isExpired: !living.contains($0.key))
            }
            let winner = contenders.winnerIndex
            for index in values.indices where index != winner { hidden.insert(values[index].key) }
        }
        return hidden
    }
}
