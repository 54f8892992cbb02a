/// Change notifications that the engine passes to higher layers, in addition to a write's record.
///
/// Announcements accumulate in the execution context. The executor delivers them after the commit, while it still holds
/// the partition lock, so listeners see the writes of a key in order.
import A2Base
import A2CRDT
import Synchronization

public enum Announcement {
    /// A frame or a peer's state has written the key, or the key has expired.
    case written(database: Int, key: [UInt8])
    /// Like `written`, but with detail for stored code and open change feeds. `type` is set if only one cell of a
    /// collection has changed: `element`, or the collection's deadline if `element` is nil.
    case changed(database: Int, key: [UInt8], type: ValueType?, element: [UInt8]?)
    /// A FLUSHDB was applied to the partition.
    case flushed(partition: Int)
    /// A keyspace notification.
    case event(StaticString, KeyEvents, database: Int, key: [UInt8])
    /// PUBLISH, SPUBLISH.
    case message(channel: [UInt8], payload: [UInt8], isSharded: Bool)
    case conflict(Conflict)

    /// Whether the announcement is still delivered after a rollback of the draft. For example, a key that has expired
    /// meanwhile stays expired.
    public var outlastsUndo: Bool {
        switch self {
        case .written, .changed, .conflict: true
        case .event(_, let kind, _, _): kind == .expired
        case .flushed, .message: false
        }
    }
}

/// Node-wide listener settings. Any thread may change them; writers read them under their partition lock.
public final class Audience: Sendable {
    private let eventBits = Atomic<UInt16>(0)
    private let hearers = Atomic<UInt8>(0)
    private let followed = Atomic<UInt32>(0)

    /// The listeners that need every write, whatever its key.
    public enum Hearer: UInt8, Sendable {
        /// A client tracks with BCAST.
        case tracking = 1
        case changeFeeds = 2
    }

    public init() {}

    @inline(__always)
    var hearsAllWrites: Bool { hearers.load(ordering: .relaxed) != 0 }

    public subscript(hearer: Hearer) -> Bool {
        get { hearers.load(ordering: .relaxed) & hearer.rawValue != 0 }
        set {
            if newValue {
                hearers.bitwiseOr(hearer.rawValue, ordering: .sequentiallyConsistent)
            } else {
                hearers.bitwiseAnd(~hearer.rawValue, ordering: .sequentiallyConsistent)
            }
        }
    }

    /// One bit for each database that is a copy of a Redis server. That server may have extended a deadline that has
    /// passed here, so expired data stays hidden but is not freed, and no key is evicted.
    public var followedDatabases: UInt32 {
        get { followed.load(ordering: .acquiring) }
        set { followed.store(newValue, ordering: .releasing) }
    }

    func isFollowed(_ database: Int) -> Bool { followedDatabases >> database & 1 == 1 }

    @inline(__always)
    public var events: KeyEvents {
        get { KeyEvents(rawValue: eventBits.load(ordering: .relaxed)) }
        set { eventBits.store(newValue.rawValue, ordering: .relaxed) }
    }
}

extension Partition {
    /// Whether a write of this key may have to be announced. The test is coarse: any WATCH in the partition makes it
    /// true. It is all that a write costs on a node without listeners.
    @inline(__always)
    mutating func isListenedTo(_ database: Int, _ key: @autoclosure () -> ByteView, _ context: inout ExecutionContext)
        -> Bool
    {
        !watches.isEmpty || collectsWrites(database, &context) || indexes.mayCover(database, key())
    }

    @inline(__always)
    mutating func collectsWrites(_ database: Int, _ context: inout ExecutionContext) -> Bool {
        hasWaiters || hasTrackers || database >= Limits.databasesMax
            || context.audience.hearsAllWrites
    }

    /// Visits the keys of the collections that the current frame has changed so far.
    public mutating func forEachChangedCollection(_ body: (_ database: Int, _ key: ByteView) -> Void) {
        for collection in collections.touched { body(collection.pointee.database, collection.pointee.owner.key) }
    }

    /// Announces that the key, or some of its fields, has expired. WATCH detects expiry separately.
    mutating func announceExpiry(
        _ database: Int, _ key: ByteView, ofFields: Bool = false, _ context: inout ExecutionContext
    ) {
        sweep.lookedMilliseconds = context.nowMilliseconds
        if !indexes.isEmpty { indexes.noteWrite(database, key) }
        if collectsWrites(database, &context) {
            context.announceDetail(database, key)
            context.announcements.append(.written(database: database, key: key.array))
        }
        context.notify(
            ofFields ? .hash : .expired, event: ofFields ? "hexpired" : "expired", database: database, key: key)
    }

    /// Announces that a collection was cleared; call after replacing its table. If the collection is now empty, and had
    /// expired or has a type conflict, the announcement is only a removal of that type, not a write of the whole key.
    mutating func announceClear(of collection: UnsafeMutablePointer<Collection>, _ context: inout ExecutionContext) {
        let hadExpired =
            collection.pointee.writes == .none
            && (collection.pointee.owner.effectiveDeadline ?? .max) <= context.nowMilliseconds
        let wasHidden = collection.pointee.isContested || hadExpired
        let removed = wasHidden && collection.count == 0 ? collection.pointee.type : nil
        announce(collection.pointee.database, collection.pointee.owner.key, removing: removed, &context)
    }

    /// Announces a write of the key to watches, indexes and other listeners. `removing` is set if the write only
    /// removed from the key's value of that type. `cell` is the changed cell, if there is just one.
    @inline(never)
    mutating func announce(
        _ database: Int, _ key: ByteView, removing type: ValueType? = nil, cell: CellPlace? = nil,
        _ context: inout ExecutionContext
    ) {
        // As in Redis, WATCH of a stream does not cover its consumer groups.
        if !watches.isEmpty, cell?.isOfConsumerGroup != true {
            watches.markWritten(database: database, key: key, removing: type)
        }
        if !indexes.isEmpty { indexes.noteWrite(database, key) }
        guard collectsWrites(database, &context) else { return }
        // The cells of one collection are announced consecutively, so reuse the key's last `written` announcement
        // instead of adding one per cell.
        var written: Announcement?
        if case .written(database, let last) = context.announcements.last, last.withView({ $0 == key }) {
            written = context.announcements.popLast()
        }
        context.announceDetail(database, key, cell)
        context.announcements.append(written ?? .written(database: database, key: key.array))
    }
}

extension ExecutionContext {
    fileprivate mutating func announceDetail(_ database: Int, _ key: ByteView, _ cell: CellPlace? = nil) {
        guard audience[.changeFeeds] || database == Limits.codeDatabase else { return }
        let cell = cell?.isInCollection == true ? cell : nil
        let element = cell?.part == .element ? cell?.element.array : nil
        announcements.append(.changed(database: database, key: key.array, type: cell?.type, element: element))
    }
}

extension KeyHandle {
    /// Notifies listeners of a write. Called under the partition lock for each frame with a record of the key.
    @inline(__always)
    public func announce() {
        if partition.pointee.isListenedTo(database, place.key, &context.pointee),
            collection?.pointee.writes != .renewals
        {
            announceCell(removing: nil)
        }
    }

    /// Makes the EXEC of every client that watches the key fail. This is for commands that have that effect in Redis
    /// even if they change nothing, and so write no record.
    public func failWatches() {
        if partition.pointee.watches.isEmpty { return }
        partition.pointee.watches.markWritten(database: database, key: place.key, removing: nil)
    }

    @inline(never)
    private func announceCell(removing type: ValueType?) {
        partition.pointee.announce(database, place.key, removing: type, cell: place, &context.pointee)
    }

    /// Like `announce`, for a write that may have left an absent key absent, such as the second of two concurrent DELs
    /// or a FLUSHALL after an unsettled DEL.
    @inline(__always)
    func announceChange() {
        noteNeighbours()
        if partition.pointee.isListenedTo(database, place.key, &context.pointee) { announceWhetherThere() }
    }

    @inline(never)
    private func announceWhetherThere() {
        let isThere = slot.map { !$0.entry.isExpired(at: context.pointee.nowMilliseconds) } ?? false
        if isThere || place.part == .deadline && slot != nil { return announce() }
        announceCell(removing: place.type)
    }
}
