/// A guide to one task. `a2 help NAME` prints it, a2-guide-NAME(7) is generated from it, and a test runs its commands.
///
/// Each guide is a text file in `Sources/Tools/Guides`, whose format is in `Sources/Tools/README.md`.
import A2Guides

public struct Guide: Sendable {
    public let name: String
    /// In lower case, without a full stop.
    public let summary: String
    let text: String
    /// Such as "a2-cluster(1)".
    let seeAlso: [String]

    public static let all: [Guide] = {
        var files: [String] = []
        while let file = a2_guide_text(files.count) { files.append(String(cString: file)) }
        return files.compactMap(Guide.init)
    }()

    /// Nil unless the file begins with the three fields and a blank line.
    init?(file: String) {
        var lines = file.split(separator: "\n", omittingEmptySubsequences: false)[...]
        func field(_ label: String) -> String? {
            guard let line = lines.popFirst(), line.hasPrefix(label) else { return nil }
            return String(line.dropFirst(label.count))
        }
        guard let name = field("name: "), let summary = field("summary: "), let pages = field("see also: "),
            lines.popFirst() == ""
        else { return nil }
        self.name = name
        self.summary = summary
        seeAlso = pages.split { $0 == "," || $0 == " " }.map(String.init)
        text = lines.joined(separator: "\n")
    }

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
