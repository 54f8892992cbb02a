/// A2.CONFLICTS, and the findings on conflicts: which strong keyspace would prevent them, and which claims could not be
/// checked.
import A2Base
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
        arguments: "[RESET]",
        summary:
            "Counts the locks granted twice, jobs taken twice, lost updates and overwritten values by key prefix, with samples. RESET forgets them. Requires read access to all keys.",
        since: "0.10.0", group: "a2", conflict: "a conflict is counted on the node of the later write",
        tips: "nondeterministic_output", handler: conflicts)
]

let conflictRules = [
    FindingRule(
        code: "conflicts", severity: .warning, isShared: true,
        meaning:
            "In the last hour two nodes have granted the same lock, given out the same job, or updated the same value. "
            + "Keys in strong keyspaces and under the prefixes of conflicts-ignore do not count.",
        nextStep: "see :conflicts, and make the keys strong with A2.KEYSPACE ADOPT", check: recentConflicts),
    FindingRule(
        code: "conflicts-unchecked", severity: .notice,
        meaning:
            "In the last hour the node could not compare some locks, pops or conditional writes with those of its peers, "
            + "because it was restarted, got a state transfer, or had too many of them during a network partition.",
        nextStep: "check the application for jobs that ran twice; then forget this and all counted conflicts: "
            + "a2 console @NODE A2.CONFLICTS RESET"
    ) { facts in
        let count = facts.node.health.conflicts.uncheckedCountOfLastHour(now: facts.node.process.steadyMilliseconds())
        let evidence = "\(countText(count, "claim")) of locks, jobs or values may have succeeded on two nodes"
        return count > 0 ? [Observation(evidence: evidence)] : []
    },
]

@Sendable
private func conflicts(_ call: inout Invocation) throws(CommandError) {
    guard call.arguments.count == 1 else {
        guard call.arguments.count == 2, call.arguments.isWord(1, "reset") else { throw .syntax }
        call.node.health.conflicts.removeAll()
        return call.reply.ok()
    }
    let rows = call.node.health.conflicts.rows
    let pooled = call.node.cluster.withLock { $0.pooledReplicas }
    call.reply.array(rows.count)
    for row in rows {
        call.reply.map(8)
        call.reply.field("db", Int64(row.prefix.database))
        call.reply.bulk("prefix")
        call.reply.bulk(bytes: row.prefix.name)
        call.reply.field("kind", "\(row.kind)")
        call.reply.field("count", Int64(row.count))
        call.reply.field("last-hour", Int64(row.countOfLastHour(now: call.node.process.steadyMilliseconds())))
        let cure = row.cure(on: call.node)
        call.reply.field("cure", cure.map(adoptCommand) ?? "")
        call.reply.field("price", cure.map { price(of: $0, on: call.node) } ?? "")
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
    /// The keyspace that would prevent these conflicts; nil if they are harmless, ignored, or cured already.
    fileprivate func cure(on node: Node) -> KeyspaceDefinition? {
        let map = node.cluster.keyspaces.map
        let ignored = node.settings.text(.conflictsIgnore).split(separator: " ")
        func needsCure(_ key: [UInt8]) -> Bool {
            key.withView { map.keyspace(of: $0, database: prefix.database) } == nil
                && !ignored.contains { key.starts(with: $0.utf8) }
        }
        guard kind != .overwritten, samples.contains(where: { needsCure($0.key) }) else { return nil }
        // The prefix comes from a client, so cut it before the first unprintable byte, quote or backslash, which the
        // console and a shell would read differently.
        let quotable = node.health.conflicts.protectingPrefix(for: self).prefix {
            32..<127 ~= $0 && !"'\\".utf8.contains($0)
        }
        return KeyspaceDefinition(database: prefix.database, prefix: Array(quotable))
    }
}

private func price(of keyspace: KeyspaceDefinition, on node: Node) -> String {
    var text =
        keyspace.prefix.isEmpty
        ? "this takes all of database \(keyspace.database), since these keys share no prefix with those used beside them. "
            + "Each write then waits for a quorum, and an isolated region cannot serve that database at all"
        : "each write of these keys then waits for a quorum, and an isolated region cannot serve them"
    if node.memberNodes.count < 3 { text += ". With two nodes, they are unavailable while either is down" }
    if node.cluster.withLock({ $0.peers.contains { $0.isPresent && !$0.isLinked } }) {
        text += ". All members must be up for the change"
    }
    if case let names = coveredNames(by: keyspace, on: node), !names.isEmpty {
        text +=
            ". That prefix covers the keyspaces \(names.joined(separator: ", ")): first stop their clients and run "
            + "A2.KEYSPACE RELEASE for each, since their locks could be granted twice until ADOPT has finished"
    }
    return text + ". To accept the conflicts instead, add their prefix to conflicts-ignore"
}

private func coveredNames(by keyspace: KeyspaceDefinition, on node: Node) -> [String] {
    node.cluster.keyspaces.map.keyspaces.map(\.definition).filter(keyspace.covers).map(\.name)
}

private func adoptCommand(_ keyspace: KeyspaceDefinition) -> String {
    let isPlain = keyspace.prefix.isEmpty || keyspace.prefix.withView(KeyspaceDefinition.isName)
    let prefix = isPlain ? keyspace.prefix.text : "'\(keyspace.prefix.text)'"
    let name = keyspace.name.hasSuffix(":") ? String(keyspace.name.dropLast()) : keyspace.name
    return "A2.KEYSPACE ADOPT \(name) DB \(keyspace.database)" + (prefix.isEmpty ? "" : " PREFIX " + prefix)
}

@Sendable
private func recentConflicts(_ facts: HealthFacts) -> [Observation] {
    let now = facts.node.process.steadyMilliseconds()
    let open = facts.node.health.conflicts.rows.compactMap { row in
        row.cure(on: facts.node).map { (row: row, cure: $0, count: row.countOfLastHour(now: now)) }
    }
    return Dictionary(grouping: open.filter { $0.count > 0 }, by: \.cure.database).sorted { $0.key < $1.key }.map {
        database, rows in
        let texts: [(Conflict.Kind, noun: String, rest: String)] = [
            (.granted, "lock", " granted twice"), (.taken, "job", " taken twice"), (.lost, "update", " lost"),
        ]
        let counts = texts.compactMap { kind, noun, rest in
            let count = rows.filter { $0.row.kind == kind }.reduce(0) { $0 + $1.count }
            return count > 0 ? countText(count, noun) + rest : nil
        }
        // Prefer a keyspace over the whole database, because it would have to replace any keyspaces with narrower
        // prefixes.
        let worst = rows.first { $0.cure.prefix.isEmpty } ?? rows.max { $0.count < $1.count } ?? rows[0]
        return Observation(
            evidence: "at least \(counts.joined(separator: ", ")) in the last hour; see :conflicts",
            subject: "db\(database)",
            nextStep: "strong keys prevent this, but \(price(of: worst.cure, on: facts.node)). "
                + "To make them strong: a2 console \(adoptCommand(worst.cure))",
            key: worst.row.samples.last?.key)
    }
}
