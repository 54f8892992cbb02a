/// The slots of a plan's rows: where each gets its value, and the names under which steps and replies know them.
import A2Base

public struct RowLayout: Sendable {
    enum Origin: Equatable {
        case key, score
        case distance(vector: Int)
        /// The number or the sort key that the index has for a field.
        case indexed(field: Int)
        /// The document's value at one of `identifiers`.
        case stored(identifier: Int)
        /// A step sets it.
        case computed
    }

    let schema: Schema
    private(set) var origins: [Origin] = []
    /// The fields of a hash, or the paths in a JSON document, that rows need.
    public private(set) var identifiers: [[UInt8]] = []
    /// The slots that have a name, in the order of the reply.
    public private(set) var named: [(name: [UInt8], slot: Int)] = []
    /// Rows have all fields of their documents too.
    var loadsAllFields = false
    /// Rows read values only from the documents and never from the index, because they are made before indexing.
    var readsOnlyDocuments = false
    /// After a GROUPBY a row no longer stands for a document.
    private var isGrouped = false

    private static var slotCountMax: Int { 2 * Schema.fieldCountMax }

    public init(_ schema: Schema) { self.schema = schema }

    mutating func add(_ origin: Origin, named name: [UInt8]? = nil) throws(SearchError) -> Int {
        guard origins.count < Self.slotCountMax else {
            throw SearchError("ERR a row has more than \(Self.slotCountMax) values")
        }
        origins.append(origin)
        if let name {
            let place = named.firstIndex { $0.name == name } ?? named.count
            named.replaceSubrange(place..<min(place + 1, named.count), with: [(name, origins.count - 1)])
        }
        return origins.count - 1
    }

    /// The document's own value of a field of the schema, or else of a field or path with this name.
    mutating func storedOrigin(of name: [UInt8]) -> Origin {
        identifiers.append(schema.field(named: name).map { schema.fields[$0].identifier } ?? name)
        return .stored(identifier: identifiers.count - 1)
    }

    /// The cheapest source of a value that sorts as Redis sorts it; nil for a name that the schema lacks.
    mutating func sortingOrigin(of name: [UInt8]) -> Origin? {
        guard let field = schema.field(named: name) else { return nil }
        return schema.fields[field].isNumeric || schema.fields[field].hasSortKeys
            ? .indexed(field: field) : storedOrigin(of: name)
    }

    /// LOAD. A numeric field gives a number, so that later steps do not order it as text.
    mutating func load(_ name: [UInt8], as alias: [UInt8]) throws(SearchError) {
        guard !isGrouped else { throw SearchError("LOAD cannot be applied after projectors or reducers") }
        if let known = named.first(where: { $0.name == name }), schema.field(named: name) == nil {
            if name != alias { _ = try add(origins[known.slot], named: alias) }
            return
        }
        let isNumeric = schema.field(named: name).map { schema.fields[$0].isNumeric } ?? false
        let origin = name == Self.keyName ? .key : isNumeric ? sortingOrigin(of: name) : nil
        _ = try add(origin ?? storedOrigin(of: name), named: alias)
    }

    static var keyName: [UInt8] { Array("__key".utf8) }

    /// The slot that a step reads. A field of the schema need not have been loaded.
    mutating func slot(of property: [UInt8]) throws(SearchError) -> Int {
        let name = property.withoutAtSign
        if let known = named.first(where: { $0.name == name }) { return known.slot }
        if readsOnlyDocuments { return try add(name == Self.keyName ? .key : storedOrigin(of: name), named: name) }
        if !isGrouped {
            if let origin = name == Self.keyName ? .key : sortingOrigin(of: name) {
                return try add(origin, named: name)
            }
            if loadsAllFields { return try add(storedOrigin(of: name), named: name) }
        }
        throw SearchError("Property `\(name.shown)` not loaded nor in pipeline")
    }

    /// Records a GROUPBY: only these slots keep their names, and later steps can no longer load from the documents.
    mutating func group(by slots: [Int]) {
        named = slots.compactMap { slot in named.first { $0.slot == slot } }
        isGrouped = true
    }
}

extension [UInt8] {
    var withoutAtSign: [UInt8] { first == UInt8(ascii: "@") ? Array(dropFirst()) : self }
}
