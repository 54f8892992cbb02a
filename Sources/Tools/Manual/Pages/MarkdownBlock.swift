/// The subset of Markdown in which the guides are written. `Sources/Tools/README.md` describes it.

enum MarkdownBlock: Equatable {
    enum ListKind {
        case bullets
        case numbers
        /// Each item is a term in bold, and its paragraphs follow.
        case terms
    }

    case heading(String)
    case subheading(String)
    case paragraph(String)
    /// The marker is a hyphen, or a number and a full stop.
    case item(ListKind, marker: String, text: String)
    /// A further paragraph of the last item.
    case continuation(String)
    /// Indented commands with their output, which a test runs.
    case session([Substring])
    /// Code between fences.
    case example([Substring])

    static func parse(_ text: Substring) -> [MarkdownBlock] {
        var rest = text.split(separator: "\n", omittingEmptySubsequences: false)[...]
        func take(while isTaken: (Substring) -> Bool) -> [Substring] {
            let taken = rest.prefix(while: isTaken)
            rest = rest.dropFirst(taken.count)
            return Array(taken)
        }
        var blocks: [MarkdownBlock] = []
        while let line = rest.popFirst() {
            if line.hasPrefix("```") {
                blocks.append(.example(take { $0 != "```" }))
                rest = rest.dropFirst()
            } else if line.hasPrefix("    ") {
                blocks.append(.session(([line] + take { $0.hasPrefix("    ") }).map { $0.dropFirst(4) }))
            } else if line.hasPrefix("### ") {
                blocks.append(.subheading(String(line.dropFirst(4))))
            } else if line.hasPrefix("## ") {
                blocks.append(.heading(String(line.dropFirst(3))))
            } else if !line.isEmpty {
                blocks.append(prose([line] + take { !$0.isEmpty && marker(of: $0) == nil }))
            }
        }
        return blocks
    }

    private static func marker(of line: Substring) -> String? {
        if line.hasPrefix("- ") { return "-" }
        let digits = line.prefix(while: \.isNumber)
        return !digits.isEmpty && line.dropFirst(digits.count).hasPrefix(". ") ? "\(digits)." : nil
    }

    private static func prose(_ lines: [Substring]) -> MarkdownBlock {
        let joined = lines.map { $0.drop { $0 == " " } }.joined(separator: " ")
        guard let marker = marker(of: lines[0]) else {
            return lines[0].hasPrefix(" ") ? .continuation(joined) : .paragraph(joined)
        }
        let text = String(joined.dropFirst(marker.count + 1))
        let isTerm = text.hasPrefix("**") && text.hasSuffix("**")
        return .item(marker != "-" ? .numbers : isTerm ? .terms : .bullets, marker: marker, text: text)
    }

    /// The text without its markup. Code and bold text are put between `start` and `end`, and a link leaves its label.
    static func inline(_ text: String, start: String = "", end: String = "") -> String {
        var result = ""
        var rest = text[...]
        var isBold = false
        while let character = rest.popFirst() {
            if character == "`", let close = rest.firstIndex(of: "`") {
                result += isBold ? String(rest[..<close]) : "\(start)\(rest[..<close])\(end)"
                rest = rest[close...].dropFirst()
            } else if character == "*", rest.first == "*" {
                rest = rest.dropFirst()
                isBold.toggle()
                result += isBold ? start : end
            } else if character == "[", let close = rest.firstIndex(of: "]"), rest[close...].hasPrefix("](") {
                result += rest[..<close]
                rest = rest[close...].drop { $0 != ")" }.dropFirst()
            } else {
                result.append(character)
            }
        }
        return result
    }
}
