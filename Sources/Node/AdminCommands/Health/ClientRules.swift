/// The findings about what clients get: refusals, errors and delays.
import A2Base
import A2Commands
import A2Health
import A2Keyspace
import A2NodeState
import A2Options

let clientRules: [FindingRule] = [
    FindingRule(
        code: .connectionsRefused, severity: .critical,
        meaning: "The node has reached maxclients, or has refused a connection in the last ten seconds.",
        nextStep: "find the leak with :clients, raise maxclients, or set timeout to close idle clients",
        check: refusedConnections),
    FindingRule(
        code: "certificate-expired", severity: .critical,
        meaning: "The TLS certificate has expired, so clients that verify it cannot connect.", nextStep: renewal
    ) { facts in
        guard let left = facts.readings.certificate?.secondsLeft, left <= 0 else { return [] }
        return [Observation(evidence: "its TLS certificate has expired", ageMilliseconds: Int64(-left) * 1000)]
    },
    FindingRule(
        code: "certificate-expiring", severity: .warning,
        meaning: "The TLS certificate expires within 14 days. Before the last quarter of its life this is a notice, "
            + "because short-lived certificates are renewed automatically.", nextStep: renewal
    ) { facts in
        guard let (_, left, lifetime) = facts.readings.certificate, 1..<14 * 86_400 ~= left else { return [] }
        let evidence = "its TLS certificate expires in " + String(roughMilliseconds: Int64(left) * 1000)
        return [Observation(evidence: evidence, severity: left > lifetime / 4 ? .notice : .warning)]
    },
    FindingRule(
        code: "handshakes-failing", severity: .warning,
        meaning: "At least ten TLS handshakes have failed in the last ten seconds, and half of all new connections.",
        nextStep: "check that the client uses TLS, trusts the certificate, and sends its own if that is required"
    ) { facts in
        let failed = facts.recent.failedHandshakes
        guard let (most, count) = failed.first else { return [] }
        return .when(
            failed.total >= max(10, facts.recent[.connections] / 2),
            "\(failed.total) TLS handshakes failed \(facts.recentText), \(count) from \(most.host): \(most.reason)")
    },
    FindingRule(
        code: "commands-failing", severity: .critical,
        meaning: "At least 20 commands of applications have failed in the last ten seconds, and 5% of all. Below 50% "
            + "this is a warning. MOVED, ASK, NOSCRIPT, BUSYGROUP and LOADING do not count.",
        nextStep: "unless another finding explains the error, correct that client; INFO commandstats has all counts",
        check: failingCommands),
    FindingRule(
        code: "writes-uncertain", severity: .notice, timing: .lingering(seconds: 20),
        meaning: "The node has answered UNCERTAIN: these writes may or may not have taken effect.",
        nextStep: "if no node was restarted, check the links and the disks"
    ) { .when($0.recent[.uncertainWrites] > 0, countText($0.recent[.uncertainWrites], "request") + " got UNCERTAIN") },
    FindingRule(
        code: "script-slow", severity: .warning,
        meaning: "A script has run for more than a second, and the commands for its partitions wait.",
        nextStep: "SCRIPT KILL or FUNCTION KILL on that node ends it and rolls it back", check: slowScript),
    FindingRule(
        code: "loop-stalled", severity: .critical, timing: .after(seconds: 1),
        meaning: "A thread has not served its clients for two seconds.",
        nextStep: "look for the command with :slow, and check for swapping and a lack of CPU"
    ) { .when($0.readings.hasStalledLoop, "a thread does not serve its clients") },
    FindingRule(
        code: "latency-high", severity: .warning,
        meaning: "Three or more commands of over 25 ms each have together taken a fifth of the last ten seconds.",
        nextStep: "see :slow, and replace those commands by ones that work in parts, such as SCAN", check: highLatency),
    FindingRule(
        code: "overloaded", severity: .warning, timing: .after(seconds: 3),
        meaning: "The threads that serve clients were busy for 95% of the last ten seconds, so requests queue.",
        nextStep: "see :clients --by rate; raise threads, or send clients to other nodes"
    ) { facts in
        let capacity = Int(facts.recent.milliseconds) * 1000 * facts.node.identity.loopCount
        let used = facts.recent[.loopCPUMicroseconds]
        return .when(
            capacity > 0 && used > capacity / 20 * 19, "its threads are \(percentText(used, of: capacity)) busy")
    },
    FindingRule(
        code: "hot-key", severity: .notice,
        meaning: "One key has half of all uses, and at least 200 a second. Its commands cannot run in parallel.",
        nextStep: "see :hot; split the key, or cache it in the clients with CLIENT TRACKING"
    ) { facts in
        let (keys, uses, milliseconds) = facts.node.statistics.hotKeys.hottest(nowMilliseconds: facts.unixMilliseconds)
        let length = Int(max(milliseconds, 5000))
        guard let key = keys.first, key.uses * 2 >= uses, key.uses * 1000 / length >= 200 else { return [] }
        let evidence = "one key has \(percentText(key.uses, of: uses)) of \(uses * 1000 / length) uses a second"
        return [Observation(evidence: evidence + databaseText(key.database), key: key.name)]
    },
    FindingRule(
        code: "big-key", severity: .notice,
        meaning: "One key outside the strong keyspaces has a quarter of the node's data, and at least 4 MB.",
        nextStep: "see :memory; trim or split the key"
    ) { facts in
        let total = facts.node.memory.dataBytes
        guard let key = facts.node.health.bigKeys.dominant(dataBytes: total) else { return [] }
        let evidence = "one key has \(String(humanBytes: key.bytes)), \(percentText(key.bytes, of: total)) of the data"
        return [Observation(evidence: evidence + databaseText(key.database), key: key.name)]
    },
]

private let renewal = "replace tls-cert-file and tls-key-file; the node loads them within ten seconds"

private func databaseText(_ database: Int) -> String { database == 0 ? "" : ", in database \(database)" }

private func userText(_ name: [UInt8]?) -> String {
    guard let name, !name.isEmpty else { return "" }
    return " of user " + Array(name.prefix(64)).text
}

@Sendable
private func refusedConnections(_ facts: HealthFacts) -> [Observation] {
    let limit = facts.settings.integer(.maxclients)
    let refusals = facts.recent.refusals
    let refused = refusals.first.map { most, count in
        "\(countText(refusals.total, "connection")) refused \(facts.recentText), \(count) from \(most.host)"
    }
    guard facts.readings.connectedClients >= limit else {
        return refused.map { [Observation(evidence: $0, nextStep: refusals.first?.value.reason)] } ?? []
    }
    let source = facts.readings.clientHosts.first.map { ", \($1) from \($0.text)" } ?? ""
    let evidence = "it has all \(limit) clients that maxclients allows\(source)"
    return [Observation(evidence: evidence + (refused.map { "; " + $0 } ?? ""))]
}

@Sendable
private func failingCommands(_ facts: HealthFacts) -> [Observation] {
    let failures = facts.recent.failures
    let total = facts.recent[.commands] + facts.recent[.forwardedRequests]
    guard failures.total >= max(20, total / 20), let (most, count) = failures.first else { return [] }
    let row = CommandTable.shared.allRows.first { $0.pointee.index == most.row }
    // A script chooses its error, and may put a value there.
    let isOfScript = row?.pointee.flags.contains(.runsScript) == true
    let evidence =
        "\(percentText(failures.total, of: total)) of its commands fail: \(count) "
        + (isOfScript ? "errors" : Array(most.code.prefix(32)).text) + " \(facts.recentText)"
        + (row.map { " for " + $0.pointee.fullName.uppercased() } ?? "") + userText(most.user)
    return [Observation(evidence: evidence, severity: failures.total * 2 >= total ? .critical : .warning)]
}

@Sendable
private func slowScript(_ facts: HealthFacts) -> [Observation] {
    guard let script = facts.node.scripts.long.withLock({ $0 }) ?? facts.node.scripts.overdueStrong else { return [] }
    let age = facts.unixMilliseconds - script.startMilliseconds
    guard age >= 1000 else { return [] }
    let hasKey = script.words.count > 3 && (Int(script.words[2].text) ?? 0) > 0
    return [
        Observation(
            evidence: "a \(script.kind)\(userText(script.user)) is still running",
            key: hasKey ? Array(script.words[3].prefix(200)) : nil, ageMilliseconds: age)
    ]
}

@Sendable
private func highLatency(_ facts: HealthFacts) -> [Observation] {
    // A bucket reaches from half of its bound to its bound.
    let slow = facts.node.statistics.nanosecondBuckets(facts.recent.latency).filter { $0.upTo / 2 >= 25_000_000 }
    let count = slow.reduce(0) { $0 + $1.count }
    let seconds = slow.reduce(0) { $0 + 0.75 * Double($1.upTo) / 1e9 * Double($1.count) }
    guard count >= 3, seconds >= 2 else { return [] }
    let start = (facts.unixMilliseconds - facts.recent.milliseconds) / 1000 - 1
    let slowest = facts.node.statistics.slowLog.latest(128).filter { $0.unixSeconds >= start }.max {
        $0.amount < $1.amount
    }
    let example = slowest.map { ", \($0.commandName) from \($0.clientAddress.text) took \($0.amount / 1000) ms" } ?? ""
    return [Observation(evidence: "\(count) commands took over 25 ms \(facts.recentText)\(example)")]
}
