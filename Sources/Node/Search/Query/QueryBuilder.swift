/// Makes the nodes of a query from the parts that `QueryParser` has read, and keeps the query within its limits.
///
/// As in Redis 8, a field that the schema lacks, or that has another type, is an error in dialect 2, and matches nothing in
/// dialect 1.
import A2Base

/// A field as a query names it.
struct FieldReference {
    let name: [UInt8]
    /// The offset of the field's name in the query's text.
    let offset: Int

    func error(_ problem: String) -> SearchError { SearchError("\(problem) at offset \(offset) near \(name.shown)") }
}

struct QueryBuilder {
    let schema: Schema
    private let options: QueryOptions
    private let stemmer: Stemmer
    private var query = Query()
    /// The fields in which words are looked for at present.
    var isInField: [Bool]
    /// Set inside a negation. As in Redis, an excluded word is not expanded to the other words with its stem.
    var isNegated = false
    private var nodeCount = 0
    private var scanCount = 0

    /// The limits of a query. Each node costs a few lookups in every part, and each scan reads all terms or a whole
    /// column.
    private static var nodeCountMax: Int { 16384 }
    private static var scanCountMax: Int { 256 }
    private static var vectorCountMax: Int { 16 }

    init(_ schema: Schema, _ options: QueryOptions) {
        self.schema = schema
        self.options = options
        stemmer = Stemmer(language: options.language ?? schema.language)
        isInField = schema.fields.map { $0.textWeight != nil && options.fieldNames?.contains($0.name) != false }
    }

    mutating func finish(_ root: QueryNode?) throws(SearchError) -> Query {
        var nodes = [root ?? .nothing]
        for (name, words) in options.ranges {
            guard let node = try range(FieldReference(name: name, offset: 0), words) else {
                throw SearchError("Bad range for `\(name.shown)`")
            }
            nodes.append(node)
        }
        query.root = nodes.count > 1 ? .allOf(nodes, Proximity()) : nodes[0]
        return query
    }

    mutating func countNode() throws(SearchError) {
        nodeCount += 1
        guard nodeCount <= Self.nodeCountMax else {
            throw SearchError("ERR the query has more than \(Self.nodeCountMax) parts")
        }
    }

    private mutating func countScan() throws(SearchError) {
        scanCount += 1
        guard scanCount <= Self.scanCountMax else {
            throw SearchError("ERR the query has more than \(Self.scanCountMax) patterns and ranges")
        }
    }

    func parameter(_ name: [UInt8]) throws(SearchError) -> [UInt8] {
        guard let value = options.parameters[name] else { throw SearchError("No such parameter `\(name.shown)`") }
        return value
    }

    /// The word itself, or the parameter that it names.
    func resolved(_ word: [UInt8]) throws(SearchError) -> [UInt8] {
        word.first == UInt8(ascii: "$") ? try parameter(Array(word.dropFirst())) : word
    }

    /// The field's index in the schema. If the field is missing or `fits` rejects it, the result is nil in dialect 1,
    /// and an error otherwise. `type` is the type's name in FT.CREATE, for that error.
    func field(_ reference: FieldReference, ofType type: String, where fits: (Field) -> Bool) throws(SearchError)
        -> Int?
    {
        guard let field = schema.field(named: reference.name), fits(schema.fields[field]) else {
            guard options.dialect == 1 else { throw reference.error("Expected a \(type) field") }
            return nil
        }
        return schema.fields[field].has(.noIndex) ? nil : field
    }

    func allOf(_ nodes: [QueryNode?]) -> QueryNode? {
        let nodes = nodes.compactMap(\.self)
        return nodes.count > 1 ? .allOf(nodes, options.proximity) : nodes.first
    }

    func anyOf(_ nodes: [QueryNode?]) -> QueryNode? {
        let nodes = nodes.compactMap(\.self)
        return nodes.count > 1 ? .anyOf(nodes) : nodes.first
    }

    // MARK: Text

    /// Narrows `isInField` to these fields, and returns its former value.
    mutating func restrictText(to references: [FieldReference]) -> [Bool] {
        let named = Set(references.map(\.name))
        return exchange(&isInField, with: zip(isInField, schema.fields).map { $0 && named.contains($1.name) })
    }

    /// Prepares the text of a pattern that is compared with every term: counts the scan against the query's limit,
    /// checks the length, and lowers the case if `foldsCase`.
    mutating func scanned(_ text: [UInt8], foldsCase: Bool) throws(SearchError) -> [UInt8] {
        try countScan()
        guard text.count <= TermPattern.bytesMax else {
            throw SearchError("ERR a pattern of the query is longer than \(TermPattern.bytesMax) bytes")
        }
        return foldsCase ? text.lowercased : text
    }

    mutating func term(_ pattern: TermPattern, in fields: [Bool]? = nil) throws(SearchError) -> QueryNode {
        try countNode()
        query.terms.append(TextTerm(pattern: pattern, isInField: fields ?? isInField))
        return .term(query.terms.count - 1)
    }

    private func isStopWord(_ word: [UInt8]) -> Bool { options.dropsStopWords && schema.stopWords.contains(word) }

    /// The node for a word; nil for a stop word. Unless stemming is off, a word also matches its stem, and the other
    /// words with that stem.
    mutating func word(_ text: [UInt8]) throws(SearchError) -> QueryNode? {
        if text.isEmpty { return try phrase([]) }
        let word = text.lowercased
        if isStopWord(word) { return nil }
        let exact = try term(.exact(word))
        let stemmed = zip(isInField, schema.fields).map { $0 && !$1.has(.noStem) }
        guard options.usesStems, !isNegated, stemmed.contains(true) else { return exact }
        let stem = stemmer.stem(of: word)
        var forms = [exact, try term(.inflections(stem: stem), in: stemmed)]
        if stem != word { forms.append(try term(.exact(stem), in: stemmed)) }
        return .anyOf(forms)
    }

    mutating func phrase(_ text: [UInt8]) throws(SearchError) -> QueryNode? {
        if text.isEmpty {
            let fields = zip(isInField, schema.fields).filter { $0.0 }
            guard fields.isEmpty || fields.contains(where: { $1.has(.indexesEmpty) }) else { throw .emptyIsNotIndexed }
            return try term(.exact([]))
        }
        var words: [[UInt8]] = []
        text.forEachWord { if !isStopWord($0), words.count <= Self.nodeCountMax { words.append($0) } }
        var nodes: [QueryNode] = []
        for word in words { nodes.append(try term(.exact(word))) }
        return nodes.count > 1 ? .allOf(nodes, .phrase) : nodes.first
    }

    func missing(_ name: [UInt8]) throws(SearchError) -> QueryNode {
        guard let field = schema.field(named: name), schema.fields[field].has(.indexesMissing),
            !schema.fields[field].has(.noIndex)
        else {
            throw SearchError("'ismissing' requires field '\(name.shown)' to be defined with 'INDEXMISSING'")
        }
        return .missing(field: field)
    }

    // MARK: Numbers and places

    /// A number or a parameter, either of which may have a sign. Nil for other text.
    private func number(_ word: [UInt8]) throws(SearchError) -> Double? {
        guard let dollar = word.prefix(2).firstIndex(of: UInt8(ascii: "$")) else { return word.number }
        let name = Array(word[(dollar + 1)...])
        guard let value = try parameter(name).number else {
            throw SearchError("Invalid numeric value (\(try parameter(name).shown)) for parameter `\(name.shown)`")
        }
        return word[0] == UInt8(ascii: "-") ? -value : value
    }

    /// The words between brackets. Nil if they have none of the forms of a range.
    mutating func range(_ field: FieldReference, _ words: [[UInt8]]) throws(SearchError) -> QueryNode? {
        try countScan()
        if words.count == 3, words[0].keyword == "VECTOR_RANGE", options.dialect > 1 {
            guard let radius = try number(words[1]), words[2].first == UInt8(ascii: "$") else { return nil }
            guard radius >= 0 else {
                throw SearchError(
                    "Error parsing vector similarity query: negative radius (\(radius)) given in a range query")
            }
            return .vectorRange(vector: try addVector(field: field.name, blob: words[2]), radius: radius)
        }
        if ["WITHIN", "CONTAINS", "INTERSECTS", "DISJOINT"].contains(words.first?.keyword) {
            throw .declined("GEOSHAPE queries")
        }
        var bounds: [(value: Double, isExcluded: Bool)] = []
        var isExcluded = false
        for word in words.count == 4 && !words.contains([UInt8(ascii: "(")]) ? words.dropLast() : words[...] {
            let digits = Array(word.drop { $0 == UInt8(ascii: "(") })
            isExcluded = isExcluded || digits.count < word.count
            if digits.isEmpty { continue }
            guard let value = try number(digits) else { return nil }
            bounds.append((value, exchange(&isExcluded, with: false)))
        }
        if bounds.count == 3, words.count == 4 {
            return try circle(field, bounds.map(\.value), unit: resolved(words[3]))
        }
        guard let lower = bounds.first, let upper = bounds.last,
            bounds.count == 2 || bounds.count == 1 && options.dialect > 1
        else { return nil }
        let node = try numbers(
            field, from: lower.isExcluded ? lower.value.nextUp : lower.value,
            through: upper.isExcluded ? upper.value.nextDown : upper.value)
        let isEmpty = lower.isExcluded && lower.value == .infinity || upper.isExcluded && upper.value == -.infinity
        return isEmpty ? .nothing : node
    }

    mutating func comparison(_ field: FieldReference, _ relation: String, _ operand: [UInt8]) throws(SearchError)
        -> QueryNode?
    {
        guard try number(operand) != nil else { return nil }
        let excluded = [UInt8(ascii: "(")] + operand
        switch relation {
        case "==": return try range(field, [operand])
        case "!=": return try range(field, [operand]).map(QueryNode.not)
        case ">", ">=": return try range(field, [relation == ">" ? excluded : operand, Array("inf".utf8)])
        case "<", "<=": return try range(field, [Array("-inf".utf8), relation == "<" ? excluded : operand])
        default: return nil
        }
    }

    private func numbers(_ reference: FieldReference, from lower: Double, through upper: Double) throws(SearchError)
        -> QueryNode
    {
        guard let field = try field(reference, ofType: "NUMERIC", where: \.isNumeric), lower <= upper else {
            return .nothing
        }
        return .numbers(field: field, lower...upper)
    }

    private func circle(_ reference: FieldReference, _ numbers: [Double], unit: [UInt8]) throws(SearchError)
        -> QueryNode
    {
        let metersPerUnit: [String: Double] = ["M": 1, "KM": 1000, "MI": 1609.34, "FT": 0.3048]
        guard let meters = metersPerUnit[unit.keyword] else { throw SearchError("Invalid GeoFilter unit") }
        guard let center = Coordinates(longitude: numbers[0], latitude: numbers[1]) else {
            throw SearchError("Invalid GeoFilter lat/lon")
        }
        guard numbers[2] > 0 else { throw SearchError("Invalid GeoFilter radius") }
        guard let field = try field(reference, ofType: "GEO", where: \.isGeo) else { return .nothing }
        return .circle(field: field, center: center, radiusMeters: numbers[2] * meters)
    }

    // MARK: Vectors and attributes

    private mutating func addVector(field name: [UInt8], blob word: [UInt8]) throws(SearchError) -> Int {
        guard let field = schema.field(named: name), let format = schema.fields[field].vectorFormat else {
            throw SearchError("Expected a VECTOR field `\(name.shown)`")
        }
        let blob = try resolved(word)
        guard let components = format.components(of: blob) else {
            throw SearchError(
                "Error parsing vector similarity query: query vector blob size (\(blob.count)) does not match index's "
                    + "expected size (\(format.blobBytes)).")
        }
        guard components.allSatisfy(\.isFinite) else {
            throw SearchError("ERR the query vector has a component that is NaN or infinite")
        }
        guard query.vectors.count < Self.vectorCountMax else {
            throw SearchError("ERR the query has more than \(Self.vectorCountMax) vectors")
        }
        query.vectors.append(VectorTarget(field: field, format: format, vector: Vector(components, format)))
        return query.vectors.count - 1
    }

    mutating func nearest(count: [UInt8], field: [UInt8], blob: [UInt8], options: [(name: [UInt8], value: [UInt8])])
        throws(SearchError)
    {
        guard let count = try resolved(count).integer, count >= 0 else {
            throw SearchError("Invalid numeric value (\(try resolved(count).shown)) for the count of KNN")
        }
        let vector = try addVector(field: field, blob: blob)
        query.nearest = (vector, count)
        query.vectors[vector].distanceName = "__".utf8 + field + "_score".utf8
        for (name, value) in options { try apply(option: name, value, toVector: vector) }
    }

    /// Applies an option of a vector query. No graph is built, so the options of HNSW are only validated, apart from
    /// EF_RUNTIME.
    private mutating func apply(option: [UInt8], _ value: [UInt8], toVector vector: Int) throws(SearchError) {
        let isNearest = query.nearest?.vector == vector
        let hasGraph = query.vectors[vector].format.graph != nil
        let isValid: Bool
        switch option.keyword {
        case "AS", "YIELD_DISTANCE_AS":
            let name = value.withoutBackslashes
            guard schema.field(named: name) == nil else {
                throw SearchError("Property `\(name.shown)` already exists in schema")
            }
            query.vectors[vector].distanceName = name
            return
        case "EF_RUNTIME" where hasGraph && isNearest:
            isValid = (value.integer ?? 0) > 0
            query.vectors[vector].searchWidth = value.integer
        case "BATCH_SIZE" where isNearest: isValid = (value.integer ?? 0) > 0
        case "EPSILON" where hasGraph && !isNearest: isValid = (value.number ?? 0) > 0
        case "HYBRID_POLICY" where isNearest: isValid = ["BATCHES", "ADHOC_BF"].contains(value.keyword)
        default: throw SearchError("Error parsing vector similarity parameters: Invalid option")
        }
        guard isValid else { throw SearchError("Error parsing vector similarity parameters: Invalid value was given") }
    }

    mutating func apply(attribute name: [UInt8], _ value: [UInt8], to node: QueryNode?) throws(SearchError)
        -> QueryNode?
    {
        let invalid = SearchError("Invalid value (\(value.shown)) for `\(name.shown)`")
        // Apply the attribute inside an existing weight, or replace that weight, so that attributes cannot nest nodes
        // without limit.
        if case .weighted(let inner, let weight) = node {
            let changed = try apply(attribute: name, value, to: inner)
            return name.keyword == "WEIGHT" ? changed : changed.map { .weighted($0, weight) }
        }
        switch (name.keyword, node) {
        case ("WEIGHT", _):
            guard let weight = value.number, weight >= 0, weight.isFinite else { throw invalid }
            return node.map { .weighted($0, weight) }
        case ("SLOP", _):
            guard let slop = value.integer, slop >= -1 else { throw invalid }
            guard case .allOf(let nodes, let proximity) = node else { return node }
            return .allOf(nodes, Proximity(slop: slop < 0 ? nil : slop, isOrdered: proximity.isOrdered))
        case ("INORDER", _):
            guard ["TRUE", "FALSE"].contains(value.keyword) else { throw invalid }
            guard case .allOf(let nodes, let proximity) = node else { return node }
            return .allOf(nodes, Proximity(slop: proximity.slop, isOrdered: value.keyword == "TRUE"))
        case ("PHONETIC", _): throw .declined("phonetic matching")
        case (_, .vectorRange(let vector, _)):
            try apply(option: name, value, toVector: vector)
            return node
        default: throw SearchError("Invalid attribute \(name.shown)")
        }
    }
}

extension SearchError {
    static let emptyIsNotIndexed = SearchError(
        "Use `INDEXEMPTY` in field creation in order to index and query for empty strings")
}
