/// Commands that pop the lowest or highest members of a sorted set, or pick random ones.
import A2Base
import A2CRDT
import A2Commands
import A2Keyspace
import A2NodeState
import A2RESP

let sortedSetPopCommands: [Command] = [
    pop(
        "ZPOPMIN",
        "Takes one member, or up to count, from the low end of a sorted set, and replies with names and scores.",
        .left),
    pop(
        "ZPOPMAX",
        "Takes one member, or up to count, from the high end of a sorted set, and replies with names and scores.",
        .right),
    Command(
        name: "ZMPOP", arity: -4, flags: [.write, .movableKeys], claims: .takes,
        keys: [KeySpec(countedAt: 1, "RW ACCESS DELETE")],
        arguments: "numkeys key [key ...] <MIN | MAX> [COUNT count]",
        summary:
            "Takes up to count members from one end of the first non-empty sorted set among the keys, and replies with that key and the members.",
        since: "7.0.0", group: "sorted-set",
        complexity:
            "O(K + M log N) to try K keys and take M members from a sorted set of N.",
        conflict: popConflict, handler: popFirst),
    Command(
        name: "ZRANDMEMBER", arity: -2, flags: [.readOnly], keys: [.one("RO ACCESS")],
        arguments: "key [count [WITHSCORES]]",
        summary:
            "Samples a sorted set without changing it. A positive count yields distinct members; a negative count allows repeats.",
        since: "6.2.0", group: "sorted-set", complexity: "O(1) on average per member in the reply.",
        tips: "nondeterministic_output", handler: randomMember),
]

private let popConflict: StaticString = "both regions may get the same member; BZPOPMIN, BZPOPMAX and BZMPOP take turns"

private func pop(_ name: StaticString, _ summary: StaticString, _ end: ListEnd) -> Command {
    Command(
        name: name, arity: -2, flags: [.write, .fast], claims: .takes, keys: [.one("RW ACCESS DELETE")],
        arguments: "key [count]",
        summary: summary, since: "5.0.0", group: "sorted-set",
        complexity:
            "O(log N) per member taken, for a sorted set of N members.",
        conflict: popConflict
    ) { (call) throws(CommandError) in
        guard call.arguments.count < 4 else { throw .syntax }
        let wanted = call.arguments.count == 3 ? try call.arguments.positiveInteger(2) : nil
        guard let members = try call.collectionToChange(1, .sortedSet), wanted != 0 else {
            return call.reply.array(0)
        }
        let places = members.places(end, wanted ?? 1)
        try call.requireMemory(toRemove: places.count, from: members)
        // Without a count, the reply is a flat pair in either protocol.
        if wanted == nil { call.reply.array(2) } else { call.reply.beginMembers(places.count, withScores: true) }
        members.visit(places, reversed: end == .right) { member in
            if wanted == nil {
                call.reply.bulk(member.name)
                call.reply.double(member.score)
            } else {
                call.reply.member(member.name, member.score)
            }
            return true
        }
        members.remove(places)
        members.notifyPop(end)
    }
}

extension CollectionHandle {
    /// The ranks of up to `wanted` members from one end.
    fileprivate func places(_ end: ListEnd, _ wanted: Int) -> Range<Int> {
        let kept = Swift.min(wanted, count)
        return end == .left ? 0..<kept : count - kept..<count
    }
}

@Sendable
private func popFirst(_ call: inout Invocation) throws(CommandError) {
    let options = try PopOptions(call.arguments)
    let isLowest = call.arguments.isWord(options.keys.upperBound, "min")
    guard isLowest || call.arguments.isWord(options.keys.upperBound, "max") else { throw .syntax }
    let wanted = try options.count(call.arguments)
    for index in options.keys {
        guard let members = try call.collectionToChange(index, .sortedSet) else { continue }
        let places = members.places(isLowest ? .left : .right, wanted)
        try call.requireMemory(toRemove: places.count, from: members)
        call.reply.array(2)
        call.reply.bulk(call.arguments[index])
        call.reply.array(places.count)
        members.visit(places, reversed: !isLowest) { member in
            call.reply.array(2)
            call.reply.bulk(member.name)
            call.reply.double(member.score)
            return true
        }
        members.remove(places)
        return members.notifyPop(isLowest ? .left : .right)
    }
    call.reply.nullArray()
}

@Sendable
private func randomMember(_ call: inout Invocation) throws(CommandError) {
    guard call.arguments.count > 2 else {
        guard let member = try call.collection(1, .sortedSet)?.randomElement() else { return call.reply.null() }
        return call.reply.bulk(member.name)
    }
    try call.replyRandomPairs(.sortedSet, "withscores") { call, member in call.reply.double(member.score) }
}
