/// Reads the arguments of FT.AGGREGATE.
import A2Base

extension QueryPlan {
    /// A step as it was written. Its names are resolved after the query, whose parameters may follow it.
    private enum Clause {
        case load([(name: [UInt8], alias: [UInt8])])
        case apply([UInt8], name: [UInt8])
        case filter([UInt8])
        case group([[UInt8]], [(function: [UInt8], arguments: [[UInt8]], name: [UInt8]?)])
        case sort([[UInt8]], countMax: Int?)
        case page(Range<Int>)
    }

    private static var clauseCountMax: Int { 128 }
    private static var sortedPage: Range<Int> { 0..<10 }

    /// `text` is the query, and `words` are the arguments after it.
    public init(aggregate text: [UInt8], words: [[UInt8]], _ schema: Schema) throws(SearchError) {
        self.init(layout: RowLayout(schema))
        var options = QueryOptions()
        var clauses: [Clause] = []
        var addsScores = false
        var reader = WordReader(words)
        while let option = reader.take() {
            if let clause = try clause(option.keyword, &reader) {
                clauses.append(clause)
            } else if option.keyword == "ADDSCORES" {
                addsScores = true
            } else if option.keyword == "WITHCURSOR" {
                cursor = try Self.cursorOptions(&reader)
            } else if ["WITHSCHEMA", "FORMAT"].contains(option.keyword) {
                throw .declined("\(option.keyword) in FT.AGGREGATE")
            } else if try !read(sharedOption: option.keyword, &reader, &options) {
                throw reader.unknown(option)
            }
        }
        guard clauses.count <= Self.clauseCountMax else {
            throw SearchError("ERR an aggregation has more than \(Self.clauseCountMax) steps")
        }
        if options.dialect > 2, schema.keyType == .json {
            throw .declined("DIALECT \(options.dialect) in FT.AGGREGATE of JSON")
        }
        try setQuery(text, schema, options)
        for (name, origin) in distances { _ = try layout.add(origin, named: name) }
        if addsScores { _ = try layout.add(.score, named: Array("__score".utf8)) }
        var arrangement: Int?
        for clause in clauses { try add(clause, arrangement: &arrangement) }
    }

    private mutating func clause(_ keyword: String, _ reader: inout WordReader) throws(SearchError) -> Clause? {
        switch keyword {
        case "LOAD":
            guard reader.skip("*") else { return .load(try reader.namesWithAliases(for: keyword)) }
            layout.loadsAllFields = true
            return .load([])
        case "APPLY":
            let text = try reader.word(for: keyword)
            return .apply(text, name: reader.skip("AS") ? try reader.word(for: "AS") : text)
        case "FILTER": return .filter(try reader.word(for: keyword))
        case "GROUPBY":
            let properties = try reader.list(for: keyword)
            var reducers: [(function: [UInt8], arguments: [[UInt8]], name: [UInt8]?)] = []
            while reader.skip("REDUCE") {
                let function = try reader.word(for: "REDUCE")
                let arguments = try reader.list(for: function.keyword)
                reducers.append((function, arguments, reader.skip("AS") ? try reader.word(for: "AS") : nil))
            }
            return .group(properties, reducers)
        case "SORTBY":
            let words = try reader.list(for: keyword)
            return .sort(words, countMax: reader.skip("MAX") ? try reader.integer(for: "MAX") : nil)
        case "LIMIT": return .page(try reader.page())
        default: return nil
        }
    }

    private static func cursorOptions(_ reader: inout WordReader) throws(SearchError) -> CursorOptions {
        var options = CursorOptions()
        let standard = options
        while true {
            if reader.skip("COUNT") {
                let count = try reader.integer(for: "COUNT")
                options.rowsPerRead = count == 0 ? standard.rowsPerRead : count
            } else if reader.skip("MAXIDLE") {
                options.idleMillisecondsMax = min(try reader.integer(for: "MAXIDLE"), standard.idleMillisecondsMax)
            } else {
                return options
            }
        }
    }

    /// As in Redis, the SORTBY and the LIMIT between two groupings are one step. That step is at the place of the
    /// SORTBY, or of the first LIMIT if there is no SORTBY.
    private mutating func add(_ clause: Clause, arrangement: inout Int?) throws(SearchError) {
        var keys: [SortKey] = []
        var page = Self.sortedPage
        if let arrangement, case .arrange(let formerKeys, let formerPage) = steps[arrangement] {
            keys = formerKeys
            page = formerPage
        }
        switch clause {
        case .load(let names):
            for (name, alias) in names { try layout.load(name, as: alias) }
            return
        case .apply(let text, let name):
            let expression = try ExpressionParser.parse(text, &layout)
            return steps.append(.apply(expression, slot: try layout.add(.computed, named: name)))
        case .filter(let text): return steps.append(.filter(try ExpressionParser.parse(text, &layout)))
        case .group(let properties, let reducers):
            arrangement = nil
            return try addGroup(properties, reducers)
        case .sort(let words, let countMax):
            guard keys.isEmpty else {
                throw SearchError("Multiple SORTBY steps are not allowed. Sort multiple fields in a single step")
            }
            var reader = WordReader(words)
            while let property = reader.take() {
                let isDescending = !reader.skip("ASC") && reader.skip("DESC")
                keys.append(SortKey(slot: try layout.slot(of: property), isDescending: isDescending))
            }
            if let countMax, countMax > 0 { page = 0..<countMax }
            // The sort keys may be computed after the LIMIT, so the combined step moves to the place of this SORTBY.
            if let former = arrangement.take() { steps.remove(at: former) }
        case .page(let range): page = range
        }
        let place = arrangement ?? steps.count
        steps.replaceSubrange(place..<min(place + 1, steps.count), with: [.arrange(keys, page)])
        arrangement = place
    }

    private mutating func addGroup(
        _ properties: [[UInt8]], _ written: [(function: [UInt8], arguments: [[UInt8]], name: [UInt8]?)]
    ) throws(SearchError) {
        var keySlots: [Int] = []
        for property in properties {
            let slot = try layout.slot(of: property)
            if !keySlots.contains(slot) { keySlots.append(slot) }
        }
        var reducers: [Reducer] = []
        for reducer in written { reducers.append(try Reducer(reducer.function, reducer.arguments, &layout)) }
        layout.group(by: keySlots)
        for (index, (name, arguments, alias)) in written.enumerated() {
            let suffix = name + arguments.map(\.withoutAtSign).joined(separator: ",".utf8)
            let generated = Array("__generated_alias".utf8) + suffix.lowercased
            reducers[index].output = try layout.add(.computed, named: alias ?? generated)
        }
        steps.append(.group(keySlots: keySlots, reducers))
    }
}
