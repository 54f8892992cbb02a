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
    var keptFrom = Stamp.distantFuture
    /// What the sender's keys show beyond its head's versions, of each replica the latest.
    private(set) var seenAhead = VersionVector()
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
        let rule = begin(slice)
        var reader = ByteReader(slice.entries)
        while let entry = reader.stateEntry(databases: partition.pointee.databaseCount) {
            join(entry, rule, slice.context.settleCut, partition, context)
        }
    }

    /// Returns the rule for the slice's cells.
    mutating func begin(_ slice: StateSlice) -> StateJoin {
        settledUpTo = max(settledUpTo, slice.context.settleCut)
        return rule(slice.context)
    }

    mutating func join(
        _ entry: StateEntry, _ rule: StateJoin, _ settleCut: Stamp, _ partition: UnsafeMutablePointer<Partition>,
        _ context: UnsafeMutablePointer<ExecutionContext>
    ) {
        switch entry {
        case .plain(let entry):
            let handle = partition.handle(entry.place, context)
            note(entry.place)
            if !head.context.versions.covers(entry.stamp) { seenAhead.advance(to: entry.stamp) }
            if !takesShortWay(entry, handle, rule) { join(entry.state(settledUpTo: settleCut), handle, rule) }
        case .general(let place, let state):
            let handle = partition.handle(place, context)
            note(place)
            seenAhead.formUnion(state.latestParts { !head.context.versions.covers($0) })
            join(state, handle, rule)
        case .name(let hash):
            if keepsNames, !faults.contains(.joinClearsUnsent) { names.insert(hash) }
        }
    }

    /// Plain cells have come in as a whole collection. `stamps` has the latest of each replica.
    mutating func noteReplaced(cells: Int, stamps: VersionVector) {
        keysChanged += cells
        for stamp in stamps.stamps where !head.context.versions.covers(stamp) { seenAhead.advance(to: stamp) }
    }

    private mutating func note(_ place: CellPlace) {
        if keepsNames { names.insert(StateExport.nameHash(place, salt: head.salt)) }
    }

    /// A plain key that is not here, or is here as it is there: nearly all of them.
    @inline(__always)
    private mutating func takesShortWay(_ entry: PlainEntry, _ handle: KeyHandle, _ rule: StateJoin) -> Bool {
        if let position = handle.slot {
            return position.entry.isSame(as: entry)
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
        for database in 0..<partition.pointee.databaseCount {
            var doubtful: [DatabaseKey] = []
            var keyNames = SharedKeyNames()
            var position: UInt64? = 0
            while let at = position {
                position = partition.pointee.visitCells(database, from: at) { place, slot in
                    if head.leavesAlone(slot.entry) { return keptFrom = min(keptFrom, slot.entry.stamp) }
                    if !names.contains(StateExport.nameHash(place, salt: head.salt)) {
                        doubtful.append(keyNames.key(of: place))
                    }
                }
            }
            joinAbsent(doubtful, partition, context)
        }
    }

    mutating func joinAbsent(
        _ cells: [DatabaseKey], _ partition: UnsafeMutablePointer<Partition>,
        _ context: UnsafeMutablePointer<ExecutionContext>
    ) {
        let rule = rule(head.context)
        for cell in cells { cell.withPlace { join(KeyState(), partition.handle($0, context), rule) } }
    }
}

extension StateHead {
    /// A plain cell that is news to the sender stays, whether the state names it or not.
    func leavesAlone(_ entry: Entry) -> Bool {
        !entry.isUnsettled && !context.covers(entry.stamp) && context.deferred.isEmpty && context.pendingClears.isEmpty
    }
}

extension Entry {
    func isSame(as plain: PlainEntry) -> Bool { !isUnsettled && stamp == plain.stamp }
}

extension KeyHandle {
    /// Puts in a key that is known to be absent.
    fileprivate func insert(_ plain: PlainEntry) {
        announce()
        let entry = partition.pointee.allocate(plain, named: name, access: context.pointee.access.initialWord)
        partition.pointee.insert(entry, table, hash)
    }
}

extension Partition {
    mutating func allocate(_ plain: PlainEntry, named name: ByteView, access: UInt32) -> Entry {
        let isLarge = plain.value.count >= Limits.sharedValueBytesMin
        let isInteger = plain.integer != nil
        let entry = allocate(
            kind: isInteger ? .integer : isLarge ? .shared : .bytes, key: name,
            valueLength: isInteger || isLarge ? 8 : plain.value.count, deadline: plain.deadline, stamp: plain.stamp,
            access: access)
        if let integer = plain.integer {
            entry.integer = integer
        } else if isLarge {
            let block = CountedBlock.copying(plain.value)
            entry.block = block
            ownedBytes += block.footprintBytes
        } else {
            a2_memory_copy(entry.valueAddress, plain.value.start, plain.value.count)
        }
        if plain.isRaw { entry.isRaw = true }
        return entry
    }
}
