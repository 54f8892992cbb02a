/// The reads of a partition's keys that the other holders have yet to learn of. An eviction deletes a key on all nodes, so
/// the evicting node has to know what is hot elsewhere.
import A2Base
import A2CRDT

public struct ReadReports: ~Copyable {
    /// For each read: database, frequency, and the name with its length.
    private var bytes = ByteBuffer()

    /// The most bytes collected between two calls of `take`. A key that finds no room is reported at a later read, so
    /// the hottest keys get through.
    private static var bytesMax: Int { 4096 }
    private static var nameBytesMax: Int { 16 << 10 }

    @inline(never)
    fileprivate mutating func noteRead(of entry: Entry, database: Int, _ context: inout ExecutionContext) {
        if context.leavesAccessAlone { return }
        entry.access = context.access.read(entry.access, &context.random) {
            append(database: database, name: entry.key, frequency: $0)
        }
    }

    private mutating func append(database: Int, name: ByteView, frequency: UInt8) -> Bool {
        guard bytes.count < Self.bytesMax, name.count <= Self.nameBytesMax, database < Limits.databasesMax else {
            return false
        }
        bytes.append(UInt8(truncatingIfNeeded: database))
        bytes.append(frequency)
        bytes.append(varint: name.count)
        bytes.append(name)
        return true
    }

    /// Removes and returns the encoded reports. The results of several partitions may be concatenated.
    public mutating func take() -> [UInt8] {
        defer { bytes.removeAll() }
        return bytes.isEmpty ? [] : bytes.array
    }
}

public struct ReadReport {
    private let database: Int
    private let frequency: UInt8
    public let name: ByteView

    /// Nil if the bytes are malformed.
    public init?(_ reader: inout ByteReader) {
        database = Int(reader.byte())
        frequency = reader.byte()
        name = reader.lengthPrefixed()
        guard reader.isValid, database < Limits.databasesMax else { return nil }
    }

    /// Counts the peer's read as a use of the key, if that exists here.
    public func apply(to partition: inout Partition, _ context: inout ExecutionContext) {
        guard database < partition.databaseCount else { return }
        _ = partition.values(database, name, partition.hash(of: name)).first { entry in
            entry.access = context.access.merged(entry.access, reportedFrequency: frequency, &context.random)
            return false
        }
    }
}

extension KeyHandle {
    /// Counts a read as an access, and may queue a report of it for the peers, because a read writes no frame.
    @inline(__always)
    func noteRead(_ entry: Entry) {
        guard context.pointee.access.round.number != 0, collection == nil else { return noteAccess(entry) }
        partition.pointee.readReports.noteRead(of: entry, database: database, &context.pointee)
    }
}
