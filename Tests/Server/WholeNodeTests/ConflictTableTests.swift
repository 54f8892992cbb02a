/// The conflict table on whole nodes, whose links are cut while they write and healed afterwards.
import A2RESP
import A2RESPClient
import A2Simulator
import A2TestSupport
import Testing

@Suite(.longRunning, .needsDebugBuild) struct ConflictTableTests {
    /// Runs all rows side by side in a cluster of `size` nodes, each row on keys of its own.
    private func run(_ rows: [Conflict], size: Int) {
        simulate(Layout(regions: [size], fsync: "everysec")) { cluster in
            let clients = (1...size).map(cluster.client)
            func call(_ row: Int, at id: Int, _ command: String) -> ReplyValue {
                clients[id - 1].run([Conflict.words(command, prefix: "{row\(row)}")])[0]
            }
            for (number, row) in rows.enumerated() { for command in row.before { _ = call(number, at: 1, command) } }
            var rest = rows.map { ArraySlice($0.steps) }
            while rest.contains(where: { !$0.isEmpty }) {
                cluster.awaitEqualData(milliseconds: 20_000)
                for id in 1..<size { cluster.setLinks(of: id, "BLOCK") }
                while rest.contains(where: { Conflict.stepsAtOnce($0) > 0 }) {
                    // The pause exceeds the difference between the clocks, so that later steps get later stamps.
                    cluster.pass(milliseconds: 10)
                    for (number, steps) in rest.enumerated() {
                        rest[number] = steps.dropFirst(Conflict.stepsAtOnce(steps))
                        for step in steps.prefix(Conflict.stepsAtOnce(steps)) {
                            let reply = call(number, at: Int(step.prefix(1)) ?? 1, String(step.dropFirst(2)))
                            cluster.expect(!reply.isError, "\(rows[number]): \(step): \(reply.leaves)")
                        }
                    }
                }
                for id in 1..<size { cluster.setLinks(of: id, "UP") }
                cluster.pass(milliseconds: 3000)
                rest = rest.map { $0.dropFirst() }
            }
            cluster.awaitEqualData(milliseconds: 20_000)
            for id in 1...size {
                for (number, row) in rows.enumerated() {
                    for (command, expected) in row.shows {
                        let reply = call(number, at: id, command)
                        let found = reply == .null ? "null" : reply.leaves.joined(separator: " ")
                        cluster.expect(found == expected, "\(row): node \(id) answers \(command) with \(found)")
                    }
                }
            }
        }
    }

    @Test("Writes during a network partition merge as the table says", arguments: [2, 3])
    func table(size: Int) {
        let rows = Conflict.all.filter { size >= $0.nodeCount }
        run(rows.filter { !$0.isAlone }, size: size)
        for row in rows where row.isAlone { run([row], size: size) }
    }

    @Test("U10: a key lives that has expired on one node, and was prolonged before that on another", arguments: [2, 3])
    func prolonged(size: Int) {
        simulate(Layout(regions: [size])) { cluster in
            cluster.ask(cluster[1], "SET k v PX 1500")
            cluster.awaitEqualData()
            cluster.setLinks(of: 2, "BLOCK")
            cluster.expect("PEXPIREAT k 4000000000000", at: 2, gives: "1")
            cluster.pass(milliseconds: 2000)
            cluster.expect("EXISTS k", at: 1, gives: "0")
            cluster.expect("GET k", at: 2, gives: "v")
            cluster.setLinks(of: 2, "UP")
            cluster.awaitEqualData()
            cluster.expect("GET k", at: 1, gives: "v")
        }
    }
}
