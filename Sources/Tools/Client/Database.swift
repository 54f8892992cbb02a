/// The client of an a2 cluster. See a2-client(7) for an example.

/// A client of an a2 cluster, which any number of tasks may share.
///
/// A database connects when the first call needs it. If a node fails, calls move to the next one. A call is repeated
/// only if that cannot apply a write twice; otherwise it throws `DatabaseError.outcomeUnknown`.
///
/// `get`, `put`, `delete`, `scan` and `batch` work on strong keyspaces. `command` and `pipeline` work on all keys.
///
/// Every error is a `DatabaseError`. The signatures do not say so, because Swift 6.3 crashes on a caller that catches
/// one case of a typed error.
public final class Database: Sendable {
    private let pool: ConnectionPool
    private let timeout: Duration

    private static let scanPageKeysMax = 1000

    /// Checks the addresses and reads the certificates, but does not connect.
    public convenience init(_ configuration: Configuration) throws {
        let pool = ConnectionPool(try NodeList(configuration), threadsMax: configuration.connectionsMax)
        self.init(pool, timeout: configuration.timeout)
    }

    /// A client with the default settings. Each node is `host:port` or a `redis://` URI.
    public convenience init(nodes: [String]) throws { try self.init(Configuration(nodes: nodes)) }

    private init(_ pool: ConnectionPool, timeout: Duration) {
        self.pool = pool
        self.timeout = timeout
    }

    deinit { close() }

    /// Closes the connections. Calls under way and later ones fail.
    public func close() { pool.close() }

    // MARK: Redis commands

    /// Runs a command, and throws if its reply is an error.
    ///
    /// A blocking command needs a `timeout` longer than its own. Commands that change their connection, such as SELECT
    /// and WATCH, affect only their own pipeline; see `withConnection`.
    @discardableResult
    public func command(_ arguments: Bytes..., timeout: Duration? = nil) async throws -> Reply {
        try await command(arguments, timeout: timeout)
    }

    /// Runs a command whose arguments are in an array.
    @discardableResult
    public func command(_ arguments: [Bytes], timeout: Duration? = nil) async throws -> Reply {
        try await (pipeline([arguments], timeout: timeout).last ?? .null).successful()
    }

    /// Sends the commands at once on one connection, and returns their replies, errors among them. This is not atomic
    /// unless the commands are enclosed in MULTI and EXEC.
    public func pipeline(_ commands: [[Bytes]], timeout: Duration? = nil) async throws -> [Reply] {
        guard !commands.contains(where: \.isEmpty) else { throw DatabaseError.invalidArgument("a command is empty") }
        return commands.isEmpty ? [] : try await pool.run(Request(commands, timeout: timeout ?? self.timeout))
    }

    /// Runs a pipeline that sees the writes of `token`, in whichever region they were made, and adds its own to it.
    ///
    /// A user's token is nil at first, and fits into a cookie. If its writes do not arrive in time, this throws before
    /// any command has run.
    public func pipeline(_ commands: [[Bytes]], token: inout String?, timeout: Duration? = nil) async throws -> [Reply]
    {
        let patience = Bytes(min((timeout ?? self.timeout).milliseconds / 2, 60_000))
        let wait: [[Bytes]] = token.map { [["A2.AWAIT", Bytes($0), patience]] } ?? []
        if !wait.isEmpty {
            _ = try await pool.run(Request(wait, onlyReads: true, timeout: timeout ?? self.timeout))[0].successful()
        }
        // Sends A2.AWAIT again, because the pipeline may get another connection or, after a failure, another node.
        let replies = try await pipeline(wait + commands + [["A2.TOKEN"]], timeout: timeout)
        for case .error(let text) in replies.prefix(wait.count) + replies.suffix(1) {
            throw DatabaseError.outcomeUnknown(text)
        }
        guard case .bytes(let next) = replies.last else { throw Self.unexpected }
        token = String(decoding: next.array, as: UTF8.self)
        return Array(replies.dropFirst(wait.count).dropLast())
    }

    /// Gives `body` a client with one connection of its own, for WATCH, SELECT and WAIT. Its calls fail once that
    /// connection is lost.
    public func withConnection<Value>(
        isolation: isolated (any Actor)? = #isolation, _ body: (Database) async throws -> Value
    ) async rethrows -> Value {
        let client = Database(pool.dedicated(), timeout: timeout)
        defer { client.close() }
        return try await body(client)
    }

    /// Returns once the node has confirmed the subscription, which has a connection of its own.
    ///
    /// The stream throws if that connection is lost, because messages are then missed. It keeps the newest
    /// `bufferedMax` unread messages. Ending the iteration ends the subscription.
    public func subscribe(
        to channels: [Bytes], bufferedMax: Int = 10_000
    ) async throws -> AsyncThrowingStream<Message, any Error> {
        guard !channels.isEmpty else { throw DatabaseError.invalidArgument("a channel is needed") }
        let (messages, sink) = AsyncThrowingStream<Message, any Error>.makeStream(
            bufferingPolicy: .bufferingNewest(bufferedMax))
        let (outcomes, outcomeSink) = AsyncStream<DatabaseError?>.makeStream()
        let request = Request([["SUBSCRIBE"] + channels], onlyReads: true, timeout: timeout) { message in
            if let message { sink.yield(message) } else { outcomeSink.yield(nil) }
        }
        // The timeout is running, so the request must not wait for a busy cooperative pool.
        let task = Task.immediate { [pool = pool.dedicated()] in
            var failure = DatabaseError.cancelled
            do throws(DatabaseError) {
                for reply in try await pool.run(request) { _ = try reply.successful() }
            } catch { failure = error }
            pool.close()
            outcomeSink.yield(failure)
            sink.finish(throwing: failure)
        }
        sink.onTermination = { _ in task.cancel() }
        for await outcome in outcomes {
            if let outcome { throw outcome }
            return messages
        }
        task.cancel()
        throw DatabaseError.cancelled
    }

    // MARK: Strong keyspaces

    /// Reads a key with its version; nil if it does not exist.
    public func get(_ key: Bytes, mode: ReadMode = .consistent) async throws -> Entry? {
        try Self.entry(key, await read(["A2.GET", key], mode))
    }

    /// Writes a key and returns its new version. With `ifVersion` the key must have that version; 0 means that it must
    /// not exist.
    @discardableResult
    public func put(
        _ key: Bytes, _ value: Bytes, ifVersion: Int64? = nil, expiresAfter: Duration? = nil
    ) async throws -> Int64 {
        let lifetime: [Bytes] = expiresAfter.map { ["PX", Bytes($0.milliseconds)] } ?? []
        return try await Self.integer(command(Self.words(.put(key, value, ifVersion: ifVersion)) + lifetime))
    }

    /// Deletes a key, with `ifVersion` only if it has that version. Returns whether it existed.
    @discardableResult
    public func delete(_ key: Bytes, ifVersion: Int64? = nil) async throws -> Bool {
        try await Self.integer(command(Self.words(.delete(key, ifVersion: ifVersion)))) == 1
    }

    /// Returns up to `limit` strings in the byte order of their keys, from `start` to just before `end`, within the
    /// keyspace of `start`. Without `end` it continues to the end of that keyspace. Keys are fetched in separate reads
    /// of up to 1000, so a longer result is not one snapshot.
    public func scan(
        from start: Bytes, to end: Bytes? = nil, limit: Int = 100, reversed: Bool = false, mode: ReadMode = .consistent
    ) async throws -> [Entry] {
        var start = start
        var end = end ?? ""
        var entries = [Entry]()
        while entries.count < limit {
            let count = Bytes(min(limit - entries.count, Self.scanPageKeysMax))
            let page = try await read(["A2.SCAN", start, end, "LIMIT", count] + (reversed ? ["REV"] : []), mode)
            guard let parts = page.elements, parts.count == 2, let found = parts[0].elements else {
                throw Self.unexpected
            }
            for case let fields? in found.map(\.elements) where fields.count == 4 {
                guard
                    case (.bytes(let key), .integer(let version), .bytes(let value)) = (fields[0], fields[2], fields[3])
                else { continue }
                entries.append(Entry(key: key, value: value, version: version))
            }
            guard case .bytes(let next) = parts[1], !next.array.isEmpty else { break }
            if reversed { end = next } else { start = next }
        }
        return entries
    }

    /// Applies operations on one keyspace atomically. If a version does not match, it throws and applies none.
    @discardableResult
    public func batch(_ operations: [Operation]) async throws -> [OperationResult] {
        if operations.isEmpty { return [] }
        let replies = try await pipeline([["MULTI"]] + operations.map(Self.words) + [["EXEC"]])
        for reply in replies { _ = try reply.successful() }
        guard let results = replies.last?.elements, results.count == operations.count else { throw Self.unexpected }
        // Outside a strong keyspace EXEC succeeds but every operation fails, so the first error is thrown.
        if results.allSatisfy({ (try? $0.successful()) == nil }) { _ = try results[0].successful() }
        return try zip(operations, results).map { (operation, reply) throws(DatabaseError) in
            if case .error(let text) = reply { return .failed(text) }
            switch operation {
            case .get(let key): return .read(try Self.entry(key, reply))
            case .put: return .written(version: try Self.integer(reply))
            case .delete: return .deleted(existed: try Self.integer(reply) == 1)
            }
        }
    }

    private func read(_ command: [Bytes], _ mode: ReadMode) async throws(DatabaseError) -> Reply {
        try await (pool.run(Request([command], readMode: mode, onlyReads: true, timeout: timeout)).last ?? .null)
            .successful()
    }

    private static let unexpected = DatabaseError.server("ERR the reply has an unexpected form")

    private static func words(_ operation: Operation) -> [Bytes] {
        func condition(_ version: Int64?) -> [Bytes] { version.map { ["IFVER", Bytes($0)] } ?? [] }
        return switch operation {
        case .get(let key): ["A2.GET", key]
        case .put(let key, let value, let version): ["A2.SET", key, value] + condition(version)
        case .delete(let key, let version): ["A2.DEL", key] + condition(version)
        }
    }

    private static func integer(_ reply: Reply) throws(DatabaseError) -> Int64 {
        guard case .integer(let number) = reply else { throw unexpected }
        return number
    }

    private static func entry(_ key: Bytes, _ reply: Reply) throws(DatabaseError) -> Entry? {
        if reply == .null { return nil }
        guard let parts = reply.elements, parts.count == 2, case .bytes(let value) = parts[0] else { throw unexpected }
        return Entry(key: key, value: value, version: try integer(parts[1]))
    }
}
