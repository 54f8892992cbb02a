/// Commands that show this node's recent history: metrics, log events, hot keys and the audit log.
import A2Base
import A2Commands
import A2NodeState
import A2RESP

private let flags: CommandFlags = [.admin, .noScript, .loading, .stale]

let historyCommands: [Command] = [
    Command(
        name: "A2.EVENTS", arity: -1, impact: .reads, flags: [flags, .readsAllKeys, .relayable, .servesJoin],
        arguments: "[since-unix-ms]",
        summary:
            "Shows the last 1000 notices, warnings and errors in this node's log. Requires read access to all keys.",
        since: "0.9.0", group: "a2", complexity: "O(N) for N events.",
        conflict: "covers only this node", tips: "nondeterministic_output", handler: events),
    Command(
        name: "A2.AUDIT", arity: -1, impact: .reads, flags: [flags.union(.readsAllKeys), .relayable],
        arguments: "[since-unix-ms]",
        summary:
            "Shows the last 1000 administrative and destructive commands of this node's clients, and the last 1000 refusals and failed logins. Repetitions are counted in one entry. Requires read access to all keys.",
        since: "0.10.0", group: "a2", complexity: "O(N) for N entries.",
        conflict: "covers only this node", tips: "nondeterministic_output", handler: audit),
    Command(
        name: "A2.HISTORY", arity: -1, flags: [flags, .informative, .relayable, .servesJoin],
        arguments: "[since-unix-ms]",
        summary:
            "Shows the last hour in ten-second samples: commands, replicated writes, memory, clients and replication lag.",
        since: "0.9.0", group: "a2", complexity: "O(N) for N samples.",
        conflict: "covers only this node", tips: "nondeterministic_output", handler: history),
    Command(
        name: "A2.HOT", arity: -1, impact: .reads, flags: [flags.union(.readsAllKeys), .relayable],
        arguments: "[count]",
        summary:
            "Lists the most used keys of the last five to ten seconds, estimated by sampling. Requires read access to all keys.",
        since: "0.9.0", group: "a2", conflict: "counts only the commands of this node's clients",
        tips: "nondeterministic_output", handler: hot),
]

extension Invocation {
    fileprivate func onlyNumber(default standard: Int64) throws(CommandError) -> Int64 {
        guard arguments.count <= 2 else { throw .syntax }
        let number = arguments.count == 2 ? try arguments.integer(1) : standard
        guard number >= 0 else { throw .fixed("ERR value is out of range, must be positive") }
        return number
    }
}

@Sendable
private func events(_ call: inout Invocation) throws(CommandError) {
    let since = try call.onlyNumber(default: 0)
    let events = call.node.process.events().filter { $0.unixMilliseconds >= since }
    call.reply.array(events.count)
    for event in events {
        call.reply.map(4)
        call.reply.field("id", Int64(event.number))
        call.reply.field("unix-ms", event.unixMilliseconds)
        for text in ["level", event.level, "text", event.text] { call.reply.bulk(text) }
    }
}

@Sendable
private func audit(_ call: inout Invocation) throws(CommandError) {
    let since = try call.onlyNumber(default: 0)
    let entries = call.node.users.audit.latest.filter {
        $0.unixMilliseconds >= since - ($0.count > 1 ? AuditEntry.repeatMillisecondsMax : 0)
    }
    call.reply.array(entries.count)
    for entry in entries {
        call.reply.map(6)
        call.reply.field("unix-ms", entry.unixMilliseconds)
        for text in ["user", entry.user, "address", entry.address] { call.reply.bulk(text) }
        for text in ["command", entry.command, "outcome", entry.outcome.rawValue] { call.reply.bulk(text) }
        call.reply.field("count", Int64(entry.count))
    }
}

@Sendable
private func history(_ call: inout Invocation) throws(CommandError) {
    let since = try call.onlyNumber(default: 0)
    let samples = call.node.statistics.history.samples.filter { $0.unixMilliseconds >= since }
    call.reply.array(samples.count)
    for sample in samples {
        call.reply.map(7)
        call.reply.field("unix-ms", sample.unixMilliseconds)
        call.reply.field("length-ms", sample.lengthMilliseconds)
        call.reply.field("commands", Int64(clamping: sample.commands))
        call.reply.field("peer-frames", Int64(clamping: sample.peerFrames))
        call.reply.field("used-bytes", Int64(sample.usedBytes))
        call.reply.field("clients", Int64(sample.clients))
        call.reply.bulk("behind-ms")
        call.reply.map(sample.behind.count)
        for (node, milliseconds) in sample.behind {
            call.reply.integer(Int(node))
            call.reply.integer(Int(milliseconds))
        }
    }
}

@Sendable
private func hot(_ call: inout Invocation) throws(CommandError) {
    let count = try call.onlyNumber(default: 16)
    let found = call.node.statistics.hotKeys.hottest(nowMilliseconds: call.nowMilliseconds)
    let keys = found.keys.prefix(Int(count))
    call.reply.map(3)
    call.reply.field("length-ms", found.milliseconds)
    call.reply.field("uses", Int64(found.uses))
    call.reply.bulk("keys")
    call.reply.array(keys.count)
    for key in keys {
        call.reply.map(4)
        call.reply.bulk("key")
        call.reply.bulk(bytes: key.name)
        call.reply.field("db", Int64(key.database))
        call.reply.field("uses", Int64(key.uses))
        call.reply.field("writes", Int64(key.writes))
    }
}
