/// The states of single keys, for anti-entropy between nodes that differ although they have applied the same writes.
///
///     states   = version(1) settleCut(8) entry …     entries as `StateExport` writes them
///
/// Version vectors cannot decide here. The state with the later last record wins, and on a tie the one with the larger
/// fingerprint, so both sides converge.
import A2Base
import A2CRDT

public struct KeyStates {
    private let bytes: ByteView
    private let version: UInt8
    private let settledUpTo: Stamp
    private var reader: ByteReader

    public init(_ bytes: ByteView) {
        self.bytes = bytes
        reader = ByteReader(bytes)
        version = reader.byte()
        if version != StateExport.version { reader.fail() }
        settledUpTo = reader.stamp()
    }

    /// Writes the states of keys. Missing keys are omitted, so a peer that has them keeps them.
    public static func write(
        _ keys: [(database: Int, name: [UInt8])], of partition: borrowing Partition, into out: inout ByteBuffer
    ) {
        out.forgetLastPlace()
        out.append(StateExport.version)
        out.append(littleEndian: partition.settleCut.rawValue)
        for (database, name) in keys where database >= 0 && database < partition.databaseCount {
            name.withView { name in
                _ = partition.values(database, name, partition.hash(of: name)).first { entry in
                    if entry.isCold {
                        entry.forEachColdCell(database: database, in: partition.pages.coldStore) {
                            $1.export($0, to: &out)
                        }
                    } else if entry.kind == .collection {
                        entry.forEachCell(database: database) { $1.export($0, to: &out) }
                    } else {
                        entry.export(CellPlace(database: database, key: name), to: &out)
                    }
                    return false
                }
            }
        }
    }

    /// The next cell; nil after the last one, and if the bytes are malformed.
    public mutating func next(databases: Int = Limits.storedDatabases) -> (place: CellPlace, state: KeyState)? {
        guard reader.isValid, !reader.isAtEnd else { return nil }
        switch reader.stateEntry(databases: databases) {
        case .plain(let entry): return (entry.place, entry.state(settledUpTo: settledUpTo))
        case .general(let place, let state): return (place, state)
        case .name, nil:
            reader.fail()
            return nil
        }
    }

    /// Stores the states that win. `limit`: as in `Partition.joinState`.
    public func adopt(
        in partition: UnsafeMutablePointer<Partition>, limit: Stamp = .distantFuture, key: (UInt64, UInt64),
        _ context: UnsafeMutablePointer<ExecutionContext>
    ) -> StateJoinOutcome {
        precondition(partition.pointee.draftStamp.isZero, "states arrived while a frame is being drafted")
        guard version == StateExport.version else { return bytes.isEmpty ? .malformed : .unknownVersion(version) }
        let databases = partition.pointee.databaseCount
        var check = self
        var cells = self
        var adopted = 0
        while check.next(databases: databases) != nil {}
        guard check.reader.isValid else { return .malformed }
        if check.reader.latestStamp > limit { return .ahead(check.reader.latestStamp) }
        while let (place, theirs) = cells.next(databases: databases) {
            partition.pointee.causal.clock.observe(theirs.modified)
            let handle = partition.handle(place, context)
            guard theirs.wins(against: handle.state, at: place, key) else { continue }
            handle.become(theirs)
            partition.pointee.causal.noteSeen(theirs.latestParts { _ in true })
            adopted += 1
        }
        partition.pointee.settleTouched(partition.pointee.versions.stamps.max() ?? .zero)
        if adopted > 0 { partition.pointee.digestCache.invalidate() }
        return .joined(keysChanged: adopted)
    }
}

extension KeyState {
    fileprivate func wins(against other: KeyState, at place: CellPlace, _ key: (UInt64, UInt64)) -> Bool {
        if modified != other.modified { return modified > other.modified }
        let own = fingerprint(place, at: .min, key: key) ?? 0
        let others = other.fingerprint(place, at: .min, key: key) ?? 0
        if own != others { return own > others }
        // States that look the same now may differ once a deadline has passed.
        var ownBytes = ByteBuffer()
        var otherBytes = ByteBuffer()
        named().encode(to: &ownBytes)
        other.named().encode(to: &otherBytes)
        return otherBytes.view < ownBytes.view
    }
}
