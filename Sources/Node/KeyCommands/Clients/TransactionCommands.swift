/// MULTI, EXEC, DISCARD, WATCH, UNWATCH. `Execution/Executor/Executor+Transaction` runs the queue.

import A2Commands
import A2NodeState
import A2RESP

let transactionCommands: [Command] = [
    Command(
        name: "MULTI", arity: 1, impact: .reads,
        flags: [.noScript, .loading, .stale, .fast, .allowBusy, .notQueued, .stateful],
        reach: .multi,
        summary: "Begins queuing this connection's commands, until EXEC runs them or DISCARD drops them.",
        since: "1.2.0", group: "transactions", handler: multi),
    Command(
        name: "EXEC", arity: 1, impact: .reads,
        flags: [.noScript, .loading, .stale, .skipSlowLog, .notQueued, .stateful, .runsTransaction],
        summary:
            "Runs the queued commands atomically on this node and replies with their results. Runs none and replies null if a watched key has changed.",
        since: "1.2.0", group: "transactions",
        complexity: "The sum of the queued commands.",
        conflict: "atomic on this node; a peer applies it atomically within each partition", handler: exec),
    Command(
        name: "DISCARD", arity: 1, impact: .reads,
        flags: [.noScript, .loading, .stale, .fast, .allowBusy, .notQueued, .stateful],
        summary: "Drops the queued commands, leaves MULTI, and clears the watched keys.", since: "2.0.0",
        group: "transactions",
        complexity: "O(N) for N queued commands and watched keys.", handler: discard),
    Command(
        name: "WATCH", arity: -2, impact: .reads,
        flags: [.noScript, .loading, .stale, .fast, .allowBusy, .notQueued, .stateful, .ignoresValues],
        reach: .watch,
        keys: [KeySpec(1, -1, "RO")], arguments: "key [key ...]",
        summary: "Makes the next EXEC fail if any of these keys changes on this node before it runs.", since: "2.2.0",
        group: "transactions", complexity: "O(1) per key.",
        conflict: "EXEC also fails if a replicated write has changed the key", handler: watch),
    Command(
        name: "UNWATCH", arity: 1, impact: .reads, flags: [.noScript, .loading, .stale, .fast, .allowBusy, .stateful],
        reach: .anyNode,
        summary: "Cancels every WATCH of this connection.", since: "2.2.0", group: "transactions",
        complexity: "O(N) for N watched keys.",
        handler: unwatch),
]

@Sendable
private func multi(_ call: inout Invocation) throws(CommandError) {
    guard call.session.transaction == nil else { throw .fixed("ERR MULTI calls can not be nested") }
    call.session.beginTransaction()
    call.reply.ok()
}

@Sendable
private func exec(_ call: inout Invocation) throws(CommandError) {
    guard call.session.transaction != nil else { throw .fixed("ERR EXEC without MULTI") }
    call.effect = .exec
}

@Sendable
private func discard(_ call: inout Invocation) throws(CommandError) {
    guard call.session.transaction != nil else { throw .fixed("ERR DISCARD without MULTI") }
    _ = call.session.endTransaction()
    call.effect = .unwatch
    call.reply.ok()
}

@Sendable
private func watch(_ call: inout Invocation) throws(CommandError) {
    guard call.session.transaction == nil else { throw .fixed("ERR WATCH inside MULTI is not allowed") }
    call.effect = .watch
}

@Sendable
private func unwatch(_ call: inout Invocation) throws(CommandError) {
    if !call.isInTransaction { call.effect = .unwatch }
    call.reply.ok()
}
