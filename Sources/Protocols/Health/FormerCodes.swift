/// The codes of release 0.12 that have been merged into others. Its reports are translated, so that a cluster has one
/// set of codes during an upgrade.

extension Finding.Code {
    /// The code that has replaced this one, and the subject that now tells the two apart; nil if the code is current.
    public var successor: (code: Finding.Code, subject: String?)? { Self.successors[self] }

    private static let successors: [Finding.Code: (code: Finding.Code, subject: String?)] = [
        "backup-behind": (.backupIncomplete, nil), "backup-check": (.backupIncomplete, "check"),
        "backup-gap": (.backupIncomplete, "gap"), "certificate-expired": (.certificateExpiring, "expired"),
        "client-buffers-large": (.clientStuck, "buffers"), "clients-dropped": (.clientStuck, "closed"),
        "conflicts-unchecked": (.conflicts, "unchecked"), "connections-low": (.runningOut, "connections"),
        "deletion-wins-inactive": (.changeNotApplied, "deletion-wins"),
        "deletions-forgotten": (.memberAwaited, "deletions"), "disk-low": (.runningOut, "disk"),
        "evicting-early": (.settingsDiffer, "maxmemory"), "handshakes-failing": (.loginsFailing, "tls"),
        "index-too-large": (.memoryFull, nil), "keys-disputed": (.keysDiverged, "disputed"),
        "keyspace-damaged": (.filesDamaged, nil), "keyspace-loading": (.catchingUp, nil),
        "latency-high": (.commandsSlow, nil), "link-flapping": (.linkDown, nil),
        "loop-stalled": (.clientsWaiting, "execution"), "member-joining": (.memberAwaited, nil),
        "memory-low": (.runningOut, "memory"), "merge-stalled": (.memoryFull, "peers"),
        "move-cancelled": (.moveUnfinished, "cancelled"), "moves-without-memory": (.memoryFull, "partitions"),
        "no-quorum": (.keysUnavailable, nil), "other-cluster": (.nodeRefused, "cluster"),
        "partitions-unavailable": (.keysUnavailable, nil), "script-slow": (.commandsSlow, "script"),
        "stability-stalled": (.memberAwaited, "metadata"), "tier-blocking": (.commandsSlow, "tier"),
        "tier-low": (.runningOut, "tier"), "tier-unsettled": (.memberAwaited, "tier"),
        "voter-down": (.copiesMissing, nil), "votes-pending": (.memberAwaited, "votes"),
        "writes-uncertain": (.commandsFailing, "UNCERTAIN"),
    ]
}

extension Finding {
    public mutating func replaceFormerCode() {
        guard let successor = code.successor else { return }
        code = successor.code
        subject = successor.subject ?? subject
    }
}
