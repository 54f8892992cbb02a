/// What the engine tells the layers above of a write, besides its record.
///
/// Announcements collect in the execution context. The executor hands them out after the commit, while it still holds the
/// partition, so listeners hear of two writes of a key in their order.
import Base
import CRDT

public enum Announcement {
    /// A frame or a peer's state has written the key.
    case written(database: Int, key: [UInt8])
}

extension Partition {
    /// The one test that a write pays on a node without listeners.
    @inline(__always)
    mutating func isListenedTo(_ database: Int, _ context: inout ExecutionContext) -> Bool {
        !watches.isEmpty || database >= Limits.databasesMax
    }

    /// `isThere`: a reader sees the key after the write.
    @inline(never)
    mutating func announce(_ database: Int, _ key: ByteView, isThere: Bool = true, _ context: inout ExecutionContext) {
        if !watches.isEmpty { watches.markWritten(database: database, key: key, isThere: isThere) }
        guard database >= Limits.databasesMax else { return }
        // The cells of one collection follow each other.
        if case .written(database, let last) = context.announcements.last, last.withView({ $0 == key }) { return }
        context.announcements.append(.written(database: database, key: key.array))
    }
}

extension KeyHandle {
    /// Tells listeners that the key was written: for each frame that has a record of it, while the partition is held.
    @inline(__always)
    public func announce() {
        if partition.pointee.isListenedTo(database, &context.pointee) {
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
        if collection != nil { return announce() }
        let isThere = slot.map { !$0.entry.isExpired(at: context.pointee.nowMilliseconds) } ?? false
        partition.pointee.announce(database, name, isThere: isThere, &context.pointee)
    }
}
