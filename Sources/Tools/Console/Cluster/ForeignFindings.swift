/// Redis and Valkey have no A2.HEALTH, so the console translates their INFO into the same findings.
import A2Health
import A2RESPClient

extension NodeReading {
    var foreignHealth: NodeHealth {
        var health = NodeHealth(name: label)
        func add(_ code: Finding.Code, _ severity: Finding.Severity, _ evidence: String, next: String) {
            var finding = Finding(code, severity, node: label, evidence: evidence, nextStep: next)
            finding.isShared = code == .keysUnavailable
            if code == .runningOut { finding.subject = "memory" }
            health.findings.append(finding)
        }
        let limit = number("maxmemory")
        if limit > 0, usedBytes > limit / 10 * 9, information["maxmemory_policy"] == "noeviction" {
            add(
                usedBytes > limit ? .memoryFull : .runningOut, usedBytes > limit ? .critical : .warning,
                "it has \(ViewNumber.bytes(usedBytes)) of \(ViewNumber.bytes(limit)) of memory in use",
                next: "see what fills it: a2 console :memory")
        }
        if information["cluster_state"] == "fail" {
            let evidence = "the cluster is down, and \(number("cluster_slots_ok")) of 16384 slots are served"
            add(.keysUnavailable, .critical, evidence, next: "see CLUSTER NODES")
        }
        if information["master_link_status"] == "down" {
            let primary = ["master_host", "master_port"].compactMap { information[$0] }.joined(separator: ":")
            add(.sourceLost, .critical, "it has no link with its primary \(primary)", next: "check that server")
        }
        for replica in replicas where replica.state != "online" || replica.silentSeconds >= 5 {
            add(
                .replicationLag, .warning, "its replica \(replica.address) \(replica.standing)",
                next: "check that server; see all replicas: a2 console :lag")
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

/// A replica of a Redis or Valkey server, as the INFO of its primary describes it.
struct ForeignReplica {
    let address: String
    let state: String
    let behindBytes: Int64
    /// The time since the replica's last acknowledgement, which it sends every second.
    let silentSeconds: Int64

    var standing: String {
        if state != "online" { return "is still loading the data" }
        let silence =
            silentSeconds > 1 ? ", and has been silent for " + ViewNumber.duration(seconds: silentSeconds) : ""
        return (behindBytes == 0 ? "is up to date" : "is \(ViewNumber.bytes(behindBytes)) behind") + silence
    }
}

extension NodeReading {
    var replicas: [ForeignReplica] {
        guard condition.isForeign else { return [] }
        return (0..<min(max(number("connected_slaves"), 0), 1000)).compactMap { information["slave\($0)"] }.map {
            line in
            let parts = InfoText.parts(of: line)
            func text(_ name: String) -> String { parts.first { $0.name == name }?.value ?? "" }
            func amount(_ name: String) -> Int64 { max(Int64(text(name)) ?? 0, 0) }
            return ForeignReplica(
                address: text("ip") + ":" + text("port"), state: text("state"),
                behindBytes: max(max(number("master_repl_offset"), 0) - amount("offset"), 0),
                silentSeconds: amount("lag"))
        }
    }
}
