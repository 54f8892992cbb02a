/// Commands that pick random members of a set.
import A2Base
import A2CRDT
import A2Commands
import A2Keyspace
import A2NodeState
import A2RESP

let setRandomCommands: [Command] = [
    Command(
        name: "SPOP", arity: -2, flags: [.write, .fast], claims: .takes, keys: [.one("RW ACCESS DELETE")],
        arguments: "key [count]",
        summary:
            "Takes randomly chosen members out of a set and replies with them: one, or up to count.",
        since: "1.0.0", group: "set",
        complexity: "O(1) on average per member taken.",
        conflict: "both regions may get the same member", tips: "nondeterministic_output", handler: pop),
    Command(
        name: "SRANDMEMBER", arity: -2, flags: [.readOnly], keys: [.one("RO ACCESS")], arguments: "key [count]",
        summary:
            "Samples a set without changing it. A positive count yields distinct members; a negative count allows repeats.",
        since: "1.0.0", group: "set",
        complexity:
            "O(1) on average per member in the reply.",
        tips: "nondeterministic_output", handler: randomMember),
]

@Sendable
private func pop(_ call: inout Invocation) throws(CommandError) {
    guard call.arguments.count > 2 else { return try popOne(&call) }
    guard call.arguments.count == 3 else { throw .syntax }
    let wanted = try call.arguments.positiveInteger(2)
    guard let set = try call.collectionToChange(1, .set), wanted > 0 else {
        return call.reply.set(0)
    }
    try call.requireMemory(toRemove: min(wanted, set.count), from: set)
    var popped = NameList()
    set.randomElements(wanted) { element in
        popped.append(element.name)
    }
    call.reply.set(popped.count)
    var names = ByteReader(popped.view)
    for _ in set.batch(0..<popped.count) {
        let name = names.lengthPrefixed()
        call.reply.bulk(name)
        _ = set.remove(name)
    }
    extendLifetime(popped)
    set.notify("spop")
}

private func popOne(_ call: inout Invocation) throws(CommandError) {
    guard let set = try call.collectionToChange(1, .set), let element = set.randomElement() else {
        return call.reply.null()
    }
    call.reply.bulk(element.name)
    set.remove(element)
    set.notify("spop")
}

@Sendable
private func randomMember(_ call: inout Invocation) throws(CommandError) {
    guard call.arguments.count > 2 else {
        guard let element = try call.collection(1, .set)?.randomElement() else { return call.reply.null() }
        return call.reply.bulk(element.name)
    }
    guard call.arguments.count == 3 else { throw .syntax }
    let wanted = try call.arguments.signedCount(2)
    guard let set = try call.collection(1, .set), wanted != 0 else { return call.reply.array(0) }
    if wanted < 0 {
        call.reply.array(-wanted)
        for _ in 0..<(-wanted) where !call.reply.hasOverflowed { call.reply.bulk(set.randomElement()?.name ?? .empty) }
        return
    }
    let length = call.reply.beginDeferredArray()
    var count = 0
    set.randomElements(wanted) { element in
        call.reply.bulk(element.name)
        count += 1
    }
    call.reply.endDeferred(length, count: count)
}
