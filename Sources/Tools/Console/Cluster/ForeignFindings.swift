/// Redis and Valkey have no A2.HEALTH, so the console translates their INFO into the same findings.
import A2Health

extension NodeReading {
    var foreignHealth: NodeHealth {
        var health = NodeHealth(name: label)
        func add(_ code: Finding.Code, _ severity: Finding.Severity, _ evidence: String, next: String) {
            var finding = Finding(code, severity, node: label, evidence: evidence, nextStep: next)
            finding.isShared = code == .partitionsUnavailable
            health.findings.append(finding)
        }
        let limit = number("maxmemory")
        if limit > 0, usedBytes > limit / 10 * 9, information["maxmemory_policy"] == "noeviction" {
            add(
                usedBytes > limit ? .memoryFull : .memoryLow, usedBytes > limit ? .critical : .warning,
                "it has \(ViewNumber.bytes(usedBytes)) of \(ViewNumber.bytes(limit)) of memory in use",
                next: "see what fills it with :memory")
        }
        if information["cluster_state"] == "fail" {
            let evidence = "the cluster is down, and \(number("cluster_slots_ok")) of 16384 slots are served"
            add(.partitionsUnavailable, .critical, evidence, next: "see CLUSTER NODES")
        }
        if information["master_link_status"] == "down" {
            let primary = ["master_host", "master_port"].compactMap { information[$0] }.joined(separator: ":")
            add(.sourceLost, .critical, "it has no link with its primary \(primary)", next: "check that server")
        }
        if information["loading"] == "1" { add(.notReady, .warning, "it is loading its data", next: "wait") }
        if information["rdb_last_bgsave_status"] == "err" {
            add(.snapshotFailed, .warning, "its last snapshot has failed", next: "see its log")
        }
        if information["aof_last_write_status"] == "err" {
            add(.diskFull, .critical, "it cannot write to its disk", next: "free some space")
        }
        return health
    }
}
