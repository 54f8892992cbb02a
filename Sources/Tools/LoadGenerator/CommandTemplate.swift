/// A request with placeholders: `SET user:{key} {value}` or, as in redis-benchmark, `SET user:__rand_int__ __data__`.
///
/// It may be a sequence of commands, such as a transaction, which is sent together and measured as one request.

public struct CommandTemplate: Sendable, Equatable {
    public enum Piece: Sendable, Equatable {
        case text([UInt8])
        /// The key prefix and the number of a key.
        case key
        /// The number of a key alone, in twelve digits.
        case keyNumber
        /// Like `keyNumber`, but zero if no keys are drawn, because a score must be a number.
        case score
        case value
        /// A TTL in seconds.
        case lifetime
        /// A number from `low` to `high`, inclusive.
        case number(low: Int, high: Int)
    }

    public struct Malformed: Error, Equatable, CustomStringConvertible {
        public let description: String
    }

    /// The command's name in reports.
    public let name: String
    /// For each command, the pieces of each argument.
    public private(set) var commands: [[[Piece]]]
    /// Sent as a line instead of an array of bulk strings.
    public let isInline: Bool

    public init(name: String, arguments: [[Piece]], isInline: Bool = false) {
        self.name = name
        commands = [arguments]
        self.isInline = isInline
    }

    /// From arguments already split by the shell. A lone semicolon separates commands.
    public init(words: [String], name: String? = nil) throws(Malformed) {
        self.name = name ?? words.joined(separator: " ")
        isInline = false
        commands = []
        for command in words.split(separator: ";") { commands.append(try command.map(Self.pieces)) }
        if commands.isEmpty { throw Malformed(description: "there is no command to send") }
    }

    /// The name of each command, in upper case.
    public var commandNames: [String] {
        commands.map { arguments in
            guard case .text(let bytes)? = arguments.first?.first else { return "" }
            return String(decoding: bytes, as: UTF8.self).uppercased()
        }
    }

    /// The name of the last command, whose reply is the request's.
    public var commandName: String { commandNames[commands.count - 1] }

    public var usesLifetime: Bool { commands.joined().joined().contains(.lifetime) }

    /// This template as --ttl changes it: SET gets an EX option, and EXPIRE gets the chosen TTL.
    public var withLifetime: CommandTemplate {
        var changed = self
        if commandNames == ["SET"] { changed.commands[0] += [[.text(Array("EX".utf8))], [.lifetime]] }
        if commandNames == ["EXPIRE"] { changed.commands[0][2] = [.lifetime] }
        return changed
    }

    private static func pieces(_ word: String) throws(Malformed) -> [Piece] {
        var pieces: [Piece] = []
        var text = ""
        func finish() {
            if !text.isEmpty { pieces.append(.text(Array(text.utf8))) }
            text = ""
        }
        var rest = word[...]
        while !rest.isEmpty {
            if let (piece, count) = try placeholder(rest) {
                finish()
                pieces.append(piece)
                rest = rest.dropFirst(count)
            } else {
                text.append(rest.removeFirst())
            }
        }
        finish()
        return pieces.isEmpty ? [.text([])] : pieces
    }

    /// The placeholder at the start of `text`, if any, and its length.
    private static func placeholder(_ text: Substring) throws(Malformed) -> (Piece, Int)? {
        if text.hasPrefix("__rand_int__") { return (.keyNumber, 12) }
        if text.hasPrefix("__data__") { return (.value, 8) }
        guard text.hasPrefix("{"), let end = text.firstIndex(of: "}") else { return nil }
        let words = text[..<end].dropFirst().split(separator: " ").map(String.init)
        let count = text.distance(from: text.startIndex, to: end) + 1
        switch (words.first, words.count) {
        case ("key", 1): return (.key, count)
        case ("value", 1): return (.value, count)
        case ("ttl", 1): return (.lifetime, count)
        case ("rand", 2):
            guard let bound = Int(words[1]), bound > 0 else {
                throw Malformed(description: "{rand N} needs a number above 0, not '\(words[1])'")
            }
            return (.number(low: 0, high: bound - 1), count)
        case ("rand", 3):
            guard let low = Int(words[1]), let high = Int(words[2]), low <= high else {
                throw Malformed(description: "{rand LOW HIGH} needs two numbers, the lower first")
            }
            return (.number(low: low, high: high), count)
        case ("key", _), ("value", _), ("rand", _):
            throw Malformed(
                description: "unknown placeholder '\(text[...end])'; there are {key}, {value}, {ttl}, {rand N}")
        // Anything else in braces is text: hash tags, JSON, Lua.
        default: return nil
        }
    }
}
