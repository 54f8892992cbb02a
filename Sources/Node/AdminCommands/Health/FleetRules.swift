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
            + "minute, or its full backup has failed or is twice as old as scheduled.",
        nextStep: "check the store and the node's credentials, then send a backup: a2 backup run"
    ) { facts in
        let backup = facts.backup
        guard let since = backup.sinceMilliseconds else { return [] }
        let cause = backup.failure.map { ": " + $0 } ?? ""
        let patience = BackupReport.patienceMilliseconds(facts.settings)
        let age = facts.steadyMilliseconds - (backup.shipped?.monotonicMilliseconds ?? since)
        if age > patience {
            return [Observation(evidence: "it has completed no backup for \(String(roughMilliseconds: age))\(cause)")]
        }
        if let failure = backup.fullFailure {
            return [Observation(evidence: "its last full backup has failed: \(failure)")]
        }
        let fullAge = facts.steadyMilliseconds - (backup.fullMilliseconds ?? since)
        return .when(
            fullAge > Int64(facts.settings.integer(.backupEverySeconds)) * 2000 + patience,
            "its last full backup is \(String(roughMilliseconds: fullAge)) old\(cause)")
    },
    FindingRule(
        code: "backup-incomplete", severity: .warning, isShared: true,
        meaning:
            "The backups of all nodes together cannot restore any time of the last minute, by default. They lack a "
            + "partition or a strong keyspace.",
        nextStep:
            "start the node whose backup ends early, or check its login to the store; to see which one: a2 backup list BACKUP-TO"
    ) { facts in
        let backup = facts.backup
        return .when(
            backup.restorableLagMilliseconds > BackupReport.patienceMilliseconds(facts.settings)
                && backup.forks.isEmpty,
            "no time of the last \(String(roughMilliseconds: backup.restorableLagMilliseconds)) can be restored")
    },
    FindingRule(
        code: "backup-fork", severity: .critical, isShared: true,
        meaning: "A copy of a node's volume sends backups beside the original. No later time is restored until the "
            + "operator has chosen one side.",
        nextStep: "stop the copy, then delete its backups with a2 backup prune STORE --backup ID"
    ) { facts in facts.backup.forks.enumerated().map { Observation(evidence: $1, subject: "\($0)") } },
    FindingRule(
        code: "backup-check", severity: .warning,
        meaning:
            "Each node reads its backups back after every full one, and once a day. That check has found a missing or "
            + "damaged object, or is a day overdue.",
        nextStep:
            "check the store, and delete a damaged backup with a2 backup prune --backup ID; then check again: a2 backup run"
    ) { facts in
        let backup = facts.backup
        if let damage = backup.damage { return [Observation(evidence: damage)] }
        let age = (backup.checkedMilliseconds ?? backup.sinceMilliseconds).map { facts.steadyMilliseconds - $0 } ?? 0
        return .when(
            age > 2 * BackupReport.checkMilliseconds,
            "it has not checked its backups for \(String(roughMilliseconds: age))")
    },
    FindingRule(
        code: .backupHeld, severity: .warning,
        meaning:
            "The node has the backup schedule of the cluster whose snapshot it was started from, and sends nothing.",
        nextStep:
            "in a test cluster, run a2 backup schedule off; if the original is gone, continue its backups: a2 backup run"
    ) { facts in .when(facts.backup.isHeld, "it was started from a snapshot, and sends no backups yet") },
    FindingRule(
        code: "restore-incomplete", severity: .critical, isShared: true,
        meaning: "a2 backup restore is filling this cluster, or has failed. Keys may be missing.",
        nextStep: "wait for a2 backup restore, or run it again"
    ) { facts in
        facts.node.cluster.records.current.fields[ClusterRecords.restoreField].map {
            [Observation(evidence: "the restore of \($0) has not finished")]
        } ?? []
    },
    FindingRule(
        code: "secrets-not-rotated", severity: .notice, isShared: true,
        meaning: "A machine that was removed has secrets that are still valid. With the password it can invite itself.",
        nextStep: "rotate them with a2 cluster rotate, or decline with a2 cluster remove NAME --keep-secrets"
    ) { facts in
        facts.node.cluster.records.current.exposedSecrets(unixMilliseconds: facts.unixMilliseconds).map {
            name, secrets in
            let rotations = secrets.map { "a2 cluster rotate \($0.rawValue)" }.joined(separator: "; ")
            return Observation(
                evidence: "the machine of \(name) still has the \(secrets.map(\.rawValue).joined(separator: ", "))",
                subject: name,
                nextStep: "\(rotations); or if you trust it: a2 cluster remove \(name.shellWord) --keep-secrets")
        }
    },
    FindingRule(
        code: "backup-gap", severity: .notice,
        meaning: "Within the last day, the node had to drop log that the backup store had not received.",
        nextStep: "see whether other nodes cover that time: a2 backup list BACKUP-TO"
    ) { facts in
        guard let gap = facts.backup.gap else { return [] }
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
        // Report nothing while file descriptors are short: every change then fails, and open-files-exhausted says why.
        facts.node.cluster.records.outcomes.compactMapValues(\.failure).sorted(by: <)
            .filter { $0.key != ClusterRecords.backupRequestField && facts.node.process.descriptorShortage() == nil }
            .map { Observation(evidence: "\($0.key): \($0.value)", subject: $0.key) }
    },
    FindingRule(
        code: "audit-failing", severity: .warning, meaning: "The node cannot write its audit log.",
        nextStep: "check the directory of audit-file and its free space"
    ) { facts in
        facts.node.users.audit.failure.withLock { $0 }.map { [Observation(evidence: $0)] } ?? []
    },
]
