/// The set commands that add, remove, move, test, count and list members.
///
/// Each member is a cell. Adding it is a SET of that cell and removing it a DEL, which merge as for a string key.
import A2Base
import A2CRDT
import A2Commands
import A2Keyspace
import A2NodeState
import A2RESP

let setCommands: [Command] = [
    Command(
        name: "SADD", arity: -3, flags: [.write, .denyOutOfMemory, .fast], keys: [.one("RW INSERT")],
        arguments: "key member [member ...]",
        summary: "Puts members into a set and replies with how many were new. A missing key counts as an empty set.",
        since: "1.0.0",
        group: "set",
        complexity:
            "O(1) per member.",
        conflict: "an addition wins over a concurrent removal", handler: add),
    Command(
        name: "SREM", arity: -3, flags: [.write, .fast], keys: [.one("RW DELETE")],
        arguments: "key member [member ...]",
        summary: "Takes members out of a set and replies with how many were present. An empty set ceases to exist.",
        since: "1.0.0", group: "set", complexity: "O(1) per member.",
        conflict: "a concurrently added member survives", handler: remove),
    Command(
        name: "SMOVE", arity: 4, flags: [.write, .fast],
        claims: .takes, keys: [KeySpec(1, 1, "RW ACCESS DELETE"), KeySpec(2, 2, "RW INSERT")],
        arguments: "source destination member",
        summary: "Transfers one member between two sets. Replies 0 and changes nothing if the source lacks it.",
        since: "1.0.0",
        group: "set", conflict: "two regions that move one member to two sets leave it in both", handler: move),
    Command(
        name: "SISMEMBER", arity: 3, flags: [.readOnly, .fast], claims: .readsElements, keys: [.one("RO")],
        arguments: "key member",
        summary: "Replies 1 if a set contains the member, otherwise 0.", since: "1.0.0", group: "set", handler: isMember
    ),
    Command(
        name: "SMISMEMBER", arity: -3, flags: [.readOnly, .fast], claims: .readsElements, keys: [.one("RO ACCESS")],
        arguments: "key member [member ...]",
        summary: "Replies with 1 or 0 for each given member, according to whether the set contains it.",
        since: "6.2.0", group: "set",
        complexity: "O(1) per member.", handler: areMembers),
    Command(
        name: "SCARD", arity: 2, flags: [.readOnly, .fast, .relayable], keys: [.one("RO")], arguments: "key",
        summary: "Reports the size of a set, or 0 for a missing key.", since: "1.0.0", group: "set", handler: count),
    Command(
        name: "SMEMBERS", arity: 2, flags: [.readOnly, .relayable], keys: [.one("RO ACCESS")], arguments: "key",
        summary: "Reads a whole set, in no particular order.", since: "1.0.0", group: "set",
        complexity: "O(N) for a set of N members.", tips: "nondeterministic_output_order", handler: members),
]

@Sendable
private func add(_ call: inout Invocation) throws(CommandError) {
    try call.requireShortName(at: 1, writes: call.arguments.count - 2)
    let set = try call.collectionToFill(1, .set)
    var added = 0
    for index in set.batch(2..<call.arguments.count) where set.add(call.arguments[index]) { added += 1 }
    if added > 0 { set.notify("sadd") }
    call.reply.integer(added)
}

@Sendable
private func remove(_ call: inout Invocation) throws(CommandError) {
    guard let set = try call.collectionToChange(1, .set) else { return call.reply.integer(0) }
    var removed = 0
    for index in set.batch(2..<call.arguments.count) where set.remove(call.arguments[index]) { removed += 1 }
    if removed > 0 { set.notify("srem") }
    call.reply.integer(removed)
}

@Sendable
private func move(_ call: inout Invocation) throws(CommandError) {
    guard let source = try call.collectionToChange(1, .set) else { return call.reply.integer(0) }
    if case .wrongType = call.key(2).peekCollection(.set) { throw .wrongType }
    let member = source.element(call.arguments[3])
    if call.arguments[1] == call.arguments[2] { return call.reply.integer(member.exists ? 1 : 0) }
    guard member.exists else { return call.reply.integer(0) }
    // Add first, so that a peer that has applied half of the move sees the member in both sets, not neither.
    let isNew = try call.collectionToFill(2, .set).add(call.arguments[3])
    _ = source.remove(call.arguments[3])
    source.notify("srem")
    if isNew { call.notify(.set, "sadd", at: 2) }
    call.reply.integer(1)
}

@Sendable
private func isMember(_ call: inout Invocation) throws(CommandError) {
    let set = try call.collection(1, .set)
    call.reply.integer(set?.element(call.arguments[2]).exists == true ? 1 : 0)
}

@Sendable
private func areMembers(_ call: inout Invocation) throws(CommandError) {
    let set = try call.collection(1, .set)
    call.reply.array(call.arguments.count - 2)
    for index in 2..<call.arguments.count {
        call.reply.integer(set?.element(call.arguments[index]).exists == true ? 1 : 0)
    }
}

@Sendable
private func count(_ call: inout Invocation) throws(CommandError) {
    call.reply.integer(try call.collection(1, .set)?.count ?? 0)
}

@Sendable
private func members(_ call: inout Invocation) throws(CommandError) {
    guard let set = try call.collection(1, .set) else { return call.reply.set(0) }
    let length = call.reply.beginDeferred(.set)
    var count = 0
    set.forEach { element in
        call.reply.bulk(element.name)
        count += 1
    }
    call.reply.endDeferred(length, count: count)
}
