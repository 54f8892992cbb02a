/// What the engine tells the layers above of a write, besides its record.
///
/// Announcements collect in the execution context. The executor hands them out after the commit, while it still holds the
/// partition, so listeners hear of two writes of a key in their order.
import Base
import CRDT
import Synchronization

public enum Announcement {
    /// A frame or a peer's state has written the key, or the key has expired.
    case written(database: Int, key: [UInt8])
    /// FLUSHDB has come to a partition.
    case flushed(partition: Int)
    /// A keyspace notification.
    case event(StaticString, KeyEvents, database: Int, key: [UInt8])
    /// PUBLISH, SPUBLISH.
    case message(channel: [UInt8], payload: [UInt8], isSharded: Bool)

    /// Whether it stays true when the draft is taken back: a key that has expired meanwhile does not return.
    public var outlastsUndo: Bool {
        switch self {
        case .written: true
        case .event(_, let kind, _, _): kind == .expired
        case .flushed, .message: false
        }
    }
}

/// Listeners to all keys of a node. Any thread changes it; writers read it with their partition held.
public final class Audience: Sendable {
    private let eventBits = Atomic<UInt16>(0)
    /// A client tracks with BCAST.
    public let hearsAllWrites = Atomic<Bool>(false)

    public init() {}

    @inline(__always)
    public var events: KeyEvents {
        get { KeyEvents(rawValue: eventBits.load(ordering: .relaxed)) }
        set { eventBits.store(newValue.rawValue, ordering: .relaxed) }
    }
}

extension Partition {
    /// All that a write pays on a node without listeners.
    @inline(__always)
    mutating func isListenedTo(_ database: Int, _ context: inout ExecutionContext) -> Bool {
        !watches.isEmpty || collectsWrites(database, &context)
    }

    @inline(__always)
    mutating func collectsWrites(_ database: Int, _ context: inout ExecutionContext) -> Bool {
        hasWaiters || hasTrackers || database >= Limits.databasesMax
            || context.audience.hearsAllWrites.load(ordering: .relaxed)
    }

    /// Shows the keys of the collections that the frame under way has changed so far.
    public mutating func forEachChangedCollection(_ body: (_ database: Int, _ key: ByteView) -> Void) {
        for collection in collections.touched { body(collection.pointee.database, collection.pointee.owner.key) }
    }

    /// Readers have seen the key, or these fields of it, for the last time. WATCH finds that out by itself.
    mutating func announceExpiry(
        _ database: Int, _ key: ByteView, ofFields: Bool = false, _ context: inout ExecutionContext
    ) {
        sweep.lookedMilliseconds = context.nowMilliseconds
        if collectsWrites(database, &context) {
            context.announcements.append(.written(database: database, key: key.array))
        }
        context.notify(ofFields ? .hash : .expired, ofFields ? "hexpired" : "expired", database, key)
    }

    /// After a collection's table was replaced. The sweep empties one that has expired, or that another type hides.
    mutating func announceClear(of collection: UnsafeMutablePointer<Collection>, _ context: inout ExecutionContext) {
        let hadExpired =
            collection.pointee.writes == .none
            && collection.pointee.owner.effectiveDeadline ?? .max <= context.nowMilliseconds
        let wasHidden = collection.pointee.isContested || hadExpired
        let removed = wasHidden && collection.count == 0 ? collection.pointee.type : nil
        announce(collection.pointee.database, collection.pointee.owner.key, removing: removed, &context)
    }

    /// `removing`: the write only took from the key's value of this type.
    @inline(never)
    mutating func announce(
        _ database: Int, _ key: ByteView, removing type: ValueType? = nil, _ context: inout ExecutionContext
    ) {
        if !watches.isEmpty { watches.markWritten(database: database, key: key, removing: type) }
        guard collectsWrites(database, &context) else { return }
        // The cells of one collection follow each other.
        if case .written(database, let last) = context.announcements.last, last.withView({ $0 == key }) { return }
        context.announcements.append(.written(database: database, key: key.array))
    }
}

extension KeyHandle {
    /// Tells listeners that the key was written: for each frame that has a record of it, while the partition is held.
    @inline(__always)
    public func announce() {
        if partition.pointee.isListenedTo(database, &context.pointee), collection?.pointee.writes != .renewals {
            partition.pointee.announce(database, place.key, &context.pointee)
        }
    }

    /// The same after a write that may have left the key as it was for readers: absent. A DEL by two nodes is one, and a
    /// FLUSHALL after a DEL that has not settled.
    @inline(__always)
    func announceChange() {
        noteNeighbours()
        if partition.pointee.isListenedTo(database, &context.pointee) { announceWhetherThere() }
    }

    @inline(never)
    private func announceWhetherThere() {
        let isThere = slot.map { !$0.entry.isExpired(at: context.pointee.nowMilliseconds) } ?? false
        if isThere || place.part == .deadline && slot != nil { return announce() }
        partition.pointee.announce(database, place.key, removing: place.type, &context.pointee)
    }
}
