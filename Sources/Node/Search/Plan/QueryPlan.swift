/// A call of FT.SEARCH or FT.AGGREGATE: a query, the values that each match gets, and the steps that these rows pass.
import A2Base

public struct QueryPlan {
    /// The parts of a row in a reply to FT.SEARCH, apart from its key.
    public struct HitFormat: Sendable {
        public internal(set) var hasContent = true
        public internal(set) var scoreSlot: Int?
        public internal(set) var payloadSlot: Int?
        public internal(set) var hasSortKey = false
        public internal(set) var sortSlot: Int?
        /// From this index in `RowLayout.identifiers` on, a JSON path yields the array of all its matches; nil if none
        /// does.
        public internal(set) var firstListedIdentifier: Int?
    }

    public struct CursorOptions {
        public internal(set) var rowsPerRead = 1000
        public internal(set) var idleMillisecondsMax = 300_000
    }

    var query = Query()
    var scorer = Scorer.bm25
    var steps: [Step] = []
    public internal(set) var layout: RowLayout
    /// Nil for FT.AGGREGATE.
    public internal(set) var hitFormat: HitFormat?
    public internal(set) var cursor: CursorOptions?
    /// Zero for no limit.
    public private(set) var timeoutMilliseconds = 0

    var hasScores: Bool { layout.origins.contains(.score) }

    /// Reads an option that both commands have. Returns false for any other.
    mutating func read(sharedOption option: String, _ reader: inout WordReader, _ options: inout QueryOptions)
        throws(SearchError) -> Bool
    {
        switch option {
        case "VERBATIM": options.usesStems = false
        case "NOSTOPWORDS": options.dropsStopWords = false
        case "INORDER": options.proximity.isOrdered = true
        case "SLOP":
            guard let slop = try reader.word(for: option).integer else { throw .unconvertible(option) }
            options.proximity.slop = slop < 0 ? nil : slop
        case "LANGUAGE": options.language = try Stemmer.language(named: reader.word(for: option))
        case "TIMEOUT": timeoutMilliseconds = try reader.integer(for: option)
        case "SCORER":
            let name = try reader.word(for: option)
            guard let known = Scorer(rawValue: name.keyword) else { throw .declined("the scorer \(name.shown)") }
            scorer = known
        case "DIALECT":
            options.dialect = try reader.integer(for: option)
            guard 1...4 ~= options.dialect else {
                throw SearchError("DIALECT requires a non negative integer >=1 and <= 4")
            }
        case "PARAMS":
            let words = try reader.list(for: option)
            guard !words.isEmpty, words.count % 2 == 0 else {
                throw SearchError("Parameters must be specified in PARAM VALUE pairs")
            }
            for index in stride(from: 0, to: words.count, by: 2)
            where options.parameters.updateValue(words[index + 1], forKey: words[index]) != nil {
                throw SearchError("Duplicate parameter `\(words[index].shown)`")
            }
        default: return false
        }
        return true
    }

    /// Parses the query. If it has a KNN clause, the steps are replaced by one that keeps the nearest matches.
    mutating func setQuery(_ text: [UInt8], _ schema: Schema, _ options: QueryOptions) throws(SearchError) {
        query = try QueryParser.parse(text, schema, options)
        guard let (vector, count) = query.nearest else { return }
        let key = SortKey(slot: try layout.add(.distance(vector: vector)), isDescending: false)
        steps = [.arrange([key], 0..<count)]
    }

    /// The origins of the distances that the query has named.
    var distances: [(name: [UInt8], origin: RowLayout.Origin)] {
        query.vectors.enumerated().compactMap { index, vector in
            vector.distanceName.map { ($0, .distance(vector: index)) }
        }
    }
}

extension WordReader {
    /// The offset and the count after LIMIT.
    mutating func page() throws(SearchError) -> Range<Int> {
        guard let offset = take()?.integer, let count = take()?.integer, offset >= 0, count >= 0 else {
            throw SearchError("LIMIT needs two numeric arguments")
        }
        return offset..<offset + count
    }

    /// The list of RETURN or LOAD.
    mutating func namesWithAliases(for option: String) throws(SearchError) -> [(name: [UInt8], alias: [UInt8])] {
        var list = WordReader(try list(for: option))
        var names: [(name: [UInt8], alias: [UInt8])] = []
        while let word = list.take() {
            let name = option == "LOAD" ? word.withoutAtSign : word
            names.append((name, list.skip("AS") ? try list.word(for: option) : name))
        }
        return names
    }

    /// The error for an unknown option, which must be the word that has just been taken.
    func unknown(_ option: [UInt8]) -> SearchError {
        SearchError("Unknown argument `\(option.shown)` at position \(position) for <main>")
    }
}
