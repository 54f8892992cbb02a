/// A2.TOKEN and A2.AWAIT, with which a client reads its own writes on another node.
import A2Base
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

public struct VisibilityWait: Sendable {
    public let token: SessionToken
    public let timeoutMilliseconds: Int64
    /// The partitions that may still lack a write.
    public var unconfirmed: PartitionSet

    public static let timedOut = CommandError.fixed("TRYAGAIN The writes of the token have not reached this node yet")

    public init(_ arguments: Arguments, on node: Node) throws(CommandError) {
        token = try SessionToken(text: arguments[1], cluster: node.tokenCluster)
        timeoutMilliseconds = try arguments.integer(2)
        guard 0...60_000 ~= timeoutMilliseconds else {
            throw .fixed("ERR the timeout is between 0 and 60000 milliseconds")
        }
        unconfirmed = token.partitions
    }
}

extension Node {
    public var tokenCluster: UInt64 { UInt64(truncatingIfNeeded: cluster.withLock { $0.clusterID }?.rawValue ?? 0) }
}

/// The latest write of this node in a partition is at least as late as the client's.
private final class TokenWalk: Walk {
    /// An earlier home may have taken the client's write, so the writes of all replicas count.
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
