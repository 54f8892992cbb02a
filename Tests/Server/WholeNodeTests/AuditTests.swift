/// What the audit log records, and what it keeps under a flood.
import A2RESP
import A2RESPClient
import A2Simulator
import A2TestSupport
import Testing

extension SimulatedCluster {
    /// The count of each command in node 1's log.
    fileprivate var auditCounts: [String: Int64] {
        let entries = ask(self[1], "A2.AUDIT").elements ?? []
        return Dictionary(entries.map { ($0["command"]?.text ?? "", $0["count"]?.integer ?? 0) }, uniquingKeysWith: +)
    }
}

@Suite(.longRunning, .needsDebugBuild) struct AuditTests {
    @Test("Changes of indexes and the reset of a log are recorded, but no reads") func recorded() {
        simulate(Layout(regions: [1])) { cluster in
            let changes = ["FT.CREATE i SCHEMA n NUMERIC", "FT.ALIASADD a i", "FT.DROPINDEX i DD", "ACL LOG RESET"]
            _ = cluster.ask(cluster[1], (changes + ["ACL LOG", "CONFIG GET hz", "SET k v"]).map(\.words))
            cluster.expect(Set(cluster.auditCounts.keys) == Set(changes), "the log has \(cluster.auditCounts)")
        }
    }

    @Test("Repetitions are counted, and a flood that varies displaces only itself") func flood() {
        simulate(Layout(regions: [1])) { cluster in
            let client = cluster.client(1)
            client.call("FLUSHALL")
            for _ in 0..<7 { cluster.client(1).run(Array(repeating: "SCRIPT FLUSH".words, count: 143)) }
            cluster.expect(cluster.auditCounts == ["FLUSHALL": 1, "SCRIPT FLUSH": 1001], "repetitions are not counted")
            client.call("SCRIPT KILL")
            client.run((0..<1001).map { ["SCRIPT", "FLUSH", "\($0)"] })
            let counts = cluster.auditCounts
            cluster.expect(
                counts.count == 1000 && counts["FLUSHALL"] == 1 && counts["SCRIPT KILL"] == 1,
                "the flood has displaced others")
        }
    }
}
