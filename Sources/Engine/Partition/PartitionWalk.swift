/// Looking at every key of a partition: what KEYS, SCAN and RANDOMKEY need.
///
/// A position is a place in the partition's 64-bit hash space. Buckets stand in hash order, so "everything
/// before this position has been visited, and nothing behind it" stays true while the table grows, shrinks and moves.
import Base
import CRDT

/// A key as a walk shows it. The name is valid until the next write to the partition.
public struct WalkedKey {
    public let name: ByteView
    public let type: ValueType
}

extension Partition {
    /// A position says no more than so many upper bits.
    public static var positionBits: Int { Table.positionBits }

    /// Shows the keys from `position` to the end of its bucket, without those past their deadline, and returns
    /// where the next bucket begins, nil behind the last.
    @inline(__always)
    public mutating func visitKeys(
        database: Int, from position: UInt64, nowMilliseconds: Int64, _ body: (WalkedKey) -> Void
    ) -> UInt64? {
        tables[database].visit(position) { show($0.entry, database, nowMilliseconds, body) }
    }

    /// Shows all keys of the bucket that a random position falls into.
    public mutating func sampleKeys(
        database: Int, at position: UInt64, nowMilliseconds: Int64, _ body: (WalkedKey) -> Void
    ) {
        _ = tables[database].visitBucket(with: position) { show($0.entry, database, nowMilliseconds, body) }
    }

    @inline(__always)
    private func show(
        _ entry: Entry, _ database: Int, _ nowMilliseconds: Int64, _ body: (WalkedKey) -> Void
    ) {
        guard let type = visibleType(entry, database, nowMilliseconds) else { return }
        body(WalkedKey(name: entry.key, type: type))
    }

    @inline(__always)
    private func visibleType(_ entry: Entry, _ database: Int, _ nowMilliseconds: Int64) -> ValueType? {
        if !collections.isEmpty, entry.isGone || entry.kind == .collection {
            // There may be several values under one name, of which readers see one.
            let hash = hash(of: entry.key)
            if let shown = values(database, entry.key, hash).shownCollection(at: nowMilliseconds)?.entry {
                return shown.address == entry.address ? shown.collection.pointee.type : nil
            }
            if entry.kind == .collection { return nil }
            if values(database, entry.key, hash).winner(at: nowMilliseconds)?.kind == .collection { return nil }
        }
        return entry.isExpired(at: nowMilliseconds) ? nil : .string
    }
}
