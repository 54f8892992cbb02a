/// What a partition was before a frame, to be held against what is there after the frame was taken back.
#if DEBUG
    import Base
    import CRDT

    public struct DraftWitness: Equatable {
        /// Without the time of the last access, which a read may have changed.
        fileprivate struct Key: Equatable {
            let name: DatabaseKey
            let kind: Entry.Kind
            let stamp: Stamp
            let flags: [Bool]
            let state: KeyState
        }

        fileprivate let keys: [Key]
        fileprivate let history: History
        /// Of entries and what they own; tables stay as large as they have become.
        fileprivate let entryBytes: Int
        fileprivate let ownedBytes: Int
        fileprivate let owningEntries: Int
        fileprivate let counts: [Int]

        /// What is not the same in the other.
        public func difference(from other: DraftWitness) -> String {
            let own = keys.filter { !other.keys.contains($0) }.map { "\($0)".prefix(600) }
            return "\(own) \(history) entries \(entryBytes) blocks \(ownedBytes) of \(owningEntries), counts \(counts)"
        }
    }

    extension Partition {
        /// To be taken while nothing is being drafted.
        public mutating func witness(_ context: inout ExecutionContext) -> DraftWitness {
            var counts: [Int] = []
            var found: [DraftWitness.Key] = []
            var (overflowBytes, bucketBytes) = (0, 0)
            for database in 0..<databaseCount {
                // A read may free what has expired, and that is not taken back.
                for key in cells(of: database) {
                    withHandle(DatabaseKey(database: database, key: key.key), &context) { _ = $0.isCollection }
                    withHandle(key, &context) { _ = $0.exists }
                }
                settleTouched(.zero)
                var cells: [(DatabaseKey, SlotPosition)] = []
                var position: UInt64? = 0
                while let at = position {
                    position = visitCells(database, from: at) { cells.append((DatabaseKey($0), $1)) }
                }
                for (name, slot) in cells {
                    let entry = slot.entry
                    found.append(
                        DraftWitness.Key(
                            name: name, kind: entry.kind, stamp: entry.stamp,
                            flags: [entry.isRaw, entry.waits, entry.isDrafted, entry.isGone, slot.hasDeadline],
                            state: state(of: entry)))
                }
                counts += [
                    count(database: database), volatileCount(database: database), tables[database].volatileCount,
                ]
                overflowBytes += tables[database].overflowBytes
                position = 0
                while let at = position {
                    position = tables[database].visit(at) { slot in
                        guard slot.entry.kind == .collection else { return }
                        overflowBytes += slot.entry.collection.pointee.table.overflowBytes
                        bucketBytes += slot.entry.collection.pointee.table.bucketBytes
                        bucketBytes += slot.entry.collection.pointee.order?.pointee.tree.footprintBytes ?? 0
                    }
                }
            }
            return DraftWitness(
                keys: found.sorted { $0.name < $1.name }, history: History(of: self),
                entryBytes: arena.liveBytes - overflowBytes,
                ownedBytes: ownedBytes - bucketBytes, owningEntries: owningEntries, counts: counts)
        }
    }
#endif
