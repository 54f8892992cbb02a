/// A command's handle to a key or an element of a collection. It caches the partition, table, hash and name.
///
/// A handle is valid until the command returns and unlocks the partition. This file reads; `KeyHandle+Write` writes.
import A2Base
import A2CRDT

public struct KeyHandle {
    let partition: UnsafeMutablePointer<Partition>
    let context: UnsafeMutablePointer<ExecutionContext>
    public let database: Int
    /// The element's collection; nil for a key.
    let collection: UnsafeMutablePointer<Collection>?
    public let hash: UInt64
    /// The name of the key, or of the element if `collection` is set.
    public let name: ByteView

    @inline(__always)
    public init(
        partition: UnsafeMutablePointer<Partition>, context: UnsafeMutablePointer<ExecutionContext>, database: Int,
        hash: UInt64, name: ByteView
    ) {
        self.init(
            partition: partition, context: context, database: database, collection: nil, hash: hash, name: name)
    }

    @inline(__always)
    init(
        partition: UnsafeMutablePointer<Partition>, context: UnsafeMutablePointer<ExecutionContext>, database: Int,
        collection: UnsafeMutablePointer<Collection>?, hash: UInt64, name: ByteView
    ) {
        self.partition = partition
        self.context = context
        self.database = database
        self.collection = collection
        self.hash = hash
        self.name = name
    }

    @inline(__always) public var nowMilliseconds: Int64 { context.pointee.nowMilliseconds }
    /// Whether this node is the only member of its cluster.
    @inline(__always) public var isStandalone: Bool { partition.pointee.isStandalone }
    /// False without peers, and for the commands of a followed Redis server, which is the only writer.
    public var mayHaveConcurrentWrites: Bool { !isStandalone && !context.pointee.replaysPrimary }
    public var partitionIndex: Int { partition.pointee.index }

    public func isIn(_ other: UnsafeMutablePointer<Partition>) -> Bool { partition == other }

    /// Whether all members have announced a stable cut that covers this stamp.
    public func isSettled(_ stamp: Stamp) -> Bool { stamp <= partition.pointee.settleCut || isStandalone }

    /// The table that holds the entry.
    @inline(__always)
    var table: UnsafeMutablePointer<Table> {
        guard let collection else { return partition.pointee.changeableTable(database) }
        return collection.looseCells
    }

    /// The cell's address in records and states.
    @inline(__always)
    var place: CellPlace {
        if collection == nil { return CellPlace(database: database, key: name) }
        return placeInCollection
    }

    private var placeInCollection: CellPlace {
        guard let collection else { return CellPlace(database: database, key: name) }
        let isDeadline = name.isEmpty && hash == collection.pointee.storage.marksHash
        return CellPlace(
            database: database, key: collection.pointee.owner.key, type: collection.pointee.type,
            part: isDeadline ? .deadline : .element, element: name)
    }

    /// The handle of the key with the same name in another database.
    public func inDatabase(_ database: Int) -> KeyHandle {
        precondition(database < partition.pointee.databaseCount, "the partition has no database \(database)")
        return KeyHandle(partition: partition, context: context, database: database, hash: hash, name: name)
    }
}

/// A key's value for string commands. Views are valid until the next write to the partition.
public enum StringValue {
    case missing
    case wrongType
    case bytes(ByteView)
    case integer(Int64)
    case shared(CountedBlock)
}

extension KeyHandle {
    /// The slot of the visible string or loose element; nil if the cell is missing, expired or packed, or the key shows
    /// a collection. Does not count as an access.
    @inline(__always)
    func liveEntry() -> SlotPosition? {
        guard let position = table.pointee.find(name, hash) else { return nil }
        if position.entry.mayBeHidden { return visible(position, loads: true) }
        return position
    }

    /// Like `liveEntry`, but a value in the tier stays there. For callers that do not read the value.
    @inline(__always)
    func liveEntryOrStub() -> SlotPosition? {
        guard let position = table.pointee.find(name, hash) else { return nil }
        if position.entry.mayBeHidden { return visible(position, loads: false) }
        return position
    }

    /// The slot, after loading its value if that is cold.
    @inline(__always)
    func loaded(_ position: SlotPosition) -> SlotPosition {
        if position.entry.kind == .cold { partition.pointee.loadString(at: position, database: database, hash: hash) }
        return position
    }

    @inline(never)
    func visible(_ position: SlotPosition, loads: Bool) -> SlotPosition? {
        if position.entry.isDeletedByDraft { return nil }
        let isBehindCollection = position.entry.isGone && isBehindCollection
        let isVisible = isVisible(position)
        let entry = position.entry
        if !isVisible, !entry.isGone, entry.hasDeadline, collection == nil {
            partition.pointee.announceExpiry(database, name, &context.pointee)
        }
        if !entry.isDrafted { table.pointee.setGone(entry, isBehindCollection || !isVisible) }
        if isVisible { return isBehindCollection ? nil : loads ? loaded(position) : position }
        if entry.hasDeadline {
            partition.pointee.reclaimExpired(at: position, table: table, hash: hash, context: &context.pointee)
        } else if isStandalone, !entry.isDrafted {
            // Without peers, nothing needs the history of a removed key.
            partition.pointee.discard(position, table, hash)
        }
        return nil
    }

    /// Whether readers see the entry. Writes whose author had not seen the deadline survive it, and a deleted key's
    /// history is not visible. May convert the entry to another form.
    private func isVisible(_ position: SlotPosition) -> Bool {
        let entry = position.entry
        let now = nowMilliseconds
        if collection?.hides(entry) == true || entry.isExpired(at: now) { return false }
        if entry.kind == .counter, entry.hasDeadline, entry.deadlineMilliseconds <= now {
            CompactCounter.generalize(position, self)
        }
        return true
    }

    @inline(__always)
    func noteAccess(_ entry: Entry) {
        if context.pointee.leavesAccessAlone { return }
        entry.access = context.pointee.access.touched(entry.access, &context.pointee.random)
    }

    public var exists: Bool { liveEntryOrStub() != nil || (collection == nil ? isCollection : packedCell() != nil) }

    /// As `exists`, counting as a read and an access: EXISTS, TOUCH.
    public func touch() -> Bool {
        guard let entry = shownEntry else {
            context.pointee.keyspaceMisses &+= 1
            return false
        }
        context.pointee.keyspaceHits &+= 1
        noteRead(entry)
        return true
    }

    /// The key's visible entry, of any type. It may be a stub.
    var shownEntry: Entry? { liveEntryOrStub()?.entry ?? shownCollectionOrStub() }

    public var type: ValueType? { shownEntry?.valueType }

    /// Whether the value is in the tier.
    public var isCold: Bool { shownEntry?.isCold == true }

    /// The value, for a reading command. Counts a keyspace hit or miss.
    @inline(__always)
    public func read() -> StringValue {
        guard let position = liveEntry() else { return readOther() }
        context.pointee.keyspaceHits &+= 1
        noteRead(position.entry)
        return value(of: position.entry)
    }

    @inline(never)
    private func readOther() -> StringValue { touch() ? .wrongType : .missing }

    /// The value, for a writing command. Counts no hit or miss.
    @inline(__always)
    public func peek() -> StringValue {
        guard let position = liveEntry() else { return isCollection ? .wrongType : packedCell()?.value ?? .missing }
        return value(of: position.entry)
    }

    @inline(always)
    func value(of entry: Entry) -> StringValue {
        switch entry.kind {
        case .bytes: return .bytes(entry.inlineBytes)
        case .marked: return .bytes(entry.markedText)
        case .integer: return .integer(entry.integer)
        case .shared: return .shared(entry.block)
        case .counter: return .integer(entry.counterShown)
        case .general:
            return partition.pointee.stringValue(
                of: entry.general.takeUnretainedValue(), at: nowMilliseconds)
        case .collection: return .wrongType
        case .cold: preconditionFailure("a value is read that has not been loaded")
        }
    }

    /// The value's bytes, or nil if there is none. An integer is formatted in the context's scratch buffer, and is
    /// valid until the next such call.
    @inline(__always)
    public func bytes(of value: StringValue) -> ByteView? {
        switch value {
        case .missing, .wrongType: return nil
        case .bytes(let view): return view
        case .shared(let block): return block.view
        case .integer(let number):
            context.pointee.text.removeAll()
            context.pointee.text.append(decimal: number)
            return context.pointee.text.view
        }
    }

    /// The deadline in Unix milliseconds, or nil for none. The key must exist.
    public var deadlineMilliseconds: Int64? {
        if let live = liveEntryOrStub() { return deadline(of: live) }
        return shownCollectionOrStub().flatMap { $0.isClosed ? $0.effectiveDeadline : $0.collection.deadline }
    }

    func deadline(of live: SlotPosition?) -> Int64? {
        guard let entry = live?.entry, entry.hasDeadline else { return nil }
        guard entry.kind == .general else { return entry.deadlineMilliseconds }
        return entry.general.takeUnretainedValue().unhidden.deadline(at: nowMilliseconds)
    }

    /// Key metadata for OBJECT and A2.META. Reading it does not count as an access.
    public struct Description {
        public let entry: Entry
        public let stamp: Stamp
        public let deadlineMilliseconds: Int64?
        public let isRaw: Bool
        public let footprintBytes: Int
        public let accessWord: UInt32
        /// Whether this describes a packed element. It has no entry of its own, so `entry` is then that of its
        /// collection's key.
        public var isPacked = false
    }

    /// The key's deadline if its latest write is stamped at or after it, and so may outlive it; otherwise nil. Always
    /// nil on a standalone node.
    public var deadlineWithSurvivors: Int64? {
        guard !isStandalone, let deadline = deadlineMilliseconds, let stamp = describe()?.stamp else { return nil }
        return stamp.unixMilliseconds >= deadline ? deadline : nil
    }

    public func describe() -> Description? {
        if let cell = packedCell(), let owner = collection?.pointee.owner {
            return Description(
                entry: owner, stamp: cell.stamp, deadlineMilliseconds: nil, isRaw: false,
                footprintBytes: cell.name.count + cell.valueLength, accessWord: owner.access, isPacked: true)
        }
        guard let entry = liveEntry()?.entry ?? shownCollection() else { return nil }
        return Description(
            entry: entry, stamp: entry.isDrafted ? partition.pointee.draftStamp : entry.stamp,
            deadlineMilliseconds: deadlineMilliseconds, isRaw: entry.isRaw,
            footprintBytes: entry.footprintBytes, accessWord: entry.access)
    }
}
