/// Redis servers that keep their data across restarts, and random writes for them.
import A2Base
import A2TestSupport
import Foundation
import Testing

final class RedisServer {
    /// Debian's redis-server, or the programs in A2_REDIS_SERVERS, separated by colons.
    static let programs = (TestEnvironment.variable("A2_REDIS_SERVERS") ?? "redis-server").split(separator: ":").map {
        String($0)
    }

    let port: Int
    let directory: TemporaryDirectory
    private let program: String
    private let arguments: [String]
    /// The server's processes, one for each start.
    private var processes: [ServerProcess] = []

    var address: String { "127.0.0.1:\(port)" }
    var log: String { processes.map(\.log).joined() }

    init(_ program: String = programs[0], _ options: String = "") throws {
        port = try ServerProcess.freePort()
        directory = try TemporaryDirectory()
        self.program = program.contains("/") ? program : try TestEnvironment.program(program)
        arguments =
            "--repl-diskless-sync-delay 0 --repl-backlog-size 32mb \(options)".split(separator: " ").map(String.init)
        try start()
    }

    func start() throws {
        var options = ServerProcess.Options.operated(arguments, in: directory)
        options.program = program
        options.port = port
        options.readiness = .spawned
        processes.append(try ServerProcess.start(.redis, options))
        try eventually("\(program) answers", { log }) {
            (try? connect().call("PING").string?.hasPrefix("LOADING")) == false
        }
    }

    func kill() { processes.last?.end(SIGKILL) }

    func connect() throws -> RESPClient { try RESPClient(port: port) }

    /// The shards meet at slots that are not the boundaries of a2's partitions.
    static func cluster(_ program: String) throws -> [RedisServer] {
        let buses = try (0..<3).map { _ in try ServerProcess.freePort() }
        let shards = try buses.map {
            try RedisServer(program, "--appendonly yes --appendfsync no --cluster-enabled yes --cluster-port \($0)")
        }
        for (number, slots) in ["0 5460", "5461 10922", "10923 16383"].enumerated() {
            let client = try shards[number].connect()
            try client.texts("CLUSTER ADDSLOTSRANGE \(slots)")
            try client.texts("CLUSTER SET-CONFIG-EPOCH \(number + 1)")
            for other in 0..<number { try client.texts("CLUSTER MEET 127.0.0.1 \(shards[other].port) \(buses[other])") }
        }
        for shard in shards { try shard.awaitCluster() }
        return shards
    }

    func awaitCluster() throws {
        try eventually("the Redis Cluster is up", { log }) {
            try connect().call("CLUSTER", "INFO").string?.contains("cluster_state:fail") != true
        }
    }
}

func eventually(_ what: String, _ context: () throws -> String = { "" }, _ condition: () throws -> Bool) throws {
    guard try poll(forSeconds: 180, until: condition) else {
        throw TestSupportError("never true: \(what)\n\(try context())")
    }
}

/// Runs a2 to its end.
func runTool(_ line: String) throws -> (status: ChildProcess.Exit?, output: String) {
    let directory = try TemporaryDirectory()
    let process = try ChildProcess(
        try TestEnvironment.a2Binary(), line.split(separator: " ").map(String.init), outputPath: directory.file("out"))
    return (process.waitForExit(seconds: 200), process.output)
}

extension RESPClient {
    /// A field of INFO replication.
    func replication(_ field: String) throws -> String {
        let lines = try call("INFO", "replication").string?.split(whereSeparator: \.isNewline) ?? []
        return String(lines.first { $0.hasPrefix(field + ":") }?.dropFirst(field.count + 1) ?? "")
    }

    /// Waits until this a2 node has applied all that the shards have written.
    func catchUp(with shards: [RedisServer]) throws {
        for (number, shard) in shards.enumerated() {
            let source = try shard.connect()
            try eventually("the follower catches up", { try call("INFO", "replication").string ?? "" }) {
                let failure = try replication("a2_source_failure")
                guard failure.isEmpty else { throw TestSupportError("the follower has stopped: \(failure)") }
                let offset = try source.replication("master_repl_offset")
                return try source.replication("connected_slaves") == "1"
                    && replication("a2_source_shard\(number)").contains(
                        "state=following,method=psync,offset=\(offset),")
            }
        }
    }
}

/// The writes of the differential test, mixed with short TTLs and with changes to large collections.
struct RandomWrites {
    private var generator: CommandGenerator
    private let wanted: Set<String>
    private let isForRedis: Bool

    /// Asks `client` for the list of write commands. The generator's commands are limited to these and a few others,
    /// such as MULTI and EVAL, without `unwanted`, SWAPDB and MIGRATE.
    init(seed: UInt64, asking client: RESPClient, except unwanted: Set<String> = []) throws {
        generator = CommandGenerator(seed: seed)
        let writing = try client.call("COMMAND", "LIST", "FILTERBY", "ACLCAT", "write").leaves
        wanted = Set(writing.map { $0.uppercased() } + ["MULTI", "EXEC", "DISCARD", "SELECT", "EVAL", "PFCOUNT"])
            .subtracting(unwanted.union(["SWAPDB", "MIGRATE"]))
        isForRedis = try client.call("INFO", "a2").string?.contains("a2_version") != true
    }

    /// When OVERFLOW FAIL rejects all its writes, Redis' BITFIELD still extends the string, but does not replicate
    /// that.
    private func mayNotReplicate(_ name: String, _ command: Command) -> Bool {
        isForRedis && name == "BITFIELD"
            && command.contains { String(decoding: $0, as: UTF8.self).uppercased() == "FAIL" }
    }

    /// Returns at least `count` commands. They end outside a transaction, and leave a key on each shard, because a
    /// follower refuses an empty source. For the same reason, `mayFlush` must be false while a follower with keys may
    /// start a full transfer.
    mutating func next(count: Int, mayFlush: Bool = true) -> [Command] {
        var commands: [Command] = []
        while commands.count < count {
            for step in generator.nextBatch() where step.connection == 0 && wanted.contains(step.name) {
                guard case .command(let command, _) = step.action, mayFlush || !step.name.hasPrefix("FLUSH") else {
                    continue
                }
                if !mayNotReplicate(step.name, command) { commands.append(command) }
                if generator.chance(50) { commands += (shortLived() + large()).map(words) }
            }
        }
        let replicatedReads = [
            "PFADD {a}log \(generator.random.below(1000))", "PFCOUNT {a}log", "PUBLISH channel text",
        ]
        return commands
            + (["DISCARD", "SELECT 0", "SET {a}kept 1", "SET {b}kept 1", "SET {c}kept 1"] + replicatedReads).map(words)
    }

    private mutating func shortLived() -> [String] {
        let number = generator.random.below(40)
        let element = generator.random.below(5)
        let writes = [
            "INCR k", "APPEND k \(element)", "HINCRBY k f\(element) 1", "SADD k \(element)", "RPUSH k \(element)",
            "ZINCRBY k 0.01 m\(element)", "XADD k * f \(element)", "HSET k f\(element) v",
        ]
        var lines = [writes[number % writes.count]]
        let milliseconds = generator.choose([3, 20, 100, 400, 900_000])
        if generator.chance(50) { lines.append(generator.chance(10) ? "PERSIST k" : "PEXPIRE k \(milliseconds)") }
        // Redis 7.0 has no HPEXPIRE, and answers it with an error.
        if number % writes.count == 7 { lines.append("HPEXPIRE k \(milliseconds) FIELDS 1 f\(element)") }
        return lines.map { $0.replacing(" k", with: " short:\(number)", maxReplacements: 1) }
    }

    private mutating func large() -> [String] {
        let number = generator.random.below(400)
        let many = (0..<100).map { "\(number + $0)" }.joined(separator: " ")
        let lines = [
            "SADD S \(many)", "SREM S \(number)", "HSET H \(many)", "HDEL H \(number)", "HINCRBY H \(number) 1",
            "ZADD Z \(many)", "ZINCRBY Z 1.5 \(number)", "ZPOPMIN Z", "RPUSH L \(many)", "LPUSH L \(number)",
            "LPOP L 20", "RPOP L 30", "LSET L 70 x", "LREM L 1 \(number)", "LTRIM L 0 400", "XTRIM X MAXLEN 300",
            "XGROUP CREATE X g 0 MKSTREAM", "XREADGROUP GROUP g c\(number % 3) COUNT 3 STREAMS X >",
            "XAUTOCLAIM X g c0 0 0 COUNT 2", "PEXPIRE \(generator.choose(["S", "H", "L"])) 9\(number)00000",
        ]
        return [generator.choose(lines)] + (0..<4).map { "XADD X * f \(number + $0)" }
    }
}
