/// Calls of KEYS that need a confirmation, and lines that must stay out of the history.
import A2Base
import A2NodeState
import A2RESPClient

enum Caution {
    private static func upper(_ word: [UInt8]) -> String { String(decoding: word, as: UTF8.self).uppercased() }

    /// Above this many keys, KEYS needs confirmation.
    static let manyKeys: Int64 = 100_000

    /// Whether a line carries a secret: it is kept out of the history.
    static func isSecret(_ words: [[UInt8]]) -> Bool {
        if words.contains(where: hasLogin) { return true }
        // @node and a count in front belong to the console.
        let call = Array(words.drop { $0.first == UInt8(ascii: "@") || Int(upper($0)) != nil })
        guard let name = call.first.map(upper) else { return false }
        switch name {
        // Also matches transposed letters.
        case _ where name.utf8.count == 4 && Set(name) == Set("AUTH"): return true
        case ":WATCH":
            return (1...3).contains {
                isSecret(Array(call.dropFirst($0).prefix(64).filter { $0.first != UInt8(ascii: ":") }))
            }
        // A line that was meant for the shell.
        case "REDIS-CLI", "VALKEY-CLI", "A2": return true
        case "CONNECT", ":CONNECT", ":NODE": return call.contains { $0.contains(UInt8(ascii: "@")) }
        case _ where name.hasPrefix(":"): return false
        default: return hasSecretArgument(call)
        }
    }

    /// Whether the word contains credentials, as in redis://:password@host, or in a node that is given as
    /// @:password@host.
    private static func hasLogin(_ word: [UInt8]) -> Bool {
        guard let sign = word.lastIndex(of: UInt8(ascii: "@")), sign > 0 else { return false }
        return word[0] == UInt8(ascii: "@") || upper(Array(word[..<sign])).contains("://")
    }

    private static func hasSecretArgument(_ call: [[UInt8]]) -> Bool {
        guard let row = Catalog.row(of: call) else { return suggestsSecret(call) }
        guard let secrets = row.pointee.secrets else { return false }
        return call.indices.contains { secrets.include($0) { call[$0].text } } || suggestsSecret(call)
    }

    private static let credentialNames = ["AUTH", "PASS", "SECRET", "TOKEN", "USER"]

    /// A heuristic for lines that the command table does not describe, such as typos or SENTINEL SET. It looks for the
    /// name of a credential followed by a value, and for an ACL password rule (`>password`).
    private static func suggestsSecret(_ call: [[UInt8]]) -> Bool {
        call.dropLast().map(upper).contains { word in credentialNames.contains { word.contains($0) } }
            || call.contains { $0.count > 1 && $0[0] == UInt8(ascii: ">") }
    }
}
