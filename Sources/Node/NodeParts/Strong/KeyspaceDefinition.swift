/// A strong keyspace: the keys of one database that begin with one prefix.
import A2Base
import A2Consensus
import A2Options

public struct KeyspaceDefinition: Equatable, Sendable {
    public var name: String
    public var database: Int
    public var prefix: [UInt8]
    public var scope = CommitScope.automatic
    /// Plain reads use a copy in the client's region, and the owner may evict keys. It needs format level 4.
    public var isCache = false
    /// The first voters, if the operator has named them.
    public var namedNodes: [UInt8]?
    /// The same on every voter, so that a SCAN cursor survives a change of owner. Never shown to clients.
    public var hashSeed: UInt64 = 0
    /// Set if the keyspace takes over the CRDT keys under its prefix.
    public var adoption: ConversionOrder?

    /// The bit of `isCache` in the encoded scope.
    private static let cacheBit: UInt8 = 128
    public static let countMax = 2048
    public static let nameBytesMax = 64
    public static let prefixBytesMax = 1024

    public init(name: String, database: Int, prefix: [UInt8]) {
        self.name = name
        self.database = database
        self.prefix = prefix
    }

    public init(_ declaration: StrongDeclaration, scope: CommitScope) {
        self.init(database: declaration.database, prefix: declaration.prefix)
        self.scope = scope
    }

    /// Derives the name from the database and the prefix, such as "db0-jobs:".
    public init(database: Int, prefix: [UInt8]) {
        let suffix = prefix.prefix(48).map { Self.isNameByte($0) ? $0 : UInt8(ascii: "_") }
        self.init(name: "db\(database)" + (suffix.isEmpty ? "" : "-" + suffix.text), database: database, prefix: prefix)
    }

    /// Whether this is a valid name of a keyspace. Names are restricted because they appear in INFO and in metric
    /// labels.
    public static func isName(_ name: ByteView) -> Bool {
        1...nameBytesMax ~= name.count && name.raw.allSatisfy(isNameByte)
    }

    private static func isNameByte(_ byte: UInt8) -> Bool {
        97...122 ~= asciiLowercased(byte) || 48...57 ~= byte || "_.:-".utf8.contains(byte)
    }

    /// Whether the key begins with the prefix. The caller has to compare the database.
    public func contains(_ key: ByteView) -> Bool {
        prefix.count <= key.count && prefix.withView { key.slice(0, $0.count) == $0 }
    }

    public func covers(_ other: KeyspaceDefinition) -> Bool {
        database == other.database && other.prefix.starts(with: prefix)
    }

    public func overlaps(_ other: KeyspaceDefinition) -> Bool { covers(other) || other.covers(self) }

    /// Whether `other` repeats the same A2.KEYSPACE CREATE, that is, whether the two are equal apart from `hashSeed`
    /// and `adoption`.
    public func isRepeated(by other: KeyspaceDefinition) -> Bool {
        var other = other
        other.hashSeed = hashSeed
        other.adoption = adoption
        return self == other
    }

    public var encoded: [UInt8] {
        var bytes = ByteBuffer()
        bytes.appendCounted(Array(name.utf8))
        bytes.append([UInt8(database), scope.rawValue | (isCache ? Self.cacheBit : 0)])
        bytes.appendCounted(prefix)
        bytes.appendCounted(namedNodes ?? [])
        bytes.append(littleEndian: hashSeed)
        if let adoption { bytes.append(adoption.encoded) }
        return bytes.array
    }

    public init?(decoding bytes: ByteView) {
        var reader = ByteReader(bytes)
        let name = reader.lengthPrefixed()
        let database = Int(reader.byte())
        let scope = reader.byte()
        self.init(name: name.string, database: database, prefix: reader.lengthPrefixed().array)
        let nodes = reader.lengthPrefixed().array
        namedNodes = nodes.isEmpty ? nil : nodes
        hashSeed = reader.littleEndian(UInt64.self)
        isCache = scope & Self.cacheBit != 0
        if !reader.isAtEnd { adoption = ConversionOrder(reading: &reader) }
        guard reader.isValid, Self.isName(name), database < Limits.databasesMax,
            let scope = CommitScope(rawValue: scope & ~Self.cacheBit)
        else { return nil }
        self.scope = scope
    }
}

/// The figures that an owner reports to all nodes.
public struct KeyspaceSummary: Equatable, Sendable {
    /// The number of log entries that had been applied when these figures were taken.
    public var index = 0
    public var keys = 0
    public var volatileKeys = 0
    public var memoryBytes = 0
    /// The progress of a release.
    public var releasedKeys = 0

    public init() {}

    public var encoded: [UInt8] {
        var bytes = ByteBuffer(capacity: 40)
        for figure in [index, keys, volatileKeys, memoryBytes, releasedKeys] { bytes.append(varint: figure) }
        return bytes.array
    }

    /// Missing figures are zero.
    public init(decoding bytes: ByteView) {
        var reader = ByteReader(bytes)
        index = reader.figure()
        keys = reader.figure()
        volatileKeys = reader.figure()
        memoryBytes = reader.figure()
        releasedKeys = reader.figure()
    }
}

extension ByteBuffer {
    /// The counterpart of `ByteReader.lengthPrefixed`.
    public mutating func appendCounted(_ bytes: ByteView) {
        append(varint: bytes.count)
        append(bytes)
    }

    public mutating func appendCounted(_ bytes: [UInt8]) { bytes.withView { appendCounted($0) } }

    /// Appends the number of words, and then each word with its length. Commands are encoded in the same way.
    public mutating func append(words: [[UInt8]]) {
        append(varint: words.count)
        for word in words { appendCounted(word) }
    }

    public mutating func append(vector: VersionVector) {
        append(varint: vector.stamps.count)
        for stamp in vector.stamps { append(littleEndian: stamp.rawValue) }
    }
}

extension ByteReader {
    public mutating func words() -> [[UInt8]] { (0..<count()).map { _ in lengthPrefixed().array } }

    public mutating func vector() -> VersionVector {
        VersionVector((0..<min(count(), Replica.countMax)).map { _ in stamp() })
    }

    /// Reads a count or an index. It fails the reader for 2^52 or more, so that sums of such numbers cannot overflow.
    public mutating func figure() -> Int {
        let value = varint()
        if value < 1 << 52 { return Int(value) }
        fail()
        return 0
    }
}

extension CommandError {
    public static let crossKeyspace = CommandError.fixed(
        "CROSSKEYSPACE Keys in request don't belong to the same strong keyspace, or mix strong and CRDT keys: use them in separate commands, or give them one strong prefix"
    )
    public static let keyspaceNotOpen = CommandError.fixed(
        "TRYAGAIN The strong keyspace is being created or dropped, or this node has not heard of it yet")
    public static let noQuorum = CommandError.fixed(
        "NOQUORUM The strong keyspace had no owner with a quorum within strong-timeout; nothing was changed")
    public static let uncertain = CommandError.fixed(
        "UNCERTAIN The owner of the strong keyspace did not answer within strong-timeout; the write may or may not take effect"
    )
    public static let noSuchKeyspace = CommandError.fixed("ERR no such keyspace")
}
