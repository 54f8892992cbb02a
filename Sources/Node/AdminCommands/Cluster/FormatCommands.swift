/// Commands that show and raise the cluster's format level. `a2 cluster upgrade` uses them.
import A2Backlog
import A2Base
import A2Commands
import A2NodeState
import A2PeerWire
import A2RESP

let formatCommands: [Command] = [
    Command(
        name: "A2.FORMAT", arity: 1, flags: [.admin, .loading, .stale, .fast, .informative, .servesJoin],
        summary: "Shows for each member the format level that it writes, and the highest that its binary reads.",
        since: "0.9.0", group: "a2", complexity: "O(N) for N members.",
        conflict: "shows the cluster as this node sees it", tips: "nondeterministic_output", handler: format),
    Command(
        name: "A2.UPGRADE", arity: 2, impact: .endangers("rules out a return to an older release"),
        flags: [.admin, .noScript, .noMulti, .stale], arguments: "level",
        summary:
            "Raises the cluster's format level, if every member has announced that it reads that level. Older releases cannot run a node of the cluster afterwards.",
        since: "0.9.0", group: "a2", complexity: "O(N) for N members.", conflict: "the higher level wins",
        handler: upgrade),
]

private struct MemberLevels {
    let id: UInt8
    let name: String
    let written: FormatLevel
    let readable: FormatLevel

    /// This node comes first.
    static func all(of node: Node) -> [MemberLevels] {
        let report = node.cluster.withLock { $0 }
        let own = MemberLevels(
            id: node.id, name: node.name, written: node.backlog.formatLevel, readable: report.readableLevel)
        return [own]
            + report.peers.filter(\.isPresent).map {
                MemberLevels(
                    id: $0.node, name: $0.name, written: $0.formats.written, readable: $0.formats.readable)
            }
    }
}

@Sendable
private func format(_ call: inout Invocation) throws(CommandError) {
    let members = MemberLevels.all(of: call.node)
    call.reply.array(members.count)
    for member in members {
        call.reply.map(4)
        call.reply.field("id", Int64(member.id))
        call.reply.field("name", member.name)
        call.reply.field("level", Int64(member.written.rawValue))
        call.reply.field("level-max", Int64(member.readable.rawValue))
    }
}

@Sendable
private func upgrade(_ call: inout Invocation) throws(CommandError) {
    guard let level = FormatLevel(rawValue: try call.arguments.integer(1)) else {
        throw .built("ERR a format level is between 1 and \(FormatLevel.rawValueMax)")
    }
    let members = MemberLevels.all(of: call.node)
    guard level >= members[0].written else {
        throw .built("ERR the format level is \(members[0].written), and cannot be lowered")
    }
    if let older = members.first(where: { $0.readable < level }), level > members[0].written {
        throw .built("ERR \(older.name) reads format levels up to \(older.readable): upgrade or remove it first")
    }
    call.effect = .host(.peers(.raiseFormatLevel(level)))
}
