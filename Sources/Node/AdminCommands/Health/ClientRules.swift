/// The findings about clients: their connections, TLS and slow commands, and their hot, big or flushed keys.
import A2Base
import A2Commands
import A2Health
import A2Keyspace
import A2NodeState
import A2Options
import Synchronization

let clientRules: [FindingRule] = [
    FindingRule(
        code: .connectionsRefused, severity: .critical,
        meaning: "The node has reached maxclients, or has refused a connection in the last ten seconds.",
        nextStep: clientsAdvice, check: refusedConnections),
    FindingRule(
        code: .clientStuck, severity: .warning,
        meaning: "A client, such as a subscriber or a forgotten MONITOR, has read none of its output for five seconds, "
            + "or the node has closed one for exceeding a limit in the last half minute. Also reported if clients hold "
            + "8 MB in unread replies, unfinished requests or open transactions; below a quarter of maxmemory that is "
            + "a notice.",
        nextStep: "make that client read faster, or raise the limit; see who is near it: a2 console :clients"
    ) { stuckReader($0) + droppedClients($0) + largeBuffers($0) },
    FindingRule(
        code: "monitor-running", severity: .notice, timing: .after(seconds: 300),
        meaning: "A client runs MONITOR, which slows down every command and shows it all values.",
        nextStep: "close that client, whose flags contain O: a2 console :clients"
    ) { .when($0.readings.monitorCount > 0, "a client runs MONITOR") },
    FindingRule(
        code: .loginsFailing, severity: .warning,
        meaning: "In the last ten seconds, five logins have failed that are a tenth of all new connections, or ten TLS "
            + "handshakes that are half of them.",
        nextStep:
            "give that client the current password, or block its address; see who tried: a2 console :events --audit"
    ) { failingLogins($0) + failingHandshakes($0) },
    FindingRule(
        code: .certificateExpiring, severity: .warning,
        meaning: "The TLS certificate or an authority in its chain expires within 14 days. Before the last quarter of "
            + "its life this is a notice, because short-lived certificates are renewed automatically. Once it has "
            + "expired this is critical, because clients that verify it cannot connect.",
        nextStep: "replace tls-cert-file and tls-key-file. If a2 cluster made them, and clients can get a new CA "
            + "within a day: a2 cluster rotate certificates", check: expiringCertificate),
    FindingRule(
        code: .commandsSlow, severity: .warning,
        meaning: "Slow commands hold up the others. A script has run for more than a second; or a fifth of the last "
            + "ten seconds went to three or more commands of over 25 ms, or to reads from the tier for keys that a "
            + "script has not declared.",
        nextStep: "replace those commands by ones that work in parts, such as SCAN; see them: a2 console :slow"
    ) { slowScript($0) + blockingTierReads($0) + slowCommands($0) },
    FindingRule(
        code: .overloaded, severity: .warning, timing: .after(seconds: 3),
        meaning: "The threads that serve clients were busy for 95% of the last ten seconds, so requests queue.",
        nextStep: "raise threads, or send clients to other nodes; see the busiest: a2 console :clients --by rate"
    ) { facts in
        let capacity = Int(facts.recent.milliseconds) * 1000 * facts.node.identity.loopCount
        let used = facts.recent[.loopCPUMicroseconds]
        return .when(
            capacity > 0 && used > capacity / 20 * 19, "its threads are \(percentText(used, of: capacity)) busy")
    },
    FindingRule(
        code: .cacheThrashing, severity: .warning, timing: .after(seconds: 3),
        meaning: "The node evicts keys, and at least 80% of 200 or more reads in the last ten seconds have missed.",
        nextStep: "raise maxmemory, or cache less; see what fills it: a2 console :memory"
    ) { facts in
        let misses = facts.recent[.misses]
        let reads = misses &+ facts.recent[.hits]
        return .when(
            facts.recent[.evictions] > 0 && reads >= 200 && misses >= reads / 5 * 4,
            "\(percentText(misses, of: reads)) of its reads miss, and it has evicted "
                + "\(countText(facts.recent[.evictions], "key")) \(facts.recentText)")
    },
    FindingRule(
        code: "data-flushed", severity: .notice, isShared: true,
        meaning:
            "In the last ten minutes, FLUSHALL or FLUSHDB has removed keys that the log can restore, and no undo has followed.",
        nextStep: "if that was a mistake, preview its undo, which changes nothing: a2 undo"
    ) { facts in
        guard facts.disk.isDurable, let flush = facts.node.health.lastFlush.withLock({ $0 }),
            flush.undone == facts.node.cluster.records.current.fields[ClusterRecords.undoneField],
            case let age = facts.monotonicTime - flush.time, age < 600_000
        else { return [] }
        return [Observation(evidence: "a client has run FLUSHALL or FLUSHDB", ageMilliseconds: age)]
    },
    FindingRule(
        code: .hotKey, severity: .notice,
        meaning: "One key has half of all uses, and at least 200 a second. Its commands cannot run in parallel.",
        nextStep: "split the key, or cache it in the clients with CLIENT TRACKING; see its uses: a2 console :hot"
    ) { facts in
        let (keys, uses, milliseconds) = facts.node.statistics.hotKeys.hottest(nowMilliseconds: facts.unixMilliseconds)
        let length = Int(max(milliseconds, 5000))
        guard let key = keys.first, key.uses * 2 >= uses, key.uses * 1000 / length >= 200 else { return [] }
        let evidence = "one key has \(percentText(key.uses, of: uses)) of \(uses * 1000 / length) uses a second"
        return [Observation(evidence: evidence + databaseText(key.database), key: key.name)]
    },
    FindingRule(
        code: .bigKey, severity: .notice,
        meaning: "One key outside the strong keyspaces has a quarter of the node's data, and at least 4 MB.",
        nextStep: "trim or split the key; see what else fills the memory: a2 console :memory"
    ) { facts in
        let total = facts.node.memory.dataBytes
        guard let key = facts.node.health.bigKeys.dominant(dataBytes: total) else { return [] }
        let evidence = "one key has \(String(humanBytes: key.bytes)), \(percentText(key.bytes, of: total)) of the data"
        return [Observation(evidence: evidence + databaseText(key.database), key: key.name)]
    },
]

let clientsAdvice =
    "raise maxclients, or set timeout to close idle clients; first look for a leak: a2 console :clients --by idle"

func databaseText(_ database: Int) -> String { database == 0 ? "" : ", in database \(database)" }

func userText(_ name: [UInt8]?) -> String {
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
    let evidence = "it has all \(limit) clients that maxclients allows\(facts.busiestOrigin)"
    return [Observation(evidence: evidence + (refused.map { "; " + $0 } ?? ""))]
}

private func stuckReader(_ facts: HealthFacts) -> [Observation] {
    guard let reader = facts.readings.stuckReader, case let age = facts.monotonicTime - reader.since,
        age >= 5000
    else { return [] }
    let unsent = String(humanBytes: reader.unsentBytes)
    return [
        Observation(
            evidence: "the client at \(reader.address) does not read, and \(unsent) wait for it",
            nextStep: "restart that client, or close it, which discards its unread messages: "
                + facts.console("CLIENT KILL ID \(reader.id)"), ageMilliseconds: age)
    ]
}

private func droppedClients(_ facts: HealthFacts) -> [Observation] {
    let dropped = facts.recent.droppedClients
    guard let (most, count) = dropped.first else { return [] }
    let origin = count == dropped.total ? "from" : "\(count) from"
    let evidence = "\(countText(dropped.total, "client")) closed \(facts.recentText), \(origin) \(most.host): "
    return [Observation(evidence: evidence + most.reason, subject: "closed", timing: .lingering(seconds: 20))]
}

private func largeBuffers(_ facts: HealthFacts) -> [Observation] {
    // Also take the largest output buffer, because a reply that refers to a stored value is not counted in `clientBytes`.
    let bytes = max(facts.node.memory.clientBytes.load(ordering: .relaxed), facts.readings.outputBufferBytesMax)
    let limit = facts.node.memory.limitBytes
    return [Observation].when(bytes >= 8 << 20, "the buffers of its clients hold \(String(humanBytes: bytes))").about(
        "buffers", limit > 0 && bytes >= limit / 4 ? .warning : .notice, timing: .after(seconds: 5),
        nextStep: "correct that client, or set maxmemory-clients; see the largest: a2 console :clients")
}

private func failingLogins(_ facts: HealthFacts) -> [Observation] {
    let failed = facts.recent.failedLogins
    guard let (most, count) = failed.first else { return [] }
    return .when(
        failed.total >= max(5, facts.recent[.connections] / 10),
        "\(failed.total) logins failed \(facts.recentText), \(count) from \(most.host)"
            + userText(Array(most.reason.utf8)))
}

private func failingHandshakes(_ facts: HealthFacts) -> [Observation] {
    let failed = facts.recent.failedHandshakes
    guard let (most, count) = failed.first, failed.total >= max(10, facts.recent[.connections] / 2) else { return [] }
    return [
        Observation(
            evidence:
                "\(failed.total) TLS handshakes failed \(facts.recentText), \(count) from \(most.host): \(most.reason)",
            subject: "tls",
            nextStep: "check that the client uses TLS, trusts the certificate, and sends its own if that is required")
    ]
}

@Sendable
private func expiringCertificate(_ facts: HealthFacts) -> [Observation] {
    guard let (name, left, lifetime) = facts.earliestCertificate, left < 14 * 86_400 else { return [] }
    guard left <= 0 else {
        let evidence = "\(name) expires in " + String(roughMilliseconds: Int64(left) * 1000)
        return [Observation(evidence: evidence, severity: left > lifetime / 4 ? .notice : .warning)]
    }
    return [
        Observation(
            evidence: "\(name) has expired", subject: "expired",
            nextStep: "replace tls-cert-file and tls-key-file. If a2 cluster made them, renew them without verifying "
                + "the node: a2 cluster rotate certificates --insecure",
            severity: .critical, ageMilliseconds: Int64(-left) * 1000)
    ]
}

private func blockingTierReads(_ facts: HealthFacts) -> [Observation] {
    let milliseconds = facts.recent[.blockingLoadMicroseconds] / 1000
    return [Observation].when(
        !facts.node.isLoading && milliseconds >= 1000 && milliseconds >= facts.recent.milliseconds / 5,
        "commands have waited \(milliseconds) ms for its tier \(facts.recentText)"
    ).about("tier", nextStep: "pass all keys of scripts in KEYS, avoid SORT with BY or GET, or raise maxmemory")
}

private func slowScript(_ facts: HealthFacts) -> [Observation] {
    guard let script = facts.node.scripts.long.withLock({ $0 }) ?? facts.node.scripts.overdueStrong else { return [] }
    let age = facts.unixMilliseconds - script.startMilliseconds
    guard age >= 1000 else { return [] }
    let hasKey = script.words.count > 3 && (Int(script.words[2].text) ?? 0) > 0
    return [
        Observation(
            evidence: "a \(script.kind)\(userText(script.user)) is still running", subject: "script",
            nextStep: "end it, which rolls its writes back: " + facts.console("\(script.kind) KILL".uppercased()),
            key: hasKey ? Array(script.words[3].prefix(200)) : nil, ageMilliseconds: age)
    ]
}

private func slowCommands(_ facts: HealthFacts) -> [Observation] {
    // A bucket covers the durations from `upTo / 2` to `upTo`, so this selects the commands that took at least 25 ms.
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

extension HealthFacts {
    var busiestOrigin: String { readings.clientOrigins.first.map { "; \($1) are from \($0.text)" } ?? "" }

    /// The certificate that expires first in the node's chain.
    fileprivate var earliestCertificate: (name: String, secondsLeft: Int, lifetimeSeconds: Int)? {
        let own = readings.certificate.map { ("its TLS certificate", $0.secondsLeft, $0.lifetimeSeconds) }
        guard let issuer = readings.issuer, issuer.secondsLeft < (own?.1 ?? .min) else { return own }
        let name = "the authority \(Culprit.escaped(Array(issuer.name.utf8))) in its TLS chain"
        return (name, issuer.secondsLeft, issuer.lifetimeSeconds)
    }
}
