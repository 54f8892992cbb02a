/// The findings and remarks that follow from how the load develops: what will run out, and what has changed.
import A2Base
import A2Commands
import A2Health
import A2Keyspace
import A2NodeState
import A2Options

let trendRules: [FindingRule] = [
    FindingRule(
        code: "running-out", severity: .warning, isShared: true,
        meaning:
            "The node's free memory, disk space, connections or open files have shrunk steadily, and will be used up: "
            + "within minutes after a trend of 12 seconds, and within a day after one of 16 minutes. With more than ten "
            + "minutes left this is a notice. A cache that evicts, and history that the node can drop, do not count.",
        nextStep: "stop the growth that the finding names, or raise that limit", check: shortages),
    FindingRule(
        code: "consumers-stopped", severity: .warning,
        meaning:
            "A consumer group has delivered nothing for ten seconds, while entries were added to its stream. In the "
            + "first minute this is a notice.",
        nextStep: "start its consumers, or remove the group with XGROUP DESTROY; see all queues: a2 console :queues"
    ) { facts in
        facts.node.health.idleGroups.stopped(nowMilliseconds: facts.steadyMilliseconds).prefix(3).map { group in
            let age = facts.steadyMilliseconds - group.sinceMilliseconds
            return Observation(
                evidence: "no consumer of a group reads, and \(group.unreadCount) entries wait in the stream"
                    + databaseText(group.database),
                severity: age < 60_000 ? .notice : .warning, key: group.key, ageMilliseconds: age)
        }
    },
]

extension HealthFacts {
    /// The amount left of a resource; nil if it cannot run out. Memory and disk are also nil while the node is fetching
    /// its data, because it then grows fast, but not for long.
    func free(_ resource: Forecast.Resource) -> Int? {
        if resource.isInBytes, node.isLoading || cluster.freshness != .current || (placement?.misplacedCount ?? 0) > 0 {
            return nil
        }
        return switch resource {
        case .memory: freeMemoryBytes
        case .disk: reclaimableDiskBytes
        case .connections: settings.integer(.maxclients) - readings.connectedClients
        case .descriptors: node.process.freeDescriptorCount()
        }
    }

    /// The command, the client and the key or prefix that have most of a measure in the last ten seconds.
    fileprivate func contributor(to measure: LoadSample.Measure) -> (text: String, key: [UInt8]?) {
        let samples = recent.samples
        let row = samples.largest(measure, by: \.row)
        let command = CommandTable.shared.allRows.first { $0.pointee.index == row }?.pointee.fullName.uppercased()
        let client = samples.largest(measure, by: \.client).map { "from " + $0.text }
        let key = samples.largest(measure, by: \.key) ?? samples.largest(measure, by: \.prefix)
        let parts = [
            command.map { "by " + $0 }, client,
            key.map { $0.last == UInt8(ascii: "*") ? "for one prefix" : "for one key" },
        ].compactMap(\.self)
        return (parts.isEmpty ? "" : ", mostly " + parts.joined(separator: " "), key)
    }
}

@Sendable
private func shortages(_ facts: HealthFacts) -> [Observation] {
    let found = facts.node.health.forecasts.withLock { $0 }.compactMap { resource, forecast in
        forecast.shortage.map { (resource: resource, shortage: $0) }
    }
    // Each connection takes a descriptor, so only the earlier of these two limits matters.
    let counted = found.filter { !$0.resource.isInBytes }.min {
        $0.shortage.leftMilliseconds < $1.shortage.leftMilliseconds
    }
    return found.filter { $0.resource.isInBytes || $0.resource == counted?.resource }.map { resource, shortage in
        let rate = resource.isInBytes ? String(humanBytes: shortage.lossPerMinute) : "\(shortage.lossPerMinute)"
        var cause: (text: String, key: [UInt8]?) = (facts.busiestOrigin, nil)
        // Blame the clients' writes only if they make up at least a twentieth of the loss: another program may fill the
        // disk.
        let writtenBytes = facts.recent.samples.reduce(0) { $0 + $1[.writtenBytes] }
        let isByWrites = writtenBytes * 60_000 * 20 > Double(shortage.lossPerMinute) * Double(facts.recent.milliseconds)
        if resource.isInBytes { cause = isByWrites ? facts.contributor(to: .writtenBytes) : ("", nil) }
        let (limit, nextStep) =
            switch resource {
            case .memory: ("its memory is full", memoryAdvice)
            case .disk: ("its disk is full", diskAdvice)
            case .connections: ("it reaches maxclients", leakAdvice)
            case .descriptors: ("it reaches its limit of open files", leakAdvice)
            }
        return Observation(
            evidence:
                "\(limit) in \(String(roughMilliseconds: shortage.leftMilliseconds)), at \(rate) more a minute\(cause.text)",
            subject: resource.rawValue, nextStep: nextStep,
            severity: shortage.leftMilliseconds < 600_000 ? .warning : .notice, key: cause.key)
    }
}

private let leakAdvice =
    "correct the client that leaves connections open, or set timeout to close idle ones; see them: a2 console :clients --by idle"

extension HealthFacts {
    /// A rate has changed sharply if it is this many times larger or smaller.
    private static let sharpFactor = 4.0

    /// Compares the load with the usual one. These remarks explain an incident, but are none by themselves.
    var loadRemarks: [Finding] {
        guard let (usual, present) = node.health.activity.withLock({ $0 }).change else { return [] }
        var remarks: [Finding] = []
        func add(_ subject: String, _ evidence: String, _ cause: (text: String, key: [UInt8]?), see view: String) {
            var remark = Finding(
                .loadChanged, .notice, node: name, evidence: evidence + cause.text, nextStep: "see: a2 console " + view)
            remark.subject = subject
            remark.key = cause.key
            remarks.append(remark)
        }
        // Costs are expected to grow in proportion to the requests, so only a rise beyond that is remarkable.
        let growth = usual.requests < 1 ? 1 : max(present.requests / usual.requests, 1)
        func hasRisen(_ rate: KeyPath<RecentActivity.Level, Double>, above floor: Double, per growth: Double = 1)
            -> Bool
        {
            present[keyPath: rate]
                >= max(floor, usual[keyPath: rate] * Self.sharpFactor, usual[keyPath: rate] * growth * 2)
        }
        func rates(_ rate: KeyPath<RecentActivity.Level, Double>, _ text: (Int) -> String = { "\($0)" }) -> String {
            "from \(text(Int(min(usual[keyPath: rate], 1e18)))) to \(text(Int(min(present[keyPath: rate], 1e18))))"
        }
        let hasMoreRequests = hasRisen(\.requests, above: 200)
        if hasMoreRequests {
            add(
                "requests", "requests rose \(rates(\.requests)) a second", contributor(to: .requests),
                see: ":clients --by rate")
        } else if usual.requests >= max(10, present.requests * Self.sharpFactor) {
            let client = usual.busiestClient.map { "; the busiest client was at " + $0.text } ?? ""
            add("requests", "requests fell \(rates(\.requests)) a second", (client, nil), see: ":clients --by idle")
        }
        if hasMoreRequests, usual.requests < 1 { return remarks }
        let coreTicks = Double(node.statistics.tickRate.ticks(microseconds: 1_000_000))
        if hasRisen(\.ticks, above: coreTicks / 10, per: growth) {
            let shares = rates(\.ticks) { percentText($0, of: Int(coreTicks)) }
            add("cpu", "the time of commands rose \(shares) of a core", contributor(to: .ticks), see: ":slow")
        }
        if hasRisen(\.bytes, above: 0x1p21, per: growth), recent.samples.contains(where: { $0[.bytes] > 0 }) {
            let amounts = rates(\.bytes) { String(humanBytes: $0) }
            add("bytes", "the traffic of clients rose \(amounts) a second", contributor(to: .bytes), see: ":hot")
        }
        if hasRisen(\.errors, above: 5, per: growth) {
            let cause = (commonestFailure.map { ", mostly " + $0.text } ?? "", [UInt8]?.none)
            add("errors", "errors rose \(rates(\.errors)) a second", cause, see: "@\(name.shellWord) INFO errorstats")
        }
        if let before = usual.hitPercent, let now = present.hitPercent, before - now >= 30 {
            add("hit-rate", "the hit rate fell from \(before)% to \(now)%", contributor(to: .misses), see: ":hot")
        }
        return remarks
    }
}

extension RecentActivity.Level {
    /// The percentage of reads that found their key; nil for fewer than 10 reads.
    fileprivate var hitPercent: Int? { hits + misses < 10 ? nil : Int(hits * 100 / (hits + misses)) }
}
