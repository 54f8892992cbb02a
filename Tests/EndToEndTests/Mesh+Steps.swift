/// Steps that several end-to-end tests take on a cluster.
import A2Base
import A2PeerWire
import A2TestSupport
import Foundation
import Testing

extension Mesh {
    func clusterID() throws -> ClusterID? {
        UInt128(try node(0).info("a2_cluster_id", section: "a2"), radix: 16).flatMap { ClusterID(rawValue: $0) }
    }

    /// Copies the directory of a stopped node, and returns the path of the copy.
    func copy(_ number: Int, to name: String) throws -> String {
        let target = nodes[number].directory.file(name)
        try FileManager.default.copyItem(atPath: path(number), toPath: target)
        return target
    }

    func link(_ number: Int, _ other: Int, _ state: String) throws {
        #expect(try connect(number).call("A2.LINK", "\(other + 1)", state) == .ok)
    }

    /// Until its identity has been written some times since, every second or two: by then it says how far the node is.
    func waitUntilRenewed(_ number: Int) throws {
        let path = path(number) + "/identity"
        func written() -> Date? {
            (try? FileManager.default.attributesOfItem(atPath: path))?[.modificationDate] as? Date
        }
        for _ in 0..<3 {
            let before = written()
            guard poll(forSeconds: 20, until: { written() != before }) else { throw TestSupportError("no renewal") }
        }
    }

    /// Several backlogs full of commands of all kinds.
    func write(_ number: Int, rounds: Int = 4000, valueBytes: Int = 700) throws {
        let client = try connect(number)
        let value = String(repeating: "v", count: valueBytes)
        for round in 0..<rounds {
            client.enqueue([bytes("SET"), bytes("key:\(number):\(round)"), bytes(value + "\(round)")])
            client.enqueue([bytes("INCR"), bytes("counter:\(round % 50)")])
            if round % 10 == 0 { client.enqueue([bytes("DEL"), bytes("key:\(number):\(round / 2)")]) }
            if round % 400 == 399 {
                for _ in 0..<840 { _ = try client.receive() }
            }
        }
        _ = try client.call("MULTI")
        for key in ["a", "b", "c", "d"] { _ = try client.call("APPEND", key, "together \(number)") }
        _ = try client.call("EXEC")
    }
}
