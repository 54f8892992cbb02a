/// Reads the arguments of FT.SEARCH.
import A2Base

extension QueryPlan {
    private struct SearchOptions {
        var query = QueryOptions()
        var format = HitFormat()
        var showsScores = false
        var showsPayloads = false
        var returned: [(name: [UInt8], alias: [UInt8])]?
        var order: (name: [UInt8], isDescending: Bool)?
        var page = 0..<10
        var keys: [[UInt8]]?
    }

    private static var hitCountMax: Int { 1_000_000 }
    /// The most keys after INKEYS. They are limited because each is looked up in every part.
    private static var keyCountMax: Int { 65536 }
    private static let declinedOptions: Set<String> = [
        "HIGHLIGHT", "SUMMARIZE", "EXPLAINSCORE", "EXPANDER", "PAYLOAD", "FORMAT",
    ]

    /// `text` is the query, and `words` are the arguments after it.
    public init(search text: [UInt8], words: [[UInt8]], _ schema: Schema) throws(SearchError) {
        self.init(layout: RowLayout(schema))
        var options = SearchOptions()
        var reader = WordReader(words)
        while let option = reader.take() { try read(option: option, &reader, &options) }
        try setQuery(text, schema, options.query)
        if let keys = options.keys {
            guard keys.count <= Self.keyCountMax else {
                throw SearchError("ERR INKEYS has more than \(Self.keyCountMax) keys")
            }
            query.root = .allOf([.keys(keys), query.root], Proximity())
        }
        var format = options.format
        if options.showsScores { format.scoreSlot = try layout.add(.score) }
        if options.showsPayloads {
            let origin = schema.payloadField.map { layout.storedOrigin(of: $0) }
            format.payloadSlot = try layout.add(origin ?? .computed)
        }
        if let (name, isDescending) = options.order {
            guard let origin = distances.first(where: { $0.name == name })?.origin ?? layout.sortingOrigin(of: name)
            else {
                throw SearchError("Property `\(name.shown)` not loaded nor in schema")
            }
            let slot = try layout.add(origin)
            format.sortSlot = slot
            steps.append(.arrange([SortKey(slot: slot, isDescending: isDescending)], options.page))
        } else if query.nearest != nil {
            steps.append(.arrange([], options.page))
        } else {
            let slot = if let known = format.scoreSlot { known } else { try layout.add(.score) }
            steps.append(.arrange([SortKey(slot: slot, isDescending: true)], options.page))
        }
        if options.query.dialect > 2 { format.firstListedIdentifier = layout.identifiers.count }
        if format.hasContent { try addContent(options) }
        hitFormat = format
    }

    private mutating func read(option: [UInt8], _ reader: inout WordReader, _ options: inout SearchOptions)
        throws(SearchError)
    {
        switch option.keyword {
        case "NOCONTENT": options.format.hasContent = false
        case "WITHSCORES": options.showsScores = true
        case "WITHPAYLOADS": options.showsPayloads = true
        case "FILTER", "GEOFILTER":
            let field = try reader.word(for: option.keyword)
            var words: [[UInt8]] = []
            for _ in 0..<(option.keyword == "FILTER" ? 2 : 4) { words.append(try reader.word(for: option.keyword)) }
            options.query.ranges.append((field, words))
        case "WITHSORTKEYS": options.format.hasSortKey = true
        case "INKEYS": options.keys = try reader.list(for: "INKEYS")
        case "INFIELDS": options.query.fieldNames = try reader.list(for: "INFIELDS")
        // Accepted and ignored, because the count is always exact.
        case "WITHCOUNT": break
        case "RETURN":
            options.returned = try reader.namesWithAliases(for: "RETURN")
            if options.returned?.isEmpty == true { options.format.hasContent = false }
        case "SORTBY":
            guard options.order == nil else { throw SearchError("Multiple SORTBY steps are not allowed") }
            let name = try reader.word(for: "SORTBY").withoutAtSign
            options.order = (name, !reader.skip("ASC") && reader.skip("DESC"))
        case "LIMIT":
            let page = try reader.page()
            guard page.count <= Self.hitCountMax else {
                throw SearchError("LIMIT exceeds maximum of \(Self.hitCountMax)")
            }
            guard page.lowerBound <= Self.hitCountMax else {
                throw SearchError("OFFSET exceeds maximum of \(Self.hitCountMax)")
            }
            options.page = page
        case let keyword where Self.declinedOptions.contains(keyword): throw .declined("\(keyword) in FT.SEARCH")
        case let keyword:
            guard try read(sharedOption: keyword, &reader, &options.query) else { throw reader.unknown(option) }
        }
    }

    /// As in Redis, the distances come first, and then the field that is sorted by.
    private mutating func addContent(_ options: SearchOptions) throws(SearchError) {
        let distances = distances
        var returned = options.returned ?? distances.map { ($0.name, $0.name) }
        if options.returned == nil {
            layout.loadsAllFields = true
            if let name = options.order?.name { returned.append((name, name)) }
        }
        func rank(_ name: [UInt8]) -> Int {
            distances.contains { $0.name == name } ? 0 : name == options.order?.name ? 1 : 2
        }
        for (name, alias) in (0...2).flatMap({ level in returned.filter { rank($0.name) == level } }) {
            let known = name == RowLayout.keyName ? .key : distances.first { $0.name == name }?.origin
            let origin = known ?? layout.storedOrigin(of: name)
            _ = try layout.add(origin, named: alias)
        }
    }
}
