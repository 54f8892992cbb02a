/// The word positions in a possibly unfinished line, for colouring and for finding a pipe or an open quote.
import A2RESP
import A2RESPClient

struct LineWords {
    let bytes: [UInt8]
    /// The range of each word, including its quotes. The words end at a `|` that begins a word; the rest is for the
    /// shell.
    private(set) var ranges: [Range<Int>] = []
    private(set) var pipe: Int?
    private(set) var isQuoteOpen = false

    private static let quotes = Array("\"'".utf8)

    init(_ line: String) {
        bytes = Array(line.utf8)
        var at = 0
        while let start = bytes[at...].firstIndex(where: { $0 > 0x20 }) {
            if ranges.isEmpty, bytes[start] == UInt8(ascii: "#") { return }
            if !ranges.isEmpty, bytes[start] == UInt8(ascii: "|") {
                pipe = start
                return
            }
            at = end(ofWordAt: start)
            ranges.append(start..<at)
        }
    }

    private mutating func end(ofWordAt start: Int) -> Int {
        var at = start
        var quote = UInt8?.none
        while at < bytes.count, quote != nil || bytes[at] > 0x20 {
            if bytes[at] == quote {
                quote = nil
            } else if quote == nil {
                if bytes[at] == Self.quotes[0] || bytes[at] == Self.quotes[1] { quote = bytes[at] }
            } else if bytes[at] == UInt8(ascii: "\\"), at + 1 < bytes.count,
                quote == Self.quotes[0] || bytes[at + 1] == quote
            {
                at += 1
            }
            at += 1
        }
        isQuoteOpen = quote != nil
        return at
    }

    func text(_ range: Range<Int>) -> String { String(decoding: bytes[range], as: UTF8.self) }

    /// The same words on one line, as the history and libedit need them.
    var onOneLine: String {
        var result = bytes
        for range in ranges.reversed() where bytes[range].contains(0x0A) {
            guard let word = Quoting.words(of: Array(bytes[range]))?.first else { continue }
            result.replaceSubrange(range, with: ViewText.quoted(word).utf8)
        }
        return String(decoding: result, as: UTF8.self)
    }

    /// The line coloured by command, keys, keywords and quoted strings.
    func coloured(_ catalog: Catalog) -> ViewLine {
        let texts = ranges.map(text)
        let first = texts.firstIndex { !$0.hasPrefix("@") && Int($0) == nil } ?? texts.count
        let found = catalog.find(Array(texts[first...]))
        let tokens = Completion.tokens(found?.entry.syntax ?? "")
        func tone(_ index: Int) -> ViewTone {
            let word = texts[index]
            if index < first { return .keyword }
            if index < first + (found?.words ?? 0) { return .strong }
            if index == first {
                let isOwn =
                    Completion.localCommands.contains(word.uppercased()) || word == "?"
                    || ColonCommand.names.contains { ":" + $0 == word.lowercased() }
                return isOwn ? .strong : ranges[index].upperBound < bytes.count ? .bad : .plain
            }
            if found?.entry.isKey(at: index - first) == true { return .name }
            if tokens.contains(word.uppercased()) || found == nil && word.hasPrefix("--") { return .keyword }
            return Self.quotes.contains(bytes[ranges[index].lowerBound]) ? .good : .plain
        }
        var cells = [ViewCell]()
        var at = 0
        for (index, range) in ranges.enumerated() {
            cells += [ViewCell(text(at..<range.lowerBound)), ViewCell(texts[index], tone(index))]
            at = range.upperBound
        }
        return ViewLine(cells + [ViewCell(text(at..<bytes.count))])
    }
}
