/// The column of the command table for the arguments that may be secrets. Monitors, the slow log and the audit log hide
/// them, and the console keeps such a call out of its history.
import A2Base
import A2Options

public enum SecretArguments: Sendable {
    /// All from this index on. The command's name is 0.
    case all(from: Int)
    /// The arguments of these options, from this index on. The words are in lower case.
    case options([(word: StaticString, argumentCount: Int)], from: Int)
    /// In the pairs of a name and a value after the subcommand, the values of the secret settings.
    case settings
    /// In pairs of a field and a value, the values of the secret fields of `ClusterRecords`.
    case records

    /// Whether the argument at `index` is a secret. `word` supplies the call's earlier arguments by their index.
    public func include(_ index: Int, word: (Int) -> String) -> Bool {
        switch self {
        case .all(let first): return index >= first
        case .options(let options, let first):
            return index >= first
                && options.contains { option in
                    (1...option.argumentCount).contains {
                        index > $0 && word(index - $0).lowercased() == option.word.description
                    }
                }
        case .settings: return index > 2 && RedisDirective.isSecret(word(index - 1))
        case .records:
            guard index > 2 else { return false }
            let field = word(index - 1)
            return field.hasPrefix("rotation:") || RedisDirective.isSecret(String(field.dropFirst("config:".count)))
        }
    }
}

extension CommandSpec {
    /// Whether an argument may be a password, which logs and monitors must not show.
    public func hides(_ index: Int, of arguments: Arguments) -> Bool {
        secrets?.include(index) { arguments[$0].string } ?? false
    }
}
