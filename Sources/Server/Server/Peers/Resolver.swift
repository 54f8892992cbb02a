/// Resolves names on a thread of its own, because getaddrinfo can block for a long time.
import A2Base
import A2OS
import A2PeerWire

final class Resolver: Sendable {
    private struct Question: Sendable {
        let link: Int
        let address: PeerAddress
    }

    private let questions: Mailbox<Question>
    private let answers: Mailbox<PeerThreadMessage>

    /// The thread lives as long as the process.
    init(answeringTo peers: PeerControl) throws(SystemError) {
        answers = peers.mailbox
        questions = Mailbox(try WakeUp())
        _ = try Thread.start(name: "a2-names") { [self] in
            while true { questions.waitAndTakeAll().forEach(answer) }
        }
    }

    func ask(link: Int, _ address: PeerAddress) { questions.post(Question(link: link, address: address)) }

    private func answer(_ question: Question) {
        do throws(SystemError) {
            let found = try SocketAddress.resolve(
                question.address.host, port: UInt16(truncatingIfNeeded: question.address.port))
            answers.post(.resolved(link: question.link, found, failure: nil))
        } catch {
            answers.post(.resolved(link: question.link, [], failure: error.description))
        }
    }
}
