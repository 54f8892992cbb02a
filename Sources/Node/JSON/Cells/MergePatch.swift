/// JSON.MERGE (RFC 7396) as edits of single members, so that concurrent patches of different members both stay.
import A2Base
import A2NodeState

extension DocumentEditor {
    /// From this many members of a patch on, the target's members are indexed instead of searched one by one.
    private static var indexedCountMin: Int { 16 }

    public mutating func merge(_ patch: ParsedValue, into node: DocumentNode) throws(CommandError) {
        try requireDepth(node.depth + patch.depth)
        // A patch that changes nothing is work too, and a path may have millions of matches.
        try reserve(bytes: patch.packed.count / 4)
        try patch.withValue { (patch) throws(CommandError) in try merge(patch, into: node) }
    }

    private mutating func merge(_ patch: PackedValue, into node: DocumentNode) throws(CommandError) {
        guard patch.kind == .object, node.kind == .object else { return try replace(node, with: patch.withoutNulls) }
        var index: [[UInt8]: DocumentNode]?
        if patch.count >= Self.indexedCountMin {
            index = [:]
            node.forEachChild { index?[$0.memberName.array] = $0 }
        }
        for (name, value) in patch.children {
            let member = index.map { $0[name.array] } ?? node.member(named: name)
            switch member {
            case let member? where value.kind == .null: try remove(member)
            case let member?: try merge(value, into: member)
            case nil: if value.kind != .null { try add(value.withoutNulls, named: name, to: node) }
            }
        }
    }
}

extension PackedValue {
    /// A patch applied to nothing. The depth of the whole patch has been checked.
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
