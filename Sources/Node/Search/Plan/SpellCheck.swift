/// Reads the arguments of FT.SPELLCHECK.
import A2Base

/// A word of the query, which is misspelled unless a document has it.
public struct MisspelledWord {
    public let text: [UInt8]
    let pattern: TermPattern
    /// For each field of the schema, whether the word is looked for in it.
    var isInField: [Bool]

    public func isNear(_ other: [UInt8]) -> Bool { other.withView(pattern.matches) }
}

public struct SpellCheck {
    public private(set) var words: [MisspelledWord] = []
    /// The dictionaries whose words are suggested too, and those whose words are correct.
    public private(set) var included: [[UInt8]] = []
    public private(set) var excluded: [[UInt8]] = []
    public let timeoutMilliseconds: Int

    /// The most words in a query. They are limited because each is compared with every word of the index.
    private static var wordCountMax: Int { 256 }

    /// `text` is the query, and `arguments` are the arguments after it.
    public init(_ text: [UInt8], arguments: [[UInt8]], _ schema: Schema) throws(SearchError) {
        var plan = QueryPlan(layout: RowLayout(schema))
        var options = QueryOptions(usesStems: false)
        var distance = 1
        var reader = WordReader(arguments)
        while let option = reader.take() {
            switch option.keyword {
            case "DISTANCE":
                distance = reader.take()?.integer ?? 0
                guard 1...4 ~= distance else {
                    throw SearchError("bad distance given, distance must be a natural number between 1 to 4")
                }
            case "TERMS" where reader.skip("INCLUDE"): included.append(try reader.word(for: "TERMS"))
            case "TERMS" where reader.skip("EXCLUDE"): excluded.append(try reader.word(for: "TERMS"))
            case "DIALECT", "PARAMS", "TIMEOUT": _ = try plan.read(sharedOption: option.keyword, &reader, &options)
            default: throw reader.unknown(option)
            }
        }
        timeoutMilliseconds = plan.timeoutMilliseconds
        for term in try QueryParser.parse(text, schema, options).terms {
            guard case .exact(let word) = term.pattern, !word.isEmpty else { continue }
            if let known = words.firstIndex(where: { $0.text == word }) {
                words[known].isInField = zip(words[known].isInField, term.isInField).map { $0 || $1 }
                continue
            }
            guard words.count < Self.wordCountMax, word.count <= TermPattern.bytesMax else {
                throw SearchError(
                    "ERR a spell check takes at most \(Self.wordCountMax) words of \(TermPattern.bytesMax) bytes")
            }
            let pattern = TermPattern(fuzzy: word, distance: distance)
            words.append(MisspelledWord(text: word, pattern: pattern, isInField: term.isInField))
        }
    }

    /// The form in which a word of a dictionary is compared.
    public static func folded(_ word: [UInt8]) -> [UInt8] { word.lowercased }
}
