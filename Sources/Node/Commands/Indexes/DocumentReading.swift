/// Reads hashes and JSON documents for an index, and for the rows of a query. Neither counts as an access of the key.
import A2Base
import A2CRDT
import A2JSON
import A2Keyspace
import A2NodeState
import A2Search

extension CollectionHandle {
    fileprivate func field(_ name: [UInt8]) -> [UInt8]? {
        name.withView { name in
            let field = element(name)
            return field.bytes(of: field.peek())?.array
        }
    }

    fileprivate func nodes(at path: DocumentPath, memory: RequestMemory) throws(SearchError) -> [DocumentNode] {
        var evaluator = PathEvaluator(root: DocumentNode(self), memory: memory)
        do { return try evaluator.matches(of: path) } catch { throw SearchError(error.text.text) }
    }
}

extension SearchIndex {
    /// For each field of the schema, the document's values at that field's hash field name or JSON path.
    func matches(in document: CollectionHandle, memory: RequestMemory) throws(SearchError) -> [[StoredValue]] {
        guard schema.keyType == .json else {
            return schema.fields.map { field in document.field(field.identifier).map { [.string($0)] } ?? [] }
        }
        return try paths.map { (path) throws(SearchError) in
            try document.nodes(at: path, memory: memory).map { $0.withValue { StoredValue($0, arrayLevels: 2) } }
        }
    }
}

extension StoredValue {
    /// Converts a JSON value. Arrays nested deeper than `arrayLevels` become `.object`, because no field accepts
    /// anything deeper than a list of vectors.
    fileprivate init(_ value: PackedValue, arrayLevels: Int) {
        self =
            switch value.kind {
            case .null: .null
            case .true, .false: .boolean(value.kind == .true)
            case .integer, .double: .number(value.number?.asDouble ?? 0)
            case .string: .string(value.body.array)
            case .array where arrayLevels > 0:
                .array(value.children.map { StoredValue($0.value, arrayLevels: arrayLevels - 1) })
            case .array, .object: .object
            }
    }
}

/// Describes which values a query plan reads from each document, and in which form.
final class RowReading {
    fileprivate let keyType: Schema.KeyType
    fileprivate let identifiers: [[UInt8]]
    /// The JSON path of each identifier; empty for hashes. Nil for a name that is neither a field of the schema nor a
    /// path.
    fileprivate let paths: [DocumentPath?]
    /// True for FT.SEARCH, which returns numbers with all their digits; false for FT.AGGREGATE, which computes with
    /// them.
    fileprivate let keepsDigits: Bool
    fileprivate let firstListedIdentifier: Int?
    fileprivate let memory: RequestMemory

    /// `format` is nil except for FT.SEARCH.
    init(_ layout: RowLayout, format: QueryPlan.HitFormat?, _ schema: Schema, memory: RequestMemory) {
        keyType = schema.keyType
        identifiers = layout.identifiers
        paths = (keyType == .json ? identifiers : []).map { identifier in
            let isPath = identifier.first == UInt8(ascii: "$") || schema.fields.contains { $0.identifier == identifier }
            return isPath ? identifier.withView { try? DocumentPath($0) } : nil
        }
        keepsDigits = format != nil
        firstListedIdentifier = format?.firstListedIdentifier
        self.memory = memory
    }
}

struct PartitionLoader: DocumentLoader {
    let visit: PartitionVisit
    let reading: RowReading

    private func document(_ key: ByteView) -> CollectionHandle? {
        let type: ValueType = reading.keyType == .hash ? .hash : .json
        guard case .found(let document) = visit.key(key, database: DerivedIndex.database).peekCollection(type) else {
            return nil
        }
        return document
    }

    func value(at identifier: Int, of key: ByteView) throws(SearchError) -> Value? {
        guard let document = document(key) else { return nil }
        guard reading.keyType == .json else { return document.field(reading.identifiers[identifier]).map(Value.text) }
        guard let path = reading.paths[identifier] else { return nil }
        let nodes = try document.nodes(at: path, memory: reading.memory)
        guard let first = nodes.first else { return nil }
        return identifier >= reading.firstListedIdentifier ?? .max
            ? .text(try text(ofArray: nodes)) : try first.withValue(value(of:))
    }

    private func text(ofArray nodes: [DocumentNode]) throws(SearchError) -> [UInt8] {
        var array: [UInt8] = []
        for node in nodes {
            array += [UInt8(ascii: array.isEmpty ? "[" : ",")] + (try node.withValue(text(of:)))
            if array.count > reading.memory.temporaryBytesMax { throw .tooLarge }
        }
        return array + [UInt8(ascii: "]")]
    }

    private func value(of packed: PackedValue) throws(SearchError) -> Value {
        switch packed.kind {
        case .null: return .null
        case .true, .false: return .number(packed.kind == .true ? 1 : 0)
        case .string: return .text(packed.body.array)
        case .integer, .double:
            let number = packed.number?.asDouble ?? 0
            // Redis prints 1.0 as 1.
            let isWhole = packed.kind == .double && Int64(exactly: number) != nil
            return reading.keepsDigits && !isWhole ? .text(packed.text) : .number(number)
        case .array, .object: return .text(try text(of: packed))
        }
    }

    private func text(of packed: PackedValue) throws(SearchError) -> [UInt8] {
        guard let text = packed.text(PrintStyle(), bytesMax: reading.memory.temporaryBytesMax) else { throw .tooLarge }
        return text.array
    }

    func allFields(of key: ByteView) throws(SearchError) -> [(name: [UInt8], value: [UInt8])] {
        guard let document = document(key) else { return [] }
        guard reading.keyType == .hash else {
            let root = DocumentNode(document)
            let whole = reading.firstListedIdentifier == nil ? try root.withValue(text(of:)) : try text(ofArray: [root])
            return [([UInt8(ascii: "$")], whole)]
        }
        var fields: [(name: [UInt8], value: [UInt8])] = []
        document.forEach { field in field.withBytes { fields.append((field.name.array, $0.array)) } }
        return fields
    }
}
