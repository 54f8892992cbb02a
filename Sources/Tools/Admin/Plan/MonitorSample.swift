/// Reads the workload of Redis servers or a2 nodes from MONITOR, which also shows what scripts call.
import A2Base
import A2Commands
import A2Migration
import A2NodeState
import A2OS
import A2RESP
import A2RESPClient
import A2ToolSupport

struct MonitorSample {
    private struct Client {
        var observer = WorkloadObserver()
        /// The last command with its script's calls, or the transaction so far.
        var commands: [[[UInt8]]] = []
        var database = 0
        var server = 0
        var isInTransaction = false
        var isInScript = false
    }

    var evidence = PlanEvidence()
    private(set) var commandCount = 0
    private let databases: DatabaseMap
    private var clients: [String: Client] = [:]
    private let keyspaces: [KeyspaceDefinition]
    /// For each server, the client whose command came last.
    private var lastClients: [Int: String] = [:]

    /// The sample ends after this many commands, because MONITOR slows a busy server down.
    private static let commandsMax = 100_000

    /// `keyspaces` are those of the watched cluster.
    init(_ databases: DatabaseMap, keyspaces: [KeyspaceDefinition] = []) {
        self.databases = databases
        self.keyspaces = keyspaces
    }

    /// False if a server refuses MONITOR.
    mutating func read(_ servers: [Endpoint], seconds: Int) throws -> Bool {
        let connections = try servers.map { try NodeAccess.connect($0, tool: "plan") }
        guard try connections.allSatisfy({ try !$0.call("MONITOR").isError }) else { return false }
        let end = SystemClock.monotonicTime + Int64(seconds) * 1000
        while SystemClock.monotonicTime < end, commandCount < Self.commandsMax {
            var interests = connections.map { Readiness($0.descriptor) }
            _ = Readiness.wait(&interests, timeoutMilliseconds: 50)
            for (server, connection) in connections.enumerated() {
                _ = try connection.receive()
                for line in connection.takePushes().compactMap(\.bytes) { take(line, of: server) }
            }
        }
        finish()
        return true
    }

    /// A line has the form `1700000000.000000 [0 10.0.0.1:5000] "GET" "key"`.
    mutating func take(_ line: [UInt8], of server: Int) {
        guard let quote = line.firstIndex(of: UInt8(ascii: "\"")), let words = Quoting.words(of: Array(line[quote...])),
            case let head = Array(line[..<quote]).text.split(separator: " "), head.count >= 3,
            let database = Int(head[1].dropFirst()), let name = words.first?.text.lowercased()
        else { return }
        commandCount += 1
        if head[2] == "lua]" { return take(scriptCall: words, database: database, of: server) }
        let address = "\(server) \(head[2])"
        lastClients[server] = address
        var client = clients.removeValue(forKey: address) ?? Client(server: server)
        if !client.isInTransaction || name == "exec" || name == "discard" {
            judge(&client)
            client.database = database
            client.isInTransaction = name == "multi"
        }
        client.commands.append(words)
        client.isInScript = name.withBytes { CommandTable.shared.find($0) }?.pointee.flags.contains(.runsScript) == true
        clients[address] = client
    }

    /// A script's calls follow its own line, unless it has run on another node or in a keyspace. Then they come later,
    /// among the lines of other clients, so each is judged alone.
    private mutating func take(scriptCall words: [[UInt8]], database: Int, of server: Int) {
        var alone = Client(commands: [words], database: database, server: server)
        _ = alone.observer.uses(of: [words], isTransaction: false, database: database)
        let isStrong = alone.observer.lastKeys.contains { key in
            keyspaces.contains { $0.database == database && key.starts(with: $0.prefix) }
        }
        guard !isStrong, let address = lastClients[server], clients[address]?.isInScript == true,
            clients[address]?.database == database
        else { return judge(&alone) }
        clients[address]?.commands.append(words)
    }

    mutating func finish() {
        for var client in exchange(&clients, with: [:]).sorted(by: { $0.key < $1.key }).map(\.value) { judge(&client) }
    }

    private mutating func judge(_ client: inout Client) {
        let commands = exchange(&client.commands, with: [])
        guard let database = databases.target(of: client.database) else { return }
        for use in client.observer.uses(of: commands, isTransaction: client.isInTransaction, database: database) {
            evidence.workload.add(use)
        }
        for key in client.observer.lastKeys { evidence.note(key, database: database, usedAt: client.server) }
    }
}
