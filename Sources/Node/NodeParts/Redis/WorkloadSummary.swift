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
        /// For each stem, the bytes with which all its keys began.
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
        var stems: [[UInt8]]
    }

    public private(set) var uses: [Use] = []
    private var places: [Identity: Int] = [:]

    private static let prefixBytesMax = 200
    /// A longer word is taken for an id.
    private static let wordBytesMax = 20
    private static let usesMax = 1024
    private static let stemsMax = 16

    public init() {}

    /// The length of the prefix by which keys are grouped. It ends with a separator before the first word that looks like
    /// an id, and at the second colon after a letter at the latest. A name without separators counts up to its first digit.
    public static func stemLength(of key: ByteView) -> Int {
        var length = 0
        var wordStart = 0
        var digitCount = 0
        var hasLetter = false
        var hasColon = false
        for index in 0..<min(key.count, prefixBytesMax) {
            let byte = key[index]
            guard hasColon ? byte == UInt8(ascii: ":") : isSeparator(byte) else {
                if 48...57 ~= byte { digitCount += 1 } else { hasLetter = true }
                if digitCount < 2, index - wordStart < wordBytesMax { continue }
                return length > 0 || digitCount < 2 ? length : nameLength(of: key)
            }
            if hasLetter, digitCount > 0, digitCount == index - wordStart { return length }
            length = index + 1
            if hasColon { return length }
            hasColon = hasLetter && byte == UInt8(ascii: ":")
            wordStart = length
            digitCount = 0
        }
        return length > 0 ? length : nameLength(of: key)
    }

    private static func nameLength(of key: ByteView) -> Int { key.raw.firstIndex { 48...57 ~= $0 } ?? key.count }

    public static func stem(of key: [UInt8]) -> [UInt8] { Array(key.prefix(key.withView(stemLength))) }

    @inline(__always)
    public static func isSeparator(_ byte: UInt8) -> Bool {
        byte == UInt8(ascii: ":") || byte == UInt8(ascii: "_") || byte == UInt8(ascii: "|")
            || UInt8(ascii: "-")...UInt8(ascii: "/") ~= byte
    }

    public static func commonPrefix(_ keys: [[UInt8]]) -> [UInt8] {
        keys.dropFirst().reduce(keys.first ?? []) { common, key in zip(common, key).prefix { $0 == $1 }.map(\.0) }
    }

    /// Merges a use into the summary. A summary that has reached its size limits gets coarser instead of growing.
    public mutating func add(_ seen: Use) {
        let groups = Dictionary(grouping: seen.prefixes, by: Self.stem).sorted {
            $0.key.lexicographicallyPrecedes($1.key)
        }
        var identity = Identity(kind: seen.kind, database: seen.database, stems: groups.map(\.key))
        var use = seen
        use.prefixes = groups.map { Self.commonPrefix($0.value) }
        if groups.isEmpty || groups.count > Self.stemsMax || uses.count >= Self.usesMax && places[identity] == nil {
            identity.stems = []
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
