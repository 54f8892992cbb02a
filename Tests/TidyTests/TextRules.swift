/// Rules about files as text: how long they are, how they begin, what they may not say.

enum TextRules {
    static let fileLinesMax = 600

    static func fileLength(_ file: SourceFile) -> [Violation] {
        guard file.lines.count > fileLinesMax else { return [] }
        return [Violation(file, fileLinesMax + 1, "\(file.lines.count) lines; at most \(fileLinesMax)")]
    }

    /// The first line says what the file is.
    static func opening(_ file: SourceFile) -> [Violation] {
        let first = file.lines.first ?? ""
        let isComment = first.hasPrefix("// ") || first.hasPrefix("/// ") || file.isC && first.hasPrefix("/*")
        let isToolsVersion = first.hasPrefix("// swift-tools-version")
        return isComment && !isToolsVersion && first.count > 8
            ? [] : [Violation(file, 1, "begins without a comment that says what the file is")]
    }

    // The markers are concatenated, so that this file does not violate its own rule.
    private static let unfinished = ["TO" + "DO", "FIX" + "ME", "XX" + "X"]

    static func unfinishedWork(_ file: SourceFile) -> [Violation] {
        var found: [Violation] = []
        for (index, line) in file.lines.enumerated() {
            for word in unfinished where contains(word, in: line) {
                found.append(Violation(file, index + 1, "\(word): finish it or leave it out"))
            }
        }
        return found
    }

    private static func isWordCharacter(_ character: Character?) -> Bool {
        guard let character else { return false }
        return character == "_" || character.isLetter || character.isNumber
    }

    /// `word` between characters that belong to no word.
    static func contains(_ word: String, in line: Substring) -> Bool {
        var rest = line
        while let range = rest.firstRange(of: word) {
            let before = range.lowerBound > line.startIndex ? line[line.index(before: range.lowerBound)] : nil
            let after = range.upperBound < line.endIndex ? line[range.upperBound] : nil
            if !isWordCharacter(before), !isWordCharacter(after) { return true }
            rest = line[range.upperBound...]
        }
        return false
    }

    /// Terms that the documentation once used, each with the term of Redis or the literature that replaces it.
    private static let retiredTerms: KeyValuePairs = [
        "repair ladder": "catch-up or anti-entropy", "the cut": "causal stability", "a cut": "a network partition",
        "is cut": "is down", "cut off": "unreachable", "its window": "its backlog", "of the window": "of the backlog",
        "behind the window": "behind the backlog", "repairs from state": "needs a full resync",
        "stamp": "timestamp", "stamps": "timestamps", "settled": "causally stable", "vector clocks": "version vectors",
        "its past": "its earlier writes", "own past": "earlier writes", "gift": "transfer",
        "stranger": "unauthenticated client", "take back": "roll back or undo", "takes back": "rolls back",
        "taking back": "undoing", "takes writes": "accepts writes", "takes no writes": "rejects writes",
        "goes on": "continues", "go on": "continue", "stands in": "is in", "stand in": "are in",
        "tells": "reports or sends",
        "its kin": "the names of the commands", "somebody": "the actor's name", "whoever": "the actor's name",
    ]

    /// A term may span lines, and is reported on the line where it begins.
    static func retiredWords(_ file: SourceFile) -> [Violation] {
        let terms = Dictionary(grouping: retiredTerms) { $0.key.prefix { $0 != " " } }
        let words = file.lines.enumerated().flatMap { index, line in
            line.lowercased().split { !isWordCharacter($0) }.map { (text: $0, line: index + 1) }
        }
        return words.indices.flatMap { start in
            terms[words[start].text, default: []]
                .filter { words[start...].lazy.map(\.text).starts(with: $0.key.split(separator: " ")) }
                .map { Violation(file, words[start].line, "'\($0.key)': write \($0.value)") }
        }
    }

    private static let machineFolders = ["work", "home", "root", "Users", "mnt", "workspace"]

    /// Absolute paths of a developer's machine; those of any Linux, such as /proc and /tmp, are allowed.
    static func machinePaths(_ file: SourceFile) -> [Violation] {
        var found: [Violation] = []
        for (index, line) in file.lines.enumerated() where line.utf8.contains(UInt8(ascii: "/")) {
            for folder in machineFolders where containsPath(folder, in: line) {
                found.append(Violation(file, index + 1, "a path of one machine: /\(folder)"))
            }
        }
        return found
    }

    private static func containsPath(_ folder: String, in line: Substring) -> Bool {
        var rest = line
        while let range = rest.firstRange(of: "/" + folder) {
            let before = range.lowerBound > line.startIndex ? line[line.index(before: range.lowerBound)] : nil
            let after = range.upperBound < line.endIndex ? line[range.upperBound] : nil
            let continues = before.map { isWordCharacter($0) || "./~-}*)$".contains($0) } ?? false
            // Matches the folder alone or with a path below it, but not a longer name such as "/homepage".
            if !continues, !isWordCharacter(after), after != "-" { return true }
            rest = line[range.upperBound...]
        }
        return false
    }
}
