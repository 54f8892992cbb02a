/// README and the pages of Sources point at the code; what they point at must be there.
import Foundation
import Testing

@Suite struct ReadmeTests {
    private let readme: SourceFile

    init() throws { readme = try #require(SourceTree.all.first { $0.path == "README.md" }) }

    /// The targets of `[text](path#anchor)` that are no addresses.
    static func targets(in line: Substring) -> [(path: String, anchor: String)] {
        line.split(separator: "](").dropFirst().compactMap { rest in
            guard let end = rest.firstIndex(of: ")"), !rest[..<end].contains("://") else { return nil }
            let path = rest[..<end].prefix { $0 != "#" }
            return (String(path), String(rest[path.endIndex..<end].dropFirst()))
        }
    }

    static func links(in line: Substring) -> [String] { targets(in: line).map(\.path).filter { !$0.isEmpty } }

    /// The lines outside fenced code, with their numbers.
    private static func prose(of page: SourceFile) -> [(number: Int, text: Substring)] {
        var isFenced = false
        return page.lines.enumerated().compactMap { index, line in
            if line.drop(while: \.isWhitespace).hasPrefix("```") { isFenced.toggle() }
            return isFenced ? nil : (index + 1, line)
        }
    }

    /// As GitHub derives them from headings: in lower case, without punctuation, with a hyphen for each space, and
    /// with a number if one is repeated.
    static func anchors(of page: SourceFile) -> [String] {
        var counts: [String: Int] = [:]
        return prose(of: page).compactMap { line in
            guard let heading = line.text.wholeMatch(of: /#{1,6} +(.*)/) else { return nil }
            let title = String(heading.1).replacing(/\]\([^)]*\)/, with: "").lowercased()
            let anchor = title.replacing(" ", with: "-").filter { $0.isLetter || $0.isNumber || "-_".contains($0) }
            let count = counts[anchor, default: 0]
            counts[anchor] = count + 1
            return count == 0 ? anchor : "\(anchor)-\(count)"
        }
    }

    static func brokenLinks(of page: SourceFile, among pages: [SourceFile]) -> [Violation] {
        let folder = URL(fileURLWithPath: "\(SourceTree.root)/\(page.path)").deletingLastPathComponent()
        var found: [Violation] = []
        for line in prose(of: page) {
            for (path, anchor) in targets(in: line.text) {
                let file = folder.appendingPathComponent(path).standardized.path
                let target = path.isEmpty ? page : pages.first { "\(SourceTree.root)/\($0.path)" == file }
                if target == nil, !FileManager.default.fileExists(atPath: file) {
                    found.append(Violation(page, line.number, "there is no \(path)"))
                } else if !anchor.isEmpty, target.map(anchors)?.contains(anchor) != true {
                    found.append(Violation(page, line.number, "there is no heading for \(path)#\(anchor)"))
                }
            }
        }
        return found
    }

    @Test("Every link of a Markdown page leads to a file or folder, and to a heading if it has an anchor")
    func links() {
        let pages = SourceTree.all.filter { $0.path.hasSuffix(".md") }
        report(pages.flatMap { Self.brokenLinks(of: $0, among: pages) }.map(\.description))
        #expect(readme.lines.flatMap(Self.links).count > 10)
    }

    @Test("The README links to no manual page, which a forge would show as troff")
    func readable() {
        #expect(readme.lines.flatMap(Self.links).filter { $0.hasPrefix("man/") && !$0.hasSuffix(".svg") } == [])
    }

    @Test("The README of each group links to all its modules")
    func groups() throws {
        for module in SourceTree.layout.modules {
            let folders = module.path.split(separator: "/").map(String.init)
            guard folders.count > 2, folders[0] == "Sources" else { continue }
            let path = "Sources/\(folders[1])/README.md"
            let page = try #require(SourceTree.pages.first { $0.path == path }, "there is no \(path)")
            #expect(page.lines.flatMap(Self.links).contains(folders[2]), "\(path) lacks \(folders[2])")
        }
    }

    @Test("The guide to installing writes the configuration to a file that a2 reads")
    func configurationPath() throws {
        let page = try #require(SourceTree.all.first { $0.path == "Sources/Tools/Guides/install.md" })
        let line = try #require(page.lines.first { $0.contains("--generate-config >") })
        let path = try #require(line.split(separator: " ").first { $0.hasSuffix(".toml") })
        let loading = try #require(SourceTree.swift.first { $0.path.hasSuffix("/SettingsLoading.swift") })
        #expect(loading.tokens.contains { $0.kind == .literal && $0.text == path })
    }

    @Test("A link is found wherever it is")
    func planted() {
        #expect(Self.links(in: "[a](b/c.swift) and [d](e#f), [g](https://h), [i](#j)") == ["b/c.swift", "e"])
    }

    @Test("A link to a missing file or heading is found")
    func plantedAnchors() {
        let other = SourceFile(path: "b.md", text: "# A2.PEERS, `x_y` & [z](b.md)\n```\n# code\n```\n## Two\n### Two")
        #expect(Self.anchors(of: other) == ["a2peers-x_y--z", "two", "two-1"])
        let lines = [
            "# Own", "[a](#own) [b](../b.md#two-1) [c](../LICENSE)", "[d](#two)", "[e](../b.md#code)", "[f](b.md)",
        ]
        let page = SourceFile(path: "Sources/a.md", text: lines.joined(separator: "\n"))
        #expect(Self.brokenLinks(of: page, among: [other]).map(\.line) == [3, 4, 5])
    }
}
