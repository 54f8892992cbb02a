/// A Markdown file of `Sources/Tools/Guides`. `a2 help NAME` prints it, and its manual page is generated from it.
///
/// It is a guide to one task, whose sessions a test runs, or a reference page such as a2-limits(7).
import A2Guides
import A2Options

public struct Guide: Sendable {
    /// The name of a reference page begins with "a2-".
    public let name: String
    /// In lower case, without a full stop.
    public let summary: String
    private let body: Substring

    private static let files: [Guide] = {
        var files: [String] = []
        while let file = a2_guide_text(files.count) { files.append(String(cString: file)) }
        return files.compactMap(Guide.init)
    }()

    /// The guides to tasks.
    public static let all = files.filter { !$0.isReference }

    static let references = files.filter(\.isReference)

    /// Nil unless the file begins with the title "# NAME: SUMMARY".
    init?(file: String) {
        let title = file.prefix { $0 != "\n" }
        guard title.hasPrefix("# "), let colon = title.firstIndex(of: ":") else { return nil }
        name = String(title[..<colon].dropFirst(2))
        summary = String(title[colon...].dropFirst(2))
        body = file[title.endIndex...]
    }

    /// A guide with two subjects, such as caches-and-sessions, is also found by either, in the singular too.
    public static func named(_ name: String) -> Guide? {
        files.first { guide in
            let subjects = guide.name.split(separator: "-and-").map(String.init)
            return guide.name == name || subjects.count > 1 && subjects.contains { $0 == name || $0 == name + "s" }
        }
    }

    private var isReference: Bool { name.hasPrefix("a2-") }

    private var title: String { isReference ? name : "a2-guide-" + name }

    var pageName: String { title + ".7" }

    /// The word after `a2 help`. A reference page keeps its prefix only where a guide or a subcommand has its name.
    var topic: String {
        let short = isReference ? String(name.dropFirst(3)) : name
        return Self.named(short) == nil && Subcommand.named(short) == nil ? short : name
    }

    // MARK: Help

    var help: String {
        var text = "\(name): \(summary)"
        var followsItem = false
        for block in MarkdownBlock.parse(body) {
            let isInList = block.isInList
            text += (followsItem && isInList ? "\n" : "\n\n") + Self.help(for: block)
            if case .item = block { followsItem = true } else { followsItem = false }
        }
        return text + "\n"
    }

    /// The prose, for a search.
    var paragraphs: [String] {
        MarkdownBlock.parse(body).compactMap { block in
            switch block {
            case .paragraph(let words), .item(_, _, let words), .continuation(let words):
                words.hasPrefix("See also: ") ? nil : MarkdownBlock.inline(words)
            case .heading, .subheading, .session, .example: nil
            }
        }
    }

    /// Renders a block for the terminal. Only sessions are indented by four spaces, because the test that runs them
    /// finds them by that indentation.
    private static func help(for block: MarkdownBlock) -> String {
        switch block {
        case .heading(let title): title.uppercased()
        case .subheading(let title): title
        case .paragraph(let words): wrapped(words, after: "")
        case .item(_, let marker, let words): wrapped(words, after: marker + " ")
        case .continuation(let words): wrapped(words, after: "  ")
        case .session(let lines): lines.map { "    " + $0 }.joined(separator: "\n")
        case .example(let lines): lines.map { $0.isEmpty ? "" : "  \($0)" }.joined(separator: "\n")
        }
    }

    private static func wrapped(_ words: String, after margin: String) -> String {
        let lines = Help.wrapped(MarkdownBlock.inline(words), width: 80 - margin.count).split(separator: "\n")
        return margin + lines.joined(separator: "\n" + String(repeating: " ", count: margin.count))
    }

    // MARK: The manual page

    var page: String {
        let label = "See also: "
        var page = Mdoc.head(title, "7", Mdoc.text(summary)) + ".Sh DESCRIPTION\n"
        var list: MarkdownBlock.ListKind?
        // mdoc rejects a paragraph break after a heading or a term.
        var gap = ""
        for block in MarkdownBlock.parse(body) {
            if list != nil, !block.isInList {
                page += ".El\n"
                list = nil
            }
            switch block {
            case .heading(let title): page += ".Sh \(title.uppercased())\n"
            case .subheading(let title): page += ".Ss \(title)\n"
            case .paragraph(let words) where words.hasPrefix(label):
                let pages = MarkdownBlock.inline(words).dropFirst(label.count).split { $0 == "," || $0 == " " }
                page += Mdoc.seeAlso(pages.map(String.init))
            case .paragraph(let words), .continuation(let words): page += gap + Self.mdocText(words)
            case .session(let lines), .example(let lines): page += Mdoc.literal(lines)
            case .item(let kind, _, let words):
                if list != kind { page += (list == nil ? "" : ".El\n") + Self.listStart(kind, gap: gap) }
                list = kind
                let term = Mdoc.argument(MarkdownBlock.inline(words)).mdocEscaped
                page += kind == .terms ? ".It Sy \(term)\n" : ".It\n" + Self.mdocText(words)
            }
            switch block {
            case .heading, .subheading, .item(.terms, _, _): gap = ""
            default: gap = ".Pp\n"
            }
        }
        return page + (list == nil ? "" : ".El\n")
    }

    private static func listStart(_ kind: MarkdownBlock.ListKind, gap: String) -> String {
        switch kind {
        case .bullets: gap + ".Bl -bullet -compact\n"
        case .numbers: ".Bl -enum\n"
        case .terms: ".Bl -tag -width Ds\n"
        }
    }

    /// Marks the font changes with control characters first, because `Mdoc.text` would escape the backslash of `\fB`.
    private static func mdocText(_ words: String) -> String {
        let marked = Mdoc.text(MarkdownBlock.inline(words, start: "\u{2}", end: "\u{3}"))
        return marked.map { $0 == "\u{2}" ? "\\fB" : $0 == "\u{3}" ? "\\fR" : String($0) }.joined() + "\n"
    }
}

extension MarkdownBlock {
    fileprivate var isInList: Bool {
        switch self {
        case .item, .continuation: true
        default: false
        }
    }
}
