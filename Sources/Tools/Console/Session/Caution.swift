/// Dangerous commands, and lines that must stay out of the history.
import A2Options

enum Caution {
    private static func upper(_ word: [UInt8]) -> String { String(decoding: word, as: UTF8.self).uppercased() }

    /// Describes a command's hard-to-undo effect, or nil. KEYS is checked separately, by database size. `isCluster`:
    /// the server is an a2 node, whose deletions reach every node.
    static func danger(_ words: [[UInt8]], isCluster: Bool) -> String? {
        guard let name = words.first.map(upper) else { return nil }
        let second = words.count > 1 ? upper(words[1]) : ""
        let reach = isCluster ? ", on all nodes" : ""
        switch name {
        case "FLUSHALL": return "deletes every key of every database" + reach
        case "FLUSHDB": return "deletes every key of this database" + reach
        case "SHUTDOWN": return second == "ABORT" ? nil : "stops the server"
        case "DEBUG" where second != "HELP" && second != "OBJECT": return "may stop or change the server"
        case "A2.EXPEL": return "ends a node's membership for good"
        case "A2.LEAVE": return "ends this node's membership for good"
        case "A2.UPGRADE": return "rules out a return to an older release"
        case "A2.LINK" where words.count > 2 && upper(words[2]) != "UP": return "cuts or delays links, for tests"
        case "A2.DEBUG" where second != "HELP": return "injects a fault, for tests"
        case "SWAPDB": return "exchanges two databases under their clients"
        case "REPLICAOF", "SLAVEOF", "FAILOVER": return "changes which server is the master"
        case "SCRIPT" where second == "FLUSH", "FUNCTION" where second == "FLUSH": return "deletes all scripts"
        case "CLIENT" where second == "PAUSE": return "stops all clients for a while"
        case "ACL" where second == "DELUSER" || second == "LOAD": return "changes the rights of users"
        default: return nil
        }
    }

    /// Commands that --read-only rejects although they write no key.
    static func changesServer(_ words: [[UInt8]]) -> Bool {
        if danger(words, isCluster: true) != nil { return true }
        let second = words.count > 1 ? upper(words[1]) : ""
        switch words.first.map(upper) {
        case "CONFIG": return ["SET", "REWRITE", "RESETSTAT"].contains(second)
        case "A2.LINK": return second != "HELP"
        case "ACL":
            return second == "SETUSER" || second == "SAVE" || second == "LOG" && words.last.map(upper) == "RESET"
        case "CLIENT": return ["KILL", "UNBLOCK", "UNPAUSE"].contains(second)
        case "SLOWLOG", "LATENCY": return second == "RESET"
        case "MODULE": return second != "LIST" && second != "HELP"
        case "CLUSTER": return !clusterQuestions.contains(second)
        case "PUBLISH", "SPUBLISH", "SAVE", "BGSAVE", "BGREWRITEAOF", "A2.SYNC": return true
        default: return false
        }
    }

    private static let clusterQuestions: Set = [
        "COUNT-FAILURE-REPORTS", "COUNTKEYSINSLOT", "GETKEYSINSLOT", "HELP", "INFO", "KEYSLOT", "LINKS", "MYID",
        "MYSHARDID", "NODES", "REPLICAS", "SHARDS", "SLAVES", "SLOTS",
    ]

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
