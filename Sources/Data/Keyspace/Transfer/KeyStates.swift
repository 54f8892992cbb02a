/// The states of single keys, for anti-entropy between nodes that differ although they have applied the same writes.
///
///     states   = version(1) settleCut(8) entry …     entries as `StateExport` writes them
///
/// Both nodes have the same version vector, so that cannot say which state is newer. The state with the later last
/// record wins, and the caller decides a tie.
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
        writeHead(settleCut: partition.settleCut, into: &out)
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

    /// Stores the states that win, and writes these to `adopted` in the same form. `limit` is as in
    /// `Partition.joinState`. `winsTie` says whether the peer's state wins when both have the same last record.
    public func adopt(
        in partition: UnsafeMutablePointer<Partition>, limit: Stamp = .distantFuture, adopted: inout ByteBuffer,
        _ context: UnsafeMutablePointer<ExecutionContext>,
        winsTie: (CellPlace, _ own: KeyState, _ theirs: KeyState) -> Bool
    ) -> StateJoinOutcome {
        precondition(partition.pointee.draftStamp.isZero, "states arrived while a frame is being drafted")
        guard version == StateExport.version else { return bytes.isEmpty ? .malformed : .unknownVersion(version) }
        let databases = partition.pointee.databaseCount
        var check = self
        var cells = self
        var adoptedCount = 0
        while check.next(databases: databases) != nil {}
        guard check.reader.isValid else { return .malformed }
        if check.reader.latestStamp > limit { return .ahead(check.reader.latestStamp) }
        Self.writeHead(settleCut: settledUpTo, into: &adopted)
        while let (place, theirs) = cells.next(databases: databases) {
            partition.pointee.causal.clock.observe(theirs.modified)
            if partition.pointee.quarantine?.drops(place, modified: theirs.modified) == true { continue }
            Activity.beginKey(place.key, database: place.database)
            defer { Activity.endKey() }
            let handle = partition.handle(place, context)
            let own = handle.state
            if partition.pointee.quarantine?.refuses(theirs, over: own, at: place, in: partition.pointee.index) == true
            {
                continue
            }
            let isTie = theirs.modified == own.modified && theirs != own
            guard isTie ? winsTie(place, own, theirs) : theirs.modified > own.modified else { continue }
            handle.become(theirs)
            partition.pointee.causal.noteSeen(theirs.latestParts { _ in true })
            StateEntry.general(place, theirs).encode(to: &adopted)
            adoptedCount += 1
        }
        partition.pointee.settleTouched(partition.pointee.versions.stamps.max() ?? .zero)
        if adoptedCount > 0 { partition.pointee.digestCache.invalidate() }
        return .joined(keysChanged: adoptedCount)
    }

    /// Replays logged states that `adopt` has stored before. The snapshot may already have further writes to a cell, so
    /// a logged state wins a tie only if it covers all writes of the local one.
    public func replay(
        in partition: UnsafeMutablePointer<Partition>, _ context: UnsafeMutablePointer<ExecutionContext>
    ) -> StateJoinOutcome {
        var adopted = ByteBuffer()
        return adopt(in: partition, adopted: &adopted, context) { _, own, logged in
            logged.latestParts { _ in true }.covers(own.latestParts { _ in true })
        }
    }

    private static func writeHead(settleCut: Stamp, into out: inout ByteBuffer) {
        out.forgetLastPlace()
        out.append(StateExport.version)
        out.append(littleEndian: settleCut.rawValue)
    }
}
