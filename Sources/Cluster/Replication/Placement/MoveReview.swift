/// Decides the next phase of every partition that is not where the plan wants it.
///
/// Taking: a partition is filling until it has its base: a holder's state that covers the node's cut,
/// which does not advance meanwhile. It is confirmed once every member has reported its version vector, and all those
/// writes are here. No base is needed for that, so a partition whose holders were all expelled begins again, empty.
///
/// Dropping: a partition that the plan no longer gives this node is leaving from a time `since`, which is not before
/// any write that the node has made or passed on. It is dropped when the settle cut has passed that time. Every holder
/// then has those writes, and this node has heard of every holder that began to leave before it.
import A2Base
import A2Execution
import A2Keyspace
import A2Membership
import A2NodeState
import A2PeerWire
import Synchronization

/// The times from which partitions have been leaving.
struct LeavingTimes {
    var sinceMilliseconds = [Int64?](repeating: nil, count: Slots.partitionCount)
    /// The version of the `HoldingRegistry` that announced the latest leaving partitions. None is dropped until that
    /// version has been adopted.
    var version: UInt64 = 0
    var awaitingQuotas = PartitionSet()
}

struct MoveReview {
    private let replicator: Replicator
    private let quotas: QuotaExchange
    private let network: PeerNetwork
    /// By partition, the nodes of this region that should hold it; empty without a plan.
    private let plan: [[UInt8]]
    /// The other members, each with its link to this node.
    private let members: [(node: UInt8, claims: Claims, link: PeerLink?)]
    private(set) var next: Holding
    private(set) var waits: [MoveWait] = []

    private static var fillingMax: Int { 4 }

    init(_ replicator: Replicator, quotas: QuotaExchange, plan: [[UInt8]]) {
        let network = replicator.network
        self.replicator = replicator
        self.quotas = quotas
        self.network = network
        self.plan = plan
        next = network.holdings.own
        members = network.members.present.filter { $0.replica != network.replica }.map {
            ($0.node, $0.claims, network.downstream(from: $0.replica))
        }
    }

    private var own: Holding { network.holdings.own }
    private var faults: ReplicatorFaults { network.faults }

    /// Computes `next` and `waits`. `planned` are the partitions that the plan gives this node.
    mutating func run(planned: PartitionSet, _ leaving: inout LeavingTimes, _ census: inout VolatileCensus) {
        // A node that is recovering its own writes may still change its replica id.
        let mayMove = network.formation.isMember && !replicator.recovery.isAsking && !network.membership.isOut
        for partition in own.unconfirmed.array { advanceTaken(partition, mayConfirm: mayMove) }
        guard mayMove else { return }
        for partition in own.confirmed.subtracting(planned).union(own.partitions(in: .leaving)).array {
            advanceSpare(partition, &leaving)
        }
        if network.membership.isStaying { take(planned.subtracting(own.held), &census) }
    }

    private mutating func wait(_ partition: Int, _ reason: MoveWait.Reason, _ nodes: [UInt8] = []) {
        waits.append(MoveWait(partition: partition, reason: reason, nodes: nodes))
    }

    // MARK: Taking

    /// Starts filling some of the `missing` partitions. New partitions wait until the earlier ones are confirmed, so
    /// that the stable cut advances in between. While a member is away they do not wait: none is confirmed then, and
    /// the cut does not advance anyway.
    private mutating func take(_ missing: PartitionSet, _ census: inout VolatileCensus) {
        let isMemberAway = members.contains { $0.link?.receiving.question.hasFence != true }
        var room = Self.fillingMax - next.partitions(in: .filling).count
        if !isMemberAway, !own.unconfirmed.isEmpty { room = 0 }
        let lacksMemory = missing.isEmpty ? false : lacksMemory(&census)
        // Eviction may still be making room for the last partitions.
        if lacksMemory == nil || network.node.memory.isFarOverLimit { room = 0 }
        // Take the partitions that a linked peer can give a base for first. Any other would occupy its filling slot
        // until a holder returns.
        let sourced = network.downstreams.reduce(PartitionSet()) {
            $0.union(replicator.bases(on: $1))
        }
        for partition in missing.intersection(sourced).array + missing.subtracting(sourced).array {
            if lacksMemory == true {
                probe("a move waits for memory")
                wait(partition, .memory)
            } else if isMemberAway, !sourced.contains(partition) {
                wait(partition, .base)
            } else if room > 0 {
                room -= 1
                next[partition] = .filling
            } else {
                wait(partition, .turn)
            }
        }
    }

    /// Whether memory is too short for another partition. Being full is not enough, because a cache is always full and
    /// evicts keys to make room. Nil while the keys with a TTL are being counted.
    private func lacksMemory(_ census: inout VolatileCensus) -> Bool? {
        let limitBytes = network.node.memory.limitBytes
        let excessBytes = network.node.memory.dataBytes - (limitBytes - limitBytes / 5)
        guard limitBytes > 0, excessBytes >= 0 else {
            census = VolatileCensus()
            return false
        }
        if network.node.memory.canSpill { return false }
        // A node that follows a Redis primary cannot evict, because only the primary may remove keys.
        if network.node[gate: .following] != nil { return true }
        // Without enough keys that have a TTL, a new partition would evict all of them, and still not fit.
        if network.node.memory.evictionPolicy.considersVolatileOnly {
            guard let hasEnough = census.exceeds(bytes: excessBytes, in: own, replicator) else { return nil }
            if !hasEnough { return true }
        }
        var chooser = EvictionChooser()
        return chooser.choose(on: network.node, locking: replicator.executor.locking, replicator.executor.context)
            == nil
    }

    private mutating func advanceTaken(_ partition: Int, mayConfirm: Bool) {
        let awaited = members.filter { !hasAnswered($0.link) }.map(\.node)
        let lacksWrites =
            replicator.repair.isNeeded(partition: partition) || !replicator.held.isEmpty(partition: partition)
        if mayConfirm, awaited.isEmpty, !lacksWrites,
            replicator.departures.isEmpty || faults.contains(.skipsAbsentMembers)
        {
            next[partition] = .confirmed
            return
        }
        if network.holdings.based.contains(partition) { next[partition] = .serving }
        wait(partition, next[partition] == .filling ? .base : .answers, next[partition] == .filling ? [] : awaited)
    }

    /// Whether the member on this link has answered the latest holding. A member that holds nothing of the partition
    /// must answer too, because it may have taken the partition in the meantime.
    private func hasAnswered(_ link: PeerLink?) -> Bool {
        guard let link else { return faults.contains(.skipsAbsentMembers) }
        return link.receiving.comparison.coversHolding && link.receiving.question.hasFence
            && !link.receiving.comparison.awaitsReport
    }

    // MARK: Dropping

    private mutating func advanceSpare(_ partition: Int, _ leaving: inout LeavingTimes) {
        // Keep the partition until a skipped write is repaired: peers may have this node's state without the write, and
        // only this node knows the keys that the write changed.
        if network.node.quarantine.repairs.contains(where: { $0.partition == partition }) {
            probe("a move waits for the repair of a skipped write")
            next[partition] = .confirmed
            leaving.sinceMilliseconds[partition] = nil
            return wait(partition, .skippedWrite)
        }
        let holders = plan.isEmpty ? [] : plan[partition]
        let awaited = holders.filter { !isStaying(partition, on: $0) }
        guard !holders.isEmpty, awaited.isEmpty else {
            if own[partition] == .leaving { probe("a leaving partition stays after all") }
            next[partition] = .confirmed
            leaving.sinceMilliseconds[partition] = nil
            if !holders.isEmpty { wait(partition, .holders, awaited) }
            return
        }
        guard own[partition] == .leaving else {
            next[partition] = .leaving
            return
        }
        if mayDrop(partition, &leaving) {
            next[partition] = .absent
            return
        }
        let absent = members.filter { $0.link == nil }.map(\.node)
        wait(partition, absent.isEmpty && leaving.awaitingQuotas.contains(partition) ? .quotas : .settling, absent)
    }

    /// Whether `node` keeps a confirmed, voting copy of the partition. A holder that is out of reach or has no vote
    /// does not count, so that this node serves the partition meanwhile.
    private func isStaying(_ partition: Int, on node: UInt8) -> Bool {
        guard let holder = members.first(where: { $0.node == node }), holder.claims[partition].state == .voting else {
            return false
        }
        let phase = holder.link?.receiving.question.theirs?[partition]
        // A leaving holder does not count, or holders with different plans could each drop in favour of the others.
        return phase == .confirmed || phase == .leaving && faults.contains(.countsLeavingHolders)
    }

    private func mayDrop(_ partition: Int, _ leaving: inout LeavingTimes) -> Bool {
        guard network.node.cluster.holdings.adoptedVersion.load(ordering: .acquiring) >= leaving.version else {
            return false
        }
        let (clock, latestOwn) = replicator.executor.slice(of: partition) {
            let stored = network.node.partitions[partition]
            return (stored.pointee.momentMilliseconds, stored.pointee.latestOwnStamp)
        }
        let isSending = network.upstreams.contains { $0.sending.exports.contains { $0.partition == partition } }
        let hasPassedOn = network.holdings.passedOn.contains(partition) && !faults.contains(.forgetsPassedStates)
        network.holdings.passedOn.remove(partition)
        guard let since = leaving.sinceMilliseconds[partition], !hasPassedOn, latestOwn.unixMilliseconds <= since else {
            // Start the wait again from the partition's clock, which is at or after every fence of this node.
            leaving.sinceMilliseconds[partition] = max(clock, latestOwn.unixMilliseconds)
            return false
        }
        // The settle cut also waits for a member that has just taken the partition, because that member's cut is
        // paused. This node's own cut could pass while the new holder still needs writes from this copy.
        let passed = faults.contains(.dropsAtOwnCut) ? replicator.stability.cut : replicator.stability.settleCut
        guard
            (passed.unixMilliseconds > since || faults.contains(.dropsAtOnce)) && !isSending
                && !replicator.repair.isRequested(partition: partition)
        else { return false }
        if quotas.handOver(partition, network.now) { return true }
        leaving.awaitingQuotas.insert(partition)
        leaving.sinceMilliseconds[partition] = nil
        return false
    }
}
