/// README and the pages of Sources point at the code; what they point at must be there.
import Foundation
import Testing

@Suite struct ReadmeTests {
    private let readme: SourceFile

    init() throws { readme = try #require(SourceTree.all.first { $0.path == "README.md" }) }

    /// The targets of `[text](path)` that are no addresses, without the part after #.
    static func links(in line: Substring) -> [String] {
        line.split(separator: "](").dropFirst().compactMap { rest in
            guard let end = rest.firstIndex(of: ")") else { return nil }
            let path = rest[..<end].prefix { $0 != "#" }
            return path.isEmpty || path.contains("://") ? nil : String(path)
        }
    }

    @Test("Every link of a Markdown page leads to a file or folder")
    func links() {
        for page in SourceTree.all where page.path.hasSuffix(".md") {
            let folder = URL(fileURLWithPath: "\(SourceTree.root)/\(page.path)").deletingLastPathComponent().path
            for (index, line) in page.lines.enumerated() {
                for path in Self.links(in: line) {
                    let exists = FileManager.default.fileExists(atPath: "\(folder)/\(path)")
                    #expect(exists, "\(page.path):\(index + 1): there is no \(path)")
                }
            }
        }
        #expect(readme.lines.flatMap(Self.links).count > 10)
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
}
