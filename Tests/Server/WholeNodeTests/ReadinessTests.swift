/// What a node tells clients and load balancers about itself. `ReadinessWorkload` checks the same in random runs.
import A2Health
import A2RESP
import A2RESPClient
import A2Simulator
import A2TestSupport
import Testing

extension SimulatedCluster {
    fileprivate func isReady(_ id: Int) -> Bool { !client(id).call("A2.READY").isError }

    fileprivate func lagMilliseconds(of id: Int, behind peer: Int64) -> Int64? {
        ask(self[id], "A2.PEERS").elements?.first { $0["id"]?.integer == peer }?["lag-ms"]?.integer
    }

    /// Incompressible, and larger than what a narrow link carries in ten seconds.
    fileprivate func writeBurst(at id: Int) {
        for number in 0..<60 {
            let value = (0..<600).map { _ in String(newSeed(), radix: 36) }.joined()
            ask(self[id], "SET burst:\(id):\(number) \(value)")
        }
        ask(self[id], "SET last:\(id) 1")
    }

    fileprivate func narrowPaths(to id: Int) {
        for other in nodes where other.id != id { network.path(from: other.id, to: id).bytesPerMillisecond = 10 }
    }

    fileprivate func fillDisk(of node: SimulatedNode) {
        node.allowedErrors.append((["No space left", "the disk is full"], .max))
        node.machine.disk.capacityBytes = node.machine.disk.usedBytes
        let write = "SET filler:\(node.id) " + String(repeating: "x", count: 20_000)
        wait { client(node.id).call(write).isError ? nil : "the disk does not fill" }
    }

    /// Checks `condition` ten times a second for `milliseconds`, and fails the run with `text` if it is ever false.
    fileprivate func expect(forMilliseconds milliseconds: Int64, _ text: String, _ condition: () -> Bool) {
        let end = nowMilliseconds + milliseconds
        while nowMilliseconds < end {
            expect(condition(), text)
            pass(milliseconds: 100)
        }
    }
}

@Suite(.longRunning, .needsDebugBuild) struct ReadinessTests {
    @Test(
        "A node answers PONG, but is not ready, until it has the writes of its absence",
        arguments: [Fault.restart, .kill, .pause, .fullDisk], [false, true])
    func catchingUp(fault: Fault, needsFullResync: Bool) {
        simulate(Layout(regions: [1, 1], fsync: "everysec", hasSmallLimits: needsFullResync)) { cluster in
            let node = cluster[1]
            func meanwhile() {
                cluster.narrowPaths(to: 1)
                cluster.writeBurst(at: 2)
                cluster.pass(milliseconds: 6000)
            }
            cluster.ask(node, "INCR visits")
            switch fault {
            case .pause: cluster.pause(node, meanwhile: meanwhile)
            case .fullDisk:
                cluster.fillDisk(of: node)
                meanwhile()
                node.machine.disk.capacityBytes = .max
            default:
                if fault == .kill { node.process?.kill() } else { cluster.stop(node) }
                meanwhile()
                cluster.start(node)
            }
            cluster.ask(node, "PING")
            cluster.expect(!cluster.isReady(1) && cluster.isReady(2), "the wrong nodes are ready")
            cluster.awaitReady([node])
            cluster.expect("GET last:2", at: 1, gives: "1")
        }
    }

    @Test("After a full disk, a node is not ready before it has the writes of a member that has died") func deadAuthor()
    {
        simulate(Layout(fsync: "everysec", hasSmallLimits: true)) { cluster in
            cluster.fillDisk(of: cluster[1])
            for _ in 0..<2 { cluster.writeBurst(at: 3) }
            cluster.ask(cluster[3], "SET final 1")
            cluster.pass(milliseconds: 1000)
            cluster[3].process?.losePower()
            cluster.pass(milliseconds: 10_000)
            cluster.narrowPaths(to: 1)
            cluster[1].machine.disk.capacityBytes = .max
            cluster.wait(milliseconds: 120_000) { cluster.isReady(1) ? nil : "node 1 is not ready" }
            cluster.expect("EXISTS last:3 final", at: 1, gives: "2")
        }
    }

    @Test("A node with a full disk names a peer to Sentinel clients, and blames no health check") func sentinel() {
        simulate(Layout(regions: [2], hasSmallLimits: true, options: ["sentinel-port=26379"])) { cluster in
            cluster.fillDisk(of: cluster[1])
            for _ in 0..<2 { cluster.writeBurst(at: 2) }
            cluster.network.resetConnections(between: 1, and: 2)
            cluster.pass(milliseconds: 12_000)
            let sentinel = SimulatedClient(Endpoint(host: cluster[1].machine.host, port: 26379), trace: nil)
            let named = sentinel.call("SENTINEL GET-MASTER-ADDR-BY-NAME mymaster").leaves
            cluster.expect(named.first == cluster[2].machine.host, "the Sentinel port names \(named)")
            for _ in 0..<100 { cluster.expect("PING", at: 1, gives: "MISCONF") }
            cluster.pass(milliseconds: 1500)
            let words = cluster.ask(cluster[1], "A2.HEALTH").leaves
            cluster.expect(!words.contains("commands-failing") && !words.contains("catching-up"), "\(words)")
        }
    }

    @Test("The end of a network partition takes out no node that catches up at once") func reunion() {
        simulate(Layout(regions: [1, 1, 1], options: ["ready-lag-seconds=2"])) { cluster in
            cluster.isolate(cluster[3]) {
                // The other nodes need a second to fetch this burst, and node 3 has nothing to fetch.
                cluster.writeBurst(at: 3)
                for id in 1...2 { cluster.network.path(from: 3, to: id).bytesPerMillisecond = 350 }
                cluster.pass(milliseconds: 8000)
            }
            cluster.expect(forMilliseconds: 10_000, "a node steps back") { (1...3).allSatisfy(cluster.isReady) }
        }
    }

    @Test("While the disks stall in turn, a node whose disk works is ready, and Sentinel clients are sent to it")
    func disksStallInTurn() {
        simulate(Layout(fsync: "everysec", options: ["sentinel-port=26379"])) { cluster in
            for turn in 0..<9 {
                let node = cluster[turn % 3 + 1]
                let others = (1...3).filter { $0 != node.id }
                let stall = cluster.concurrently { cluster.inject(.stalledDisk, node: node.id, milliseconds: 4500) }
                cluster.pass(milliseconds: 3800)
                cluster.expect(!cluster.isReady(node.id), "the node whose disk is stuck is ready")
                cluster.expect(others.contains(where: cluster.isReady), "no node is ready in turn \(turn)")
                stall()
                cluster.expect(forMilliseconds: 1000, "no node is ready") { (1...3).contains(where: cluster.isReady) }
                let sentinel = SimulatedClient(Endpoint(host: node.machine.host, port: 26379), trace: nil)
                let named = sentinel.call("SENTINEL GET-MASTER-ADDR-BY-NAME mymaster").leaves.first
                cluster.expect(
                    cluster.nodes.contains { $0.machine.host == named && cluster.isReady($0.id) },
                    "the Sentinel port names \(named ?? "no node")")
            }
        }
    }

    @Test("A node is ready while each has a half failure in turn", arguments: Fault.halfFailures)
    func halfFailuresInTurn(fault: Fault) {
        let scenario = Scenario(
            layout: Layout(fsync: "everysec"), clients: [.readiness], faults: [[Incident(fault, at: .eachInTurn)]],
            thinkMilliseconds: 300)
        for seed in Search.seeds(count: 1) { #expect(scenario.run(seed: seed).failure == nil, "A2_SEED=\(seed)") }
    }

    @Test("Of two nodes, the one with the right clock stays ready") func twoClocks() {
        let scenario = Scenario(
            layout: Layout(regions: [1, 1]), clients: [.readiness],
            faults: [
                [
                    Incident(.clockLeap, at: .node(1), milliseconds: 15_000),
                    Incident(.isolation, at: .node(2), milliseconds: 3000),
                ]
            ], thinkMilliseconds: 15)
        for seed in Search.seeds(count: 1) { #expect(scenario.run(seed: seed).failure == nil, "A2_SEED=\(seed)") }
    }

    @Test("Beside a slow clock, each node's readiness and lag are true") func slowClockUnderLoad() {
        let scenario = Scenario(
            layout: Layout(), clients: [.readiness],
            faults: [[Incident(.clockBehind, at: .node(1), milliseconds: 80_000)]])
        for seed in Search.seeds(count: 1) { #expect(scenario.run(seed: seed).failure == nil, "A2_SEED=\(seed)") }
    }

    @Test("A node with a full disk fails PING only while it reaches a peer that is better off") func fullDisks() {
        simulate(Layout(fsync: "everysec", hasSmallLimits: true)) { cluster in
            cluster.fillDisk(of: cluster[1])
            // With this burst, node 1 stops reading the frames of its peers.
            cluster.writeBurst(at: 2)
            cluster.expect(forMilliseconds: 20_000, "the full node hides its disk") {
                cluster.client(1).call("PING").errorText?.hasPrefix("MISCONF") == true && !cluster.isReady(1)
            }
            cluster.stop(cluster[3])
            cluster.fillDisk(of: cluster[2])
            cluster.pass(milliseconds: 1000)
            cluster.expect(forMilliseconds: 10_000, "a cause of all nodes takes one out") {
                [1, 2].allSatisfy { cluster.isReady($0) && !cluster.client($0).call("PING").isError }
            }
            cluster[2].machine.disk.capacityBytes = .max
            cluster.wait(milliseconds: 5000) { cluster.isReady(1) ? "node 1 does not make way" : nil }
            cluster[2].process?.losePower()
            cluster.wait(milliseconds: 4000) { cluster.isReady(1) ? nil : "the last node is not ready" }
        }
    }

    @Test("A cluster's only member answers PING as Redis does, and stays ready") func onlyMember() {
        simulate(Layout(regions: [1], hasSmallLimits: true)) { cluster in
            cluster.fillDisk(of: cluster[1])
            cluster.expect("PING", at: 1, gives: "MISCONF")
            cluster.expect("A2.READY", at: 1, gives: "OK")
        }
    }

    @Test("An expelled node and one with a wrong clock fail PING") func refusedWrites() {
        simulate(Layout(regions: [4])) { cluster in
            cluster[3].allowedErrors.append((["expelled"], .max))
            cluster.expectedErrors.append("clock")
            cluster.ask(cluster[1], "A2.EXPEL 3")
            cluster[4].machine.wallOffsetMilliseconds += 86_400_000
            cluster.pass(milliseconds: 4000)
            for (id, reply) in [(1, "PONG"), (2, "PONG"), (3, "READONLY"), (4, "MISCONF")] {
                cluster.expect("PING", at: id, gives: reply)
                cluster.expect(cluster.isReady(id) == (id < 3), "node \(id) has the wrong readiness")
            }
        }
    }

    @Test("The lag grows during a resync, whatever the clocks say", arguments: [0, -30_000, 30_000] as [Int64])
    func trueLag(clockLeadMilliseconds: Int64) {
        simulate(Layout(regions: [1, 1], options: ["ready-lag-seconds=5"])) { cluster in
            cluster[2].machine.wallOffsetMilliseconds += clockLeadMilliseconds
            cluster.expect(forMilliseconds: 8000, "a clock passes for a lag") { [1, 2].allSatisfy(cluster.isReady) }
            var written: Int64 = 0
            cluster.isolate(cluster[1]) {
                cluster.writeBurst(at: 2)
                written = cluster.nowMilliseconds
                cluster.pass(milliseconds: 6000)
                cluster.narrowPaths(to: 1)
            }
            cluster.wait(milliseconds: 10_000) { cluster.isReady(1) ? "the node that lags is ready" : nil }
            cluster.expect(forMilliseconds: 10_000, "the lag is understated") {
                cluster.nowMilliseconds - written <= (cluster.lagMilliseconds(of: 1, behind: 2) ?? 0)
                    && !cluster.isReady(1) && cluster.isReady(2)
            }
            cluster.awaitReady([cluster[1]])
            cluster.expect("GET last:2", at: 1, gives: "1")
        }
    }

    @Test("A clock that NTP has slewed does not pass for a lag", arguments: [-8000, 8000] as [Int64])
    func lagAfterSlew(milliseconds: Int64) {
        simulate(Layout()) { cluster in
            cluster[1].machine.wallOffsetMilliseconds -= milliseconds
            cluster.pass(milliseconds: 3000)
            cluster.slew(cluster[1], milliseconds: milliseconds)
            cluster.expect(forMilliseconds: 3000, "a node reports a lag") {
                [(1, 2), (2, 1)].allSatisfy { (cluster.lagMilliseconds(of: $0, behind: $1) ?? .max) < 1500 }
            }
        }
    }

    @Test("A node lags behind a new member whose first heartbeat has not arrived") func lagBeforeFirstHeartbeat() {
        simulate(Layout(regions: [1], options: ["ready-lag-seconds=5"])) { cluster in
            let joiner = cluster.addNode(inRegion: 0)
            cluster.start(joiner)
            for _ in 0..<2000 where !joiner.hasLogged("this node accepts writes") { cluster.pass(milliseconds: 1) }
            var written: Int64 = 0
            cluster.isolate(cluster[1]) {
                cluster.awaitReady([joiner])
                cluster.writeBurst(at: 2)
                written = cluster.nowMilliseconds
                cluster.pass(milliseconds: 6000)
                cluster.narrowPaths(to: 1)
            }
            cluster.wait(milliseconds: 10_000) { cluster.isReady(1) ? "the node that lags is ready" : nil }
            let lag = cluster.lagMilliseconds(of: 1, behind: 2) ?? 0
            cluster.expect(lag >= cluster.nowMilliseconds - written, "the lag is understated as \(lag) ms")
            cluster.awaitReady([cluster[1]])
        }
    }

    @Test("ready-lag-seconds never takes out both of two nodes that lag behind each other") func mutualLag() {
        simulate(Layout(regions: [1, 1], options: ["ready-lag-seconds=2"])) { cluster in
            for id in 1...2 { cluster.narrowPaths(to: id) }
            for id in 1...2 { cluster.writeBurst(at: id) }
            cluster.expect(forMilliseconds: 40_000, "no node is ready") { [1, 2].contains(where: cluster.isReady) }
        }
    }

    @Test(
        "A member that is dead, paused or cut off makes no survivor unready",
        arguments: [Fault.kill, .pause, .isolation])
    func silentMember(fault: Fault) {
        simulate(Layout(options: ["ready-lag-seconds=1"])) { cluster in
            func meanwhile() {
                cluster.expect(forMilliseconds: 12_000, "a survivor is not ready") {
                    [1, 2].allSatisfy(cluster.isReady)
                }
            }
            switch fault {
            case .kill: cluster.crash([cluster[3]], losesPower: true, meanwhile: meanwhile)
            case .pause: cluster.pause(cluster[3], meanwhile: meanwhile)
            default: cluster.isolate(cluster[3], meanwhile: meanwhile)
            }
        }
    }

    @Test("A restarted voter is not ready before it has loaded its keyspace") func keyspace() {
        simulate(Layout(hasKeyspace: true, delayMicroseconds: 20_000)) { cluster in
            cluster.ask(cluster[1], "A2.KEYSPACE OWNER s 1")
            cluster.restart(cluster[3]) {
                cluster.narrowPaths(to: 3)
                let value = String(repeating: "x", count: 2000)
                for number in 0..<20 { cluster.ask(cluster[1], "SET s:\(number) \(value)") }
            }
            cluster.expect("DBSIZE", at: 3, gives: "20")
            let commit = cluster.ask(cluster[1], "A2.KEYSPACE INFO s")["commit"]?.integer ?? .max
            let applied = cluster.ask(cluster[3], "A2.KEYSPACE INFO s")["applied"]?.integer ?? 0
            cluster.expect(applied >= commit - 1, "node 3 is ready at entry \(applied) of \(commit)")
        }
    }
}
