/// a2-replication(7) explains lines of the log; they must be lines that a2 writes.
import Foundation
import Testing

@Suite struct ManualTests {
    /// The fixed text of a Diagnostics heading, which the test looks for in the sources. In a heading, `...` stands for
    /// a variable, and `; ` separates alternative messages.
    static func fragments(of term: String) -> [String] {
        term.split(separator: "...").flatMap { part in
            // Where an entry has several lines, they are separated by semicolons.
            part.components(separatedBy: "; ").map { $0.trimmingCharacters(in: .whitespaces.union(["."])) }
        }.filter { $0.count > 2 }
    }

    /// Joins the string literals that "+" continues over several lines.
    static func joined(_ text: String) -> String { text.replacing(/"\s*\n\s*\+ "/, with: "") }

    @Test("Every log line that a2-replication(7) explains is one that a2 writes")
    func logLines() throws {
        let writers = ["Sources/Node/Execution/", "Sources/Protocols/PeerWire/", "Sources/Cluster/", "Sources/Server/"]
        let texts = SourceTree.swift.filter { file in writers.contains { file.path.hasPrefix($0) } }
            .map { Self.joined($0.text) }
        #expect(texts.count > 10)
        let page = try #require(SourceTree.all.first { $0.path == "Sources/Tools/Guides/a2-replication.md" })
        let terms = page.lines.drop { $0 != "## Diagnostics" }.filter { $0.hasPrefix("- **") }
            .map { String($0.dropFirst(4).dropLast(2)) }
        #expect(terms.count > 20)
        for term in terms {
            let fragments = Self.fragments(of: term)
            #expect(!fragments.isEmpty, "\(term)")
            for fragment in fragments {
                let isWritten = texts.contains { $0.contains(fragment) }
                #expect(isWritten, "no source file logs \"\(fragment)\" of \"\(term)\"")
            }
        }
    }

    @Test("Every test that a page cites exists", arguments: ["a2-guarantees", "a2-changes"])
    func evidence(name: String) throws {
        let page = try #require(SourceTree.all.first { $0.path == "Sources/Tools/Guides/\(name).md" })
        let cited = page.text.matches(of: /`(\w+Tests)\/(\w+)/)
        #expect(cited.count > 20)
        for match in cited {
            let files = SourceTree.swift.filter { $0.path.hasSuffix("/\(match.1).swift") }
            #expect(files.contains { $0.text.contains("func \(match.2)(") }, "\(match.0)")
        }
    }

    @Test("A retired term is found in any case and across lines, but not inside another word")
    func retiredWords() {
        let page = SourceFile(path: "man/a.1", text: "A timestamp.\nStamps, and the repair\nladder.\nA cutoff.\n")
        #expect(TextRules.retiredWords(page).map(\.line) == [2, 2])
    }

    @Test("Lines are taken apart where they vary")
    func planted() {
        #expect(
            Self.fragments(of: "... has no secret and ... has one; refused: ...") == [
                "has no secret and", "has one", "refused:",
            ])
        #expect(Self.joined("\"a b \"\n    + \"c\"") == "\"a b c\"")
    }
}
