/// A debug copy of a partition's state before a frame, for comparison after a rollback.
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
        /// Counts entries and the memory that they own, but not tables, which do not shrink on rollback.
        fileprivate let entryBytes: Int
        fileprivate let ownedBytes: Int
        fileprivate let owningEntries: Int
        fileprivate let counts: [Int]

        /// Describes how this differs from `other`.
        public func difference(from other: DraftWitness) -> String {
            let own = keys.filter { !other.keys.contains($0) }.map { "\($0)".prefix(600) }
            return "\(own) \(history) entries \(entryBytes) blocks \(ownedBytes) of \(owningEntries), counts \(counts)"
        }
    }

    extension Partition {
        /// The stored state of each cell of a key, for the simulator's reports.
        public mutating func describeCells(of key: [UInt8]) -> [String] {
            cells(of: 0).filter { $0.key == key }.sorted().compactMap { cell in
                cell.withPlace { entry(at: $0) }.map { "\(cell.type) \(cell.element) \($0.kind) \(state(of: $0))" }
            }
        }
    }

    extension DraftWitness {
        /// A read may free expired keys, and a rollback does not restore them. So a witness first frees all that reads can.
        /// That takes several passes: an expired value is kept until the other types under its key have been freed.
        private static func reclaimByReading(
            _ database: Int, _ partition: inout Partition, _ context: inout ExecutionContext
        ) {
            var entryBytes: Int
            repeat {
                entryBytes = partition.arena.liveBytes
                for key in partition.cells(of: database) {
                    partition.withHandle(DatabaseKey(database: database, key: key.key), &context) {
                        _ = $0.isCollection
                    }
                    partition.withHandle(key, &context) { _ = $0.exists }
                }
                partition.settleTouched(.zero)
            } while partition.arena.liveBytes < entryBytes
        }

        /// No frame may be under way.
        public init(of partition: inout Partition, _ context: inout ExecutionContext) {
            var counts: [Int] = []
            var found: [DraftWitness.Key] = []
            var (overflowBytes, bucketBytes) = (0, 0)
            for database in 0..<partition.databaseCount {
                Self.reclaimByReading(database, &partition, &context)
                var cells: [(DatabaseKey, SlotPosition)] = []
                var position: UInt64? = 0
                while let at = position {
                    position = partition.visitCells(database, from: at) { cells.append((DatabaseKey($0), $1)) }
                }
                for (name, slot) in cells {
                    let entry = slot.entry
                    found.append(
                        DraftWitness.Key(
                            name: name, kind: entry.kind, stamp: entry.stamp,
                            flags: [entry.isRaw, entry.waits, entry.isDrafted, entry.isGone, slot.hasDeadline],
                            state: partition.state(of: entry)))
                }
                counts += [
                    partition.count(database: database), partition.volatileCount(database: database),
                    partition.tables[database].volatileCount,
                ]
                overflowBytes += partition.tables[database].overflowBytes
                position = 0
                while let at = position {
                    position = partition.tables[database].visit(at) { slot in
                        guard slot.entry.kind == .collection else { return }
                        overflowBytes += slot.entry.collection.pointee.storage.overflowBytes
                        bucketBytes += slot.entry.collection.pointee.storage.bucketBytes
                        bucketBytes += slot.entry.collection.pointee.order?.pointee.tree.footprintBytes ?? 0
                    }
                }
            }
            self.init(
                keys: found.sorted { $0.name < $1.name }, history: History(of: partition),
                entryBytes: partition.arena.liveBytes - overflowBytes,
                ownedBytes: partition.ownedBytes - bucketBytes, owningEntries: partition.owningEntries, counts: counts)
        }
    }
#endif
