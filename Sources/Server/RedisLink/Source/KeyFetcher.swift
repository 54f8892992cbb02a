/// Reads the keys of a running server with SCAN, DUMP and PEXPIRETIME (PTTL before Redis 7.0).
import A2Base
import A2CRDT
import A2NodeState
import A2OS
import A2RDB
import A2RESP
import A2RESPClient

public final class KeyFetcher {
    public let connection: Connection
    private var selected = 0
    /// The pages that the current scan has read, and how many it may read before the keys are counted again.
    private var pageCount = 0
    private var pageCountMax = 0
    /// Whether the server has PEXPIRETIME. Without it, deadlines are computed from this machine's clock, and are not
    /// exact.
    public let hasExpireTime: Bool

    /// The pages that a scan may take beyond one for each key. They allow for a table that is nearly empty, and for
    /// keys that INFO does not count.
    private static let sparePageCount = 10_000

    public struct Dump: Equatable {
        public let payload: [UInt8]
        public let deadline: Int64?

        public init(payload: [UInt8], deadline: Int64?) {
            self.payload = payload
            self.deadline = deadline
        }
    }

    public init(_ connection: Connection) throws(ClientError) {
        self.connection = connection
        selected = connection.endpoint.database
        // Any error means that the server lacks the command, except MOVED, with which a shard of a cluster may answer.
        hasExpireTime = try connection.call("PEXPIRETIME", "").errorText?.hasPrefix("MOVED") ?? true
    }

    /// The number of keys in each database that has any, ascending by database.
    public func keyCounts() throws(ClientError) -> [(database: Int, keys: Int)] {
        try keyspace().map { ($0.database, $0.keys) }
    }

    /// Call after scanning a database. Fails if the scan has returned far fewer keys than the server counts, as it does
    /// through a proxy that scans only one of its servers. Keys with a TTL do not count, because they may have expired.
    public func requireCompleteScan(of database: Int, countBefore: Int, scannedCount: Int) throws(ClientError) {
        let lasting = try keyspace().first { $0.database == database }.map { $0.keys - $0.expiring } ?? 0
        let expected = min(countBefore, lasting)
        if expected < 100 || scannedCount >= expected / 10 { return }
        throw .refused(
            "\(connection.endpoint) has \(expected) keys in database \(database), but its SCAN returned only "
                + "\(scannedCount). Use the server's own address, and a user that may read all keys")
    }

    private func keyspace() throws(ClientError) -> [(database: Int, keys: Int, expiring: Int)] {
        let text = try connection.reply(to: .init(words: "INFO", "keyspace")).text ?? ""
        let rows = InfoText(text).sections.flatMap(\.fields).compactMap { field -> (Int, Int, Int)? in
            guard field.name.hasPrefix("db"), let database = Int(field.name.dropFirst(2)), database >= 0 else {
                return nil
            }
            func count(_ name: String) -> Int {
                Int(InfoText.parts(of: field.value).first { $0.name == name }.flatMap { UInt32($0.value) } ?? 0)
            }
            return (database, count("keys"), count("expires"))
        }
        guard !rows.isEmpty || text.lowercased().split(whereSeparator: \.isNewline).contains("# keyspace") else {
            throw .refused("\(connection.endpoint) does not list its databases in INFO keyspace")
        }
        return rows.map { (database: $0.0, keys: $0.1, expiring: $0.2) }
    }

    public func select(_ database: Int) throws(ClientError) {
        if database == selected { return }
        _ = try connection.reply(to: .init(words: "SELECT", "\(database)"))
        selected = database
    }

    /// Returns the next key names of a SCAN, and updates `cursor`. Start with the cursor "0"; it is nil after the last
    /// names. A name may be returned twice.
    public func scan(_ database: Int, _ cursor: inout String?, matching pattern: [UInt8]? = nil) throws(ClientError)
        -> [[UInt8]]
    {
        try select(database)
        try countPage(of: database, isFirst: cursor == "0")
        let match = pattern.map { [Array("MATCH".utf8), $0] } ?? []
        let reply = try connection.reply(to: [[UInt8]](words: "SCAN", cursor ?? "0", "COUNT", "256") + match)
        guard let parts = reply.elements, parts.count == 2, let next = parts[0].text,
            let names = parts[1].elements?.compactMap(\.bytes)
        else { throw .malformedReply("\(connection.endpoint): unexpected reply to SCAN") }
        cursor = next == "0" ? nil : next
        return names
    }

    /// Fails if the scan has taken more pages than the database's keys explain. Its cursors would not reveal an endless
    /// scan, because they need not repeat. The keys are counted at the start, since the caller may delete them, and
    /// again at the limit, since the database may grow.
    private func countPage(of database: Int, isFirst: Bool) throws(ClientError) {
        pageCount = isFirst ? 1 : pageCount + 1
        if pageCount <= pageCountMax, !isFirst { return }
        let keyCount = try keyCounts().first { $0.database == database }?.keys ?? 0
        pageCountMax = Self.sparePageCount + keyCount
        if pageCount <= pageCountMax { return }
        throw .refused(
            "\(connection.endpoint) has \(keyCount) keys in database \(database), but its SCAN has not ended after "
                + "\(pageCount - 1) calls. Use the server's own address, or a dump file")
    }

    /// The DUMP payload and the deadline of each key, in the order of `names`; nil for a key that does not exist.
    public func dumps(of names: [[UInt8]], in database: Int) throws(ClientError) -> [Dump?] {
        try select(database)
        let base = hasExpireTime ? 0 : SystemClock.wallMilliseconds
        let questions: [[UInt8]] = .init(words: "DUMP", hasExpireTime ? "PEXPIRETIME" : "PTTL")
        let replies = try connection.pipeline(
            names.flatMap { [[questions[0], $0], [questions[1], $0]] }, timeoutMilliseconds: 120_000)
        if let error = replies.lazy.compactMap(\.errorText).first {
            throw .refused("\(connection.endpoint): DUMP or its deadline: \(error)")
        }
        var dumps: [Dump?] = []
        for index in stride(from: 0, to: replies.count, by: 2) {
            guard let left = replies[index + 1].integer, replies[index].isNull || replies[index].bytes != nil else {
                throw .malformedReply("\(connection.endpoint): unexpected reply to DUMP or to the TTL query")
            }
            // -2: the key has expired or was deleted between the two commands.
            var payload = replies[index].isNull || left == -2 ? nil : replies[index].bytes
            if payload?.withView(RDBDocument.hasUnknownEncoding) == true { payload = try document(names[index / 2]) }
            dumps.append(payload.map { Dump(payload: $0, deadline: left < 0 ? nil : base + min(left, .max - base)) })
        }
        return dumps
    }

    /// Fetches a JSON document with JSON.GET, and makes a DUMP payload of it; nil if the key has gone.
    private func document(_ name: [UInt8]) throws(ClientError) -> [UInt8]? {
        let reply = try connection.reply(to: [[UInt8]](words: "JSON.GET") + [name])
        if let error = reply.errorText { throw .refused("\(connection.endpoint): JSON.GET: \(error)") }
        guard let text = reply.bytes else { return nil }
        // The optimizer of Swift 6.3 crashes if the outer closure captures the view.
        return DumpPayload.make(.json, parts: 1) { add in text.withView { add($0) } }.array
    }

    public func libraries() throws(ClientError) -> [LibraryText] {
        let reply = try connection.call("FUNCTION", "DUMP", timeoutMilliseconds: 60_000)
        // Redis has functions since 7.0.
        if reply.errorText?.hasPrefix("ERR unknown command") == true { return [] }
        guard !reply.isError, let libraries = (reply.bytes ?? []).withView({ try? LibraryText.all(inPayload: $0) })
        else {
            throw .refused("\(connection.endpoint): FUNCTION DUMP: \(reply.errorText ?? "a2 cannot read its payload")")
        }
        return libraries
    }
}
