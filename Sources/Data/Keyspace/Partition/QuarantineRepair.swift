/// The frames that make all copies of a key equal after a write was skipped, or the key dropped; see `Quarantine`.
import A2Base
import A2CRDT

extension UnsafeMutablePointer<Partition> {
    /// The keys of a database, for the repair of a skipped flush.
    public func repairTargets(database: Int) -> [Quarantine.Target] {
        var targets: [Quarantine.Target] = []
        var position: UInt64? = 0
        while let at = position {
            position = pointee.tables[database].visit(at) {
                targets.append(.init(database: database, name: $0.entry.key.array, type: $0.entry.valueType))
            }
        }
        return targets.filter { !$0.isOfQuota }
    }

    /// Drafts a frame that replaces the key's value of one type, on all nodes, by what it is here.
    ///
    /// Writes nothing if the value has the `skipped` write, as it does if a snapshot was taken after that was applied.
    /// The new frame could crash its receivers just as the skipped one does.
    public func draftRepair(of key: DatabaseKey, skipped: Stamp?, _ context: UnsafeMutablePointer<ExecutionContext>) {
        key.key.withView { name in
            let handle = handle(CellPlace(database: key.database, key: name), context)
            guard handle.type == key.type else { return handle.clearEverywhere(key.type) }
            if let skipped, handle.hasWrite(skipped) { return }
            var copies: [KeyCopy] = []
            var position: CellPosition?
            repeat { copies.append(KeyCopy(handle, position: &position)) } while position != nil
            handle.yieldToConcurrentWrites()
            for copy in copies { _ = copy.write(to: handle) }
        }
    }
}

extension KeyHandle {
    /// DEL writes nothing for a value that only other nodes have.
    fileprivate func clearEverywhere(_ type: ValueType) {
        if type != .string {
            let place = CellPlace(database: database, key: name, type: type, part: .whole)
            partitionDraft.flush(partition.collectionToChange(of: place, context))
        } else if slot != nil {
            compose([.clear], keepsEpoch: true)
            noteNeighbours()
        } else {
            _ = partition.pointee.stampForWrite(&context.pointee)
            var record = PlainRecord(place)
            record.clears = true
            append(record)
        }
    }

    fileprivate func hasWrite(_ stamp: Stamp) -> Bool {
        guard let collection = peekCollection()?.collection else { return state.hasPart { $0 == stamp } }
        var isFound = false
        collection.forEachCell { _, entry in
            isFound = isFound || entry.unsettledState?.hasPart { $0 == stamp } ?? (entry.stamp == stamp)
        }
        return isFound
    }
}
