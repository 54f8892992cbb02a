/// The findings and remarks that follow from how the load develops: what will run out, and what has changed.
import A2Base
import A2Commands
import A2Health
import A2Keyspace
import A2NodeState
import A2Options

let trendRules: [FindingRule] = [
    FindingRule(
        code: .runningOut, severity: .warning, isShared: true,
        meaning:
            "The node has used 90% of its memory, tier or connections; or less than a tenth of its disk and 16 GB is "
            + "free, or less than the next snapshot needs. Or its free memory, disk space, connections or open files "
            + "have shrunk steadily, and will be used up: within minutes after a trend of 12 seconds, and within a day "
            + "after one of 16 minutes. With more than ten minutes left that is a notice. A cache that evicts, and "
            + "history that the node can drop, do not count.",
        nextStep: "stop the growth that the finding names, or raise that limit"
    ) { facts in
        let trends = shortages(facts)
        let low = lowResources(facts).map { low in
            guard let trend = trends.first(where: { $0.subject == low.subject }) else { return low }
            return Observation(
                evidence: "\(low.evidence), and \(trend.evidence)", subject: low.subject, nextStep: trend.nextStep,
                key: trend.key)
        }
        return low + trends.filter { trend in !low.contains { $0.subject == trend.subject } }
    },
    FindingRule(
        code: .consumersStopped, severity: .warning,
        meaning:
            "Jobs wait in a list, a sorted set or a consumer group, and none has been taken for ten seconds, or for "
            + "twice the regular pause of its workers. A list or a sorted set counts as a queue once a client has "
            + "popped from it, or if its name has the word queue. This is a notice in the first minute, and while no "
            + "new jobs arrive.",
        nextStep: "start its workers, or delete the queue; see all queues: a2 console :queues"
    ) { facts in
        facts.node.health.queues.stopped(now: facts.monotonicTime).prefix(3).map { queue in
            let evidence =
                queue.isStream
                ? "no consumer of a group reads, and \(queue.depth) entries wait in the stream"
                : "no worker takes a job, and \(queue.depth) wait in the queue"
            return Observation(
                evidence: evidence + databaseText(queue.database),
                nextStep: queue.isStream
                    ? "start its consumers, or remove the group with XGROUP DESTROY; see all queues: a2 console :queues"
                    : nil,
                severity: queue.idleMilliseconds >= 60_000 && queue.isGrowing ? .warning : .notice, key: queue.key,
                ageMilliseconds: queue.idleMilliseconds)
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

private func lowResources(_ facts: HealthFacts) -> [Observation] {
    var found: [Observation] = []
    func add(_ subject: String, _ evidence: String, _ nextStep: String) {
        found.append(Observation(evidence: evidence, subject: subject, nextStep: nextStep))
    }
    if facts.freeMemoryBytes != nil, facts.isNearMemoryLimit, !facts.isMemoryFull {
        add("memory", "it has \(facts.memoryText)", memoryAdvice)
    }
    if let space = facts.disk.diskSpace, space.isLow, facts.node.diskGate == nil {
        let total = String(humanBytes: space.totalBytes)
        add("disk", "only \(String(humanBytes: space.freeBytes)) of \(total) is free on its disk", diskAdvice)
    }
    let limit = facts.settings.integer(.maxclients)
    if case let count = facts.readings.connectedClients, limit - limit / 10..<limit ~= count {
        add(
            "connections", "it has \(count) of the \(limit) clients that maxclients allows\(facts.busiestOrigin)",
            clientsAdvice)
    }
    if facts.node.memory.evictionPolicy == .noEviction, let tier = facts.node.memory.tier?.statistics,
        tier.liveBytes >= tier.liveBytesMax / 10 * 9, tier.liveBytes > 0 || tier.fileBytesMax == tier.fileBytes
    {
        let room = String(humanBytes: max(tier.liveBytesMax - tier.liveBytes, 0))
        add(
            "tier", "its tier has \(String(humanBytes: tier.liveBytes)) in use, and room for \(room) more",
            "free or enlarge its file system, restart the node with a larger tier-size, or delete keys")
    }
    return found
}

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
                >= max(floor, usual[keyPath: rate] * Symptom.sharpFactor, usual[keyPath: rate] * growth * 2)
        }
        func rates(_ rate: KeyPath<RecentActivity.Level, Double>, _ text: (Int) -> String = { "\($0)" }) -> String {
            "from \(text(Int(min(usual[keyPath: rate], 1e18)))) to \(text(Int(min(present[keyPath: rate], 1e18))))"
        }
        let hasMoreRequests = hasRisen(\.requests, above: 200)
        if hasRisen(\.evictions, above: 20) {
            add(
                "evictions", "evictions rose \(rates(\.evictions)) keys a second",
                contributor(to: .writtenBytes), see: ":memory")
        }
        if hasMoreRequests {
            add(
                "requests", "requests rose \(rates(\.requests)) a second", contributor(to: .requests),
                see: ":clients --by rate")
        } else if usual.requests >= max(10, present.requests * Symptom.sharpFactor) {
            let client = usual.busiestClient.map { "; the busiest client was at " + $0.text } ?? ""
            add("requests", "requests fell \(rates(\.requests)) a second", (client, nil), see: ":clients --by idle")
        }
        if hasMoreRequests, usual.requests < 1 { return remarks }
        let coreTicks = Double(node.statistics.tickRate.ticks(microseconds: 1_000_000))
        if hasRisen(\.ticks, above: coreTicks / 10, per: growth) {
            let shares = rates(\.ticks) { percentText($0, of: Int(coreTicks)) }
            add("cpu", "the time of commands rose \(shares) of a core", contributor(to: .ticks), see: ":slow")
        }
        let sampledBytes = recent.samples.reduce(0) { $0 + $1[.bytes] }
        if hasRisen(\.bytes, above: 0x1p21, per: growth), sampledBytes > 0 {
            let amounts = rates(\.bytes) { String(humanBytes: $0) }
            // The samples may have missed a few large replies, and would then blame the many small ones.
            let isExplained = sampledBytes * 4 >= Double(recent[.clientBytes])
            add(
                "bytes", "the traffic of clients rose \(amounts) a second",
                isExplained ? contributor(to: .bytes) : ("", nil), see: ":hot")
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
