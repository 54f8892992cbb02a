/// An eviction deletes a key on every node: the node with the smallest maxmemory decides what all of them keep.
///
/// Peers tell their limits with their heartbeats. A node that evicts keys although a peer has a larger limit says so, in
/// its log and in INFO.
import Base
import NodeState
import Replication
import Synchronization

struct EvictionWatch {
    /// What all loops had evicted when it was last looked at.
    private var evictedKeys: UInt64 = 0
    private var latestMilliseconds: Int64?
    private var isWarning = false

    /// So long after the last eviction it is still warned of.
    static let warningMilliseconds: Int64 = 60_000

    /// What clients and the log are to be told of this node's evictions; empty where there is nothing to tell.
    mutating func update(_ network: PeerNetwork, _ now: Moment) -> String {
        let evicted = network.node.statistics.counts.evictedKeys
        if evicted > evictedKeys { latestMilliseconds = now.monotonicMilliseconds }
        evictedKeys = evicted
        let isRecent =
            latestMilliseconds.map {
                now.monotonicMilliseconds - $0 < EvictionWatch.warningMilliseconds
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
            "this node evicts keys that others have room for, and an eviction deletes a key on every node: maxmemory is "
            + "\(String(humanBytes: limit)) here, and larger or without limit at "
            + roomier.map(\.label).joined(separator: ", ")
    }
}
