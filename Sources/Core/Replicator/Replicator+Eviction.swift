/// An eviction deletes a key on every node: the node with the smallest maxmemory decides what all of them keep.
///
/// Peers tell their limits with their heartbeats. A node that evicts keys although a peer has a larger limit says so, in
/// its log and in INFO.
import Base
import Commands
import NodeState
import Replication
import Synchronization

struct EvictionWatch {
    /// What all loops had evicted when it was last looked at.
    var evictedKeys: UInt64 = 0
    var latestMilliseconds: Int64?
    var warning = ""

    /// So long after the last eviction it is still warned of.
    static let warningMilliseconds: Int64 = 60_000
}

extension Replicator {
    /// What clients and the log are to be told of this node's evictions; empty where there is nothing to tell.
    func watchEvictions(_ now: Moment) -> String {
        let evicted = node.statistics.reduce(0) { $0 &+ $1.counts.evictedKeys }
        if evicted > eviction.evictedKeys { eviction.latestMilliseconds = now.monotonicMilliseconds }
        eviction.evictedKeys = evicted
        let isRecent =
            eviction.latestMilliseconds.map {
                now.monotonicMilliseconds - $0 < EvictionWatch.warningMilliseconds
            } ?? false
        let warning = isRecent ? warningOfEvictions : ""
        if !warning.isEmpty, eviction.warning.isEmpty { log(.warning, warning) }
        eviction.warning = warning
        return warning
    }

    private var warningOfEvictions: String {
        let limit = node.memoryLimitBytes.load(ordering: .relaxed)
        guard limit > 0 else { return "" }
        let roomier = members.present.filter { entry in
            guard entry.replica != replica, let other = peer(entry.replica)?.memoryLimitBytes else { return false }
            return other == 0 || other > UInt64(limit)
        }
        guard !roomier.isEmpty else { return "" }
        return
            "this node evicts keys that others have room for, and an eviction deletes a key on every node: maxmemory is "
            + "\(String(humanBytes: limit)) here, and larger or without limit at "
            + roomier.map(\.label).joined(separator: ", ")
    }
}
