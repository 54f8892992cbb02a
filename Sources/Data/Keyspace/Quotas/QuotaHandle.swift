/// A handle on a quota, an escrow counter, and on this node's share of it. Valid while the partition is locked.
///
/// Every node has an equal share of every rate, adjusted by the transfers in the ledger. When a node joins, all shares
/// shrink: a node that had transferred or spent more is in debt, and the others leave that much unused. The new node
/// starts only once it has all earlier frames, so it sees all such debts.
import A2Base
import A2CRDT
import Synchronization

public struct QuotaHandle {
    public let key: KeyHandle
    unowned(unsafe) let coordinator: QuotaCoordinator
    public unowned(unsafe) let account: QuotaAccount
    public private(set) var now: QuotaTime

    /// The longest name of a quota. It is limited because offers and transfer requests carry the key.
    public static let nameBytesMax = 1024

    /// The statistics of the quota's partition.
    @inline(__always)
    public var counts: QuotaCounts {
        get { key.partition.pointee.quotas.counts }
        nonmutating set { key.partition.pointee.quotas.counts = newValue }
    }

    /// Sets the key's deadline in a draft, so that the command can then spend in the same frame.
    public func setDeadline(milliseconds: Int64) {
        key.openDraft()
        key.setDeadline(milliseconds: milliseconds)
    }

    /// Nil if the key is not a quota.
    @inline(__always)
    public init?(_ key: KeyHandle, _ coordinator: QuotaCoordinator, rawMilliseconds: Int64) {
        guard let cells = key.shownCollection()?.collection, cells.pointee.type == .quota else { return nil }
        self.init(anyKey: key, coordinator, rawMilliseconds: rawMilliseconds)
        if cells.pointee.isTouched || !account.share.hasRule { workOutShare() }
        guard account.share.hasRule else { return nil }
    }

    /// Creates a handle even if the key is not a quota, as when the quota has been deleted but its ledger remains.
    @inline(__always)
    public init(anyKey key: KeyHandle, _ coordinator: QuotaCoordinator, rawMilliseconds: Int64) {
        let wall = key.context.pointee.nowMilliseconds
        let now = QuotaTime(
            raw: rawMilliseconds, wall: wall, stamp: max(wall, key.partition.pointee.momentMilliseconds))
        self.key = key
        self.coordinator = coordinator
        self.now = now
        account = key.partition.pointee.quotas.find(key) ?? Self.open(key, coordinator, now)
        if abs(now.wall - now.raw - account.clockOffsetMilliseconds) > QuotaTime.stepMillisecondsMin {
            followClock()
        }
        if now.raw >= account.share.untilMilliseconds || account.share.rosterVersion != coordinator.rosterVersion {
            workOutShare()
        }
        if account.share.faults.contains(.cutsWindowsByWall) {
            self.now = QuotaTime(raw: now.raw, wall: wall, stamp: wall)
        }
    }

    @inline(never)
    private static func open(_ key: KeyHandle, _ coordinator: QuotaCoordinator, _ now: QuotaTime) -> QuotaAccount {
        let roster = coordinator.roster(of: key)
        let booking = key.quotaLedger.booking(of: roster.own.node)
        // If no rule is known, the account is needed only to give transferred parts back, and any rate will do for
        // that.
        guard
            let rule = booking?.rule ?? key.quotaRule
                ?? QuotaRule(.sliding, limit: 1 << 20, windowMilliseconds: QuotaRule.unbookedMillisecondsMax)
        else { preconditionFailure("a rule within the limits is refused") }
        let account = QuotaAccount(DatabaseKey(key.place), hash: key.hash, rule)
        restore(account, booking: booking, roster: roster, now: now)
        key.partition.pointee.quotas.insert(account)
        coordinator.isUsed.store(true, ordering: .relaxed)
        return account
    }

    /// Handles a wall clock step, which misdates bookings: rereads a restored one, or marks this process' own as stale.
    @inline(never)
    private func followClock() {
        let roster = coordinator.roster(of: key)
        account.clockOffsetMilliseconds = now.wall - now.raw
        account.forgetShare()
        guard account.spending.isRestored else {
            account.spending.hasNews = true
            account.spending.ahead = 0
            return
        }
        // Only a clock that was ahead has made the booking look too old. A later time would make it look older still.
        guard account.clockOffsetMilliseconds < account.spending.restoredOffsetMilliseconds else { return }
        let former = account.spending
        let spent = account.spending.meter.spent(now)
        Self.restore(account, booking: key.quotaLedger.booking(of: roster.own.node), roster: roster, now: now)
        account.spending.meter.refill = former.meter.refill
        if account.spending.meter.spent(now) < spent { account.spending = former }
    }

    /// Initializes the meter from an earlier process' booking.
    private static func restore(
        _ account: QuotaAccount, booking: QuotaBooking?, roster: QuotaRoster, now: QuotaTime
    ) {
        let rule = booking?.rule ?? account.rule
        account.spending = QuotaAccount.Spending()
        account.clockOffsetMilliseconds = now.wall - now.raw
        account.spending.restoredOffsetMilliseconds = account.clockOffsetMilliseconds
        account.spending.meter.follow(rule, stretch: QuotaRule.driftFactor, now)
        for run in booking?.runs ?? [] {
            let use = QuotaRest(since: run.lastUnixMilliseconds, wall: now.wall, raw: now.raw)
            let raw = min(use.rawMilliseconds, roster.startMilliseconds)
            account.spending.meter.spend(
                run.count, rule, QuotaTime(raw: raw, wall: use.unixMilliseconds, stamp: use.unixMilliseconds))
        }
    }

    public var rule: QuotaRule { account.rule }
    public var roster: QuotaRoster { coordinator.roster(of: key) }

    public func holdings(_ ledger: QuotaLedger, _ roster: QuotaRoster) -> [QuotaLedger.Holding] {
        if rule.kind == .budget {
            // A lone node owns the whole budget: after a restore from a snapshot, the recorded owners are nodes of
            // another cluster.
            return roster.hasOtherNodes
                ? ledger.holdings(ofBudget: rule.limit)
                : [.init(owner: roster.own, parts: ledger.balance(of: rule, spender: roster.own))]
        }
        let counted = roster.members.filter { member in
            if member.retirement != nil, member.hasLeftInOrder, rule.isBooked,
                ledger.booking(of: member.owner.node) == nil
            {
                return false
            }
            return
                member.retirement.map {
                    $0.millisecondsLeft(rule, now) > 0 && !roster.faults.contains(.inheritsUnrested)
                }
                ?? true
        }
        let reserved = formerBookings(ledger, roster).reduce(Int64(0)) { sum, booking in
            // A bucket refills in proportion to the node's share, so no part of a former holder's share may pass on
            // before its bucket is full.
            let spent = booking.spent(at: slowestMilliseconds)
            return sum
                + rule.parts(
                    forTokens: min(rule.kind == .bucket && spent > 0 ? booking.spent(at: 0) : spent, rule.size))
        }
        return ledger.holdings(among: counted.map(\.owner.node), reservedParts: reserved)
    }

    /// The bookings of nodes that have dropped the partition; empty for a budget, and unless the data is spread.
    private func formerBookings(_ ledger: QuotaLedger, _ roster: QuotaRoster) -> [QuotaBooking] {
        guard roster.arrivals != nil, rule.kind != .budget else { return [] }
        let partition = Slots.partition(of: key.name)
        return ledger.bookings.filter { node, _ in
            guard let member = roster.members.first(where: { $0.owner.node == node }) else { return true }
            // The rest of a retired holder covers all its spending. That of a lost directory does not, because its
            // node may have held the partition again since.
            return !member.copies.held.contains(partition) && member.retirement?.millisecondsLeft(rule, now) == 0
        }.map(\.booking)
    }

    /// The earliest time that another node's clock may show now.
    private var slowestMilliseconds: Int64 {
        rule.kind == .fixed
            ? now.stamp : now.wall - QuotaTime.wallErrorMillisecondsMax - Int64(rule.periodMilliseconds / 400)
    }

    /// The member's identity in this quota's ledger: its node and life for a budget, and only its node for a rate.
    public func owner(_ member: QuotaOwner) -> QuotaOwner { rule.kind == .budget ? member : QuotaOwner(member.node) }

    /// Another node's spending, as last reported.
    public func spent(by node: UInt8, _ ledger: QuotaLedger) -> Int64 {
        if rule.kind == .budget { return 0 }
        let booked = ledger.booking(of: node)?.spent(at: rule.kind == .fixed ? now.stamp : now.wall) ?? 0
        return rule.isBooked || rule.isApproximate ? booked : account.demand.offer(of: node, now)?.spent ?? booked
    }

    /// Whether no node can spend this share of a budget any more.
    func isLost(_ holding: QuotaLedger.Holding, _ roster: QuotaRoster) -> Bool {
        rule.kind == .budget && !rule.isApproximate && holding.parts > 0
            && !roster.members.contains { $0.owner == holding.owner && $0.retirement == nil }
    }

    @inline(never)
    func workOutShare() {
        var share = QuotaAccount.Share(rosterVersion: coordinator.rosterVersion)
        let roster = coordinator.roster(of: key)
        let ledger = key.quotaLedger
        let present = key.quotaRule
        follow(present ?? rule, roster)
        share.hasRule = present != nil
        share.faults = roster.faults
        share.isAlone = roster.isAlone
        share.left = rule.kind == .budget ? 0 : rule.size
        let holdings = holdings(ledger, roster)
        for holding in holdings {
            if isLost(holding, roster) {
                share.writtenOff += holding.parts
            } else if rule.kind == .budget {
                share.left += holding.parts
            }
            let frozenParts = rule.kind == .budget ? 0 : ledger.frozenParts(of: holding.owner.node)
            guard holding.owner != owner(roster.own) else {
                share.parts = holding.parts
                share.debtParts += frozenParts
                continue
            }
            share.left -= spent(by: holding.owner.node, ledger)
            let booked =
                rule.kind == .budget ? 0 : ledger.booking(of: holding.owner.node)?.spent(at: slowestMilliseconds) ?? 0
            if holding.parts > 0 || booked > 0 || ledger.takeovers.contains(where: { $0.heir == holding.owner.node }),
                rule.kind != .budget, !rule.isApproximate,
                roster.absentMembers.contains(where: { $0.owner.node == holding.owner.node })
            {
                share.hasAbsentHolder = true
            }
            // A join or a takeover shrinks a share, so a node may have spent or transferred more than it now owns. The
            // limit holds only if the others leave that much unused.
            if !roster.faults.contains(.ignoresDebts) {
                share.debtParts += max(max(rule.leastParts(forTokens: booked), frozenParts) - holding.parts, 0)
            }
        }
        for booking in formerBookings(ledger, roster) { share.left -= booking.spent(at: now.wall) }
        share.tokens = rule.isApproximate ? max(share.left, 0) : rule.tokens(inParts: share.parts - share.debtParts)
        if !rule.isApproximate {
            share.hindrance = rule.kind == .budget && ledger.isClosing ? .closing : rest(share, roster)
        }
        setRefill(share)
        let ages =
            share.hindrance != nil || !account.demand.offers.isEmpty
            || ledger.bookings.contains { $0.node != roster.own.node }
            || rule.kind != .budget && holdings.count > roster.members.count { $0.retirement == nil }
        share.untilMilliseconds = ages ? now.raw + Int64(min(max(rule.periodMilliseconds / 64, 1), 100)) : .max
        account.share = share
    }

    private func follow(_ present: QuotaRule, _ roster: QuotaRoster) {
        if present != rule {
            noteDraft()
            account.rule = present
            account.spending.ahead = 0
            account.spending.rested = nil
            account.spending.hasNews = !present.isApproximate
        }
        account.spending.meter.follow(
            present, stretch: roster.faults.contains(.noDriftMargin) ? 1 : QuotaRule.driftFactor, now)
    }

    /// A bucket refills in proportion to the node's share. For an approximate quota each node refills what it spent.
    private func setRefill(_ share: QuotaAccount.Share) {
        let spent = Double(max(account.spending.meter.spent(now), 1))
        account.spending.meter.refill =
            rule.isApproximate
            ? Double(rule.size) * spent / (spent + Double(max(rule.size - share.left, 0))) : Double(share.tokens)
    }

    /// Counts as spent all tokens that may have been spent without this meter recording it. Returns the reason why the
    /// node must not spend at all, or nil if it may.
    private func rest(_ share: QuotaAccount.Share, _ roster: QuotaRoster) -> QuotaHindrance? {
        guard roster.isAdmitted else { return .joining }
        if rule.kind == .budget {
            let isUnknown = key.partition.pointee.quarantine?.hasUnknownSpending(in: key.partition.pointee.index)
            return isUnknown == true && !roster.hasOtherNodes ? .resting : nil
        }
        let rests = [roster.shareRest, rule.isBooked ? nil : roster.arrival].compactMap(\.self)
        if let rest = rests.max(by: { $0.millisecondsLeft(rule, now) < $1.millisecondsLeft(rule, now) }),
            account.spending.rested != rest, rest.millisecondsLeft(rule, now) > 0
        {
            // If the wait extends into the next fixed window, spend nothing, because the meter covers only the current
            // window.
            if rule.kind == .fixed, rest.millisecondsLeft(rule, now) > rule.windowEnd(at: now.stamp) - now.stamp {
                return .resting
            }
            account.spending.rested = rest
            let time = QuotaTime(raw: rest.rawMilliseconds, wall: now.wall, stamp: now.stamp)
            account.spending.meter.spend(rule.tokens(inParts: share.parts) - spent, rule, time)
            // A restored booking seems younger than it is, by the margin for wrong clocks. Its tokens may have been
            // replenished and spent again, so they have to rest like the others.
            account.spending.meter.postpone(to: time.raw)
        }
        return !rule.isBooked && (roster.unbookedRest?.millisecondsLeft(rule, now) ?? 0) > 0 ? .resting : nil
    }
}

extension KeyHandle {
    public var quotaRule: QuotaRule? {
        guard case .found(let cells) = peekCollection(.quota) else { return nil }
        return bytes(of: cells.element(QuotaRule.cellName).peek()).flatMap { QuotaRule(text: $0) }
    }

    var ledgerCells: CollectionHandle? { inDatabase(QuotaLedger.database).peekCollection() }

    public var quotaLedger: QuotaLedger {
        var ledger = QuotaLedger()
        guard let cells = ledgerCells else { return ledger }
        var position: UInt64? = 0
        while let at = position {
            position = cells.visit(from: at) {
                ledger.add(name: $0.name, value: bytes(of: $0.value) ?? .empty, database: database)
            }
        }
        return ledger
    }

    /// Calls `body` to write the ledger cell. The write goes into the draft.
    func change(_ cell: LedgerCell, _ body: (KeyHandle) -> Void) {
        openDraft()
        partition.pointee.quotas.noteChange(hash: hash)
        let ledger = inDatabase(QuotaLedger.database)
        // Only a damaged peer writes another type there.
        if case .wrongType = ledger.peekCollection(.hash) { ledger.delete() }
        guard let cells = ledger.makeCollection(.hash) else { preconditionFailure("a ledger that is no hash") }
        cell.name(database: database).withView { body(cells.elementToChange($0)) }
    }

    /// A budget cannot be created while a deleted one's cells are being removed, nor while its owners are unknown.
    public func mayMakeBudget(_ coordinator: QuotaCoordinator, rawMilliseconds: Int64) -> Bool {
        let ledger = quotaLedger
        if ledger.isClosing, !partition.pointee.isStandalone { return false }
        let roster = coordinator.roster(of: self)
        return !ledger.deals.isEmpty
            || roster.areHoldersCertain
                && coordinator.mayDivide(
                    among: roster, raw: rawMilliseconds, wall: context.pointee.nowMilliseconds)
    }

    /// Sets the key's rule, for QUOTASET. `left` is the opening balance of a new budget that is being restored. Returns
    /// false, changing nothing, if the budget cannot be made yet.
    public func setQuota(
        _ rule: QuotaRule, left: Int64? = nil, _ coordinator: QuotaCoordinator, rawMilliseconds: Int64
    )
        -> Bool
    {
        if rule.kind == .budget {
            let ledger = quotaLedger
            let roster = coordinator.roster(of: self)
            // On a standalone node a DEL is stable at once.
            let isNew = ledger.deals.isEmpty || partition.pointee.isStandalone && quotaRule?.kind != .budget
            guard mayMakeBudget(coordinator, rawMilliseconds: rawMilliseconds) else { return false }
            if isNew, partition.pointee.isStandalone { for cell in ledger.budgetCells { change(cell) { $0.delete() } } }
            if isNew, let left {
                change(.opening) { cell in Array("\(rule.limit - left)".utf8).withView { cell.set(.bytes($0)) } }
            }
            if isNew {
                change(.deal(roster.members.filter { $0.retirement == nil }.map(\.owner))) { $0.set(.bytes(.empty)) }
            }
        }
        openDraft()
        if case .wrongType = peekCollection(.quota) { delete() }
        rule.text.withView { makeCollection(.quota)?.elementToChange(QuotaRule.cellName).set(.bytes($0)) }
        return true
    }
}
