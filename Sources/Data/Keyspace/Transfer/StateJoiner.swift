/// Joins one state into a partition, key by key.
import A2Base
import A2CIntrinsics
import A2CRDT

struct StateJoiner {
    let head: StateHead
    /// The local causal context before the join.
    let known: StateContext
    private(set) var keysChanged = 0
    /// The highest settle cut of the slices joined so far. Their cells may have been settled up to it.
    private(set) var settledUpTo = Stamp.zero
    /// The lowest stamp among the local keys that the join left unchanged, although they differ from the sender's. The
    /// sender may have removed writes that never arrived here, and the key shows no trace of that.
    var keptFrom = Stamp.distantFuture
    /// Per replica, the latest write in the sender's keys beyond its head's version vector.
    private(set) var seenAhead = VersionVector()
    /// Whether this partition may adopt the sender's stable cut and settle cut after the join.
    private(set) var raisesCut = false

    /// The sender's cells; filled only if `keepsNames`.
    private var names: StateNames
    private let keepsNames: Bool
    var partition: UnsafeMutablePointer<Partition>
    var context: UnsafeMutablePointer<ExecutionContext>
    private let faults: Faults
    /// This partition had no deferred removals and no pending clears before the join, so the fast path may apply.
    private let isUnhindered: Bool
    /// The writes that this node has skipped and not yet repaired, and that the sender may have applied.
    private let skipped: [UnrepairedWrite]

    /// Joins a state as one step, with the partition locked throughout. `joinCells` is called unless the state is refused or
    /// has nothing new.
    static func join(
        _ document: StateDocument, limit: Stamp, keepsNames: Bool, _ partition: UnsafeMutablePointer<Partition>,
        _ context: UnsafeMutablePointer<ExecutionContext>, joinCells: (inout StateJoiner) -> Void
    ) -> StateJoinOutcome {
        precondition(partition.pointee.draftStamp.isZero, "a state arrived while a frame is being drafted")
        let known = partition.pointee.causal.stateContext
        // These writes predate the first contact with their replica, so the local cut does not account for them.
        let meetsUnknownReplica = document.earliestParts.contains { $0 <= known.settleCut && !known.knows($0.replica) }
        if document.latestStamp > limit { return .ahead(document.latestStamp) }
        // No later local write may be stamped at or below the sender's cut.
        partition.pointee.causal.clock.observe(document.latestWrite)
        if known.hasApplied(document.head.context) { return .joined(keysChanged: 0) }
        if meetsUnknownReplica { partition.pointee.causal.postponeSettling() }
        var joiner = StateJoiner(
            head: document.head, known: known, keepsNames: keepsNames, partition: partition, context: context)
        joinCells(&joiner)
        joiner.finish(latestWrite: document.latestWrite)
        return .joined(keysChanged: joiner.keysChanged)
    }

    /// Call after the last cell.
    func finish(latestWrite: Stamp) {
        partition.pointee.settleTouched(latestWrite)
        // A state does not list the keys that its sender has removed, so assume that its latest write was a remove.
        partition.pointee.resurrectedKeys.noteRemoval(head.context.versions.stamps.max() ?? .zero)
        partition.pointee.resurrectedKeys.noteKept(from: keptFrom)
        partition.pointee.causal.advance(over: self)
        if !partition.pointee.isStandalone {
            partition.pointee.deletions.settle(settledUpTo)
            DeletionJudge(partition).judge(joined: head, known: known)
        }
        partition.pointee.digestCache.invalidate()
        partition.pointee.settleWhatIsStable(&context.pointee)
    }

    init(
        head: StateHead, known: StateContext, keepsNames: Bool, partition: UnsafeMutablePointer<Partition>,
        context: UnsafeMutablePointer<ExecutionContext>
    ) {
        self.partition = partition
        self.context = context
        faults = partition.pointee.faults
        var head = head
        if faults.contains(.joinForgetsPending) {
            head.context.deferred = Deferred()
            head.context.pendingClears = PendingClears()
        }
        var raised = known
        if faults.contains(.joinRaisesEarly) { raised.versions.formUnion(head.context.versions) }
        self.head = head
        self.known = raised
        self.keepsNames = keepsNames
        names = StateNames(salt: head.salt)
        isUnhindered = known.deferred.isEmpty && known.pendingClears.isEmpty
        let unrepaired = partition.pointee.quarantine?.unrepairedWrites(in: partition.pointee.index) ?? []
        skipped = unrepaired.filter { [head] in known.covers($0.stamp) && head.context.covers($0.stamp) }
        raisesCut = mayRaiseCut(to: head, known)
    }

    /// Whether this partition may adopt the sender's cuts after the join. It may not if a replica unknown to the sender
    /// has writes at or before the sender's stable cut, either here or possibly in flight.
    private func mayRaiseCut(to head: StateHead, _ known: StateContext) -> Bool {
        let unknownReplicas = known.versions.stamps.filter { !head.context.knows($0.replica) }
        if unknownReplicas.isEmpty { return true }
        let limit = head.cut
        for unknown in unknownReplicas where unknown.replica != partition.pointee.replica {
            if known.coverage(of: unknown.replica).asCut < limit.asCut { return false }
        }
        func isUnknown(_ stamp: Stamp) -> Bool {
            stamp <= limit && unknownReplicas.contains { $0.replica == stamp.replica }
        }
        var hasUnknown = false
        for database in 0..<partition.pointee.databaseCount {
            var position: UInt64? = 0
            while let at = position, !hasUnknown {
                position = partition.pointee.visitCells(database, from: at) { _, entry in
                    if let state = entry.unsettledState {
                        hasUnknown = hasUnknown || state.hasPart(isUnknown)
                    } else {
                        hasUnknown = hasUnknown || isUnknown(entry.stamp)
                    }
                }
            }
        }
        return !hasUnknown
    }

    private func rule(_ context: StateContext) -> StateJoin {
        var here = known
        var there = context
        there.deferred = head.context.deferred
        there.pendingClears = head.context.pendingClears
        if faults.contains(.joinIgnoresPast) {
            here.settleCut = .zero
            there.settleCut = .zero
        }
        return StateJoin(here: here, there: there)
    }

    // MARK: keys that the sender has

    mutating func join(_ slice: StateSlice) {
        let rule = begin(slice)
        var reader = ByteReader(slice.entries)
        while let entry = reader.stateEntry(databases: partition.pointee.databaseCount) {
            join(entry, rule, slice.context.settleCut)
            if !keepsNames, rule.isDominated, case .plain(let field) = entry, field.place.type == .hash {
                loadFields(after: field, &reader)
            }
        }
    }

    /// Appends the next fields of a new small hash to its block in one step. The partition was empty, so they are new.
    private mutating func loadFields(after first: PlainEntry, _ reader: inout ByteReader) {
        guard !partition.pointee.isListenedTo(first.place.database, first.place.key, &context.pointee),
            let collection = partition.pointee.findCollection(of: first.place),
            collection.pointee.storage.packed.isSmall,
            collection.pointee.storage.packed.count == 1,
            collection.pointee.storage.looseCount == (collection.marksCell == nil ? 0 : 1)
        else { return }
        var stamp = first.stamp
        var grownBytes = 0
        collection.changePacked(&grownBytes) {
            $0.named.appendFields(from: &reader) { field in
                keysChanged += 1
                guard exchange(&stamp, with: field.stamp) != field.stamp else { return }
                if !head.context.versions.covers(stamp) { seenAhead.advance(to: stamp) }
                partition.pointee.resurrectedKeys.noteInsert(stamp)
            }
        }
        partition.pointee.ownedBytes += grownBytes
    }

    /// Starts joining a slice, and returns the merge rule for its cells.
    mutating func begin(_ slice: StateSlice) -> StateJoin {
        settledUpTo = max(settledUpTo, slice.context.settleCut)
        return rule(slice.context)
    }

    mutating func join(_ entry: StateEntry, _ rule: StateJoin, _ settleCut: Stamp) {
        defer { Activity.endKey() }
        switch entry {
        case .plain(let entry):
            guard begin(entry.place, modified: entry.stamp) else { return }
            if !head.context.versions.covers(entry.stamp) { seenAhead.advance(to: entry.stamp) }
            if skipped.contains(where: { $0.stamp == entry.stamp }) {
                return join(entry.state(settledUpTo: settleCut), partition.handle(entry.place, context), rule)
            }
            let collection = entry.place.isInCollection ? partition.collectionToChange(of: entry.place, context) : nil
            if let collection, joinsPacked(entry, collection, rule) { return }
            let handle =
                collection.map { partition.handle(entry.place, in: $0, context) }
                ?? partition.handle(entry.place, context)
            if !joinsOnFastPath(entry, handle, rule) { join(entry.state(settledUpTo: settleCut), handle, rule) }
        case .general(let place, let state):
            guard begin(place, modified: state.modified) else { return }
            let handle = partition.handle(place, context)
            seenAhead.formUnion(state.latestParts { !head.context.versions.covers($0) })
            join(unraised(state), handle, rule)
        case .name(let hash):
            // The sender has this cell but omitted it. Without its name, `joinAbsent` would treat it as deleted.
            if keepsNames, !faults.contains(.joinClearsUnsent) { names.insert(hash: hash) }
        }
    }

    /// Undoes the sender's raising of a cell's stamp, which it does for all cells in its range of `ResurrectedKeys`.
    /// Storing the raised stamp in each cell would take three times the sender's memory until the stamp is stable, so
    /// the local `ResurrectedKeys` records it instead.
    private func unraised(_ state: KeyState) -> KeyState {
        guard !partition.pointee.isStandalone, state.modified > partition.pointee.settleCut, let plain = state.unraised
        else { return state }
        partition.pointee.resurrectedKeys.noteReturn(plain.modified, after: state.modified)
        return plain
    }

    /// Notes plain cells installed as a whole collection. `stamps` has the latest of each replica.
    mutating func noteReplaced(cells: Int, stamps: VersionVector) {
        keysChanged += cells
        for stamp in stamps.stamps where !head.context.versions.covers(stamp) { seenAhead.advance(to: stamp) }
    }

    /// Notes the cell's name before it is joined. Returns false if the quarantine drops its key.
    private mutating func begin(_ place: CellPlace, modified: Stamp) -> Bool {
        if keepsNames { names.insert(place) }
        if partition.pointee.quarantine?.drops(place, modified: modified) == true { return false }
        Activity.beginKey(place.key, database: place.database)
        trapOnPoison(in: place.key, .nameInState)
        return true
    }

    /// The fast path for nearly all keys: a plain key that is absent or identical here. Returns false if the general
    /// join is needed.
    @inline(__always)
    private mutating func joinsOnFastPath(_ entry: PlainEntry, _ handle: KeyHandle, _ rule: StateJoin) -> Bool {
        if let position = handle.slotOrStub {
            return position.entry.isSame(as: entry)
        }
        return joinsAbsent(entry, rule) {
            handle.insert(entry)
            return true
        }
    }

    /// The fast path for an element of a packed collection, which stays packed. Returns false if it does not apply.
    private mutating func joinsPacked(
        _ entry: PlainEntry, _ collection: UnsafeMutablePointer<Collection>, _ rule: StateJoin
    ) -> Bool {
        guard let element = PackedElement(entry.place.element, in: collection, partition) else { return false }
        if let stamp = element.stamp { return stamp == entry.stamp }
        let context = context
        return joinsAbsent(entry, rule) {
            guard let cell = PackedCell(entry), element.put(cell) else { return false }
            element.announce(isThere: true, context)
            return true
        }
    }

    @inline(__always)
    private mutating func joinsAbsent(_ entry: PlainEntry, _ rule: StateJoin, insert: () -> Bool) -> Bool {
        if !rule.isDominated {
            guard isUnhindered else { return false }
            // This node has seen the write but lacks the cell, so the cell was removed here.
            if known.covers(entry.stamp) { return true }
        }
        guard insert() else { return false }
        keysChanged += 1
        return true
    }

    private mutating func join(_ theirs: KeyState, _ handle: KeyHandle, _ rule: StateJoin) {
        var mine = handle.state
        var theirs = theirs
        if faults.contains(.joinIgnoresPast) {
            mine = mine.named()
            theirs = theirs.named()
        }
        var joined = mine
        let cell = DatabaseKey(handle.place)
        if let write = skipped.first(where: { $0.explains(theirs, over: mine, at: cell, known: known) }) {
            probe("a skipped write is left out of a state")
            let culprit = Culprit.write(partition: partition.pointee.index, stamp: write.stamp)
            partition.pointee.quarantine?.requireRepair(of: Quarantine.Target(cell), for: culprit)
            rule.join(&joined, theirs, of: cell, without: skipped.map(\.stamp))
        } else {
            rule.join(&joined, theirs, of: cell)
        }
        guard joined != mine else {
            if joined != theirs, !mine.isBlank { keptFrom = min(keptFrom, mine.modified) }
            return
        }
        if !mine.isBlank, joined.modified <= mine.modified {
            // Changed by a removal: raise its stamp, or state transfer would omit it for a peer lacking the removal.
            joined.raiseModified(to: rule.there.versions.stamps.max() ?? .zero)
        }
        handle.become(joined)
        keysChanged += 1
    }

    // MARK: keys that the sender lacks

    mutating func joinAbsent() {
        guard keepsNames, !faults.contains(.joinKeepsAbsent) else { return }
        for database in 0..<partition.pointee.databaseCount {
            var doubtful: [DatabaseKey] = []
            var keyNames = SharedKeyNames()
            var position: UInt64? = 0
            while let at = position {
                position = partition.pointee.visitCells(database, from: at) { place, entry in
                    if head.leavesAlone(entry) {
                        keptFrom = min(keptFrom, entry.stamp)
                        return
                    }
                    if !names.contains(place) { doubtful.append(keyNames.key(of: place)) }
                }
            }
            joinAbsent(doubtful)
        }
    }

    mutating func joinAbsent(_ cells: [DatabaseKey]) {
        let rule = rule(head.context)
        for cell in cells { cell.withPlace { join(KeyState(), partition.handle($0, context), rule) } }
    }
}

extension StateHead {
    /// Whether the join cannot remove this local cell, even if the state does not list it: the cell is one write that
    /// the sender has not seen, and the sender has no pending removes.
    func leavesAlone(_ entry: Entry) -> Bool {
        !entry.isUnsettled && !context.covers(entry.stamp) && context.deferred.isEmpty && context.pendingClears.isEmpty
    }
}

extension Entry {
    func isSame(as plain: PlainEntry) -> Bool {
        stamp == plain.stamp && (kind == .cold ? isColdAndPlain : !isUnsettled)
    }
}

extension KeyHandle {
    /// Inserts a key that is known to be absent.
    fileprivate func insert(_ plain: PlainEntry) {
        announce()
        let entry = plain.allocate(named: name, access: context.pointee.access.initialWord, in: &partition.pointee)
        partition.pointee.insert(entry, table, hash)
    }
}

extension PlainEntry {
    func allocate(named name: ByteView, access: UInt32, in partition: inout Partition) -> Entry {
        let isLarge = value.count >= Limits.sharedValueBytesMin
        let isInteger = integer != nil
        let entry = partition.allocate(
            kind: isInteger ? .integer : isLarge ? .shared : .bytes, key: name,
            valueLength: isInteger || isLarge ? 8 : value.count, deadline: deadline, stamp: stamp,
            access: access)
        if let integer {
            entry.integer = integer
        } else if isLarge {
            let block = CountedBlock.copying(value)
            entry.block = block
            partition.ownedBytes += block.footprintBytes
        } else {
            a2_memory_copy(entry.valueAddress, value.start, value.count)
        }
        if isRaw { entry.isRaw = true }
        return entry
    }
}
