/// Commands on pending entries (delivered but not acknowledged). They are replicated, so any region can claim them.
import A2Base
import A2CRDT
import A2Commands
import A2Keyspace
import A2NodeState
import A2RESP

let pendingCommands: [Command] = [
    streamRow(
        "XACK", arity: -4, flags: [.write, .fast], key: .one("RW UPDATE"), arguments: "key group id [id ...]",
        summary:
            "Marks delivered entries as processed, so that they are no longer pending in the group. Replies with how many were pending.",
        complexity: "O(log N) per ID, for a stream of N entries.",
        conflict: "wins over a concurrent claim; a delivery that has not reached this node yet stays pending"
    ) { (call) throws(CommandError) in
        guard let group = try call.streamToChange(1)?.group(call.arguments[2]) else { return call.reply.integer(0) }
        try call.requireMemory(toAcknowledge: call.arguments.count, in: group)
        call.reply.integer(try call.arguments.streamIDs(3..<call.arguments.count).count { group.acknowledge($0) })
    },
    streamRow(
        "XPENDING", arity: -3, flags: [.readOnly], key: .one("RO ACCESS"),
        arguments: "key group [[IDLE min-idle-time] start end count [consumer]]",
        summary:
            "Shows a group's delivered but unacknowledged entries: totals by consumer, or details for a range of IDs.",
        complexity:
            "O(log N + P) to examine P pending entries in a stream of N entries. The totals examine all of them.",
        handler: pending),
    streamRow(
        "XCLAIM", arity: -6, flags: [.write, .fast], claims: .takes, key: .one("RW UPDATE"),
        arguments:
            "key group consumer min-idle-time id [id ...] [IDLE ms] [TIME unix-time-milliseconds] [RETRYCOUNT count] [FORCE] [JUSTID] [LASTID lastid]",
        summary:
            "Reassigns the named pending entries to a consumer if they have been idle for at least min-idle-time milliseconds.",
        complexity: "O(W log N) per ID, for a stream of N entries written by W nodes.",
        conflict: "both consumers get the entry, and the later claim owns it", handler: claim),
    streamRow(
        "XAUTOCLAIM", arity: -6, flags: [.write, .fast], claims: .takes, key: .one("RW DELETE"),
        arguments: "key group consumer min-idle-time start [COUNT count] [JUSTID]",
        summary:
            "Scans a group's pending entries from an ID, reassigns the idle ones to a consumer, and replies with a cursor to continue from.",
        complexity:
            "O(W log N) per pending entry examined, for a stream of N entries written by W nodes. Examines at most 10 times COUNT.",
        since: "6.2.0",
        conflict: "regions that call it at least every ten seconds take turns", handler: claimIdle),
    streamRow(
        "XNACK", arity: -7, flags: [.write, .fast], key: .one("RW UPDATE"),
        arguments: "key group <SILENT | FAIL | FATAL> IDS numids id [id ...] [RETRYCOUNT count] [FORCE]",
        summary:
            "Releases pending entries from their consumers, so that any consumer can claim them at once. SILENT lowers the delivery count by one, and FATAL sets it to the maximum.",
        complexity: "O(log N) per ID, for a stream of N entries.", since: "8.8.0",
        conflict: "counts as a claim without a consumer: the later claim wins, and XACK wins over both",
        handler: release),
]

/// Decides which pending entries this node may claim now.
struct Reclaiming {
    fileprivate let idleMilliseconds: Int64
    fileprivate let turns: Turns?
    fileprivate let now: Int64

    func admits(_ id: StreamID, _ claim: StreamClaim) -> Bool {
        let overdue = claim.idleMilliseconds(at: now) - (claim.isReleased ? 0 : idleMilliseconds)
        return overdue >= 0
            && turns?.isOurs(lot: id.milliseconds, writer: claim.node, since: now - overdue, at: now) != false
    }
}

extension StreamClaim {
    func following(_ former: StreamClaim, counts: Bool = true) -> StreamClaim {
        var claim = self
        claim.deliveries = former.deliveries + (counts && former.deliveries < .max ? 1 : 0)
        return claim
    }

    func isIdle(for milliseconds: Int64, at now: Int64) -> Bool {
        isReleased || idleMilliseconds(at: now) >= milliseconds
    }

    /// The idle time that XPENDING reports.
    func shownIdleMilliseconds(at now: Int64) -> Int64 { isReleased ? -1 : idleMilliseconds(at: now) }
}

extension Invocation {
    func newClaim(by consumer: ByteView) -> StreamClaim {
        StreamClaim(consumer.array, node: node.id, at: unixMilliseconds, deliveries: 1)
    }

    /// The rule for claiming the group's pending entries. The nodes that claim need not be those that read, so claiming
    /// has its own schedule of `Turns`.
    func reclaiming(in group: GroupHandle, idleMilliseconds: Int64) -> Reclaiming {
        let turns = (group.name + [0]).withView { self.turns(of: group.stream.cells.key, group: $0) }
        return Reclaiming(idleMilliseconds: max(idleMilliseconds, 0), turns: turns, now: unixMilliseconds)
    }

    fileprivate func group(of stream: StreamHandle?) throws(CommandError) -> GroupHandle {
        try checkNames(2..<min(arguments.count, 4))
        guard let group = stream?.group(arguments[2]) else { throw .noStreamOrGroup(arguments[1], arguments[2]) }
        return group
    }

    /// The combined length of the group and consumer names of XCLAIM and XAUTOCLAIM.
    fileprivate var claimNameBytes: Int { arguments[2].count + arguments[3].count }

    fileprivate func number(_ index: Int, _ what: StaticString) throws(CommandError) -> Int64 {
        guard let number = arguments[index].canonicalInteger else {
            throw .built("ERR Invalid \(what) argument for \(command.pointee.name)")
        }
        return number
    }

    fileprivate func replyClaimed(_ ids: [StreamID], _ group: GroupHandle, onlyIDs: Bool) {
        if !ids.isEmpty { group.see(arguments[3].array, isActive: true) }
        if onlyIDs { reply.ids(ids) } else { reply.entries(ids.flatMap { group.stream.entries($0...$0) }) }
    }
}

@Sendable
private func pending(_ call: inout Invocation) throws(CommandError) {
    let arguments = call.arguments
    if arguments.count == 3 { return summarize(try call.group(of: call.stream(1)), &call.reply) }
    guard 6...9 ~= arguments.count else { throw .syntax }
    let first = arguments.isWord(3, "idle") ? 5 : 3
    let idle = first == 5 ? try arguments.integer(4) : 0
    guard first + 2 < arguments.count else { throw .syntax }
    let limit = try arguments.integer(first + 2)
    let low = try arguments.streamBound(first, isStart: true)
    let high = try arguments.streamBound(first + 1, isStart: false)
    let consumer = first + 3 < arguments.count ? arguments[first + 3].array : nil
    let now = call.unixMilliseconds
    let group = try call.group(of: call.stream(1))
    let length = call.reply.beginDeferredArray()
    var count = 0
    group.forEachPending(from: low) { id, claim in
        guard id <= high, count < limit else { return false }
        guard consumer == nil || claim.consumer == consumer && !claim.isReleased, claim.isIdle(for: idle, at: now)
        else { return true }
        count += 1
        call.reply.array(4)
        call.reply.id(id)
        call.reply.bulk(bytes: claim.consumer)
        call.reply.integer(claim.shownIdleMilliseconds(at: now))
        call.reply.integer(claim.deliveries)
        return true
    }
    call.reply.endDeferred(length, count: count)
}

private func summarize(_ group: GroupHandle, _ reply: inout ReplyWriter) {
    let owners = group.consumers.filter { !$0.pending.isEmpty }
    reply.array(4)
    reply.integer(group.pendingCount)
    guard let ids = group.pendingBounds else {
        reply.null()
        reply.null()
        return reply.nullArray()
    }
    reply.id(ids.lowerBound)
    reply.id(ids.upperBound)
    reply.array(owners.count)
    for owner in owners {
        reply.array(2)
        reply.bulk(bytes: owner.name)
        reply.bulk(Int64(owner.pending.count))
    }
}

@Sendable
private func claim(_ call: inout Invocation) throws(CommandError) {
    let group = try call.group(of: call.streamToChange(1))
    let now = call.unixMilliseconds
    let idle = try call.number(4, "min-idle-time")
    var ids = [StreamID]()
    var index = 5
    while index < call.arguments.count, let id = try? call.arguments.streamID(index) {
        ids.append(id)
        index += 1
    }
    var isForced = false
    var onlyIDs = false
    var deliveries = Int64(-1)
    var time = now
    var last = StreamID.zero
    while index < call.arguments.count {
        let word = call.arguments[index].string.lowercased()
        let hasValue = index + 1 < call.arguments.count
        switch word {
        case "force": isForced = true
        case "justid": onlyIDs = true
        case "idle" where hasValue: time = now &- (try call.number(index + 1, "IDLE option"))
        case "time" where hasValue: time = try call.number(index + 1, "TIME option")
        case "retrycount" where hasValue: deliveries = try call.number(index + 1, "RETRYCOUNT option")
        case "lastid" where hasValue: last = try call.arguments.streamID(index + 1)
        default: throw .quoting("ERR Unrecognized XCLAIM option '", call.arguments[index])
        }
        index += word == "force" || word == "justid" ? 1 : 2
    }
    try call.requireMemory(valueBytes: ids.count * call.claimNameBytes)
    try call.requireMemory(toChangeEntries: ids.count)
    if last > group.progress.lastDelivered(group.start) {
        group.stream.startGroup(call.arguments[2], at: last, entriesRead: -1)
    }
    var fresh = call.newClaim(by: call.arguments[3])
    if 0...now ~= time { fresh.deliveredMilliseconds = time }
    let claimed = ids.filter { id in
        guard group.stream.count(of: id...id) > 0 else {
            if group.hasSeenEntry(id) { group.acknowledge(id) }
            return false
        }
        let former = group.claim(on: id)
        guard former.map({ $0.isIdle(for: idle, at: now) }) ?? isForced else { return false }
        var claim = fresh.following(former ?? fresh, counts: !onlyIDs)
        if deliveries >= 0 { claim.deliveries = deliveries }
        if former == nil { group.deliver(id, claim) } else { group.redeliver(id, claim) }
        return true
    }
    call.replyClaimed(claimed, group, onlyIDs: onlyIDs)
}

@Sendable
private func claimIdle(_ call: inout Invocation) throws(CommandError) {
    let idle = try call.number(4, "min-idle-time")
    let start = try call.arguments.streamBound(5, isStart: true)
    var limit = 100
    var onlyIDs = false
    var index = 6
    while index < call.arguments.count {
        if call.arguments.isWord(index, "count"), index + 1 < call.arguments.count {
            index += 1
            guard let count = call.arguments[index].canonicalInteger, 1...Int64.max / 16 ~= count else {
                throw .fixed("ERR COUNT must be > 0")
            }
            limit = Int(count)
        } else {
            guard call.arguments.isWord(index, "justid") else { throw .syntax }
            onlyIDs = true
        }
        index += 1
    }
    let group = try call.group(of: call.streamToChange(1))
    let wanted = min(limit, group.stream.cells.count)
    let granted = call.grantPendingEntries(wanted, nameBytes: call.claimNameBytes)
    if granted < wanted { limit = granted }
    let rule = call.reclaiming(in: group, idleMilliseconds: idle)
    var claimed = [(id: StreamID, former: StreamClaim)]()
    var deleted = [StreamID]()
    var cursor = StreamID.zero
    var looks = 0
    group.forEachPending(from: start) { id, claim in
        guard claimed.count + deleted.count < limit, looks < 10 * limit else {
            cursor = id
            return false
        }
        looks += 1
        if group.stream.count(of: id...id) == 0 {
            if group.hasSeenEntry(id) { deleted.append(id) }
        } else if rule.admits(id, claim) {
            claimed.append((id, claim))
        }
        return true
    }
    let fresh = call.newClaim(by: call.arguments[3])
    for (id, former) in claimed { group.redeliver(id, fresh.following(former, counts: !onlyIDs)) }
    for id in deleted { group.acknowledge(id) }
    call.reply.array(3)
    call.reply.id(cursor)
    call.replyClaimed(claimed.map(\.id), group, onlyIDs: onlyIDs)
    call.reply.ids(deleted)
}

private struct ReleaseRequest {
    private enum Mode {
        case silent, fail, fatal
    }

    private let mode: Mode
    private var deliveries: Int64?
    private(set) var ids: [StreamID] = []
    private(set) var isForced = false

    init(_ arguments: Arguments) throws(CommandError) {
        if arguments.isWord(3, "silent") {
            mode = .silent
        } else if arguments.isWord(3, "fail") {
            mode = .fail
        } else {
            guard arguments.isWord(3, "fatal") else { throw .fixed("ERR mode must be SILENT, FAIL, or FATAL") }
            mode = .fatal
        }
        var index = 4
        while index < arguments.count {
            let following = arguments.count - index - 1
            if arguments.isWord(index, "ids"), following > 0 {
                guard let count = arguments[index + 1].canonicalInteger, count > 0 else {
                    throw .fixed("ERR numids must be a positive integer")
                }
                guard count < following else { throw .fixed("ERR number of IDs doesn't match numids") }
                ids = try arguments.streamIDs(index + 2..<index + 2 + Int(count))
                index += 2 + ids.count
            } else if arguments.isWord(index, "retrycount"), following > 0 {
                let count = try arguments.integer(index + 1)
                guard count >= 0 else { throw .fixed("ERR Invalid RETRYCOUNT value, must be >= 0") }
                deliveries = count
                index += 2
            } else {
                guard arguments.isWord(index, "force") else {
                    throw .quoting("ERR Unrecognized XNACK option '", arguments[index])
                }
                isForced = true
                index += 1
            }
        }
        guard !ids.isEmpty else { throw .fixed("ERR syntax error, expected IDS keyword") }
    }

    func deliveries(after former: Int64) -> Int64 {
        deliveries ?? (mode == .fatal ? .max : mode == .silent ? max(former, 1) - 1 : former)
    }
}

@Sendable
private func release(_ call: inout Invocation) throws(CommandError) {
    let group = try call.group(of: call.streamToChange(1))
    let request = try ReleaseRequest(call.arguments)
    try call.requireMemory(valueBytes: request.ids.count * call.arguments[2].count)
    try call.requireMemory(toChangeEntries: request.ids.count)
    var count = 0
    for id in request.ids {
        let former = group.claim(on: id)
        guard former != nil || request.isForced && group.stream.count(of: id...id) > 0 else { continue }
        let claim = StreamClaim.released(
            node: call.node.id, deliveries: request.deliveries(after: former?.deliveries ?? 0))
        if former == nil { group.deliver(id, claim) } else { group.redeliver(id, claim) }
        count += 1
    }
    call.reply.integer(count)
}
