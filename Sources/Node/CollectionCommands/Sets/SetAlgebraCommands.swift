/// Set intersection, union and difference.
///
/// No intermediate set is built: a union takes from each set the members that no earlier set contains.
import A2Base
import A2CRDT
import A2Commands
import A2Keyspace
import A2NodeState
import A2RESP

let setAlgebraCommands: [Command] = [
    row(
        "SINTER", "Lists the members that occur in every one of the given sets.", intersectionComplexity,
        tips: "nondeterministic_output_order"
    ) { (call) throws(CommandError) in try reply(&call, .intersection) },
    storeRow(
        "SINTERSTORE", "Replaces the destination with the result of SINTER and replies with its size.",
        intersectionComplexity
    ) { (call) throws(CommandError) in try store(&call, .intersection) },
    Command(
        name: "SINTERCARD", arity: -3, flags: [.readOnly, .movableKeys], keys: [KeySpec(countedAt: 1, "RO ACCESS")],
        arguments: "numkeys key [key ...] [LIMIT limit]",
        summary: "Counts the members that occur in every one of the given sets, stopping at LIMIT.",
        since: "7.0.0", group: "set", complexity: intersectionComplexity, handler: countIntersection),
    row(
        "SUNION", "Lists the members that occur in at least one of the given sets.", sumComplexity,
        tips: "nondeterministic_output_order"
    ) {
        (call) throws(CommandError) in try reply(&call, .union)
    },
    storeRow(
        "SUNIONSTORE", "Replaces the destination with the result of SUNION and replies with its size.", sumComplexity
    ) {
        (call) throws(CommandError) in try store(&call, .union)
    },
    row(
        "SDIFF", "Lists the members of the first set that occur in none of the others.", sumComplexity,
        tips: "nondeterministic_output_order"
    ) {
        (call) throws(CommandError) in try reply(&call, .difference)
    },
    storeRow(
        "SDIFFSTORE", "Replaces the destination with the result of SDIFF and replies with its size.", sumComplexity
    ) {
        (call) throws(CommandError) in try store(&call, .difference)
    },
]

private let intersectionComplexity: StaticString =
    "O(K*N) for K sets, the smallest of N members."
private let sumComplexity: StaticString = "O(K*N) for K sets with N members in total."

private func row(
    _ name: StaticString, _ summary: StaticString, _ complexity: StaticString, tips: StaticString,
    handler: @escaping Handler
) -> Command {
    Command(
        name: name, arity: -2, flags: [.readOnly], keys: [KeySpec(1, -1, "RO ACCESS")], arguments: "key [key ...]",
        summary: summary, since: "1.0.0", group: "set", complexity: complexity, tips: tips, handler: handler)
}

private func storeRow(
    _ name: StaticString, _ summary: StaticString, _ complexity: StaticString, handler: @escaping Handler
) -> Command {
    Command(
        name: name, arity: -3, flags: [.write, .copiesElements, .denyOutOfMemory],
        keys: [KeySpec(1, 1, "OW UPDATE"), KeySpec(2, -1, "RO ACCESS")], arguments: "destination key [key ...]",
        summary: summary, since: "1.0.0", group: "set", complexity: complexity, conflict: storeConflict,
        handler: handler)
}

enum SetOperation {
    case intersection, union, difference

    /// Visits each member of the result once, until `body` returns false.
    func forEach(_ sets: [CollectionHandle?], _ body: (ByteView) -> Bool) {
        switch self {
        case .intersection:
            let present = sets.compactMap(\.self).sorted { $0.count < $1.count }
            // A missing key is an empty set, so the intersection is empty.
            guard present.count == sets.count, let smallest = present.first else { return }
            smallest.forEachWhile { name in
                present.dropFirst().allSatisfy { $0.element(name).exists } ? body(name) : true
            }
        case .union:
            var before: [CollectionHandle] = []
            for set in sets.compactMap(\.self) {
                let goesOn = set.forEachWhile { name in
                    before.contains { $0.element(name).exists } ? true : body(name)
                }
                if !goesOn { return }
                before.append(set)
            }
        case .difference:
            guard let first = sets.first ?? nil else { return }
            let others = sets.dropFirst().compactMap(\.self)
            first.forEachWhile { name in others.contains { $0.element(name).exists } ? true : body(name) }
        }
    }
}

extension CollectionHandle {
    /// Returns false if `body` stopped the iteration.
    @discardableResult
    fileprivate func forEachWhile(_ body: (ByteView) -> Bool) -> Bool {
        var position: UInt64? = 0
        var goesOn = true
        while goesOn, let at = position {
            position = visit(from: at) { if goesOn { goesOn = body($0.name) } }
        }
        return goesOn
    }
}

extension Invocation {
    /// The sets at these argument indexes. Every key's type is checked, even if another key is missing.
    func sets(_ indices: Range<Int>) throws(CommandError) -> [CollectionHandle?] {
        var sets: [CollectionHandle?] = []
        for index in indices { sets.append(try collection(index, .set)) }
        return sets
    }
}

private func reply(_ call: inout Invocation, _ operation: SetOperation) throws(CommandError) {
    let sets = try call.sets(1..<call.arguments.count)
    let length = call.reply.beginDeferred(.set)
    var count = 0
    operation.forEach(sets) { name in
        call.reply.bulk(name)
        count += 1
        return true
    }
    call.reply.endDeferred(length, count: count)
}

@Sendable
private func countIntersection(_ call: inout Invocation) throws(CommandError) {
    guard let keys = call.arguments[1].canonicalInteger, keys > 0 else {
        throw .fixed("ERR numkeys should be greater than 0")
    }
    let options = call.arguments.count - 2 - Int(min(keys, Int64(call.arguments.count)))
    guard options >= 0 else { throw .fixed("ERR Number of keys can't be greater than number of args") }
    var limit = 0
    for index in stride(from: call.arguments.count - options, to: call.arguments.count, by: 2) {
        guard index + 1 < call.arguments.count, call.arguments.isWord(index, "limit") else { throw .syntax }
        guard let given = call.arguments[index + 1].canonicalInteger, given >= 0 else {
            throw .fixed("ERR LIMIT can't be negative")
        }
        limit = Int(given)
    }
    let sets = try call.sets(2..<call.arguments.count - options)
    var count = 0
    SetOperation.intersection.forEach(sets) { _ in
        count += 1
        return count != limit
    }
    call.reply.integer(count)
}

private func store(_ call: inout Invocation, _ operation: SetOperation) throws(CommandError) {
    if call.storesPrepared(in: 1) { return }
    let sets = try call.sets(2..<call.arguments.count)
    var result = NameList()
    operation.forEach(sets) { name in
        result.append(name)
        return true
    }
    let destination = call.key(1)
    if destination.delete(), result.count == 0 { destination.notify(.generic, "del") }
    if result.count > 0 {
        let set = try call.collectionToFill(of: destination, .set)
        result.forEach { _ = set.add($0) }
        set.notify(call.command.pointee.name)
    }
    call.reply.integer(result.count)
}
