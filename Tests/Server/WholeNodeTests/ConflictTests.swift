/// The detection of conflicts, and session tokens.
import A2CRDT
import A2RESP
import A2RESPClient
import A2Simulator
import A2TestSupport
import Testing

extension SimulatedCluster {
    /// Sums all nodes' rows, as "prefix kind count".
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

@Suite(.longRunning, .needsDebugBuild) struct ConflictTests {
    private static let setup =
        "RPUSH list:a 1 2;RPUSH moved:a 1;ZADD due:a 1 x 2 y;SADD set:a x;MSET once:a 1 equal:a 1;XADD log:a * f 1;XGROUP CREATE log:a g 0"

    private static func claims(by who: String) -> String {
        "SET lock:a \(who) NX;DEL lock:a;MSETNX both:a 1 both:b 1;HSETNX field:a f \(who);LPOP list:a 2;RPOPLPUSH moved:a moved:b;"
            + "ZRANGE due:a 0 0;ZREM due:a x;SPOP set:a;GETDEL once:a;XREADGROUP GROUP g \(who) STREAMS log:a >;"
            + "SET equal:a \(who) IFEQ 1;WATCH watch:a;MULTI;SET watch:a \(who);EXEC;SET plain:a \(who);SET same:a 1;INCR sum:a;"
            + "EVAL redis.call('get',KEYS[1])redis.call('set',KEYS[1],1) 1 script:a;"
            + "EVAL redis.call('exists',KEYS[1])redis.call('hincrby',KEYS[1],'\(who)',1) 1 mutex:a"
    }

    @Test("Each kind is counted once, and the finding's command ends the finding") func kinds() {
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
            func cure() -> String? {
                cluster.ask(cluster[2], "A2.HEALTH").leaves.lazy.compactMap { text in
                    text.firstRange(of: ": a2 console A2.KEYSPACE ADOPT").map {
                        String(text[$0.lowerBound...].dropFirst(13))
                    }
                }.first
            }
            cluster.expect(cure()?.contains(" DB 0 PREFIX ") == true, "the cure is \(cure() ?? "missing")")
            cluster.run("MULTI;SADD lists a;LPUSH list:a 1;EXEC", at: 2)
            cluster.expect(cure() == "A2.KEYSPACE ADOPT db0 DB 0", "the cure leaves out keys")
            cluster.expect(cure() ?? "PING", at: 1, gives: "OK")
            cluster.expect(cure() == nil, "the finding outlasts the cure")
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
