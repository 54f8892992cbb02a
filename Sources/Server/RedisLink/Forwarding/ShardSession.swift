/// A client's session at one primary of the source.
///
/// The session uses the node's login, because a2 has checked the client's rights. Only the source can check what a
/// script calls, so for a restricted user's script the session logs in as that user.
import A2Base
import A2NodeState
import A2RESP
import A2RESPClient
import A2Remote

final class ShardSession {
    enum Readiness {
        case ready, pending
        /// The session is closed. `isFinal`: another attempt would fail too.
        case failed(String, isFinal: Bool)
    }

    private enum Step { case required, optional, identification, unblocking, userLogin }

    let link: SourceLink
    /// The session's id at the source, for CLIENT UNBLOCK; nil if the source refuses CLIENT ID.
    private(set) var clientID: Int64?
    /// Whether the source allows CLIENT UNBLOCK. If not, a blocking command waits at the source only for a moment, and
    /// is then sent again.
    private(set) var canBeUnblocked = true
    var isWatching = false
    var database = 0
    var loadedScripts: Set<ScriptHash> = []
    private var protocolVersion: UInt8 = 2
    /// The rules of the restricted user who is logged in at the source; nil while the session has the node's login.
    private var userRules: [UInt8]?
    /// The commands of the setup that is under way.
    private var steps: [Step] = []

    private static let loadedScriptsMax = 1000

    init(_ link: SourceLink) {
        self.link = link
        if let login = link.endpoint.authCommand { ask(login.map { Array($0.utf8) }, as: .required) }
        ask(.init(words: "CLIENT", "SETNAME", SourceLink.clientName), as: .optional)
        ask(.init(words: "CLIENT", "ID"), as: .identification)
        // Tests whether the source allows CLIENT UNBLOCK. No client has the id 0, so the command has no effect.
        ask(.init(words: "CLIENT", "UNBLOCK", "0"), as: .unblocking)
    }

    private func ask(_ words: [[UInt8]], as step: Step) {
        link.append(words)
        steps.append(step)
    }

    /// Sets the session's protocol, database and user to what the batch needs, and loads the batch's scripts. The batch
    /// must not be pipelined behind these commands, because it would run in another database or with other rights if
    /// one of them failed.
    func prepare(for batch: RemoteBatch, database wanted: Int) -> Readiness {
        if !link.isAwaitingReplies, let failure = finishSetup() { return failure }
        var changes: [(words: [[UInt8]], step: Step)] = []
        if exchange(&protocolVersion, with: batch.context.protocolVersion) != protocolVersion {
            changes.append((.init(words: "HELLO", "\(protocolVersion)"), .required))
        }
        if exchange(&database, with: wanted) != wanted {
            changes.append((.init(words: "SELECT", "\(wanted)"), .required))
        }
        if loadedScripts.count > Self.loadedScriptsMax { loadedScripts.formIntersection(batch.scripts.map(\.hash)) }
        for script in batch.scripts where loadedScripts.insert(script.hash).inserted {
            changes.append(([[UInt8]](words: "SCRIPT", "LOAD") + [script.text], .optional))
        }
        if let rules = userRules, !changes.isEmpty || rules != batch.context.user {
            userRules = nil
            ask(.init(words: "AUTH", link.endpoint.user ?? "default", link.endpoint.password ?? ""), as: .required)
        }
        for change in changes { ask(change.words, as: change.step) }
        if let login = batch.sourceLogin, userRules == nil {
            userRules = batch.context.user
            ask([Array("AUTH".utf8)] + login, as: .userLogin)
        }
        link.flush()
        if let failure = link.failure { return .failed(failure, isFinal: false) }
        invariant(
            steps.isEmpty || link.isAwaitingReplies, "a session at the source waits for a setup that has been answered")
        return steps.isEmpty ? .ready : .pending
    }

    private func finishSetup() -> Readiness? {
        for (step, reply) in zip(exchange(&steps, with: []), link.takeReplies()) {
            if step == .identification { clientID = reply.parsedReply?.integer }
            if step == .unblocking { canBeUnblocked = clientID != nil && !reply.isErrorReply }
            guard reply.isErrorReply, step == .required || step == .userLogin else { continue }
            // Report only the error's code, because the rest of it may quote a password.
            let code = Array(reply.dropFirst().prefix { $0 > 32 }).text
            let reason =
                step == .userLogin
                ? "\(link.endpoint) runs this user's scripts until the switch, and needs the same user and password"
                : "\(link.endpoint) refuses this node's login, the database or the protocol with \(code)"
            link.close(because: reason)
            return .failed(reason, isFinal: step == .userLogin)
        }
        return nil
    }
}
