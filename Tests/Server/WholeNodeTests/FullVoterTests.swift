/// Strong keyspaces whose voters have no memory left.
import A2Health
import A2RESP
import A2RESPClient
import A2Simulator
import A2TestSupport
import Testing

extension SimulatedCluster {
    /// Leaves the node about 4 MB for data, and returns the exact amount.
    @discardableResult
    fileprivate func shrinkMemory(of id: Int) -> Int64 {
        ask(self[id], "CONFIG SET memory-limit 98mb maxmemory 3mb")
        pass(milliseconds: 4000)
        return figure("a2_memory_merged_max", at: id)
    }

    /// Writes strong keys of 200 KB through node 1, and returns the first error.
    fileprivate func grow(_ keys: Range<Int>) -> String? {
        for key in keys {
            if let error = client(1).call("SET s:\(key) " + String(repeating: "v", count: 200_000)).errorText {
                return error
            }
            pass(milliseconds: 50)
        }
        return nil
    }

    fileprivate func awaitCatchUp(of id: Int) {
        let commit = ask(self[1], "A2.KEYSPACE INFO s")["commit"]?.integer ?? .max
        wait(milliseconds: 20_000) {
            let applied = ask(self[id], "A2.KEYSPACE INFO s")["applied"]?.integer ?? 0
            return applied >= commit ? nil : "node \(id) has applied \(applied) of \(commit) entries"
        }
    }

    fileprivate func awaitEvidence(_ text: String) {
        wait(milliseconds: 20_000) {
            findings(at: [1, 2]).contains { $0.evidence.contains(text) } ? nil : "no finding says: \(text)"
        }
    }
}

@Suite(.longRunning, .needsDebugBuild) struct FullVoterTests {
    private static let layout = Layout(hasKeyspace: true)

    @Test("A keyspace outgrows one voter, which stays within its limit and catches up later", arguments: [true, false])
    func outgrown(deletes: Bool) {
        simulate(Self.layout) { cluster in
            cluster.makeOwner(1)
            let roomBytes = cluster.shrinkMemory(of: 3)
            let error = cluster.grow(0..<150)
            cluster.expect(error == nil, "a write gets \(error ?? "")")
            let usedBytes = cluster.figure("used_memory", at: 3)
            cluster.expect(usedBytes < roomBytes + (14 << 20), "the voter has \(usedBytes) bytes")
            cluster.awaitEvidence("has no vote to spare")
            if deletes {
                cluster.ask(cluster[1], "DEL " + (5..<150).map { "s:\($0)" }.joined(separator: " "))
            } else {
                cluster.ask(cluster[3], "CONFIG SET memory-limit 0 maxmemory 0")
            }
            cluster.awaitCatchUp(of: 3)
            cluster.pass(milliseconds: 4000)
            cluster.crash([cluster[2]], losesPower: true) { cluster.ask(cluster[1], "SET s:lock v") }
        }
    }

    @Test("A full owner hands over") func fullOwner() {
        simulate(Self.layout) { cluster in
            cluster.makeOwner(3)
            cluster.shrinkMemory(of: 3)
            cluster.ask(cluster[1], (0..<500).map { ["SET", "cache:\($0)", String(repeating: "v", count: 10_000)] })
            cluster.pass(milliseconds: 1500)
            cluster.expect("SET s:lock v NX", at: 1, gives: "OK")
            cluster.awaitEvidence("(its memory is full), and has no vote to spare")
        }
    }

    @Test("A keyspace does not outgrow a voter that it needs, and takes the deletions that make room")
    func indispensable() {
        simulate(Self.layout) { cluster in
            cluster.makeOwner(1)
            let roomBytes = cluster.shrinkMemory(of: 3)
            cluster.crash([cluster[2]], losesPower: true) {
                let error = cluster.grow(0..<60)
                cluster.expect(error?.hasPrefix("OOM node 3, a voter") == true, "the writes end with \(error ?? "OK")")
                cluster.expect(cluster.figure("used_memory", at: 3) < roomBytes + (2 << 20), "the voter is too full")
                cluster.expect("DEL " + (0..<10).map { "s:\($0)" }.joined(separator: " "), at: 1, gives: "10")
                cluster.ask(cluster[1], "SET s:k v")
            }
        }
    }
}
