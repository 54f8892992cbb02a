/// Key expiration: the EXPIRE and TTL families, and PERSIST.
import A2Base
import A2Commands
import A2Keyspace
import A2NodeState
import A2RESP

let expiryCommands: [Command] = [
    expiryRow(
        "EXPIRE", "key seconds [NX | XX | GT | LT]",
        "Gives a key a TTL in seconds. A TTL of zero or less deletes the key.", since: "1.0.0"
    ) {
        (call) throws(CommandError) in try expire(&call, .seconds, isRelative: true)
    },
    expiryRow(
        "PEXPIRE", "key milliseconds [NX | XX | GT | LT]",
        "Gives a key a TTL in milliseconds. A TTL of zero or less deletes the key.", since: "2.6.0"
    ) {
        (call) throws(CommandError) in try expire(&call, .milliseconds, isRelative: true)
    },
    expiryRow(
        "EXPIREAT", "key unix-time-seconds [NX | XX | GT | LT]",
        "Makes a key expire at a Unix time in seconds. A time in the past deletes it.", since: "1.2.0"
    ) { (call) throws(CommandError) in try expire(&call, .seconds, isRelative: false) },
    expiryRow(
        "PEXPIREAT", "key unix-time-milliseconds [NX | XX | GT | LT]",
        "Makes a key expire at a Unix time in milliseconds. A time in the past deletes it.",
        since: "2.6.0"
    ) { (call) throws(CommandError) in try expire(&call, .milliseconds, isRelative: false) },
    deadlineRow(
        "TTL", "Reports the seconds that a key has left: -1 without a TTL, -2 for a missing key.", since: "1.0.0"
    ) {
        (call) throws(CommandError) in replyDeadline(&call, .seconds, isRelative: true)
    },
    deadlineRow(
        "PTTL", "Reports the milliseconds that a key has left: -1 without a TTL, -2 for a missing key.", since: "2.6.0"
    ) {
        (call) throws(CommandError) in replyDeadline(&call, .milliseconds, isRelative: true)
    },
    deadlineRow(
        "EXPIRETIME", "Reports when a key expires, in Unix seconds: -1 without a TTL, -2 for a missing key.",
        since: "7.0.0"
    ) {
        (call) throws(CommandError) in replyDeadline(&call, .seconds, isRelative: false)
    },
    deadlineRow(
        "PEXPIRETIME", "Reports when a key expires, in Unix milliseconds: -1 without a TTL, -2 for a missing key.",
        since: "7.0.0"
    ) { (call) throws(CommandError) in replyDeadline(&call, .milliseconds, isRelative: false) },
    Command(
        name: "PERSIST", arity: 2, flags: [.write, .fast], keys: [.one("RW UPDATE")], arguments: "key",
        summary: "Clears a key's TTL, so that it no longer expires. Replies 0 if it had none.", since: "2.2.0",
        group: "generic",
        conflict: "wins over any concurrently set TTL", handler: persist),
]

private enum TimeUnit {
    case seconds, milliseconds
}

private func expiryRow(
    _ name: StaticString, _ arguments: StaticString, _ summary: StaticString, since: StaticString,
    handler: @escaping Handler
) -> Command {
    Command(
        name: name, arity: -3, flags: [.write, .fast], claims: ClaimRule.none, keys: [.one("RW UPDATE")],
        arguments: arguments,
        summary: summary, since: since, group: "generic",
        conflict: "the later expiry time wins, and PERSIST wins over any TTL; conditions are checked on this node only",
        handler: handler)
}

private func deadlineRow(
    _ name: StaticString, _ summary: StaticString, since: StaticString, handler: @escaping Handler
) -> Command {
    Command(
        name: name, arity: 2, flags: [.readOnly, .fast, .relayable, .ignoresValues], claims: .readsProperty,
        keys: [.one("RO ACCESS")],
        arguments: "key",
        summary: summary, since: since, group: "generic", handler: handler)
}

// MARK: Setting

private func expire(_ call: inout Invocation, _ unit: TimeUnit, isRelative: Bool) throws(CommandError) {
    let conditions = try ExpiryConditions(call.arguments)
    let moment = try call.arguments.integer(2)
    let scaled = moment.multipliedReportingOverflow(by: unit == .seconds ? 1000 : 1)
    let sum = scaled.partialValue.addingReportingOverflow(call.timeOrigin(isRelative: isRelative))
    if scaled.overflow || sum.overflow { throw .invalidExpireTime(call) }
    // Stay below Int64.max, which means "never" in a record.
    let deadline = min(sum.partialValue, .max - 1)
    let key = call.key(1)
    if conditions.isEmpty, !call.hasPassed(deadline), ClosedHash.moveDeadline(of: key, to: deadline) {
        key.notify(.generic, "expire")
        return call.reply.integer(1)
    }
    guard key.exists, conditions.allow(deadline, after: key.deadlineMilliseconds) else {
        return call.reply.integer(0)
    }
    if call.hasPassed(deadline) {
        key.deleteAndNotify()
    } else {
        key.setDeadline(milliseconds: deadline)
        key.notify(.generic, "expire")
    }
    call.reply.integer(1)
}

@Sendable
private func persist(_ call: inout Invocation) throws(CommandError) {
    guard call.key(1).persist() else { return call.reply.integer(0) }
    call.notify(.generic, "persist")
    call.reply.integer(1)
}

// MARK: Queries

private func replyDeadline(_ call: inout Invocation, _ unit: TimeUnit, isRelative: Bool) {
    let key = call.key(1)
    guard call.looksUp(key) else { return call.reply.integer(-2) }
    guard let deadline = key.deadlineMilliseconds else { return call.reply.integer(-1) }
    let milliseconds = call.milliseconds(until: deadline, isRelative: isRelative)
    switch unit {
    case .milliseconds: call.reply.integer(milliseconds)
    case .seconds: call.reply.integer(milliseconds / 1000 + (milliseconds % 1000 >= 500 ? 1 : 0))
    }
}
