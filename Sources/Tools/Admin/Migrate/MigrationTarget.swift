/// The cluster that takes in a source, as `a2 migrate` sees it through the node that runs the migration.
import A2Base
import A2Console
import A2Migration
import A2NodeState
import A2OS
import A2Options
import A2RESP
import A2RESPClient
import A2ToolSupport

/// The reply of A2.MIGRATION STATUS.
struct MigrationStatus {
    let reply: ReplyValue

    /// Nil unless a migration is under way.
    var phase: MigrationState.Phase? { MigrationState.Phase(rawValue: self["phase"]) }
    var subject: String { "\(self["source"]) \(self["databases"])" }
    /// Whether a switch (in either direction) or a cancellation is in progress.
    var isChanging: Bool { phase != nil && (phase != .forwarding || number("busy") == 1) }

    subscript(name: String) -> String { reply[name]?.text ?? "" }

    func number(_ name: String) -> Int64 { reply[name]?.integer ?? 0 }
    func list(_ name: String) -> [String] { reply[name]?.elements?.compactMap(\.text) ?? [] }
}

struct MigrationTarget {
    let connection: Connection
    let survey: MemberSurvey
    private let tool: Tool

    private static let patienceMilliseconds: Int64 = 30_000

    init(_ tool: Tool) throws {
        guard let into = tool.value("into") else {
            throw UsageError("\(tool.arguments.invoked.name) needs --into URI, a node of the a2 cluster")
        }
        self.tool = tool
        connection = try NodeAccess.connect(into, tool.arguments)
        guard try connection.info()["a2_version"] != nil else {
            throw UsageError("\(connection.endpoint) is not an a2 node")
        }
        // Makes this connection read the cluster's own copy, while other clients' commands are forwarded to the source.
        _ = try connection.ask("A2.READ", "LOCAL")
        survey = try MemberSurvey(connection.endpoint)
    }

    private var others: [SurveyedMember] { survey.members.filter { $0.id != survey.first.id } }

    var hasSubscribers: Bool {
        survey.members.contains { member in
            ["pubsub_channels", "pubsub_patterns"].contains { (member.reading?.number($0) ?? 0) > 0 }
        }
    }

    func status() throws -> MigrationStatus { MigrationStatus(reply: try connection.ask("A2.MIGRATION", "STATUS")) }

    /// The migration status of this node, and of each member that is linked to it.
    func statuses() throws -> [MigrationStatus] {
        let linked = survey.first.peers.filter(\.isConnected).map(\.id)
        return try [status()]
            + others.filter { linked.contains($0.id) }.compactMap { member in
                try connection.call(
                    "A2.RELAY", "\(member.id)", "2", "A2.MIGRATION", "STATUS", timeoutMilliseconds: 30_000
                )
                .elements?.first.map(MigrationStatus.init)
            }
    }

    func forwardingClientCount() throws -> Int64 { try statuses().reduce(0) { $0 &+ $1.number("clients") } }

    func run(_ words: [String], then more: [[UInt8]] = []) throws {
        let command = words.map { Array($0.utf8) } + more
        guard let error = try connection.call(command, timeoutMilliseconds: 30_000).errorText else { return }
        throw ToolFailure.refused("\(connection.endpoint): \(error.replacing("FORCE", with: "--force"))")
    }

    /// Runs CONFIG SET with these names and values on every member that answers, and warns about the others. Cluster
    /// settings are not used, because a password must not enter the replicated data, which reaches all backups.
    func configureAll(_ pairs: [String]) throws {
        if pairs.isEmpty { return }
        let command = (["CONFIG", "SET"] + pairs).map { Array($0.utf8) }
        _ = try connection.ask(command)
        for member in others {
            let endpoint = member.isDirect ? member.endpoint : nil
            if let endpoint, (try? NodeAccess.connect(endpoint, tool: "migrate").ask(command)) != nil { continue }
            let names = stride(from: 0, to: pairs.count, by: 2).map { pairs[$0] }.joined(separator: ", ")
            tool.warn("\(member.name) does not answer this tool: give it the same \(names) as \(survey.first.name)")
        }
    }

    /// Polls until `isDone`. Fails if the node keeps naming the same obstacle, unless it is copying.
    @discardableResult
    func wait(_ label: String, until isDone: (MigrationStatus) -> Bool) throws -> MigrationStatus {
        let progress = Progress(tool, label)
        defer { progress.end() }
        var obstacle = ""
        var since = SystemClock.monotonicTime
        while case let status = try status(), !isDone(status) {
            let now = SystemClock.monotonicTime
            if exchange(&obstacle, with: status["obstacle"]) != obstacle || status.phase == .preparing
                || status.phase == .returning
            {
                since = now
            }
            guard now - since < Self.patienceMilliseconds else {
                throw ToolFailure.refused(
                    "the cluster keeps waiting, because \(obstacle). Fix that, and run this command again")
            }
            progress.show("\(status["phase"]): \(obstacle)")
            MigrationHost.sleep(milliseconds: 20)
        }
        // Read the status once more, because the fields of one reply are not taken at the same moment.
        return try status()
    }

    /// Throws if a target database has keys. The tool checks this, because the node itself can count neither the keys
    /// of other nodes nor the latest strong keys.
    func requireEmpty(_ databases: DatabaseMap) throws {
        if let obstacle = try existingKeys(in: databases) { throw ToolFailure.refused(obstacle) }
    }

    /// Returns a message about the first target database that has keys; nil if all are empty.
    func existingKeys(in databases: DatabaseMap) throws -> String? {
        let client = try NodeAccess.connect(connection.endpoint, tool: "migrate")
        try client.requestWholeKeyspace()
        for database in databases.targets(below: Limits.databasesMax) {
            guard try !client.call("SELECT", "\(database)").isError, let count = try client.ask("DBSIZE").integer,
                count > 0
            else { continue }
            return "database \(database) of the cluster has \(count) keys, which the source's keys would replace. "
                + "Add --force to allow that, or move into an empty database with --db N:M"
        }
        return nil
    }
}
