/// The kinds of writes that `a2 bench chaos` accounts for, with the commands that add, remove and read their elements.
///
/// An element is a number that only one write uses, so the data shows which writes took effect, and how often.
import A2RESP
import A2RESPClient

enum WriteKind: String, CaseIterable, Sendable {
    case string, append, bitmap, counter, hash, set, list, stream, geo, hyperloglog, transaction, script, quorum, user
    case fieldCounter = "field-counter"
    case sortedSet = "sorted-set"
    case scoreCounter = "score-counter"

    /// All kinds except `quorum` and `user`, which have clients of their own.
    static let ordinary = allCases.filter { $0 != .quorum && $0 != .user }
}

/// The data of one `LedgerKey`, as one region shows it.
struct KeyReading: Equatable {
    /// With repetitions. Nil for a type that only counts.
    var elements: [Int]?
    var count: Int?
}

struct LedgerKey: Hashable, Sendable {
    let kind: WriteKind
    let group: Int

    /// Clients move on to new keys after this many elements, which keeps collections small. It also keeps few writes
    /// of unknown outcome on each counter, where they could hide a lost one.
    private static let generationElements = 2000
    private static let generationGroups = 4
    private static let paddingBytes = 256
    private static let script = "redis.call('INCR', KEYS[2]) return redis.call('RPUSH', KEYS[1], ARGV[1])"
    static let prefix = "app:"
    static let userPrefix = "guest-"

    init(_ kind: WriteKind, element: Int) {
        self.kind = kind
        let generation = element / Self.generationElements
        group = kind == .user ? 0 : generation * Self.generationGroups + element % Self.generationGroups
    }

    var name: String { "\(Self.prefix){\(kind.rawValue):\(group)}" }
    private var counterName: String { name + ":count" }
    /// The names have no hash tag, so that one command which reads several of them spans slots.
    private func stringName(_ element: Int) -> String { "\(Self.prefix)string:\(element)" }
    private var firstElement: Int { group / Self.generationGroups * Self.generationElements }

    /// With `pads`, the elements of half the keys get leading zeros, which makes these keys large enough for the tier.
    private func text(of element: Int, pads: Bool) -> String {
        // These three kinds are never padded, because their checks look for the plain number.
        let isListed = ![.user, .quorum, .hyperloglog].contains(kind)
        let isPadded = pads && isListed && group % Self.generationGroups < Self.generationGroups / 2
        return String(repeating: "0", count: isPadded ? Self.paddingBytes : 0) + "\(element)"
    }

    func addition(of element: Int, pads: Bool) -> [[String]] {
        let text = text(of: element, pads: pads)
        return switch kind {
        case .string: [["SET", stringName(element), text] + (element % 2 == 0 ? ["EX", "10000000"] : [])]
        case .append: [["APPEND", name, text + ","]]
        case .bitmap: [["SETBIT", name, "\(element - firstElement)", "1"]]
        case .counter: [["INCR", name]]
        case .fieldCounter: [["HINCRBY", name, "count", "1"]]
        case .scoreCounter: [["ZINCRBY", name, "1", "count"]]
        case .hash: [["HSET", name, text, text]]
        case .set, .quorum: [["SADD", name, text]]
        case .sortedSet: [["ZADD", name, "\(element)", text]]
        case .geo: [["GEOADD", name, "\(element % 180)", "\(element % 80)", text]]
        case .list: [[element % 3 == 0 ? "LPUSH" : "RPUSH", name, text]]
        case .stream: [["XADD", name, "*", "element", text]]
        case .hyperloglog: [["PFADD", name, text]]
        case .transaction: [["MULTI"], ["INCR", counterName], ["RPUSH", name, text], ["EXEC"]]
        case .script: [["EVAL", Self.script, "2", name, counterName, text]]
        case .user: [["ACL", "SETUSER", Self.userPrefix + text, "on", ">" + text, "+ping"]]
        }
    }

    /// The command that removes the element; nil for a kind without removals. Its reply is 1 if the node had the
    /// element, and otherwise 0.
    func removal(of element: Int, pads: Bool) -> [String]? {
        let text = text(of: element, pads: pads)
        return switch kind {
        case .string: ["DEL", stringName(element)]
        case .hash: ["HDEL", name, text]
        case .set: ["SREM", name, text]
        case .sortedSet, .geo: ["ZREM", name, text]
        case .list: ["LREM", name, "1", text]
        case .user: ["ACL", "DELUSER", Self.userPrefix + text]
        default: nil
        }
    }

    /// The commands that read the key's elements. `attempted` has every element that a client has sent, and `expected`
    /// those that must be present.
    func reads(attempted: [Int], expected: [Int]) -> [[String]] {
        switch kind {
        case .string: [["MGET"] + attempted.map(stringName)]
        case .append, .bitmap, .counter: [["GET", name]]
        case .fieldCounter: [["HGET", name, "count"]]
        case .scoreCounter: [["ZSCORE", name, "count"]]
        case .hash: [["HVALS", name]]
        case .set, .quorum: [["SMEMBERS", name]]
        case .sortedSet, .geo: [["ZRANGE", name, "0", "-1"]]
        case .list: [["LRANGE", name, "0", "-1"]]
        case .stream: [["XRANGE", name, "-", "+"]]
        // The elements cannot be listed, but adding one again must change nothing.
        case .hyperloglog: expected.map { ["PFADD", name, "\($0)"] }
        case .transaction, .script: [["LRANGE", name, "0", "-1"], ["GET", counterName]]
        case .user: [["ACL", "USERS"]]
        }
    }

    /// Text that is not a number reads as -1, which no client has written.
    func reading(of replies: [ReplyValue], expected: [Int]) -> KeyReading {
        func number(_ reply: ReplyValue?) -> Int {
            reply?.integer.map { Int($0) } ?? reply?.text.flatMap { Int($0) } ?? -1
        }
        func count(_ reply: ReplyValue?) -> Int { reply?.isNull == true ? 0 : number(reply) }
        let items = (replies.first?.elements ?? []).filter { !$0.isNull }
        switch kind {
        case .string, .hash, .set, .quorum, .sortedSet, .geo, .list: return KeyReading(elements: items.map(number))
        case .counter, .fieldCounter, .scoreCounter: return KeyReading(count: count(replies.first))
        case .transaction, .script: return KeyReading(elements: items.map(number), count: count(replies.last))
        case .stream: return KeyReading(elements: items.map { number($0.elements?.last?.elements?.last) })
        case .hyperloglog: return KeyReading(elements: zip(expected, replies).filter { $1.integer == 0 }.map(\.0))
        case .append:
            return KeyReading(elements: (replies.first?.text ?? "").split(separator: ",").map { Int($0) ?? -1 })
        case .bitmap:
            let bytes = replies.first?.bytes ?? []
            let bits = (0..<bytes.count * 8).filter { bytes[$0 / 8] & (0x80 >> ($0 % 8)) != 0 }
            return KeyReading(elements: bits.map { firstElement + $0 })
        case .user:
            let names = items.compactMap(\.text).filter { $0.hasPrefix(Self.userPrefix) }
            return KeyReading(elements: names.map { Int($0.dropFirst(Self.userPrefix.count)) ?? -1 })
        }
    }
}
