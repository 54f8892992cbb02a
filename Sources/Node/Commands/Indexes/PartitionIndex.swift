/// Keeps one index's parts of a partition up to date with the visible values of its keys.
///
/// Upkeep does that in the background, and a query does what is left before it searches the partition.
import A2Base
import A2CRDT
import A2Keyspace
import A2NodeState
import A2Search

final class PartitionIndex: DerivedIndex {
    /// The index's definition. An equal definition that is created later takes over the parts, and with them the
    /// accounting of their memory.
    fileprivate(set) var definition: SearchIndex {
        didSet {
            oldValue.memory.replace(reported, with: IndexMemory.Progress())
            definition.memory.replace(IndexMemory.Progress(), with: reported)
        }
    }
    /// Ascending by their positions. There is one, unless many documents share the partition.
    private var parts: [IndexPart]
    /// Where the initial scan of the partition's keys continues; nil once it has ended.
    private var scanPosition: UInt64? = 0
    /// The cold keys that the initial scan has found. All partitions are scanned at the same time, so each keeps few.
    private var deferred = DeferredColdKeys(countMax: 2048)
    /// The dirty keys whose values the tier is reading.
    private(set) var readAhead: (keys: [[UInt8]], fetch: ColdFetch)?
    fileprivate private(set) var earliestDeadlineMilliseconds = Int64.max
    /// When a query last used this index. A query may bring a definition that has not reached this node yet, and its
    /// parts must outlast that query.
    fileprivate var queriedMilliseconds = Int64.min
    /// `DerivedIndex.writeCount` at the last call of `keepUpWithWrites`.
    private var keptUpCount = 0
    /// This partition's current figures. `reported` has the figures that were last added to `definition.memory`.
    private var progress = IndexMemory.Progress()
    private var reported = IndexMemory.Progress()
    /// The last refresh has stopped before a document, because the node had no memory for it.
    private(set) var lacksMemory = false

    fileprivate static let recentMilliseconds: Int64 = 2000
    /// The cost of indexing one document. A step is the time that a walk needs for one bucket.
    private static let stepsPerDocument = 16
    private static let bytesPerStep = 32
    /// How many bytes of a part are copied in the time in which one byte is indexed.
    private static let copySpeedUp = 16
    /// The node's memory is counted again after this much has been indexed.
    private static let uncountedBytesMax = 64 << 10
    /// The most bytes of cold values that background indexing reads ahead for each partition.
    private static let readAheadBytesMax = 64 << 10

    init(_ definition: SearchIndex, keyCount: Int, seed: UInt64) {
        self.definition = definition
        parts = [IndexPart(definition.schema, positions: IndexPart.allPositions, seed: seed)]
        super.init(fingerprint: definition.fingerprint, prefixes: definition.prefixes)
        progress.keyCount = keyCount
        reportProgress()
    }

    deinit { definition.memory.replace(reported, with: IndexMemory.Progress()) }

    /// Adds 512 bytes per part, for its object and the headers of its arrays.
    override var footprintBytes: Int { parts.reduce(super.footprintBytes) { $0 + $1.footprintBytes + 512 } }

    private var isCurrent: Bool { !hasDirtyKeys && scanPosition == nil && deferred.isEmpty && readAhead == nil }

    func part(at position: Int) -> IndexPart { parts[place(of: position)] }

    private func place(of position: Int) -> Int {
        (0..<parts.count - 1).firstSorted { parts[$0].positions.upperBound > position }
    }

    fileprivate func wasQueriedRecently(_ visit: PartitionVisit) -> Bool {
        queriedMilliseconds > visit.nowMilliseconds - Self.recentMilliseconds
    }

    /// Indexes dirty keys while steps are left; the first `keysMin` keys cost no steps. Returns whether the parts are
    /// up to date.
    @inline(__always)
    func refresh(_ visit: PartitionVisit, keysMin: Int = 0, stepsLeft: inout Int, on node: Node) -> Bool {
        if earliestDeadlineMilliseconds <= visit.nowMilliseconds {
            for part in parts { part.removeDue(atMilliseconds: visit.nowMilliseconds) { markDirty($0) } }
            earliestDeadlineMilliseconds = parts.reduce(.max) { min($0, $1.earliestDeadlineMilliseconds) }
        }
        if isCurrent { return true }
        readDirtyKeys(visit, keysMin: keysMin, stepsLeft: &stepsLeft, on: node)
        recountBytes(in: visit)
        return isCurrent
    }

    private func recountBytes(in visit: PartitionVisit) {
        visit.indexes.recountBytes(of: self)
        progress.bytes = footprintBytes
        reportProgress()
    }

    private func reportProgress() {
        progress.seenKeyCount = scanPosition == nil ? progress.keyCount : min(progress.seenKeyCount, progress.keyCount)
        if progress != reported { definition.memory.replace(exchange(&reported, with: progress), with: progress) }
    }

    /// Whether indexing must stop before this key for lack of memory. A key that is no longer a document is always
    /// read, because that frees memory. On a stop, the key stays dirty, and the index is abandoned unless the node
    /// evicts or spills, which soon makes room.
    private func stops(before key: [UInt8], in visit: PartitionVisit, on node: Node) -> Bool {
        guard node.memory.roomForIndexesBytes < 0,
            key.withView({ visit.key($0, database: Self.database).type }) == definition.documentType
        else { return false }
        key.withView { _ = markDirty($0) }
        recountBytes(in: visit)
        if !node.memory.makesRoomForPeers { node.abandon(definition) }
        return true
    }

    /// Reads as many dirty keys as have been written since the last call, up to the work of one slice.
    fileprivate func keepUpWithWrites(_ visit: PartitionVisit, on node: Node) {
        let count = writeCount - exchange(&keptUpCount, with: writeCount)
        var stepsLeft = min(count * Self.stepsPerDocument, visit.bucketsMax)
        if count > 0 { _ = refresh(visit, keysMin: 1, stepsLeft: &stepsLeft, on: node) }
    }

    private func readDirtyKeys(_ visit: PartitionVisit, keysMin: Int, stepsLeft: inout Int, on node: Node) {
        let store = visit.storeForReadingAhead
        if store != nil, readAhead?.fetch.isComplete == false { return }
        lacksMemory = false
        var uncountedBytes = 0
        let reading = Reading(definition, memory: RequestMemory(node))
        for key in readAhead?.keys ?? [] { _ = update(key, in: visit, reading) }
        readAhead = nil
        var request = ColdRequest(bytesMax: Self.readAheadBytesMax)
        var coldKeys: [[UInt8]] = []
        var keysLeft = keysMin
        while stepsLeft > 0, !request.isFull {
            if let key = takeDirtyKey() {
                lacksMemory = stops(before: key, in: visit, on: node)
                if lacksMemory { break }
                if store != nil { key.withView { visit.addDocument($0, of: definition, to: &request) } }
                if request.ids.count > coldKeys.count {
                    coldKeys.append(key)
                    continue
                }
                let bytes = update(key, in: visit, reading)
                uncountedBytes += bytes + 256
                if uncountedBytes > Self.uncountedBytesMax {
                    uncountedBytes = 0
                    recountBytes(in: visit)
                    node.memory.report(visit.partition)
                }
                if keysLeft > 0 {
                    keysLeft -= 1
                } else {
                    stepsLeft -= Self.stepsPerDocument + bytes / Self.bytesPerStep
                }
            } else if let position = scanPosition, !deferred.isDue {
                scanPosition = visit.visitKeys(Self.database, from: position) {
                    progress.seenKeyCount += 1
                    guard covers($0.name), !visit.defers($0.name, database: Self.database, to: &deferred) else {
                        return
                    }
                    markDirty($0.name)
                }
                stepsLeft -= 1
            } else if !deferred.isEmpty {
                for name in deferred.takeNames(countMax: 64, in: visit.partition).reversed() {
                    name.withView { _ = markDirty($0) }
                }
                stepsLeft -= 1
            } else {
                break
            }
        }
        if let store, !coldKeys.isEmpty { readAhead = (coldKeys, store.beginFetch(request) {}) }
    }

    /// Indexes one key anew. Returns the work done, as an approximate number of bytes indexed.
    private func update(_ name: [UInt8], in visit: PartitionVisit, _ reading: Reading) -> Int {
        name.withView { name in
            let position = Int(UInt32(truncatingIfNeeded: visit.hash(of: name)))
            let place = place(of: position)
            let part = parts[place]
            let bytes = read(name, in: visit, into: part, at: position, reading)
            earliestDeadlineMilliseconds = min(earliestDeadlineMilliseconds, part.earliestDeadlineMilliseconds)
            guard let successors = part.makeSuccessors() else { return bytes }
            parts.replaceSubrange(place...place, with: successors)
            return bytes + part.footprintBytes / Self.copySpeedUp
        }
    }

    private func read(
        _ name: ByteView, in visit: PartitionVisit, into part: IndexPart, at position: Int, _ reading: Reading
    ) -> Int {
        let key = visit.key(name, database: Self.database)
        guard key.type == definition.documentType, let document = key.peekCollection() else {
            part.remove(key.name)
            // Remember the deadline: after a conflict of types, this value may hide a document that appears when the
            // value expires.
            if !key.isStandalone, let deadline = key.deadlineMilliseconds {
                part.insertOther(key.name, at: position, deadlineMilliseconds: deadline)
            }
            return 0
        }
        var deadline = key.deadlineMilliseconds
        if document.hasFieldDeadlines {
            document.forEach { field in deadline = [deadline, field.deadlineMilliseconds].compactMap(\.self).min() }
        }
        guard let traits = reading.traits(of: document, in: visit) else {
            part.remove(name)
            // Remember the deadline: the document may pass the index's filter once a field has expired.
            if let deadline { part.insertOther(name, at: position, deadlineMilliseconds: deadline) }
            return 0
        }
        let matches = Result { () throws(SearchError) in try definition.matches(in: document, memory: reading.memory) }
        part.insert(
            name, at: position, matches: matches, deadlineMilliseconds: deadline, traits: traits,
            stemmer: reading.stemmer)
        return ((try? matches.get()) ?? []).joined().reduce(0) { $0 + $1.byteCount }
    }
}

/// The state for reading the keys of one slice.
private struct Reading {
    let index: SearchIndex
    let stemmer: Stemmer
    let memory: RequestMemory
    private let ruleValues: RowReading?

    init(_ index: SearchIndex, memory: RequestMemory) {
        self.index = index
        self.memory = memory
        stemmer = Stemmer(language: index.schema.language)
        ruleValues = index.rules.map { RowReading($0.layout, format: nil, index.schema, memory: memory) }
    }

    /// Nil for a key that the options of the index exclude.
    func traits(of document: CollectionHandle, in visit: PartitionVisit) -> DocumentRules.Traits? {
        guard let rules = index.rules, let values = ruleValues else { return DocumentRules.Traits() }
        return rules.traits(of: document.key.name, PartitionLoader(visit: visit, reading: values))
    }
}

extension Invocation {
    /// The fields of the key at an argument index, as a query returns them. Nil unless the key has one of the index's
    /// prefixes and its type, and passes its options. This reads the key itself, so it does not wait for the index to
    /// be built.
    public func fields(ofKey place: Int, in index: SearchIndex) throws(CommandError) -> [(
        name: [UInt8], value: [UInt8]
    )]? {
        let key = key(place)
        let visit = PartitionVisit(
            partition: partitions[Slots.partition(of: key.name)], context: context, bucketsMax: 0)
        let memory = RequestMemory(node)
        let schema = index.schema
        guard index.prefixes.contains(where: { key.name.raw.starts(with: $0) }), key.type == index.documentType,
            let document = key.peekCollection(), Reading(index, memory: memory).traits(of: document, in: visit) != nil
        else { return nil }
        let loader = PartitionLoader(
            visit: visit, reading: RowReading(RowLayout(schema), format: nil, schema, memory: memory))
        return try searching { () throws(SearchError) in try loader.allFields(of: key.name) }
    }
}

extension StoredValue {
    fileprivate var byteCount: Int {
        switch self {
        case .string(let text): text.count
        case .array(let elements): elements.reduce(0) { $0 + $1.byteCount }
        default: 8
        }
    }
}

extension PartitionVisit {
    /// Adds the key if it is cold and has the index's type.
    func addDocument(_ name: ByteView, of index: SearchIndex, to request: inout ColdRequest) {
        guard key(name, database: DerivedIndex.database).type == index.documentType else { return }
        request.add(name, database: DerivedIndex.database, need: .whole, in: partition)
    }

    /// Returns the index that a query searches, and records its use. Its parts may still have to be refreshed.
    func index(for definition: SearchIndex) -> PartitionIndex {
        let index = findOrAdd(definition)
        index.queriedMilliseconds = nowMilliseconds
        return index
    }

    private func findOrAdd(_ definition: SearchIndex) -> PartitionIndex {
        let known = indexes.first(withFingerprint: definition.fingerprint) { index in
            (index as? PartitionIndex).map { $0.definition === definition || $0.definition.bytes == definition.bytes }
                ?? false
        }
        if let known = known as? PartitionIndex {
            if known.definition !== definition { known.definition = definition }
            return known
        }
        let index = PartitionIndex(
            definition, keyCount: keyCount(database: DerivedIndex.database),
            seed: HashSeed.secret(from: UInt64(randomNumber(below: .max)) ^ hash(of: .empty)))
        indexes.add(index)
        return index
    }

    /// Lets a writer index the keys written since the last call. This writes nothing, but the caller must still end the
    /// frame.
    public func indexWrittenKeys(on node: Node) {
        for case let index as PartitionIndex in indexes.all where hasData && !index.definition.memory.isAbandoned {
            index.keepUpWithWrites(self, on: node)
        }
    }

    /// One slice of background work: drops the parts of former indexes, and builds and refreshes the others. Returns
    /// whether more work is ready. This writes nothing, but the caller must still end the frame.
    public func maintainIndexes(on node: Node) -> Bool {
        let generation = hasData && !node.isLoading ? node.indexes.generation : 0
        if generation == 0, indexes.isEmpty { return false }
        if let rest = indexes.rest, rest.generation == generation, nowMilliseconds < rest.untilMilliseconds {
            return false
        }
        let listed = generation == 0 ? [] : node.indexes.contents.indexes
        let wanted = listed.filter { !$0.memory.isAbandoned }.compactMap { ($0 as? SearchIndex).map(findOrAdd) }
        var dueMilliseconds = dropIndexes(otherThan: wanted)
        var stepsLeft = bucketsMax
        for index in wanted {
            guard index.refresh(self, stepsLeft: &stepsLeft, on: node) else {
                // If the index waits for the tier or for an eviction, leave it to the next round of upkeep.
                return index.readAhead == nil && !index.lacksMemory
            }
            dueMilliseconds = min(dueMilliseconds, index.earliestDeadlineMilliseconds)
        }
        indexes.rest = (dueMilliseconds, generation)
        return false
    }

    /// Drops the indexes that are not `wanted`, except those that a recent query has used. Returns when to check these
    /// again; `.max` if there are none.
    private func dropIndexes(otherThan wanted: [PartitionIndex]) -> Int64 {
        guard wanted.count < indexes.all.count else { return .max }
        let listed = Set(wanted.map(ObjectIdentifier.init))
        let recent = indexes.all.compactMap { $0 as? PartitionIndex }.filter { index in
            !listed.contains(ObjectIdentifier(index)) && index.wasQueriedRecently(self)
                && !index.definition.memory.isAbandoned
        }
        if wanted.count + recent.count < indexes.all.count {
            indexes.removeAll()
            for index in wanted + recent { indexes.add(index) }
        }
        return recent.isEmpty ? .max : nowMilliseconds + PartitionIndex.recentMilliseconds
    }
}
