/// Breaks text between words, for help and for the sentences of the tools. A terminal would break inside a word.

extension String {
    /// The later lines of a paragraph begin with `indent` spaces. A suggested command stays on one line, because its first
    /// line alone may mean something else when it is pasted.
    public func wrapped(toColumns width: Int, indent: Int = 0) -> String {
        let margin = String(repeating: " ", count: indent)
        return split(separator: "\n", omittingEmptySubsequences: false).map { paragraph -> String in
            guard paragraph.count > width else { return String(paragraph) }
            var lines = [String(paragraph.prefix { $0 == " " })]
            var isEmpty = true
            for word in paragraph.unbreakableParts {
                if !isEmpty, lines[lines.count - 1].count + 1 + word.count > width {
                    lines.append(margin + word)
                } else {
                    lines[lines.count - 1] += (isEmpty ? "" : " ") + word
                }
                isEmpty = false
            }
            return lines.joined(separator: "\n")
        }.joined(separator: "\n")
    }
}

extension Substring {
    /// The words. A command in quotes is one part, and so is one that follows the last colon and ends without a full stop.
    fileprivate var unbreakableParts: [String] {
        let words = split(separator: " ")
        let start =
            last == "." ? nil : words.indices.dropFirst().last { words[$0] == "a2" && words[$0 - 1].last == ":" }
        var parts: [String] = []
        var isQuoted = false
        for (index, word) in words.enumerated() {
            if isQuoted || index > (start ?? .max) {
                parts[parts.count - 1] += " " + word
            } else {
                parts.append(String(word))
            }
            isQuoted = word == "'a2" || isQuoted && !word.contains("'")
        }
        return parts
    }
}
