/// The Markdown files from which the guides and the reference pages are built.
import A2TestSupport
import Foundation
import Testing

@testable import A2Manual

@Suite struct GuideFileTests {
    private static let folder = TestEnvironment.packageRoot + "/Sources/Tools/Guides"
    private static let guides = Guide.all + Guide.references

    @Test("Every file is listed in guides.c, and is named as its title says")
    func embedded() throws {
        let files = try FileManager.default.contentsOfDirectory(atPath: Self.folder)
        #expect(files.filter { $0.hasSuffix(".md") }.sorted() == Self.guides.map { $0.name + ".md" }.sorted())
    }

    @Test("Every file ends with related pages, and has no markup that only a forge understands", .longRunning)
    func subset() throws {
        for guide in Self.guides {
            let file = try String(contentsOfFile: "\(Self.folder)/\(guide.name).md", encoding: .utf8)
            let texts: [String] = MarkdownBlock.parse(file.drop { $0 != "\n" }).compactMap { block in
                switch block {
                case .heading(let text), .subheading(let text), .paragraph(let text), .continuation(let text): text
                case .item(_, _, let text): text
                case .session, .example: nil
                }
            }
            #expect(texts.last?.hasPrefix("See also: ") == true, "\(guide.name)")
            for text in texts { #expect(!Self.hasOtherMarkup(text), "\(guide.name): \(text)") }
        }
    }

    /// Whether `text` has markup that the guides do not support: emphasis, HTML, escapes, tables or deeper headings.
    private static func hasOtherMarkup(_ text: String) -> Bool {
        let parts = text.split(separator: "`", omittingEmptySubsequences: false)
        let prose = stride(from: 0, to: parts.count, by: 2).map { parts[$0] }.joined(separator: "code")
        return parts.count.isMultiple(of: 2) || ["#", "|", ">"].contains(prose.prefix(1))
            || prose.replacingOccurrences(of: "**", with: "").contains { "*<~\\".contains($0) }
    }

    @Test("Other markup is found outside code")
    func planted() {
        #expect(["a *b*", "a <b>", "a `b", "#### a", "| a |"].allSatisfy(Self.hasOtherMarkup))
        #expect(!Self.hasOtherMarkup("**a** `*<b>` c_d [e](#f)"))
    }

    @Test("A file without a title is refused", arguments: ["Text.", "a: b", "# a\n\nb: c"])
    func title(file: String) { #expect(Guide(file: file) == nil) }

    @Test("Help and the manual page have the same blocks")
    func blocks() throws {
        let file = [
            "# a: b", "", "One `-x` **y**", "[z](z.md) r[s].", "", "## C", "", "### d", "", "- e", "  f", "- g", "",
            "1. h", "", "- **`i`**", "", "  j", "", "  k", "", "```sh", "l", "", "- m", "```", "", "    eu$ n", "",
            "See also: [p(7)](p.md), o(1)",
        ]
        let guide = try #require(Guide(file: file.joined(separator: "\n")))
        let help = [
            "a: b", "", "One -x y z r[s].", "", "C", "", "d", "", "- e f", "- g", "1. h", "- i", "  j", "", "  k", "",
            "  l", "", "  - m", "", "    eu$ n", "", "See also: p(7), o(1)", "",
        ]
        #expect(guide.help == help.joined(separator: "\n"))
        let page = [
            ".Sh DESCRIPTION", #"One \fB\-x\fR \fBy\fR z r[s]."#, ".Sh C", ".Ss d", ".Bl -bullet -compact", ".It",
            "e f", ".It", "g", ".El", ".Bl -enum", ".It", "h", ".El", ".Bl -tag -width Ds", #".It Sy "i""#, "j", ".Pp",
            "k", ".El", ".Bd -literal -offset indent", #"\&l"#, #"\&"#, #"\&\- m"#, ".Ed",
            ".Bd -literal -offset indent", #"\&eu$ n"#, ".Ed", ".Sh SEE ALSO", ".Xr o 1 ,", ".Xr p 7", "",
        ]
        #expect(guide.page.hasSuffix(page.joined(separator: "\n")))
    }

    @Test("Each reference page has a topic of its own, and hides no other topic")
    func topics() throws {
        let topics = Guide.references.map(\.topic)
        #expect(topics.contains("limits") && topics.contains("a2-undo"))
        for topic in topics { #expect(Help.topics.filter { $0 == topic }.count == 1, "\(topic)") }
        #expect(try Help.text(forWords: ["limits"]).hasPrefix("a2-limits: "))
        #expect(try Help.text(forWords: ["a2-undo"]).hasPrefix("a2-undo: "))
        #expect(try Help.text(forWords: ["undo"]).hasPrefix("undo: "))
    }
}
