/// Every option of `a2 serve`, once.
///
/// From a row come its flag, its A2_ variable, its key in the file, its CONFIG parameter, and its lines in
/// help, completions, the manual and the generated configuration. To add one: a case, then its row.
import A2Base

public enum OptionTable {
    private static let natural = 0...Int(Int32.max)

    /// In the order of `Option`, which is also the order of help and of the generated file.
    public static let rows: [OptionRow] =
        identityRows + networkRows + sentinelRows + peerRows + nodeKeyRows + placementRows + securityRows + tlsRows
        + memoryRows
        + persistenceRows + crashRows + backupRows + sourceRows + otherRows

    public static let sections = [
        "identity", "network", "peers", "placement", "security", "tls", "memory", "persistence", "source", "server",
        "monitoring", "logging",
    ]

    /// The row a flag, key or parameter names: by its name or Redis' name for it, whatever the case.
    public static func row(named name: String) -> OptionRow? {
        let name = name.lowercased()
        return rows.first { $0.name == name || $0.alias == name }
    }

    private static let identityRows = [
        OptionRow(
            .config, section: "identity", kind: .path, defaultText: "", commandLineOnly: true,
            summary:
                "Configuration file in TOML, or in JSON or YAML if its name ends in .json, .yaml or .yml. Also read "
                + "from A2_CONFIG. A name that ends in .conf means the syntax of Redis."),
        OptionRow(
            .nodeID, section: "identity", kind: .integer(0...255), defaultText: "0",
            summary: "Id of this node, unique in its cluster. With 0 the cluster assigns one."),
        OptionRow(
            .name, section: "identity", kind: .text, defaultText: "",
            summary: "Name of this node, for which an assigned id is reserved. Defaults to node-N if node-id is set, "
                + "otherwise to the advertised address."
        ),
        OptionRow(
            .region, section: "identity", kind: .text, defaultText: "",
            summary: "Region of this node. CLUSTER SLOTS lists the nodes of one region."
        ),
        OptionRow(
            .cluster, section: "identity", kind: .text, defaultText: "a2",
            summary: "Name of the cluster. Nodes with different cluster names never connect."),
        OptionRow(
            .ephemeral, section: "identity", kind: .flag, defaultText: "no",
            summary: "Keep data in memory only. Nothing is written to data-dir, and the node restarts empty."),
    ]

    private static let networkRows = [
        OptionRow(
            .bind, section: "network", kind: .list, defaultText: "127.0.0.1 -::1", changeable: true,
            summary: "Addresses to listen on: * for all IPv4 addresses, ::* for all IPv6 addresses. An address with "
                + "the prefix '-' is skipped if it is unavailable. CONFIG SET does not move the peer port."),
        OptionRow(
            .port, section: "network", kind: .integer(0...65535), defaultText: "6379", changeable: true,
            summary: "TCP port for clients. With 0 the system picks a free port, unless tls-port or unixsocket is set: "
                + "then no plaintext port is opened. CONFIG SET can change it on a node without peers."),
        OptionRow(
            .tcpBacklog, section: "network", kind: .integer(natural), defaultText: "511",
            summary: "Length of the queue of connections that have not been accepted yet."),
        OptionRow(
            .tcpKeepalive, section: "network", kind: .integer(natural), defaultText: "300", changeable: true,
            summary: "Idle seconds before TCP keepalive probes are sent to a client. 0 disables them."),
        OptionRow(
            .timeout, section: "network", kind: .integer(natural), defaultText: "0", changeable: true,
            summary: "Idle seconds after which a client is disconnected. 0 disables the timeout."),
        OptionRow(
            .maxclients, section: "network", kind: .integer(1...Int(UInt32.max)), defaultText: "10000",
            changeable: true,
            summary: "Maximum number of connected clients. Eight more may connect, for administrative commands only."),
        OptionRow(
            .threads, section: "network", kind: .integer(0...256), defaultText: "0",
            summary: "Number of event loop threads. 0 starts one per core."
        ),
        OptionRow(
            .unixsocket, section: "network", kind: .path, defaultText: "",
            summary: "Unix socket for clients, in addition to the TCP ports."),
        OptionRow(
            .unixsocketperm, section: "network", kind: .text, defaultText: "0",
            summary: "Permissions of the Unix socket in octal, such as 770. With 0 the umask decides."),
        OptionRow(
            .http, section: "network", kind: .text, defaultText: "",
            summary: "HTTP address for metrics, health probes, commands and the status page, such as 127.0.0.1:9121."),
        OptionRow(
            .httpTLS, section: "network", kind: .flag, defaultText: "no",
            summary:
                "Serve HTTP over TLS, with the same certificate and settings as tls-port. A node that has a tls-port "
                + "needs an explicit yes or no, unless http-commands is no."),
        OptionRow(
            .httpCommands, section: "network", kind: .flag, defaultText: "yes",
            summary:
                "Serve commands and the status page over HTTP. With no, only /metrics, /health and /ready are served."),
        OptionRow(
            .readyLagSeconds, section: "network", kind: .integer(natural), defaultText: "0", changeable: true,
            summary: "Fail /ready while this node is more than this many seconds behind a peer that it hears, unless "
                + "its peers lag as much. 0 disables the check."),
        OptionRow(
            .grpc, section: "network", kind: .text, defaultText: "",
            summary: "Address for gRPC clients, such as 127.0.0.1:50051."),
        OptionRow(
            .grpcTLS, section: "network", kind: .flag, defaultText: "no",
            summary:
                "Serve gRPC over TLS, with the same certificate and settings as tls-port. A node that has a tls-port "
                + "needs an explicit yes or no."),
        OptionRow(
            .grpcRead, section: "network", kind: .choice(["local", "nearest", "consistent"]), defaultText: "local",
            summary: "Read mode of atlas.AtlasDB/Get without consistent_read. See A2.READ."),
        OptionRow(
            .clusterEnabled, section: "network", kind: .flag, defaultText: "no", changeable: true,
            summary: "Report cluster_enabled:1 in INFO, which some Redis Cluster clients require, and limit SCAN, KEYS "
                + "and DBSIZE to this node's slots. The CLUSTER commands work either way."),
        OptionRow(
            .clusterAnnounceIP, section: "network", kind: .text, defaultText: "",
            summary: "IP address that CLUSTER replies give for this node. Defaults to the host of advertise."),
        OptionRow(
            .clusterAnnounceHostname, section: "network", kind: .text, defaultText: "",
            summary: "Host name that CLUSTER replies give instead of the IP address."),
        OptionRow(
            .clusterAnnouncePort, section: "network", kind: .integer(0...65535), defaultText: "0",
            summary: "Port that CLUSTER replies give for this node. 0 uses the value of port."),
        OptionRow(
            .clusterAnnounceTLSPort, section: "network", kind: .integer(0...65535), defaultText: "0",
            summary: "Port that CLUSTER replies give to TLS clients. 0 uses the value of tls-port."),
    ]

    private static let sentinelRows = [
        OptionRow(
            .sentinelPort, section: "network", kind: .integer(0...65535), defaultText: "0",
            summary: "TCP port on which this node answers clients of Redis Sentinel, usually 26379. 0 disables it."),
        OptionRow(
            .sentinelName, section: "network", kind: .text, defaultText: "mymaster",
            summary: "Name of the master that Sentinel clients ask for."),
        OptionRow(
            .sentinelPassword, section: "network", kind: .text, defaultText: "", changeable: true, secret: true,
            summary:
                "Password of the Sentinel port, which gives no access to data. Without one, any client may ask for the "
                + "nodes' addresses."),
        OptionRow(
            .sentinelTLS, section: "network", kind: .flag, defaultText: "no",
            summary: "Serve the Sentinel port over TLS, and give its clients the nodes' TLS ports."),
    ]

    private static let peerRows = [
        OptionRow(
            .peer, section: "peers", kind: .list, defaultText: "",
            summary: "Peer address of another node, as host:port. May be repeated. List all initial nodes to form a "
                + "cluster; one member is enough to join it."),
        OptionRow(
            .peerPort, section: "peers", kind: .integer(0...65535), defaultText: "16379",
            summary: "TCP port for links between nodes. It is opened only if this or another peer option is set. With "
                + "0 the system picks a free port."),
        OptionRow(
            .advertise, section: "peers", kind: .text, defaultText: "",
            summary: "Address at which peers reach this node, as host:port. Defaults to the address on which it "
                + "listens for peers."),
        OptionRow(
            .peerSecretFile, section: "peers", kind: .path, defaultText: "",
            summary: "File whose first line is the cluster's shared secret, at least 16 bytes long. Secrets on further "
                + "lines are also accepted, which allows rotation."),
        OptionRow(
            .peerPlaintext, section: "peers", kind: .flag, defaultText: "no",
            summary: "Connect to peers without encryption, and accept both encrypted and unencrypted links."),
        OptionRow(
            .peerBufferBytes, section: "peers", kind: .bytes(1 << 20...Int.max), defaultText: "64mb",
            summary: "Limit of the output buffer for each peer. A peer that falls further behind catches up from the "
                + "backlog, from the log or by a full resync."),
        OptionRow(
            .stabilityTimeout, section: "peers", kind: .integer(natural), defaultText: "0",
            summary: "Expel a member after it has been dead for this many seconds, so that the others can discard "
                + "merge metadata. Its unreplicated writes are lost. 0 never expels."),
        OptionRow(
            .repairInterval, section: "peers", kind: .integer(1...Int(Int32.max)), defaultText: "30",
            summary: "Seconds between anti-entropy rounds, which compare all data with a peer."),
        OptionRow(
            .peerCompression, section: "peers", kind: .flag, defaultText: "yes",
            summary: "Compress the data sent to other regions. Turn it off if an attacker can both write values and "
                + "watch the link, because compressed lengths can reveal other values in spite of encryption."),
    ]

    private static let placementRows = [
        OptionRow(
            .copies, section: "placement", kind: .text, defaultText: "all", changeable: true,
            summary:
                "Number of nodes in this region that hold each partition, or all. The highest number that a node of "
                + "the region sets counts. With a number, the keys of one command must share a hash slot."),
        OptionRow(
            .zone, section: "placement", kind: .text, defaultText: "", changeable: true,
            summary: "Failure domain of this node, such as a rack. The copies of a partition go to different zones."),
        OptionRow(
            .weight, section: "placement", kind: .integer(0...10_000), defaultText: "100", changeable: true,
            summary: "This node's share of the copies, relative to the other nodes of its region. 0 empties the node."),
        OptionRow(
            .replaceAfter, section: "placement", kind: .integer(natural), defaultText: "900", changeable: true,
            summary:
                "Seconds after which other nodes take the partitions and the votes of a dead or stalled node. With 0 "
                + "they never do."
        ),
        OptionRow(
            .redirect, section: "placement", kind: .flag, defaultText: "no", changeable: true,
            summary:
                "Answer MOVED instead of forwarding a command to its key's node. Only Redis Cluster clients follow it."),
        OptionRow(
            .consistency, section: "placement", kind: .choice(["local", "quorum", "reachable"]), defaultText: "local",
            changeable: true,
            summary:
                "Whether a command involves only the node that runs it, a majority of the copies in its region, or all of those "
                + "that are alive. A2.CONSISTENCY overrides it for a connection."),
    ]

    private static let securityRows = [
        OptionRow(
            .loginTimeout, section: "security", kind: .integer(1...86_400), defaultText: "10", changeable: true,
            summary:
                "Seconds in which a client must finish its TLS handshake and log in. Health checks, metrics and other "
                + "services that need no password restart the time. Clients that have not logged in share half of "
                + "maxclients and 8 MB for large buffers, outside maxmemory. Beyond that, the host with the most of "
                + "them loses its oldest."),
        OptionRow(
            .protectedMode, section: "security", kind: .flag, defaultText: "yes", changeable: true,
            summary: "Accept only local clients while the default user has no password."),
        OptionRow(
            .requirepass, section: "security", kind: .text, defaultText: "", changeable: true, secret: true,
            summary: "Password of the default user on this node. Prefer password-file."),
        OptionRow(
            .passwordFile, section: "security", kind: .path, defaultText: "",
            summary: "File whose first line is the password of the default user on this node."),
        OptionRow(
            .enableDebugCommand, section: "security", kind: .choice(["no", "yes", "local"]), defaultText: "no",
            summary: "Allow DEBUG, A2.DEBUG and A2.LINK: for no client, for all clients, or for local clients."),
        OptionRow(
            .aclfile, section: "security", kind: .path, defaultText: "",
            summary: "File with ACL users for this node only. Without it, users are replicated across the cluster."),
        OptionRow(
            .acllogMaxLen, section: "security", kind: .integer(0...Int.max), defaultText: "128", changeable: true,
            summary: "Maximum number of entries in ACL LOG."),
        OptionRow(
            .aclPubsubDefault, section: "security", kind: .choice(["allchannels", "resetchannels"]),
            defaultText: "resetchannels",
            changeable: true, summary: "Whether a new ACL user may use all pub/sub channels or none."),
    ]

    private static let tlsRows = [
        OptionRow(
            .tlsPort, section: "tls", kind: .integer(0...65535), defaultText: "0",
            summary: "TCP port for TLS clients. 0 disables it."),
        OptionRow(
            .tlsCertFile, section: "tls", kind: .path, defaultText: "", changeable: true,
            summary: "This node's certificate chain. Changed files are reloaded within 10 seconds."),
        OptionRow(
            .tlsKeyFile, section: "tls", kind: .path, defaultText: "", changeable: true,
            summary: "The certificate's private key."),
        OptionRow(
            .tlsKeyFilePass, section: "tls", kind: .text, defaultText: "", changeable: true, secret: true,
            summary: "Passphrase of the private key."
        ),
        OptionRow(
            .tlsCACertFile, section: "tls", kind: .path, defaultText: "", changeable: true,
            summary: "CA certificates that client certificates are verified against."),
        OptionRow(
            .tlsCACertDir, section: "tls", kind: .path, defaultText: "", changeable: true,
            summary: "Directory of CA certificates, used like tls-ca-cert-file."),
        OptionRow(
            .tlsAuthClients, section: "tls", kind: .choice(["auto", "yes", "no", "optional"]), defaultText: "auto",
            changeable: true,
            summary: "Whether clients must present a certificate. With auto they must if a CA is configured."),
        OptionRow(
            .tlsAuthClientsUser, section: "tls", kind: .choice(["off", "cn", "uri"]), defaultText: "off",
            changeable: true, summary: "Authenticate a client as the ACL user named in this field of its certificate."),
        OptionRow(
            .tlsProtocols, section: "tls", kind: .text, defaultText: "", changeable: true,
            summary: "Allowed protocol versions: TLSv1.2, TLSv1.3, or by default both."),
        OptionRow(
            .tlsCiphers, section: "tls", kind: .text, defaultText: "", changeable: true,
            summary: "Ciphers for TLS 1.2. By default, those with ECDHE and AEAD."),
        OptionRow(
            .tlsCiphersuites, section: "tls", kind: .text, defaultText: "", changeable: true,
            summary: "Cipher suites for TLS 1.3. By default, those that OpenSSL enables."),
    ]

    private static let memoryRows = [
        OptionRow(
            .memoryLimit, section: "memory", kind: .bytes(0...Int.max), defaultText: "0", changeable: true,
            summary:
                "Memory of the whole process. Near it, a node that cannot evict takes no more data from its peers. "
                + "It refuses a maxmemory that leaves too little room, and makes the largest one the default. "
                + "0 means that of the control group or the machine, where such a maxmemory is only a warning."),
        OptionRow(
            .maxmemory, section: "memory", kind: .bytes(0...Int.max), defaultText: "0", changeable: true,
            summary: "Memory limit for data and client buffers, as a size or as a percentage of "
                + "memory-limit, such as 70%. Above it the node evicts keys or rejects writes. 0 sets "
                + "no limit."),
        OptionRow(
            .maxmemoryPolicy, section: "memory",
            kind: .choice([
                "volatile-lru", "volatile-lfu", "volatile-random", "volatile-ttl", "allkeys-lru", "allkeys-lfu",
                "allkeys-random", "noeviction",
            ]), defaultText: "noeviction", changeable: true,
            summary: "Eviction policy at maxmemory. An eviction deletes the key on all nodes."),
        OptionRow(
            .maxmemorySamples, section: "memory", kind: .integer(1...Int(Int32.max)), defaultText: "5",
            changeable: true, summary: "Number of keys sampled for each eviction."),
        OptionRow(
            .lfuLogFactor, section: "memory", kind: .integer(natural), defaultText: "10", changeable: true,
            summary: "Higher values make the LFU access counter of a key grow more slowly."),
        OptionRow(
            .lfuDecayTime, section: "memory", kind: .integer(natural), defaultText: "1", changeable: true,
            summary: "Minutes after which an LFU access counter is decremented."),
        OptionRow(
            .backlogBytes, section: "memory", kind: .bytes(1 << 20...1 << 29), defaultText: "64mb",
            summary: "Maximum size of the replication backlog, which also buffers writes for the write-ahead log. "
                + "Rounded up to a power of two. Only recent and unacknowledged writes take memory. "
                + "Unless it is set, a node that starts with a maxmemory of 1gb or less takes 32mb or 16mb."),
        OptionRow(
            .maxmemoryClients, section: "memory", kind: .text, defaultText: "0", changeable: true,
            summary:
                "Memory limit for all clients together, as a size or a percentage of maxmemory, such as 5%. Above it "
                + "the largest clients are disconnected. 0 sets no limit."),
        OptionRow(
            .tierDir, section: "memory", kind: .path, defaultText: "",
            summary: "Directory of the tier, a scratch file to which idle values move when memory is nearly full. With "
                + "a tier, maxmemory defaults to 50%. If empty, all values stay in memory. See a2 help tier."),
        OptionRow(
            .tierSize, section: "memory", kind: .bytes(0...1 << 46), defaultText: "0",
            summary: "Size to which the tier's file may grow. About three fifths of it hold values. 0 means a quarter "
                + "of its file system."),
    ]

    private static let persistenceRows = [
        OptionRow(
            .dataDir, section: "persistence", kind: .path, defaultText: "./a2-data", alias: "dir",
            summary:
                "Directory for the write-ahead log, the snapshots and the node's identity. Created if it is missing."),
        OptionRow(
            .fsync, section: "persistence", kind: .choice(["always", "everysec", "no"]), defaultText: "everysec",
            alias: "appendfsync", changeable: true,
            summary: "When to sync the write-ahead log: before each reply, every second, or only every few seconds "
                + "with no write waiting for it."),
        OptionRow(
            .snapshotAfterBytes, section: "persistence", kind: .bytes(1 << 20...Int.max), defaultText: "64mb",
            changeable: true,
            summary:
                "Take a snapshot when the log has grown by this much, and by at least the size of the last snapshot."),
        OptionRow(
            .snapshotCompression, section: "persistence", kind: .flag, defaultText: "yes", changeable: true,
            summary: "Compress the snapshots in the data directory."),
        OptionRow(
            .snapshotKeep, section: "persistence", kind: .integer(1...1000), defaultText: "2", changeable: true,
            summary: "Minimum number of snapshots to keep, unless the disk is about to fill. The log is kept back to "
                + "the oldest one."),
        OptionRow(
            .snapshotKeepHours, section: "persistence", kind: .integer(0...87_600), defaultText: "24", changeable: true,
            summary: "Hours for which older snapshots and their log are kept for point-in-time recovery."),
        OptionRow(
            .snapshotKeepDiskPercent, section: "persistence", kind: .integer(0...100), defaultText: "70",
            changeable: true,
            summary: "Disk usage above which snapshots beyond snapshot-keep are deleted early, oldest first."),
        OptionRow(
            .snapshotKeepRatio, section: "persistence", kind: .integer(0...10_000), defaultText: "4", changeable: true,
            summary: "Snapshots beyond snapshot-keep are deleted early while all snapshots and their log take more "
                + "than this many times the largest snapshot, and more than snapshot-keep-bytes. 0 sets no limit."),
        OptionRow(
            .snapshotKeepBytes, section: "persistence", kind: .bytes(0...Int.max), defaultText: "256mb",
            changeable: true,
            summary: "Disk space that snapshots and their log may take regardless of snapshot-keep-ratio."),
        OptionRow(
            .scrubInterval, section: "persistence", kind: .integer(0...1 << 30), defaultText: "21600", changeable: true,
            summary: "Seconds between checks of the files that a restart would read. Damaged ones are replaced from "
                + "memory. 0 turns the checks off."),
        OptionRow(
            .logSegmentBytes, section: "persistence", kind: .bytes(1 << 20...1 << 30), defaultText: "32mb",
            summary: "Size of a segment file of the write-ahead log. The next segment is always preallocated."),
        OptionRow(
            .repairFromPeers, section: "persistence", kind: .flag, defaultText: "no", commandLineOnly: true,
            summary: "Start despite a corrupt log: discard it from the corrupt position on, and fetch the missing "
                + "writes from peers."),
    ]

    private static let crashRows = [
        OptionRow(
            .skipWrite, section: "persistence", kind: .list, defaultText: "",
            summary: "Writes to leave out because they crash this node, as its log names them. The data "
                + "directory keeps the choice; see a2 help crashes."),
        OptionRow(
            .dropKey, section: "persistence", kind: .list, defaultText: "",
            summary: "Keys to delete from the cluster because loading them crashes this node, as DATABASE:NAME with "
                + "%XX for unusual bytes. Each is deleted only once."),
        OptionRow(
            .skipKeyspace, section: "persistence", kind: .list, defaultText: "",
            summary: "Strong keyspaces that this node does not open, because they crash it. Their files stay, and "
                + "their commands fail on this node."),
    ]

    private static let sourceRows = [
        OptionRow(
            .replicaof, section: "source", kind: .text, defaultText: "", alias: "slaveof",
            summary:
                "Redis server to follow, as HOST:PORT or 'HOST PORT'. Runs REPLICAOF at startup, unless the cluster "
                + "has keys, is spread, or follows one already."),
        OptionRow(
            .masteruser, section: "source", kind: .text, defaultText: "", changeable: true,
            summary: "User that REPLICAOF authenticates as. It needs PSYNC, REPLCONF, PING, INFO and CLUSTER NODES."),
        OptionRow(
            .masterauth, section: "source", kind: .text, defaultText: "", changeable: true, secret: true,
            summary:
                "Password that REPLICAOF sends to the Redis server. If CONFIG SET has given it, the node keeps it in the file "
                + "source-login of its data directory for as long as it follows."),
        OptionRow(
            .tlsReplication, section: "source", kind: .flag, defaultText: "no", changeable: true,
            summary: "Let REPLICAOF connect with TLS."),
        OptionRow(
            .tlsCluster, section: "source", kind: .flag, defaultText: "no", changeable: true,
            summary: "Let MIGRATE connect with TLS. Links between nodes are encrypted without it."),
        OptionRow(
            .tlsReplicationCACertFile, section: "source", kind: .path, defaultText: "", changeable: true,
            summary:
                "CA certificates that the servers of REPLICAOF and MIGRATE are verified against. Default: those of "
                + "tls-ca-cert-file and tls-ca-cert-dir, or else the system's."),
    ]

    private static let otherRows = [
        OptionRow(
            .databases, section: "server", kind: .integer(1...16), defaultText: "16",
            summary: "Number of databases that clients can SELECT."),
        OptionRow(
            .hz, section: "server", kind: .integer(1...500), defaultText: "10", changeable: true,
            summary: "How many times per second background tasks run."),
        OptionRow(
            .protoMaxBulkLen, section: "server", kind: .bytes(1 << 20...Limits.bulkBytesMax), defaultText: "512mb",
            changeable: true,
            summary:
                "Maximum size of one argument from a client. Replicated values are accepted up to 512 MB regardless."),
        OptionRow(
            .clientQueryBufferLimit, section: "server", kind: .bytes(1 << 20...Int.max), defaultText: "1gb",
            changeable: true, summary: "Maximum size of a client's unprocessed input."),
        OptionRow(
            .clientOutputBufferLimit, section: "server", kind: .outputLimits,
            defaultText: "normal 0 0 0 slave 256mb 64mb 60 pubsub 32mb 8mb 60", changeable: true,
            summary: "Limits on a client's unread replies, as class, hard limit, soft limit and seconds above the soft "
                + "limit. MONITOR counts as pubsub."
        ),
        OptionRow(
            .scripts, section: "server", kind: .flag, defaultText: "yes", changeable: true,
            summary: "Allow clients to run Lua scripts."),
        OptionRow(
            .scriptMemoryMax, section: "server", kind: .bytes(1 << 20...Int.max), defaultText: "256mb",
            changeable: true, summary: "Memory limit for the Lua scripts of each thread."),
        OptionRow(
            .scriptTimeLimit, section: "server", kind: .integer(0...natural.upperBound), defaultText: "60000",
            changeable: true,
            summary: "Milliseconds after which a script is aborted and its writes are rolled back. Until then, "
                + "writes of peers to the script's partitions wait. 0 sets no limit."
        ),
        OptionRow(
            .busyReplyThreshold, section: "server", kind: .integer(0...natural.upperBound), defaultText: "5000",
            alias: "lua-time-limit", changeable: true,
            summary: "Milliseconds that a script may run before PING and commands that need its keys fail with BUSY."),
        OptionRow(
            .searchDefaultDialect, section: "server", kind: .integer(1...2), defaultText: "1", changeable: true,
            summary: "The dialect of search queries that name none."),
        OptionRow(
            .searchTimeout, section: "server", kind: .integer(0...natural.upperBound), defaultText: "0",
            changeable: true, summary: "Milliseconds after which a search query without TIMEOUT fails. 0 sets no limit."
        ),
        OptionRow(
            .quotaWait, section: "server", kind: .integer(0...3_600_000), defaultText: "300", changeable: true,
            summary:
                "Milliseconds that a quota request may wait for a transfer of tokens from a peer. With 0 it never waits."
        ),
        OptionRow(
            .quotaIsolation, section: "server", kind: .integer(2...31_536_000), defaultText: "600",
            summary: "Seconds without a majority after which a node denies requests to strict rate limits. The "
                + "majority waits this long to take over the share of an expelled node, or from format level 3 of a dead one."
        ),
        OptionRow(
            .strong, section: "server", kind: .list, defaultText: "",
            summary:
                "A strong keyspace, as DB:PREFIX; with an empty prefix it is the whole database. May be repeated. The "
                + "node creates it if it is missing, adopting existing keys, and its keys get TRYAGAIN until then."),
        OptionRow(
            .conflictsIgnore, section: "server", kind: .text, defaultText: "", changeable: true,
            summary: "Key prefixes, separated by spaces, whose conflicts cause no finding, such as a cache's SET NX."),
        OptionRow(
            .deletionWins, section: "server", kind: .list, defaultText: "", changeable: true,
            summary: "Key prefixes, separated by commas or spaces, such as those of sessions. Under them a deletion "
                + "also removes every write that had not seen it. See a2 help sessions."),
        OptionRow(
            .strongCommit, section: "server", kind: .choice(["automatic", "local"]), defaultText: "automatic",
            summary:
                "Commit scope of the keyspaces that the option strong creates. With local, a write waits only for the "
                + "owner's region, once a region has three nodes. A keyspace that exists keeps its scope."),
        OptionRow(
            .strongTimeout, section: "server", kind: .integer(10...3_600_000), defaultText: "5000", changeable: true,
            summary: "Milliseconds that a command on strong keys, or with the consistency quorum, waits for its quorum "
                + "before it fails with NOQUORUM or UNCERTAIN."),
        OptionRow(
            .strongElectionTimeout, section: "server", kind: .integer(500...600_000), defaultText: "1000",
            changeable: true,
            summary:
                "Milliseconds for which the owner of a strong keyspace may be silent before this node tries to take over. "
                + "Raise it on all nodes, with strong-timeout, if stalls of the machines cause elections."),
        OptionRow(
            .popTurnMilliseconds, section: "server", kind: .integer(0...3_600_000), defaultText: "1000",
            changeable: true,
            summary: "Length of each node's turn to deliver an element when clients on several nodes wait on one "
                + "queue. Use the same value on all nodes. 0 disables turns."
        ),
        OptionRow(
            .notifyKeyspaceEvents, section: "server", kind: .text, defaultText: "", changeable: true,
            summary:
                "Classes of keyspace notifications to send, in the letters that Redis uses. KEA enables the usual ones."
        ),
        OptionRow(
            .notifyFromPeers, section: "server", kind: .flag, defaultText: "yes", changeable: true,
            summary: "Also send keyspace notifications for writes replicated from peers."),
        OptionRow(
            .trackingTableMaxKeys, section: "server", kind: .integer(0...Int.max), defaultText: "1000000",
            changeable: true,
            summary: "Maximum number of keys tracked for CLIENT TRACKING. Above it the node invalidates keys early. 0 "
                + "sets no limit."),
        OptionRow(
            .streamNodeMaxEntries, section: "server", kind: .integer(0...1 << 30), defaultText: "100", changeable: true,
            summary: "Number of entries that XADD and XTRIM remove at a time when they trim with ~."),
        OptionRow(
            .streamRead, section: "server", kind: .choice(["auto", "eager", "ordered"]), defaultText: "auto",
            changeable: true,
            summary: "Whether XREAD delays an entry until no peer can add one with a lower id: auto for streams with "
                + "several writing nodes, ordered for all streams, eager for none."),
        OptionRow(
            .streamOrderedWait, section: "server", kind: .integer(0...natural.upperBound), defaultText: "5000",
            changeable: true, summary: "Milliseconds that an ordered XREAD waits for an unreachable peer."),
        OptionRow(
            .streamIDMPDuration, section: "server", kind: .integer(1...86_400), defaultText: "100", changeable: true,
            summary:
                "Seconds for which XADD with IDMP recognizes a retry, unless XCFGSET sets another time for the stream."),
        OptionRow(
            .streamIDMPMaxSize, section: "server", kind: .integer(1...10_000), defaultText: "100", changeable: true,
            summary: "Number of idempotent ids that a stream keeps for each producer, unless XCFGSET sets another."),
        OptionRow(
            .slowlogLogSlowerThan, section: "monitoring", kind: .integer(-1...Int.max), defaultText: "10000",
            alias: "commandlog-execution-slower-than", changeable: true,
            summary: "Record commands that take at least this many microseconds in SLOWLOG. 0 records all, and -1 none."
        ),
        OptionRow(
            .slowlogMaxLen, section: "monitoring", kind: .integer(0...Int.max), defaultText: "128",
            alias: "commandlog-slow-execution-max-len", changeable: true,
            summary: "Maximum number of entries in SLOWLOG."),
        OptionRow(
            .latencyMonitorThreshold, section: "monitoring", kind: .integer(0...Int.max), defaultText: "0",
            changeable: true,
            summary: "Record events that take at least this many milliseconds for LATENCY. 0 disables the monitor."),
        OptionRow(
            .latencyTracking, section: "monitoring", kind: .flag, defaultText: "yes", changeable: true,
            summary: "Keep a latency histogram of each command."),
        OptionRow(
            .latencyPercentiles, section: "monitoring", kind: .percentiles, defaultText: "50 99 99.9", changeable: true,
            summary: "Percentiles that INFO latencystats reports."),
        OptionRow(
            .largeRequestBytes, section: "monitoring", kind: .integer(-1...Int.max), defaultText: "1048576",
            changeable: true,
            summary: "Record requests of at least this many bytes in COMMANDLOG. 0 records all, and -1 none."),
        OptionRow(
            .largeRequestLogLength, section: "monitoring", kind: .integer(0...Int.max), defaultText: "128",
            changeable: true, summary: "Maximum number of large requests in COMMANDLOG."),
        OptionRow(
            .largeReplyBytes, section: "monitoring", kind: .integer(-1...Int.max), defaultText: "-1", changeable: true,
            summary: "Record commands whose reply has at least this many bytes in COMMANDLOG. Measuring slows every "
                + "command a little. -1 records none."),
        OptionRow(
            .largeReplyLogLength, section: "monitoring", kind: .integer(0...Int.max), defaultText: "128",
            changeable: true, summary: "Maximum number of large replies in COMMANDLOG."),
        OptionRow(
            .logLevel, section: "logging", kind: .choice(["trace", "debug", "info", "notice", "warning", "error"]),
            defaultText: "notice", alias: "loglevel", changeable: true, summary: "Minimum severity of log messages."),
        OptionRow(
            .logFormat, section: "logging", kind: .choice(["auto", "pretty", "json", "plain"]), defaultText: "auto",
            summary: "Format of log messages. With auto it is plain under the systemd journal, and pretty otherwise."),
        OptionRow(
            .logFile, section: "logging", kind: .path, defaultText: "", alias: "logfile",
            summary: "File to append log messages to, instead of standard error. Reopened on SIGUSR1."),
        OptionRow(
            .auditFile, section: "logging", kind: .text, defaultText: "audit.log",
            summary:
                "File for the audit log, with one JSON object on each line. A relative path is in data-dir, and is "
                + "not written with ephemeral. If empty, the latest entries are kept in memory only."),
        OptionRow(
            .pidfile, section: "logging", kind: .path, defaultText: "",
            summary: "File that holds the process id while the node runs."),
    ]
}
