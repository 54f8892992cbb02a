/// Decodes the output of `StateExport`.
///
/// A state is fully validated before use, so a corrupt one changes nothing. For any input, decoding terminates and
/// takes memory only in proportion to the input.
import A2Base
import A2CRDT

public enum StateFailure: Error, Equatable {
    case malformed
    case version(UInt8)
}

public struct StateHead: Sendable {
    public var salt: UInt64 = 0
    /// The sender's causal context before it wrote the first key.
    public var context = StateContext(versions: VersionVector())
    public var cut = Stamp.zero
    /// The dependency vector of each origin's last frame.
    public var chains: [(replica: Replica, versions: VersionVector)] = []
    var deletions = StateDeletions()

    /// The stamps of the flushes among `deletions`.
    public var flushes: [Stamp] {
        var stamps: [Stamp] = []
        deletions.forEach { deletion, stamp in if case .databases = deletion { stamps.append(stamp) } }
        return stamps
    }

    public init() {}
}

/// Keys, and the sender's causal context when it wrote them.
struct StateSlice {
    let context: StateContext
    let entries: ByteView
}

/// One cell of a slice.
public enum StateEntry {
    case plain(PlainEntry)
    case general(CellPlace, KeyState)
    /// An omitted cell, identified by its name hash.
    case name(UInt64)
}

/// A cell with a single write and no history: the value of a string, or one element of a collection.
public struct PlainEntry {
    public var place = CellPlace(database: 0, key: .empty)
    public var stamp = Stamp.zero
    public var deadline: Int64?
    /// Empty if `integer` holds the value.
    public var value = ByteView.empty
    public var integer: Int64?
    /// Has the raw encoding, as after SETRANGE, even if its bytes form a number.
    public var isRaw = false

    public init() {}

    public func state(settledUpTo cut: Stamp) -> KeyState {
        let bytes = integer.map { Array(String($0).utf8) } ?? value.array
        return KeyState(value: bytes, stamp: stamp, deadline: deadline, isSettled: stamp <= cut)
    }
}

struct StateDocument {
    let head: StateHead
    let slices: [StateSlice]
    /// An upper bound on all stamps in the state.
    let latestStamp: Stamp
    /// The maximum of the sender's version vector, its cut and its cells' stamps.
    let latestWrite: Stamp
    /// Per replica, the earliest stamp of any part of a cell.
    let earliestParts: [Stamp]

    init(_ bytes: ByteView, databases: Int, visit: ((StateEntry) -> Void)? = nil) throws(StateFailure) {
        var reader = ByteReader(bytes)
        let head = try reader.stateHead(databases: databases)
        var slices: [StateSlice] = []
        var modified = Stamp.zero
        var earliest = [Stamp](repeating: .distantFuture, count: Int(Replica.countMax))
        func note(part: Stamp) {
            let index = Int(part.replica.rawValue)
            earliest[index] = min(earliest[index], part)
        }
        while true {
            let tag = reader.byte()
            if tag == StateExport.Tag.endOfState { break }
            guard tag == StateExport.Tag.slice else { throw .malformed }
            var context = head.context
            context.versions = reader.versions()
            context.fences = reader.versions()
            context.settleCut = reader.stamp()
            guard reader.isValid else { throw .malformed }
            let start = reader.offset
            reader.forgetLastPlace()
            while let entry = reader.stateEntry(databases: databases) {
                visit?(entry)
                switch entry {
                case .plain(let entry):
                    modified = max(modified, entry.stamp)
                    note(part: entry.stamp)
                    while visit == nil, entry.place.type == .hash, let field = reader.shortField() {
                        modified = max(modified, field.stamp)
                        note(part: field.stamp)
                    }
                case .general(_, let state):
                    modified = max(modified, state.modified)
                    _ = state.hasPart {
                        note(part: $0)
                        return false
                    }
                case .name: break
                }
            }
            guard reader.isValid else { throw .malformed }
            slices.append(StateSlice(context: context, entries: bytes.slice(start, reader.offset - start)))
        }
        guard reader.isValid, reader.isAtEnd else { throw .malformed }
        self.head = head
        self.slices = slices
        latestStamp = max(reader.latestStamp, modified)
        latestWrite = max(modified, head.cut, head.context.versions.stamps.max() ?? .zero)
        earliestParts = earliest.filter { $0 != .distantFuture }
    }
}

extension ByteView {
    /// The size of this encoded state, not counting the name hashes that stand for cells which the receiver already
    /// has.
    public var newStateBytes: Int {
        var nameCount = 0
        _ = try? StateDocument(self, databases: Limits.storedDatabases) { if case .name = $0 { nameCount += 1 } }
        return count - nameCount * (1 + MemoryLayout<UInt64>.size)
    }
}

/// A sequential reader of a state, for callers that need only its head, or inspect it without joining it.
public struct StateReader {
    public enum Item {
        /// The sender's causal context for the keys that follow. The pending removes are the head's.
        case slice(StateContext)
        case entry(StateEntry)
        case endOfSlice
    }

    public let head: StateHead
    private var reader: ByteReader
    private let databases: Int
    private var isInSlice = false
    private var isDone = false

    public init(_ bytes: ByteView, databases: Int = Limits.storedDatabases) throws(StateFailure) {
        reader = ByteReader(bytes)
        self.databases = databases
        head = try reader.stateHead(databases: databases)
    }

    /// The number of bytes read so far.
    var offset: Int { reader.offset }

    /// Nil after the last item.
    public mutating func next() throws(StateFailure) -> Item? {
        if isDone { return nil }
        if isInSlice {
            if let entry = reader.stateEntry(databases: databases) { return .entry(entry) }
            guard reader.isValid else { throw .malformed }
            isInSlice = false
            return .endOfSlice
        }
        switch reader.byte() {
        case StateExport.Tag.slice:
            var context = StateContext(versions: reader.versions())
            context.fences = reader.versions()
            context.settleCut = reader.stamp()
            guard reader.isValid else { throw .malformed }
            isInSlice = true
            reader.forgetLastPlace()
            return .slice(context)
        case StateExport.Tag.endOfState:
            guard reader.isValid, reader.isAtEnd else { throw .malformed }
            isDone = true
            return nil
        default: throw .malformed
        }
    }
}

extension ByteReader {
    /// The next entry of a slice. Nil at the slice's end, or on malformed input, which fails the reader.
    @inline(__always)
    mutating func stateEntry(databases: Int) -> StateEntry? {
        let tag = byte()
        if tag & 0xF8 == StateExport.Tag.plain {
            guard let entry = plainEntry(tag, databases: databases) else { return nil }
            return .plain(entry)
        }
        switch tag {
        case StateExport.Tag.name: return isValid ? .name(littleEndian(UInt64.self)) : nil
        case StateExport.Tag.endOfSlice: return nil
        case StateExport.Tag.general:
            guard let place = cellPlace(databases: databases), let state = KeyState.decode(&self), !state.isBlank,
                place.admits(state)
            else {
                fail()
                return nil
            }
            return .general(place, state)
        default:
            fail()
            return nil
        }
    }

    /// Call after an entry of a hash. Reads the next entry if it is a plain field of that hash with a short name and a
    /// short text, as most are. Its stamp does not count for `latestStamp`.
    @inline(always)
    mutating func shortField() -> PackedCell? {
        let at = bytes.start + offset
        guard remaining >= 12, at[0] == StateExport.Tag.plain, at[1] == CellPlace.sameHashHead, 2..<128 ~= at[2],
            case let valueStart = Int(at[2]) &+ 10, valueStart <= remaining,
            case let length = Int(at[valueStart &- 1]), length < 128, valueStart &+ length <= remaining,
            case let stamp = Stamp(rawValue: bytes.word64(at: offset &+ valueStart &- 9).littleEndian), !stamp.isZero
        else { return nil }
        _ = view(valueStart &+ length)
        return PackedCell(
            name: ByteView(start: at + 3, count: Int(at[2]) &- 2), stamp: stamp,
            text: ByteView(start: at + valueStart, count: length))
    }

    @inline(__always)
    private mutating func plainEntry(_ tag: UInt8, databases: Int) -> PlainEntry? {
        guard let place = cellPlace(databases: databases) else { return nil }
        var entry = PlainEntry()
        entry.place = place
        entry.stamp = stamp()
        entry.isRaw = tag & StateExport.Tag.plainRaw != 0
        if tag & StateExport.Tag.plainDeadline != 0 { entry.deadline = littleEndian(Int64.self) }
        if tag & StateExport.Tag.plainInteger != 0 {
            entry.integer = littleEndian(Int64.self)
        } else {
            entry.value = boundedString()
        }
        guard isValid, !entry.stamp.isZero, entry.deadline != Lifetime.never, place.part == .element,
            entry.deadline == nil || place.admitsDeadline
        else {
            fail()
            return nil
        }
        return entry
    }

    @inline(__always)
    private mutating func cellPlace(databases: Int) -> CellPlace? {
        let place = anyPlace(databases: databases)
        if place?.part != .whole { return place }
        fail()
        return nil
    }

    /// The place of a cell or of a whole collection.
    @inline(__always)
    private mutating func anyPlace(databases: Int) -> CellPlace? {
        let place = cellPlace()
        guard isValid, place.database < databases else {
            fail()
            return nil
        }
        return place
    }

    fileprivate mutating func stateHead(databases: Int) throws(StateFailure) -> StateHead {
        let version = byte()
        guard isValid else { throw .malformed }
        let hasDeletions = version == StateExport.versionWithDeletions
        guard version == StateExport.version || hasDeletions else { throw .version(version) }
        var head = StateHead()
        head.salt = littleEndian(UInt64.self)
        head.context.versions = versions()
        head.context.fences = versions()
        head.cut = stamp()
        head.context.settleCut = stamp()
        head.context.cut = head.cut
        for _ in 0..<count() {
            let replica = varint()
            guard isValid, replica < UInt64(Replica.countMax) else { throw .malformed }
            head.chains.append((replica: Replica(rawValue: UInt16(replica)), versions: versions()))
        }
        guard readDeferred(databases, &head.context.deferred), readClears(databases, &head.context.pendingClears)
        else { throw .malformed }
        if hasDeletions { head.deletions = StateDeletions(&self) }
        guard isValid else { throw .malformed }
        return head
    }

    private mutating func readDeferred(_ databases: Int, _ deferred: inout Deferred) -> Bool {
        var names = SharedKeyNames()
        for _ in 0..<count() {
            guard let databaseKey = anyPlace(databases: databases).map({ names.key(of: $0) }) else { return false }
            for _ in 0..<count() {
                guard let removal = RecordCodec.decodeRemoval(&self) else { return false }
                deferred.insert(removal, of: databaseKey)
            }
        }
        return isValid
    }

    private mutating func readClears(_ databases: Int, _ clears: inout PendingClears) -> Bool {
        var names = SharedKeyNames()
        for _ in 0..<count() {
            guard let databaseKey = anyPlace(databases: databases).map({ names.key(of: $0) }) else { return false }
            for _ in 0..<count() {
                guard let clear = readClear() else { return false }
                clears.insert(clear, of: databaseKey)
            }
        }
        for _ in 0..<count() {
            let database = varint()
            guard isValid, database < UInt64(databases), let clear = readClear() else { return false }
            clears.insert(clear, ofDatabase: Int(database))
        }
        return isValid
    }

    private mutating func readClear() -> FrameContext? {
        var clear = FrameContext(stamp: stamp(), dependencies: VersionVector(), prev: stamp(), cut: stamp())
        clear.dependencies = versions()
        return isValid && !clear.stamp.isZero ? clear : nil
    }
}
