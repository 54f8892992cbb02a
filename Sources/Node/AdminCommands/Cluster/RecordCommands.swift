/// A2.RECORDS, for the operators' decisions on the whole cluster, and A2.FILES, for the files of this node's history.
import A2Base
import A2Commands
import A2Keyspace
import A2NodeState
import A2Options
import A2RESP

private let reads: CommandFlags = [.admin, .noScript, .noMulti, .loading, .stale, .readsAllKeys, .relayable]

let recordCommands: [Command] = [
    Command(
        name: "A2.RECORDS", arity: -2,
        summary: "Groups the subcommands for the cluster's settings, node keys and rotations. Used by a2 cluster.",
        since: "0.10.0", group: "a2", complexity: "See each subcommand.",
        conflict: "the later write of a field wins, and a revoked key stays revoked",
        subcommands: [
            Command(
                name: "GET", arity: 2, impact: .reads, flags: reads,
                summary: "Shows all fields. Requires read access to all keys.",
                since: "0.10.0", group: "a2", complexity: "O(N) for N fields.", handler: getRecords),
            Command(
                name: "HELP", arity: 2, impact: .reads, flags: [.loading, .stale],
                summary: "Lists the subcommands with their arguments.", since: "0.10.0", group: "a2",
                handler: recordsHelp),
            Command(
                name: "SET", arity: -4, impact: .administers,
                flags: [.admin, .noScript, .noMulti, .stale, .managesUsers, .mayReplicate],
                secrets: .records, arguments: "field value [field value ...]",
                summary:
                    "Stores fields on all nodes. An empty value deletes a setting. Requires permission for CONFIG SET and ACL SETUSER.",
                since: "0.10.0", group: "a2", complexity: "O(N) for N stored fields.", handler: setRecords),
            Command(
                name: "STATUS", arity: 2, impact: .reads, flags: reads.union(.servesJoin),
                summary: "Shows this node's options without secrets, and how far it has carried out the records.",
                since: "0.10.0", group: "a2", complexity: "O(N) for N options.", tips: "nondeterministic_output",
                handler: recordStatus),
        ]),
    Command(
        name: "A2.FILES", arity: -2, impact: .reads, flags: reads, arguments: "<since-unix-ms | path offset count>",
        summary:
            "Lists the files that hold this node's history since a time, or reads up to 4 MB of one. Used by undo. Requires read access to all keys, and permission for A2.EXPORT.",
        since: "0.10.0", group: "a2", complexity: "O(N) for N bytes, on another thread.",
        conflict: "covers only this node", tips: "nondeterministic_output", handler: files),
]

extension Invocation {
    /// Throws unless the client may also run the command `words`. This keeps one command from bypassing the ACL rule
    /// for another.
    func requirePermission(for words: String...) throws(CommandError) {
        var refusal: CommandError?
        Transaction(words: words.map { Array($0.utf8) }).forEach { command, arguments in
            refusal = node.refusal(
                of: CommandTable.shared.resolve(command, arguments), arguments, sessionPointer, in: .topLevel,
                nowMilliseconds: nowMilliseconds)
        }
        if let refusal { throw refusal }
    }

    fileprivate mutating func replyMap(_ pairs: [(String, String)]) {
        reply.map(pairs.count)
        for (name, value) in pairs.sorted(by: <) {
            reply.bulk(name)
            reply.bulk(value)
        }
    }
}

@Sendable
private func getRecords(_ call: inout Invocation) throws(CommandError) {
    call.replyMap(call.node.cluster.records.current.fields.map { ($0.key, $0.value) })
}

@Sendable
private func setRecords(_ call: inout Invocation) throws(CommandError) {
    guard call.arguments.count % 2 == 0 else { throw .syntax }
    guard call.arguments.totalBytes <= 2 << 20 else { throw .fixed("ERR the fields are larger than 2 MB") }
    try call.requirePermission(for: "CONFIG", "SET", "", "")
    try call.requirePermission(for: "ACL", "SETUSER", "")
    var changes = ClusterRecords()
    for index in stride(from: 2, to: call.arguments.count, by: 2) {
        let field = call.arguments[index].string
        let value = call.arguments[index + 1].string
        if let objection = ClusterRecords.objection(toField: field, value: value) {
            throw .built("ERR invalid record \(index / 2): \(objection)")
        }
        changes.fields[field] = value
    }
    if let gate = call.node.systemGate { throw .built(gate.text) }
    changes.write(to: call.recordsKey)
    call.readRecords()
    call.reply.ok()
}

@Sendable
private func recordStatus(_ call: inout Invocation) throws(CommandError) {
    let records = call.node.cluster.records
    let outcomes = records.outcomes
    let settings = call.node.settings
    let rows = OptionTable.rows.filter { !$0.isSecret && !$0.isCommandLineOnly }
    let backup = records.backup.withLock { $0 }
    call.reply.map(6)
    call.reply.bulk("options")
    call.replyMap(rows.map { ($0.name, settings[$0.option].text) })
    call.reply.bulk("digests")
    call.replyMap(outcomes.map { ($0.key, $0.value.digest) })
    call.reply.bulk("failures")
    call.replyMap(outcomes.compactMapValues(\.failure).map { ($0.key, $0.value) })
    call.reply.bulk("rotation-obstacles")
    call.replyMap(records.rotationObstacles.withLock { $0 }.map { ($0.key.rawValue, $0.value) })
    call.reply.field("backup-shipped-ms", backup.shipped?.unixMilliseconds ?? 0)
    call.reply.field("backup-sent-bytes", Int64(backup.sentBytes))
}

@Sendable
private func recordsHelp(_ call: inout Invocation) throws(CommandError) {
    call.replyHelp([
        "GET",
        "    Shows the cluster's settings, node keys and rotations.",
        "SET field value [field value ...]",
        "    Stores fields on all nodes. Prefer a2 cluster config, rotate and remove.",
        "STATUS",
        "    Shows this node's options, and how far it has carried out the records.",
    ])
}

@Sendable
private func files(_ call: inout Invocation) throws(CommandError) {
    let arguments = call.arguments
    guard arguments.count == 2 || arguments.count == 4 else { throw .syntax }
    try call.requirePermission(for: "A2.EXPORT", "0")
    try call.checkDurable()
    if arguments.count == 2 {
        call.effect = .host(.files(.list(sinceUnixMilliseconds: try arguments.integer(1))))
        return
    }
    let offset = Int(try arguments.integer(2))
    let count = Int(try arguments.integer(3))
    guard arguments[1].count < 256, 0..<1 << 60 ~= offset, 0...4 << 20 ~= count else {
        throw .fixed("ERR the path, the offset or the count is out of range")
    }
    call.effect = .host(.files(.read(path: arguments[1].string, offset..<offset + count)))
}
