/// Multi-key string commands. All the keys' partitions are locked, so they are atomic for this node's clients.
import A2Base
import A2Commands
import A2Keyspace
import A2NodeState
import A2RESP

let multiStringCommands: [Command] = [
    Command(
        name: "MGET", arity: -2, flags: [.readOnly, .fast], spread: .split(.values, step: 1),
        keys: [KeySpec(1, -1, "RO ACCESS")],
        arguments: "key [key ...]",
        summary:
            "Reads several strings at one point in time. A missing key, or one that holds a collection, yields null.",
        since: "1.0.0", group: "string", complexity: "O(1) per key.",
        tips: "request_policy:multi_shard", handler: getMany),
    Command(
        name: "MSET", arity: -3, flags: [.write, .denyOutOfMemory, .ignoresValues],
        spread: .split(.allSucceed, step: 2),
        keys: [KeySpec(1, -1, step: 2, "OW UPDATE")],
        arguments: "key value [key value ...]",
        summary: "Stores several strings. Clients of this node see all of the new values or none.", since: "1.0.1",
        group: "string", complexity: "O(1) per key.",
        conflict: "each key merges as for SET; a peer applies the command atomically within each partition",
        tips: "request_policy:multi_shard response_policy:all_succeeded", handler: setMany),
    Command(
        name: "MSETNX", arity: -3, flags: [.write, .denyOutOfMemory, .ignoresValues],
        claims: .createsCells, keys: [KeySpec(1, -1, step: 2, "OW INSERT")],
        arguments: "key value [key value ...]",
        summary:
            "Stores several strings if every one of the keys is missing on this node. Otherwise stores nothing and replies 0.",
        since: "1.0.1", group: "string", complexity: "O(1) per key.",
        conflict: "may succeed in both regions; the later value of each key wins",
        tips: "request_policy:multi_shard response_policy:agg_min", handler: setManyIfAbsent),
    Command(
        name: "MSETEX", arity: -4, flags: [.write, .denyOutOfMemory, .movableKeys],
        claims: .byOption(after: 1), keys: [KeySpec(countedAt: 1, step: 2, "OW UPDATE")],
        arguments:
            "numkeys key value [key value ...] [NX | XX] [EX seconds | PX milliseconds | EXAT unix-time-seconds | PXAT unix-time-milliseconds | KEEPTTL]",
        summary: "Stores several strings with one TTL. NX requires that none of the keys exists, XX that all do.",
        since: "8.4.0", group: "string", complexity: "O(1) per key.",
        conflict: "each key merges as for SET; conditions are checked on this node only",
        tips: "request_policy:multi_shard response_policy:all_succeeded", handler: setManyExpiring),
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

@Sendable
private func setManyExpiring(_ call: inout Invocation) throws(CommandError) {
    guard let count = call.arguments[1].canonicalInteger, 1...Int64(Int32.max) ~= count else {
        throw .fixed("ERR invalid numkeys value")
    }
    let end = 2 + 2 * Int(count)
    guard end <= call.arguments.count else { throw .fixed("ERR wrong number of key-value pairs") }
    let options = try SetOptions(call.arguments, from: end, ofOneKey: false)
    let change = try options.expiry.change(call)
    for index in stride(from: 2, to: end, by: 2) {
        guard try options.condition.holds(for: call.key(index)) else { return call.reply.integer(0) }
    }
    for index in stride(from: 2, to: end, by: 2) { call.set(call.key(index), toArgument: index + 1, deadline: change) }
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
