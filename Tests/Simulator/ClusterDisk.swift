/// The state that a node of `Cluster` keeps across a restart. What was synced is there after a crash; of what was only
/// written, entries up to some point. It tests how Replication recovers. The server's own files are tested on whole nodes.
import A2Base
import A2CRDT
import A2Commands
import A2Execution
import A2Keyspace
import A2NodeState
import A2PeerWire

struct ClusterDisk {
    enum Sync: String { case always, often, everySecond, slow, never }

    /// The log entries between two polls, and the versions of the watched partitions at that time.
    struct Batch {
        var entries: [SimEntry]
        let versions: [VersionVector]
    }

    struct Snapshot {
        let states: [Int: [UInt8]]
        let countsOthers: Bool
        let replica: Replica
        var holding = Holding.everything
    }

    let sync: Sync

    // The fields of the identity file. A change of these is durable at once.
    var incarnation: UInt128 = 0
    var replica: Replica
    var members: [UInt8] = []
    var resumePoints: [HandshakeFacts.ResumePoint] = []
    var isUnsure = false
    var cluster = KeptCluster()
    var hasBookedMeters = true
    var knownIncarnation: UInt128?
    var leaseMilliseconds: Int64 = 0
    /// Whether the disk has every write that the node has sent or acknowledged.
    var isWhole = false
    var isCopy = false

    /// The replica id with which the log began. `firstLife` is the life of the slot in which it began.
    let founder: Replica
    var firstLife = 0
    var snapshot: Snapshot?
    var batches: [Batch] = []
    /// The number of batches that were dropped from the front of `batches`.
    var batchesDropped = 0
    var batchesSynced = 0
    /// Whether a crash has truncated the last of `batches`.
    var isCut = false
    /// The versions of the watched partitions that were synced when the process ended. A recovered node must cover
    /// them.
    var floor: [VersionVector] = []
    /// The clocks of the watched partitions when the process ended. Its fences may have promised no further writes up
    /// to these times.
    var moments: [Int64] = []
    /// The values that the node showed at the end of its process, if nothing was lost.
    var shown: (at: Int64, views: [KeyView])?

    init(replica: Replica, sync: Sync) {
        self.replica = replica
        founder = replica
        self.sync = sync
    }

    /// The versions of the watched partitions that would survive a crash; nil before any would.
    var synced: [VersionVector]? {
        if batchesSynced > batchesDropped { return batches[batchesSynced - batchesDropped - 1].versions }
        return floor.isEmpty ? nil : floor
    }

    var batchesWritten: Int { batchesDropped + batches.count }

    /// The node's replica before the log is replayed to it.
    var replicaAtStart: Replica { snapshot?.replica ?? founder }

    mutating func drop(before batch: Int) {
        guard batch > batchesDropped else { return }
        floor = batches[batch - batchesDropped - 1].versions
        batches.removeFirst(batch - batchesDropped)
        batchesDropped = batch
    }

    /// Simulates a loss of power: the unsynced entries survive up to a random point, which may be in the middle of a
    /// batch. Returns the number of batches that did not survive whole.
    mutating func lose(random: inout SeededRandom) -> Int {
        let unsynced = batchesWritten - batchesSynced
        guard unsynced > 0 else { return 0 }
        let kept = batchesSynced + random.below(unsynced + 1)
        let lost = batchesWritten - kept
        guard lost > 0 else { return 0 }
        let next = batches[kept - batchesDropped]
        batches.removeLast(lost)
        if next.entries.count > 1, random.below(2) == 0 {
            var entries = Array(next.entries.prefix(1 + random.below(next.entries.count - 1)))
            while entries.last?.continues == true { entries.removeLast() }
            if !entries.isEmpty {
                batches.append(
                    Batch(entries: entries, versions: next.versions))
                isCut = true
            }
        }
        return lost
    }

    /// Makes a node out of the snapshot and the log.
    func replay(
        into node: SimNode, shares: Int, leaseMilliseconds: Int64, nowMilliseconds: Int64, faults: Faults
    ) throws(ReplayFailure) {
        #if DEBUG
            if !faults.isEmpty { node.leaveOut(faults) }
        #endif
        for share in 0..<shares {
            var replayer = LogReplayer(
                node: node.node, share: share, of: shares,
                countsOthers: snapshot?.countsOthers ?? false, nowMilliseconds: nowMilliseconds)
            if let snapshot { replayer.hold(snapshot.holding) }
            for partition in 0..<Slots.partitionCount {
                guard let state = snapshot?.states[partition] else { continue }
                try state.withView { bytes throws(ReplayFailure) in try replayer.reload(partition, bytes) }
            }
            for batch in batches {
                for entry in batch.entries {
                    try entry.content.withView { bytes throws(ReplayFailure) in
                        try replayer.replay(kind: entry.kind, bytes)
                    }
                }
            }
            replayer.finish(as: replica, leaseMilliseconds: leaseMilliseconds)
        }
        node.node.switchReplica(as: replica)
    }
}
