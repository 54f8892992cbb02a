/// The output of `a2 generate` for Prometheus and Grafana.

public enum MonitoringFiles {
    private static let rules: [(name: String, condition: String, minutes: Int, severity: String, summary: String)] = [
        (
            "NodeDown", "up == 0 and on (job, instance) last_over_time(a2_build_info[1d])", 1, "critical",
            "is down or unreachable."
        ),
        (
            "TwoClusters", "increase(a2_cluster_conflicts_total[5m]) > 0", 0, "critical",
            "was contacted by a node with another cluster id. Its log names both clusters and explains how to "
                + "copy the keys."
        ),
        (
            "NotJoined", "a2_cluster_member == 0", 10, "critical",
            "has not joined a cluster or is still loading its data. A2.READY says what it waits for."
        ),
        ("PeerDown", "a2_peer_up == 0", 2, "warning", "has no link with node {{ $labels.peer }}. A2.PEERS says why."),
        ("Lag", "a2_replication_lag_seconds > 10", 1, "warning", "is more than 10 s behind node {{ $labels.peer }}."),
        (
            "StabilityFrozen", "a2_stability_lag_seconds > 120", 1, "warning",
            "cannot discard merge metadata because a member is down. Restart that member, or run A2.EXPEL."
        ),
        (
            "DigestsDiffer", "increase(a2_diverged_keys_total[1h]) > 0", 0, "critical",
            "had keys that differed from a peer with the same writes. Run a2 inspect digest."
        ),
        (
            "WritesRefused", "a2_takes_writes == 0 or rate(a2_writes_refused_total[5m]) > 0", 1, "critical",
            "rejects writes. A2.READY and the log say why."
        ),
        (
            "CopiesMissing", "a2_partitions_short > 0", 20, "warning",
            "counts {{ $value }} partitions with fewer live copies than planned. Run :placement in a2 console."
        ),
        (
            "PartitionsUnavailable", "a2_partitions_unavailable > 0 and a2_cluster_member == 1", 1, "critical",
            "reaches no copy of {{ $value }} partitions, so their commands fail. Start the nodes that :placement names."
        ),
        (
            "MovesWithoutMemory", "a2_moves_without_memory > 0", 5, "warning",
            "has no memory for its planned partitions. Raise maxmemory, lower its weight or add a node."
        ),
        (
            "KeyspaceWithoutOwner", "a2_strong_has_owner == 0", 1, "critical",
            "reaches no owner of the strong keyspace {{ $labels.keyspace }}, so its commands fail. Run :keyspaces in a2 console."
        ),
        (
            "KeyspaceVoterDown", "a2_strong_voter_up == 0 and on (instance, keyspace) a2_strong_is_owner == 1", 5,
            "warning",
            "owns {{ $labels.keyspace }}, and does not hear its voter {{ $labels.voter }}. Restart or replace that node."
        ),
        (
            "KeyspaceWritesUncertain", "increase(a2_strong_uncertain_errors_total[5m]) > 0", 0, "warning",
            "has answered UNCERTAIN: writes to a strong keyspace may or may not have taken effect. Check the links and disks of the voters."
        ),
        (
            "MemoryFull", "redis_memory_used_bytes / (redis_memory_max_bytes > 0) > 0.9 and a2_window_bytes", 5,
            "warning", "uses more than 90% of maxmemory."
        ),
        (
            "DiskLow", "a2_disk_low == 1", 1, "critical",
            "is low on disk space, and rejects writes once the disk is full. Free some space or enlarge the disk."
        ),
        (
            "DiskSlow", "a2_disk_slow == 1", 1, "critical",
            "delays writes because its disk is slow. Check the load of the disk and the kernel log."
        ),
        (
            "DiskFilling",
            "predict_linear(a2_disk_free_bytes[6h], 86400) < 0 and a2_disk_free_bytes / a2_disk_size_bytes < 0.4", 30,
            "warning", "will have a full disk within a day at the current rate."
        ),
        (
            "SnapshotOld",
            "time() - redis_rdb_last_save_timestamp_seconds > 86400 and redis_rdb_changes_since_last_save > 0 and a2_log_bytes",
            0, "info", "has made no snapshot for a day. Run BGSAVE."
        ),
        (
            "CertificateExpires", "a2_tls_certificate_expiry_timestamp_seconds - time() < 14 * 86400", 0, "warning",
            "has a certificate that expires within 14 days."
        ),
    ]

    public static var alerts: String {
        let texts = rules.map { rule in
            """
                  - alert: A2\(rule.name)
                    expr: \(rule.condition)
                    for: \(rule.minutes)m
                    labels: {severity: \(rule.severity)}
                    annotations: {summary: "{{ $labels.instance }} \(rule.summary)"}

            """
        }
        return
            "# For rule_files of a Prometheus that scrapes each node's --http address.\ngroups:\n  - name: a2\n    rules:\n"
            + texts.joined()
    }

    /// `@` is a placeholder for the selected instances.
    private static let panels: [(title: String, unit: String, query: String, legend: String)] = [
        ("Replication lag", "s", "a2_replication_lag_seconds@", "{{instance}} behind {{peer}}"),
        ("Links", "bool_on_off", "a2_peer_up@", "{{instance}} with {{peer}}"),
        ("Stability lag", "s", "a2_stability_lag_seconds@", "{{instance}}"),
        ("Commands", "ops", "sum by (cmd) (rate(redis_commands_total@[2m]))", "{{cmd}}"),
        (
            "Mean command latency", "s",
            "sum by (cmd) (rate(redis_commands_duration_seconds_total@[2m])) / sum by (cmd) (rate(redis_commands_total@[2m]))",
            "{{cmd}}"
        ),
        ("Clients", "short", "redis_connected_clients@", "{{instance}}"),
        ("Memory", "bytes", "redis_memory_used_bytes@", "{{instance}}"),
        ("Free disk space", "bytes", "a2_disk_free_bytes@", "{{instance}}"),
        ("Keys", "short", "sum by (instance) (redis_db_keys@)", "{{instance}}"),
        (
            "fsync, 99th percentile", "s", "histogram_quantile(0.99, rate(a2_fsync_duration_seconds_bucket@[5m]))",
            "{{instance}}"
        ),
        ("Sent to peers", "Bps", "rate(a2_replication_sent_bytes_total@[2m])", "{{instance}} to {{peer}}"),
        ("Keys repaired", "ops", "rate(a2_repaired_keys_total@[5m])", "{{instance}} from {{peer}}"),
        ("Keyspace owners", "short", "max by (keyspace) (a2_strong_owner_node@)", "{{keyspace}}"),
        (
            "Voter lag in entries", "short", "max by (keyspace, voter) (a2_strong_voter_lag_entries@)",
            "{{keyspace}} on {{voter}}"
        ),
        ("Denied by ACL", "ops", "sum by (reason) (rate(a2_acl_denied_total@[5m]))", "{{reason}}"),
    ]

    public static var dashboard: String {
        let source = #""datasource": {"type": "prometheus", "uid": "${source}"}"#
        let texts = panels.enumerated().map { place, panel in
            let query = panel.query.map { $0 == "@" ? #"{instance=~\"$instance\"}"# : String($0) }.joined()
            return """
                    {"id": \(place + 1), "type": "timeseries", "title": "\(panel.title)", \(source),
                     "gridPos": {"x": \(place % 3 * 8), "y": \(place / 3 * 8), "w": 8, "h": 8},
                     "fieldConfig": {"defaults": {"unit": "\(panel.unit)", "min": 0}, "overrides": []},
                     "targets": [{"refId": "A", "expr": "\(query)", "legendFormat": "\(panel.legend)"}]}
                """
        }
        return """
            {
              "title": "a2", "uid": "a2", "schemaVersion": 39, "refresh": "10s", "time": {"from": "now-1h", "to": "now"},
              "templating": {"list": [
                {"name": "source", "type": "datasource", "query": "prometheus"},
                {"name": "instance", "type": "query", \(source),
                 "query": "label_values(a2_build_info, instance)", "refresh": 2, "multi": true, "includeAll": true}
              ]},
              "panels": [
            \(texts.joined(separator: ",\n"))
              ]
            }

            """
    }
}
