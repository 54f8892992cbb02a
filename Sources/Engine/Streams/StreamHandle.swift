/// A command's handle on a stream. `StreamName` lists the kinds of its cells.
///
/// The cells are ordered by name, so each lane (one replica's entries) is contiguous, and a reader merges the lanes by
/// id.
import Base
import CRDT

public struct StreamHandle {
    public let cells: CollectionHandle

    public init(_ cells: CollectionHandle) { self.cells = cells }

    /// The lane that this node adds to.
    public var ownLane: UInt16 { cells.key.partition.pointee.replica.rawValue }

    /// The first id from this one on that no other node can choose. A standalone node makes the same ids as Redis.
    public func ownID(from id: StreamID) -> StreamID? {
        cells.key.isStandalone ? id : id.ownFromHere(cells.key.partition.pointee.replica)
    }

    /// The first id of the current time. It is never before a fence that this node has promised, which ORDERED readers rely on.
    public var currentID: StreamID {
        let promised = cells.key.isStandalone ? 0 : cells.key.partition.pointee.momentMilliseconds
        return StreamID(UInt64(max(cells.key.nowMilliseconds, promised)), 0)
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

    /// Visits each cell with the rest of its name and its value.
    func forEachCell(under prefix: [UInt8], _ body: (ByteView, ByteView) -> Void) {
        cells.visit(place(of: prefix)..<cells.count) { cell in
            guard cell.name.raw.starts(with: prefix) else { return false }
            body(cell.name.dropFirst(prefix.count), bytes(cell.value))
            return true
        }
    }

    /// No stream command writes a number.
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

    public func entry(at place: Int) -> StreamEntry {
        let cell = cells.element(at: place)
        return StreamEntry(name: cell.name, value: bytes(cell.value))
    }

    /// Visits each nonempty lane with its last entry and its positions.
    func forEachLane(_ body: (_ last: StreamEntry, _ places: Range<Int>) -> Void) {
        var end = cells.count
        while end > 0, StreamName.isOfEntry(cells.element(at: end - 1).name) {
            let last = entry(at: end - 1)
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

    public func count(of ids: ClosedRange<StreamID>) -> Int {
        var count = 0
        forEachLane { count += narrow($1, to: ids, $0).count }
        return count
    }

    /// The first `limit` entries in id order, or the last `limit` in reverse.
    public func entries(
        _ ids: ClosedRange<StreamID> = StreamID.zero...StreamID.max, limit: Int = .max, reversed: Bool = false
    ) -> [StreamEntry] {
        var (found, lanes) = ([StreamEntry](), 0)
        forEachLane { last, places in
            let all = narrow(places, to: ids, last)
            if all.isEmpty || limit == 0 { return }
            lanes += 1
            cells.visit(reversed ? all.suffix(limit) : all.prefix(limit), reversed: reversed) {
                found.append(StreamEntry(name: $0.name, value: bytes($0.value)))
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
        cells.visit(0..<cells.count) { cell in
            guard cell.name.raw.first == StreamName.ledger.rawValue else { return false }
            ledger.formUnion(StreamLedger(bytes(cell.value)))
            return true
        }
        forEachLane { last, _ in ledger.note(last) }
        return ledger
    }

    // MARK: changing entries

    /// `writesMore`: the command will write other cells, or remove this entry.
    public func add(_ id: StreamID, _ value: ByteView, writesMore: Bool) {
        if writesMore { cells.key.openDraft() }
        StreamName.withEntry(id, lane: ownLane) { cells.elementToChange($0).set(.bytes(value)) }
    }

    /// `areDeleted`: by XDEL, not by trimming.
    public func remove(_ entries: [StreamEntry], areDeleted: Bool) {
        var ledger = ledger
        var isLedgerNews = false
        for entry in entries {
            if entry.number >= ledger.number(of: entry.lane) { isLedgerNews = true }
            if areDeleted, entry.id > ledger.highestDeleted { (ledger.highestDeleted, isLedgerNews) = (entry.id, true) }
        }
        if isLedgerNews { keep(ledger) }
        for entry in entries { StreamName.withEntry(entry.id, lane: entry.lane) { _ = removeCell($0) } }
    }

    /// Replaces all ledger cells that this node has seen.
    public func keep(_ ledger: StreamLedger) {
        removeCells(under: [StreamName.ledger.rawValue])
        write(ledger, as: [StreamName.ledger.rawValue] + StreamName.bytes(of: ownLane))
    }
}
