/// Divides a query into tokens. As in a document, punctuation without a meaning only separates words. In dialect 2 it is an
/// error where skipping it would change the question: within a tag, and where it looks like an operator.
import A2Base

struct QueryLexer {
    enum Token: Equatable {
        /// Without its backslashes. A number such as -1, or in a tag -1.5, is one word.
        case word([UInt8])
        /// A word, a quoted text or the name of a parameter, with a star before it, after it, or both.
        case affix([UInt8], isParameter: Bool, allowsPrefix: Bool, allowsSuffix: Bool)
        /// The text of `w'…'`, and of `"…"`, with their backslashes. Dialect 2 takes both kinds of quotes for either.
        case wildcard([UInt8])
        case quoted([UInt8])
        case fields([[UInt8]])
        case parameter([UInt8])
        case symbol(Unicode.Scalar)
        case arrow, end
        /// A token that no rule of the grammar accepts, so it causes a syntax error.
        case unknown
    }

    private let text: [UInt8]
    /// The end of `token`.
    private var offset = 0
    private(set) var tokenStart = 0
    private let isFirstDialect: Bool
    /// Between the braces of a list of tags.
    private var isInTags = false
    private var latestWord: [UInt8] = []
    private(set) var token = Token.end

    init(_ text: [UInt8], isFirstDialect: Bool) {
        self.text = text
        self.isFirstDialect = isFirstDialect
        advance()
    }

    var syntaxError: SearchError { SearchError("Syntax error at offset \(tokenStart) near \(latestWord.shown)") }

    mutating func skip(_ symbol: Unicode.Scalar) -> Bool {
        guard token == .symbol(symbol) else { return false }
        advance()
        return true
    }

    mutating func expect(_ symbol: Unicode.Scalar) throws(SearchError) {
        guard skip(symbol) else { throw syntaxError }
    }

    /// Whether the byte right after the token is this one.
    func isFollowed(by symbol: Unicode.Scalar) -> Bool { isAt(symbol) }

    /// The text between the token, which has to be `opening`, and the next `closing`.
    mutating func enclosed(by opening: Unicode.Scalar, _ closing: Unicode.Scalar) throws(SearchError) -> [UInt8] {
        guard token == .symbol(opening), let inner = text(upTo: closing, from: offset) else { throw syntaxError }
        isInTags = false
        advance()
        return inner
    }

    /// After a field: an operator such as `>=`, and the text of its operand.
    mutating func comparison() -> (relation: String, operand: [UInt8])? {
        let start = text[offset...].drop(while: \.isSpace)
        let relation = start.prefix { "=!<>".utf8.contains($0) }
        guard !relation.isEmpty else { return nil }
        let operand = start.dropFirst(relation.count).drop(while: \.isSpace)
            .prefix { $0.isWordByte || "$+-.".utf8.contains($0) }
        offset = operand.endIndex
        advance()
        return (Array(relation).shown, Array(operand))
    }

    mutating func advance() {
        var touchesWord = if case .word = token { true } else { false }
        while offset < text.count {
            tokenStart = offset
            if let next = scanToken(touchesWord: touchesWord) {
                token = next
                return
            }
            offset = tokenStart + 1
            guard isSeparator(text[tokenStart], touchesWord: touchesWord) else {
                token = .unknown
                return
            }
            if text[tokenStart].isSpace { touchesWord = false }
        }
        token = .end
    }

    /// Whether the byte only separates words. Most punctuation does, so that typed text such as "what's new, C++?" is a
    /// valid query.
    private func isSeparator(_ byte: UInt8, touchesWord: Bool) -> Bool {
        if isFirstDialect || byte.isSpace { return true }
        return !isInTags && (touchesWord || !"@$!=<>^\\".utf8.contains(byte))
    }

    /// Nil for a byte that begins no token.
    private mutating func scanToken(touchesWord: Bool) -> Token? {
        let first = Unicode.Scalar(text[offset])
        for quote: Unicode.Scalar in ["'", "\""] where first == "w" && (quote == "'" || !isFirstDialect) {
            if isAt(quote, ahead: 1), let pattern = text(upTo: quote, from: offset + 2) { return .wildcard(pattern) }
        }
        let allowsPrefix = scan("*")
        // An apostrophe after a word begins no quotation.
        if !(touchesWord && first == "'"), let operand = scanOperand() {
            // Reject a tag such as a-1, because its parts would be joined by a space.
            if isInTags, touchesWord, !isFirstDialect { return .unknown }
            return affix(of: operand, allowsPrefix: allowsPrefix)
        }
        offset = tokenStart + 1
        switch first {
        case "@":
            var names = scanWord().map { [$0] } ?? []
            while !names.isEmpty, isAt("|"), offset + 1 < text.count, text[offset + 1].isWordByte, scan("|") {
                names.append(scanWord() ?? [])
            }
            return names.isEmpty ? nil : .fields(names)
        case "=": return scan(">") ? .arrow : nil
        case "{", "}":
            isInTags = first == "{"
            return .symbol(first)
        case "*", "\"", "(", ")", "[", "]", "|", "-", "~", "%", ":", ";": return .symbol(first)
        default: return nil
        }
    }

    /// A word, a parameter or a quoted text.
    private mutating func scanOperand() -> Token? {
        if let word = scanWordOrNumber() { return .word(word) }
        if scan("$") { return scanWord().map(Token.parameter) }
        if isAt("\"") { return text(upTo: "\"", from: offset + 1).map(Token.quoted) }
        return isAt("'") && !isFirstDialect ? text(upTo: "'", from: offset + 1).map(Token.quoted) : nil
    }

    /// An `affix` token if a star precedes or follows the operand; otherwise the operand itself.
    private mutating func affix(of operand: Token, allowsPrefix: Bool) -> Token {
        guard allowsPrefix || isAt("*") else { return operand }
        func affix(_ text: [UInt8], isParameter: Bool = false) -> Token {
            .affix(text, isParameter: isParameter, allowsPrefix: allowsPrefix, allowsSuffix: scan("*"))
        }
        switch operand {
        case .word(let word): return affix(word)
        case .parameter(let name) where !isFirstDialect: return affix(name, isParameter: true)
        case .quoted(let text) where !isFirstDialect: return affix(text.withoutBackslashes)
        default: return .unknown
        }
    }

    private func isAt(_ symbol: Unicode.Scalar, ahead: Int = 0) -> Bool {
        offset + ahead < text.count && text[offset + ahead] == UInt8(ascii: symbol)
    }

    private mutating func scan(_ symbol: Unicode.Scalar) -> Bool {
        guard isAt(symbol) else { return false }
        offset += 1
        return true
    }

    /// The text from `start` to the next unescaped `closing`, past which the lexer moves. Nil, without moving, if there
    /// is no such character.
    private mutating func text(upTo closing: Unicode.Scalar, from start: Int) -> [UInt8]? {
        var end = start
        while end < text.count, text[end] != UInt8(ascii: closing) { end += text[end] == UInt8(ascii: "\\") ? 2 : 1 }
        guard end < text.count else { return nil }
        offset = end + 1
        return Array(text[start..<end])
    }

    private mutating func scanWord() -> [UInt8]? {
        var word: [UInt8] = []
        while offset < text.count {
            if isAt("\\"), offset + 1 < text.count {
                offset += 1
            } else if !text[offset].isWordByte {
                break
            }
            word.append(text[offset])
            offset += 1
        }
        if word.isEmpty { return nil }
        latestWord = word
        return word
    }

    /// Scans a word or a number, whichever is longer at this position.
    private mutating func scanWordOrNumber() -> [UInt8]? {
        let start = offset
        _ = scan("-") || isInTags && scan("+")
        var numberEnd = start
        if case let digits = text[offset...].prefix(while: \.isDigit), !digits.isEmpty {
            offset = digits.endIndex
            // Only in a tag does a number include its fraction, because a document's text is split at a point. The type
            // is ArraySlice to keep the indexes of `text`.
            let fraction: ArraySlice = isInTags && scan(".") ? text[offset...].prefix(while: \.isDigit) : []
            numberEnd = fraction.isEmpty ? digits.endIndex : fraction.endIndex
        }
        offset = start
        let word = scanWord()
        guard numberEnd > offset else { return word }
        offset = numberEnd
        return Array(text[start..<numberEnd])
    }
}

extension [UInt8] {
    var withoutBackslashes: [UInt8] {
        var result: [UInt8] = []
        var rest = self[...]
        while let byte = rest.popFirst() { result.append(byte == UInt8(ascii: "\\") ? rest.popFirst() ?? byte : byte) }
        return result
    }

    /// The text without the backslashes before punctuation, for a tag in a parameter. As in Redis, a backslash stays
    /// before a letter or a digit.
    var withUnescapedPunctuation: [UInt8] {
        var result: [UInt8] = []
        var rest = self[...]
        while let byte = rest.popFirst() {
            let precedesPunctuation = rest.first?.isWordByte == false || rest.first == UInt8(ascii: "_")
            result.append(byte == UInt8(ascii: "\\") && precedesPunctuation ? rest.removeFirst() : byte)
        }
        return result
    }
}
