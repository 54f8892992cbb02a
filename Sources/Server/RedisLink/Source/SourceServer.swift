/// Closes a server of the source to writes and opens it again, and lists the clients that this would shut out.
///
/// A primary that demands more replicas than it can have rejects every write, and keeps its data. Closing adds a
/// million to min-replicas-to-write, so any node can restore the former value, also after a crash. An active replica of
/// KeyDB ignores that demand, and is made read-only instead.
import A2NodeState
import A2RESP
import A2RESPClient

public struct SourceServer {
    public struct Client {
        public let address: String
        public let name: String
        public let database: Int
    }

    public let connection: Connection

    private static let closedMin = 1_000_000
    private static let demand = "min-replicas-to-write"
    private static let lag = "min-replicas-max-lag"
    private static let readOnly = "replica-read-only"
    /// The length of the CLIENT PAUSE that closes a server which refuses CONFIG: thirty days.
    private static let lastingPauseMilliseconds = 30 * 86_400_000
    private static let ownNames = [SourceLink.clientName, SourceDialler.clientName, "a2-migrate", "a2-snapshot"]

    public init(_ connection: Connection) { self.connection = connection }

    public func info(_ section: String) throws(ClientError) -> InfoText {
        InfoText(try connection.call("INFO", section).text ?? "")
    }

    /// Whether an error means that the server does not offer a command to this user.
    public static func isRefusal(_ error: String) -> Bool {
        ["unknown command", "unknown subcommand", "noperm", "not allowed", "not supported", "disabled", "unsupported"]
            .contains { error.lowercased().contains($0) }
    }

    /// Whether this value of notify-keyspace-events enables all classes of events, on at least one of the two channels.
    public static func reportsAllEvents(_ letters: String) -> Bool {
        letters.contains("A") && (letters.contains("E") || letters.contains("K"))
    }

    /// Whether the server is an active replica of KeyDB, which follows another server and accepts writes too.
    public func isActiveReplica() throws(ClientError) -> Bool { try info("replication")["role"] == "active-replica" }

    /// Whether the server can be closed to writes. Tries CONFIG SET and CLIENT PAUSE, with arguments that change
    /// nothing.
    public func canBeClosed() throws(ClientError) -> Bool {
        if let demand = try setting(Self.demand), try set(Self.demand, to: demand) { return true }
        return try !connection.call("CLIENT", "PAUSE", "0", "WRITE").isError
    }

    /// The server's clients, without replicas, Sentinels, monitors and a2's own connections. Nil if the server refuses
    /// to list them.
    public func directClients() throws(ClientError) -> [Client]? {
        let reply = try connection.call("CLIENT", "LIST")
        guard !reply.isError, let text = reply.text else { return nil }
        return text.split(whereSeparator: \.isNewline).compactMap { line in
            let fields = line.split(separator: " ")
            func field(_ name: String) -> String {
                String(fields.first { $0.hasPrefix(name + "=") }?.dropFirst(name.count + 1) ?? "")
            }
            let name = field("name")
            // Skip new, idle connections: one of a2's own may not have named itself yet.
            let isNew = ["0", "1"].contains(field("age")) && ["NULL", "auth", "ping"].contains(field("cmd"))
            guard !isNew, !Self.ownNames.contains(name), !name.hasPrefix("sentinel-"),
                !field("flags").contains(where: "SMO".contains)
            else { return nil }
            return Client(
                address: field("addr"), name: name.isEmpty ? field("lib-name") : name, database: Int(field("db")) ?? 0)
        }
    }

    /// Whether any database that is not in `databases`, and so stays on this server, has keys or clients.
    public func isShared(beside databases: DatabaseMap) throws(ClientError) -> Bool {
        if databases.isWhole { return false }
        let filled = try KeyFetcher(connection).keyCounts().map(\.database)
        return (filled + (try directClients() ?? []).map(\.database)).contains { databases.target(of: $0) == nil }
    }

    public func requireNoClient(in databases: DatabaseMap) throws(ClientError) {
        guard let all = try directClients() else { throw .refused("\(connection.endpoint) refuses CLIENT LIST") }
        guard let client = all.first(where: { databases.target(of: $0.database) != nil }) else { return }
        throw .refused(
            "the client \(client.address) uses database \(client.database) of \(connection.endpoint) directly")
    }

    /// The server's replicas, which a failover could promote. For an active replica, this includes its peer.
    public func replicas() throws(ClientError) -> [Endpoint] {
        try info("replication").sections.flatMap(\.fields).filter { $0.name.hasPrefix("slave") }.compactMap { field in
            let parts = InfoText.parts(of: field.value)
            guard let host = parts.first(where: { $0.name == "ip" })?.value,
                let port = parts.first(where: { $0.name == "port" }).flatMap({ UInt16($0.value) }), port > 0
            else { return nil }
            return Endpoint(host: host, port: port)
        }
    }

    private func setting(_ name: String) throws(ClientError) -> Int? {
        try connection.call("CONFIG", "GET", name)[name]?.text.flatMap { Int32($0) }.map(Int.init)
    }

    private func set(_ name: String, to value: Int) throws(ClientError) -> Bool {
        try !connection.call("CONFIG", "SET", name, "\(value)").isError
    }

    public func isClosed() throws(ClientError) -> Bool {
        guard try isActiveReplica() else { return try (setting(Self.demand) ?? 0) >= Self.closedMin }
        return try connection.call("CONFIG", "GET", Self.readOnly)[Self.readOnly]?.text == "yes"
    }

    /// Makes the server reject writes. Returns false if it refuses CONFIG.
    public func close() throws(ClientError) -> Bool {
        if try isActiveReplica() { return try !connection.call("CONFIG", "SET", Self.readOnly, "yes").isError }
        guard let demand = try setting(Self.demand), let lag = try setting(Self.lag) else { return false }
        // A maximum lag of 0 disables the demand for replicas. In that case the former demand is recorded as 0, and a
        // lag is set below.
        guard try set(Self.demand, to: Self.closedMin + (lag == 0 ? 0 : demand % Self.closedMin)) else { return false }
        return lag > 0 ? true : try set(Self.lag, to: 10)
    }

    /// The fallback for `close`: pauses writes with CLIENT PAUSE. Returns false if the server refuses that too.
    public func pauseWrites() throws(ClientError) -> Bool {
        try !connection.call("CLIENT", "PAUSE", "\(Self.lastingPauseMilliseconds)", "WRITE").isError
    }

    public func open() throws(ClientError) {
        if try isActiveReplica(), try isClosed() {
            _ = try connection.reply(to: .init(words: "CONFIG", "SET", Self.readOnly, "no"))
        }
        guard let demand = try setting(Self.demand), demand >= Self.closedMin else {
            // A server that is busy with a script refuses CONFIG GET too, and would seem open. PING throws in that
            // case.
            _ = try connection.reply(to: .init(words: "PING"))
            _ = try connection.call("CLIENT", "UNPAUSE")
            return
        }
        _ = try connection.reply(to: .init(words: "CONFIG", "SET", Self.demand, "\(demand - Self.closedMin)"))
    }

    /// Saves the server's configuration with CONFIG REWRITE. Returns whether its present state, closed or open, will
    /// survive a restart.
    @discardableResult
    public func persist() throws(ClientError) -> Bool {
        // An active replica always starts writable.
        if try isActiveReplica() { return false }
        return try !connection.call("CONFIG", "REWRITE").isError
    }
}
