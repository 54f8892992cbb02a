/// Rules about code: how long a function is, and what gets around the compiler's checks.

enum CodeRules {
    static let functionLinesMax = 70

    struct Function: Equatable {
        let name: String
        let line: Int
        let lineCount: Int
    }

    /// Every function, initializer, subscript and computed property with a body, from its first line to its brace.
    static func functions(in file: SourceFile) -> [Function] {
        file.isC ? cFunctions(in: file) : swiftFunctions(in: file)
    }

    static func functionLength(_ file: SourceFile) -> [Violation] {
        functions(in: file).filter { $0.lineCount > functionLinesMax }.map {
            Violation(file, $0.line, "\($0.name) has \($0.lineCount) lines; at most \(functionLinesMax)")
        }
    }

    private static let declarations: Set<String> = [
        "func", "init", "deinit", "subscript", "var", "let", "case", "struct", "class", "enum", "protocol",
        "extension", "associatedtype", "typealias", "import",
    ]

    private static func swiftFunctions(in file: SourceFile) -> [Function] {
        let tokens = file.tokens
        var found: [Function] = []
        for (index, token) in tokens.enumerated() where token.kind == .word {
            let previous = index > 0 ? tokens[index - 1] : nil
            if previous?.isSign(".") == true || previous?.isSign("`") == true { continue }
            let next = index + 1 < tokens.count ? tokens[index + 1] : nil
            switch token.text {
            case "func", "deinit", "var": break
            case "init" where next?.isSign("(") == true || next?.isSign("<") == true || next?.isSign("?") == true: break
            case "subscript" where next?.isSign("(") == true || next?.isSign("<") == true: break
            default: continue
            }
            guard let body = bodyStart(after: index, in: tokens, isProperty: token.text == "var"),
                let end = closingBrace(of: body, in: tokens)
            else { continue }
            let isNamed = token.text == "func" || token.text == "var"
            found.append(
                Function(
                    name: isNamed ? next?.text ?? "" : token.text, line: token.line,
                    lineCount: tokens[end].line - token.line + 1))
        }
        return found
    }

    /// The index of the brace that opens the body; nil for a requirement or a stored property.
    static func bodyStart(after start: Int, in tokens: [Token], isProperty: Bool) -> Int? {
        var depth = 0
        for index in tokens.indices[(start + 1)...] {
            let token = tokens[index]
            if token.isSign("(") || token.isSign("[") { depth += 1 }
            if token.isSign(")") || token.isSign("]") { depth -= 1 }
            if depth < 0 { return nil }
            guard depth == 0 else { continue }
            if token.isSign("{") { return index }
            if token.isSign("}") || token.isSign("@") && token.startsLine { return nil }
            if isProperty, token.isSign("=") { return nil }
            if token.kind == .word, token.startsLine || token.text == "func", declarations.contains(token.text) {
                return nil
            }
        }
        return nil
    }

    static func closingBrace(of start: Int, in tokens: [Token]) -> Int? {
        var depth = 0
        for index in tokens.indices[start...] {
            if tokens[index].isSign("{") { depth += 1 }
            if tokens[index].isSign("}") { depth -= 1 }
            if depth == 0 { return index }
        }
        return nil
    }

    /// In C a function's brace is at the top level, after its parameters.
    private static func cFunctions(in file: SourceFile) -> [Function] {
        let tokens = file.tokens
        var found: [Function] = []
        var index = 1
        while index < tokens.count {
            defer { index += 1 }
            guard tokens[index].isSign("{"), let end = closingBrace(of: index, in: tokens) else { continue }
            if tokens[index - 1].isSign(")") {
                let line = tokens[index].line
                found.append(Function(name: "a function", line: line, lineCount: tokens[end].line - line + 1))
            }
            // extern "C" holds functions; anything else that opens here holds none.
            if tokens[index - 1].kind != .literal { index = end }
        }
        return found
    }

    // MARK: Habits

    /// The comma-separated elements of the list that opens at `start`, and the index of its closing parenthesis.
    private static func list(at start: Int, in tokens: [Token]) -> (elements: [ArraySlice<Token>], end: Int)? {
        guard start < tokens.count, tokens[start].isSign("(") else { return nil }
        var elements: [ArraySlice<Token>] = []
        var elementStart = start + 1
        var depth = 0
        for index in tokens.indices[start...] where tokens[index].kind == .sign {
            switch tokens[index].text {
            case "(", "[", "{": depth += 1
            case ")", "]", "}": depth -= 1
            case "," where depth == 1:
                elements.append(tokens[elementStart..<index])
                elementStart = index + 1
            default: break
            }
            if depth == 0 { return (elements + [tokens[elementStart..<index]], index) }
        }
        return nil
    }

    /// Finds `(a, b) = (x, y)`, also after `let` and `var`. Unpacking one value and matching a pattern are allowed.
    static func tupleAssignments(_ file: SourceFile) -> [Violation] {
        let tokens = file.tokens
        return tokens.indices.dropFirst().filter { start in
            guard tokens[start].followsSpace, let left = list(at: start, in: tokens), left.elements.count > 1,
                let right = list(at: left.end + 2, in: tokens), right.elements.count > 1,
                tokens[left.end + 1].isSign("=")
            else { return false }
            let before = tokens[..<start].suffix(3).map(\.text)
            let isType = before.last == ":" && ["let", "var", "_", "(", ","].contains(before[0]) && before[1] != ")"
            return !isType && !before.suffix(2).contains("case")
        }
        .map { Violation(file, tokens[$0].line, "a tuple assignment: write one assignment per line") }
    }

    static func topLevelTypes(in file: SourceFile) -> [String] {
        var depth = 0
        var names: [String] = []
        for (token, next) in zip(file.tokens, file.tokens.dropFirst()) {
            if token.isSign("{") { depth += 1 }
            if token.isSign("}") { depth -= 1 }
            if depth == 0, ["struct", "class", "enum", "protocol"].contains(where: token.isWord) {
                names.append(next.text)
            }
        }
        return names
    }

    /// Finds `return x = y`, which reads like a comparison and hides an assignment.
    static func returnedAssignments(_ file: SourceFile) -> [Violation] {
        let tokens = file.tokens
        return tokens.indices.filter { start in
            guard tokens[start].isWord("return") else { return false }
            let line = tokens[(start + 1)...].prefix { !$0.startsLine && !$0.isSign("}") && !$0.isSign("{") }
            // In `return if case .a = b`, the sign belongs to a pattern.
            if line.contains(where: { $0.isWord("case") }) { return false }
            let words = line.map { ($0.followsSpace ? " " : "") + ($0.kind == .literal ? "text" : $0.text) }.joined()
            return [" = ", " += ", " -= "].contains(where: words.contains)
        }
        .map { Violation(file, tokens[$0].line, "an assignment is returned: put return on a line of its own") }
    }

    /// Finds `a ?? b < c`, which many read as `a ?? (b < c)`, where b is a name or a number.
    static func comparedDefaults(_ file: SourceFile) -> [Violation] {
        let tokens = file.tokens
        return tokens.indices.dropLast(2).filter { start in
            guard tokens[start].followsSpace, tokens[start].isSign("?"), tokens[start + 1].isSign("?") else {
                return false
            }
            if tokens[start + 2].isSign("(") { return false }
            let rest = tokens[(start + 3)...].drop { !$0.followsSpace && ($0.kind == .word || $0.isSign(".")) }.prefix(
                2)
            let signs = rest.map { ($0.followsSpace ? " " : "") + ($0.kind == .sign ? $0.text : "") }.joined()
            return [" < ", " > ", " <=", " >=", " ==", " !="].contains(where: signs.hasPrefix)
        }
        .map { Violation(file, tokens[$0].line, "a default is compared: put ?? and its operands in parentheses") }
    }

    static let unlabelledParametersMax = 3

    static func unlabelledParameters(_ file: SourceFile) -> [Violation] {
        let tokens = file.tokens
        return tokens.indices.compactMap { keyword in
            guard tokens[keyword].isWord("func") || tokens[keyword].isWord("init"),
                let start = tokens[keyword...].firstIndex(where: { $0.isSign("(") }),
                let parameters = list(at: start, in: tokens)?.elements
            else { return nil }
            let count = parameters.count { $0.count > 2 && $0.first?.isWord("_") == true }
            guard count > unlabelledParametersMax else { return nil }
            return Violation(
                file, tokens[keyword].line, "\(count) parameters without a label; at most \(unlabelledParametersMax)")
        }
    }

    // MARK: Around the compiler

    /// `x!`, `as!`, `try!` and `Type!`.
    static func forcedUnwraps(_ file: SourceFile) -> [Violation] {
        guard file.isSwift else { return [] }
        var found: [Violation] = []
        for (previous, token) in zip(file.tokens, file.tokens.dropFirst()) {
            guard token.isSign("!"), !token.followsSpace else { continue }
            let isValue = previous.kind != .sign || [")", "]", "}", ">", "?", "!"].contains(previous.text)
            // `!=` follows a space; `return!x` does not occur in formatted code.
            if isValue { found.append(Violation(file, token.line, "'\(previous.text)!' traps without a word")) }
        }
        return found
    }

    static func word(_ word: String, _ file: SourceFile) -> [Violation] {
        guard file.isSwift else { return [] }
        return file.tokens.filter { $0.isWord(word) }.map { Violation(file, $0.line, "'\(word)' in an unlisted file") }
    }

    /// Finds string literals that equal one of `names`, which are in capitals. Literals in a case-insensitive
    /// comparison match in any case.
    static func commandNames(_ names: Set<String>, _ file: SourceFile) -> [Violation] {
        let tokens = file.tokens
        return tokens.indices.dropFirst(2).filter { index in
            let isCompared = ["isWord", "equalsIgnoringCase"].contains(tokens[index - 2].text)
            let text = isCompared ? tokens[index].text.uppercased() : tokens[index].text
            return tokens[index].kind == .literal && names.contains(text)
        }
        .map { Violation(file, tokens[$0].line, "the command name '\(tokens[$0].text)': use a flag of its row") }
    }

    /// `@unchecked Sendable`, `nonisolated(unsafe)`, `unowned(unsafe)`.
    static func uncheckedSharing(_ file: SourceFile) -> [Violation] {
        guard file.isSwift else { return [] }
        var found: [Violation] = []
        let tokens = file.tokens
        for index in tokens.indices.dropLast(2) {
            let isUnchecked = tokens[index].isSign("@") && tokens[index + 1].isWord("unchecked")
            let isUnsafe =
                ["nonisolated", "unowned"].contains(tokens[index].text) && tokens[index + 1].isSign("(")
                && tokens[index + 2].isWord("unsafe")
            guard isUnchecked || isUnsafe else { continue }
            let text = isUnchecked ? "@unchecked" : "\(tokens[index].text)(unsafe)"
            found.append(Violation(file, tokens[index].line, "'\(text)' in an unlisted file"))
        }
        return found
    }
}
