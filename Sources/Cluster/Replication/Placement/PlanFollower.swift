/// Decides which plan this node follows: that of the member table once it has stopped changing, with substitutes for
/// holders that have been dead or stalled for `replace-after`. Strong keyspaces move the votes of those same members.
///
/// Nodes may follow different plans for a while. That costs spare copies but no data, because a holder drops a
/// partition only after others have confirmed it.
import A2Base
import A2Membership
import A2NodeState
import A2PeerWire

private let reviewMilliseconds: Int64 = 100

/// The decisions of `PlanFollower`, which the other protocols can only read.
final class FollowedPlan {
    /// Nil in a cluster that has never been spread.
    fileprivate(set) var placement: Placement?
    /// The members that have failed for `replace-after`.
    fileprivate(set) var overdueNodes: Set<UInt8> = []
}

final class PlanFollower: PeerProtocol {
    let network: PeerNetwork
    let kinds: [MessageKind] = []

    /// The region's members according to the latest member table. `latestSince` is when they last changed.
    private var latest: [Placement.Member] = []
    private var latestSince: MonotonicTime = .zero
    private var reviewedTableVersion: UInt64?
    private var isSpread = false
    /// The members from which the followed plan is computed. They change to `latest` once that has stopped changing.
    private var followed: [Placement.Member] = []
    private var replaced: Set<UInt8> = []
    private var failedSince: [UInt8: MonotonicTime] = [:]
    private var nextReview: MonotonicTime = .zero

    init(_ network: PeerNetwork) { self.network = network }

    func handle(_ event: PeerEvent, _ now: Moment) {
        switch event {
        case .membersChanged, .enteredCluster:
            reviewedTableVersion = nil
            nextReview = .zero
        default: break
        }
    }

    func tick(_ now: Moment) {
        guard now.monotonic >= nextReview else { return }
        nextReview = now.monotonic + reviewMilliseconds
        readTable(now)
        // Make no plan yet: a joiner's member table has only its own row until a member has sent its table.
        guard network.formation.isMember || network.hasEverMet else { return }
        let isSteady = now.monotonic - latestSince >= settings.timing.planDelayMilliseconds
        // A node that has just started follows the latest members at once, because it has no earlier plan.
        if isSteady || !network.counters.hasServedPlan { followed = latest }
        network.counters.isPlanPending = followed != latest
        defer { noteReadiness() }
        let hasPlan = isSpread || network.plan.placement != nil || network.holdings.isSpread
        reviewOverdue(sharesVerdicts: hasPlan, now)
        guard hasPlan else { return }
        let overdue = network.plan.overdueNodes.filter { node in latest.contains { $0.node == node } }
        let follower = node.cluster.source.report.order.map(\.node).flatMap { id in
            followed.first { $0.node == id }?.node
        }
        guard
            network.plan.placement?.members != followed || overdue != replaced
                || network.plan.placement?.follower != follower
        else {
            return
        }
        for member in overdue.subtracting(replaced).sorted() {
            probe("a dead holder gets a substitute")
            log(
                .warning,
                "node \(member) has been unreachable or stalled for \(settings.timing.replaceAfterMilliseconds / 1000) s: other "
                    + "nodes take copies of its partitions (replace-after). If it will not return, see a2 help replace")
        }
        replaced = overdue
        network.plan.placement = Placement(members: followed, replaced: replaced, follower: follower)
        node.cluster.plans.publish(network.plan.placement)
        network.notify(.planChanged)
        if network.membership.isDraining, network.members.present.allSatisfy({ $0.node == nodeID }) {
            log(
                .warning,
                "this node cannot leave, because it is the last member and has the only copy of the data. Add a node, "
                    + "or cancel A2.LEAVE by changing this node's weight")
        }
    }

    private func noteReadiness() {
        guard network.formation.isMember else {
            network.counters.hasServedPlan = false
            return
        }
        guard !network.counters.hasServedPlan else { return }
        let planned = PartitionSet(network.plan.placement?.partitions(of: nodeID) ?? [])
        network.counters.hasServedPlan = planned.isSubset(of: network.holdings.own.takingClients)
    }

    private func readTable(_ now: Moment) {
        guard reviewedTableVersion != network.members.version else { return }
        reviewedTableVersion = network.members.version
        if !isSpread, network.members.isSpread { reportForeignCopies() }
        isSpread = network.members.isSpread
        var members = Placement.members(of: network.members, region: settings.region)
        // Zones and weights have no effect unless a member sets `copies`.
        if !isSpread { members = members.map { Placement.Member(node: $0.node, options: PlacementOptions()) } }
        if members != latest {
            latest = members
            latestSince = now.monotonic
        }
    }

    /// Warns if another member sets `copies` and this node does not. The setting applies to the whole region, which the
    /// operator may not have meant.
    private func reportForeignCopies() {
        let members = Placement.members(of: network.members, region: settings.region)
        guard settings.placement.copies == nil, network.holdings.own.isEverything, network.formation.isMember,
            let copies = members.compactMap(\.options.copies).max()
        else { return }
        let setters = members.filter { $0.options.copies != nil }.map { "\($0.node)" }.joined(separator: ", ")
        log(
            .warning,
            "node \(setters) has set copies to \(copies), which applies to the whole region: this node will drop "
                + "partitions, and commands on keys of several slots will fail. To keep full copies, set copies to all there"
        )
    }

    /// Updates `overdueNodes`. A failed member becomes overdue only while most of its region runs, not counting those
    /// already overdue. Otherwise this node is more likely to be cut off itself, and would try to hold everything. With
    /// `sharesVerdicts`, the result also goes into the member table.
    private func reviewOverdue(sharesVerdicts: Bool, _ now: Moment) {
        let rows = network.members.present
        func hasFailed(_ row: MemberEntry) -> Bool {
            let condition = network.detector.condition(of: row.replica)
            return condition == .dead || condition == .stalled
        }
        let working = Set(rows.filter { !hasFailed($0) }.map(\.node))
        let failed = Set(rows.map(\.node)).subtracting(working)
        failedSince = Dictionary(
            uniqueKeysWithValues: failed.map { ($0, failedSince[$0] ?? now.monotonic) })
        let limit = settings.timing.replaceAfterMilliseconds
        let known = network.plan.overdueNodes.intersection(failed).union(rows.filter(network.isOverdue).map(\.node))
        let due = rows.filter { row in
            guard let since = failedSince[row.node], now.monotonic - since >= limit else {
                return false
            }
            let voices = Set(rows.filter { $0.region == row.region }.map(\.node)).subtracting(known)
            return voices.intersection(working).count > voices.intersection(failed).count
        }
        let overdue = limit > 0 ? known.union(due.map(\.node)) : []
        if exchange(&network.plan.overdueNodes, with: overdue) != overdue { network.directLinks.notePolicyChange() }
        if sharesVerdicts { share(dead: limit > 0 ? due : []) }
    }

    /// Marks dead overdue members in the member table, which ends their quorum claims, and clears this node's own mark.
    /// Only the marked member removes its mark.
    private func share(dead due: [MemberEntry]) {
        var changed = network.members.present.filter { row in
            if row.overdue.isSet { return row.node == nodeID }
            return row.region == settings.region && due.contains { $0.replica == row.replica }
                && network.detector.condition(of: row.replica) == .dead
        }
        for index in changed.indices { changed[index].overdue.isSet.toggle() }
        if network.members.merge(changed) { network.broadcastMembers() }
    }
}
