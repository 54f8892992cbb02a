/// Keeps the cluster's search indexes, aliases and dictionaries equal to those of the source during a move.
///
/// No command lists aliases or dictionaries. But their names are among the strings in the search module's records in
/// the dump, and in its commands in the stream. So the copier asks the source, for each such string, whether it names
/// an alias or a dictionary.
import A2Base
import A2Commands
import A2Execution
import A2Keyspace
import A2NodeState
import A2OS
import A2RESP
import A2RESPClient

/// The strings that the follower's threads have seen in the search module's records and commands. Each may name an
/// alias or a dictionary.
final class SearchNames: Sendable {
    struct State {
        var unexamined: [[UInt8]] = []
        var hasChanged = true
        /// A whole dump has been seen, so no name is missing.
        var isComplete = false
    }

    let state = Guarded(State())

    func note(_ names: [[UInt8]], areAll: Bool = false) {
        state.withLock {
            // Drop the trailing NUL with which the search module saves a name.
            $0.unexamined += names.map { $0.last == 0 ? Array($0.dropLast()) : $0 }
            $0.hasChanged = true
            $0.isComplete = $0.isComplete || areAll
        }
    }
}

final class DefinitionCopier {
    private typealias Name = [UInt8]

    private struct Definitions {
        var indexes: [Name: [[UInt8]]] = [:]
        var aliases: [Name: Name] = [:]
        var dictionaries: [Name: Set<[UInt8]>] = [:]
    }

    private let host: MigrationHost
    private let client: DirectClient
    private let databases: DatabaseMap
    /// The source's definitions at the last copy. Only these are removed here when the source drops them.
    private var copied = Definitions()
    private var isSearchable = false
    private var warnings: [String] = []
    private var due: MonotonicTime = .zero

    private static let intervalMilliseconds: Int64 = 1000

    init(_ host: MigrationHost, databases: DatabaseMap) {
        self.host = host
        self.databases = databases
        client = host.client(replaysPrimary: false)
    }

    /// Copies the definitions if they have changed. Call while the cluster forwards; a later call retries after a
    /// failure.
    func follow(_ names: SearchNames, _ dialler: SourceDialler) {
        guard SystemClock.monotonicTime >= due, host.isWritable,
            names.state.withLock({ $0.hasChanged })
        else { return }
        if let shard = try? dialler.currentShards().first {
            try? copy(names, from: dialler.connect(to: shard.endpoint))
        }
        due = SystemClock.monotonicTime + Self.intervalMilliseconds
    }

    /// Copies the last changes, and returns a warning for each difference that remains. Call once the source is closed
    /// and its stream has been read.
    func finish(_ names: SearchNames, _ connection: Connection) throws -> [String] {
        let (hasChanged, isComplete) = names.state.withLock { ($0.hasChanged, $0.isComplete) }
        if hasChanged || !isComplete { try copy(names, from: connection) }
        guard isSearchable else { return [] }
        let further = host.node.indexes.contents.indexes.filter { copied.indexes[$0.name] == nil }.map {
            "only the cluster has the search index \($0.name.text): use FT.DROPINDEX if it is obsolete"
        }
        let unlisted =
            "this node has not read a whole dump of the source since it started, so aliases and dictionaries of search "
            + "may be missing: add them with FT.ALIASADD and FT.DICTADD"
        return warnings + further + (isComplete || copied.indexes.isEmpty ? [] : [unlisted])
    }

    private func copy(_ names: SearchNames, from connection: Connection) throws {
        let unexamined = names.state.withLock { state in
            state.hasChanged = false
            return exchange(&state.unexamined, with: [])
        }
        do { store(try read(connection, examining: unexamined)) } catch {
            names.note(unexamined)
            throw error
        }
    }

    private func read(_ connection: Connection, examining names: [Name]) throws -> Definitions {
        let source = try SourceIndexes(connection, databases: databases)
        var found = Definitions()
        isSearchable = source.isSearchable && databases.target(of: 0) == DerivedIndex.database
        guard isSearchable else { return found }
        for index in source.copiable { found.indexes[index.name] = index.words }
        var examined = Set<Name>()
        // In a dump, the words of a dictionary follow its name. Skip them, or each would cost two queries.
        var skipped = Set<[UInt8]>()
        for name in Self.sorted(copied.aliases.keys) + Self.sorted(copied.dictionaries.keys) + names {
            if skipped.remove(name) != nil || !examined.insert(name).inserted { continue }
            let index = try SourceIndexes.info(of: name, at: connection)?["index_name"]?.bytes
            if let index, index != name, found.indexes[index] != nil { found.aliases[name] = index }
            let words = try connection.call([Array("FT.DICTDUMP".utf8), name]).elements?.compactMap(\.bytes) ?? []
            if words.isEmpty { continue }
            found.dictionaries[name] = Set(words)
            if copied.dictionaries[name] == nil { skipped = Set(words) }
        }
        return found
    }

    private static func sorted(_ names: some Sequence<Name>) -> [Name] {
        names.sorted { $0.lexicographicallyPrecedes($1) }
    }

    private func store(_ source: Definitions) {
        defer { copied = source }
        warnings = []
        guard isSearchable else { return }
        for name in Self.sorted(Set(copied.indexes.keys).union(source.indexes.keys)) {
            store(index: name, words: source.indexes[name])
        }
        let present = host.node.indexes.contents.aliases
        for alias in Self.sorted(Set(copied.aliases.keys).union(source.aliases.keys))
        where present[alias] != source.aliases[alias] {
            run(
                source.aliases[alias] == nil ? "FT.ALIASDEL" : "FT.ALIASUPDATE",
                [alias] + [source.aliases[alias]].compactMap(\.self))
        }
        for name in Self.sorted(Set(copied.dictionaries.keys).union(source.dictionaries.keys)) {
            // Compare with the words that are really stored here, so that an FT.DICTADD that failed earlier is tried
            // and reported again.
            let stored = Set(host.node.indexes.contents.dictionaries[name] ?? [])
            let former = stored.intersection(copied.dictionaries[name] ?? [])
            let words = source.dictionaries[name] ?? []
            for (command, changed) in [
                ("FT.DICTDEL", former.subtracting(words)), ("FT.DICTADD", words.subtracting(former)),
            ]
            where !changed.isEmpty {
                run(command, [name] + Self.sorted(changed))
            }
        }
    }

    /// Defines the index with these arguments of FT.CREATE, or drops it if `words` is nil. An index that the operator
    /// has defined differently is left as it is.
    private func store(index name: Name, words: [[UInt8]]?) {
        if let present = host.node.indexes.contents.index(named: name) as? SearchIndex {
            if let words, present.hasSameSchema(as: words) { return }
            guard present.words == copied.indexes[name] || words?.starts(with: present.words) == true else {
                if words == nil { return }
                return warnings.append(
                    "the cluster has another definition of the search index \(name.text): compare their FT.INFO")
            }
            client.visitNow(StoredIndexes.partition) { visit in
                client.openDraft()
                visit.storedIndexes(host.node).remove { $0 == name }
            }
            host.announceWrites()
        }
        if let words { run("FT.CREATE", [name] + words) }
    }

    private func run(_ command: String, _ arguments: [[UInt8]]) {
        client.setClock(SystemClock.wallMilliseconds)
        client.begin()
        let error = client.call([Array(command.utf8)] + arguments)
        client.commit()
        host.announceWrites()
        if let error { warnings.append("\(command) \(arguments[0].text) was not copied: \(error)") }
    }
}
