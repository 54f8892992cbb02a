/// The digest of a snapshot's visible data, and its key counts by kind.
///
/// The digest sums as `PartitionDigest` does, over the keys that exist at a given time, so A2.DIGEST can compare a
/// snapshot with a node. The sum does not depend on the order of partitions or keys.
import A2Base
import A2CRDT

public struct StateDigest: Equatable, Sendable {
    public var sum: UInt128 { totals.sum }
    /// Clients' keys that exist at the given time. A key that two regions have written as two types counts as both.
    public var keys: Int { totals.keys.values.reduce(0, +) }
    /// `keys` and the records of the system databases: the count that a snapshot's footer has as a check.
    public var keysAndSystemRecords: Int { keys + totals.systemRecords }
    public var volatileKeys: Int { totals.volatileKeys }
    public func keys(of type: ValueType) -> Int { totals.keys[type] ?? 0 }
    /// Cells with a history: concurrent values, running counters, patches.
    public private(set) var unsettledKeys = 0
    /// Entries that are stored but invisible at that time.
    public private(set) var hiddenEntries = 0
    public private(set) var valueBytes = 0

    /// Keys that expire by this time, in Unix milliseconds, are excluded.
    public let beforeMilliseconds: Int64
    private let key0: UInt64
    private let key1: UInt64
    private var closed = Totals()
    private var open = KeySum()

    private struct Totals: Equatable {
        var sum: UInt128 = 0
        var keys: [ValueType: Int] = [:]
        var volatileKeys = 0
        var systemRecords = 0

        mutating func add(_ key: KeySum, at milliseconds: Int64) {
            guard key.isThere(at: milliseconds) else { return }
            sum &+= key.sum
            guard key.database < Limits.databasesMax else {
                systemRecords += 1
                return
            }
            keys[key.type, default: 0] += 1
            if key.deadline != nil { volatileKeys += 1 }
        }
    }

    private var totals: Totals {
        var totals = closed
        totals.add(open, at: beforeMilliseconds)
        return totals
    }

    /// `key` is the cluster's fingerprint key: `Fingerprint.key(named:)` of the cluster's name.
    public init(beforeMilliseconds: Int64, key: (UInt64, UInt64)) {
        self.beforeMilliseconds = beforeMilliseconds
        key0 = key.0
        key1 = key.1
    }

    /// The sum in hexadecimal, as A2.DIGEST prints it.
    public var text: String { Fingerprint.hexadecimal(sum) }

    /// Adds a whole state. After a failure the digest is invalid.
    public mutating func add(state bytes: ByteView, databases: Int = Limits.storedDatabases) throws(StateFailure) {
        var reader = try StateReader(bytes, databases: databases)
        while let item = try reader.next() {
            if case .entry(let entry) = item { add(entry) }
        }
    }

    /// Adds the output of one `StateExport.writeSlice` call, for a caller that never holds the whole state.
    public mutating func add(slice bytes: ByteView, databases: Int = Limits.storedDatabases) throws(StateFailure) {
        var reader = ByteReader(bytes)
        guard reader.byte() == StateExport.Tag.slice else { throw .malformed }
        _ = reader.versions()
        _ = reader.versions()
        _ = reader.stamp()
        guard reader.isValid else { throw .malformed }
        while let entry = reader.stateEntry(databases: databases) {
            add(entry)
            guard case .plain(let field) = entry, field.place.type == .hash, field.deadline == nil else { continue }
            addFields(after: field.place, &reader)
        }
        guard reader.isValid else { throw .malformed }
    }

    /// Adds the short fields that follow `first` in the same hash. The key's part of their fingerprints is computed
    /// once.
    private mutating func addFields(after first: CellPlace, _ reader: inout ByteReader) {
        var beginning = Fingerprint(key: (key0, key1))
        beginning.combine(keyOf: first)
        while let field = reader.shortField() {
            var fingerprint = beginning
            fingerprint.combine(string: field.name)
            valueBytes += field.text.count
            open.add(fingerprint.finish(value: field.text, deadline: nil), first, deadline: nil)
        }
    }

    public mutating func add(_ entry: StateEntry) {
        if case .general(let place, _) = entry, place.part == .element, place.database < Limits.databasesMax {
            unsettledKeys += 1
        }
        guard let fingerprint = entry.fingerprint(at: beforeMilliseconds, key: (key0, key1)) else {
            if case .general(let place, _) = entry, place.part == .deadline { return }
            hiddenEntries += 1
            return
        }
        switch entry {
        case .plain(let entry):
            valueBytes += entry.integer == nil ? entry.value.count : 8
            add(fingerprint, entry.place, deadline: entry.deadline)
        case .general(let place, let state):
            let value = state.visible(place, at: beforeMilliseconds) ?? []
            valueBytes += value.count
            add(
                fingerprint, place,
                deadline: place.part == .deadline
                    ? value.withView { $0.canonicalInteger } : state.deadline(at: beforeMilliseconds))
        case .name: break
        }
    }

    private mutating func add(_ fingerprint: UInt128, _ place: CellPlace, deadline: Int64?) {
        if !open.goesOn(with: place) {
            closed.add(open, at: beforeMilliseconds)
            open.begin(place)
        }
        open.add(fingerprint, place, deadline: deadline)
    }
}

/// Sums the cells of one key, which a scan visits consecutively.
struct KeySum: Equatable, Sendable {
    private(set) var database = 0
    private(set) var name: [UInt8] = []
    private(set) var type = ValueType.string
    private(set) var sum: UInt128 = 0
    /// The number of elements. The cell that holds a collection's deadline is not counted.
    private(set) var cellCount = 0
    private(set) var deadline: Int64?
    private var exists = false

    func isThere(at milliseconds: Int64) -> Bool { exists && deadline.map { $0 > milliseconds } ?? true }

    func goesOn(with place: CellPlace) -> Bool {
        place.isInCollection && place.type == type && place.database == database && name.withView { $0 == place.key }
    }

    mutating func begin(_ place: CellPlace) {
        name.removeAll(keepingCapacity: true)
        name.append(contentsOf: UnsafeBufferPointer(start: place.key.start, count: place.key.count))
        database = place.database
        type = place.type
        sum = 0
        cellCount = 0
        exists = false
        deadline = nil
    }

    /// Adds all cells of a value that has not expired.
    mutating func add(_ stub: Stub) {
        sum &+= stub.fingerprint
        cellCount += stub.cellCount
        exists = exists || stub.cellCount > 0
    }

    /// Adds one cell. `deadline` is the expiry time of a string, or the value of a collection's deadline cell.
    mutating func add(_ fingerprint: UInt128, _ place: CellPlace, deadline: Int64?) {
        sum &+= fingerprint
        if place.part == .element { cellCount += 1 }
        if place.makesValueExist { exists = true }
        if place.part == .deadline || !place.isInCollection, let deadline, deadline > 0 { self.deadline = deadline }
    }
}
