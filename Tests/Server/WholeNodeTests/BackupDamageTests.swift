/// Damage in the store of the backups: a2 reports all of it, and none that is not there.
import A2RESP
import A2RESPClient
import A2Simulator
import A2TestSupport
import Testing

private let single = Layout(regions: [1], options: ["backup-log-seconds=1"])
private let three = Layout(options: single.options)

@Suite(.longRunning, .needsDebugBuild) struct BackupDamageTests {
    @Test("A node finds its damaged object, and a restore uses the other copies") func damage() {
        simulate(three) { cluster in
            cluster.scheduleBackups()
            cluster.ask(cluster[2], "SET k kept")
            cluster.awaitBackup()
            let path = cluster.storedObjects("log/").last { $0.hasSuffix("/2") && $0.contains("-2-") } ?? ""
            cluster.store.put(cluster.store.disk.bytes(of: path)?.reversed(), at: path)
            cluster.expectRestore("", "GET k", gives: "kept")
            cluster.expectBackupTool("verify /store", succeeds: false, saying: "is damaged, but can restore")
            cluster.expectBackupTool("run --node \(cluster[1].machine.host):6379", saying: "complete")
            cluster.wait {
                cluster.hasFinding("backup-incomplete", about: "check", at: cluster[2]) ? nil : "no finding"
            }
        }
    }

    @Test("A backup that is deleted while its node reads it is not reported as damaged") func deletedDuringCheck() {
        simulate(single) { cluster in
            cluster.scheduleBackups()
            cluster.pass(milliseconds: 100_000)
            let first = cluster.storedObjects("")
            cluster.store.trouble = (.slow, nil)
            cluster.ask(cluster[1], "A2.RECORDS SET backup-request second")
            cluster.wait { cluster[1].log.count { $0.contains("full backup sent") } == 2 ? nil : "no backup is sent" }
            cluster.pass(milliseconds: 15_000)
            for path in first { cluster.store.put(nil, at: path) }
            cluster.store.trouble = nil
            cluster.pass(milliseconds: 3000)
            cluster.expect(!cluster[1].hasLogged("is damaged"), "the node reports damage")
        }
    }

    @Test("A backup whose first index cannot be written does not look damaged") func unwrittenIndex() {
        simulate(single) { cluster in
            cluster.scheduleBackups()
            cluster.onProbe = { _, name in
                if name.hasSuffix("is stored, and its index is not"), name.hasPrefix("a shipment") {
                    cluster.store.trouble = (.away, nil)
                }
            }
            cluster.ask(cluster[1], "A2.RECORDS SET backup-request second")
            for _ in 0..<150 {
                cluster.pass(milliseconds: 100)
                cluster.store.trouble = nil
            }
            cluster.onProbe = nil
            let output = cluster.backup("list /store", on: cluster.addSpareNode(mounting: cluster.store.copy())).output
            cluster.expect(!output.contains("is missing"), "a backup looks damaged: \(output)")
            cluster.awaitBackup()
        }
    }

    @Test("A changed bit anywhere in an object is reported as damage") func changedBit() {
        simulate(single) { cluster in
            cluster.scheduleBackups()
            cluster.ask(cluster[1], "SET k v")
            cluster.awaitBackup()
            let path = cluster.storedObjects("full/")[0]
            let intact = cluster.store.disk.bytes(of: path) ?? []
            let reader = cluster.addSpareNode(mounting: cluster.store.copy())
            // The kind, the offset and the path of the first part come first.
            for place in [4, 5, 14] + Array(stride(from: 30, to: intact.count, by: intact.count / 12)) {
                var damaged = intact
                damaged[place] ^= 1
                reader.machine.store?.put(damaged, at: path)
                let (isSuccess, output) = cluster.backup("restore /store -o /tmp/r.a2s", on: reader)
                cluster.expect(!isSuccess && output.contains("is damaged"), "byte \(place): \(output)")
            }
        }
    }
}
