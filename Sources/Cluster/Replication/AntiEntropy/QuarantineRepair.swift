/// Decides when this node writes the keys of a skipped frame anew, or deletes a dropped key; see `Quarantine`.
///
/// Of two concurrent repairs one wins, and the increments that only the other has seen would be lost. So the members take
/// turns by the clock, and the first repair that arrives makes the others unnecessary.
import A2Base
import A2Execution
import A2Keyspace
import A2Membership
import A2NodeState
import A2PeerWire

final class QuarantineRepair<Locking: PartitionLocking>: PeerProtocol {
    let network: PeerNetwork
    let kinds: [MessageKind] = []
    private let replicator: Replicator<Locking>
    private var dueMilliseconds = Int64.max

    private static var turnMilliseconds: Int64 { 2000 }
    private static var turnCountMax: Int { 16 }
    private static var pollMilliseconds: Int64 { 50 }

    init(_ replicator: Replicator<Locking>) {
        network = replicator.network
        self.replicator = replicator
    }

    func handle(_ event: PeerEvent, _ now: Moment) {}

    func nextTickMilliseconds(_ now: Moment) -> Int64 { dueMilliseconds }

    func tick(_ now: Moment) {
        let repairs = node.quarantine.repairs
        dueMilliseconds = repairs.isEmpty ? .max : now.monotonicMilliseconds + Self.pollMilliseconds
        guard !repairs.isEmpty, hasTurn(now), !node.isStarting, hasCaughtUp else { return }
        for (culprit, partition, targets) in repairs
        where replicator.executor.repair(culprit, in: partition, targets: targets) {
            probe("the keys of a skipped frame are written anew")
            log(.notice, "\(culprit) is left out, and all nodes get this node's values for its keys")
        }
    }

    /// Otherwise the node would write outdated values. One that leaves keeps its partitions until it has repaired them.
    private var hasCaughtUp: Bool {
        guard let obstacle = node.serviceVerdict().obstacle else { return true }
        return obstacle.cause == .other && network.membership.isDraining && network.counters.freshness == .current
            && network.detector.stall == nil
    }

    /// The second half of each turn is left for its frames to arrive.
    private func hasTurn(_ now: Moment) -> Bool {
        let nodes = Set(network.members.present.map(\.node))
        let turnCount = Int64(min(max(nodes.count, 1), Self.turnCountMax))
        let start = Int64(nodes.count { $0 < nodeID }) % turnCount * Self.turnMilliseconds
        return start..<start + Self.turnMilliseconds / 2 ~= now.unixMilliseconds % (turnCount * Self.turnMilliseconds)
    }
}
