/// One state on its way into a partition, key by key.
import Base
import CIntrinsics
import CRDT

struct StateJoiner {
    let head: StateHead
    /// What was known here before.
    let known: StateContext
    private(set) var keysChanged = 0
    /// The highest cut that anything joined may have been settled at.
    private(set) var settledUpTo = Stamp.zero
    /// The lowest stamp of a key that stays as it is here although the sender has it otherwise. What the sender removed
    /// of it may never have come here, and nothing of the key tells of that.
    private(set) var keptFrom = Stamp.distantFuture
    /// What the sender's keys show beyond its head's versions, of each replica the latest.
    private(set) var seenAhead = Versions()
    /// The sender's cuts hold here too, once this is done.
    var raisesCut = false

    /// Salted hashes of the names the sender has; nothing is kept where nothing was here. Looked up, never iterated.
    private var names: Set<UInt64> = []
    private let keepsNames: Bool
    private let faults: Faults
    /// Nothing has been removed ahead of its coming, on either side.
    private let isUnhindered: Bool

    init(_ head: StateHead, _ known: StateContext, keepsNames: Bool, faults: Faults) {
        var head = head
        if faults.contains(.joinForgetsPending) {
            head.context.deferred = Deferred()
            head.context.pendingClears = PendingClears()
        }
        var known = known
        if faults.contains(.joinRaisesEarly) { known.versions.formUnion(head.context.versions) }
        self.head = head
        self.known = known
        self.keepsNames = keepsNames
        self.faults = faults
        isUnhindered = known.deferred.isEmpty && known.pendingClears.isEmpty
    }

    private func rule(_ context: StateContext) -> StateJoin {
        var (here, there) = (known, context)
        there.deferred = head.context.deferred
        there.pendingClears = head.context.pendingClears
        if faults.contains(.joinIgnoresPast) {
            here.settleCut = .zero
            there.settleCut = .zero
        }
        return StateJoin(here: here, there: there)
    }

    // MARK: what the sender has

    mutating func join(
        _ slice: StateSlice, _ partition: UnsafeMutablePointer<Partition>,
        _ context: UnsafeMutablePointer<ExecutionContext>
    ) {
        let rule = rule(slice.context)
        settledUpTo = max(settledUpTo, slice.context.settleCut)
        var reader = ByteReader(slice.entries)
        while let entry = reader.stateEntry(databases: partition.pointee.databaseCount) {
            switch entry {
            case .plain(let entry):
                let handle = partition.handle(entry.place, context)
                note(entry.place)
                if !head.context.versions.covers(entry.stamp) { seenAhead.advance(to: entry.stamp) }
                if !takesShortWay(entry, handle, rule) {
                    join(entry.state(settledUpTo: slice.context.settleCut), handle, rule)
                }
            case .general(let place, let state):
                let handle = partition.handle(place, context)
                note(place)
                seenAhead.formUnion(state.latestParts { !head.context.versions.covers($0) })
                join(state, handle, rule)
            case .name(let hash):
                if keepsNames, !faults.contains(.joinClearsUnsent) { names.insert(hash) }
            }
        }
    }

    @inline(__always)
    private mutating func note(_ place: CellPlace) {
        if keepsNames { names.insert(StateExport.nameHash(place, salt: head.salt)) }
    }

    /// A plain key that is not here, or is here as it is there: nearly all of them.
    @inline(__always)
    private mutating func takesShortWay(_ entry: PlainEntry, _ handle: KeyHandle, _ rule: StateJoin) -> Bool {
        if let position = handle.slot {
            return !position.entry.isUnsettled && position.entry.stamp == entry.stamp
        }
        if !rule.isDominated {
            guard isUnhindered else { return false }
            // Seen, and gone: it was removed here.
            if known.covers(entry.stamp) { return true }
        }
        handle.insert(entry)
        keysChanged += 1
        return true
    }

    private mutating func join(_ theirs: KeyState, _ handle: KeyHandle, _ rule: StateJoin) {
        var mine = handle.partition.pointee.state(of: handle)
        var theirs = theirs
        if faults.contains(.joinIgnoresPast) { (mine, theirs) = (mine.named(), theirs.named()) }
        var joined = mine
        rule.join(&joined, theirs, of: DatabaseKey(handle.place))
        guard joined != mine else {
            if joined != theirs, !mine.isBlank { keptFrom = min(keptFrom, mine.modified) }
            return
        }
        if !mine.isBlank, joined.modified <= mine.modified {
            // It changed by what is gone, and a peer that does not know that yet must not take it for known.
            joined.raiseModified(to: rule.there.versions.stamps.max() ?? .zero)
        }
        handle.become(joined)
        keysChanged += 1
    }

    // MARK: what the sender does not have

    mutating func joinAbsent(
        _ partition: UnsafeMutablePointer<Partition>, _ context: UnsafeMutablePointer<ExecutionContext>
    ) {
        guard keepsNames, !faults.contains(.joinKeepsAbsent) else { return }
        let rule = rule(head.context)
        let isHindered = !head.context.deferred.isEmpty || !head.context.pendingClears.isEmpty
        for database in 0..<partition.pointee.databaseCount {
            var doubtful: [DatabaseKey] = []
            var position: UInt64? = 0
            while let at = position {
                position = partition.pointee.visitCells(database, from: at) { place, slot in
                    let entry = slot.entry
                    // What is plain and news to the sender stays.
                    if !isHindered, !entry.isUnsettled, !rule.there.covers(entry.stamp) {
                        keptFrom = min(keptFrom, entry.stamp)
                        return
                    }
                    if !names.contains(StateExport.nameHash(place, salt: head.salt)) {
                        doubtful.append(DatabaseKey(place))
                    }
                }
            }
            for key in doubtful {
                key.withPlace { join(KeyState(), partition.handle($0, context), rule) }
            }
        }
    }
}

extension KeyHandle {
    /// Puts in a key that is known to be absent.
    @inline(__always)
    fileprivate func insert(_ plain: PlainEntry) {
        announce()
        let isLarge = plain.value.count >= Limits.sharedValueBytesMin
        let isInteger = plain.integer != nil
        let entry = partition.pointee.allocate(
            kind: isInteger ? .integer : isLarge ? .shared : .bytes, key: name,
            valueLength: isInteger || isLarge ? 8 : plain.value.count, deadline: plain.deadline, stamp: plain.stamp,
            access: context.pointee.access.initialWord)
        if let integer = plain.integer {
            entry.integer = integer
        } else if isLarge {
            let block = CountedBlock.copying(plain.value)
            entry.block = block
            partition.pointee.ownedBytes += block.footprintBytes
        } else {
            a2_memory_copy(entry.valueAddress, plain.value.start, plain.value.count)
        }
        if plain.isRaw { entry.isRaw = true }
        partition.pointee.insert(entry, table, hash)
    }
}
