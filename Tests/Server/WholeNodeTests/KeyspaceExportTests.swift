/// A strong keyspace is exported in pieces while its clients write.
import A2Admin
import A2RESP
import A2RESPClient
import A2Simulator
import A2TestSupport
import Testing

@Suite(.longRunning, .needsDebugBuild) struct KeyspaceExportTests {
    private static let accounts = (0..<100).map { "s:account:\($0)" }

    /// Each transfer changes two accounts, a queue and a counter, and replaces a key by another.
    private static func transfer(_ number: Int) -> [[String]] {
        [
            "MULTI", "DECRBY \(accounts[number * 7 % 100]) 3", "INCRBY \(accounts[number * 13 % 100]) 3",
            "RPUSH s:transfers \(number)", "SET s:count \(number)", "DEL s:last:\(number - 1)",
            "SET s:last:\(number) v", "EXEC",
        ].map(\.words)
    }

    @Test("The snapshot has the keys of one moment, also if the owner changes", arguments: [false, true])
    func oneMoment(changesOwner: Bool) {
        simulate(Layout(hasKeyspace: true, hasSmallLimits: true)) { cluster in
            func snapshot(_ line: String) {
                let (isSuccess, output) = cluster.run(.snapshot, line, on: cluster[2], main: SnapshotMain.run)
                cluster.expect(isSuccess, output)
            }
            _ = cluster.ask(cluster[1], Self.accounts.map { ["SET", $0, "100"] } + Self.transfer(1))
            var entryCount = 0
            cluster.onProbe = { _, name in if name == "an entry is written during an export" { entryCount += 1 } }
            var isSaving = true
            let awaitWriter = cluster.concurrently {
                var count = 1
                var hasRestarted = false
                while isSaving {
                    count += 1
                    _ = cluster.ask(cluster[3], Self.transfer(count))
                    guard changesOwner, entryCount > 0, !hasRestarted else { continue }
                    hasRestarted = true
                    cluster.restart(cluster[1])
                }
            }
            snapshot("save --node \(cluster[2].endpoint) -o /tmp/s.a2s")
            isSaving = false
            awaitWriter()
            cluster.expect(entryCount > 0, "nothing was written during the export")
            cluster.ask(cluster[2], "FLUSHALL")
            snapshot("restore /tmp/s.a2s --into \(cluster[2].endpoint) --as-new-writes")
            let balances = cluster.ask(cluster[2], [["MGET"] + Self.accounts])[0].leaves.compactMap { Int($0) }
            let count = cluster.ask(cluster[2], "GET s:count").text.flatMap { Int($0) } ?? 1
            var expected = Array(repeating: 100, count: 100)
            for number in 1...count {
                expected[number * 7 % 100] -= 3
                expected[number * 13 % 100] += 3
            }
            cluster.expect(balances == expected, "the accounts are not those after \(count) transfers")
            let transfers = cluster.ask(cluster[2], "LRANGE s:transfers 0 -1").leaves
            cluster.expect(transfers == (1...count).map { "\($0)" }, "the transfers are \(transfers)")
            cluster.expect("KEYS s:last:*", at: 2, gives: "s:last:\(count)")
        }
    }
}
