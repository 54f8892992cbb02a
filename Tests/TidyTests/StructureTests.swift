/// Types do not reach into their owners, Commands holds commands, and comments name things that exist. Each rule also meets planted violations.
import Testing

@Suite struct StructureTests {
    private func source(_ text: String, path: String = "Sources/Support/Base/Planted.swift") -> SourceFile {
        SourceFile(path: path, text: text)
    }

    @Test(
        "Only Batch takes the event loop, and no type takes another thread's state",
        arguments: [("EventLoop", ["Batch"]), ("VotingThread", [])] as [(String, Set<String>)])
    func coupling(owner: String, allowed: Set<String>) {
        let files = SourceTree.swift.filter { !$0.isTest && $0.text.contains(owner) }
        #expect(!files.isEmpty)
        report(files.flatMap { StructureRules.coupling(to: owner, allowed: allowed, in: $0) }.map(\.description))
    }

    @Test("Node has at most 20 stored properties") func nodeProperties() throws {
        let file = try #require(SourceTree.swift.first { $0.path == "Sources/Node/NodeState/Node.swift" })
        report(StructureRules.storedProperties(of: "Node", atMost: 20, in: file).map(\.description))
    }

    @Test("Outside Dispatch, files of Commands have rows or serve only handlers") func commands() {
        let exemptions = Exemptions([
            "Sources/Node/Commands/Collections/CollectionParts.swift":
                "the export of RDB files walks collections as DUMP does",
            "Sources/Node/Commands/Search/PartitionIndex.swift": "upkeep refreshes the parts that queries use",
            "Sources/Node/Commands/Search/SearchIndex.swift":
                "a peer's write to the definitions is read as FT.CREATE's is",
        ])
        report(exemptions.apply(to: SourceTree.swift.flatMap(StructureRules.exportsWithoutRows)))
    }

    @Test("Names in backticks resolve, in comments and in the pages of Sources") func names() {
        let known = KnownNames(SourceTree.all)
        let files = SourceTree.swift + SourceTree.pages
        report(files.flatMap(known.unresolved).map(\.description))
    }

    // MARK: Planted violations

    @Test(
        "An owner is not taken, held or renamed",
        arguments: [
            ("final class Owner {}\nextension Owner {}\nlet made = Owner()", 0),
            ("struct Friend { let owner: Owner }", 0),
            ("struct Part { func step(_ owner: Owner) {} }", 1), ("class Part { unowned let owner: Owner }", 1),
            ("func step(_ owner: Owner?) {}", 1), ("extension Owner { struct Part { let owner: Owner } }", 1),
            ("extension Owner: Host {}", 1), ("typealias Host = Owner", 1),
        ])
    func plantedCoupling(text: String, count: Int) {
        #expect(StructureRules.coupling(to: "Owner", allowed: ["Friend"], in: source(text)).count == count)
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
