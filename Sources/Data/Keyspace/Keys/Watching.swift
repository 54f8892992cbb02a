/// The per-partition part of WATCH.
import A2Base
import A2CRDT

extension Partition {
    public mutating func watch(client: UInt64, database: Int, key: ByteView, _ context: inout ExecutionContext) {
        let hash = hash(of: key)
        // A key that has already expired is watched as absent.
        let type = shownType(database: database, key: key, hash: hash, nowMilliseconds: context.nowMilliseconds)
        watches.add(client: client, database: database, key: key, type: type)
    }

    public mutating func unwatch(client: UInt64) {
        watches.remove(client: client)
    }

    /// Whether a key this client watches was written, or has expired, since it was watched.
    public mutating func watchFailed(client: UInt64, _ context: inout ExecutionContext) -> Bool {
        watches.failed(client: client) { database, key in
            shownType(database: database, key: key, hash: hash(of: key), nowMilliseconds: context.nowMilliseconds)
        }
    }

    func shownType(database: Int, key: ByteView, hash: UInt64, nowMilliseconds: Int64) -> ValueType? {
        if collections.mayBeContested { return values(database, key, hash).shownValue(at: nowMilliseconds)?.valueType }
        return values(database, key, hash).first { !$0.isExpired(at: nowMilliseconds) }?.entry.valueType
    }
}
