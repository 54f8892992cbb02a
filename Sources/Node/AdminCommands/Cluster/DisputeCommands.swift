/// A2.DISPUTES, with which the operator decides the keys that anti-entropy cannot repair.
import A2Base
import A2CRDT
import A2Commands
import A2Keyspace
import A2NodeState
import A2RESP

private let flags: CommandFlags = [.admin, .noScript, .noMulti, .stale]

let disputeCommands: [Command] = [
    Command(
        name: "A2.DISPUTES", arity: -2, flags: [],
        summary: "Groups the subcommands for keys whose copies differ, where no value has a majority of the holders.",
        since: "0.11.0", group: "a2", complexity: "See each subcommand.",
        subcommands: [
            Command(
                name: "HELP", arity: 2, impact: .reads, flags: [.loading, .stale],
                summary: "Lists the subcommands with their arguments.", since: "0.11.0", group: "a2", handler: help),
            Command(
                name: "LIST", arity: 2, flags: flags.union([.informative, .readsAllKeys]),
                summary:
                    "Shows up to 100 such keys, each with the value here, the value on another node, and the command that takes that one. Requires read access to all keys.",
                since: "0.11.0", group: "a2", conflict: "covers only this node", tips: "nondeterministic_output",
                handler: list),
            Command(
                name: "TAKE", arity: -3, impact: .endangers("discards this node's copy of disputed keys"), flags: flags,
                arguments: "node-id [database key]",
                summary:
                    "Replaces this node's copy of one disputed key, or of all, by that of another node. The repair runs in the background, and skips a key that has been written since.",
                since: "0.11.0", group: "a2", conflict: "changes only this node's copy", handler: take),
        ])
]

@Sendable
private func help(_ call: inout Invocation) throws(CommandError) {
    call.replyHelp([
        "LIST",
        "    Shows the disputed keys with their values here and on the other nodes.",
        "TAKE node-id [database key]",
        "    Replaces this node's copy of one disputed key, or of all, by that node's.",
    ])
}

@Sendable
private func list(_ call: inout Invocation) throws(CommandError) {
    let differences = call.node.cluster.withLock { $0.disputes.differences }
    call.reply.array(differences.count)
    for difference in differences {
        let tie = difference.tie
        // Hide the values of the system databases, because they hold the hashes of passwords.
        let showsValues = tie.key.database < Limits.databasesMax
        call.reply.map(10)
        call.reply.field("db", Int64(tie.key.database))
        call.reply.field("key", bytes: tie.key.key)
        call.reply.field("element", bytes: tie.element)
        call.reply.field("offset", Int64(tie.offset))
        call.reply.field("value", bytes: showsValues ? tie.own.excerpt : nil)
        call.reply.field("expires-ms", tie.own.deadlineMilliseconds)
        call.reply.field("other-node", Int64(difference.node))
        call.reply.field("other-value", bytes: showsValues ? tie.theirs.excerpt : nil)
        call.reply.field("other-expires-ms", tie.theirs.deadlineMilliseconds)
        call.reply.field(
            "take-other", "A2.DISPUTES TAKE \(difference.node) \(tie.key.database) \(Quoting.word(tie.key.key))")
    }
}

extension ReplyWriter {
    fileprivate mutating func field(_ name: StaticString, bytes: [UInt8]?) {
        bulk(name)
        if let bytes { bulk(bytes: bytes) } else { null() }
    }
}

@Sendable
private func take(_ call: inout Invocation) throws(CommandError) {
    guard [3, 5].contains(call.arguments.count) else { throw .syntax }
    let node = try call.peer(2)
    var key: DatabaseKey?
    if call.arguments.count == 5 {
        key = DatabaseKey(database: Int(try call.arguments.integer(3)), key: call.arguments[4].array)
    }
    let differences = call.node.cluster.withLock { $0.disputes.differences }
    guard differences.contains(where: { $0.node == node && (key ?? $0.tie.key) == $0.tie.key }) else {
        throw .fixed("ERR no such dispute with that node: see A2.DISPUTES LIST")
    }
    call.effect = .host(.peers(.takeCopy(node: node, key: key)))
}
