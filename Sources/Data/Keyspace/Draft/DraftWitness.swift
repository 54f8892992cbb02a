/// A debug copy of a partition's state before a frame, for comparison after a rollback.
#if DEBUG
    import A2Base
    import A2CRDT

    public struct DraftWitness: Equatable {
        /// Without the time of the last access, which a read may have changed.
        fileprivate struct Key: Equatable {
            let name: DatabaseKey
            let kind: Entry.Kind
            let stamp: Stamp
            let flags: [Bool]
            let state: KeyState

            init(_ place: CellPlace, _ entry: Entry) {
                name = DatabaseKey(place)
                kind = entry.kind
                stamp = entry.stamp
                flags = [entry.isRaw, entry.waits, entry.isDrafted, entry.isGone]
                state =
                    entry.unsettledState
                    ?? KeyState(value: entry.text, stamp: stamp, deadline: entry.effectiveDeadline, isSettled: false)
            }
        }

        fileprivate let keys: [Key]
        fileprivate let history: History
        /// The memory of the entries and of what they own. It excludes tables, which do not shrink on rollback, and the
        /// storage of collection cells, because a rollback need not restore their form.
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
                var found: (kind: Entry.Kind, stamp: Stamp, state: KeyState?, text: [UInt8])?
                cell.withPlace {
                    withEntry(at: $0) { found = $0.map { ($0.kind, $0.stamp, $0.unsettledState, $0.text) } }
                }
                return found.map {
                    "\(cell.type) \(cell.element) \($0.kind) \($0.state.map { "\($0)" } ?? "\($0.stamp) \($0.text)")"
                }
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

        /// Copies the partition's state, after loading its cold values and freeing its expired keys. No frame may be
        /// under way.
        public init(of partition: inout Partition, _ context: inout ExecutionContext) {
            // Load all cold values first, because a rollback need not restore a stub.
            partition.loadEverything()
            var counts: [Int] = []
            var found: [DraftWitness.Key] = []
            var entryBytes = 0
            var ownedBytes = 0
            var owningEntries = 0
            for database in 0..<partition.databaseCount {
                Self.reclaimByReading(database, &partition, &context)
                var slotsWithDeadline = 0
                var position: UInt64? = 0
                while let at = position {
                    _ = partition.visitCells(database, from: at) { place, entry in
                        found.append(Key(place, entry))
                    }
                    position = partition.tables[database].visit(at) { slot in
                        if slot.hasDeadline { slotsWithDeadline += 1 }
                        guard slot.entry.kind == .collection else { return }
                        ownedBytes += slot.entry.structureBytes
                        if slot.entry.isClosed { return }
                        entryBytes += Arena.roundedUp(Collection.bytes)
                        entryBytes += slot.entry.collection.pointee.storage.overflowBytes
                        slot.entry.collection.forEachLooseCell { _, cell in
                            if cell.hasDeadline { slotsWithDeadline += 1 }
                            entryBytes += Arena.roundedUp(cell.entry.allocatedBytes)
                            if Partition.ownsMemory(cell.entry) { owningEntries += 1 }
                        }
                    }
                }
                counts += [
                    partition.count(database: database), partition.volatileCount(database: database),
                    partition.tables[database].volatileCount, slotsWithDeadline,
                ]
                entryBytes += partition.tables[database].overflowBytes
            }
            self.init(
                keys: found.sorted { $0.name < $1.name }, history: History(of: partition),
                entryBytes: partition.arena.liveBytes - entryBytes, ownedBytes: partition.ownedBytes - ownedBytes,
                owningEntries: partition.owningEntries - owningEntries, counts: counts)
        }
    }

    extension Entry {
        /// For the entry of a collection: its share of `Partition.ownedBytes`, without what its loose cells own.
        var structureBytes: Int {
            let own = Arena.roundedUp(ownerBytes)
            if isClosed { return own }
            return own + collection.pointee.storage.bucketBytes
                + collection.pointee.storage.packed.footprintBytes
                + (collection.pointee.order?.pointee.footprintBytes ?? 0)
        }
    }
#endif
