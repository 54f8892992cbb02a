/// Which partitions this node and the other members hold. Written by the peer thread, read by all threads.
import A2Base
import A2PeerWire
import Synchronization

/// Why a move of this node has not finished.
public struct MoveWait: Equatable, Sendable {
    public enum Reason: Sendable {
        case memory, turn, base, answers, holders, settling, quotas, skippedWrite

        public var text: String {
            switch self {
            case .memory: "free memory"
            case .turn: "earlier moves"
            case .base: "the state of a holder"
            case .answers: "the answers of all members"
            case .holders: "the planned holders"
            case .quotas: "the handover of its quotas"
            case .settling: "causal stability"
            case .skippedWrite: "the repair of a skipped write"
            }
        }
    }

    public var partition: Int
    public var reason: Reason
    /// The nodes that the move waits for; empty if they are not known.
    public var nodes: [UInt8]

    public init(partition: Int, reason: Reason, nodes: [UInt8] = []) {
        self.partition = partition
        self.reason = reason
        self.nodes = nodes
    }
}

public struct HoldingView: Equatable, Sendable {
    public var own = Holding.everything
    /// By node id, the last holding of each member that has announced one. An entry is kept when the link to that
    /// member closes.
    public var peers: [UInt8: Holding] = [:]
    public var waits: [MoveWait] = []

    public init() {}

    /// The partitions of which only this other node may have a usable copy.
    public func partitionsHeldOnly(by node: UInt8) -> PartitionSet {
        let others = peers.filter { $0.key != node }.map(\.value) + [own]
        return others.reduce(peers[node]?.held ?? .all) { $0.subtracting($1.takingClients.union($1.complete)) }
    }
}

public final class HoldingRegistry: Sendable {
    private struct OnDisk {
        var logged = Holding.everything
        var snapshotsRunning = 0
    }

    private let spread = Atomic<Bool>(false)
    private let changes = Atomic<UInt64>(0)
    private let published = Guarded(HoldingView())
    private let disk = Guarded(OnDisk())
    /// The lowest `version` by which any event loop still routes commands. A leaving partition is not dropped until
    /// this has passed the version that announced it as leaving, because commands may still run in the partition.
    public let adoptedVersion = Atomic<UInt64>(.max)

    public init() {}

    /// A member sets `copies`, or a member still lacks a partition.
    public var isSpread: Bool { spread.load(ordering: .relaxed) }
    /// Rises when `isSpread` or a holding of the view changes; 0 while the cluster was never spread.
    public var version: UInt64 { changes.load(ordering: .acquiring) }
    public var view: HoldingView { published.withLock { $0 } }

    public func publish(_ view: HoldingView, isSpread: Bool) {
        let former = published.withLock { exchange(&$0, with: view) }
        let wasSpread = spread.exchange(isSpread, ordering: .relaxed)
        guard wasSpread != isSpread || former.own != view.own || former.peers != view.peers else { return }
        changes.add(1, ordering: .releasing)
    }

    /// Publishes the holding that was loaded from the disk, and records it as logged. Call before clients are served or
    /// a snapshot begins.
    public func resume(_ holding: Holding) {
        disk.withLock { $0.logged = holding }
        var view = HoldingView()
        view.own = holding
        publish(view, isSpread: !holding.isEverything)
    }

    // MARK: Snapshots
    //
    // A snapshot records the holding at its start, and only urgent drops are logged until it ends. Otherwise it could
    // store a partition that a drop has emptied. Recovery replays the log from the snapshot's start, so it would apply
    // the frames from before the drop to that empty partition, and fail because their predecessors are missing.

    /// Call before logging a holding. Returns false, and changes nothing, if the holding drops a partition while a
    /// snapshot is running, unless `isUrgent`.
    public func prepareToLog(_ holding: Holding, isUrgent: Bool) -> Bool {
        disk.withLock { disk in
            guard isUrgent || disk.snapshotsRunning == 0 || disk.logged.held.isSubset(of: holding.held) else {
                return false
            }
            disk.logged = holding
            return true
        }
    }

    /// Returns the holding that the snapshot records, and the log position that `start` read at the same moment.
    public func beginSnapshot(start: () -> UInt64) -> (holding: Holding, start: UInt64) {
        disk.withLock { disk in
            disk.snapshotsRunning += 1
            return (disk.logged, start())
        }
    }

    public func endSnapshot() { disk.withLock { $0.snapshotsRunning -= 1 } }
}
