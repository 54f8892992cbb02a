/// Commands for data that is spread over nodes: where it is, and how many copies a command involves.
import A2Base
import A2Commands
import A2NodeState
import A2PeerWire
import A2RESP

let placementCommands: [Command] = [
    Command(
        name: "A2.CONSISTENCY", arity: -1, impact: .reads,
        flags: [.noScript, .noMulti, .loading, .stale, .fast, .stateful],
        arguments: "[LOCAL | QUORUM | REACHABLE]",
        summary:
            "Shows or chooses how many copies this connection's commands involve: only the one that runs them, a majority of those in the region, or all of those that are alive. A quorum read sees every quorum write that finished before it in the region, but two concurrent SET NX can both succeed.",
        since: "0.9.0", group: "a2", categories: "@connection", handler: consistency),
    Command(
        name: "A2.FORWARD", arity: 1, impact: .reads, flags: [.noScript, .noMulti, .loading, .stale, .fast, .stateful],
        summary:
            "Declares that this connection is no Redis Cluster client. Whatever redirect and cluster-enabled say, it never gets MOVED, and its SCAN, KEYS and DBSIZE cover all slots.",
        since: "0.9.0", group: "a2", categories: "@connection"
    ) { call in
        call.session.spread.seesWholeKeyspace = true
        call.reply.ok()
    },
    Command(
        name: "A2.PLACEMENT", arity: -1, flags: [.admin, .loading, .stale, .informative, .relayable, .servesJoin],
        arguments: "[partition]",
        summary:
            "Shows the members with their zones and weights, and for each partition its planned holders in this region, the phase of every copy, and what a move of this node waits for.",
        since: "0.9.0", group: "a2", complexity: "O(N) per partition, for N members.",
        conflict: "shows the cluster as this node sees it", tips: "nondeterministic_output", handler: placement),
]

@Sendable
private func consistency(_ call: inout Invocation) throws(CommandError) {
    guard call.arguments.count > 1 else {
        return call.reply.bulk((call.session.consistency ?? Consistency(call.node.settings)).name)
    }
    let name = call.arguments[1].string.lowercased()
    guard call.arguments.count == 2, let chosen = Consistency.allCases.first(where: { $0.name == name }) else {
        throw .syntax
    }
    call.session.consistency = chosen
    call.session.refreshNeedsSlowPath()
    call.reply.ok()
}

@Sendable
private func placement(_ call: inout Invocation) throws(CommandError) {
    guard call.arguments.count <= 2 else { throw .syntax }
    let single = try call.arguments.number(1, below: Slots.partitionCount, "ERR partition must be between 0 and 255")
    if call.arguments.count == 2, single == nil { throw .notInteger }
    let report = PlacementReport(call.node)
    let isEncrypted = call.session.isEncrypted
    if let single { return call.reply.partition(single, report) }
    call.reply.map(6)
    call.reply.field("spread", report.isSpread ? 1 : 0)
    call.reply.field("node", Int64(report.own.id))
    call.reply.field("region", report.own.region)
    call.reply.field("copies", Int64(report.copies))
    call.reply.bulk("members")
    call.reply.array(report.members.count)
    for member in report.members { call.reply.member(member, isEncrypted: isEncrypted) }
    call.reply.bulk("partitions")
    call.reply.array(Slots.partitionCount)
    for partition in 0..<Slots.partitionCount { call.reply.partition(partition, report) }
}

extension ReplyWriter {
    fileprivate mutating func member(_ member: PlacementReport.Member, isEncrypted: Bool) {
        map(8)
        field("id", Int64(member.id))
        field("name", member.name)
        field("region", member.region)
        field("zone", member.options.zone)
        field("weight", Int64(member.options.weight))
        field("copies", member.options.copies.map { Int64($0) })
        field("up", member.isUp ? 1 : 0)
        field("client-address", member.peer?.clientAddress(isEncrypted: isEncrypted))
    }

    fileprivate mutating func partition(_ partition: Int, _ report: PlacementReport) {
        let wait = report.waits.first { $0.partition == partition }
        let holders = report.members.filter { $0.holding?[partition] != .absent }
        map(8)
        field("partition", Int64(partition))
        field("home", report.home(partition).map { Int64($0) })
        field("planned", nodes: report.planned(partition))
        field("substitutes", nodes: report.substitutes(partition))
        field("live-copies", Int64(report.liveCopies(partition)))
        bulk("phases")
        map(holders.count)
        for holder in holders {
            integer(Int(holder.id))
            bulk(holder.holding?[partition].name ?? "unknown")
        }
        field("waits-for", wait?.reason.text)
        field("waits-for-nodes", nodes: wait?.nodes ?? [])
    }

    private mutating func field(_ name: StaticString, nodes: [UInt8]) {
        bulk(name)
        array(nodes.count)
        for node in nodes { integer(Int(node)) }
    }
}
