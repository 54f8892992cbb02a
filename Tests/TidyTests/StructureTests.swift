/// Types do not reach into their owners, and comments name things that exist. Each rule also meets planted violations.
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
