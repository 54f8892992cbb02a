/// The settings of `a2 cluster config` under faults.
import A2RESP
import A2RESPClient
import A2Simulator
import A2TestSupport
import Testing

@Suite(.longRunning, .needsDebugBuild) struct ClusterSettingsTests {
    @Test("The later of two concurrent settings reaches every node, also one that has lost its disk") func convergence()
    {
        simulate(Layout(regions: [3])) { cluster in
            func set(_ value: String, on id: Int) {
                _ = cluster.ask(cluster[id], [["A2.RECORDS", "SET", "config:timeout", value]])
            }
            func awaitEverywhere(_ value: String) {
                cluster.wait {
                    let found = cluster.nodes.map { cluster.ask($0, "CONFIG GET timeout").leaves }
                    return found.allSatisfy { $0 == ["timeout", value] } ? nil : "the nodes have \(found)"
                }
            }
            cluster.stop(cluster[3])
            cluster.cutting(cluster.paths(cluster[1])) {
                set("1 600", on: 2)
                cluster.pass(milliseconds: 5000)
                set("2 700", on: 1)
            }
            cluster.replaceDisk(of: cluster[3])
            cluster.start(cluster[3])
            awaitEverywhere("700")
            set("", on: 3)
            awaitEverywhere("0")
        }
    }
}
