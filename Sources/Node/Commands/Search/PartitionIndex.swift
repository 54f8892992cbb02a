/// Keeps one index's part of a partition up to date with the visible values of its keys.
///
/// Upkeep does that in the background, and a query does what is left before it searches the partition.
import A2Base
import A2CRDT
import A2Keyspace
import A2NodeState
import A2Search

final class PartitionIndex: DerivedIndex {
    let definition: SearchIndex
    private(set) var part: IndexPart
    private let seed: UInt64
    /// Where the first reading of all keys continues; nil after it.
    private var scanPosition: UInt64? = 0
    /// A query may bring a definition that has not reached this node yet, and its part must outlast that query.
    fileprivate var queriedMilliseconds = Int64.min
    /// The latest slice of a query has left the part unfinished.
    var isAwaited = false

    fileprivate static let recentMilliseconds: Int64 = 2000
    /// In the time that a walk needs for one bucket.
    private static let stepsPerDocument = 16
    private static let bytesPerStep = 32

    init(_ definition: SearchIndex, seed: UInt64) {
        self.definition = definition
        self.seed = seed
        part = IndexPart(definition.schema, seed: seed)
        super.init(name: definition.name, prefixes: definition.prefixes)
    }

    /// An empty part has this object, and the headers of its arrays.
    override var footprintBytes: Int { super.footprintBytes + part.footprintBytes + 512 }

    /// Starts again with an empty part if most entries are stale. Under enough writes that could keep a waiting query
    /// from ever finding the part up to date, so the query comes first, unless it seems to have been abandoned.
    fileprivate func rebuildIfStale(_ visit: PartitionVisit) {
        guard part.needsRebuilding, !isAwaited || !wasQueriedRecently(visit) else { return }
        part.forEachKey { markDirty($0) }
        part = IndexPart(definition.schema, seed: seed)
        visit.indexes.recountBytes(of: self)
    }

    fileprivate func wasQueriedRecently(_ visit: PartitionVisit) -> Bool {
        queriedMilliseconds > visit.nowMilliseconds - Self.recentMilliseconds
    }

    /// Reads `keysMin` dirty keys, and continues while steps are left. Returns whether the part is up to date.
    func refresh(_ visit: PartitionVisit, keysMin: Int = 0, stepsLeft: inout Int, memory: RequestMemory) -> Bool {
        part.removeDue(atMilliseconds: visit.nowMilliseconds) { markDirty($0) }
        guard hasDirtyKeys || scanPosition != nil else { return true }
        let stemmer = Stemmer(language: definition.schema.language)
        defer { visit.indexes.recountBytes(of: self) }
        var keysLeft = keysMin
        while stepsLeft > 0 {
            if let key = takeDirtyKey() {
                let bytes = key.withView { read(visit.key($0, database: Self.database), stemmer, memory) }
                if keysLeft > 0 {
                    keysLeft -= 1
                } else {
                    stepsLeft -= Self.stepsPerDocument + bytes / Self.bytesPerStep
                }
            } else if let position = scanPosition {
                scanPosition = visit.visitKeys(Self.database, from: position) {
                    if covers($0.name) { markDirty($0.name) }
                }
                stepsLeft -= 1
            } else {
                break
            }
        }
        return !hasDirtyKeys && scanPosition == nil
    }

    /// Returns about how many bytes it has indexed.
    private func read(_ key: KeyHandle, _ stemmer: Stemmer, _ memory: RequestMemory) -> Int {
        guard key.type == definition.documentType, let document = key.peekCollection() else {
            part.remove(key.name)
            // After a conflict, this value may hide a document until it expires.
            if !key.isStandalone, let deadline = key.deadlineMilliseconds {
                part.insertOther(key.name, deadlineMilliseconds: deadline)
            }
            return 0
        }
        var deadline = key.deadlineMilliseconds
        if document.hasFieldDeadlines {
            document.forEach { field in deadline = [deadline, field.deadlineMilliseconds].compactMap(\.self).min() }
        }
        let matches = Result { () throws(SearchError) in try definition.matches(in: document, memory: memory) }
        part.insert(key.name, matches: matches, deadlineMilliseconds: deadline, stemmer: stemmer)
        return ((try? matches.get()) ?? []).joined().reduce(0) { $0 + $1.byteCount }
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
    /// For a query. The part may still have to be refreshed.
    func index(for definition: SearchIndex) -> PartitionIndex {
        let index = findOrAdd(definition)
        index.queriedMilliseconds = nowMilliseconds
        return index
    }

    private func findOrAdd(_ definition: SearchIndex) -> PartitionIndex {
        for case let index as PartitionIndex in indexes.byName[definition.name] ?? []
        where index.definition === definition || index.definition.bytes == definition.bytes {
            return index
        }
        let index = PartitionIndex(definition, seed: UInt64(randomNumber(below: .max)))
        indexes.add(index)
        return index
    }

    /// One slice of background work: it drops the parts of former indexes, and builds and refreshes the others. Returns
    /// whether more is ready. The caller has to end the frame, which has only read.
    public func maintainIndexes(on node: Node) -> Bool {
        let generation = hasData && !node.isLoading ? node.cluster.indexes.generation : 0
        if generation == 0, indexes.isEmpty { return false }
        if let rest = indexes.rest, rest.generation == generation, nowMilliseconds < rest.untilMilliseconds {
            return false
        }
        let listed = generation == 0 ? [] : node.cluster.indexes.contents.indexes
        let wanted = listed.compactMap { ($0 as? SearchIndex).map(findOrAdd) }
        var dueMilliseconds = dropIndexes(otherThan: wanted)
        var stepsLeft = bucketsMax
        let memory = RequestMemory(node)
        for index in wanted {
            index.rebuildIfStale(self)
            guard index.refresh(self, stepsLeft: &stepsLeft, memory: memory) else { return true }
            if index.part.needsRebuilding { dueMilliseconds = nowMilliseconds }
            dueMilliseconds = min(dueMilliseconds, index.part.earliestDeadlineMilliseconds)
        }
        indexes.rest = (dueMilliseconds, generation)
        return false
    }

    /// Returns when to look again at those that a recent query has used.
    private func dropIndexes(otherThan wanted: [PartitionIndex]) -> Int64 {
        guard wanted.count < indexes.all.count else { return .max }
        let listed = Set(wanted.map(ObjectIdentifier.init))
        let recent = indexes.all.compactMap { $0 as? PartitionIndex }.filter { index in
            !listed.contains(ObjectIdentifier(index)) && index.wasQueriedRecently(self)
        }
        if wanted.count + recent.count < indexes.all.count {
            indexes.removeAll()
            for index in wanted + recent { indexes.add(index) }
        }
        return recent.isEmpty ? .max : nowMilliseconds + PartitionIndex.recentMilliseconds
    }
}
