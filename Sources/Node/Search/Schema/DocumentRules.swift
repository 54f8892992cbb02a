/// The options of an index that depend on the values of a key: FILTER, LANGUAGE_FIELD and SCORE_FIELD.
import A2Base

public struct DocumentRules {
    /// The language and the score that a document states in its own fields.
    public struct Traits {
        /// A nil language or score means that the index's default applies.
        var language: String?
        var score: Double?

        public init() {}
    }

    public private(set) var layout: RowLayout
    private var filter: Expression?
    private var languageSlot: Int?
    private var scoreSlot: Int?

    /// Nil for a schema without these options.
    public init?(_ schema: Schema) throws(SearchError) {
        guard schema.filter != nil || schema.languageField != nil || schema.scoreField != nil else { return nil }
        layout = RowLayout(schema)
        layout.readsOnlyDocuments = true
        if let text = schema.filter { filter = try ExpressionParser.parse(text, &layout) }
        if let name = schema.languageField { languageSlot = try layout.slot(of: name) }
        if let name = schema.scoreField { scoreSlot = try layout.slot(of: name) }
    }

    /// The language and the score that the key states; nil if the key fails the filter, or lacks a value that the
    /// filter needs.
    public func traits(of key: ByteView, _ loader: some DocumentLoader) -> Traits? {
        var row = Row(key: [], values: [])
        for origin in layout.origins {
            let value: Value? =
                if case .stored(let identifier) = origin { try? loader.value(at: identifier, of: key) } else {
                    .text(key.array)
                }
            row.values.append(value)
        }
        // Convert numeric fields to numbers, because a hash has only strings, and two strings would compare as text.
        for (name, slot) in layout.named {
            guard let field = layout.schema.field(named: name), layout.schema.fields[field].isNumeric else { continue }
            row.values[slot] = row.values[slot]?.number.map(Value.number)
        }
        var work = RowWork(for: row)
        if let filter, (try? filter.value(in: row, &work))?.isTrue != true { return nil }
        var traits = Traits()
        traits.language = languageSlot.flatMap { row.values[$0]?.text }.flatMap { try? Stemmer.language(named: $0) }
        traits.score = scoreSlot.flatMap { row.values[$0]?.number }.flatMap { $0.isFinite ? $0 : nil }
        return traits
    }
}
