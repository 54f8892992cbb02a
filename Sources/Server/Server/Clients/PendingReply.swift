/// A reply that arrives later, from any thread. Its client runs nothing meanwhile.
import A2Base
import A2Commands
import A2NodeState
import A2RESP

struct PendingReply: Sendable {
    let client: ClientAddress
    let mailbox: Mailbox<LoopMessage>

    /// To be called once, on any thread. Has no effect if the client has disconnected.
    func complete(closing closes: Bool = false, _ write: (inout ReplyWriter) -> Void) {
        var writer = ReplyWriter(capacity: 64)
        write(&writer)
        mailbox.post(.reply(self, bytes: writer.takeAll(), closes: closes))
    }

    /// A status or an error, with its `+` or `-`.
    func complete(line: String) {
        complete { writer in
            let text = String(line.dropFirst())
            if line.hasPrefix("-") { writer.error(text) } else { text.withBytes { writer.simple($0) } }
        }
    }

    /// OK, or the error.
    func complete(failure: String?) {
        complete { if let failure { $0.error(failure) } else { $0.ok() } }
    }
}
