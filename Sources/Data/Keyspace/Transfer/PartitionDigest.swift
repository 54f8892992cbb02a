/// Anti-entropy digests of a partition's visible data. Partitions that have applied the same writes have equal digests.
///
/// A digest is the sum, over all databases, of the fingerprints of the keys that still exist at a time in the
/// near future; a key about to expire would make the result depend on the clock. The sums are computed on demand and
/// cached until the next write, so they cost writes nothing.
import A2Base
import A2CRDT

public struct PartitionDigest: Equatable, Sendable {
    /// A hash of the version vector at which the sums were computed; zero if nothing has been applied.
    public var versions: UInt64 = 0
    public var sum: UInt128 = 0

    /// The value of `versions` for a version vector.
    public static func name(of versions: VersionVector, key: (UInt64, UInt64)) -> UInt64 {
        if versions.stamps.isEmpty { return 0 }
        var fingerprint = Fingerprint(key: key)
        for stamp in versions.stamps { fingerprint.combine(stamp.rawValue) }
        return max(UInt64(truncatingIfNeeded: fingerprint.finish()), 1)
    }
}

public struct KeyDigest: Equatable, Sendable {
    public var database: Int
    public var name: [UInt8]
    public var fingerprint: UInt128 = 0
    /// The stamp of the last record applied to the key.
    public var modified = Stamp.zero
    public var cellCount = 0
}

/// The digest that was computed last, and the version vector and times for which it is valid.
struct DigestCache {
    var versions = VersionVector()
    var digest: PartitionDigest?
    var key: (UInt64, UInt64) = (0, 0)
    /// No cell expires in this range of Unix milliseconds, so the sums are valid throughout it.
    var times = Int64.min...Int64.max
    /// Counts data changes that do not advance the version vector, so that a running survey notices them.
    private(set) var invalidations = 0

    func digest(of versions: VersionVector, before milliseconds: Int64, key: (UInt64, UInt64)) -> PartitionDigest? {
        self.versions == versions && self.key == key && times.contains(milliseconds) ? digest : nil
    }

    mutating func invalidate() {
        digest = nil
        invalidations += 1
    }
}

extension Partition {
    /// Corrupts a key's visible value without changing the version vector, for tests of anti-entropy. Returns false if
    /// the key has no visible value.
    public mutating func corrupt(database: Int, key: ByteView, _ context: inout ExecutionContext) -> Bool {
        var isDone = false
        var place = CellPlace(database: database, key: key)
        if let collection = openValues(database, key, hash(of: key)).shownCollection(at: context.nowMilliseconds)?
            .collection
        {
            withHandle(place, &context) { key in
                guard let element = CollectionHandle(key: key, collection: collection).randomElement() else { return }
                place.type = collection.pointee.type
                place.element = element.name
            }
        }
        // Copy the name, because the change frees its entry.
        withHandle(DatabaseKey(place), &context) { handle in
            var state = handle.state
            guard state.damage() else { return }
            isDone = true
            handle.become(state)
        }
        if draftStamp.isZero { settleTouched(.zero) }
        if isDone { digestCache.invalidate() }
        return isDone
    }
}

extension Entry {
    /// The cell's fingerprint at the given time, as in `KeyHandle.fingerprint`. Nil if it has expired by then.
    func fingerprint(_ place: CellPlace, at milliseconds: Int64, key clusterKey: (UInt64, UInt64)) -> UInt128? {
        if let state = unsettledState { return state.fingerprint(place, at: milliseconds, key: clusterKey) }
        let deadline = hasDeadline ? deadlineMilliseconds : nil
        if let deadline, deadline <= milliseconds { return nil }
        switch kind {
        case .integer:
            var text = ByteBuffer(capacity: 24)
            text.append(decimal: integer)
            return Fingerprint.ofString(text.view, place, deadline: deadline, key: clusterKey)
        case .shared:
            return Fingerprint.ofString(block.view, place, deadline: deadline, key: clusterKey)
        case .bytes, .general, .counter, .marked:
            return Fingerprint.ofString(inlineBytes, place, deadline: deadline, key: clusterKey)
        case .collection: return nil
        case .cold: preconditionFailure("a value is read that has not been loaded")
        }
    }
}

extension StateEntry {
    /// The fingerprint of a cell in a state. Nil also if the state has only its name.
    func fingerprint(at milliseconds: Int64, key clusterKey: (UInt64, UInt64)) -> UInt128? {
        switch self {
        case .plain(let entry):
            if let deadline = entry.deadline, deadline <= milliseconds { return nil }
            func ofString(_ value: ByteView) -> UInt128 {
                Fingerprint.ofString(value, entry.place, deadline: entry.deadline, key: clusterKey)
            }
            guard let integer = entry.integer else { return ofString(entry.value) }
            return Array(String(integer).utf8).withView { ofString($0) }
        case .general(let place, let state):
            return state.fingerprint(place, at: milliseconds, key: clusterKey)
        case .name: return nil
        }
    }
}

extension KeyState {
    func fingerprint(_ place: CellPlace, at milliseconds: Int64, key: (UInt64, UInt64)) -> UInt128? {
        var fingerprint = Fingerprint(key: key)
        fingerprint.begin(place)
        guard let bytes = visible(place, at: milliseconds) else { return nil }
        bytes.withView { fingerprint.combine(string: $0) }
        fingerprint.combine(UInt64(bitPattern: deadline(at: milliseconds) ?? -1))
        return fingerprint.finish()
    }
}

extension Fingerprint {
    fileprivate static func ofString(
        _ value: ByteView, _ place: CellPlace, deadline: Int64?, key: (UInt64, UInt64)
    ) -> UInt128 {
        var fingerprint = Fingerprint(key: key)
        fingerprint.begin(place)
        return fingerprint.finish(value: value, deadline: deadline)
    }

    mutating func begin(_ place: CellPlace) {
        combine(keyOf: place)
        if place.isInCollection { combine(string: place.element) }
    }

    /// Adds everything that identifies the cell, except the name of its element, to the fingerprint.
    @inline(always)
    mutating func combine(keyOf place: CellPlace) {
        combine(UInt64(place.database))
        combine(string: place.key)
        if place.isInCollection { combine(UInt64(place.type.rawValue) << 8 | UInt64(place.part.rawValue)) }
    }

    @inline(always)
    mutating func combine(string bytes: ByteView) {
        combine(UInt64(bytes.count))
        combine(bytes)
    }

    @inline(always)
    mutating func finish(value: ByteView, deadline: Int64?) -> UInt128 {
        combine(string: value)
        combine(UInt64(bitPattern: deadline ?? -1))
        return finish()
    }
}
