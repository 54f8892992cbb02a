/// A2.TOKEN and A2.AWAIT, with which a client reads its own writes on another node.
import A2Base
import A2Commands
import A2Keyspace
import A2NodeState
import A2PeerWire
import A2RESP

let tokenCommands: [Command] = [
    Command(
        name: "A2.TOKEN", arity: 1, flags: [.noScript, .noMulti, .informative], spread: .token,
        summary:
            "Returns a URL-safe text that stands for this connection's writes and for the tokens that it has awaited. With a pool, pipeline it behind the write.",
        since: "0.10.0", group: "a2", categories: "@connection", tips: "nondeterministic_output"
    ) { call in
        let scope = call.session.spread.scope
        call.effect = .walk(TokenWalk(isForOtherNode: scope != nil).limited(to: scope ?? call.session.tokens.written))
    },
    Command(
        name: "A2.AWAIT", arity: 3, flags: [.noScript, .noMulti, .informative], spread: .token,
        arguments: "token milliseconds",
        summary:
            "Waits until this connection's reads see the writes of a token, or replies TRYAGAIN after the timeout. A timeout of 0 only tests.",
        since: "0.10.0", group: "a2",
        conflict: "promises that the writes are visible, not that they are durable or win",
        categories: "@connection"
    ) { (call) throws(CommandError) in
        var wait = try VisibilityWait(call.arguments, on: call.node)
        wait.unconfirmed = wait.unconfirmed.intersection(call.session.spread.scope ?? .all)
        call.effect = .host(.awaitVisibility(wait))
    },
]

/// Builds a token from this node's latest write in each partition, which is at least as late as the client's.
private final class TokenWalk: Walk {
    /// Set if another node has forwarded the command. The token then covers the writes of all replicas, because an
    /// earlier home of the partition may have taken the client's writes.
    private let isForOtherNode: Bool
    private var found = SessionToken()

    init(isForOtherNode: Bool) { self.isForOtherNode = isForOtherNode }

    override func visit(_ visit: inout PartitionVisit) {
        guard let partition else { return }
        for stamp in visit.unstableStamps(ofAllReplicas: isForOtherNode) { found.add(stamp, in: partition) }
        advance()
    }

    override func finish(_ call: inout Invocation) {
        call.session.tokens.known.formUnion(found)
        call.session.tokens.written = PartitionSet()
        call.session.tokens.known.text(cluster: call.node.tokenCluster).withView { call.reply.bulk($0) }
    }
}
