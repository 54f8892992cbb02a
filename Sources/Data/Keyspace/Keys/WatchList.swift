/// The keys of one partition that clients WATCH, and whether each has been written since.
///
/// The list is nearly always empty, so a write pays for one test. Otherwise watches are found by key hash, so a client
/// that watches many keys does not slow other clients' writes.
import A2Base
import A2CRDT

struct WatchList {
    private struct Watch {
        let client: UInt64
        let database: Int
        let key: [UInt8]
        /// The key's type when it was watched, so that its expiry counts as a write.
        let type: ValueType?
        var wasWritten = false

        func isOf(_ database: Int, _ key: ByteView) -> Bool {
            self.database == database && self.key.withView { $0 == key }
        }
    }

    private let seed: UInt64
    private(set) var isEmpty = true
    private var watchesByHash: [UInt64: [Watch]] = [:]
    /// For each client, the hashes of the keys that it watches.
    private var hashesByClient: [UInt64: [UInt64]] = [:]

    init(seed: UInt64) { self.seed = seed }

    mutating func add(client: UInt64, database: Int, key: ByteView, type: ValueType?) {
        let hash = keyHash(key, seed: seed)
        let isWatched = watchesByHash[hash]?.contains { $0.client == client && $0.isOf(database, key) } ?? false
        if isWatched { return }
        watchesByHash[hash, default: []].append(
            Watch(client: client, database: database, key: key.array, type: type))
        hashesByClient[client, default: []].append(hash)
        isEmpty = false
    }

    func hashes(of client: UInt64) -> [UInt64] { hashesByClient[client] ?? [] }

    mutating func remove(client: UInt64) {
        for hash in hashesByClient.removeValue(forKey: client) ?? [] {
            watchesByHash[hash]?.removeAll { $0.client == client }
            if watchesByHash[hash]?.isEmpty == true { watchesByHash[hash] = nil }
        }
        isEmpty = hashesByClient.isEmpty
    }

    /// Marks the key's watches as written. `removing` is set if the write only removed from the value of that type; it
    /// then affects only clients that saw that type when they began to watch.
    @inline(never)
    mutating func markWritten(database: Int, key: ByteView, removing type: ValueType?) {
        let hash = keyHash(key, seed: seed)
        guard let watches = watchesByHash[hash] else { return }
        for index in watches.indices where !watches[index].wasWritten && watches[index].isOf(database, key) {
            watchesByHash[hash]?[index].wasWritten = type == nil || watches[index].type == type
        }
    }

    /// FLUSHDB: every watched key of the database that exists counts as written.
    mutating func markAllWritten(database: Int, where exists: (ByteView) -> Bool) {
        for (hash, watches) in watchesByHash {
            for index in watches.indices
            where watches[index].database == database && watches[index].key.withView(exists) {
                watchesByHash[hash]?[index].wasWritten = true
            }
        }
    }

    mutating func markAllWritten() {
        for (hash, watches) in watchesByHash {
            for index in watches.indices { watchesByHash[hash]?[index].wasWritten = true }
        }
    }

    func failed(client: UInt64, shownType: (Int, ByteView) -> ValueType?) -> Bool {
        guard let hashes = hashesByClient[client] else { return false }
        return hashes.contains { hash in
            watchesByHash[hash]?.contains { watch in
                guard watch.client == client else { return false }
                return watch.wasWritten || watch.type != watch.key.withView { shownType(watch.database, $0) }
            } ?? false
        }
    }
}
