/// The findings about a node's readiness, CPU, memory, disk and quotas, and about a Redis server that it follows.
import A2Base
import A2CRDT
import A2Commands
import A2Consensus
import A2Health
import A2Keyspace
import A2Membership
import A2NodeState
import A2Options
import Synchronization

let resourceRules: [FindingRule] = [
    FindingRule(
        code: .notReady, severity: .warning,
        meaning:
            "The node is loading its data, joining its cluster or catching up; or it lags, or loses packets.",
        nextStep: "wait, and see the progress: a2 console :events"
    ) { facts in
        // Use a text of our own, because the LOADING error that clients get mentions Redis.
        if facts.node.isLoading, facts.node.waitingText == nil {
            return [Observation(evidence: "it is loading its data")]
        }
        // Report only a node that is starting or behind. The other obstacles to service have findings of their own.
        guard let obstacle = facts.node.serviceVerdict().obstacle, [.starting, .behind].contains(obstacle.cause) else {
            return []
        }
        let advice: String? =
            if facts.cluster.stall == .packetLoss {
                "check its network interface, cable and switch"
            } else {
                nil
            }
        return [Observation(evidence: withoutCode(obstacle.text), nextStep: advice)]
    },
    FindingRule(
        code: .directoryLost, severity: .critical,
        meaning: "The data directory is gone or not writable. The node ends when it needs its next file.",
        nextStep:
            "mount it again or restore its permissions, and do not restart the node before that. If its files are "
            + "lost and it has no peer, save the data in its memory now: a2 snapshot save -o rescue.a2s"
    ) { facts in facts.disk.directoryFault.map { [Observation(evidence: "its data directory \($0)")] } ?? [] },
    FindingRule(
        code: "next-start-fails", severity: .warning,
        meaning:
            "The node's configuration file or TLS files have changed, and are invalid. It keeps running with the former "
            + "ones, but would not start again.",
        nextStep: "do not restart the node; correct that file, and the finding ends within ten seconds"
    ) { facts in
        facts.node.health.startObstacles.withLock { $0 }.sorted(by: <).map { kind, reason in
            Observation(evidence: "it could not start again with its \(kind): \(reason)", subject: kind)
        }
    },
    FindingRule(
        code: .cpuStarved, severity: .warning,
        meaning:
            "The process has had to wait for the CPU: twice for a second, or for 200 ms in five of the last ten seconds. "
            + "Its clients and peers find it slow or silent.", nextStep: starvationAdvice
    ) { facts in
        let recent = facts.recent
        return .when(
            (recent.lateCount >= 5 || recent.lateCount >= 2 && recent.lateMilliseconds >= 1600)
                && !facts.disk.diskIsSlow && facts.cluster.stall?.isOfDisk != true,
            "its process did not run for \(String(roughMilliseconds: recent.lateMilliseconds)) of the last "
                + String(roughMilliseconds: recent.milliseconds))
    },
    FindingRule(
        code: .writesRefused, severity: .critical,
        meaning: "The node rejects all writes, because of its clock or its membership.",
        nextStep: "see a2-replication(7), and its log: a2 console :events"
    ) { facts in
        guard let gate = facts.node.writeGate, !gate.text.hasPrefix("LOADING") else { return [] }
        return [Observation(evidence: withoutCode(gate.text))]
    },
    FindingRule(
        code: .quotasDenied, severity: .critical, timing: .after(seconds: 10),
        meaning:
            "The node denies all requests to strict rate limits. Either it is new and some node has not released a share "
            + "for it, or it reaches no majority. As a warning: it denies some, while a member that it cannot reach holds "
            + "tokens. An expelled node keeps its share for quota-isolation, and from format level 3 on so does a dead one.",
        nextStep:
            "restore the links, or run A2.EXPEL id DEAD for each of these nodes that has stopped for good. Without that, "
            + "a majority at format level 3 takes over each denied limit after quota-isolation",
        check: deniedQuotas),
    FindingRule(
        code: .memoryFull, severity: .critical,
        meaning:
            "The node has reached maxmemory and can neither evict nor spill, so writes fail. A cache that evicts is "
            + "healthy. Or something else does not fit into the process: the writes of its peers, which then wait while "
            + "this node shows old values; a search index, whose queries fail until there is room; or, as a warning, "
            + "partitions that the plan gives it.",
        nextStep: memoryAdvice
    ) { facts in
        .when(facts.isMemoryFull, "it rejects writes, with \(facts.memoryText)") + stalledMerges(facts)
            + indexesWithoutMemory(facts) + movesWithoutMemory(facts)
    },
    FindingRule(
        code: .diskFull, severity: .critical,
        meaning:
            "The node cannot write to its disk. It rejects writes, and replication to it pauses once its backlog is full.",
        nextStep: diskAdvice
    ) { facts in
        var effects = facts.disk.diskIsFull ? ["rejects writes and will fall behind its peers"] : []
        if facts.keyspaces.contains(where: \.isDiskFull) { effects.append("cannot vote in strong keyspaces") }
        guard !effects.isEmpty else { return [] }
        let evidence = "its disk is full, so it " + effects.joined(separator: ", and ")
        return [Observation(evidence: evidence, nextStep: facts.disk.diskIsFull ? facts.disk.fullDiskAdvice : nil)]
    },
    FindingRule(
        code: .openFilesExhausted, severity: .critical,
        meaning:
            "The node can open no file and accept no connection. Its strong keyspaces wait when they need a file, and it "
            + "rejects writes when its log does.",
        nextStep: "raise the limit of the running process with prlimit --nofile, and for its next start with "
            + "LimitNOFILE or ulimit -n"
    ) { facts in
        let shortage = facts.node.process.descriptorShortage()
        guard facts.disk.shortage == .descriptors else { return .when(shortage != nil, shortage ?? "") }
        let cause = shortage ?? "it has reached its limit of open files"
        return [Observation(evidence: cause + ", so it rejects writes and will fall behind its peers")]
    },
    FindingRule(
        code: .diskSlow, severity: .critical, meaning: "Writes have waited seconds for the disk.",
        nextStep: "check the load of the disk, and the kernel log"
    ) { facts in
        let isSlow =
            facts.disk.diskIsSlow || facts.cluster.stall == .stuckDisk
            || facts.keyspaces.contains { $0.status?.isDiskStalled == true }
        if isSlow { return [Observation(evidence: "writes are waiting for its disk")] }
        return .when(facts.cluster.stall == .recentlyStuckDisk, "its disk was stuck a moment ago")
    },
    FindingRule(
        code: .filesDamaged, severity: .critical,
        meaning: "A snapshot, the log or the files of a strong keyspace are unreadable, and the node has not replaced "
            + "them yet.",
        nextStep: "do not restart the node before this ends; check its disk"
    ) { facts in
        let keyspaces = facts.keyspaces.filter { $0.status?.damage != nil }.observations(
            nextStep: "start the other voters; if none has a good copy, run A2.KEYSPACE RECOVER; see: a2 help strong"
        ) { "is damaged: \($0.status?.damage ?? "")" }
        return .when(facts.disk.damage != nil, facts.disk.damage ?? "") + keyspaces
    },
    FindingRule(
        code: .snapshotFailed, severity: .warning, meaning: "The last snapshot has failed, so the log keeps growing.",
        nextStep: "remove the cause that :events shows, and try again: a2 console @NODE BGSAVE"
    ) { .when($0.disk.lastSaveFailed, "its last snapshot has failed") },
    FindingRule(
        code: .sourceLost, severity: .critical,
        meaning: "The cluster follows a Redis server, but no longer receives its writes.",
        nextStep: "see: a2 help moving-from-redis"
    ) { facts in
        let source = facts.node.cluster.source.report
        guard let order = source.order, case let address = order.address else { return [] }
        if source.migration == nil, facts.hasDeparted(order.node) {
            let evidence =
                "\(facts.name(of: order.node)) followed \(address) and is no longer a member, so the data is stale"
            return [Observation(evidence: evidence, nextStep: "send REPLICAOF with FORCE to another node")]
        }
        if source.migration?.phase.stance == .forwards, !source.progress.linkError.isEmpty {
            return [Observation(evidence: "it has NO LINK to \(address) for its clients: \(source.progress.linkError)")]
        }
        guard source.failure.isEmpty else {
            return [
                Observation(evidence: "it has STOPPED following \(address), and the data is stale: \(source.failure)")
            ]
        }
        guard let error = source.shards.map(\.linkError).first(where: { !$0.isEmpty }) else { return [] }
        return [Observation(evidence: "it has NO LINK to \(address), and the data is stale: \(error)")]
    },
    FindingRule(
        code: .followingRedis, severity: .warning, isShared: true,
        meaning:
            "The cluster follows a Redis server, and rejects the writes of clients.",
        nextStep: "a2 migrate ends the move"
    ) { facts in
        let source = facts.node.cluster.source.report
        guard let order = source.order, source.migration == nil, !facts.hasDeparted(order.node) else { return [] }
        return [
            Observation(evidence: "writes are rejected while \(facts.name(of: order.node)) follows \(order.address)")
        ]
    },
    FindingRule(
        code: .moveUnfinished, severity: .warning, isShared: true,
        meaning: "A move from a Redis server, or back to it, is under way. Or it was cancelled, and its stale copy "
            + "rejects the writes of clients.", nextStep: "a2 migrate continues the move"
    ) { unfinishedMove($0) + cancelledMove($0) },
]

let starvationAdvice =
    "check the CPU limit of its container, the load of its machine, and swapping. Do not replace the node"
let memoryAdvice =
    "raise maxmemory and any memory-limit, choose a maxmemory-policy, or delete keys; see what fills it: a2 console :memory"
let diskAdvice = "free space in the file system of its data directory, or enlarge it"

private func withoutCode(_ error: String) -> String { String(error.drop { $0 != " " }.dropFirst()) }

extension HealthFacts {
    private var memoryLimitBytes: Int {
        node.memory.limitBytes > 0 ? node.memory.limitBytes : settings.memoryShares.processBytes
    }

    private var usedBytes: Int { node.memory.usedAndPeakBytes().used }

    /// Whether memory is above 90% of the limit. A tier normally keeps the memory at 90%, so with a tier the threshold
    /// is 95%, and counts only once nothing more can be spilled.
    var isNearMemoryLimit: Bool {
        node.memory.hasTier
            ? !node.memory.canSpill && node.memory.isAbove(.writer) : usedBytes > memoryLimitBytes / 10 * 9
    }

    /// Whether memory is exhausted, or nearly full with writes recently refused. Expiry makes room for a moment, so a
    /// full node is not always above its limit.
    var isMemoryFull: Bool {
        node.memory.isExhausted || recent[.writesWithoutMemory] > 0 && isNearMemoryLimit
    }

    var memoryText: String {
        "\(String(humanBytes: usedBytes)) of \(String(humanBytes: memoryLimitBytes)) of memory in use"
    }

    /// The memory left below the limit. Nil for a cache that evicts, which is meant to be full.
    var freeMemoryBytes: Int? {
        if node.memory.limitBytes > 0, node.memory.evictionPolicy != .noEviction { return nil }
        // With a tier, count only the memory that cannot be spilled, such as the keys themselves.
        return memoryLimitBytes - (node.memory.canSpill ? node.memory.ineligibleBytes : usedBytes)
    }

    /// The free disk space, plus the log and the older snapshots, which the node drops when space is short.
    var reclaimableDiskBytes: Int? {
        let historyBytes =
            Int(disk.logEnd - min(disk.logStart, disk.logEnd)) + max(disk.snapshotCount - 1, 0) * disk.snapshotBytes
        return disk.diskSpace.map { $0.freeBytes &+ historyBytes }
    }

    fileprivate func hasDeparted(_ id: UInt8) -> Bool {
        id != node.id && cluster.peers.contains { $0.node == id }
            && !cluster.peers.contains { $0.node == id && $0.isPresent }
    }

    func name(of id: UInt8) -> String {
        id == node.id ? name : cluster.peers.last { $0.node == id }?.name ?? "node \(id)"
    }
}

@Sendable
private func deniedQuotas(_ facts: HealthFacts) -> [Observation] {
    let quotas = facts.node.quotas
    guard quotas.isUsed.load(ordering: .relaxed), !facts.node.isLoading, facts.node.writeGate == nil else { return [] }
    let roster = quotas.roster
    let names = roster.absentMembers.map { "node \($0.owner.node)" }.joined(separator: ", ")
    let raw = facts.node.process.rawMilliseconds()
    guard quotas.mayDivide(among: roster, raw: raw, wall: facts.unixMilliseconds) else {
        return .when(!names.isEmpty, "it denies rate limits while it waits for \(names)")
    }
    guard !names.isEmpty, quotas.deniesNeedlessly(raw: raw) else { return [] }
    return [Observation(evidence: "it denies requests to rate limits whose tokens are on \(names)", severity: .warning)]
}

private func unfinishedMove(_ facts: HealthFacts) -> [Observation] {
    let source = facts.node.cluster.source.report
    guard let order = source.order, let migration = source.migration else { return [] }
    let name = facts.name(of: order.node)
    if facts.hasDeparted(order.node) {
        let effect = migration.phase.stance == .holds ? ", so commands FAIL" : ""
        return [
            Observation(
                evidence: "\(name) ran the move with \(order.address), and is no longer a member\(effect)",
                nextStep: "repeat a2 migrate with --force, and with --into another node")
        ]
    }
    let evidence =
        switch migration.phase.stance {
        case .forwards: "commands are forwarded to \(order.address) until \(name) switches"
        case .holds: "commands WAIT until \(name) ends the switch with \(order.address)"
        case .serves: "\(name) copies the data back to \(order.address)"
        }
    return [Observation(evidence: evidence)]
}

private func cancelledMove(_ facts: HealthFacts) -> [Observation] {
    let all = 0..<facts.node.configuration.selectableCount
    let closed = all.filter(facts.node.cluster.source.isClosed).map { "\($0)" }
    if closed.isEmpty { return [] }
    let place = closed.count == all.count ? "all databases" : "database " + closed.joined(separator: ", ")
    return [
        Observation(
            evidence: "the move was cancelled, and writes are rejected in \(place)", subject: "cancelled",
            nextStep: "once no client uses both sides, open the copy: a2 console REPLICAOF NO ONE")
    ]
}

private func stalledMerges(_ facts: HealthFacts) -> [Observation] {
    let waiting = facts.node.memory.unmergedBytes.load(ordering: .relaxed)
    guard waiting > 0 || facts.node.memory.stallsPeers && facts.node.memberNodes.count > 1 else { return [] }
    let dataLimitBytes = MemoryShares.limitBytes(forData: facts.node.memory.dataBytes + waiting)
    let neededBytes = max(dataLimitBytes, facts.settings.memoryShares.processBytes + waiting)
    let amount = waiting > 0 ? ", and needs a memory-limit of at least \(neededBytes >> 20 + 2)mb" : ""
    let votes = facts.keyspaces.contains { $0.status?.lacksMemory == true } ? " and casts no vote" : ""
    return [
        Observation(
            evidence: "it takes no data from its peers\(votes), with \(facts.memoryText)\(amount)", subject: "peers",
            nextStep:
                "raise memory-limit on each node, or delete keys through each; see what fills it: a2 console :memory")
    ]
}

private func indexesWithoutMemory(_ facts: HealthFacts) -> [Observation] {
    facts.node.indexes.contents.indexes.compactMap { index in
        index.shortageText(on: facts.node).map { text in
            let name = Culprit.escaped(index.name)
            return Observation(
                evidence: "queries of \(name) fail: \(text)", subject: "index " + name,
                nextStep: "raise memory-limit, delete keys, or drop the index with FT.DROPINDEX")
        }
    }
}

private func movesWithoutMemory(_ facts: HealthFacts) -> [Observation] {
    let count = facts.placement?.waits.count { $0.reason == .memory } ?? 0
    return [Observation].when(count > 0, "it has no memory for " + countText(count, "planned partition")).about(
        "partitions", .warning, nextStep: "raise its maxmemory, give it a larger tier, lower its weight, or add a node")
}
