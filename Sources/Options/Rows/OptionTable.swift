/// Every option of `a2 serve`, once.
///
/// From a row come its flag, its A2_ variable, its key in the file, its CONFIG parameter, and its lines in
/// help, completions, the manual and the generated configuration. To add one: a case, then its row.
import Base

public enum Option: Int, CaseIterable, Sendable {
    case config, nodeID, name, region, cluster, ephemeral
    case bind, port, tcpBacklog, tcpKeepalive, timeout, maxclients, threads
    case http, httpTLS, httpCommands, readyLagSeconds
    case clusterEnabled, clusterAnnounceIP, clusterAnnounceHostname, clusterAnnouncePort, clusterAnnounceTLSPort
    case peer, peerPort, advertise, peerSecretFile, peerPlaintext, peerBufferBytes, stabilityTimeout, repairInterval
    case protectedMode, requirepass, passwordFile, enableDebugCommand, aclfile, acllogMaxLen, aclPubsubDefault
    case tlsPort, tlsCertFile, tlsKeyFile, tlsKeyFilePass, tlsCACertFile, tlsCACertDir, tlsAuthClients
    case tlsAuthClientsUser, tlsProtocols, tlsCiphers, tlsCiphersuites
    case maxmemory, maxmemoryPolicy, maxmemorySamples, lfuLogFactor, lfuDecayTime, backlogBytes
    case dataDir, fsync, snapshotAfterBytes, snapshotKeep, snapshotKeepHours, snapshotKeepDiskPercent
    case logSegmentBytes, repairFromPeers
    case databases, hz, protoMaxBulkLen, clientQueryBufferLimit, clientOutputBufferLimit
    case scripts, scriptMemoryMax, scriptTimeLimit, busyReplyThreshold
    case quotaWait, quotaIsolation
    case popTurnMilliseconds, notifyKeyspaceEvents, notifyFromPeers, trackingTableMaxKeys
    case streamNodeMaxEntries, streamRead, streamOrderedWait
    case slowlogLogSlowerThan, slowlogMaxLen, latencyMonitorThreshold, latencyTracking, latencyPercentiles
    case logLevel, logFormat, logFile

    public var name: String { Self.names[rawValue] }

    public var row: OptionRow { OptionTable.rows[rawValue] }

    private static let names = [
        "config", "node-id", "name", "region", "cluster", "ephemeral",
        "bind", "port", "tcp-backlog", "tcp-keepalive", "timeout", "maxclients", "threads",
        "http", "http-tls", "http-commands", "ready-lag-seconds",
        "cluster-enabled", "cluster-announce-ip", "cluster-announce-hostname",
        "cluster-announce-port", "cluster-announce-tls-port",
        "peer", "peer-port", "advertise", "peer-secret-file", "peer-plaintext", "peer-buffer-bytes",
        "stability-timeout", "repair-interval",
        "protected-mode", "requirepass", "password-file", "enable-debug-command",
        "aclfile", "acllog-max-len", "acl-pubsub-default",
        "tls-port", "tls-cert-file", "tls-key-file", "tls-key-file-pass", "tls-ca-cert-file", "tls-ca-cert-dir",
        "tls-auth-clients", "tls-auth-clients-user", "tls-protocols", "tls-ciphers", "tls-ciphersuites",
        "maxmemory", "maxmemory-policy", "maxmemory-samples", "lfu-log-factor", "lfu-decay-time", "window-bytes",
        "data-dir", "fsync", "snapshot-after-bytes", "snapshot-keep", "snapshot-keep-hours",
        "snapshot-keep-disk-percent", "log-segment-bytes", "repair-from-peers",
        "databases", "hz", "proto-max-bulk-len", "client-query-buffer-limit", "client-output-buffer-limit",
        "scripts", "script-memory-max", "script-time-limit", "busy-reply-threshold",
        "quota-wait", "quota-isolation",
        "pop-turn-ms", "notify-keyspace-events", "notify-keyspace-events-from-peers", "tracking-table-max-keys",
        "stream-node-max-entries", "stream-read", "stream-ordered-wait",
        "slowlog-log-slower-than", "slowlog-max-len", "latency-monitor-threshold", "latency-tracking",
        "latency-tracking-info-percentiles",
        "log-level", "log-format", "log-file",
    ]
}

public enum OptionTable {
    private static let natural = 0...Int(Int32.max)

    /// In the order of `Option`, which is also the order of help and of the generated file.
    public static let rows: [OptionRow] =
        identityRows + networkRows + peerRows + securityRows + tlsRows + memoryRows + persistenceRows + otherRows

    public static let sections = [
        "identity", "network", "peers", "security", "tls", "memory", "persistence", "server", "monitoring", "logging",
    ]

    /// The row a flag, key or parameter names: by its name or Redis' name for it, whatever the case.
    public static func row(named name: String) -> OptionRow? {
        let name = name.lowercased()
        return rows.first { $0.name == name || $0.alias == name }
    }

    private static let identityRows = [
        OptionRow(
            .config, section: "identity", .path, "", commandLineOnly: true,
            "Configuration file: TOML, or JSON by extension. Also A2_CONFIG."),
        OptionRow(
            .nodeID, section: "identity", .integer(0...255), "0",
            "Number of this node, unique in its cluster; 0 lets the cluster assign one."),
        OptionRow(
            .name, section: "identity", .text, "",
            "Name of this node; an assigned id belongs to it. When empty: node-N with a node-id, else the advertised address."
        ),
        OptionRow(.region, section: "identity", .text, "", "Where this node stands, for people."),
        OptionRow(
            .cluster, section: "identity", .text, "a2", "Name of the cluster. Nodes of different clusters never link."),
        OptionRow(
            .ephemeral, section: "identity", .flag, "no",
            "Keep data in memory only: nothing is written to data-dir, and a restart begins empty."),
    ]

    private static let networkRows = [
        OptionRow(
            .bind, section: "network", .list, "127.0.0.1 -::1",
            "Addresses to listen on for clients; * is all of IPv4, ::* all of IPv6. One after a '-' may be missing."),
        OptionRow(
            .port, section: "network", .integer(0...65535), "6379",
            "TCP port for clients; 0 lets the system choose, or opens none where there is a tls-port."),
        OptionRow(
            .tcpBacklog, section: "network", .integer(natural), "511", "Connections that may wait to be accepted."),
        OptionRow(
            .tcpKeepalive, section: "network", .integer(natural), "300", changeable: true,
            "Seconds of silence before a client is probed; 0 never probes."),
        OptionRow(
            .timeout, section: "network", .integer(natural), "0", changeable: true,
            "Seconds after which an idle client is disconnected; 0 never."),
        OptionRow(
            .maxclients, section: "network", .integer(1...Int(UInt32.max)), "10000", changeable: true,
            "Connections served at once."),
        OptionRow(.threads, section: "network", .integer(0...256), "0", "Event loops; 0 is one per core."),
        OptionRow(
            .http, section: "network", .text, "",
            "Where to serve metrics, probes, commands and a status page over HTTP, such as 127.0.0.1:9121."),
        OptionRow(.httpTLS, section: "network", .flag, "no", "Serve that over TLS, with the settings of tls-port."),
        OptionRow(
            .httpCommands, section: "network", .flag, "yes",
            "Serve commands and the status page over HTTP. With no, only /metrics, /health and /ready are served."),
        OptionRow(
            .readyLagSeconds, section: "network", .integer(natural), "0", changeable: true,
            "Lag or silence of a peer at which /ready fails; 0 never. A cut between regions then stops all nodes."),
        OptionRow(
            .clusterEnabled, section: "network", .flag, "no", changeable: true,
            "Say cluster_enabled:1 in INFO, which some cluster clients insist on. CLUSTER answers either way."),
        OptionRow(
            .clusterAnnounceIP, section: "network", .text, "",
            "Address that cluster clients are told; the host of advertise when empty."),
        OptionRow(.clusterAnnounceHostname, section: "network", .text, "", "Name that they are told in its place."),
        OptionRow(
            .clusterAnnouncePort, section: "network", .integer(0...65535), "0", "Port that they are told; 0 is port."),
        OptionRow(
            .clusterAnnounceTLSPort, section: "network", .integer(0...65535), "0",
            "The same for clients with TLS; 0 is tls-port."),
    ]

    private static let peerRows = [
        OptionRow(
            .peer, section: "peers", .list, "",
            "Another node of the cluster, as host:port; may be repeated. One is enough: it knows the others."),
        OptionRow(
            .peerPort, section: "peers", .integer(0...65535), "16379",
            "TCP port for links between nodes, open once this or another option of this section is given; 0 lets the "
                + "system choose."),
        OptionRow(
            .advertise, section: "peers", .text, "",
            "Address under which other nodes reach this one, as host:port; where it listens for them when empty."),
        OptionRow(
            .peerSecretFile, section: "peers", .path, "",
            "File whose first line, of 16 bytes or more, is the secret all nodes of the cluster share. Further lines are "
                + "secrets that this node accepts as well."),
        OptionRow(
            .peerPlaintext, section: "peers", .flag, "no",
            "Dial other nodes without encryption, and accept their links with or without it."),
        OptionRow(
            .peerBufferBytes, section: "peers", .bytes(1 << 20...Int.max), "64mb",
            "Bytes that may wait for one peer; one that is slower repairs later what it missed."),
        OptionRow(
            .stabilityTimeout, section: "peers", .integer(natural), "0",
            "Seconds after which a silent member is expelled, so that what it has not seen can be tidied; 0 never."),
        OptionRow(
            .repairInterval, section: "peers", .integer(1...Int(Int32.max)), "30",
            "Seconds between two comparisons of all data with a peer."),
    ]

    private static let securityRows = [
        OptionRow(
            .protectedMode, section: "security", .flag, "yes", changeable: true,
            "Without a password, serve only clients of this machine."),
        OptionRow(
            .requirepass, section: "security", .text, "", changeable: true, secret: true,
            "Password clients must give. Prefer password-file."),
        OptionRow(
            .passwordFile, section: "security", .path, "",
            "File whose first line is the password clients must give."),
        OptionRow(
            .enableDebugCommand, section: "security", .choice(["no", "yes", "local"]), "no",
            "Allow DEBUG and its like: never, always, or from this machine."),
        OptionRow(
            .aclfile, section: "security", .path, "",
            "File of this node's own users. Without it, users belong to the cluster."),
        OptionRow(
            .acllogMaxLen, section: "security", .integer(0...Int.max), "128", changeable: true,
            "Entries that ACL LOG keeps."),
        OptionRow(
            .aclPubsubDefault, section: "security", .choice(["allchannels", "resetchannels"]), "resetchannels",
            changeable: true, "The channels of a new user: all or none."),
    ]

    private static let tlsRows = [
        OptionRow(.tlsPort, section: "tls", .integer(0...65535), "0", "TCP port for clients with TLS; 0 opens none."),
        OptionRow(
            .tlsCertFile, section: "tls", .path, "", changeable: true,
            "This node's certificate and its chain. The node takes changed files within 10 seconds."),
        OptionRow(.tlsKeyFile, section: "tls", .path, "", changeable: true, "The certificate's private key."),
        OptionRow(.tlsKeyFilePass, section: "tls", .text, "", changeable: true, secret: true, "Password of that key."),
        OptionRow(
            .tlsCACertFile, section: "tls", .path, "", changeable: true, "Authorities that sign clients' certificates."),
        OptionRow(.tlsCACertDir, section: "tls", .path, "", changeable: true, "Directory of such authorities."),
        OptionRow(
            .tlsAuthClients, section: "tls", .choice(["auto", "yes", "no", "optional"]), "auto", changeable: true,
            "Whether clients need a certificate; auto is yes where an authority is given."),
        OptionRow(
            .tlsAuthClientsUser, section: "tls", .choice(["off", "cn", "uri"]), "off", changeable: true,
            "Log a client in as the user that this field of its certificate names."),
        OptionRow(.tlsProtocols, section: "tls", .text, "", changeable: true, "TLSv1.2 or TLSv1.3; both when empty."),
        OptionRow(
            .tlsCiphers, section: "tls", .text, "", changeable: true,
            "Ciphers of TLS 1.2; those with ECDHE and AEAD when empty."),
        OptionRow(
            .tlsCiphersuites, section: "tls", .text, "", changeable: true,
            "Cipher suites of TLS 1.3; OpenSSL's when empty."),
    ]

    private static let memoryRows = [
        OptionRow(
            .maxmemory, section: "memory", .bytes(0...Int.max), "0", changeable: true,
            "Bytes of data and clients' buffers above which writes are refused or keys evicted; 0 is no limit."),
        OptionRow(
            .maxmemoryPolicy, section: "memory",
            .choice([
                "volatile-lru", "volatile-lfu", "volatile-random", "volatile-ttl", "allkeys-lru", "allkeys-lfu",
                "allkeys-random", "noeviction",
            ]), "noeviction", changeable: true, "What goes when memory is full."),
        OptionRow(
            .maxmemorySamples, section: "memory", .integer(1...Int(Int32.max)), "5", changeable: true,
            "Keys looked at to choose one to evict."),
        OptionRow(
            .lfuLogFactor, section: "memory", .integer(natural), "10", changeable: true,
            "How slowly a key's access counter grows."),
        OptionRow(
            .lfuDecayTime, section: "memory", .integer(natural), "1", changeable: true,
            "Minutes after which an access counter is lowered by one."),
        OptionRow(
            .backlogBytes, section: "memory", .bytes(1 << 20...1 << 29), "64mb",
            "Recent writes kept in memory for peers, and on their way to the log; rounded up to a power of two."),
    ]

    private static let persistenceRows = [
        OptionRow(
            .dataDir, section: "persistence", .path, "./a2-data", alias: "dir",
            "Directory of the log, the snapshots and the node's identity; made when missing."),
        OptionRow(
            .fsync, section: "persistence", .choice(["always", "everysec", "no"]), "everysec", alias: "appendfsync",
            changeable: true,
            "When writes must be on disk: before their reply, every second, or when the system likes."),
        OptionRow(
            .snapshotAfterBytes, section: "persistence", .bytes(1 << 20...Int.max), "256mb", changeable: true,
            "A snapshot begins when the log has grown by this and by the size of the last snapshot."),
        OptionRow(
            .snapshotKeep, section: "persistence", .integer(1...1000), "2", changeable: true,
            "Snapshots kept at least; the log reaches back to the oldest of them."),
        OptionRow(
            .snapshotKeepHours, section: "persistence", .integer(0...87_600), "24", changeable: true,
            "Older snapshots and their log are kept so that an undo reaches this far back."),
        OptionRow(
            .snapshotKeepDiskPercent, section: "persistence", .integer(0...100), "70", changeable: true,
            "From this use of the disk on, what only snapshot-keep-hours keeps is deleted, oldest first."),
        OptionRow(
            .logSegmentBytes, section: "persistence", .bytes(1 << 20...1 << 30), "64mb",
            "Size of a file of the log. The next one is always allocated ahead."),
        OptionRow(
            .repairFromPeers, section: "persistence", .flag, "no", commandLineOnly: true,
            "Start although the log is damaged: what follows the damage is dropped and taken from peers."),
    ]

    private static let otherRows = [
        OptionRow(.databases, section: "server", .integer(1...16), "16", "Logical databases that clients may SELECT."),
        OptionRow(
            .hz, section: "server", .integer(1...500), "10", changeable: true, "Rounds of background work a second."),
        OptionRow(
            .protoMaxBulkLen, section: "server", .bytes(1 << 20...Limits.bulkBytesMax), "512mb", changeable: true,
            "Largest argument a client may send. Every node takes values of 512 MB, and none longer ones."),
        OptionRow(
            .clientQueryBufferLimit, section: "server", .bytes(1 << 20...Int.max), "1gb", changeable: true,
            "Largest unfinished request a client may have."),
        OptionRow(
            .clientOutputBufferLimit, section: "server", .outputLimits,
            "normal 0 0 0 slave 256mb 64mb 60 pubsub 32mb 8mb 60", changeable: true,
            "Replies a client may leave unread: class, hard limit, soft limit, seconds above it. MONITOR counts as pubsub."
        ),
        OptionRow(
            .scripts, section: "server", .flag, "yes", changeable: true,
            "Let clients run scripts: EVAL and its kin."),
        OptionRow(
            .scriptMemoryMax, section: "server", .bytes(1 << 20...Int.max), "256mb", changeable: true,
            "Memory that the scripts of one thread may take."),
        OptionRow(
            .scriptTimeLimit, section: "server", .integer(0...natural.upperBound), "60000", changeable: true,
            "Milliseconds after which the node ends a script and takes back its writes; 0 for never. Replication waits for a script that holds keys."
        ),
        OptionRow(
            .busyReplyThreshold, section: "server", .integer(0...natural.upperBound), "5000", alias: "lua-time-limit",
            changeable: true,
            "Milliseconds of a script after which PING, and commands that need its keys, get BUSY."),
        OptionRow(
            .quotaWait, section: "server", .integer(0...3_600_000), "300", changeable: true,
            "Milliseconds that a request for tokens may wait while this node asks a peer for them; 0 for never."),
        OptionRow(
            .quotaIsolation, section: "server", .integer(2...31_536_000), "600",
            "Seconds without a majority after which a node denies strict rates, and the others may have an expelled node's share."
        ),
        OptionRow(
            .popTurnMilliseconds, section: "server", .integer(0...3_600_000), "1000", changeable: true,
            "Where several nodes hand out one queue, how long an element belongs to each; 0 for no turns. The same on all nodes."
        ),
        OptionRow(
            .notifyKeyspaceEvents, section: "server", .text, "", changeable: true,
            "Which changes of keys this node tells its subscribers, in Redis' letters: KEA for all."),
        OptionRow(
            .notifyFromPeers, section: "server", .flag, "yes", changeable: true,
            "Send keyspace notifications also for what other nodes have written."),
        OptionRow(
            .trackingTableMaxKeys, section: "server", .integer(0...Int.max), "1000000", changeable: true,
            "Keys remembered for CLIENT TRACKING; beyond that the node invalidates some. 0 for no limit."),
        OptionRow(
            .streamNodeMaxEntries, section: "server", .integer(0...1 << 30), "100", changeable: true,
            "Entries that XADD and XTRIM with ~ remove at a time."),
        OptionRow(
            .streamRead, section: "server", .choice(["auto", "eager", "ordered"]), "auto", changeable: true,
            "When XREAD holds an entry back until no other node can add one before it: auto does so for streams that "
                + "several nodes write, ordered for all, eager for none."),
        OptionRow(
            .streamOrderedWait, section: "server", .integer(0...natural.upperBound), "5000", changeable: true,
            "Milliseconds for which an ordered XREAD waits for a silent region."),
        OptionRow(
            .slowlogLogSlowerThan, section: "monitoring", .integer(-1...Int.max), "10000", changeable: true,
            "Microseconds from which a command is in SLOWLOG; -1 for none, 0 for all."),
        OptionRow(
            .slowlogMaxLen, section: "monitoring", .integer(0...Int.max), "128", changeable: true,
            "Commands SLOWLOG remembers."),
        OptionRow(
            .latencyMonitorThreshold, section: "monitoring", .integer(0...Int.max), "0", changeable: true,
            "Milliseconds from which an event is in LATENCY; 0 turns it off."),
        OptionRow(
            .latencyTracking, section: "monitoring", .flag, "yes", changeable: true,
            "Keep a latency histogram of each command."),
        OptionRow(
            .latencyPercentiles, section: "monitoring", .percentiles, "50 99 99.9", changeable: true,
            "Percentiles in INFO latencystats."),
        OptionRow(
            .logLevel, section: "logging", .choice(["trace", "debug", "info", "notice", "warning", "error"]), "notice",
            alias: "loglevel", changeable: true, "Least severity that is logged."),
        OptionRow(
            .logFormat, section: "logging", .choice(["auto", "pretty", "json", "plain"]), "auto",
            "Form of log lines; auto is plain under systemd's journal, else pretty."),
        OptionRow(
            .logFile, section: "logging", .path, "", alias: "logfile",
            "File the log is appended to, reopened on SIGUSR1; standard error when empty."),
    ]
}
