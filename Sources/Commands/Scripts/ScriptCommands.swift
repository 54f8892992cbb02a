/// Scripts in Lua. The executor runs them (Core/Scripts); here are their rows, and what only looks at the texts.
import Base
import CRDT
import Engine
import RESP

private let conflict: StaticString =
    "each region runs it on what it has, so a check may pass in both; what it writes merges as the single commands do"

let scriptCommands: [Command] = [
    row("EVAL", "script numkeys [key [key ...]] [arg [arg ...]]", "Executes a server-side Lua script.", since: "2.6.0"),
    row(
        "EVALSHA", "sha1 numkeys [key [key ...]] [arg [arg ...]]", "Executes a server-side Lua script by SHA1 digest.",
        since: "2.6.0"),
    row(
        "EVAL_RO", "script numkeys [key [key ...]] [arg [arg ...]]", "Executes a read-only server-side Lua script.",
        since: "7.0.0", isReadOnly: true),
    row(
        "EVALSHA_RO", "sha1 numkeys [key [key ...]] [arg [arg ...]]",
        "Executes a read-only server-side Lua script by SHA1 digest.", since: "7.0.0", isReadOnly: true),
    row("FCALL", "function numkeys [key [key ...]] [arg [arg ...]]", "Invokes a function.", since: "7.0.0"),
    row(
        "FCALL_RO", "function numkeys [key [key ...]] [arg [arg ...]]", "Invokes a read-only function.", since: "7.0.0",
        isReadOnly: true),
    Command(
        name: "SCRIPT", arity: -2, summary: "A container for Lua scripts management commands.", since: "2.6.0",
        group: "scripting", complexity: "Depends on subcommand.",
        subcommands: [
            Command(
                name: "DEBUG", arity: 3, flags: [.noScript], arguments: "<YES | SYNC | NO>",
                summary: "Sets the debug mode of server-side Lua scripts.", since: "3.2.0", group: "scripting",
                handler: chooseDebugging),
            Command(
                name: "EXISTS", arity: -3, flags: [.noScript, .managesScripts], arguments: "sha1 [sha1 ...]",
                summary: "Determines whether server-side Lua scripts exist in the script cache.", since: "2.6.0",
                group: "scripting",
                complexity:
                    "O(N) with N being the number of scripts to check (so checking a single script is an O(1) operation).",
                handler: exists),
            Command(
                name: "FLUSH", arity: -2, flags: [.noScript, .managesScripts, .mayReplicate],
                arguments: "[ASYNC | SYNC]",
                summary: "Removes all server-side Lua scripts from the script cache.", since: "2.6.0",
                group: "scripting", complexity: "O(N) with N being the number of scripts in cache",
                conflict: "removes the loaded scripts it had seen from all nodes, and those of EVAL from this one",
                handler: flush),
            Command(
                name: "HELP", arity: 2, flags: [.loading, .stale],
                summary: "Returns helpful text about the different subcommands.", since: "5.0.0", group: "scripting",
                handler: help),
            Command(
                name: "KILL", arity: 2, flags: [.noScript, .allowBusy],
                summary: "Terminates a server-side Lua script during execution.", since: "2.6.0", group: "scripting",
                handler: kill),
            Command(
                name: "LOAD", arity: 3, flags: [.noScript, .stale, .managesScripts, .mayReplicate], arguments: "script",
                summary: "Loads a server-side Lua script to the script cache.", since: "2.6.0", group: "scripting",
                complexity: "O(N) with N being the length in bytes of the script body.",
                conflict: "all nodes know the scripts of both", handler: load),
        ]),
]

private func row(
    _ name: StaticString, _ arguments: StaticString, _ summary: StaticString, since: StaticString,
    isReadOnly: Bool = false
) -> Command {
    let common: CommandFlags = [.noScript, .stale, .skipMonitor, .noMandatoryKeys, .movableKeys, .runsScript]
    return Command(
        name: name, arity: -3, flags: common.union(isReadOnly ? .readOnly : .mayReplicate),
        keys: [KeySpec(countedAt: 2, isReadOnly ? "RO ACCESS" : "RW ACCESS UPDATE")], arguments: arguments,
        summary: summary, since: since, group: "scripting", complexity: "Depends on the script that is executed.",
        conflict: isReadOnly ? "" : conflict)
}

@Sendable
private func exists(_ call: inout Invocation) throws(CommandError) {
    call.reply.array(call.arguments.count - 2)
    for index in 2..<call.arguments.count {
        let hash = ScriptHash(digits: call.arguments[index])
        let isKnown = hash.map { call.node.scripts.find($0) != nil || call.loadedScript($0) != nil } ?? false
        call.reply.integer(isKnown ? 1 : 0)
    }
}

@Sendable
private func load(_ call: inout Invocation) throws(CommandError) {
    let text = call.arguments[2]
    let script = try Script(text, ScriptHash(of: text))
    _ = try call.lua.compile(script, generation: 0)
    if call.node.shutGate != nil || call.node.isOverMemoryLimit {
        // A node that takes no writes still runs scripts that read.
        call.node.scripts.remember(script)
    } else if call.loadedScript(script.hash) == nil {
        let stored = try call.collectionToFill(of: call.key(.scripts), .hash)
        script.hash.withDigits { stored.elementToChange($0).set(.bytes(text)) }
        call.noteChangeOfCode()
    }
    script.hash.withDigits { call.reply.bulk($0) }
}

@Sendable
private func flush(_ call: inout Invocation) throws(CommandError) {
    let isKnown = call.arguments.count == 2 || call.arguments.isWord(2, "async") || call.arguments.isWord(2, "sync")
    guard call.arguments.count <= 3, isKnown else { throw .fixed("ERR SCRIPT FLUSH only support SYNC|ASYNC option") }
    if let gate = call.node.shutGate { throw .built(gate.text) }
    call.key(.scripts).delete()
    call.node.scripts.removeAll()
    call.noteChangeOfCode()
    call.reply.ok()
}

@Sendable
private func kill(_ call: inout Invocation) throws(CommandError) {
    try call.node.scripts.kill(.script)
    call.reply.ok()
}

@Sendable
private func chooseDebugging(_ call: inout Invocation) throws(CommandError) {
    if call.arguments.isWord(2, "no") { return call.reply.ok() }
    guard call.arguments.isWord(2, "yes") || call.arguments.isWord(2, "sync") else {
        throw .fixed("ERR Use SCRIPT DEBUG YES/SYNC/NO")
    }
    throw .fixed("ERR a2 has no debugger for scripts")
}

@Sendable
private func help(_ call: inout Invocation) throws(CommandError) {
    call.replyHelpFromRows()
}
