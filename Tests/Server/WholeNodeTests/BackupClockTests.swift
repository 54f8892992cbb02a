/// Backups beside clocks that are wrong or set.
import A2Base
import A2Options
import A2RESP
import A2RESPClient
import A2Simulator
import A2TestSupport
import Testing

private let single = Layout(regions: [1], options: ["backup-log-seconds=1"])
private let three = Layout(options: ["backup-log-seconds=1"])

@Suite(.longRunning, .needsDebugBuild) struct BackupClockTests {
    @Test("A clock that jumps deletes and hides no backup", arguments: [single, three], [8 * 86_400_000, -3_600_000])
    func clockJump(layout: Layout, milliseconds: Int64) {
        simulate(layout) { cluster in
            cluster.expectedErrors.append("clock")
            cluster.scheduleBackups()
            cluster.ask(cluster[1], "SET k before")
            let time = cluster.moment()
            for _ in 0..<2 {
                cluster.expectBackupTool("run --node \(cluster[1].machine.host):6379", saying: "complete")
            }
            let machine = cluster.pick(cluster.members).machine
            for step in [milliseconds, -milliseconds] {
                machine.wallOffsetMilliseconds += step
                cluster.pass(milliseconds: 17_000)
            }
            cluster.ask(cluster[1], "SET k after")
            cluster.awaitBackup()
            cluster.expectRestore("--until \(time)", "GET k", gives: "before")
            cluster.expectRestore("", "GET k", gives: "after")
        }
    }

    @Test(
        "A clock that jumps while the store is away does not move the cut of earlier or later times",
        arguments: [(single, 3_600_000), (three, 3_600_000), (three, -3_600_000)] as [(Layout, Int64)])
    func clockJumpInOutage(layout: Layout, milliseconds: Int64) {
        simulate(layout) { cluster in
            cluster.expectedErrors.append("clock")
            cluster.scheduleBackups()
            cluster.pass(milliseconds: 2000)
            cluster.store.trouble = (.away, nil)
            cluster.pass(milliseconds: 2000)
            cluster.ask(cluster[1], "SET k before")
            let beforeJump = cluster.moment()
            cluster.ask(cluster[1], "SET k between")
            cluster.pass(milliseconds: 1500)
            cluster[1].machine.wallOffsetMilliseconds += milliseconds
            cluster.pass(milliseconds: 1500)
            let afterJump = cluster.moment()
            cluster.store.trouble = nil
            cluster.pass(milliseconds: 5000)
            cluster.expectRestore("--until \(beforeJump)", "GET k", gives: "before")
            cluster.expectRestore("--until \(afterJump)", "GET k", gives: "between")
        }
    }

    @Test(
        "After all clocks were set back, the latest time restores every write that has been shipped",
        arguments: [false, true], [false, true])
    func allClocksSetBack(keepsWriting: Bool, losesMember: Bool) {
        simulate(Layout(hasKeyspace: true, options: ["backup-log-seconds=2"])) { cluster in
            cluster.expectedErrors.append("clock")
            cluster.scheduleBackups()
            var counts: [Int] = []
            func passSecond(writes: Bool) {
                if writes { for key in ["s:count", "count"] { cluster.ask(cluster[1], "INCR \(key)") } }
                counts.append((counts.last ?? 0) + (writes ? 1 : 0))
                cluster.pass(milliseconds: 1000)
            }
            for _ in 0..<25 { passSecond(writes: true) }
            if losesMember { cluster.stop(cluster[3]) }
            for _ in 0..<3 { passSecond(writes: true) }
            for node in cluster.nodes { node.machine.wallOffsetMilliseconds -= 15_000 }
            // Each copy of the store, with the count of five seconds before it was taken.
            var stores: [(store: SimStore, countMin: Int)] = []
            for _ in 0..<24 {
                passSecond(writes: keepsWriting)
                stores.append((cluster.store.copy(), counts[counts.count - 5]))
            }
            for (second, (store, countMin)) in stores.enumerated() {
                let target = cluster.addSpareNode(mounting: store)
                _ = cluster.restore("", on: target)
                for key in ["s:count", "count"] {
                    let count = cluster.ask(target, "GET \(key)").text.flatMap { Int($0) } ?? 0
                    cluster.expect(count >= countMin, "\(second) s after the step, \(key) is \(count) of \(countMin)")
                }
                cluster.discard(target)
            }
            if losesMember { cluster.start(cluster[3]) }
        }
    }

    @Test(
        "Each time around a step of all clocks restores exactly the earlier writes, or the restore reports the step",
        arguments: [-20_000, 20_000], [false, true])
    func timesAroundStep(stepMilliseconds: Int64, losesMember: Bool) {
        simulate(Layout(hasKeyspace: true)) { cluster in
            cluster.expectedErrors.append("clock")
            cluster.scheduleBackups()
            if losesMember { cluster.stop(cluster[3]) }
            cluster.pass(milliseconds: 25_000)
            var times: [Int64] = []
            for count in 1...16 {
                if count == 12 { for node in cluster.nodes { node.machine.wallOffsetMilliseconds += stepMilliseconds } }
                for key in ["s:count", "count"] { cluster.ask(cluster[1], "INCR \(key)") }
                times.append(cluster.moment())
                cluster.pass(milliseconds: 300)
            }
            // After a step back, the backups reach these times again.
            cluster.pass(milliseconds: 30_000)
            let store = cluster.store.copy()
            for (index, time) in times.enumerated() {
                let target = cluster.addSpareNode(mounting: store)
                let uncertainty = cluster.restore("--until \(time)", on: target)["uncertainty-ms"]?.int64 ?? 0
                let counts = cluster.ask(target, "MGET s:count count").leaves
                cluster.expect(
                    counts.allSatisfy { $0 == "\(index + 1)" } || uncertainty >= abs(stepMilliseconds),
                    "write \(index + 1) is restored as \(counts), with an uncertainty of \(uncertainty) ms")
                cluster.discard(target)
            }
            if losesMember { cluster.start(cluster[3]) }
        }
    }

    @Test("A step of one clock, after one of all clocks, moves no cut") func secondStep() {
        simulate(Layout(hasKeyspace: true)) { cluster in
            cluster.expectedErrors.append("clock")
            cluster.scheduleBackups()
            cluster.ask(cluster[1], "SET s:count 0")
            cluster.pass(milliseconds: 15_000)
            for node in cluster.nodes { node.machine.wallOffsetMilliseconds -= 10_000 }
            cluster.pass(milliseconds: 35_000)
            var times: [Int64] = []
            for count in 1...8 {
                if count == 4 { cluster[3].machine.wallOffsetMilliseconds -= 10_000 }
                cluster.pass(milliseconds: 1000)
                cluster.ask(cluster[1], "INCR s:count")
                times.append(cluster.moment() - 10_000)
                cluster.pass(milliseconds: 500)
            }
            cluster.pass(milliseconds: 9000)
            for (index, time) in times.enumerated() {
                cluster.expectRestore("--until \(time)", "GET s:count", gives: "\(index + 1)")
            }
        }
    }

    @Test("The times before a step back stay restorable around a full backup") func fullBackupBeforeStep() {
        simulate(Layout()) { cluster in
            cluster.expectedErrors.append("clock")
            cluster.scheduleBackups()
            cluster.pass(milliseconds: 15_000)
            cluster.ask(cluster[1], "SET k v")
            let time = cluster.moment()
            cluster.expectBackupTool("run --node \(cluster[1].machine.host):6379", saying: "complete")
            cluster.pass(milliseconds: 22_000)
            for node in cluster.nodes { node.machine.wallOffsetMilliseconds -= 3_600_000 }
            cluster.pass(milliseconds: 15_000)
            for later: Int64 in [0, 1000, 4000] {
                cluster.expectRestore("--until \(time + later)", "GET k", gives: "v")
            }
        }
    }

    @Test("A node that starts with a wrong clock beside one peer does not date a backup by it")
    func tiedClocks() {
        simulate(three) { cluster in
            cluster.expectedErrors.append("clock")
            let start = cluster.unixMilliseconds
            cluster.scheduleBackups()
            cluster.crash([cluster[3]], losesPower: false) {
                cluster.stop(cluster[2])
                cluster[2].machine.wallOffsetMilliseconds -= 3_600_000
                cluster.start(cluster[2])
                cluster.pass(milliseconds: 12_000)
            }
            cluster.pass(milliseconds: 5000)
            cluster[2].machine.wallOffsetMilliseconds += 3_600_000
            cluster.awaitBackup()
            let first = cluster.restorablePeriods(in: cluster.store.copy()).first?.lowerBound ?? 0
            cluster.expect(first >= start, "a time \(start - first) ms before the first backup is offered")
        }
    }

    @Test("Each log is cut by its own clock, and the restore says that the clocks differed") func slowClock() {
        simulate(three) { cluster in
            cluster[3].machine.wallOffsetMilliseconds = -5000
            cluster.scheduleBackups()
            cluster.ask(cluster[3], "SET k before")
            let time = cluster.moment()
            cluster.pass(milliseconds: 2000)
            cluster.ask(cluster[3], "FLUSHALL")
            cluster.awaitBackup()
            let report = cluster.expectRestore("--until \(time)", "GET k", gives: "before")
            cluster.expect((report["uncertainty-ms"]?.int64 ?? 0) > 4900, "the restore reports \(report.text)")
        }
    }
}
