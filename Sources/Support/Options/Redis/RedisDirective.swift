/// The treatment of each directive of Redis and Valkey. redis.conf, Redis' flags and CONFIG SET all ask here.

public enum RedisDirective: Sendable, Equatable {
    /// The directive is an option of a2, under this name or an alias.
    case option(Option)
    /// The directive is mapped to options in another form; see `RedisConfiguration`.
    case translated
    /// The directive tunes something that a2 does not have, or does in its own way.
    case withoutEffect
    /// Ignoring it would be unsafe, unless it has the `harmless` value.
    case refused(String, harmless: String?)

    /// Nil for an unknown name.
    public init?(named given: String) {
        let name = given.lowercased()
        if let row = OptionTable.row(named: Self.otherNames[name] ?? name), !row.isCommandLineOnly {
            self = .option(row.option)
        } else if ["appendonly", "save", "io-threads", "server-threads", "dbfilename", "user"].contains(name) {
            self = .translated
        } else if let refusal = Self.refusals[name] {
            self = .refused(refusal.advice, harmless: refusal.harmless)
        } else if Self.idleNames.contains(name) || Self.idlePrefixes.contains(where: name.hasPrefix) {
            self = .withoutEffect
        } else {
            return nil
        }
    }

    /// Whether the value of a directive may hold a password, under any of its names and even if a2 does not use it.
    public static func isSecret(_ name: String) -> Bool {
        if case .option(let option) = RedisDirective(named: name) { return option.row.isRedacted }
        return ["tls-client-key-file-pass", "user"].contains(name.lowercased())
    }

    private static let otherNames = ["primaryauth": "masterauth", "primaryuser": "masteruser"]

    private static let noQuorum = "a2 accepts writes without its peers; use WAIT where a write must reach them"
    private static let oneCertificate = "a2 has one certificate; use tls-cert-file and tls-key-file"

    private static let refusals: [String: (advice: String, harmless: String?)] = [
        "rename-command": ("the command would stay available; deny it with an ACL rule such as -flushall", nil),
        "loadmodule": ("a2 loads no modules", nil),
        "min-replicas-to-write": (noQuorum, "0"), "min-slaves-to-write": (noQuorum, "0"),
        "sentinel": ("a2 needs no Sentinel process; set sentinel-port and sentinel-name on each node", nil),
        "unixsocketgroup": ("give the socket's directory that group and the setgid bit", ""),
        "bind-source-addr": ("the system's routes choose the source address", ""),
        "tls-client-cert-file": (oneCertificate, ""), "tls-client-key-file": (oneCertificate, ""),
        "import-mode": ("keys would expire during the import; use REPLICAOF", "no"),
        "multi-master": ("name the other nodes with peer; see a2 help two-machines", "no"),
        "storage-provider": ("a2 keeps cold values in a tier; see a2 help tier", nil),
        "rdma-port": ("a2 has no RDMA", "0"),
    ]

    private static let idlePrefixes = [
        "active-", "aof-", "aof_", "array-", "auto-aof-", "bgsave-", "bgsave_", "bio-", "bio_", "cluster-", "crash-",
        "hash-max-", "lazyfree-", "list-", "max-new-", "oom-score-", "rdb-", "rdma-", "repl-", "replica-", "set-max-",
        "shutdown-", "slave-", "slot-migration-", "slowlog-entry-", "syslog-", "tls-session-", "vset-", "zset-max-",
    ]

    private static let idleNames: Set = [
        "activedefrag", "activerehashing", "always-show-logo", "appenddirname", "appendfilename", "availability-zone",
        "daemonize", "disable-thp", "dual-channel-replication-enabled", "dynamic-hz", "enable-module-command",
        "enable-protected-configs", "events-per-io-thread", "extended-redis-compatibility", "hash-seed",
        "hide-user-data-from-log", "hll-sparse-max-bytes", "ignore-warnings", "io-threads-do-reads",
        "jemalloc-bg-thread", "key-load-delay", "key-memory-histograms", "lazyexpire-nested-arbitrary-keys",
        "loading-process-events-interval-bytes", "locale-collate", "log-timestamp-format", "lookahead",
        "lua-replicate-commands", "maxmemory-eviction-tenacity", "min-replicas-max-lag", "min-slaves-max-lag", "mptcp",
        "no-appendfsync-on-rewrite", "prefetch-batch-max-size", "proc-title-template", "propagation-error-behavior",
        "rdbchecksum", "rdbcompression", "sanitize-dump-payload", "server-cpulist", "server_cpulist", "set-proc-title",
        "socket-mark-id", "stop-writes-on-bgsave-error", "stream-node-max-bytes", "supervised",
        "tls-auto-reload-interval", "tls-client-key-file-pass", "tls-dh-params-file", "tls-prefer-server-ciphers",
        "enable-motd", "min-clients-per-thread", "multi-master-no-forward", "scratch-file-path",
        "server-thread-affinity",
    ]
}

/// The part of the settings that only Redis' directives set.
public struct RedisSettings: Sendable, Equatable {
    /// The values of directives that are not options, for CONFIG GET and the encoding thresholds.
    var values: [String: String] = [:]
    /// The names among them that CONFIG SET has changed.
    var changed: Set<String> = []
    /// The `user` directives, as lines of an ACL file.
    public internal(set) var users: [String] = []
    /// Where a Redis with these directives would keep its data; nil if there is no redis.conf and no flag of Redis.
    public internal(set) var directory: String?

    public var dumpPath: String? { path(of: values["dbfilename"] ?? "dump.rdb") }

    /// Where that Redis may have an append-only file, which would be newer than its dump.
    public var appendOnlyPaths: [String] {
        guard values["appendonly"] == "yes" else { return [] }
        return [values["appenddirname"] ?? "appendonlydir", values["appendfilename"] ?? "appendonly.aof"]
            .compactMap(path(of:))
    }

    /// Resolves a relative path against Redis' `dir`, into which Redis changes; nil if there is no `directory`.
    func path(of name: String) -> String? {
        directory.map { name.hasPrefix("/") ? name : $0 + ($0.hasSuffix("/") ? "" : "/") + name }
    }

    /// Validates and stores a directive that is no option. Older releases say ziplist for listpack.
    mutating func set(_ name: String, to value: String) throws(ValueError) {
        var stored = value
        if CompatibilityOptions.isThreshold(name) {
            guard let number = Int(value) ?? memoryBytes(value), number >= 0 || name.hasPrefix("list-max") else {
                throw ValueError("argument couldn't be parsed into an integer")
            }
            stored = String(number)
        } else if name == "appendonly" {
            stored = value.lowercased()
            guard stored == "yes" || stored == "no" else { throw ValueError("argument must be 'yes' or 'no'") }
        } else if name == "save" {
            let words = splitWords(value)
            guard words.count % 2 == 0, words.allSatisfy({ (integer($0) ?? -1) >= 0 }) else {
                throw ValueError("Invalid save parameters")
            }
        }
        // CONFIG SET takes any name with a known prefix, so the table needs a bound.
        guard value.utf8.count + name.utf8.count <= 4096, values.count < 1024 else { throw ValueError("too long") }
        values[Self.nameOfToday(name)] = stored
    }

    static func nameOfToday(_ name: String) -> String { name.replacing("ziplist", with: "listpack") }
}
