/// Findings begin and end with their cause, reach the peers, and leave a node ready.
import A2Health
import A2RESP
import A2RESPClient
import A2Simulator
import A2TestSupport
import Testing

extension SimulatedCluster {
    /// Returns the findings that a tool would show after asking these nodes.
    /// Waits until there are exactly these codes.
    @discardableResult
    fileprivate func awaitFindings(_ codes: Set<Finding.Code>, at ids: [Int] = [1]) -> [Finding] {
        var found: [Finding] = []
        wait(milliseconds: 15_000) {
            found = findings(at: ids)
            return Set(found.map(\.code)) == codes ? nil : "instead of \(codes) there are \(found)"
        }
        return found
    }
}

extension SimulatedCluster {
    /// Runs the commands ten times a second for up to `seconds`. Returns the first non-nil result of `describe` for
    /// node 1's health.
    @discardableResult
    fileprivate func load(
        _ client: SimulatedClient, seconds: Int, _ commands: (Int) -> [String],
        until describe: (NodeHealth) -> String? = { _ in nil }
    ) -> String? {
        for step in 0..<seconds * 10 {
            _ = client.run(commands(step).map(\.words))
            pass(milliseconds: 100)
            guard step % 10 == 9, let text = describe(NodeHealth.all(in: ask(self[1], "A2.HEALTH"), of: "")[0]) else {
                continue
            }
            return text
        }
        return nil
    }

    fileprivate func client(named name: String) -> SimulatedClient {
        let client = client(1)
        client.call("CLIENT SETNAME " + name)
        return client
    }
}

extension [Finding] {
    fileprivate func text(of code: Finding.Code, _ subject: String = "") -> String? {
        first { $0.code == code && $0.subject == subject }?.summary(nowUnixMilliseconds: 0)
    }
}

@Suite(.longRunning, .needsDebugBuild) struct HealthTests {
    @Test("A steady load has no remark, and a change names its command, client and keys") func changedLoad() {
        simulate(Layout(regions: [1], fsync: "everysec")) { cluster in
            let shop = cluster.client(named: "shop")
            _ = shop.run((0..<8).map { ["SET", "page:\($0)", "v"] } + [["SETRANGE", "menu", "400000", "v"]])
            func usual(_ step: Int) -> [String] { (0..<8).map { "GET page:\($0)" } }
            let changes: [(subject: String, words: [String], commands: (Int) -> [String])] = [
                (
                    "bytes", ["by GET", "(shop)", ": menu"],
                    { Array(usual($0).prefix(3)) + ["GET menu"] + usual($0).dropFirst(3) }
                ),
                (
                    "hit-rate", ["fell from 100% to", ": page:v:*"],
                    { step in (0..<8).map { "GET page:v:\(step * 8 + $0)" } }
                ),
                ("requests", ["fell", "(shop)"], { _ in [] }),
            ]
            for (subject, words, commands) in changes {
                cluster.load(shop, seconds: 12, usual)
                let early = cluster.load(shop, seconds: 35, usual) { $0.remarks.first?.evidence }
                cluster.expect(early == nil, "the usual load has the remark \(early ?? "")")
                let text =
                    cluster.load(shop, seconds: 15, commands) { $0.remarks.text(of: .loadChanged, subject) } ?? ""
                cluster.expect(words.allSatisfy(text.contains), "the remark on \(subject) is '\(text)'")
            }
        }
    }

    @Test("The consumers of a stream with rare entries are not called stopped long after their return")
    func rareEntries() {
        simulate(Layout(regions: [1], fsync: "everysec")) { cluster in
            for line in ["XGROUP CREATE orders g 0 MKSTREAM", "XGROUP CREATECONSUMER orders g one"] {
                cluster.ask(cluster[1], line)
            }
            for pauseMilliseconds in [0, 2000, 2000, 100_000] {
                cluster.pass(milliseconds: pauseMilliseconds)
                cluster.ask(cluster[1], "XADD orders * f v")
            }
            cluster.pass(milliseconds: 3000)
            func isReported() -> Bool { cluster.ask(cluster[1], "A2.HEALTH").leaves.contains("consumers-stopped") }
            cluster.expect(isReported(), "the stopped group is not reported")
            cluster.ask(cluster[1], "XREADGROUP GROUP g one NOACK STREAMS orders >")
            cluster.pass(milliseconds: 35_000)
            cluster.expect(!isReported(), "the finding stays")
        }
    }

    @Test("A queue that will fill the memory is named in time, and a full cache is not") func runningOut() {
        simulate(Layout(regions: [1], fsync: "everysec", options: ["maxmemory=16mb"])) { cluster in
            let mailer = cluster.client(named: "mailer")
            let job = String(repeating: "x", count: 20_000)
            let text = cluster.load(mailer, seconds: 15, { _ in ["RPUSH mail " + job, "GET k"] }) {
                $0.findings.text(of: "running-out", "memory")
            }
            cluster.expect(
                ["by RPUSH", "(mailer)", ": mail"].allSatisfy((text ?? "").contains), "the finding is \(text ?? "")")
            cluster.awaitFindings([])
            mailer.call("CONFIG SET maxmemory-policy allkeys-lru")
            let ofCache = cluster.load(mailer, seconds: 20, { ["SET page:\($0) " + job] }) {
                $0.findings.first?.evidence
            }
            cluster.expect(ofCache == nil, "a cache has the finding \(ofCache ?? "")")
        }
    }

    @Test(
        "A finding's start is by the clock of the node that is asked, whichever clock has been set",
        arguments: [-40_000, 40_000] as [Int64])
    func startOfFinding(errorMilliseconds: Int64) {
        simulate(Layout()) { cluster in
            cluster.ask(cluster[3], "CONFIG SET notify-keyspace-events KEA")
            let start = cluster.nowMilliseconds
            cluster.pass(milliseconds: 15_000)
            cluster[3].machine.wallOffsetMilliseconds += errorMilliseconds
            cluster.pass(milliseconds: 5000)
            for asked in [cluster[1], cluster[3]] {
                let reports = NodeHealth.all(in: cluster.ask(asked, "A2.HEALTH"), of: "")
                let now = (cluster.ask(asked, "TIME").leaves.first.flatMap { Int64($0) } ?? 0) * 1000
                let findings = reports.flatMap(\.findings).filter { $0.subject == "notify-keyspace-events" }
                let errors = findings.map { now - $0.sinceUnixMilliseconds - (cluster.nowMilliseconds - start) }
                cluster.expect(
                    errors.count == 3 && errors.allSatisfy { abs($0) < 6000 },
                    "at node \(asked.id) the ages are off by \(errors) ms")
            }
        }
    }

    @Test("A group is reported while its consumers have stopped, and only then") func stoppedConsumers() {
        simulate(Layout(regions: [1], fsync: "everysec")) { cluster in
            let client = cluster.client(1)
            client.call("XGROUP CREATE orders billing 0 MKSTREAM")
            let add = "XADD orders * f v"
            let slow = [add, add, "XREADGROUP GROUP billing one COUNT 1 NOACK STREAMS orders >"]
            func finding(_ health: NodeHealth) -> String? { health.findings.text(of: "consumers-stopped") }
            cluster.expect(
                cluster.load(client, seconds: 20, { _ in slow }, until: finding) == nil, "a slow group is reported")
            let text = cluster.load(client, seconds: 15, { _ in [add] }, until: finding) ?? ""
            cluster.expect(text.hasSuffix(": orders"), "the finding is '\(text)'")
            let end = cluster.load(client, seconds: 3, { _ in slow }) { finding($0) == nil ? "ended" : nil }
            cluster.expect(end != nil, "the finding outlasts its cause")
        }
    }

    @Test(
        "A list or a sorted set is reported while its workers have stopped, wherever they ran",
        arguments: [
            ("LPUSH mail JOB", "RPOP mail", 1), ("LPUSH mail JOB", "BRPOP mail 1", 2),
            ("RPUSH s:mail JOB", "LMOVE s:mail s:taken LEFT RIGHT", 2), ("ZADD mail 1 JOB", "ZPOPMIN mail", 2),
        ])
    func stoppedWorkers(push: String, pop: String, workerNode: Int) {
        simulate(Layout(hasKeyspace: true)) { cluster in
            let clients = [cluster.client(1), cluster.client(workerNode), cluster.client(3)]
            var number = 0
            /// Adds two jobs a second, and returns the last findings.
            func run(seconds: Int, worker: SimulatedClient?, isQuiet: Bool = false) -> [Finding] {
                var found: [Finding] = []
                for _ in 0..<seconds {
                    for _ in 0..<2 {
                        number += 1
                        clients[0].run(
                            [push.replacing("JOB", with: "\(1000 + number)"), "RPUSH feed \(number)"].map(\.words))
                    }
                    cluster.pass(milliseconds: 1000)
                    worker?.call(pop)
                    found = cluster.findings(at: [1]).filter { $0.code == .consumersStopped }
                    cluster.expect(!isQuiet || found.isEmpty, "a slow worker is reported: \(found)")
                }
                return found
            }
            _ = run(seconds: 13, worker: clients[1], isQuiet: true)
            let found = run(seconds: 14, worker: nil)
            cluster.expect(found.map(\.key) == [Array(push.words[1].utf8)], "the findings are \(found)")
            cluster.expect(run(seconds: 6, worker: clients[2]).isEmpty, "the finding outlasts its cause")
        }
    }

    @Test("An error is named with its command and its client, and the name of an unknown command is hidden like a key")
    func namedErrors() {
        simulate(Layout(regions: [1], fsync: "everysec")) { cluster in
            let shop = cluster.client(named: "shop")
            let text = cluster.load(shop, seconds: 5, { _ in ["GET k", "CMS.INCRBY seen a 1"] }) { health in
                health.findings.first { $0.severity != .notice && !$0.evidence.contains("CMS") }?
                    .summary(nowUnixMilliseconds: 0)
            }
            let words = ["% of its commands", "(shop)", "unknown command: CMS.INCRBY"]
            cluster.expect(
                words.allSatisfy((text ?? "").contains) && text?.contains("100%") == false, text ?? "no finding")
            // Two errors in a hundred are too few by themselves, but not after a time without any.
            let usual = (0..<49).map { "SET k\($0) v" }
            cluster.load(shop, seconds: 20, { _ in usual })
            let rare = cluster.load(shop, seconds: 12, { _ in usual + ["INCR k0"] }) {
                $0.findings.text(of: .commandsFailing, "ERR")
            }
            cluster.expect(rare?.contains("not an integer or out of range' for INCR") == true, rare ?? "no finding")
        }
    }

    @Test("A link that has become slow is one entry, without a known cause") func slowLink() {
        simulate(Layout()) { cluster in
            func delay(_ milliseconds: Int) {
                for line in [(1, 2), (2, 1)] { cluster.ask(cluster[line.0], "A2.LINK \(line.1) DELAY \(milliseconds)") }
            }
            delay(60)
            cluster.pass(milliseconds: 15_000)
            cluster.awaitFindings([])
            delay(1500)
            let found = cluster.awaitFindings([.replicationLag], at: [3])
            cluster.expect(found.count { $0.cause == nil } == 1 && found[0].evidence.contains("usually"), "\(found)")
            delay(60)
            cluster.awaitFindings([])
        }
    }

    @Test("A network partition and a stopped node are told apart, and the nodes stay ready") func links() {
        simulate(Layout(hasKeyspace: true)) { cluster in
            cluster.awaitFindings([])
            cluster.cutting(cluster.paths(cluster[3])) {
                let found = cluster.awaitFindings([.isolated, .keysUnavailable, .copiesMissing], at: [1, 2, 3])
                cluster.expect(found.count { $0.cause == nil } == 1, "there are several entries: \(found)")
                cluster.expect(found.prefix(2).allSatisfy { $0.nodes == ["node-3"] }, "\(found)")
                for id in 1...3 { cluster.expect(!cluster.client(id).call("A2.READY").isError, "\(id) is not ready") }
            }
            cluster.awaitFindings([])
            cluster.stop(cluster[3])
            cluster.awaitFindings([.nodeUnreachable, .copiesMissing])
            cluster.start(cluster[3])
            cluster.awaitFindings([])
        }
    }

    @Test("The symptoms of one node's clients show on its peer") func clients() {
        simulate(Layout(regions: [2], fsync: "everysec")) { cluster in
            let client = cluster.client(2)
            client.run(["HSET h f v".words] + Array(repeating: "INCR h".words, count: 2500))
            let found = cluster.awaitFindings(["commands-failing", "hot-key"])
            cluster.expect(found[0].evidence.contains("WRONGTYPE") && found[1].key == Array("h".utf8), "\(found)")
            let limited = cluster.client(1)
            limited.run(["ACL SETUSER watcher on nopass +@admin".words, "AUTH watcher x".words])
            let shown = NodeHealth.all(in: limited.call("A2.HEALTH"), of: "").flatMap(\.findings)
            cluster.expect(shown.map(\.key) == [nil, nil], "a user without keys sees \(shown)")
            cluster.expect(limited.call("A2.REPORT").isError, "a user without keys reads the log")
            client.run(Array(repeating: ["EVALSHA", String(repeating: "0", count: 40), "0"], count: 100))
            client.run([["SET", "big", String(repeating: "x", count: 5_000_000)]])
            cluster.awaitFindings(["big-key"])
            client.call("CONFIG SET maxmemory 1mb")
            client.run(Array(repeating: "SET k v".words, count: 50))
            let full = cluster.awaitFindings([.bigKey, .memoryFull, .settingsDiffer, .commandsFailing])
            cluster.expect(full.map(\.cause) == [nil, .memoryFull, .memoryFull, .memoryFull], "\(full)")
            client.run(["DEL big".words, "CONFIG SET maxmemory 0".words])
            cluster.awaitFindings([])
        }
    }

    @Test("A taken lock and a spent budget are no failures") func routineErrors() {
        simulate(Layout(hasKeyspace: true)) { cluster in
            for line in ["QUOTASET stock 1 0", "SET s:lock taken"] { cluster.ask(cluster[1], line) }
            for (line, code) in [("DECRBY stock 2", "EXHAUSTED"), ("A2.SET s:lock mine IFVER 0", "VERMISMATCH")] {
                let replies = cluster.client(1).run(Array(repeating: line.words, count: 50))
                cluster.expect(replies.allSatisfy { $0.errorText?.hasPrefix(code) == true }, "\(replies)")
            }
            cluster.pass(milliseconds: 3000)
            let found = cluster.findings(at: [1])
            cluster.expect(!found.contains { $0.code == "commands-failing" }, "\(found)")
        }
    }

    @Test("A node that has joined an expelled one rejects writes, and the members report it", arguments: [2, 3])
    func outsider(nodeCount: Int) {
        simulate(Layout(regions: [nodeCount])) { cluster in
            let members = cluster.members.dropLast()
            let expelled = cluster[nodeCount]
            cluster.expectedErrors.append("expelled")
            cluster.cutting(members.flatMap { cluster.paths($0, expelled) }) {
                cluster.pass(milliseconds: 12_000)
                cluster.ask(cluster[1], "A2.EXPEL \(expelled.id)")
                let outsider = cluster.addNode(inRegion: 0)
                cluster.cutting(members.flatMap { cluster.paths($0, outsider) }) {
                    cluster.start(outsider)
                    cluster.ask(outsider, "SET lost 1")
                }
                cluster.pass(milliseconds: 30_000)
                cluster.expect("SET lost 2", at: outsider.id, gives: "READONLY")
                cluster.expect(cluster.client(outsider.id).call("A2.READY").isError, "the refused node is ready")
                cluster.expect("EXISTS lost", at: 1, gives: "0")
                for _ in 0..<30 {
                    cluster.pass(milliseconds: 1000)
                    let codes = cluster.findings(at: members.map(\.id)).map(\.code)
                    cluster.expect(codes == ["node-refused"], "the members report \(codes)")
                }
                for node in [outsider, expelled] {
                    node.process?.kill()
                    node.isMember = false
                }
            }
            cluster.awaitFindings([], at: members.map(\.id))
        }
    }

    @Test("A new node reports that it denies rate limits for an expelled one") func deniedQuotas() {
        simulate(Layout()) { cluster in
            cluster.ask(cluster[1], "QUOTASET rate 100 1")
            cluster.stop(cluster[3])
            cluster.ask(cluster[1], "A2.EXPEL 3")
            cluster[3].isMember = false
            let joiner = cluster.addNode(inRegion: 0)
            cluster.start(joiner)
            cluster.awaitReady([joiner])
            cluster.expect("QUOTATAKE 1 rate", at: joiner.id, gives: "1")
            func isReported() -> Bool {
                cluster.findings(at: [1]).contains { $0.code == "quotas-denied" && $0.evidence.hasSuffix("node 3") }
            }
            cluster.wait(milliseconds: 15_000) { isReported() ? nil : "there is no finding" }
            cluster.ask(cluster[1], "A2.EXPEL 3 DEAD")
            cluster.wait(milliseconds: 15_000) { isReported() ? "the finding outlasts its cure" : nil }
        }
    }

    @Test("A rate limit whose tokens are on a dead member is reported, and admits again after the cure")
    func strandedTokens() {
        simulate(Layout()) { cluster in
            cluster.ask(cluster[3], "QUOTASET rate 30 1")
            cluster.pass(milliseconds: 1000)
            cluster.wait { cluster.ask(cluster[3], "QUOTATAKE 1 rate AMOUNT 30").leaves.first == "0" ? nil : "too few" }
            cluster.stop(cluster[3])
            func isAdmitted() -> Bool { cluster.ask(cluster[1], "QUOTATAKE 1 rate").leaves.first == "0" }
            func isReported() -> Bool {
                cluster.findings(at: [1]).contains { $0.code == "quotas-denied" && $0.evidence.hasSuffix("on node 3") }
            }
            cluster.wait(milliseconds: 20_000) { !isAdmitted() && isReported() ? nil : "there is no finding" }
            cluster.ask(cluster[1], "A2.EXPEL 3 DEAD")
            cluster[3].isMember = false
            cluster.wait(milliseconds: 15_000) { isAdmitted() && !isReported() ? nil : "the cure does not help" }
        }
    }

    @Test(
        "Without a cure, the members take those tokens over, and the member admits again when it returns",
        arguments: [nil, 2])
    func takenTokens(copies: Int?) {
        // On spread data, a substitute begins to copy the partition first, and its third of the rate stays unused.
        let options = ["quota-isolation=10", "replace-after=1"]
        simulate(Layout(regions: [3], copies: copies, options: options)) { cluster in
            func admits(_ amount: Int, at id: Int) -> Bool {
                cluster.ask(cluster[id], "QUOTATAKE 1 rate AMOUNT \(amount)").leaves.first == "0"
            }
            cluster.ask(cluster[1], "QUOTASET rate 30 1")
            cluster.pass(milliseconds: 1000)
            cluster.wait { admits(30, at: 3) ? nil : "too few" }
            let owners = cluster.ask(cluster[3], "QUOTAGET rate DETAILS").leaves
            let holder = owners.indices.first { owners[$0] == "tokens" && owners[$0 + 1].hasPrefix("30") }
            guard let id = holder.flatMap({ Int(owners[$0 - 1]) }) else { return cluster.expect(false, "\(owners)") }
            let other = id % 3 + 1
            func isReported() -> Bool { cluster.findings(at: [other]).contains { $0.code == "quotas-denied" } }
            cluster.restart(cluster[id]) {
                cluster.wait(milliseconds: 20_000) { !admits(1, at: other) && isReported() ? nil : "no finding" }
                // The member's last booking counts for as long as its clock may be wrong.
                cluster.wait(milliseconds: 70_000) { admits(20, at: other) ? nil : "no takeover" }
                cluster.wait(milliseconds: 20_000) { isReported() ? "the finding stays" : nil }
            }
            cluster.wait(milliseconds: 15_000) { admits(30, at: id) ? nil : "the member has returned in vain" }
        }
    }

    @Test("The network is not blamed for a full disk") func fullDisk() {
        simulate(Layout(regions: [2], fsync: "everysec", options: ["snapshot-compression=no"])) { cluster in
            cluster.expectedErrors += ["No space left", "the disk is full"]
            cluster[2].machine.disk.capacityBytes = cluster[2].machine.disk.usedBytes + 300_000
            for number in 0..<150 {
                cluster.ask(cluster[1], "SET key\(number) \(String(repeating: "x", count: 20_000))")
                cluster.pass(milliseconds: 150)
            }
            for ids in [[2], [1, 2]] {
                let found = cluster.findings(at: ids)
                cluster.expect(
                    found.first?.code == .diskFull && !found.contains(where: \.code.isAboutLinks), "\(found)")
            }
            let atPeer = cluster.findings(at: [1])
            cluster.expect(
                atPeer.first?.code == .diskFull && atPeer.dropFirst().allSatisfy { $0.cause == .diskFull }, "\(atPeer)")
        }
    }

    @Test("A restarted node is ready only when it has the writes that it missed") func readiness() {
        simulate(Layout(regions: [2], fsync: "everysec")) { cluster in
            cluster.stop(cluster[2])
            _ = cluster.ask(cluster[1], (0..<80).map { ["SET", "key\($0)", String(repeating: "x", count: 10_000)] })
            for path in cluster.paths(cluster[2]) { path.bytesPerMillisecond = 100 }
            cluster.start(cluster[2])
            cluster.awaitReady([cluster[2]])
            cluster.expect(cluster.ask(cluster[2], "DBSIZE") == .integer(80), "a ready node lacks keys")
        }
    }
}
