/// Lists the records that a command, a frame or a walk is about to load, so that they can be read while no partition is
/// locked. A record that is missing from the list costs a blocking load, and never changes an answer.
import A2Base
import A2CRDT

/// How much of a key's value is needed.
public enum ValueNeed: Sendable {
    /// The value is not read: the stub has the key's existence, type and deadline.
    case none
    /// A local write replaces or deletes the key.
    case toReplace
    /// A peer's write replaces or deletes the key.
    case toMergeRemoval
    case whole
}

public struct ColdRequest: Sendable {
    public private(set) var ids: [ColdID] = []
    public private(set) var bytes = 0
    private let bytesMax: Int

    public init(bytesMax: Int) { self.bytesMax = bytesMax }

    public var isEmpty: Bool { ids.isEmpty }
    public var isFull: Bool { bytes >= bytesMax }

    public func isCovered(by other: ColdRequest) -> Bool {
        ids.count <= 4 ? ids.allSatisfy(other.ids.contains) : Set(other.ids).isSuperset(of: ids)
    }

    mutating func add(_ entry: Entry) {
        let stub = Stub(entry)
        guard !isFull, ids.last != stub.id else { return }
        ids.append(stub.id)
        bytes += stub.recordBytes
    }

    /// Adds the key's record to the request if the key is cold and `need` requires its value. The partition must be
    /// locked.
    public mutating func add(
        _ key: ByteView, database: Int, need: ValueNeed, in partition: UnsafeMutablePointer<Partition>
    ) {
        guard need != .none, partition.pointee.coldBytes > 0, database < partition.pointee.databaseCount,
            let entry = partition.pointee.values(database, key, partition.pointee.hash(of: key))
                .first(where: \.isCold)?.entry
        else { return }
        switch need {
        case .toReplace where entry.kind == .cold && !entry.isHyperLogLog: break
        case .toMergeRemoval where entry.isColdAndPlain || entry.stamp <= partition.pointee.settleCut: break
        default: add(entry)
        }
    }

    /// Adds the cold keys that merging these records of a frame would load. The records may be malformed. The partition
    /// must be locked.
    public mutating func add(keysOf records: ByteView, in partition: UnsafeMutablePointer<Partition>) {
        var reader = ByteReader(records.withoutDeletions)
        while !reader.isAtEnd, !isFull, partition.pointee.coldBytes > 0 {
            let start = reader
            if let record = PlainRecord(&reader) {
                let place = record.place
                let removesKey = record.isSetOrDelete && (place.part == .whole || !place.isInCollection)
                add(place.key, database: place.database, need: removesKey ? .toMergeRemoval : .whole, in: partition)
                // The other records are almost always about the same key, and there may be millions.
                if place.part == .whole, reader.remaining > 1 << 16 { return }
                continue
            }
            reader = start
            guard let record = RecordCodec.decode(&reader) else { return }
            guard case .key(let key, _) = record else { continue }
            key.key.withView { add($0, database: key.database, need: .whole, in: partition) }
        }
    }
}

extension Partition {
    public var coldStore: ColdStore? { mutating get { pages.coldStore } }
}

/// A position in the tables of a partition.
struct TablePosition: Sendable {
    var database = 0
    var hash: UInt64 = 0

    /// Visits the stubs of one bucket, and moves past it. The position must not be at the end.
    mutating func visitStubs(in partition: UnsafeMutablePointer<Partition>, _ body: (Entry) -> Void) {
        let next = partition.pointee.tables[database].visit(hash) { if $0.entry.isCold { body($0.entry) } }
        hash = next ?? 0
        if next == nil { database += 1 }
    }
}

/// Lists the records that a state join reads, whatever the state contains: those of all cold keys but plain strings.
public struct JoinPrefetch {
    public private(set) var request: ColdRequest
    private var position = TablePosition()

    public init(bytesMax: Int) { request = ColdRequest(bytesMax: bytesMax) }

    /// One slice, with the partition locked. Returns whether the list is complete.
    public mutating func step(in partition: UnsafeMutablePointer<Partition>, bucketsMax: Int) -> Bool {
        var request = exchange(&self.request, with: ColdRequest(bytesMax: 0))
        defer { self.request = request }
        for _ in 0..<bucketsMax {
            if position.database == partition.pointee.databaseCount || request.isFull { return true }
            position.visitStubs(in: partition) { if !$0.isColdAndPlain { request.add($0) } }
        }
        return false
    }
}
