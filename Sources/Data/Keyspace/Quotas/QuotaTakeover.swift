/// Takes over a dead member's share of one rate. `Cluster/Quotas.md` explains why that is safe.
///
/// A node that denies requests announces the takeover in the ledger, which freezes the share. When no node can spend
/// without knowing of that, and one more period has passed, it transfers the share to itself. The member keeps its place
/// in the division, so its return interrupts nothing: it asks for tokens as any node does that has given its own away.
import A2Base
import A2CRDT
import Synchronization

/// A takeover that this process has announced.
struct PendingTakeover {
    let node: UInt8
    /// The stamp of the frame with the announcement.
    let stamp: Stamp
    /// The last time at which a node may have spent the frozen tokens; nil until that has passed.
    var rest: QuotaRest?
}

extension QuotaHandle {
    /// Announces, withdraws and completes takeovers. Call from the upkeep, with a lease. Returns whether this node has
    /// any in the ledger.
    func keepTakeoversUp(_ roster: QuotaRoster) -> Bool {
        let isWanted = exchange(&account.hasDeniedNeedlessly, with: false)
        let ledger = key.quotaLedger
        let pending = exchange(&account.takeovers, with: [])
        guard isWanted || !ledger.takeovers.isEmpty else { return false }
        let holdings = holdings(ledger, roster)
        for takeover in ledger.takeovers {
            if takeover.heir != roster.own.node {
                let hasHeir = roster.members.contains {
                    $0.owner.node == takeover.heir && $0.retirement?.millisecondsLeft(rule, now) != 0
                }
                if !hasHeir { withdraw(takeover) }
            } else if let own = pending.first(where: { $0.node == takeover.node }) {
                let isOutranked = ledger.takeovers.contains { $0.node == takeover.node && $0.heir < takeover.heir }
                let parts = isOutranked ? 0 : takeableParts(of: takeover.node, holdings, roster)
                advance(own, takeover, parts: min(parts, takeover.parts), roster)
            } else if hindrance == nil, (roster.shareRest?.millisecondsLeft(rule, now) ?? 0) == 0 {
                // An earlier process may have completed this takeover, spent the tokens, and lost that frame. So the
                // share stays frozen while this node rests.
                withdraw(takeover)
            }
        }
        // A node that is cut off takes all others for dead, and would freeze their shares when its links return.
        for member in roster.members where isWanted && hindrance == nil && roster.reachesMajority {
            let node = member.owner.node
            guard !ledger.takeovers.contains(where: { $0.node == node }) else { continue }
            announceTakeover(of: node, parts: takeableParts(of: node, holdings, roster), roster)
        }
        workOutShare()
        guard key.quotaLedger.takeovers.contains(where: { $0.heir == roster.own.node }) else { return false }
        // A member that returns should get its share back soon.
        account.nextUpkeepMilliseconds = now.raw
        return true
    }

    /// The share of a strict rate that a dead member holds; 0 in any other case.
    private func takeableParts(of node: UInt8, _ holdings: [QuotaLedger.Holding], _ roster: QuotaRoster) -> Int64 {
        guard roster.knownTakeovers != nil, account.share.hasRule, rule.kind != .budget, !rule.isApproximate,
            roster.members.contains(where: { $0.owner.node == node && $0.isDead })
        else { return 0 }
        return max(holdings.first { $0.owner.node == node }?.parts ?? 0, 0)
    }

    private func announceTakeover(of node: UInt8, parts: Int64, _ roster: QuotaRoster) {
        guard rule.fractionalTokens(inParts: parts) >= QuotaOffer.tokensMin else { return }
        freeze(parts, in: .takeover(of: node, by: roster.own.node))
        key.context.pointee.quotas.needsDisk = true
        let stamp = key.partition.pointee.draftStamp
        account.takeovers.append(PendingTakeover(node: node, stamp: stamp))
        coordinator.announcedTakeoverTick.max(stamp.tick, ordering: .relaxed)
    }

    /// Takes the next step of this process' takeover, of which `parts` can still be taken.
    private func advance(
        _ pending: PendingTakeover, _ takeover: QuotaLedger.Takeover, parts: Int64, _ roster: QuotaRoster
    ) {
        // The fences of this node's present replica say nothing about a frame of its former one.
        guard parts > 0, let known = roster.knownTakeovers, known.replica == pending.stamp.replica else {
            return withdraw(takeover)
        }
        var pending = pending
        if pending.rest == nil, known >= pending.stamp || roster.faults.contains(.takesOverAtOnce) {
            pending.rest = QuotaRest(since: now.stamp, wall: now.wall, raw: now.raw)
        }
        let isRested = pending.rest.map {
            $0.millisecondsLeft(rule, now) == 0 || roster.faults.contains(.inheritsUnrested)
        }
        let isOnlyHeir = key.quotaLedger.takeovers.count { $0.node == takeover.node } == 1
        guard isRested == true, isOnlyHeir, hindrance == nil else {
            // The member's last transfers may have arrived through another node. Frozen parts that it no longer has
            // would count as a debt.
            if parts < takeover.parts { freeze(parts, in: takeover.cell) }
            return account.takeovers.append(pending)
        }
        probe("the share of a dead member is taken over")
        key.change(takeover.cell) { $0.delete() }
        add(-parts, to: QuotaOwner(takeover.node))
        add(parts, to: roster.own)
        key.context.pointee.quotas.needsDisk = true
        key.partition.pointee.quotas.counts.transfers += 1
    }

    private func freeze(_ parts: Int64, in cell: LedgerCell) {
        key.change(cell) { cell in Array("\(parts)".utf8).withView { cell.set(.bytes($0)) } }
    }

    private func withdraw(_ takeover: QuotaLedger.Takeover) {
        probe("a takeover is withdrawn")
        key.change(takeover.cell) { $0.delete() }
    }
}
