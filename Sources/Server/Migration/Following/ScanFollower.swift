/// Follows a server that refuses PSYNC, as hosted services do. It subscribes to keyspace notifications, copies all
/// keys, and then copies each key again that a notification names. A lost subscription means a new full copy.
///
/// Flushes, functions and consumer groups change without a notification. The follower detects those changes from the
/// call counts in INFO commandstats.
import A2Base
import A2CRDT
import A2NodeState
import A2OS
import A2Options
import A2RDB
import A2RESP
import A2RESPClient

final class ScanFollower {
    private let run: FollowRun
    private let writer: ShardWriter
    private let subscription: Connection
    private let fetcher: KeyFetcher
    private var changed: Set<WaitedKey> = []
    private var changedBytes = 0
    private var streams: Set<WaitedKey> = []
    private var reportedEvictions: Int64 = 0

    private static let roundPauseMilliseconds = 20

    private struct Counters {
        let flushes: [String?]
        let functions: [String?]
        let groups: [String?]
        let evictions: Int64

        init(_ info: InfoText) {
            func calls(_ names: String...) -> [String?] { names.map { info["cmdstat_\($0)"] } }
            flushes = calls("flushall", "flushdb", "swapdb")
            functions = calls("function|load", "function|delete", "function|flush", "function|restore")
            groups = calls("xreadgroup", "xack", "xclaim", "xautoclaim", "xnack", "xackdel")
            evictions = max(info.integer("evicted_keys") ?? 0, 0)
        }
    }

    init(_ run: FollowRun, _ endpoint: Endpoint, _ writer: ShardWriter) throws(FollowFailure) {
        let connection = try run.connect(to: endpoint)
        self.run = run
        self.writer = writer
        subscription = try run.connect(to: endpoint)
        fetcher = try FollowFailure.linking { try KeyFetcher(connection) }
    }

    /// Copies all keys, and then their changes. It ends only by throwing.
    func follow() throws(FollowFailure) {
        _ = try FollowFailure.linking { try subscription.reply(to: KeyspaceEvent.subscription) }
        writer.keepAlive = takeNotifications
        writer.publish { $0.isScanning = true }
        var before = try counters()
        let earlierEvictions = before.evictions
        try copyAll(mayBeEmpty: false)
        while true {
            let now = try counters()
            // The reply to PING arrives after the notifications of all earlier writes.
            _ = try FollowFailure.linking { try subscription.reply(to: .init(words: "PING")) }
            try takeNotifications()
            guard now.evictions - earlierEvictions <= reportedEvictions else {
                throw NotificationProof.failure("no event came for an eviction")
            }
            if now.flushes != before.flushes { try copyAll(mayBeEmpty: true) }
            if now.groups != before.groups { changed.formUnion(streams) }
            if now.functions != before.functions {
                let libraries = try libraries()
                try writer.transact { (_) throws(FollowFailure) in try writer.load(libraries) }
            }
            before = now
            changedBytes = 0
            let byDatabase = Dictionary(grouping: exchange(&changed, with: []).sorted(), by: \.database)
            for (database, keys) in byDatabase.sorted(by: { $0.key < $1.key }) {
                for start in stride(from: 0, to: keys.count, by: 256) {
                    try copy(keys[start..<min(start + 256, keys.count)].map(\.name), in: database)
                }
            }
            guard run.isActive else { throw .cancelled }
            writer.publish {
                $0.offset += 1
                $0.lastInputMilliseconds = SystemClock.wallMilliseconds
            }
            MigrationHost.sleep(milliseconds: Self.roundPauseMilliseconds)
        }
    }

    private func counters() throws(FollowFailure) -> Counters {
        let replies = try FollowFailure.linking {
            try ["commandstats", "stats"].map { try fetcher.connection.reply(to: .init(words: "INFO", $0)) }
        }
        return Counters(InfoText(replies.compactMap(\.text).joined(separator: "\n")))
    }

    private func libraries() throws(FollowFailure) -> [[UInt8]] {
        try FollowFailure.linking { try fetcher.libraries().map(\.text) }
    }

    private func takeNotifications() throws(FollowFailure) {
        _ = try FollowFailure.linking { try subscription.receive() }
        for event in subscription.takePushes().compactMap(KeyspaceEvent.init) {
            if event.name.elementsEqual("evicted".utf8) { reportedEvictions += 1 }
            if isMigrated(event.database), changed.insert(WaitedKey(database: event.database, name: event.key)).inserted
            {
                changedBytes += event.key.count + 64
            }
        }
        if changedBytes > run.host.node.memory.share(of: .changedKeys) {
            throw .link("the source changes keys faster than they are copied")
        }
    }

    private func isMigrated(_ database: Int) -> Bool { run.order.databases.target(of: database) != nil }

    private func copyAll(mayBeEmpty: Bool) throws(FollowFailure) {
        let databases = try FollowFailure.linking { try fetcher.keyCounts() }.filter { isMigrated($0.database) }
        try writer.beginTransfer(keyCount: mayBeEmpty ? nil : databases.reduce(0) { $0 + $1.keys })
        for (database, keyCount) in databases {
            var cursor: String? = "0"
            var scannedCount = 0
            while cursor != nil {
                let names = try FollowFailure.linking { try fetcher.scan(database, &cursor) }
                try copy(names, in: database)
                writer.publish { $0.loadedKeys += names.count }
                scannedCount += names.count
            }
            try FollowFailure.linking {
                try fetcher.requireCompleteScan(of: database, countBefore: keyCount, scannedCount: scannedCount)
            }
        }
        try writer.endTransfer(libraries: try libraries(), at: nil)
    }

    private func copy(_ names: [[UInt8]], in database: Int) throws(FollowFailure) {
        let dumps = try FollowFailure.linking { try fetcher.dumps(of: names, in: database) }
        try writer.pauseBetweenKeys()
        for (name, dump) in zip(names, dumps) {
            streams.remove(WaitedKey(database: database, name: name))
            try name.withView { (name) throws(FollowFailure) in try store(dump, as: name, in: database) }
        }
        try writer.pauseBetweenKeys()
    }

    private func store(_ dump: KeyFetcher.Dump?, as name: ByteView, in source: Int) throws(FollowFailure) {
        guard let database = run.order.databases.target(of: source) else { return }
        guard let dump else {
            guard database < Limits.databasesMax, writer.owns(name) else { return }
            return try writer.store(SourceKey(database: database, name: name))
        }
        let (item, reader) = try FollowFailure.reading { () throws(RDBFailure) in
            try dump.payload.withView { (payload) throws(RDBFailure) in try RDBReader.read(payload: payload, of: name) }
        }
        try writer.check(item, reader, database: database)
        try writer.store(
            SourceKey(database: database, name: name, item: item, value: reader.value, deadline: dump.deadline))
        withExtendedLifetime(reader) {}
        if case .collection(.stream, _) = item { streams.insert(WaitedKey(database: source, name: name.array)) }
    }
}
