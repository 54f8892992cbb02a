/// The cells of a document. The layout belongs to the `FormatLevel`.
///
/// A value that a client writes stays packed in one cell, and each later edit is a cell of its own. One rule resolves all
/// conflicts: an edit belongs to the value that its author saw, and goes when that value goes.
///
///     name of the root  = `$`
///     name of an edit   = id of a value (16), offset of a node in that value (4), `EditKind` (1), rest
///     cell with a value = 1, salt (8), order (length, bytes), `PackedValue`
///
/// The id of a value is a hash of its cell's name and its salt, so the values of a document always form a tree. Packed bytes
/// never change, so a node has the same name on every replica. The edits inside a node are adjacent in the order of names.
import A2Base
import A2CRDT
import A2Keyspace

enum EditKind: UInt8 {
    /// All packed children of a container are gone.
    case cleared
    /// One packed child is gone. The rest is its index (4).
    case gone
    /// A member of an object, which covers a packed member of its name. The rest is that name.
    case member
    /// An element that was added to an array. The rest is a `ListName`; packed elements have those of an imported list.
    case element
    /// The new value of the element with this `ListName`. It is a cell of its own so that a concurrent pop wins.
    case replacement
    /// A counter that is added to a number.
    case sum
    /// Marks an integer to which a double has been added.
    case fraction
    /// Bytes that were appended to a string. The rest is a `ListName`.
    case tail
}

struct NodeName: Hashable {
    let valueID: UInt128
    var offset = 0

    static var prefixBytes: Int { 21 }
    /// An offset greater than that of any node in a value.
    static var offsetMax: Int { Int(UInt32.max) }

    /// Calls `body` with the cell name of an edit of this node. `kind` is the raw value of an `EditKind`, or a bound
    /// for a range of them.
    func withName<Result>(kind: UInt8, rest: ByteView = .empty, _ body: (ByteView) -> Result) -> Result {
        withUnsafeTemporaryAllocation(of: UInt8.self, capacity: Self.prefixBytes + rest.count) { buffer in
            guard let start = buffer.baseAddress else { preconditionFailure("no memory for a name") }
            var out = start
            out.write(littleEndian: UInt64(truncatingIfNeeded: valueID))
            out.write(littleEndian: UInt64(truncatingIfNeeded: valueID >> 64))
            for shift in stride(from: 24, through: 0, by: -8) { out.write(UInt8(truncatingIfNeeded: offset >> shift)) }
            out.write(kind)
            out.write(rest)
            return body(ByteView(start: start, count: out - start))
        }
    }

    func name(of kind: EditKind, _ rest: ByteView = .empty) -> [UInt8] {
        withName(kind: kind.rawValue, rest: rest, \.array)
    }

    /// Calls `body` with the encoded index of a packed child, which ends the name of a `gone` cell.
    static func withIndex<Result>(_ index: Int, _ body: (ByteView) -> Result) -> Result {
        withUnsafePointer(to: UInt32(truncatingIfNeeded: index).bigEndian) {
            body(ByteView(start: UnsafeRawPointer($0).assumingMemoryBound(to: UInt8.self), count: 4))
        }
    }
}

extension NodeName {
    /// The name of the top node of the value that a cell holds.
    init(cellName: [UInt8], salt: UInt64) {
        self.init(valueID: cellName.withView { ValueCell.valueID(cellName: $0, salt: salt) })
    }
}

/// The content of a cell that holds a value.
struct ValueCell {
    let salt: UInt64
    /// For a member: a `ListName` that orders it among the members that were added to its object.
    let order: ByteView
    let packed: ByteView

    /// A byte that keeps the content from looking like an integer, which a block would store as a number.
    private static var marker: UInt8 { 1 }
    static var headBytesMax: Int { 32 }

    init(_ content: ByteView) {
        var reader = ByteReader(content)
        _ = reader.byte()
        salt = reader.littleEndian(UInt64.self)
        order = reader.lengthPrefixed()
        packed = reader.view(reader.remaining)
    }

    static func content(salt: UInt64, order: [UInt8] = [], packed: [UInt8]) -> ByteBuffer {
        var content = ByteBuffer(capacity: headBytesMax + packed.count)
        content.append(marker)
        content.append(littleEndian: salt)
        content.append(varint: order.count)
        content.append(order)
        content.append(packed)
        return content
    }

    /// The salt of a value that is written where nothing was. Two regions that write the same bytes there share one
    /// value, and the edits of both stay. `MergePatch` builds on that. A value that replaces another normally has the
    /// stamp of its frame as its salt.
    static func salt(ofNew packed: [UInt8]) -> UInt64 {
        var fingerprint = Fingerprint(key: (0, 0))
        packed.withView { fingerprint.combine($0) }
        return UInt64(truncatingIfNeeded: fingerprint.finish())
    }

    static func valueID(cellName: ByteView, salt: UInt64) -> UInt128 {
        var fingerprint = Fingerprint(key: (0, 1))
        fingerprint.combine(salt)
        fingerprint.combine(cellName)
        return fingerprint.finish()
    }
}

/// A document's cells, by their *places*: see `OrderedCells`. The root cell is among them, but is in no node's range.
enum DocumentCells {
    case stored(OrderedCells)
    /// From a snapshot, in the order of their names.
    case listed([(name: ByteView, value: ByteView)])

    var count: Int {
        switch self {
        case .stored(let cells): cells.count
        case .listed(let cells): cells.count
        }
    }

    private var looseCount: Int { if case .stored(let cells) = self { cells.looseCount } else { count } }

    private func places(from name: ByteView) -> (loose: Int, packed: Int) {
        switch self {
        case .stored(let cells): cells.numbers(from: name)
        case .listed(let cells): (cells.indices.firstSorted { cells[$0].name >= name }, cells.count)
        }
    }

    /// Calls `body` with a cell's name and value. The name lasts only for the call, and the value until the next write.
    func withCell<Result>(at place: Int, _ body: (_ name: ByteView, _ value: StringValue) -> Result) -> Result {
        switch self {
        case .stored(let cells): cells.withCell(place) { body($0.name, $0.value) }
        case .listed(let cells): body(cells[place].name, .bytes(cells[place].value))
        }
    }

    func name(at place: Int) -> [UInt8] { withCell(at: place) { name, _ in name.array } }

    func isRoot(_ place: Int) -> Bool { withCell(at: place) { name, _ in name == ValueType.rootCellName } }

    func mayBeEarly(_ place: Int) -> Bool {
        if case .stored(let cells) = self { cells.mayBeEarly(place) } else { false }
    }

    /// Passes the part of a cell's name that follows the node's name and the kind of edit.
    func withRest<Result>(at place: Int, _ body: (ByteView) -> Result) -> Result {
        withCell(at: place) { name, _ in body(name.dropFirst(NodeName.prefixBytes)) }
    }

    func content(at place: Int) -> ByteView { withCell(at: place) { $1.content } }

    func amount(at place: Int) -> Amount {
        withCell(at: place) { _, value in
            if case .integer(let integer) = value { return Amount(integer) }
            return Amount(rounding: value.content) ?? .zero
        }
    }

    /// The edits of the nodes from `node` up to the offset `end` of the same value.
    func places(from node: NodeName, upTo end: Int) -> CellPlaces {
        let limit = NodeName(valueID: node.valueID, offset: end)
        return CellPlaces(node.withName(kind: 0, places(from:)), upTo: limit.withName(kind: 0, places(from:)))
    }

    /// The node's edits of one kind. With `limit`, only those whose name, after the node and the kind, sorts before it.
    func places(of kind: EditKind, in node: NodeName, before limit: ByteView? = nil) -> CellPlaces {
        let end = node.withName(kind: kind.rawValue + (limit == nil ? 1 : 0), rest: limit ?? .empty, places(from:))
        return CellPlaces(node.withName(kind: kind.rawValue, places(from:)), upTo: end)
    }

    /// The edits of a node without those of its children.
    func ownPlaces(of node: NodeName) -> CellPlaces { places(from: node, upTo: node.offset + 1) }

    func place(of kind: EditKind, _ rest: ByteView, in node: NodeName) -> Int? {
        node.withName(kind: kind.rawValue, rest: rest) { wanted in
            let (loose, packed) = places(from: wanted)
            if loose < looseCount, withCell(at: loose, { name, _ in name == wanted }) { return loose }
            return packed < count && withCell(at: packed) { name, _ in name == wanted } ? packed : nil
        }
    }

    /// The place that has this index when `places` are in the order of their names.
    func place(at index: Int, among places: CellPlaces) -> Int {
        let loose = places.loose
        let packed = places.packed
        if loose.isEmpty || packed.isEmpty { return (loose.isEmpty ? packed : loose).lowerBound + index }
        let looseCount = (max(index - packed.count, 0)..<min(index, loose.count)).firstSorted {
            precedes(packed.lowerBound + index - $0 - 1, loose.lowerBound + $0)
        }
        var rest = CellPlaces(loose: loose.dropFirst(looseCount), packed: packed.dropFirst(index - looseCount))
        guard let place = removeFirst(of: &rest) else { preconditionFailure("edit \(index) of \(places.count)") }
        return place
    }

    /// Removes and returns the place whose cell name sorts first; nil if `places` is empty.
    func removeFirst(of places: inout CellPlaces) -> Int? {
        guard let loose = places.loose.first, let packed = places.packed.first else {
            return places.loose.popFirst() ?? places.packed.popFirst()
        }
        return precedes(loose, packed) ? places.loose.popFirst() : places.packed.popFirst()
    }

    private func precedes(_ left: Int, _ right: Int) -> Bool {
        withCell(at: left) { own, _ in withCell(at: right) { other, _ in own < other } }
    }

    /// The id of the value in a cell; nil for an edit that holds none.
    func valueID(at place: Int) -> UInt128? {
        withCell(at: place) { name, value in
            guard name.count >= NodeName.prefixBytes, let kind = EditKind(rawValue: name[NodeName.prefixBytes - 1]),
                kind == .member || kind == .element || kind == .replacement
            else { return nil }
            return ValueCell.valueID(cellName: name, salt: ValueCell(value.content).salt)
        }
    }
}

/// The places of the cells in a range of names, as one range of loose cells and one of packed cells. `DocumentCells`
/// merges the two into name order where that matters.
struct CellPlaces: Sequence, IteratorProtocol {
    fileprivate var loose = 0..<0
    fileprivate var packed = 0..<0

    static var none: CellPlaces { CellPlaces() }

    var count: Int { loose.count + packed.count }
    var isEmpty: Bool { loose.isEmpty && packed.isEmpty }

    func contains(_ place: Int) -> Bool { loose.contains(place) || packed.contains(place) }

    mutating func next() -> Int? { loose.popFirst() ?? packed.popFirst() }
}

extension CellPlaces {
    fileprivate init(_ start: (loose: Int, packed: Int), upTo end: (loose: Int, packed: Int)) {
        self.init(loose: start.loose..<end.loose, packed: start.packed..<end.packed)
    }
}

extension StringValue {
    var content: ByteView {
        switch self {
        case .bytes(let bytes): bytes
        case .shared(let block): block.view
        case .integer, .missing, .wrongType: .empty
        }
    }
}
