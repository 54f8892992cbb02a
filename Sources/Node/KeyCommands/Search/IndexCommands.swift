/// The commands that create, alter, describe, list, alias and drop search indexes.
import A2Base
import A2CRDT
import A2Commands
import A2Keyspace
import A2NodeState
import A2RESP
import A2Search

private let defines: CommandFlags = [.write, .managesIndexes]
private let aliasConflict: StaticString = "the later write of an alias wins"

let indexCommands: [Command] = [
    Command(
        name: "FT.CREATE", arity: -5, impact: .administers, flags: [defines, .denyOutOfMemory, .createsIndex],
        arguments: """
            index [ON <HASH | JSON>] [PREFIX count prefix [prefix ...]] [FILTER expression] [LANGUAGE language] \
            [LANGUAGE_FIELD field] [SCORE score] [SCORE_FIELD field] [PAYLOAD_FIELD field] \
            [STOPWORDS count [word ...]] SCHEMA field [AS name] <TEXT | TAG | NUMERIC | GEO | VECTOR> [option ...]
            """,
        summary: "Defines a search index for the whole cluster. Each node builds it from the keys that it holds.",
        since: "8.0.0", group: "search", complexity: "O(1), and O(N) in the background for N keys.",
        conflict: "the later definition of a name wins; equal definitions cause no rebuild", handler: create),
    Command(
        name: "FT.ALTER", arity: -6, impact: .administers, flags: [defines, .denyOutOfMemory],
        arguments: "index SCHEMA ADD field [AS name] <TEXT | TAG | NUMERIC | GEO | VECTOR> [option ...]",
        summary: "Adds fields to an index, which each node then builds again.", since: "8.0.0", group: "search",
        complexity: "O(1), and O(N) in the background for N keys.",
        conflict: "the later definition wins as a whole, so concurrently added fields are lost", handler: alter),
    Command(
        name: "FT.DROPINDEX", arity: -2, impact: .endangers("deletes an index, and with DD its documents"),
        flags: [.write, .walks], reach: .index, spread: .everyHome(.findings),
        arguments: "index [DD]",
        summary: "Removes an index and its aliases from every node. DD deletes its documents too.",
        since: "8.0.0", group: "search", complexity: "O(1), or with DD O(N) for N documents.",
        conflict: "a concurrent definition survives, and so do concurrent writes to documents",
        categories: "@dangerous", handler: walkIndex),
    Command(
        name: "FT.INFO", arity: 2, flags: [.readOnly, .walks], reach: .index, spread: .everyHome(.findings),
        arguments: "index", summary: "Describes an index and counts its documents. It waits until the index is built.",
        since: "8.0.0", group: "search", tips: "nondeterministic_output", handler: walkIndex),
    Command(
        name: "FT._LIST", arity: 1, flags: [.readOnly], summary: "Lists the indexes whose keys the user may read.",
        since: "8.0.0", group: "search", complexity: "O(N) for N indexes.", handler: list),
    Command(
        name: "FT.ALIASADD", arity: 3, impact: .administers, flags: [defines, .denyOutOfMemory],
        arguments: "alias index",
        summary: "Gives an index another name.", since: "8.0.0", group: "search", conflict: aliasConflict
    ) { (call) throws(CommandError) in try setAlias(&call, mayExist: false) },
    Command(
        name: "FT.ALIASUPDATE", arity: 3, impact: .administers, flags: [defines, .denyOutOfMemory],
        arguments: "alias index",
        summary: "Gives an index another name, which may have belonged to a different index.", since: "8.0.0",
        group: "search", conflict: aliasConflict
    ) { (call) throws(CommandError) in try setAlias(&call, mayExist: true) },
    Command(
        name: "FT.ALIASDEL", arity: 2, impact: .administers, flags: defines, arguments: "alias",
        summary: "Removes an alias.", since: "8.0.0",
        group: "search", conflict: "a concurrent write of the alias survives", handler: deleteAlias),
]

/// Bounded because every index costs a little in each partition, and in each write of a key that may match its
/// prefixes.
private let indexCountMax = 1024
private let aliasCountMax = 4096

extension Invocation {
    private func requireAccess(to index: StoredIndex?) throws(CommandError) {
        try (index as? SearchIndex)?.requireAccess(by: session, command, arguments)
    }

    fileprivate func store(_ index: SearchIndex) throws(CommandError) {
        try requireAccess(to: index)
        storedIndexes.set(.definition, named: index.name, to: index.bytes)
        readIndexes()
        reply.ok()
    }

    /// Points the alias that the first argument names at `index`; nil removes the alias.
    fileprivate func storeAlias(for index: StoredIndex?) throws(CommandError) {
        let alias = arguments[1].array
        try requireAccess(to: index)
        try requireAccess(to: node.indexes.contents.index(namedOrAliased: alias))
        storedIndexes.set(.alias, named: alias, to: index?.name)
        readIndexes()
        reply.ok()
    }
}

@Sendable
private func create(_ call: inout Invocation) throws(CommandError) {
    guard call.session.database == DerivedIndex.database else { throw .fixed("Cannot create index on db != 0") }
    let name = call.arguments[1].array
    let contents = call.node.indexes.contents
    guard contents.index(namedOrAliased: name) == nil else { throw .indexExists }
    guard contents.indexes.count < indexCountMax else {
        throw .built("ERR the cluster has \(indexCountMax) indexes already")
    }
    try call.store(
        SearchIndex(name: name, words: call.arguments.dropFirst(2).words))
}

@Sendable
private func alter(_ call: inout Invocation) throws(CommandError) {
    guard let former = call.node.indexes.index(call.arguments[1], for: call.session) else {
        throw .fixed("Unknown index name")
    }
    guard call.arguments.isWord(2, "schema"), call.arguments.isWord(3, "add") else {
        throw .fixed("ERR a2's search supports only FT.ALTER index SCHEMA ADD")
    }
    let words = former.words + call.arguments.dropFirst(4).words
    try call.store(SearchIndex(name: former.name, words: words))
}

@Sendable
private func list(_ call: inout Invocation) throws(CommandError) {
    let all = call.session.database == DerivedIndex.database ? call.node.indexes.contents.indexes : []
    let visible = all.filter {
        ($0 as? SearchIndex)?.isAllowed(to: call.session, call.command, call.arguments) == true
    }
    call.reply.set(visible.count)
    for index in visible { call.reply.bulk(bytes: index.name) }
}

private func setAlias(_ call: inout Invocation, mayExist: Bool) throws(CommandError) {
    let contents = call.node.indexes.contents
    let alias = call.arguments[1].array
    guard let index = contents.index(named: call.arguments[2].array) else {
        throw .fixed("Unknown index name (or name is an alias itself)")
    }
    guard contents.index(named: alias) == nil else { throw .fixed("Alias conflicts with an existing index name") }
    if contents.aliases[alias] != nil {
        guard mayExist else { throw .fixed("Alias already exists") }
    } else if contents.aliases.count >= aliasCountMax || alias.count > 1 << 16 {
        throw .built("ERR the cluster keeps at most \(aliasCountMax) aliases, of at most 64 KB")
    }
    try call.storeAlias(for: index)
}

@Sendable
private func deleteAlias(_ call: inout Invocation) throws(CommandError) {
    guard call.node.indexes.contents.aliases[call.arguments[1].array] != nil else {
        throw .fixed("Alias does not exist")
    }
    try call.storeAlias(for: nil)
}
