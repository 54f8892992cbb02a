/// INFO, with Redis' sections, field names and order, so that existing exporters and dashboards work. Fields for
/// features that a2 lacks are reported as constants.
import A2Backlog
import A2Base
import A2Commands
import A2Keyspace
import A2NodeState
import A2Options
import A2PeerWire
import A2RESP
import Synchronization

let infoCommands: [Command] = [
    Command(
        name: "INFO", arity: -1, flags: [.loading, .stale, .walks, .informative, .relayable],
        arguments: "[section [section ...]]",
        summary: "Reports this node's state and counters as field:value lines, grouped in sections.", since: "1.0.0",
        group: "server",
        categories: "@dangerous",
        tips: "nondeterministic_output request_policy:all_shards response_policy:special", handler: info)
]

/// In output order, which does not depend on the order of the arguments.
enum InfoSection: String, CaseIterable {
    case server, clients, memory, persistence, stats, replication, a2, crdt, quotas, strong, placement, tier, cpu
    case modules, commandstats, errorstats
    case latencystats, cluster, keyspace

    /// Whether INFO without arguments always includes the section. It adds `strong`, `placement` and `tier` if those
    /// features are in use.
    var isDefault: Bool { ![.crdt, .quotas, .strong, .placement, .tier, .commandstats, .latencystats].contains(self) }

    var title: String {
        switch self {
        case .cpu: "CPU"
        case .a2: "A2"
        case .crdt: "CRDT"
        default: rawValue.prefix(1).uppercased() + rawValue.dropFirst()
        }
    }
}

@Sendable
private func info(_ call: inout Invocation) throws(CommandError) {
    var wanted: [InfoSection] = []
    if call.arguments.count == 1 { wanted = InfoSection.allCases.filter(\.isDefault) }
    for index in 1..<max(call.arguments.count, 1) {
        let name = call.arguments[index].string.lowercased()
        switch name {
        case "default": wanted += InfoSection.allCases.filter(\.isDefault)
        case "everything": wanted += InfoSection.allCases
        case "all": wanted += InfoSection.allCases.filter { $0 != .modules }
        default: if let section = InfoSection(rawValue: name) { wanted.append(section) }
        }
    }
    if call.arguments.count == 1, call.node.cluster.keyspaces.isInUse { wanted.append(.strong) }
    if call.arguments.count == 1, call.node.cluster.holdings.isSpread || call.node.cluster.routing.redirects {
        wanted.append(.placement)
    }
    if call.arguments.count == 1, call.node.memory.hasTier { wanted.append(.tier) }
    call.effect = .walk(
        SurveyWalk(call.node) { call, survey in
            let report = InfoReport(call, survey)
            var text = ""
            for section in InfoSection.allCases where wanted.contains(section) {
                if !text.isEmpty { text += "\r\n" }
                text += "# \(section.title)\r\n"
                for (name, value) in report.fields(of: section) { text += "\(name):\(value)\r\n" }
            }
            text.withBytes { call.reply.verbatim("txt", $0) }
        })
}

/// Generates the sections of INFO, from readings taken at its creation and from the node's live counters.
struct InfoReport {
    typealias Fields = [(String, String)]

    let node: Node
    let settings: Settings
    let readings: ProcessReadings
    let baseline: ProcessReadings
    let counts: LoopCounts.Values
    let survey: KeyCensus
    let cluster: ClusterReport
    let nowMilliseconds: Int64
    let nowMicroseconds: Int64

    init(_ call: borrowing Invocation, _ survey: KeyCensus) {
        self.survey = survey
        node = call.node
        cluster = call.node.clusterReport
        settings = call.node.settings
        readings = call.node.process.readings()
        baseline = call.node.statistics.baseline.withLock { $0 }
        counts = call.node.statistics.counts
        nowMilliseconds = call.nowMilliseconds
        nowMicroseconds = call.nowMicroseconds
    }

    func fields(of section: InfoSection) -> Fields {
        switch section {
        case .server: server
        case .clients: clients
        case .memory: memory
        case .persistence: persistence
        case .stats: statistics
        case .replication: replication
        case .a2: ours
        case .quotas: quotas
        case .strong: strong
        case .placement: placement
        case .tier: TierReport(node).fields
        case .crdt: enterprise
        case .cpu: processor
        case .modules: BuiltInModule.all.map { ("module", "name=\($0.name),ver=\($0.version),api=1,filters=0") }
        case .commandstats: commandStatistics
        case .errorstats: errorStatistics
        case .latencystats: latencyStatistics
        case .cluster: [("cluster_enabled", settings.flag(.clusterEnabled) ? "1" : "0")]
        case .keyspace: keyspace
        }
    }

    // MARK: Sections

    private var uptimeSeconds: Int64 { max(nowMilliseconds - node.identity.startMilliseconds, 0) / 1000 }

    private var server: Fields {
        let identity = node.identity
        return [
            ("redis_version", Version.redisLevel), ("redis_git_sha1", "00000000"), ("redis_git_dirty", "0"),
            ("redis_build_id", "0"), ("redis_mode", "standalone"), ("os", identity.systemName), ("arch_bits", "64"),
            ("monotonic_clock", "POSIX clock_gettime"), ("multiplexing_api", identity.pollingInterface),
            ("atomicvar_api", "swift-synchronization"), ("process_id", "\(identity.processID)"),
            ("process_supervised", "no"), ("run_id", identity.runID), ("tcp_port", "\(port)"),
            ("server_time_usec", "\(nowMicroseconds)"), ("uptime_in_seconds", "\(uptimeSeconds)"),
            ("uptime_in_days", "\(uptimeSeconds / 86400)"), ("hz", "\(settings.integer(.hz))"),
            ("configured_hz", "\(settings.integer(.hz))"), ("lru_clock", "\(nowMilliseconds / 1000 & 0xFF_FFFF)"),
            ("executable", identity.executable), ("config_file", identity.configurationFile),
            ("io_threads_active", identity.loopCount > 1 ? "1" : "0"),
        ] + certificate
    }

    private var certificate: Fields {
        guard let (fingerprint, secondsLeft, _) = readings.certificate else { return [] }
        return [("tls_server_cert_sha256", fingerprint), ("tls_server_cert_expires_in_seconds", "\(secondsLeft)")]
    }

    private var port: Int { readings.port > 0 ? readings.port : settings.integer(.port) }

    private var clients: Fields {
        [
            ("connected_clients", "\(readings.connectedClients)"), ("cluster_connections", "0"),
            ("maxclients", "\(settings.integer(.maxclients))"),
            ("client_recent_max_input_buffer", "\(readings.inputBufferBytesMax)"),
            ("client_recent_max_output_buffer", "\(readings.outputBufferBytesMax)"),
            ("blocked_clients", "\(readings.blockedClients)"),
            ("tracking_clients", "\(node.listeners.tracking.clientCount)"),
            ("clients_in_timeout_table", "0"),
        ]
    }

    private var memory: Fields {
        let (used, peak) = node.memory.usedAndPeakBytes()
        let limit = settings.integer(.maxmemory)
        let resident = readings.residentBytes
        let backlogBytes = node.backlog.residentBytes + node.backlog.largeFrameBytes
        let overhead = backlogBytes + readings.clientBytes
        let arenas = node.memory.arenas
        let active = used + arenas.unusedBytes
        let mapped = active + readings.freePageBytes
        func ratio(_ bytes: Int, to base: Int) -> String {
            String(fixed: base == 0 ? 0 : Double(bytes) / Double(base), decimals: 2)
        }
        let share = peak == 0 ? 0 : Double(used) * 100 / Double(peak)
        let data = node.memory.dataBytes
        let lua = node.scripts.memoryBytes.load(ordering: .relaxed)
        let evaluated = node.scripts.evaluated
        let code = node.scripts.libraries.census
        let dataShare = used == 0 ? 0 : Double(data) * 100 / Double(used)
        return [
            ("used_memory", "\(used)"), ("used_memory_human", String(redisBytes: used)),
            ("used_memory_rss", "\(resident)"), ("used_memory_rss_human", String(redisBytes: resident)),
            ("used_memory_peak", "\(peak)"), ("used_memory_peak_human", String(redisBytes: peak)),
            ("used_memory_peak_perc", String(fixed: share, decimals: 2) + "%"),
            ("used_memory_overhead", "\(overhead)"), ("used_memory_startup", "0"),
            ("used_memory_dataset", "\(data)"),
            ("used_memory_dataset_perc", String(fixed: dataShare, decimals: 2) + "%"),
            ("allocator_allocated", "\(used)"), ("allocator_active", "\(active)"),
            ("allocator_resident", "\(mapped)"),
            ("total_system_memory", "\(node.identity.physicalMemoryBytes)"),
            ("total_system_memory_human", String(redisBytes: node.identity.physicalMemoryBytes)),
            ("used_memory_lua", "\(lua)"), ("used_memory_vm_eval", "\(lua)"),
            ("used_memory_lua_human", String(redisBytes: lua)), ("used_memory_scripts_eval", "\(evaluated.bytes)"),
            ("number_of_cached_scripts", "\(evaluated.count + code.loadedScripts)"),
            ("number_of_functions", "\(code.functions)"), ("number_of_libraries", "\(code.libraries)"),
            ("a2_library_troubles", "\(code.troubles)"), ("used_memory_vm_functions", "0"),
            ("used_memory_vm_total", "\(lua)"), ("used_memory_vm_total_human", String(redisBytes: lua)),
            ("used_memory_functions", "\(code.textBytes)"),
            ("used_memory_scripts", "\(evaluated.bytes + code.textBytes)"),
            ("used_memory_scripts_human", String(redisBytes: evaluated.bytes + code.textBytes)),
            ("maxmemory", "\(limit)"),
            ("maxmemory_human", String(redisBytes: limit)), ("maxmemory_policy", settings.text(.maxmemoryPolicy)),
            ("allocator_frag_ratio", ratio(active, to: used)), ("allocator_frag_bytes", "\(active - used)"),
            ("allocator_rss_ratio", ratio(mapped, to: active)), ("allocator_rss_bytes", "\(mapped - active)"),
            ("rss_overhead_ratio", ratio(resident, to: mapped)), ("rss_overhead_bytes", "\(resident - mapped)"),
            ("mem_fragmentation_ratio", ratio(resident, to: used)),
            ("mem_fragmentation_bytes", "\(resident - used)"),
            ("mem_not_counted_for_evict", "\(overhead)"), ("mem_replication_backlog", "\(node.backlog.residentBytes)"),
            ("mem_total_replication_buffers", "\(backlogBytes)"), ("mem_clients_slaves", "0"),
            ("mem_clients_normal", "\(readings.clientBytes)"), ("mem_cluster_links", "0"), ("mem_aof_buffer", "0"),
            ("mem_allocator", "a2"), ("active_defrag_running", arenas.runningCompactions > 0 ? "1" : "0"),
            ("lazyfree_pending_objects", "0"),
            ("lazyfreed_objects", "0"),
        ] + memoryBudget(unaccountedBytes: resident - mapped - backlogBytes - lua)
    }

    private func memoryBudget(unaccountedBytes: Int) -> Fields {
        let shares = MemoryShares.Consumer.allCases.map { "\($0.rawValue)=\(node.memory.share(of: $0))" }
        return [
            ("a2_memory_limit", "\(settings.memoryShares.processBytes)"),
            ("a2_memory_enforced", "\(node.memory.enforcedBytes)"),
            ("a2_memory_merged_max", "\(node.memory.mergedBytesMax)"),
            ("a2_memory_unmerged", "\(node.memory.unmergedBytes.load(ordering: .relaxed))"),
            ("a2_memory_granted", "\(node.memory.grantedBytes)"),
            ("a2_memory_granted_total", "\(node.memory.grantedTotalBytes.load(ordering: .relaxed))"),
            ("a2_memory_shares", shares.joined(separator: ",")),
            ("a2_memory_unaccounted", "\(max(unaccountedBytes, 0))"),
        ]
    }

    private var statistics: Fields {
        let calls = node.statistics.commandCount
        let rates = node.statistics.rates.current
        let errors = errorCounts.reduce(0) { $0 + $1.count }
        func since(_ field: KeyPath<ProcessReadings, UInt64>) -> String {
            "\(readings[keyPath: field] &- min(baseline[keyPath: field], readings[keyPath: field]))"
        }
        return [
            ("total_connections_received", since(\.connectionsReceived)), ("total_commands_processed", "\(calls)"),
            ("instantaneous_ops_per_sec", "\(Int(rates.commandsPerSecond.rounded()))"),
            ("total_net_input_bytes", since(\.inputBytes)), ("total_net_output_bytes", since(\.outputBytes)),
            ("total_net_repl_input_bytes", since(\.peerInputBytes)),
            ("total_net_repl_output_bytes", since(\.peerOutputBytes)),
            ("instantaneous_input_kbps", String(fixed: rates.inputKilobytesPerSecond, decimals: 2)),
            ("instantaneous_output_kbps", String(fixed: rates.outputKilobytesPerSecond, decimals: 2)),
            ("instantaneous_input_repl_kbps", "0.00"), ("instantaneous_output_repl_kbps", "0.00"),
            ("rejected_connections", since(\.connectionsRejected)), ("sync_full", "0"), ("sync_partial_ok", "0"),
            ("sync_partial_err", "0"), ("expired_keys", "\(counts.expiredKeys)"), ("expired_stale_perc", "0.00"),
            ("expired_time_cap_reached_count", "0"), ("expire_cycle_cpu_milliseconds", "0"),
            ("evicted_keys", "\(counts.evictedKeys)"), ("evicted_clients", since(\.clientsEvicted)),
            ("total_eviction_exceeded_time", "0"), ("current_eviction_exceeded_time", "0"),
            ("keyspace_hits", "\(counts.keyspaceHits)"), ("keyspace_misses", "\(counts.keyspaceMisses)"),
            ("pubsub_channels", "\(node.listeners.channels.topics(.channel).count)"),
            ("pubsub_patterns", "\(node.listeners.channels.topics(.pattern).count)"),
            ("pubsubshard_channels", "\(node.listeners.channels.topics(.shardChannel).count)"),
            ("a2_publish_dropped", "\(node.listeners.interest.dropped.load(ordering: .relaxed))"),
            ("latest_fork_usec", "0"), ("total_forks", "0"),
            ("migrate_cached_sockets", "\(readings.keyMigrationConnections)"),
            ("slave_expires_tracked_keys", "0"), ("active_defrag_hits", "\(node.memory.arenas.movedBlocks)"),
            ("active_defrag_misses", "0"),
            ("active_defrag_key_hits", "0"), ("active_defrag_key_misses", "0"), ("total_active_defrag_time", "0"),
            ("current_active_defrag_time", "0"),
            ("tracking_total_keys", "\(node.listeners.tracking.keyCount.load(ordering: .relaxed))"),
            ("tracking_total_items", "\(node.listeners.tracking.itemCount.load(ordering: .relaxed))"),
            ("tracking_total_prefixes", "\(node.listeners.tracking.prefixCount)"), ("unexpected_error_replies", "0"),
            ("total_error_replies", "\(errors)"), ("dump_payload_sanitizations", "0"),
            ("total_reads_processed", since(\.reads)), ("total_writes_processed", since(\.writes)),
            ("io_threaded_reads_processed", "0"), ("io_threaded_writes_processed", "0"),
            ("reply_buffer_shrinks", "0"), ("reply_buffer_expands", "0"),
            ("a2_tls_handshakes_failed", since(\.handshakesFailed)),
        ] + denials
    }

    private var denials: Fields {
        let counts = node.users.log.withLock { $0.counts }
        return AccessLog.Reason.allCases.map {
            ("acl_access_denied_\($0 == .command ? "cmd" : $0.rawValue)", "\(counts[$0] ?? 0)")
        }
    }

    private var processor: Fields {
        func seconds(_ microseconds: Int64) -> String {
            String(fixed: Double(microseconds) / 1_000_000, decimals: 6)
        }
        return [
            ("used_cpu_sys", seconds(readings.systemCPUMicroseconds)),
            ("used_cpu_user", seconds(readings.userCPUMicroseconds)),
            ("used_cpu_sys_children", seconds(readings.childrenSystemCPUMicroseconds)),
            ("used_cpu_user_children", seconds(readings.childrenUserCPUMicroseconds)),
            ("used_cpu_sys_main_thread", seconds(readings.mainThreadSystemCPUMicroseconds)),
            ("used_cpu_user_main_thread", seconds(readings.mainThreadUserCPUMicroseconds)),
        ]
    }

    // MARK: Rows

    private var allRows: [CommandSpec] { CommandTable.shared.commands.flatMap { [$0] + $0.subcommands } }

    private var commandStatistics: Fields {
        allRows.compactMap { row in
            let sum = node.statistics.sum(of: row)
            if sum.calls == 0, sum.rejected == 0, sum.failed == 0 { return nil }
            let microseconds = node.statistics.tickRate.microseconds(sum.ticks)
            let mean = sum.calls == 0 ? 0 : Double(microseconds) / Double(sum.calls)
            return (
                "cmdstat_\(row.fullName)",
                "calls=\(sum.calls),usec=\(microseconds),usec_per_call=\(String(fixed: mean, decimals: 2)),"
                    + "rejected_calls=\(sum.rejected),failed_calls=\(sum.failed)"
            )
        }
    }

    /// Error replies by code, summed over all event loops.
    private var errorCounts: [(code: String, count: UInt64)] {
        var sums: [(code: String, count: UInt64)] = []
        for loop in node.statistics.loops {
            for (code, count) in loop.errorCounts {
                let code = String(decoding: code, as: UTF8.self)
                if let index = sums.firstIndex(where: { $0.code == code }) {
                    sums[index].count += count
                } else {
                    sums.append((code, count))
                }
            }
        }
        return sums.sorted { $0.code < $1.code }
    }

    private var errorStatistics: Fields {
        errorCounts.map { ("errorstat_\($0.code)", "count=\($0.count)") }
    }

    private var latencyStatistics: Fields {
        guard settings.flag(.latencyTracking) else { return [] }
        let names = settings.list(.latencyPercentiles)
        return allRows.compactMap { row in
            let sum = node.statistics.sum(of: row)
            if sum.calls == 0 { return nil }
            let values = names.compactMap { name in
                Double(name).map { "p\(name)=" + String(fixed: node.statistics.percentile($0, sum), decimals: 3) }
            }
            return ("latency_percentiles_usec_\(row.fullName)", values.joined(separator: ","))
        }
    }

    private var keyspace: Fields {
        survey.databases.enumerated().compactMap { number, database in
            if database.keys == 0 { return nil }
            let left = database.meanDeadlineMilliseconds.map { max($0 - nowMilliseconds, 0) } ?? 0
            return ("db\(number)", "keys=\(database.keys),expires=\(database.volatileKeys),avg_ttl=\(left)")
        }
    }
}

extension InfoReport {
    var quotas: Fields {
        let counts = survey.quotas
        let roster = node.quotas.roster
        let owners = roster.members.filter { $0.retirement == nil }
        let hasLease =
            owners.count == 1 || node.quotas.hasLease(raw: node.process.rawMilliseconds(), wall: nowMilliseconds)
        let numbers = [
            ("keys", counts.keys), ("admitted", counts.admitted), ("denied", counts.denied),
            ("denied_unsure", counts.deniedUnsure),
            ("waited", counts.waited), ("questions", counts.questions), ("transfers", counts.transfers),
            ("written_off", counts.writtenOff),
            ("owners", owners.count), ("joining", roster.isAdmitted ? 0 : 1), ("isolated", hasLease ? 0 : 1),
        ]
        return numbers.map { ("a2_quota_\($0)", "\($1)") }
    }
}
