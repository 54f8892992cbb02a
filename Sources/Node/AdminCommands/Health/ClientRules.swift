/// The findings about clients: their connections, TLS, errors and delays, and their hot, big or flushed keys.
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
        code: "connections-low", severity: .warning, meaning: "The node has 90% of the clients that maxclients allows.",
        nextStep: clientsAdvice
    ) { facts in
        let limit = facts.settings.integer(.maxclients)
        return .when(
            limit - limit / 10..<limit ~= facts.readings.connectedClients,
            "it has \(facts.readings.connectedClients) of the \(limit) clients that maxclients allows\(facts.busiestOrigin)"
        )
    },
    FindingRule(
        code: "clients-dropped", severity: .warning,
        meaning: "The node has closed two or more clients in the last ten seconds, because they exceeded a limit.",
        nextStep: "make that client read faster, or raise the limit; see who is near it: a2 console :clients"
    ) { facts in
        let dropped = facts.recent.droppedClients
        guard dropped.total >= 2, let (most, count) = dropped.first else { return [] }
        let evidence = "\(dropped.total) clients closed \(facts.recentText), \(count) from \(most.host): \(most.reason)"
        return [Observation(evidence: evidence)]
    },
    FindingRule(
        code: "client-stuck", severity: .warning,
        meaning: "A client, such as a subscriber or a forgotten MONITOR, has read none of its output for five seconds.",
        nextStep: "restart that client, or close its connection with CLIENT KILL"
    ) { facts in
        guard let reader = facts.readings.stuckReader,
            case let age = facts.steadyMilliseconds - reader.sinceMilliseconds,
            age >= 5000
        else { return [] }
        return [
            Observation(
                evidence:
                    "the client at \(reader.address) does not read, and \(String(humanBytes: reader.unsentBytes)) wait for it",
                nextStep: "restart that client, or close it, which discards its unread messages: "
                    + facts.console("CLIENT KILL ID \(reader.id)"), ageMilliseconds: age)
        ]
    },
    FindingRule(
        code: "monitor-running", severity: .notice, timing: .after(seconds: 300),
        meaning: "A client runs MONITOR, which slows down every command and shows it all values.",
        nextStep: "close that client, whose flags contain O: a2 console :clients"
    ) { .when($0.readings.monitorCount > 0, "a client runs MONITOR") },
    FindingRule(
        code: "client-buffers-large", severity: .notice, timing: .after(seconds: 5),
        meaning:
            "Clients hold 8 MB or more in unread replies, unfinished requests or open transactions. From a quarter "
            + "of maxmemory on this is a warning.",
        nextStep: "correct that client, or set maxmemory-clients; see the largest: a2 console :clients"
    ) { facts in
        // Also take the largest output buffer, because a reply that refers to a stored value is not counted in
        // `clientBytes`.
        let bytes = max(facts.node.memory.clientBytes.load(ordering: .relaxed), facts.readings.outputBufferBytesMax)
        guard bytes >= 8 << 20 else { return [] }
        let limit = facts.node.memory.limitBytes
        return [
            Observation(
                evidence: "the buffers of its clients hold \(String(humanBytes: bytes))",
                severity: limit > 0 && bytes >= limit / 4 ? .warning : .notice)
        ]
    },
    FindingRule(
        code: "logins-failing", severity: .warning,
        meaning: "At least five logins have failed in the last ten seconds, and a tenth of all new connections.",
        nextStep:
            "give that client the current password, or block its address; see who tried: a2 console :events --audit"
    ) { facts in
        let failed = facts.recent.failedLogins
        guard let (most, count) = failed.first else { return [] }
        return .when(
            failed.total >= max(5, facts.recent[.connections] / 10),
            "\(failed.total) logins failed \(facts.recentText), \(count) from \(most.host)"
                + userText(Array(most.reason.utf8)))
    },
    FindingRule(
        code: "certificate-expired", severity: .critical,
        meaning:
            "The TLS certificate or an authority in its chain has expired, so clients that verify it cannot connect.",
        nextStep: "replace tls-cert-file and tls-key-file. If a2 cluster made them, renew them without verifying the "
            + "node: a2 cluster rotate certificates --insecure"
    ) { facts in
        guard let (name, left, _) = facts.earliestCertificate, left <= 0 else { return [] }
        return [Observation(evidence: "\(name) has expired", ageMilliseconds: Int64(-left) * 1000)]
    },
    FindingRule(
        code: "certificate-expiring", severity: .warning,
        meaning:
            "The TLS certificate or an authority in its chain expires within 14 days. Before the last quarter of its life this is a notice, "
            + "because short-lived certificates are renewed automatically.", nextStep: renewal
    ) { facts in
        guard let (name, left, lifetime) = facts.earliestCertificate, 1..<14 * 86_400 ~= left else { return [] }
        let evidence = "\(name) expires in " + String(roughMilliseconds: Int64(left) * 1000)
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
            + "this is a warning. For a quiet application, five that are half of all give a notice. "
            + "MOVED, ASK, NOSCRIPT, BUSYGROUP, VERMISMATCH, EXHAUSTED, LOADING and WRONGPASS do not count, nor does an "
            + "unknown subcommand of CLIENT.",
        nextStep:
            "unless another finding explains the error, correct that client or its ACL user; see all errors: a2 console @NODE INFO errorstats",
        check: failingCommands),
    FindingRule(
        code: "writes-uncertain", severity: .notice, timing: .lingering(seconds: 20),
        meaning: "The node has answered UNCERTAIN: these writes may or may not have taken effect.",
        nextStep: "unless a node was restarted or another finding explains it, check the links: a2 console :lag"
    ) { .when($0.recent[.uncertainWrites] > 0, countText($0.recent[.uncertainWrites], "request") + " got UNCERTAIN") },
    FindingRule(
        code: "script-slow", severity: .warning,
        meaning: "A script has run for more than a second, and the commands for its partitions wait.",
        nextStep: "end it, which rolls its writes back: a2 console @NODE SCRIPT KILL", check: slowScript),
    FindingRule(
        code: "loop-stalled", severity: .critical, timing: .after(seconds: 1),
        meaning: "A thread has not served its clients for two seconds.",
        nextStep: "check for swapping and a lack of CPU, and look for a slow command: a2 console :slow"
    ) { .when($0.readings.hasStalledLoop, "a thread does not serve its clients") },
    FindingRule(
        code: "latency-high", severity: .warning,
        meaning: "Three or more commands of over 25 ms each have together taken a fifth of the last ten seconds.",
        nextStep: "replace those commands by ones that work in parts, such as SCAN; see them: a2 console :slow",
        check: highLatency),
    FindingRule(
        code: "overloaded", severity: .warning, timing: .after(seconds: 3),
        meaning: "The threads that serve clients were busy for 95% of the last ten seconds, so requests queue.",
        nextStep: "raise threads, or send clients to other nodes; see the busiest: a2 console :clients --by rate"
    ) { facts in
        let capacity = Int(facts.recent.milliseconds) * 1000 * facts.node.identity.loopCount
        let used = facts.recent[.loopCPUMicroseconds]
        return .when(
            capacity > 0 && used > capacity / 20 * 19, "its threads are \(percentText(used, of: capacity)) busy")
    },
    FindingRule(
        code: "clients-waiting", severity: .warning,
        meaning: "A request has waited for three seconds, or one in a hundred has waited for half a second in four of "
            + "the last ten seconds. From ten seconds on this is critical. A wait that the client asks for, as with BLPOP, "
            + "does not count.",
        nextStep: "the finding names what they wait for, and the command that ends or explains it",
        check: waitingClients),
    FindingRule(
        code: "cache-thrashing", severity: .warning, timing: .after(seconds: 3),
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
            case let age = facts.steadyMilliseconds - flush.milliseconds, age < 600_000
        else { return [] }
        return [Observation(evidence: "a client has run FLUSHALL or FLUSHDB", ageMilliseconds: age)]
    },
    FindingRule(
        code: "hot-key", severity: .notice,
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
        code: "big-key", severity: .notice,
        meaning: "One key outside the strong keyspaces has a quarter of the node's data, and at least 4 MB.",
        nextStep: "trim or split the key; see what else fills the memory: a2 console :memory"
    ) { facts in
        let total = facts.node.memory.dataBytes
        guard let key = facts.node.health.bigKeys.dominant(dataBytes: total) else { return [] }
        let evidence = "one key has \(String(humanBytes: key.bytes)), \(percentText(key.bytes, of: total)) of the data"
        return [Observation(evidence: evidence + databaseText(key.database), key: key.name)]
    },
]

private let renewal =
    "replace tls-cert-file and tls-key-file. If a2 cluster made them, and clients can get a new CA within a day: "
    + "a2 cluster rotate certificates"
private let clientsAdvice =
    "raise maxclients, or set timeout to close idle clients; first look for a leak: a2 console :clients --by idle"

func databaseText(_ database: Int) -> String { database == 0 ? "" : ", in database \(database)" }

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
    let evidence = "it has all \(limit) clients that maxclients allows\(facts.busiestOrigin)"
    return [Observation(evidence: evidence + (refused.map { "; " + $0 } ?? ""))]
}

@Sendable
private func failingCommands(_ facts: HealthFacts) -> [Observation] {
    let failures = facts.recent.failures
    let total = facts.recent[.commands] + facts.recent[.forwardedRequests]
    let isFrequent = failures.total >= max(20, total / 20)
    guard isFrequent || failures.total >= max(5, total / 2), let (text, count) = facts.commonestFailure else {
        return []
    }
    let evidence =
        "\(percentText(failures.total, of: total)) of its commands fail: \(count) \(text) \(facts.recentText)"
    return [
        Observation(
            evidence: evidence, severity: !isFrequent ? .notice : failures.total * 2 >= total ? .critical : .warning)
    ]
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
            nextStep: "end it, which rolls its writes back: " + facts.console("\(script.kind) KILL".uppercased()),
            key: hasKey ? Array(script.words[3].prefix(200)) : nil, ageMilliseconds: age)
    ]
}

@Sendable
private func highLatency(_ facts: HealthFacts) -> [Observation] {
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

    /// The most frequent recent error, as in "WRONGTYPE for INCR of user shop", and its count. Nil if there was none.
    var commonestFailure: (text: String, count: Int)? {
        guard let (most, count) = recent.failures.first else { return nil }
        let row = CommandTable.shared.allRows.first { $0.pointee.index == most.row }
        // Hide a script's error code, because the script chooses it and may put a stored value there.
        let code = row?.pointee.flags.contains(.runsScript) == true ? "errors" : Array(most.code.prefix(32)).text
        return (code + (row.map { " for " + $0.pointee.fullName.uppercased() } ?? "") + userText(most.user), count)
    }

    /// The certificate that expires first in the node's chain.
    fileprivate var earliestCertificate: (name: String, secondsLeft: Int, lifetimeSeconds: Int)? {
        let own = readings.certificate.map { ("its TLS certificate", $0.secondsLeft, $0.lifetimeSeconds) }
        guard let issuer = readings.issuer, issuer.secondsLeft < (own?.1 ?? .min) else { return own }
        let name = "the authority \(Culprit.escaped(Array(issuer.name.utf8))) in its TLS chain"
        return (name, issuer.secondsLeft, issuer.lifetimeSeconds)
    }

    /// The cause of the clients' wait, and the next step.
    fileprivate func explanation(of cause: WaitCause) -> (awaited: String, nextStep: String) {
        switch cause {
        case .pause:
            ("the end of a CLIENT PAUSE", "unless a switch-over needs the pause, end it: " + console("CLIENT UNPAUSE"))
        case .disk: ("the disk", "check the load of the disk; see its syncs: " + console("INFO persistence"))
        case .throttle: ("a peer that is behind", "see which peer that is: a2 console :lag")
        case .script: ("a script", "see the scripts that have taken long: a2 console :slow")
        case .held: ("a switch of their keys, or slow subscribers", "see what has begun: a2 console :events")
        case .scan: ("a scan of all keys", "use SCAN instead of KEYS; see who waits: a2 console :clients --blocked")
        case .tier:
            ("values in the tier", "raise maxmemory, or use a faster disk; see its reads: " + console("INFO tier"))
        case .quorum: ("a quorum of the copies", "see which peer is slow: a2 console :lag")
        case .otherNode:
            ("the voters of a strong keyspace, or the home of a key", "see which peer is slow: a2 console :lag")
        case .otherServer: ("the target of MIGRATE", "check that server; see who waits: a2 console :clients")
        case .execution: ("slow commands", "see them: a2 console :slow")
        }
    }
}

@Sendable
private func waitingClients(_ facts: HealthFacts) -> [Observation] {
    if let oldest = facts.readings.oldestWait, oldest.milliseconds >= 3000 {
        let (awaited, nextStep) = facts.explanation(of: oldest.cause)
        return [
            Observation(
                evidence: "\(countText(oldest.clientCount, "client")) without a reply; the first has waited "
                    + "\(String(roughMilliseconds: oldest.milliseconds)) for \(awaited)",
                nextStep: nextStep, severity: oldest.milliseconds >= 10_000 ? .critical : .warning,
                ageMilliseconds: oldest.milliseconds)
        ]
    }
    let long = facts.recent.longWaits
    guard facts.recent.slowPeriodCount >= 4, let cause = long.first?.value else { return [] }
    let (awaited, nextStep) = facts.explanation(of: cause)
    let share = percentText(long.total, of: Int(clamping: facts.recent.waits.calls))
    let evidence =
        "\(long.total) requests (\(share)) waited over \(WaitCause.longMilliseconds) ms \(facts.recentText), for \(awaited)"
    return [Observation(evidence: evidence, nextStep: nextStep)]
}
