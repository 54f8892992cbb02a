/// FUNCTION: libraries, which all nodes have. FCALL stands beside EVAL.
import Base
import CRDT
import Engine
import RESP

private let reads: CommandFlags = [.noScript, .managesScripts]
private let adds: CommandFlags = [.noScript, .managesScripts, .write, .denyOutOfMemory]
private let laterStays: StaticString =
    "of two texts of a library the later stays; of two libraries' functions with one name the later runs"
private let removal: StaticString = "removes what it had seen; a library loaded elsewhere at the same time stays"

let functionCommands: [Command] = [
    Command(
        name: "FUNCTION", arity: -2, summary: "A container for function commands.", since: "7.0.0", group: "scripting",
        complexity: "Depends on subcommand.",
        subcommands: [
            row(
                "DELETE", 3, reads.union(.write), "library-name", "Deletes a library and its functions.", removal,
                delete),
            row("DUMP", 2, reads, "", "Dumps all libraries into a serialized binary payload.", "", dump),
            row(
                "FLUSH", -2, reads.union(.write), "[ASYNC | SYNC]", "Deletes all libraries and functions.", removal,
                flush),
            row("HELP", 2, [.loading, .stale], "", "Returns helpful text about the different subcommands.", "", help),
            row("KILL", 2, [.noScript, .allowBusy], "", "Terminates a function during execution.", "", kill),
            row(
                "LIST", -2, reads, "[LIBRARYNAME library-name-pattern] [WITHCODE]",
                "Returns information about all libraries.", "", list),
            row("LOAD", -3, adds, "[REPLACE] function-code", "Creates a library.", laterStays, load),
            row(
                "RESTORE", -3, adds, "serialized-value [FLUSH | APPEND | REPLACE]",
                "Restores all libraries from a payload.", laterStays, restore),
            row(
                "STATS", 2, [.noScript, .allowBusy], "", "Returns information about a function during execution.", "",
                statistics),
        ])
]

private func row(
    _ name: StaticString, _ arity: Int, _ flags: CommandFlags, _ arguments: StaticString, _ summary: StaticString,
    _ conflict: StaticString, _ handler: @escaping Handler
) -> Command {
    Command(
        name: name, arity: arity, flags: flags, arguments: arguments, summary: summary, since: "7.0.0",
        group: "scripting", conflict: conflict, handler: handler)
}

// MARK: changing

@Sendable
private func load(_ call: inout Invocation) throws(CommandError) {
    let last = call.arguments.count - 1
    for index in 2..<last where !call.arguments.isWord(index, "replace") {
        throw .quoting("ERR Unknown option given: ", call.arguments[index], "")
    }
    let library = try LibraryText(call.arguments[last])
    let present = try call.currentLibraries().all
    let others = present.filter { $0.source.field != library.field }
    if last == 2, others.count < present.count { throw .built("ERR Library '\(library.name)' already exists") }
    try call.check([library], beside: others)
    try call.store([library])
    call.reply.bulk(library.name)
}

@Sendable
private func restore(_ call: inout Invocation) throws(CommandError) {
    guard call.arguments.count <= 4 else { throw .badSubcommand(call) }
    let policy = call.arguments.count == 4 ? call.arguments[3].string.lowercased() : "append"
    guard ["append", "replace", "flush"].contains(policy) else {
        throw .fixed("ERR Wrong restore policy given, value should be either FLUSH, APPEND or REPLACE.")
    }
    let libraries = try LibraryText.all(inPayload: call.arguments[2])
    let fields = Set(libraries.map(\.field))
    let present = policy == "flush" ? [] : try call.currentLibraries().all
    if policy == "append", let twice = present.first(where: { fields.contains($0.source.field) }) {
        throw .built("ERR Library \(twice.source.name) already exists")
    }
    try call.check(libraries, beside: present.filter { !fields.contains($0.source.field) })
    if policy == "flush" { call.key(.libraries).delete() }
    try call.store(libraries)
    call.reply.ok()
}

@Sendable
private func delete(_ call: inout Invocation) throws(CommandError) {
    guard case .found(let stored) = call.key(.libraries).changeCollection(.hash),
        call.arguments[2].string.lowercased().withBytes({ stored.remove($0) })
    else { throw .fixed("ERR Library not found") }
    call.noteChangeOfCode()
    call.reply.ok()
}

@Sendable
private func flush(_ call: inout Invocation) throws(CommandError) {
    guard call.arguments.count <= 3 else { throw .badSubcommand(call) }
    guard call.arguments.count == 2 || call.arguments.isWord(2, "async") || call.arguments.isWord(2, "sync") else {
        throw .fixed("ERR FUNCTION FLUSH only supports SYNC|ASYNC option")
    }
    call.key(.libraries).delete()
    call.noteChangeOfCode()
    call.reply.ok()
}

extension Invocation {
    /// Throws where one of the libraries does not load, or registers a function that another has.
    fileprivate func check(_ libraries: [LibraryText], beside others: [Library]) throws(CommandError) {
        var names = Set(others.flatMap(\.functions).map(\.foldedName))
        for library in libraries {
            let functions = try lua.load(library)
            for function in functions { try lua.forget(function.code) }
            for function in functions where !names.insert(function.foldedName).inserted {
                throw .built("ERR Function \(String(decoding: function.name, as: UTF8.self)) already exists")
            }
        }
    }

    fileprivate func store(_ libraries: [LibraryText]) throws(CommandError) {
        for library in libraries {
            let stored = try collectionToFill(of: key(.libraries), .hash)
            library.field.withBytes { field in library.text.withView { stored.elementToChange(field).set(.bytes($0)) } }
        }
        noteChangeOfCode()
    }

    /// For the next command of the same transaction, and for INFO.
    func noteChangeOfCode() {
        node.scripts.noteChange()
        _ = try? currentLibraries()
    }
}

// MARK: looking

@Sendable
private func dump(_ call: inout Invocation) throws(CommandError) {
    var payload = ByteBuffer()
    for library in try call.currentLibraries().all {
        payload.append(LibraryText.rdbCode)
        library.source.text.withView { RDBString.append($0, to: &payload) }
    }
    DumpPayload.finish(&payload)
    call.reply.bulk(payload.view)
}

@Sendable
private func list(_ call: inout Invocation) throws(CommandError) {
    var (index, withCode) = (2, false)
    var pattern: GlobPattern?
    while index < call.arguments.count {
        if !withCode, call.arguments.isWord(index, "withcode") {
            withCode = true
        } else if pattern == nil, call.arguments.isWord(index, "libraryname") {
            index += 1
            guard index < call.arguments.count else { throw .fixed("ERR library name argument was not given") }
            pattern = GlobPattern(call.arguments[index], ignoresCase: true)
        } else {
            throw .quoting("ERR Unknown argument ", call.arguments[index], "")
        }
        index += 1
    }
    let set = try call.currentLibraries()
    let shown = set.all.filter { $0.source.name.withBytes { pattern?.matches($0) ?? true } }
    call.reply.array(shown.count)
    for library in shown {
        call.reply.map(withCode ? 4 : 3)
        for word in ["library_name", library.source.name, "engine", "LUA", "functions"] { call.reply.bulk(word) }
        call.reply.array(library.functions.count)
        for function in library.functions {
            let owner = set.functions[function.foldedName].map { set.all[$0.library].source.name }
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
        set(function.code.rules.words.count)
        for word in function.code.rules.words { word.withBytes { simple($0) } }
        guard let library else { return }
        bulk("shadowed_by")
        bulk(library)
    }
}

@Sendable
private func statistics(_ call: inout Invocation) throws(CommandError) {
    let running = call.node.scripts.long.withLock { $0 }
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
    let census = call.node.scripts.census.withLock { $0 }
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
    try call.node.scripts.kill(.function)
    call.reply.ok()
}

@Sendable
private func help(_ call: inout Invocation) throws(CommandError) { call.replyHelpFromRows() }
