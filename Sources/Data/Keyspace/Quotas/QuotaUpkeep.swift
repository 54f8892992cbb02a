/// The periodic upkeep of quotas (write-offs, debts, garbage collection), and the handover of a leaving node's shares.
///
/// An idle node returns what was transferred to it. It then removes its own counter, which is 0, so no share changes
/// whatever other nodes write concurrently. This runs on the peer thread, because it makes transfers.
import A2Base
import A2CRDT

extension QuotaHandle {
    /// Performs the quota's periodic upkeep: records write-offs, pays debts, advances takeovers, removes expired
    /// bookings and deleted budgets, and returns transfers when idle. Returns whether the account is still needed.
    fileprivate func keepUp() -> Bool {
        workOutShare()
        let ledger = key.quotaLedger
        let roster = coordinator.roster(of: key)
        account.nextUpkeepMilliseconds = now.raw + Int64(min(horizonMilliseconds / 4, 3000))
        // Write-offs need no lease. A node that has joined while a member is dead may not get one for a long time.
        recordWriteOffs(ledger, roster)
        // The remaining steps need a lease: bookings expire by the wall clock, and without a lease the peers have not
        // confirmed that clock.
        guard coordinator.mayDivide(among: roster, raw: now.raw, wall: now.wall) || rule.isApproximate else {
            return true
        }
        if rule.kind == .fixed { holdClock() }
        renewBooking()
        if account.share.debtParts > 0 { payDebt(ledger, roster) }
        let hasTakeovers = keepTakeoversUp(roster)
        let isOrphaned = removeDeletedBudget(ledger)
        let spent = account.spending.meter.spent(now)
        if let booking = ledger.booking(of: roster.own.node) {
            if spent == 0 || !rule.isBooked && booking.spent(at: now.wall) == 0 {
                account.spending.ahead = 0
                key.change(.booking(roster.own.node)) { $0.delete() }
            }
        }
        for (node, booking) in ledger.bookings
        where !roster.members.contains(where: { $0.owner.node == node && $0.retirement == nil }) {
            if booking.spent(at: now.wall - QuotaTime.wallErrorMillisecondsMax) == 0 {
                key.change(.booking(node)) { $0.delete() }
            }
        }
        let isIdle = Double(now.raw - account.demand.lastRequestMilliseconds) > max(2 * horizonMilliseconds, 2000)
        guard isIdle, spent == 0, !hasTakeovers, !account.demand.isListed, !isAsking else { return true }
        if rule.kind != .budget { giveBack(key.quotaLedger, roster) }
        return isOrphaned
    }

    /// Marks the lost shares of a budget, because an undo or a restore reads the ledger without the member table.
    func recordWriteOffs(_ ledger: QuotaLedger, _ roster: QuotaRoster) {
        guard account.share.hasRule, rule.kind == .budget, !ledger.isClosing else { return }
        // Undo a false write-off of this node's share: a peer can see the share before it learns that the node holds
        // the partition.
        if ledger.writeOffs.contains(roster.own) { key.change(.writeOff(roster.own)) { $0.delete() } }
        for holding in holdings(ledger, roster)
        where isLost(holding, roster) && !ledger.writeOffs.contains(holding.owner) {
            key.change(.writeOff(holding.owner)) { $0.set(.bytes(.empty)) }
        }
    }

    /// If this node has the largest share, transfers enough to the node with the most negative share to cover it.
    private func payDebt(_ ledger: QuotaLedger, _ roster: QuotaRoster) {
        let holdings = holdings(ledger, roster).sorted { ($0.parts, $0.owner.node) < ($1.parts, $1.owner.node) }
        guard !rule.isApproximate, let debtor = holdings.first, holdings.last?.owner == owner(roster.own) else {
            return
        }
        give(parts: -debtor.parts, to: debtor.owner, paysDebt: true)
    }

    /// Returns the parts that this node has received to their donors, or removes its counter once that is zero. All
    /// nodes match receivers with donors in the same order, so that no donor is repaid twice.
    private func giveBack(_ ledger: QuotaLedger, _ roster: QuotaRoster) {
        guard var surplus = ledger.change(of: roster.own.node) else { return }
        if surplus == 0 {
            // The removal of the zero counter must be durable. If a crash lost it, a second removal would cover
            // different transfers, and both together would remove more than 0.
            key.context.pointee.quotas.needsDisk = true
            return key.change(.parts(roster.own.node)) { $0.delete() }
        }
        var paidByOthers = ledger.parts.reduce(Int64(0)) { $1.node < roster.own.node ? $0 + max($1.change, 0) : $0 }
        for (node, change) in ledger.parts.sorted(by: { $0.node < $1.node }) where change < 0 && surplus > 0 {
            let parts = min(max(-change - paidByOthers, 0), surplus)
            paidByOthers = max(paidByOthers + change, 0)
            surplus -= parts
            if roster.reaches(node) { give(parts: parts, to: QuotaOwner(node)) }
        }
    }

    /// Removes a deleted budget's cells in two steps, each after all members have seen the previous one. The first step
    /// marks the ledger as closing, which prevents its reuse: a node could otherwise keep a transfer that its donor has
    /// forgotten. Returns whether a step remains.
    private func removeDeletedBudget(_ ledger: QuotaLedger) -> Bool {
        let isThere = account.share.hasRule && rule.kind == .budget
        guard !ledger.budgetCells.isEmpty, !isThere || ledger.isClosing, let cells = key.ledgerCells else {
            account.orphanedMilliseconds = nil
            return false
        }
        let stamps =
            ledger.budgetCells.map { $0.name(database: key.database).withView { cells.element($0).describe()?.stamp } }
            + [isThere ? key.describe()?.stamp : nil]
        let since = stamps.reduce(account.orphanedMilliseconds ?? now.stamp) { max($0, $1?.unixMilliseconds ?? 0) }
        account.orphanedMilliseconds = since
        account.nextUpkeepMilliseconds = now.raw
        guard key.partition.pointee.isStandalone || key.partition.pointee.settleCut.unixMilliseconds > since else {
            return true
        }
        if ledger.isClosing || account.share.faults.contains(.forgetsBudgetsAtOnce) {
            // A node that had not seen the mark may have recreated the budget, which then continues.
            for cell in isThere ? [.closing] : ledger.budgetCells { key.change(cell) { $0.delete() } }
        } else {
            key.change(.closing) { $0.set(.bytes(.empty)) }
        }
        return true
    }

    /// Passes a leaving node's share of a budget to an heir, because no other node could take it over later. The heir
    /// also gets the node's places among the initial owners, so that a higher limit adds nothing to a node that is
    /// gone. Returns whether there was nothing to pass on.
    @discardableResult
    public func bequeath() -> Bool {
        let ledger = key.quotaLedger
        let roster = roster
        let places = ledger.deals.joined().filter { ledger.heir(of: $0) == roster.own }
        let change = ledger.stock.first { $0.owner == roster.own }?.change ?? 0
        guard rule.kind == .budget, !ledger.isClosing, !places.isEmpty || change != 0 else { return true }
        guard roster.isAdmitted, let heir = roster.members.first(where: { $0.isReachable && $0.mayInherit })?.owner
        else { return false }
        guard fits(change, heir) else { return true }
        for place in places { key.change(.heir(of: place)) { cell in heir.encoded.withView { cell.set(.bytes($0)) } } }
        add(-change, to: roster.own)
        add(change, to: heir)
        key.context.pointee.quotas.needsDisk = true
        workOutShare()
        return false
    }

    /// Prepares for this node to drop the partition. Returns whether the other holders can divide this node's share
    /// now.
    ///
    /// The other holders leave the node's booked tokens unused, with a margin for wrong clocks that would be long
    /// compared with a short period. So for a short period the node waits until its tokens are replenished, and keeps
    /// transferring those that become free.
    public func handOver() -> Bool {
        if rule.kind == .budget { return bequeath() }
        let isLong = rule.periodMilliseconds > 2 * Double(QuotaTime.wallErrorMillisecondsMax)
        if spent > 0, !isLong { return false }
        guard
            spent > 0
                ? account.spending.hasNews || account.spending.ahead > 0
                : key.quotaLedger.booking(of: roster.own.node) != nil
        else {
            return true
        }
        if rule.kind == .fixed { holdClock() }
        if spent > 0 { book() } else { key.change(.booking(roster.own.node)) { $0.delete() } }
        account.spending.ahead = 0
        return false
    }
}

extension UnsafeMutablePointer<Partition> {
    public var hasQuotaLedgers: Bool {
        pointee.databaseCount > QuotaLedger.database && pointee.tables[QuotaLedger.database].count > 0
    }

    public func withQuota<Result>(
        _ key: DatabaseKey, coordinator: QuotaCoordinator, rawMilliseconds: Int64,
        context: UnsafeMutablePointer<ExecutionContext>,
        body: (QuotaHandle) -> Result
    ) -> Result {
        key.withPlace {
            body(QuotaHandle(anyKey: handle($0, context), coordinator, rawMilliseconds: rawMilliseconds))
        }
    }

    /// The keys that have a ledger in the bucket at `position`, and the next bucket's position.
    public func quotaLedgers(from position: UInt64) -> (keys: [DatabaseKey], next: UInt64?) {
        guard hasQuotaLedgers else { return ([], nil) }
        var keys: [DatabaseKey] = []
        let next = pointee.visitCells(QuotaLedger.database, from: position) { place, entry in
            guard !entry.isGone, let database = place.element.raw.first, database < Limits.databasesMax else {
                return
            }
            let key = DatabaseKey(database: Int(database), key: place.key.array)
            if !keys.contains(key) { keys.append(key) }
        }
        return (keys, next)
    }

    /// Runs one slice of the quota upkeep: one bucket of ledgers, which peers may have written, and some of the
    /// accounts.
    public func keepQuotasUp(
        _ coordinator: QuotaCoordinator, rawMilliseconds now: Int64,
        _ context: UnsafeMutablePointer<ExecutionContext>
    ) {
        let (keys, next) = quotaLedgers(from: pointee.quotas.ledgerPosition)
        for key in keys {
            let lost = withQuota(key, coordinator: coordinator, rawMilliseconds: now, context: context) {
                $0.account.share.hasRule ? $0.writtenOff : 0
            }
            pointee.quotas.writtenOffSoFar &+= Int(lost)
        }
        pointee.quotas.ledgerPosition = next ?? 0
        if next == nil { pointee.quotas.counts.writtenOff = exchange(&pointee.quotas.writtenOffSoFar, with: 0) }
        for _ in 0..<Swift.min(pointee.quotas.accounts.count, QuotaBook.accountsPerSlice) {
            let place = pointee.quotas.upkeepPlace % pointee.quotas.accounts.count
            let account = pointee.quotas.accounts[place]
            let stays =
                now < account.nextUpkeepMilliseconds
                || withQuota(account.key, coordinator: coordinator, rawMilliseconds: now, context: context) {
                    $0.keepUp()
                }
            if !stays { pointee.quotas.remove(at: place) }
            pointee.quotas.upkeepPlace = stays ? place + 1 : place
        }
    }
}

extension QuotaBook {
    /// Removes all accounts. Call when the node has dropped the partition.
    public mutating func removeAccounts() { while !accounts.isEmpty { remove(at: accounts.count - 1) } }

    public static let accountsPerSlice = 32
}
