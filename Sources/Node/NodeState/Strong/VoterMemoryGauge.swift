/// Tells the voters of this node how much memory there is for strong keys.
///
/// A full node goes on voting until its keyspaces have grown by a margin. So locks keep their voter beside a cache that
/// has filled the node, and if most voters are full, they still commit the deletions that make room.
import A2Consensus
import Synchronization

public struct VoterMemoryGauge {
    /// The size of the strong keyspaces when the node became full; nil while it is not.
    private var strongBytesWhenFull: Int?

    public init() {}

    public mutating func read(_ node: Node) -> VoterMemory {
        let strongBytes = node.memory.strongBytes.load(ordering: .relaxed)
        strongBytesWhenFull = node.memory.stallsPeers ? strongBytesWhenFull ?? strongBytes : nil
        var memory = VoterMemory(fullPeers: node.memory.fullPeers)
        if let former = strongBytesWhenFull, strongBytes - former > node.memory.strongMarginBytes {
            memory.own = .exhausted
        } else if node.memory.isFullForStrongKeys {
            memory.own = .short
        }
        return memory
    }
}
