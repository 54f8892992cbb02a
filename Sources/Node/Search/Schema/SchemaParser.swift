/// Reads the arguments of FT.CREATE.
import A2Base

extension Schema {
    private static let declinedOptions: Set<String> = [
        "TEMPORARY", "NOFIELDS", "NOFREQS", "INDEXALL", "SKIPINITIALSCAN",
    ]

    /// `words` are the arguments of FT.CREATE after the name of the index.
    public init(words: [[UInt8]]) throws(SearchError) {
        var reader = WordReader(words)
        while !reader.skip("SCHEMA") {
            guard let option = reader.take() else { throw SearchError("No schema found") }
            try read(option: option, &reader)
        }
        guard !reader.isAtEnd else { throw SearchError("Fields arguments are missing") }
        while let identifier = reader.take() {
            let new = try Field(identifier: identifier, in: keyType, &reader)
            guard field(named: new.name) == nil else {
                throw SearchError("Duplicate field in schema - \(new.name.shown)")
            }
            guard fields.count < Self.fieldCountMax else {
                throw SearchError("Schema is limited to \(Self.fieldCountMax) fields")
            }
            fields.append(new)
        }
        _ = try DocumentRules(self)
    }

    private mutating func read(option: [UInt8], _ reader: inout WordReader) throws(SearchError) {
        switch option.keyword {
        case "ON":
            let word = try reader.word(for: "ON")
            guard let type = KeyType(rawValue: word.keyword) else {
                throw SearchError("Invalid rule type: \(word.shown)")
            }
            keyType = type
        case "PREFIX":
            let list = try reader.list(for: "PREFIX")
            guard list.count <= Self.fieldCountMax else { throw SearchError("ERR an index has too many prefixes") }
            prefixes = list.isEmpty ? [[]] : list
        case "SCORE":
            score = try reader.number(for: "SCORE")
            guard 0...1 ~= score else { throw SearchError("Invalid score") }
        case "LANGUAGE": language = try Stemmer.language(named: reader.word(for: "LANGUAGE"))
        case "STOPWORDS":
            let list = try reader.list(for: "STOPWORDS").map(\.lowercased)
            customStopWords = list
            stopWords = StopWords(list)
        case "FILTER": filter = try reader.word(for: "FILTER")
        case "LANGUAGE_FIELD": languageField = try reader.word(for: "LANGUAGE_FIELD")
        case "SCORE_FIELD": scoreField = try reader.word(for: "SCORE_FIELD")
        case "PAYLOAD_FIELD": payloadField = try reader.word(for: "PAYLOAD_FIELD")
        // Every index allows many text fields, and none keeps the offsets for highlighting.
        case "MAXTEXTFIELDS", "NOHL", "NOOFFSETS": break
        case let keyword where Self.declinedOptions.contains(keyword): throw .declined("\(keyword) in FT.CREATE")
        default: throw SearchError("Unknown argument `\(option.shown)`")
        }
    }
}

extension Field {
    fileprivate init(identifier: [UInt8], in keyType: Schema.KeyType, _ reader: inout WordReader) throws(SearchError) {
        let name = reader.skip("AS") ? try reader.word(for: "AS") : identifier
        guard let type = reader.take() else { throw SearchError("Field `\(name.shown)` does not have a type") }
        let kind: Kind =
            switch type.keyword {
            case "TEXT": .text(weight: 1)
            case "TAG": .tag(separator: keyType == .hash ? UInt8(ascii: ",") : nil)
            case "NUMERIC": .numeric
            case "GEO": .geo
            case "VECTOR": .vector(try VectorFormat(&reader))
            case "GEOSHAPE": throw .declined("GEOSHAPE fields")
            default: throw SearchError("Invalid field type for field `\(name.shown)`")
            }
        self.init(identifier: identifier, name: name, kind: kind)
        while try readOption(&reader) {}
        if has(.sortable), isNumeric || has(.caseSensitive) || keyType == .json { set(.sortsUnchanged) }
        if has(.noIndex), has(.indexesMissing) {
            throw SearchError("Field cannot be defined with both `NOINDEX` and `INDEXMISSING` `\(name.shown)`")
        }
    }

    /// Reads one option of this field. Returns false if the next word is no option, and so begins the next field.
    private mutating func readOption(_ reader: inout WordReader) throws(SearchError) -> Bool {
        if textWeight != nil, reader.skip("WEIGHT") {
            let weight = try reader.number(for: "weight")
            guard weight >= 0 else { throw .badArgument("weight", "Value is outside acceptable bounds") }
            kind = .text(weight: weight)
        } else if textWeight != nil, reader.skip("PHONETIC") {
            throw .declined("PHONETIC")
        } else if isTag, reader.skip("SEPARATOR") {
            let separator = try reader.word(for: "SEPARATOR")
            guard separator.count == 1 else {
                throw SearchError("Tag separator must be a single character. Got `\(separator.shown)`")
            }
            kind = .tag(separator: separator[0])
        } else if let flag = reader.next.flatMap({ Flag(rawValue: $0.keyword) }), allows(flag) {
            _ = reader.take()
            set(flag)
        } else {
            return false
        }
        return true
    }

    private func allows(_ flag: Flag) -> Bool {
        switch flag {
        case .caseSensitive: isTag
        case .noStem: textWeight != nil
        case .suffixTrie, .indexesEmpty: isTag || textWeight != nil
        case .sortable, .noIndex: vectorFormat == nil
        case .sortsUnchanged: has(.sortable)
        case .indexesMissing: true
        }
    }
}

extension VectorFormat {
    fileprivate init(_ reader: inout WordReader) throws(SearchError) {
        let algorithm = try reader.word(for: "vector similarity algorithm").keyword
        if algorithm == "SVS-VAMANA" { throw .declined("SVS-VAMANA") }
        guard algorithm == "FLAT" || algorithm == "HNSW" else { throw .unconvertible("vector similarity algorithm") }
        var options = WordReader(try reader.list(for: "vector similarity number of parameters"))
        var graph = algorithm == "HNSW" ? Graph() : nil
        var element: Element?
        var metric: Metric?
        var dimensions: Int?
        while let option = options.take()?.keyword {
            let label = "vector similarity \(algorithm) index \(option)"
            switch option {
            case "TYPE":
                element = Element(rawValue: try options.word(for: label).keyword)
                if element == nil { throw .badArgument(label, "Unknown argument") }
            case "DISTANCE_METRIC":
                metric = Metric(rawValue: try options.word(for: label).keyword)
                if metric == nil { throw .badArgument(label, "Unknown argument") }
            case "DIM":
                dimensions = try options.integer(for: label)
                guard 1...Self.dimensionsMax ~= (dimensions ?? 0) else {
                    throw .badArgument(label, "Value is outside acceptable bounds")
                }
            case "M" where graph != nil: graph?.edgeCount = try options.integer(for: label)
            case "EF_CONSTRUCTION" where graph != nil: graph?.constructionWidth = try options.integer(for: label)
            case "EF_RUNTIME" where graph != nil: graph?.searchWidth = max(try options.integer(for: label), 1)
            // These options are ignored: queries scan and walk no graph, and columns grow on demand.
            case "EPSILON" where graph != nil, "INITIAL_CAP", "BLOCK_SIZE":
                _ = try options.number(for: label)
            default: throw SearchError("Bad arguments for algorithm \(algorithm): \(option)")
            }
        }
        guard let element, let dimensions, let metric else {
            let missing = element == nil ? "TYPE" : dimensions == nil ? "DIM" : "DISTANCE_METRIC"
            throw SearchError(
                "Missing mandatory parameter: cannot create \(algorithm) index without specifying \(missing) argument")
        }
        self.init(element: element, dimensions: dimensions, metric: metric, graph: graph)
    }
}
