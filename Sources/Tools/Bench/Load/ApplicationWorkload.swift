/// The loads of `--workload`: what common applications send, in commands that Redis 6.2 has too.
import A2LoadGenerator
import A2RESP
import A2RESPClient
import A2ToolSupport

struct ApplicationWorkload: Sendable {
    let name: String
    /// Default values of flags, which apply unless the user gives the same flag.
    let defaults: [(name: String, value: String)]
    let requests: [(name: String, weight: Int, line: String)]
    /// How often the first request is sent for each key before the measurement, so that reads find data.
    let fillsPerKey: Int

    static let all = [
        ApplicationWorkload(
            name: "cache",
            defaults: [("keyspace", "100000"), ("dist", "zipf:0.99"), ("value-size", "100-1kb"), ("ttl", "5m-1h")],
            requests: [
                ("store", 9, "SET {key} {value} EX {ttl}"), ("read", 90, "GET {key}"), ("invalidate", 1, "DEL {key}"),
            ],
            fillsPerKey: 1),
        ApplicationWorkload(
            name: "sessions",
            defaults: [("keyspace", "100000"), ("dist", "hotspot:0.2:0.8"), ("value-size", "100-500"), ("ttl", "30m")],
            requests: [
                ("save", 19, "MULTI ; HSET {key} user {rand 1000000} data {value} ; EXPIRE {key} {ttl} ; EXEC"),
                ("resume", 80, "HGETALL {key} ; EXPIRE {key} {ttl}"), ("log out", 1, "DEL {key}"),
            ], fillsPerKey: 1),
        ApplicationWorkload(
            name: "limiter", defaults: [("keyspace", "100000"), ("dist", "zipf:0.99"), ("ttl", "1m")],
            requests: [
                ("transaction", 50, "MULTI ; SET {key} 0 EX {ttl} NX ; INCR {key} ; EXEC"),
                (
                    "script", 50,
                    "EVAL \"local used = redis.call('INCR', KEYS[1]) if used == 1 then "
                        + "redis.call('EXPIRE', KEYS[1], ARGV[1]) end return used\" 1 {key} {ttl}"
                ),
            ], fillsPerKey: 0),
        ApplicationWorkload(
            name: "queue", defaults: [("keyspace", "16"), ("value-size", "200-1kb")],
            requests: [
                ("enqueue", 49, "LPUSH {key} {value}"),
                // The hash tag puts the list of running jobs in the slot of its queue.
                ("work", 49, "LMOVE {key} {key}:{{key}} RIGHT LEFT ; RPOP {key}:{{key}}"),
                ("length", 2, "LLEN {key}"),
            ], fillsPerKey: 1000),
        ApplicationWorkload(
            name: "leaderboard", defaults: [("keyspace", "16")],
            requests: [
                ("score", 40, "ZINCRBY {key} {rand 1 100} player:{rand 5000}"),
                ("top ten", 30, "ZREVRANGE {key} 0 9 WITHSCORES"), ("rank", 30, "ZREVRANK {key} player:{rand 5000}"),
            ], fillsPerKey: 10_000),
    ]

    /// The load that prepares the keys of `measured`; nil if none is needed.
    func filling(for measured: LoadPlan) -> LoadPlan? {
        guard fillsPerKey > 0 else { return nil }
        var plan = measured.inKeyOrder(requests: fillsPerKey * measured.shape.keyCount)
        plan.commands = [measured.commands[0]]
        plan.weights = [1]
        plan.pipeline = 16
        plan.keepsAlive = true
        return plan
    }
}

extension CommandTemplate {
    /// A line in the quoting of the console. The blanks of `{rand A B}` need no quotes.
    init(line: String, name: String? = nil) throws(ToolFailure) {
        guard let parts = Quoting.words(of: line) else { throw BenchOptions.usage("unbalanced quotes in: \(line)") }
        var words: [String] = []
        var isInPlaceholder = false
        for bytes in parts {
            guard let part = String(validating: bytes, as: UTF8.self) else {
                throw BenchOptions.usage("an argument is not UTF-8 in: \(line)")
            }
            words.append(isInPlaceholder ? words.removeLast() + " " + part : part)
            isInPlaceholder = part.hasSuffix("{rand") || isInPlaceholder && !part.contains("}")
        }
        do { try self.init(words: words, name: name) } catch { throw BenchOptions.usage(error.description) }
    }
}
