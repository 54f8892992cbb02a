/// The detection of conflicts, and session tokens.
import A2Base
import A2CRDT
import A2NodeState
import A2RESP
import A2RESPClient
import A2Simulator
import A2TestSupport
import Testing

extension SimulatedCluster {
    /// Checks the rows of A2.CONFLICTS, summed over all nodes. Each element of `expected` is "prefix kind count".
    fileprivate func expectConflicts(_ expected: [String]) {
        // The data may agree before the frames have arrived.
        for node in nodes { ask(node, "WAIT \(nodes.count - 1) 0") }
        var counts: [String: Int] = [:]
        for row in nodes.flatMap({ ask($0, "A2.CONFLICTS").elements ?? [] }).map(\.leaves) {
            counts["\(row[3]) \(row[5])", default: 0] += Int(row[7]) ?? 0
        }
        let found = counts.map { "\($0.key) \($0.value)" }.sorted()
        expect(found == expected.sorted(), "the conflicts are \(found)")
    }

    /// Whether node 2 has the finding that refers to `a2 plan`.
    fileprivate var advisesPlan: Bool { ask(self[2], "A2.HEALTH").leaves.contains { $0.hasSuffix(": a2 plan") } }

    /// Commands are separated by semicolons.
    fileprivate func run(_ lines: String, at node: Int) {
        _ = ask(self[node], lines.split(separator: ";").map { String($0).words })
        pass(milliseconds: 20)
    }

    fileprivate func runApart(after setup: String, _ first: String, _ second: String) {
        run(setup, at: 1)
        awaitAgreement()
        cutting(paths(self[1])) {
            run(first, at: 1)
            run(second, at: 2)
        }
    }
}

/// Commands that two nodes run at the same time. K stands for the key, and WHO for the node. A line that begins with
/// `lua` is a script, in which `r` is `redis.call`.
private struct Recipe {
    let name: String
    let setup: String
    let commands: String
    /// The kind of conflict that must be reported; nil if none may be.
    let kind: String?

    init(_ name: String, after setup: String = "PING", _ commands: String, is kind: String?) {
        self.name = name
        self.setup = setup
        self.commands = commands
        self.kind = kind
    }

    func text(_ lines: String, by who: String) -> String {
        let script = "EVAL local\tr=redis.call\t\(lines.dropFirst(4).replacing(" ", with: "\t")) 0"
        return (lines.hasPrefix("lua ") ? script : lines).replacing("WHO", with: who).replacing(
            /\bK\b/, with: name + ":1")
    }

    private static let due = "ZADD K 1 job 99 later"
    private static let list = "RPUSH K job next"
    private static let group = "XADD K 1-1 f 1;XGROUP CREATE K g 0"

    static let all = [
        Recipe("getset", "GETSET K WHO", is: "lost"),
        Recipe("setget", "SET K WHO GET", is: "lost"),
        Recipe("hsetex", "HSETEX K FNX FIELDS 2 f WHO g WHO", is: "granted"),
        Recipe("msetex", "MSETEX 1 K WHO NX", is: "granted"),
        Recipe("renamenx", "RPUSH {K}WHO x;RENAMENX {K}WHO K", is: "granted"),
        Recipe("jsonlock", "JSON.SET K $ {} NX", is: "granted"),
        Recipe("hgetdel", after: "HSET K f 1 g 1", "HGETDEL K FIELDS 1 f", is: "taken"),
        Recipe("blpop", after: list, "MULTI;BLPOP K 0;EXEC", is: "taken"),
        Recipe("noack", after: group, "XREADGROUP GROUP g WHO NOACK STREAMS K >", is: "taken"),
        Recipe("reclaim", after: group + ";XREADGROUP GROUP g dead STREAMS K >", "XCLAIM K g WHO 0 1-1", is: "taken"),
        Recipe("huey", after: due, "lua r('zrangebyscore','K',0,5) r('zremrangebyscore','K',0,5)", is: "taken"),
        Recipe("laravel", after: due, "lua r('zrangebyscore','K',0,5) r('zremrangebyrank','K',0,0)", is: "taken"),
        Recipe("batch", after: list, "MULTI;LRANGE K 0 0;LTRIM K 1 -1;EXEC", is: "taken"),
        Recipe("drain", after: "RPUSH K job", "MULTI;LRANGE K 0 -1;DEL K;EXEC", is: "taken"),
        Recipe("voucher", after: "SET K 1", "lua r('get','K') r('del','K')", is: "taken"),
        Recipe("watched", after: "SET K 1", "WATCH K;GET K;MULTI;DEL K;EXEC", is: "taken"),
        Recipe("stock", after: "SET K 1", "lua r('get','K') r('decr','K')", is: "lost"),
        Recipe("seats", after: "HSET K f 1", "lua r('hget','K','f') r('hincrby','K','f',-1)", is: "lost"),
        Recipe("name", "lua r('hexists','K','f') r('hset','K','f','WHO')", is: "lost"),
        Recipe("once", "lua r('sismember','K','m') r('sadd','K','m')", is: "lost"),
        Recipe("record", after: "HSET K f 1", "lua r('hgetall','K') r('hset','K','f','WHO')", is: "lost"),
        Recipe("cache", "SET K same NX", is: "granted"),
        Recipe("hugescore", after: "ZADD K 1e25 m", "ZINCRBY K 1e25 m", is: "lost"),
        Recipe("hugenumber", after: "JSON.SET K $ [1e25]", "JSON.NUMINCRBY K $[0] 1e25", is: "lost"),
        Recipe("hugefloat", after: "SET K 1e25", "INCRBYFLOAT K 1e25", is: "lost"),
        Recipe("hugefield", after: "HSET K f 1e25", "HINCRBYFLOAT K f 1e25", is: "lost"),
        Recipe("zcard", "lua r('zcard','K') r('zadd','K',5,'WHO')", is: "limit"),
        Recipe("zcount", after: due, "lua r('zcount','K',0,9) r('zadd','K',5,'WHO')", is: "limit"),
        Recipe("members", "lua r('smembers','K') r('sadd','K','WHO')", is: "lost"),
        Recipe("llen", after: list, "lua r('llen','K') r('rpush','K','WHO')", is: "limit"),
        Recipe("xlen", after: group, "lua r('xlen','K') r('xadd','K','*','f','WHO')", is: "limit"),
        Recipe("pttl", "lua r('pttl','K') r('psetex','K',60000,'WHO')", is: "granted"),
        Recipe("otherkey", "lua r('exists','{K}gate') r('set','K','WHO')", is: "lost"),
        Recipe("otherfield", after: "HSET K f 1", "lua r('hget','K','f') r('hset','K','g',1)", is: "lost"),

        Recipe("limiter", "SET K 0 NX EX 60;INCR K", is: nil),
        Recipe("atomiclimiter", "MULTI;SET K 0 NX EX 60;INCR K;EXEC", is: nil),
        Recipe("window", "lua r('pttl','K') r('incr','K') r('get','K') r('pexpire','K',60000)", is: nil),
        Recipe("statistics", "lua r('exists','K') r('hincrby','K','hits',1)", is: nil),
        Recipe("cleanup", after: due, "ZRANGEBYSCORE K 0 5;ZREM K job", is: nil),
        Recipe("prune", after: list, "LRANGE K 0 -1;LREM K 1 job", is: nil),
        Recipe("floats", "ZINCRBY K 0.3 m;INCRBYFLOAT {K}n 0.3", is: nil),
        Recipe("usedwindow", after: "INCR K", "lua r('pttl','K') r('incr','K')", is: nil),
        Recipe("unwatched", "MULTI;SCARD K;SADD K WHO;EXEC", is: nil),
        Recipe("ownjobs", "RPUSH K WHO;LPOP K", is: nil),
        Recipe("ordinary", "SADD K m;ZADD {K}z NX 1 m;INCR {K}n", is: nil),
    ]
}

@Suite(.longRunning, .needsDebugBuild) struct ConflictTests {
    private static let setup =
        "RPUSH list:a 1 2;RPUSH moved:a 1;ZADD due:a 1 x 2 y;SADD set:a x;MSET once:a 1 equal:a 1;XADD log:a * f 1;XGROUP CREATE log:a g 0"

    private static func claims(by who: String) -> String {
        "SET lock:a \(who) NX;DEL lock:a;MSETNX both:a 1 both:b 1;HSETNX field:a f \(who);LPOP list:a 2;RPOPLPUSH moved:a moved:b;"
            + "ZPOPMIN due:a;SPOP set:a;GETDEL once:a;XREADGROUP GROUP g \(who) STREAMS log:a >;"
            + "SET equal:a \(who) IFEQ 1;WATCH watch:a;MULTI;SET watch:a \(who);EXEC;SET plain:a \(who);SET same:a 1;INCR sum:a;"
            + "EVAL redis.call('get',KEYS[1])redis.call('set',KEYS[1],1) 1 script:a;"
            + "EVAL redis.call('exists',KEYS[1])redis.call('hincrby',KEYS[1],'\(who)',1) 1 mutex:a"
    }

    @Test("Each kind is counted once, and the finding ends once the keys are strong") func kinds() {
        simulate(Layout(regions: [2]), mutation: Faults.countsConflictsOnBothSides, symptom: "conflicts are") {
            cluster in
            cluster.runApart(after: Self.setup, Self.claims(by: "a"), Self.claims(by: "b"))
            cluster.expectConflicts([
                "lock: granted 1", "both: granted 2", "field: granted 1", "mutex: granted 1", "list: taken 2",
                "moved: taken 1",
                "due: taken 1", "set: taken 1", "once: taken 1", "log: taken 1", "equal: lost 1", "watch: lost 1",
                "script: lost 1",
                "plain: overwritten 1",
            ])
            cluster.expect(cluster.advisesPlan, "there is no finding")
            cluster.expect("A2.KEYSPACE ADOPT db0 DB 0", at: 1, gives: "OK")
            cluster.expect(!cluster.advisesPlan, "the finding remains although the keys are strong")
        }
    }

    @Test("Each harmful recipe gives one conflict, and no harmless one gives any") func recipes() {
        simulate(Layout(regions: [2])) { cluster in
            func all(_ lines: KeyPath<Recipe, String>, by who: String) -> String {
                Recipe.all.map { $0.text($0[keyPath: lines], by: who) }.joined(separator: ";")
            }
            cluster.runApart(after: all(\.setup, by: ""), all(\.commands, by: "a"), all(\.commands, by: "b"))
            cluster.expectConflicts(Recipe.all.compactMap { recipe in recipe.kind.map { "\(recipe.name): \($0) 1" } })
        }
    }

    @Test("A limiter's conflict is withdrawn if it was counted before the increment") func lateIncrement() {
        simulate(Layout(regions: [2])) { cluster in
            let client = cluster.client(2)
            cluster.cutting(cluster.paths(cluster[1])) {
                cluster.run("SET limit:1 0 NX", at: 1)
                client.call("SET limit:1 0 NX")
                cluster.run("PING", at: 1)
            }
            // Node 2 keeps its claim on the key until every member has its write, which this cut prevents.
            cluster.cutting([cluster.network.path(from: 2, to: 1)]) {
                cluster.wait { cluster.advisesPlan ? nil : "no conflict" }
                client.call("INCR limit:1")
            }
            cluster.expectConflicts([])
        }
    }

    @Test("A script that may have passed a limit causes no warning") func limit() {
        simulate(Layout(regions: [2])) { cluster in
            let push = Recipe("queue", "lua r('llen','K') r('rpush','K','WHO')", is: "limit")
            cluster.runApart(after: "PING", push.text(push.commands, by: "a"), push.text(push.commands, by: "b"))
            cluster.expectConflicts(["queue: limit 1"])
            cluster.expect(!cluster.advisesPlan, "there is a finding")
        }
    }

    @Test("One use of keys together among many other commands is recorded") func groups() {
        simulate(Layout(regions: [2])) { cluster in
            func groups() -> [String] {
                var summary = WorkloadSummary()
                cluster.ask(cluster[2], "A2.CONFLICTS GROUPS").bytes?.withView { summary.add(encoded: $0) }
                return summary.uses.map { $0.prefixes.map(\.text).joined(separator: " ") }
            }
            let usual = Array(repeating: "MSET a:1 x a:2 y;MGET a:1 b:1;DEL a:1 c:1", count: 300).joined(separator: ";")
            let rare = "MULTI;SET a:1 x;INCR b:1;EXEC;RENAME a:1 c:1;EVAL redis.call('incr','e:1') 1 d:1"
            for _ in 0..<2 {
                cluster.run([usual, rare, usual].joined(separator: ";"), at: 2)
                cluster.expect(groups() == ["a: b:", "a: c:", "d: e:"], "the groups are \(groups())")
                cluster.ask(cluster[2], "A2.CONFLICTS RESET")
                cluster.expect(groups().isEmpty, "RESET has left groups")
            }
        }
    }

    @Test("Claims that a restart has forgotten are counted as unchecked") func restart() {
        simulate(Layout(regions: [2])) { cluster in
            cluster.cutting(cluster.paths(cluster[1])) {
                for node in 1...2 { cluster.run("SET lock:1 \(node) NX", at: node) }
                cluster.stop(cluster[2])
                cluster.start(cluster[2])
                cluster.pass(milliseconds: 1000)
            }
            cluster.wait(milliseconds: 60_000) {
                cluster.hasFinding("conflicts", about: "unchecked", at: cluster[2]) ? nil : "no finding"
            }
        }
    }

    @Test("Writes that follow each other are no conflicts") func ordered() {
        simulate(Layout(regions: [1, 1, 1])) { cluster in
            for round in 0..<12 {
                let node = 1 + cluster.random(below: 3)
                cluster.run(
                    (round % 2 == 0 ? "FLUSHALL;" + Self.setup + ";" : "") + Self.claims(by: "\(round)") + ";WAIT 2 0",
                    at: node)
            }
            cluster.expectConflicts([])
        }
    }

    @Test("A blocked client that is served claims nothing in the partitions of its other keys") func otherKeys() {
        simulate(Layout(regions: [2])) { cluster in
            for node in 1...2 {
                let join = cluster.concurrently { cluster.client(node).call("BLPOP first second:1 0") }
                cluster.pass(milliseconds: 50)
                cluster.run("RPUSH first x", at: node)
                join()
            }
            cluster.runApart(after: "RPUSH second:1 a b", "LREM second:1 1 a", "LREM second:1 1 a")
            cluster.expectConflicts([])
        }
    }

    @Test("A removal is no take") func removal() {
        simulate(Layout(regions: [2]), mutation: Faults.ignoresClaimMarks, symptom: "conflicts are") { cluster in
            cluster.runApart(after: "RPUSH jobs:a 1 2", "LTRIM jobs:a 1 1", "LPOP jobs:a")
            cluster.expectConflicts([])
        }
    }

    @Test("Two jobs with the same name are two jobs") func sameName() {
        simulate(Layout(regions: [2]), mutation: Faults.ignoresTakenDots, symptom: "conflicts are") { cluster in
            cluster.runApart(after: "PING", "SADD jobs:a x;SPOP jobs:a", "SADD jobs:a x;SPOP jobs:a")
            cluster.expectConflicts([])
        }
    }

    @Test("A lock whose release arrives before its grant is no rival") func overtaken() {
        simulate(Layout(), mutation: Faults.ignoresIndirectOrder, symptom: "conflicts are") { cluster in
            for path in cluster.paths(cluster[1], cluster[3]) { path.delayMicroseconds = 200_000 }
            for (node, line) in [(1, "SET lock:a 1 NX"), (2, "DEL lock:a"), (3, "SET lock:a 3 NX")] {
                cluster.run(line, at: node)
            }
            cluster.expectConflicts([])
        }
    }

    @Test(
        "A token makes another region show the writes",
        arguments: [Layout(regions: [2, 1]), Layout(regions: [2, 2], copies: 1)], [1, 100])
    func tokens(layout: Layout, keyCount: Int) {
        var layout = layout
        layout.hasKeyspace = true
        simulate(layout) { cluster in
            let keys = (0..<keyCount).map { "k\($0)" } + ["s:k"]
            for near in cluster.nodes[..<2] {
                for path in cluster.nodes[2...].flatMap({ cluster.paths(near, $0) }) {
                    path.delayMicroseconds = 200_000
                }
            }
            let token =
                cluster.client(1).run(keys.reversed().map { ["SET", $0, "v"] } + [["A2.TOKEN"]]).last?.text ?? ""
            cluster.expect(token.count < 300, "the token is \(token)")
            cluster.expect("A2.AWAIT \(token) 0", at: 3, gives: "TRYAGAIN")
            cluster.expect("A2.AWAIT \(token.dropLast(2)) 0", at: 3, gives: "ERR the token is malformed")
            let replies = cluster.client(3).run(
                [["A2.READ", "LOCAL"], ["A2.AWAIT", token, "5000"]] + keys.map { ["GET", $0] } + [["A2.TOKEN"]])
            cluster.expect(
                replies.map(\.text) == ["OK", "OK"] + keys.map { _ in "v" } + [token],
                "the reader gets \(replies.map(\.leaves))")
        }
    }
}
