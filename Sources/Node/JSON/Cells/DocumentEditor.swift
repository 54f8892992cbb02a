/// Turns the edits of one command into changes of cells.
///
/// The editor first collects all changes, while the nodes stay valid, and `commit` then writes them. So a command that fails
/// changes nothing. A change names nodes, never a path or an index, and removes the cells under whatever it replaces.
import A2Base
import A2CRDT
import A2Keyspace
import A2NodeParts

public struct DocumentEditor {
    private enum Change {
        /// Without a salt, the value gets the frame's stamp. Without an order, a member goes to the end of its object.
        case value(name: [UInt8], salt: UInt64?, order: [UInt8]?, packed: [UInt8])
        case insertion(prefix: [UInt8], after: [UInt8]?, before: [UInt8]?, contents: [[UInt8]])
        case mark(name: [UInt8])
        case count(name: [UInt8], from: Amount, to: Amount)
        case removal(name: [UInt8])
    }

    public let root: DocumentNode
    let document: CollectionHandle
    private let bytesMax: Int
    private let refusal: CommandError
    private let grant: CommandGrant?
    /// The number of nodes that the command's path has matched. They stay in memory until the commit.
    public var matchCount = 0
    /// Set by JSON.MERGE, whose new objects must keep the members that other regions write concurrently. Such a
    /// member's edit can arrive before the object to which its author added it.
    var keepsEarlyEdits = false
    private var changes: [Change] = []
    /// The nodes that the changes remove or replace.
    private var dropped = Set<NodeName>()
    private var droppedBytes = 0
    /// The memory that the changes will take.
    public private(set) var writtenBytes = 0

    /// The memory of an edit apart from its name and value.
    static var cellBytes: Int { 128 }

    /// All the memory that the command takes until its frame is written. A change is in this editor, in the draft and
    /// in the frame.
    public var workingBytes: Int { matchCount * PathEvaluator.nodeBytes + changes.count * 256 + 3 * writtenBytes }

    /// `refusal` is thrown if the changes would take more memory than `bytesMax`.
    public init(
        _ document: CollectionHandle, bytesMax: Int = .max, refusal: CommandError = .outOfMemory,
        grant: CommandGrant? = nil
    ) {
        self.grant = grant
        self.document = document
        self.bytesMax = bytesMax
        self.refusal = refusal
        root = DocumentNode(document)
    }

    public var hasChanges: Bool { !changes.isEmpty }

    /// The number of cells that the changes write.
    public var cellCount: Int {
        changes.reduce(0) { if case .insertion(_, _, _, let contents) = $1 { $0 + contents.count } else { $0 + 1 } }
    }

    /// Whether a change has removed or replaced the node or one of its ancestors.
    public func hasDropped(_ node: DocumentNode) -> Bool {
        !dropped.isEmpty && sequence(first: node, next: \.parent).contains { dropped.contains($0.name) }
    }

    private mutating func note(_ change: Change, bytes: Int = 0) throws(CommandError) {
        guard Limits.admitsValue(bytes: bytes + ValueCell.headBytesMax) else { throw .stringTooLong }
        try reserve(bytes: Self.cellBytes + bytes)
        changes.append(change)
    }

    mutating func reserve(bytes: Int) throws(CommandError) {
        writtenBytes += bytes
        guard writtenBytes <= bytesMax else { throw refusal }
        try grant?.grow(to: workingBytes)
    }

    private mutating func noteRemoval(ofCell name: [UInt8]) throws(CommandError) {
        changes.append(.removal(name: name))
        try grant?.grow(to: workingBytes)
    }

    func requireDepth(_ depth: Int) throws(CommandError) {
        guard depth <= PackedValue.depthMax else { throw .fixed("ERR recursion limit exceeded") }
    }

    // MARK: removing

    /// Removes these cells, and the edits of the values in them.
    private mutating func removeCells(_ places: CellPlaces, sparesEarly: Bool = false) throws(CommandError) {
        var pending = [places]
        while let places = pending.popLast() {
            for place in places where !(sparesEarly && root.cells.mayBeEarly(place)) {
                try noteRemoval(ofCell: root.cells.name(at: place))
                if let id = root.cells.valueID(at: place) { pending.append(edits(ofValue: id)) }
            }
        }
    }

    private func edits(ofValue id: UInt128) -> CellPlaces {
        root.cells.places(from: NodeName(valueID: id), upTo: NodeName.offsetMax)
    }

    private mutating func drop(_ node: DocumentNode) throws(CommandError) {
        dropped.insert(node.name)
        droppedBytes += node.packed.bytes.count
        try removeCells(node.edits)
    }

    /// Removes a member or an element.
    public mutating func remove(_ node: DocumentNode) throws(CommandError) {
        guard let parent = node.parent else { return }
        try drop(node)
        if let cell = node.place.cell { try noteRemoval(ofCell: node.cells.name(at: cell)) }
        if let index = node.place.packedIndex {
            try note(.mark(name: NodeName.withIndex(index) { parent.name.name(of: .gone, $0) }))
        } else if parent.packed.kind == .array {
            try noteRemoval(ofCell: node.position.withView { parent.name.name(of: .element, $0) })
        }
    }

    /// Removes the children of a container. Children that other regions add concurrently survive, which they would not
    /// if the container were replaced by an empty one.
    public mutating func clear(_ container: DocumentNode) throws(CommandError) {
        dropped.insert(container.name)
        droppedBytes += container.packed.bytes.count
        try removeCells(container.edits)
        if container.packed.count > 0 { try note(.mark(name: container.name.name(of: .cleared))) }
    }

    // MARK: writing values

    public mutating func replace(_ node: DocumentNode, with value: ParsedValue) throws(CommandError) {
        _ = try replace(node, with: value, salt: nil)
    }

    /// Replaces the node's value. Returns the name of the cell that holds the new value.
    mutating func replace(_ node: DocumentNode, with value: ParsedValue, salt: UInt64?) throws(CommandError) -> [UInt8]
    {
        try requireDepth(node.depth + value.depth)
        guard let parent = node.parent else {
            try replaceRoot(with: value, salt: salt)
            return ValueType.rootCellName.array
        }
        try drop(node)
        let isMember = parent.packed.kind == .object
        let name =
            isMember
            ? node.withMemberName { parent.name.name(of: .member, $0) }
            : node.position.withView { parent.name.name(of: .replacement, $0) }
        let order = isMember ? node.place.cell.map { ValueCell(node.cells.content(at: $0)).order.array } : []
        try write(value, inCell: name, salt: salt, order: order)
        return name
    }

    private mutating func write(_ value: ParsedValue, inCell name: [UInt8], salt: UInt64?, order: [UInt8]?)
        throws(CommandError)
    {
        // Remove leftover edits: an equal value with the same id may have been here before, and have left edits that
        // were concurrent with its removal.
        if let salt {
            try removeCells(
                edits(ofValue: NodeName(cellName: name, salt: salt).valueID),
                sparesEarly: keepsEarlyEdits && value.packed == ParsedValue.emptyObject.packed)
        }
        try note(
            .value(name: name, salt: salt, order: order, packed: value.packed), bytes: name.count + value.packed.count)
    }

    mutating func replaceRoot(with value: ParsedValue, salt: UInt64?) throws(CommandError) {
        dropped.insert(root.name)
        let sparesEarly = keepsEarlyEdits && salt != nil && value.packed == ParsedValue.emptyObject.packed
        for place in 0..<root.cells.count where !root.cells.isRoot(place) {
            if sparesEarly, root.cells.mayBeEarly(place) { continue }
            try noteRemoval(ofCell: root.cells.name(at: place))
        }
        let change = Change.value(name: ValueType.rootCellName.array, salt: salt, order: [], packed: value.packed)
        try note(change, bytes: value.packed.count)
    }

    /// Adds a member to an object. The object must not have a member of this name.
    public mutating func add(_ value: ParsedValue, named memberName: ByteView, to object: DocumentNode)
        throws(CommandError)
    {
        try requireDepth(object.depth + 1 + value.depth)
        _ = try add(value, named: memberName, to: object.name)
    }

    /// Adds a member to an object, and returns the node name of the new value. The caller must have checked the depth.
    mutating func add(_ value: ParsedValue, named memberName: ByteView, to object: NodeName) throws(CommandError)
        -> NodeName
    {
        let name = object.name(of: .member, memberName)
        let salt = ValueCell.salt(ofNew: value.packed)
        try write(value, inCell: name, salt: salt, order: nil)
        return NodeName(cellName: name, salt: salt)
    }

    /// Inserts before the element at an index, or at the end.
    public mutating func insert(_ values: [ParsedValue], into array: DocumentNode, at index: Int?) throws(CommandError)
    {
        try requireDepth(array.depth + 1 + (values.lazy.map(\.depth).max() ?? 0))
        let next = index.flatMap(array.element)?.position
        let previous = array.position(before: next)
        // A position is unique, so the value needs no salt.
        let contents = values.map { ValueCell.content(salt: 0, packed: $0.packed).array }
        let nameBytes = Self.cellBytes + max(next?.count ?? 0, previous?.count ?? 0)
        try note(
            .insertion(prefix: array.name.name(of: .element), after: previous, before: next, contents: contents),
            bytes: contents.reduce(0) { $0 + nameBytes + $1.count })
    }

    public mutating func append(_ suffix: ByteView, to string: DocumentNode) throws(CommandError) {
        guard Limits.admitsValue(bytes: string.length + suffix.count) else { throw .stringTooLong }
        if suffix.isEmpty { return }
        let last = string.lastRest(among: string.places(of: .tail))
        try note(
            .insertion(prefix: string.name.name(of: .tail), after: last, before: nil, contents: [suffix.array]),
            bytes: suffix.count)
    }

    /// Brings a number to `result` by an increment, so that concurrent increments add up. Returns the number's new value,
    /// which is rounded to the decimals of an `Amount`. A new value would discard concurrent increments, so one is written
    /// only for a number that is too large or too small for a counter.
    public mutating func increment(_ number: DocumentNode, to result: DocumentNumber) throws(CommandError)
        -> DocumentNumber
    {
        let total = ParsedValue(result).withValue { Amount(rounding: $0.body) }
        guard !document.key.isStandalone, let total, let base = Amount(rounding: number.packed.body),
            base.isCountable, total.isCountable, (total - base).isCountable,
            total.double.bitPattern == result.asDouble.bitPattern || mayRound(number, to: total)
        else {
            try replace(number, with: ParsedValue(result))
            document.key.claimOverwrite()
            return result
        }
        try note(.count(name: number.name.name(of: .sum), from: number.sum, to: total - base))
        guard case .double = result else { return result }
        if number.packed.kind == .integer, number.place(of: .fraction) == nil {
            try note(.mark(name: number.name.name(of: .fraction)))
        }
        return .double(total.double)
    }

    /// Whether the sum may be rounded to an `Amount`. False for the exact copy of a Redis server, and where rounding
    /// would turn a number that a client has stored into zero.
    private func mayRound(_ number: DocumentNode, to total: Amount) -> Bool {
        guard document.key.mayHaveConcurrentWrites, let present = number.number else { return false }
        let isBelowPrecision =
            present.asDouble.bitPattern != 0 && ParsedValue(present).withValue { Amount(rounding: $0.body) } == .zero
        return !isBelowPrecision || total != .zero
    }

    // MARK: committing

    /// Writes the collected changes. Without peers, it also folds the edits into the root cell once they are large
    /// relative to it. The document must have been opened for a change. Afterwards its nodes are invalid.
    public func commit(foldingWith grant: CommandGrant? = nil) {
        // Without peers no concurrent edit needs the names of nodes, so the edits can become part of the root.
        let weight = 2 * (root.cells.count * Self.cellBytes + writtenBytes + droppedBytes)
        var folds = document.key.isStandalone && hasChanges && weight >= root.packed.bytes.count
        if folds, !replacesRoot {
            // Folding copies the document. If there is no memory for that, a later command folds it.
            let bytes = workingBytes + 4 * root.packed.bytes.count + 2 * root.cells.count * Self.cellBytes
            do { try grant?.grow(to: bytes) } catch { folds = false }
        }
        if folds, !replacesRoot { document.key.openDraft() }
        for index in document.batch(changes.indices) { apply(changes[index]) }
        guard folds, document.count > 1 else { return }
        var folding = DocumentEditor(document)
        let value = folding.root.withValue { ParsedValue(packed: $0.bytes.array, depth: 0) }
        guard (try? folding.replaceRoot(with: value, salt: nil)) != nil else { return }
        for change in folding.changes { apply(change) }
    }

    private var replacesRoot: Bool {
        guard case .value(let name, _, _, _) = changes.last else { return false }
        return name.withView { $0 == ValueType.rootCellName }
    }

    private func apply(_ change: Change) {
        switch change {
        case .value(let name, let salt, let order, let packed):
            let content = ValueCell.content(
                salt: salt ?? document.stampForWrite().rawValue,
                order: order ?? document.newPosition(after: nil, before: nil), packed: packed)
            set(name, to: content)
        case .insertion(let prefix, var previous, let next, let contents):
            for index in document.batch(contents.indices) {
                let position = previous.withOptionalView { previous in
                    next.withOptionalView { document.newPosition(after: previous, before: $0) }
                }
                contents[index].withView { set(prefix + position, to: $0) }
                previous = position
            }
        case .mark(let name): set(name, to: .empty)
        case .count(let name, let former, let sum):
            name.withView { name in
                // A counter of integers takes less memory until it settles.
                let amount = former.isWhole ? (sum - former).integer : nil
                if let amount, (try? document.increment(name, by: amount)) != nil { return }
                document.increment(name, to: sum)
            }
        case .removal(let name): name.withView { _ = document.remove($0) }
        }
    }

    private func set(_ name: [UInt8], to content: borrowing ByteBuffer) { set(name, to: content.view) }

    private func set(_ name: [UInt8], to content: ByteView) {
        name.withView { _ = document.set($0, to: .bytes(content)) }
    }
}

extension Amount {
    /// Whether this amount is within the range that a counter holds exactly.
    fileprivate var isCountable: Bool { units.magnitude <= Amount(.max).units.magnitude }
}

extension [UInt8]? {
    fileprivate func withOptionalView<Result>(_ body: (ByteView?) -> Result) -> Result {
        guard let self else { return body(nil) }
        return self.withView { body($0) }
    }
}
