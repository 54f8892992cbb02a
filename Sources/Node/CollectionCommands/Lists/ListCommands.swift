/// Commands on a single list.
///
/// Each element is a cell whose name encodes its position. A push adds a cell and a pop removes the cell it observed,
/// so concurrent operations merge like those on hash fields.
import A2Base
import A2CRDT
import A2Commands
import A2Keyspace
import A2NodeState
import A2RESP

let listCommands: [Command] = [
    push(
        "LPUSH",
        summary:
            "Inserts elements at the head of a list, one after the other, and replies with the new length. A missing key counts as an empty list.",
        since: "1.0.0", end: .left),
    push(
        "RPUSH",
        summary:
            "Inserts elements at the tail of a list and replies with the new length. A missing key counts as an empty list.",
        since: "1.0.0", end: .right),
    push(
        "LPUSHX", summary: "Works like LPUSH, but does nothing and replies 0 if the key is missing.", since: "2.2.0",
        end: .left, needsList: true),
    push(
        "RPUSHX", summary: "Works like RPUSH, but does nothing and replies 0 if the key is missing.", since: "2.2.0",
        end: .right, needsList: true),
    pop(
        "LPOP",
        "Takes one element, or up to count, from the head of a list. An empty list ceases to exist.",
        .left),
    pop(
        "RPOP", "Takes one element, or up to count, from the tail of a list. An empty list ceases to exist.",
        .right),
    Command(
        name: "LLEN", arity: 2, flags: [.readOnly, .fast, .relayable], keys: [.one("RO")], arguments: "key",
        summary: "Reports how many elements a list has, or 0 for a missing key.", since: "1.0.0", group: "list",
        handler: length),
    Command(
        name: "LINDEX", arity: 3, flags: [.readOnly], keys: [.one("RO ACCESS")], arguments: "key index",
        summary: "Reads the list element at a position. 0 is the head and -1 the tail.", since: "1.0.0", group: "list",
        complexity:
            "O(log N) at any position of a list of N elements.",
        handler: element),
    Command(
        name: "LRANGE", arity: 4, flags: [.readOnly, .relayable], keys: [.one("RO ACCESS")],
        arguments: "key start stop",
        summary: "Reads the list elements between two inclusive positions. Negative positions count from the tail.",
        since: "1.0.0", group: "list",
        complexity:
            "O(log N + M) to read M elements of a list of N.",
        handler: range),
    Command(
        name: "LSET", arity: 4, flags: [.write, .denyOutOfMemory], keys: [.one("RW UPDATE")],
        arguments: "key index element",
        summary: "Overwrites the list element at a position. Fails if the key or the position does not exist.",
        since: "1.0.0", group: "list",
        complexity:
            "O(log N) at any position of a list of N elements.",
        conflict: "the later value wins; a concurrent pop or removal of the element wins over both", handler: set
    ),
    Command(
        name: "LINSERT", arity: 5, flags: [.write, .denyOutOfMemory], keys: [.one("RW INSERT")],
        arguments: "key <BEFORE | AFTER> pivot element",
        summary:
            "Places a new element next to the first list element that equals the pivot. Replies with the new length, or -1 if there is no match.",
        since: "2.2.0", group: "list",
        complexity:
            "O(P + log N) for a pivot at position P of a list of N elements.",
        conflict: "both elements are inserted at that position, in timestamp order", handler: insert),
    Command(
        name: "LREM", arity: 4, flags: [.write], claims: .removesElements, keys: [.one("RW DELETE")],
        arguments: "key count element",
        summary:
            "Deletes list elements that equal a value: up to count from the head, from the tail if count is negative, or all if it is 0.",
        since: "1.0.0",
        group: "list",
        complexity: "O(N + M log N) to search N elements and delete M.",
        conflict: removal, handler: remove),
    Command(
        name: "LTRIM", arity: 4, flags: [.write], keys: [.one("RW DELETE")], arguments: "key start stop",
        summary: "Shortens a list to the elements between two inclusive positions. An empty range deletes the key.",
        since: "1.0.0", group: "list",
        complexity: "O(log N) per element deleted, for a list of N elements.", conflict: removal,
        handler: trim),
]

private let removal: StaticString = "concurrently pushed elements survive"

private func push(
    _ name: StaticString, summary: StaticString, since: StaticString, end: ListEnd, needsList: Bool = false
) -> Command {
    Command(
        name: name, arity: -3, flags: [.write, .denyOutOfMemory, .fast], keys: [.one("RW INSERT")],
        arguments: "key element [element ...]", summary: summary, since: since, group: "list",
        complexity:
            "O(log N) per element, for a list of N elements.",
        conflict: "all pushed elements are kept, in timestamp order"
    ) { (call) throws(CommandError) in try push(&call, end, needsList: needsList) }
}

private func pop(_ name: StaticString, _ summary: StaticString, _ end: ListEnd) -> Command {
    Command(
        name: name, arity: -2, flags: [.write, .fast], claims: .takes, keys: [.one("RW ACCESS DELETE")],
        arguments: "key [count]",
        summary: summary, since: "1.0.0", group: "list",
        complexity: "O(log N) per element taken, for a list of N elements.",
        conflict: "both regions may get the same element; BLPOP and BRPOP take turns"
    ) { (call) throws(CommandError) in try pop(&call, end) }
}

private func push(_ call: inout Invocation, _ end: ListEnd, needsList: Bool) throws(CommandError) {
    if needsList, try call.collectionToChange(1, .list) == nil { return call.reply.integer(0) }
    try call.requireShortName(at: 1, writes: call.arguments.count - 2)
    let list: CollectionHandle
    if call.arguments.count == 3 {
        list = try pushOne(call, end)
    } else {
        list = try call.collectionToFill(1, .list)
        for index in list.batch(2..<call.arguments.count) { list.push(call.arguments.value(index), end) }
    }
    list.notifyPush(end)
    call.reply.integer(list.count)
}

private func pushOne(_ call: borrowing Invocation, _ end: ListEnd) throws(CommandError) -> CollectionHandle {
    let arguments = call.arguments
    guard let list = CollectionHandle(pushing: { arguments.value(2) }, end, to: call.key(1)) else { throw .wrongType }
    return list
}

private func pop(_ call: inout Invocation, _ end: ListEnd) throws(CommandError) {
    guard call.arguments.count < 4 else { throw .wrongArity(call.commandName) }
    let wanted = call.arguments.count == 3 ? try call.arguments.positiveInteger(2) : nil
    guard let list = try call.collectionToChange(1, .list) else {
        return wanted == nil ? call.reply.null() : call.reply.nullArray()
    }
    if let wanted {
        try call.requireMemory(toPop: wanted, from: list)
        return call.pop(min(wanted, list.count), end, from: list)
    }
    let place = end == .left ? 0 : list.count - 1
    let element = list.element(at: place)
    call.replyValue(element.value)
    list.remove(place..<place + 1)
    list.notifyPop(end)
}

extension Invocation {
    /// Requests memory for a record per popped element. Popping all elements takes a single record, and needs no grant.
    func requireMemory(toPop count: Int, from list: CollectionHandle) throws(CommandError) {
        if count < list.count { try requireMemory(toRemove: count, from: list) }
    }

    /// Removes elements from one end and replies with them as an array.
    func pop(_ count: Int, _ end: ListEnd, from list: CollectionHandle) {
        let places = end == .left ? 0..<count : list.count - count..<list.count
        reply.array(count)
        list.visitValues(places, reversed: end == .right) {
            replyValue($0)
            return true
        }
        list.remove(places)
        if count > 0 { list.notifyPop(end) }
    }
}

@Sendable
private func length(_ call: inout Invocation) throws(CommandError) {
    call.reply.integer(try call.collection(1, .list)?.count ?? 0)
}

/// Resolves an index that may count from the end; nil if it is out of range.
private func place(_ index: Int64, in list: CollectionHandle) -> Int? {
    let place = index < 0 ? index + Int64(list.count) : index
    return place >= 0 && place < Int64(list.count) ? Int(place) : nil
}

@Sendable
private func element(_ call: inout Invocation) throws(CommandError) {
    guard let list = try call.collection(1, .list) else { return call.reply.null() }
    guard let place = place(try call.arguments.integer(2), in: list) else { return call.reply.null() }
    call.replyValue(list.element(at: place).value)
}

@Sendable
private func range(_ call: inout Invocation) throws(CommandError) {
    let start = try call.arguments.integer(2)
    let stop = try call.arguments.integer(3)
    guard let list = try call.collection(1, .list) else { return call.reply.array(0) }
    let places = Range(from: start, through: stop, of: list.count)
    call.reply.array(places.count)
    list.visitValues(places) {
        call.replyValue($0)
        return true
    }
}

@Sendable
private func set(_ call: inout Invocation) throws(CommandError) {
    guard let list = try call.collectionToChange(1, .list) else { throw .noSuchKey }
    var index = try call.arguments.integer(2)
    // A primary running Redis 8 or Valkey uses only the low 32 bits of the index, but replicates it as the client wrote
    // it.
    if call.replaysPrimary { index = Int64(Int32(truncatingIfNeeded: index)) }
    guard let place = place(index, in: list) else { throw .fixed("ERR index out of range") }
    list.replace(at: place, with: call.arguments.value(3))
    list.notify("lset")
    call.reply.ok()
}

@Sendable
private func insert(_ call: inout Invocation) throws(CommandError) {
    let isBefore = call.arguments.isWord(2, "before")
    guard isBefore || call.arguments.isWord(2, "after") else { throw .syntax }
    guard let list = try call.collectionToChange(1, .list) else { return call.reply.integer(0) }
    guard let pivot = list.places(of: call.arguments[3], limit: 1).first else { return call.reply.integer(-1) }
    list.insert(call.arguments.value(4), at: isBefore ? pivot : pivot + 1)
    list.notify("linsert")
    call.reply.integer(list.count)
}

@Sendable
private func remove(_ call: inout Invocation) throws(CommandError) {
    let count = try call.arguments.integer(2)
    guard let list = try call.collectionToChange(1, .list) else { return call.reply.integer(0) }
    let limit = count == 0 ? Int.max : Int(clamping: count.magnitude)
    let places = list.places(of: call.arguments[3], limit: limit, reversed: count < 0).sortedInline(by: >)
    try call.requireMemory(toRemove: places.count, from: list)
    // Remove from the back, so that earlier indexes stay valid.
    for index in list.batch(places.indices) { list.remove(places[index]..<places[index] + 1) }
    if !places.isEmpty { list.notify("lrem") }
    call.reply.integer(places.count)
}

@Sendable
private func trim(_ call: inout Invocation) throws(CommandError) {
    let start = try call.arguments.integer(2)
    let stop = try call.arguments.integer(3)
    guard let list = try call.collectionToChange(1, .list) else { return call.reply.ok() }
    let kept = Range(from: start, through: stop, of: list.count)
    if !kept.isEmpty { try call.requireMemory(toRemove: list.count - kept.count, from: list) }
    list.trim(to: kept)
    call.key(1).failWatches()
    list.notify("ltrim")
    call.reply.ok()
}
