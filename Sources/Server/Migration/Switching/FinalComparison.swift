/// Compares keys of the source with their copies while the source is closed. These are the keys that changed too often
/// for `a2 migrate` to compare them earlier.
import A2Base
import A2CRDT
import A2Commands
import A2Execution
import A2Keyspace
import A2NodeState
import A2OS
import A2RDB

struct FinalComparison {
    let source: SourceControl
    let databases: DatabaseMap
    let client: DirectClient

    private static let batchKeysMax = 256

    /// Throws if one of the keys differs between the source and this cluster. The keys have this cluster's database
    /// numbers. Clients are held meanwhile, so the comparison gives up at the deadline.
    func requireEqual(_ keys: [WaitedKey], deadline: MonotonicTime) throws {
        if keys.isEmpty { return }
        let byDatabase = Dictionary(grouping: keys, by: \.database).sorted { $0.key < $1.key }
        for (shard, server) in zip(source.shards, source.primaries) {
            let fetcher = try KeyFetcher(server.connection)
            for (database, keys) in byDatabase {
                let names = keys.map(\.name).filter { name in
                    let slot = name.withView(Slots.slot)
                    return shard.slots.contains { $0 ~= slot }
                }
                for start in stride(from: 0, to: names.count, by: Self.batchKeysMax) {
                    guard SystemClock.monotonicTime < deadline else {
                        throw FollowFailure.stop(
                            "the keys that change often take too long to compare: switch at a quieter time, or with "
                                + "--no-verify")
                    }
                    try requireEqual(Array(names[start...].prefix(Self.batchKeysMax)), in: database, fetcher)
                }
            }
        }
    }

    private func requireEqual(_ names: [[UInt8]], in database: Int, _ fetcher: KeyFetcher) throws {
        let dumps = try fetcher.dumps(of: names, in: databases.source(of: database) ?? database)
        // One moment for both sides, so that a key that expires now is missing from both.
        let now = SystemClock.wallMilliseconds
        client.setClock(now)
        for (name, dump) in zip(names, dumps) {
            let copy = name.withView { name in
                client.visit(Slots.partition(of: name)) { $0.key(name, database: database).dump }
            }
            var values = try [dump, copy].map { try $0?.comparedValue(at: now) }
            values[0]?.hasExactDeadline = fetcher.hasExpireTime
            guard values[0] != values[1] else { continue }
            throw FollowFailure.stop(
                "the key \(name.withView(\.quoted)) in database \(database) differs from that of the source, so writes "
                    + "were missed: copy again with --force")
        }
    }
}

extension KeyHandle {
    /// The key's value in the format of DUMP, so that both sides are read alike.
    fileprivate var dump: KeyFetcher.Dump? {
        guard exists else { return nil }
        var payload = ByteBuffer()
        if let collection = peekCollection() {
            collection.appendRDBValue(withFieldDeadlines: true, to: &payload)
        } else {
            payload.append(DumpPayload.typeString)
            RDBString.append(bytes(of: peek()) ?? .empty, to: &payload)
        }
        DumpPayload.finish(&payload, version: DumpPayload.versionOfFieldDeadlines)
        return KeyFetcher.Dump(payload: payload.array, deadline: deadlineMilliseconds)
    }
}

extension KeyFetcher.Dump {
    fileprivate func comparedValue(at now: Int64) throws(RDBFailure) -> ComparedValue? {
        let (item, reader) = try payload.withView { (payload) throws(RDBFailure) in
            try RDBReader.read(payload: payload, of: .empty)
        }
        defer { withExtendedLifetime(reader) {} }
        let layout: (type: ValueType, partsPerElement: Int)
        switch item {
        case .string: layout = (.string, 1)
        case .collection(let type, let count): layout = (type, count)
        case .empty: return nil
        case .unsupported(let type): throw RDBFailure(.unsupported, "a2 cannot compare a \(type)")
        }
        let key = VisibleKey(
            database: 0, name: .empty, type: layout.type, read: reader.value, partsPerElement: layout.partsPerElement,
            deadline: deadline)
        return ComparedValue(key, at: now, isShown: false)
    }
}
