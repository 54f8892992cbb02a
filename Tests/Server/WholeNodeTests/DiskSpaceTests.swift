/// A node frees its full disk without help from outside.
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
            cluster.wait { cluster.ask(cluster[1], "EXISTS key109") == .integer(1) ? nil : "replication stays paused" }
        }
    }
}
