/// Workers in three regions on one queue of CRDT keys.
import A2NodeState
import A2RESP
import A2Simulator
import A2TestSupport
import Testing

@Suite(.longRunning, .needsDebugBuild) struct QueueTests {
    enum Kind: CaseIterable {
        case list, sortedSet, stream

        var push: String { self == .list ? "LPUSH q" : self == .sortedSet ? "ZADD q 1" : "XADD q * f" }

        var pop: String {
            switch self {
            case .list: "BRPOP q 0"
            case .sortedSet: "BZPOPMIN q 0"
            case .stream: "XREADGROUP GROUP g c COUNT 1 BLOCK 0 STREAMS q >"
            }
        }
    }

    private let layout = Layout(regions: [1, 1, 1], fsync: "everysec")
    private static let jobCount = 200

    /// Returns how many jobs were done twice. Most are pushed in the first region, which cannot keep up, so the others
    /// help by turns.
    private func work(_ kind: Kind, _ cluster: SimulatedCluster, turnMilliseconds: Int = 300) -> Int {
        var done = [Int](repeating: 0, count: Self.jobCount)
        let producers = cluster.nodes.map { cluster.client($0.id) }
        for node in cluster.nodes {
            let worker = cluster.client(node.id)
            worker.call("CONFIG SET pop-turn-ms \(turnMilliseconds)")
            if kind == .stream { worker.call("XGROUP CREATE q g $ MKSTREAM") }
            cluster.concurrently {
                while true {
                    let reply = worker.call(kind.pop).leaves
                    if kind == .stream, reply.count > 1 { worker.call("XACK q g \(reply[1])") }
                    for word in reply where word.hasPrefix("job") { done[Int(word.dropFirst(3)) ?? 0] += 1 }
                    cluster.pass(milliseconds: 8 + cluster.random(below: 20))
                }
            }
        }
        cluster.pass(milliseconds: 300)
        for job in 0..<Self.jobCount {
            producers[max(cluster.random(below: 8) - 5, 0)].call("\(kind.push) job\(job)")
            cluster.pass(milliseconds: 4)
        }
        cluster.wait { done.contains(0) ? "a job is not done" : nil }
        cluster.awaitAgreement()
        if kind == .stream {
            cluster.wait { producers[2].call("XPENDING q g").leaves == ["0"] ? nil : "a job is pending" }
        }
        return done.count { $0 > 1 }
    }

    @Test("With links up every job is done once", arguments: [Kind.list, .sortedSet]) func once(kind: Kind) {
        simulate(layout) { $0.expect(work(kind, $0) == 0, "a job is done twice") }
    }

    @Test("That needs the pause between two turns") func pause() {
        simulate(layout, mutation: PeerInterest.Faults.omitsPause, symptom: "twice") {
            $0.expect(work(.stream, $0) == 0, "a job is done twice")
        }
    }

    @Test("With links cut no job is lost", arguments: [Kind.list, .stream]) func atLeastOnce(kind: Kind) {
        simulate(layout) { cluster in
            cluster.concurrently {
                cluster.pass(milliseconds: 400)
                for node in cluster.nodes { cluster.isolate(node) { cluster.pass(milliseconds: 400) } }
            }
            _ = work(kind, cluster)
        }
    }

    @Test("Without turns jobs are done twice") func withoutTurns() {
        simulate(layout) { $0.expect(work(.list, $0, turnMilliseconds: 0) > 10, "turns make no difference") }
    }
}
