/// Writes keys to a running node or Redis as a client. The node gives them new stamps, so they win over everything it
/// has seen, including an accidental FLUSHALL.
import A2Base
import A2CRDT
import A2Commands
import A2Keyspace
import A2Migration
import A2NodeState
import A2RESP
import A2RESPClient
import A2ToolSupport

final class NodeWriter {
    private let connection: Connection
    private let keepsExisting: Bool
    private var database = 0
    private var waiting: [[[UInt8]]] = []
    private var waitingBytes = 0
    private(set) var written = 0
    private(set) var kept = 0
    private(set) var failed = 0
    private(set) var firstError: String?

    private static let commandsMax = 256
    private static let bytesMax = 1 << 20

    /// `keepsExisting`: existing keys are not overwritten.
    init(_ connection: Connection, keepsExisting: Bool) throws {
        self.connection = connection
        self.keepsExisting = keepsExisting
        _ = try connection.ask("SELECT", "0")
        try connection.requestWholeKeyspace()
    }

    func write(_ key: VisibleKey) throws(ToolFailure) {
        try enqueue(WriteCommands.of(key, selected: &database, keepsExisting: keepsExisting))
    }

    /// An index or an alias that the node has already keeps its definition.
    func create(_ entries: [SystemRecord.Entry], of record: SystemRecord) throws(ToolFailure) {
        try enqueue(WriteCommands.selecting(record.row.moduleDatabase, &database) + entries.map(\.creation))
    }

    /// Adds to a counter's existing value, so two imports of one counter sum up.
    func add(_ name: ByteView, _ amount: Int64, database: Int, deadline: Int64?) throws(ToolFailure) {
        var commands = WriteCommands.selecting(database, &self.database)
        commands.append([Array("INCRBY".utf8), name.array, Array("\(amount)".utf8)])
        if let deadline { commands.append([Array("PEXPIREAT".utf8), name.array, Array("\(deadline)".utf8)]) }
        try enqueue(commands)
    }

    private func enqueue(_ commands: [[[UInt8]]]) throws(ToolFailure) {
        for command in commands {
            waiting.append(command)
            waitingBytes += command.reduce(16) { $0 + $1.count + 16 }
        }
        if waiting.count >= Self.commandsMax || waitingBytes >= Self.bytesMax { try flush() }
    }

    func flush() throws(ToolFailure) {
        guard !waiting.isEmpty else { return }
        let replies: [ReplyValue]
        do { replies = try connection.pipeline(waiting, timeoutMilliseconds: 60_000) } catch {
            throw ToolFailure(error.exitStatus, error.description)
        }
        for (command, reply) in zip(waiting, replies) {
            let name = String(decoding: command[0], as: UTF8.self)
            if let error = reply.errorText, error.hasPrefix("BUSYKEY") || error.hasPrefix("ERR Library '") {
                if name == "RESTORE" { kept += 1 }
            } else if name.hasPrefix("FT."), reply.errorText?.hasSuffix("already exists") == true {
                continue
            } else if let error = reply.errorText {
                failed += 1
                if firstError == nil { firstError = "\(name): \(error)" }
            } else if name == "SET", reply.isNull {
                kept += 1
            } else if ["SET", "DEL", "RESTORE", "INCRBY"].contains(name) {
                // DEL comes before the parts of a collection, of which there may be several.
                written += 1
            }
        }
        waiting.removeAll(keepingCapacity: true)
        waitingBytes = 0
    }
}
