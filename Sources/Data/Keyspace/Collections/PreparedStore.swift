/// The result of a large COPY, RENAME or STORE, built in slices before the command runs.
///
/// A prepared store holds the destination's cells and the frame's records. The command installs both in one step, so
/// the write is atomic for readers, the log and peers. If a source has changed meanwhile, the command computes the
/// result itself.
import A2Base
import A2CIntrinsics
import A2CRDT

public final class PreparedStore {
    /// The client id under which the source keys are watched. No real client has it.
    private static let watcher = UInt64.max

    public static func watch(_ source: KeyHandle) {
        source.partition.pointee.watch(
            client: watcher, database: source.database, key: source.name, &source.context.pointee)
    }

    public static func unwatch(_ source: KeyHandle) { source.partition.pointee.unwatch(client: watcher) }

    /// Whether any watched key in the source's partition has changed.
    public static func hasChanged(_ source: KeyHandle) -> Bool {
        source.partition.pointee.watchFailed(client: watcher, &source.context.pointee)
    }

    public let type: ValueType
    private let database: Int
    private let name: [UInt8]
    private let partition: UnsafeMutablePointer<Partition>
    private var staged: StagedCollection?
    private var cellCount = 0
    /// The loose cells. All cells receive the frame's stamp when installed.
    private var entries: [Entry] = []
    private var records = ByteBuffer(capacity: 4096)
    /// The frame's first record, followed by the records that were read but not yet staged. Their encoding omits the
    /// key, and relies on the first record for it.
    private var part = ByteBuffer(capacity: 4096)
    private var firstRecordBytes = 0
    /// The command's source keys. They must be watched (`watch`), and the command must hold their partitions.
    public var sources: [KeyHandle] = []
    /// The collection that has taken the cells.
    private(set) var taker: UnsafeMutablePointer<Collection>?

    public init(_ type: ValueType, for destination: KeyHandle, cellsExpected: Int) {
        self.type = type
        database = destination.database
        name = destination.name.array
        partition = destination.partition
        if type == .sortedSet { entries.reserveCapacity(cellsExpected) }
        var clear = PlainRecord(CellPlace(database: database, key: destination.name, type: type, part: .whole))
        clear.clears = true
        clear.append(to: &records)
        firstRecordBytes = records.count
        clear.append(to: &part)
    }

    /// Reads one part of the source, whose partition must be locked. Returns the next part's position, or nil after the
    /// last.
    public func read(_ source: CollectionHandle, from start: UInt64, cellsMax: Int) -> UInt64? {
        var position: UInt64? = start
        var left = cellsMax
        name.withView { key in
            while left > 0, part.count - firstRecordBytes < Self.partBytesMax, let at = position {
                left -= 1
                position = source.visit(from: at) { element in
                    left -= 1
                    var record = PlainRecord(
                        CellPlace(database: database, key: key, type: type, part: .element, element: element.name))
                    element.withBytes {
                        record.set($0, deadline: element.deadlineMilliseconds)
                        record.append(to: &part)
                    }
                }
            }
        }
        return position
    }

    private static let partBytesMax = 256 << 10

    /// Adds the cells of the current part to the staged collection. The destination's partition must be locked.
    public func stagePart(_ context: UnsafeMutablePointer<ExecutionContext>) {
        let staged = staged ?? StagedCollection(type, database: database, in: partition)
        self.staged = staged
        var reader = ByteReader(part.view, offset: firstRecordBytes, bookmark: part.bookmark)
        while !reader.isAtEnd {
            guard let record = PlainRecord(&reader) else { preconditionFailure("a part that cannot be read back") }
            var plain = PlainEntry()
            plain.place = record.place
            plain.value = record.value
            plain.deadline = record.deadline
            if staged.add(plain, context, loose: { entries.append($0) }) { cellCount += 1 }
        }
    }

    /// Moves the current part's records to `records`. Call with no partition locked, because that may reallocate them.
    public func keepPart() {
        records.append(part.view.dropFirst(firstRecordBytes))
        let bookmark = part.bookmark
        part.truncate(to: firstRecordBytes)
        part.bookmark = bookmark
    }

    /// Frees the staged cells. The destination's partition must be locked. Call whether or not a command took the
    /// cells.
    public func discard() { staged.take()?.discard() }

    // MARK: in the command

    fileprivate func suits(_ key: KeyHandle) -> Bool {
        guard taker == nil, key.partition == partition, key.database == database, name.withView({ $0 == key.name })
        else { return false }
        if sources.contains(where: Self.hasChanged) { return false }
        // These cases need per-cell records: a blocked client's pop, a counter's reset, a write seen ahead of its
        // frame.
        let former = partition.pointee.openValues(database, key.name, key.hash).collection(type)
        return !(partition.pointee.hasWaiters && type.isOrdered)
            && former.map { $0.hasHistories(after: partition.pointee.settleCut) } != true
            && partition.pointee.causal.dependenciesBehind() == nil
    }

    fileprivate func put(under key: KeyHandle) -> Int {
        key.openDraft()
        key.delete()
        guard cellCount > 0, let collection = key.makeCollection(type)?.collection else { return 0 }
        key.partitionDraft.flush(collection)
        let stamp = partition.pointee.draftStamp
        entries.withUnsafeBufferPointer { entries in
            for index in entries.indices {
                if index + 16 < entries.count { a2_prefetch_write(entries[index + 16].address) }
                entries[index].stamp = stamp
            }
        }
        staged?.setPackedStamps(to: stamp)
        staged?.exchangeCells(with: collection)
        collection.pointee.writes = .changes
        taker = collection
        return cellCount
    }

    /// Puts the prepared records at the front of `frame`. That is safe because the records already in `frame` concern
    /// other values.
    func giveRecords(to frame: inout ByteBuffer) {
        records.append(frame.view)
        records.forgetLastPlace()
        swap(&records, &frame)
    }
}

extension KeyHandle {
    /// Replaces the key's value with the prepared one and returns the number of elements. Returns nil, and changes
    /// nothing, if no prepared value applies. The draft cannot be rolled back afterwards.
    public func takePrepared() -> Int? {
        guard let prepared = context.pointee.preparedStore, prepared.suits(self) else { return nil }
        return prepared.put(under: self)
    }
}
