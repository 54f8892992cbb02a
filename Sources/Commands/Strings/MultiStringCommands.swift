/// Multi-key string commands. All the keys' partitions are locked, so they are atomic for this node's clients.
import Base
import Engine
import NodeState
import RESP

let multiStringCommands: [Command] = [
    Command(
        name: "MGET", arity: -2, flags: [.readOnly, .fast], keys: [KeySpec(1, -1, "RO ACCESS")],
        arguments: "key [key ...]",
        summary:
            "Reads several strings at one point in time. A missing key, or one that holds a collection, yields null.",
        since: "1.0.0", group: "string", complexity: "O(1) per key.",
        tips: "request_policy:multi_shard", handler: getMany),
    Command(
        name: "MSET", arity: -3, flags: [.write, .denyOutOfMemory], keys: [KeySpec(1, -1, step: 2, "OW UPDATE")],
        arguments: "key value [key value ...]",
        summary: "Stores several strings. Clients of this node see all of the new values or none.", since: "1.0.1",
        group: "string", complexity: "O(1) per key.",
        conflict: "each key merges as for SET; a peer applies the command atomically within each partition",
        tips: "request_policy:multi_shard response_policy:all_succeeded", handler: setMany),
    Command(
        name: "MSETNX", arity: -3, flags: [.write, .denyOutOfMemory], keys: [KeySpec(1, -1, step: 2, "OW INSERT")],
        arguments: "key value [key value ...]",
        summary:
            "Stores several strings if every one of the keys is missing on this node. Otherwise stores nothing and replies 0.",
        since: "1.0.1", group: "string", complexity: "O(1) per key.",
        conflict: "may succeed in both regions; the later value of each key wins",
        tips: "request_policy:multi_shard response_policy:agg_min", handler: setManyIfAbsent),
]

@Sendable
private func getMany(_ call: inout Invocation) throws(CommandError) {
    call.reply.array(call.arguments.count - 1)
    try call.forEachKey { (_, key) throws(CommandError) in
        let value = key.read()
        if case .wrongType = value {
            if !call.replyRemaining(key) { call.reply.null() }
        } else {
            try call.replyValue(key, value)
        }
    }
}

@Sendable
private func setMany(_ call: inout Invocation) throws(CommandError) {
    try requirePairs(call)
    setAll(call)
    call.reply.ok()
}

@Sendable
private func setManyIfAbsent(_ call: inout Invocation) throws(CommandError) {
    try requirePairs(call)
    for index in stride(from: 1, to: call.arguments.count, by: 2) where call.key(index).exists {
        call.reply.integer(0)
        return
    }
    setAll(call)
    call.reply.integer(1)
}

private func requirePairs(_ call: borrowing Invocation) throws(CommandError) {
    if call.arguments.count % 2 == 0 { throw .wrongArity(call.commandName) }
}

private func setAll(_ call: borrowing Invocation) {
    call.forEachKey(step: 2) { index, key in
        key.set(call.arguments.value(index + 1))
        key.notify(.string, "set")
    }
}
