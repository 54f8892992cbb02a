/// Deletions that overrule concurrent writes. The outcomes for single commands are rows of the conflict table.
import A2Admin
import A2Health
import A2Options
import A2RESP
import A2RESPClient
import A2Simulator
import A2TestSupport
import Testing

extension SimulatedCluster {
    /// Each step, such as "2 DEL k; GET k", runs on that node, and has a later stamp than the one before.
    fileprivate func run(_ steps: String...) {
        for step in steps {
            _ = ask(self[Int(step.prefix(1)) ?? 1], step.dropFirst().split(separator: ";").map { String($0).words })
            pass(milliseconds: 20)
        }
    }

    fileprivate func expectEverywhere(_ line: String, gives expected: String) {
        awaitEqualData(milliseconds: 20_000)
        for node in members { expect(line, at: node.id, gives: expected) }
    }

    fileprivate func apart(_ body: () -> Void) {
        awaitEqualData(milliseconds: 20_000)
        setLinks(of: 1, "BLOCK")
        body()
        setLinks(of: 1, "UP")
    }
}

@Suite(.longRunning, .needsDebugBuild) struct DeletionTests {
    private static let sessions = Layout(options: ["deletion-wins=other:,login:"])

    @Test(
        "Caches and sessions keep their rules across a network partition",
        arguments: [
            Layout(regions: [1, 1, 1]), Layout(regions: [3, 1], copies: 2, spills: true, hasSmallLimits: true),
        ])
    func workloads(layout: Layout) {
        let scenario = Scenario(
            layout: layout, clients: [.cache, .logouts], faults: [[Incident(.isolation, at: .node(1))]])
        for seed in Search.seeds(count: 1) { #expect(scenario.run(seed: seed).failure == nil, "A2_SEED=\(seed)") }
    }

    @Test("Below format level 4 both workloads fail", arguments: [Scenario.Clients.cache, .logouts])
    func workloadsCanFail(clients: Scenario.Clients) {
        let layout = Layout(regions: [2], release: .former)
        let failure = Scenario(layout: layout, clients: [clients], faults: [[Incident(.isolation, at: .node(1))]])
            .run(seed: 0).failure
        #expect(failure?.contains(/an overruled value|a deleted value/) == true, "\(failure ?? "no failure")")
    }

    @Test("A finding says that deletion-wins awaits the format level") func upgrade() {
        simulate(Layout(regions: [2], release: .former, options: Self.sessions.options)) { cluster in
            func isReported() -> Bool {
                cluster.hasFinding("change-not-applied", about: "deletion-wins", at: cluster[1])
            }
            cluster.apart { cluster.run("2 SET k v", "1 DEL k") }
            cluster.expectEverywhere("GET k", gives: "v")
            cluster.expect(!isReported(), "the level cannot be raised yet")
            for node in cluster.nodes { cluster.restart(node) { node.install(.present) } }
            cluster.wait { isReported() ? nil : "no finding" }
            cluster.ask(cluster[1], "A2.UPGRADE 4")
            // After a restart, stamps lead the clock by up to a lease.
            cluster.pass(milliseconds: 4000)
            cluster.wait { isReported() ? "the finding stays" : nil }
            cluster.apart { cluster.run("2 SET k w", "1 DEL k") }
            cluster.expectEverywhere("EXISTS k", gives: "0")
        }
    }

    @Test("Under deletion-wins a later write of any type is removed, unless it has seen the deletion or is a quota")
    func deletionWins() {
        simulate(Self.sessions) { cluster in
            cluster.expect("CONFIG SET deletion-wins login:*", at: 1, gives: "ERR")
            cluster.run("1 SET login:a old; HSET login:b user 7; QUOTASET login:q 10 60")
            cluster.apart {
                cluster.run(
                    "1 DEL login:a login:b login:c login:d login:e login:q plain", "1 SET login:e again",
                    "2 SET login:a new; HSET login:b seen 1; INCR login:c; RPUSH login:d x; SET plain new",
                    "2 QUOTASET login:q 20 60")
            }
            cluster.expectEverywhere("EXISTS login:a login:b login:c login:d", gives: "0")
            cluster.expectEverywhere("EXISTS login:e login:q plain", gives: "3")
            cluster.run("2 SET login:a back; HSET login:b user 8")
            cluster.expectEverywhere("EXISTS login:a login:b", gives: "2")
        }
    }

    @Test("A login survives on a node that gets it before the session that it follows") func overtakingLogin() {
        simulate(Layout(regions: [1, 1, 1], options: Self.sessions.options)) { cluster in
            cluster.awaitEqualData(milliseconds: 20_000)
            cluster.ask(cluster[2], "A2.LINK 1 DELAY 1000")
            cluster.run("1 HSET login:a user 7", "1 DEL login:a")
            cluster.pass(milliseconds: 200)
            for step in ["3 DEL login:a", "1 HSET login:a user 8", "3 HSET login:a name new"] {
                cluster.run(step)
                cluster.pass(milliseconds: 150)
            }
            cluster.pass(milliseconds: 2000)
            cluster.expectEverywhere("HMGET login:a user name", gives: "8 new")
        }
    }

    @Test("The DEL of a key that was watched or read overrules nothing") func dependentDeletions() {
        simulate(Self.sessions) { cluster in
            cluster.run("1 SET lock mine")
            cluster.apart {
                cluster.run("2 MSET lock theirs login:a new", "1 WATCH lock; MULTI; DEL lock; EXEC")
                _ = cluster.ask(
                    cluster[1], [["EVAL", "redis.call('GET', KEYS[1]) redis.call('DEL', KEYS[1])", "1", "login:a"]])
            }
            cluster.expectEverywhere("MGET lock login:a", gives: "theirs new")
        }
    }

    /// With small limits the writes overrun the backlog, so the two sides exchange states.
    @Test("A deletion outlasts a restart and a resync", arguments: [false, true], [false, true])
    func restartAndResync(takesSnapshots: Bool, sendsStates: Bool) {
        simulate(Layout(regions: [2], hasSmallLimits: sendsStates, options: Self.sessions.options)) { cluster in
            cluster.cutting(cluster.paths(cluster[1])) {
                cluster.run("2 SET stale v; INCR count", "1 DEL stale login:a later count", "2 MSET login:a v later v")
                for node in cluster.nodes {
                    if sendsStates {
                        _ = cluster.ask(
                            node, (0..<3000).map { ["SET", "filler", "\($0)" + String(repeating: ".", count: 500)] })
                    }
                    if takesSnapshots { cluster.takeSnapshot(at: node) }
                    cluster.stop(node)
                    cluster.start(node)
                    cluster.pass(milliseconds: 3000)
                }
            }
            cluster.awaitPlacement()
            cluster.pass(milliseconds: 2000)
            cluster.expectEverywhere("EXISTS stale login:a", gives: "0")
            cluster.expectEverywhere("MGET later count", gives: "v 1")
            cluster.expect(!sendsStates || cluster.figure("a2_states_joined", at: 1) > 0, "no state was joined")
            cluster.wait { cluster.figure("a2_deletions_bytes", at: 1) == 0 ? nil : "node 1 remembers deletions" }
        }
    }

    @Test("A counter that has settled is not taken for a SET") func settledCounter() {
        simulate(Layout()) { cluster in
            cluster.delaying(cluster.paths(cluster[1]), microseconds: 400_000) {
                cluster.run("2 INCR n")
                cluster.pass(milliseconds: 300)
                cluster.run("1 DEL n")
                for _ in 0..<9 {
                    cluster.pass(milliseconds: 280)
                    cluster.run("3 INCR n")
                }
            }
            cluster.expectEverywhere("GET n", gives: "10")
        }
    }

    @Test("Listeners see an overruled value go, and an undo of the flush restores it") func undoOfFlush() {
        simulate(Layout(options: ["snapshot-keep-hours=24", "notify-keyspace-events=Eg"])) { cluster in
            let listener = cluster.client(2)
            listener.usesRESP3 = true
            _ = listener.call("SUBSCRIBE __keyevent@0__:del")
            cluster.apart { cluster.run("2 SET unseen v", "1 FLUSHALL") }
            cluster.expectEverywhere("DBSIZE", gives: "0")
            cluster.run("3 FLUSHALL")
            _ = listener.call("PING")
            cluster.expect(listener.takePushes().contains { $0.last == "unseen" }, "no notification")
            let line = "flush --yes --node \(cluster[1].machine.host):6379"
            let (isSuccess, output) = cluster.run(.undo, line, on: cluster[1], main: SnapshotMain.undo)
            cluster.expect(isSuccess, output)
            cluster.expectEverywhere("GET unseen", gives: "v")
        }
    }

    @Test("Beyond their share the oldest deletions are forgotten, and a finding says so") func share() {
        simulate(Layout(regions: [2], fsync: "everysec", options: ["memory-limit=256mb"])) { cluster in
            let padding = String(repeating: "x", count: 1000)
            cluster.apart {
                cluster.run("2 MSET {a}oldest v {a}latest v", "1 DEL {a}oldest")
                _ = cluster.ask(cluster[1], (0..<1000).map { ["DEL", "{a}\($0)" + padding] })
                cluster.run("1 DEL {a}latest")
                cluster.wait {
                    cluster.hasFinding("member-awaited", about: "deletions", at: cluster[1]) ? nil : "no finding"
                }
                cluster.expect(cluster.figure("a2_deletions_bytes", at: 1) <= 512 << 10, "the share is exceeded")
            }
            // Node 2 still has the value when the deletion arrives, so it needs no memory to judge it.
            cluster.expectEverywhere("EXISTS {a}latest {a}oldest", gives: "0")
        }
    }
}
