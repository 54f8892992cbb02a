/// The running cluster that `a2 backup restore --into` fills.
import A2Backup
import A2Base
import A2CRDT
import A2Commands
import A2Consensus
import A2Keyspace
import A2NodeState
import A2OS
import A2Options
import A2RESP
import A2RESPClient
import A2RedisLink
import A2ToolSupport

struct RestoreTarget {
    private let address: String
    private let tool: Tool
    /// The value of `ClusterRecords.restoreField` while this restore runs.
    private let mark: String

    /// Fails before a long download if the cluster cannot be used.
    init(_ address: String, for choice: BackupChoice, _ tool: Tool) throws {
        self.address = address
        self.tool = tool
        mark = "cluster \(choice.clusterID) until \(TimeText.utc(choice.point.unixMilliseconds))"
        _ = try connect()
    }

    private func connect() throws -> UndoTarget {
        let target = try UndoTarget(address, tool)
        let connection = target.connection
        _ = try connection.ask("A2.READY")
        if let unfinished = try connection.ask("A2.RECORDS", "GET")[ClusterRecords.restoreField]?.text,
            !tool.has("force")
        {
            if unfinished == mark { return target }
            throw ToolFailure.refused(
                "\(connection.endpoint) has a part of the backup of \(unfinished). Nothing was changed. Finish that restore "
                    + "by giving its time to --until, or add --force")
        }
        for database in 0..<Limits.databasesMax where !tool.has("force") {
            guard try !connection.call("SELECT", "\(database)").isError, try connection.ask("DBSIZE").integer != 0
            else { continue }
            throw ToolFailure.refused(
                "\(connection.endpoint) has keys already. Nothing was changed. --force overwrites those that the backup has too"
            )
        }
        return target
    }

    func fill(from snapshot: BinarySnapshot, keyspaces: [OpenKeyspace]) throws {
        let target = try connect()
        let connection = target.connection
        try setMark(mark, at: target)
        do {
            let present = try target.present.keyspaces()
            for keyspace in keyspaces where !present.contains(where: { $0.definition.covers(keyspace.definition) }) {
                _ = try connection.ask(keyspace.definition.entry.creation, timeoutMilliseconds: 120_000)
            }
            let writer = try NodeWriter(connection)
            _ = try RestoreVerb.send(
                snapshot, matching: "*", to: writer, replaces: true,
                Progress(tool, "restoring into \(connection.endpoint)"))
            if let error = writer.firstError {
                throw ToolFailure.refused("\(writer.failed) commands failed, first \(error)")
            }
            // The users are restored last, so that no application logs in while the data is incomplete.
            let own = try [User.standardName, connection.ask("ACL", "WHOAMI").bytes]
            let users = try snapshot.state(SystemDefinition.partition).readingRecords {
                SystemDefinition.users.entries(in: $0)
            }
            for user in users where !own.contains(user.name) { _ = try connection.ask(user.creation) }
            _ = try target.confirmations()
            // Checks for missing keys only after restoring the users, because a cache can be useful even without some
            // keys.
            try writer.check.finish(tool)
            if let name = writer.check.evictingNodes.first {
                throw ToolFailure.refused("\(name) evicts keys, because its maxmemory is too low")
            }
            try setMark("", at: target)
        } catch {
            throw ToolFailure.refused(
                "the restore is incomplete: \(error). Fix the cause, and run it again")
        }
    }

    private func setMark(_ value: String, at target: UndoTarget) throws {
        let reply = try target.connection.call("A2.RECORDS", "SET", ClusterRecords.restoreField, value)
        if let error = reply.errorText { throw ToolFailure.refused(error) }
        _ = try target.confirmations()
    }
}
