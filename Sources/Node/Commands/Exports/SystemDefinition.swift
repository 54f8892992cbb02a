/// The definitions that a cluster stores beside its keys: how each is listed and recreated, and which exports carry it.
///
/// All of them are in the partition that every node holds. Two servers have the same definitions if their entries are
/// equal.
import A2Base
import A2CRDT
import A2Consensus
import A2Keyspace
import A2NodeState

/// The kinds of definitions, in the order in which they are recreated.
public enum SystemDefinition: CaseIterable, Sendable {
    case keyspaces, scripts, libraries, indexes, aliases, dictionaries, users, settings

    public enum Export: Sendable {
        /// An RDB file, and the stream of a Redis replica.
        case redis
        /// Commands for another server: the format resp, and a restore of a snapshot into a running cluster.
        case commands
        /// A restore of a backup into a running cluster.
        case backup
        /// A restore of a snapshot into the directory of a new cluster.
        case directory
        /// An undo. It restores only the definitions that a flush removes together with the keys.
        case undo
        /// `a2 migrate --back`.
        case wayBack
    }

    public struct Entry: Equatable, Sendable {
        public let name: [UInt8]
        /// The command that defines the entry. If the name is taken, it fails or does nothing, except that it
        /// overwrites a user or a setting.
        public let creation: [[UInt8]]

        fileprivate init(_ name: [UInt8], _ command: String, _ arguments: [[UInt8]]) {
            self.name = name
            creation = command.commandWords + arguments
        }
    }

    /// How an export removes or overwrites the entries that the target server already has.
    public enum Replacement: Sendable {
        /// The named command removes all entries. The creating command accepts REPLACE before its last argument.
        case flush(String)
        /// The named command removes one entry, given its name.
        case removal(String)
        /// The named command removes one entry, given the same arguments as the creating command.
        case inverse(String)
        /// No command removes entries. The creating command overwrites an entry, or the name follows from the contents.
        case none
    }

    public struct Row: Sendable {
        public let key: WaitedKey
        public let exports: Set<Export>
        public let replacement: Replacement
        /// Set if the commands belong to a Redis module, which a server may lack. It is the database in which they must
        /// run.
        public var moduleDatabase: Int?
        /// Builds the entries from the members or fields of the row's key.
        fileprivate let list: @Sendable ([(name: [UInt8], value: [UInt8])]) -> [Entry]
    }

    public var row: Row {
        func system(_ name: ByteView) -> WaitedKey { WaitedKey(database: StoredUsers.database, name: name.array) }
        func code(_ kind: StoredCode) -> WaitedKey { WaitedKey(database: StoredCode.database, name: kind.key.array) }
        let ofIndexes: Set<Export> = [.commands, .backup, .directory, .undo, .wayBack]
        return switch self {
        case .keyspaces:
            Row(
                key: system(KeyspaceCatalog.key), exports: [.backup, .directory], replacement: .none,
                list: Self.keyspaces)
        case .scripts:
            Row(key: code(.scripts), exports: [.commands, .backup, .directory], replacement: .none) {
                $0.map { Entry($0.name, "SCRIPT LOAD", [$0.value]) }
            }
        case .libraries:
            Row(
                key: code(.libraries), exports: [.redis, .commands, .backup, .directory, .wayBack],
                replacement: .flush("FUNCTION FLUSH")
            ) { $0.map { Entry($0.name, "FUNCTION LOAD", [$0.value]) } }
        case .indexes:
            Row(
                key: system(IndexRegistry.key), exports: ofIndexes, replacement: .removal("FT.DROPINDEX"),
                moduleDatabase: DerivedIndex.database, list: Self.indexes)
        case .aliases:
            Row(
                key: system(IndexRegistry.key), exports: ofIndexes, replacement: .removal("FT.ALIASDEL"),
                moduleDatabase: DerivedIndex.database, list: Self.aliases)
        case .dictionaries:
            Row(
                key: system(IndexRegistry.key), exports: ofIndexes, replacement: .inverse("FT.DICTDEL"),
                moduleDatabase: DerivedIndex.database, list: Self.dictionaryWords)
        case .users:
            Row(key: system(StoredUsers.key), exports: [.backup, .directory], replacement: .none, list: Self.users)
        case .settings:
            // A new cluster must not trust the nodes of the old one, or follow its backup schedule.
            Row(key: system(ClusterRecords.key), exports: [], replacement: .none) {
                $0.map { Entry($0.name, "A2.RECORDS SET", [$0.name, $0.value]) }
            }
        }
    }

    public static var partition: Int { StoredUsers.partition }

    public static func carried(by export: Export) -> [SystemDefinition] {
        allCases.filter { $0.row.exports.contains(export) }
    }

    public static func stored(in key: WaitedKey) -> [SystemDefinition] { allCases.filter { $0.row.key == key } }

    /// The entries in `value`, which is the value of the system key that stores this kind of definition.
    public func entries(in value: VisibleValue?) -> [Entry] {
        guard case .collection(let type, let parts) = value else { return [] }
        if type == .set { return row.list(parts.map { ($0, []) }) }
        return row.list(stride(from: 1, to: parts.count, by: 2).map { (parts[$0 - 1], parts[$0]) })
    }

    /// The entries that this node stores. `visit` must have locked `SystemDefinition.partition`.
    public func entries(in visit: PartitionVisit) -> [Entry] {
        let key = row.key
        return entries(in: key.name.withView { visit.key($0, database: key.database).visible })
    }

    /// The command that defines an entry even if its name is taken. Kinds that have no REPLACE get the plain
    /// `creation`.
    public func overwriting(_ entry: Entry) -> [[UInt8]] {
        guard case .flush = row.replacement else { return entry.creation }
        return entry.creation.dropLast() + "REPLACE".commandWords + entry.creation.suffix(1)
    }

    /// The commands that clear a server's `former` entries before the `present` ones are created. A kind with a flush
    /// command removes all entries. `former` is nil if the server's entries are unknown.
    public func removals(from former: [Entry]?, keeping present: [Entry]) -> [[[UInt8]]] {
        switch row.replacement {
        case .flush(let command): [command.commandWords]
        case .removal(let command):
            (former ?? []).filter { !present.contains($0) }.map { command.commandWords + [$0.name] }
        case .inverse(let command):
            Set((former ?? []).map(\.creation)).subtracting(present.map(\.creation))
                .map { command.commandWords + $0.dropFirst() }.sorted {
                    $0.joined().lexicographicallyPrecedes($1.joined())
                }
        case .none: []
        }
    }

    // MARK: Listing

    private static func keyspaces(_ fields: [(name: [UInt8], value: [UInt8])]) -> [Entry] {
        var catalog = KeyspaceCatalog()
        for (name, value) in fields { name.withView { name in value.withView { catalog.add(field: name, value: $0) } } }
        return catalog.entries.filter(\.holdsKeys).compactMap(\.definition).sorted { $0.name < $1.name }.map(\.entry)
    }

    private static func indexFields(_ fields: [(name: [UInt8], value: [UInt8])], of kind: IndexRegistry.FieldKind)
        -> [(name: [UInt8], value: [UInt8])]
    {
        fields.filter { $0.name.first == kind.rawValue }.map { (Array($0.name.dropFirst()), $0.value) }
    }

    private static func indexes(_ fields: [(name: [UInt8], value: [UInt8])]) -> [Entry] {
        indexFields(fields, of: .definition).map { name, definition in
            let words = definition.withView { (view: ByteView) -> [[UInt8]] in
                var reader = ByteReader(view)
                return reader.words()
            }
            return Entry(name, "FT.CREATE", words)
        }
    }

    /// The aliases whose index exists. An alias may outlive its index, if the two were changed concurrently.
    private static func aliases(_ fields: [(name: [UInt8], value: [UInt8])]) -> [Entry] {
        let names = Set(indexFields(fields, of: .definition).map(\.name))
        return indexFields(fields, of: .alias).filter { names.contains($0.value) }.map {
            Entry($0.name, "FT.ALIASADD", [$0.name, $0.value])
        }
    }

    /// One entry for each word, so that an undo restores those that a dictionary lacks.
    private static func dictionaryWords(_ fields: [(name: [UInt8], value: [UInt8])]) -> [Entry] {
        indexFields(fields, of: .dictionaryWord).compactMap { name, _ in
            IndexRegistry.dictionaryWord(inField: name).map { Entry(name, "FT.DICTADD", [$0.dictionary, $0.word]) }
        }
    }

    private static func users(_ members: [(name: [UInt8], value: [UInt8])]) -> [Entry] {
        var facts: [[UInt8]: Set<UserFact>] = [:]
        for (name, fact) in members.compactMap({ UserFact.parse(member: $0.name) }) {
            facts[name, default: []].insert(fact)
        }
        let registry = UserRegistry(.shared)
        _ = registry.adopt(facts)
        return registry.all.map {
            Entry($0.name, "ACL SETUSER", [$0.name] + "reset".commandWords + $0.rules.text.words)
        }
    }
}

extension KeyspaceDefinition {
    /// The command that recreates this keyspace. It omits the id and the voters, because they differ after a correct
    /// restore.
    public var entry: SystemDefinition.Entry {
        var options = "DB \(database)".commandWords
        if scope != .automatic { options += (scope == .local ? "COMMIT LOCAL" : "COMMIT GLOBAL").commandWords }
        if !prefix.isEmpty { options += "PREFIX".commandWords + [prefix] }
        return SystemDefinition.Entry(Array(name.utf8), "A2.KEYSPACE CREATE", [Array(name.utf8)] + options)
    }
}

extension String {
    fileprivate var commandWords: [[UInt8]] { utf8.split(separator: 32).map(Array.init) }
}
