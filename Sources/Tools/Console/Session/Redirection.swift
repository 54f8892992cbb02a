/// Follows the MOVED and ASK redirections of a Redis Cluster.
///
/// After MOVED the prompt switches to the other node, so that WATCH and MULTI share a connection. Any script can return
/// such an error, and the console sends its password to the target, so it follows only to nodes listed in CLUSTER
/// NODES.
import A2OS
import A2Options
import A2RESP
import A2RESPClient

struct Redirection: Equatable {
    let host: String?
    let port: UInt16
    /// ASK: the slot is migrating, and only this command is redirected.
    let isForOnce: Bool

    init?(_ reply: ReplyValue) {
        guard let words = reply.errorText?.split(separator: " "), words.count == 3,
            ["MOVED", "ASK"].contains(words[0]),
            UInt16(words[1]) != nil, let target = try? Endpoint(uri: ShardNode.bracketed(words[2]))
        else { return nil }
        // An empty host means the current one.
        host = words[2] == ":\(target.port)" ? nil : target.host
        port = target.port
        isForOnce = words[0] == "ASK"
    }

    /// Without a host, only the port can be checked.
    func leads(to node: ShardNode) -> Bool {
        guard let listed = try? Endpoint(uri: node.address), listed.port == port else { return false }
        return host == nil || host == listed.host || host == node.hostname
    }
}

extension ConsoleSession {
    /// The most redirections that one command follows, because nodes that disagree would redirect forever.
    private static let redirectionsMax = 8

    /// Follows the redirections that begin with `first`, and returns the final reply. Returns a redirection itself if
    /// following it would lose this connection's state, or if CLUSTER NODES does not list its target.
    func follow(_ first: ReplyValue, of words: [[UInt8]]) throws(CallFailure) -> ReplyValue {
        var reply = first
        for _ in 0..<Self.redirectionsMax {
            guard let redirection = Redirection(reply) else { break }
            let moves = prompt.mayMove && !redirection.isForOnce
            let name = String(decoding: words[0], as: UTF8.self).uppercased()
            guard moves || !prompt.isInTransaction && !["WATCH", "SSUBSCRIBE"].contains(name) else { break }
            guard try isInCluster(redirection) else {
                fail(
                    shardNodes.isEmpty
                        ? "redirection not followed: \(endpoint) is not in a cluster, or this user lacks +cluster|nodes"
                        : "redirection not followed: CLUSTER NODES of \(endpoint) does not list its target",
                    ExitStatus.negative)
                break
            }
            var target = endpoint
            target.host = redirection.host ?? endpoint.host
            target.port = redirection.port
            target.socketPath = nil
            target.name = nil
            target.database = prompt.database
            if isInteractive, !output.isCapturing {
                Terminal.draw(style.dim(viewStyle.sign("→ ", "-> ") + ViewText.plain(target.description)) + "\n")
            }
            let other = try connection(to: target)
            if moves {
                let isInTransaction = prompt.isInTransaction
                if isInTransaction { _ = try ask("DISCARD") }
                move(to: other)
                if isInTransaction {
                    let begun = try ask("MULTI")
                    if begun.isError { return begun }
                    prompt.answered(request("MULTI"), begun)
                }
            }
            do {
                if redirection.isForOnce { _ = try ask(request("ASKING"), on: other) }
                reply = try ask(words, on: other)
            } catch {
                // Drops the connection, because a BLPOP that was abandoned on it would still consume an element.
                others[OtherNode(target)] = nil
                throw error
            }
        }
        return reply
    }

    private func isInCluster(_ redirection: Redirection) throws(CallFailure) -> Bool {
        if shardNodes.contains(where: redirection.leads) { return true }
        // Asks over a second, temporary connection, because the prompt's own may be inside MULTI.
        defer { others[OtherNode(endpoint)] = nil }
        shardNodes = ShardNode.all(in: try ask(request("CLUSTER NODES"), on: try connection(to: endpoint)))
        return shardNodes.contains(where: redirection.leads)
    }

    /// Sends a command that the console issues itself, and follows MOVED and ASK. Throws on an error reply.
    func askOwner(_ words: [[UInt8]]) throws(CallFailure) -> ReplyValue {
        let reply = try follow(try ask(words), of: words)
        if let error = reply.errorText { throw .client(.refused(ViewText.plain(error))) }
        return reply
    }
}
