/// Commands that move elements between lists or pop from the first non-empty of several lists.
import A2Base
import A2CRDT
import A2Commands
import A2Keyspace
import A2NodeState
import A2RESP

let listMoveCommands: [Command] = [
    Command(
        name: "LMOVE", arity: 5, flags: [.write, .denyOutOfMemory], claims: .takes, keys: moveKeys,
        arguments: "source destination <LEFT | RIGHT> <LEFT | RIGHT>",
        summary:
            "Transfers one element from an end of the source list to an end of the destination list, and replies with it.",
        since: "6.2.0", group: "list", complexity: "O(log N) for lists of up to N elements.", conflict: moveConflict
    ) { (call) throws(CommandError) in
        guard let from = ListEnd(call.arguments, 3), let to = ListEnd(call.arguments, 4) else { throw .syntax }
        try move(&call, from, to)
    },
    Command(
        name: "RPOPLPUSH", arity: 3, flags: [.write, .denyOutOfMemory], claims: .takes, keys: moveKeys,
        arguments: "source destination",
        summary:
            "Transfers the tail of the source list to the head of the destination list, like LMOVE with RIGHT LEFT.",
        since: "1.2.0", group: "list", complexity: "O(log N) for lists of up to N elements.", conflict: moveConflict
    ) { (call) throws(CommandError) in try move(&call, .right, .left) },
    Command(
        name: "LMPOP", arity: -4, flags: [.write, .movableKeys], claims: .takes,
        keys: [KeySpec(countedAt: 1, "RW ACCESS DELETE")],
        arguments: "numkeys key [key ...] <LEFT | RIGHT> [COUNT count]",
        summary:
            "Takes up to count elements from the first non-empty list among the keys, and replies with that key and the elements.",
        since: "7.0.0", group: "list",
        complexity: "O(K + M log N) to try K keys and take M elements from a list of N.",
        conflict: "both regions may get the same element; BLMPOP takes turns", handler: popFirst),
]

let moveKeys = [KeySpec(1, 1, "RW ACCESS DELETE"), KeySpec(2, 2, "RW INSERT")]
private let moveConflict: StaticString =
    "an element that both regions move appears twice in the destination; BLMOVE takes turns"

extension ListEnd {
    init?(_ arguments: Arguments, _ index: Int) {
        if arguments.isWord(index, "left") {
            self = .left
        } else if arguments.isWord(index, "right") {
            self = .right
        } else {
            return nil
        }
    }
}

private func move(_ call: inout Invocation, _ from: ListEnd, _ to: ListEnd) throws(CommandError) {
    guard let source = try call.collectionToChange(1, .list) else { return call.reply.null() }
    try call.move(from == .left ? 0 : source.count - 1, of: source, from, to)
}

extension Invocation {
    /// Moves the element at an index of the first key's list to the second key's list, and replies with it.
    func move(_ place: Int, of source: CollectionHandle, _ from: ListEnd, _ to: ListEnd) throws(CommandError) {
        // Check the destination's type before changing anything.
        if case .wrongType = key(2).peekCollection(.list) { throw .wrongType }
        let element = source.element(at: place)
        replyValue(element.value)
        var value = ByteBuffer(capacity: 64)
        element.withBytes { value.append($0) }
        // Push first, so that a peer that has applied half of the move sees the element in both lists, not neither.
        let destination = try collectionToFill(2, .list)
        destination.push(.bytes(value.view), to)
        destination.notifyPush(to)
        let place = to == .left && arguments[1] == arguments[2] ? place + 1 : place
        source.remove(place..<place + 1)
        source.notifyPop(from)
    }
}

@Sendable
private func popFirst(_ call: inout Invocation) throws(CommandError) {
    let options = try PopOptions(call.arguments)
    guard let end = ListEnd(call.arguments, options.keys.upperBound) else { throw .syntax }
    let wanted = try options.count(call.arguments)
    for index in options.keys {
        guard let list = try call.collectionToChange(index, .list) else { continue }
        try call.requireMemory(toPop: wanted, from: list)
        call.reply.array(2)
        call.reply.bulk(call.arguments[index])
        return call.pop(min(wanted, list.count), end, from: list)
    }
    call.reply.nullArray()
}

/// The arguments of LMPOP and ZMPOP: `numkeys key [key …] where [COUNT count]`.
struct PopOptions {
    let keys: Range<Int>

    init(_ arguments: Arguments) throws(CommandError) {
        guard let count = arguments[1].canonicalInteger, count > 0 else {
            throw .fixed("ERR numkeys should be greater than 0")
        }
        // The keys must be followed at least by the direction.
        guard count < Int64(arguments.count - 2) else { throw .syntax }
        keys = 2..<2 + Int(count)
    }

    func count(_ arguments: Arguments) throws(CommandError) -> Int {
        let index = keys.upperBound + 1
        if index == arguments.count { return 1 }
        guard index + 1 < arguments.count, arguments.isWord(index, "count") else { throw .syntax }
        guard let count = arguments[index + 1].canonicalInteger, count > 0 else {
            throw .fixed("ERR count should be greater than 0")
        }
        guard index + 2 == arguments.count else { throw .syntax }
        return Int(count)
    }
}
