/// CLIENT LIST, CLIENT KILL and CLIENT UNBLOCK: every loop answers for its own clients, and the last one replies.
import A2Base
import A2Commands
import A2Execution
import A2Migration
import A2NodeState
import A2RESP
import A2Remote

final class ClientQuery: Sendable {
    enum Question: Sendable {
        case list(ClientFilter)
        case kill(ClientFilter, repliesCount: Bool)
        case unblock(id: UInt64, withError: Bool)
    }

    struct Answer: Sendable {
        var lines: [(client: UInt64, line: String)] = []
        var count = 0
        /// The client that sent CLIENT KILL gets the reply before it is closed.
        var killsAsker = false
    }

    let question: Question
    let reply: PendingReply
    private let state: Guarded<(sum: Answer, loopsLeft: Int)>

    init(_ question: Question, reply: PendingReply, loopCount: Int) {
        self.question = question
        self.reply = reply
        state = Guarded((Answer(), loopCount))
    }

    func add(_ answer: Answer) {
        let complete = state.withLock { state -> Answer? in
            state.sum.lines += answer.lines
            state.sum.count += answer.count
            if answer.killsAsker { state.sum.killsAsker = true }
            state.loopsLeft -= 1
            return state.loopsLeft == 0 ? state.sum : nil
        }
        if let complete { reply.complete(closing: complete.killsAsker) { write(complete, to: &$0) } }
    }

    /// Lists or kills the links to Redis replicas and primaries, which belong to no loop. Only the first loop calls
    /// this.
    func answer(for links: ReplicationClients, now: MonotonicTime) -> Answer {
        var answer = Answer()
        for link in links.all {
            let connection = ClientConnection(describing: link)
            switch question {
            case .list(let filter) where connection.matches(filter, asker: reply.client.client, now: now):
                answer.lines.append((link.id, connection.listLine(now: now)))
            case .kill(let filter, _) where connection.matches(filter, asker: reply.client.client, now: now):
                answer.count += 1
                link.kill()
            case .list, .kill, .unblock: break
            }
        }
        return answer
    }

    private func write(_ answer: Answer, to reply: inout ReplyWriter) {
        switch question {
        case .list(let filter):
            let text = answer.lines.sorted { $0.client < $1.client }.map { $0.line + "\n" }.joined()
            reply.protocolVersion = filter.protocolVersion
            Array(text.utf8).withView { reply.verbatim("txt", $0) }
        case .kill(_, repliesCount: true): reply.integer(answer.count)
        case .kill: if answer.count > 0 { reply.ok() } else { reply.error("ERR No such client") }
        case .unblock: reply.integer(answer.count > 0 ? 1 : 0)
        }
    }
}

extension EventLoop {
    func ask(_ question: ClientQuery.Question, _ connection: UnsafeMutablePointer<ClientConnection>) {
        let query = ClientQuery(question, reply: reserveReply(connection), loopCount: shared.mailboxes.count)
        for mailbox in shared.mailboxes { mailbox.post(.query(query)) }
    }

    func answer(_ query: ClientQuery) {
        let asker = query.reply.client.client
        let now = monotonicTime
        var answer =
            index == 0 ? query.answer(for: shared.replicationClients, now: now) : ClientQuery.Answer()
        for case let connection? in connections.slots {
            let client = connection.session.pointee.id
            switch query.question {
            case .list(let filter):
                guard connection.pointee.matches(filter, asker: asker, now: now) else { continue }
                answer.lines.append((client, connection.pointee.listLine(now: now)))
            case .kill(let filter, _):
                guard connection.pointee.matches(filter, asker: asker, now: now) else { continue }
                answer.count += 1
                if client == asker {
                    answer.killsAsker = true
                } else {
                    connection.pointee.hosted?.isKilled = true
                    connection.pointee.abort()
                    disconnect(connection)
                }
            case .unblock(let id, let withError):
                let error = CommandError.fixed("UNBLOCKED client unblocked via CLIENT UNBLOCK")
                if client == id, cancelWait(of: connection, withError ? .error(error) : .timeout) { answer.count += 1 }
            }
        }
        query.add(answer)
    }

}
