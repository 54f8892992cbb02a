/// Reads the keys of strong keyspaces for a Redis replica.
///
/// This node may have no copy of a keyspace, and an owner's copy has uncommitted writes. So the reader is an ordinary
/// client of its own node: it learns of writes from CLIENT TRACKING, and reads whole keys with DUMP.
import A2Base
import A2NodeState
import A2OS
import A2RESP
import A2RESPClient

final class StrongKeyReader {
    private let node: Node
    private let keyspaces: [Keyspace]
    private var generation: UInt64
    /// Nil without a keyspace.
    private var fetcher: KeyFetcher?
    /// By database.
    private var changed: [Int: Set<[UInt8]>] = [:]
    private var changedBytes = 0
    private var nextPingMilliseconds: Int64 = 0

    private static let changedBytesMax = 256 << 20
    private static let overheadBytes = 80
    private static let batchKeysMax = 64

    /// With `tracksChanges`, every write from now on is in `forEachChanged`.
    init(_ host: MigrationHost, tracksChanges: Bool) throws(ReplicaFailure) {
        node = host.node
        let contents = node.cluster.keyspaces.contents
        keyspaces = contents.map.keyspaces
        generation = contents.generation
        if keyspaces.isEmpty { return }
        guard keyspaces.allSatisfy(\.isOpen) else { throw ReplicaFailure("a strong keyspace is being created") }
        let (own, other) = try ReplicaFailure.wrapping { try Socket.pair() }
        host.adoptReader(other)
        let connection = Connection(socket: own, name: "reading strong keys")
        var commands: [[[UInt8]]] = [.init(words: "HELLO", "3"), .init(words: "CLIENT", "NO-TOUCH", "ON")]
        if tracksChanges {
            // The prefixes of one client must not overlap, and those of two databases may.
            let all = Set(keyspaces.map(\.definition.prefix))
            let shortest = all.filter { prefix in !all.contains { $0 != prefix && prefix.starts(with: $0) } }
            let prefixes: [[UInt8]] = shortest.flatMap { [Array("PREFIX".utf8), $0] }
            commands.append([[UInt8]](words: "CLIENT", "TRACKING", "ON", "BCAST") + prefixes)
        }
        for command in commands { _ = try ReplicaFailure.wrapping { try connection.reply(to: command) } }
        fetcher = try ReplicaFailure.wrapping { try KeyFetcher(connection) }
        _ = connection.takePushes()
    }

    var hasChanges: Bool { !changed.isEmpty }

    /// Call often. It takes the names of written keys, and fails if some may have been missed.
    func check() throws(ReplicaFailure) {
        if node.cluster.keyspaces.generation != generation {
            let contents = node.cluster.keyspaces.contents
            guard contents.map.keyspaces.map(\.definition) == keyspaces.map(\.definition) else {
                throw ReplicaFailure("a strong keyspace was created or dropped; it needs a new dump")
            }
            generation = contents.generation
        }
        guard let connection = fetcher?.connection else { return }
        // The option timeout closes idle clients.
        if case let now = SystemClock.monotonicMilliseconds, now >= nextPingMilliseconds {
            nextPingMilliseconds = now + 500
            _ = try ReplicaFailure.wrapping { try connection.reply(to: .init(words: "PING")) }
        }
        _ = try ReplicaFailure.wrapping { try connection.receive() }
        for case .push(let parts) in connection.takePushes() {
            guard let names = parts.last?.elements, parts.last?.isNull == false else {
                throw ReplicaFailure("a strong keyspace was flushed, or its owner has changed; it needs a new dump")
            }
            for name in names.compactMap(\.bytes) { note(name) }
        }
        if changedBytes > Self.changedBytesMax { throw ReplicaFailure("it has fallen too far behind") }
    }

    /// An invalidation names no database.
    private func note(_ name: [UInt8]) {
        for definition in keyspaces.lazy.map(\.definition) where name.starts(with: definition.prefix) {
            if changed[definition.database, default: []].insert(name).inserted {
                changedBytes += name.count + Self.overheadBytes
            }
        }
    }

    typealias Visitor = (WaitedKey, KeyFetcher.Dump?) throws(ReplicaFailure) -> Void

    /// Each key once, because Redis refuses a dump that has one twice.
    func forEachKey(_ visit: Visitor) throws(ReplicaFailure) {
        guard let fetcher else { return }
        for definition in keyspaces.map(\.definition) {
            let pattern = Array(definition.prefix.prefix { !"*?[\\".utf8.contains($0) }) + [UInt8(ascii: "*")]
            var cursor: String? = "0"
            var seen: Set<[UInt8]> = []
            while cursor != nil {
                let found = try ReplicaFailure.wrapping {
                    try fetcher.scan(definition.database, &cursor, matching: pattern)
                }
                let names = found.filter { $0.starts(with: definition.prefix) && seen.insert($0).inserted }
                try read(names, in: definition.database, visit)
            }
        }
    }

    func forEachChanged(_ visit: Visitor) throws(ReplicaFailure) {
        changedBytes = 0
        for (database, names) in exchange(&changed, with: [:]).sorted(by: { $0.key < $1.key }) {
            try read(names.sorted { $0.lexicographicallyPrecedes($1) }, in: database, visit)
        }
    }

    private func read(_ names: [[UInt8]], in database: Int, _ visit: Visitor) throws(ReplicaFailure) {
        guard let fetcher else { return }
        for start in stride(from: 0, to: names.count, by: Self.batchKeysMax) {
            let batch = Array(names[start...].prefix(Self.batchKeysMax))
            let dumps = try ReplicaFailure.wrapping { try fetcher.dumps(of: batch, in: database) }
            for (name, dump) in zip(batch, dumps) { try visit(WaitedKey(database: database, name: name), dump) }
        }
    }
}
