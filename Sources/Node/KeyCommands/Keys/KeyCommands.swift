/// Commands that delete, rename, copy, move, touch and describe keys of any type.
import A2Base
import A2CRDT
import A2Commands
import A2JSON
import A2Keyspace
import A2NodeState
import A2RESP
import Synchronization

private let deletionConflict: StaticString =
    "of a SET and a deletion the later one wins; other concurrent writes survive, except under deletion-wins"

let keyCommands: [Command] = [
    Command(
        name: "DEL", arity: -2, flags: [.write, .freesDisk, .ignoresValues], spread: .split(.sum, step: 1),
        keys: [KeySpec(1, -1, "RM DELETE")],
        arguments: "key [key ...]",
        summary:
            "Removes keys of any type and replies with how many existed. The memory of a large collection is freed in the background.",
        since: "1.0.0", group: "generic",
        complexity:
            "O(1) per key, or O(N) for a collection of N elements that still holds metadata for concurrent writes.",
        conflict: deletionConflict,
        tips: "request_policy:multi_shard response_policy:agg_sum", handler: delete),
    Command(
        name: "DELETE", arity: -2, flags: [.write, .freesDisk, .ignoresValues], spread: .split(.sum, step: 1),
        keys: [KeySpec(1, -1, "RM DELETE")],
        arguments: "key [key ...]",
        summary: "Works exactly like DEL, for the clients of a2db.", since: "0.10.0", group: "generic",
        complexity:
            "O(1) per key, or O(N) for a collection of N elements that still holds metadata for concurrent writes.",
        conflict: deletionConflict,
        tips: "request_policy:multi_shard response_policy:agg_sum", handler: delete),
    Command(
        name: "UNLINK", arity: -2, flags: [.write, .freesDisk, .fast, .ignoresValues], spread: .split(.sum, step: 1),
        keys: [KeySpec(1, -1, "RM DELETE")],
        arguments: "key [key ...]",
        summary: "Works exactly like DEL, which already frees large collections in the background.", since: "4.0.0",
        group: "generic",
        complexity:
            "O(1) per key, or O(N) for a collection of N elements that still holds metadata for concurrent writes.",
        conflict: deletionConflict,
        tips: "request_policy:multi_shard response_policy:agg_sum", handler: delete),
    Command(
        name: "EXISTS", arity: -2, flags: [.readOnly, .fast, .relayable, .ignoresValues],
        spread: .split(.sum, step: 1),
        claims: .readsPresence, keys: [KeySpec(1, -1, "RO")],
        arguments: "key [key ...]",
        summary: "Counts how many of the given keys are present. A key that is named twice counts twice.",
        since: "1.0.0",
        group: "generic", complexity: "O(1) per key.",
        tips: "request_policy:multi_shard response_policy:agg_sum", handler: exists),
    Command(
        name: "TOUCH", arity: -2, flags: [.readOnly, .fast, .touches, .ignoresValues], spread: .split(.sum, step: 1),
        keys: [KeySpec(1, -1, "RO")],
        arguments: "key [key ...]",
        summary:
            "Marks keys as recently used for eviction, and replies with how many of them are present.",
        since: "3.2.1", group: "generic", complexity: "O(1) per key.",
        conflict: "access times are not replicated", tips: "request_policy:multi_shard response_policy:agg_sum",
        handler: touch),
    Command(
        name: "TYPE", arity: 2, flags: [.readOnly, .fast, .relayable, .ignoresValues], claims: .readsProperty,
        keys: [.one("RO")],
        arguments: "key",
        summary: "Names the data type of a key, or replies none if the key is missing.", since: "1.0.0",
        group: "generic", handler: type),
    Command(
        name: "RENAME", arity: 3, flags: [.write, .copiesElements],
        keys: [KeySpec(1, 1, "RW ACCESS DELETE"), KeySpec(2, 2, "OW UPDATE")], arguments: "key newkey",
        summary: "Moves a value and its TTL to a new key, replacing any value there. Quotas cannot be renamed.",
        since: "1.0.0", group: "generic",
        complexity:
            "O(1) for a string. A collection is rewritten: O(N) for a hash or set of N elements, O(N log N) for a list, sorted set or stream.",
        conflict:
            "the destination is a new write of the source's value; a concurrent write to the source survives under the old key",
        handler: rename),
    Command(
        name: "RENAMENX", arity: 3, flags: [.write, .copiesElements, .fast],
        claims: .createsKey, keys: [KeySpec(1, 1, "RW ACCESS DELETE"), KeySpec(2, 2, "OW INSERT")],
        arguments: "key newkey",
        summary: "Works like RENAME if the new key is missing on this node. Otherwise changes nothing and replies 0.",
        since: "1.0.0", group: "generic",
        complexity:
            "O(1) for a string. A collection is rewritten: O(N) for a hash or set of N elements, O(N log N) for a list, sorted set or stream.",
        conflict: "NX is checked on this node only; at the destination, the later string wins and collections merge",
        handler: renameIfAbsent),
    Command(
        name: "COPY", arity: -3, flags: [.write, .copiesElements, .denyOutOfMemory], reach: .copy,
        keys: [KeySpec(1, 1, "RO ACCESS"), KeySpec(2, 2, "OW UPDATE")],
        arguments: "source destination [DB destination-db] [REPLACE]",
        summary:
            "Duplicates a value and its TTL under another key or in another database. An existing destination is kept unless REPLACE is given.",
        since: "6.2.0", group: "generic",
        complexity:
            "O(1) for a string, O(N) for a hash or set of N elements, O(N log N) for a list, sorted set or stream.",
        conflict: "counts as a new write: the later string wins, and collections merge", handler: copy),
    Command(
        name: "MOVE", arity: 3, flags: [.write, .copiesElements, .fast], reach: .move, keys: [.one("RW ACCESS UPDATE")],
        arguments: "key db",
        summary:
            "Transfers a key and its TTL from the selected database to another one, unless the key already exists there.",
        since: "1.0.0", group: "generic",
        complexity:
            "O(1) for a string. A collection is rewritten: O(N) for a hash or set of N elements, O(N log N) for a list, sorted set or stream.",
        conflict:
            "the destination is a new write of the source's value; a concurrent write to the source survives under the old key",
        handler: move),
    Command(
        name: "OBJECT", arity: -2, summary: "Groups the subcommands that show a key's encoding and access statistics.",
        since: "2.2.3",
        group: "generic", complexity: "See each subcommand.",
        subcommands: [
            Command(
                name: "ENCODING", arity: 3, flags: [.readOnly], keys: [.one("RO", at: 2)], arguments: "key",
                summary:
                    "Names the encoding that Redis would choose for the value. It does not describe how a2 stores it.",
                since: "2.2.3", group: "generic",
                tips: "nondeterministic_output", handler: objectEncoding),
            Command(
                name: "FREQ", arity: 3, flags: [.readOnly], keys: [.one("RO", at: 2)], arguments: "key",
                summary: "Reports the counter by which LFU eviction ranks a key. Requires an LFU maxmemory-policy.",
                since: "4.0.0",
                group: "generic", conflict: "access counts are not replicated", tips: "nondeterministic_output",
                handler: objectFrequency),
            Command(
                name: "HELP", arity: 2, impact: .reads, flags: [.loading, .stale],
                summary: "Lists the subcommands with their arguments.", since: "6.2.0", group: "generic",
                handler: objectHelp),
            Command(
                name: "IDLETIME", arity: 3, flags: [.readOnly], keys: [.one("RO", at: 2)], arguments: "key",
                summary:
                    "Reports for how many seconds a key has been unused on this node. Fails under an LFU maxmemory-policy.",
                since: "2.2.3",
                group: "generic", conflict: "access times are not replicated", tips: "nondeterministic_output",
                handler: objectIdleTime),
            Command(
                name: "REFCOUNT", arity: 3, flags: [.readOnly], keys: [.one("RO", at: 2)], arguments: "key",
                summary:
                    "Exists for compatibility: replies 1, or 2147483647 for a small integer that Redis would share.",
                since: "2.2.3", group: "generic",
                tips: "nondeterministic_output", handler: objectReferenceCount),
        ]),
]

@Sendable
private func delete(_ call: inout Invocation) throws(CommandError) {
    var deleted = 0
    let declares = call.node.declaresDeletions
    func delete(_ key: KeyHandle) {
        if key.deleteAndNotify() { deleted += 1 }
        if declares { key.declareDeletion() }
    }
    if call.arguments.count == 2 { delete(call.key(1)) } else { call.forEachKey { _, key in delete(key) } }
    call.reply.integer(deleted)
}

@Sendable
private func exists(_ call: inout Invocation) throws(CommandError) {
    var found = 0
    for index in 1..<call.arguments.count where call.looksUp(call.key(index)) { found += 1 }
    call.reply.integer(found)
}

@Sendable
private func touch(_ call: inout Invocation) throws(CommandError) {
    var found = 0
    for index in 1..<call.arguments.count where call.key(index).touch() { found += 1 }
    call.reply.integer(found)
}

@Sendable
private func type(_ call: inout Invocation) throws(CommandError) {
    let key = call.key(1)
    guard call.looksUp(key), let type = key.type else { return call.reply.simple("none") }
    call.reply.simple(type.name)
}

// MARK: Names

private let sameObject = CommandError.fixed("ERR source and destination objects are the same")

@Sendable
private func rename(_ call: inout Invocation) throws(CommandError) {
    let source = call.key(1)
    guard source.exists else { throw .noSuchKey }
    if call.arguments[1] != call.arguments[2] { try moveValue(of: source, to: call.key(2)) }
    call.reply.ok()
}

@Sendable
private func renameIfAbsent(_ call: inout Invocation) throws(CommandError) {
    let source = call.key(1)
    guard source.exists else { throw .noSuchKey }
    let destination = call.key(2)
    // Also covers a destination that equals the source.
    guard !destination.exists else { return call.reply.integer(0) }
    try moveValue(of: source, to: destination)
    call.reply.integer(1)
}

/// Emits the "new" event in the cases that the executor misses. The executor detects new keys only in the client's
/// database, and Redis also reports a replaced destination as new.
private func notifyOfNew(_ destination: KeyHandle, from source: KeyHandle) {
    if destination.database != source.database || destination.exists { destination.notify(.new, "new") }
}

/// Copies a key's value and TTL. A document is copied as one new value, not cell by cell, because the names of its
/// cells hold only under its own key.
private func copyValue(of source: KeyHandle, to destination: KeyHandle) throws(CommandError) {
    guard source.type == .json, let document = source.peekCollection() else { return source.copy(to: destination) }
    try destination.replace(withDocument: document.documentValue, deadline: source.deadlineMilliseconds)
}

/// Writes the destination before deleting the source, so a peer that has applied half sees both keys, not neither.
private func moveValue(of source: KeyHandle, to destination: KeyHandle) throws(CommandError) {
    guard source.type != .quota else { throw .quotaName }
    let accessWord = source.describe()?.accessWord
    notifyOfNew(destination, from: source)
    try copyValue(of: source, to: destination)
    if let accessWord { destination.setAccess(accessWord) }
    source.delete()
    let isRename = source.database == destination.database
    source.notify(.generic, isRename ? "rename_from" : "move_from")
    destination.notify(.generic, isRename ? "rename_to" : "move_to")
}

@Sendable
private func copy(_ call: inout Invocation) throws(CommandError) {
    var database = call.session.database
    var replaces = false
    var index = 3
    while index < call.arguments.count {
        if call.arguments.isWord(index, "replace") {
            replaces = true
        } else if call.arguments.isWord(index, "db"), index + 1 < call.arguments.count {
            index += 1
            database = try call.database(at: index)
        } else {
            throw .syntax
        }
        index += 1
    }
    if database == call.session.database, call.arguments[1] == call.arguments[2] { throw sameObject }
    let source = call.key(1)
    guard source.touch() else { return call.reply.integer(0) }
    let destination = call.key(2).inDatabase(database)
    guard replaces || !destination.exists else { return call.reply.integer(0) }
    guard source.type != .quota else { throw .quotaName }
    notifyOfNew(destination, from: source)
    try copyValue(of: source, to: destination)
    destination.notify(.generic, "copy_to")
    call.reply.integer(1)
}

@Sendable
private func move(_ call: inout Invocation) throws(CommandError) {
    let database = try call.database(at: 2)
    guard database != call.session.database else { throw sameObject }
    let source = call.key(1)
    let destination = source.inDatabase(database)
    guard source.exists, !destination.exists else { return call.reply.integer(0) }
    try moveValue(of: source, to: destination)
    call.reply.integer(1)
}

// MARK: OBJECT

/// Redis shares one object for each small integer, which OBJECT REFCOUNT reveals.
private let sharedIntegers: Range<Int64> = 0..<10_000

extension Invocation {
    /// Describes the key of an OBJECT subcommand. If it is missing, replies null and returns nil.
    fileprivate func describedKey() -> KeyHandle.Description? {
        let key = key(2)
        if looksUp(key), let description = key.describe() { return description }
        reply.null()
        return nil
    }
}

@Sendable
private func objectEncoding(_ call: inout Invocation) throws(CommandError) {
    guard let description = call.describedKey() else { return }
    call.reply.bulk(call.key(2).encodingName(isRaw: description.isRaw, EncodingThresholds(call.node.settings)))
}

@Sendable
private func objectReferenceCount(_ call: inout Invocation) throws(CommandError) {
    guard let description = call.describedKey() else { return }
    let number = call.key(2).encodedInteger(isRaw: description.isRaw)
    // Access data is per object, so Redis does not share integers if the eviction policy uses it.
    let sharesIntegers =
        call.node.memory.limitBytes == 0 || !call.node.memory.evictionPolicy.readsAccess
    let isShared = number.map { sharedIntegers.contains($0) } ?? false
    call.reply.integer(isShared && sharesIntegers ? Int64(Int32.max) : 1)
}

@Sendable
private func objectIdleTime(_ call: inout Invocation) throws(CommandError) {
    guard let description = call.describedKey() else { return }
    guard !call.accessClock.countsFrequency else {
        throw .fixed(
            "ERR An LFU maxmemory policy is selected, idle time not tracked. Please note that when switching between policies at runtime LRU and LFU data will take some time to adjust."
        )
    }
    call.reply.integer(call.accessClock.idleSeconds(description.accessWord))
}

@Sendable
private func objectFrequency(_ call: inout Invocation) throws(CommandError) {
    guard let description = call.describedKey() else { return }
    guard call.accessClock.countsFrequency else {
        throw .fixed(
            "ERR An LFU maxmemory policy is not selected, access frequency not tracked. Please note that when switching between policies at runtime LRU and LFU data will take some time to adjust."
        )
    }
    call.reply.integer(Int64(call.accessClock.decayedFrequency(description.accessWord)))
}

@Sendable
private func objectHelp(_ call: inout Invocation) throws(CommandError) {
    call.replyHelp([
        "ENCODING key",
        "    Names the encoding that Redis would choose for the value.",
        "    It does not describe how a2 stores it; A2.META does.",
        "FREQ key",
        "    Reports the counter, from 0 to 255, by which LFU eviction ranks the key.",
        "    Requires an LFU maxmemory-policy.",
        "IDLETIME key",
        "    Reports for how many seconds the key has been unused on this node.",
        "    Fails under an LFU maxmemory-policy.",
        "REFCOUNT key",
        "    Exists for compatibility: replies 1, or 2147483647 for a small integer",
        "    that Redis would share.",
    ])
}
