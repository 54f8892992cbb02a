/// A2.CONFLICTS, and the findings on conflicts: which have happened, and which claims could not be checked.
/// `a2 plan` says what to do about them.
import A2Base
import A2CRDT
import A2Commands
import A2Health
import A2Keyspace
import A2NodeState
import A2Options
import A2RESP

let conflictCommands: [Command] = [
    Command(
        name: "A2.CONFLICTS", arity: -1, impact: .readsUnless("reset"),
        flags: [.admin, .noScript, .loading, .stale, .readsAllKeys, .relayable],
        arguments: "[RESET | GROUPS]",
        summary:
            "Counts the locks granted twice, jobs taken twice, lost updates, contended limits and overwritten values by key prefix, with samples. GROUPS gives a2 plan the prefixes that clients have used together. RESET forgets both. Requires read access to all keys.",
        since: "0.10.0", group: "a2", conflict: "a conflict is counted on the node of the later write",
        tips: "nondeterministic_output", handler: conflicts)
]

let conflictRules = [
    FindingRule(
        code: .conflicts, severity: .warning, isShared: true,
        meaning:
            "In the last hour two nodes have granted the same lock, given out the same job, or updated the same value. "
            + "Keys in strong keyspaces and under the prefixes of conflicts-ignore do not count. A notice says that "
            + "the node could not compare some claims with those of its peers, because it was restarted, got a state "
            + "transfer, or had too many during a network partition.",
        nextStep: "see which keys belong where, and what that costs: a2 plan"
    ) { facts in
        let count = facts.node.health.conflicts.uncheckedCountOfLastHour(now: facts.monotonicTime)
        let unchecked = [Observation].when(
            count > 0, "\(countText(count, "claim")) of locks, jobs or values may have succeeded on two nodes")
        return recentConflicts(facts)
            + unchecked.about(
                "unchecked", .notice, isShared: false,
                nextStep: "check the application for jobs that ran twice; then forget this and all counted conflicts: "
                    + facts.console("A2.CONFLICTS RESET"))
    }
]

@Sendable
private func conflicts(_ call: inout Invocation) throws(CommandError) {
    guard call.arguments.count == 1 else {
        guard call.arguments.count == 2 else { throw .syntax }
        if call.arguments.isWord(1, "groups") {
            return call.reply.bulk(bytes: call.node.health.conflicts.usedTogether.encoded)
        }
        guard call.arguments.isWord(1, "reset") else { throw .syntax }
        call.node.health.conflicts.removeAll()
        return call.reply.ok()
    }
    let rows = call.node.health.conflicts.rows
    let pooled = call.node.cluster.withLock { $0.pooledReplicas }
    call.reply.array(rows.count)
    for row in rows {
        call.reply.map(7)
        call.reply.field("db", Int64(row.prefix.database))
        call.reply.bulk("prefix")
        call.reply.bulk(bytes: row.prefix.name)
        call.reply.field("kind", "\(row.kind)")
        call.reply.field("count", Int64(row.count))
        call.reply.field("last-hour", Int64(row.countOfLastHour(now: call.node.process.monotonicTime())))
        call.reply.field("harmful", Int64(row.isHarmful(on: call.node) ? 1 : 0))
        call.reply.bulk("samples")
        call.reply.array(row.samples.count)
        for sample in row.samples.reversed() { call.reply.sample(sample, pooledReplicas: pooled) }
    }
}

extension ReplyWriter {
    fileprivate mutating func sample(_ conflict: Conflict, pooledReplicas: [Replica: UInt8]) {
        map(9)
        bulk("key")
        bulk(bytes: conflict.key)
        bulk("element")
        bulk(bytes: conflict.element)
        field("client", Int64(clamping: conflict.client))
        for (prefix, side) in [("", conflict.own), ("rival-", conflict.rival)] {
            bulk(prefix + "node")
            integer(Int(pooledReplicas[side.stamp.replica] ?? side.stamp.replica.impliedNode))
            bulk(prefix + "time-ms")
            integer(side.stamp.unixMilliseconds)
            bulk(prefix + "value")
            bulk(bytes: side.value)
        }
    }
}

extension ConflictLog.Row {
    /// Whether these conflicts do harm and can recur. They cannot once their keys are strong.
    fileprivate func isHarmful(on node: Node) -> Bool {
        let map = node.cluster.keyspaces.map
        let ignored = node.settings.text(.conflictsIgnore).split(separator: " ")
        return kind != .overwritten && kind != .limit
            && samples.contains { sample in
                sample.key.withView { map.keyspace(of: $0, database: prefix.database) } == nil
                    && !ignored.contains { sample.key.starts(with: $0.utf8) }
            }
    }
}

private func recentConflicts(_ facts: HealthFacts) -> [Observation] {
    let now = facts.node.process.monotonicTime()
    let open = facts.node.health.conflicts.rows.filter {
        $0.countOfLastHour(now: now) > 0 && $0.isHarmful(on: facts.node)
    }
    return Dictionary(grouping: open, by: \.prefix.database).sorted { $0.key < $1.key }.map { database, rows in
        let texts: [(Conflict.Kind, noun: String, rest: String)] = [
            (.granted, "lock", " granted twice"), (.taken, "job", " taken twice"), (.lost, "update", " lost"),
        ]
        let counts = texts.compactMap { kind, noun, rest in
            let count = rows.filter { $0.kind == kind }.reduce(0) { $0 + $1.countOfLastHour(now: now) }
            return count > 0 ? countText(count, noun) + rest : nil
        }
        return Observation(
            evidence: "at least \(counts.joined(separator: ", ")) in the last hour; see :conflicts",
            subject: "db\(database)", key: rows.max { $0.count < $1.count }?.samples.last?.key)
    }
}
