/// Clocks that are ahead, and clocks that are set while nodes run.
import A2RESP
import A2RESPClient
import A2Simulator
import A2TestSupport
import Testing

@testable import A2Server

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

    @Test("Readings of clocks that a pause has delayed shorten no lock", arguments: [0, 2000])
    func delayedReading(millisecondsAfterPause: Int) {
        simulate(Layout(hasKeyspace: true)) { cluster in
            // The delay keeps the answer to a ping on its way when the pause begins.
            cluster.delaying(cluster.paths(cluster[1]), microseconds: 550_000) {
                cluster.pass(milliseconds: 3000)
                cluster[1].process?.setPaused(true)
                cluster.pass(milliseconds: 4000)
                cluster[1].process?.setPaused(false)
                cluster.pass(milliseconds: 600)
            }
            cluster.pass(milliseconds: millisecondsAfterPause)
            let names = ["a", "b", "c"]
            for name in names {
                cluster.ask(cluster[1], "A2.KEYSPACE CREATE \(name) PREFIX \(name):")
                cluster.ask(cluster[1], "SET \(name):lock me PX 10000")
            }
            cluster.pass(milliseconds: 8000)
            for name in names { cluster.expect("GET \(name):lock", at: 1, gives: "me") }
        }
    }

    @Test("A delay that is present at an election shortens no lock", arguments: [false, true])
    func delayedElection(hasNewLinks: Bool) {
        simulate(Layout(hasKeyspace: true)) { cluster in
            let others = [cluster[2], cluster[3]]
            var setMilliseconds: Int64 = 0
            cluster.delaying(others.map { cluster.network.path(from: $0.id, to: 1) }, microseconds: 1_400_000) {
                for other in others where hasNewLinks { cluster.network.resetConnections(between: other.id, and: 1) }
                cluster.pass(milliseconds: 20_000)
                cluster.ask(cluster[1], "A2.KEYSPACE CREATE a PREFIX a:")
                setMilliseconds = cluster.nowMilliseconds
                cluster.ask(cluster[1], "SET a:lock me PX 30000")
            }
            cluster.pass(milliseconds: Int(setMilliseconds + 29_500 - cluster.nowMilliseconds))
            cluster.expect("GET a:lock", at: 1, gives: "me")
        }
    }

    @Test(
        "A wrong clock behind slow links changes a TTL by at most their round trip",
        arguments: [-45_000, -1200, 1200, 45_000])
    func wrongClockBehindSlowLinks(milliseconds: Int64) {
        simulate(Layout(hasKeyspace: true)) { cluster in
            cluster.expectedErrors.append("clock")
            let others = [cluster[2], cluster[3]]
            var start: Int64 = 0
            var end: Int64 = 0
            cluster[1].machine.wallOffsetMilliseconds += milliseconds
            cluster.delaying(others.map { cluster.network.path(from: $0.id, to: 1) }, microseconds: 1_400_000) {
                for other in others { cluster.network.resetConnections(between: other.id, and: 1) }
                cluster.pass(milliseconds: 20_000)
                cluster.ask(cluster[1], "A2.KEYSPACE CREATE a PREFIX a:")
                cluster.ask(cluster[1], "SET a:first 1")
                start = cluster.nowMilliseconds
                cluster.ask(cluster[1], "SET a:lock me PX 30000")
                end = cluster.nowMilliseconds
            }
            cluster.pass(milliseconds: Int(start + 30_000 - 1500 - cluster.nowMilliseconds))
            cluster.expect("GET a:lock", at: 2, gives: "me")
            cluster.pass(milliseconds: Int(end + 30_000 + 1500 - cluster.nowMilliseconds))
            cluster.expect("EXISTS a:lock", at: 2, gives: "0")
        }
    }

    @Test("An election beside a slow clock changes no TTL, although the log has been idle since before a restart")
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
                    cluster.expect(abs(error) < 500, "the TTL of \(key) is off by \(error) ms")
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

    @Test("A new owner whose clock is slow follows the majority, although it has just heard only one other clock")
    func electionAfterTie() {
        simulate(Layout(hasKeyspace: true)) { cluster in
            cluster.expectedErrors.append("this node's clock")
            cluster.ask(cluster[2], "A2.KEYSPACE OWNER s 2")
            cluster.ask(cluster[2], "SET s:lock me PX 600000")
            let end = cluster.nowMilliseconds + 600_000
            cluster.pass(milliseconds: 20_000)
            cluster.stop(cluster[1])
            cluster[1].machine.wallOffsetMilliseconds -= 3_600_000
            cluster.stop(cluster[3])
            cluster.start(cluster[1])
            cluster.pass(milliseconds: 6000)
            cluster.start(cluster[3])
            cluster.pass(milliseconds: 1000)
            cluster.ask(cluster[2], "A2.KEYSPACE OWNER s 1")
            let error = (cluster.ask(cluster[2], "PTTL s:lock").integer ?? 0) - (end - cluster.nowMilliseconds)
            cluster.expect(abs(error) < 500, "the TTL is off by \(error) ms")
            cluster[1].machine.wallOffsetMilliseconds += 3_600_000
        }
    }

    @Test(
        "An owner that has only ever heard one other clock ends no lock early, whichever of the two is wrong",
        arguments: [-3_600_000, -20_000, 20_000], [false, true])
    func electionInTie(errorMilliseconds: Int64, losesOwner: Bool) {
        simulate(Layout(hasKeyspace: true)) { cluster in
            var ends: [String: Int64] = [:]
            func lock(_ key: String) {
                cluster.ask(cluster[2], "SET \(key) me PX 100000")
                ends[key] = cluster.nowMilliseconds + 100_000
            }
            func checkLocks() {
                for (key, end) in ends.sorted(by: <) {
                    // A clock that is later than the last write may be the right one.
                    var lateMax = key == "s:old" && errorMilliseconds == -20_000 ? -errorMilliseconds : 0
                    // The next owner may count from the moment at which it has received the last entry.
                    if losesOwner, abs(errorMilliseconds) == 20_000 { lateMax += 3000 }
                    let error = (cluster.ask(cluster[2], "PTTL \(key)").integer ?? 0) - (end - cluster.nowMilliseconds)
                    cluster.expect(-500...lateMax + 500 ~= error, "the TTL of \(key) is off by \(error) ms")
                }
            }
            cluster.expectedErrors.append("clock")
            cluster.ask(cluster[2], "A2.KEYSPACE OWNER s 2")
            lock("s:old")
            cluster.pass(milliseconds: 40_000)
            for id in [1, 3] { cluster.stop(cluster[id]) }
            cluster[1].machine.wallOffsetMilliseconds += errorMilliseconds
            cluster.start(cluster[1])
            cluster.pass(milliseconds: 6000)
            cluster.ask(cluster[2], "A2.KEYSPACE OWNER s 1")
            lock("s:new")
            cluster.ask(cluster[2], "A2.KEYSPACE OWNER s AUTO")
            checkLocks()
            if losesOwner { cluster[1].process?.kill() }
            cluster.start(cluster[3])
            cluster.pass(milliseconds: 10_000)
            checkLocks()
            if errorMilliseconds == -20_000, !losesOwner {
                cluster.expect(cluster.nodes.contains { $0.hasLogged("that much late") }, "no log names the late TTL")
            }
            cluster.ask(cluster[2], "A2.KEYSPACE OWNER s 3")
            cluster.pass(milliseconds: 5000)
            checkLocks()
            cluster.ask(cluster[2], "DEL s:old s:new")
            cluster.wait(milliseconds: 120_000) {
                cluster.pass(milliseconds: 5000)
                let time = cluster.ask(cluster[2], "XADD s:stream * a b").text?.split(separator: "-").first
                let lag = cluster[2].machine.unixMilliseconds - (time.flatMap { Int64($0) } ?? 0)
                return abs(lag) < 500 ? nil : "the time of a keyspace without TTLs lags by \(lag) ms"
            }
            cluster[1].machine.wallOffsetMilliseconds -= errorMilliseconds
            if losesOwner { cluster.start(cluster[1]) }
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

    @Test("When all clocks are set, the owner's log says what that has done to the TTLs", arguments: [-20_000, 20_000])
    func accountOfStep(milliseconds: Int64) {
        simulate(Layout(hasKeyspace: true)) { cluster in
            cluster.expectedErrors.append("clock")
            cluster.makeOwner(1)
            cluster.ask(cluster[1], "SET s:lock me PX 100000")
            let end = cluster.nowMilliseconds + 100_000
            cluster.pass(milliseconds: 5000)
            for node in cluster.nodes { node.machine.wallOffsetMilliseconds += milliseconds }
            cluster.pass(milliseconds: 15_000)
            let lost = end - cluster.nowMilliseconds - (cluster.ask(cluster[1], "PTTL s:lock").integer ?? 0)
            let claim = cluster[1].log.last { $0.contains("the time of strong keyspace") } ?? "nothing"
            cluster.expect(
                abs(lost) < 500 && claim.contains("keep their lengths"),
                "the TTL has lost \(lost) ms, and the log says \(claim)")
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

    @Test("A write with the consistency reachable does not wait for a holder whose clock is far behind")
    func reachableBesideSlowClock() {
        simulate(Layout(consistency: "reachable")) { cluster in
            cluster[3].allowedErrors.append((["this node's clock"], .max))
            cluster[3].machine.wallOffsetMilliseconds -= 3_600_000
            // For a minute the node still follows the time that its peers have confirmed.
            cluster.pass(milliseconds: 70_000)
            cluster.expect("SET k v", at: 1, gives: "OK")
            cluster.expect("GET k", at: 2, gives: "v")
            cluster.expect("GET k", at: 3, gives: "NOQUORUM")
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
