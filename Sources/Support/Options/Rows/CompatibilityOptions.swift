/// The defaults of the Redis parameters that tools query and that are no options of a2.
///
/// Each value describes a2 (no RDB, no AOF), or is Redis' default where the parameter has no effect. `RedisDirective` says
/// which can be set. Only the encoding thresholds have a use, in OBJECT ENCODING.

public enum CompatibilityOptions {
    /// Whether the parameter is a number that tunes a collection's encoding: a size limit, or list-compress-depth.
    public static func isThreshold(_ name: String) -> Bool {
        ["set-max-", "hash-max-", "zset-max-", "list-"].contains { name.hasPrefix($0) }
    }

    public static let values: [(name: String, value: String)] = [
        ("active-defrag-threshold-lower", "10"),
        ("activedefrag", "no"),
        ("active-expire-effort", "1"),
        ("activerehashing", "yes"),
        ("aof-use-rdb-preamble", "yes"),
        ("appendfilename", "appendonly.aof"),
        ("auto-aof-rewrite-min-size", "67108864"),
        ("auto-aof-rewrite-percentage", "100"),
        ("cluster-node-timeout", "15000"),
        ("daemonize", "no"),
        ("dbfilename", "dump.rdb"),
        ("dynamic-hz", "yes"),
        ("hash-max-listpack-entries", "512"),
        ("hash-max-listpack-value", "64"),
        ("hash-max-ziplist-entries", "512"),
        ("hash-max-ziplist-value", "64"),
        ("hll-sparse-max-bytes", "3000"),
        ("io-threads", "1"),
        ("io-threads-do-reads", "no"),
        ("lazyfree-lazy-eviction", "yes"),
        ("lazyfree-lazy-expire", "yes"),
        ("lazyfree-lazy-server-del", "yes"),
        ("lazyfree-lazy-user-del", "yes"),
        ("lazyfree-lazy-user-flush", "yes"),
        ("list-compress-depth", "0"),
        ("list-max-listpack-size", "-2"),
        ("list-max-ziplist-size", "-2"),
        ("maxmemory-eviction-tenacity", "10"),
        ("min-replicas-max-lag", "10"),
        ("min-replicas-to-write", "0"),
        ("no-appendfsync-on-rewrite", "no"),
        ("rdbchecksum", "yes"),
        ("rdbcompression", "yes"),
        ("repl-backlog-size", "1048576"),
        ("repl-diskless-sync", "yes"),
        ("repl-timeout", "60"),
        ("replica-announced", "yes"),
        ("replica-ignore-maxmemory", "yes"),
        ("replica-priority", "100"),
        ("replica-read-only", "no"),
        ("replica-serve-stale-data", "yes"),
        ("save", ""),
        ("set-max-intset-entries", "512"),
        ("set-max-listpack-entries", "128"),
        ("set-max-listpack-value", "64"),
        ("stop-writes-on-bgsave-error", "yes"),
        ("stream-node-max-bytes", "4096"),
        ("supervised", "no"),
        ("zset-max-listpack-entries", "128"),
        ("zset-max-listpack-value", "64"),
        ("zset-max-ziplist-entries", "128"),
        ("zset-max-ziplist-value", "64"),
    ]
}
