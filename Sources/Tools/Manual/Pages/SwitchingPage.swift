/// a2-switching(7): the options of the earlier systems, from `ForeignOptionTable`.
import A2Options

enum SwitchingPage {
    private static let paragraphs = [
        "a2 serve accepts the flags, environment variables and configuration files of the five systems that it "
            + "replaces. At startup it logs one line for each, with a2's name for it or the reason why it is ignored. "
            + "A value that a2 cannot follow safely is refused. Flags that have the same name and meaning in a2, such "
            + "as --config, --data-dir and --log-level, are not listed.",
        "Both kinds of options can be mixed. a2 serve --check-config prints the result as a file with a2's own names.",
        "Nodes of an earlier system and of a2 do not replicate with each other, and a2 does not read their data "
            + "files: copy the keys with a client. Links between machines need --peer-secret-file, and clients on "
            + "other machines need a password or --protected-mode no. A new node with peers waits until all of them "
            + "run.",
    ]

    /// What an application can notice, by system.
    private static let differences: KeyValuePairs<String, String> = [
        "QUOTASET of QuotaDB":
            "QuotaDB describes its quota as a token bucket. In a2, QUOTASET allows the limit in any interval of the "
            + "given length. Add BUCKET and a burst for a token bucket, or FIXED for fixed windows.",
        "QUOTADEL of QuotaDB":
            "QuotaDB leaves a counter under the key. a2 deletes the key, and a later INCR creates a counter that "
            + "starts at 0.",
        "Local writes of Atlas":
            "Atlas falls back to a majority of all nodes when a region is away. A keyspace with COMMIT LOCAL does "
            + "not: it stops while the region of its owner is down. To survive that, use three regions without COMMIT "
            + "LOCAL; see a2-guide-strong(7).",
        "Atlas as a library":
            "Atlas can be embedded in a program. a2 always runs as a process of its own, and its library is only a "
            + "client.",
        "Causality in crkv":
            "crkv gives a value a vector clock. a2 keeps a version vector for each partition, which A2.VERSIONS shows, "
            + "and A2.META shows the timestamps and the concurrent values of a key.",
        "Tracing in crkv":
            "a2 exports no traces. SLOWLOG, MONITOR and the histograms of /metrics show where time is spent.",
    ]

    /// QuotaDB's metrics without their prefix, and what replaces each.
    private static let quotaDBMetrics: KeyValuePairs<String, String> = [
        "uptime_seconds": "redis_uptime_in_seconds.",
        "commands_total": "redis_commands_processed_total.",
        "commands": "redis_commands_total, with the label cmd instead of type.",
        "command_duration_microseconds": "The histogram a2_command_duration_seconds.",
        "errors_total":
            "redis_commands_rejected_calls_total and redis_commands_failed_calls_total, for known commands. INFO "
            + "errorstats counts all errors by their code.",
        "connections_active": "redis_connected_clients.",
        "connections_total": "redis_connections_received_total.",
        "replication_peers": "The sum of a2_peer_up.",
        "replication_bytes_sent": "a2_replication_sent_bytes_total, by peer.",
        "replication_bytes_received": "a2_replication_received_bytes_total, by peer.",
        "replication_lag_max": "The maximum of a2_replication_pending_frames, or of a2_replication_lag_seconds.",
        "replication_deltas_sent replication_deltas_received replication_rtt_microseconds":
            "No metric. A2.PEERS shows the frames and the round trip of each peer.",
        "replication_dropped":
            "No metric, because a peer that falls behind catches up. a2_repaired_keys_total counts the keys that "
            + "needed a repair.",
        "wal_writes wal_bytes_written":
            "a2_fsync_duration_seconds_count counts the syncs of the log, and a2_log_bytes is its current size.",
        "wal_dropped wal_sync_failures":
            "Writes wait for a slow disk, with a2_disk_slow at 1, and are rejected if it fails, with a2_takes_writes "
            + "at 0.",
        "snapshots_created": "The changes of redis_rdb_last_save_timestamp_seconds.",
        "buffer_pool_size buffer_pool_hits buffer_pool_misses": "No metric. For memory, see redis_memory_used_bytes.",
    ]

    private static func item(names: [String], description: String) -> String {
        let head = names.map { "\\&" + $0.mdocEscaped }.joined(separator: " , ")
        return ".It Li \(head)\n\(Mdoc.text(description))\n"
    }

    static var manual: String {
        var text = Mdoc.head("a2-switching", "7", "options of a2db, QuotaDB, a3.store, Atlas and crkv")
        text += ".Sh DESCRIPTION\n" + paragraphs.map { Mdoc.text($0) + "\n" }.joined(separator: ".Pp\n")
        for system in ForeignOptionTable.systems {
            text += ".Ss \(system.name)\n\(Mdoc.text(system.introduction))\n.Bl -tag -width Ds\n"
            for row in system.options { text += item(names: row.spellings, description: row.summary) }
            text += ".El\n"
        }
        text += ".Ss Metrics of QuotaDB\nDashboards and alerts need these replacements from /metrics.\n"
        text += ".Bl -tag -width Ds\n"
        for (names, replacement) in quotaDBMetrics {
            text += item(names: names.split(separator: " ").map { "quotadb_\($0)" }, description: replacement)
        }
        text += ".El\n.Sh DIFFERENCES IN BEHAVIOUR\n.Bl -tag -width Ds\n"
        for (subject, difference) in differences {
            text += ".It Sy \(Mdoc.argument(subject))\n\(Mdoc.text(difference))\n"
        }
        text += ".El\n"
        return text + Mdoc.seeAlso(["a2.toml(5)", "a2-client(7)", "a2-grpc(7)", "a2-serve(8)"])
    }
}
