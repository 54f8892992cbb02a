/// The hash commands that set, read, increment, delete and count fields. Each field is a cell, like a string key: HSET,
/// HINCRBY and HDEL merge by the same rules as SET, INCR and DEL.
import A2Base
import A2CRDT
import A2Commands
import A2Keyspace
import A2NodeState
import A2RESP

private let setConflict: StaticString = "the later value of a field wins; different fields do not conflict"

let hashCommands: [Command] = [
    Command(
        name: "HSET", arity: -4, flags: [.write, .denyOutOfMemory, .fast], keys: [.one("RW UPDATE")],
        arguments: "key field value [field value ...]",
        summary:
            "Stores field-value pairs in a hash, clearing those fields' TTLs, and replies with how many fields were new.",
        since: "2.0.0", group: "hash",
        complexity:
            "O(1) per field.",
        conflict: setConflict, handler: { (call) throws(CommandError) in call.reply.integer(try set(&call)) }),
    Command(
        name: "HMSET", arity: -4, flags: [.write, .denyOutOfMemory, .fast], keys: [.one("RW UPDATE")],
        arguments: "key field value [field value ...]", summary: "Works like HSET, but replies OK instead of a count.",
        since: "2.0.0",
        group: "hash", complexity: "O(1) per field.", conflict: setConflict,
        handler: { (call) throws(CommandError) in
            _ = try set(&call)
            call.reply.ok()
        }),
    Command(
        name: "HSETNX", arity: 4, flags: [.write, .denyOutOfMemory, .fast], claims: .createsCells,
        keys: [.one("RW INSERT")],
        arguments: "key field value",
        summary: "Stores a hash field if it is missing on this node. Replies 1 if it was stored, otherwise 0.",
        since: "2.0.0", group: "hash", conflict: "may succeed in both regions; the later value wins",
        handler: setIfAbsent),
    Command(
        name: "HGET", arity: 3, flags: [.readOnly, .fast], claims: .readsElements, keys: [.one("RO ACCESS")],
        arguments: "key field",
        summary: "Reads one field of a hash. Replies null if the field or the key is missing.", since: "2.0.0",
        group: "hash", handler: get),
    Command(
        name: "HMGET", arity: -3, flags: [.readOnly, .fast], claims: .readsElements, keys: [.one("RO ACCESS")],
        arguments: "key field [field ...]",
        summary: "Reads the named fields of a hash, in the order given. A missing field yields null.", since: "2.0.0",
        group: "hash", complexity: "O(1) per field.", handler: getSeveral),
    Command(
        name: "HDEL", arity: -3, flags: [.write, .fast], keys: [.one("RW DELETE")], arguments: "key field [field ...]",
        summary:
            "Takes fields out of a hash and replies with how many were present. An empty hash ceases to exist.",
        since: "2.0.0", group: "hash", complexity: "O(1) per field.",
        conflict: "a concurrently written field survives", handler: delete),
    Command(
        name: "HEXISTS", arity: 3, flags: [.readOnly, .fast], claims: .readsElements, keys: [.one("RO")],
        arguments: "key field",
        summary: "Replies 1 if a hash contains the field, otherwise 0.", since: "2.0.0", group: "hash", handler: exists),
    Command(
        name: "HLEN", arity: 2, flags: [.readOnly, .fast, .relayable], keys: [.one("RO")], arguments: "key",
        summary: "Reports how many fields a hash has, not counting expired ones.", since: "2.0.0", group: "hash",
        handler: { (call) throws(CommandError) in call.reply.integer(try call.collection(1, .hash)?.count ?? 0) }),
    Command(
        name: "HSTRLEN", arity: 3, flags: [.readOnly, .fast], keys: [.one("RO")], arguments: "key field",
        summary: "Reports the size of a hash field's value in bytes, or 0 for a missing field.", since: "3.2.0",
        group: "hash", handler: length),
    Command(
        name: "HINCRBY", arity: 4, flags: [.write, .denyOutOfMemory, .fast], keys: [.one("RW ACCESS UPDATE")],
        arguments: "key field increment",
        summary:
            "Adds a signed amount to the 64-bit counter in a hash field and replies with the result. A missing field counts as 0.",
        since: "2.0.0", group: "hash",
        conflict: "increments add up, and survive a concurrent HSET or HDEL",
        handler: increment),
    Command(
        name: "HINCRBYFLOAT", arity: 4, flags: [.write, .denyOutOfMemory, .fast], keys: [.one("RW ACCESS UPDATE")],
        arguments: "key field increment",
        summary:
            "Adds a decimal amount to the number in a hash field and replies with the result. A missing field counts as 0.",
        since: "2.6.0", group: "hash",
        conflict: "increments add up, and survive a concurrent HSET or HDEL",
        handler: incrementFloat),
]

/// Stores the field-value pairs of HSET or HMSET, and returns the number of new fields.
private func set(_ call: inout Invocation) throws(CommandError) -> Int {
    guard call.arguments.count % 2 == 0 else { throw .wrongArity(call.commandName) }
    let pairs = 1..<call.arguments.count / 2
    try call.requireShortName(at: 1, writes: pairs.count)
    let arguments = call.arguments
    if let created = ClosedHash.set(pairs, in: call.key(1), field: { (arguments[2 * $0], arguments[2 * $0 + 1]) }) {
        call.notify(.hash, "hset")
        return created
    }
    let hash = try call.collectionToFill(1, .hash)
    var created = 0
    for pair in hash.batch(pairs) where hash.set(call.arguments[2 * pair], to: call.arguments.value(2 * pair + 1)) {
        created += 1
    }
    hash.notify("hset")
    return created
}

@Sendable
private func setIfAbsent(_ call: inout Invocation) throws(CommandError) {
    let hash = try call.collectionToFill(1, .hash)
    let arguments = call.arguments
    guard hash.setIfMissing(arguments[2], to: { arguments.value(3) }) else { return call.reply.integer(0) }
    call.notify(.hash, "hset")
    call.reply.integer(1)
}

@Sendable
private func get(_ call: inout Invocation) throws(CommandError) {
    if let hash = ClosedHash(reading: call.key(1)) { return call.replyValue(hash.value(of: call.arguments[2])) }
    guard let field = try call.collection(1, .hash)?.element(call.arguments[2]) else { return call.reply.null() }
    try call.replyValue(field, field.peek())
}

@Sendable
private func getSeveral(_ call: inout Invocation) throws(CommandError) {
    let hash = try call.collection(1, .hash)
    call.reply.array(call.arguments.count - 2)
    for index in 2..<call.arguments.count {
        if let field = hash?.element(call.arguments[index]) {
            try call.replyValue(field, field.peek())
        } else {
            call.reply.null()
        }
    }
}

@Sendable
private func delete(_ call: inout Invocation) throws(CommandError) {
    guard let hash = try call.collectionToChange(1, .hash) else { return call.reply.integer(0) }
    var deleted = 0
    for index in hash.batch(2..<call.arguments.count) where hash.remove(call.arguments[index]) { deleted += 1 }
    if deleted > 0 { hash.notify("hdel") }
    call.reply.integer(deleted)
}

@Sendable
private func exists(_ call: inout Invocation) throws(CommandError) {
    call.reply.integer(try call.collection(1, .hash)?.element(call.arguments[2]).exists == true ? 1 : 0)
}

@Sendable
private func length(_ call: inout Invocation) throws(CommandError) {
    let field = try call.collection(1, .hash)?.element(call.arguments[2])
    call.reply.integer(field.flatMap { $0.bytes(of: $0.peek())?.count } ?? 0)
}

@Sendable
private func increment(_ call: inout Invocation) throws(CommandError) {
    let amount = try call.arguments.integer(3)
    let hash = try call.collectionToFill(1, .hash)
    do {
        call.reply.integer(try hash.increment(call.arguments[2], by: amount))
        call.notify(.hash, "hincrby")
    } catch {
        switch error {
        case .overflow: throw .overflow
        case .notANumber, .wrongType: throw .fixed("ERR hash value is not an integer")
        }
    }
}

@Sendable
private func incrementFloat(_ call: inout Invocation) throws(CommandError) {
    guard let amount = LongDouble(text: call.arguments[3]) else { throw .notFloat }
    guard amount.isFinite else { throw .fixed("ERR value is NaN or Infinity") }
    let field = try call.collectionToFill(1, .hash).elementToChange(call.arguments[2])
    do {
        call.reply.bulk(try field.incrementFloat(by: amount))
        call.notify(.hash, "hincrbyfloat")
    } catch {
        switch error {
        case .overflow: throw .fixed("ERR increment would produce NaN or Infinity")
        case .notANumber, .wrongType: throw .fixed("ERR hash value is not a float")
        }
    }
}
