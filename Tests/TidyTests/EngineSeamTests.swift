/// The engine is closed: handlers use its handles, and only `CollectionStorage` knows how a collection stores its cells.
import Testing

@Suite struct EngineSeamTests {
    /// Finds each of the token sequences, which are written with spaces between their tokens.
    private static func uses(of phrases: [String], in file: SourceFile) -> [Violation] {
        let tokens = file.tokens.filter { $0.kind != .literal }
        return phrases.flatMap { phrase in
            let words = phrase.split(separator: " ").map(String.init)
            return tokens.indices
                .filter { tokens[$0].text == words[0] && tokens[$0...].lazy.map(\.text).starts(with: words) }
                .map { Violation(file, tokens[$0].line, "'\(words.joined())' in an unlisted file") }
        }
    }

    private static let pointers = ["partition . pointee", "context . pointee"]
    private static let draftsByHand = ["drafts", "draftYields", ", elements :"]
    /// `CollectionStorage.table` is private to its file, so these are the only other ways to a collection's table.
    private static let collectionTables = ["looseCells", "assumingMemoryBound ( to : Table . self"]

    private func check(_ phrases: [String], in modules: Set<String>, except exemptions: Exemptions) {
        let files = SourceTree.swift.filter { !$0.isTest && modules.contains($0.target ?? "") }
        #expect(files.count > 10)
        report(exemptions.apply(to: files.flatMap { Self.uses(of: phrases, in: $0) }))
    }

    @Test("Handlers follow no pointer to a partition or an execution context")
    func pointers() {
        let exemptions = Exemptions([
            "Sources/Node/Commands/Dispatch/Invocation.swift": "implements the methods that handlers use instead",
            "Sources/Node/Commands/Walks/PartitionVisit.swift": "the same for commands that walk partitions",
        ])
        check(Self.pointers, in: CommandRules.modules, except: exemptions)
    }

    @Test("Handlers open no drafts, and do not announce how many elements they write")
    func drafts() {
        let exemptions = Exemptions([
            "Sources/Node/Commands/Walks/PartitionVisit.swift": "only asks whether a walk runs inside a draft"
        ])
        check(Self.draftsByHand, in: CommandRules.modules, except: exemptions)
    }

    @Test("Only CollectionStorage touches a collection's table")
    func tables() {
        let exemptions = Exemptions([
            "Sources/Data/Keyspace/Collections/CollectionStorage.swift": "owns the table",
            "Sources/Data/Keyspace/Keys/KeyHandle.swift": "a handle treats an element's entry as it treats a key's",
            "Sources/Data/Keyspace/Draft/DraftFlush.swift": "a draft sets the table aside as it does a database's",
            "Sources/Data/Keyspace/Table/WaitingCounters.swift": "an unsettled counter always has an entry of its own",
        ])
        check(Self.collectionTables, in: ["Keyspace"], except: exemptions)
        let storage = SourceTree.swift.first { $0.path.hasSuffix("/CollectionStorage.swift") }
        #expect(storage?.text.contains("    fileprivate var table: Table\n") == true)
    }

    @Test("The rules find planted uses, but not in comments or texts")
    func planted() {
        let file = SourceFile(
            path: "Sources/Node/Commands/Planted.swift",
            text: """
                call.context.pointee.drafts = true
                // key.partition.pointee
                reply("drafts")
                fill(1, .hash, elements: 2)
                collection.looseCells
                """)
        #expect(Self.uses(of: Self.pointers, in: file).map(\.line) == [1])
        #expect(Self.uses(of: Self.draftsByHand, in: file).map(\.line) == [1, 4])
        #expect(Self.uses(of: Self.collectionTables, in: file).map(\.line) == [5])
    }
}
