/// A guide to one task. `a2 help NAME` prints it, a2-guide-NAME(7) is generated from it, and a test runs its commands.
///
/// To add one, define it in a file of this folder and list it in `Guide.all`. Its text has:
/// - paragraphs, separated by blank lines, and headings that start with "# ";
/// - sessions, indented by four spaces. "eu$ COMMAND" runs on the machine eu; a final backslash continues it, and a
///   final "&" leaves it running. The lines after it must appear in its output, where "..." matches anything, and so
///   does any address, size or duration. "(exit status 1)" expects that status; any other line in parentheses is an
///   event that Tests/EndToEndTests/Scripts/guides.py has to stage.
public struct Guide: Sendable {
    public let name: String
    /// In lower case, without a full stop.
    public let summary: String
    let text: String
    /// Such as "a2-cluster(1)".
    let seeAlso: [String]

    public static let all: [Guide] = [
        firstCluster,
        connections,
        backup,
        replace,
        partition,
        undo,
        strong,
        spread,
        upgrade,
        moving,
    ]

    public static func named(_ name: String) -> Guide? { all.first { $0.name == name } }

    var pageName: String { "a2-guide-\(name).7" }

    private enum Block {
        case heading(String)
        case paragraph(String)
        case session([Substring])
    }

    private var blocks: [Block] {
        let groups = text.split(separator: "\n", omittingEmptySubsequences: false).split(whereSeparator: \.isEmpty)
        return groups.map { lines in
            if lines.allSatisfy({ $0.hasPrefix("    ") }) { return .session(lines.map { $0.dropFirst(4) }) }
            let joined = lines.joined(separator: " ")
            return joined.hasPrefix("# ") ? .heading(String(joined.dropFirst(2))) : .paragraph(joined)
        }
    }

    var help: String {
        let parts = blocks.map { block in
            switch block {
            case .heading(let title): title.uppercased()
            case .paragraph(let words): Help.wrapped(words, width: 80)
            case .session(let lines): lines.map { "    " + $0 }.joined(separator: "\n")
            }
        }
        let related = Help.wrapped("See also: " + seeAlso.joined(separator: ", "), width: 80)
        return (["\(name): \(summary)"] + parts + [related]).joined(separator: "\n\n") + "\n"
    }

    var page: String {
        var page = Mdoc.head("a2-guide-" + name, "7", Mdoc.text(summary)) + ".Sh DESCRIPTION\n"
        var followsHeading = true
        for block in blocks {
            switch block {
            case .heading(let title): page += ".Sh \(title.uppercased())\n"
            case .paragraph(let words): page += (followsHeading ? "" : ".Pp\n") + Mdoc.text(words) + "\n"
            case .session(let lines):
                let escaped = lines.map {
                    "\\&" + $0.map { $0 == "\\" ? "\\e" : String($0).mdocEscaped }.joined() + "\n"
                }
                page += ".Bd -literal -offset indent\n" + escaped.joined() + ".Ed\n"
            }
            if case .heading = block { followsHeading = true } else { followsHeading = false }
        }
        return page + Mdoc.seeAlso(seeAlso)
    }
}
