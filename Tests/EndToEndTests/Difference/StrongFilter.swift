/// Leaves out the generated commands that a strong database refuses by design, with CROSSKEYSPACE.
import A2TestSupport

struct StrongFilter {
    private var isInTransaction = [false, false]

    /// These commands concern one node, or reach other databases, and so cannot be part of a transaction on strong
    /// keys.
    static let outsideTransactions: Set<String> = [
        "AUTH", "CLIENT", "COMMAND", "CONFIG", "FLUSHALL", "FUNCTION", "HELLO", "INFO", "LATENCY", "LOLWUT",
        "MEMORY", "PUBSUB", "SCRIPT", "SLOWLOG", "LASTSAVE", "ACL",
    ]

    /// Makes the tolerance of a `near` comparison 30 times as wide. In a strong database a pipeline takes many commits,
    /// so on a busy machine it ends seconds after the oracle's.
    static func allowingForCommits(_ step: Step) -> Step {
        guard case .command(let command, .near(let tolerance)) = step.action else { return step }
        var step = step
        step.action = .command(command, .near(tolerance * 30))
        return step
    }

    mutating func allowed(_ batch: [Step]) -> [Step] {
        batch.map(Self.allowingForCommits).filter { step in
            guard case .command(let command, _) = step.action else { return true }
            let words = command.map { String(decoding: $0, as: UTF8.self).uppercased() }
            switch words[0] {
            case "MULTI": if words.count == 1 { isInTransaction[step.connection] = true }
            case "EXEC", "DISCARD", "RESET": if words.count == 1 { isInTransaction[step.connection] = false }
            case "SELECT", "MOVE": return false
            // The node has peers and allows debugging, which the oracle does not.
            case "DEBUG", "ROLE", "WAIT": return false
            case "COPY": return !words.contains("DB")
            default: break
            }
            return !isInTransaction[step.connection]
                || !Self.outsideTransactions.contains(words[0]) && words.dropFirst().first != "HELP"
        }
    }
}
