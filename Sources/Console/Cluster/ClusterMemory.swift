/// The nodes that any view of the console found last. When the node that the console is connected to goes, the others
/// still know of the cluster.
import Client

/// A node that has been found: what it said of itself, and where its clients connect.
struct ClusterNode {
    let reading: NodeReading
    let endpoint: Endpoint
}

final class ClusterMemory {
    private(set) var nodes: [ClusterNode] = []

    /// Where no node has answered, the nodes known before stay.
    func take(_ found: [ClusterNode]) {
        if found.contains(where: { !$0.reading.condition.isSilent }) { nodes = found }
    }

    /// It may have moved: the next time the others are asked where it is.
    func forget(_ address: String) { nodes.removeAll { $0.endpoint.description == address } }

    func forgetAll() { nodes = [] }

    func find(_ name: String) -> ClusterNode? { nodes.first { $0.reading.isCalled(name) } }
}
