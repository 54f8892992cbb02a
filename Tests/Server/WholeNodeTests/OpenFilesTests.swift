/// A node at its limit of open files waits, says so, and loses nothing.
import A2Health
import A2RESP
import A2RESPClient
import A2Simulator
import A2TestSupport
import Testing

@Suite(.longRunning, .needsDebugBuild) struct OpenFilesTests {
    private let value = String(repeating: "x", count: 20_000)

    private func codes(_ client: SimulatedClient) -> [Finding.Code] {
        NodeHealth.all(in: client.call("A2.HEALTH"), of: "").prefix(1).flatMap(\.findings).map(\.code)
    }

    @Test("The log refuses writes once it needs a file, and has all earlier ones", arguments: ["always", "everysec"])
    func log(fsync: String) {
        simulate(Layout(regions: [1], fsync: fsync)) { cluster in
            cluster.expectedErrors.append("open files")
            let client = cluster.client(1)
            client.call("PING")
            cluster[1].machine.lacksDescriptors = true
            let replies = (0..<150).map { client.call("SET key\($0) \(value)") }
            let refusal = replies.last?.errorText ?? "OK"
            cluster.expect(refusal.hasPrefix("MISCONF") && refusal.contains("open files"), "a write gets \(refusal)")
            cluster.pass(milliseconds: 2000)
            cluster.expect(codes(client).contains(.openFilesExhausted), "the findings are \(codes(client))")
            cluster.expect(!codes(client).contains(.diskFull), "the disk is blamed")
            cluster[1].process?.losePower()
            cluster.start(cluster[1])
            cluster.awaitReady([cluster[1]])
            cluster.expect("DBSIZE", at: 1, gives: "\(replies.count { !$0.isError })")
        }
    }

    @Test("Writes resume, and the first strong keyspace starts, once files can be opened") func resuming() {
        simulate(Layout()) { cluster in
            cluster.expectedErrors.append("open files")
            let client = cluster.client(1)
            client.call("PING")
            cluster[1].machine.lacksDescriptors = true
            cluster.client(2).call("A2.KEYSPACE CREATE s PREFIX s:")
            for number in 0..<150 { client.call("SET key\(number) \(value)") }
            cluster.pass(milliseconds: 3000)
            cluster[1].machine.lacksDescriptors = false
            cluster.wait { client.call("SET key last").errorText ?? client.call("SET s:key last").errorText }
            cluster.wait { codes(client).isEmpty ? nil : "the findings are \(codes(client))" }
            cluster.awaitEqualData()
        }
    }

    @Test("A query of strong keys waits for the tier without spinning") func tier() {
        simulate(Layout(regions: [1], hasKeyspace: true, spills: true)) { cluster in
            cluster.expectedErrors.append("open files")
            let client = cluster.client(1)
            client.call("FT.CREATE i ON HASH PREFIX 1 s: SCHEMA n NUMERIC")
            client.call("FT.SEARCH i *")
            cluster[1].machine.lacksDescriptors = true
            for number in 1...20 {
                client.call("HSET s:\(number) n \(number) text \(value.prefix(500))")
                cluster.pass(milliseconds: number)
                let count = client.call("FT.SEARCH i * LIMIT 0 0").elements?.first?.integer
                cluster.expect(count == Int64(number), "the query finds \(count ?? 0) of \(number) keys")
            }
        }
    }

    @Test("A voter waits for the next file of its log") func voter() {
        simulate(Layout(hasKeyspace: true)) { cluster in
            cluster.expectedErrors.append("open files")
            cluster.ask(cluster[1], "A2.KEYSPACE OWNER s 1")
            cluster[2].machine.lacksDescriptors = true
            for number in 0..<20 { cluster.ask(cluster[1], "SET s:\(number) \(value)") }
            cluster.pass(milliseconds: 3000)
            cluster[2].machine.lacksDescriptors = false
            cluster.stop(cluster[3])
            cluster.ask(cluster[1], "SET s:last 1")
        }
    }
}
