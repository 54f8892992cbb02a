/// A key's fingerprint covers its database, name, visible value and deadline, but not its encoding or history.
import A2Base
import A2CRDT

extension KeyHandle {
    /// Corrupts the visible value without replicating the change. Returns false for a missing key.
    public func corrupt() -> Bool {
        partition.pointee.corrupt(database: database, key: name, &context.pointee)
    }

    /// The same as `fingerprint`, without a read from the tier. Nil unless the handle's key is cold, and the tier has
    /// hashed it with the same secret `key`.
    public func coldFingerprint(key: (UInt64, UInt64)) -> UInt128? {
        guard partition.pointee.coldBytes > 0, let store = partition.pointee.coldStore, store.fingerprintKey == key,
            let entry = shownEntry, entry.isCold
        else { return nil }
        return Stub(entry).fingerprint
    }

    /// The fingerprint of this handle's key, hashed with the secret `key`; nil for a missing key.
    public func fingerprint(key: (UInt64, UInt64)) -> UInt128? {
        if let collection = peekCollection() {
            var sum: UInt128 = 0
            var position: CellPosition? = CellPosition()
            while let at = position { position = collection.addFingerprints(from: at, key: key, to: &sum) }
            return sum
        }
        var fingerprint = Fingerprint(key: key)
        fingerprint.combine(UInt64(database))
        fingerprint.combine(UInt64(name.count))
        fingerprint.combine(name)
        guard let bytes = bytes(of: peek()) else { return nil }
        fingerprint.combine(UInt64(bytes.count))
        fingerprint.combine(bytes)
        fingerprint.combine(UInt64(bitPattern: deadlineMilliseconds ?? -1))
        return fingerprint.finish()
    }
}

extension CollectionHandle {
    /// Adds the fingerprints of some cells, from `position` on, to `sum`. Returns the position of the next cells, or
    /// nil after the last.
    public func addFingerprints(from position: CellPosition, key clusterKey: (UInt64, UInt64), to sum: inout UInt128)
        -> CellPosition?
    {
        let now = key.nowMilliseconds
        return collection.visitCells(from: position, &key.partition.pointee.ownedBytes) { place, entry in
            sum &+= entry.fingerprint(place, at: now, key: clusterKey) ?? 0
        }
    }
}
