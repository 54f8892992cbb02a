/// Two members whose own link is broken.
import A2RESP
import A2RESPClient
import A2Simulator
import A2TestSupport
import Testing

@Suite(.longRunning, .needsDebugBuild) struct TunnelTests {
    private func locksGrantedTwice(_ name: String, _ cluster: SimulatedCluster) -> Int {
        let locks = (0..<30).map { "SET \(name)\($0) 1 NX".words }
        return zip(cluster.ask(cluster[1], locks), cluster.ask(cluster[2], locks)).count { $0 == $1 }
    }

    private func tunnelCount(_ cluster: SimulatedCluster) -> Int64 {
        [1, 2].reduce(0) { $0 + (cluster.info(cluster[$1]).integer("a2_peers_tunnelled") ?? 0) }
    }

    @Test("Frames, forwarded commands and votes pass through one helper, then the next, and at last directly")
    func helpers() {
        simulate(Layout(regions: [4], copies: 2, hasKeyspace: true)) { cluster in
            cluster.ask(cluster[1], "A2.KEYSPACE OWNER s 1")
            func check(_ name: String, tunnels: Int64) {
                cluster.wait(milliseconds: 12_000) {
                    tunnelCount(cluster) == tunnels ? nil : "\(name): not \(tunnels) tunnels"
                }
                cluster.pass(milliseconds: 3000)
                cluster.expect(locksGrantedTwice(name, cluster) == 0, "\(name): a key has two homes")
                let large = String(repeating: "x", count: 600_000)
                cluster.expect(
                    !cluster.client(2).call("SET s:k \(large)").isError, "\(name): the owner is out of reach")
            }
            cluster.cutting(cluster.paths(cluster[1], cluster[2])) {
                check("first", tunnels: 2)
                cluster.stop(cluster[3])
                cluster.pass(milliseconds: 500)
                check("second", tunnels: 2)
            }
            check("direct", tunnels: 0)
        }
    }

    @Test("Both ends open their tunnels within three seconds, whichever is first") func laterEnd() {
        simulate(Layout()) { cluster in
            for _ in 0..<12 {
                // A restart gives the node's timers another phase.
                cluster.restart(cluster[2]) { cluster.pass(milliseconds: cluster.random(below: 1000)) }
                cluster.pass(milliseconds: 2000 + cluster.random(below: 500))
                cluster.cutting(cluster.paths(cluster[1], cluster[2])) {
                    cluster.pass(milliseconds: Int(Guarantees.tunnelMilliseconds))
                    cluster.expect(tunnelCount(cluster) == 2, "a tunnel is missing")
                }
                cluster.wait { tunnelCount(cluster) == 0 ? nil : "a tunnel remains" }
            }
        }
    }

    @Test("A2.LINK DOWN allows a tunnel, and BLOCK does not") func policies() {
        simulate(Layout(copies: 2)) { cluster in
            for (policy, tunnels) in [("DOWN", 2), ("BLOCK", 0)] {
                cluster.ask(cluster[1], "A2.LINK 2 \(policy)")
                cluster.pass(milliseconds: 4000)
                cluster.expect(tunnelCount(cluster) == tunnels, "\(policy) leaves \(tunnelCount(cluster)) tunnels")
                cluster.expect(
                    (locksGrantedTwice(policy, cluster) == 0) == (tunnels > 0), "\(policy) has the wrong homes")
            }
        }
    }
}
