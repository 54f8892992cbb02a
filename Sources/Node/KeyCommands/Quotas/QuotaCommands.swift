/// Commands that create, read and delete quotas: rate limits and budgets that hold across all regions.
import A2Base
import A2CRDT
import A2Commands
import A2Keyspace
import A2NodeState
import A2RESP

let quotaCommands: [Command] = [
    Command(
        name: "QUOTASET", arity: -4, flags: [.write, .denyOutOfMemory], keys: [.one("RW UPDATE")],
        arguments: "key limit seconds [FIXED | BUCKET burst] [APPROX]",
        summary:
            "Defines a quota of limit tokens per window of seconds, shared by all regions; 0 seconds defines a budget that never refills. APPROX denies only when this node knows that the limit is reached, so the cluster can exceed it by the replication lag, or by one limit per region during a network partition.",
        since: "0.9.0", group: "quota", conflict: "quotas with the same name merge, and the later definition wins",
        handler: set),
    Command(
        name: "QUOTAGET", arity: -2, flags: [.readOnly, .fast, .relayable], keys: [.one("RO ACCESS")],
        arguments: "key [DETAILS]",
        summary:
            "Reports a quota's limit, window and remaining tokens. DETAILS adds its state and each node's share.",
        since: "0.9.0", group: "quota", tips: "nondeterministic_output", handler: get),
    Command(
        name: "QUOTADEL", arity: 2, flags: [.write, .fast], keys: [.one("RM DELETE")], arguments: "key",
        summary: "Deletes a quota. Deleting and redefining it does not make spent tokens available any sooner.",
        since: "0.9.0", group: "quota",
        conflict: "a concurrent QUOTASET survives"
    ) { call in
        call.reply.integer(call.key(1).type == .quota && call.key(1).deleteAndNotify() ? 1 : 0)
    },
]

extension Invocation {
    /// The key's quota; nil if the key is not a quota. Reads the clock now, because the loop's cached time may predate
    /// the request.
    @inline(__always)
    func quota(_ key: KeyHandle) -> QuotaHandle? {
        QuotaHandle(key, node.quotas, rawMilliseconds: node.process.rawMilliseconds())
    }

    func quotaAmount(_ index: Int) throws(CommandError) -> Int64 {
        let amount = try arguments.integer(index)
        guard 0...QuotaRule.tokensMax ~= amount else { throw .quotaAmount }
        return amount
    }

    func windowMilliseconds(_ index: Int) throws(CommandError) -> Int64 {
        let seconds = arguments[index].canonicalInteger.map { Double($0) } ?? Double(text: arguments[index]) ?? -1
        guard seconds == 0 || 0.001...Double(QuotaRule.periodMillisecondsMax / 1000) ~= seconds else {
            throw .fixed("ERR window must be 0, or between 0.001 seconds and ten years")
        }
        return Int64((seconds * 1000).rounded())
    }

    /// Sets a quota rule on a key, replacing its value.
    func define(_ key: KeyHandle, _ rule: QuotaRule, left: Int64? = nil) throws(CommandError) {
        guard key.name.count <= QuotaHandle.nameBytesMax else {
            throw .fixed("ERR the name of a quota has at most 1024 bytes")
        }
        guard key.setQuota(rule, left: left, node.quotas, rawMilliseconds: node.process.rawMilliseconds()) else {
            throw .fixed(
                "TRYAGAIN this node cannot make the budget yet: it is joining or isolated, or the members are forgetting a deleted one, which waits for a member that is down"
            )
        }
        // Restore the remaining tokens. This node may spend beyond its share here; the other nodes then leave that
        // excess unused.
        guard let left, let quota = quota(key) else { return }
        if rule.kind == .budget { quota.restore(balance: left) } else { quota.spend(max(quota.remaining - left, 0)) }
    }
}

extension CommandError {
    static let quotaAmount = CommandError.fixed("ERR a number of tokens must be between 0 and 2^50")
    static let quotaBucket = CommandError.fixed(
        "ERR a bucket needs a rate and a burst above 0, and must fill within ten years")
    static let quotaName = CommandError.fixed(
        "ERR a quota cannot be renamed, copied or moved: regions hold its tokens under this name")
}

@Sendable
private func set(_ call: inout Invocation) throws(CommandError) {
    let limit = try call.quotaAmount(2)
    let window = try call.windowMilliseconds(3)
    var kind = window == 0 ? QuotaRule.Kind.budget : .sliding
    var burst = Int64(0)
    var isApproximate = false
    var index = 4
    while index < call.arguments.count {
        if call.arguments.isWord(index, "approx") {
            isApproximate = true
        } else if kind == .sliding, call.arguments.isWord(index, "fixed") {
            kind = .fixed
        } else if kind == .sliding, call.arguments.isWord(index, "bucket"), index + 1 < call.arguments.count {
            index += 1
            kind = .bucket
            burst = try call.quotaAmount(index)
        } else {
            throw .syntax
        }
        index += 1
    }
    guard
        let rule = QuotaRule(kind, limit: limit, windowMilliseconds: window, burst: burst, isApproximate: isApproximate)
    else { throw .quotaBucket }
    let key = call.key(1)
    // Also accept an integer string: an INCR that arrived before the quota was defined has created a counter.
    guard (key.type ?? .quota) == .quota || key.bytes(of: key.peek())?.canonicalInteger != nil else { throw .wrongType }
    let changeCount = call.quotaChangeCount
    if kind == .budget,
        !key.mayMakeBudget(call.node.quotas, rawMilliseconds: call.node.process.rawMilliseconds()),
        call.awaitTokens(since: changeCount, milliseconds: 8000)
    {
        return
    }
    try call.define(key, rule)
    call.quota(key)?.renewBooking()
    key.notify(.generic, "quotaset")
    // If a crash lost the rule, INCR would count without a limit.
    call.quotaContext.needsDisk = true
    call.reply.ok()
}

@Sendable
private func get(_ call: inout Invocation) throws(CommandError) {
    guard call.arguments.count == 2 || call.arguments.count == 3 && call.arguments.isWord(2, "details") else {
        throw .syntax
    }
    guard call.key(1).touch() else { return call.reply.nullArray() }
    guard let quota = call.quota(call.key(1)) else { throw .wrongType }
    if call.arguments.count == 3 { return call.reply.details(of: quota, quota.roster) }
    call.reply.array(3)
    call.reply.integer(quota.rule.limit)
    call.reply.window(of: quota.rule)
    call.reply.integer(quota.remaining)
}

extension ReplyWriter {
    fileprivate mutating func window(of rule: QuotaRule) {
        if rule.windowMilliseconds % 1000 == 0 { return integer(rule.windowMilliseconds / 1000) }
        "\(Double(rule.windowMilliseconds) / 1000)".withBytes { double(text: $0) }
    }

    fileprivate mutating func details(of quota: QuotaHandle, _ roster: QuotaRoster) {
        let rule = quota.rule
        let ledger = quota.key.quotaLedger
        map(14)
        field("kind", rule.kind.rawValue)
        field("mode", rule.mode)
        field("limit", rule.limit)
        field("window-ms", rule.windowMilliseconds)
        field("burst", rule.burst)
        field("remaining", quota.remaining)
        field("here", quota.available)
        field("resting", quota.spent)
        field("holds", quota.held)
        field("written-off", quota.writtenOff)
        field("retry-ms", quota.retryMilliseconds(for: 1))
        field("reset-ms", quota.resetMilliseconds)
        field("state", quota.hindrance?.rawValue ?? "ok")
        let holdings =
            rule.isApproximate
            ? []
            : quota.holdings(ledger, roster).filter { holding in
                roster.members.contains {
                    quota.owner($0.owner) == holding.owner && ($0.retirement == nil || rule.kind != .budget)
                }
            }
        bulk("owners" as StaticString)
        array(holdings.count)
        for holding in holdings.sorted(by: { $0.owner.node < $1.owner.node }) {
            map(3)
            field("node", Int64(holding.owner.node))
            bulk("tokens" as StaticString)
            "\((rule.fractionalTokens(inParts: holding.parts) * 100).rounded() / 100)".withBytes { double(text: $0) }
            field(
                "resting",
                holding.owner.node == roster.own.node ? quota.spent : quota.spent(by: holding.owner.node, ledger))
        }
    }
}
