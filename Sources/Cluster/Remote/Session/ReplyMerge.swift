/// Puts the replies of several homes together, as one node with all keys would have replied.
import A2Base
import A2Commands
import A2NodeState

public enum ReplyMerge: Equatable {
    case single
    /// For commands such as MGET. For each key, `order` has the index of the reply whose next element is the key's
    /// value.
    case values(order: [Int])
    case sum, allSucceed, anySucceeds, concatenation, anyKey
    /// DBSIZE: the sum of the homes' counts, plus `strong`, the number of strong keys that this node has gathered. That
    /// is added only if the home of partition 0 wraps its count in an array. A home of 0.11 replies with a plain
    /// integer, which includes the strong keys.
    case keyCount(strong: Int)
    /// The pages of a SCAN, in order.
    case scan
    /// The minimum over the replies: of the integer of WAIT, or of each integer of WAITAOF.
    case lowest
    /// One element for each reply, which may be an error.
    case array
    case findings(IndexCall)

    /// A reply of SCAN.
    public struct Page {
        public let cursor: ByteView
        public let keyCount: Int
        public let keys: ByteView

        public init?(_ reply: ByteView) {
            var reader = ValueReader(rest: reply)
            guard reader.number(after: "*") == 2, let length = reader.number(after: "$"),
                length >= 0, length + 2 <= reader.rest.count
            else { return nil }
            cursor = reader.rest.slice(0, length)
            reader.rest = reader.rest.dropFirst(length + 2)
            guard let count = reader.number(after: "*") else { return nil }
            keyCount = count
            keys = reader.rest
        }
    }

    /// Reads the few forms of RESP that these commands reply with.
    private struct ValueReader {
        var rest: ByteView

        /// Consumes a line, and returns the integer after its type character. Nil if the line has another type or no
        /// valid integer.
        mutating func number(after type: Unicode.Scalar) -> Int? {
            guard let end = rest.firstIndex(of: 10), end >= 2 else { return nil }
            defer { rest = rest.dropFirst(end + 1) }
            guard rest[0] == UInt8(ascii: type), let number = rest.slice(1, end - 2).canonicalInteger else {
                return nil
            }
            return number.magnitude < 1 << 48 ? Int(number) : nil
        }

        /// Consumes a string, an integer or a null, and returns its whole encoding. Nil for anything else.
        mutating func element() -> ByteView? {
            let whole = rest
            if whole.count > 2, whole[0] == UInt8(ascii: "_") {
                rest = whole.dropFirst(3)
            } else if let length = number(after: "$"), length >= 0 {
                guard length + 2 <= rest.count else { return nil }
                rest = rest.dropFirst(length + 2)
            }
            return rest.count < whole.count ? whole.slice(0, whole.count - rest.count) : nil
        }
    }

    public init(_ merge: SpreadRule.Merge, order: [Int]) {
        switch merge {
        case .values: self = .values(order: order)
        case .sum: self = .sum
        case .allSucceed: self = .allSucceed
        case .anySucceeds: self = .anySucceeds
        case .concatenation: self = .concatenation
        case .anyKey: self = .anyKey
        case .findings: preconditionFailure("findings are merged by their call")
        }
    }

    static func line(of error: CommandError) -> [UInt8] { [UInt8(ascii: "-")] + error.text + [13, 10] }

    static func integer(in reply: ByteView) -> Int? {
        var reader = ValueReader(rest: reply)
        return reader.number(after: ":")
    }

    public func write(_ replies: [ByteView], mayWrite: Bool, _ random: inout SeededRandom, to output: inout ByteBuffer)
    {
        let errors = replies.filter { $0.raw.first == UInt8(ascii: "-") }
        if case .anySucceeds = self {
            let success = replies.first { $0.raw.first == UInt8(ascii: "+") }
            let obstacle = errors.first { !$0.raw.starts(with: "-NOTBUSY ".utf8) }
            return output.append(success ?? obstacle ?? errors.first ?? replies[0])
        }
        if let first = errors.first, self != .array {
            let uncertain = errors.first { $0.raw.starts(with: "-UNCERTAIN ".utf8) }
            guard mayWrite, uncertain == nil, errors.count < replies.count else {
                return output.append(uncertain ?? first)
            }
            output.append(
                "-UNCERTAIN The command has run on only some of the nodes that hold its keys: " as StaticString)
            return output.append(first.dropFirst(1))
        }
        guard !merge(replies, &random, into: &output) else { return }
        output.removeAll()
        output.append("-ERR The node that holds this data sent an unexpected reply\r\n" as StaticString)
    }

    /// Appends the merged reply to `output`. Returns false if a reply does not have the form that this merge expects.
    private func merge(_ replies: [ByteView], _ random: inout SeededRandom, into output: inout ByteBuffer) -> Bool {
        var readers = replies.map { ValueReader(rest: $0) }
        func numbers(after type: Unicode.Scalar) -> [Int]? {
            let numbers = readers.indices.compactMap { readers[$0].number(after: type) }
            return numbers.count == readers.count ? numbers : nil
        }
        func header(_ type: Unicode.Scalar, _ number: Int) {
            output.append(UInt8(ascii: type))
            output.append(decimal: number)
            output.append("\r\n" as StaticString)
        }
        switch self {
        case .single, .allSucceed, .anySucceeds: output.append(replies[0])
        case .values(let order):
            guard numbers(after: "*") != nil else { return false }
            header("*", order.count)
            for index in order {
                guard let element = readers[index].element() else { return false }
                output.append(element)
            }
        case .array:
            header("*", replies.count)
            for reply in replies { output.append(reply) }
        case .findings(let call): output.append(call.merge(replies, randomWord: random.next()))
        case .sum, .keyCount:
            var total = 0
            if case .keyCount(let strong) = self,
                let first = replies.firstIndex(where: { $0.raw.first == UInt8(ascii: "*") })
            {
                _ = readers[first].number(after: "*")
                total = strong
            }
            guard let counts = numbers(after: ":") else { return false }
            header(":", counts.reduce(total, +))
        case .concatenation:
            guard let counts = numbers(after: "*") else { return false }
            header("*", counts.reduce(0, +))
            for reader in readers { output.append(reader.rest) }
        case .anyKey:
            let keys = replies.filter { $0.raw.first == UInt8(ascii: "$") && !$0.raw.starts(with: "$-".utf8) }
            output.append(keys.isEmpty ? replies[0] : keys[random.below(keys.count)])
        case .scan:
            let pages = replies.compactMap(Page.init)
            guard pages.count == replies.count, let cursor = pages.last?.cursor else { return false }
            header("*", 2)
            header("$", cursor.count)
            output.append(cursor)
            output.append("\r\n" as StaticString)
            header("*", pages.reduce(0) { $0 + $1.keyCount })
            for page in pages { output.append(page.keys) }
        case .lowest:
            let isPair = replies[0].raw.first == UInt8(ascii: "*")
            // A single integer among the pairs of WAITAOF stands for a lost node, which counts as having nothing on its
            // disk.
            if isPair, replies.contains(where: { $0.raw.first == UInt8(ascii: ":") }) {
                output.append("*2\r\n:0\r\n:0\r\n" as StaticString)
                return true
            }
            if isPair, numbers(after: "*") != nil { header("*", 2) }
            for _ in 0..<(isPair ? 2 : 1) {
                guard let lowest = numbers(after: ":")?.min() else { return false }
                header(":", lowest)
            }
        }
        return true
    }
}
