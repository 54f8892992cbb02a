/// Converts between a collection and the flat sequence of parts that the RDB codecs read and write.
import A2Base
import A2CRDT
import A2JSON
import A2Keyspace
import A2RDB

extension CollectionHandle {
    public var partCount: Int { type == .json ? 1 : type.hasPairs ? count * 2 : count }

    /// Visits the parts of all elements in RDB layout. A list's elements are visited in order, and a document is its text.
    public func forEachPart(_ body: (ByteView) -> Void) {
        if type == .json { return documentText.withView(body) }
        if type.rules.content == .values {
            return visit(0..<count) { element in
                element.withBytes(body)
                return true
            }
        }
        forEach { element in
            body(element.name)
            if type.hasPairs { element.withBytes(body) }
        }
    }

    /// Fills the collection from parts in `NameList` format. In a hash with deadlines, every field has three parts:
    /// name, value and deadline.
    func fill(with parts: ByteView, partsPerElement: Int) {
        var name = ByteView.empty
        var value = ByteView.empty
        var place = 0
        NameList.forEach(in: parts) { part in
            let isSecond = place == 1
            defer { place = place + 1 == partsPerElement ? 0 : place + 1 }
            if partsPerElement == 3 {
                switch place {
                case 0: name = part
                case 1: value = part
                default: setField(name, value, deadline: part.canonicalInteger ?? 0)
                }
                return
            }
            switch type.rules.content {
            case .names: _ = add(part)
            case .values: push(.bytes(part), .right)
            case .pairs where !isSecond: name = part
            case .pairs where type.rules.order == .score: setScore(Double(text: part) ?? 0, of: name)
            case .pairs: elementToChange(name).set(.bytes(part))
            }
        }
    }

    /// Sets a hash field unless its deadline, a Unix time, has already passed. A deadline of 0 means none.
    private func setField(_ name: ByteView, _ value: ByteView, deadline unixDeadline: Int64) {
        let deadline = unixDeadline > 0 ? key.deadline(atUnixMilliseconds: unixDeadline) : 0
        if deadline > 0, deadline <= key.nowMilliseconds { return }
        elementToChange(name).set(.bytes(value), deadline: deadline > 0 ? .at(milliseconds: deadline) : .none)
    }
}

extension RDBCollectionForm {
    /// Appends a hash in which some fields have deadlines.
    public static func append(fieldsOf hash: CollectionHandle, to output: inout ByteBuffer) {
        var earliest = Int64.max
        hash.forEach { earliest = min(earliest, hash.key.unixDeadline($0.deadlineMilliseconds) ?? .max) }
        beginFields(hash.count, earliest, to: &output)
        hash.forEach { field in
            let deadline = hash.key.unixDeadline(field.deadlineMilliseconds)
            field.withBytes { append(field.name, $0, deadline, after: earliest, to: &output) }
        }
    }
}

extension KeyHandle {
    /// Replaces the key's value with a collection of these parts. False if the key cannot take that type.
    public func replace(with type: ValueType, _ parts: ByteView, partsPerElement: Int, deadline: Int64?) -> Bool {
        if type == .json {
            return ParsedValue(parts: parts).flatMap { try? replace(withDocument: $0, deadline: deadline) } != nil
        }
        guard let collection = replace(withEmpty: type) else { return false }
        collection.fill(with: parts, partsPerElement: partsPerElement)
        if let deadline { setDeadline(milliseconds: deadline) }
        return true
    }

    /// Adds the parts to the key's collection of that type, creating it if needed. False if the key cannot take that
    /// type.
    public func extend(_ type: ValueType, with parts: ByteView, partsPerElement: Int) -> Bool {
        openDraft()
        guard let collection = makeCollection(type) else { return false }
        collection.fill(with: parts, partsPerElement: partsPerElement)
        return true
    }
}
