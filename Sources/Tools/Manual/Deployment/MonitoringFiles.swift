/// The output of `a2 generate` for Prometheus and Grafana.
import A2AdminCommands
import A2Base
import A2Health
import A2NodeState

public enum MonitoringFiles {
    /// One alert for each kind of finding. Only a node that cannot be scraped needs a rule of its own.
    public static var alerts: String {
        """
        # For rule_files of a Prometheus that scrapes each node's --http address, with one job for each cluster.
        # The label severity is critical, warning or notice. See a2-health(7).
        groups:
          - name: a2
            rules:
              - alert: A2NodeDown
                expr: up == 0 and on (job, instance) last_over_time(a2_build_info[1d])
                for: 1m
                labels: {severity: critical}
                annotations: {summary: "{{ $labels.instance }} is down or unreachable."}

        """ + FindingRule.all.map(alert).joined()
    }

    private static func alert(for rule: FindingRule) -> String {
        let name = rule.code.description.split(separator: "-").map { $0.prefix(1).uppercased() + $0.dropFirst() }
        // Delays the alert for long enough that an ordinary restart or election does not fire it.
        let minutes = if case .lingering = rule.timing { 0 } else { rule.severity == .critical ? 1 : 5 }
        return """
                  - alert: A2\(name.joined())
                    expr: max by (job, code, severity, member, subject) (a2_health_finding{code="\(rule.code)"})
                    for: \(minutes)m
                    annotations:
                      summary: "\(rule.code) {{ $labels.member }} {{ $labels.subject }}"
                      description: \(JSONSpelling.quoted("\(rule.meaning) Next: \(rule.nextStep)."))

            """
    }

    /// `@` is a placeholder for the selected instances.
    private static let panels: [(title: String, unit: String, query: String, legend: String)] = [
        ("Findings", "short", "max by (code, member, subject) (a2_health_finding@)", "{{code}} {{member}} {{subject}}"),
        ("Replication lag", "s", "a2_replication_lag_seconds@", "{{instance}} behind {{peer}}"),
        ("Links", "bool_on_off", "a2_peer_up@", "{{instance}} with {{peer}}"),
        ("Stability lag", "s", "a2_stability_lag_seconds@", "{{instance}}"),
        ("Commands", "ops", "sum by (cmd) (rate(redis_commands_total@[2m]))", "{{cmd}}"),
        (
            "Wait of clients, 99th percentile", "s",
            "histogram_quantile(0.99, rate(a2_client_wait_seconds_bucket@[2m]))",
            "{{instance}}"
        ),
        (
            "Command latency, 99th percentile", "s",
            "histogram_quantile(0.99, sum by (cmd, le) (rate(a2_command_duration_seconds_bucket@[2m])))",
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
