/// Backups beside copies of a node, dropped keyspaces and a failing store. See also `BackupWorkload`.
import A2Admin
import A2Base
import A2Options
import A2RESP
import A2RESPClient
import A2Simulator
import A2TestSupport
import Testing

@testable import A2Server
@testable import A2ServerParts

private let quick = ["backup-log-seconds=1"]
private let single = Layout(regions: [1], options: quick)
private let three = Layout(options: quick)

extension SimulatedCluster {
    /// Returns a Unix time in milliseconds between the writes before this call and those after it. Lets 200 ms pass.
    func moment() -> Int64 {
        pass(milliseconds: 100)
        defer { pass(milliseconds: 100) }
        return unixMilliseconds
    }

    @discardableResult
    func expectRestore(_ flags: String = "", _ line: String, gives expected: String) -> JSONValue {
        let target = addSpareNode(mounting: store.copy())
        let report = restore(flags, on: target)
        expect(line, at: target.id, gives: expected)
        discard(target)
        return report
    }

    func expectBackupTool(_ line: String, succeeds: Bool = true, saying text: String) {
        let (isSuccess, output) = backup(line, on: self[1])
        expect(isSuccess == succeeds && output.contains(text), "a2 backup \(line) says \(output)")
    }

    func awaitFinding(_ code: String, at node: SimulatedNode, isPresent: Bool = true) {
        wait { ask(node, "A2.HEALTH").leaves.contains(code) == isPresent ? nil : "the finding \(code) is wrong" }
    }

    func storedObjects(_ prefix: String) -> [String] {
        store.disk.paths.filter { $0.hasPrefix("/store/" + prefix) }
    }
}

@Suite(.longRunning, .needsDebugBuild) struct BackupTests {
    @Test("Every offered time restores exactly, across crashes and a failing store") func workload() {
        var layout = Layout(copies: 2, hasKeyspace: true, hasSmallLimits: true, hasSecret: true)
        layout.options = quick
        simulate(layout) { cluster in
            cluster.serving([.backups], thinkMilliseconds: 200) {
                cluster.pass(milliseconds: 3000)
                cluster.crash([cluster[2]], losesPower: true)
                cluster.pass(milliseconds: 3000)
            }
        }
    }

    @Test("A backup does not claim the partitions that left and came back between two shipments") func roundTrip() {
        simulate(Layout(regions: [2], copies: 1, options: ["backup-log-seconds=40"])) { cluster in
            func weigh(_ weight: Int) {
                cluster.ask(cluster[2], "CONFIG SET weight \(weight)")
                cluster.pass(milliseconds: 1000)
                cluster.awaitPlacement()
            }
            weigh(0)
            cluster.scheduleBackups()
            cluster.pass(milliseconds: 2000)
            cluster.store.trouble = (.away, 2)
            weigh(100)
            let time = cluster.moment()
            weigh(0)
            cluster.pass(milliseconds: 130_000)
            let periods = cluster.restorablePeriods(in: cluster.store)
            cluster.expect(!periods.contains { $0 ~= time }, "a time without half of the keys is offered")
            cluster.expect(periods.contains { $0.upperBound > time }, "no later time is offered")
        }
    }

    @Test("A restart leaves no gap") func restart() {
        simulate(single) { cluster in
            cluster.scheduleBackups()
            cluster.store.trouble = (.away, nil)
            cluster.ask(cluster[1], "SET k before")
            let time = cluster.moment()
            cluster.ask(cluster[1], "SET k after")
            cluster.crash([cluster[1]], losesPower: true) { cluster.store.trouble = nil }
            cluster.awaitBackup()
            cluster.expect(cluster.restorablePeriods(in: cluster.store).count == 1, "there is a gap")
            cluster.expectRestore("--until \(time)", "GET k", gives: "before")
        }
    }

    @Test("The shipped log includes a write of megabytes, and what follows it") func largeWrite() {
        simulate(single) { cluster in
            cluster.ask(cluster[1], "CONFIG SET snapshot-after-bytes 1gb")
            cluster.scheduleBackups()
            _ = cluster.ask(
                cluster[1], [["SET", "large", String(repeating: "v", count: 2_500_000)], ["SET", "k", "after"]])
            let time = cluster.moment()
            cluster.awaitBackup()
            cluster.expectRestore("--until \(time)", "EXISTS large k", gives: "2")
        }
    }

    @Test("A dropped keyspace is kept until it is shipped, or leaves a gap", arguments: [false, true])
    func droppedKeyspace(isCrowded: Bool) {
        var layout = Layout(regions: [1], hasKeyspace: true, options: quick)
        if isCrowded { layout.options.append("snapshot-keep-disk-percent=1") }
        simulate(layout) { cluster in
            let disk = cluster[1].machine.disk
            if isCrowded { disk.capacityBytes = 20 * disk.usedBytes + (20 << 20) }
            cluster.scheduleBackups()
            cluster.pass(milliseconds: 1500)
            cluster.store.trouble = (.away, nil)
            cluster.ask(cluster[1], "INCRBY s:k 100")
            let time = cluster.moment()
            cluster.ask(cluster[1], "A2.KEYSPACE DROP s")
            cluster.pass(milliseconds: 3000)
            cluster.store.trouble = nil
            cluster.awaitBackup()
            if isCrowded {
                cluster.expectBackupTool("verify /store --until \(time)", succeeds: false, saying: "in a gap")
            } else {
                cluster.expectRestore("--until \(time)", "GET s:k", gives: "100")
            }
            cluster.wait { disk.paths.first { $0.hasPrefix("/data/strong/") } }
        }
    }

    @Test("A node without a vote hides no gap of a keyspace that it has not seen", arguments: [false, true])
    func nonVoter(restarts: Bool) {
        simulate(Layout(regions: [2], options: quick + ["snapshot-keep-disk-percent=1"])) { cluster in
            let disk = cluster[1].machine.disk
            disk.capacityBytes = 20 * disk.usedBytes + (20 << 20)
            cluster.scheduleBackups()
            cluster.pass(milliseconds: 1500)
            cluster.store.trouble = (.away, nil)
            cluster.pass(milliseconds: 1500)
            cluster.expect("A2.KEYSPACE CREATE s PREFIX s: VOTERS 1", at: 1, gives: "OK")
            cluster.ask(cluster[1], "SET s:k v")
            let time = cluster.moment()
            cluster.ask(cluster[1], "A2.KEYSPACE DROP s")
            cluster.pass(milliseconds: 4000)
            if restarts { cluster.crash([cluster[2]], losesPower: false) }
            cluster.store.trouble = nil
            cluster.awaitBackup()
            cluster.expectBackupTool("verify /store --until \(time)", succeeds: false, saying: "in a gap")
        }
    }

    @Test(
        "The first time that is offered after the end of a lacking member's keyspace can be restored",
        arguments: [0, 250, 500, 750])
    func endDuringShipment(delayMilliseconds: Int) {
        simulate(Layout(regions: [2], options: quick)) { cluster in
            cluster.scheduleBackups()
            cluster.store.trouble = (.away, 1)
            cluster.expect("A2.KEYSPACE CREATE s PREFIX s: VOTERS 1", at: 1, gives: "OK")
            cluster.ask(cluster[1], "SET s:k v")
            cluster.pass(milliseconds: 3000 + delayMilliseconds)
            cluster.ask(cluster[1], "A2.KEYSPACE DROP s")
            cluster.pass(milliseconds: 8000)
            let store = cluster.store.copy()
            let periods = cluster.restorablePeriods(in: store)
            guard periods.count == 2 else { return cluster.fail("the store offers \(periods)") }
            cluster.restore("--until \(periods[1].lowerBound)", on: cluster.addSpareNode(mounting: store))
        }
    }

    @Test("No backup covers a past of which a young keyspace has dropped its history", arguments: [false, true])
    func youngKeyspace(restarts: Bool) {
        let options = quick + ["snapshot-keep=1", "snapshot-keep-hours=0", "snapshot-after-bytes=1gb"]
        simulate(Layout(regions: [1], hasSmallLimits: true, options: options)) { cluster in
            cluster.scheduleBackups()
            cluster.store.trouble = (.away, nil)
            cluster.ask(cluster[1], "A2.KEYSPACE CREATE s PREFIX s:")
            cluster.ask(cluster[1], "SET s:k early")
            let time = cluster.moment()
            for _ in 0..<40 {
                cluster.ask(cluster[1], "SET s:k " + String(repeating: "v", count: 8000))
                cluster.pass(milliseconds: 200)
            }
            if restarts { cluster.crash([cluster[1]], losesPower: false) { cluster.store.trouble = nil } }
            cluster.store.trouble = nil
            cluster.awaitBackup()
            cluster.expectBackupTool("verify /store --until \(time)", succeeds: false, saying: "in a gap")
        }
    }

    @Test("No time is offered at which only empty logs of a keyspace are backed up") func emptyLogs() {
        func isSegment(_ path: String) -> Bool { path.hasPrefix("/data/strong/") && path.contains("/log/0") }
        simulate(three) { cluster in
            cluster.scheduleBackups()
            let paths = cluster.nodes.flatMap(cluster.paths)
            for path in paths { path.delayMicroseconds = 10_000 }
            cluster.ask(cluster[1], "A2.KEYSPACE CREATE s PREFIX s:")
            // A voter's log begins with a promise, and the cut keeps the first election from ending.
            while !cluster.nodes.flatMap(\.machine.disk.paths).contains(where: isSegment) {
                cluster.pass(milliseconds: 1)
            }
            var time: Int64 = 0
            cluster.cutting(paths) {
                cluster.pass(milliseconds: 1500)
                time = cluster.moment()
                cluster.pass(milliseconds: 2500)
            }
            cluster.awaitBackup()
            cluster.expectBackupTool("verify /store --until \(time)", succeeds: false, saying: "in a gap")
        }
    }

    @Test("The times around a conversion can be restored, also if a member dies before its cleanup") func conversion() {
        simulate(three) { cluster in
            cluster.ask(cluster[1], "MSET v:k 1 v:gone 1")
            cluster.scheduleBackups()
            cluster.onProbe = { node, name in
                if node.id == 3, name == "a member has learned how a conversion ends" { node.process?.setPaused(true) }
            }
            let join = cluster.concurrently { cluster.client(1).call("A2.KEYSPACE ADOPT v PREFIX v:") }
            cluster.pass(milliseconds: 1000)
            let during = cluster.moment()
            cluster.wait { cluster[1].hasLogged("has adopted") ? nil : "the adoption does not end" }
            cluster[3].process?.kill()
            join()
            for line in ["INCR v:k", "DEL v:gone"] { cluster.ask(cluster[1], line) }
            cluster.awaitBackup()
            cluster.expectRestore("--until \(during)", "MGET v:k v:gone", gives: "1 1")
            let report = cluster.expectRestore("", "EXISTS v:k v:gone", gives: "1")
            cluster.expect(report["lacks"]?.listItems.count == 1, "the dead node is not named")
        }
    }

    @Test("A release is restored whole although the clocks of the holders differ", arguments: [1, 2])
    func releaseBetweenClocks(early: Int) {
        simulate(Layout(regions: [2], copies: 1)) { cluster in
            let keys = (0..<20).map { "v:\($0)" }
            cluster[early].machine.wallOffsetMilliseconds += 450
            for key in keys { cluster.ask(cluster[1], "INCR " + key) }
            cluster.scheduleBackups()
            cluster.ask(cluster[1], "A2.KEYSPACE ADOPT v PREFIX v: FORCE")
            cluster.pass(milliseconds: 2000)
            cluster.ask(cluster[1], "A2.KEYSPACE RELEASE v")
            let time = cluster.moment()
            cluster.pass(milliseconds: 1000)
            cluster.awaitBackup()
            cluster.expectRestore(
                "--until \(time)", "MGET " + keys.joined(separator: " "),
                gives: keys.map { _ in "1" }.joined(separator: " "))
        }
    }

    @Test("An upload that arrives after its retry breaks nothing") func lateUpload() {
        simulate(single) { cluster in
            cluster.scheduleBackups()
            cluster.writing(at: 1, everyMilliseconds: 100, { _ in ["INCR n"] }) {
                for trouble in [(SimStore.Trouble.late, Int?.none), nil] {
                    cluster.store.trouble = trouble
                    cluster.pass(milliseconds: 5000)
                }
                cluster.store.completeLateUploads()
            }
            cluster.awaitBackup()
            cluster.expectRestore("", "GET n", gives: cluster.ask(cluster[1], "GET n").leaves[0])
        }
    }

    @Test("Retention runs in a full store, and prune spares the latest time") func fullStore() {
        simulate(single) { cluster in
            let run = "run --node \(cluster[1].machine.host):6379"
            cluster.scheduleBackups()
            for _ in 0..<3 { cluster.expectBackupTool(run, saying: "complete") }
            cluster.pass(milliseconds: 4000)
            cluster.store.trouble = (.full, nil)
            cluster.expectBackupTool(run, succeeds: false, saying: "No space")
            cluster.expectBackupTool("prune /store --keep 1s --dry-run", saying: "Would delete 3 backups")
            let latest = cluster.storedObjects("full/").max()?.split(separator: "/").last ?? ""
            cluster.expectBackupTool("prune /store --backup \(latest) --yes", succeeds: false, saying: "latest time")
            cluster.ask(cluster[1], "CONFIG SET backup-keep-seconds 1")
            cluster.awaitBackup()
        }
    }

    @Test("A store that refuses deletions still gets full backups") func refusedDeletion() {
        simulate(single) { cluster in
            let run = "run --node \(cluster[1].machine.host):6379"
            cluster.scheduleBackups()
            for _ in 0..<3 { cluster.expectBackupTool(run, saying: "complete") }
            cluster.pass(milliseconds: 4000)
            cluster.store.keepsObjects = true
            cluster.ask(cluster[1], "CONFIG SET backup-keep-seconds 1")
            cluster.expectBackupTool(run, saying: "complete")
            cluster.wait { cluster[1].hasLogged("a step of the backup has failed") ? nil : "no deletion has failed" }
        }
    }

    @Test("A node that was started from a snapshot sends nothing until it is told to") func staging() {
        simulate(single) { cluster in
            cluster.scheduleBackups()
            let copy = cluster.addSpareNode(mounting: cluster.store)
            for line in [
                "save --node \(cluster[1].machine.host):6379 -o /tmp/s.a2s",
                "restore /tmp/s.a2s --data-dir /data --node-id \(copy.id)",
            ] {
                cluster.expect(
                    cluster.run(.snapshot, line, on: copy, main: SnapshotMain.run).isSuccess, line + " fails")
            }
            cluster.start(copy)
            cluster.awaitFinding("backup-held", at: copy)
            let joiner = cluster.addSpareNode(mounting: cluster.store)
            joiner.options.append("peer=\(copy.machine.host):16379")
            cluster.start(joiner)
            cluster.pass(milliseconds: 10_000)
            cluster.expect(cluster.storedObjects("full/").count == 1, "the copy has sent a backup")
            cluster.expectBackupTool("run --node \(copy.machine.host):6379", saying: "complete")
            cluster.expect(cluster.storedObjects("full/").count == 3, "the copy has not sent its backups")
        }
    }

    @Test("A cloned volume is a fork, and no restore mixes its sides") func clone() {
        simulate(single) { cluster in
            cluster.scheduleBackups()
            let copy = cluster.addSpareNode(mounting: cluster.store)
            copy.options.append("node-id=1")
            let disk = cluster[1].machine.disk
            for folder in ["/data", "/data/log", "/data/snapshot"] {
                try? copy.machine.disk.makeDirectory(folder, permissions: 0)
            }
            for path in disk.paths { copy.machine.disk.setBytes(disk.bytes(of: path), of: path) }
            let original = cluster.storedObjects("full/")
            cluster.start(copy)
            cluster.ask(copy, "SET k copy")
            cluster.ask(cluster[1], "SET k original")
            cluster.awaitFinding("backup-fork", at: cluster[1])
            cluster.discard(copy)
            cluster.expectBackupTool("verify /store", succeeds: false, saying: "two machines")
            let id = cluster.storedObjects("full/").first { !original.contains($0) }?.split(separator: "/").last ?? ""
            cluster.expectRestore("--without \(id)", "GET k", gives: "original")
            cluster.expectBackupTool("prune /store --backup \(id) --yes", saying: "Deleted 1 backups")
            cluster.awaitFinding("backup-fork", at: cluster[1], isPresent: false)
        }
    }

    @Test("Both ways to restore keep budgets, spent rates and keyspaces", arguments: [false, true])
    func quotas(isIntoRunningNode: Bool) {
        simulate(Layout(hasKeyspace: true, options: quick)) { cluster in
            for line in ["QUOTASET stock 900 0", "QUOTASET rate 900 3600", "SET s:k strong"] {
                cluster.ask(cluster[1], line)
            }
            cluster.scheduleBackups()
            for node in cluster.members {
                for key in ["stock", "rate"] {
                    cluster.expect("QUOTATAKE 1 \(key) AMOUNT 100", at: node.id, gives: "0")
                }
            }
            cluster.awaitBackup()
            let target = cluster.addSpareNode(mounting: cluster.store.copy())
            cluster.restore("", on: target, isIntoRunningNode: isIntoRunningNode)
            let joiner = cluster.addSpareNode(mounting: SimStore())
            cluster.expect(cluster.ask(target, "GET s:k").text == "strong", "the strong key is lost")
            joiner.options.append("peer=\(target.machine.host):16379")
            cluster.start(joiner)
            cluster.awaitReady([joiner])
            cluster.pass(milliseconds: 3000)
            let left = ["stock", "rate"].map { Int(cluster.ask(target, "QUOTAGET \($0)").leaves.last ?? "") ?? 0 }
            // A node persists a little of a rate's usage in advance, so the restored rate may have fewer tokens left.
            cluster.expect(left[0] == 600 && 570...600 ~= left[1], "the quotas have \(left)")
        }
    }

    @Test("No restore brings back the lost share of a budget", arguments: [false, true])
    func writtenOffShare(isIntoRunningNode: Bool) {
        simulate(three) { cluster in
            for key in ["idle", "restocked"] { cluster.ask(cluster[1], "QUOTASET \(key) 90 0") }
            cluster.stop(cluster[3])
            cluster.replaceDisk(of: cluster[3])
            cluster.start(cluster[3])
            cluster.wait { cluster.ask(cluster[1], "GET restocked").text == "60" ? nil : "nothing is written off" }
            cluster.expect("INCRBY restocked 30", at: 1, gives: "90")
            cluster.pass(milliseconds: 5000)
            cluster.scheduleBackups()
            let target = cluster.addSpareNode(mounting: cluster.store.copy())
            cluster.restore("", on: target, isIntoRunningNode: isIntoRunningNode)
            cluster.expect("GET idle", at: target.id, gives: "60")
            cluster.expect("GET restocked", at: target.id, gives: "90")
        }
    }

    @Test("A restore that fails is reported by the cluster, and can be run again") func interruptedRestore() {
        simulate(single) { cluster in
            _ = cluster.ask(cluster[1], (0..<40).map { ["SET", "k\($0)", String(repeating: "v", count: 100_000)] })
            cluster.scheduleBackups()
            let target = cluster.addSpareNode(mounting: cluster.store.copy())
            target.options.append("maxmemory=3mb")
            cluster.start(target)
            cluster.awaitReady([target])
            let line = "restore /store --into \(target.machine.host):6379"
            cluster.expect(!cluster.backup(line, on: target).isSuccess, "the restore fits")
            cluster.awaitFinding("restore-incomplete", at: target)
            cluster.ask(target, "CONFIG SET maxmemory 1gb")
            cluster.expect(cluster.backup(line, on: target).isSuccess, "the second restore fails")
            cluster.expect("DBSIZE", at: target.id, gives: "40")
            cluster.awaitFinding("restore-incomplete", at: target, isPresent: false)
        }
    }

    @Test("A backup takes the intact copy of a voter's mirrored files", arguments: ["/voter", "/checkpoint"])
    func damagedMirror(suffix: String) {
        simulate(Layout(regions: [1], hasKeyspace: true)) { cluster in
            let disk = cluster[1].machine.disk
            cluster.ask(cluster[1], "SET s:k v")
            for path in disk.paths where path.hasSuffix(suffix) { disk.flipBit(at: 20, of: path) }
            cluster.scheduleBackups()
            let target = cluster.addSpareNode(mounting: cluster.store.copy())
            cluster.restore("", on: target)
            cluster.expect(cluster.ask(target, "GET s:k").text == "v", "the strong key is not restored")
        }
    }

    @Test("A restore brings back no share that was lost while another member is dead") func lostShareBesideDeadMember()
    {
        simulate(Layout(regions: [4], options: ["backup-log-seconds=1"])) { cluster in
            cluster.ask(cluster[1], "QUOTASET stock 1000 0")
            cluster.scheduleBackups()
            cluster.lose(cluster[1])
            cluster.replaceInTurn(from: cluster[2])
            cluster.ask(cluster[2], "QUOTAGET stock")
            cluster.pass(milliseconds: 5000)
            cluster.awaitBackup()
            let target = cluster.addSpareNode(mounting: cluster.store.copy())
            cluster.restore("", on: target)
            cluster.expect("GET stock", at: target.id, gives: cluster.ask(cluster[2], "GET stock").text ?? "")
        }
    }

    @Test("The backup of a node that was rolled back does not claim the time that it has lost") func rollback() {
        let layout = Layout(regions: [2], options: ["backup-log-seconds=1", "snapshot-keep-hours=24"])
        simulate(layout, mutation: ServerFaults.claimsLostHistory, symptom: "lacks node 2") { cluster in
            let node = cluster[2]
            cluster.ask(node, "SAVE")
            cluster.scheduleBackups()
            let snapshot = node.machine.disk.volumeSnapshot(seed: 1)
            cluster.store.trouble = (.away, nil)
            cluster.pass(milliseconds: SimulatedCluster.noticedRollbackMillisecondsMin)
            cluster.ask(node, "SET k v")
            cluster.pass(milliseconds: 1000)
            let time = cluster.unixMilliseconds
            cluster.restart(node) { node.machine.disk = snapshot }
            cluster.store.trouble = nil
            cluster.awaitBackup()
            cluster.pass(milliseconds: 10_000)
            let target = cluster.addSpareNode(mounting: cluster.store.copy())
            let report = cluster.restore("--until \(time)", on: target)
            cluster.expect(report["lacks"]?.listItems.count == 1, "the restore does not say that it lacks node 2")
            cluster.expect("GET k", at: target.id, gives: "v")
        }
    }
}
