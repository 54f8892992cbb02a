/// A node joins a cluster whose clients keep writing.
import A2RESP
import A2RESPClient
import A2Simulator
import A2TestSupport
import Testing

@Suite(.longRunning, .needsDebugBuild) struct JoinTests {
    @Test("A joiner that cannot hold the frames of its missing partitions fetches each partition about once")
    func slowJoiner() {
        simulate(Layout(regions: [2], fsync: "everysec", options: ["maxmemory=16mb"])) { cluster in
            let value = String(repeating: "x", count: 4000)
            var isWriting = true
            let writers = [1, 2].map { id in
                cluster.concurrently {
                    let client = cluster.client(id)
                    while isWriting {
                        client.run((0..<20).map { _ in ["SET", "key\(cluster.random(below: 700))", value] })
                        cluster.pass(milliseconds: 100)
                    }
                }
            }
            cluster.pass(milliseconds: 2000)
            let joiner = cluster.addNode(inRegion: 0)
            for path in cluster.paths(joiner) { path.delayMicroseconds = 60_000 }
            cluster.network.windowBytes = 256 << 10
            cluster.start(joiner)
            cluster.wait(milliseconds: 15_000) { cluster.client(3).call("A2.READY").errorText }
            isWriting = false
            for join in writers { join() }
            let states = cluster.info(joiner).integer("a2_states_joined") ?? .max
            cluster.expect(states < 300, "the joiner has fetched \(states) states")
        }
    }

    @Test("A machine that has only the former secret joins during the overlap of a rotation") func formerSecret() {
        simulate(Layout(hasSecret: true)) { cluster in
            cluster.rotateSecret(at: cluster[1])
            cluster.join(inRegion: 0)
        }
    }
}
