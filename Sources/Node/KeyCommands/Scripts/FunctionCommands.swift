/// FUNCTION: manages libraries, which are replicated to all nodes. FCALL is defined with EVAL.
import A2Base
import A2CRDT
import A2Commands
import A2Keyspace
import A2NodeState
import A2RDB
import A2RESP

private let reads: CommandFlags = [.noScript, .managesScripts]
private let adds: CommandFlags = [.noScript, .managesScripts, .write, .denyOutOfMemory]
private let laterStays: StaticString =
    "the later version of a library wins; if two libraries define the same function, the later one runs"
private let removal: StaticString = "a concurrently loaded library survives"

let functionCommands: [Command] = [
    Command(
        name: "FUNCTION", arity: -2, flags: [.managesFunctions],
        summary: "Groups the subcommands that manage Lua libraries, which are replicated to all nodes.", since: "7.0.0",
        group: "scripting",
        complexity: "See each subcommand.",
        subcommands: [
            row(
                "DELETE", arity: 3, impact: .administers, flags: reads.union(.write), arguments: "library-name",
                summary: "Removes the named library from all nodes.", conflict: removal, handler: delete),
            row(
                "DUMP", arity: 2, impact: .reads, flags: reads, arguments: "",
                summary: "Exports the source of every library in the format that FUNCTION RESTORE reads.",
                complexity: "O(N) for N bytes of source.", conflict: "", handler: dump),
            row(
                "FLUSH", arity: -2, impact: .endangers("deletes all function libraries"), flags: reads.union(.write),
                arguments: "[ASYNC | SYNC]",
                summary: "Removes every library from all nodes. ASYNC and SYNC behave the same.",
                complexity: "O(N) for N libraries.", conflict: removal, handler: flush),
            row(
                "HELP", arity: 2, impact: .reads, flags: [.loading, .stale], arguments: "",
                summary: "Lists the subcommands with their arguments.", conflict: "", handler: help),
            row(
                "KILL", arity: 2, impact: .administers, flags: [.noScript, .allowBusy], reach: .kill,
                spread: .everyHome(.anySucceeds),
                arguments: "",
                summary: "Stops a long-running function on this node and rolls back its writes.", conflict: "",
                handler: kill),
            row(
                "LIST", arity: -2, impact: .reads, flags: reads,
                arguments: "[LIBRARYNAME library-name-pattern] [WITHCODE]",
                summary: "Shows each library with its functions and their flags. WITHCODE adds the source.",
                complexity: "O(N) for N functions.", conflict: "", handler: list),
            row(
                "LOAD", arity: -3, impact: .administers, flags: adds, arguments: "[REPLACE] function-code",
                summary: "Checks a library's source, stores it on all nodes, and replies with its name.",
                complexity: "O(N) for N bytes of source, plus the library's top-level code.", conflict: laterStays,
                handler: load),
            row(
                "RESTORE", arity: -3, impact: .administers, flags: adds,
                arguments: "serialized-value [FLUSH | APPEND | REPLACE]",
                summary: "Imports the output of FUNCTION DUMP. By default, fails if one of its libraries exists.",
                complexity: "O(N) for N bytes of source, plus the libraries' top-level code.", conflict: laterStays,
                handler: restore),
            row(
                "STATS", arity: 2, impact: .reads, flags: [.noScript, .allowBusy], arguments: "",
                summary: "Shows the long-running function, if any, and counts the libraries and functions.",
                conflict: "", handler: statistics),
        ])
]

private func row(
    _ name: StaticString, arity: Int, impact: CommandImpact, flags: CommandFlags, reach: CommandReach? = nil,
    spread: SpreadRule? = nil,
    arguments: StaticString, summary: StaticString,
    complexity: StaticString = "O(1)", conflict: StaticString, handler: @escaping Handler
) -> Command {
    Command(
        name: name, arity: arity, impact: impact, flags: flags, reach: reach, spread: spread, arguments: arguments,
        summary: summary,
        since: "7.0.0",
        group: "scripting", complexity: complexity, conflict: conflict, handler: handler)
}

// MARK: changing

@Sendable
private func load(_ call: inout Invocation) throws(CommandError) {
    let last = call.arguments.count - 1
    for index in 2..<last where !call.arguments.isWord(index, "replace") {
        throw .quoting("ERR Unknown option given: ", call.arguments[index], "")
    }
    let library = try LibraryText(call.arguments[last])
    call.readLibraries()
    if last == 2, call.catalog.library(library.field) != nil {
        throw .built("ERR Library '\(library.name)' already exists")
    }
    try call.store(try call.examine([library], replacing: [library.field]))
    call.reply.bulk(library.name)
}

@Sendable
private func restore(_ call: inout Invocation) throws(CommandError) {
    guard call.arguments.count <= 4 else { throw .badSubcommand(call) }
    let policy = call.arguments.count == 4 ? call.arguments[3].string.lowercased() : "append"
    guard ["append", "replace", "flush"].contains(policy) else {
        throw .fixed("ERR Wrong restore policy given, value should be either FLUSH, APPEND or REPLACE.")
    }
    let libraries = try LibraryText.all(inPayload: call.arguments[2]) { (bytes) throws(CommandError) in
        try call.requireMemory(valueBytes: bytes)
    }
    call.readLibraries()
    for library in libraries where policy == "append" {
        guard let twice = call.catalog.library(library.field) else { continue }
        throw .built("ERR Library \(twice.source.name) already exists")
    }
    let replaced = policy == "flush" ? call.catalog.all.map(\.source) : libraries
    let examined = try call.examine(libraries, replacing: Set(replaced.map(\.field)))
    if policy == "flush" { call.removeLibraries() }
    try call.store(examined)
    call.reply.ok()
}

@Sendable
private func delete(_ call: inout Invocation) throws(CommandError) {
    let field = call.arguments[2].string.lowercased()
    guard case .found(let stored) = call.key(.libraries).changeCollection(.hash),
        field.withBytes({ stored.remove($0) })
    else { throw .fixed("ERR Library not found") }
    call.noteChangeOfCode(libraries: .fields([field]))
    call.reply.ok()
}

@Sendable
private func flush(_ call: inout Invocation) throws(CommandError) {
    guard call.arguments.count <= 3 else { throw .badSubcommand(call) }
    guard call.arguments.count == 2 || call.arguments.isWord(2, "async") || call.arguments.isWord(2, "sync") else {
        throw .fixed("ERR FUNCTION FLUSH only supports SYNC|ASYNC option")
    }
    call.removeLibraries()
    call.reply.ok()
}

extension Invocation {
    fileprivate var catalog: LibraryCatalog { node.scripts.libraries }

    /// Loads each text to find the functions that it registers. Throws if a text does not load, if the functions exceed
    /// the memory limit, or if a function's name is taken by a library that is not being replaced.
    fileprivate func examine(_ texts: [LibraryText], replacing fields: Set<String>) throws(CommandError) -> [Library] {
        let loader = try lua.libraries
        try loader.examineStored()
        var libraries = [Library]()
        var names = Set<String>()
        var bytes = catalog.registeredBytes(except: fields)
        for text in texts {
            var library = catalog.makeLibrary(text)
            library.state = .loaded(try loader.functions(of: text))
            bytes += library.registeredBytes
            if bytes > loader.memoryBytesMax { throw Library.tooManyFunctions }
            for function in library.functions {
                let isFree = fields.isSuperset(of: catalog.owners(of: function.foldedName))
                if isFree, names.insert(function.foldedName).inserted { continue }
                throw .built("ERR Function \(String(decoding: function.name, as: UTF8.self)) already exists")
            }
            libraries.append(library)
        }
        return libraries
    }

    fileprivate func store(_ libraries: [Library]) throws(CommandError) {
        for library in libraries.map(\.source) {
            let stored = try collectionToFill(of: key(.libraries), .hash)
            library.field.withBytes { field in library.text.withView { stored.elementToChange(field).set(.bytes($0)) } }
        }
        noteChangeOfCode(libraries: .fields(libraries.map(\.source.field)), examined: libraries)
    }

    fileprivate func removeLibraries() {
        key(.libraries).delete()
        noteChangeOfCode(libraries: .all)
    }
}

// MARK: reading

@Sendable
private func dump(_ call: inout Invocation) throws(CommandError) {
    var payload = ByteBuffer()
    call.readLibraries()
    for library in call.catalog.all {
        payload.append(LibraryText.rdbCode)
        library.source.text.withView { RDBString.append($0, to: &payload) }
    }
    DumpPayload.finish(&payload)
    call.reply.bulk(payload.view)
}

@Sendable
private func list(_ call: inout Invocation) throws(CommandError) {
    var index = 2
    var withCode = false
    var pattern: GlobPattern?
    while index < call.arguments.count {
        if !withCode, call.arguments.isWord(index, "withcode") {
            withCode = true
        } else if pattern == nil, call.arguments.isWord(index, "libraryname") {
            index += 1
            guard index < call.arguments.count else { throw .fixed("ERR library name argument was not given") }
            pattern = GlobPattern(try call.arguments.pattern(index), ignoresCase: true)
        } else {
            throw .quoting("ERR Unknown argument ", call.arguments[index], "")
        }
        index += 1
    }
    call.readLibraries()
    try call.lua.libraries.examineStored()
    let shown = call.catalog.all.filter { $0.source.name.withBytes { pattern?.matches($0) ?? true } }
    call.reply.array(shown.count)
    for library in shown {
        call.reply.map(withCode ? 4 : 3)
        for word in ["library_name", library.source.name, "engine", "LUA", "functions"] { call.reply.bulk(word) }
        call.reply.array(library.functions.count)
        for function in library.functions {
            let owner = call.catalog.owner(of: function.foldedName)?.source.name
            call.reply.describe(function, shadowedBy: owner == library.source.name ? nil : owner)
        }
        guard withCode else { continue }
        call.reply.bulk("library_code")
        call.reply.bulk(bytes: library.source.text)
    }
}

extension ReplyWriter {
    fileprivate mutating func describe(_ function: LibraryFunction, shadowedBy library: String?) {
        map(library == nil ? 3 : 4)
        bulk("name")
        bulk(bytes: function.name)
        bulk("description")
        bulk(bytes: function.description)
        bulk("flags")
        set(function.rules.words.count)
        for word in function.rules.words { word.withBytes { simple($0) } }
        guard let library else { return }
        bulk("shadowed_by")
        bulk(library)
    }
}

@Sendable
private func statistics(_ call: inout Invocation) throws(CommandError) {
    let running = call.node.scripts.long.withLock { $0 } ?? call.node.scripts.overdueStrong
    call.reply.map(2)
    call.reply.bulk("running_script")
    if let running, running.kind == .function {
        call.reply.map(3)
        call.reply.bulk("name")
        call.reply.bulk(bytes: running.words[1])
        call.reply.bulk("command")
        call.reply.array(running.words.count)
        for word in running.words { call.reply.bulk(bytes: word) }
        call.reply.bulk("duration_ms")
        call.reply.integer(call.nowMilliseconds - running.startMilliseconds)
    } else {
        call.reply.null()
    }
    let census = call.catalog.census
    call.reply.bulk("engines")
    call.reply.map(1)
    call.reply.bulk("LUA")
    call.reply.map(2)
    call.reply.bulk("libraries_count")
    call.reply.integer(census.libraries)
    call.reply.bulk("functions_count")
    call.reply.integer(census.functions)
}

@Sendable
private func kill(_ call: inout Invocation) throws(CommandError) {
    try call.killScript(.function)
    call.reply.ok()
}

@Sendable
private func help(_ call: inout Invocation) throws(CommandError) { call.replyHelpFromRows() }
