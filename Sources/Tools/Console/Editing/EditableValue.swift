/// A value as editable text, and the commands that turn one value into another.
///
/// A collection has one element per line, in console quoting. The commands add before they remove, so the key is never
/// empty and keeps its TTL.
import A2RESP
import A2RESPClient

struct EditableValue: Equatable {
    enum Form: String {
        case string, hash, list, set, zset
        /// A string that an editor would damage, so it is quoted.
        case binary

        var type: String { self == .binary ? "string" : rawValue }

        fileprivate var words: [String] {
            self == .hash ? ["FIELD", "VALUE"] : self == .zset ? ["MEMBER", "SCORE"] : ["VALUE"]
        }

        func readRequest(_ key: [UInt8]) -> [[UInt8]] {
            switch self {
            case .string, .binary: request("GET", key)
            case .hash: request("HGETALL", key)
            case .list: request("LRANGE", key) + request("0 -1")
            case .set: request("SMEMBERS", key)
            case .zset: request("ZRANGE", key) + request("0 -1 WITHSCORES")
            }
        }
    }

    var form: Form
    /// The words of each element; none where there is no key.
    private(set) var rows: [[[UInt8]]] = []

    init(_ form: Form, reply: ReplyValue) {
        self.form = form
        if form.words.count == 2 {
            rows = (PrettyFormat.pairs(of: reply) ?? []).map { [$0.key.bytes ?? [], $0.value.bytes ?? []] }
        } else {
            rows = (reply.elements ?? [reply]).compactMap(\.bytes).map { [$0] }
        }
        if form == .hash || form == .set { rows.sort { $0[0].lexicographicallyPrecedes($1[0]) } }
    }

    init(_ form: Form, text: [UInt8]) throws(EditFailure) {
        self.form = form
        if form == .string {
            rows = [[text.last == 0x0A ? text.dropLast() : text]]
            return
        }
        var seen: Set<[UInt8]> = []
        for (index, line) in text.split(separator: 0x0A, omittingEmptySubsequences: false).enumerated() {
            let words = Quoting.words(of: Array(line))
            if words == [] { continue }
            guard let words, words.count == form.words.count, form != .zset || Self.isScore(words[1]) else {
                throw EditFailure(
                    "line \(index + 1) is not \(form.words.joined(separator: " ")); a word with blanks needs quotes")
            }
            guard form == .list || seen.insert(words[0]).inserted else {
                throw EditFailure("line \(index + 1) repeats \(ViewText.key(words[0]))")
            }
            rows.append(words)
        }
        if form == .binary, rows.count != 1 { throw EditFailure("a string of bytes is one word in quotes") }
    }

    /// Whether the server would accept `word` as a score. Checked beforehand, because an error inside MULTI does not
    /// roll back the other commands.
    private static func isScore(_ word: [UInt8]) -> Bool {
        let text = String(decoding: word, as: UTF8.self)
        if ["inf", "+inf", "-inf"].contains(text) { return true }
        guard let number = Double(text), text.allSatisfy("0123456789+-.eE".contains) else { return false }
        return number.isNormal || text.allSatisfy("0+-.".contains)
    }

    /// The value as the contents of a file. The last line ends with a newline too, as editors expect.
    var text: [UInt8] {
        if form == .string { return (rows.first?.first ?? []) + [0x0A] }
        return rows.flatMap { ($0.map(ViewText.key).joined(separator: " ") + "\n").utf8 }
    }

    func commands(from former: EditableValue, key: [UInt8]) -> [[[UInt8]]] {
        func command(_ name: String, _ rows: [[[UInt8]]]) -> [[[UInt8]]] {
            rows.isEmpty ? [] : [request(name, key) + rows.joined()]
        }
        let known = Set(former.rows)
        let kept = Set(rows.map { $0[0] })
        let added = rows.filter { !known.contains($0) }
        let removed = former.rows.filter { !kept.contains($0[0]) }.map { [$0[0]] }
        switch form {
        case .string, .binary: return command("SET", rows + [request("KEEPTTL")])
        case .hash: return command("HSET", added) + command("HDEL", removed)
        case .set: return command("SADD", added) + command("SREM", removed)
        case .zset: return command("ZADD", added.map { $0.reversed() }) + command("ZREM", removed)
        case .list where rows.count == former.rows.count:
            return rows.indices.filter { rows[$0] != former.rows[$0] }.flatMap {
                command("LSET", [request("\($0)"), rows[$0]])
            }
        case .list where rows.starts(with: former.rows): return command("RPUSH", Array(rows[former.rows.count...]))
        case .list: return command("RPUSH", rows) + command("LTRIM", [request("\(former.rows.count) -1")])
        }
    }
}
