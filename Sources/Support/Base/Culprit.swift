/// Data that crashes the nodes which process it, and the option of `a2 serve` that leaves it out.
public enum Culprit: Hashable, Sendable {
    /// A frame.
    case write(partition: Int, stamp: Stamp)
    case key(database: Int, name: [UInt8])
    case keyspace(name: String)

    /// Parses the value of skip-write, drop-key or skip-keyspace. Nil for any other option, or an invalid value.
    public init?(option: String, value: String) {
        let parts = value.split(separator: ":", maxSplits: 1, omittingEmptySubsequences: false).map(String.init)
        let number = parts.count == 2 ? UInt8(parts[0]).map(Int.init) : nil
        switch option {
        case "skip-write":
            guard let number, let stamp = Stamp(text: parts[1]), !stamp.isZero else { return nil }
            self = .write(partition: number, stamp: stamp)
        case "drop-key":
            guard let number, number < Limits.storedDatabases, let name = Self.unescaped(parts[1]) else { return nil }
            self = .key(database: number, name: name)
        case "skip-keyspace": self = .keyspace(name: value)
        default: return nil
        }
    }

    public var option: String {
        switch self {
        case .write: "skip-write"
        case .key: "drop-key"
        case .keyspace: "skip-keyspace"
        }
    }

    /// The value for `option`: one word, which needs no quotes in a shell or a file.
    public var value: String {
        switch self {
        case .write(let partition, let stamp): "\(partition):\(stamp)"
        case .key(let database, let name): "\(database):\(Self.escaped(name))"
        case .keyspace(let name): name
        }
    }

    public var remedy: String { "`a2 serve --\(option) \(value)`" }

    /// Unusual bytes become % and two hexadecimal digits.
    public static func escaped(_ name: [UInt8]) -> String {
        name.map { byte in
            let character = Character(Unicode.Scalar(byte))
            let isPlain =
                character.isASCII && (character.isLetter || character.isNumber || "-_.:/@".contains(character))
            return isPlain ? String(character) : "%" + [byte].hexadecimal
        }.joined()
    }

    private static func unescaped(_ text: String) -> [UInt8]? {
        let parts = text.split(separator: "%", omittingEmptySubsequences: false)
        var name = Array(parts[0].utf8)
        for part in parts.dropFirst() {
            guard let byte = [UInt8](hexadecimal: String(part.prefix(2)))?.first else { return nil }
            name += [byte] + part.dropFirst(2).utf8
        }
        return name
    }
}

extension Culprit: CustomStringConvertible {
    public var description: String {
        switch self {
        case .write(let partition, let stamp): "the write \(stamp) of \(stamp.replica.label) in partition \(partition)"
        case .key(let database, let name): "the key \(Self.escaped(name)) of database \(database)"
        case .keyspace(let name): "the strong keyspace \(name)"
        }
    }
}
