/// XINFO. A group's lag is always computed, so it is never null.
import A2Base
import A2CRDT
import A2Commands
import A2Keyspace
import A2NodeState
import A2RESP
import Synchronization

let streamInfoCommands: [Command] = [
    Command(
        name: "XINFO", arity: -2,
        summary: "Groups the subcommands that describe a stream, its groups and their consumers.", since: "5.0.0",
        group: "stream", complexity: "See each subcommand.",
        subcommands: [
            streamRow(
                "CONSUMERS", arity: 4, flags: [.readOnly], key: .one("RO ACCESS", at: 2), arguments: "key group",
                summary: "Shows each consumer of a group with its pending count and idle times.",
                complexity: "O(C log C + P) for C consumers and P pending entries.", handler: consumers),
            streamRow(
                "GROUPS", arity: 3, flags: [.readOnly], key: .one("RO ACCESS", at: 2), arguments: "key",
                summary: "Shows each group of a stream with its position, pending count and lag.",
                complexity: "O(W log N) per group, for a stream of N entries written by W nodes.", handler: groups),
            streamHelpRow,
            streamRow(
                "STREAM", arity: -3, flags: [.readOnly, .relayable], key: .one("RO ACCESS", at: 2),
                arguments: "key [FULL [COUNT count]]",
                summary: "Shows a stream's length, IDs, and first and last entry. FULL adds entries and groups.",
                complexity:
                    "O(G + W log N) for G groups and N entries written by W nodes. FULL also reads all pending entries.",
                handler: describe),
        ])
]

@Sendable
private func consumers(_ call: inout Invocation) throws(CommandError) {
    guard let stream = try call.stream(2) else { throw .noSuchKey }
    guard let consumers = stream.group(call.arguments[3])?.consumers else {
        throw .noGroup(call.arguments[2], call.arguments[3])
    }
    call.reply.array(consumers.count)
    for (name, times, pending) in consumers {
        call.reply.begin(name, fields: 4)
        call.reply.field("pending", pending.count)
        call.reply.field("idle", max(call.unixMilliseconds - times.seenMilliseconds, 0))
        call.reply.field(
            "inactive", times.activeMilliseconds < 0 ? -1 : max(call.unixMilliseconds - times.activeMilliseconds, 0))
    }
}

@Sendable
private func groups(_ call: inout Invocation) throws(CommandError) {
    guard let groups = try call.stream(2)?.groups else { throw .noSuchKey }
    call.reply.array(groups.count)
    for group in groups {
        call.reply.begin(group.name, fields: 6)
        call.reply.field("consumers", group.consumerCount)
        call.reply.field("pending", group.pendingCount)
        call.reply.progress(of: group)
    }
}

@Sendable
private func describe(_ call: inout Invocation) throws(CommandError) {
    guard let stream = try call.stream(2) else { throw .noSuchKey }
    let count = call.arguments.count
    guard
        count == 3
            || call.arguments.isWord(3, "full") && (count == 4 || count == 6 && call.arguments.isWord(4, "count"))
    else { throw .badSubcommand(call) }
    let wanted = count == 6 ? try call.arguments.integer(5) : 10
    let limit = wanted < 0 ? 10 : wanted == 0 ? Int.max : Int(wanted)
    try call.requireMemory(toList: StreamID.zero...StreamID.max, of: stream, limit: limit)
    let ledger = stream.ledger
    let first = stream.entries(limit: 1).first
    let groups = stream.groups
    let size = call.node.configuration.streams.nodeEntriesMax
    let nodes = (stream.length + size - 1) / size
    let records = call.idempotence(of: stream)
    call.reply.map((count == 3 ? 10 : 9) + (records.isUsed ? 6 : 0))
    call.reply.field("length", stream.length)
    call.reply.field("radix-tree-keys", nodes)
    call.reply.field("radix-tree-nodes", nodes + 1)
    call.reply.field("last-generated-id", ledger.top)
    call.reply.field("max-deleted-entry-id", ledger.highestDeleted)
    call.reply.field("entries-added", ledger.added)
    call.reply.field("recorded-first-entry-id", first?.id ?? .zero)
    // Omitted unless the stream uses IDMP, so that Redis 7 clients that read this reply by position keep working.
    if records.isUsed { call.reply.describe(records) }
    if count == 3 {
        call.reply.field("groups", groups.count)
        for (name, entry) in [("first-entry", first), ("last-entry", stream.entries(limit: 1, reversed: true).first)] {
            call.reply.bulk(name)
            if let entry { call.reply.entry(entry) } else { call.reply.null() }
        }
        return
    }
    call.reply.bulk("entries")
    call.reply.entries(stream.entries(limit: limit))
    call.reply.bulk("groups")
    call.reply.array(groups.count)
    for group in groups { call.reply.describe(group, limit: limit) }
}

extension ReplyWriter {
    fileprivate mutating func begin(_ name: [UInt8], fields: Int) {
        map(fields)
        bulk("name")
        bulk(bytes: name)
    }

    fileprivate mutating func field(_ name: StaticString, _ number: some BinaryInteger) {
        bulk(name)
        integer(Int64(truncatingIfNeeded: number))
    }

    fileprivate mutating func field(_ name: StaticString, _ value: StreamID) {
        bulk(name)
        id(value)
    }

    fileprivate mutating func progress(of group: GroupHandle) {
        let last = group.progress.lastDelivered(group.start)
        let lag = group.lag
        let read =
            last == group.start.id ? group.start.entriesRead : Int64(clamping: group.stream.ledger.added) - Int64(lag)
        field("last-delivered-id", last)
        bulk("entries-read")
        if read < 0 { null() } else { integer(read) }
        field("lag", lag)
    }

    fileprivate mutating func describe(_ idempotence: IdempotenceHandle) {
        let records = idempotence.records
        let counts = idempotence.counts
        field("idmp-duration", idempotence.limits.durationSeconds)
        field("idmp-maxsize", idempotence.limits.recordsMax)
        field("pids-tracked", Set(records.map(\.producer)).count)
        field("iids-tracked", records.count)
        field("iids-added", counts.added)
        field("iids-duplicates", counts.duplicates)
    }

    fileprivate mutating func describe(_ group: GroupHandle, limit: Int) {
        let consumers = group.consumers
        var ids = [StreamID]()
        var releasedCount = 0
        group.forEachPending { id, claim in
            ids.append(id)
            if claim.isReleased { releasedCount += 1 }
            return true
        }
        begin(group.name, fields: releasedCount > 0 ? 8 : 7)
        progress(of: group)
        field("pel-count", ids.count)
        if releasedCount > 0 { field("nacked-count", releasedCount) }
        pending(ids, group, limit: limit, withConsumer: true)
        bulk("consumers")
        array(consumers.count)
        for consumer in consumers {
            begin(consumer.name, fields: 5)
            field("seen-time", consumer.times.seenMilliseconds)
            field("active-time", consumer.times.activeMilliseconds)
            field("pel-count", consumer.pending.count)
            pending(consumer.pending, group, limit: limit, withConsumer: false)
        }
    }

    private mutating func pending(_ ids: [StreamID], _ group: GroupHandle, limit: Int, withConsumer: Bool) {
        let claims = ids.prefix(limit).compactMap { id in group.claim(on: id).map { (id, $0) } }
        bulk("pending")
        array(claims.count)
        for (one, claim) in claims {
            array(withConsumer ? 4 : 3)
            id(one)
            if withConsumer { bulk(bytes: claim.consumer) }
            integer(claim.deliveredMilliseconds)
            integer(claim.deliveries)
        }
    }
}
