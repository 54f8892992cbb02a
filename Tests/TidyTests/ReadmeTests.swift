/// README and Architecture.md point at the code; what they point at must be there.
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

    @Test("Every link of README leads to a file or folder")
    func links() {
        var count = 0
        for (index, line) in readme.lines.enumerated() {
            for path in Self.links(in: line) {
                count += 1
                let exists = FileManager.default.fileExists(atPath: "\(SourceTree.root)/\(path)")
                #expect(exists, "README.md:\(index + 1): there is no \(path)")
            }
        }
        #expect(count > 10)
    }

    @Test("README writes the configuration to a file that a2 reads")
    func configurationPath() throws {
        let line = try #require(readme.lines.first { $0.contains("--generate-config >") })
        let path = try #require(line.split(separator: " ").first { $0.hasSuffix(".toml") })
        let loading = try #require(SourceTree.swift.first { $0.path.hasSuffix("/SettingsLoading.swift") })
        #expect(loading.tokens.contains { $0.kind == .literal && $0.text == path })
    }

    @Test("A link is found wherever it is")
    func planted() {
        #expect(Self.links(in: "[a](b/c.swift) and [d](e#f), [g](https://h), [i](#j)") == ["b/c.swift", "e"])
    }
}
