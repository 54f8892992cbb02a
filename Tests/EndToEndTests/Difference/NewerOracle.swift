/// Debian 12 has Redis 7.0, and Debian 13 has 8.0. These commands are compared only with the older one.
import A2TestSupport

extension Step {
    var hasChangedInRedis8: Bool {
        guard case .command(let command, _) = action else { return false }
        let words = command.map { String(decoding: $0, as: UTF8.self).uppercased() }
        // Redis 8.0 refuses hexadecimal numbers and leading spaces in doubles.
        if words.contains(where: { ["0X10", " 1", "(0X10", "( 1"].contains($0) }) { return true }
        return switch words.first {
        // Redis 8.0 omits the error for a wrong password while earlier replies are unsent.
        case "AUTH", "HELLO": zip(words, words.dropFirst().dropLast()).contains { $0 == "AUTH" && $1 != "DEFAULT" }
        // The arity of GETKEYS and GETKEYSANDFLAGS is -3, and WAIT has the flag `blocking`.
        case "COMMAND":
            words.dropFirst().contains {
                $0.hasPrefix("COMMAND") || $0 == "WAIT" || $0.hasPrefix("GETKEYS") && words.count == 3
            }
        // Redis 8.0 refuses an empty cursor.
        case "SCAN", "HSCAN", "SSCAN", "ZSCAN": words.contains("")
        case "LREM": words.contains("\(Int64.min)")
        // Redis 8.0 keeps a key whose deadline overflows.
        case "RESTORE": words.count > 2 && words[2].count > 18
        default: false
        }
    }
}
