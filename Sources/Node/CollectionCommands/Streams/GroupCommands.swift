/// XGROUP: consumer groups and their consumers.
import A2Base
import A2CRDT
import A2Commands
import A2Keyspace
import A2NodeState
import A2RESP

let groupCommands: [Command] = [
    Command(
        name: "XGROUP", arity: -2, summary: "Groups the subcommands that manage the consumer groups of a stream.",
        since: "5.0.0",
        group: "stream",
        complexity: "See each subcommand.",
        subcommands: [
            streamRow(
                "CREATE", arity: -5, flags: [.write, .denyOutOfMemory], key: .one("RW INSERT", at: 2),
                arguments: "key group id [MKSTREAM] [ENTRIESREAD entries-read]",
                summary: "Adds a group that reads the entries after an ID; $ means the current end of the stream.",
                complexity: "O(W log N) for a stream of N entries written by W nodes.",
                conflict: "groups with the same name merge; the group receives the entries that neither region had seen"
            ) { (call) throws(CommandError) in try start(&call, creates: true) },
            streamRow(
                "CREATECONSUMER", arity: 5, flags: [.write, .denyOutOfMemory], key: .one("RW INSERT", at: 2),
                arguments: "key group consumer",
                summary: "Registers a consumer name in a group. Replies 0 if the group already has it.",
                complexity: "O(log N) for a stream of N entries.", since: "6.2.0",
                conflict: "consumers with the same name merge"
            ) { (call) throws(CommandError) in
                let group = try call.namedGroup()
                let name = call.arguments[4].array
                try call.checkNames(4..<5)
                if group.has(consumer: name) { return call.reply.integer(0) }
                group.see(name, isActive: false)
                call.reply.integer(1)
            },
            streamRow(
                "DELCONSUMER", arity: 5, flags: [.write], key: .one("RW DELETE", at: 2),
                arguments: "key group consumer",
                summary: "Removes a consumer, drops its pending entries, and replies with their number.",
                complexity: "O(C log C + P log N) for C consumers and P pending entries, in a stream of N entries.",
                conflict:
                    "a consumer that reads concurrently in another region survives, with the entries delivered there"
            ) { (call) throws(CommandError) in
                let group = try call.namedGroup()
                let name = call.arguments[4].array
                guard let pending = group.consumers.first(where: { $0.name == name })?.pending else {
                    return call.reply.integer(0)
                }
                try call.requireMemory(toAcknowledge: pending.count, in: group)
                group.remove(consumer: name, pending: pending)
                call.notify(.stream, "xgroup-delconsumer", at: 2)
                call.reply.integer(pending.count)
            },
            streamRow(
                "DESTROY", arity: 4, flags: [.write], key: .one("RW DELETE", at: 2), arguments: "key group",
                summary: "Removes a group with its consumers and pending entries. The stream keeps its entries.",
                complexity: "O(log N) per consumer and pending entry, for a stream of N entries.",
                conflict:
                    "wins over concurrent reads and CREATE; a concurrent SETID, or a concurrent DESTROY followed by CREATE, keeps the group"
            ) { (call) throws(CommandError) in
                guard let stream = try call.streamToChange(2) else { throw needsStream }
                guard let group = stream.group(call.arguments[3]) else { return call.reply.integer(0) }
                try call.requireMemory(toAcknowledge: group.pendingCount + group.consumerCount, in: group)
                stream.destroyGroup(call.arguments[3])
                stream.cells.notify("xgroup-destroy")
                call.reply.integer(1)
            },
            streamHelpRow,
            streamRow(
                "SETID", arity: -5, flags: [.write], key: .one("RW UPDATE", at: 2),
                arguments: "key group id [ENTRIESREAD entries-read]",
                summary: "Repositions a group, so that it next reads the entries after an ID.",
                complexity: "O(W log N) for a stream of N entries written by W nodes.",
                conflict: "the later id wins; entries that other regions read concurrently are delivered again"
            ) { (call) throws(CommandError) in try start(&call, creates: false) },
        ])
]

private let needsStream = CommandError.fixed(
    "ERR The XGROUP subcommand requires the key to exist. Note that for CREATE you may want to use the MKSTREAM option to create an empty stream automatically."
)

extension Invocation {
    fileprivate func namedGroup() throws(CommandError) -> GroupHandle {
        guard let stream = try streamToChange(2) else { throw needsStream }
        guard let group = stream.group(arguments[3]) else { throw .noGroup(arguments[2], arguments[3]) }
        return group
    }
}

private func start(_ call: inout Invocation, creates: Bool) throws(CommandError) {
    var makesStream = false
    var entriesRead = Int64(-1)
    var index = 5
    while index < call.arguments.count {
        if creates, call.arguments.isWord(index, "mkstream") {
            makesStream = true
        } else {
            guard call.arguments.isWord(index, "entriesread"), index + 1 < call.arguments.count else {
                throw .badSubcommand(call)
            }
            index += 1
            entriesRead = try call.arguments.integer(index)
            if entriesRead < -1 { throw .fixed("ERR value for ENTRIESREAD must be positive or -1") }
        }
        index += 1
    }
    let present = creates ? try call.streamToChange(2) : try call.namedGroup().stream
    if present == nil, !makesStream { throw needsStream }
    let id: StreamID
    if call.arguments.isWord(4, "$") {
        id = present?.ledger.top ?? .zero
    } else {
        id =
            creates || call.arguments[4].count > 1
            ? try call.arguments.streamID(4) : try call.arguments.streamBound(4, isStart: true)
    }
    if creates, present?.group(call.arguments[3]) != nil {
        throw .fixed("BUSYGROUP Consumer Group name already exists")
    }
    try call.checkNames(3..<4)
    let stream = StreamHandle(try call.collectionToFill(2, .stream))
    stream.startGroup(call.arguments[3], at: id, entriesRead: entriesRead)
    stream.cells.notify(creates ? "xgroup-create" : "xgroup-setid")
    call.reply.ok()
}
