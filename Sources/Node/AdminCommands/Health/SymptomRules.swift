/// The findings about what clients get: latency, errors and lag. They are reported whether or not a cause is known.
///
/// `Symptom` decides for all three whether a change is sharp and lasting. A few acute cases do not wait for it.
import A2Base
import A2Commands
import A2Health
import A2NodeState

private let sharply =
    "for most of the last ten seconds four times the normal of the last ten minutes. A node that has no normal yet is "
    + "compared with the others, and a change becomes the new normal after an hour."

let symptomRules: [FindingRule] = [
    FindingRule(
        code: .replicationLag, severity: .warning,
        meaning: "The node is behind a peer, so its clients read old values. The lag is five seconds, or it is half a "
            + "second and " + sharply,
        nextStep:
            "check the network between the two nodes, and the load and the clocks of both; see all links: a2 console :lag",
        check: laggingLinks),
    FindingRule(
        code: .clientsWaiting, severity: .warning,
        meaning: "The node answers late. A request has waited for three seconds, or the mean wait is half a second. Or "
            + "the mean is 25 ms or the 99th percentile 150 ms, and " + sharply + " A wait of ten seconds is critical, "
            + "and so is a thread that does not run for two. A wait that the client asks for, as with BLPOP, does not "
            + "count.",
        nextStep: "the finding names what they wait for, and the command that ends or explains it",
        check: waitingClients),
    FindingRule(
        code: .commandsFailing, severity: .critical,
        meaning: "Commands of applications fail: in the last ten seconds at least 20 that are 5% of all, or half a "
            + "percent and " + sharply + " Below 50% this is a warning. Five that are half of a quiet application's "
            + "give a notice, and so does a single UNCERTAIN. MOVED, ASK, NOSCRIPT, BUSYGROUP, VERMISMATCH, EXHAUSTED, "
            + "LOADING and WRONGPASS do not count, nor does an unknown subcommand of CLIENT.",
        nextStep: "correct that client or its ACL user; see all errors: a2 console @NODE INFO errorstats",
        check: failingCommands),
]

// MARK: Readings

extension HealthFacts {
    /// Gives each symptom its reading of the second that has just ended.
    mutating func noteSymptoms(of second: RecentActivity.Period) {
        let lags = peers.map { $0.isInTouch && $0.incoming == .up ? $0.lagMilliseconds.map(Double.init) : nil }
        var readings = peers.indices.map { place in
            let others = lags.indices.compactMap { $0 == place ? nil : lags[$0] }
            return (
                Symptom.Measure.lag(behind: peers[place].replica),
                Symptom.Reading(lags[place], elsewhere: median(others))
            )
        }
        readings += waitReadings(of: second) + [(.errors, errorReading(of: second))]
        let now = monotonicTime
        changes = node.health.symptoms.withLock { [readings] symptoms in
            for (measure, reading) in readings {
                symptoms[measure, default: Symptom(of: measure)].note(reading, now: now)
            }
            // Forget the links of former members.
            if symptoms.count > readings.count {
                symptoms = symptoms.filter { measure, _ in readings.contains { $0.0 == measure } }
            }
            return symptoms.compactMapValues(\.change)
        }
    }

    private func waitReadings(of second: RecentActivity.Period) -> [(Symptom.Measure, Symptom.Reading)] {
        func meanMilliseconds(_ waits: LoopStatistics.Row) -> Double? {
            waits.calls == 0 ? nil : Double(node.statistics.tickRate.microseconds(waits.ticks / waits.calls)) / 1000
        }
        let local = second.waitSum { !$0.isRemote }
        // The percentile is the upper bound of a bucket that begins at half of it.
        let longest = local.calls == 0 ? nil : 0.75 * node.statistics.percentile(99, local) / 1000
        let ofPeers = median(peerReports.values.compactMap { $0.health.figures["p99-us"].map { Double($0) / 1000 } })
        let roundTrip = Double(peers.compactMap(\.roundTripMilliseconds).max() ?? 0)
        return [
            (.wait(isRemote: false), Symptom.Reading(meanMilliseconds(local), elsewhere: ofPeers)),
            (.longestWaits, Symptom.Reading(longest, elsewhere: ofPeers)),
            (
                .wait(isRemote: true),
                Symptom.Reading(meanMilliseconds(second.waitSum(where: \.isRemote)), unavoidable: roundTrip)
            ),
        ]
    }

    private func errorReading(of second: RecentActivity.Period) -> Symptom.Reading {
        let failed = second.failures.total
        let ofPeers = peerReports.values.map(\.health.figures).compactMap { figures -> Double? in
            guard let commands = figures["commands-per-second"], commands > 0 else { return nil }
            return Double(figures["errors-per-second"] ?? 0) * 100 / Double(commands)
        }
        let total = max(second.requestCount, failed)
        return Symptom.Reading(total == 0 ? nil : Double(failed) * 100 / Double(total), elsewhere: median(ofPeers))
    }
}

private func median(_ values: [Double]) -> Double? { values.isEmpty ? nil : values.sorted()[values.count / 2] }

// MARK: Findings

private func durationText(milliseconds: Double) -> String {
    if milliseconds >= 10_000 { return String(roughMilliseconds: Int64(min(milliseconds, 1e15))) }
    if milliseconds >= 1000 { return String(fixed: milliseconds / 1000, decimals: 1) + " s" }
    return milliseconds < 1 ? "under 1 ms" : "\(Int(milliseconds)) ms"
}

extension Symptom.Change {
    /// ", and usually 60 ms".
    fileprivate func comparison(others: String, _ text: (Double) -> String) -> String {
        switch reference {
        case .own(let value): ", and usually " + text(value)
        case .elsewhere(let value): ", and \(others) " + text(value)
        case nil: ""
        }
    }
}

@Sendable
private func laggingLinks(_ facts: HealthFacts) -> [Observation] {
    facts.peers.compactMap { peer in
        guard peer.isInTouch, peer.incoming == .up, let change = facts.changes[.lag(behind: peer.replica)] else {
            return nil
        }
        return Observation(
            evidence: "it is \(durationText(milliseconds: change.value)) behind \(peer.name)"
                + change.comparison(others: "behind its other peers", durationText),
            subject: peer.name, ageMilliseconds: facts.monotonicTime - change.since)
    }
}

@Sendable
private func waitingClients(_ facts: HealthFacts) -> [Observation] {
    func waiting(for cause: WaitCause, _ evidence: (_ awaited: String) -> String) -> Observation {
        let (awaited, nextStep) = facts.explanation(of: cause)
        return Observation(evidence: evidence(awaited), subject: cause.name, nextStep: nextStep)
    }
    var found: [Observation] = []
    if let oldest = facts.readings.oldestWait, oldest.milliseconds >= 3000 {
        var seen = waiting(for: oldest.cause) {
            "\(countText(oldest.clientCount, "client")) without a reply; the first has waited "
                + "\(String(roughMilliseconds: oldest.milliseconds)) for \($0)"
        }
        seen.severity = oldest.milliseconds >= 10_000 ? .critical : .warning
        seen.ageMilliseconds = oldest.milliseconds
        found.append(seen)
    }
    if facts.readings.hasStalledLoop, found.first?.subject != WaitCause.execution.name {
        var seen = waiting(for: .execution) { _ in "a thread does not serve its clients" }
        seen.severity = .critical
        seen.timing = .after(seconds: 1)
        found.append(seen)
    }
    for measure in [Symptom.Measure.wait(isRemote: false), .longestWaits, .wait(isRemote: true)] {
        // The cause is the one for which clients have waited longest in all.
        let causes = facts.recent.waits.filter { $0.key.isRemote == (measure == .wait(isRemote: true)) }
        guard let change = facts.changes[measure],
            let cause = causes.max(by: { ($0.value.ticks, $0.key.rawValue) < ($1.value.ticks, $1.key.rawValue) })?.key,
            !found.contains(where: { $0.subject == cause.name })
        else { continue }
        let requests = measure == .longestWaits ? "one request in a hundred waits" : "requests wait on average"
        var seen = waiting(for: cause) {
            "\(requests) \(durationText(milliseconds: change.value)) for \($0)"
                + change.comparison(others: "on the other nodes", durationText)
        }
        seen.ageMilliseconds = facts.monotonicTime - change.since
        found.append(seen)
    }
    return found
}

@Sendable
private func failingCommands(_ facts: HealthFacts) -> [Observation] {
    let failures = facts.recent.failures
    let total = facts.recent.requestCount
    let isFrequent = failures.total >= max(20, total / 20)
    let hasChanged = facts.changes[.errors] != nil
    var found: [Observation] = []
    if isFrequent || hasChanged || failures.total >= max(5, total / 2), let (most, count) = failures.first {
        let share = failures.total * 100 < total ? "under 1%" : percentText(failures.total, of: total)
        var seen = most.observation(head: "\(share) of its commands fail: \(count) \(facts.recentText)")
        seen.severity =
            isFrequent && failures.total * 2 >= total ? .critical : isFrequent || hasChanged ? .warning : .notice
        found.append(seen)
    }
    if case let count = facts.recent[.uncertainWrites], count > 0, found.first?.subject != "UNCERTAIN" {
        found.append(
            Observation(
                evidence: countText(count, "request") + " got UNCERTAIN, and may or may not have taken effect",
                subject: "UNCERTAIN", nextStep: linksAdvice, severity: .notice, timing: .lingering(seconds: 20)))
    }
    return found
}

private let linksAdvice = "unless a node was restarted, check the links: a2 console :lag"

extension CommandFailure {
    /// Names the error, its command and its client after `head`.
    fileprivate func observation(head: String) -> Observation {
        let origin = (client.map { " from " + $0.text } ?? "") + (user?.text == "default" ? "" : userText(user))
        let name = Array(code.prefix(32)).text
        let error = name == "ERR" && !text.isEmpty ? "'\(Array(text.prefix(100)).text)'" : name
        switch command {
        case .unknown(let unknown) where name == "ERR":
            return Observation(
                evidence: "\(head)\(origin) were for an unknown command", subject: name,
                nextStep: "correct that client. To find a substitute, run a2 help COMMAND", key: unknown)
        case .unknown, .forwarded:
            return Observation(evidence: "\(head) got \(error)\(origin)", subject: name, nextStep: advice)
        case .row(let index):
            let row = CommandTable.shared.allRows.first { $0.pointee.index == index }
            let command = row?.pointee.fullName.uppercased() ?? ""
            // Hide a script's error, because the script chooses it and may put a stored value there.
            if row?.pointee.flags.contains(.runsScript) == true {
                return Observation(evidence: "\(head) got an error for \(command)\(origin)")
            }
            return Observation(
                evidence: "\(head) got \(error) for \(command)\(origin)", subject: name, nextStep: advice)
        }
    }

    /// The next step for an error that is not the client's fault.
    private var advice: String? {
        ["NOQUORUM", "UNCERTAIN", "CLUSTERDOWN"].contains(code.text)
            ? linksAdvice : code.text == "OOM" ? memoryAdvice : nil
    }
}

extension HealthFacts {
    /// The cause of the clients' wait, and the next step.
    fileprivate func explanation(of cause: WaitCause) -> (awaited: String, nextStep: String) {
        switch cause {
        case .pause:
            ("the end of a CLIENT PAUSE", "unless a switch-over needs the pause, end it: " + console("CLIENT UNPAUSE"))
        case .disk: ("the disk", "check the load of the disk; see its syncs: " + console("INFO persistence"))
        case .throttle: ("a peer that is behind", "see which peer that is: a2 console :lag")
        case .script: ("a script or a large command", "see those that have taken long: a2 console :slow")
        case .held: ("a switch of their keys, or slow subscribers", "see what has begun: a2 console :events")
        case .scan: ("a scan of all keys", "use SCAN instead of KEYS; see who waits: a2 console :clients --blocked")
        case .tier:
            ("values in the tier", "raise maxmemory, or use a faster disk; see its reads: " + console("INFO tier"))
        case .quorum: ("a quorum of the copies", "see which peer is slow: a2 console :lag")
        case .otherNode:
            ("the voters of a strong keyspace, or the home of a key", "see which peer is slow: a2 console :lag")
        case .otherServer: ("the target of MIGRATE", "check that server; see who waits: a2 console :clients")
        case .execution:
            (
                "its threads",
                "check the CPU and the swapping of its machine, and look for slow commands: a2 console :slow"
            )
        case .cpu: ("the CPU", starvationAdvice)
        }
    }
}
