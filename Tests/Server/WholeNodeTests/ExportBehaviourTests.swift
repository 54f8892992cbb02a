/// A copy has to behave like its original. These tests know nothing of how keys are exported: they build random keys with
/// writers on all nodes, and then send the same commands to the original and to each copy.
import A2Admin
import A2Base
import A2Options
import A2RESP
import A2RESPClient
import A2Simulator
import A2TestSupport
import Testing

/// K stands for the key, N for a small random number, and V for a random value.
private struct KeyKind {
    let name: String
    var setup: [String] = []
    let writes: [String]
    /// Commands that may change the key, and whose replies do not depend on the time.
    let probes: [String]

    static let all = [
        Self(name: "string", writes: ["SET K V", "APPEND K V", "SETRANGE K N V"], probes: ["GET K", "APPEND K x"]),
        Self(name: "counter", writes: ["INCRBY K N", "DECR K"], probes: ["GET K", "INCRBY K N"]),
        Self(name: "hll", writes: ["PFADD K V"], probes: ["PFCOUNT K", "PFADD K N"]),
        Self(
            name: "hash", writes: ["HSET K fN V", "HINCRBY K nN N", "HDEL K fN", "HEXPIRE K 1N00 FIELDS 1 fN"],
            probes: ["HLEN K", "HMGET K fN nN", "HPEXPIRETIME K FIELDS 2 fN fN", "HDEL K fN"]),
        Self(name: "set", writes: ["SADD K V N", "SREM K N"], probes: ["SCARD K", "SORT K ALPHA", "SREM K N"]),
        Self(
            name: "list", writes: ["RPUSH K V V", "LPUSH K V", "LPOP K"],
            probes: ["LRANGE K 0 -1", "LPOP K", "RPOP K 2"]),
        Self(
            name: "zset", writes: ["ZADD K N V", "ZINCRBY K N.5 mN"], probes: ["ZRANGE K 0 -1 WITHSCORES", "ZPOPMIN K"]),
        Self(
            name: "json", setup: ["JSON.SET K $ {\"a\":[],\"n\":0}"],
            writes: ["JSON.ARRAPPEND K $.a N", "JSON.NUMINCRBY K $.n N"], probes: ["JSON.GET K", "JSON.ARRPOP K $.a"]),
        Self(
            name: "stream", setup: ["XGROUP CREATE K g 0 MKSTREAM"],
            writes: Array(repeating: "XADD K * f V", count: 4) + ["XREADGROUP GROUP g cN COUNT N STREAMS K >"],
            probes: [
                "XRANGE K - +", "XPENDING K g", "XREADGROUP GROUP g cN COUNT N STREAMS K >",
                "XREADGROUP GROUP g cN STREAMS K 0", "XAUTOCLAIM K g cN 0 0 COUNT 2 JUSTID",
            ]),
        Self(name: "budget", setup: ["QUOTASET K 9000 0"], writes: ["DECRBY K N"], probes: ["GET K", "DECRBY K N"]),
    ]
}

private final class Original {
    private let cluster: SimulatedCluster
    private var keys: [(name: String, kind: KeyKind)] = []
    private(set) var probes: [[String]] = []

    init(_ cluster: SimulatedCluster) {
        self.cluster = cluster
        for prefix in cluster.layout.hasKeyspace ? ["", "s:"] : [""] {
            keys += KeyKind.all.filter { prefix.isEmpty || $0.name != "budget" }.map { (prefix + $0.name, $0) }
        }
        for (name, kind) in keys { _ = cluster.ask(cluster[1], kind.setup.map { words($0, name) }) }
        cluster.awaitReplication()
        for _ in 0..<12 {
            for node in cluster.members {
                _ = cluster.ask(
                    node, keys.flatMap { name, kind in (0..<3).map { _ in words(cluster.pick(kind.writes), name) } })
            }
            cluster.pass(milliseconds: cluster.pick([1, 20, 300]))
        }
        // Budgets get no TTL, because a budget's ledger would outlive it.
        for (name, kind) in keys where kind.name != "budget" && cluster.random(below: 2) == 0 {
            cluster.ask(cluster.pick(cluster.members), "EXPIRE \(name) \(2000 + cluster.random(below: 1000))")
        }
        // A peer keeps its turns at a stream for ten seconds.
        cluster.pass(milliseconds: 15_000)
        for (name, kind) in keys {
            probes +=
                [["PEXPIRETIME", name]]
                + (kind.probes + (0..<8).map { _ in cluster.pick(kind.probes) }).map { words($0, name) }
            if kind.name == "stream" { probes.append(words("XREADGROUP GROUP g last STREAMS K >", name)) }
        }
    }

    private func words(_ line: String, _ key: String) -> [String] {
        line.words.enumerated().map { index, word in
            if word == "K" { return key }
            if word == "V" {
                return "v\(cluster.random(below: 1000))" + String(repeating: "-", count: cluster.pick([0, 90]))
            }
            let isKeyword = index == 0 || word.count > 1 && word.allSatisfy(\.isUppercase)
            return isKeyword
                ? word
                : word.split(separator: "N", omittingEmptySubsequences: false).joined(
                    separator: "\(1 + cluster.random(below: 5))")
        }
    }

    func expect(_ replies: [ReplyValue], of node: SimulatedNode, after export: String) {
        for (probe, (wanted, found)) in zip(probes, zip(replies, cluster.ask(node, probes))) where wanted != found {
            cluster.fail(
                "after \(export), \(probe.joined(separator: " ")) gives \(found.leaves) instead of \(wanted.leaves)")
        }
    }
}

extension SimulatedCluster {
    fileprivate func snapshot(_ line: String, on node: SimulatedNode) {
        let (isSuccess, output) = run(.snapshot, line, on: node, main: SnapshotMain.run)
        expect(isSuccess, "\(line): \(output)")
    }

    fileprivate func undo(_ line: String) -> (isSuccess: Bool, output: String) {
        run(.undo, "\(line) --yes --node \(self[1].machine.host):6379", on: self[1], main: SnapshotMain.undo)
    }

    /// Copies of the cluster's keys on single nodes, by the name of their export.
    fileprivate func makeCopies() -> [(export: String, node: SimulatedNode)] {
        awaitBackup()
        let copies = ["a snapshot", "a backup", "a backup into a directory"].map {
            ($0, addSpareNode(mounting: store.copy()))
        }
        let first = copies[0].1
        start(first)
        awaitReady([first])
        snapshot("save --cluster --node \(self[1].machine.host):6379 -o /tmp/now.a2s", on: first)
        snapshot("restore /tmp/now.a2s --as-new-writes --into \(first.machine.host):6379", on: first)
        restore("", on: copies[1].1)
        restore("", on: copies[2].1, isIntoRunningNode: false)
        return copies
    }
}

@Suite(.longRunning, .needsDebugBuild) struct ExportBehaviourTests {
    private static let options = ["snapshot-keep-hours=1", "backup-log-seconds=1"]

    @Test(
        "Restored and undone keys give the same replies as the original",
        arguments: [
            Layout(hasKeyspace: true, options: options), Layout(copies: 2, options: options),
            Layout(regions: [1, 1], spills: true, hasSmallLimits: true, options: options),
        ])
    func sameReplies(layout: Layout) {
        simulate(layout) { cluster in
            cluster.scheduleBackups()
            let original = Original(cluster)
            let copies = cluster.makeCopies()
            let time = cluster.unixMilliseconds
            cluster.pass(milliseconds: 100)
            let replies = cluster.ask(cluster[1], original.probes)
            for (export, node) in copies { original.expect(replies, of: node, after: export) }
            cluster.awaitReplication()
            let (isSuccess, output) = cluster.undo("\(time) --key * --overwrite")
            cluster.expect(isSuccess, output)
            cluster.awaitReplication()
            original.expect(replies, of: cluster[1], after: "an undo")
        }
    }

    @Test("Strong keys keep their TTLs in a copy, although a clock has been set back") func clockSetBack() {
        simulate(Layout(regions: [1], hasKeyspace: true, options: Self.options)) { cluster in
            cluster.expectedErrors.append("clock")
            let node = cluster[1]
            cluster.restart(node) { node.machine.wallOffsetMilliseconds += 3_600_000 }
            cluster.ask(node, "SET s:early v")
            node.machine.wallOffsetMilliseconds -= 3_600_000
            cluster.pass(milliseconds: 3000)
            let writes = [
                "SET s:lock a EX 100", "SADD s:set a b", "EXPIRE s:set 100", "HSETEX s:hash EX 100 FIELDS 1 f v",
            ]
            _ = cluster.ask(node, writes.map(\.words))
            let end = cluster.nowMilliseconds + 100_000
            cluster.scheduleBackups()
            let nodes = cluster.makeCopies() + [("no export", node)]
            for (time, count) in [(end - 2000, "4"), (end + 2000, "1")] {
                cluster.pass(milliseconds: Int(time - cluster.nowMilliseconds))
                for (_, copy) in nodes {
                    cluster.expect("EXISTS s:early s:lock s:set s:hash", at: copy.id, gives: count)
                }
            }
        }
    }

    @Test("Strong keys keep their versions in a restored directory, although a clock has been set back")
    func versionsAfterStepBack() {
        simulate(Layout(regions: [1], hasKeyspace: true, options: Self.options)) { cluster in
            cluster.expectedErrors.append("clock")
            let node = cluster[1]
            cluster.restart(node) { node.machine.wallOffsetMilliseconds += 3_600_000 }
            cluster.ask(node, "SET s:early v")
            node.machine.wallOffsetMilliseconds -= 3_600_000
            cluster.pass(milliseconds: 3000)
            let writes = [
                "SET s:lock a EX 100", "SET s:renewed a EX 10", "EXPIRE s:renewed 100", "SET s:count 1 EX 100",
                "INCR s:count", "SET s:long a EX 100", "SETRANGE s:long 100000 b", "SADD s:set a", "EXPIRE s:set 100",
            ]
            _ = cluster.ask(node, writes.map(\.words))
            let end = cluster.nowMilliseconds + 100_000
            cluster.pass(milliseconds: 20_000)
            _ = cluster.ask(node, ["SADD s:set b", "SETRANGE s:long 200000 c"].map(\.words))
            func versions(at node: SimulatedNode) -> [ReplyValue?] {
                ["lock", "renewed", "count", "long"].map { cluster.ask(node, "A2.GET s:\($0)").elements?.last }
            }
            let original = versions(at: node)
            cluster.expect(original.allSatisfy { $0?.integer != nil }, "a key has no version: \(original)")
            cluster.scheduleBackups()
            cluster.awaitBackup()
            let copy = cluster.addSpareNode(mounting: cluster.store.copy())
            cluster.restore("", on: copy, isIntoRunningNode: false)
            cluster.expect(versions(at: copy) == original, "the versions are \(versions(at: copy)), not \(original)")
            _ = cluster.ask(copy, ["SADD s:set c", "INCR s:count"].map(\.words))
            for (time, count) in [(end - 2000, "5"), (end + 2000, "0")] {
                cluster.pass(milliseconds: Int(time - cluster.nowMilliseconds))
                cluster.expect("EXISTS s:lock s:renewed s:count s:long s:set", at: copy.id, gives: count)
            }
            cluster.expect("SET s:lock b NX", at: copy.id, gives: "OK")
            cluster.expect("SADD s:set d", at: copy.id, gives: "1")
            cluster.pass(milliseconds: 2000)
            cluster.expect("SCARD s:set", at: copy.id, gives: "1")
            cluster.expect("GET s:lock", at: copy.id, gives: "b")
        }
    }

    @Test("An undo refuses a time that has occurred twice", arguments: [1, 3], ["k", "s:k"])
    func repeatedTime(nodeCount: Int, key: String) {
        simulate(Layout(regions: [nodeCount], hasKeyspace: true, options: Self.options)) { cluster in
            cluster.expectedErrors.append("clock")
            func write(_ value: String, thenPass milliseconds: Int) {
                cluster.ask(cluster[1], "SET \(key) \(value)")
                cluster.pass(milliseconds: milliseconds)
            }
            func undo(to time: Int64, _ flags: String = "") -> (isSuccess: Bool, output: String) {
                cluster.undo("\(time) --key \(key) --overwrite\(flags)")
            }
            write("first", thenPass: 2000)
            let once = cluster[1].machine.unixMilliseconds
            cluster.pass(milliseconds: 28_000)
            write("second", thenPass: 6000)
            for node in cluster.nodes { node.machine.wallOffsetMilliseconds -= 20_000 }
            cluster.pass(milliseconds: 8000)
            let twice = cluster[1].machine.unixMilliseconds
            cluster.pass(milliseconds: 20_000)
            let later = cluster[1].machine.unixMilliseconds
            cluster.pass(milliseconds: 1000)
            write("wrong", thenPass: 2000)
            cluster.restart(cluster[1]) {}
            let (isSuccess, output) = undo(to: twice)
            cluster.expect(!isSuccess && output.contains("occurred twice"), "the undo says \(output)")
            cluster.expect("GET \(key)", at: 1, gives: "wrong")
            for (time, flags, value) in [(later, "", "second"), (once, "", "first"), (twice, " --force", "first")] {
                let (isSuccess, output) = undo(to: time, flags)
                cluster.expect(isSuccess, "the undo fails: \(output)")
                cluster.expect("GET \(key)", at: 1, gives: value)
                write("wrong", thenPass: 1000)
            }
        }
    }

    @Test("An undo finds the write of a strong key by its timestamp, although its time has occurred twice")
    func stampInRepeatedTime() {
        simulate(Layout(regions: [1], hasKeyspace: true, options: Self.options)) { cluster in
            cluster.expectedErrors.append("clock")
            cluster.pass(milliseconds: 30_000)
            for key in ["s:k", "{s:k}neighbour"] { cluster.ask(cluster[1], "SET \(key) right") }
            cluster.pass(milliseconds: 2000)
            cluster[1].machine.wallOffsetMilliseconds -= 20_000
            cluster.pass(milliseconds: 5000)
            let version = cluster.ask(cluster[1], "A2.SET s:k wrong").integer ?? 0
            let stamp = Stamp(tick: UInt64(version), replica: Replica(node: 1))
            let (isSuccess, output) = cluster.undo("\(stamp) --key s:k --overwrite")
            cluster.expect(isSuccess, "the undo fails: \(output)")
            cluster.expect("GET s:k", at: 1, gives: "right")
        }
    }

    @Test("A clock that was a day ahead for a moment does not prevent a later undo") func undoAfterLeap() {
        simulate(Layout(hasKeyspace: true, options: Self.options)) { cluster in
            cluster.expectedErrors.append("this node's clock")
            cluster[1].machine.wallOffsetMilliseconds += 86_400_000
            cluster.ask(cluster[2], "SET other 1")
            cluster.pass(milliseconds: 2000)
            cluster[1].machine.wallOffsetMilliseconds -= 86_400_000
            cluster.pass(milliseconds: 5000)
            cluster.ask(cluster[1], "SET k right")
            let time = cluster.moment()
            cluster.ask(cluster[1], "SET k wrong")
            let (isSuccess, output) = cluster.undo("\(time) --key k* --overwrite")
            cluster.expect(isSuccess, "the undo fails: \(output)")
            cluster.expect("GET k", at: 1, gives: "right")
        }
    }

    @Test("An undo into a cache that is too small says that keys are missing") func evictedKeys() {
        simulate(Layout(regions: [1], options: Self.options + ["maxmemory-policy=allkeys-lru"])) { cluster in
            _ = cluster.ask(cluster[1], (0..<60).map { ["SETRANGE", "k\($0)", "100000", "v"] } + [["FLUSHALL"]])
            cluster.ask(cluster[1], "CONFIG SET maxmemory 3mb")
            let (isSuccess, output) = cluster.undo("flush --force")
            let missingCount = 60 - (cluster.ask(cluster[1], "DBSIZE").integer ?? 0)
            cluster.expect(!isSuccess && output.contains("\(missingCount) of the written keys are missing"), output)
        }
    }

    @Test("An interrupted undo is not repeated beside the dead node that has its lists") func interruptedUndo() {
        simulate(Layout(options: Self.options)) { cluster in
            cluster.ask(cluster[1], "RPUSH list a b c")
            cluster.awaitReplication()
            cluster.ask(cluster[1], "FLUSHALL")
            // This is what an undo through node 3 leaves behind if that node dies.
            cluster.ask(cluster[3], "A2.RECORDS SET undo 3")
            cluster.awaitReplication()
            cluster.stop(cluster[3])
            cluster.pass(milliseconds: 3000)
            let (isSuccess, output) = cluster.undo("flush")
            cluster.expect(!isSuccess && output.contains("has not reached all copies"), output)
            cluster.start(cluster[3])
            cluster.awaitReplication()
            cluster.expect(cluster.undo("flush").0, "the undo fails although all members run")
            cluster.expect("LLEN list", at: 1, gives: "3")
            cluster.expect(cluster.ask(cluster[1], "A2.RECORDS GET")["undo"] == nil, "the record stays")
        }
    }

    @Test("An undo names a keyspace that has been dropped with its history") func endedKeyspace() {
        simulate(Layout(regions: [1], hasKeyspace: true, options: Self.options)) { cluster in
            _ = cluster.ask(cluster[1], [["SET", "s:k", "v"], ["SET", "plain", "v"]])
            cluster.pass(milliseconds: 100)
            let time = cluster.unixMilliseconds
            cluster.pass(milliseconds: 100)
            _ = cluster.ask(cluster[1], ["DEL plain".words, "DEL s:k".words, "A2.KEYSPACE DROP s".words])
            cluster.pass(milliseconds: 60_000)
            let (isSuccess, output) = cluster.undo("\(time)")
            cluster.expect(!isSuccess && output.contains("keyspace s has been dropped"), output)
            cluster.expect("GET plain", at: 1, gives: "v")
        }
    }

    @Test("SCAN returns each key of a large table once, whatever the number of its buckets") func scanOfLargeTables() {
        simulate(Layout(regions: [1], hasKeyspace: true)) { cluster in
            var names: [String] = []
            for count in [300, 700, 1500, 2500] {
                let added = (names.count / 2..<count).flatMap { ["{tag}\($0)", "s:\($0)"] }
                _ = cluster.ask(cluster[1], added.map { ["SET", $0, "v"] })
                names += added
                for prefix in ["", "s:"] {
                    var found: [String] = []
                    var cursor = "0"
                    repeat {
                        let page = cluster.ask(cluster[1], "SCAN \(cursor) MATCH \(prefix)* COUNT 50").leaves
                        cursor = page[0]
                        found += page.dropFirst()
                    } while cursor != "0" && found.count <= names.count
                    let wanted = names.filter { $0.hasPrefix(prefix) }
                    cluster.expect(
                        found.sorted() == wanted.sorted(), "SCAN finds \(found.count) of \(wanted.count) keys")
                }
            }
        }
    }

    @Test("An undo to any moment of a conversion restores the keys that clients saw", arguments: [false, true])
    func undoDuringConversion(isRelease: Bool) {
        simulate(Layout(options: Self.options, delayMicroseconds: 5000)) { cluster in
            let names = (0..<20).map { "jobs:\($0)" }
            _ = cluster.ask(cluster[1], names.map { ["SET", $0, "old"] })
            if isRelease { cluster.ask(cluster[1], "A2.KEYSPACE ADOPT jobs PREFIX jobs: FORCE") }
            let conversion = isRelease ? "RELEASE jobs" : "ADOPT jobs PREFIX jobs: FORCE"
            var isDone = false
            let join = cluster.concurrently {
                cluster.expect("A2.KEYSPACE " + conversion, at: 1, gives: "OK")
                isDone = true
            }
            var times: [Int64] = []
            while !isDone, times.count < names.count {
                cluster.ask(cluster[1], "DEL " + names[times.count])
                cluster.pass(milliseconds: 10)
                times.append(cluster.unixMilliseconds)
                cluster.pass(milliseconds: 10)
            }
            join()
            for (index, time) in times.enumerated() {
                _ = cluster.ask(cluster[1], [["DEL"] + names])
                let (isSuccess, output) = cluster.undo("\(time) --key jobs:* --overwrite")
                let found = Set(cluster.ask(cluster[1], "KEYS jobs:*").leaves)
                cluster.expect(
                    found == Set(names.dropFirst(index + 1)), "step \(index) restores \(found.count) keys: \(output)")
                cluster.expect(isSuccess || found.isEmpty, output)
            }
        }
    }

    @Test("An undo to just after the loss of a share does not bring it back") func lostShare() {
        simulate(Layout(options: Self.options)) { cluster in
            let names = (0..<40).map { "{one}stock:\($0)" }
            _ = cluster.ask(cluster[1], names.map { ["QUOTASET", $0, "90", "0"] })
            cluster.awaitReplication()
            cluster.stop(cluster[3])
            cluster.replaceDisk(of: cluster[3])
            cluster.start(cluster[3])
            let client = cluster.client(1)
            while client.call("GET " + names[0]).text != "60" { cluster.pass(milliseconds: 2) }
            let time = cluster.unixMilliseconds + 1
            cluster.awaitReady(cluster.members)
            cluster.pass(milliseconds: 5000)
            _ = cluster.ask(cluster[1], names.map { ["DECRBY", $0, "1"] })
            let (isSuccess, output) = cluster.undo("\(time) --key * --overwrite")
            let balances = Set(cluster.ask(cluster[1], names.map { ["GET", $0] }).map(\.text))
            cluster.expect(isSuccess && balances == ["60"], "the budgets have \(balances): \(output)")
        }
    }

    @Test("A listing that a conversion overtakes misses no key") func overtakenListing() {
        simulate(Layout(copies: 1)) { cluster in
            _ = cluster.ask(cluster[1], (0..<30).map { ["SET", "jobs:\($0)", "v"] })
            for conversion in ["ADOPT jobs PREFIX jobs: FORCE", "RELEASE jobs"] {
                let lines = ["KEYS *", "DBSIZE", "ECHO end"].map(\.words)
                let clients = (0..<4).map { _ in cluster.client(3) }
                for client in clients { _ = client.run(lines) }
                let path = cluster.network.path(from: 3, to: 2)
                let delay = exchange(&path.delayMicroseconds, with: 2_500_000)
                let joins = clients.enumerated().map { index, client in
                    cluster.concurrently {
                        let replies = client.run(Array(lines.dropFirst(index % 2)))
                        let counts = replies.dropLast().map { $0.elements?.count ?? Int($0.integer ?? -1) }
                        cluster.expect(Set(counts) == [30] && replies.last?.text == "end", "\(counts) keys are found")
                    }
                }
                cluster.pass(milliseconds: 5)
                path.delayMicroseconds = delay
                cluster.expect("A2.KEYSPACE " + conversion, at: 1, gives: "OK")
                for join in joins { join() }
            }
        }
    }

    @Test(
        "SCAN and DBSIZE miss no key across a conversion", arguments: ["*", "jobs:*"], [Layout(), Layout(copies: 2)])
    func scanAcrossConversions(pattern: String, layout: Layout) {
        simulate(layout) { cluster in
            let names = (0..<60).map { "jobs:\($0)" }
            _ = cluster.ask(cluster[1], names.map { ["SET", $0, "v"] })
            cluster.awaitReplication()
            for conversion in ["ADOPT jobs PREFIX jobs: FORCE", "RELEASE jobs"] {
                var found: Set<String> = []
                var cursor = "0"
                var isConverted = false
                repeat {
                    let page = cluster.ask(cluster[2], "SCAN \(cursor) MATCH \(pattern) COUNT 5").leaves
                    cursor = page[0]
                    found.formUnion(page.dropFirst())
                    guard found.count >= 10, !exchange(&isConverted, with: true) else { continue }
                    var isDone = false
                    let join = cluster.concurrently {
                        let client = cluster.client(3)
                        while !isDone {
                            let count = client.call("DBSIZE")
                            cluster.expect(count.integer == 60, "DBSIZE is \(count.leaves)")
                            cluster.pass(milliseconds: 2)
                        }
                    }
                    cluster.ask(cluster[1], "A2.KEYSPACE " + conversion)
                    cluster.pass(milliseconds: 500)
                    isDone = true
                    join()
                } while cursor != "0"
                cluster.expect(found == Set(names), "across \(conversion), SCAN finds \(found.count) keys")
            }
        }
    }
}
