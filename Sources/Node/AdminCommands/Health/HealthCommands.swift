/// A2.HEALTH and A2.REPORT, and the type of the rules from which all findings come.
import A2Base
import A2Commands
import A2Health
import A2Keyspace
import A2NodeState
import A2Options
import A2RESP
import Synchronization

private let flags: CommandFlags = [.admin, .noScript, .loading, .stale, .allowBusy, .informative, .relayable]

let healthCommands: [Command] = [
    Command(
        name: "A2.HEALTH", arity: 1, impact: .reads, flags: flags.union(.servesJoin),
        summary:
            "Reports the findings of this node and of the peers that it hears: code, severity, since when, evidence and next step. See a2-health(7).",
        since: "0.10.0", group: "a2", complexity: "O(N) for N members.",
        conflict: "the reports of peers are up to a few seconds old", tips: "nondeterministic_output", handler: health),
    Command(
        name: "A2.REPORT", arity: 1, impact: .reads, flags: flags.union(.readsAllKeys),
        summary:
            "Returns this node's settings, recent log, slow log and the note of its last crash as texts without secrets or values, for a2 report. Requires read access to all keys.",
        since: "0.10.0", group: "a2", complexity: "O(N) for N lines.", conflict: "covers only this node",
        tips: "nondeterministic_output", handler: report),
]

/// One kind of finding. Its entry in a2-health(7) and its alert follow from the row.
public struct FindingRule: Sendable {
    public let code: Finding.Code
    public let severity: Finding.Severity
    public var timing = FindingHistory.Timing.immediate
    /// See `Finding.isShared`.
    var isShared = false
    public let meaning: String
    /// The advice. A shell command comes last, after a colon, and its drawbacks come before it; see `Finding.remedy`.
    /// @NODE stands for the node that reports the finding, and PEER for the finding's subject.
    public let nextStep: String
    let check: @Sendable (HealthFacts) -> [Observation]

    /// All rules. Their order ranks the findings of one severity, so causes are listed before their symptoms.
    public static let all =
        crashRules + resourceRules + replicationRules + placementRules + conflictRules + trendRules + clientRules
        + fleetRules + symptomRules

    func findings(_ facts: HealthFacts) -> [(Finding, FindingHistory.Timing)] {
        check(facts).map { seen in
            let names = ["@NODE": "@" + facts.name, "PEER": seen.subject]
            let usual = nextStep.split(separator: " ").map { names[String($0)]?.shellWord ?? String($0) }
            var finding = Finding(
                code, seen.severity ?? severity, node: facts.name, evidence: seen.evidence,
                nextStep: seen.nextStep ?? usual.joined(separator: " "))
            finding.subject = seen.subject
            finding.sinceUnixMilliseconds = facts.unixMilliseconds - seen.ageMilliseconds
            finding.key = seen.key
            finding.isShared = seen.isShared ?? isShared
            return (finding, seen.timing ?? timing)
        }
    }
}

extension Node {
    /// Protected mode refuses the clients of other machines.
    var refusesRemoteClients: Bool { settings.flag(.protectedMode) && users.standard.admitsAll }

    /// Measures the last period, and publishes a report for the peers. Call once a second.
    public func sampleHealth(unixMilliseconds: Int64) {
        let now = process.monotonicTime()
        let latency = statistics.applicationSum
        let totals = RecentActivity.Totals(counts: activityTotals(latency), latency: latency, waits: statistics.waits)
        let failures = statistics.loops.map { $0.takeFailures() }
        let second = health.activity.withLock { activity in
            for ofLoop in failures { activity.open.failures.merge(ofLoop) }
            activity.closePeriod(totals, now: now)
            return activity.lastSecond
        }
        var facts = HealthFacts(self, unixMilliseconds: unixMilliseconds)
        facts.noteSymptoms(of: second)
        let free = Forecast.Resource.allCases.map(facts.free)
        health.forecasts.withLock { forecasts in
            for index in forecasts.indices { forecasts[index].forecast.note(free: free[index], now: now) }
        }
        health.publish(facts.judge())
    }

    private func activityTotals(_ commands: LoopStatistics.Row) -> [RecentActivity.Counter: UInt64] {
        let readings = process.readings()
        let report = cluster.withLock { $0 }
        let forwarded = UInt64(cluster.routing.forwardedRequests.load(ordering: .relaxed))
        let uncertainStrong = UInt64(cluster.keyspaces.uncertainErrors.load(ordering: .relaxed))
        let uncertainSpread = UInt64(cluster.routing.uncertainErrors.load(ordering: .relaxed))
        let counts = statistics.counts
        let oversleptTicks = statistics.loops.reduce(0) { $0 &+ $1.oversleptTicks } / UInt64(max(identity.loopCount, 1))
        return [
            .hits: counts.keyspaceHits, .misses: counts.keyspaceMisses, .evictions: counts.evictedKeys,
            .commands: commands.calls + commands.rejected, .forwardedRequests: forwarded,
            .commandTicks: commands.ticks, .clientBytes: readings.inputBytes &+ readings.outputBytes,
            .oversleptMicroseconds: statistics.tickRate.microseconds(oversleptTicks),
            .connections: readings.connectionsReceived,
            .loopCPUMicroseconds: UInt64(clamping: readings.loopCPUMicroseconds),
            .writesWithoutMemory: memory.writesRefused.load(ordering: .relaxed),
            .uncertainWrites: uncertainStrong + uncertainSpread + report.quorumUncertainWrites,
            .forks: report.forks, .framesAhead: report.framesAhead, .divergedKeys: report.divergedKeys,
            .clusterConflicts: report.clusterConflicts, .supersededContacts: report.supersededContacts,
            .outsiderContacts: report.outsiderContacts,
            .blockingLoadMicroseconds: memory.tier?.statistics.blockingMicroseconds ?? 0,
        ]
    }

    /// This node's report, made now so that a script sees the effect of its last step, and then those of the peers.
    func healthReports(unixMilliseconds: Int64) -> [NodeHealth] {
        let facts = HealthFacts(self, unixMilliseconds: unixMilliseconds)
        var own = facts.judge()
        own.remarks = facts.loadRemarks
        return [own] + facts.peerHealth
    }
}

@Sendable
private func health(_ call: inout Invocation) throws(CommandError) {
    let reports = call.node.healthReports(unixMilliseconds: call.nowMilliseconds)
    let cluster = ClusterHealth(answers: [reports])
    let showsKeys = call.session.user.access?.readsAllKeys ?? true
    call.reply.map(3)
    call.reply.field("healthy", cluster.isHealthy ? 1 : 0)
    call.reply.findings(cluster.findings, showsKeys: showsKeys)
    call.reply.bulk("nodes")
    call.reply.array(reports.count)
    for report in reports {
        call.reply.map(5)
        call.reply.field("name", report.name)
        call.reply.field("region", report.region)
        call.reply.findings(report.findings, showsKeys: showsKeys)
        call.reply.bulk("figures")
        call.reply.map(report.figures.count)
        for (name, figure) in report.figures.sorted(by: <) {
            call.reply.bulk(name)
            call.reply.integer(figure)
        }
        call.reply.findings(report.remarks, as: "remarks", showsKeys: showsKeys)
    }
}

extension ReplyWriter {
    fileprivate mutating func findings(_ findings: [Finding], as label: StaticString = "findings", showsKeys: Bool) {
        bulk(label)
        array(findings.count)
        for finding in findings {
            map(10)
            field("code", finding.code.description)
            field("severity", finding.severity.rawValue)
            bulk("nodes")
            array(finding.nodes.count)
            for name in finding.nodes { bulk(name) }
            field("subject", finding.subject)
            field("since-ms", finding.sinceUnixMilliseconds)
            field("evidence", finding.evidence)
            field("next", finding.nextStep)
            field("shared", finding.isShared ? 1 : 0)
            bulk("key")
            if showsKeys, let key = finding.key { bulk(bytes: key) } else { null() }
            bulk("cause")
            if let cause = finding.cause { bulk(bytes: Array(cause.description.utf8)) } else { null() }
        }
    }
}

/// A2.REPORT. Secrets are redacted here, not in the tool, so that none crosses the network, whatever the tool's
/// version.
@Sendable
private func report(_ call: inout Invocation) throws(CommandError) {
    let log = call.node.process.events().map { event in
        let isOfScript = event.text.hasPrefix(RecentEvents.scriptPrefix)
        let text = isOfScript ? RecentEvents.scriptPrefix + "(redacted)" : event.text
        return "\(String(unixMilliseconds: event.unixMilliseconds)) \(event.level) \(text)\n"
    }
    let slowLog = call.node.statistics.slowLog.latest(1000).map { entry in
        "\(String(unixMilliseconds: entry.unixSeconds * 1000)) \(entry.amount) us \(entry.commandName) "
            + "client=\(entry.clientAddress.text)\n"
    }
    call.reply.map(4)
    call.reply.field("crash", call.node.health.crash.withLock { $0.note })
    call.reply.field("settings", call.node.settings.report)
    call.reply.field("log", log.joined())
    call.reply.field("slowlog", slowLog.joined())
}

extension SlowLog.Entry {
    /// The command's name with its subcommand; "?" if unknown. It comes from the command table, so it contains no
    /// client data.
    var commandName: String {
        guard let row = arguments.first?.withView({ CommandTable.shared.find($0) }) else { return "?" }
        let second = row.pointee.isContainer ? arguments.dropFirst().first : nil
        return (second?.withView { row.pointee.subcommand(named: $0) } ?? row).pointee.fullName.uppercased()
    }
}
