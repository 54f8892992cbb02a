/// Makes calls of any row of the command table from the row's argument syntax, so that a new command is covered
/// without a change of the tests.
import A2Base

@testable import A2AdminCommands
@testable import A2Commands
@testable import A2NodeParts
@testable import A2NodeState

struct CallMaker {
    var random: SeededRandom
    /// Chooses the word for an argument that is no token.
    let value: (ArgumentNode, Command.Reference, inout SeededRandom) -> [UInt8]
    /// Set by `numkeys` and the like for the repeated argument that follows.
    private var announcedCount: Int?

    private static let syntaxes = CommandTable.shared.allRows.map { ArgumentSyntax.arguments(of: $0.pointee) }

    init(seed: UInt64, value: @escaping (ArgumentNode, Command.Reference, inout SeededRandom) -> [UInt8]) {
        random = SeededRandom(seed: seed)
        self.value = value
    }

    /// The rows that have a handler of their own.
    static var rows: [Command.Reference] {
        CommandTable.shared.allRows.filter { !$0.pointee.isContainer || $0.pointee.arity == -1 }
    }

    mutating func call(of row: Command.Reference) -> [[UInt8]] {
        var words = [row.pointee.parent, row.pointee.name].compactMap { $0.map { ByteView($0).array } }
        announcedCount = nil
        for node in Self.syntaxes[row.pointee.index] { append(node, row, to: &words) }
        return words
    }

    private mutating func append(_ node: ArgumentNode, _ row: Command.Reference, to words: inout [[UInt8]]) {
        let count = node.isMultiple ? announcedCount.take() ?? 1 + random.below(3) : 1
        if node.isOptional, random.below(5) < 3 { return }
        for index in 0..<count {
            if let token = node.token, index == 0 || node.repeatsToken { words.append(Array(token.utf8)) }
            switch node.kind {
            case .pureToken: break
            case .oneof: append(node.children[random.below(node.children.count)], row, to: &words)
            case .block: for child in node.children { append(child, row, to: &words) }
            case _ where ["numkeys", "numfields", "numids"].contains(node.name) && random.below(10) > 0:
                let announced = 1 + random.below(3)
                announcedCount = announced
                words.append(Array("\(announced)".utf8))
            default: words.append(value(node, row, &random))
            }
        }
    }
}

/// One key of each type, and a search index.
enum SampleKeys {
    static let types = ["string", "hyperloglog", "list", "set", "hash", "sorted-set", "geo", "stream", "quota", "json"]

    /// Creates `prefix` + type, with `content` in every value, member and name.
    static func commands(prefix: String, content: String) -> [[String]] {
        let stream = prefix + "stream"
        return [
            ["SET", prefix + "string", content], ["PFADD", prefix + "hyperloglog", content],
            ["RPUSH", prefix + "list", content, "1", "a"], ["SADD", prefix + "set", content, "1", "a"],
            ["HSET", prefix + "hash", content, content, "a", content, "1", "1"],
            ["ZADD", prefix + "sorted-set", "1", content, "2", "a"],
            ["GEOADD", prefix + "geo", "1", "1", content, "2", "2", "a"],
            ["XADD", stream, "1-1", content, content], ["XADD", stream, "2-1", "a", content],
            ["XGROUP", "CREATE", stream, "a", "0"],
            ["XREADGROUP", "GROUP", "a", content, "COUNT", "1", "STREAMS", stream, ">"],
            ["QUOTASET", prefix + "quota", "100", "60"],
            ["JSON.SET", prefix + "json", "$", #"{"a":[1,"\#(content)",[true]],"b":{"a":0.5}}"#],
            ["FT.CREATE", prefix + "index", "PREFIX", "1", prefix, "SCHEMA", "a", "TEXT", "1", "NUMERIC"],
        ]
    }

    /// Mostly the type that the row's group works on.
    static func type(for row: Command.Reference, _ random: inout SeededRandom) -> String {
        let group = row.pointee.group.description.replacing("bitmap", with: "string")
        return types.contains(group) && random.below(8) > 0 ? group : random.pick(types)
    }
}

extension SeededRandom {
    mutating func pick<Element>(_ choices: [Element]) -> Element { choices[below(choices.count)] }
}
