/// Spending and transferring, the two ways for tokens to leave a node. All limit enforcement is in `QuotaHandle`.
import A2Base
import A2CRDT

extension QuotaHandle {
    @inline(__always)
    public var hindrance: QuotaHindrance? {
        if let hindrance = account.share.hindrance { return hindrance }
        // No node ever takes over another's budget, so a budget needs no lease.
        if account.share.isAlone || rule.isApproximate || rule.kind == .budget { return nil }
        return coordinator.hasLease(raw: now.raw, wall: now.wall) || account.share.faults.contains(.noIsolation)
            ? nil : .isolated
    }

    @inline(__always)
    public var spent: Int64 { rule.kind == .budget ? 0 : account.spending.meter.spent(now) }

    /// Tokens that this node could spend or transfer now.
    @inline(__always)
    public var free: Int64 { hindrance == nil ? max(account.share.tokens - spent, 0) : 0 }

    /// Tokens available to clients now: `free` minus the pledge.
    @inline(__always)
    public var available: Int64 { max(free - (account.demand.pledge?.tokens ?? 0), 0) }

    /// Tokens left in all regions, as far as this node knows.
    @inline(__always)
    public var remaining: Int64 { max(max(account.share.left, account.share.tokens) - spent, 0) }

    public var held: Int64 { account.share.tokens }
    public var writtenOff: Int64 { account.share.writtenOff }

    /// The time until this node has `amount` tokens; -1 for never.
    public func retryMilliseconds(for amount: Int64) -> Int64 {
        if amount <= available { return 0 }
        if rule.kind == .budget ? amount > remaining : amount > rule.size { return -1 }
        if hindrance == .resting, let left = coordinator.roster.unbookedRest?.millisecondsLeft(rule, now), left > 0 {
            return left
        }
        if hindrance != nil || rule.kind == .budget { return 1000 }
        // If the local share is too small, assume that tokens are replenished evenly elsewhere.
        guard amount <= account.share.tokens else {
            return Int64((rule.periodMilliseconds * Double(amount) / Double(rule.size)).rounded(.up))
        }
        return max(account.spending.meter.milliseconds(untilSpent: account.share.tokens - amount, now), 1)
    }

    /// The time until all of this node's spent tokens are replenished; -1 for never.
    public var resetMilliseconds: Int64 {
        rule.kind == .budget ? -1 : account.spending.meter.milliseconds(untilSpent: 0, now)
    }

    /// Spends `amount` tokens. They must be `available`; this method does not check that.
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
            // For a fixed window, date the use later by the maximum clock error, because a joining node with a slower
            // clock enters this window later.
            return coordinator.noteUnbookedUse(
                raw: now.raw + (rule.kind == .fixed ? QuotaTime.wallErrorMillisecondsMax : 0))
        }
        account.spending.ahead -= amount
        if account.spending.ahead < 0
            || (rule.kind == .fixed ? now.stamp : now.raw) >= account.spending.aheadUntilMilliseconds
        {
            book(ahead: min(account.share.tokens / 64, free))
        }
    }

    /// Call after `spend` with the log's positions. Delays the reply until the booking that covers it is durable.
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

    /// Raises the partition's clock to the present, so that a wall clock that is set back cannot open a window a second
    /// time.
    func holdClock() {
        key.partition.pointee.causal.raiseFence(
            tick: UInt64(max(now.stamp - Stamp.epochMilliseconds, 0)) << Stamp.counterBits)
    }

    /// Spends from or adds to a budget. The ledger records every change, so a crash loses no tokens.
    @inline(never)
    public func changeStock(by amount: Int64) {
        add(amount, to: coordinator.roster.own)
        workOutShare()
        // Record the write-offs now, so that no backup has tokens that replace a lost share without that share's
        // write-off.
        if amount > 0, writtenOff > 0 { recordWriteOffs(key.quotaLedger, roster) }
        awaitDisk()
    }

    /// Adjusts a restored budget to `balance`, since its ledger outlives its key and may show another. Concurrent
    /// spending still counts.
    public func restore(balance: Int64) {
        workOutShare()
        let change = QuotaLedger.bounded(balance - account.share.left)
        if change != 0 { changeStock(by: change) }
    }

    /// Rewrites the booking after a rule change or a clock step.
    public func renewBooking() {
        if account.spending.hasNews, rule.isBooked || rule.isApproximate { book() }
    }

    /// Writes the meter into the ledger as this node's booking, including `ahead` further tokens that it may then spend
    /// without another write. Does nothing for a budget.
    @inline(never)
    public func book(ahead: Int64 = 0) {
        if rule.kind == .budget { return }
        let node = coordinator.roster.own.node
        let booking = account.spending.meter.booking(rule, ahead: ahead, now)
        account.spending.ahead = ahead
        account.spending.hasNews = false
        account.spending.isRestored = false
        account.spending.aheadUntilMilliseconds =
            rule.kind == .fixed ? rule.windowEnd(at: now.stamp) : now.raw + account.spending.meter.slotMilliseconds
        if rule.isBooked { account.spending.disk = .lacksBooking }
        if !booking.runs.isEmpty {
            key.change(.booking(node)) { cell in booking.encoded.withView { cell.set(.bytes($0)) } }
        } else if key.quotaLedger.booking(of: node) != nil {
            key.change(.booking(node)) { $0.delete() }
        }
    }

    /// Whether the ledger can represent the owner's counter after adding `parts`. A counter beyond its bound would be
    /// clamped.
    public func fits(_ parts: Int64, _ owner: QuotaOwner) -> Bool {
        let sum = parts + (rule.kind == .budget ? key.quotaLedger.stock.first { $0.owner == owner }?.change ?? 0 : 0)
        return QuotaLedger.bounded(sum) == sum
    }

    func add(_ parts: Int64, to owner: QuotaOwner) {
        key.change(rule.kind == .budget ? .stock(owner) : .parts(owner.node)) { _ = try? $0.increment(by: parts) }
    }

    /// The parts of this node's share that no spent token needs, and that it can therefore transfer. With `paysDebt`
    /// this includes those left unused for other nodes' debts.
    func freeParts(paysDebt: Bool = false) -> Int64 {
        guard hindrance == nil else { return 0 }
        let kept = account.share.faults.contains(.givesSpentTokens) ? 0 : rule.parts(forTokens: spent)
        return max(account.share.parts - (paysDebt ? 0 : account.share.debtParts) - kept, 0)
    }

    /// Transfers at most the free parts. Only the peer thread transfers: it sends the frame only once it is durable, so
    /// a crash never rolls back a transfer that a peer has received.
    func give(parts wanted: Int64, to receiver: QuotaOwner, paysDebt: Bool = false) {
        let parts = min(wanted, freeParts(paysDebt: paysDebt))
        guard parts > 0, fits(-parts, coordinator.roster.own), fits(parts, receiver) else { return }
        add(-parts, to: coordinator.roster.own)
        add(parts, to: receiver)
        key.context.pointee.quotas.needsDisk = true
        account.spending.meter.noteTransfer(now)
        // Renew the booking without tokens in advance, because with the smaller share those would count as a debt.
        book()
        key.partition.pointee.quotas.counts.transfers += 1
        workOutShare()
    }

    /// Transfers `tokens`, plus the fraction of a token that is useless here.
    func give(tokens: Int64, to receiver: QuotaOwner) {
        let kept = rule.parts(forTokens: max(account.share.tokens - tokens, 0))
        let parts = account.share.parts - account.share.debtParts - kept
        if rule.fractionalTokens(inParts: parts) >= QuotaOffer.tokensMin { give(parts: parts, to: receiver) }
    }
}
