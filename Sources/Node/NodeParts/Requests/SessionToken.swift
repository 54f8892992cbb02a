/// The writes that a client has to see, on whichever node it continues.
///
/// A client can forge a token, so a node never advances its clock to the stamps in one.
///
///     token = 1 cluster(8) count (partition(1) stamp(8)) … count stamp(8) … count (keyspace(8) index) …      in URL-safe Base64
import A2Base
import A2Consensus

public struct SessionToken: Sendable {
    /// For each partition, the stamps of the writes that the client has to see.
    public private(set) var writes: [Int: VersionVector] = [:]
    /// The writes that did not fit into `writes`. Each stamp stands for all earlier writes of its replica, in any
    /// partition. Only a heartbeat can confirm that a node has them, so waiting for them takes longer.
    public private(set) var folded = VersionVector()
    /// For each strong keyspace, the index in its log that a read has to have reached.
    public private(set) var indexes: [KeyspaceID: Int] = [:]

    private static let writesMax = 16
    private static let keyspacesMax = KeyspaceDefinition.countMax
    private static let textBytesMax = 64 << 10

    public init() {}

    /// The partitions whose copies decide whether a node has the writes.
    public var partitions: PartitionSet { folded.stamps.isEmpty ? PartitionSet(Array(writes.keys)) : .all }

    public mutating func add(_ stamp: Stamp, in partition: Int) {
        writes[partition, default: VersionVector()].advance(to: stamp)
    }

    public mutating func add(index: Int, of keyspace: KeyspaceID) {
        if indexes.count < Self.keyspacesMax || indexes[keyspace] != nil {
            indexes[keyspace] = max(indexes[keyspace] ?? 0, index)
        }
    }

    /// Merges another token. The latest writes are kept by partition, and the others are moved into `folded`.
    public mutating func formUnion(_ other: SessionToken) {
        for (partition, versions) in other.writes { writes[partition, default: VersionVector()].formUnion(versions) }
        folded.formUnion(other.folded)
        for (keyspace, index) in other.indexes { add(index: index, of: keyspace) }
        let all = sortedWrites
        guard all.count > Self.writesMax else { return }
        writes = [:]
        for (_, stamp) in all.dropLast(Self.writesMax) { folded.advance(to: stamp) }
        for (partition, stamp) in all.suffix(Self.writesMax) { add(stamp, in: partition) }
    }

    private var sortedWrites: [(partition: Int, stamp: Stamp)] {
        writes.flatMap { partition, versions in versions.stamps.map { (partition, $0) } }.sorted {
            ($0.1, $0.0) < ($1.1, $1.0)
        }
    }

    public func text(cluster: UInt64) -> [UInt8] {
        var bytes = ByteBuffer(capacity: 256)
        let writes = sortedWrites
        bytes.append(UInt8(1))
        bytes.append(littleEndian: cluster)
        bytes.append(varint: writes.count)
        for (partition, stamp) in writes {
            bytes.append(UInt8(partition))
            bytes.append(littleEndian: stamp.rawValue)
        }
        bytes.append(varint: folded.stamps.count)
        for stamp in folded.stamps { bytes.append(littleEndian: stamp.rawValue) }
        bytes.append(varint: indexes.count)
        for (keyspace, index) in indexes.sorted(by: { $0.key < $1.key }) {
            bytes.append(littleEndian: keyspace.rawValue)
            bytes.append(varint: index)
        }
        return Self.replacing("+/", by: "-_", in: Base64.encoded(bytes.view).utf8.filter { $0 != UInt8(ascii: "=") })
    }

    public init(text: ByteView, cluster: UInt64) throws(CommandError) {
        let malformed = CommandError.fixed("ERR the token is malformed")
        guard text.count <= Self.textBytesMax else { throw malformed }
        let padded =
            Self.replacing("-_", by: "+/", in: text.array).text + String(repeating: "=", count: -text.count & 3)
        guard let origin = Base64.decoded(padded)?.withView({ read($0) }) else { throw malformed }
        // An origin of 0 is accepted, because a node has no cluster id until its first peer joins. That peer then loads
        // all earlier writes.
        guard origin == cluster || origin == 0 else { throw .fixed("ERR the token is from another cluster") }
    }

    /// Decodes a token into this one. Returns the id of the cluster that issued it; nil for malformed input.
    private mutating func read(_ bytes: ByteView) -> UInt64? {
        var reader = ByteReader(bytes)
        guard reader.byte() == 1 else { return nil }
        let cluster = reader.littleEndian(UInt64.self)
        for _ in 0..<reader.count() {
            let partition = Int(reader.byte())
            add(reader.stamp(), in: partition)
        }
        for _ in 0..<reader.count() { folded.advance(to: reader.stamp()) }
        for _ in 0..<reader.count() {
            let keyspace = KeyspaceID(rawValue: reader.littleEndian(UInt64.self))
            add(index: reader.figure(), of: keyspace)
        }
        return reader.isValid && reader.isAtEnd ? cluster : nil
    }

    private static func replacing(_ old: String, by new: String, in bytes: [UInt8]) -> [UInt8] {
        bytes.map { byte in zip(old.utf8, new.utf8).first { $0.0 == byte }?.1 ?? byte }
    }
}

/// The part of a client's session behind A2.TOKEN.
public struct TokenSession: Sendable {
    /// The partitions that the client has written since its last token.
    public var written = PartitionSet()
    /// The union of the tokens that the client has got or awaited, and of its strong writes.
    public var known = SessionToken()

    public init() {}
}
