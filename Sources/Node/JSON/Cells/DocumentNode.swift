/// A read-only view of one value in a document, with its edits applied. Valid until the next write to the partition.
///
/// A node is made when a path or a reader reaches it, so a read costs what it visits, not the size of the document.
import A2Base
import A2CRDT
import A2Keyspace

public final class DocumentNode {
    /// How a node is attached to its parent.
    struct Place {
        /// The name of a packed member. Empty for a child that an edit holds, whose name is part of its cell's name.
        var name = ByteView.empty
        /// The packed child that this node is, covers or replaces.
        var packedIndex: Int?
        /// The place of the edit that holds the node's value; nil for a packed child and for the root.
        var cell: Int?
    }

    let cells: DocumentCells
    let name: NodeName
    /// The place of the edit whose value contains this node's bytes; nil if they are in the root cell.
    let holder: Int?
    /// The node's value as it was written, without the later `edits`.
    let packed: PackedValue
    /// The edits of this node and of its packed descendants.
    let edits: CellPlaces
    let parent: DocumentNode?
    let place: Place
    /// The number of containers around it.
    let depth: Int

    /// The root of a document.
    public convenience init(_ document: CollectionHandle) {
        let root = document.element(ValueType.rootCellName)
        self.init(root: root.bytes(of: root.peek()) ?? .empty, cells: .stored(OrderedCells(document)))
    }

    convenience init(root content: ByteView, cells: DocumentCells) {
        let value = ValueCell(content)
        let id = ValueCell.valueID(cellName: ValueType.rootCellName, salt: value.salt)
        self.init(id: id, value, cells: cells, parent: nil, place: Place())
    }

    /// A child whose value is in the cell of its place.
    convenience init(cell: Int, of parent: DocumentNode, packedIndex: Int?) {
        let (id, value) = parent.cells.withCell(at: cell) { name, stored in
            let value = ValueCell(stored.content)
            return (ValueCell.valueID(cellName: name, salt: value.salt), value)
        }
        self.init(
            id: id, value, cells: parent.cells, parent: parent, place: Place(packedIndex: packedIndex, cell: cell))
    }

    private init(id: UInt128, _ value: ValueCell, cells: DocumentCells, parent: DocumentNode?, place: Place) {
        self.cells = cells
        self.parent = parent
        self.place = place
        holder = place.cell
        name = NodeName(valueID: id)
        packed = PackedValue(value.packed)
        // A single cell is the root, unless the document does not exist.
        edits = cells.count <= 1 ? .none : cells.places(from: name, upTo: packed.bytes.count)
        depth = parent.map { $0.depth + 1 } ?? 0
    }

    /// A packed child.
    init(_ child: PackedValue, of parent: DocumentNode, name memberName: ByteView, packedIndex: Int) {
        let offset = parent.name.offset + (child.bytes.start - parent.packed.bytes.start)
        self.parent = parent
        cells = parent.cells
        holder = parent.holder
        place = Place(name: memberName, packedIndex: packedIndex)
        name = NodeName(valueID: parent.name.valueID, offset: offset)
        packed = child
        edits = parent.hasEdits ? cells.places(from: name, upTo: offset + child.bytes.count) : .none
        depth = parent.depth + 1
    }

    var hasEdits: Bool { !edits.isEmpty }

    func places(of kind: EditKind) -> CellPlaces { hasEdits ? cells.places(of: kind, in: name) : .none }

    func place(of kind: EditKind, _ rest: ByteView = .empty) -> Int? {
        hasEdits ? cells.place(of: kind, rest, in: name) : nil
    }

    /// Equal for two views of the same node.
    public struct ID: Hashable { fileprivate let name: NodeName }

    public var id: ID { ID(name: name) }

    public var isRoot: Bool { parent == nil }

    /// Calls `body` with this node's name as a member of its object. The name lasts only for the call.
    public func withMemberName<Result>(_ body: (ByteView) -> Result) -> Result {
        guard let cell = place.cell else { return body(place.name) }
        return cells.withRest(at: cell, body)
    }

    public var kind: PackedValue.Kind {
        guard packed.kind.isNumber, hasEdits else { return packed.kind }
        return if case .integer = number { .integer } else { .double }
    }

    /// The number with its increments applied; nil for other kinds. Increments that together exceed the integer range
    /// give a double.
    public var number: DocumentNumber? {
        guard packed.kind.isNumber, hasEdits, let base = Amount(rounding: packed.body) else { return packed.number }
        let total = base + sum
        if packed.kind == .integer, place(of: .fraction) == nil, let integer = total.integer {
            return .integer(integer)
        }
        return .double(total.double)
    }

    /// The increments of a number.
    var sum: Amount { place(of: .sum).map(cells.amount) ?? .zero }

    /// The length of a string in bytes, including what edits have appended.
    public var length: Int { places(of: .tail).reduce(packed.body.count) { $0 + cells.content(at: $1).count } }

    /// Lends the value with its edits applied. Without edits nothing is copied.
    public func withValue<Result, Failure: Error>(_ body: (PackedValue) throws(Failure) -> Result) throws(Failure)
        -> Result
    {
        guard hasEdits else { return try body(packed) }
        var builder = PackedBuilder(capacity: packed.bytes.count + 64)
        builder.append(self)
        let result = try body(PackedValue(builder.view))
        // Using the builder here keeps its bytes alive while `body` runs.
        builder.truncate(to: 0)
        return result
    }
}

extension PackedBuilder {
    /// Appends the node with its edits applied.
    public mutating func append(_ node: DocumentNode) {
        guard node.hasEdits else { return append(node.packed) }
        if let number = node.number { return append(number) }
        if node.packed.kind == .string {
            var text = ByteBuffer(capacity: node.packed.body.count + 64)
            text.append(node.packed.body)
            var tails = node.places(of: .tail)
            while let place = node.cells.removeFirst(of: &tails) { text.append(node.cells.content(at: place)) }
            return append(.string, text.view)
        }
        guard node.packed.kind.isContainer else { return append(node.packed) }
        let start = beginContainer()
        var count = 0
        node.forEachChild { child in
            if node.packed.kind == .object { child.withMemberName { append(name: $0) } }
            append(child)
            count += 1
        }
        endContainer(node.packed.kind, at: start, count: count)
    }
}

extension Amount {
    var double: Double { text.withView { Double(text: $0) } ?? 0 }
}
