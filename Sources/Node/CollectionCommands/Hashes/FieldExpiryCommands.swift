/// Hash field expiration: the HEXPIRE family, HGETEX, HSETEX and HGETDEL. `FieldOptions` parses their options.
import A2Base
import A2CRDT
import A2Commands
import A2Keyspace
import A2NodeState
import A2RESP

private let conflict: StaticString =
    "the later expiry time of a field wins, and HPERSIST wins over any TTL; conditions are checked on this node only"

let fieldExpiryCommands: [Command] = [
    expiryRow(
        "HEXPIRE", "key seconds [NX | XX | GT | LT] FIELDS numfields field [field ...]",
        "Gives hash fields a TTL in seconds. Replies with a status code for each field."
    ) { (call) throws(CommandError) in try expire(&call, .seconds) },
    expiryRow(
        "HPEXPIRE", "key milliseconds [NX | XX | GT | LT] FIELDS numfields field [field ...]",
        "Gives hash fields a TTL in milliseconds. Replies with a status code for each field."
    ) { (call) throws(CommandError) in try expire(&call, .milliseconds) },
    expiryRow(
        "HEXPIREAT", "key unix-time-seconds [NX | XX | GT | LT] FIELDS numfields field [field ...]",
        "Makes hash fields expire at a Unix time in seconds. A time in the past deletes them."
    ) { (call) throws(CommandError) in try expire(&call, .unixSeconds) },
    expiryRow(
        "HPEXPIREAT", "key unix-time-milliseconds [NX | XX | GT | LT] FIELDS numfields field [field ...]",
        "Makes hash fields expire at a Unix time in milliseconds. A time in the past deletes them."
    ) { (call) throws(CommandError) in try expire(&call, .unixMilliseconds) },
    deadlineRow(
        "HTTL", "Reports the seconds that each named hash field has left: -1 without a TTL, -2 for a missing field."
    ) { (call) throws(CommandError) in
        try replyDeadlines(&call, .seconds)
    },
    deadlineRow(
        "HPTTL",
        "Reports the milliseconds that each named hash field has left: -1 without a TTL, -2 for a missing field."
    ) { (call) throws(CommandError) in
        try replyDeadlines(&call, .milliseconds)
    },
    deadlineRow(
        "HEXPIRETIME",
        "Reports when each named hash field expires, in Unix seconds: -1 without a TTL, -2 for a missing field."
    ) {
        (call) throws(CommandError) in try replyDeadlines(&call, .unixSeconds)
    },
    deadlineRow(
        "HPEXPIRETIME",
        "Reports when each named hash field expires, in Unix milliseconds: -1 without a TTL, -2 for a missing field."
    ) {
        (call) throws(CommandError) in try replyDeadlines(&call, .unixMilliseconds)
    },
    Command(
        name: "HPERSIST", arity: -5, flags: [.write, .fast], keys: [.one("RW UPDATE")],
        arguments: "key FIELDS numfields field [field ...]",
        summary: "Clears the TTL of hash fields, so that they no longer expire.",
        since: "7.4.0", group: "hash", complexity: "O(log N) per field, if N fields of the hash have a TTL.",
        conflict: "wins over any concurrently set TTL", handler: persist),
    Command(
        name: "HGETDEL", arity: -5, flags: [.write, .fast], claims: .takes, keys: [.one("RW ACCESS DELETE")],
        arguments: "key FIELDS numfields field [field ...]",
        summary: "Reads hash fields and deletes them in one step. A missing field yields null.", since: "8.0.0",
        group: "hash",
        complexity: "O(1) per field.",
        conflict: "two regions may get the same value; a concurrently written field survives", handler: take),
    Command(
        name: "HGETEX", arity: -5, flags: [.write, .fast], keys: [.one("RW ACCESS UPDATE")],
        arguments:
            "key [EX seconds | PX milliseconds | EXAT unix-time-seconds | PXAT unix-time-milliseconds | PERSIST] FIELDS numfields field [field ...]",
        summary: "Reads hash fields, and sets or clears their TTL in the same step.",
        since: "8.0.0", group: "hash", complexity: "O(log N) per field, if N fields of the hash have a TTL.",
        conflict: conflict, handler: getAndExpire),
    Command(
        name: "HSETEX", arity: -6, flags: [.write, .denyOutOfMemory, .fast], claims: .byOption(after: 0),
        keys: [.one("RW UPDATE")],
        arguments:
            "key [NX | XX] [FNX | FXX] [EX seconds | PX milliseconds | EXAT unix-time-seconds | PXAT unix-time-milliseconds | KEEPTTL] FIELDS numfields field value [field value ...]",
        summary:
            "Stores hash fields together with a TTL. FNX requires that none of them exists, FXX that all do. NX and XX apply to the key.",
        since: "8.0.0", group: "hash", complexity: "O(log N) per field, if N fields of the hash have a TTL.",
        conflict: "the later value of a field wins, together with its TTL; conditions are checked on this node only",
        handler: setAndExpire),
]

private func expiryRow(
    _ name: StaticString, _ arguments: StaticString, _ summary: StaticString, handler: @escaping Handler
) -> Command {
    Command(
        name: name, arity: -6, flags: [.write, .fast], claims: ClaimRule.none, keys: [.one("RW UPDATE")],
        arguments: arguments,
        summary: summary, since: "7.4.0", group: "hash",
        complexity: "O(log N) per field, if N fields of the hash have a TTL.",
        conflict: conflict, handler: handler)
}

private func deadlineRow(_ name: StaticString, _ summary: StaticString, handler: @escaping Handler) -> Command {
    Command(
        name: name, arity: -5, flags: [.readOnly, .fast], claims: ClaimRule.none, keys: [.one("RO ACCESS")],
        arguments: "key FIELDS numfields field [field ...]", summary: summary, since: "7.4.0", group: "hash",
        complexity: "O(1) per field.", tips: "nondeterministic_output", handler: handler)
}

extension Invocation {
    /// The fields of a command without options.
    fileprivate borrowing func fields(from index: Int) throws(CommandError) -> Range<Int> {
        guard arguments.count > index + 1, arguments.isWord(index, "fields") else {
            throw .fixed("ERR Mandatory argument FIELDS is missing or not at the right position")
        }
        guard let count = arguments[index + 1].canonicalInteger, count > 0 else {
            throw .fixed("ERR Number of fields must be a positive integer")
        }
        guard count == arguments.count - index - 2 else {
            throw .fixed("ERR The `numfields` parameter must match the number of arguments")
        }
        return index + 2..<arguments.count
    }
}

private func expire(_ call: inout Invocation, _ time: FieldTime) throws(CommandError) {
    let hash = try call.collectionToChange(1, .hash)
    var event: StaticString?
    defer { if let event { hash?.notify(event) } }
    let deadline = try time.deadline(call, at: 2)
    let options = try FieldOptions(call, of: .expire)
    let conditions = options.deadlineConditions
    let fields = options.fields
    call.reply.array(fields.count)
    for index in fields {
        let name = call.arguments[index]
        guard let hash, let field = hash.fieldToChange(name) else {
            call.reply.integer(-2)
            continue
        }
        guard conditions.allow(deadline, after: field.deadlineMilliseconds) else {
            call.reply.integer(0)
            continue
        }
        let isGone = hash.end(field, at: deadline)
        event = isGone ? "hdel" : "hexpire"
        call.reply.integer(isGone ? 2 : 1)
    }
}

extension CollectionHandle {
    /// Nil if the field does not exist.
    fileprivate func fieldToChange(_ name: ByteView) -> KeyHandle? {
        let field = expiringField(name)
        return field.exists ? field : nil
    }

    /// Sets the field's deadline, or deletes the field and returns true if the deadline has passed.
    fileprivate func end(_ field: KeyHandle, at deadline: Int64) -> Bool {
        if deadline <= key.nowMilliseconds { return remove(field.name) }
        field.setDeadline(milliseconds: deadline)
        return false
    }
}

private func replyDeadlines(_ call: inout Invocation, _ time: FieldTime) throws(CommandError) {
    let hash = try call.collection(1, .hash)
    let fields = try call.fields(from: 2)
    call.reply.array(fields.count)
    for index in fields {
        guard let field = hash?.element(call.arguments[index]), field.exists else {
            call.reply.integer(-2)
            continue
        }
        guard let deadline = field.deadlineMilliseconds else {
            call.reply.integer(-1)
            continue
        }
        let milliseconds = call.milliseconds(until: deadline, isRelative: time.isRelative)
        let (whole, rest) = milliseconds.quotientAndRemainder(dividingBy: time.unitMilliseconds)
        call.reply.integer(rest > 0 ? whole + 1 : whole)
    }
}

@Sendable
private func persist(_ call: inout Invocation) throws(CommandError) {
    let hash = try call.collectionToChange(1, .hash)
    var event: StaticString?
    defer { if let event { hash?.notify(event) } }
    let fields = try call.fields(from: 2)
    call.reply.array(fields.count)
    for index in fields {
        let field = hash?.fieldToChange(call.arguments[index])
        let answer = field.map { $0.persist() ? 1 : -1 } ?? -2
        if answer == 1 { event = "hpersist" }
        call.reply.integer(answer)
    }
}

@Sendable
private func take(_ call: inout Invocation) throws(CommandError) {
    let hash = try call.collectionToChange(1, .hash)
    var event: StaticString?
    defer { if let event { hash?.notify(event) } }
    let fields = try call.fields(from: 2)
    call.reply.array(fields.count)
    for index in fields {
        guard let hash, let field = hash.fieldToChange(call.arguments[index]) else {
            call.reply.null()
            continue
        }
        try call.replyValue(field, field.peek())
        _ = hash.remove(field.name)
        event = "hdel"
    }
}

@Sendable
private func getAndExpire(_ call: inout Invocation) throws(CommandError) {
    let hash = try call.collectionToChange(1, .hash)
    var event: StaticString?
    defer { if let event { hash?.notify(event) } }
    let options = try FieldOptions(call, of: .get)
    let expiry = options.expiry
    let fields = options.fields
    call.reply.array(fields.count)
    for index in fields {
        guard let hash, let field = hash.fieldToChange(call.arguments[index]) else {
            call.reply.null()
            continue
        }
        try call.replyValue(field, field.peek())
        switch expiry {
        case .none, .keep: break
        case .persist: if field.persist() { event = "hpersist" }
        case .at(let deadline): event = hash.end(field, at: deadline) ? "hdel" : "hexpire"
        }
    }
}

@Sendable
private func setAndExpire(_ call: inout Invocation) throws(CommandError) {
    let setting = try FieldOptions(call, of: .set)
    if let mustExist = setting.keyMustExist, try (call.collectionToChange(1, .hash) != nil) != mustExist {
        return call.reply.integer(0)
    }
    let hash = try call.collectionToFill(1, .hash)
    let names = stride(from: setting.fields.lowerBound, to: setting.fields.upperBound, by: 2)
    if let mustExist = setting.fieldsMustExist {
        for index in names where hash.element(call.arguments[index]).exists != mustExist {
            return call.reply.integer(0)
        }
    }
    for index in names {
        let field = hash.expiringField(call.arguments[index])
        switch setting.expiry {
        case .none, .persist: field.set(call.arguments.value(index + 1))
        case .keep: field.set(call.arguments.value(index + 1), deadline: .keep)
        case .at(let deadline) where !call.hasPassed(deadline):
            field.set(call.arguments.value(index + 1), deadline: .at(milliseconds: deadline))
        case .at: _ = hash.remove(field.name)
        }
    }
    call.notify(.hash, "hset")
    if case .at(let deadline) = setting.expiry { hash.notify(!call.hasPassed(deadline) ? "hexpire" : "hdel") }
    call.reply.integer(1)
}
