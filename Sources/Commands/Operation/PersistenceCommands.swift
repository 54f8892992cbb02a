/// Snapshots on demand. The log needs no command: it is always there, unless the node keeps nothing.
import Base
import Engine
import RESP
import Replication

let persistenceCommands: [Command] = [
    Command(
        name: "SAVE", arity: 1, flags: [.admin, .noScript, .noAsyncLoading, .noMulti],
        summary: "Writes a snapshot of this node and replies when it is complete. Other clients are served meanwhile.",
        since: "1.0.0", group: "server",
        complexity: "O(N) for N keys and elements in total.",
        conflict: "writes a snapshot of this node; clients are served meanwhile", handler: save),
    Command(
        name: "BGSAVE", arity: -1, flags: [.admin, .noScript, .noAsyncLoading], arguments: "[SCHEDULE]",
        summary: "Starts a snapshot of this node and replies at once. SCHEDULE queues one if another is in progress.",
        since: "1.0.0", group: "server",
        complexity: "O(1) for the reply. The snapshot takes O(N) for N keys and elements.",
        conflict: "writes a snapshot of this node", handler: saveInBackground),
    Command(
        name: "BGREWRITEAOF", arity: 1, flags: [.admin, .noScript, .noAsyncLoading],
        summary: "Starts a snapshot, like BGSAVE. In a2, snapshots are how the write-ahead log is compacted.",
        since: "1.0.0", group: "server",
        complexity: "O(1) for the reply. The snapshot takes O(N) for N keys and elements.",
        conflict: "writes a snapshot of this node, which takes the place of the log before it", handler: rewriteLog),
    Command(
        name: "LASTSAVE", arity: 1, flags: [.loading, .stale, .fast],
        summary: "Reports when this node last completed a snapshot, in Unix seconds, or its start time if it has none.",
        since: "1.0.0", group: "server",
        categories: "@admin @dangerous", tips: "nondeterministic_output", handler: lastSave),
]

extension Invocation {
    fileprivate func checkDurable() throws(CommandError) {
        guard node.backlog.log != nil else {
            throw .fixed("ERR this node keeps nothing on disk: it was started with --ephemeral")
        }
    }

    private var isSaving: Bool { node.persistence.withLock { $0.isSaving } }

    fileprivate mutating func start(
        _ kind: SaveRequest, _ reply: StaticString, busy: StaticString
    ) throws(CommandError) {
        try checkDurable()
        if isSaving { throw .fixed(busy) }
        if kind == .andWait {
            effect = .host(.save(kind))
        } else {
            self.reply.simple(reply)
            effect = .host(.save(kind))
        }
    }
}

@Sendable
private func save(_ call: inout Invocation) throws(CommandError) {
    try call.start(.andWait, "OK", busy: "ERR Background save already in progress")
}

@Sendable
private func saveInBackground(_ call: inout Invocation) throws(CommandError) {
    let isScheduled = call.arguments.count == 2 && call.arguments.isWord(1, "schedule")
    if call.arguments.count > 1, !isScheduled { throw .syntax }
    try call.checkDurable()
    if isScheduled, call.node.persistence.withLock({ $0.isSaving }) {
        call.reply.simple("Background saving scheduled")
        call.effect = .host(.save(.background))
        return
    }
    try call.start(.background, "Background saving started", busy: "ERR Background save already in progress")
}

@Sendable
private func rewriteLog(_ call: inout Invocation) throws(CommandError) {
    try call.start(
        .background, "Background append only file rewriting started",
        busy: "ERR Background append only file rewriting already in progress")
}

@Sendable
private func lastSave(_ call: inout Invocation) throws(CommandError) {
    let saved = call.node.persistence.withLock { $0.lastSaveUnixSeconds }
    call.reply.integer(saved > 0 ? saved : call.node.identity.startMilliseconds / 1000)
}
