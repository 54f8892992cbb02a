/// JSON.MERGE (RFC 7396) as edits of single members, so that concurrent patches of different members both stay.
///
/// That holds for the objects that a patch creates too. Each is written empty, with a salt that every region computes alike,
/// and each of its members is an edit. Without concurrent writes the object stays packed, which takes less memory.
import A2Base
import A2CRDT
import A2Keyspace
import A2NodeParts

extension DocumentEditor {
    /// From this many members of a patch on, the target's members are indexed instead of searched one by one.
    private static var indexedCountMin: Int { 16 }

    public mutating func merge(_ patch: ParsedValue, into node: DocumentNode) throws(CommandError) {
        try requireDepth(node.depth + patch.depth)
        // A patch that changes nothing is work too, and a path may have millions of matches.
        try reserve(bytes: patch.packed.count / 4)
        keepsEarlyEdits = true
        try patch.withValue { (patch) throws(CommandError) in try merge(patch, into: node) }
    }

    private mutating func merge(_ patch: PackedValue, into node: DocumentNode) throws(CommandError) {
        guard patch.kind == .object, node.kind == .object else { return try replace(node, by: patch.withoutNulls) }
        var index: [[UInt8]: DocumentNode]?
        if patch.count >= Self.indexedCountMin {
            index = [:]
            node.forEachChild { index?[$0.withMemberName(\.array)] = $0 }
        }
        for (name, value) in patch.children {
            let member = index.map { $0[name.array] } ?? node.member(named: name)
            switch member {
            case let member? where value.kind == .null: try remove(member)
            case let member?: try merge(value, into: member)
            case nil: if value.kind != .null { try add(patch: value.withoutNulls, named: name, to: node) }
            }
        }
    }

    private mutating func replace(_ node: DocumentNode, by value: ParsedValue) throws(CommandError) {
        guard value.isWrittenByMember(in: document.key) else { return try replace(node, with: value) }
        // Regions that replace the same former value compute the same salt, and so share the new object.
        let salt = ValueCell.salt(ofNew: node.name.name(of: .replacement))
        let cellName = try replace(node, with: .emptyObject, salt: salt)
        try addMembers(of: value, to: NodeName(cellName: cellName, salt: salt))
    }

    /// Adds a member whose value comes from a merge patch. The object must not have a member of this name.
    public mutating func add(patch: ParsedValue, named name: ByteView, to object: DocumentNode) throws(CommandError) {
        guard patch.isWrittenByMember(in: document.key) else { return try add(patch, named: name, to: object) }
        try requireDepth(object.depth + 1 + patch.depth)
        keepsEarlyEdits = true
        try addMembers(of: patch, to: try add(.emptyObject, named: name, to: object.name))
    }

    fileprivate mutating func addMembers(of value: ParsedValue, to object: NodeName) throws(CommandError) {
        try value.withValue { (value) throws(CommandError) in try addMembers(of: value, to: object) }
    }

    private mutating func addMembers(of value: PackedValue, to object: NodeName) throws(CommandError) {
        for (name, member) in value.children {
            if member.kind == .object {
                try addMembers(of: member, to: try add(.emptyObject, named: name, to: object))
            } else {
                _ = try add(ParsedValue(packed: member.bytes.array, depth: 0), named: name, to: object)
            }
        }
    }
}

extension KeyHandle {
    /// JSON.MERGE of a missing key. `admit` may refuse the cells and their memory before anything is written.
    public func setDocument(patch: ParsedValue, admit: (_ cellCount: Int, _ bytes: Int) throws(CommandError) -> Void)
        throws(CommandError)
    {
        guard patch.isWrittenByMember(in: self) else { return try setDocument(patch) }
        guard Limits.admitsValue(bytes: patch.packed.count + NodeName.prefixBytes + ValueCell.headBytesMax) else {
            throw .stringTooLong
        }
        let cellCount = patch.withValue(\.cellCountAsPatch)
        try admit(cellCount, patch.packed.count + cellCount * (DocumentEditor.cellBytes + NodeName.prefixBytes))
        let early = earlyEdits
        if early?.refill() == false {
            throw .fixed("TRYAGAIN Another node has created this document, and only a part of it has arrived here")
        }
        guard let document = early ?? makeCollection(.json) else { throw .wrongType }
        let salt = ValueCell.salt(ofNew: ParsedValue.emptyObject.packed)
        var editor = DocumentEditor(document)
        editor.keepsEarlyEdits = true
        try editor.replaceRoot(with: .emptyObject, salt: salt)
        try editor.addMembers(of: patch, to: NodeName(cellName: ValueType.rootCellName.array, salt: salt))
        editor.commit()
    }
}

extension ParsedValue {
    static var emptyObject: ParsedValue {
        var builder = PackedBuilder(capacity: 16)
        let start = builder.beginContainer()
        builder.endContainer(.object, at: start, count: 0)
        return ParsedValue(packed: builder.array, depth: 1)
    }

    fileprivate func isWrittenByMember(in key: KeyHandle) -> Bool {
        key.mayHaveConcurrentWrites && withValue { $0.kind == .object }
    }
}

extension PackedValue {
    fileprivate var cellCountAsPatch: Int {
        kind == .object ? children.reduce(1) { $0 + $1.value.cellCountAsPatch } : 1
    }

    /// The result of applying this patch to a missing value. The caller has checked the depth of the whole patch.
    fileprivate var withoutNulls: ParsedValue {
        var builder = PackedBuilder(capacity: bytes.count + 16)
        builder.append(withoutNulls: self)
        return ParsedValue(packed: builder.array, depth: 0)
    }
}

extension PackedBuilder {
    fileprivate mutating func append(withoutNulls patch: PackedValue) {
        guard patch.kind == .object else { return append(patch) }
        let start = beginContainer()
        var count = 0
        for (name, value) in patch.children where value.kind != .null {
            append(name: name)
            append(withoutNulls: value)
            count += 1
        }
        endContainer(.object, at: start, count: count)
    }
}
