/// Spending and giving: the two ways in which tokens leave a node. Everything that keeps a limit stands here and in `QuotaHandle`.
import Base
import CRDT

extension QuotaHandle {
    @inline(__always)
    public var hindrance: QuotaHindrance? {
        if let hindrance = account.share.hindrance { return hindrance }
        // No node ever takes over another's budget, so a budget needs no lease.
        if account.share.isAlone || rule.isApproximate || rule.kind == .budget { return nil }
        return desk.hasLease(steady: now.steady, wall: now.wall) || account.share.faults.contains(.noIsolation)
            ? nil : .isolated
    }

    @inline(__always)
    public var spent: Int64 { rule.kind == .budget ? 0 : account.spending.meter.spent(now) }

    /// What this node could spend or give now.
    @inline(__always)
    public var free: Int64 { hindrance == nil ? max(account.share.tokens - spent, 0) : 0 }

    /// What it admits now: without what it has promised to a poorer node.
    @inline(__always)
    public var available: Int64 { max(free - (account.demand.pledge?.tokens ?? 0), 0) }

    /// In all regions, as far as this node has heard.
    @inline(__always)
    public var remaining: Int64 { max(max(account.share.left, account.share.tokens) - spent, 0) }

    public var held: Int64 { account.share.tokens }
    public var writtenOff: Int64 { account.share.writtenOff }

    /// Until this node has so many tokens; -1 for never.
    public func retryMilliseconds(for amount: Int64) -> Int64 {
        if amount <= available { return 0 }
        if rule.kind == .budget ? amount > remaining : amount > rule.size { return -1 }
        if hindrance == .resting, let left = desk.roster.unbookedRest?.millisecondsLeft(rule, now), left > 0 {
            return left
        }
        if hindrance != nil || rule.kind == .budget { return 1000 }
        // Where its own share is too small, it guesses that tokens come back evenly elsewhere.
        guard amount <= account.share.tokens else {
            return Int64((rule.periodMilliseconds * Double(amount) / Double(rule.size)).rounded(.up))
        }
        return max(account.spending.meter.milliseconds(untilSpent: account.share.tokens - amount, now), 1)
    }

    /// Until all that this node has spent is back; -1 for never.
    public var resetMilliseconds: Int64 {
        rule.kind == .budget ? -1 : account.spending.meter.milliseconds(untilSpent: 0, now)
    }

    /// The caller has seen that so many are available.
    @inline(__always)
    public func spend(_ amount: Int64) {
        if amount == 0 { return }
        key.announce()
        if rule.kind == .budget { return changeStock(by: -amount) }
        noteDraft()
        account.spending.meter.spend(amount, rule, now)
        account.spending.isRestored = false
        if rule.kind == .fixed { holdClock() }
        if rule.isApproximate { return noteNews() }
        guard rule.isBooked else {
            // A newcomer with a slower clock comes to this fixed window later.
            return desk.noteUnbookedUse(
                steady: now.steady + (rule.kind == .fixed ? QuotaTime.wallErrorMillisecondsMax : 0))
        }
        account.spending.ahead -= amount
        if account.spending.ahead < 0
            || (rule.kind == .fixed ? now.stamp : now.steady) >= account.spending.aheadUntilMilliseconds
        {
            book(ahead: min(account.share.tokens / 64, free))
        }
    }

    /// After `spend`, with the log's positions: the reply waits where the disk lacks the booking that covers it.
    @inline(__always)
    public func awaitBooking(_ positions: () -> (end: UInt64, durable: UInt64)) {
        if case .hasBooking = account.spending.disk { return }
        let (end, durable) = positions()
        if case .lacksBooking = account.spending.disk, key.partition.pointee.draftStamp.isZero {
            account.spending.disk = .hasBookingOnceDurable(position: end)
        }
        if case .hasBookingOnceDurable(let position) = account.spending.disk, position <= durable {
            account.spending.disk = .hasBooking
        } else {
            awaitDisk()
        }
    }

    private func awaitDisk() {
        if !rule.isApproximate, !account.share.faults.contains(.repliesUnsynced) {
            key.context.pointee.quotas.needsDisk = true
        }
    }

    @inline(__always)
    func noteDraft() {
        if key.context.pointee.drafts { key.context.pointee.quotas.drafted.append((account, account.spending)) }
    }

    /// A wall clock that is set back must not open a window a second time.
    func holdClock() {
        key.partition.pointee.causal.raiseFence(
            tick: UInt64(max(now.stamp - Stamp.epochMilliseconds, 0)) << Stamp.counterBits)
    }

    /// A sale, or new stock. The ledger has each, so a crash writes nothing off.
    @inline(never)
    public func changeStock(by amount: Int64) {
        add(amount, to: desk.roster.own)
        workOutShare()
        awaitDisk()
    }

    /// After a new rule, or a step of the clock.
    public func renewBooking() {
        if account.spending.hasNews, rule.isBooked || rule.isApproximate { book() }
    }

    /// Writes the meter into the ledger.
    @inline(never)
    public func book(ahead: Int64 = 0) {
        if rule.kind == .budget { return }
        let node = key.partition.pointee.replica.node
        let booking = account.spending.meter.booking(rule, ahead: ahead, now)
        (account.spending.ahead, account.spending.hasNews, account.spending.isRestored) = (ahead, false, false)
        account.spending.aheadUntilMilliseconds =
            rule.kind == .fixed ? rule.windowEnd(at: now.stamp) : now.steady + account.spending.meter.slotMilliseconds
        if rule.isBooked { account.spending.disk = .lacksBooking }
        if !booking.runs.isEmpty {
            key.change(.booking(node)) { cell in booking.encoded.withView { cell.set(.bytes($0)) } }
        } else if key.quotaLedger.booking(of: node) != nil {
            key.change(.booking(node)) { $0.delete() }
        }
    }

    /// Whether the ledger can say so much: a counter beyond its bound would read as less.
    public func fits(_ parts: Int64, _ owner: QuotaOwner) -> Bool {
        let sum = parts + (rule.kind == .budget ? key.quotaLedger.stock.first { $0.owner == owner }?.change ?? 0 : 0)
        return QuotaLedger.bounded(sum) == sum
    }

    private func add(_ parts: Int64, to owner: QuotaOwner) {
        key.change(rule.kind == .budget ? .stock(owner) : .parts(owner.node)) { _ = try? $0.increment(by: parts) }
    }

    /// Parts that no spent token stands on. `paysDebt`: the parts that this node leaves unused for others' debts count too.
    func freeParts(paysDebt: Bool = false) -> Int64 {
        guard hindrance == nil else { return 0 }
        let kept = account.share.faults.contains(.givesSpentTokens) ? 0 : rule.parts(forTokens: spent)
        return max(account.share.parts - (paysDebt ? 0 : account.share.debtParts) - kept, 0)
    }

    /// Gives no more than is free. Only the peer thread gives: it tells no peer of the frame before the disk has it, so a
    /// crash never takes back a gift that has arrived.
    func give(parts wanted: Int64, to receiver: QuotaOwner, paysDebt: Bool = false) {
        let parts = min(wanted, freeParts(paysDebt: paysDebt))
        guard parts > 0, fits(-parts, desk.roster.own), fits(parts, receiver) else { return }
        add(-parts, to: desk.roster.own)
        add(parts, to: receiver)
        key.context.pointee.quotas.needsDisk = true
        account.spending.meter.noteGift(now)
        // What was booked ahead would count as a debt.
        book()
        key.partition.pointee.quotas.counts.gifts += 1
        workOutShare()
    }

    /// So many tokens, and with them the fraction of one that is of no use here.
    func give(tokens: Int64, to receiver: QuotaOwner) {
        let kept = rule.parts(forTokens: max(account.share.tokens - tokens, 0))
        let parts = account.share.parts - account.share.debtParts - kept
        if rule.fractionalTokens(inParts: parts) >= QuotaOffer.tokensMin { give(parts: parts, to: receiver) }
    }
}
