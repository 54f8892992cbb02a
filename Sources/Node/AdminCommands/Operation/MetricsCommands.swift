/// A2.METRICS and A2.READY, which also serve /metrics and /ready. Neither reveals keys, values or client addresses.
///
/// Names that begin with redis_ match redis_exporter, so that its dashboards and alerts work.
import A2Base
import A2Commands
import A2Health
import A2Keyspace
import A2Membership
import A2NodeState
import A2Options
import A2RESP
import Synchronization

let metricsCommands: [Command] = [
    Command(
        name: "A2.METRICS", arity: 1, impact: .reads,
        flags: [.loading, .stale, .walks, .allowBusy, .skipMonitor, .relayable, .monitors],
        summary: "Reports this node's metrics in the Prometheus text format, as /metrics does.", since: "0.9.0",
        group: "a2",
        categories: "@dangerous"
    ) { call in
        call.effect = .walk(
            SurveyWalk(call.node) { call, survey in
                Metrics(InfoReport(call, survey)).text.withBytes { call.reply.verbatim("txt", $0) }
            })
    },
    Command(
        name: "A2.READY", arity: -1, impact: .reads,
        flags: [.loading, .stale, .fast, .allowBusy, .skipMonitor, .relayable, .monitors],
        arguments: "[LAG milliseconds]",
        summary:
            "Replies OK if this node is ready for clients, otherwise with the reason. LAG works like ready-lag-seconds.",
        since: "0.9.0",
        group: "a2",
        handler: ready),
]

@Sendable
private func ready(_ call: inout Invocation) throws(CommandError) {
    var limit = Int64.max
    if call.arguments.count > 1 {
        guard call.arguments.count == 3, call.arguments.isWord(1, "lag") else { throw .syntax }
        guard let milliseconds = call.arguments[2].canonicalInteger, milliseconds >= 0 else { throw .notInteger }
        limit = milliseconds
    }
    if let obstacle = call.node.serviceVerdict(lagMillisecondsMax: limit).obstacle { throw .built(obstacle.text) }
    call.reply.ok()
}

private struct Metrics {
    private(set) var text = ""

    /// Metrics that mirror an INFO field.
    private static let repeated: KeyValuePairs = [
        "redis_uptime_in_seconds": "uptime_in_seconds", "redis_connected_clients": "connected_clients",
        "redis_blocked_clients": "blocked_clients", "redis_tracking_clients": "tracking_clients",
        "redis_config_maxclients": "maxclients", "redis_connected_slaves": "connected_slaves",
        "redis_memory_used_bytes": "used_memory", "redis_memory_max_bytes": "maxmemory",
        "redis_config_maxmemory": "maxmemory",
        "redis_memory_used_rss_bytes": "used_memory_rss", "redis_memory_used_peak_bytes": "used_memory_peak",
        "redis_total_system_memory_bytes": "total_system_memory",
        "redis_memory_fragmentation_ratio": "mem_fragmentation_ratio",
        "redis_mem_fragmentation_ratio": "mem_fragmentation_ratio",
        "redis_commands_processed_total": "total_commands_processed",
        "redis_connections_received_total": "total_connections_received",
        "redis_rejected_connections_total": "rejected_connections", "redis_keyspace_hits_total": "keyspace_hits",
        "redis_keyspace_misses_total": "keyspace_misses", "redis_net_input_bytes_total": "total_net_input_bytes",
        "redis_net_output_bytes_total": "total_net_output_bytes", "redis_expired_keys_total": "expired_keys",
        "redis_evicted_keys_total": "evicted_keys", "redis_pubsub_channels": "pubsub_channels",
        "redis_cpu_sys_seconds_total": "used_cpu_sys", "redis_cpu_user_seconds_total": "used_cpu_user",
        "redis_loading_dump_file": "loading", "redis_rdb_changes_since_last_save": "rdb_changes_since_last_save",
        "redis_rdb_last_save_timestamp_seconds": "rdb_last_save_time",
        "a2_tls_handshakes_failed_total": "a2_tls_handshakes_failed", "a2_publish_dropped_total": "a2_publish_dropped",
    ]

    init(_ report: InfoReport) {
        let sections: [InfoSection] = [.server, .clients, .memory, .persistence, .stats, .replication, .cpu]
        let fields = Dictionary(sections.flatMap(report.fields)) { first, _ in first }
        add("redis_up", "Always 1.", 1)
        for (name, field) in Self.repeated { add(name, "\(field) of INFO.", fields[field]) }
        let names = [
            ("version", Version.number), ("node", report.node.name), ("region", report.settings.text(.region)),
        ]
        add("a2_build_info", "Build information.", each: [(Self.labels(names), 1)])
        let role = [("role", "master"), ("redis_version", Version.redisLevel)]
        add("redis_instance_info", "Role and Redis version reported to clients.", each: [(Self.labels(role), 1)])
        let databases = report.survey.databases.enumerated().map { (Self.labels([("db", "db\($0)")]), $1) }
        add("redis_db_keys", "Keys.", each: databases.map { ($0, $1.keys) })
        add("redis_db_keys_expiring", "Keys with a TTL.", each: databases.map { ($0, $1.volatileKeys) })
        addCommands(report.node)
        addReplication(report)
        addTroubles(report)
        addFindings(report)
        for (field, value) in report.quotas {
            let isLevel = ["keys", "off", "owners", "joining", "isolated"].contains { field.hasSuffix($0) }
            add(isLevel ? field : field + "_total", "\(field) of INFO quotas.", value)
        }
        for (field, value) in PlacementReport(report.node).fields { add(field, "\(field) of INFO placement.", value) }
        for (field, value) in report.placementCounters { add(field + "_total", "\(field) of INFO placement.", value) }
        for family in StrongMetrics(report.node).families {
            add(
                family.name, family.help,
                each: family.samples.map { ($0.labels.isEmpty ? "" : Self.labels($0.labels), $0.value) })
        }
        addDisk(report.node.persistence.withLock { $0 })
        let tier = TierReport(report.node)
        for gauge in tier.gauges { add(gauge.name, gauge.help, gauge.value) }
        for counter in tier.counters { add(counter.name + "_total", counter.help, counter.value) }
    }

    private mutating func addCommands(_ node: Node) {
        let used = CommandTable.shared.allRows.compactMap { row in
            let sum = node.statistics.sum(of: row.pointee)
            return sum.calls + sum.rejected == 0 ? nil : (Self.labels([("cmd", row.pointee.fullName)]), sum)
        }
        add("redis_commands_total", "Calls.", each: used.map { ($0, $1.calls) })
        add(
            "redis_commands_duration_seconds_total", "Total execution time of calls.",
            each: used.map { ($0, Double(node.statistics.tickRate.microseconds($1.ticks)) / 1e6) })
        add(
            "redis_commands_rejected_calls_total", "Calls rejected before execution.",
            each: used.map { ($0, $1.rejected) })
        add(
            "redis_commands_failed_calls_total", "Calls that failed during execution.",
            each: used.map { ($0, $1.failed) })
        addLatencies(node)
    }

    private mutating func addLatencies(_ node: Node) {
        let name = "a2_command_duration_seconds"
        text += "# HELP \(name) Execution time of calls.\n# TYPE \(name) histogram\n"
        for row in CommandTable.shared.allRows {
            let sum = node.statistics.sum(of: row.pointee)
            if sum.calls > 0 { addDurations(name, labels: [("cmd", row.pointee.fullName)], sum, node) }
        }
        let waits = "a2_client_wait_seconds"
        text += "# HELP \(waits) Time from the arrival of a request to its reply.\n# TYPE \(waits) histogram\n"
        addDurations(waits, labels: [], node.statistics.waitSum, node)
        add(
            "a2_oldest_wait_seconds", "Age of the oldest request without a reply.",
            Double(node.process.readings().oldestWait?.milliseconds ?? 0) / 1000)
    }

    /// The node counts in powers of two of its own ticks. Prometheus can only add up histograms with the same bounds,
    /// so a bucket that contains a bound is divided in proportion.
    private mutating func addDurations(
        _ name: String, labels: [(String, String)], _ sum: LoopStatistics.Row, _ node: Node
    ) {
        let bounds: [Int64] = [1, 4, 16, 64, 250, 1000, 4000, 16_000, 64_000, 256_000, 1_024_000, .max]
        let buckets = node.statistics.nanosecondBuckets(sum)
        let counts = bounds.map { bound in
            buckets.reduce(0) { count, bucket in
                let share = min(max(Double(bound) * 2000 / Double(bucket.upTo) - 1, 0), 1)
                return count + Int((Double(bucket.count) * share).rounded())
            }
        }
        addHistogram(
            name, labels: labels, boundsMicroseconds: bounds, counts: counts,
            sumMicroseconds: Int64(clamping: node.statistics.tickRate.microseconds(sum.ticks)))
    }

    /// Adds the findings of the peers too, because a node in trouble may not be scraped.
    private mutating func addFindings(_ report: InfoReport) {
        let health = ClusterHealth(answers: [report.node.healthReports(unixMilliseconds: report.nowMilliseconds)])
        let series = health.findings.map { finding in
            Self.labels([
                ("code", finding.code.description), ("severity", finding.severity.rawValue),
                ("member", finding.isShared ? "" : finding.place), ("subject", finding.subject),
            ])
        }
        add("a2_healthy", "0 while this node knows of a critical finding or a warning.", health.isHealthy ? 1 : 0)
        add("a2_health_finding", "1 for each finding of A2.HEALTH.", each: Set(series).sorted().map { ($0, 1) })
    }

    private mutating func addReplication(_ report: InfoReport) {
        let peers = report.cluster.peers.filter(\.isPresent).map { (Self.labels([("peer", "\($0.node)")]), $0) }
        // For a peer that has never been heard from, count from startup.
        let uptime = report.nowMilliseconds - report.node.identity.startMilliseconds
        let now = report.node.process.monotonicTime()
        func seconds(_ milliseconds: Int64?) -> Double { Double(milliseconds ?? uptime) / 1000 }
        add(
            "a2_peer_up", "1 if the links to and from the peer are both up.",
            each: peers.map { ($0, $1.isLinked && !$1.isSilent ? 1 : 0) })
        add(
            "a2_replication_lag_seconds", "Age of the oldest write of the peer that this node may lack.",
            each: peers.map {
                ($0, seconds($1.lag?.milliseconds(at: now) ?? $1.lagMilliseconds ?? $1.silentMilliseconds))
            })
        add(
            "a2_member_silent_seconds", "Time since the last message from the peer.",
            each: peers.map { ($0, seconds($1.silentMilliseconds)) })
        add(
            "a2_replication_pending_frames", "Frames that the peer has not acknowledged.",
            each: peers.map { ($0, $1.pendingFrames) })
        add("a2_replication_sent_bytes_total", "Bytes sent to the peer.", each: peers.map { ($0, $1.bytesSent) })
        add(
            "a2_replication_received_bytes_total", "Bytes received from the peer.",
            each: peers.map { ($0, $1.bytesReceived) })
        add(
            "a2_repaired_keys_total", "Keys received from the peer by resync or anti-entropy.",
            each: peers.map { ($0, $1.keysRepaired) })
        add(
            "a2_stability_lag_seconds", "All members have applied every write older than this.",
            seconds(report.stableMilliseconds))
        add("a2_window_bytes", "Bytes in the replication backlog.", report.backlogBytes)
        add("a2_antientropy_rounds_total", "Comparisons of digests with peers.", report.cluster.digestRounds)
        add(
            "a2_antientropy_age_seconds", "The longest time for which a partition has not been compared with a peer.",
            seconds(report.cluster.uncomparedMilliseconds))
        add(
            "a2_writes_throttled_seconds_total", "Time for which writes waited because a peer merged too slowly.",
            seconds(report.cluster.throttledMilliseconds))
        add(
            "a2_diverged_keys_total", "Keys that differed although both nodes had the same writes.",
            report.cluster.divergedKeys)
        add(
            "a2_overruled_keys_total", "Values that this node removed because a concurrent deletion overruled them.",
            report.node.deletions.overruledCount)
    }

    private mutating func addTroubles(_ report: InfoReport) {
        let node = report.node
        let denials = report.node.users.log.withLock { $0.counts }
        let refused = [(Self.labels([("reason", "memory")]), node.memory.writesRefused.load(ordering: .relaxed))]
        add("a2_writes_refused_total", "Rejected client writes.", each: refused)
        add(
            "a2_takes_writes", "0 while the node rejects all writes.",
            node.shutGate == nil ? 1 : 0)
        add("a2_ready", "1 while A2.READY succeeds.", node.serviceVerdict().obstacle == nil ? 1 : 0)
        add("a2_cluster_member", "0 while the node waits for a cluster or loads its data.", node.isLoading ? 0 : 1)
        add(
            "a2_cluster_conflicts_total", "Contacts with nodes that have another cluster id.",
            report.cluster.clusterConflicts)
        add(
            "a2_acl_denied_total", "Requests denied by ACL.",
            each: AccessLog.Reason.allCases.map { (Self.labels([("reason", $0.rawValue)]), denials[$0] ?? 0) })
        let issuerSecondsLeft = report.readings.issuer?.secondsLeft ?? Int.max
        let secondsLeft = report.readings.certificate.map { Swift.min($0.secondsLeft, issuerSecondsLeft) }
        add(
            "a2_tls_certificate_expiry_timestamp_seconds",
            "When the certificate for clients, or an authority in its chain, expires.",
            secondsLeft.map { Int(report.nowMilliseconds / 1000) + $0 })
    }

    private mutating func addDisk(_ disk: PersistenceReport) {
        guard disk.isDurable else { return }
        add("a2_log_bytes", "Size of the write-ahead log.", disk.logEnd &- disk.logStart)
        add("a2_disk_free_bytes", "Free space in the file system of the data directory.", disk.diskSpace?.freeBytes)
        add("a2_disk_size_bytes", "Size of the file system of the data directory.", disk.diskSpace?.totalBytes)
        add("a2_disk_low", "1 while the node warns that its disk is filling.", disk.diskSpace.map { $0.isLow ? 1 : 0 })
        add("a2_disk_slow", "1 while the node warns that writes wait for its disk.", disk.diskIsSlow ? 1 : 0)
        let name = "a2_fsync_duration_seconds"
        let syncs = disk.syncDurations
        text += "# HELP \(name) Syncs of the log.\n# TYPE \(name) histogram\n"
        addHistogram(
            name, labels: [], boundsMicroseconds: DurationHistogram.boundsMicroseconds, counts: syncs.counts,
            sumMicroseconds: syncs.sumMicroseconds)
    }

    // MARK: the format

    /// Appends a Prometheus histogram. `counts` must be cumulative: each includes all samples up to its bound.
    private mutating func addHistogram(
        _ name: String, labels: [(String, String)], boundsMicroseconds: [Int64], counts: [Int], sumMicroseconds: Int64
    ) {
        for (bound, count) in zip(boundsMicroseconds, counts) {
            let limit = bound == .max ? "+Inf" : "\(Double(bound) / 1e6)"
            text += "\(name)_bucket\(Self.labels(labels + [("le", limit)])) \(count)\n"
        }
        let suffix = labels.isEmpty ? "" : Self.labels(labels)
        text += "\(name)_sum\(suffix) \(Double(sumMicroseconds) / 1e6)\n\(name)_count\(suffix) \(counts.last ?? 0)\n"
    }

    private mutating func add(_ name: String, _ help: String, _ value: (some CustomStringConvertible)?) {
        if let value { add(name, help, each: [("", value)]) }
    }

    private mutating func add(_ name: String, _ help: String, each samples: [(String, some CustomStringConvertible)]) {
        text += "# HELP \(name) \(help)\n# TYPE \(name) \(name.hasSuffix("_total") ? "counter" : "gauge")\n"
        for (labels, value) in samples { text += "\(name)\(labels) \(value.description)\n" }
    }

    private static func labels(_ pairs: [(String, String)]) -> String {
        let texts = pairs.map { name, value in
            "\(name)=\"\(value.utf8.map { $0 < 32 || "\"\\".utf8.contains($0) ? UInt8(ascii: "_") : $0 }.text)\""
        }
        return "{" + texts.joined(separator: ",") + "}"
    }
}
