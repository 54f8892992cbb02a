/// A connection of `a2 bench chaos` that is opened again after a failure, and says what each reply has promised.
import A2RESP
import A2RESPClient

final class ChaosSession {
    enum Outcome {
        case replied([ReplyValue])
        /// The commands had no effect.
        case refused(code: String, text: String)
        case unknown(text: String)
        /// There is no connection.
        case unsent(text: String)

        var lastReply: ReplyValue? { if case .replied(let replies) = self { replies.last } else { nil } }

        /// Nil after a regular reply.
        var problem: String? {
            switch self {
            case .replied: nil
            case .refused(_, let text), .unknown(let text), .unsent(let text): text
            }
        }
    }

    /// The errors that a fault may cause, and that promise that nothing was written.
    static let faultCodes: Set = ["NOQUORUM", "TRYAGAIN", "LOADING", "MISCONF", "READONLY", "CLUSTERDOWN"]
    /// Longer than any fault and the server's own timeouts, so that the server decides the outcome whenever it can.
    private static let timeoutMilliseconds = 20_000

    let endpoint: Endpoint
    private let setup: [[String]]
    private var connection: Connection?

    /// `setup` runs on each new connection.
    init(_ endpoint: Endpoint, setup: [[String]] = []) {
        self.endpoint = endpoint
        self.setup = setup
    }

    func run(_ words: String...) -> Outcome { run([words]) }

    /// Sends the commands as a pipeline, connecting first if necessary. They share one outcome, so if there are
    /// several, they must be reads or one transaction.
    func run(_ commands: [[String]]) -> Outcome {
        if connection == nil {
            do { connection = try Connection(endpoint, protocolVersion: .two) } catch {
                return .unsent(text: error.description)
            }
            if let problem = send(setup).problem {
                connection = nil
                return .unsent(text: problem)
            }
        }
        return send(commands)
    }

    private func send(_ commands: [[String]]) -> Outcome {
        let replies: [ReplyValue]
        do {
            let encoded = commands.map { $0.map { Array($0.utf8) } }
            replies = try connection?.pipeline(encoded, timeoutMilliseconds: Self.timeoutMilliseconds) ?? []
        } catch {
            connection = nil
            return .unknown(text: error.description)
        }
        guard let text = (replies + (replies.last?.elements ?? [])).lazy.compactMap(\.errorText).first else {
            return .replied(replies)
        }
        // EXEC repeats the reason for which it has discarded the transaction.
        let words = text.split(separator: " ").map(String.init)
        let code =
            words.first == "EXECABORT" ? words.first(where: Self.faultCodes.union(["OOM"]).contains) : words.first
        return code == "UNCERTAIN" ? .unknown(text: text) : .refused(code: code ?? "EXECABORT", text: text)
    }
}
