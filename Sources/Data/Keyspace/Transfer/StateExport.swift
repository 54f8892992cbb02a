/// Encodes one partition's state, for snapshots and state transfer, in slices so that clients are not blocked.
///
///     state    = head slice … end(2)
///     head     = version(1) salt(8) versions fences cut(8) settleCut(8) chains deferred clears flushes [deletions]
///     chains   = count, then replica(varint) versions: what the last frame of each origin depends on
///     deferred = count, then place count, then stamp(8) roles(1)     place: see `CellPlace`
///     clears   = count, then place count, then clear     flushes = count, then database clear
///     clear    = stamp(8) prev(8) cut(8) versions
///     deletions = length, then `StateDeletions`; only a head that has any, with the version after the usual one
///     slice    = 1 versions fences settleCut(8) entry … 0
///     entry    = 16 + (1 deadline · 2 integer · 4 raw), place stamp(8) [deadline(8)] value or integer(8)
///              | 32 place state | 48 hash(8): stands for a cell that was left out, or is a mark
///
/// The receiver's version vector advances only to the head's, which was taken before any key was exported. A slice's
/// keys are joined with the slice's own vector, taken when it was written. `StateNames` describes the hashes.
import A2Base
import A2CRDT

public struct StateExport: Sendable {
    public static let version: UInt8 = 5
    /// Only a cluster at format level 4 has deletions to carry.
    static let versionWithDeletions: UInt8 = 6

    enum Tag {
        static let endOfSlice: UInt8 = 0
        static let slice: UInt8 = 1
        static let endOfState: UInt8 = 2
        static let plain: UInt8 = 16
        static let plainDeadline: UInt8 = 1
        static let plainInteger: UInt8 = 2
        static let plainRaw: UInt8 = 4
        static let general: UInt8 = 32
        static let name: UInt8 = 48
    }

    private let request: StateRequest
    private var salt: UInt64 = 0
    /// The receiver already has the keys last written at or before this stamp.
    private var since = Stamp.zero
    private var cursor = CellCursor()
    /// Nil if cold values are read while the partition is locked.
    private var readAhead: ReadAhead?

    private struct ReadAhead {
        var deferred = DeferredColdKeys()
        /// How many of the next deferred keys are covered by `wanted`, or by `fetch`.
        var listedCount = 0
        var wanted: (request: ColdRequest, store: ColdStore)?
        var fetch: ColdFetch?

        private static var recordsMax: Int { 256 }

        /// Lists the cold values of the next deferred keys in `wanted`. Returns whether any have to be fetched.
        mutating func listUpcoming(in partition: UnsafeMutablePointer<Partition>) -> Bool {
            var request = ColdRequest(bytesMax: 4 << 20)
            for key in deferred.upcoming(in: partition).prefix(Self.recordsMax) where !request.isFull {
                key.forEachValue(in: partition) { if $0.isCold { request.add($0) } }
                listedCount += 1
            }
            wanted = request.isEmpty ? nil : partition.pointee.pages.coldStore.map { (request, $0) }
            return wanted != nil
        }
    }

    /// With `readsAhead`, the caller follows each slice with `fetchAhead` or `takeWantedValues`.
    public init(_ request: StateRequest, readsAhead: Bool = false) {
        self.request = request
        if readsAhead { readAhead = ReadAhead() }
    }

    /// Writes the state's head. Call once, before the first slice. The partition must be locked here and in
    /// `writeSlice`.
    public mutating func writeHead(_ partition: UnsafeMutablePointer<Partition>, into out: inout ByteBuffer) {
        let versions = partition.pointee.versions
        if !request.isEmpty { since = firstNews(versions) }
        // The salt differs from one state to the next, and no client can predict it.
        var bytes = ByteBuffer(capacity: 64)
        bytes.append(versions)
        salt = partition.pointee.hash(of: bytes.view)
        var head = StateHead()
        head.salt = salt
        head.context = partition.pointee.causal.stateContext
        // No peer has agreed to the cut of a standalone node.
        head.cut = partition.pointee.isStandalone ? .zero : partition.pointee.causal.cut
        head.chains = partition.pointee.causal.dependencyChain.chains(own: partition.pointee.replica)
        head.deletions = StateDeletions(partition.pointee.deletions, for: request)
        head.encode(to: &out)
    }

    /// The stamp after which the receiver may lack writes: its lowest coverage among the replicas for which this node
    /// has newer writes.
    private func firstNews(_ versions: VersionVector) -> Stamp {
        var lowest = Stamp.distantFuture
        for stamp in versions.stamps {
            let there = request.coverage(of: stamp.replica)
            if stamp > there { lowest = min(lowest, there) }
        }
        return lowest
    }

    /// Writes the keys of the next buckets, stopping after about `bucketsMax` buckets or `bytesWanted` bytes, or when
    /// cold values must be fetched first. Returns whether the state is complete.
    public mutating func writeSlice(
        _ partition: UnsafeMutablePointer<Partition>, bucketsMax: Int, bytesWanted: Int = .max,
        into out: inout ByteBuffer
    ) -> Bool {
        let start = out.count
        Self.beginSlice(
            versions: partition.pointee.versions, fences: partition.pointee.causal.fences,
            settleCut: partition.pointee.settleCut, into: &out)
        if !since.isZero { StateEntry.name(StateNames.pairMark(salt: salt)).encode(to: &out) }
        var left = bucketsMax
        var cursor = cursor
        var ahead = readAhead.take()
        let defers = ahead != nil && partition.pointee.coldBytes > 0
        func needsValue(_ stub: Entry) -> Bool { self.needsValue(of: stub, partition) }
        while !cursor.isAtEnd(partition) || ahead?.deferred.isEmpty == false {
            // Each slice repeats its collection's name, so a long name needs a long slice.
            let written = out.count - start
            if left <= 0 || written >= bytesWanted, written / 2 >= cursor.collectionNameBytes { break }
            left -= 1
            if !cursor.isInCollection, ahead?.deferred.isDue == true || cursor.isAtEnd(partition) {
                if ahead?.listedCount == 0, ahead?.listUpcoming(in: partition) == true { break }
                guard let key = ahead?.deferred.take() else { break }
                ahead?.listedCount -= 1
                cursor.step(to: key, partition, reads: needsValue) { write($1, at: $0, partition: partition, to: &out) }
                continue
            }
            cursor.step(partition) { database, entry in
                if entry.isClosed, ClosedCollection(owner: entry).isHashInMemory {
                    write(ClosedCollection(owner: entry), database: database, partition: partition, to: &out)
                    return false
                }
                guard defers, entry.isCold, needsValue(entry) else { return true }
                ahead?.deferred.add(entry, database: database, in: partition)
                return false
            } reads: {
                needsValue($0)
            } _: {
                write($1, at: $0, partition: partition, to: &out)
            }
        }
        self.cursor = cursor
        readAhead = ahead
        out.append(Tag.endOfSlice)
        guard cursor.isAtEnd(partition), ahead?.deferred.isEmpty != false else { return false }
        out.append(Tag.endOfState)
        return true
    }

    /// Waits for the cold values of the next slice. Call while the partition is not locked.
    public mutating func fetchAhead() {
        guard let (wanted, store) = readAhead?.wanted.take() else { return }
        readAhead?.fetch = store.fetch(wanted)
    }

    /// Takes the request for the next slice's cold values, for a caller that fetches them itself. Nil if none are
    /// needed.
    public mutating func takeWantedValues() -> ColdRequest? { readAhead?.wanted.take()?.request }

    /// Whether a cold value must be read from the tier. For a string that the receiver already has, the name is enough.
    private func needsValue(of stub: Entry, _ partition: UnsafeMutablePointer<Partition>) -> Bool {
        stub.kind == .collection || stub.stamp > since || partition.pointee.resurrectedKeys.mayContain(stub.stamp)
    }

    /// For tools that put a state together without a partition.
    public static func beginSlice(
        versions: VersionVector, fences: VersionVector, settleCut: Stamp, into out: inout ByteBuffer
    ) {
        out.forgetLastPlace()
        out.append(Tag.slice)
        out.append(versions)
        out.append(fences)
        out.append(settleCut)
    }

    public static func endSlice(into out: inout ByteBuffer) { out.append(Tag.endOfSlice) }

    public static func endState(into out: inout ByteBuffer) { out.append(Tag.endOfState) }

    @inline(__always)
    private func write(
        _ entry: Entry, at place: CellPlace, partition: UnsafeMutablePointer<Partition>, to out: inout ByteBuffer
    ) {
        Activity.beginKey(place.key, database: place.database)
        defer { Activity.endKey() }
        let mayBeBack = partition.pointee.resurrectedKeys.mayContain(entry.stamp)
        let stamp = mayBeBack ? partition.pointee.resurrectedKeys.raised : entry.stamp
        if stamp <= since {
            out.append(Tag.name)
            out.append(littleEndian: Self.nameHash(place, salt: salt))
            out.append(Tag.name)
            out.append(littleEndian: StateNames.secretHash(of: place, salt: salt))
        } else if mayBeBack {
            var state = partition.pointee.state(of: entry)
            state.raiseModified(to: stamp)
            entry.export(state, place, to: &out)
        } else {
            entry.export(place, to: &out)
        }
    }

    /// Writes a small, packed hash. Most fields are written without unpacking them, in the form that `shortField`
    /// reads.
    private func write(
        _ hash: ClosedCollection, database: Int, partition: UnsafeMutablePointer<Partition>, to out: inout ByteBuffer
    ) {
        var place = CellPlace(database: database, key: hash.owner.key, type: .hash, part: .deadline)
        hash.withMarks { write($0, at: place, partition: partition, to: &out) }
        place.part = .element
        let cells = NamedBytes(closed: hash.parts.cells, entryStamp: hash.owner.stamp, hasValues: true)
        // The short form refers to the previous cell's key, so it can only follow a field that was written in full.
        var followsField = false
        cells.forEachOffset { offset in
            let cell = cells.cell(at: offset, cells.bytes)
            let isPlain = cell.stamp > since && !partition.pointee.resurrectedKeys.mayContain(cell.stamp)
            if followsField, isPlain, cell.kind == .text { return out.append(field: cell) }
            followsField = followsField || isPlain
            place.element = cell.name
            cell.withEntry { write($0, at: place, partition: partition, to: &out) }
        }
    }

    @inline(__always)
    static func nameHash(_ place: CellPlace, salt: UInt64) -> UInt64 {
        let seed = salt &+ UInt64(truncatingIfNeeded: place.database) &* 0x9E37_79B9_7F4A_7C15
        let hash = sharedHash(place.key, seed: seed)
        if !place.isInCollection { return hash }
        return sharedHash(
            place.element, seed: hash &+ UInt64(place.type.rawValue) << 8 &+ UInt64(place.part.rawValue) &+ 1)
    }
}

extension Entry {
    /// Exports the whole cell, with its latest stamp.
    func export(_ place: CellPlace, to out: inout ByteBuffer) {
        if let state = unsettledState { return export(state, place, to: &out) }
        out.reserve(key.count + 64)
        out.append(
            StateExport.Tag.plain | (hasDeadline ? StateExport.Tag.plainDeadline : 0)
                | (kind == .integer ? StateExport.Tag.plainInteger : 0) | (isRaw ? StateExport.Tag.plainRaw : 0))
        out.append(place)
        out.append(littleEndian: stamp.rawValue)
        if hasDeadline { out.append(littleEndian: deadlineMilliseconds) }
        if kind == .integer {
            out.append(littleEndian: integer)
        } else {
            let value = kind == .shared ? block.view : inlineBytes
            out.append(varint: value.count)
            out.append(value)
        }
    }

    /// Exports a cell in general form.
    func export(_ state: KeyState, _ place: CellPlace, to out: inout ByteBuffer) {
        out.append(StateExport.Tag.general)
        out.append(place)
        state.encode(to: &out)
    }
}

extension StateEntry {
    public func encode(to out: inout ByteBuffer) {
        switch self {
        case .plain(let entry):
            out.append(
                StateExport.Tag.plain | (entry.deadline != nil ? StateExport.Tag.plainDeadline : 0)
                    | (entry.integer != nil ? StateExport.Tag.plainInteger : 0)
                    | (entry.isRaw ? StateExport.Tag.plainRaw : 0))
            out.append(entry.place)
            out.append(entry.stamp)
            if let deadline = entry.deadline { out.append(littleEndian: deadline) }
            if let integer = entry.integer { return out.append(littleEndian: integer) }
            out.append(varint: entry.value.count)
            out.append(entry.value)
        case .general(let place, let state):
            out.append(StateExport.Tag.general)
            out.append(place)
            state.encode(to: &out)
        case .name(let hash):
            out.append(StateExport.Tag.name)
            out.append(littleEndian: hash)
        }
    }
}

extension StateHead {
    public func encode(to out: inout ByteBuffer) {
        out.forgetLastPlace()
        out.append(deletions.isEmpty ? StateExport.version : StateExport.versionWithDeletions)
        out.append(littleEndian: salt)
        out.append(context.versions)
        out.append(context.fences)
        out.append(cut)
        out.append(context.settleCut)
        out.append(varint: chains.count)
        for chain in chains {
            out.append(varint: UInt64(chain.replica.rawValue))
            out.append(chain.versions)
        }
        out.append(context.deferred)
        out.append(context.pendingClears)
        if !deletions.isEmpty { deletions.append(to: &out) }
    }
}

extension ByteBuffer {
    /// Appends a plain text field in the short form. The previous cell must belong to the same hash.
    @inline(always)
    fileprivate mutating func append(field: PackedCell) {
        reserve(field.name.count &+ field.text.count &+ 32)
        var out = writable
        out.write(StateExport.Tag.plain)
        out.write(CellPlace.sameHashHead)
        out.write(varint: UInt64(truncatingIfNeeded: field.name.count &+ 2))
        out.write(field.name)
        out.write(littleEndian: field.stamp.rawValue)
        out.write(lengthPrefixed: field.text)
        commit(upTo: out)
    }

    fileprivate mutating func append(_ key: DatabaseKey) { key.withPlace { append($0) } }

    fileprivate mutating func append(_ deferred: Deferred) {
        let sorted = deferred.sorted
        append(varint: sorted.count)
        for (key, removals) in sorted {
            append(key)
            append(varint: removals.count)
            for removal in removals { RecordCodec.append(removal, to: &self) }
        }
    }

    fileprivate mutating func append(_ clears: PendingClears) {
        let keys = clears.sortedKeys
        append(varint: keys.count)
        for (key, clears) in keys {
            append(key)
            append(varint: clears.count)
            for clear in clears { append(clear) }
        }
        append(varint: clears.databaseClears.count)
        for (database, clear) in clears.databaseClears {
            append(varint: database)
            append(clear)
        }
    }

    private mutating func append(_ clear: FrameContext) {
        append(clear.stamp)
        append(clear.prev)
        append(clear.cut)
        append(clear.dependencies)
    }
}
