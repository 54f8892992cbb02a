/// The uses of keys that behave differently on a2 than on one Redis server, summarized by key prefix.
import A2Base

public struct WorkloadSummary: Sendable {
    public enum Kind: UInt8, Sendable {
        case lock, queue, conditionalUpdate
        /// One command, transaction or script uses several keys.
        case together
        /// Several keys are used together in a way that spread data refuses.
        case acrossSlots
        case acrossDatabases
        /// A transaction uses keys, and also manages the server or the connection.
        case mixedTransaction
        /// A script writes after a read that may or may not be its condition, as in a semaphore.
        case dependentWrite

        /// Nil for a call that claims nothing by itself.
        public init?(_ rule: ClaimRule) {
            switch rule {
            case .createsCells, .createsKey: self = .lock
            case .takes: self = .queue
            case .replaces: self = .conditionalUpdate
            case .none, .readsKey, .readsSize, .readsElements, .readsPresence, .readsProperty, .writes,
                .removesElements, .increments, .byOption:
                return nil
            }
        }

        /// Whether a strong keyspace can make this use safe. It cannot for `acrossDatabases` and `mixedTransaction`,
        /// whose commands cannot be forwarded.
        public var isAboutKeys: Bool { self != .acrossDatabases && self != .mixedTransaction }
    }

    public struct Use: Sendable {
        public let kind: Kind
        public let database: Int
        /// The command that was seen first.
        public let example: String
        /// For each family of keys, the bytes with which all its keys began.
        public fileprivate(set) var prefixes: [[UInt8]]

        public init(_ kind: Kind, database: Int, example: String, keys: [[UInt8]]) {
            self.kind = kind
            self.database = database
            self.example = example
            prefixes = keys.map { Array($0.prefix(WorkloadSummary.prefixBytesMax)) }
        }
    }

    private struct Identity: Hashable {
        let kind: Kind
        let database: Int
        var families: [[UInt8]]
    }

    public private(set) var uses: [Use] = []
    private var places: [Identity: Int] = [:]

    private static let prefixBytesMax = 200
    private static let usesMax = 1024
    private static let familiesMax = 16

    public init() {}

    /// The prefix by which keys are grouped: the key up to the first colon after a letter, or its `stem` if there is no
    /// such colon.
    public static func family(of key: [UInt8]) -> [UInt8] {
        let start = key.prefix(prefixBytesMax).drop { $0 < 128 && !(97...122 ~= asciiLowercased($0)) }
        return start.firstIndex(of: UInt8(ascii: ":")).map { Array(key[...$0]) } ?? stem(ofName: key[...])
    }

    /// The part that similar keys will share: up to the last separator before an id, which tends to have a digit.
    static func stem(of key: [UInt8]) -> [UInt8] {
        let family = family(of: key)
        guard family.last == UInt8(ascii: ":") else { return family }
        let rest = stem(ofName: key[family.count...])
        return rest.last.map(isSeparator) == true ? family + rest : family
    }

    private static func stem(ofName name: ArraySlice<UInt8>) -> [UInt8] {
        let words = name.prefix(prefixBytesMax / 2).prefix { !(48...57 ~= $0) }
        return Array(words.lastIndex(where: isSeparator).map { words[...$0] } ?? words)
    }

    static func isSeparator(_ byte: UInt8) -> Bool { ":-_./|".utf8.contains(byte) }

    public static func commonPrefix(_ keys: [[UInt8]]) -> [UInt8] {
        keys.dropFirst().reduce(keys.first ?? []) { common, key in zip(common, key).prefix { $0 == $1 }.map(\.0) }
    }

    /// Merges a use into the summary. A summary that has reached its size limits gets coarser instead of growing.
    public mutating func add(_ seen: Use) {
        let groups = Dictionary(grouping: seen.prefixes, by: Self.family).sorted {
            $0.key.lexicographicallyPrecedes($1.key)
        }
        var identity = Identity(kind: seen.kind, database: seen.database, families: groups.map(\.key))
        var use = seen
        use.prefixes = groups.map { Self.commonPrefix($0.value) }
        if groups.isEmpty || groups.count > Self.familiesMax || uses.count >= Self.usesMax && places[identity] == nil {
            identity.families = []
            use.prefixes = [Self.commonPrefix(use.prefixes)]
        }
        if let place = places[identity] {
            uses[place].prefixes = zip(uses[place].prefixes, use.prefixes).map { Self.commonPrefix([$0, $1]) }
        } else {
            places[identity] = uses.count
            uses.append(use)
        }
    }

    public var encoded: [UInt8] {
        var bytes = ByteBuffer()
        // `dependentWrite` goes last, because a node of release 0.11 stops reading at a kind that it does not know.
        for use in uses.filter({ $0.kind != .dependentWrite }) + uses.filter({ $0.kind == .dependentWrite }) {
            bytes.append([use.kind.rawValue, UInt8(clamping: use.database)])
            bytes.appendCounted(Array(use.example.utf8))
            bytes.append(words: use.prefixes)
        }
        return bytes.array
    }

    public mutating func add(encoded bytes: ByteView) {
        var reader = ByteReader(bytes)
        while !reader.isAtEnd, reader.isValid, let kind = Kind(rawValue: reader.byte()) {
            add(Use(kind, database: Int(reader.byte()), example: reader.lengthPrefixed().string, keys: reader.words()))
        }
    }
}
