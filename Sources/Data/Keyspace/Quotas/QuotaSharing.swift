/// The policy for rebalancing shares: demand estimates, offers, requests and pledges. It cannot violate a limit.
///
/// A poor division only wastes tokens: they are idle in one region while another denies requests. So when a node runs
/// short on a key, all nodes advertise what they can spare, and the node requests a transfer from one with an offer. If
/// there is no offer it denies at once and sends nothing.
import A2Base
import A2CRDT

/// All times are on the raw clock.
struct Demand {
    /// Tokens requested per horizon, as moving averages over a quarter of a horizon and over two.
    var recent = 0.0
    var lasting = 0.0
    var fadedMilliseconds = Demand.never
    var lastRequestMilliseconds = Demand.never
    /// The amount and time of the last client request that found too few tokens.
    var hunger = (amount: Int64(0), milliseconds: Demand.never)
    /// When this node last ran short, and when a peer last reported that it had.
    var shortMilliseconds = Demand.never
    var peerShortMilliseconds = Demand.never
    var offers: [(node: UInt8, offer: QuotaOffer, milliseconds: Int64)] = []
    var question = Question.none
    /// Each peer's share when this node last asked it for tokens. An unchanged share means that the peer refused.
    var asked: [(node: UInt8, held: Double, milliseconds: Int64)] = []
    /// Before this time no transfer is requested ahead of a shortage, unless a peer makes a new offer.
    var nextLookMilliseconds = Demand.never
    /// Tokens promised to a needier node, transferred as they are replenished.
    var pledge: (node: UInt8, tokens: Int64)?
    var pledgedMilliseconds = Demand.never
    var nextOfferMilliseconds = Demand.never
    /// Whether the key is in the peer thread's list, and so is handled on every tick.
    var isListed = false

    enum Question {
        case none
        /// A loop has asked the peer thread to send a request.
        case wanted
        case open(nodes: [UInt8], untilMilliseconds: Int64)
    }

    private static let never = Int64.min / 2

    var isAsking: Bool { if case .none = question { false } else { true } }

    func offer(of node: UInt8, _ now: QuotaTime) -> QuotaOffer? {
        offers.first { $0.node == node && now.raw - $0.milliseconds < 1500 }?.offer
    }
}

extension QuotaHandle {
    private static let answerMilliseconds = 200.0
    private static let horizonMillisecondsMax = 30_000.0

    /// How far ahead a node plans for its clients' demand.
    var horizonMilliseconds: Double { isLong ? Self.horizonMillisecondsMax : max(rule.periodMilliseconds, 1) }

    /// Whether tokens spent now are not replenished within `horizonMillisecondsMax`, as with a budget or a long period.
    private var isLong: Bool { rule.kind == .budget || rule.periodMilliseconds > Self.horizonMillisecondsMax }
    private var supply: Double { Double(isLong ? free : account.share.tokens) }
    private var recentMilliseconds: Double { max(horizonMilliseconds / 4, 500) }
    private var lastingMilliseconds: Double { max(horizonMilliseconds * 2, 2000) }

    private var need: Double {
        let rate = account.demand.recent
        return rate > 0.05 ? min(rate + rate.squareRoot() + 1, Double(rule.kind == .budget ? remaining : rule.size)) : 0
    }

    /// The expected demand before a peer's answer could arrive.
    private var soon: Double {
        let isOver = Double(now.raw - account.demand.lastRequestMilliseconds) > 2 * Self.answerMilliseconds
        return isOver ? 0 : account.demand.recent * Self.answerMilliseconds / horizonMilliseconds
    }

    private var fraction: Double {
        let owned = rule.fractionalTokens(inParts: account.share.parts - account.share.debtParts)
        return spent > account.share.tokens ? 0 : max(owned - Double(account.share.tokens), 0)
    }

    private var isHungry: Bool {
        now.raw - account.demand.hunger.milliseconds < 300 && account.demand.hunger.amount > available
    }

    @inline(__always)
    private func fade() {
        let passed = Double(now.raw - account.demand.fadedMilliseconds)
        if passed < 20 { return }
        func kept(_ x: Double) -> Double { 1 / (1 + x * (1 + x / 2 * (1 + x / 3 * (1 + x / 4)))) }
        account.demand.recent *= kept(passed / recentMilliseconds)
        account.demand.lasting *= kept(passed / lastingMilliseconds)
        account.demand.fadedMilliseconds = now.raw
    }

    // MARK: on a loop

    /// Records a client's request, whether or not it was admitted.
    @inline(__always)
    public func noteRequest(_ amount: Int64) {
        account.demand.lastRequestMilliseconds = now.raw
        if account.share.isAlone || rule.isApproximate { return }
        fade()
        let weight = Double(min(amount, max(rule.size, remaining))) * horizonMilliseconds
        account.demand.recent += weight / recentMilliseconds
        account.demand.lasting += weight / lastingMilliseconds
        if now.raw >= account.demand.nextLookMilliseconds, runsDry { lookForGivers() }
    }

    private var runsDry: Bool { Double(available) < 1 + soon && need > supply }

    /// Records that a request found too few tokens. Returns whether more may arrive within a round trip.
    public func noteShortage(of amount: Int64) -> Bool {
        if let hindrance {
            // A node that has just started will hear from its peers shortly.
            let roster = coordinator.roster
            return hindrance != .resting && hindrance != .closing
                && roster.members.allSatisfy { $0.isReachable || $0.retirement != nil || $0.owner == roster.own }
        }
        guard !account.share.isAlone, !rule.isApproximate, amount <= (rule.kind == .budget ? remaining : rule.size)
        else { return false }
        let isNews = !isHungry || amount < account.demand.hunger.amount
        account.demand.hunger = (amount, now.raw)
        account.demand.shortMilliseconds = now.raw
        if isNews || now.raw >= account.demand.nextLookMilliseconds { lookForGivers() }
        if isNews, !account.demand.isListed, !account.demand.isAsking { coordinator.call(for: account.key) }
        return account.demand.isAsking
    }

    /// Call when a request is denied. If an absent member holds tokens of the rate, the denial counts for the finding
    /// quotas-denied, and can start a takeover.
    public func noteDenial() {
        guard account.share.hasAbsentHolder else { return }
        account.hasDeniedNeedlessly = true
        coordinator.noteNeedlessDenial(raw: now.raw)
    }

    @inline(never)
    private func lookForGivers() {
        account.demand.nextLookMilliseconds = now.raw + 50
        // If this search precedes any shortage, reset the amount, so that the next shortage triggers a search at once.
        if !isHungry { account.demand.hunger.amount = 0 }
        guard !account.demand.isAsking, !chooseGivers().isEmpty else { return }
        account.demand.question = .wanted
        coordinator.call(for: account.key)
    }

    /// Marks an approximate quota's booking as stale, and asks the peer thread to rewrite it. Does nothing on a lone
    /// node.
    func noteNews() {
        guard !account.share.isAlone, !exchange(&account.spending.hasNews, with: true), !account.demand.isListed else {
            return
        }
        coordinator.call(for: account.key)
    }

    /// The nodes to ask for tokens: one with a sufficient offer, picked at random and weighted by size; failing that,
    /// for a blocked request, several that suffice together. Empty if there is no need, or no such nodes.
    private func chooseGivers() -> [UInt8] {
        guard hindrance == nil, account.share.hasRule, isHungry || runsDry else { return [] }
        let ledger = key.quotaLedger
        let roster = coordinator.roster(of: key)
        let holdings = holdings(ledger, roster)
        let offers = roster.members.filter(\.isReachable).map { member -> (node: UInt8, tokens: Double) in
            let node = member.owner.node
            let held = held(by: member, holdings)
            let guess = held - Double(spent(by: node, ledger))
            // Estimate from the ledger instead of the offers if a request needs several tokens, which may be more than
            // is offered, or if the ledger records all spending and so is newer than the offers.
            let hasRefused = account.demand.asked.contains {
                $0.node == node && $0.held == held && now.raw - $0.milliseconds < 300
            }
            let isGuessed = isHungry && (isLong || account.demand.hunger.amount > 1) && !hasRefused
            return (node, isGuessed ? guess : min(account.demand.offer(of: node, now)?.tokens ?? guess, held))
        }.filter { $0.tokens >= QuotaOffer.tokensMin }
        let missing = isHungry ? Double(account.demand.hunger.amount - available) : max(2, Double(rule.size) / 64)
        let enough = offers.filter { $0.tokens >= missing - 0.0004 }
        var lot = Double(key.context.pointee.random.next() >> 11) * 0x1p-53 * enough.reduce(0) { $0 + $1.tokens }
        for (node, tokens) in enough {
            lot -= tokens
            if lot <= 0 { return [node] }
        }
        var lacking = missing - fraction - 0.0004
        let several = offers.sorted { $0.tokens > $1.tokens }.prefix { offer in
            defer { lacking -= offer.tokens }
            return lacking > 0
        }
        return isHungry && lacking <= 0 ? several.map(\.node) : []
    }

    private func held(by member: QuotaRoster.Member, _ holdings: [QuotaLedger.Holding]) -> Double {
        rule.fractionalTokens(inParts: holdings.first { $0.owner == owner(member.owner) }?.parts ?? 0)
    }

    // MARK: on the peer thread

    /// This node's offer to its peers: its surplus over its own need; failing that, the tokens that it does not need
    /// immediately; failing that, its fraction of a token.
    public var offer: QuotaOffer {
        fade()
        let spare = Double(account.share.faults.contains(.givesSpentTokens) ? account.share.tokens : available)
        let unneeded = max(
            min(spare, supply - need), isLong ? (spare - soon) / 3 : 0, min(1 + soon, spare - soon + 0.5), 0
        ).rounded(.down)
        return QuotaOffer(
            tokens: hindrance != nil || !account.share.hasRule ? 0 : unneeded > 0 ? unneeded : fraction,
            demand: account.demand.lasting,
            spent: spent, isShort: Double(now.raw - account.demand.shortMilliseconds) < lastingMilliseconds)
    }

    public func hear(_ offer: QuotaOffer, from node: UInt8, isAnswer: Bool) {
        var offer = offer
        // Ignore a small offer in an answer, or two busy nodes would pass single tokens back and forth on every round
        // trip.
        if isAnswer, !isLong, offer.tokens < Double(rule.size) / 64 { offer.tokens = 0 }
        note(offer, of: node)
        if offer.isShort { account.demand.peerShortMilliseconds = now.raw }
        account.demand.nextLookMilliseconds = now.raw
        account.forgetShare()
        guard isAnswer, case .open(let nodes, let until) = account.demand.question else { return }
        account.demand.question =
            nodes == [node] ? .none : .open(nodes: nodes.filter { $0 != node }, untilMilliseconds: until)
    }

    private func note(_ offer: QuotaOffer, of node: UInt8) {
        account.demand.offers.removeAll { $0.node == node }
        account.demand.offers.append((node, offer, now.raw))
    }

    /// Answers a peer that asks for `wanted` tokens, of which a blocked client needs `needed`.
    public func answer(_ asker: QuotaOwner, wanted: Int64, needed: Int64) {
        account.demand.peerShortMilliseconds = now.raw
        // Break the tie, or two nodes that ask at the same time would just swap their tokens.
        if account.demand.isAsking, isHungry, asker.node > coordinator.roster.own.node { return }
        guard account.share.hasRule, !rule.isApproximate else { return }
        let offered = min(wanted, Int64(offer.tokens))
        give(tokens: needed > 1 || isLong ? max(offered, min(needed, available)) : offered, to: asker)
    }

    /// Starts a transfer request if one is due, and returns the nodes to ask, the tokens wanted, and how many of those
    /// a blocked client needs; otherwise nil. No further request starts until the answers arrive or
    /// `patienceMilliseconds` have passed.
    public func ask(patienceMilliseconds: Int64) -> (nodes: [UInt8], wanted: Int64, needed: Int64)? {
        if case .open(_, let until) = account.demand.question, now.raw < until { return nil }
        fade()
        let nodes = rule.isApproximate ? [] : chooseGivers()
        account.demand.question =
            nodes.isEmpty ? .none : .open(nodes: nodes, untilMilliseconds: now.raw + patienceMilliseconds)
        if nodes.isEmpty { return nil }
        let roster = coordinator.roster(of: key)
        let holdings = holdings(key.quotaLedger, roster)
        account.demand.asked.removeAll { nodes.contains($0.node) }
        for member in roster.members where nodes.contains(member.owner.node) {
            let node = member.owner.node
            account.demand.asked.append((node, held(by: member, holdings), now.raw))
            var taken =
                account.demand.offer(of: node, now) ?? QuotaOffer(tokens: 0, demand: 0, spent: 0, isShort: false)
            taken.tokens = 0
            note(taken, of: node)
        }
        account.demand.shortMilliseconds = now.raw
        key.partition.pointee.quotas.counts.questions += nodes.count
        let needed = isHungry ? account.demand.hunger.amount - available : 0
        return (nodes, max(Int64((need - supply).rounded(.up)), needed, 1), needed)
    }

    public var isAsking: Bool { account.demand.isAsking }

    /// Marks the key as being in the peer thread's list. Returns whether it was not there before.
    public func list() -> Bool { !exchange(&account.demand.isListed, with: true) }

    /// Called on each tick for a listed key. Returns whether it stays listed, and whether its offer is due.
    public func tick(mayWrite: Bool) -> (stays: Bool, offers: Bool) {
        if rule.isApproximate {
            account.demand.isListed = account.spending.hasNews
            if mayWrite, account.spending.hasNews { book() }
            return (account.demand.isListed, false)
        }
        account.demand.isListed =
            isAsking
            || account.share.hasRule && (offer.isShort || now.raw - account.demand.peerShortMilliseconds < 1500)
        if !mayWrite || !account.demand.isListed || isLong { account.demand.pledge = nil }
        if !account.demand.isListed { account.demand.offers = [] }
        guard account.demand.isListed, now.raw >= account.demand.nextOfferMilliseconds else {
            return (account.demand.isListed, false)
        }
        account.demand.nextOfferMilliseconds = now.raw + 240
        if mayWrite, !isLong { evenOut() }
        return (true, true)
    }

    /// Moves shares slowly towards demand when all nodes are short: the node with the most tokens per unit of demand
    /// transfers some to the node with the fewest.
    private func evenOut() {
        let roster = coordinator.roster(of: key)
        if let (node, tokens) = account.demand.pledge {
            let paid = roster.reaches(node) ? min(tokens, free) : 0
            if paid > 0 { give(tokens: paid, to: QuotaOwner(node)) }
            let goesOn = paid < tokens && roster.reaches(node) && account.share.tokens > 0
            account.demand.pledge = goesOn ? (node, tokens - paid) : nil
            return
        }
        guard Double(now.raw - account.demand.pledgedMilliseconds) >= recentMilliseconds, account.demand.lasting >= 1
        else { return }
        let nodes = holdings(key.quotaLedger, roster).compactMap {
            holding -> (node: UInt8, held: Double, demand: Double)? in
            let node = holding.owner.node
            let demand = node == roster.own.node ? account.demand.lasting : account.demand.offer(of: node, now)?.demand
            return demand.map { (node, rule.fractionalTokens(inParts: holding.parts), $0) }
        }.sorted { $0.held / ($0.demand + 1) < $1.held / ($1.demand + 1) }
        guard nodes.count > 1, nodes.reduce(0, { $0 + $1.demand }) >= Double(rule.size), let poor = nodes.first,
            let rich = nodes.last, rich.node == roster.own.node
        else { return }
        let total = max(poor.held + rich.held, 0)
        let unfair = total * poor.demand / (poor.demand + rich.demand) - poor.held
        guard unfair > 0.15 * total + total.squareRoot() else { return }
        account.demand.pledgedMilliseconds = now.raw
        account.demand.pledge = (poor.node, max(Int64(min(unfair / 2, Double(account.share.tokens) / 8)), 1))
    }
}
