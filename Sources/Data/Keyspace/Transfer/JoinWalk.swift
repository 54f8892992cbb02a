/// Joins a large state incrementally, without blocking clients.
///
/// The walk changes nothing visible. In slices it finds the cells that differ and stages new collections. The final
/// step joins those cells with `StateJoiner` and installs the collections. The join is thus atomic for readers and in
/// the log, and the final step's cost is proportional to the difference.
///
/// Client writes between slices are safe: a state that adds nothing to a cell adds nothing to a later version of it.
import A2Base
import A2CRDT

public final class JoinWalk {
    private enum Phase {
        case beginning
        /// Looks for local cells that the state lacks.
        case ownCells(CellCursor)
        /// Looks for cells of the state that are missing or different here.
        case theirCells(StatePlace)
        case done
    }

    private let state: ByteView
    private let document: StateDocument
    private let partition: UnsafeMutablePointer<Partition>
    private let names: StateNames
    /// The state's cell count for each of its large collections. Never iterated, so the dictionary's order does not
    /// matter.
    private let sizes: [DatabaseKey: Int]
    private let largeCellsMin: Int

    private var phase = Phase.beginning
    private var known = StateContext(versions: VersionVector())
    private var keptFrom = Stamp.distantFuture
    /// The partition's clock when the walk began. Clients' writes during the walk have later stamps.
    private var start = Stamp.zero
    /// The differences found so far in strings and small collections.
    private var differences = JoinDifferences()
    /// The differing strings whose values are in the tier. `finish` loads them.
    public private(set) var coldStrings: ColdRequest
    private var keyNames = SharedKeyNames()
    private var collections: [DatabaseKey: JoinedCollection] = [:]
    /// Caches the last lookup, because the cells of a collection are consecutive.
    private var recent: (key: DatabaseKey, collection: JoinedCollection?)?

    /// The memory that the name hashes and the differences take so far. After each step the caller requests a grant for
    /// it.
    public private(set) var workingBytes: Int

    /// An upper bound of `workingBytes` before the first step. It reads the whole state.
    public static func workingBytes(toParse state: ByteView, databases: Int) -> Int {
        let mark = (try? StateReader(state)).map { StateNames.pairMark(salt: $0.head.salt) }
        var cellCount = 0
        var hashCount = 0
        var hashesPerCell = 1
        _ = try? StateDocument(state, databases: databases) { entry in
            switch entry {
            case .name(let hash) where hash == mark: hashesPerCell = 2
            case .name: hashCount += 1
            case .plain, .general: cellCount += 1
            }
        }
        return (cellCount + hashCount / hashesPerCell) * bytesPerName
    }

    /// The memory for each name hash. It allows for the two tables that the set has while it grows.
    private static var bytesPerName: Int { 32 }

    /// Parses the state, which needs no partition lock. The bytes must outlive the walk. Nil if they are malformed.
    public init?(
        _ state: ByteView, for partition: UnsafeMutablePointer<Partition>, largeCellsMin: Int,
        readAheadBytesMax: Int = .max
    ) {
        guard let salt = (try? StateReader(state))?.head.salt else { return nil }
        var names = StateNames(salt: salt)
        var sizes: [DatabaseKey: Int] = [:]
        var run: (place: CellPlace, count: Int)?
        func endRun() {
            if let run, run.count >= largeCellsMin, let key = DatabaseKey(run.place).collection {
                sizes[key] = run.count
            }
        }
        func note(_ place: CellPlace) {
            names.insert(place)
            if run?.place.isOfOneValue(with: place) != true {
                endRun()
                run = (place, 0)
            }
            run?.count += 1
        }
        let document = try? StateDocument(state, databases: partition.pointee.databaseCount) { entry in
            switch entry {
            case .plain(let entry): note(entry.place)
            case .general(let place, _): note(place)
            case .name(let hash): names.insert(hash: hash)
            }
        }
        endRun()
        guard let document else { return nil }
        self.state = state
        self.document = document
        self.names = names
        workingBytes = names.count * Self.bytesPerName
        self.sizes = sizes
        self.partition = partition
        self.largeCellsMin = largeCellsMin
        coldStrings = ColdRequest(bytesMax: readAheadBytesMax)
    }

    public var latestStamp: Stamp { document.latestStamp }

    /// Runs one slice, with the partition locked. Returns whether only `finish` is left.
    public func step(cellsMax: Int, _ context: UnsafeMutablePointer<ExecutionContext>) -> Bool {
        defer { partition.pointee.closeEmptyDraft() }
        switch phase {
        case .beginning:
            known = partition.pointee.causal.stateContext
            start = Stamp(tick: partition.pointee.causal.clock.tick, replica: partition.pointee.replica)
            phase = known.hasApplied(document.head.context) ? .done : .ownCells(CellCursor())
        case .ownCells(var cursor):
            var left = cellsMax
            while left > 0, !cursor.isAtEnd(partition) {
                left -= 1
                cursor.step(partition, reads: { !$0.isColdAndPlain }) { place, entry in
                    left -= 1
                    look(atOwn: entry, place)
                }
            }
            phase = cursor.isAtEnd(partition) ? .theirCells(StatePlace(slice: 0, offset: 0)) : .ownCells(cursor)
        case .theirCells(let place):
            phase = place.slice < document.slices.count ? .theirCells(look(from: place, cellsMax, context)) : .done
        case .done: return true
        }
        return false
    }

    private func look(atOwn entry: Entry, _ place: CellPlace) {
        if document.head.leavesAlone(entry) {
            keptFrom = min(keptFrom, entry.stamp)
            return
        }
        if names.contains(place) { return }
        if entry.isCold { coldStrings.add(entry) }
        workingBytes += JoinDifferences.bytes(ofAbsent: place)
        guard let collection = collection(of: place) else { return differences.absent.append(keyNames.key(of: place)) }
        collection.noteAbsent(entry, place, document.head.context)
    }

    /// Compares up to `cellsMax` of the state's cells, from `start` on, with the local ones, and notes or stages those
    /// that differ. Returns the position at which to resume.
    private func look(
        from start: StatePlace, _ cellsMax: Int, _ context: UnsafeMutablePointer<ExecutionContext>
    ) -> StatePlace {
        let slice = document.slices[start.slice]
        var reader = ByteReader(slice.entries, offset: start.offset, bookmark: start.bookmark)
        var place = start
        for _ in 0..<cellsMax {
            switch reader.stateEntry(databases: partition.pointee.databaseCount) {
            case nil: return StatePlace(slice: start.slice + 1, offset: 0)
            case .name: break
            case .general(let cell, _):
                differences.entries.append(place)
                noteDifference(at: cell)
            case .plain(let plain):
                var isSame = false
                var isReplaced = false
                var isThere = false
                partition.pointee.withEntry(at: plain.place, needsText: false) { own in
                    isSame = own?.isSame(as: plain) == true
                    isReplaced = replaces(plain, own, slice)
                    isThere = own != nil
                }
                if isSame { break }
                noteDifference(at: plain.place)
                let isStaged =
                    isReplaced
                    && collection(of: plain.place)?.stage(plain, at: place, replaces: isThere, context) == true
                if !isStaged { differences.entries.append(place) }
            }
            place.offset = reader.offset
            place.bookmark = reader.bookmark
        }
        return place
    }

    private func noteDifference(at place: CellPlace) {
        workingBytes += JoinDifferences.bytesPerEntry
        if !place.isInCollection { coldStrings.add(place.key, database: place.database, need: .whole, in: partition) }
    }

    /// Whether joining the sender's cell `plain` with the local cell `own` gives exactly the sender's cell.
    private func replaces(_ plain: PlainEntry, _ own: Entry?, _ slice: StateSlice) -> Bool {
        if known.covers(plain.stamp) { return false }
        guard let own else { return true }
        return own.isSeen(by: document.head.context)
            && plain.stamp > max(own.stamp, known.settleCut, slice.context.settleCut)
    }

    /// The walk's findings for the large collection that contains this cell, created on first use. Nil for a string, a
    /// quota, lifetime marks, and a collection that is small on both sides.
    private func collection(of place: CellPlace) -> JoinedCollection? {
        guard place.isInCollection, place.part == .element, !place.type.rules.limitsWrites else { return nil }
        // A staged collection would bypass the quarantine.
        guard partition.pointee.quarantine == nil else { return nil }
        if let recent, recent.key.withPlace({ $0.isOfOneValue(with: place) }) { return recent.collection }
        let key = DatabaseKey(CellPlace(database: place.database, key: place.key, type: place.type, part: .whole))
        let ownCount = partition.pointee.findCollection(of: place)?.pointee.storage.count ?? 0
        if collections[key] == nil, sizes[key] != nil || ownCount >= largeCellsMin {
            collections[key] = JoinedCollection(key, cellsExpected: sizes[key] ?? 0, in: partition)
        }
        recent = (key, collections[key])
        return recent?.collection
    }

    // MARK: the last step, with the partition locked

    /// How many cells `finish` would join one by one.
    public var cellsLeft: Int {
        collections.values.reduce(differences.count) { $0 + ($1.isReplaceable ? 0 : $1.differences.count) }
    }

    /// Completes the join; `limit` and the result are as in `Partition.joinState`. Falls back to that full join if the
    /// walk is unfinished, or anything but local client writes has changed the partition meanwhile.
    public func finish(limit: Stamp, _ context: UnsafeMutablePointer<ExecutionContext>) -> StateJoinOutcome {
        guard isValid else {
            differences = JoinDifferences()
            return partition.pointee.joinState(state, limit: limit, &context.pointee)
        }
        return StateJoiner.join(document, limit: limit, keepsNames: false, partition, context) {
            joinDifferences(&$0, context)
        }
    }

    /// Whether the walk is done, and only this node's clients have written meanwhile.
    private var isValid: Bool {
        guard case .done = phase else { return false }
        let own = partition.pointee.replica
        return partition.pointee.causal.fences == known.fences && known.covers(document.head.context.versions[own])
            && partition.pointee.versions.stamps.allSatisfy { $0.replica == own || known.versions.covers($0) }
    }

    private func joinDifferences(_ joiner: inout StateJoiner, _ context: UnsafeMutablePointer<ExecutionContext>) {
        // The sender lacks the client writes made during the walk.
        joiner.keptFrom = partition.pointee.latestOwnStamp > start ? min(keptFrom, start) : keptFrom
        let rules = document.slices.map { joiner.begin($0) }
        var left = [differences]
        for (_, collection) in collections.sorted(by: { $0.key < $1.key }) {
            if collection.isReplaceable {
                collection.replace(&joiner, context)
            } else {
                left.append(collection.differences)
            }
        }
        for place in left.lazy.flatMap(\.entries) {
            let slice = document.slices[place.slice]
            var reader = ByteReader(slice.entries, offset: place.offset, bookmark: place.bookmark)
            guard let entry = reader.stateEntry(databases: partition.pointee.databaseCount) else { continue }
            joiner.join(entry, rules[place.slice], slice.context.settleCut)
        }
        for differences in left { joiner.joinAbsent(differences.absent) }
    }

    /// Frees the staged collections. Call exactly once, whatever the outcome of the join.
    public func discard() {
        for (_, collection) in collections.sorted(by: { $0.key < $1.key }) { collection.staged.discard() }
    }
}

extension CellPlace {
    fileprivate func isOfOneValue(with other: CellPlace) -> Bool {
        type == other.type && database == other.database && key == other.key
    }
}
