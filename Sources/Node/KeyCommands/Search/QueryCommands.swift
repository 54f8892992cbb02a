/// FT.SEARCH, FT.AGGREGATE and its cursors, FT.EXPLAIN, FT.TAGVALS, FT.MGET and FT.DEL.
import A2Base
import A2Commands
import A2Keyspace
import A2NodeState
import A2RESP
import A2Search
import Synchronization

private let queryCost: StaticString =
    "O(M) for M entries of the query's words and tags, and O(N) in N documents for each range, pattern and vector."

let queryCommands: [Command] = [
    Command(
        name: "FT.SEARCH", arity: -3, flags: [.readOnly, .walks], reach: .index, spread: .everyHome(.findings),
        arguments: """
            index query [NOCONTENT] [VERBATIM] [NOSTOPWORDS] [WITHSCORES] [WITHPAYLOADS] [WITHSORTKEYS] \
            [FILTER field min max] [GEOFILTER field longitude latitude radius unit] [INKEYS count key [key ...]] \
            [INFIELDS count field [field ...]] [RETURN count field [field ...]] [SLOP slop] [INORDER] \
            [LANGUAGE language] [SCORER scorer] [SORTBY field [ASC | DESC]] [LIMIT offset count] \
            [TIMEOUT milliseconds] [PARAMS count name value [name value ...]] [DIALECT dialect]
            """,
        summary: "Finds the documents of an index that match a query, and replies with their number and one page.",
        since: "8.0.0", group: "search", complexity: queryCost, handler: walkIndex),
    Command(
        name: "FT.AGGREGATE", arity: -3, flags: [.readOnly, .walks], reach: .index, spread: .everyHome(.findings),
        arguments: """
            index query [VERBATIM] [ADDSCORES] [SCORER scorer] [LOAD count field [field ...]] \
            [APPLY expression AS name] [FILTER expression] \
            [GROUPBY count property [property ...] [REDUCE function count [property] [AS name]]] \
            [SORTBY count property [property ...] [MAX rows]] [LIMIT offset count] \
            [WITHCURSOR [COUNT rows] [MAXIDLE milliseconds]] [TIMEOUT milliseconds] \
            [PARAMS count name value [name value ...]] [DIALECT dialect]
            """,
        summary: "Passes the matches of a query through steps that compute, filter, group and sort rows.",
        since: "8.0.0", group: "search", complexity: queryCost, tips: "nondeterministic_output_order",
        handler: walkIndex),
    Command(
        name: "FT.EXPLAIN", arity: -3, flags: [.readOnly],
        arguments: "index query [PARAMS count name value [name value ...]] [DIALECT dialect]",
        summary: "Shows how a query is understood, as a tree.", since: "8.0.0", group: "search", handler: explain),
    Command(
        name: "FT.TAGVALS", arity: 3, flags: [.readOnly, .walks], reach: .index, spread: .everyHome(.findings),
        arguments: "index field", summary: "Lists the distinct tags that the documents have in a field.",
        since: "8.0.0", group: "search", complexity: "O(N) for N documents.", tips: "nondeterministic_output_order",
        handler: walkIndex),
    Command(
        name: "FT.MGET", arity: -3, flags: [.readOnly], keys: [KeySpec(2, -1, "RO ACCESS")],
        arguments: "index key [key ...]",
        summary: "Reads whole documents. A key that does not belong to the index yields null.", since: "8.0.0",
        group: "search", complexity: "O(N) for N fields.", handler: getDocuments),
    Command(
        name: "FT.DEL", arity: -3, flags: [.write], keys: [KeySpec(2, 2, "RW DELETE")], arguments: "index key [DD]",
        summary: "Deletes a key if it belongs to the index. As in Redis, DD is implied.", since: "8.0.0",
        group: "search", complexity: "O(N) for N fields.", conflict: "merges like DEL", handler: deleteDocument),
    Command(
        name: "FT.CURSOR", arity: -2, summary: "Groups the subcommands for the cursors of FT.AGGREGATE.",
        since: "8.0.0", group: "search", complexity: "See each subcommand.",
        subcommands: [
            Command(
                name: "DEL", arity: 4, flags: [.readOnly, .noScript, .usesCursor], arguments: "index cursor",
                summary: "Frees the rows that a cursor still has.", since: "8.0.0", group: "search",
                handler: deleteCursor),
            Command(
                name: "HELP", arity: 2, impact: .reads, flags: [.loading, .stale],
                summary: "Lists the subcommands with their arguments.", since: "8.0.0", group: "search",
                handler: cursorHelp),
            Command(
                name: "READ", arity: -4, flags: [.readOnly, .noScript, .usesCursor],
                arguments: "index cursor [COUNT rows]",
                summary:
                    "Replies with the next rows of a cursor. Only the node and the user that opened it can read it.",
                since: "8.0.0", group: "search", complexity: "O(N) for N rows.", tips: "nondeterministic_output",
                handler: readCursor),
        ]),
]

extension Invocation {
    fileprivate func takeCursor() throws(CommandError) -> (id: Int64, cursor: QueryCursor)? {
        guard let index = node.indexes.index(arguments[2], for: session) else { throw .noIndex(arguments[2]) }
        try index.requireAccess(by: session, command, arguments)
        guard let id = arguments[3].canonicalInteger else { throw .fixed("Bad cursor ID") }
        let user = session.user.name
        let taken = node.indexes.takeCursor(id, node.memory) { stored in
            (stored as? QueryCursor).map { $0.index == index.name && $0.user == user } ?? false
        }
        return (taken as? QueryCursor).map { (id, $0) }
    }
}

@Sendable
private func explain(_ call: inout Invocation) throws(CommandError) {
    guard let index = call.node.indexes.index(call.arguments[1], for: call.session) else {
        throw .noIndex(call.arguments[1])
    }
    try index.requireAccess(by: call.session, call.command, call.arguments)
    call.reply.bulk(try index.explanation(of: call.arguments, on: call.node))
}

@Sendable
private func getDocuments(_ call: inout Invocation) throws(CommandError) {
    guard let index = call.node.indexes.index(call.arguments[1], for: call.session) else {
        throw .fixed("Unknown Index name")
    }
    let memory = RequestMemory(call.node)
    var documents: [[[UInt8]]?] = []
    var bytes = 0
    for place in 2..<call.arguments.count {
        let words = try call.fields(ofKey: place, in: index)?.flatMap { [$0.name, $0.value] }
        bytes = (words ?? []).reduce(bytes) { $0 + $1.count + 40 }
        if bytes > memory.temporaryBytesMax { throw memory.refusal }
        documents.append(words)
    }
    call.reply.array(documents.count)
    for words in documents {
        if let words { call.reply.array(words.count) } else { call.reply.null() }
        for word in words ?? [] { call.reply.bulk(bytes: word) }
    }
}

@Sendable
private func deleteDocument(_ call: inout Invocation) throws(CommandError) {
    guard call.arguments.count == 3 || call.arguments.count == 4 && call.arguments.isWord(3, "dd") else {
        throw .syntax
    }
    guard let index = call.node.indexes.index(call.arguments[1], for: call.session) else {
        throw .fixed("Unknown Index name")
    }
    let isDeleted = try call.fields(ofKey: 2, in: index) != nil && call.key(2).deleteAndNotify()
    call.reply.integer(isDeleted ? 1 : 0)
}

@Sendable
private func readCursor(_ call: inout Invocation) throws(CommandError) {
    let hasCount = call.arguments.count == 6 && call.arguments.isWord(4, "count")
    guard hasCount || call.arguments.count == 4 else { throw .syntax }
    let count = hasCount ? try call.arguments.integer(5) : 0
    guard let (id, cursor) = try call.takeCursor() else { throw .fixed("Cursor not found") }
    if count > 0 { cursor.rowsPerRead = Int(count) }
    try cursor.reply(to: &call.reply, id: id, call.node, nowMilliseconds: call.nowMilliseconds)
}

@Sendable
private func deleteCursor(_ call: inout Invocation) throws(CommandError) {
    guard try call.takeCursor() != nil else { throw .fixed("Cursor does not exist") }
    call.reply.ok()
}

@Sendable
private func cursorHelp(_ call: inout Invocation) throws(CommandError) {
    call.replyHelp([
        "DEL index cursor",
        "    Frees the rows that a cursor still has.",
        "READ index cursor [COUNT rows]",
        "    Replies with the next rows, and with the cursor or 0.",
    ])
}
