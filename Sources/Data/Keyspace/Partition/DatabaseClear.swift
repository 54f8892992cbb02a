/// Merges a peer's FLUSHDB, which removes from each key the writes that its author had observed.
///
/// Nearly all keys go entirely. So the few others move to a new table, where the clear is merged into each, and the former
/// table is freed in the background.
import A2Base
import A2CRDT

struct DatabaseClear {
    let database: Int
    let frame: FrameContext
    let partition: UnsafeMutablePointer<Partition>
    let context: UnsafeMutablePointer<ExecutionContext>

    private var table: UnsafeMutablePointer<Table> { partition.pointee.changeableTable(database) }

    func apply() {
        if partition.pointee.coldBytes > 0 { clearColdKeys() }
        let kept = replaceTable()
        let keys = kept.filter { $0.kind != .collection }.map { DatabaseKey(database: database, key: $0.key.array) }
        let owners = kept.filter { $0.kind == .collection }
        for key in keys { partition.pointee.mergeClear(key, frame, &context.pointee) }
        for owner in owners {
            let collection = owner.openCollection(database: database, &partition.pointee)
            CollectionClear(collection: collection, frame: frame).apply(&partition.pointee, &context.pointee)
        }
    }

    private func forEachEntry(_ body: (Entry) -> Void) {
        var position: UInt64? = table.pointee.count == 0 ? nil : 0
        while let at = position { position = table.pointee.visit(at) { body($0.entry) } }
    }

    private func clearColdKeys() {
        var stubs: [Entry] = []
        forEachEntry { if $0.isCold { stubs.append($0) } }
        for stub in stubs {
            let hash = partition.pointee.hash(of: stub.key)
            guard let slot = table.pointee.find(hash, where: { $0.address == stub.address }) else { continue }
            _ = partition.pointee.clearCold(at: slot, database: database, by: frame, &context.pointee)
        }
    }

    /// Drops the keys of which nothing is left, and returns the entries of the others.
    private func replaceTable() -> [Entry] {
        let seenUpTo = [Stamp(rawValue: frame.stamp.rawValue - 1), frame.cut].first {
            frame.hasSeenAll(upTo: $0, in: &partition.pointee)
        }
        var kept: [Entry] = []
        forEachEntry { entry in
            if leavesNothing(of: entry, seenUpTo: seenUpTo ?? .zero) { announce(entry) } else { kept.append(entry) }
        }
        guard kept.count < table.pointee.count else { return kept }
        let former = partition.pointee.detachKeys(database: database)
        for entry in kept {
            let hash = partition.pointee.hash(of: entry.key)
            former.pointee.detach(entry, hash, &partition.pointee.arena)
            partition.pointee.hang(entry, table, hash)
            if entry.isGone { table.pointee.countGone(entry, 1) }
        }
        partition.pointee.abandon(former)
        return kept
    }

    /// False in case of doubt. An open collection always stays for now, because the partition's lists may refer to it.
    private func leavesNothing(of entry: Entry, seenUpTo: Stamp) -> Bool {
        if entry.isCold || partition.pointee.collections.mayBeContested && hasSeveralValues(entry.key) { return false }
        guard entry.kind == .collection else { return entry.isPlain(coveredBy: frame) }
        guard entry.isClosed, entry.stamp < frame.stamp else { return false }
        if entry.stamp <= seenUpTo { return true }
        var isCovered = true
        entry.forEachCell(database: database, coldStore: nil) { isCovered = isCovered && $1.isPlain(coveredBy: frame) }
        return isCovered
    }

    private func hasSeveralValues(_ key: ByteView) -> Bool {
        partition.pointee.values(database, key, partition.pointee.hash(of: key)).all.count > 1
    }

    private func announce(_ entry: Entry) {
        guard partition.pointee.isListenedTo(database, entry.key, &context.pointee) else { return }
        let isWrite = entry.kind == .collection && !entry.isExpired(at: context.pointee.nowMilliseconds)
        partition.pointee.announce(database, entry.key, removing: isWrite ? nil : entry.valueType, &context.pointee)
    }
}
