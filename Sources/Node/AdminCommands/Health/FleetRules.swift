/// The findings about backups, the audit log, and changes that were made for the whole cluster.
import A2Base
import A2Commands
import A2Health
import A2NodeState
import A2Options

let fleetRules: [FindingRule] = [
    FindingRule(
        code: "backup-behind", severity: .warning,
        meaning: "The backup store lacks the node's writes of the last 15 times backup-log-seconds, by default a "
            + "minute, or its full backup is twice as old as scheduled.",
        nextStep: "check the store and the node's credentials, then run a2 backup run"
    ) { facts in
        let backup = facts.node.cluster.records.backup.withLock { $0 }
        guard let since = backup.sinceUnixMilliseconds else { return [] }
        let cause = backup.failure.map { ": " + $0 } ?? ""
        let patience = Int64(facts.settings.integer(.backupLogSeconds)) * 15_000
        let age = facts.unixMilliseconds - (backup.shippedUnixMilliseconds ?? since)
        if age > patience {
            return [Observation(evidence: "it has completed no backup for \(String(roughMilliseconds: age))\(cause)")]
        }
        let fullAge = facts.unixMilliseconds - (backup.fullUnixMilliseconds ?? since)
        return .when(
            fullAge > Int64(facts.settings.integer(.backupEverySeconds)) * 2000 + patience,
            "its last full backup is \(String(roughMilliseconds: fullAge)) old\(cause)")
    },
    FindingRule(
        code: "backup-gap", severity: .notice,
        meaning: "Within the last day, the node had to drop log that the backup store had not received.",
        nextStep: "a2 backup list shows whether other nodes cover that time"
    ) { facts in
        guard let gap = facts.node.cluster.records.backup.withLock({ $0.gap }) else { return [] }
        return .when(
            facts.unixMilliseconds - gap.upperBound < 86_400_000,
            "its backups lack \(String(unixMilliseconds: gap.lowerBound)) to \(String(unixMilliseconds: gap.upperBound))"
        )
    },
    FindingRule(
        code: "change-not-applied", severity: .warning,
        meaning: "The node cannot apply a setting of a2 cluster config, a rotation or a change of node keys.",
        nextStep: "fix the cause on that node, which keeps trying"
    ) { facts in
        facts.node.cluster.records.outcomes.compactMapValues(\.failure).sorted(by: <)
            .filter { $0.key != ClusterRecords.backupRequestField }
            .map { Observation(evidence: "\($0.key): \($0.value)", subject: $0.key) }
    },
    FindingRule(
        code: "audit-failing", severity: .warning, meaning: "The node cannot write its audit log.",
        nextStep: "check the directory of audit-file and its free space"
    ) { facts in
        facts.node.users.audit.failure.withLock { $0 }.map { [Observation(evidence: $0)] } ?? []
    },
]
