/// Documents as a whole: for JSON.SET of the root, COPY, dumps and snapshots. Outside its key a document is its JSON text,
/// never its cells, whose names hold only in one partition.
import A2Base
import A2CRDT
import A2Keyspace
import A2NodeParts
import A2RDB

extension KeyHandle {
    /// Writes a document, and keeps the key's TTL. The key must be missing or hold a document.
    public func setDocument(_ value: ParsedValue) throws(CommandError) {
        try value.requireStorable()
        let isNew = !exists
        guard let document = makeCollection(.json) else { throw .wrongType }
        try document.setRoot(value, isNew: isNew)
    }

    /// Replaces the key's value and TTL, whatever its type.
    public func replace(withDocument value: ParsedValue, deadline: Int64?) throws(CommandError) {
        try value.requireStorable()
        let isNew = !exists
        guard let document = replace(withEmpty: .json) else { throw .wrongType }
        try document.setRoot(value, isNew: isNew)
        if let deadline { setDeadline(milliseconds: deadline) }
    }

    /// The value that `visible` returns, except that a document becomes its JSON text.
    public var exportedValue: VisibleValue? {
        guard let document = peekCollection(), document.type == .json else { return visible }
        return .collection(.json, [document.documentText])
    }
}

extension CollectionHandle {
    fileprivate func setRoot(_ value: ParsedValue, isNew: Bool) throws(CommandError) {
        var editor = DocumentEditor(self)
        try editor.replaceRoot(with: value, salt: isNew ? ValueCell.salt(ofNew: value.packed) : nil)
        editor.commit()
    }

    public var documentText: [UInt8] { DocumentNode(self).withValue(\.text) }

    /// The visible document as one value.
    public var documentValue: ParsedValue {
        DocumentNode(self).withValue { ParsedValue(packed: $0.bytes.array, depth: 0) }
    }

    /// The places, as `OrderedCells` numbers them, of the edits that belong to no visible value.
    public var strayEdits: [Int] {
        let root = DocumentNode(self)
        var isUsed = [Bool](repeating: false, count: root.cells.count)
        if count > 0 { root.markEdits(&isUsed) }
        return isUsed.indices.filter { !isUsed[$0] && !root.cells.isRoot($0) }
    }
}

extension DocumentNode {
    fileprivate func markEdits(_ isUsed: inout [Bool]) {
        if let cell = place.cell { isUsed[cell] = true }
        guard hasEdits else { return }
        // A replacement counts as used only if the element that it replaces is still visible.
        let replacements = places(of: .replacement)
        for place in cells.ownPlaces(of: name) where !replacements.contains(place) { isUsed[place] = true }
        forEachChild { $0.markEdits(&isUsed) }
    }
}

extension ParsedValue {
    public func requireStorable() throws(CommandError) {
        guard Limits.admitsValue(bytes: packed.count + ValueCell.headBytesMax) else { throw .stringTooLong }
    }

    /// The document in the parts that the RDB codecs have read; nil if a2 cannot store it.
    public init?(parts: ByteView) {
        guard let value = try? ParsedValue(parts: parts, grant: nil) else { return nil }
        self = value
    }

    /// Parses a document from the parts that the RDB codecs have read; nil if a2 cannot store it. Throws only if the
    /// grant is refused.
    public init?(parts: ByteView, grant: CommandGrant?) throws(CommandError) {
        var reader = ByteReader(parts)
        do {
            self = try ParsedValue(text: reader.lengthPrefixed(), grant: grant)
            try requireStorable()
        } catch {
            if error.isLackOfMemory { throw error }
            return nil
        }
    }

    /// The content of the root cell of an imported document.
    public var rootContent: [UInt8] { ValueCell.content(salt: ValueCell.salt(ofNew: packed), packed: packed).array }
}

extension RDBItem {
    /// Turns a JSON item into `unsupported` if a2 cannot store its text, which the RDB reader does not check. `value`
    /// is the item's value from that reader.
    public func checkingDocument(_ value: ByteView) -> RDBItem {
        guard case .collection(.json, _) = self, ParsedValue(parts: value) == nil else { return self }
        return .unsupported("JSON document that is invalid or nested too deeply")
    }
}

extension VisibleValue {
    /// A document from the cells of a snapshot, by their names; nil without a root cell.
    public init?(documentCells cells: [[UInt8]: [UInt8]]) {
        guard let root = cells[ValueType.rootCellName.array] else { return nil }
        var storage: [UInt8] = []
        for (name, value) in cells { storage += name + value }
        let text = storage.withView { storage in
            var reader = ByteReader(storage)
            let listed = cells.map { (name: reader.view($0.key.count), value: reader.view($0.value.count)) }
            let sorted = DocumentCells.listed(listed.sortedInline { $0.name < $1.name })
            return root.withView { DocumentNode(root: $0, cells: sorted).withValue(\.text) }
        }
        self = .collection(.json, [text])
    }
}
