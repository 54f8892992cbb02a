/// Hash field expiration: the HEXPIRE family as in Redis 7.4, and HGETEX, HSETEX and HGETDEL as in Redis 8.0.
import Base
import CRDT
import Engine
import NodeState
import RESP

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
        name: "HGETDEL", arity: -5, flags: [.write, .fast], keys: [.one("RW ACCESS DELETE")],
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
        name: "HSETEX", arity: -6, flags: [.write, .denyOutOfMemory, .fast], keys: [.one("RW UPDATE")],
        arguments:
            "key [FNX | FXX] [EX seconds | PX milliseconds | EXAT unix-time-seconds | PXAT unix-time-milliseconds | KEEPTTL] FIELDS numfields field value [field value ...]",
        summary: "Stores hash fields together with a TTL. FNX requires that none of them exists, FXX that all do.",
        since: "8.0.0", group: "hash", complexity: "O(log N) per field, if N fields of the hash have a TTL.",
        conflict: "the later value of a field wins, together with its TTL; conditions are checked on this node only",
        handler: setAndExpire),
]

private func expiryRow(
    _ name: StaticString, _ arguments: StaticString, _ summary: StaticString, handler: @escaping Handler
) -> Command {
    Command(
        name: name, arity: -6, flags: [.write, .fast], keys: [.one("RW UPDATE")], arguments: arguments,
        summary: summary, since: "7.4.0", group: "hash",
        complexity: "O(log N) per field, if N fields of the hash have a TTL.",
        conflict: conflict, handler: handler)
}

private func deadlineRow(_ name: StaticString, _ summary: StaticString, handler: @escaping Handler) -> Command {
    Command(
        name: name, arity: -5, flags: [.readOnly, .fast], keys: [.one("RO ACCESS")],
        arguments: "key FIELDS numfields field [field ...]", summary: summary, since: "7.4.0", group: "hash",
        complexity: "O(1) per field.", tips: "nondeterministic_output", handler: handler)
}

/// The unit and origin of a time argument.
private enum FieldTime {
    case seconds, milliseconds, unixSeconds, unixMilliseconds

    var isRelative: Bool { self == .seconds || self == .milliseconds }
    var unitMilliseconds: Int64 { self == .seconds || self == .unixSeconds ? 1000 : 1 }

    /// Converts the time at an argument index to Unix milliseconds.
    func deadline(_ call: borrowing Invocation, at index: Int) throws(CommandError) -> Int64 {
        let time = try call.arguments.integer(index)
        if time < 0 { throw .fixed("ERR invalid expire time, must be >= 0") }
        let (milliseconds, overflow) = time.multipliedReportingOverflow(by: unitMilliseconds)
        let start = isRelative ? call.nowMilliseconds : 0
        if overflow || milliseconds > Limits.fieldDeadlineMillisecondsMax - start { throw .invalidExpireTime(call) }
        return start + milliseconds
    }
}

extension Invocation {
    /// The arguments after `FIELDS numfields`, which starts at `index` and ends the command.
    fileprivate borrowing func fields(
        from index: Int, _ badCount: StaticString = "ERR Number of fields must be a positive integer"
    ) throws(CommandError) -> Range<Int> {
        guard arguments.count > index + 1, arguments.isWord(index, "fields") else {
            throw .fixed("ERR Mandatory argument FIELDS is missing or not at the right position")
        }
        guard let count = arguments[index + 1].canonicalInteger, count > 0 else { throw .fixed(badCount) }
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
    let conditions = ExpiryConditions(word: call.arguments, 3)
    let fields = try call.fields(
        from: conditions.isEmpty ? 3 : 4, "ERR Parameter `numFields` should be greater than 0")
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
        let isGone = hash.end(field, at: deadline, call.nowMilliseconds)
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
    fileprivate func end(_ field: KeyHandle, at deadline: Int64, _ now: Int64) -> Bool {
        if deadline <= now { return remove(field.name) }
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
        let milliseconds = time.isRelative ? max(deadline - call.nowMilliseconds, 0) : deadline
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

/// The expiration option of HGETEX and HSETEX.
private enum FieldExpiry {
    case none, keep, persist
    case at(Int64)

    /// Nil if the argument is not an expiration option. A time is read from the next argument.
    init?(_ call: borrowing Invocation, _ index: Int) throws(CommandError) {
        let time: FieldTime
        if call.arguments.isWord(index, "ex") {
            time = .seconds
        } else if call.arguments.isWord(index, "px") {
            time = .milliseconds
        } else if call.arguments.isWord(index, "exat") {
            time = .unixSeconds
        } else if call.arguments.isWord(index, "pxat") {
            time = .unixMilliseconds
        } else {
            return nil
        }
        guard index + 1 < call.arguments.count else { throw .notInteger }
        self = .at(try time.deadline(call, at: index + 1))
    }
}

@Sendable
private func getAndExpire(_ call: inout Invocation) throws(CommandError) {
    let hash = try call.collectionToChange(1, .hash)
    var event: StaticString?
    defer { if let event { hash?.notify(event) } }
    var expiry = FieldExpiry.none
    var index = 2
    if let time = try FieldExpiry(call, index) {
        expiry = time
        index += 2
    } else if call.arguments.isWord(index, "persist") {
        expiry = .persist
        index += 1
    }
    let fields = try call.fields(from: index)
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
        case .at(let deadline): event = hash.end(field, at: deadline, call.nowMilliseconds) ? "hdel" : "hexpire"
        }
    }
}

private struct FieldSetting {
    enum Condition {
        case none, allNew, allThere
    }

    private(set) var condition = Condition.none
    private(set) var expiry = FieldExpiry.none
    /// Alternating fields and values.
    private(set) var pairs = 0..<0

    init(_ call: borrowing Invocation) throws(CommandError) {
        let arguments = call.arguments
        var index = 2
        while index < arguments.count {
            if arguments.isWord(index, "fields") {
                guard index + 3 < arguments.count else { throw .wrongArity(call.commandName) }
                guard let count = arguments[index + 1].canonicalInteger, count > 0 else {
                    throw .fixed("ERR invalid number of fields")
                }
                pairs = index + 2..<arguments.count
                guard pairs.count.isMultiple(of: 2), count == pairs.count / 2 else {
                    throw .wrongArity(call.commandName)
                }
                return
            }
            let isNew = arguments.isWord(index, "fnx")
            if isNew || arguments.isWord(index, "fxx") {
                guard case .none = condition else {
                    throw .fixed("ERR Only one of FXX or FNX arguments can be specified")
                }
                condition = isNew ? .allNew : .allThere
                index += 1
                continue
            }
            let time = try FieldExpiry(call, index)
            guard time != nil || arguments.isWord(index, "keepttl") else {
                throw .quoting("ERR unknown argument: ", arguments[index], "")
            }
            guard case .none = expiry else {
                throw .fixed("ERR Only one of EX, PX, EXAT, PXAT or KEEPTTL arguments can be specified")
            }
            expiry = time ?? .keep
            index += time == nil ? 1 : 2
        }
        throw .wrongArity(call.commandName)
    }
}

@Sendable
private func setAndExpire(_ call: inout Invocation) throws(CommandError) {
    let setting = try FieldSetting(call)
    let hash = try call.collectionToFill(1, .hash)
    for index in setting.pairs where index.isMultiple(of: 2) == setting.pairs.lowerBound.isMultiple(of: 2) {
        let isThere = hash.element(call.arguments[index]).exists
        if setting.condition == .allNew && isThere || setting.condition == .allThere && !isThere {
            return call.reply.integer(0)
        }
    }
    for index in stride(from: setting.pairs.lowerBound, to: setting.pairs.upperBound, by: 2) {
        let field = hash.expiringField(call.arguments[index])
        switch setting.expiry {
        case .none, .persist: field.set(call.arguments.value(index + 1))
        case .keep: field.set(call.arguments.value(index + 1), deadline: .keep)
        case .at(let deadline) where deadline > call.nowMilliseconds:
            field.set(call.arguments.value(index + 1), deadline: .at(milliseconds: deadline))
        case .at: _ = hash.remove(field.name)
        }
    }
    call.notify(.hash, "hset")
    if case .at(let deadline) = setting.expiry { hash.notify(deadline > call.nowMilliseconds ? "hexpire" : "hdel") }
    call.reply.integer(1)
}
