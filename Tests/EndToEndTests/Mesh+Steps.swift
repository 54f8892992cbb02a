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
}
