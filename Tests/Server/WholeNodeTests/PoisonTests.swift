/// Data that crashes the nodes which process it. The operator knows only what the logs say.
import A2Admin
import A2Base
import A2Options
import A2RESP
import A2RESPClient
import A2Simulator
import A2TestSupport
import Testing

extension SimulatedCluster {
    /// Makes `text` the poison, after a pause in which the nodes save their positions in their peers' streams.
    /// Otherwise a node would get a state after its crash, and not the poisoned frame.
    fileprivate func plant(_ text: String) {
        pass(milliseconds: 3000)
        poison = Poison(text)
    }

    fileprivate func killAndStart(_ node: SimulatedNode) {
        node.process?.kill()
        start(node)
    }

    /// Node 1 runs `setup`, and then the poisoned `commands`. Node 2 crashes twice, and is restarted with the remedy.
    /// Returns node 2 just after it has skipped the frame, and before it has repaired the keys.
    fileprivate func skipWriteWithoutRepair(
        setup: [String] = ["SET k old"], _ commands: [String] = ["SET k poison"]
    ) -> SimulatedNode {
        _ = ask(self[1], (setup + ["WAIT 1 0"]).map(\.words))
        plant("poison")
        let node = self[2]
        isSupervising = true
        node.allowedErrors.append((["crashed"], .max))
        _ = ask(self[1], commands.map(\.words))
        for isLast in [false, true] {
            wait { node.process?.state == .running ? "the node does not crash" : nil }
            if !isLast { start(node) }
        }
        node.options = [remedy(of: node) ?? ""]
        // Waits until the node's time slot for repairs has just ended, so that no repair follows the skip at once.
        while unixMilliseconds % Int64(2000 * nodes.count) / 100 != 31 { pass(milliseconds: 10) }
        var hasSkipped = false
        onProbe = { _, name in hasSkipped = hasSkipped || name == "a frame is skipped" }
        start(node)
        wait { hasSkipped ? nil : "nothing is skipped" }
        return node
    }

    /// Node 1 runs the commands after node 2 has written its repair, and before that has arrived.
    fileprivate func askDuringRepair(_ commands: [String]) {
        var hasRepaired = false
        onProbe = { _, name in hasRepaired = hasRepaired || name == "the keys of a skipped frame are written anew" }
        delaying([network.path(from: 2, to: 1)], microseconds: 100_000) {
            for _ in 0..<2000 where !hasRepaired { pass(milliseconds: 10) }
            expect(hasRepaired, "nothing is repaired")
            _ = ask(self[1], commands.map(\.words))
        }
    }

    fileprivate func crashDecoder(on text: String) {
        onProbe = { _, name in
            guard name == "the quarantine decodes a frame" else { return }
            if Activity.records?.array.firstRange(of: text.utf8) != nil { SimulationHooks.current?.onTrap() }
        }
    }

    fileprivate func awaitAdoption(at node: SimulatedNode) {
        wait { node.hasLogged("a peer has skipped") ? nil : "node \(node.id) has not adopted the skip" }
    }

    fileprivate func expectFinding(_ code: String, at node: SimulatedNode) {
        wait { ask(node, "A2.HEALTH").leaves.contains(code) ? nil : "node \(node.id) does not report \(code)" }
    }
}

@Suite(.longRunning, .needsDebugBuild) struct PoisonTests {
    @Test("After a skip all nodes lack that write, and only that", arguments: [false, true])
    func skippedWrites(restartsAuthor: Bool) {
        simulate(Layout(options: ["repair-interval=3"])) { cluster in
            for write in PoisonedWrite.all {
                cluster.writePoison(at: cluster[1], write, restartsAuthor: restartsAuthor)
                cluster.awaitEqualData()
                cluster.finalChecks.removeLast()()
                // Removes the option that skips this poison, because the next one replaces it.
                cluster[1].options = []
            }
            cluster.expect(cluster.nodes.contains { $0.hasLogged("skipped the write") }, "no node has crashed")
            for node in cluster.nodes { cluster.checkCounters(of: node) }
        }
    }

    @Test("The last words name the write and its key, and the next start reports the crash") func lastWords() {
        simulate(Layout(options: ["audit-file=audit.log"])) { cluster in
            cluster.plant("secret-value")
            cluster.followingRemedies { cluster.ask(cluster[1], "SET cart:7 secret-value") }
            let node = cluster[2]
            cluster.expect(node.hasLogged("of node 1 in partition"), "the author is not named")
            cluster.expect(node.hasLogged("to the key cart:7 of database 0 has crashed this node twice"), "no key")
            cluster.expectFinding("node-crashed", at: node)
            let note = cluster.ask(node, "A2.REPORT")["crash"]?.text ?? ""
            cluster.expect(note.contains("\nframe "), "the report has no note")
            cluster.expect(!(node.log + [note]).contains { $0.contains("secret-value") }, "a value is shown")
            let disk = node.machine.disk
            let saved = disk.paths.filter { $0.hasPrefix("/data/skipped-") }.compactMap(disk.bytes)
            cluster.expect(saved.first?.firstRange(of: "secret-value".utf8) != nil, "the records are not saved")
            cluster.expect(
                disk.bytes(of: "/data/audit.log")?.firstRange(of: "a2 serve --skip-write".utf8) != nil, "no audit")
            cluster.crash([node], losesPower: true)
            cluster.expect("EXISTS cart:7", at: 2, gives: "0")
        }
    }

    @Test("A node keeps a partition until it has repaired the write that it has skipped there") func movedPartition() {
        simulate(Layout(regions: [3], copies: 2)) { cluster in
            var hasWaited = false
            cluster.onProbe = { _, name in
                hasWaited = hasWaited || name == "a move waits for the repair of a skipped write"
            }
            // Tries several times, because repairs run in time slots of the clock, and one may come before the move.
            for round in 0..<12 where !hasWaited {
                cluster.awaitPlacement()
                cluster.plant("poison-\(round)-")
                // Only the nodes that crash start again, and give up their partitions.
                for node in cluster.nodes { node.options = ["weight=1"] }
                cluster.followingRemedies { cluster.ask(cluster[1], "SET key\(round) poison-\(round)-") }
                for node in cluster.nodes { cluster.expect("EXISTS key\(round)", at: node.id, gives: "0") }
                cluster.changingPlacement {
                    for node in cluster.nodes { cluster.ask(node, "CONFIG SET weight 100") }
                    cluster.pass(milliseconds: 1000)
                    cluster.awaitPlacement()
                }
            }
            cluster.expect(hasWaited, "no move has met a pending repair")
        }
    }

    @Test("The remedy is needed only once, even if the decoder crashes", arguments: [1, 3])
    func crashingDecoder(nodeCount: Int) {
        simulate(Layout(regions: [nodeCount])) { cluster in
            cluster.ask(cluster[1], "SET k old")
            cluster.plant("poison")
            cluster.crashDecoder(on: "poison")
            cluster.followingRemedies {
                _ = cluster.ask(cluster[1], ["SET k poison", "SET {k}later v"].map(\.words))
                cluster.pass(milliseconds: 100)
                if nodeCount == 1 { cluster.killAndStart(cluster[1]) }
            }
            let node = cluster[nodeCount]
            cluster.expect(node.hasLogged("it is no longer decoded"), "the decoder has not crashed")
            cluster.expect("MGET k {k}later", at: node.id, gives: "old v")
            cluster.allowingErrors(["differ from node"], on: cluster.nodes) {
                cluster.awaitEqualData(milliseconds: 120_000)
            }
            for node in cluster.nodes { cluster.expect("GET k", at: node.id, gives: "old") }
        }
    }

    @Test("Anti-entropy finds the keys of a write that cannot be decoded, and does not copy it back")
    func opaqueWrites() {
        simulate(Layout(options: ["repair-interval=3"])) { cluster in
            cluster.crashDecoder(on: "poison")
            for write in PoisonedWrite.all {
                cluster.allowingErrors(["differ from node"], on: cluster.nodes) {
                    cluster.writePoison(at: cluster[1], write, restartsAuthor: false)
                    cluster.awaitEqualData(milliseconds: 60_000)
                }
                cluster.finalChecks.removeLast()()
                cluster[1].options = []
            }
        }
    }

    @Test("The author needs no option after the repair, even if it has taken a snapshot of the write")
    func authorAdoptsSkip() {
        simulate(Layout()) { cluster in
            let author = cluster[1]
            cluster.plant("poison")
            cluster.followingRemedies { _ = cluster.ask(author, ["SET victim poison", "SAVE"].map(\.words)) }
            cluster.awaitAdoption(at: author)
            cluster.wait { (cluster.info(author, "persistence").integer("rdb_saves") ?? 0) >= 2 ? nil : "no snapshot" }
            cluster.poison = Poison("victim", in: .nameInState)
            author.options = []
            cluster.crash([author], losesPower: true)
            cluster.expect("EXISTS victim", at: 1, gives: "0")
        }
    }

    @Test("A skipped flush takes no key") func flush() {
        simulate(Layout()) { cluster in
            _ = cluster.ask(cluster[1], ["SET {a}s v", "RPUSH {a}l a b", "WAIT 2 0"].map(\.words))
            cluster.plant("poison")
            cluster.followingRemedies {
                _ = cluster.ask(cluster[1], ["MULTI", "FLUSHDB", "SET {a}mark poison", "EXEC"].map(\.words))
            }
            cluster.awaitEqualData()
            cluster.expect("EXISTS {a}s {a}l {a}mark", at: 1, gives: "2")
        }
    }

    @Test("A repair that a snapshot and a crash have interrupted is completed") func interruptedRepair() {
        simulate(Layout(regions: [2], options: ["repair-interval=3"])) { cluster in
            let node = cluster.skipWriteWithoutRepair()
            cluster.wait { node.hasLogged("skipped the write") ? nil : "the records are not saved" }
            cluster.ask(node, "SAVE")
            cluster.expect(!node.hasLogged("is left out, and"), "the repair was too quick")
            cluster.killAndStart(node)
            cluster.awaitReady([node])
            cluster.awaitEqualData(milliseconds: 10_000)
            cluster.expect("GET k", at: 1, gives: "old")
        }
    }

    @Test("A node that is cut off after a skip does not bring back a key that is deleted meanwhile") func lateRepair() {
        simulate(Layout(regions: [2])) { cluster in
            let node = cluster.skipWriteWithoutRepair()
            cluster.isolate(node) {
                cluster.ask(cluster[1], "DEL k")
                cluster.pass(milliseconds: 30_000)
            }
            cluster.awaitPlacement()
            cluster.pass(milliseconds: 10_000)
            cluster.awaitEqualData()
            cluster.expect("EXISTS k", at: 1, gives: "0")
        }
    }

    /// Node 2 has skipped the frame. Before its repair it gets the partition in a state from the author, who has
    /// restarted and so cannot resume its stream.
    private func resyncBeforeRepair(
        _ cluster: SimulatedCluster, setup: [String], write: String, later: [String], hasOwnWrite: Bool
    ) {
        let node = cluster.skipWriteWithoutRepair(setup: setup, ["MULTI", write, "SET {k}m poison", "EXEC"])
        var hasJoined = false
        cluster.isolate(node) {
            cluster.poison = nil
            _ = cluster.ask(cluster[1], (later + ["SET {k}other v"]).map(\.words))
            // A write that the author lacks makes the join merge the two states, instead of taking the author's.
            if hasOwnWrite { cluster.wait { cluster.client(2).call("SET {k}own v").errorText } }
            cluster.crash([cluster[1]], losesPower: false)
            cluster.onProbe = { _, name in hasJoined = hasJoined || name == "a resync has merged a partition" }
        }
        cluster.wait { node.hasLogged("is left out, and") ? nil : "nothing is repaired" }
        cluster.expect(hasJoined, "no state has arrived")
        cluster.awaitEqualData()
        cluster.expect("EXISTS {k}m {k}other", at: 1, gives: "1")
    }

    @Test("A state that arrives before the repair does not bring the write back", arguments: [false, true])
    func stateBeforeRepair(hasOwnWrite: Bool) {
        for write in PoisonedWrite.all {
            func line(_ text: String) -> String { text.words.map { $0 == "K" ? "k" : $0 }.joined(separator: " ") }
            var before: [String] = []
            simulate(Layout(regions: [1])) { cluster in
                before = cluster.ask(cluster[1], (write.setup + [write.read]).map { line($0).words }).last?.leaves ?? []
            }
            simulate(Layout(regions: [2])) { cluster in
                resyncBeforeRepair(
                    cluster, setup: write.setup.map(line), write: line(write.command), later: [],
                    hasOwnWrite: hasOwnWrite)
                let found = cluster.ask(cluster[1], line(write.read)).leaves
                cluster.expect(found == before, "after the skip of \(write.command) there is \(found)")
            }
        }
    }

    @Test(
        "A state that arrives before the repair keeps the later writes",
        arguments: [
            ("SET k 5", "SET k 70", "INCR k", "GET k", "6"),
            ("SET k old", "APPEND k X", "SET k new", "GET k", "new"),
            ("SET k old", "SET k new", "DEL k", "EXISTS k", "0"),
            ("INCR k", "INCRBY k 10", "INCRBY k 100", "GET k", "101"),
            ("HSET k a 1 b 2 c 3", "HDEL k a", "HDEL k b", "HMGET k a c", "1 3"),
            ("HSET k a 1 b 2", "HSET k a 3", "HDEL k b", "HGETALL k", "a 1"),
            ("RPUSH k a b", "FLUSHDB", "SET {k}s v", "EXISTS k {k}s", "2"),
        ])
    func laterWritesInState(setup: String, write: String, later: String, read: String, expected: String) {
        for hasOwnWrite in [false, true] {
            simulate(Layout(regions: [2])) { cluster in
                resyncBeforeRepair(cluster, setup: [setup], write: write, later: [later], hasOwnWrite: hasOwnWrite)
                cluster.expect(read, at: 1, gives: expected)
            }
        }
    }

    @Test(
        "A removal that is concurrent with the repair holds",
        arguments: [
            ("SET k old", "SET k new", "DEL k", "EXISTS k", "0"),
            ("SET k old", "SET k new", "FLUSHDB", "EXISTS k", "0"),
            ("HSET k a 1 b 2", "HSET k a 3", "HDEL k a", "HKEYS k", "b"),
            ("HSET k a 1 b 2", "HSET k a 3", "DEL k", "EXISTS k", "0"),
            ("SADD k a b", "PEXPIRE k 900000", "SREM k a", "SMEMBERS k", "b"),
        ])
    func removalDuringRepair(setup: String, write: String, removal: String, read: String, expected: String) {
        simulate(Layout(regions: [2])) { cluster in
            _ = cluster.skipWriteWithoutRepair(setup: [setup], ["MULTI", write, "SET {k}m poison", "EXEC"])
            cluster.askDuringRepair([removal])
            cluster.pass(milliseconds: 2000)
            cluster.awaitEqualData()
            cluster.expect(read, at: 1, gives: expected)
        }
    }

    @Test("The repair of a queue delivers no other job again", arguments: [[], ["RPUSH k a"]])
    func busyQueue(setup: [String]) {
        simulate(Layout(regions: [2])) { cluster in
            _ = cluster.skipWriteWithoutRepair(setup: setup, ["RPUSH k poison", "RPUSH k b c d"])
            cluster.askDuringRepair(["RPOP k"])
            for _ in 0..<100 {
                cluster.expect(!cluster.ask(cluster[1], "LRANGE k 0 -1").leaves.contains("d"), "the job is back")
                cluster.pass(milliseconds: 10)
            }
            cluster.awaitEqualData()
            cluster.expect("LRANGE k 0 -1", at: 1, gives: setup.isEmpty ? "b c" : "a b c")
        }
    }

    @Test(
        "A skipped increment does not count, although its author goes on counting",
        arguments: [("INCRBY k N", "GET k"), ("HINCRBY k f N", "HGET k f"), ("ZINCRBY k N m", "ZSCORE k m")],
        [false, true])
    func continuedCounter(commands: (add: String, read: String), isDuringRepair: Bool) {
        func add(_ amount: Int) -> String {
            commands.add.words.map { $0 == "N" ? "\(amount)" : $0 }.joined(separator: " ")
        }
        simulate(Layout(regions: [isDuringRepair ? 3 : 2])) { cluster in
            // Node 3 is stopped to keep the run of increments open, because a run ends once all members have it.
            if isDuringRepair { cluster.stop(cluster[3]) }
            let later = isDuringRepair ? [] : [add(100)]
            _ = cluster.skipWriteWithoutRepair(
                setup: [], [add(1), "MULTI", add(10), "SET {k}m poison", "EXEC"] + later)
            if isDuringRepair { cluster.askDuringRepair([add(100)]) }
            cluster.pass(milliseconds: 10_000)
            cluster.poison = nil
            if isDuringRepair { cluster.start(cluster[3]) }
            cluster.awaitReady(cluster.nodes)
            cluster.awaitEqualData()
            cluster.expect(commands.read, at: 1, gives: "101")
        }
    }

    @Test("An undo through the author leaves the write out too, even if no other node is up") func undoAtAuthor() {
        simulate(Layout(options: ["snapshot-keep-hours=1"])) { cluster in
            cluster.ask(cluster[1], "HSET h f old")
            cluster.plant("poison")
            var time: Int64 = 0
            cluster.followingRemedies {
                cluster.ask(cluster[1], "HSET h f poison")
                cluster.pass(milliseconds: 100)
                time = cluster.unixMilliseconds
            }
            cluster.awaitAdoption(at: cluster[1])
            cluster.ask(cluster[1], "HSET h f later")
            for node in cluster.nodes.dropFirst() { cluster.stop(node) }
            let line = "\(time) --key h --overwrite --yes --node \(cluster[1].machine.host):6379"
            let (isSuccess, output) = cluster.run(.undo, line, on: cluster[1], main: SnapshotMain.undo)
            cluster.expect(isSuccess, output)
            for node in cluster.nodes.dropFirst() { cluster.start(node) }
            cluster.awaitReady(cluster.nodes)
            cluster.awaitEqualData()
            cluster.expect("HGET h f", at: 2, gives: "old")
        }
    }

    @Test("A skip returns no token", arguments: [1, 3]) func quota(nodeCount: Int) {
        simulate(Layout(regions: [nodeCount])) { cluster in
            func take() -> Int {
                cluster.members.reduce(0) { sum, node in
                    sum + (0..<12).count { _ in cluster.client(node.id).call("QUOTATAKE 1 {a}q").leaves.first == "0" }
                }
            }
            cluster.ask(cluster[1], "QUOTASET {a}q 12 0")
            cluster.pass(milliseconds: 2000)
            cluster.plant("poison")
            cluster.followingRemedies {
                let replies = cluster.ask(
                    cluster[1], ["MULTI", "QUOTATAKE 1 {a}q AMOUNT 3", "SET {a}m poison", "EXEC"].map(\.words))
                cluster.expect(replies[3].leaves.first == "0", "the tokens are denied")
                cluster.pass(milliseconds: 100)
                cluster.killAndStart(cluster[1])
            }
            let count = take()
            cluster.expect(count == 9, "\(count) of 9 tokens were left")
        }
    }

    @Test("The only member returns no token of a write that it cannot decode") func opaqueQuota() {
        simulate(Layout(regions: [1])) { cluster in
            let node = cluster[1]
            func take(_ key: String) -> Bool { cluster.client(1).call("QUOTATAKE 1 \(key)").leaves.first == "0" }
            _ = cluster.ask(node, ["QUOTASET {a}q 12 0", "QUOTASET {a}r 3 3600000", "QUOTASET {b}q 1 0"].map(\.words))
            cluster.plant("poison")
            cluster.crashDecoder(on: "poison")
            cluster.followingRemedies {
                let takes = ["QUOTATAKE 1 {a}q AMOUNT 12", "QUOTATAKE 1 {a}r AMOUNT 3"]
                _ = cluster.ask(node, (["MULTI"] + takes + ["SET {a}m poison", "EXEC"]).map(\.words))
                cluster.pass(milliseconds: 100)
                cluster.killAndStart(node)
            }
            cluster.expect(!take("{a}q") && !take("{a}r"), "a token is spent twice")
            cluster.expect(take("{b}q"), "the budget of another partition is lost")
            cluster.expect(node.hasLogged("the budget {a}q of database 0 is emptied"), "the budget is not named")
            cluster.ask(node, "INCRBY {a}q 1")
            cluster.restart(node)
            cluster.pass(milliseconds: 5000)
            cluster.expect(take("{a}q") && !take("{a}q"), "the refill does not hold")
        }
    }

    @Test("The tools and the backups from before a skip leave the write out") func tools() {
        simulate(Layout(regions: [1], options: ["backup-log-seconds=1", "snapshot-keep-hours=24"])) { cluster in
            let node = cluster[1]
            cluster.scheduleBackups()
            cluster.plant("poison")
            cluster.poisonsTools = true
            _ = cluster.ask(node, ["SET k old", "SET k poison", "SET later v"].map(\.words))
            cluster.pass(milliseconds: 100)
            let time = cluster.unixMilliseconds
            cluster.pass(milliseconds: 3000)
            cluster.followingRemedies { cluster.killAndStart(node) }
            cluster.expect("MGET k later", at: 1, gives: "old v")
            cluster.awaitBackup()
            let target = cluster.addSpareNode(mounting: cluster.store.copy())
            cluster.restore("--until \(time)", on: target)
            cluster.expect("MGET k later", at: target.id, gives: "old v")
            cluster.ask(target, "FLUSHALL")
            cluster.stop(node)
            let into = "--into \(target.machine.host):6379"
            for line in ["save --data-dir /data -o /tmp/now.a2s", "restore /data --until \(time) \(into)"] {
                let (isSuccess, output) = cluster.run(.snapshot, line, on: node, main: SnapshotMain.run)
                cluster.expect(isSuccess, "\(line): \(output)")
            }
            cluster.expect("MGET k later", at: target.id, gives: "old v")
        }
    }

    @Test(
        "A key that cannot be loaded is dropped everywhere, and can be used again",
        arguments: ["SET K v", "HSET K a 1"])
    func droppedKey(write: String) {
        simulate(Layout()) { cluster in
            let name = "bad key,1"
            _ = cluster.ask(cluster[1], [write.words.map { $0 == "K" ? name : $0 }, ["SET", "good", "v"]])
            cluster.pass(milliseconds: 3000)
            for node in cluster.nodes { cluster.ask(node, "SAVE") }
            cluster.poison = Poison(name, in: .nameInState)
            cluster.followingRemedies { for node in cluster.nodes.prefix(2) { cluster.killAndStart(node) } }
            cluster.awaitEqualData()
            cluster.expect("DBSIZE", at: 3, gives: "1")
            cluster.crash([cluster[1]], losesPower: true)
            cluster.poison = nil
            _ = cluster.ask(cluster[3], [["SET", name, "new"], ["WAIT", "2", "0"]])
            cluster.restart(cluster[1])
            cluster.expect(cluster.ask(cluster[1], [["GET", name]])[0].text == "new", "the key is dropped again")
        }
    }

    @Test("Nodes serve all other keys without a keyspace that crashes them") func skippedKeyspace() {
        simulate(Layout(hasKeyspace: true)) { cluster in
            cluster.ask(cluster[1], "SET s:early v")
            cluster.plant("poison")
            cluster.followingRemedies {
                cluster.ask(cluster[1], "SET s:k poison")
                cluster.pass(milliseconds: 500)
                for node in cluster.nodes where node.process?.state == .running { cluster.killAndStart(node) }
            }
            cluster.expect("INCR n", at: 2, gives: "1")
            cluster.expectFinding("keyspace-skipped", at: cluster[2])
            // Restarts all nodes without the poison, as after an upgrade to a release that fixes the bug.
            cluster.poison = nil
            for node in cluster.nodes { node.options = [] }
            cluster.crash(cluster.nodes, losesPower: false)
            cluster.expect(
                cluster.ask(cluster[3], "MGET s:early s:k").leaves == ["v", "poison"], "the keyspace is changed")
        }
    }
}
