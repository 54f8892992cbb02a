/// The grammar of queries. `QueryBuilder` turns what it reads into nodes.
///
/// In dialect 2, `-`, `~` and a field bind to the next item, then items intersect, and `|` binds last. Dialect 1 first
/// joins adjacent words, then applies `|`, and then intersects; there `-` and `~` extend over the items that follow.
/// A nil node stands for stop words, which neither match nor exclude anything.
import A2Base

struct QueryParser {
    private var lexer: QueryLexer
    private var builder: QueryBuilder
    private let isFirstDialect: Bool
    private var depth = 0
    /// After the name of a text field. From dialect 2 on, no other field may be named there.
    private var isInText = false

    private static var depthMax: Int { 48 }

    static func parse(_ text: [UInt8], _ schema: Schema, _ options: QueryOptions) throws(SearchError) -> Query {
        var parser = QueryParser(
            lexer: QueryLexer(text, isFirstDialect: options.dialect == 1), builder: QueryBuilder(schema, options),
            isFirstDialect: options.dialect == 1)
        let root = parser.lexer.token == .end ? nil : try parser.expression()
        if parser.lexer.token == .arrow { try parser.nearestClause() }
        guard parser.lexer.token == .end else { throw parser.lexer.syntaxError }
        return try parser.builder.finish(root)
    }

    private mutating func expression() throws(SearchError) -> QueryNode? {
        isFirstDialect ? try intersection() : try union()
    }

    private mutating func union() throws(SearchError) -> QueryNode? {
        var nodes: [QueryNode?] = []
        repeat { nodes.append(isFirstDialect ? try item() : try intersection()) } while lexer.skip("|")
        return builder.anyOf(nodes)
    }

    private mutating func intersection(endsBefore ends: (QueryLexer.Token) -> Bool = { _ in false }) throws(SearchError)
        -> QueryNode?
    {
        var nodes: [QueryNode?] = []
        repeat { nodes.append(isFirstDialect ? try union() : try item()) } while beginsItem && !ends(lexer.token)
        return builder.allOf(nodes)
    }

    private var beginsItem: Bool {
        switch lexer.token {
        case .word, .affix, .wildcard, .quoted, .fields, .parameter: true
        case .symbol(let symbol): "(-~%".unicodeScalars.contains(symbol)
        case .arrow, .end, .unknown: false
        }
    }

    private mutating func item() throws(SearchError) -> QueryNode? {
        depth += 1
        defer { depth -= 1 }
        guard depth <= Self.depthMax else { throw SearchError("ERR the query is nested too deeply") }
        try builder.countNode()
        if lexer.skip("-") {
            let wasNegated = exchange(&builder.isNegated, with: true)
            defer { builder.isNegated = wasNegated }
            guard isFirstDialect else { return try item().map(QueryNode.not) }
            return try intersection { token in
                if case .quoted = token { true } else { token == .symbol("-") || token == .symbol("~") }
            }.map(QueryNode.not)
        }
        if lexer.skip("~") {
            return (isFirstDialect ? try intersection { $0 == .symbol("~") } : try item()).map(QueryNode.optional)
        }
        var node = try primary()
        while case var ahead = lexer, ahead.token == .arrow {
            ahead.advance()
            guard ahead.token == .symbol("{") else { break }
            lexer = ahead
            for (name, value) in try attributes() { node = try builder.apply(attribute: name, value, to: node) }
        }
        return node
    }

    private mutating func primary() throws(SearchError) -> QueryNode? {
        switch lexer.token {
        case .fields(let names): return try fieldClause(names)
        case .word(let word) where !isFirstDialect && word.keyword == "ISMISSING" && lexer.isFollowed(by: "("):
            lexer.advance()
            try lexer.expect("(")
            guard case .fields(let names) = lexer.token, names.count == 1 else { throw lexer.syntaxError }
            _ = try references(to: names)
            lexer.advance()
            try lexer.expect(")")
            return try builder.missing(names[0])
        case .word where isFirstDialect:
            var nodes: [QueryNode?] = []
            while case .word(let word) = lexer.token {
                nodes.append(try builder.word(word))
                lexer.advance()
            }
            return builder.allOf(nodes)
        case .quoted(let text):
            lexer.advance()
            return try builder.phrase(text)
        case .symbol("("):
            lexer.advance()
            let node = try expression()
            try lexer.expect(")")
            return node
        case .symbol("*"):
            guard !isFirstDialect || depth == 1 else { throw lexer.syntaxError }
            lexer.advance()
            return .everything
        case .symbol("%"): return try fuzzyWord()
        default:
            if let pattern = try pattern(foldsCase: true) { return try builder.term(pattern) }
            return try builder.word(word())
        }
    }

    /// A word, or the value of a parameter.
    private mutating func word() throws(SearchError) -> [UInt8] {
        let word: [UInt8]
        switch lexer.token {
        case .word(let text): word = text
        case .parameter(let name) where !isFirstDialect: word = try builder.parameter(name)
        default: throw lexer.syntaxError
        }
        lexer.advance()
        return word
    }

    /// Nil unless the token has wildcards.
    private mutating func pattern(foldsCase: Bool, isTag: Bool = false) throws(SearchError) -> TermPattern? {
        let pattern: TermPattern
        switch lexer.token {
        case .affix(let word, let isParameter, let allowsPrefix, let allowsSuffix):
            var text = isParameter ? try builder.parameter(word) : word
            if isParameter, isTag { text = text.withUnescapedPunctuation }
            pattern = TermPattern(
                try builder.scanned(text, foldsCase: foldsCase), allowsPrefix: allowsPrefix, allowsSuffix: allowsSuffix)
        case .wildcard(let text):
            pattern = TermPattern(wildcard: try builder.scanned(builder.resolved(text), foldsCase: foldsCase))
        default: return nil
        }
        lexer.advance()
        return pattern
    }

    private mutating func fuzzyWord() throws(SearchError) -> QueryNode? {
        var distance = 0
        while distance < 3, lexer.skip("%") { distance += 1 }
        let text = try builder.scanned(word(), foldsCase: true)
        for _ in 0..<distance { try lexer.expect("%") }
        return try builder.term(TermPattern(fuzzy: text, distance: distance))
    }

    /// The fields that the current token names, each with its offset in the query. From dialect 2 on, an unknown field
    /// is an error.
    private func references(to names: [[UInt8]]) throws(SearchError) -> [FieldReference] {
        var offset = lexer.tokenStart
        return try names.map { (name) throws(SearchError) in
            let field = FieldReference(name: name, offset: offset)
            guard isFirstDialect || builder.schema.field(named: name) != nil else { throw field.error("Unknown field") }
            offset += name.count + (offset == lexer.tokenStart ? 2 : 1)
            return field
        }
    }

    private mutating func fieldClause(_ names: [[UInt8]]) throws(SearchError) -> QueryNode? {
        guard !isInText else { throw lexer.syntaxError }
        let fields = try references(to: names)
        if !isFirstDialect, names.count == 1, let (relation, operand) = lexer.comparison() {
            guard let node = try builder.comparison(fields[0], relation, operand) else { throw lexer.syntaxError }
            return node
        }
        lexer.advance()
        try lexer.expect(":")
        if names.count == 1, lexer.skip("{") { return try tags(fields[0]) }
        if names.count == 1, lexer.token == .symbol("[") {
            let error = lexer.syntaxError
            guard let node = try builder.range(fields[0], bracketedWords()) else { throw error }
            return node
        }
        let outer = builder.restrictText(to: fields)
        defer { builder.isInField = outer }
        guard isFirstDialect else {
            isInText = true
            defer { isInText = false }
            // Parse the item first, because Redis reports a syntax error before an error about the field's type.
            let node = try item()
            for field in fields { _ = try builder.field(field, ofType: "TEXT") { $0.textWeight != nil } }
            return node
        }
        depth += 1
        defer { depth -= 1 }
        return try union()
    }

    private mutating func tags(_ reference: FieldReference) throws(SearchError) -> QueryNode {
        let field = try builder.field(reference, ofType: "TAG", where: \.isTag)
        let foldsCase = field.map { !builder.schema.fields[$0].has(.caseSensitive) } ?? true
        var patterns: [TermPattern] = []
        repeat {
            try builder.countNode()
            if let pattern = try pattern(foldsCase: foldsCase, isTag: true) {
                patterns.append(pattern)
                continue
            }
            var tag: [UInt8]
            if case .quoted(let text) = lexer.token {
                tag = text.withoutBackslashes
                lexer.advance()
            } else {
                let token = lexer.token
                tag = try word()
                if case .parameter = token { tag = tag.withUnescapedPunctuation }
                while case .word = lexer.token { tag += [UInt8(ascii: " ")] + (try word()) }
            }
            if tag.isEmpty, let field, !builder.schema.fields[field].has(.indexesEmpty) { throw .emptyIsNotIndexed }
            patterns.append(.exact(foldsCase ? tag.lowercased : tag))
        } while lexer.skip("|")
        try lexer.expect("}")
        return field.map { .tags(field: $0, patterns) } ?? .nothing
    }

    private mutating func bracketedWords() throws(SearchError) -> [[UInt8]] {
        try lexer.enclosed(by: "[", "]").split { $0.isSpace || $0 == UInt8(ascii: ",") }.map(Array.init)
    }

    /// Such as `{$weight: 2; $slop: 1}`.
    private mutating func attributes() throws(SearchError) -> [(name: [UInt8], value: [UInt8])] {
        let error = lexer.syntaxError
        var attributes: [(name: [UInt8], value: [UInt8])] = []
        for text in try lexer.enclosed(by: "{", "}").split(separator: UInt8(ascii: ";")) {
            let words = text.split { $0.isSpace || $0 == UInt8(ascii: ":") }
            if words.isEmpty { continue }
            guard words.count == 2, words[0].first == UInt8(ascii: "$") else { throw error }
            try builder.countNode()
            attributes.append((Array(words[0].dropFirst()), try builder.resolved(Array(words[1]))))
        }
        return attributes
    }

    /// `=>[KNN count @field $vector option value …]`, and perhaps attributes.
    private mutating func nearestClause() throws(SearchError) {
        let error = lexer.syntaxError
        lexer.advance()
        let words = try bracketedWords()
        guard !isFirstDialect, words.count >= 4, words.count % 2 == 0, words[0].keyword == "KNN",
            words[2].first == UInt8(ascii: "@"), words[3].first == UInt8(ascii: "$")
        else { throw error }
        var options: [(name: [UInt8], value: [UInt8])] = []
        for index in stride(from: 4, to: words.count, by: 2) {
            options.append((words[index], try builder.resolved(words[index + 1])))
        }
        if lexer.token == .arrow {
            lexer.advance()
            options += try attributes()
        }
        try builder.nearest(
            count: words[1], field: Array(words[2].dropFirst()).withoutBackslashes, blob: words[3], options: options)
    }
}
