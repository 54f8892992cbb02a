/// `a2 bench versus`: its verdict out of given rounds, and its rounds on two servers.
import A2TestSupport
import Foundation
import Testing

@testable import A2Bench

@Suite struct VersusTests {
    @Test("A load that meets both sides of a round is no noise, and scatter is no difference")
    func verdict() {
        func sentence(_ rates: [[Double]]) -> String {
            VersusVerb.Match(
                name: "", rounds: rates.map { $0.map { .init(requestsPerSecond: $0, p99Microseconds: 100) } }
            ).sentence(threshold: 0.02)
        }
        #expect(sentence([[100, 108], [50, 56], [200, 216], [25, 28]]) == "B is 10% faster (±4%), p99 undecided.")
        #expect(sentence([[100, 50], [200, 100]]).hasPrefix("B is 50% slower"))
        #expect(sentence([[100, 130], [100, 95], [100, 120]]).hasPrefix("Neither"))
    }

    @Test("Both servers get every round, and standard output has the JSON alone", .blocking)
    func rounds() throws {
        let servers = [try ServerProcess.start(.redis), try ServerProcess.start(.redis)]
        let line =
            "\"$0\" bench versus :\(servers[0].port) :\(servers[1].port) -n 10 -c 1 --rounds 3 --json INCR n 2>/dev/null"
        let output = try ChildProcess.run("/bin/sh", ["-c", line, try TestEnvironment.a2Binary()]).output
        let document = try JSONSerialization.jsonObject(with: Data(output.utf8)) as? [String: Any]
        #expect(((document?["loads"] as? [[String: Any]])?.first?["rounds"] as? [Any])?.count == 3)
        for server in servers { #expect(try server.connect().call("GET", "n").string == "40") }
    }
}
