/// Versioned strings and range scans in a strong keyspace.
///
/// A string's version is the tick of its last write's stamp. One partition issues all stamps of a keyspace, so
/// versions rise across keys and owners, and can serve as fencing tokens.
import A2Base
import A2CRDT
import A2Commands
import A2Keyspace
import A2NodeState
import A2RESP

private let linearizable: StaticString = "works only in a strong keyspace, where writes do not conflict"

let versionCommands: [Command] = [
    Command(
        name: "A2.GET", arity: 2, flags: [.readOnly, .fast], keys: [.one("RO ACCESS")], arguments: "key",
        summary: "Replies with the value and the version of a string in a strong keyspace, or with null.",
        since: "0.9.0", group: "a2", categories: "@string", handler: get),
    Command(
        name: "A2.SET", arity: -3, flags: [.write, .denyOutOfMemory], keys: [.one("RW ACCESS UPDATE")],
        arguments: "key value [IFVER version] [PX milliseconds]",
        summary:
            "Writes a string in a strong keyspace and replies with its new version. With IFVER it fails unless the key has that version, where 0 means absent; in MULTI that rolls back the whole transaction.",
        since: "0.9.0", group: "a2", conflict: linearizable, categories: "@string", handler: set),
    Command(
        name: "A2.DEL", arity: -2, flags: [.write, .fast], keys: [.one("RW ACCESS DELETE")],
        arguments: "key [IFVER version]",
        summary:
            "Deletes a key in a strong keyspace. With IFVER it fails like A2.SET unless the key is a string with that version.",
        since: "0.9.0", group: "a2", conflict: linearizable, categories: "@string", handler: delete),
    Command(
        name: "A2.SCAN", arity: -3, flags: [.readOnly], reach: .range,
        arguments: "start-key end-key [LIMIT count] [REV]",
        summary:
            "Lists the keys from start-key to before end-key in byte order, within the strong keyspace of start-key; an empty end-key means all the rest. REV descends, within the keyspace of end-key if that is longer than its prefix. The reply ends with the next start-key, or with REV the next end-key.",
        since: "0.9.0", group: "a2",
        complexity: "O(log N + M) for M of N keys. The first call on a voter sorts the names, in O(N log N).",
        categories: "@keyspace", handler: scanRange),
]

extension Invocation {
    fileprivate func requireKeyspace() throws(CommandError) {
        guard partitions.isSingle else {
            throw .fixed("NOTSTRONG The key is not in a strong keyspace; see A2.KEYSPACE CREATE")
        }
    }

    fileprivate func version(at index: Int) throws(CommandError) -> Int64 {
        let version = try arguments.integer(index)
        guard version >= 0 else { throw .fixed("ERR a version is not negative") }
        return version
    }

    fileprivate mutating func require(version expected: Int64, of key: KeyHandle) throws(CommandError) {
        let isCollection = if case .wrongType = key.peek() { true } else { false }
        if !isCollection, key.version == expected { return }
        let mismatch = isCollection ? CommandError.wrongType : .built("VERMISMATCH \(key.version)")
        if isInTransaction { effect = .rollBack(mismatch) }
        throw mismatch
    }
}

extension KeyHandle {
    /// The tick of the stamp of the key's last write; 0 for a missing key.
    fileprivate var version: Int64 { Int64(describe()?.stamp.tick ?? 0) }
}

@Sendable
private func get(_ call: inout Invocation) throws(CommandError) {
    try call.requireKeyspace()
    let key = call.key(1)
    let value = key.read()
    if case .wrongType = value { throw .wrongType }
    if value.isMissing { return call.reply.nullArray() }
    call.reply.array(2)
    call.replyValue(value)
    call.reply.integer(key.version)
}

@Sendable
private func set(_ call: inout Invocation) throws(CommandError) {
    try call.requireKeyspace()
    var (expected, deadline): (Int64?, Int64?)
    for index in stride(from: 3, to: call.arguments.count, by: 2) {
        guard index + 1 < call.arguments.count else { throw .syntax }
        if call.arguments.isWord(index, "ifver"), expected == nil {
            expected = try call.version(at: index + 1)
        } else if call.arguments.isWord(index, "px"), deadline == nil {
            deadline = try ExpiryOption.deadline(call, at: index + 1, .milliseconds)
        } else {
            throw .syntax
        }
    }
    let key = call.key(1)
    if let expected { try call.require(version: expected, of: key) }
    key.set(call.arguments.value(2), deadline: deadline.map { .at(milliseconds: $0) } ?? DeadlineChange.none)
    key.notify(.string, "set")
    if deadline != nil { key.notify(.generic, "expire") }
    call.reply.integer(key.version)
}

@Sendable
private func delete(_ call: inout Invocation) throws(CommandError) {
    try call.requireKeyspace()
    let key = call.key(1)
    if call.arguments.count > 2 {
        guard call.arguments.count == 4, call.arguments.isWord(2, "ifver") else { throw .syntax }
        try call.require(version: try call.version(at: 3), of: key)
    }
    let exists = key.exists
    if exists { key.deleteAndNotify() }
    call.reply.integer(exists ? 1 : 0)
}

// MARK: A2.SCAN

private struct RangeOptions {
    private(set) var limit: Int64 = 100
    private(set) var isReversed = false

    init(_ arguments: Arguments) throws(CommandError) {
        var index = 3
        while index < arguments.count {
            if arguments.isWord(index, "rev") {
                isReversed = true
            } else if arguments.isWord(index, "limit"), index + 1 < arguments.count {
                index += 1
                limit = try arguments.integer(index)
                guard limit > 0 else { throw .fixed("ERR LIMIT must be positive") }
            } else {
                throw .syntax
            }
            index += 1
        }
    }
}

@Sendable
private func scanRange(_ call: inout Invocation) throws(CommandError) {
    try call.requireKeyspace()
    let options = try RangeOptions(call.arguments)
    let start = call.arguments[1]
    let end = call.arguments[2].isEmpty ? nil : call.arguments[2]
    let access = call.session.access
    let listable = call.listableKeys
    var count = 0
    var last = [UInt8]()
    var hasMore = false
    call.reply.array(2)
    let length = call.reply.beginDeferredArray()
    func visit(_ name: ByteView) -> Bool {
        if name < start || end.map({ name >= $0 }) == true || call.reply.hasOverflowed { return false }
        let key = call.key(named: name)
        guard listable?.contains(name) != false, access?.mayRead(key: name) != false, let type = key.type else {
            return true
        }
        hasMore = count == options.limit
        if hasMore { return false }
        call.reply.array(4)
        call.reply.bulk(name)
        call.reply.bulk(type.name)
        call.reply.integer(type == .string ? key.version : 0)
        call.replyValue(key.peek())
        count += 1
        if count == options.limit { last = name.array }
        return true
    }
    let names = call.orderedNames
    if options.isReversed { names.descend(below: end, visit) } else { names.ascend(from: start, visit) }
    call.reply.endDeferred(length, count: count)
    // The next bound is derived from the last key shown, because the following key's name may be hidden by then.
    call.reply.bulk(bytes: hasMore ? last + (options.isReversed ? [] : [0]) : nil)
}
