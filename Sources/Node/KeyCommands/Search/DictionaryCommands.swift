/// FT.SPELLCHECK, and the dictionaries that it can consult.
import A2Base
import A2Commands
import A2Keyspace
import A2NodeState
import A2RESP
import A2Search

let dictionaryCommands: [Command] = [
    Command(
        name: "FT.SPELLCHECK", arity: -3, flags: [.readOnly, .walks], reach: .index, spread: .everyHome(.findings),
        arguments: """
            index query [DISTANCE distance] [TERMS <INCLUDE | EXCLUDE> dictionary] [TIMEOUT milliseconds] \
            [PARAMS count name value [name value ...]] [DIALECT dialect]
            """,
        summary: "Suggests similar words for those of a query that no document has.", since: "8.0.0", group: "search",
        complexity: "O(N) in N words of the index, for each word of the query.", handler: walkIndex),
    Command(
        name: "FT.DICTADD", arity: -3, impact: .administers, flags: [.write, .managesIndexes, .denyOutOfMemory],
        arguments: "dictionary word [word ...]",
        summary: "Adds words to a dictionary of the whole cluster, and replies with the number of new ones.",
        since: "8.0.0", group: "search", complexity: dictionaryCost, conflict: "concurrently added words all stay",
        handler: addWords),
    Command(
        name: "FT.DICTDEL", arity: -3, impact: .administers, flags: [.write, .managesIndexes],
        arguments: "dictionary word [word ...]",
        summary: "Removes words from a dictionary, and replies with their number.", since: "8.0.0", group: "search",
        complexity: dictionaryCost, conflict: "a concurrent addition of the word survives", handler: removeWords),
    Command(
        name: "FT.DICTDUMP", arity: 2, flags: [.readOnly], arguments: "dictionary",
        summary: "Lists the words of a dictionary.", since: "8.0.0", group: "search", complexity: "O(N) for N words.",
        handler: listWords),
]

private let dictionaryCost: StaticString = "O(N) for N words in all dictionaries."
/// The limit for all dictionaries together, because every node reads all words again after each change.
private let wordCountMax = 10_000
private let wordBytesMax = 256

extension Invocation {
    fileprivate func dictionary() throws(CommandError) -> Set<[UInt8]> {
        try session.requireAccess(toDictionary: arguments[1], command, arguments)
        return node.indexes.contents.dictionaries[arguments[1].array] ?? []
    }

    /// The command's words, case-folded, without duplicates, and sorted by their bytes.
    fileprivate var namedWords: [[UInt8]] {
        Set(arguments.dropFirst(2).words.map(SpellCheck.folded)).sorted { $0.lexicographicallyPrecedes($1) }
    }

    /// Stores these words in the dictionary that the first argument names. A nil `value` removes them.
    fileprivate func store(words: [[UInt8]], as value: [UInt8]?) {
        for word in words {
            let field = IndexRegistry.field(of: word, inDictionary: arguments[1].array)
            storedIndexes.set(.dictionaryWord, named: field, to: value)
        }
        readIndexes()
    }
}

@Sendable
private func addWords(_ call: inout Invocation) throws(CommandError) {
    let known = try call.dictionary()
    let words = call.namedWords
    let newCount = words.count { !known.contains($0) }
    let totalCount = call.node.indexes.contents.dictionaries.values.reduce(newCount) { $0 + $1.count }
    guard newCount == 0 || totalCount <= wordCountMax, call.arguments[1].count <= wordBytesMax,
        words.allSatisfy({ $0.count <= wordBytesMax })
    else {
        throw .built(
            "ERR all dictionaries together hold at most \(wordCountMax) words, of at most \(wordBytesMax) bytes")
    }
    // A known word is written again, so that it wins over a concurrent removal.
    call.store(words: words, as: [])
    call.reply.integer(newCount)
}

@Sendable
private func removeWords(_ call: inout Invocation) throws(CommandError) {
    let words = call.namedWords.filter(try call.dictionary().contains)
    call.store(words: words, as: nil)
    call.reply.integer(words.count)
}

@Sendable
private func listWords(_ call: inout Invocation) throws(CommandError) {
    let words = try call.dictionary().sortedInline { $0.lexicographicallyPrecedes($1) }
    call.reply.set(words.count)
    for word in words { call.reply.bulk(bytes: word) }
}
