/// Reads the source's workload from MONITOR, which also shows what scripts call.
import A2Base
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
        var isInTransaction = false
    }

    private(set) var workload = WorkloadSummary()
    private(set) var commandCount = 0
    private let databases: DatabaseMap
    private var clients: [String: Client] = [:]
    /// For each server, the client that a script's calls belong to.
    private var lastClients: [Int: String] = [:]

    /// The sample ends after this many commands, because MONITOR slows a busy server down.
    private static let commandsMax = 100_000

    init(_ databases: DatabaseMap) { self.databases = databases }

    /// False if a server refuses MONITOR.
    mutating func read(_ servers: [Endpoint], seconds: Int) throws -> Bool {
        let connections = try servers.map { try NodeAccess.connect($0, tool: "migrate") }
        guard try connections.allSatisfy({ try !$0.call("MONITOR").isError }) else { return false }
        let end = SystemClock.monotonicMilliseconds + Int64(seconds) * 1000
        while SystemClock.monotonicMilliseconds < end, commandCount < Self.commandsMax {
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
        if head[2] == "lua]" { return clients[lastClients[server] ?? "", default: Client()].commands.append(words) }
        let address = "\(server) \(head[2])"
        lastClients[server] = address
        var client = clients.removeValue(forKey: address) ?? Client()
        if !client.isInTransaction || name == "exec" || name == "discard" {
            judge(&client)
            client.database = database
            client.isInTransaction = name == "multi"
        }
        client.commands.append(words)
        clients[address] = client
    }

    mutating func finish() {
        for var client in exchange(&clients, with: [:]).sorted(by: { $0.key < $1.key }).map(\.value) { judge(&client) }
    }

    private mutating func judge(_ client: inout Client) {
        let commands = exchange(&client.commands, with: [])
        guard let database = databases.target(of: client.database) else { return }
        for use in client.observer.uses(of: commands, isTransaction: client.isInTransaction, database: database) {
            workload.add(use)
        }
    }
}
