/// SAVE, BGSAVE, BGREWRITEAOF and LASTSAVE, which start or report snapshots, and the INFO section "persistence".
import A2Backlog
import A2Base
import A2Commands
import A2Keyspace
import A2NodeState
import A2RESP

let persistenceCommands: [Command] = [
    Command(
        name: "SAVE", arity: 1, impact: .administers, flags: [.admin, .noScript, .noAsyncLoading, .noMulti],
        summary: "Writes a snapshot of this node and replies when it is complete. Other clients are served meanwhile.",
        since: "1.0.0", group: "server",
        complexity: "O(N) for N keys and elements in total.",
        conflict: "writes a snapshot of this node; clients are served meanwhile", handler: save),
    Command(
        name: "BGSAVE", arity: -1, impact: .administers, flags: [.admin, .noScript, .noAsyncLoading],
        arguments: "[SCHEDULE | CANCEL]",
        summary:
            "Starts a snapshot of this node and replies at once. SCHEDULE queues one if another is in progress, and CANCEL abandons both.",
        since: "1.0.0", group: "server",
        complexity: "O(1) for the reply. The snapshot takes O(N) for N keys and elements.",
        conflict: "writes a snapshot of this node", handler: saveInBackground),
    Command(
        name: "BGREWRITEAOF", arity: 1, impact: .administers, flags: [.admin, .noScript, .noAsyncLoading],
        summary: "Starts a snapshot, like BGSAVE. In a2, snapshots are how the write-ahead log is compacted.",
        since: "1.0.0", group: "server",
        complexity: "O(1) for the reply. The snapshot takes O(N) for N keys and elements.",
        conflict: "writes a snapshot of this node, which replaces the older part of the log", handler: rewriteLog),
    Command(
        name: "LASTSAVE", arity: 1, impact: .reads, flags: [.loading, .stale, .fast],
        summary: "Reports when this node last completed a snapshot, in Unix seconds, or its start time if it has none.",
        since: "1.0.0", group: "server",
        categories: "@admin @dangerous", tips: "nondeterministic_output", handler: lastSave),
]

extension Invocation {
    func checkDurable() throws(CommandError) {
        guard node.backlog.log != nil else {
            throw .fixed("ERR this node keeps nothing on disk: it was started with --ephemeral")
        }
    }

    private var isSaving: Bool { node.persistence.withLock { $0.isSaving } }

    fileprivate mutating func start(
        _ kind: SaveRequest, _ reply: StaticString, busy: StaticString
    ) throws(CommandError) {
        try checkDurable()
        if isSaving { throw .fixed(busy) }
        if kind == .andWait {
            effect = .host(.save(kind))
        } else {
            self.reply.simple(reply)
            effect = .host(.save(kind))
        }
    }
}

@Sendable
private func save(_ call: inout Invocation) throws(CommandError) {
    try call.start(.andWait, "OK", busy: "ERR Background save already in progress")
}

@Sendable
private func saveInBackground(_ call: inout Invocation) throws(CommandError) {
    if call.arguments.count == 2, call.arguments.isWord(1, "cancel") {
        call.effect = .host(.cancelSave)
        return
    }
    let isScheduled = call.arguments.count == 2 && call.arguments.isWord(1, "schedule")
    if call.arguments.count > 1, !isScheduled { throw .syntax }
    try call.checkDurable()
    if isScheduled, call.node.persistence.withLock({ $0.isSaving }) {
        call.reply.simple("Background saving scheduled")
        call.effect = .host(.save(.background))
        return
    }
    try call.start(.background, "Background saving started", busy: "ERR Background save already in progress")
}

@Sendable
private func rewriteLog(_ call: inout Invocation) throws(CommandError) {
    try call.start(
        .background, "Background append only file rewriting started",
        busy: "ERR Background append only file rewriting already in progress")
}

@Sendable
private func lastSave(_ call: inout Invocation) throws(CommandError) {
    let saved = call.node.persistence.withLock { $0.lastSaveUnixSeconds }
    call.reply.integer(saved > 0 ? saved : call.node.identity.startMilliseconds / 1000)
}

extension InfoReport {
    /// Redis' fields, with snapshots reported as RDB and the log as AOF, followed by a2's own.
    var persistence: Fields {
        let report = node.persistence.withLock { $0 }
        let now = nowMilliseconds
        let isRewriting = report.isSaving
        let current = isRewriting ? max((now - report.saveStartMilliseconds) / 1000, 0) : -1
        let lastSave =
            report.lastSaveUnixSeconds > 0
            ? report.lastSaveUnixSeconds : node.identity.startMilliseconds / 1000
        let logBytes = report.logEnd &- report.logStart
        var fields: Fields = [
            ("loading", node.isLoading ? "1" : "0"), ("async_loading", "0"), ("current_cow_peak", "0"),
            ("current_cow_size", "0"),
            ("current_cow_size_age", "0"), ("current_fork_perc", "0.00"), ("current_save_keys_processed", "0"),
            ("current_save_keys_total", "0"),
            ("rdb_changes_since_last_save", "\(counts.frames &- min(report.framesAtSave, counts.frames))"),
            ("rdb_bgsave_in_progress", isRewriting ? "1" : "0"), ("rdb_last_save_time", "\(lastSave)"),
            ("rdb_last_bgsave_status", report.lastSaveFailed ? "err" : "ok"),
            ("rdb_last_bgsave_time_sec", "\(report.lastSaveSeconds)"),
            ("rdb_current_bgsave_time_sec", "\(current)"), ("rdb_saves", "\(report.saves)"),
            ("rdb_last_cow_size", "0"), ("rdb_last_load_keys_expired", "0"),
            ("rdb_last_load_keys_loaded", "\(report.keysLoaded)"), ("aof_enabled", report.isDurable ? "1" : "0"),
            ("aof_rewrite_in_progress", isRewriting ? "1" : "0"), ("aof_rewrite_scheduled", "0"),
            ("aof_last_rewrite_time_sec", "\(report.lastSaveSeconds)"),
            ("aof_current_rewrite_time_sec", "\(current)"),
            ("aof_last_bgrewrite_status", report.lastSaveFailed ? "err" : "ok"), ("aof_rewrites", "\(report.saves)"),
            ("aof_rewrites_consecutive_failures", report.lastSaveFailed ? "1" : "0"),
            ("aof_last_write_status", report.shortage == nil ? "ok" : "err"), ("aof_last_cow_size", "0"),
            ("module_fork_in_progress", "0"), ("module_fork_last_cow_size", "0"),
            ("a2_undo_reach_seconds", "\(report.undoReachUnixMilliseconds.map { max(now - $0, 0) / 1000 } ?? -1)"),
        ]
        guard report.isDurable else { return fields }
        let backlog = node.backlog.log?.pendingBytes(end: node.backlog.end) ?? 0
        fields += [
            ("aof_current_size", "\(logBytes)"), ("aof_base_size", "\(report.snapshotBytes)"),
            ("aof_pending_rewrite", "0"), ("aof_buffer_length", "\(backlog)"),
            ("aof_pending_bio_fsync", "0"), ("aof_delayed_fsync", "0"),
            ("a2_fsync", report.fsync), ("a2_log_start", "\(report.logStart)"), ("a2_log_end", "\(report.logEnd)"),
            ("a2_log_durable", "\(report.logDurable)"), ("a2_log_segments", "\(report.segmentCount)"),
            ("a2_log_batches", "\(report.batches)"), ("a2_log_syncs", "\(report.syncs)"),
            ("a2_log_last_sync_us", "\(report.lastSyncMicroseconds)"),
            ("a2_log_slowest_sync_us", "\(report.slowestSyncMicroseconds)"),
            ("a2_disk_slow", report.diskIsSlow ? "1" : "0"),
            ("a2_disk_full", report.diskIsFull ? "1" : "0"), ("a2_snapshots", "\(report.snapshotCount)"),
            ("a2_snapshot_bytes", "\(report.snapshotBytes)"), ("a2_snapshot_keys", "\(report.snapshotKeys)"),
            ("a2_load_ms", "\(report.loadMilliseconds)"), ("a2_load_frames", "\(report.framesReplayed)"),
            ("a2_load_truncated_bytes", "\(report.bytesTruncated)"),
        ]
        guard let disk = report.diskSpace else { return fields }
        return fields + [
            ("a2_disk_free_bytes", "\(disk.freeBytes)"), ("a2_disk_total_bytes", "\(disk.totalBytes)"),
            ("a2_disk_low", disk.isLow ? "1" : "0"),
        ]
    }
}
