/// Commands that read, replace or expire a whole string. The range, multi-key and counter commands use the same cell.
import A2Base
import A2Commands
import A2Keyspace
import A2NodeState
import A2RESP

let stringCommands: [Command] = [
    Command(
        name: "GET", arity: 2, flags: [.readOnly, .fast], keys: [.one("RO ACCESS")],
        arguments: "key",
        summary:
            "Reads a string. Replies null if the key is missing, and with the remaining tokens if the key is a quota.",
        since: "1.0.0", group: "string", handler: get),
    Command(
        name: "SET", arity: -3, flags: [.write, .denyOutOfMemory, .ignoresValues],
        claims: .byOption(after: 1), keys: [.one("RW ACCESS UPDATE VARIABLE_FLAGS")],
        arguments:
            "key value [NX | XX | IFEQ ifeq-value | IFNE ifne-value | IFDEQ ifdeq-digest | IFDNE ifdne-digest] [GET] [EX seconds | PX milliseconds | EXAT unix-time-seconds | PXAT unix-time-milliseconds | KEEPTTL]",
        summary:
            "Stores a string under a key, replacing a value of any type. Clears the TTL unless an option sets or keeps one.",
        since: "1.0.0", group: "string",
        conflict:
            "the later SET wins; concurrent increments are added to it; with a condition, two regions may both succeed within the replication lag or during a network partition",
        handler: set),
    Command(
        name: "SETNX", arity: 3, flags: [.write, .denyOutOfMemory, .fast, .ignoresValues], claims: .createsCells,
        keys: [.one("OW INSERT")],
        arguments: "key value",
        summary: "Stores a string if the key is missing on this node. Replies 1 if it was stored, otherwise 0.",
        since: "1.0.0", group: "string", conflict: "may succeed in both regions; the later value wins",
        handler: setIfAbsent),
    Command(
        name: "SETEX", arity: 4, flags: [.write, .denyOutOfMemory, .ignoresValues], keys: [.one("OW UPDATE")],
        arguments: "key seconds value",
        summary: "Stores a string with a TTL in seconds, like SET with EX.",
        since: "2.0.0", group: "string", conflict: "merges like SET; the TTL belongs to the value",
        handler: setExpiringSeconds),
    Command(
        name: "PSETEX", arity: 4, flags: [.write, .denyOutOfMemory, .ignoresValues], keys: [.one("OW UPDATE")],
        arguments: "key milliseconds value",
        summary:
            "Stores a string with a TTL in milliseconds, like SET with PX.",
        since: "2.6.0", group: "string", conflict: "merges like SET; the TTL belongs to the value",
        handler: setExpiringMilliseconds),
    Command(
        name: "GETSET", arity: 3, flags: [.write, .denyOutOfMemory, .fast], claims: .replaces,
        keys: [.one("RW ACCESS UPDATE")],
        arguments: "key value",
        summary: "Replaces a string, clears its TTL, and replies with the old value or null.", since: "1.0.0",
        group: "string", conflict: "merges like SET; both regions may get the same previous value", handler: getSet),
    Command(
        name: "GETDEL", arity: 2, flags: [.write, .fast], claims: .takes, keys: [.one("RW ACCESS DELETE")],
        arguments: "key",
        summary: "Reads a string and deletes its key in one step.", since: "6.2.0", group: "string",
        conflict: "both regions may get the value; a concurrent write survives", handler: getDelete),
    Command(
        name: "GETEX", arity: -2, flags: [.write, .fast], keys: [.one("RW ACCESS UPDATE")],
        arguments:
            "key [EX seconds | PX milliseconds | EXAT unix-time-seconds | PXAT unix-time-milliseconds | PERSIST]",
        summary: "Reads a string, and sets or clears its TTL in the same step.", since: "6.2.0",
        group: "string", conflict: "the later expiry time wins, and PERSIST wins over any TTL", handler: getExpiring),
]

@Sendable
private func get(_ call: inout Invocation) throws(CommandError) {
    let key = call.key(1)
    let value = key.read()
    if case .wrongType = value, call.replyRemaining(key) { return }
    try call.replyValue(key, value)
}

extension StringValue {
    var isMissing: Bool {
        if case .missing = self { true } else { false }
    }
}

// MARK: SET and its legacy variants

@Sendable
private func set(_ call: inout Invocation) throws(CommandError) {
    if call.arguments.count == 3 {
        call.key(1).set(call.arguments.value(2))
        call.notify(.string, "set")
        call.reply.ok()
        return
    }
    try setWithOptions(&call)
}

@inline(never)
private func setWithOptions(_ call: inout Invocation) throws(CommandError) {
    let options = try SetOptions(call.arguments, from: 3, ofOneKey: true)
    let change = try options.expiry.change(call)
    let key = call.key(1)
    let holds = try options.condition.holds(for: key)
    if options.repliesPrevious { try call.replyValue(key, key.read()) }
    guard holds else {
        if !options.repliesPrevious { call.reply.null() }
        return
    }
    call.set(key, toArgument: 2, deadline: change)
    if !options.repliesPrevious { call.reply.ok() }
}

extension Invocation {
    @inline(__always)
    func set(_ key: KeyHandle, toArgument index: Int, deadline change: DeadlineChange) {
        if case .at(let deadline) = change, hasPassed(deadline) {
            // The deadline has passed, so delete the key. A value written with that deadline would not expire, because
            // a write made after a deadline survives it.
            key.announce()
            key.delete()
        } else {
            key.set(arguments.value(index), deadline: change)
        }
        key.notify(.string, "set")
        if case .at = change { key.notify(.generic, "expire") }
    }
}

/// The options of SET and MSETEX.
struct SetOptions {
    enum Condition {
        case always, ifAbsent, ifPresent
        case ifValue(ValueCondition)

        @inline(__always)
        func holds(for key: KeyHandle) throws(CommandError) -> Bool {
            switch self {
            case .always: true
            case .ifAbsent: !key.exists
            case .ifPresent: key.exists
            case .ifValue(let condition): try condition.holds(for: key)
            }
        }

        /// A condition may be repeated, but not combined with another.
        fileprivate mutating func replace(with other: Condition) throws(CommandError) {
            switch (self, other) {
            case (.always, _), (.ifAbsent, .ifAbsent), (.ifPresent, .ifPresent): self = other
            case (.ifValue(let old), .ifValue(let new)) where old.test == new.test: self = other
            default: throw .syntax
            }
        }
    }

    private(set) var condition = Condition.always
    private(set) var repliesPrevious = false
    private(set) var expiry = ExpiryOption()

    init(_ arguments: Arguments, from first: Int, ofOneKey: Bool) throws(CommandError) {
        var index = first
        while index < arguments.count {
            if arguments.isWord(index, "nx") {
                try condition.replace(with: .ifAbsent)
            } else if arguments.isWord(index, "xx") {
                try condition.replace(with: .ifPresent)
            } else if ofOneKey, arguments.isWord(index, "get") {
                repliesPrevious = true
            } else if arguments[index].count > 2, ofOneKey, index + 1 < arguments.count,
                let test = ValueCondition.Test(arguments, index)
            {
                index += 1
                try condition.replace(with: .ifValue(ValueCondition(test, operand: arguments[index])))
            } else {
                try expiry.take(arguments, &index, alternative: ("keepttl", .keep))
            }
            index += 1
        }
    }
}

@Sendable
private func setIfAbsent(_ call: inout Invocation) throws(CommandError) {
    let key = call.key(1)
    if key.exists {
        call.reply.integer(0)
        return
    }
    key.set(call.arguments.value(2))
    key.notify(.string, "set")
    call.reply.integer(1)
}

@Sendable
private func setExpiringSeconds(_ call: inout Invocation) throws(CommandError) {
    let deadline = try ExpiryOption.deadline(call, at: 2, .seconds)
    call.key(1).set(call.arguments.value(3), deadline: .at(milliseconds: deadline))
    call.notify(.string, "set")
    call.notify(.generic, "expire")
    call.reply.ok()
}

@Sendable
private func setExpiringMilliseconds(_ call: inout Invocation) throws(CommandError) {
    let deadline = try ExpiryOption.deadline(call, at: 2, .milliseconds)
    call.key(1).set(call.arguments.value(3), deadline: .at(milliseconds: deadline))
    call.notify(.string, "set")
    call.notify(.generic, "expire")
    call.reply.ok()
}

@Sendable
private func getSet(_ call: inout Invocation) throws(CommandError) {
    let key = call.key(1)
    try call.replyValue(key, key.read())
    key.set(call.arguments.value(2))
    key.notify(.string, "set")
}

// MARK: GETDEL and GETEX

@Sendable
private func getDelete(_ call: inout Invocation) throws(CommandError) {
    let key = call.key(1)
    try call.replyValue(key, key.read())
    key.deleteAndNotify()
}

@Sendable
private func getExpiring(_ call: inout Invocation) throws(CommandError) {
    var option = ExpiryOption()
    var index = 2
    while index < call.arguments.count {
        try option.take(call.arguments, &index, alternative: ("persist", .persist))
        index += 1
    }
    let key = call.key(1)
    let value = key.read()
    // Redis validates the time only if the key holds a string.
    switch value {
    case .missing: return call.reply.null()
    case .wrongType: throw .wrongType
    case .bytes, .integer, .shared: break
    }
    switch option.kind {
    case .none, .keep:
        try call.replyValue(key, value)
    case .persist:
        try call.replyValue(key, value)
        if key.persist() { key.notify(.generic, "persist") }
    case .seconds, .milliseconds, .unixSeconds, .unixMilliseconds:
        let deadline = try option.deadline(call)
        try call.replyValue(key, value)
        if call.hasPassed(deadline) {
            key.deleteAndNotify()
        } else {
            key.setDeadline(milliseconds: deadline)
            key.notify(.generic, "expire")
        }
    }
}
