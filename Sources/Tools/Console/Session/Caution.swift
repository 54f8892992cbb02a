/// Calls of KEYS that need a confirmation, and lines that must stay out of the history.
import A2Options

enum Caution {
    private static func upper(_ word: [UInt8]) -> String { String(decoding: word, as: UTF8.self).uppercased() }

    /// Above this many keys, KEYS needs confirmation.
    static let manyKeys: Int64 = 100_000

    /// Whether a line carries a secret: it is kept out of the history.
    static func isSecret(_ words: [[UInt8]]) -> Bool {
        // A node may be given as redis://:password@host.
        if words.contains(where: { $0.first == UInt8(ascii: "@") && $0.dropFirst().contains(UInt8(ascii: "@")) }) {
            return true
        }
        var words = words[...]
        // @node and a count in front belong to the console.
        while let first = words.first, first.first == UInt8(ascii: "@") || Int(upper(first)) != nil, words.count > 1 {
            words = words.dropFirst()
        }
        let upperWords = words.prefix(64).map(upper)
        guard let name = upperWords.first else { return false }
        let rest = upperWords.dropFirst()
        switch name {
        // Also matches transposed letters.
        case _ where name.utf8.count == 4 && Set(name) == Set("AUTH"): return true
        case ":WATCH":
            return (1...3).contains {
                isSecret(Array(words.dropFirst($0).prefix(64).filter { $0.first != UInt8(ascii: ":") }))
            }
        // A line that was meant for the shell.
        case "REDIS-CLI", "VALKEY-CLI", "A2": return true
        case "A2.INVITE", "A2.REDEEM": return true
        case "HELLO": return rest.contains("AUTH")
        case "ACL": return rest.first == "SETUSER" || rest.first == "GETUSER"
        case "CONFIG":
            return rest.first == "SET"
                && rest.contains { RedisDirective.isSecret($0) || $0.hasSuffix("USER") || $0.contains("PASS") }
        case "MIGRATE": return rest.contains("AUTH") || rest.contains("AUTH2")
        case "CONNECT", ":CONNECT", ":NODE": return rest.contains { $0.contains("@") }
        default: return false
        }
    }
}
