/// ZRANGE, its legacy variants, and the commands that count or remove ranges.
import A2Base
import A2CRDT
import A2Commands
import A2Keyspace
import A2NodeState
import A2RESP

private let rangeComplexity: StaticString =
    "O(log N + M) to read M members of N. The offset of LIMIT adds no cost."

let sortedSetRangeCommands: [Command] = [
    Command(
        name: "ZRANGE", arity: -4, flags: [.readOnly, .relayable], keys: [.one("RO ACCESS")],
        arguments: "key start stop [BYSCORE | BYLEX] [REV] [LIMIT offset count] [WITHSCORES]",
        summary:
            "Reads part of a sorted set, selected by rank, by score (BYSCORE) or by name (BYLEX). REV reverses the order.",
        since: "1.2.0", group: "sorted-set",
        complexity: rangeComplexity
    ) { (call) throws(CommandError) in try reply(&call, RangeRequest(call.arguments, source: 1)) },
    Command(
        name: "ZRANGESTORE", arity: -5, flags: [.write, .copiesElements, .denyOutOfMemory],
        keys: [KeySpec(1, 1, "OW UPDATE"), KeySpec(2, 2, "RO ACCESS")],
        arguments: "dst src min max [BYSCORE | BYLEX] [REV] [LIMIT offset count]",
        summary: "Replaces the destination with the members that ZRANGE would select, and replies with its size.",
        since: "6.2.0", group: "sorted-set",
        complexity:
            "O(log N + M log M) to store M members of N.",
        conflict: storeConflict, handler: store),
    old(
        "ZREVRANGE", summary: "Reads the members between two ranks, highest score first, like ZRANGE with REV.",
        since: "1.2.0", arguments: "key start stop [WITHSCORES]", kind: .places, reversed: true),
    old(
        "ZRANGEBYSCORE", summary: "Reads the members between two scores, lowest first, like ZRANGE with BYSCORE.",
        since: "1.0.5", arguments: "key min max [WITHSCORES] [LIMIT offset count]", kind: .scores, reversed: false),
    old(
        "ZREVRANGEBYSCORE",
        summary: "Reads the members between two scores, highest first, like ZRANGE with BYSCORE and REV.",
        since: "2.2.0", arguments: "key max min [WITHSCORES] [LIMIT offset count]", kind: .scores, reversed: true),
    old(
        "ZRANGEBYLEX",
        summary: "Reads the members between two names in byte order, like ZRANGE with BYLEX. All scores must be equal.",
        since: "2.8.9", arguments: "key min max [LIMIT offset count]", kind: .names, reversed: false),
    old(
        "ZREVRANGEBYLEX",
        summary:
            "Reads the members between two names in descending byte order, like ZRANGE with BYLEX and REV. All scores must be equal.",
        since: "2.8.9", arguments: "key max min [LIMIT offset count]", kind: .names, reversed: true),
    count("ZCOUNT", summary: "Reports how many members lie between two scores.", since: "2.0.0", kind: .scores),
    count(
        "ZLEXCOUNT", summary: "Reports how many members lie between two names in byte order. All scores must be equal.",
        since: "2.8.9", kind: .names),
    removal(
        "ZREMRANGEBYRANK",
        summary: "Deletes the members between two ranks and replies with their number.",
        since: "2.0.0", arguments: "key start stop", kind: .places),
    removal(
        "ZREMRANGEBYSCORE",
        summary: "Deletes the members between two scores and replies with their number.",
        since: "1.2.0", arguments: "key min max", kind: .scores),
    removal(
        "ZREMRANGEBYLEX",
        summary:
            "Deletes the members between two names in byte order and replies with their number. All scores must be equal.",
        since: "2.8.9", arguments: "key min max", kind: .names),
]

/// The row of a legacy command that ZRANGE supersedes.
private func old(
    _ name: StaticString, summary: StaticString, since: StaticString, arguments: StaticString,
    kind: MemberRange.Kind, reversed: Bool
) -> Command {
    Command(
        name: name, arity: -4, flags: [.readOnly], keys: [.one("RO ACCESS")], arguments: arguments, summary: summary,
        since: since, group: "sorted-set", complexity: rangeComplexity
    ) { (call) throws(CommandError) in
        try reply(&call, RangeRequest(call.arguments, source: 1, kind: kind, reversed: reversed))
    }
}

private func count(
    _ name: StaticString, summary: StaticString, since: StaticString, kind: MemberRange.Kind
) -> Command {
    Command(
        name: name, arity: 4, flags: [.readOnly, .fast], claims: .readsSize, keys: [.one("RO ACCESS")],
        arguments: "key min max", summary: summary, since: since, group: "sorted-set",
        complexity: "O(log N) for a sorted set of N members, however many match."
    ) { (call) throws(CommandError) in
        let range = try MemberRange(kind, call.arguments[2], call.arguments[3])
        call.reply.integer(try call.collection(1, .sortedSet)?.places(of: range).count ?? 0)
    }
}

private func removal(
    _ name: StaticString, summary: StaticString, since: StaticString, arguments: StaticString, kind: MemberRange.Kind
) -> Command {
    Command(
        name: name, arity: 4, flags: [.write], keys: [.one("RW DELETE")], arguments: arguments, summary: summary,
        since: since, group: "sorted-set",
        complexity:
            "O(log N) per member deleted, for a sorted set of N members.",
        conflict: "concurrently added members survive"
    ) { (call) throws(CommandError) in
        let range = try MemberRange(kind, call.arguments[2], call.arguments[3])
        guard let members = try call.collectionToChange(1, .sortedSet) else {
            return call.reply.integer(0)
        }
        let places = members.places(of: range)
        try call.requireMemory(toRemove: places.count, from: members)
        members.remove(places)
        if !places.isEmpty { members.notify(name) }
        call.reply.integer(places.count)
    }
}

private func reply(_ call: inout Invocation, _ request: RangeRequest) throws(CommandError) {
    guard let members = try call.collection(request.source, .sortedSet) else { return call.reply.array(0) }
    let places = request.places(in: members)
    call.reply.beginMembers(places.count, withScores: request.withScores)
    members.visit(places, reversed: request.reversed) { member in
        call.reply.member(member.name, request.withScores ? member.score : nil)
        return true
    }
}

extension ReplyWriter {
    /// Begins an array of members, optionally with scores. In RESP3 each pair is a nested array.
    mutating func beginMembers(_ count: Int, withScores: Bool) {
        array(withScores && protocolVersion < 3 ? count * 2 : count)
    }

    mutating func member(_ name: ByteView, _ score: Double?) {
        if score != nil, protocolVersion >= 3 { array(2) }
        bulk(name)
        if let score { double(score) }
    }
}

@Sendable
private func store(_ call: inout Invocation) throws(CommandError) {
    let request = try RangeRequest(call.arguments, source: 2, stores: true)
    if call.storesPrepared(in: 1) { return }
    var found = ScoredNames()
    if let members = try call.collection(2, .sortedSet) {
        members.visit(request.places(in: members), reversed: request.reversed) { member in
            found.append(member.name, member.score)
            return true
        }
    }
    call.reply.integer(try call.store(found, in: 1))
}

/// Members and scores to be stored in another key.
struct ScoredNames: ~Copyable {
    private var names = NameList()
    private var scores: [Double] = []

    var count: Int { scores.count }

    mutating func append(_ name: ByteView, _ score: Double) {
        names.append(name)
        scores.append(score)
    }

    func forEach(_ body: (ByteView, Double) -> Void) {
        var index = 0
        names.forEach { name in
            body(name, scores[index])
            index += 1
        }
    }
}

extension Invocation {
    /// Replaces the key at an argument index with these members. Returns their count.
    func store(_ members: borrowing ScoredNames, in index: Int, event: StaticString? = nil) throws(CommandError) -> Int
    {
        let count = members.count
        try requireShortName(at: index, writes: count)
        let destination = key(index)
        if destination.delete(), members.count == 0 { destination.notify(.generic, "del") }
        guard members.count > 0 else { return 0 }
        let stored = try collectionToFill(of: destination, .sortedSet)
        members.forEach { stored.setScore($1, of: $0) }
        stored.notify(event ?? command.pointee.name)
        return members.count
    }
}
