/// The switch from Redis and back, under clients and crashes.
import A2Migration
import A2NodeState
import A2RESP
import A2RESPClient
import A2Simulator
import A2TestSupport
import Testing

/// A move that node 1 runs, while a client of each node increments a CRDT key and a strong key of its own.
private final class MigrationStory {
    let redis: SimulatedRedis
    var allowsErrors = false
    private let cluster: SimulatedCluster
    private var runner: SimulatedNode
    private var operatorClient: SimulatedClient
    private var isCounting = true
    private var clients: [() -> Void] = []

    init(_ cluster: SimulatedCluster, hasKeyspace: Bool) {
        self.cluster = cluster
        runner = cluster[1]
        operatorClient = cluster.client(1)
        redis = SimulatedRedis(cluster.network)
        cluster.ask(cluster[1], "A2.MIGRATION START \(redis.machine.host) 6379" + (hasKeyspace ? " STRONG 0:s:" : ""))
        settle()
        for node in cluster.nodes {
            for key in ["c:\(node.id)", "s:\(node.id)"] {
                clients.append(cluster.concurrently { self.count(key, at: node.id) })
            }
        }
        cluster.pass(milliseconds: 200)
    }

    private func count(_ key: String, at node: Int) {
        let client = cluster.client(node)
        var possible: ClosedRange<Int64> = 1...1
        var hasFailed = false
        while isCounting || hasFailed, cluster[node].isMember {
            let reply = client.call("INCR " + key)
            hasFailed = reply.isError
            if let value = reply.integer {
                cluster.expect(possible.contains(value), "\(key) is \(value), not \(possible)")
                possible = value + 1...value + 1
            } else {
                cluster.expect(allowsErrors, "INCR \(key) fails with \(reply.leaves)")
                if reply.errorText?.hasPrefix("UNCERTAIN") == true {
                    possible = possible.lowerBound...possible.upperBound + 1
                }
            }
            cluster.pass(milliseconds: 10 + cluster.random(below: 30))
        }
    }

    private var status: ReplyValue { operatorClient.call("A2.MIGRATION STATUS") }
    var isSwitched: Bool { status["phase"]?.text == nil }

    /// Starts the switch to a2, or the way back to Redis if the switch has been made.
    func begin() {
        cluster.ask(runner, isSwitched ? "A2.MIGRATION BACK \(redis.machine.host) 6379" : "A2.MIGRATION SWITCH")
    }

    /// Waits until the migration is in `phase`. Also returns once the switch has ended or been undone, because the
    /// phase may be too short to be seen.
    func awaitPhase(_ phase: String) {
        while case let status = status, let current = status["phase"]?.text, current != phase,
            current != "forwarding" || status["busy"]?.integer == 1
        {
            cluster.pass(milliseconds: 2)
        }
    }

    /// Waits until no switch is under way, and checks that the source is open only while the cluster forwards.
    func settle() {
        cluster.wait {
            let status = status
            guard !status.isError else { return "node \(runner.id) is down" }
            guard let phase = status["phase"]?.text else { return nil }
            let isFollowing = cluster.info(runner)["a2_source_shard0"]?.contains("state=following") == true
            let isReady = phase == "forwarding" && status["busy"]?.integer == 0 && status["obstacle"]?.text == ""
            return isReady && isFollowing ? nil : "the move is at \(status.leaves)"
        }
        cluster.pass(milliseconds: 300)
        cluster.expect(
            redis.isClosed == isSwitched, "the source is \(redis.isClosed ? "closed" : "open") at \(status.leaves)")
    }

    /// Switches to a2, or back to Redis if `wanted` is false. With `allowsErrors` it retries for a minute, because
    /// after a crash a link or an adoption may need a moment.
    func turn(toSwitched wanted: Bool) {
        cluster.wait(milliseconds: allowsErrors ? 60_000 : 0) {
            if isSwitched == wanted { return nil }
            begin()
            settle()
            return isSwitched == wanted ? nil : "the switch has failed: \(status.leaves)"
        }
    }

    /// Loses the node that runs the move for good, and follows the advice of `a2 status` on another.
    func replaceRunner() {
        runner.process?.losePower()
        runner.isMember = false
        cluster.ask(cluster.members[0], "A2.EXPEL \(runner.id)")
        cluster.awaitDeparture(of: runner)
        runner = cluster.members[0]
        operatorClient = cluster.client(runner.id)
        if isSwitched { return }
        cluster.wait {
            let words = cluster.ask(runner, "A2.HEALTH").leaves
            return words.contains { $0.contains("--force") } ? nil : "no finding names the cure: \(words)"
        }
        cluster.ask(runner, "A2.MIGRATION START \(redis.machine.host) 6379 STRONG 0:s: FORCE")
    }

    func stopClients() {
        isCounting = false
        for join in clients { join() }
        clients = []
    }

    func end() {
        stopClients()
        redis.kill()
    }
}

private let regions = Layout(regions: [1, 1, 1])

@Suite(.longRunning, .needsDebugBuild) struct SwitchTests {
    enum Victim: CaseIterable { case coordinator, member, source }

    @Test(
        "A node on a directory from before the last switch sends no write to the wrong side", arguments: [false, true])
    func olderDirectory(wasSwitched: Bool) {
        simulate(Layout(copies: 2)) { cluster in
            let move = MigrationStory(cluster, hasKeyspace: false)
            move.stopClients()
            move.turn(toSwitched: wasSwitched)
            let node = cluster[3]
            let copy = node.machine.disk.copyOfFiles(seed: 1)
            move.turn(toSwitched: !wasSwitched)
            cluster.stop(node)
            node.machine.disk = copy
            var counts = [Int64](repeating: 0, count: 8)
            let client = cluster.client(node.id)
            cluster.delaying(cluster.paths(node), microseconds: 100_000) {
                cluster.start(node)
                for round in 0..<200 {
                    let reply = client.call("INCR n:\(round % 8)")
                    if !reply.isError { counts[round % 8] += 1 }
                    cluster.expect(
                        reply.errorText?.hasPrefix("NOREPLICAS") != true, "a write goes to the closed source")
                    cluster.pass(milliseconds: 20)
                }
            }
            let sums = cluster.ask(cluster[1], counts.indices.map { ["GET", "n:\($0)"] }).map(\.integer)
            cluster.expect(sums == counts, "the counters are \(sums), not \(counts)")
            move.end()
        }
    }

    @Test("Shard channels are refused until the switch") func shardChannels() {
        simulate(Layout(regions: [1])) { cluster in
            let story = MigrationStory(cluster, hasKeyspace: false)
            story.stopClients()
            for line in ["SPUBLISH c m", "SSUBSCRIBE c"] {
                cluster.expect(line, at: 1, gives: "ERR This command cannot be forwarded")
            }
            story.turn(toSwitched: true)
            cluster.expect("SPUBLISH c m", at: 1, gives: "0")
            story.end()
        }
    }

    @Test("The node that runs a switch leaves only after it", arguments: [false, true])
    func leaveDuringSwitch(wasSwitched: Bool) {
        simulate(Layout()) { cluster in
            let story = MigrationStory(cluster, hasKeyspace: false)
            story.stopClients()
            story.turn(toSwitched: wasSwitched)
            cluster.delaying(cluster.paths(cluster[1]), microseconds: 50_000) {
                story.begin()
                story.awaitPhase(wasSwitched ? "draining" : "freezing")
                cluster.leave(cluster[1], losesPower: false)
            }
            cluster.expect("INCR after", at: 2, gives: "1")
            story.end()
        }
    }

    @Test("Clients see no error on the way there, back, and there again", arguments: [regions, Layout(copies: 2)])
    func thereAndBack(layout: Layout) {
        simulate(layout) { cluster in
            let story = MigrationStory(cluster, hasKeyspace: true)
            for isSwitched in [true, false, true] {
                story.turn(toSwitched: isSwitched)
                cluster.expect("A2.KEYSPACE OF s:", at: 2, gives: isSwitched ? "db0-s:" : "")
            }
            story.end()
        }
    }

    @Test("The cluster keeps its strong keys if the old server is lost just after the way back") func lostSource() {
        simulate(Layout()) { cluster in
            let story = MigrationStory(cluster, hasKeyspace: true)
            story.turn(toSwitched: true)
            story.stopClients()
            let count = cluster.ask(cluster[1], "GET s:2").text ?? ""
            story.begin()
            story.awaitPhase("forwarding")
            story.end()
            cluster.pass(milliseconds: 3000)
            cluster.ask(cluster[1], "A2.MIGRATION CANCEL")
            cluster.wait { cluster.client(2).call("A2.KEYSPACE OF s:").text == "db0-s:" ? nil : "no keyspace returns" }
            cluster.expect("GET s:2", at: 2, gives: count)
        }
    }

    @Test(
        "After a cancellation no node accepts a write until the operator opens the copy",
        arguments: [regions, Layout(copies: 2)])
    func cancellation(layout: Layout) {
        simulate(layout) { cluster in
            let story = MigrationStory(cluster, hasKeyspace: true)
            for isSwitched in [true, false] { story.turn(toSwitched: isSwitched) }
            story.stopClients()
            cluster.ask(cluster[1], "A2.MIGRATION CANCEL")
            func awaitAll(_ lines: [String], areRefused: Bool) {
                for (node, line) in cluster.nodes.flatMap({ node in lines.map { (node, $0) } }) {
                    let client = cluster.client(node.id)
                    cluster.wait {
                        let before = story.redis.counters
                        let reply = client.call(line)
                        let isWrittenHere = !reply.isError && story.redis.counters == before
                        cluster.expect(!areRefused || !isWrittenHere, "node \(node.id) has run \(line) on its copy")
                        let isDone = areRefused ? reply.errorText?.hasPrefix("READONLY") == true : isWrittenHere
                        return isDone ? nil : "\(line) gives \(reply.leaves) on node \(node.id)"
                    }
                }
            }
            let writes = ["INCR c:1", "INCR s:1"]
            awaitAll(writes, areRefused: true)
            cluster.wait { cluster.client(2).call("A2.KEYSPACE OF s:").text == "db0-s:" ? nil : "no keyspace" }
            cluster.crash([cluster[2]], losesPower: true)
            awaitAll(writes, areRefused: true)
            cluster.ask(cluster[3], "REPLICAOF NO ONE")
            awaitAll(writes, areRefused: false)
            story.end()
        }
    }

    /// This test takes minutes, so it runs only with A2_RUNS.
    @Test(
        "A crash in any phase loses no write, and leaves one side writable", .enabled(if: Search.runs != nil),
        arguments: Victim.allCases)
    func crashes(victim: Victim) {
        simulate(regions) { cluster in
            let story = MigrationStory(cluster, hasKeyspace: true)
            story.allowsErrors = true
            let forward = ["preparing", "freezing", "closed", "switched"]
            for phase in forward + ["returning", "draining", "drained", "returned"] {
                story.turn(toSwitched: !forward.contains(phase))
                story.begin()
                story.awaitPhase(phase)
                cluster.pass(milliseconds: cluster.pick([0, 0, cluster.random(below: phase == "closed" ? 200 : 40)]))
                cluster.note("the \(victim) crashes in the phase \(phase)")
                if victim == .source {
                    story.redis.kill()
                    cluster.pass(milliseconds: 300)
                    story.redis.start()
                } else {
                    cluster.crash([cluster[victim == .member ? 3 : 1]], losesPower: true)
                }
                story.settle()
            }
            story.turn(toSwitched: true)
            story.end()
        }
    }

    @Test(
        "Another node ends the switch of a node that is lost in any phase",
        arguments: ["preparing", "freezing", "closed", "switched", "returning", "draining", "drained", "returned"])
    func lostRunner(phase: String) {
        simulate(Layout(regions: [4])) { cluster in
            let story = MigrationStory(cluster, hasKeyspace: true)
            story.allowsErrors = true
            story.turn(toSwitched: ["returning", "draining", "drained", "returned"].contains(phase))
            story.begin()
            story.awaitPhase(phase)
            story.replaceRunner()
            story.settle()
            story.turn(toSwitched: true)
            story.end()
        }
    }

    @Test("The loss of the node that follows a Redis is reported, and the advice works") func lostFollower() {
        simulate(Layout()) { cluster in
            let redis = SimulatedRedis(cluster.network)
            func follow(at node: SimulatedNode, _ option: String) {
                cluster.ask(node, "REPLICAOF \(redis.machine.host) 6379" + option)
                cluster.wait {
                    let shard = cluster.info(node)["a2_source_shard0"] ?? ""
                    return shard.contains("state=following") ? nil : "the node does not follow: \(shard)"
                }
            }
            func awaitReport(ofLoss wanted: Bool) {
                cluster.wait {
                    let words = cluster.ask(cluster[3], "A2.HEALTH").leaves
                    return words.contains("source-lost") == wanted ? nil : "the findings are \(words)"
                }
            }
            follow(at: cluster[1], "")
            cluster.expel(cluster[1], afterMilliseconds: 0)
            awaitReport(ofLoss: true)
            follow(at: cluster[2], " FORCE")
            awaitReport(ofLoss: false)
            redis.kill()
        }
    }

    @Test("The source is closed only after a distant node's last command") func distantNode() {
        simulate(Layout(), mutation: MigrationFaults.votesBeforeDrain, symptom: "NOREPLICAS") { cluster in
            let story = MigrationStory(cluster, hasKeyspace: false)
            cluster.network.path(from: 3, to: story.redis.machine.number).delayMicroseconds = 300_000
            cluster.pass(milliseconds: 50)
            story.turn(toSwitched: true)
            story.end()
        }
    }

    @Test("The cluster serves only after the source's last write") func slowStream() {
        simulate(Layout(), mutation: MigrationFaults.skipsCatchUp, symptom: ", not ") { cluster in
            let story = MigrationStory(cluster, hasKeyspace: false)
            story.redis.streamDelayMilliseconds = 100
            story.turn(toSwitched: true)
            story.end()
        }
    }

    @Test("The source serves again only after the last write of every region") func lastWrites() {
        simulate(regions, mutation: MigrationFaults.skipsLastWrites, symptom: ", not ") { cluster in
            let story = MigrationStory(cluster, hasKeyspace: false)
            for isSwitched in [true, false] { story.turn(toSwitched: isSwitched) }
            story.end()
        }
    }

    @Test("A member that loses power after the switch does not return to the source") func forgottenVote() {
        simulate(Layout(fsync: "everysec"), mutation: MigrationFaults.votesBeforeSync, symptom: "forwarding") {
            cluster in
            let story = MigrationStory(cluster, hasKeyspace: false)
            story.end()
            story.redis.start()
            cluster.pass(milliseconds: 2000 + cluster.random(below: 1000))
            story.settle()
            story.begin()
            story.awaitPhase("")
            cluster.expect(story.isSwitched, "the switch has failed")
            cluster.cutting(cluster.paths(cluster[3])) {
                cluster[3].process?.losePower()
                cluster.start(cluster[3])
                let phase = cluster.ask(cluster[3], "A2.MIGRATION STATUS")["phase"]?.text
                cluster.expect(phase != "forwarding" && phase != "preparing", "node 3 is forwarding again")
            }
            story.redis.kill()
        }
    }
}
