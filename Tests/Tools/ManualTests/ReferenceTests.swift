/// The manual, the messages and the Markdown pages refer to manual pages and to topics of `a2 help`, which must exist.
import A2TestSupport
import Foundation
import Testing

@testable import A2Manual

@Suite struct ReferenceTests {
    /// The file names of our pages that a text names, as in a2-serve(8) or with the macro Xr.
    private static func pages(in text: String) -> [String] {
        let mentioned: [String] = text.matches(of: /(a2(?:-[a-z-]+|\.toml)?)\(([1-8])\)/).map { "\($0.1).\($0.2)" }
        let linked: [String] = text.matches(of: /\.Xr (a2\S*) ([1-8])/).map { "\($0.1).\($0.2)" }
        return mentioned + linked
    }

    private static func topics(in text: String) -> [String] {
        text.matches(of: /a2 help\s+([a-z][a-z0-9-]*)/).map { String($0.1) }
    }

    @Test("Every page and every topic of a2 help that is referred to exists", .longRunning)
    func targets() throws {
        let root = TestEnvironment.packageRoot
        var paths = ["README.md"]
        for folder in ["Sources", "man", ".github"] {
            let names = try FileManager.default.subpathsOfDirectory(atPath: "\(root)/\(folder)")
            paths += names.map { "\(folder)/\($0)" }
        }
        let known = Set(ManualPages.generated)
        var count = 0
        for path in paths {
            // Skips folders, which cannot be read as text.
            guard let file = try? String(contentsOfFile: "\(root)/\(path)", encoding: .utf8) else { continue }
            guard file.contains("a2") else { continue }
            let text = file.replacingOccurrences(of: "\\-", with: "-")
            for page in Self.pages(in: text) {
                count += 1
                #expect(known.contains(page), "\(path): there is no page \(page)")
            }
            for topic in Set(Self.topics(in: text)) {
                let help = Help.page(forWords: [topic])
                #expect(help != nil, "\(path): a2 help does not know \(topic)")
            }
        }
        #expect(count > 300)
    }

    @Test("A reference is found in each of its forms")
    func planted() {
        let text = "see also: a2(1), a2-b-c(7), a2.toml(5), ls(1)\n.Xr a2-d 8 ,\nSee a2 help\ne-f, or a2 help NAME."
        #expect(Self.pages(in: text) == ["a2.1", "a2-b-c.7", "a2.toml.5", "a2-d.8"])
        #expect(Self.topics(in: text) == ["e-f"])
    }
}
