/// The sorted set commands that add, increment, remove and count members, and look up their scores and ranks.
///
/// Each member is a cell whose value is its score. ZADD is a SET of that cell and ZINCRBY an increment, and they merge
/// by the same rules. GT and LT also compare with concurrent scores: see `ScoreMark`.
import A2Base
import A2CRDT
import A2Commands
import A2Keyspace
import A2NodeState
import A2RESP

let sortedSetCommands: [Command] = [
    Command(
        name: "ZADD", arity: -4, flags: [.write, .denyOutOfMemory, .fast], keys: [.one("RW UPDATE")],
        arguments: "key [NX | XX] [GT | LT] [CH] [INCR] score member [score member ...]",
        summary:
            "Assigns scores to members of a sorted set and replies with how many members were new. Options make the write conditional or turn it into an increment.",
        since: "1.2.0", group: "sorted-set",
        complexity:
            "O(log N) per member, for a sorted set of N members.",
        conflict:
            "the later score wins, or the higher if the later write used GT, or the lower if it used LT; an addition wins over a removal",
        handler: add),
    Command(
        name: "ZINCRBY", arity: 4, flags: [.write, .denyOutOfMemory, .fast], keys: [.one("RW ACCESS UPDATE")],
        arguments: "key increment member",
        summary: "Adds an amount to a member's score and replies with the new score. A missing member counts as 0.",
        since: "1.2.0", group: "sorted-set",
        complexity: "O(log N) for a sorted set of N members.",
        conflict:
            "increments add up to 17 decimal places, also on top of a concurrent ZADD; an increment and a sum that are both below 1e-6, or a sum above 9e18, may merge like a ZADD",
        handler: increment),
    Command(
        name: "ZREM", arity: -3, flags: [.write, .fast], claims: .removesElements, keys: [.one("RW DELETE")],
        arguments: "key member [member ...]",
        summary:
            "Takes members out of a sorted set and replies with how many were present. An empty sorted set ceases to exist.",
        since: "1.2.0", group: "sorted-set",
        complexity:
            "O(log N) per member, for a sorted set of N members.",
        conflict: "a concurrent ZADD or increment of the member survives",
        handler: remove),
    Command(
        name: "ZCARD", arity: 2, flags: [.readOnly, .fast, .relayable], keys: [.one("RO")], arguments: "key",
        summary: "Reports the size of a sorted set, or 0 for a missing key.", since: "1.2.0", group: "sorted-set",
        handler: count),
    Command(
        name: "ZSCORE", arity: 3, flags: [.readOnly, .fast], claims: .readsElements, keys: [.one("RO ACCESS")],
        arguments: "key member",
        summary: "Looks up one member's score. Replies null if the sorted set lacks the member.", since: "1.2.0",
        group: "sorted-set",
        handler: score),
    Command(
        name: "ZMSCORE", arity: -3, flags: [.readOnly, .fast], claims: .readsElements, keys: [.one("RO ACCESS")],
        arguments: "key member [member ...]",
        summary: "Looks up the scores of several members, in the order given. A missing member yields null.",
        since: "6.2.0", group: "sorted-set", complexity: "O(1) per member.",
        handler: scores),
    rank(
        "ZRANK", "Reports a member's rank, counting from 0 at the lowest score.", reversed: false),
    rank(
        "ZREVRANK", "Reports a member's rank, counting from 0 at the highest score.", reversed: true),
]

private func rank(_ name: StaticString, _ summary: StaticString, reversed: Bool) -> Command {
    Command(
        name: name, arity: -3, flags: [.readOnly, .fast], keys: [.one("RO ACCESS")],
        arguments: "key member [WITHSCORE]",
        summary: summary, since: "2.0.0", group: "sorted-set", complexity: "O(log N) for a sorted set of N members."
    ) { (call) throws(CommandError) in try replyRank(&call, reversed: reversed) }
}

/// The options of ZADD; GEOADD has some of them.
struct ScoreOptions {
    enum Condition {
        case none, isNew, isThere
    }

    var condition = Condition.none
    /// GT or LT.
    var comparison: ScoreMark?
    var countsChanges = false
    var adds = false

    /// Whether NX, XX, GT and LT allow `score` to be written. `present` is nil if the member is missing.
    func admits(_ score: Double, over present: Double?) -> Bool {
        guard let present else { return condition != .isThere }
        if condition == .isNew { return false }
        switch comparison {
        case nil: return true
        case .highest: return score > present
        case .lowest: return score < present
        }
    }

    /// Parses the options starting at `first`. Also returns the index of the first score.
    static func read(_ arguments: Arguments, from first: Int) throws(CommandError) -> (ScoreOptions, Int) {
        var options = ScoreOptions()
        var isNew = false
        var isThere = false
        var isGreater = false
        var isLess = false
        var index = first
        while index < arguments.count {
            if arguments.isWord(index, "nx") {
                isNew = true
            } else if arguments.isWord(index, "xx") {
                isThere = true
            } else if arguments.isWord(index, "gt") {
                isGreater = true
            } else if arguments.isWord(index, "lt") {
                isLess = true
            } else if arguments.isWord(index, "ch") {
                options.countsChanges = true
            } else if arguments.isWord(index, "incr") {
                options.adds = true
            } else {
                break
            }
            index += 1
        }
        let rest = arguments.count - index
        guard rest > 0, rest.isMultiple(of: 2) else { throw .syntax }
        if isNew, isThere { throw .fixed("ERR XX and NX options at the same time are not compatible") }
        if isGreater && isLess || isNew && (isGreater || isLess) {
            throw .fixed("ERR GT, LT, and/or NX options at the same time are not compatible")
        }
        if options.adds, rest > 2 { throw .fixed("ERR INCR option supports a single increment-element pair") }
        options.condition = isNew ? .isNew : isThere ? .isThere : .none
        options.comparison = isGreater ? .highest : isLess ? .lowest : nil
        return (options, index)
    }
}

@Sendable
private func add(_ call: inout Invocation) throws(CommandError) {
    let (options, first) = try ScoreOptions.read(call.arguments, from: 2)
    var pairs: [(score: Double, name: ByteView)] = []
    for index in stride(from: first, to: call.arguments.count, by: 2) {
        guard let score = Double(text: call.arguments[index]) else { throw .notFloat }
        pairs.append((score, call.arguments[index + 1]))
    }
    if options.adds { return try addToScore(&call, pairs[0].score, of: pairs[0].name, options) }
    call.reply.integer(try call.setScores(pairs, options))
}

extension Invocation {
    /// Implements ZADD, and returns the number of members that were added, or with CH also changed.
    func setScores(
        _ pairs: [(score: Double, name: ByteView)], _ options: ScoreOptions
    ) throws(CommandError) -> Int {
        if options.condition == .isThere, try collectionToChange(1, .sortedSet) == nil {
            return 0
        }
        try requireShortName(at: 1, writes: pairs.count)
        let members = try collectionToFill(1, .sortedSet)
        var added = 0
        var changed = 0
        for index in members.batch(pairs.indices) {
            let (score, name) = pairs[index]
            let present = members.score(of: name)
            guard options.admits(score, over: present) else { continue }
            if present == nil { added += 1 } else if present != score { changed += 1 }
            members.setScore(score, of: name, isNews: present != score, mark: options.comparison)
        }
        if added + changed > 0 { members.notify("zadd") }
        return options.countsChanges ? added + changed : added
    }
}

private func addToScore(
    _ call: inout Invocation, _ amount: Double, of name: ByteView, _ options: ScoreOptions
) throws(CommandError) {
    if options.condition == .isThere, try call.collectionToChange(1, .sortedSet) == nil {
        return call.reply.null()
    }
    let members = try call.collectionToFill(1, .sortedSet)
    let present = members.score(of: name)
    let sum = (present ?? 0) + amount
    if sum.isNaN, options.condition != .isNew { throw .fixed("ERR resulting score is not a number (NaN)") }
    guard options.admits(sum, over: present) else { return call.reply.null() }
    call.reply.double(members.addToScore(amount, of: name, isNews: sum != present))
    if sum != present { members.notify("zincr") }
}

@Sendable
private func increment(_ call: inout Invocation) throws(CommandError) {
    guard let amount = Double(text: call.arguments[2]) else { throw .notFloat }
    try addToScore(&call, amount, of: call.arguments[3], ScoreOptions())
}

@Sendable
private func remove(_ call: inout Invocation) throws(CommandError) {
    guard let members = try call.collectionToChange(1, .sortedSet) else {
        return call.reply.integer(0)
    }
    var removed = 0
    for index in members.batch(2..<call.arguments.count) where members.remove(call.arguments[index]) { removed += 1 }
    if removed > 0 { members.notify("zrem") }
    call.reply.integer(removed)
}

@Sendable
private func count(_ call: inout Invocation) throws(CommandError) {
    call.reply.integer(try call.collection(1, .sortedSet)?.count ?? 0)
}

extension Invocation {
    func replyScore(_ score: Double?) {
        if let score { reply.double(score) } else { reply.null() }
    }
}

@Sendable
private func score(_ call: inout Invocation) throws(CommandError) {
    call.replyScore(try call.collection(1, .sortedSet)?.score(of: call.arguments[2]))
}

@Sendable
private func scores(_ call: inout Invocation) throws(CommandError) {
    let members = try call.collection(1, .sortedSet)
    call.reply.array(call.arguments.count - 2)
    for index in 2..<call.arguments.count { call.replyScore(members?.score(of: call.arguments[index])) }
}

private func replyRank(_ call: inout Invocation, reversed: Bool) throws(CommandError) {
    guard call.arguments.count < 5 else { throw .wrongArity(call.commandName) }
    let withScore = call.arguments.count == 4
    if withScore, !call.arguments.isWord(3, "withscore") { throw .syntax }
    guard let members = try call.collection(1, .sortedSet), let place = members.place(of: call.arguments[2]) else {
        return withScore ? call.reply.nullArray() : call.reply.null()
    }
    if withScore { call.reply.array(2) }
    call.reply.integer(reversed ? members.count - 1 - place : place)
    if withScore { call.replyScore(members.score(of: call.arguments[2])) }
}
