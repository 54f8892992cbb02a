/// Counter commands. A counter and a string are the same cell: INCR applies to what SET wrote, and SET replaces it.
import A2Base
import A2Commands
import A2Keyspace
import A2NodeState
import A2RESP

private let incrementConflict: StaticString =
    "increments add up, and survive a concurrent SET or DEL"

let counterCommands: [Command] = [
    Command(
        name: "INCR", arity: 2, flags: [.write, .denyOutOfMemory, .fast], claims: .increments,
        keys: [.one("RW ACCESS UPDATE")],
        arguments: "key",
        summary:
            "Adds 1 to a 64-bit counter and replies with the result. A missing key counts as 0. On a rate quota, takes one token.",
        since: "1.0.0", group: "string", conflict: incrementConflict, handler: increment),
    Command(
        name: "DECR", arity: 2, flags: [.write, .denyOutOfMemory, .fast], claims: .increments,
        keys: [.one("RW ACCESS UPDATE")],
        arguments: "key",
        summary:
            "Subtracts 1 from a 64-bit counter and replies with the result. A missing key counts as 0. On a budget quota, takes one token.",
        since: "1.0.0", group: "string", conflict: incrementConflict, handler: decrement),
    Command(
        name: "INCRBY", arity: 3, flags: [.write, .denyOutOfMemory, .fast], claims: .increments,
        keys: [.one("RW ACCESS UPDATE")],
        arguments: "key increment",
        summary:
            "Adds a signed amount to a 64-bit counter and replies with the result. Fails on overflow.",
        since: "1.0.0", group: "string", conflict: incrementConflict, handler: incrementBy),
    Command(
        name: "DECRBY", arity: 3, flags: [.write, .denyOutOfMemory, .fast], claims: .increments,
        keys: [.one("RW ACCESS UPDATE")],
        arguments: "key decrement",
        summary:
            "Subtracts a signed amount from a 64-bit counter and replies with the result. Fails on overflow.",
        since: "1.0.0", group: "string", conflict: incrementConflict, handler: decrementBy),
    Command(
        name: "INCRBYFLOAT", arity: 3, flags: [.write, .denyOutOfMemory, .fast], keys: [.one("RW ACCESS UPDATE")],
        arguments: "key increment",
        summary:
            "Adds a decimal amount to the number in a string and replies with the result. Fails if that would not be finite.",
        since: "2.6.0", group: "string", conflict: incrementConflict, handler: incrementByFloat),
]

@Sendable
private func increment(_ call: inout Invocation) throws(CommandError) { try add(1, &call) }

@Sendable
private func decrement(_ call: inout Invocation) throws(CommandError) { try add(-1, &call) }

@Sendable
private func incrementBy(_ call: inout Invocation) throws(CommandError) {
    try add(try call.arguments.integer(2), &call)
}

@Sendable
private func decrementBy(_ call: inout Invocation) throws(CommandError) {
    let amount = try call.arguments.integer(2)
    guard amount != .min else { throw .fixed("ERR decrement would overflow") }
    try add(-amount, &call)
}

@inline(__always)
private func add(_ amount: Int64, _ call: inout Invocation) throws(CommandError) {
    do {
        call.reply.integer(try call.key(1).increment(by: amount))
        call.notify(.string, "incrby")
    } catch {
        guard error == .wrongType else { throw CommandError(error) }
        try call.addToQuota(amount)
    }
}

@Sendable
private func incrementByFloat(_ call: inout Invocation) throws(CommandError) {
    let key = call.key(1)
    if case .wrongType = key.peek() { throw .wrongType }
    guard let amount = LongDouble(text: call.arguments[2]) else { throw .notFloat }
    do {
        call.reply.bulk(try key.incrementFloat(by: amount))
        key.notify(.string, "incrbyfloat")
    } catch {
        switch error {
        case .wrongType: throw .wrongType
        case .notANumber: throw .notFloat
        case .overflow: throw .fixed("ERR increment would produce NaN or Infinity")
        }
    }
}
