/// Commands that spend tokens. A node spends from its own share; a request that exceeds it may await a transfer.
import A2Backlog
import A2Base
import A2CRDT
import A2Commands
import A2Keyspace
import A2NodeState
import A2RESP
import Synchronization

private let spendingConflict: StaticString = "each region spends only the tokens that it holds"

let spendingCommands: [Command] = [
    Command(
        name: "QUOTAINCR", arity: -4, flags: [.write, .denyOutOfMemory, .fast], keys: [.one("RW ACCESS UPDATE")],
        arguments: "key limit seconds [amount]",
        summary:
            "Takes tokens from a quota, creating the quota if the key is missing. Replies with the remaining tokens, or -1 if the request is denied.",
        since: "0.9.0", group: "quota", conflict: spendingConflict, handler: increment),
    Command(
        name: "QUOTATAKE", arity: -3, flags: [.write, .denyOutOfMemory, .movableKeys],
        keys: [KeySpec(countedAt: 1, "RW ACCESS UPDATE")],
        arguments: "numkeys key [key ...] [AMOUNT amount] [DRYRUN] [WAIT milliseconds]",
        summary:
            "Takes tokens from all of the given quotas or from none. Replies with limited (0 or 1), limit, remaining, retry-ms, reset-ms and the 0-based index of the most restrictive key.",
        since: "0.9.0", group: "quota", complexity: "O(1) per key.", conflict: spendingConflict,
        handler: takeAll),
    Command(
        name: "CL.THROTTLE", arity: -5, flags: [.write, .denyOutOfMemory, .fast], keys: [.one("RW ACCESS UPDATE")],
        arguments: "key max-burst count seconds [amount]",
        summary:
            "Takes tokens from a token bucket, with the interface of redis-cell. Replies with limited (0 or 1), limit, remaining, and the seconds until retry and until reset.",
        since: "0.9.0", group: "quota", conflict: spendingConflict, handler: throttle),
]

private enum Verdict {
    case admitted, denied
    /// The command has not replied, and will run again.
    case waits
}

extension Invocation {
    var quotaChangeCount: UInt64 { node.quotas.changeCount.load(ordering: .sequentiallyConsistent) }

    private var isRepeated: Bool { quotaContext.isRepeated }

    /// Suspends the client until the quotas change or the time is up; nil uses the node's default time. Returns false,
    /// and does nothing, if the client cannot wait.
    mutating func awaitTokens(since changeCount: UInt64, milliseconds: Int64?) -> Bool {
        let attempt = quotaContext.attempt
        let time = milliseconds ?? node.quotas.waitMilliseconds.load(ordering: .relaxed)
        guard attempt == .first || attempt == .again, !isInTransaction, time > 0 else { return false }
        effect = .awaitTokens(TokenWait(changeCount: changeCount, milliseconds: time))
        return true
    }

    @inline(__always)
    fileprivate func spend(_ amount: Int64, of quota: QuotaHandle) {
        quota.spend(amount)
        quota.awaitBooking { (node.backlog.end, node.backlog.log?.durablePosition ?? .max) }
        if !isRepeated { quota.noteRequest(amount) }
    }

    @inline(__always)
    fileprivate mutating func take(_ amount: Int64, of quota: QuotaHandle) -> Verdict {
        guard amount <= quota.available else {
            return refuse(amount, of: CollectionOfOne(quota), waitMilliseconds: nil)
        }
        spend(amount, of: quota)
        quota.counts.admitted += 1
        return .admitted
    }

    /// Handles quotas with too few local tokens: waits for a transfer or denies the request.
    @inline(never)
    fileprivate mutating func refuse(
        _ amount: Int64, of short: some Swift.Collection<QuotaHandle>, waitMilliseconds: Int64?
    ) -> Verdict {
        guard let first = short.first else { return .denied }
        let changeCount = quotaChangeCount
        var mayCome = true
        for quota in short {
            mayCome = quota.noteShortage(of: amount) && mayCome
            if !isRepeated { quota.noteRequest(amount) }
        }
        if mayCome, awaitTokens(since: changeCount, milliseconds: waitMilliseconds) {
            if !isRepeated { first.counts.waited += 1 }
            return .waits
        }
        first.counts.denied += 1
        for quota in short { quota.noteDenial() }
        if mayCome { first.counts.deniedUnsure += 1 }
        return .denied
    }

    @inline(__always)
    fileprivate mutating func takeAndTellRest(_ amount: Int64, of quota: QuotaHandle) {
        let verdict = take(amount, of: quota)
        if verdict != .waits { reply.integer(verdict == .admitted ? quota.remaining : -1) }
    }

    /// Runs the INCR and DECR family on a quota. A positive amount takes tokens from a rate, but restocks a budget; a
    /// negative amount takes from a budget. Throws WRONGTYPE if the key is not a quota.
    @inline(never)
    mutating func addToQuota(_ amount: Int64) throws(CommandError) {
        guard let quota = quota(key(1)) else { throw .wrongType }
        guard amount.magnitude <= QuotaRule.tokensMax else { throw .quotaAmount }
        guard quota.rule.kind == .budget else {
            guard amount >= 0 else { throw .fixed("ERR INCR takes tokens of a rate, and only time puts them back") }
            return takeAndTellRest(amount, of: quota)
        }
        if amount > 0 {
            guard quota.remaining + amount <= QuotaRule.tokensMax, quota.fits(amount, node.quotas.roster.own) else {
                throw .quotaAmount
            }
            // The node may not know its owner incarnation yet.
            guard quota.hindrance == nil else {
                throw .fixed("TRYAGAIN this node cannot restock yet: see QUOTAGET key DETAILS")
            }
            quota.key.announce()
            quota.changeStock(by: amount)
            return reply.integer(quota.remaining)
        }
        switch take(-amount, of: quota) {
        case .admitted: reply.integer(quota.remaining)
        // An error, not -1: applications undo a negative DECR with an INCR, which would create stock.
        case .denied where quota.remaining < -amount: throw .fixed("EXHAUSTED the budget has too little left")
        case .denied:
            throw .fixed("EXHAUSTED this node cannot get at the rest of the budget now: see QUOTAGET key DETAILS")
        case .waits: break
        }
    }

    /// Replies to GET or MGET with a quota's remaining tokens. Returns false, and does not reply, if the key is not a
    /// quota.
    @inline(never)
    func replyRemaining(_ key: KeyHandle) -> Bool {
        guard let quota = quota(key) else { return false }
        reply.bulk(quota.remaining)
        return true
    }

    /// Defines a quota with this rule, for a key that is missing or has a different rule. Throws WRONGTYPE if the key
    /// holds a budget or another type.
    @inline(never)
    fileprivate func makeQuota(_ key: KeyHandle, _ rule: QuotaRule) throws(CommandError) -> QuotaHandle {
        guard (key.type ?? .quota) == .quota, key.quotaRule?.kind != .budget else { throw .wrongType }
        try define(key, rule)
        key.notify(.generic, "quotaset")
        guard let quota = quota(key) else { throw .wrongType }
        return quota
    }
}

@Sendable
private func increment(_ call: inout Invocation) throws(CommandError) {
    guard call.arguments.count <= 5 else { throw .syntax }
    let limit = try call.quotaAmount(2)
    let window = try call.windowMilliseconds(3)
    let amount = call.arguments.count == 5 ? try call.quotaAmount(4) : 1
    if let quota = call.quota(call.key(1)) { return call.takeAndTellRest(amount, of: quota) }
    guard let rule = QuotaRule(window == 0 ? .budget : .sliding, limit: limit, windowMilliseconds: window) else {
        throw .quotaAmount
    }
    call.takeAndTellRest(amount, of: try call.makeQuota(call.key(1), rule))
}

@Sendable
private func throttle(_ call: inout Invocation) throws(CommandError) {
    guard call.arguments.count <= 6 else { throw .syntax }
    let burst = try call.quotaAmount(2)
    let count = try call.quotaAmount(3)
    let window = try call.windowMilliseconds(4)
    let amount = call.arguments.count == 6 ? try call.quotaAmount(5) : 1
    guard let rule = QuotaRule(.bucket, limit: count, windowMilliseconds: window, burst: burst + 1) else {
        throw .quotaBucket
    }
    let key = call.key(1)
    let found = call.quota(key)
    let quota = if let found, found.rule == rule { found } else { try call.makeQuota(key, rule) }
    // Give the key a TTL, as redis-cell does. The deadline is extended in large steps, because each extension is a
    // write.
    let period = Int64(rule.periodMilliseconds)
    if found == nil || (key.deadlineMilliseconds ?? .max) < call.nowMilliseconds + period + 10_000 {
        quota.setDeadline(milliseconds: call.nowMilliseconds + 2 * period + 60_000)
    }
    let verdict = call.take(amount, of: quota)
    if verdict == .waits { return }
    // Converts to seconds, rounding up. It first removes the margin for clock drift, which would turn a whole second
    // into the next.
    func seconds(_ milliseconds: Int64) -> Int64 {
        milliseconds <= 0
            ? milliseconds : max(Int64((Double(milliseconds - 2) / QuotaRule.driftFactor / 1000).rounded(.up)), 1)
    }
    call.reply.array(5)
    call.reply.integer(verdict == .denied ? 1 : 0)
    call.reply.integer(rule.burst)
    call.reply.integer(quota.remaining)
    call.reply.integer(verdict == .denied ? seconds(quota.retryMilliseconds(for: amount)) : -1)
    call.reply.integer(seconds(quota.resetMilliseconds))
}

@Sendable
private func takeAll(_ call: inout Invocation) throws(CommandError) {
    guard let count = call.arguments[1].canonicalInteger, count > 0 else {
        throw .fixed("ERR numkeys should be greater than 0")
    }
    guard count <= call.arguments.count - 2 else {
        throw .fixed("ERR Number of keys can't be greater than number of args")
    }
    var amount = Int64(1)
    var isDry = false
    var wait = Int64?.none
    var index = 2 + Int(count)
    while index < call.arguments.count {
        let hasValue = index + 1 < call.arguments.count
        if call.arguments.isWord(index, "dryrun") {
            isDry = true
            index += 1
        } else if call.arguments.isWord(index, "amount"), hasValue {
            amount = try call.quotaAmount(index + 1)
            index += 2
        } else if call.arguments.isWord(index, "wait"), hasValue {
            wait = try call.arguments.integer(index + 1)
            index += 2
            guard 0...3_600_000 ~= (wait ?? 0) else {
                throw .fixed("ERR WAIT must be between 0 and 3600000 milliseconds")
            }
        } else {
            throw .syntax
        }
    }
    var quotas: [QuotaHandle] = []
    for index in 2..<2 + Int(count) {
        guard let quota = call.quota(call.key(index)) else { throw call.key(index).exists ? .wrongType : .noSuchKey }
        quotas.append(quota)
    }
    guard count == 1 || Set(quotas.map { ObjectIdentifier($0.account) }).count == count else {
        throw .fixed("ERR a quota is named twice")
    }
    let short = quotas.filter { $0.available < amount }
    if !isDry, short.isEmpty {
        for quota in quotas { call.spend(amount, of: quota) }
        quotas[0].counts.admitted += 1
    } else if !isDry, call.refuse(amount, of: short, waitMilliseconds: wait) == .waits {
        return
    }
    // Report the denied key with the longest retry time (-1 is never), or else the key with the fewest tokens.
    let retries = quotas.map { short.isEmpty ? 0 : UInt64(bitPattern: $0.retryMilliseconds(for: amount)) }
    let tightest = quotas.indices.min { (retries[$1], quotas[$0].remaining) < (retries[$0], quotas[$1].remaining) } ?? 0
    let quota = quotas[tightest]
    call.reply.array(6)
    for number in [
        short.isEmpty ? 0 : 1, quota.rule.size, quota.remaining, Int64(bitPattern: retries[tightest]),
        quota.resetMilliseconds, Int64(tightest),
    ] {
        call.reply.integer(number)
    }
}
