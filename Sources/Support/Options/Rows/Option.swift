/// The options and their names. `OptionTable` describes them.

public enum Option: Int, CaseIterable, Sendable {
    case config, nodeID, name, region, cluster, ephemeral
    case bind, port, tcpBacklog, tcpKeepalive, timeout, maxclients, threads, unixsocket, unixsocketperm
    case http, httpTLS, httpCommands, readyLagSeconds
    case grpc, grpcTLS, grpcRead
    case clusterEnabled, clusterAnnounceIP, clusterAnnounceHostname, clusterAnnouncePort, clusterAnnounceTLSPort
    case sentinelPort, sentinelName, sentinelPassword, sentinelTLS
    case peer, peerPort, advertise, peerSecretFile, peerPlaintext, peerBufferBytes, stabilityTimeout, repairInterval
    case peerCompression, peerKeyFile, peerAdmission
    case copies, zone, weight, replaceAfter, redirect, consistency
    case loginTimeout
    case protectedMode, requirepass, passwordFile, enableDebugCommand, aclfile, acllogMaxLen, aclPubsubDefault
    case tlsPort, tlsCertFile, tlsKeyFile, tlsKeyFilePass, tlsCACertFile, tlsCACertDir, tlsAuthClients
    case tlsAuthClientsUser, tlsProtocols, tlsCiphers, tlsCiphersuites
    case memoryLimit, maxmemory, maxmemoryPolicy, maxmemorySamples, lfuLogFactor, lfuDecayTime, backlogBytes
    case maxmemoryClients, tierDir, tierSize
    case dataDir, fsync, snapshotAfterBytes, snapshotCompression
    case snapshotKeep, snapshotKeepHours, snapshotKeepDiskPercent
    case snapshotKeepRatio, snapshotKeepBytes, scrubInterval, logSegmentBytes, repairFromPeers
    case skipWrite, dropKey, skipKeyspace
    case backupTo, backupEverySeconds, backupKeepSeconds, backupLogSeconds, backupPublicKey
    case replicaof, masteruser, masterauth, tlsReplication, tlsCluster, tlsReplicationCACertFile
    case databases, hz, protoMaxBulkLen, clientQueryBufferLimit, clientOutputBufferLimit
    case scripts, scriptMemoryMax, scriptTimeLimit, busyReplyThreshold, searchDefaultDialect, searchTimeout
    case quotaWait, quotaIsolation, strong, conflictsIgnore, deletionWins
    case strongCommit, strongTimeout, strongElectionTimeout
    case popTurnMilliseconds, notifyKeyspaceEvents, notifyFromPeers, trackingTableMaxKeys
    case streamNodeMaxEntries, streamRead, streamOrderedWait, streamIDMPDuration, streamIDMPMaxSize
    case slowlogLogSlowerThan, slowlogMaxLen, latencyMonitorThreshold, latencyTracking, latencyPercentiles
    case largeRequestBytes, largeRequestLogLength, largeReplyBytes, largeReplyLogLength
    case logLevel, logFormat, logFile, auditFile, pidfile

    public var name: String { Self.names[rawValue] }

    public var row: OptionRow { OptionTable.rows[rawValue] }

    private static let names = [
        "config", "node-id", "name", "region", "cluster", "ephemeral",
        "bind", "port", "tcp-backlog", "tcp-keepalive", "timeout", "maxclients", "threads", "unixsocket",
        "unixsocketperm",
        "http", "http-tls", "http-commands", "ready-lag-seconds",
        "grpc", "grpc-tls", "grpc-read",
        "cluster-enabled", "cluster-announce-ip", "cluster-announce-hostname",
        "cluster-announce-port", "cluster-announce-tls-port",
        "sentinel-port", "sentinel-name", "sentinel-password", "sentinel-tls",
        "peer", "peer-port", "advertise", "peer-secret-file", "peer-plaintext", "peer-buffer-bytes",
        "stability-timeout", "repair-interval", "peer-compression", "peer-key-file", "peer-admission",
        "copies", "zone", "weight", "replace-after", "redirect", "consistency",
        "login-timeout", "protected-mode", "requirepass", "password-file", "enable-debug-command",
        "aclfile", "acllog-max-len", "acl-pubsub-default",
        "tls-port", "tls-cert-file", "tls-key-file", "tls-key-file-pass", "tls-ca-cert-file", "tls-ca-cert-dir",
        "tls-auth-clients", "tls-auth-clients-user", "tls-protocols", "tls-ciphers", "tls-ciphersuites",
        "memory-limit",
        "maxmemory", "maxmemory-policy", "maxmemory-samples", "lfu-log-factor", "lfu-decay-time", "window-bytes",
        "maxmemory-clients", "tier-dir", "tier-size",
        "data-dir", "fsync", "snapshot-after-bytes", "snapshot-compression", "snapshot-keep", "snapshot-keep-hours",
        "snapshot-keep-disk-percent", "snapshot-keep-ratio", "snapshot-keep-bytes", "scrub-interval",
        "log-segment-bytes",
        "repair-from-peers", "skip-write", "drop-key", "skip-keyspace",
        "backup-to", "backup-every-seconds", "backup-keep-seconds", "backup-log-seconds", "backup-public-key",
        "replicaof", "masteruser", "masterauth", "tls-replication", "tls-cluster", "tls-replication-ca-cert-file",
        "databases", "hz", "proto-max-bulk-len", "client-query-buffer-limit", "client-output-buffer-limit",
        "scripts", "script-memory-max", "script-time-limit", "busy-reply-threshold",
        "search-default-dialect", "search-timeout",
        "quota-wait", "quota-isolation", "strong", "conflicts-ignore", "deletion-wins",
        "strong-commit", "strong-timeout", "strong-election-timeout",
        "pop-turn-ms", "notify-keyspace-events", "notify-keyspace-events-from-peers", "tracking-table-max-keys",
        "stream-node-max-entries", "stream-read", "stream-ordered-wait", "stream-idmp-duration", "stream-idmp-maxsize",
        "slowlog-log-slower-than", "slowlog-max-len", "latency-monitor-threshold", "latency-tracking",
        "latency-tracking-info-percentiles",
        "commandlog-request-larger-than", "commandlog-large-request-max-len", "commandlog-reply-larger-than",
        "commandlog-large-reply-max-len",
        "log-level", "log-format", "log-file", "audit-file", "pidfile",
    ]
}
