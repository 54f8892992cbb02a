/// The nodes last discovered by any view. They are the fallback when the connected node goes down.
import A2RESPClient

/// A discovered node: its reading and its client endpoint.
struct ClusterNode {
    let reading: NodeReading
    let endpoint: Endpoint
}

final class ClusterMemory {
    private(set) var nodes: [ClusterNode] = []

    /// Replaces the known nodes by `found`, unless none of those answered.
    func take(_ found: [ClusterNode]) {
        if found.contains(where: { !$0.reading.condition.isSilent }) { nodes = found }
    }

    /// Forgets the node at this address. It may have moved, so it must be rediscovered from its peers.
    func forget(_ address: String) { nodes.removeAll { $0.endpoint.description == address } }

    func forgetAll() { nodes = [] }

    func find(_ name: String) -> ClusterNode? { nodes.first { $0.reading.isCalled(name) } }
}
