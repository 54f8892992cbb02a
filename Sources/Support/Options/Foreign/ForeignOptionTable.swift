/// The flags, environment variables and file keys of the five systems that a2 replaces.
///
/// A spelling appears once, under the first system that has it. The manual page a2-switching(7) is generated from here.

public enum ForeignOptionTable {
    public static let systems = [a2db, quotaDB, a3store, atlas, crkv]

    /// The option of an earlier system with this spelling, or nil. A flag that a2 has too matches only if `value` has
    /// the earlier system's form.
    public static func row(spelled spelling: String, value: String? = nil) -> ForeignOption? {
        systems.lazy.flatMap(\.options).first { row in
            row.spellings.contains(spelling)
                && (!spelling.hasPrefix("--") || OptionTable.row(named: String(spelling.dropFirst(2))) == nil
                    || value.map { row.claims?($0) == true } == true)
        }
    }

    private typealias Row = ForeignOption

    // MARK: Translations that several systems share

    private static let clientAddress = Row.Treatment.maps(meaning: "Sets bind and port.") { text throws(ValueError) in
        let address = try ForeignAddress(text).listening
        return [(.bind, address.host), (.port, "\(address.port)")]
    }

    private static let grpcAddress = Row.Treatment.maps(meaning: "Sets grpc.") { text throws(ValueError) in
        [(.grpc, try ForeignAddress(text).listening.text)]
    }

    private static let peers = Row.Treatment.maps(meaning: "Sets peer, without the scheme of a URL.") {
        text throws(ValueError) in
        let addresses = try splitWords(text).map { (word) throws(ValueError) in try ForeignAddress(word).text }
        return addresses.isEmpty ? [] : [(.peer, addresses.spaced)]
    }

    private static func port(of option: Option) -> Row.Treatment {
        .derives(meaning: "Sets \(option.name) to this port at the first address of bind.") {
            text, settings throws(ValueError) in
            [(option, try ForeignAddress(port: text, boundAs: settings).text)]
        }
    }

    private static func isOn(_ text: String) throws(ValueError) -> Bool {
        if text == "0" || text == "1" { return text == "1" }
        return try Option.ephemeral.row.parse(text) == .flag(true)
    }

    /// a2db and QuotaDB keep nothing on disk unless they are asked to.
    private static func inMemory(_ settings: Settings) -> [Row.Assignment] {
        settings.source(of: .dataDir) == .standard ? [(.ephemeral, "yes")] : []
    }

    private static let noBatches = "writes are sent as soon as the link takes them"
    private static let noSnapshotTimer = "every write is logged, and snapshot-after-bytes decides on snapshots"
    private static let noGossip = "all nodes exchange heartbeats, and a silent member is never removed by default"

    // MARK: a2db

    private static let a2db = ForeignSystem(
        name: "a2db",
        introduction: "Its file is TOML. As in a2db, a node with --replica-id or --replication-addr keeps its data in "
            + "memory unless it has --persistence or a data directory. With --client-addr and no Redis address, the "
            + "system chooses the Redis port.",
        options: [
            Row("--replica-id A2DB_REPLICA_ID", is: .name).implying(inMemory),
            Row("identity.replica_id", is: .name).implying(inMemory),
            Row("--client-addr A2DB_CLIENT_ADDR server.client_listen_addr", grpcAddress).implying { _ in [(.port, "0")]
            },
            Row("--redis-addr A2DB_REDIS_ADDR server.redis_listen_addr", clientAddress),
            Row(
                "--replication-addr A2DB_REPLICATION_ADDR server.replication_listen_addr",
                .derives(meaning: "Sets peer-port, and advertise if that is unset and the host is no wildcard.") {
                    text, settings throws(ValueError) in
                    let address = try ForeignAddress(text)
                    let advertises = !address.isWildcard && address.port > 0 && settings.text(.advertise).isEmpty
                    return [(.peerPort, "\(address.port)")] + (advertises ? [(.advertise, address.text)] : [])
                }
            ).implying(inMemory),
            Row("--peer --peers --seed A2DB_PEERS A2DB_SEEDS replication.peers discovery.seeds", peers)
                .claiming { $0.contains("/") },
            Row(
                "--advertise-addr A2DB_ADVERTISE_ADDR discovery.advertise_addr",
                .maps(meaning: "Sets advertise.") { text throws(ValueError) in
                    text.isEmpty ? [] : [(.advertise, try ForeignAddress(text).text)]
                }),
            Row(
                "--persistence A2DB_PERSISTENCE persistence.enabled",
                .maps(meaning: "The opposite of ephemeral.") { text throws(ValueError) in
                    [(.ephemeral, try isOn(text) ? "no" : "yes")]
                }
            ).asSwitch(),
            Row("A2DB_DATA_DIR persistence.data_dir", is: .dataDir),
            Row("A2DB_LOG_LEVEL logging.level", is: .logLevel),
            Row("A2DB_LOG_FORMAT logging.format", is: .logFormat),
            Row(
                "--metrics-addr A2DB_METRICS_ADDR metrics.listen_addr",
                .maps(meaning: "Sets http, without commands unless http-commands is set.") { text throws(ValueError) in
                    [(.http, try ForeignAddress(text).listening.text)]
                }
            ).implying { _ in [(.httpCommands, "no")] },
            Row(
                "metrics.enabled",
                .derives(meaning: "With false, clears http.") { text, _ throws(ValueError) in
                    try isOn(text) ? [] : [(.http, "")]
                }),
            Row(
                "replication.anti_entropy_interval_s",
                .maps(meaning: "Sets repair-interval, unless it is 0.") { $0 == "0" ? [] : [(.repairInterval, $0)] }),
            Row(
                "--discovery A2DB_DISCOVERY discovery.enabled",
                ignored: "nodes always learn the cluster from its members"
            )
            .asSwitch(),
            Row(
                "discovery.gossip_interval_ms discovery.gossip_fanout discovery.heartbeat_interval_ms "
                    + "discovery.suspect_threshold discovery.suspect_timeout_ms discovery.dead_timeout_ms",
                ignored: noGossip),
            Row("discovery.bootstrap_timeout_ms", ignored: "a new node waits for its peers, or for 'a2 cluster init'"),
            Row("identity.identity_file", ignored: "the identity is kept in the data directory"),
            Row("replication.batch_interval_ms replication.max_batch_size", ignored: noBatches),
            Row(
                "--snapshot-interval A2DB_SNAPSHOT_INTERVAL persistence.snapshot_interval_s", ignored: noSnapshotTimer),
            Row("persistence.snapshot_retain_count", is: .snapshotKeep),
            Row("persistence.format", ignored: "there is one format, which 'a2 snapshot' converts to JSON"),
            Row(
                "expiration.enabled expiration.cleanup_interval_s expiration.cleanup_batch_size "
                    + "expiration.grace_period_s", ignored: "expired keys are always removed in the background"),
            // `ConfigurationFile.candidates` reads it before the settings are loaded.
            Row("A2DB_CONFIG", .maps(meaning: "Sets config.") { [(.config, $0)] }),
            Row("A2DB_ADDR", ignored: "it belongs to a2db-cli"),
        ])

    // MARK: QuotaDB

    private static func quotaDefaults(_ settings: Settings) -> [Row.Assignment] {
        inMemory(settings) + [(.port, "6380")] + (settings.list(.peer).isEmpty ? [] : [(.peerPort, "6381")])
    }

    private static let quotaDB = ForeignSystem(
        name: "QuotaDB",
        introduction: "With --bind HOST:PORT or --replication-port, the defaults are those of QuotaDB: the ports 6380 "
            + "and 6381, and data in memory unless there is --persistence or a data directory. --peers and "
            + "--persistence are listed under a2db.",
        options: [
            Row("--bind -b", clientAddress).claiming { (try? ForeignAddress($0)) != nil && splitWords($0).count == 1 }
                .implying(quotaDefaults),
            Row("-n", is: .nodeID),
            Row("--replication-port", is: .peerPort).implying(quotaDefaults),
            Row("--max-connections max_connections", is: .maxclients),
            Row("--metrics-port", port(of: .http)).implying { _ in [(.httpCommands, "no")] },
            Row(
                "--metrics",
                .derives(meaning: "Sets http to port 9090, without commands, unless it is set.") {
                    text, settings throws(ValueError) in
                    guard try isOn(text), settings.text(.http).isEmpty else { return [] }
                    return [(.http, try ForeignAddress(port: "9090", boundAs: settings).text)]
                }
            ).asSwitch().implying { _ in [(.httpCommands, "no")] },
            Row(
                "--wal-sync-ms",
                .maps(meaning: "Sets fsync: always below 1000, so that no more can be lost, and otherwise everysec.") {
                    text throws(ValueError) in
                    guard let milliseconds = integer(text) else { throw ValueError("expected milliseconds") }
                    return [(.fsync, milliseconds < 1000 ? "always" : "everysec")]
                }),
            Row("--wal-sync-ops", .unsupported(reason: "the log is synced by time; --fsync always syncs every write")),
            Row(
                "--snapshot-wal-mb", .maps(meaning: "Sets snapshot-after-bytes.") { [(.snapshotAfterBytes, $0 + "mb")] }
            ),
            Row("--snapshot-interval-secs", ignored: noSnapshotTimer),
            Row("--shards -s", ignored: "there are always 256 partitions"),
            Row("--enable-ttl", ignored: "keys can always expire").asSwitch(),
            Row("--ttl-tick-ms", ignored: "hz sets the pace of background work"),
            Row("--batch-max-size --batch-max-delay-ms", ignored: noBatches),
            Row("--replication-channel-size --wal-channel-size", ignored: "window-bytes sizes the one buffer for both"),
            Row("--write-timeout-ms", ignored: "client-output-buffer-limit deals with clients that do not read"),
        ])

    /// Puts a tier inside the data directory, for the earlier systems whose data could be larger than memory.
    private static func tierDefaults(_ settings: Settings, defaultDirectory: String) -> [Row.Assignment] {
        let directory = settings.source(of: .dataDir) == .standard ? defaultDirectory : settings.text(.dataDir)
        return settings.flag(.ephemeral) ? [] : [(.tierDir, directory + "/tier")]
    }

    // MARK: a3.store

    private static func a3Defaults(_ settings: Settings) -> [Row.Assignment] {
        let isNamed = settings.source(of: .name) == .variable("NODE_NUM")
        let node = isNamed ? settings.text(.name) : "\(max(settings.integer(.nodeID), 1))"
        let directory = "data/node\(node)"
        return [(.port, "0"), (.dataDir, directory)] + tierDefaults(settings, defaultDirectory: directory)
            + (settings.list(.peer).isEmpty ? [] : [(.peerPort, "8001")])
            + ((try? ForeignAddress(port: "50051", boundAs: settings)).map { [(.grpc, $0.text)] } ?? [])
    }

    /// Derives the peers' link addresses. a3.store's launcher lists only gRPC addresses, but gives every node the same
    /// offset between its gRPC and gossip ports.
    @Sendable private static func a3Peers(_ text: String, _ settings: Settings) throws(ValueError) -> [Row.Assignment] {
        guard settings.list(.peer).isEmpty else { return [] }
        let grpcPort = (try? ForeignAddress(settings.text(.grpc)))?.port ?? 50051
        let links = try splitWords(text).map { (word) throws(ValueError) -> String in
            let peer = try ForeignAddress(word)
            let port = peer.port - grpcPort + a3GossipPort(settings)
            guard 1...65535 ~= port else { throw ValueError("no gossip port follows from \(word): set GOSSIP_PEERS") }
            return ForeignAddress(host: peer.host, port: port).text
        }
        return links.isEmpty ? [] : [(.peer, links.spaced)]
    }

    private static func a3GossipPort(_ settings: Settings) -> Int {
        settings.source(of: .peerPort) == .standard ? 8001 : settings.integer(.peerPort)
    }

    private static let a3store = ForeignSystem(
        name: "a3.store",
        introduction: "Its variables are read only if NODE_NUM, OWN_ADDR, GOSSIP_PORT or GOSSIP_PEERS is set. The "
            + "defaults are then gRPC on port 50051, peers on port 8001, the directory data/nodeN with a tier "
            + "inside it, and a Redis port that the system chooses. Set A2_BIND to serve other machines. With "
            + "--http, the node also serves the gateway's /api/kv. The gossip port does not speak HTTP, so point the "
            + "probe of its StatefulSet at /healthz on the port of A2_HTTP.",
        options: [
            Row(
                "NODE_NUM",
                .maps(meaning: "A number sets node-id. Other text, such as the name of a pod, sets name.") {
                    [(integer($0) == nil ? Option.name : Option.nodeID, $0)]
                }
            ).implying(a3Defaults),
            Row("GRPC_PORT", port(of: .grpc)),
            Row("GOSSIP_PORT", is: .peerPort).implying(a3Defaults),
            Row("GOSSIP_PEERS", peers).implying(a3Defaults),
            Row(
                "PEERS",
                .derives(
                    meaning: "Without GOSSIP_PEERS or peer, sets peer. Each peer's gossip port is taken to be as far "
                        + "from its gRPC port as on this node.", a3Peers)),
            Row(
                "OWN_ADDR",
                .derives(meaning: "Sets advertise to its host and the gossip port, if there are peers.") {
                    text, settings throws(ValueError) in
                    let address = ForeignAddress(host: try ForeignAddress(text).host, port: a3GossipPort(settings))
                    return settings.list(.peer).isEmpty || address.isWildcard ? [] : [(.advertise, address.text)]
                }
            ).implying(a3Defaults),
            Row("ANTI_ENTROPY_INTERVAL", is: .repairInterval),
            Row("DATA_DIR", is: .dataDir),
            Row(
                "DEBUG_LOG",
                .maps(meaning: "With true, sets log-level to debug.") { text throws(ValueError) in
                    try isOn(text) ? [(.logLevel, "debug")] : []
                }),
            Row(
                "REPLICATION_FACTOR",
                .maps(
                    meaning:
                        "Sets copies, and consistency to reachable: a write is answered once every live copy "
                        + "has it, and a read consults them all."
                ) { [(.copies, $0), (.consistency, "reachable")] }),
            Row(
                "KV_GRPC_TARGET GOSSIP_HTTP PROMETHEUS_URL LOKI_URL CORS_ALLOWED_ORIGIN",
                ignored: "it belongs to the gateway, which is a separate program"),
        ], markers: ["NODE_NUM", "OWN_ADDR", "GOSSIP_PORT", "GOSSIP_PEERS"])

    // MARK: Atlas

    private static func atlasDefaults(_ settings: Settings) -> [Row.Assignment] {
        [(.strong, "0:"), (.grpc, "127.0.0.1:8080")]
            + tierDefaults(settings, defaultDirectory: Option.dataDir.row.defaultText)
    }

    private static let atlas = ForeignSystem(
        name: "Atlas",
        introduction: "Its file is YAML, and a2 start means a2 serve. Any of its options but the last implies "
            + "--strong 0: and gRPC on port 8080, so database 0 is linearizable, and a tier inside the data directory. "
            + "Atlas has no option for peers: add --peer and --peer-port to form a cluster, and --port to run several "
            + "nodes on one machine.",
        options: [
            Row("--node-id ATLAS_NODE_ID node.id", is: .name).claiming { $0.contains(where: \.isLetter) },
            Row("--address ATLAS_NODE_ADDRESS node.address", grpcAddress),
            Row(
                "ATLAS_PORT transport.port",
                .derives(meaning: "Sets the port of grpc.") { text, settings throws(ValueError) in
                    let address = try ForeignAddress(port: text, boundAs: settings)
                    let host = (try? ForeignAddress(settings.text(.grpc)))?.host ?? address.host
                    return [(.grpc, ForeignAddress(host: host, port: address.port).text)]
                }),
            Row("--region-id ATLAS_REGION_ID node.region_id", is: .region),
            Row("ATLAS_DATA_DIR node.data_dir", is: .dataDir),
            Row("ATLAS_READ_STRATEGY region.read_strategy", is: .grpcRead),
            Row(
                "ATLAS_WRITE_STRATEGY region.write_strategy",
                .maps(meaning: "Sets strong-commit; global means automatic.") {
                    [(.strongCommit, $0 == "global" ? "automatic" : $0)]
                }),
            Row("storage.sync_writes", ignored: "a strong write is always synced before its reply"),
            Row(
                "storage.num_versions storage.gc_interval storage.value_log_gc_ratio storage.max_table_size "
                    + "storage.level_one_size storage.value_log_file_size",
                ignored: "there is no LSM tree; maxmemory and tier-size set the limits"),
            Row(
                "transport.max_recv_msg_size transport.max_send_msg_size transport.max_concurrent_stream",
                ignored: "a connection has 128 streams, and a request up to 4 MB"),
            Row(
                "transport.connection_timeout transport.keep_alive_time transport.keep_alive_timeout "
                    + "transport.max_connection_idle transport.max_connection_age",
                ignored: "timeout and tcp-keepalive apply to all clients"),
            Row(
                "consensus.prepare_timeout consensus.accept_timeout consensus.commit_timeout "
                    + "consensus.heartbeat_interval consensus.election_timeout consensus.max_proposal_retries "
                    + "consensus.fast_path_enabled consensus.local_quorum_threshold region.latency_monitor_interval "
                    + "region.region_sync_enabled region.region_sync_interval region.max_region_latency",
                ignored: "quorums follow from the regions of the voters, and the protocol has its own timers"),
            Row(
                "logging.output",
                .maps(meaning: "Sets log-file, unless it is stdout or stderr.") {
                    ["stdout", "stderr"].contains($0) ? [] : [(.logFile, $0)]
                }),
        ].map { $0.implying(atlasDefaults) } + [Row("ATLAS_LOG_LEVEL", is: .logLevel)])

    // MARK: crkv

    /// crkv's file lists the HTTP ports of the peers, which a2 cannot use for links.
    private static func linkAddress(_ http: ForeignAddress) -> ForeignAddress {
        ForeignAddress(host: http.host, port: http.port + 10000)
    }

    private static let crkv = ForeignSystem(
        name: "crkv",
        introduction: "Its file is JSON. With http, GET /stats and GET /config are served to users who may run CONFIG "
            + "GET. --peers is listed under a2db, and max_connections under QuotaDB.",
        options: [
            Row("server_port CRDT_REDIS_PORT", is: .port),
            Row("--http-port CRDT_HTTP_PORT http_port", port(of: .http)),
            Row("--sync-port", is: .peerPort),
            Row(
                "CRDT_PEERS peers",
                .maps(
                    meaning: "The HTTP addresses of the peers. Sets peer to their ports plus 10000, and implies that "
                        + "peer-port is the HTTP port plus 10000."
                ) { text throws(ValueError) in
                    let links = try splitWords(text).map { (word) throws(ValueError) in
                        linkAddress(try ForeignAddress(word)).text
                    }
                    return links.isEmpty ? [] : [(.peer, links.spaced)]
                }
            ).implying { settings in
                let http = (try? ForeignAddress(settings.text(.http))) ?? ForeignAddress(host: "", port: 8080)
                return [(.peerPort, "\(linkAddress(http).port)")]
            },
            Row("CRDT_REPLICA_ID replica_id", is: .name),
            Row("--data CRDT_DATA_DIR data_dir", is: .dataDir),
            Row("CRDT_CLUSTER_NAME cluster_name", is: .cluster),
            Row("max_memory", is: .maxmemory),
            Row("CRDT_LOG_LEVEL log_level", is: .logLevel),
            Row("CRDT_LOG_FILE log_file", is: .logFile),
            Row("log_format", is: .logFormat),
            Row("CRDT_AUTH_TOKEN auth_token", is: .requirepass),
            Row("tls_cert_file", is: .tlsCertFile),
            Row("tls_key_file", is: .tlsKeyFile),
            Row(
                "enable_tls",
                .derives(meaning: "With true, port becomes tls-port, and HTTP is served over TLS.") {
                    text, settings throws(ValueError) in
                    guard try isOn(text) else { return [] }
                    if case .flag(let name) = settings.source(of: .port) { throw plainPort(name) }
                    if case .variable(let name) = settings.source(of: .port) { throw plainPort(name) }
                    return [(.tlsPort, "\(settings.integer(.port))"), (.port, "0"), (.httpTLS, "yes")]
                }),
            Row(
                "discovery_mode",
                .maps(meaning: "Refused unless it is static.") { text throws(ValueError) in
                    guard !["", "static"].contains(text) else { return [] }
                    throw ValueError("a2 asks no registry for its peers, and would run alone: use static and list them")
                }),
            Row("discovery_addr discovery_interval", ignored: "nodes learn the cluster from its members"),
            Row(
                "--redis CRDT_REDIS_ADDR CRDT_REDIS_DB redis_addr redis_db",
                .unsupported(reason: "data is not copied to a redis-server; point its readers at this node")),
            Row("--raft-port", ignored: "one port serves all links"),
            Row("CRDT_OPLOG_PATH oplog_path", ignored: "the log is kept in the data directory"),
            Row("CRDT_SYNC_INTERVAL sync_interval sync_timeout", ignored: noBatches),
            Row("max_retries retry_interval", ignored: "a link is dialled until it succeeds"),
            Row("read_timeout write_timeout keepalive_timeout", ignored: "timeout and tcp-keepalive apply instead"),
            Row("max_segment_size", is: .logSegmentBytes),
            Row(
                "compaction_threshold",
                .derives(meaning: "Sets snapshot-after-bytes to this many segments of the log.") {
                    text, settings throws(ValueError) in
                    guard let count = integer(text), 1...1_000_000 ~= count else {
                        throw ValueError("expected a number of segments from 1 to 1000000")
                    }
                    return [(.snapshotAfterBytes, "\(count * settings.integer(.logSegmentBytes))")]
                }),
            Row("gc_interval", ignored: "metadata is dropped once all members have seen a write"),
        ])

    private static func plainPort(_ name: String) -> ValueError {
        ValueError("\(name) would open a port without TLS: use --tls-port instead")
    }
}
