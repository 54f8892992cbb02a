/// The expiry horizons of a state's collections. A collection's lifetime marks may follow its elements, so finding them
/// takes a separate pass.
import A2Base
import A2CRDT
import A2Keyspace
import A2ToolSupport

struct CollectionHorizons {
    private var horizons: [DatabaseKey: Int64] = [:]
    /// Caches the last lookup, since a collection's cells are adjacent.
    private var recent: (key: DatabaseKey, horizon: Int64)?

    init() {}

    init(in state: ByteView, partition: Int, at unixMilliseconds: Int64) throws(ToolFailure) {
        var horizons: [DatabaseKey: Int64] = [:]
        _ = try Self.forEachEntry(in: state, partition: partition) { entry in
            guard case .general(let place, let marks) = entry, place.part == .deadline,
                let key = DatabaseKey(place).collection
            else { return }
            let horizon = marks.lifetime.horizon(at: unixMilliseconds)
            if horizon != 0 { horizons[key] = horizon }
        }
        self.horizons = horizons
    }

    /// The expiry horizon of the cell's collection: readers see no write from before it. Zero if it has not expired.
    mutating func horizon(of place: CellPlace) -> Int64 {
        if horizons.isEmpty || !place.isInCollection { return 0 }
        if let recent, recent.key.type == place.type, recent.key.database == place.database,
            recent.key.key.withView({ $0 == place.key })
        {
            return recent.horizon
        }
        let key = DatabaseKey(CellPlace(database: place.database, key: place.key, type: place.type, part: .whole))
        recent = (key, horizons[key] ?? 0)
        return horizons[key] ?? 0
    }

    /// Calls `body` with each entry of a partition's state, and returns the head of that state.
    static func forEachEntry(
        in state: ByteView, partition: Int, _ body: (StateEntry) throws(ToolFailure) -> Void
    ) throws(ToolFailure) -> StateHead {
        var reader: StateReader
        do throws(StateFailure) { reader = try StateReader(state) } catch { throw .state(error, partition: partition) }
        while true {
            let item: StateReader.Item?
            do throws(StateFailure) { item = try reader.next() } catch { throw .state(error, partition: partition) }
            guard let item else { return reader.head }
            if case .entry(let entry) = item { try body(entry) }
        }
    }
}
