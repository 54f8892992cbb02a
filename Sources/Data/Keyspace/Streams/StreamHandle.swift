/// A command's handle on a stream. `StreamName` lists the kinds of its cells.
///
/// The cells are ordered by name, so each lane (one replica's entries) is contiguous, and a reader merges the lanes by
/// id.
import A2Base
import A2CRDT

public struct StreamHandle {
    public let cells: CollectionHandle

    public init(_ cells: CollectionHandle) { self.cells = cells }

    /// The lane that this node adds to.
    public var ownLane: UInt16 { cells.key.partition.pointee.replica.rawValue }

    /// The lowest id at or above `id` that no other node can choose; nil if there is none. A standalone node returns
    /// `id`, and so makes the same ids as Redis.
    public func ownID(from id: StreamID) -> StreamID? {
        cells.key.isStandalone ? id : id.ownFromHere(cells.key.partition.pointee.replica)
    }

    /// The first id of the current millisecond. The id is never before a fence that this node has promised, or ORDERED
    /// readers that have passed the fence would miss the entry.
    public var currentID: StreamID {
        let promised = cells.key.isStandalone ? 0 : cells.key.partition.pointee.momentMilliseconds
        return StreamID(UInt64(max(cells.key.context.pointee.unixMilliseconds, promised)), 0)
    }

    // MARK: cells

    func place(of name: [UInt8]) -> Int { name.withView { cells.countCells(before: $0) } }

    /// The positions of the cells with this name prefix, whose first byte is a `StreamName`.
    func places(under prefix: [UInt8]) -> Range<Int> {
        var behind = prefix
        while behind.last == .max { behind.removeLast() }
        behind[behind.count - 1] += 1
        return place(of: prefix)..<place(of: behind)
    }

    /// Visits each cell whose name has this prefix, with the rest of its name and its value. It skips packed cells, so
    /// it must not be used for stream entries, the only cells that are packed.
    func forEachCell(under prefix: [UInt8], _ body: (ByteView, ByteView) -> Void) {
        let ranks = cells.ranks
        ranks.visitLoose(from: prefix.withView { ranks.looseCountBefore($0) }) { cell in
            guard cell.key.raw.starts(with: prefix) else { return false }
            body(cell.key.dropFirst(prefix.count), bytes(cells.key.value(of: cell)))
            return true
        }
    }

    /// Returns the bytes of a cell. An integer counts as empty, because no stream command writes one.
    func bytes(_ value: StringValue) -> ByteView {
        if case .integer = value { return .empty }
        return cells.key.bytes(of: value) ?? .empty
    }

    func read<Value: StreamCellValue>(_ name: [UInt8]) -> Value? {
        name.withView { cells.key.bytes(of: cells.element($0).peek()).map { Value($0) } }
    }

    func write(_ value: some StreamCellValue, as name: [UInt8]) {
        var encoded = ByteBuffer(capacity: 64)
        value.encode(to: &encoded)
        cells.key.openDraft()
        name.withView { cells.elementToChange($0).set(.bytes(encoded.view)) }
    }

    @discardableResult
    func removeCell(_ name: ByteView) -> Bool {
        cells.key.openDraft()
        return cells.element(name).exists && cells.elementToChange(name).delete()
    }

    func removeCells(under prefix: [UInt8]) {
        var names: [[UInt8]] = []
        forEachCell(under: prefix) { rest, _ in names.append(prefix + rest.raw) }
        for name in names { name.withView { _ = removeCell($0) } }
    }

    // MARK: reading entries

    private var firstEntryPlace: Int { StreamName.withEntry(.zero, lane: 0) { cells.countCells(before: $0) } }

    public var length: Int { cells.count - firstEntryPlace }

    /// The stream entry in this cell. A value that may have been decoded into scratch memory is copied, so that the
    /// entry outlives the visit.
    func entry(_ cell: CollectionElement, _ copies: inout StreamEntryCopies?) -> StreamEntry {
        let value = bytes(cell.value)
        guard value.count < PackedCell.scratchBytes else { return StreamEntry(name: cell.name, value: value) }
        return StreamEntry(name: cell.name, copying: value, into: &copies)
    }

    /// Visits each nonempty lane with its last entry, whose fields must not be read, and its positions.
    func forEachLane(_ body: (_ last: StreamEntry, _ places: Range<Int>) -> Void) {
        var end = cells.count
        while end > 0, case let cell = cells.element(at: end - 1), StreamName.isOfEntry(cell.name) {
            let last = StreamEntry(name: cell.name, value: bytes(cell.value))
            let start = min(place(of: .zero, lane: last.lane), end - 1)
            body(last, start..<end)
            end = start
        }
    }

    private func place(of id: StreamID, lane: UInt16) -> Int {
        StreamName.withEntry(id, lane: lane) { cells.countCells(before: $0) }
    }

    /// The positions within a lane that hold these ids.
    func narrow(_ places: Range<Int>, to ids: ClosedRange<StreamID>, _ last: StreamEntry) -> Range<Int> {
        if ids.lowerBound > last.id { return 0..<0 }
        let start = place(of: ids.lowerBound, lane: last.lane)
        guard ids.upperBound < last.id, let behind = ids.upperBound.next else {
            return start..<max(start, places.upperBound)
        }
        return start..<place(of: behind, lane: last.lane)
    }

    public func count(of ids: ClosedRange<StreamID>, limitInEachLane limit: Int = .max) -> Int {
        var count = 0
        forEachLane { count += min(narrow($1, to: ids, $0).count, limit) }
        return count
    }

    /// The first `limit` entries in id order, or the last `limit` in reverse.
    public func entries(
        _ ids: ClosedRange<StreamID> = StreamID.zero...StreamID.max, limit: Int = .max, reversed: Bool = false
    ) -> [StreamEntry] {
        var found = [StreamEntry]()
        var lanes = 0
        var copies: StreamEntryCopies?
        forEachLane { last, places in
            let all = narrow(places, to: ids, last)
            if all.isEmpty || limit == 0 { return }
            lanes += 1
            if lanes == 1 { found.reserveCapacity(min(all.count, limit)) }
            cells.visit(reversed ? all.suffix(limit) : all.prefix(limit), reversed: reversed) {
                found.append(entry($0, &copies))
                return true
            }
        }
        if lanes > 1 { found.sort { (($0.id, $0.lane) < ($1.id, $1.lane)) != reversed } }
        found.removeLast(max(found.count - limit, 0))
        return found
    }

    /// The merged ledger of all writers, including the current entries.
    public var ledger: StreamLedger {
        var ledger = StreamLedger()
        cells.ranks.visitLoose { cell in
            guard cell.key.raw.first == StreamName.ledger.rawValue else { return false }
            ledger.formUnion(StreamLedger(bytes(cells.key.value(of: cell))))
            return true
        }
        forEachLane { last, _ in ledger.note(last) }
        return ledger
    }

    /// The ledger values that XADD needs: the highest id, and the number of this node's latest entry.
    public var tip: (id: StreamID, ownNumber: UInt64) {
        if let last = cells.collection.pointee.storage.packed.sequence.lastOfOnlyLane, hasOnlyGroupCellsLoose {
            return (StreamID(last.major, last.minor), last.prefix & 0x7FFF == ownLane ? last.serial : 0)
        }
        let ledger = ledger
        return (ledger.top, ledger.number(of: ownLane))
    }

    /// Whether all entries are packed and there is no ledger cell. Only the first and the last loose cell are tested,
    /// because ledger cells sort before the groups' cells, and entries after them.
    private var hasOnlyGroupCellsLoose: Bool {
        let ranks = cells.ranks
        return ranks.looseCount == 0
            || (ranks.loose(0).entry.key.raw.first ?? 0) > StreamName.ledger.rawValue
                && !StreamName.isOfEntry(ranks.loose(ranks.looseCount - 1).entry.key)
    }

    // MARK: changing entries

    /// Like `add`, with a value that `encode` appends to an empty buffer.
    public func add(_ id: StreamID, writesMore: Bool, encode: (inout ByteBuffer) -> Void) {
        let context = cells.key.context
        context.pointee.elementText.removeAll()
        encode(&context.pointee.elementText)
        add(id, context.pointee.elementText.view, writesMore: writesMore)
        context.pointee.elementText.removeAll()
        context.pointee.elementText.shrink(to: 4096)
    }

    /// Adds an entry to this node's lane. Pass `writesMore` if the command will write other cells or remove this entry,
    /// so that a draft is opened.
    public func add(_ id: StreamID, _ value: ByteView, writesMore: Bool) {
        if writesMore { cells.key.openDraft() }
        StreamName.withEntry(id, lane: ownLane) { _ = cells.set($0, to: .bytes(value)) }
    }

    /// Removes the entries, and updates the ledger if necessary. `areDeleted` is true for XDEL, and false for trimming.
    public func remove(_ entries: [StreamEntry], areDeleted: Bool) {
        var ledger = ledger
        var isLedgerNews = false
        for entry in entries {
            if entry.number >= ledger.number(of: entry.lane) { isLedgerNews = true }
            if areDeleted, entry.id > ledger.highestDeleted {
                ledger.highestDeleted = entry.id
                isLedgerNews = true
            }
        }
        if isLedgerNews { keep(ledger) }
        for entry in entries { StreamName.withEntry(entry.id, lane: entry.lane) { _ = removeCell($0) } }
    }

    /// Writes `ledger` as this node's ledger cell, and removes all other ledger cells that this node has seen.
    public func keep(_ ledger: StreamLedger) {
        removeCells(under: [StreamName.ledger.rawValue])
        write(ledger, as: [StreamName.ledger.rawValue] + StreamName.bytes(of: ownLane))
    }
}
