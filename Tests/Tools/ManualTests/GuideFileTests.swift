/// The text files from which the guides are built.
import Foundation
import Testing

@testable import A2Manual

@Suite struct GuideFileTests {
    @Test("Every file is listed in guides.c, has a valid header, and is named after its guide")
    func embedded() throws {
        var root = URL(fileURLWithPath: #filePath)
        for _ in 0..<4 { root.deleteLastPathComponent() }
        let files = try FileManager.default.contentsOfDirectory(atPath: root.path + "/Sources/Tools/Guides")
        #expect(files.filter { $0.hasSuffix(".md") }.sorted() == Guide.all.map { $0.name + ".md" }.sorted())
    }

    @Test("A file without a complete header is refused")
    func header() {
        let lines = ["name: a", "summary: b", "see also: c(1), d(7)", "", "Text."]
        #expect(Guide(file: lines.joined(separator: "\n"))?.help == "a: b\n\nText.\n\nSee also: c(1), d(7)\n")
        for missing in lines.dropLast() {
            #expect(Guide(file: lines.filter { $0 != missing }.joined(separator: "\n")) == nil)
        }
    }
}
