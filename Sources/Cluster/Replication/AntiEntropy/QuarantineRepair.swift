/// Decides when this node writes the keys of a skipped frame anew, or deletes a dropped key; see `Quarantine`.
///
/// Of two concurrent repairs one wins, and the increments that only the other has seen would be lost. So the members take
/// turns by the clock, and the first repair that arrives makes the others unnecessary.
///
/// A repair undoes the removals that its node has not seen, until they arrive. So that node first catches up with its peers,
/// after the skip and after each new link. It waits while it has no link at all, since nobody would receive the repair.
import A2Backlog
import A2Base
import A2CRDT
import A2Execution
import A2Health
import A2Keyspace
import A2Membership
import A2NodeState
import A2PeerWire
import A2RESP

final class QuarantineRepair: PeerProtocol {
    let network: PeerNetwork
    let kinds: [MessageKind] = []
    private let replicator: Replicator
    private let freshness: FreshnessCheck
    private var due = MonotonicTime.distantFuture
    private var nextAdoption = MonotonicTime.distantPast
    /// The skipped writes and the open links at the time when the node last began to catch up.
    private var known: (writes: Set<Culprit>, links: Set<Int>) = ([], [])

    private static var turnMilliseconds: Int64 { 2000 }
    private static var turnCountMax: Int { 16 }
    private static var loggedKeysMax: Int { 20 }
    private static var pollMilliseconds: Int64 { 50 }

    init(_ replicator: Replicator, _ freshness: FreshnessCheck) {
        self.freshness = freshness
        network = replicator.network
        self.replicator = replicator
    }

    func handle(_ event: PeerEvent, _ now: Moment) {}

    func nextTick(_ now: Moment) -> MonotonicTime { due }

    func tick(_ now: Moment) {
        if now.monotonic >= nextAdoption { adoptRepairsOfPeers(now) }
        let overtaken = node.quarantine.overtakenPartitions
        for partition in overtaken { replicator.executor.withdrawRepairs(in: partition) }
        let repairs = node.quarantine.repairs
        due =
            repairs.isEmpty && overtaken.isEmpty ? .distantFuture : now.monotonic + Self.pollMilliseconds
        guard !repairs.isEmpty else { return }
        let hasCurrentValues = catchUp(before: Set(repairs.map(\.culprit).filter(\.isWrite)))
        guard hasTurn(now), !node.isStarting, isInService else { return }
        for (culprit, partition, targets) in repairs
        where (hasCurrentValues || !culprit.isWrite) && writeOffBudgets(in: partition, now)
            && replicator.executor.repair(culprit, in: partition, targets: targets)
        {
            probe("the keys of a skipped frame are written anew")
            log(.notice, "\(culprit) is left out, and " + describeRepair(of: targets))
        }
    }

    /// Empties the partition's budgets if a skipped write may have spent their tokens and this node is the only member:
    /// it has all tokens, and cannot know how many are left. A node with peers gives up its shares instead. Returns
    /// whether the repair may go on.
    private func writeOffBudgets(in partition: Int, _ now: Moment) -> Bool {
        guard node.quotas.roster.members.count == 1, node.quarantine.hasUnknownSpending(in: partition) else {
            return true
        }
        let budgets = replicator.executor.emptyBudgets(in: partition, rawMilliseconds: now.rawMilliseconds)
        for budget in budgets ?? [] {
            log(
                .warning,
                "the budget \(Quoting.word(budget.key)) of database \(budget.database) is emptied, because the "
                    + "skipped write may have spent its tokens. Compare it with your stock, and refill it with INCRBY"
            )
        }
        return budgets != nil
    }

    private func adoptRepairsOfPeers(_ now: Moment) {
        nextAdoption = now.monotonic + 1000
        for member in network.members.present {
            guard let figures = node.health.lastReport(of: member.replica)?.figures else { continue }
            node.quarantine.adopt(figures, position: node.backlog.end) { replicator.executor.versions($0) }
        }
    }

    /// Makes the node catch up with its peers again if a skipped write or a link is new since the last call. Returns
    /// whether it has caught up, or has no need to, so that it may repair `writes`.
    private func catchUp(before writes: Set<Culprit>) -> Bool {
        if writes.isEmpty || network.members.present.allSatisfy({ $0.node == nodeID }) { return true }
        let links = Set(network.downstreams.map(\.number))
        if !writes.isSubset(of: known.writes) || !links.isSubset(of: known.links) { freshness.catchUpAgain() }
        known = (writes, links)
        return !links.isEmpty && network.counters.freshness == .current
    }

    private func describeRepair(of targets: [Quarantine.Target]) -> String {
        if targets.isEmpty { return "this node knows of no key that it has to write anew" }
        let names = targets.compactMap { if case .key(let key) = $0 { Culprit.escaped(key.key) } else { nil } }
        let shown = Set(names).sorted().prefix(Self.loggedKeysMax)
        let examples = shown.isEmpty ? "" : ", such as " + shown.map { $0.prefix(100) }.joined(separator: " ")
        return "all nodes get this node's values for its keys" + examples
    }

    /// Whether the node is fit to make repairs. A draining node is too, because it keeps its partitions until it has
    /// repaired them.
    private var isInService: Bool {
        guard let obstacle = node.serviceVerdict().obstacle else { return true }
        return obstacle.cause == .other && network.membership.isDraining && network.counters.freshness == .current
            && network.detector.stall == nil
    }

    /// Whether it is this node's turn to repair, by the wall clock. The second half of each turn is left for the
    /// repair's frames to reach the peers.
    private func hasTurn(_ now: Moment) -> Bool {
        let nodes = Set(network.members.present.map(\.node))
        let turnCount = Int64(min(max(nodes.count, 1), Self.turnCountMax))
        let start = Int64(nodes.count { $0 < nodeID }) % turnCount * Self.turnMilliseconds
        return start..<start + Self.turnMilliseconds / 2 ~= now.unixMilliseconds % (turnCount * Self.turnMilliseconds)
    }
}
