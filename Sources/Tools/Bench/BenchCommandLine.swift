/// The command line of `a2 bench`. Short flags follow redis-benchmark.
import A2Options

extension Subcommand {
    public static let bench = Subcommand(
        "bench", "Measure throughput, latency and convergence.",
        verbs: [
            benchRun, benchLoad, benchConverge, benchLinearizable, benchChaos, benchVersus, benchCompare, benchReplay,
        ],
        defaultVerb: "run",
        description: "Single-letter flags have the same meaning as in redis-benchmark.",
        examples: [
            ("a2 bench -t set,get -n 1000000 -P 16 -q", "run the tests of redis-benchmark"),
            ("a2 bench --mix get=90,set=10 --rate 20000 --duration 30s", "measure latency at a fixed request rate"),
            ("a2 bench converge", "measure how soon the nodes of a cluster converge"),
            ("a2 bench linearizable --local 3x1", "check a strong keyspace while nodes fail"),
            ("a2 bench chaos", "check all guarantees on a local cluster under mixed faults"),
            ("a2 bench versus :7001 :7002", "compare the speed of two servers"),
            ("a2 bench compare before.json after.json", "find significant regressions between two reports"),
        ],
        manual: ManualNotes(
            exitStatuses: [
                (
                    ExitStatus.negative,
                    "A request failed (see --max-error-rate), a reply was wrong, a --fail-if condition is true, "
                        + "writes were lost, nodes differ, a history is not linearizable, or compare found a regression."
                )
            ],
            environment: [("REDISCLI_AUTH", "The password, unless a flag sets one.")],
            seeAlso: ["a2-guarantees(7)", "redis-benchmark(1)"],
            sections: [
                (
                    "OPEN AND CLOSED LOOP",
                    [
                        "Without --rate, each connection waits for its replies before it sends more requests. This closed "
                            + "loop finds the highest throughput. But the load pauses whenever the server does, so the latency "
                            + "excludes the time that requests would have queued (coordinated omission). The report points this "
                            + "out.",
                        "With --rate or --ramp, requests follow a fixed schedule: an open loop. Service time is measured "
                            + "from when a request was sent, and response time from when it was scheduled. The difference is "
                            + "the wait for a free connection. If it is large, the server cannot sustain the rate.",
                    ]
                ),
                (
                    "COMMANDS",
                    [
                        "The operands of run form the command to send. {key} expands to the key prefix and a key number, "
                            + "{value} to a value, {rand N} to a number below N, and {rand A B} to a number from A to B. As in "
                            + "redis-benchmark, __rand_int__ expands to a key number and __data__ to a value.",
                        "A lone ; separates the commands of a sequence, such as MULTI ; INCR {key} ; EXPIRE {key} {ttl} ; EXEC. "
                            + "They are sent together, use the same key number, and count as one request, which fails if "
                            + "any of them does. {ttl} expands to a number of seconds from --ttl.",
                        "--cluster reads CLUSTER SLOTS before each test, and routes a request by its first key. {{key}} is a "
                            + "hash tag. Redirections count as errors, so do not move slots during a run. The default tests "
                            + "leave out mset. With versus, a server without slots gets its requests directly.",
                        "The test names for --mix and -t are: " + benchTestNames + ".",
                    ]
                ),
                (
                    "WORKLOADS",
                    [
                        "A workload first writes its keys without measuring that, and leaves them on the server. -r, -d, "
                            + "--dist, --ttl and --key-prefix replace its defaults.",
                        "cache: 90% GET, 9% SET and 1% DEL of 100000 keys in a Zipf distribution, with values of up to 1 kB "
                            + "and TTLs of 5 to 60 minutes.",
                        "sessions: 100000 hashes. 80% of the requests read one and renew its TTL, 19% save one in a "
                            + "transaction, and 1% delete one.",
                        "limiter: 100000 counters for windows of a minute, incremented by a transaction or by a script.",
                        "queue: 16 lists of about 1000 jobs. Producers use LPUSH, and workers LMOVE and RPOP.",
                        "leaderboard: 16 sorted sets of up to 5000 players. 40% ZINCRBY, 30% the top ten, 30% a rank.",
                    ]
                ),
            ]))

    /// Must match Bench's TestCatalog; a test checks this.
    public static let benchTestNames =
        "ping_inline, ping_mbulk, set, get, incr, decr, incrby, append, strlen, getrange, setrange, setnx, getset, "
        + "setbit, getbit, bitcount, exists, del, expire, ttl, script_load, eval, "
        + "lpush, rpush, lpop, rpop, sadd, hset, spop, zadd, "
        + "zpopmin, xadd, xrange, publish, quota, lrange_100, lrange_300, lrange_500, lrange_600, mset, mget"

    private static let benchRun = Subcommand(
        "run", "Send requests and measure throughput and latency.", operands: "[COMMAND [ARGUMENT...]]",
        operandsMax: .max,
        flags: benchConnection + benchNodes + benchLoadFlags + benchLoopFlags + benchOpenFlags + benchKeyFlags
            + benchMixFlags + benchStyleFlags + benchReportFlags + [benchGRPC],
        stopsAtOperand: true,
        description: "With --rate, requests follow a fixed schedule, and latency is measured from the scheduled time. "
            + "Without it, each connection waits for its replies, and latency excludes queueing. A command "
            + "after the flags is sent instead of the built-in tests.",
        examples: [
            ("a2 bench run -t get,set -c 50 -n 100000", "run the tests of redis-benchmark"),
            (
                "a2 bench run --mix get=90,set=10 --rate 20000 --duration 30s",
                "send nine reads per write at a fixed rate"
            ),
            ("a2 bench run -r 100000 -P 16 SETRANGE {key} {rand 100} {value}", "benchmark a custom command"),
            (
                "a2 bench run --rate 5000 --fail-if 'p99>5ms' -o run.json",
                "exit with status 1 if latency is too high, as in CI"
            ),
        ])

    private static let benchLoad = Subcommand(
        "load", "Fill a server with keys.",
        flags: benchConnection + benchNodes + benchLoadFlags + benchKeyFlags + [benchVerify, benchLifetime]
            + benchStyleFlags
            + benchReportFlags,
        description: "Sets each of the -r keys once at full speed, with a pipeline of 64 unless -P is given, and then "
            + "checks that all of them exist.",
        examples: [("a2 bench load -r 1000000 -d 100", "write a million keys of 100 bytes")])

    private static let benchConverge = Subcommand(
        "converge", "Measure replication lag and check that nodes converge.",
        flags: benchConnection + benchNodes + benchLoadFlags + benchOpenFlags + benchKeyFlags + [benchDistribution]
            + benchConvergeFlags + benchReportFlags,
        description: "Increments test keys on all nodes concurrently; a single node stands for its whole cluster. "
            + "Reports when a write becomes visible on each "
            + "other node, how long the nodes take to converge after the last write, whether every acknowledged "
            + "increment was counted exactly once, and the cost of replication. All times come from this "
            + "process's clock.",
        examples: [
            (
                "a2 bench converge --node localhost:6379,localhost:6380 --duration 10s",
                "test two nodes for ten seconds"
            ),
            (
                "a2 bench converge --node :7001,:7002 --partition 1/2@3s..6s",
                "partition the network for three seconds"
            ),
        ])

    private static let benchLinearizable = Subcommand(
        "linearizable", "Check that a strong keyspace behaves like one server while nodes fail.",
        flags: benchConnection.filter { $0.name != "resp3" } + benchNodes.prefix(1) + benchLinearizableFlags
            + benchReport,
        description: "Clients on all nodes use a register with versions, a counter, a queue with BLPOP, a lock, and "
            + "accounts with transfers by MULTI and by a script. The benchmark records each call with its start, end "
            + "and reply, and then searches for one order of each object's calls that explains all replies. A call "
            + "that got UNCERTAIN or lost its connection may take effect at any later time. The keys are in a "
            + "temporary keyspace, unless --key-prefix is given.",
        examples: [
            ("a2 bench linearizable --local 3x3", "start three regions of three nodes, and inject every fault"),
            ("a2 bench linearizable --node :7001,:7002,:7003 --faults handover", "check a running cluster"),
            ("a2 bench linearizable --local 3x1 --key-prefix crdt:", "see the check fail on CRDT keys"),
        ])

    private static let benchChaos = Subcommand(
        "chaos", "Check the guarantees of a2 on a local cluster under mixed faults.",
        flags: benchChaosFlags + benchReport,
        description: "Starts a temporary cluster with spread data, a strong keyspace, quotas, TLS, users and --fsync "
            + "always. Every second node has a tier. "
            + "Clients on all nodes use every data type, while one or two faults at a time occur and nodes "
            + "join and leave. The run fails if an acknowledged write is lost or applied twice, a refused write or a "
            + "removed element appears, a quorum read is stale, the strong keyspace is not linearizable, a quota is "
            + "exceeded, a user exceeds its rights, the holders of a partition differ, a node crashes, the other nodes "
            + "do not serve every key within 15 s of a single failure, or the cluster "
            + "does not recover. A seed repeats the faults and the commands, but not their timing.",
        examples: [
            ("a2 bench chaos", "run three regions of three nodes until every fault has occurred"),
            ("a2 bench chaos --seed 7 --duration 10m --dir run7", "run for longer, and keep the nodes' logs and data"),
            ("a2 bench chaos --faults none --duration 5s --plant lost-write", "see the check fail"),
        ])

    private static let benchVersus = Subcommand(
        "versus", "Determine which of two servers is faster.", operands: "A B [COMMAND [ARGUMENT...]]", operandsMin: 2,
        operandsMax: .max,
        flags: benchConnection.filter { !["host", "port", "socket", "uri"].contains($0.name) } + benchLoadFlags
            + benchRoundFlags
            + benchKeyFlags + benchMixFlags + [benchThreshold] + benchReport,
        description:
            "A and B are host:port addresses or URIs. After a warm-up round they get the same load in "
            + "alternating rounds, so that background activity affects both equally. Noise is reported as the "
            + "95% confidence interval of the ratios of the rounds. The default load is get=50,set=50, which "
            + "writes keys with the prefix key:.",
        examples: [
            ("a2 bench versus :7001 :7002 --workload sessions", "compare them as a session store"),
            ("a2 bench versus :7001 :7002", "compare reads and writes for about 15 seconds"),
            (
                "a2 bench versus :7001 :7002 -t set -P 16 --rounds 30",
                "compare pipelined writes, with more rounds for less noise"
            ),
        ])

    private static let benchCompare = Subcommand(
        "compare", "Compare two reports.", operands: "FILE FILE", operandsMin: 2, operandsMax: 2,
        flags: [benchThreshold, benchFailIf] + benchReport,
        description: "Compares two reports written by --output. A difference is significant if it exceeds both the "
            + "threshold and twice the standard error. The error is estimated from repeated runs (--runs), or "
            + "otherwise from the intervals of one run. --fail-if also accepts relative bounds, such as "
            + "'p99>+10%'.",
        examples: [("a2 bench compare before.json after.json", "list what became slower or faster")])

    private static let benchReplay = Subcommand(
        "replay", "Replay commands recorded with MONITOR.", operands: "FILE", operandsMin: 1, operandsMax: 1,
        flags: benchConnection + benchNodes + benchLoadFlags + [
            CommandFlag(
                "speed", value: "FACTOR|max", section: "Load", "Multiple of the recorded speed, or max for no delays.")
        ] + benchStyleFlags + benchReportFlags,
        description: "FILE is the output of MONITOR. Each recorded client gets its own connection, which preserves the "
            + "order of its requests. Latency is measured from the scheduled time of a request. The calls that a "
            + "script made are not replayed, because the script makes them again; load the scripts of EVALSHA first.",
        examples: [
            ("redis-cli MONITOR > day.txt; a2 bench replay day.txt", "record traffic and replay it at the same speed")
        ])
}

private let benchConnection: [CommandFlag] =
    SharedFlags.connection + [
        CommandFlag("db", value: "N", aliases: ["dbnum"], section: "Connection", "Database to select. Default: 0."),
        CommandFlag("resp3", letter: "3", section: "Connection", "Use RESP3."),
    ]

private let benchGRPC = CommandFlag(
    "grpc", value: "PORT,...", section: "Connection",
    "Send the load as calls of a2.v1.Redis/Execute to this gRPC port of each node. -P is then the number of "
        + "concurrent streams. Statistics are still read from the Redis port.")

private let benchNodes: [CommandFlag] = [
    CommandFlag(
        "node", value: "NODE,...", isRepeatable: true, formerly: "targets", section: "Connection",
        "Several nodes, each as host:port or redis:// URI."),
    CommandFlag(
        "balance", words: ["pinned", "round-robin"], formerly: "spread", section: "Connection",
        "Keep each client on one node, or move it to the next node after each batch. Default: pinned."),
    CommandFlag(
        "connections-per-node", value: "N", section: "Connection", "Connections to each node, instead of --clients."),
]

private let benchLoadFlags: [CommandFlag] = [
    CommandFlag("clients", letter: "c", value: "N", section: "Load", "Total number of clients. Default: 50."),
    CommandFlag("pipeline", letter: "P", value: "N", section: "Load", "Pipeline depth. Default: 1."),
    CommandFlag("threads", value: "N", section: "Load", "Number of client threads. Default: 1."),
]

private let benchLoopFlags: [CommandFlag] = [
    CommandFlag(
        "keepalive", letter: "k", value: "0|1", section: "Load", "With 0, reconnect for each batch. Default: 1."),
    CommandFlag("loop", letter: "l", section: "Load", "Repeat the tests until interrupted."),
    CommandFlag("idle", letter: "I", section: "Load", "Open connections and send nothing."),
    CommandFlag(
        "runs", value: "N", section: "Load", "Run each test N times, so that compare can estimate noise. Default: 1."),
]

private let benchRoundFlags: [CommandFlag] = [
    CommandFlag("rounds", value: "N", section: "Load", "Number of rounds for each server. Default: 14."),
    CommandFlag("duration", value: "TIME", section: "Load", "Duration of a round for each server. Default: 500ms."),
    CommandFlag(
        "requests", letter: "n", value: "N", section: "Load", "Requests per server and round, instead of a duration."),
]

private let benchOpenFlags: [CommandFlag] = [
    CommandFlag("requests", letter: "n", value: "N", section: "Load", "Total number of requests. Default: 100000."),
    CommandFlag(
        "duration", value: "TIME", section: "Load",
        "Duration of the run. With --requests, stop at whichever limit comes first."),
    CommandFlag("warmup", value: "TIME", section: "Load", "Duration of the unmeasured warm-up. Default: 0."),
    CommandFlag(
        "rate", value: "N", section: "Load", "Total requests per second. Latency is measured from the scheduled time."),
    CommandFlag(
        "ramp", value: "FROM..TO/STEP@TIME", section: "Load",
        "A rate that grows by STEP every TIME, as 100..1000/100@10s."),
    CommandFlag(
        "arrival", words: ["fixed", "poisson"], section: "Load",
        "With a rate: the distribution of arrival times. Default: fixed."),
]

private let benchKeyFlags: [CommandFlag] = [
    CommandFlag(
        "keyspace", letter: "r", value: "N", section: "Keys",
        "Number of distinct keys. Default: 1 for tests, 1000 for converge, otherwise 100000."),
    CommandFlag(
        "value-size", letter: "d", value: "BYTES[-BYTES]", section: "Keys",
        "Size of values, or a range of sizes. Default: 3."),
    CommandFlag("key-prefix", value: "TEXT", section: "Keys", "Prefix of the keys. Default: that of redis-benchmark."),
    CommandFlag("seed", value: "N", section: "Keys", "Random seed, to reproduce a run."),
]

private let benchDistribution = CommandFlag(
    "dist", value: "uniform|zipf:S|latest|seq|hotspot:K:R", section: "Keys",
    "Key distribution. hotspot:0.2:0.8 sends 80% of requests to 20% of the keys. Default: uniform.")

private let benchVerify = CommandFlag(
    "verify", section: "Keys", "Derive each value from its key, and check the value and type of every reply.")

private let benchLifetime = CommandFlag(
    "ttl", value: "TIME[-TIME]", section: "Keys", "TTL, or a range of TTLs, for SET, EXPIRE and the placeholder {ttl}.")

private let benchMixFlags: [CommandFlag] = [
    CommandFlag(
        "cluster", section: "Connection",
        "Send each request to the node that serves the slot of its key. Each client connects to all nodes."),
    CommandFlag(
        "workload", words: ["cache", "sessions", "limiter", "queue", "leaderboard"], section: "Keys",
        "Send the requests of a typical application, to keys with the prefix bench:."),
    CommandFlag(
        "command", value: "LINE", isRepeatable: true, section: "Keys",
        "A command or sequence for a mix, after its weight, as in '9 GET {key}'. May be repeated."),
    benchLifetime,
    CommandFlag(
        "tests", letter: "t", value: "NAME,...", section: "Load", "Tests to run in sequence, such as get,set."),
    CommandFlag("mix", value: "NAME=WEIGHT,...", section: "Load", "Weighted mix of requests, such as get=90,set=10."),
    benchDistribution, benchVerify,
]

private let benchConvergeFlags: [CommandFlag] = [
    CommandFlag(
        "partition", value: "A/B@FROM..TO", isRepeatable: true, section: "Faults",
        "Disconnect nodes A from nodes B for a period, such as 1/2@10s..20s. The nodes need "
            + "--enable-debug-command."),
    CommandFlag(
        "poll-step", value: "TIME", section: "Measuring",
        "Interval at which nodes are polled. Default: 200us."),
    CommandFlag(
        "drain-timeout", value: "TIME", section: "Measuring", "Time limit for the nodes to converge. Default: 60s."),
    CommandFlag("keep-keys", formerly: "keep", section: "Measuring", "Do not delete the test keys afterwards."),
]

private let benchLinearizableFlags: [CommandFlag] = [
    CommandFlag(
        "local", value: "REGIONSxNODES", section: "Connection",
        "Start a temporary cluster on this machine, such as 3x1, instead of using running nodes."),
    CommandFlag("connections-per-node", value: "N", section: "Load", "Clients on each node. Default: 3."),
    CommandFlag(
        "duration", value: "TIME", section: "Load",
        "Duration of the run, which is extended until each fault has occurred once. Default: 30s."),
    CommandFlag(
        "key-prefix", value: "TEXT", section: "Keys", "Use keys under this prefix, whether they are strong or not."),
    CommandFlag("seed", value: "N", section: "Keys", "Random seed of the calls and of the nodes that fail."),
    CommandFlag(
        "faults", value: "NAME,...|none", section: "Faults",
        "The faults to inject in turn: kill (SIGKILL), pause (SIGSTOP), cut (A2.LINK, which needs "
            + "--enable-debug-command), handover (to another owner) and outage (SIGKILL for all nodes). "
            + "Default: all with --local, otherwise none."),
    CommandFlag(
        "drain-timeout", value: "TIME", section: "Measuring",
        "Time limit for the cluster to recover after a fault. Default: 60s."),
    CommandFlag("keep-keys", formerly: "keep", section: "Measuring", "Do not delete the test keys afterwards."),
]

private let benchChaosFlags: [CommandFlag] = [
    CommandFlag("local", value: "REGIONSxNODES", section: "Cluster", "Size of the cluster at the start. Default: 3x3."),
    CommandFlag("copies", value: "N", section: "Cluster", "Copies of each partition in a region. Default: 2."),
    CommandFlag("binary", value: "FILE", section: "Cluster", "The a2 that the nodes run. Default: this one."),
    CommandFlag(
        "dir", value: "DIR", section: "Cluster", "Create this directory for the nodes' data and logs, and keep it."),
    CommandFlag(
        "duration", value: "TIME", section: "Load",
        "Duration of the run, which is extended until each fault has occurred once. Default: 60s."),
    CommandFlag("rate", value: "N", section: "Load", "The most calls per second of all clients. Default: 300."),
    CommandFlag("seed", value: "N", section: "Load", "Random seed of the faults and the commands."),
    CommandFlag(
        "faults", value: "NAME,...|none", section: "Faults",
        "The faults to choose from: kill (SIGKILL), pause (SIGSTOP), cut (a network partition), slow (delayed "
            + "links), hang (a disk that does not sync), deaf (a node that cannot be dialled), "
            + "disk (a full disk), memory (the nodes with a tier spill all they can, and refuse writes), "
            + "clock (a step of up to ten seconds), join, leave, and lose (a member "
            + "stops for good in the last part of the run, and is not removed). Default: all."),
    CommandFlag(
        "plant", value: "NAME,...", section: "Faults",
        "Test the checks: lost-write deletes an acknowledged write, and stale-read shows a client an overwritten "
            + "value of a strong key. The run then has to fail."),
    CommandFlag(
        "drain-timeout", value: "TIME", section: "Measuring",
        "Time limit for the cluster to recover after a fault. Default: 60s."),
]

private let benchStyleFlags: [CommandFlag] = [
    CommandFlag("quiet", letter: "q", section: "Output", "Print one line for each test."),
    CommandFlag("csv", section: "Output", "Print CSV, as redis-benchmark does."),
    CommandFlag("precision", value: "N", section: "Output", "Decimal places of latencies in milliseconds. Default: 3."),
    CommandFlag(
        "percentiles", value: "N,...", section: "Output",
        "Percentiles to print. Default: 50,75,90,95,99,99.9,99.99,100."),
    CommandFlag(
        "hdr", value: "FILE", section: "Output",
        "Write latencies in an HdrHistogram format: a percentile table for .hgrm, interval histograms for .hlog."),
]

private let benchThreshold = CommandFlag(
    "threshold", value: "SHARE", section: "Output", "Ignore smaller differences; given as 0.05 or 5%. Default: 2%.")

private let benchReport = [
    SharedFlags.json,
    CommandFlag("output", letter: "o", value: "FILE", section: "Output", "Write the full report as JSON to this file."),
]

private let benchFailIf = CommandFlag(
    "fail-if", value: "CONDITION", isRepeatable: true, section: "Output",
    "Exit with status 1 if the condition is true, such as 'p99>5ms'. The metrics are rps, avg, min, "
        + "p50 and other percentiles, max, errors, error-rate, misses, client-cpu and server-cpu.")

private let benchReportFlags: [CommandFlag] =
    benchReport + [
        benchFailIf,
        CommandFlag(
            "max-error-rate", value: "SHARE", section: "Output",
            "Exit with status 1 above this share of failed requests; given as 0.01 or 1%. Default: 0."),
        CommandFlag(
            "interval", value: "TIME", section: "Output",
            "Sampling interval of the time series and the progress line. Default: 1s."),
    ]
