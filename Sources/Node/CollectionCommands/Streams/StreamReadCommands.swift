/// XREAD and XREADGROUP. For a blocked client they run again whenever one of its streams changes.
import A2Base
import A2CRDT
import A2Commands
import A2Keyspace
import A2NodeState
import A2RESP

let streamReadCommands: [Command] = [
    streamRow(
        "XREAD", arity: -4, flags: [.readOnly, .blocking, .blocksByOption, .movableKeys],
        key: KeySpec(streamsFrom: 1, "RO ACCESS"),
        arguments: "[COUNT count] [BLOCK milliseconds] [ORDERED] STREAMS key [key ...] id [id ...]",
        summary: "Reads the entries that follow a given ID in each stream. With BLOCK, waits if there are none yet.",
        complexity: "Per stream, the same as XRANGE.",
        conflict:
            "a stream that several nodes write is read in id order, about one round trip late; ORDERED does so for any stream",
        handler: read),
    streamRow(
        "XREADGROUP", arity: -7, flags: [.write, .blocking, .blocksByOption, .movableKeys],
        claims: .takes, key: KeySpec(streamsFrom: 4, "RO ACCESS"),
        arguments:
            "GROUP group consumer [COUNT count] [BLOCK milliseconds] [CLAIM min-idle-time] [NOACK] STREAMS key [key ...] id [id ...]",
        summary:
            "Delivers entries to a consumer of a group: undelivered ones for the ID >, otherwise the consumer's pending ones. With BLOCK, waits for new entries.",
        complexity:
            "O(log N) per entry delivered, for a stream of N entries. CLAIM, or an ID other than >, also scans the group's pending entries.",
        conflict:
            "regions take turns (pop-turn-ms) so that only one gets each entry; during a network partition both may get it",
        handler: readAsGroup),
]

private struct ReadRequest {
    var limit = Int.max
    var timeoutMilliseconds: Int64?
    /// The argument index of the group name; the consumer name follows it.
    var group: Int?
    var skipsAcknowledging = false
    var isOrdered = false
    var claimMilliseconds: Int64?
    let keys: Range<Int>

    init(_ call: borrowing Invocation, isOfGroup: Bool) throws(CommandError) {
        let arguments = call.arguments
        keys = arguments.streamKeys
        var index = 1
        while index >= arguments.count - 1 || !arguments.isWord(index, "streams") {
            guard index < arguments.count else { throw .syntax }
            index += try readOption(call, index, isOfGroup)
        }
        guard keys.upperBound + keys.count == arguments.count else {
            throw .built(
                "ERR Unbalanced '\(call.commandName)' list of streams: for each stream key an ID or '\(isOfGroup ? ">" : "$")' must be specified."
            )
        }
        if isOfGroup, group == nil { throw .fixed("ERR Missing GROUP option for XREADGROUP") }
        guard let group else { return }
        // COUNT is an upper bound, so a consumer with a very long name gets fewer entries at a time.
        var wanted = 0
        for index in keys where call.mayLook(at: index) {
            wanted += limit <= 1000 ? limit : min(limit, call.key(index).peekCollection()?.count ?? 0)
        }
        let granted = call.grantPendingEntries(
            wanted, nameBytes: arguments[group].count + arguments[group + 1].count)
        if granted < wanted { limit = min(limit, max(granted / keys.count, 1)) }
    }

    /// Returns the number of arguments consumed.
    private mutating func readOption(_ call: borrowing Invocation, _ index: Int, _ isOfGroup: Bool) throws(CommandError)
        -> Int
    {
        let arguments = call.arguments
        let left = call.arguments.count - index - 1
        func needGroup(_ word: StaticString) throws(CommandError) {
            if !isOfGroup {
                throw .built("ERR The \(word) option is only supported by XREADGROUP. You called XREAD instead.")
            }
        }
        if left >= 2, arguments.isWord(index, "group") {
            try needGroup("GROUP")
            group = index + 1
            return 3
        } else if left >= 1, arguments.isWord(index, "count") {
            let count = try arguments.integer(index + 1)
            limit = count > 0 ? Int(count) : .max
        } else if left >= 1, arguments.isWord(index, "block") {
            timeoutMilliseconds = try call.timeoutMilliseconds(index + 1)
        } else if left >= 1, arguments.isWord(index, "claim") {
            try needGroup("CLAIM")
            guard let idle = arguments[index + 1].canonicalInteger else {
                throw .fixed("ERR min-idle-time is not an integer")
            }
            guard idle >= 0 else { throw .fixed("ERR min-idle-time must be a positive integer") }
            claimMilliseconds = idle
        } else if arguments.isWord(index, "noack") {
            try needGroup("NOACK")
            skipsAcknowledging = true
            return 1
        } else {
            guard !isOfGroup, arguments.isWord(index, "ordered") else { throw .syntax }
            isOrdered = true
            return 1
        }
        return 2
    }
}

/// Builds the reply: a map in RESP3, pairs in RESP2. Nothing is written until the first stream is added.
private struct StreamsReply {
    private var length: ReplyWriter.DeferredLength?
    private var count = 0
    let hasOneKey: Bool

    init(_ request: ReadRequest) { hasOneKey = request.keys.count == 1 }

    mutating func begin(_ key: ByteView, _ reply: inout ReplyWriter) {
        let isMap = reply.protocolVersion == 3
        if hasOneKey {
            if isMap { reply.map(1) } else { reply.array(1) }
        } else if count == 0 {
            length = reply.beginDeferred(isMap ? .map : .array)
        }
        count += 1
        if !isMap { reply.array(2) }
        reply.bulk(key)
    }

    /// Completes the reply. If no stream had entries, blocks the client or replies null; a rerun then does neither.
    func end(_ call: inout Invocation, _ request: ReadRequest, running command: () -> Transaction? = { nil }) {
        if let length { call.reply.endDeferred(length, count: count) }
        if count > 0 || call.serving != nil { return }
        guard let timeout = request.timeoutMilliseconds else { return call.reply.nullArray() }
        call.block(on: request.keys, .stream, timeoutMilliseconds: timeout, running: command())
    }
}

@Sendable
private func read(_ call: inout Invocation) throws(CommandError) {
    let request = try ReadRequest(call, isOfGroup: false)
    let arguments = call.arguments
    var sources: [(stream: StreamHandle?, after: StreamID, wantsLast: Bool)] = []
    for index in request.keys where call.mayLook(at: index) {
        let stream = call.serving == nil ? try call.stream(index) : try? call.stream(index)
        let place = index + request.keys.count
        if arguments.isWord(place, ">") {
            throw .fixed(
                "ERR The > ID can be specified only when calling XREADGROUP using the GROUP <group> <consumer> option.")
        } else if arguments.isWord(place, "+") {
            sources.append((stream, stream?.entries(limit: 1, reversed: true).first?.id.previous ?? .zero, true))
        } else {
            let after = arguments.isWord(place, "$") ? stream?.ledger.top ?? .zero : try arguments.streamID(place)
            sources.append((stream, after, false))
        }
    }
    var limit = request.limit
    for case (let stream?, let after, _) in sources {
        limit = try call.count(upTo: limit) { [limit] () throws(CommandError) in
            try call.requireMemory(toList: after...StreamID.max, of: stream, limit: limit)
        }
    }
    var reply = StreamsReply(request)
    for case (let stream?, let after, let wantsLast) in sources {
        guard let from = after.next else { continue }
        var entries = stream.entries(from...StreamID.max, limit: limit)
        // In ordered mode, withhold the entries that cannot be delivered in order yet. `+` asks for the newest entry on
        // this node, so it is exempt unless the command says ORDERED.
        if !entries.isEmpty, request.isOrdered || !wantsLast && call.node.configuration.streams.isOrdered(stream) {
            let count = call.node.configuration.streams.orderedCount(of: entries, in: stream, call.node.cluster)
            if count < entries.count { call.lookAgain(at: stream.cells.key) }
            entries.removeLast(entries.count - count)
        }
        guard !entries.isEmpty, call.claim() else { continue }
        reply.begin(stream.cells.key.name, &call.reply)
        call.reply.entries(entries)
    }
    // Resolve `$` to the current last id, so that the rerun does not resolve it again.
    reply.end(&call, request) {
        Transaction(words: arguments.words.dropLast(sources.count) + sources.map { Array($0.after.description.utf8) })
    }
}

@Sendable
private func readAsGroup(_ call: inout Invocation) throws(CommandError) {
    let request = try ReadRequest(call, isOfGroup: true)
    let arguments = call.arguments
    guard let place = request.group else { return }
    try call.checkNames(place..<place + 2)
    var sources: [(group: GroupHandle, historyAfter: StreamID?)] = []
    for index in request.keys where call.mayLook(at: index) {
        guard let group = try call.streamToChange(index)?.group(arguments[place]) else {
            throw .noStreamOrGroup(arguments[index], arguments[place], " in XREADGROUP with GROUP option")
        }
        let id = index + request.keys.count
        if arguments.isWord(id, "$") {
            throw .fixed(
                "ERR The $ ID is meaningless in the context of XREADGROUP: you want to read the history of this consumer by specifying a proper ID, or use the > ID to get new messages. The $ ID would just return an empty result set."
            )
        }
        sources.append((group, arguments.isWord(id, ">") ? nil : try arguments.streamID(id)))
    }
    let claim = call.newClaim(by: arguments[place + 1])
    var reply = StreamsReply(request)
    for (group, after) in sources {
        let turns = call.turns(of: group.stream.cells.key, group: arguments[place])
        if let after {
            reply.begin(group.stream.cells.key.name, &call.reply)
            call.replyHistory(of: group, after: after, claim, limit: request.limit, turns)
        }
        let isActive =
            after == nil && call.handOut(from: group, fresh: claim, request: request, turns: turns, streams: &reply)
        if isActive || call.serving == nil { group.see(claim.consumer, isActive: isActive) }
    }
    reply.end(&call, request)
}

extension Invocation {
    /// Delivers the group's new entries to the consumer, and with CLAIM the longest idle pending entries before them.
    /// Returns whether any entry was delivered.
    fileprivate func handOut(
        from group: GroupHandle, fresh: StreamClaim, request: ReadRequest, turns: Turns?, streams: inout StreamsReply
    ) -> Bool {
        let idle =
            request.claimMilliseconds.map { longestIdle(in: group, milliseconds: $0, limit: request.limit) } ?? []
        let offer = group.offer(limit: request.limit - idle.count, turns)
        if offer.hasWithheld { lookAgain(at: group.stream.cells.key) }
        guard idle.count + offer.entries.count > 0, claim() else { return false }
        streams.begin(group.stream.cells.key.name, &reply)
        reply.array(idle.count + offer.entries.count)
        func show(_ entry: StreamEntry, _ former: StreamClaim?) {
            guard request.claimMilliseconds != nil else { return reply.entry(entry) }
            reply.entry(entry, extras: 2)
            reply.integer(former?.idleMilliseconds(at: unixMilliseconds) ?? 0)
            reply.integer(former?.deliveries ?? 0)
        }
        for (entry, former) in idle { show(entry, former) }
        for entry in offer.entries { show(entry, nil) }
        for (entry, former) in idle { group.redeliver(entry.id, fresh.following(former)) }
        if !offer.entries.isEmpty { group.keep(offer.progress) }
        for entry in offer.entries {
            if request.skipsAcknowledging {
                group.deliverAcknowledged(entry.id)
            } else {
                group.deliver(entry.id, fresh)
            }
        }
        return true
    }

    private func longestIdle(in group: GroupHandle, milliseconds: Int64, limit: Int) -> [(StreamEntry, StreamClaim)] {
        let rule = reclaiming(in: group, idleMilliseconds: milliseconds)
        var found: [(id: StreamID, claim: StreamClaim)] = []
        func keepLongest() {
            found.sort { $0.claim.deliveredMilliseconds < $1.claim.deliveredMilliseconds }
            found.removeLast(max(found.count - limit, 0))
        }
        group.forEachPending { id, claim in
            if rule.admits(id, claim), !group.stream.entries(id...id).isEmpty { found.append((id, claim)) }
            // Prune the candidates as they grow, because the command's memory grant covers only `limit` entries.
            if found.count / 2 > max(limit, 512) { keepLongest() }
            return true
        }
        lookAgain(at: group.stream.cells.key)
        keepLongest()
        return found.compactMap { id, claim in group.stream.entries(id...id).first.map { ($0, claim) } }
    }

    /// Replies with the consumer's pending entries. Entries that another node delivered to a consumer of the same name
    /// are included only if that node no longer reads from the group.
    fileprivate func replyHistory(
        of group: GroupHandle, after: StreamID, _ fresh: StreamClaim, limit: Int, _ turns: Turns?
    ) {
        var own: [(StreamID, StreamClaim)] = []
        group.forEachPending(from: after) { id, claim in
            let isHere = claim.node == fresh.node || turns?.nodes.contains(claim.node) != true
            if id > after, claim.consumer == fresh.consumer, !claim.isReleased, isHere { own.append((id, claim)) }
            return own.count < limit
        }
        reply.array(own.count)
        for (id, former) in own {
            guard let entry = group.stream.entries(id...id).first else {
                reply.array(2)
                reply.id(id)
                reply.nullArray()
                continue
            }
            reply.entry(entry)
            group.redeliver(id, fresh.following(former))
        }
    }
}
