/// The definition of a search index, and the hash in which the cluster keeps all definitions, aliases and dictionaries.
import A2Base
import A2CRDT
import A2JSON
import A2Keyspace
import A2NodeState
import A2Search

/// An index is stored as the arguments of its FT.CREATE, so every node reads it with the parser of that command.
public final class SearchIndex: StoredIndex, @unchecked Sendable {
    let schema: Schema
    let rules: DocumentRules?
    /// The arguments after the name.
    public let words: [[UInt8]]
    /// One for each field of an index on JSON.
    let paths: [DocumentPath]
    let fingerprint: UInt32

    private static let bytesMax = 1 << 20

    /// Whether the FT.CREATE arguments `other` differ from this index's arguments at most in spelling and in defaults.
    public func hasSameSchema(as other: [[UInt8]]) -> Bool { words == other || schema == (try? Schema(words: other)) }

    public init(name: [UInt8], words: [[UInt8]]) throws(CommandError) {
        guard words.reduce(name.count, { $0 + $1.count + 1 }) <= Self.bytesMax else {
            throw .fixed("ERR the definition of an index is larger than 1 MB")
        }
        let schema = try searching { () throws(SearchError) in try Schema(words: words) }
        var bytes = ByteBuffer()
        bytes.append(words: [name] + words)
        rules = try? DocumentRules(schema)
        self.schema = schema
        self.words = words
        fingerprint = crc32c(bytes.view)
        paths = try (schema.keyType == .json ? schema.fields : []).map { (field) throws(CommandError) in
            guard let path = field.identifier.withView({ try? DocumentPath($0) }) else {
                throw .built("Invalid JSONPath '\(field.identifier.text)' in attribute '\(field.name.text)'")
            }
            return path
        }
        super.init(name: name, bytes: bytes.array, prefixes: schema.prefixes)
    }

    /// Parses a stored definition, or reuses an equal `known` index. Nil for bytes that this version's FT.CREATE did
    /// not write. That includes definitions to which release 0.11 appended a time for SKIPINITIALSCAN: without that
    /// option the index would find keys that it had left out, so it counts as missing.
    static func reading(_ bytes: ByteView, known: IndexRegistry.Contents) -> SearchIndex? {
        var reader = ByteReader(bytes)
        let all = reader.words()
        guard reader.isValid, reader.isAtEnd, let name = all.first else { return nil }
        let words = Array(all.dropFirst())
        if let same = known.index(named: name) as? SearchIndex, same.words == words { return same }
        return try? SearchIndex(name: name, words: words)
    }

    var documentType: ValueType { schema.keyType == .hash ? .hash : .json }

    /// The ACL check for index commands, which name no key and so would pass the usual check for any user. Changing an
    /// index affects every reader of its keys, so it needs the permission to write them.
    public func isAllowed(to session: borrowing Session, _ command: Command.Reference, _ arguments: Arguments) -> Bool {
        let use: KeyUse = command.pointee.flags.mayWrite ? .both : .read
        return session.access?.allows(command, arguments, prefixes: prefixes, use) ?? true
    }

    public func requireAccess(by session: borrowing Session, _ command: Command.Reference, _ arguments: Arguments)
        throws(CommandError)
    {
        if isAllowed(to: session, command, arguments) { return }
        throw command.pointee.flags.mayWrite
            ? .fixed("NOPERM User does not have the required permissions to change the index")
            : .fixed("NOPERM User does not have the required permissions to query the index")
    }
}

extension Session {
    /// The key patterns of a user apply to the names of dictionaries too.
    public func requireAccess(toDictionary name: ByteView, _ command: Command.Reference, _ arguments: Arguments)
        throws(CommandError)
    {
        let use: KeyUse = command.pointee.flags.mayWrite ? .both : .read
        if access?.allows(command, arguments, name: name, use) ?? true { return }
        throw .quoting("NOPERM No permissions to access the dictionary '", name, "'")
    }
}

/// Runs `body`, and converts its `SearchError` to a `CommandError`.
func searching<Result>(_ body: () throws(SearchError) -> Result) throws(CommandError) -> Result {
    do { return try body() } catch { throw .built(error.text) }
}

/// The stored hash of index definitions, aliases and dictionaries. Its partition must be locked.
public struct StoredIndexes {
    private let hash: KeyHandle
    private let registry: IndexRegistry

    public static var partition: Int { StoredUsers.partition }

    init(_ registry: IndexRegistry, hash: KeyHandle) {
        self.registry = registry
        self.hash = hash
    }

    /// Sets one field of the hash; nil removes it. Call `publish` after the last change.
    public func set(_ kind: IndexRegistry.FieldKind, named name: [UInt8], to value: [UInt8]?) {
        ([kind.rawValue] + name).withView { field in
            guard let value else {
                _ = hash.makeCollection(.hash)?.remove(field)
                return
            }
            value.withView { hash.makeCollection(.hash)?.elementToChange(field).set(.bytes($0)) }
        }
    }

    /// Removes definitions, and their aliases.
    public func remove(where isMeant: ([UInt8]) -> Bool) {
        let contents = registry.contents
        for index in contents.indexes where isMeant(index.name) { set(.definition, named: index.name, to: nil) }
        let aliases = contents.aliases.filter { isMeant($0.value) }.keys
        for alias in aliases.sorted(by: { $0.lexicographicallyPrecedes($1) }) { set(.alias, named: alias, to: nil) }
        publish()
    }

    /// Publishes the stored definitions to the node's threads.
    func publish() {
        let known = registry.contents
        var contents = IndexRegistry.Contents()
        hash.peekCollection()?.forEach { field in
            let name = Array(field.name.raw.dropFirst())
            field.withBytes { value in
                switch field.name.raw.first.flatMap(IndexRegistry.FieldKind.init) {
                case .dictionaryWord:
                    if let (dictionary, word) = IndexRegistry.dictionaryWord(inField: name) {
                        contents.dictionaries[dictionary, default: []].insert(word)
                    }
                case .alias: contents.aliases[name] = value.array
                case .definition:
                    if let index = SearchIndex.reading(value, known: known), index.name == name {
                        contents.indexes.append(index)
                    }
                case nil: break
                }
            }
        }
        contents.indexes.sort { $0.name.lexicographicallyPrecedes($1.name) }
        // Ignore aliases without an index: one region may add an alias while another drops the index.
        let names = Set(contents.indexes.map(\.name))
        contents.aliases = contents.aliases.filter { names.contains($0.value) }
        registry.adopt(contents)
    }
}

extension Invocation {
    public var storedIndexes: StoredIndexes {
        StoredIndexes(node.indexes, hash: systemKey(named: IndexRegistry.key, database: StoredUsers.database))
    }

    /// Publishes the stored index definitions to the node's threads. The caller holds `StoredUsers.partition`.
    public func readIndexes() {
        if partitions[StoredIndexes.partition].pointee.databaseCount > StoredUsers.database { storedIndexes.publish() }
    }
}

extension IndexRegistry {
    /// The index with this name or alias. Nil if there is none, or if the session is not in the one database that has
    /// indexes.
    public func index(_ name: ByteView, for session: borrowing Session) -> SearchIndex? {
        session.database == DerivedIndex.database ? contents.index(namedOrAliased: name.array) as? SearchIndex : nil
    }
}
