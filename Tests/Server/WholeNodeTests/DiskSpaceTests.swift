/// A node frees its full disk without help from outside.
import A2Admin
import A2RESP
import A2RESPClient
import A2Simulator
import A2TestSupport
import Testing

@Suite(.longRunning, .needsDebugBuild) struct DiskSpaceTests {
    @Test("A node starts on a disk that has no room even for its process id") func start() {
        simulate(Layout(regions: [1])) { cluster in
            cluster.expectedErrors += ["No space left", "the disk is full"]
            cluster.ask(cluster[1], "SET k v")
            cluster[1].process?.kill()
            let disk = cluster[1].machine.disk
            disk.setBytes([], of: "/data/LOCK")
            disk.capacityBytes = disk.usedBytes
            cluster.start(cluster[1])
            cluster.expect(cluster.ask(cluster[1], "GET k").text == "v", "the key is lost")
        }
    }

    @Test("A node serves reads although its disk fills during a burst of compressed frames") func compressedBurst() {
        simulate(Layout(regions: [1, 1], hasSmallLimits: true)) { cluster in
            cluster[1].allowedErrors.append((["No space left", "the disk is full"], .max))
            let keys = (0..<100).map { "key:\($0)" }
            // The frames collect in the socket.
            cluster.pause(cluster[1]) {
                for key in keys { cluster.ask(cluster[2], "SET \(key) \(String(repeating: "x", count: 10_000))") }
                cluster[1].machine.disk.capacityBytes = cluster[1].machine.disk.usedBytes
            }
            cluster.pass(milliseconds: 1000)
            let reply = cluster.client(1).run([["EXISTS"] + keys])[0]
            cluster.expect(!reply.isError, "a read gets \(reply.leaves)")
            cluster[1].machine.disk.capacityBytes = .max
            cluster.awaitEqualData()
        }
    }

    @Test("A node serves reads although its disk fills while frames wait for a relayed run", arguments: [false, true])
    func relayedBurst(isRelayLate: Bool) {
        simulate(Layout(regions: [1, 2], fsync: "everysec", hasSmallLimits: true)) { cluster in
            cluster.expectedErrors += ["No space left", "the disk is full"]
            let keys = (0..<100).map { "key:\($0)" }
            let writes = keys.map { "SET \($0) \(String(repeating: "x", count: 10_000))" }
            var target = 0
            var late: [SimNetwork.Path] = []
            cluster.writing(at: 1, everyMilliseconds: 1, { _ in ["INCR n"] }) {
                cluster.pass(milliseconds: 700)
                let sent = [2, 3].map { cluster.figure("total_net_repl_output_bytes", at: $0) }
                target = sent[0] > sent[1] ? 3 : 2
                late = cluster.paths(cluster[isRelayLate ? 5 - target : 1], cluster[target])
                for path in late { path.delayMicroseconds = 1_000_000 }
                cluster.pass(milliseconds: 300)
                // These frames overtake the mark that begins their run.
                if !isRelayLate { for write in writes { cluster.ask(cluster[1], write) } }
            }
            // After a pause the origin sends directly, so the next frames overtake the relayed ones.
            cluster.pass(milliseconds: 100)
            if isRelayLate { _ = cluster.ask(cluster[1], writes.map(\.words)) }
            cluster.pass(milliseconds: 100)
            let disk = cluster[target].machine.disk
            disk.capacityBytes = disk.usedBytes
            for path in late { path.delayMicroseconds = 100 }
            cluster.pass(milliseconds: 2000)
            let reply = cluster.client(target).run([["EXISTS"] + keys])[0]
            cluster.expect(!reply.isError, "a read gets \(reply.leaves)")
            disk.capacityBytes = .max
            cluster.awaitEqualData()
            cluster.expect(cluster.figure("a2_gaps", at: target) == 0, "the stream had a gap")
        }
    }

    @Test("A restore that has no room beside the old state says so, and changes nothing") func restore() {
        simulate(Layout(regions: [1])) { cluster in
            let node = cluster[1]
            func snapshot(_ line: String) -> (isSuccess: Bool, output: String) {
                cluster.run(.snapshot, line, on: node, main: SnapshotMain.run)
            }
            cluster.ask(node, "SET large \(String(repeating: "x", count: 100_000))")
            cluster.expect(snapshot("save --node \(node.endpoint) -o /tmp/s.a2s").isSuccess, "nothing is saved")
            cluster.ask(node, "SET later 1")
            cluster.stop(node)
            node.machine.disk.capacityBytes = node.machine.disk.usedBytes + 50_000
            let (isSuccess, output) = snapshot("restore /tmp/s.a2s --data-dir /data --force")
            cluster.expect(!isSuccess && output.contains("Nothing was changed"), "the restore says: \(output)")
            node.machine.disk.capacityBytes = .max
            cluster.start(node)
            cluster.expect(cluster.ask(node, "GET later").text == "1", "the old state is lost")
        }
    }

    @Test("Writes resume once the amount that the advice names is freed") func advice() {
        simulate(Layout(regions: [1], options: ["snapshot-compression=no"])) { cluster in
            cluster.expectedErrors += ["No space left", "the disk is full"]
            let disk = cluster[1].machine.disk
            disk.capacityBytes = disk.usedBytes + 10_000
            let value = String(repeating: "x", count: 5000)
            let refused = (0..<1000).first { cluster.client(1).call("SET key\($0) \(value)").isError }
            cluster.expect(refused != nil, "the disk does not fill")
            var words: [Substring] = []
            cluster.wait {
                let advice = cluster.ask(cluster[1], "A2.HEALTH").leaves.first { $0.hasPrefix("free at least ") }
                words = advice?.split(separator: " ") ?? []
                return advice == nil ? "no amount is named" : nil
            }
            let unit: Double = words[4] == "MB" ? 0x1p20 : words[4] == "KB" ? 0x1p10 : 1
            disk.capacityBytes += Int((Double(words[3]) ?? 0) * unit)
            cluster.wait(milliseconds: 3000) { cluster.client(1).call("SET k v").errorText }
        }
    }

    @Test("A write that is larger than the free space gets MISCONF, and smaller ones continue", arguments: ["", "s:"])
    func largeWrite(prefix: String) {
        simulate(Layout(regions: [1], hasKeyspace: !prefix.isEmpty)) { cluster in
            let disk = cluster[1].machine.disk
            disk.capacityBytes = disk.usedBytes + (1 << 20)
            cluster.pass(milliseconds: 1500)
            let reply = cluster.client(1).run([["SET", prefix + "large", String(repeating: "x", count: 3 << 20)]])[0]
            cluster.expect(reply.errorText?.hasPrefix("MISCONF") == true, "the reply is \(reply.leaves)")
            cluster.expect("SET \(prefix)small v", at: 1, gives: "OK")
            cluster.expect("EXISTS \(prefix)large", at: 1, gives: "0")
        }
    }

    @Test(
        "A transaction, a script or a copy that is larger than the free space gets MISCONF, and writes nothing",
        arguments: ["EXEC", "EVAL", "COPY", "SUNIONSTORE"])
    func largeTransaction(command: String) {
        simulate(Layout(regions: [1], options: ["snapshot-after-bytes=1gb"])) { cluster in
            let value = String(repeating: "x", count: 10_000)
            _ = cluster.ask(cluster[1], (0..<300).map { ["SADD", "set", "\($0)" + value] })
            let disk = cluster[1].machine.disk
            disk.capacityBytes = disk.usedBytes + (1 << 20)
            cluster.pass(milliseconds: 1500)
            let commands =
                switch command {
                case "EXEC": [["MULTI"]] + (0..<300).map { _ in ["RPUSH", "large", value] } + [["EXEC"]]
                case "EVAL":
                    [["EVAL", "for n = 1, 300 do redis.call('RPUSH', KEYS[1], ARGV[1]) end", "1", "large", value]]
                case "COPY": ["COPY set large".words]
                default: ["SUNIONSTORE large set".words]
                }
            let reply = cluster.client(1).run(commands).last
            cluster.expect(
                reply?.errorText?.contains("MISCONF") == true, "the reply is \(reply?.leaves.prefix(1) ?? [])")
            cluster.expect("SET small v", at: 1, gives: "OK")
            cluster.expect("EXISTS large", at: 1, gives: "0")
        }
    }

    @Test("The writes of a peer leave room for DEL and FLUSHALL") func filledByPeer() {
        simulate(Layout(regions: [2], fsync: "everysec", options: ["snapshot-compression=no"])) { cluster in
            cluster.expectedErrors += ["No space left", "the disk is full"]
            cluster[1].machine.disk.capacityBytes = cluster[1].machine.disk.usedBytes + 300_000
            for number in 0..<110 {
                cluster.ask(cluster[2], "SET key\(number) \(String(repeating: "x", count: 20_000))")
                cluster.pass(milliseconds: 20)
            }
            let replies = cluster.client(1).run(["SET k v", "DEL key0", "FLUSHALL"].map(\.words))
            cluster.expect(replies.map(\.isError) == [true, false, false], "the replies are \(replies.map(\.leaves))")
            // The flush overrules the earlier keys. This one follows them in the same stream.
            cluster.pass(milliseconds: 20)
            cluster.ask(cluster[2], "SET key109 later")
            cluster.wait { cluster.ask(cluster[1], "GET key109").text == "later" ? nil : "replication stays paused" }
        }
    }

    @Test("A tier that could not grow on a full disk grows again, also if its values were deleted meanwhile")
    func tier() {
        simulate(Layout(regions: [1], spills: true)) { cluster in
            let node = cluster[1]
            let disk = node.machine.disk
            let capacity = cluster.figure("a2_tier_max_bytes", at: 1)
            let value = String(repeating: "x", count: 10_000)
            for key in 0..<60 { cluster.ask(node, "SET first:\(key) \(value)") }
            // The log has room, but the tier must leave it a tenth of the disk.
            disk.capacityBytes = disk.usedBytes + disk.usedBytes / 10
            cluster.expectedErrors += ["No space left", "the disk is full"]
            for key in 0..<20 { cluster.client(1).call("SET second:\(key) \(value)") }
            cluster.expect(cluster.figure("a2_tier_max_bytes", at: 1) < capacity, "the tier is not refused")
            cluster.ask(node, "FLUSHALL")
            cluster.pass(milliseconds: 2000)
            disk.capacityBytes = .max
            cluster.wait(milliseconds: 5000) {
                cluster.figure("a2_tier_max_bytes", at: 1) == capacity ? nil : "the tier stays small"
            }
        }
    }
}
