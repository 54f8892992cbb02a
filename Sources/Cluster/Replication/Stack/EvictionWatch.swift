/// An eviction deletes a key on every node, so the node with the smallest maxmemory decides what all of them keep.
///
/// Heartbeats carry each node's limit. A node that evicts although a peer has a larger limit warns in its log and in
/// INFO.
import A2Base
import A2Membership
import A2NodeState
import A2PeerWire
import Synchronization

struct EvictionWatch {
    /// The total evictions of all loops at the last check.
    private var evictedKeys: UInt64 = 0
    private var lastEviction: MonotonicTime?
    private var isWarning = false

    /// How long the warning persists after the last eviction.
    static let warningMilliseconds: Int64 = 60_000

    /// The warning about this node's evictions, for clients and the log; empty if there is none.
    mutating func update(_ network: PeerNetwork, _ now: Moment) -> String {
        let evicted = network.node.statistics.counts.evictedKeys
        if evicted > evictedKeys { lastEviction = now.monotonic }
        evictedKeys = evicted
        let isRecent =
            lastEviction.map {
                now.monotonic - $0 < EvictionWatch.warningMilliseconds
            } ?? false
        let text = isRecent ? Self.warning(network) : ""
        if !text.isEmpty, !isWarning { network.log(.warning, text) }
        isWarning = !text.isEmpty
        return text
    }

    private static func warning(_ network: PeerNetwork) -> String {
        let limit = network.node.memory.limitBytes
        guard limit > 0 else { return "" }
        let roomier = network.members.present.filter { entry in
            guard entry.replica != network.replica, let other = network.peer(entry.replica)?.memoryLimitBytes else {
                return false
            }
            return other == 0 || other > UInt64(limit)
        }
        guard !roomier.isEmpty else { return "" }
        return
            "this node evicts keys that others have room for, and an eviction deletes a key on every node. "
            + "Give all nodes the same limit: maxmemory is "
            + "\(String(humanBytes: limit)) here, and larger or without limit at "
            + roomier.map(\.label).joined(separator: ", ")
    }
}
