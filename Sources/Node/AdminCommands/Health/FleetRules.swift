/// The findings about backups, the audit log, and changes that were made for the whole cluster.
import A2Backlog
import A2Base
import A2Commands
import A2Health
import A2NodeState
import A2Options
import A2PeerWire

let fleetRules: [FindingRule] = [
    FindingRule(
        code: .backupIncomplete, severity: .warning,
        meaning: "The backups cannot restore what they should. The store lacks the node's writes of the last 15 times "
            + "backup-log-seconds, by default a minute; its full backup has failed or is twice as old as scheduled; the "
            + "backups of all nodes together lack a partition or a strong keyspace for that time; or the daily check has "
            + "found a missing or damaged object, or is a day overdue. A notice says for a day that the node had to drop "
            + "log that the store had not received.",
        nextStep: "check the store and the node's credentials, then send a backup: a2 backup run"
    ) { facts in
        let list = "a2 backup list " + facts.settings.text(.backupTo).shellWord
        let ofCluster = unrestorableTimes(facts).about(
            "cluster", isShared: true,
            nextStep: "start the node whose backup ends early, or check its login to the store; to see which one: "
                + list)
        let checks = failedCheck(facts).about(
            "check",
            nextStep: "check the store, and delete a damaged backup with a2 backup prune --backup ID; then check "
                + "again: a2 backup run")
        return lateBackup(facts) + ofCluster + checks
            + droppedLog(facts).about("gap", .notice, nextStep: "see whether other nodes cover that time: " + list)
    },
    FindingRule(
        code: "backup-fork", severity: .critical, isShared: true,
        meaning: "A copy of a node's volume sends backups beside the original. No later time is restored until the "
            + "operator has chosen one side.",
        nextStep: "stop the copy, then delete its backups with a2 backup prune STORE --backup ID"
    ) { facts in facts.backup.forks.enumerated().map { Observation(evidence: $1, subject: "\($0)") } },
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
        code: .changeNotApplied, severity: .warning,
        meaning: "The node cannot apply a setting of a2 cluster config, a rotation or a change of node keys. Or "
            + "the option deletion-wins is set below format level 4, so that a concurrent write still undoes a logout.",
        nextStep: "fix the cause on that node, which keeps trying"
    ) { facts in
        // Report nothing while file descriptors are short: every change then fails, and open-files-exhausted says why.
        facts.node.cluster.records.outcomes.compactMapValues(\.failure).sorted(by: <)
            .filter { $0.key != ClusterRecords.backupRequestField && facts.node.process.descriptorShortage() == nil }
            .map { Observation(evidence: "\($0.key): \($0.value)", subject: $0.key) } + inactiveDeletionRule(facts)
    },
    FindingRule(
        code: .auditFailing, severity: .warning, meaning: "The node cannot write its audit log.",
        nextStep: "check the directory of audit-file and its free space"
    ) { facts in
        facts.node.users.audit.failure.withLock { $0 }.map { [Observation(evidence: $0)] } ?? []
    },
]

private func lateBackup(_ facts: HealthFacts) -> [Observation] {
    let backup = facts.backup
    guard let since = backup.since else { return [] }
    let cause = backup.failure.map { ": " + $0 } ?? ""
    let patience = BackupReport.patienceMilliseconds(facts.settings)
    let age = facts.monotonicTime - (backup.shipped?.monotonicTime ?? since)
    if age > patience {
        return [Observation(evidence: "it has completed no backup for \(String(roughMilliseconds: age))\(cause)")]
    }
    if let failure = backup.fullFailure {
        return [Observation(evidence: "its last full backup has failed: \(failure)")]
    }
    let fullAge = facts.monotonicTime - (backup.lastFull ?? since)
    return .when(
        fullAge > Int64(facts.settings.integer(.backupEverySeconds)) * 2000 + patience,
        "its last full backup is \(String(roughMilliseconds: fullAge)) old\(cause)")
}

private func unrestorableTimes(_ facts: HealthFacts) -> [Observation] {
    let backup = facts.backup
    return .when(
        backup.restorableLagMilliseconds > BackupReport.patienceMilliseconds(facts.settings)
            && backup.forks.isEmpty,
        "no time of the last \(String(roughMilliseconds: backup.restorableLagMilliseconds)) can be restored")
}

private func failedCheck(_ facts: HealthFacts) -> [Observation] {
    let backup = facts.backup
    if let damage = backup.damage { return [Observation(evidence: damage)] }
    let age = (backup.checkedAt ?? backup.since).map { facts.monotonicTime - $0 } ?? 0
    return .when(
        age > 2 * BackupReport.checkMilliseconds,
        "it has not checked its backups for \(String(roughMilliseconds: age))")
}

private func droppedLog(_ facts: HealthFacts) -> [Observation] {
    guard let gap = facts.backup.gap else { return [] }
    return .when(
        facts.unixMilliseconds - gap.upperBound < 86_400_000,
        "its backups lack \(String(unixMilliseconds: gap.lowerBound)) to \(String(unixMilliseconds: gap.upperBound))"
    )
}

private func inactiveDeletionRule(_ facts: HealthFacts) -> [Observation] {
    // During a rolling upgrade the finding would hold up the next node, and nothing could be done about it.
    [Observation].when(
        !facts.node.declaresDeletions && !facts.settings.list(.deletionWins).isEmpty && !facts.peers.isEmpty
            && facts.peers.allSatisfy { $0.formats.readable >= .fourth },
        "deletion-wins needs format level 4, and the level is \(facts.node.backlog.formatLevel)"
    ).about("deletion-wins", isShared: true, nextStep: "raise the format level: a2 cluster upgrade")
}
