/// Clocks that are ahead, and clocks that are set while nodes run.
import A2Health
import A2RESP
import A2RESPClient
import A2Simulator
import A2TestSupport
import Testing

@testable import A2Server
@testable import A2ServerParts

@Suite(.longRunning, .needsDebugBuild) struct ClockTests {
    private static let dayMilliseconds: Int64 = 86_400_000

    @Test("A node whose input is minutes behind does not blame its clock") func queuedHeartbeats() {
        simulate(Layout(regions: [2])) { cluster in
            for seconds in 1...130 {
                cluster.ask(cluster[1], "A2.LINK 2 DELAY \(seconds * 1000)")
                cluster.pass(milliseconds: 1000)
            }
            cluster.pass(milliseconds: 135_000)
            cluster.expect("SET k v", at: 1, gives: "OK")
        }
    }

    @Test("A node that has read nothing from its new links for a full disk does not blame its clock")
    func unreadLinks() {
        simulate(Layout(hasSmallLimits: true)) { cluster in
            let disk = cluster[3].machine.disk
            cluster[3].allowedErrors.append((["No space left", "the disk is full"], .max))
            let value = String(repeating: "x", count: 10_000)
            func write(seconds: Int) {
                for second in 0..<seconds {
                    for id in 1...2 { cluster.ask(cluster[id], "SET \(id):\(second % 4) \(value)") }
                    cluster.pass(milliseconds: 1000)
                }
            }
            disk.capacityBytes = disk.usedBytes
            write(seconds: 20)
            cluster[3].process?.kill()
            cluster.start(cluster[3])
            write(seconds: 80)
            disk.capacityBytes = .max
            cluster.pass(milliseconds: 5000)
            cluster.expect("SET k v", at: 3, gives: "OK")
        }
    }

    @Test("Beside a peer whose clock is ahead, no stamp is beyond the lease on the disk") func peerAhead() {
        simulate(Layout(regions: [2]), mutation: ServerFaults.leasesByWallClock, symptom: "lease") { cluster in
            cluster[2].machine.wallOffsetMilliseconds += 20_000
            cluster.ask(cluster[2], "SET key 1")
            cluster.wait { cluster.ask(cluster[1], "GET key").text == "1" ? nil : "no lease admits the peer's write" }
            let written = cluster.stampOfIncrement("key", at: 1)
            cluster.expect(written > cluster[1].machine.unixMilliseconds + 10_000, "the peer's clock is not ahead")
            cluster.expect(cluster[1].leaseMilliseconds > written, "a stamp is beyond the lease")
        }
    }

    @Test("After a crash, stamps follow those of lost writes, although the clock is behind") func lostStamp() {
        simulate(Layout(regions: [1], fsync: "no"), mutation: ServerFaults.ignoresLease, symptom: "again") { cluster in
            cluster[1].machine.stalledPath = "/data/log"
            let lost = cluster.stampOfIncrement("key", at: 1)
            cluster.crash([cluster[1]], losesPower: true) {
                cluster[1].machine.stalledPath = nil
                cluster[1].machine.wallOffsetMilliseconds -= 2000
            }
            cluster.expect(cluster.stampOfIncrement("key", at: 1) > lost, "a stamp may be issued again")
        }
    }

    @Test("A clock that jumps ahead does not extend the lease, so the node accepts writes after a kill")
    func jumpAhead() {
        simulate(Layout(regions: [2])) { cluster in
            let machine = cluster[1].machine
            cluster.expectedErrors.append("clock")
            cluster.pass(milliseconds: 2000)
            machine.wallOffsetMilliseconds += Self.dayMilliseconds
            cluster.expect("SET key 2", at: 1, gives: "MISCONF")
            cluster.crash([cluster[1]], losesPower: false) { machine.wallOffsetMilliseconds -= Self.dayMilliseconds }
            cluster.expect(cluster[1].leaseMilliseconds < machine.unixMilliseconds + 60_000, "the lease has jumped")
            cluster.ask(cluster[1], "SET key 3")
        }
    }

    @Test("A node begins to follow a Redis although its clock leaps while it waits for the members")
    func leapBeforeFollowing() {
        simulate(Layout()) { cluster in
            let redis = SimulatedRedis(cluster.network)
            for delayMilliseconds in [0, 50, 100, 200, 400] {
                cluster.delaying(cluster.paths(cluster[1]), microseconds: 100_000) {
                    cluster.ask(cluster[1], "REPLICAOF \(redis.machine.host) 6379")
                    cluster.pass(milliseconds: delayMilliseconds)
                    cluster.disturbClock(of: cluster[1], with: .clockLeap, milliseconds: 3000)
                }
                cluster.wait {
                    let shard = cluster.info(cluster[1])["a2_source_shard0"] ?? ""
                    return shard.contains("state=following") ? nil : "the node does not follow: \(shard)"
                }
                cluster.ask(cluster[1], "REPLICAOF NO ONE")
                cluster.pass(milliseconds: 1000)
            }
            redis.kill()
        }
    }

    @Test("The lease of a single node falls again once its clock is corrected") func leaseFalls() {
        simulate(Layout(regions: [1])) { cluster in
            let node = cluster[1]
            let soon = node.machine.unixMilliseconds + 60_000
            node.machine.wallOffsetMilliseconds += Self.dayMilliseconds
            cluster.wait(milliseconds: 5000) { node.leaseMilliseconds > soon ? nil : "the lease does not rise" }
            node.machine.wallOffsetMilliseconds -= Self.dayMilliseconds
            cluster.wait(milliseconds: 5000) { node.leaseMilliseconds < soon ? nil : "the lease does not fall" }
        }
    }

    @Test("A clock that is set back stops nothing: timeouts, expiry and the log continue") func clockSetBack() {
        simulate(Layout(regions: [1], fsync: "everysec")) { cluster in
            cluster.ask(cluster[1], "SET before 1")
            cluster[1].machine.wallOffsetMilliseconds -= 3_600_000
            let taken = cluster.milliseconds {
                cluster.expect("SET fleeting 1 PX 1", at: 1, gives: "OK")
                cluster.expect("WAIT 1 100", at: 1, gives: "0")
                cluster.expect("CLIENT PAUSE 200 ALL", at: 1, gives: "OK")
                cluster.expect("GET before", at: 1, gives: "1")
            }
            cluster.expect(taken < 1000, "the timeouts take \(taken) ms")
            cluster.wait(milliseconds: 10_000) {
                cluster.ask(cluster[1], "DBSIZE").integer == 1 ? nil : "no key expires"
            }
            cluster.pass(milliseconds: 2000)
            let logEnd = cluster.figure("a2_log_end", at: 1)
            cluster.ask(cluster[1], "SET after 1")
            cluster.wait(milliseconds: 3000) { cluster.figure("a2_log_end", at: 1) > logEnd ? nil : "INFO is stale" }
        }
    }

    @Test("Nodes whose clocks are all set back keep replicating") func allSetBack() {
        simulate(Layout(regions: [2])) { cluster in
            cluster.expectedErrors.append("clock")
            cluster.ask(cluster[1], "SET before 1")
            cluster.pass(milliseconds: 2000)
            for node in cluster.nodes { node.machine.wallOffsetMilliseconds -= 3_600_000 }
            for node in cluster.nodes { cluster.ask(node, "SET after:\(node.id) 1") }
            cluster.awaitEqualData()
            cluster.wait { cluster.findings(at: [1]).contains { $0.code == "clock-ahead" } ? nil : "no finding" }
        }
    }

    @Test("The frames that a node writes of its own accord do not follow a clock that has jumped") func ownFrames() {
        simulate(Layout()) { cluster in
            cluster.expectedErrors.append("clock")
            cluster.serving([.accounts(.local), .mixed], thinkMilliseconds: 15) {
                for _ in 0..<3 {
                    cluster.pause(cluster[3]) {
                        cluster.pass(milliseconds: 500)
                        cluster[3].machine.wallOffsetMilliseconds += 86_400_000
                    }
                    cluster.pass(milliseconds: 300)
                    cluster[3].machine.wallOffsetMilliseconds -= 86_400_000
                    cluster.awaitReady([cluster[3]])
                }
            }
        }
    }

    @Test("A voter's clock that has just been corrected does not confirm the jump of the owner's") func staleReading() {
        simulate(Layout(hasKeyspace: true)) { cluster in
            cluster.expectedErrors.append("clock")
            for line in ["A2.KEYSPACE OWNER s 1", "SET s:lock me EX 3600"] { cluster.ask(cluster[1], line) }
            cluster[2].machine.wallOffsetMilliseconds += Self.dayMilliseconds
            cluster.pass(milliseconds: 4000)
            cluster[2].machine.wallOffsetMilliseconds -= Self.dayMilliseconds
            cluster[1].machine.wallOffsetMilliseconds += Self.dayMilliseconds
            for _ in 0..<50 {
                cluster.expect(cluster.ask(cluster[3], "GET s:lock").text == "me", "the lock has ended")
                cluster.pass(milliseconds: 100)
            }
        }
    }

    @Test("An election among restarted voters, beside a slow clock, makes a TTL at most ten seconds late")
    func electionAfterIdleRestart() {
        simulate(Layout(hasKeyspace: true)) { cluster in
            var ends: [String: Int64] = [:]
            func lock(_ key: String) {
                cluster.ask(cluster[2], "SET \(key) me PX 600000")
                ends[key] = cluster.nowMilliseconds + 600_000
            }
            func checkLocks() {
                for (key, end) in ends {
                    let error = (cluster.ask(cluster[2], "PTTL \(key)").integer ?? 0) - (end - cluster.nowMilliseconds)
                    let lateMax: Int64 = key == "s:old" ? 10_000 : 500
                    cluster.expect(-500...lateMax ~= error, "the TTL of \(key) is off by \(error) ms")
                }
            }
            cluster.expectedErrors.append("this node's clock")
            cluster.ask(cluster[1], "A2.KEYSPACE OWNER s 1")
            lock("s:old")
            cluster.pass(milliseconds: 20_000)
            for node in [2, 3] { cluster.restart(cluster[node]) }
            cluster.pass(milliseconds: 6000)
            cluster[3].machine.wallOffsetMilliseconds -= 3_600_000
            cluster.crash([cluster[1]], losesPower: false) {
                cluster.pass(milliseconds: 8000)
                cluster.ask(cluster[2], "GET s:old")
                lock("s:new")
                checkLocks()
            }
            cluster.pass(milliseconds: 8000)
            checkLocks()
            cluster[3].machine.wallOffsetMilliseconds += 3_600_000
        }
    }

    @Test(
        "An owner that has only ever heard one other clock changes no TTL, whichever of the two is wrong",
        arguments: [-3_600_000, -20_000, 20_000])
    func electionInTie(errorMilliseconds: Int64) {
        simulate(Layout(hasKeyspace: true)) { cluster in
            cluster.expectedErrors.append("clock")
            cluster.makeOwner(2)
            cluster.lock()
            for id in [1, 3] { cluster.stop(cluster[id]) }
            cluster[1].machine.wallOffsetMilliseconds += errorMilliseconds
            cluster.pass(milliseconds: 30_000)
            cluster.start(cluster[1])
            cluster.makeOwner(1)
            cluster.checkLock(afterMilliseconds: 0)
            cluster.start(cluster[3])
            cluster.makeOwner(3)
            cluster.checkLock(afterMilliseconds: 5000)
        }
    }

    @Test(
        "A node whose clock is slow loses no key with a TTL",
        arguments: [2, 3], [(-3_600_000, true), (-3_600_000, false), (-45_000, true), (-45_000, false)])
    func slowClock(nodeCount: Int, fault: (errorMilliseconds: Int64, restarts: Bool)) {
        simulate(Layout(regions: [nodeCount])) { cluster in
            cluster[1].allowedErrors.append((["this node's clock"], .max))
            cluster.ask(cluster[2], "SET old v EX 30")
            cluster.awaitEqualData()
            if fault.restarts { cluster.stop(cluster[1]) }
            cluster[1].machine.wallOffsetMilliseconds += fault.errorMilliseconds
            if fault.restarts { cluster.start(cluster[1]) }
            for line in ["EXPIRE old 30", "SET new v EX 30"] { cluster.ask(cluster[1], line) }
            cluster.ask(cluster[2], "SET other v")
            cluster.pass(milliseconds: 25_000)
            cluster.expect("A2.READY", at: 1, gives: "OK")
            for node in cluster.nodes { cluster.expect("EXISTS old new other", at: node.id, gives: "3") }
            let codes = cluster.findings(at: [1]).map(\.code)
            cluster.expect(codes.contains("clock-behind"), "the findings are \(codes)")
            cluster.pass(milliseconds: 6000)
            for node in cluster.nodes { cluster.expect("EXISTS old new", at: node.id, gives: "0") }
        }
    }

    @Test("A node that starts behind its disk rejects writes until it hears a peer") func behindDisk() {
        simulate(Layout(regions: [2])) { cluster in
            cluster[1].allowedErrors.append((["this node's clock"], .max))
            for node in cluster.nodes { cluster.stop(node) }
            cluster[1].machine.wallOffsetMilliseconds -= 3_600_000
            cluster.start(cluster[1])
            cluster.pass(milliseconds: 10_000)
            cluster.expect("SET k v EX 30", at: 1, gives: "MISCONF")
            cluster.start(cluster[2])
            cluster.ask(cluster[1], "SET k v EX 30")
            cluster.pass(milliseconds: 1000)
            cluster.expect("GET k", at: 2, gives: "v")
        }
    }

    @Test("A node that resumes at the time of its stop learns the time from its only peer") func resumesAtStop() {
        simulate(Layout(regions: [2])) { cluster in
            cluster[1].allowedErrors.append((["this node's clock"], .max))
            cluster.stop(cluster[1])
            cluster.pass(milliseconds: 100_000)
            cluster[1].machine.wallOffsetMilliseconds -= 100_000
            cluster.start(cluster[1])
            cluster.pass(milliseconds: 2000)
            for id in 1...2 { cluster.expect("SET k\(id) v EX 30", at: id, gives: "OK") }
            cluster.pass(milliseconds: 1000)
            for id in 1...2 { cluster.expect("EXISTS k1 k2", at: id, gives: "2") }
        }
    }

    @Test("A start with a clock that is an hour ahead leaves no trace", arguments: [true, false])
    func startAhead(hearsPeers: Bool) {
        simulate(Layout()) { cluster in
            let node = cluster[1]
            cluster.expectedErrors.append("this node's clock")
            for stopped in hearsPeers ? [node] : cluster.nodes { cluster.stop(stopped) }
            node.machine.wallOffsetMilliseconds += 3_600_000
            cluster.start(node)
            cluster.pass(milliseconds: 10_000)
            // A lease that was never stored needs no time to be lowered.
            if hearsPeers { node.process?.kill() }
            node.machine.wallOffsetMilliseconds -= 3_600_000
            if !hearsPeers {
                cluster.pass(milliseconds: 3000)
                cluster.stop(node)
            }
            for stopped in hearsPeers ? [node] : cluster.nodes { cluster.start(stopped) }
            cluster.awaitReady(cluster.nodes)
            cluster.expect("SET k v", at: 1, gives: "OK")
            cluster.awaitEqualData()
        }
    }

    @Test("A node without NTP learns that its clock gains") func drift() {
        simulate(Layout()) { cluster in
            cluster.expectedErrors.append("clock")
            cluster.slew(cluster[1], milliseconds: 3000)
            cluster.wait { cluster.findings(at: [1]).contains { $0.code == "clock-ahead" } ? nil : "no finding" }
        }
    }

    @Test("Only the node whose clock is ahead is told to correct it") func blame() {
        simulate(Layout()) { cluster in
            cluster[1].allowedErrors.append((["this node's clock"], .max))
            cluster.stop(cluster[1])
            cluster[1].machine.wallOffsetMilliseconds += 3_600_000
            cluster.start(cluster[1])
            cluster.pass(milliseconds: 10_000)
            let told = cluster.nodes.filter { $0.hasLogged("this node's clock is") }.map(\.id)
            cluster.expect(told == [1], "the nodes \(told) are told to correct their clocks")
        }
    }

    @Test(
        "After all clocks were set, strong hashes and streams take and give Unix times", arguments: [-50_000, 50_000])
    func unixTimes(stepMilliseconds: Int64) {
        simulate(Layout(hasKeyspace: true)) { cluster in
            let node = cluster[1]
            func expect(_ value: Int64?, near truth: Int64, _ what: String) {
                cluster.expect(abs((value ?? .max) - truth) < 1000, "\(what) is \(value ?? -1) instead of \(truth)")
            }
            func idleMilliseconds() -> Int64? {
                cluster.ask(node, "XPENDING s:jobs g - + 1").elements?.first?.elements?[2].integer
            }
            cluster.expectedErrors.append("clock")
            cluster.ask(node, "SET s:lock me EX 600")
            for node in cluster.nodes { node.machine.wallOffsetMilliseconds += stepMilliseconds }
            cluster.pass(milliseconds: 8000)
            let deadline = cluster.ask(node, "A2.META s:lock")["deadline-ms"]?.integer
            expect(deadline, near: node.machine.unixMilliseconds + 592_000, "the deadline in A2.META")
            for (source, target) in [("hash", "s:copy"), ("s:hash", "copy")] {
                cluster.ask(node, "HSETEX \(source) EX 100 FIELDS 1 f v")
                let payload = cluster.ask(node, "DUMP \(source)").bytes ?? []
                let request = ["RESTORE", target, "0"].map { Array($0.utf8) } + [payload]
                _ = try? cluster.client(1).connect().pipeline([request], timeoutMilliseconds: 10_000)
                let left = cluster.ask(node, "HPTTL \(target) FIELDS 1 f").elements?.first?.integer
                expect(left, near: 100_000, "the TTL of the field in \(target)")
            }
            cluster.ask(node, "XGROUP CREATE s:jobs g 0 MKSTREAM")
            cluster.ask(node, "XCFGSET s:jobs IDMP-DURATION 30")
            let ids = (0..<2).map { _ in cluster.ask(node, "XADD s:jobs IDMP shop 1 * f v").text ?? "" }
            cluster.expect(ids[0] == ids[1], "an idempotent entry is added twice")
            cluster.ask(node, "XREADGROUP GROUP g worker STREAMS s:jobs >")
            let words = cluster.ask(node, "XINFO STREAM s:jobs FULL").leaves
            let seen = words.firstIndex(of: "seen-time").flatMap { Int64(words[$0 + 1]) }
            expect(seen, near: node.machine.unixMilliseconds, "the consumer's time")
            cluster.ask(node, "XCLAIM s:jobs g worker 0 \(ids[0]) TIME \(node.machine.unixMilliseconds - 5000)")
            expect(idleMilliseconds(), near: 5000, "the idle time")
        }
    }

    @Test("The consistency reachable includes a holder whose clock is far behind") func reachableBesideSlowClock() {
        simulate(Layout(consistency: "reachable")) { cluster in
            cluster[3].allowedErrors.append((["this node's clock"], .max))
            cluster[3].machine.wallOffsetMilliseconds -= 3_600_000
            cluster.pass(milliseconds: 70_000)
            cluster.expect("SET k v", at: 1, gives: "OK")
            cluster.expect("GET k", at: 3, gives: "v")
        }
    }

    @Test(
        "A rate limit holds, and its tokens return on time, while NTP slews a clock", arguments: ["", "BUCKET 1"],
        [-5000, 5000])
    func slewedQuota(kind: String, milliseconds: Int64) {
        simulate(Layout(regions: [1])) { cluster in
            cluster.ask(cluster[1], "QUOTASET q 1 12 \(kind)")
            cluster[1].machine.slew(milliseconds: milliseconds)
            var admissions: [Int64] = []
            for _ in 0..<800 {
                let reply = cluster.ask(cluster[1], "QUOTATAKE 1 q")
                if reply.elements?.first?.integer == 0 { admissions.append(cluster.nowMilliseconds) }
                cluster.pass(milliseconds: 50)
            }
            let gaps = zip(admissions.dropFirst(), admissions).map { $0 - $1 }
            cluster.expect(
                gaps.count >= 3 && gaps.allSatisfy { 12_000...12_400 ~= $0 }, "tokens return after \(gaps) ms")
        }
    }

    @Test(
        "Wrong clocks before and after a restart refill no rate limit",
        arguments: [(0, 0, [150_000]), (0, 0, [150_000, -10_000]), (-55_000, 110_000, [])] as [(Int64, Int64, [Int64])])
    func quotaAfterRestart(errorMilliseconds: Int64, stepWhileDownMilliseconds: Int64, stepsMilliseconds: [Int64]) {
        simulate(Layout()) { cluster in
            func takes() -> Bool { cluster.ask(cluster[1], "QUOTATAKE 1 q AMOUNT 10").elements?.first?.integer == 0 }
            cluster.expectedErrors.append("clock")
            cluster[1].machine.wallOffsetMilliseconds += errorMilliseconds
            cluster.ask(cluster[1], "QUOTASET q 30 120")
            cluster.pass(milliseconds: 3000)
            let start = cluster.nowMilliseconds
            for node in cluster.nodes { cluster.ask(node, "QUOTATAKE 1 q AMOUNT 10") }
            cluster.stop(cluster[1])
            cluster[1].machine.wallOffsetMilliseconds += stepWhileDownMilliseconds
            cluster.start(cluster[1])
            cluster.awaitReady(cluster.nodes)
            cluster.expect(!takes(), "the restart has refilled the limit")
            for step in stepsMilliseconds {
                for node in cluster.nodes { node.machine.wallOffsetMilliseconds += step }
                cluster.pass(milliseconds: 3000)
                cluster.expect(!takes(), "the step has refilled the limit")
            }
            cluster.wait(milliseconds: 130_000) { takes() ? nil : "the tokens have not returned" }
            let waited = cluster.nowMilliseconds - start
            cluster.expect(waited >= 120_000, "the tokens have returned after \(waited) ms")
        }
    }

    @Test("A bucket refills after a restart while NTP slews the clock", arguments: [-8000, 8000])
    func slewedBucketAfterRestart(milliseconds: Int64) {
        simulate(Layout(regions: [1])) { cluster in
            cluster.ask(cluster[1], "QUOTASET q 10 600 BUCKET 10")
            cluster.ask(cluster[1], "QUOTATAKE 1 q AMOUNT 10")
            cluster.stop(cluster[1])
            cluster.start(cluster[1])
            cluster[1].machine.slew(milliseconds: milliseconds)
            cluster.wait(milliseconds: 70_000) {
                cluster.ask(cluster[1], "QUOTATAKE 1 q DRYRUN").elements?.first?.integer == 0 ? nil : "no token is back"
            }
        }
    }
}
