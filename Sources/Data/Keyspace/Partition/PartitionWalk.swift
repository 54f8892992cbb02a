/// Iteration over a partition's keys, for KEYS, SCAN and RANDOMKEY.
///
/// A position is a point in the partition's 64-bit hash space. Buckets are in hash order, so exactly the keys before a
/// position have been visited, even while the table grows, shrinks or is being resized.
import A2Base
import A2CRDT

/// A key returned by a scan. The name is valid until the next write to the partition.
public struct WalkedKey {
    public let name: ByteView
    public let type: ValueType
}

extension Partition {
    /// Only this many high bits of a position are significant.
    public static var positionBits: Int { Table.positionBits }

    /// Visits the unexpired keys from `position` to the end of its bucket. Returns the next bucket's position, or nil
    /// after the last.
    @inline(__always)
    public mutating func visitKeys(
        database: Int, from position: UInt64, nowMilliseconds: Int64, _ body: (WalkedKey) -> Void
    ) -> UInt64? {
        tables[database].visit(position) {
            show($0.entry, database: database, nowMilliseconds: nowMilliseconds, body: body)
        }
    }

    /// Visits the unexpired keys of the whole bucket that contains `position`, which the caller chooses at random.
    public mutating func sampleKeys(
        database: Int, at position: UInt64, nowMilliseconds: Int64, _ body: (WalkedKey) -> Void
    ) {
        _ = tables[database].visitBucket(with: position) {
            show($0.entry, database: database, nowMilliseconds: nowMilliseconds, body: body)
        }
    }

    @inline(__always)
    private func show(
        _ entry: Entry, database: Int, nowMilliseconds: Int64, body: (WalkedKey) -> Void
    ) {
        guard let type = visibleType(entry, database, nowMilliseconds) else { return }
        body(WalkedKey(name: entry.key, type: type))
    }

    @inline(__always)
    private func visibleType(_ entry: Entry, _ database: Int, _ nowMilliseconds: Int64) -> ValueType? {
        if !collections.isEmpty, entry.isGone || entry.kind == .collection {
            // There may be several values under one name, of which readers see one.
            let hash = hash(of: entry.key)
            if let shown = values(database, entry.key, hash).shownCollection(at: nowMilliseconds) {
                return shown.address == entry.address ? shown.valueType : nil
            }
            if entry.kind == .collection { return nil }
            if values(database, entry.key, hash).winner(at: nowMilliseconds)?.kind == .collection { return nil }
        }
        return entry.isExpired(at: nowMilliseconds) ? nil : .string
    }
}
