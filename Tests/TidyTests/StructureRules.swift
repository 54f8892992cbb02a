/// Rules that look at several files at once: the coupling of a type, and names in comments.

/// A type or an extension at the top level of a file. Nested types count for the type that contains them.
struct Declaration {
    let file: SourceFile
    /// For an extension of a pointer that is constrained to a type, that type.
    let type: String
    let isExtension: Bool
    /// From the keyword to the closing brace.
    let range: ClosedRange<Int>

    var line: Int { file.tokens[range.lowerBound].line }

    static func all(in file: SourceFile) -> [Declaration] {
        let keywords: Set = ["struct", "class", "enum", "actor", "protocol", "extension"]
        let tokens = file.tokens
        var found: [Declaration] = []
        var start = 0
        while let open = tokens[start...].firstIndex(where: { $0.isSign("{") }),
            let close = CodeRules.closingBrace(of: open, in: tokens)
        {
            defer { start = close + 1 }
            guard
                let keyword = (start..<open).last(where: {
                    tokens[$0].kind == .word && keywords.contains(tokens[$0].text)
                })
            else { continue }
            let names = tokens[keyword + 1..<open].filter { $0.kind == .word }.map(\.text)
            guard let first = names.first else { continue }
            let isPointer = first.hasPrefix("Unsafe") && first.hasSuffix("Pointer")
            let pointee = isPointer ? names.dropFirst().first { $0 != "where" && $0 != "Pointee" } : nil
            found.append(
                Declaration(
                    file: file, type: pointee ?? first, isExtension: tokens[keyword].text == "extension",
                    range: keyword...close))
        }
        return found
    }
}

enum StructureRules {
    /// A type that takes or holds its owner can reach all of its state, so dividing the owner that way hides nothing.
    /// Outside `allowed`, the owner may only be declared, extended and created. It conforms to no protocol, under whose
    /// name it could be passed.
    static func coupling(to owner: String, allowed: Set<String>, in file: SourceFile) -> [Violation] {
        let tokens = file.tokens
        let exempt = Declaration.all(in: file).filter { allowed.contains($0.type) }.map(\.range)
        return tokens.indices.dropFirst().filter { index in
            guard tokens[index].isWord(owner), !exempt.contains(where: { $0.contains(index) }) else { return false }
            let isDeclared = tokens[index - 1].isWord("class") || tokens[index - 1].isWord("extension")
            return tokens[(index + 1)...].first?.isSign(isDeclared ? "{" : "(") != true
        }
        .map { Violation(file, tokens[$0].line, "depends on the whole \(owner): pass the parts that it needs") }
    }
}

/// The files, folders, types and members that comments may name in backticks.
struct KnownNames {
    /// Every path and folder with any number of leading folders left out; files with and without their extension.
    private var paths: Set<String> = []
    private var words: Set<String> = []
    /// By type, the words of its declaration and its extensions.
    private var members: [String: Set<String>] = [:]

    init(_ files: [SourceFile]) {
        for file in files {
            var parts = file.path.split(separator: "/")
            for start in parts.indices { paths.insert(parts[start...].joined(separator: "/")) }
            parts[parts.count - 1] = parts[parts.count - 1].prefix { $0 != "." }
            for end in parts.indices {
                for start in 0...end { paths.insert(parts[start...end].joined(separator: "/")) }
            }
            words.formUnion(file.tokens.lazy.filter { $0.kind == .word }.map(\.text))
            for declaration in file.isSwift ? Declaration.all(in: file) : [] {
                members[declaration.type, default: []].formUnion(file.tokens[declaration.range].lazy.map(\.text))
            }
        }
    }

    /// Checks the names that begin with a capital and are not all capitals, in comment lines or in all lines of a page.
    func unresolved(in file: SourceFile) -> [Violation] {
        var found: [Violation] = []
        for (index, line) in file.lines.enumerated() where line.utf8.contains(UInt8(ascii: "`")) {
            guard !file.isSwift || line.drop(while: \.isWhitespace).hasPrefix("//") else { continue }
            for (place, name) in line.split(separator: "`", omittingEmptySubsequences: false).enumerated()
            where place % 2 == 1 {
                guard name.first?.isUppercase == true, name.contains(where: \.isLowercase),
                    name.allSatisfy({ $0.isLetter || $0.isNumber || "_+/.".contains($0) }), !resolves(name)
                else { continue }
                found.append(Violation(file, index + 1, "\(name) names no file, folder, type or member"))
            }
        }
        return found
    }

    private func resolves(_ name: Substring) -> Bool {
        if paths.contains(String(name.hasSuffix("/") ? name.dropLast() : name)) { return true }
        let parts = name.split(separator: ".").map(String.init)
        return words.contains(parts[0]) && parts.dropFirst().allSatisfy((members[parts[0]] ?? words).contains)
    }
}
