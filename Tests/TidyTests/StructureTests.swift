/// Types stay small, Commands holds commands, and comments name things that exist. Each rule also meets planted violations.
import Testing

@Suite struct StructureTests {
    /// Types above `StructureRules.typeLinesMax`. These numbers may only fall, and no entry may be added.
    private static let largeTypes: [String: Int] = [:]

    private func source(_ text: String, path: String = "Sources/Support/Base/Planted.swift") -> SourceFile {
        SourceFile(path: path, text: text)
    }

    @Test("Types are small, measured over all their extensions") func typeSizes() {
        report(StructureRules.typeSizes(SourceTree.swift.filter { !$0.isTest }, exceptions: Self.largeTypes))
    }

    @Test("Node has at most 20 stored properties") func nodeProperties() throws {
        let file = try #require(SourceTree.swift.first { $0.path == "Sources/Node/NodeState/Node.swift" })
        report(StructureRules.storedProperties(of: "Node", atMost: 20, in: file).map(\.description))
    }

    @Test("Outside Dispatch, files of Commands have rows or serve only handlers") func commands() {
        let exemptions = Exemptions([
            "Sources/Node/Commands/Collections/CollectionParts.swift":
                "the export of RDB files walks collections as DUMP does"
        ])
        report(exemptions.apply(to: SourceTree.swift.flatMap(StructureRules.exportsWithoutRows)))
    }

    @Test("Names in backticks resolve, in comments and in the pages of Sources") func names() {
        let known = KnownNames(SourceTree.all)
        let files = SourceTree.swift + SourceTree.pages
        report(files.flatMap(known.unresolved).map(\.description))
    }

    // MARK: Planted violations

    private func declaration(_ head: String, lines: Int, path: String = "Sources/Support/Base/Planted.swift")
        -> SourceFile
    {
        source(
            "import struct X.Y\n\(head) {" + String(repeating: "\n", count: lines - 1) + "}\nfunc f() {\n}", path: path)
    }

    @Test(
        "An extension counts for its type, also through a pointer",
        arguments: [
            ("extension Big", true), ("extension Big.Part: Sendable", true),
            ("extension UnsafeMutablePointer<Big>", true),
            ("extension UnsafePointer where Pointee == Big", true), ("extension Bigger", false),
            ("extension Array<Big>", false),
        ])
    func plantedExtension(head: String, counts: Bool) {
        let type = declaration("public final class Big<T>: Sendable", lines: 1000)
        func findings(_ other: SourceFile) -> Int { StructureRules.typeSizes([type, other], exceptions: [:]).count }
        #expect(findings(declaration(head, lines: 800)) == 0)
        #expect(findings(declaration(head, lines: 801)) == (counts ? 1 : 0))
        #expect(findings(declaration(head, lines: 801, path: "Sources/Other/Planted.swift")) == 0)
    }

    @Test(
        "An exception is a limit, and has to follow a type that shrinks",
        arguments: [(2001, "at most 2000"), (2000, nil), (1900, nil), (1899, "lower"), (1800, "remove")]
            as [(Int, String?)])
    func plantedException(lines: Int, finding: String?) {
        let found = StructureRules.typeSizes([declaration("struct Big", lines: lines)], exceptions: ["Base.Big": 2000])
        #expect(found.map { $0.contains(finding ?? "") } == (finding == nil ? [] : [true]))
    }

    @Test("Stored properties are counted; computed, static, nested and local ones are not") func plantedProperties() {
        let file = source(
            """
            final class Node {
                public let a: Int
                public private(set) var b: Int
                public var computed: Int { let local = 1; return local }
                var c = [1].map { $0 }
                var d: Int { didSet {} }
                private static let shared = 1
                struct Nested { var inner = 0 }
                let e = 1
            }
            """)
        #expect(Declaration.all(in: file).map(\.storedProperties) == [["a", "b", "c", "d", "e"]])
        #expect(StructureRules.storedProperties(of: "Node", atMost: 5, in: file) == [])
        #expect(StructureRules.storedProperties(of: "Node", atMost: 4, in: file).count == 1)
        #expect(StructureRules.storedProperties(of: "Missing", atMost: 5, in: file).count == 1)
    }

    @Test(
        "A file of Commands without rows exports nothing",
        arguments: [
            ("struct A {}\npublic struct B {}", "Keys", [2]), ("open class B {}", "Keys", [1]),
            ("public struct B {}", "Dispatch", []),
            ("let rows: [Command] = []\npublic struct B {}", "Keys", []), ("let a = open in", "Keys", []),
        ])
    func plantedExport(text: String, folder: String, lines: [Int]) {
        let file = source(text, path: "Sources/Node/Commands/\(folder)/F.swift")
        #expect(StructureRules.exportsWithoutRows(file).map(\.line) == lines)
    }

    @Test(
        "Names in backticks",
        arguments: [
            ("Base/Keys", true), ("Keys/", true), ("Keys/Key+Write", true), ("Key+Write.swift", true), ("Key", true),
            ("Key.name", true), ("MULTI", true), ("lowerCase", true), ("Key+Read", false), ("Base/Key+Write", false),
            ("Keyring", false), ("Key.other", false),
        ])
    func plantedName(name: String, resolves: Bool) {
        let known = KnownNames([
            source(
                "struct Key { let name: Int }\nlet other = 1 // Keyring",
                path: "Sources/Support/Base/Keys/Key+Write.swift")
        ])
        let swift = source("let `Unknown` = 1\n  /// See `\(name)`.")
        let page = source("\nSee `\(name)`.", path: "A.md")
        for file in [swift, page] { #expect(known.unresolved(in: file).map(\.line) == (resolves ? [] : [2])) }
    }
}
