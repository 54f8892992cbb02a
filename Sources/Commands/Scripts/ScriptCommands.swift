/// Scripts in Lua. The executor runs them (Core/Scripts); here are their rows, and what only looks at the texts.
import Base
import Engine
import RESP

private let conflict: StaticString =
    "each region runs it on what it has; what it writes merges as the single commands do"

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
    Command(
        name: "SCRIPT", arity: -2, summary: "A container for Lua scripts management commands.", since: "2.6.0",
        group: "scripting", complexity: "Depends on subcommand.",
        subcommands: [
            Command(
                name: "DEBUG", arity: 3, flags: [.noScript], arguments: "<YES | SYNC | NO>",
                summary: "Sets the debug mode of server-side Lua scripts.", since: "3.2.0", group: "scripting",
                handler: chooseDebugging),
            Command(
                name: "EXISTS", arity: -3, flags: [.noScript], arguments: "sha1 [sha1 ...]",
                summary: "Determines whether server-side Lua scripts exist in the script cache.", since: "2.6.0",
                group: "scripting",
                complexity:
                    "O(N) with N being the number of scripts to check (so checking a single script is an O(1) operation).",
                handler: exists),
            Command(
                name: "FLUSH", arity: -2, flags: [.noScript], arguments: "[ASYNC | SYNC]",
                summary: "Removes all server-side Lua scripts from the script cache.", since: "2.6.0",
                group: "scripting", complexity: "O(N) with N being the number of scripts in cache",
                conflict: "removes the scripts of this node", handler: flush),
            Command(
                name: "HELP", arity: 2, flags: [.loading, .stale],
                summary: "Returns helpful text about the different subcommands.", since: "5.0.0", group: "scripting",
                handler: help),
            Command(
                name: "KILL", arity: 2, flags: [.noScript, .allowBusy],
                summary: "Terminates a server-side Lua script during execution.", since: "2.6.0", group: "scripting",
                handler: kill),
            Command(
                name: "LOAD", arity: 3, flags: [.noScript, .stale, .runsScript], arguments: "script",
                summary: "Loads a server-side Lua script to the script cache.", since: "2.6.0", group: "scripting",
                complexity: "O(N) with N being the length in bytes of the script body.",
                conflict: "the script is known to this node"),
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
        call.reply.integer(hash.flatMap { call.node.scripts.find($0) } == nil ? 0 : 1)
    }
}

@Sendable
private func flush(_ call: inout Invocation) throws(CommandError) {
    let isKnown = call.arguments.count == 2 || call.arguments.isWord(2, "async") || call.arguments.isWord(2, "sync")
    guard call.arguments.count <= 3, isKnown else { throw .fixed("ERR SCRIPT FLUSH only support SYNC|ASYNC option") }
    call.node.scripts.removeAll()
    call.reply.ok()
}

@Sendable
private func kill(_ call: inout Invocation) throws(CommandError) {
    guard call.node.scripts.killAll() else { throw .fixed("NOTBUSY No scripts in execution right now.") }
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
    call.replyHelp([
        "DEBUG (YES|SYNC|NO)", "    Set the debug mode for subsequent scripts executed.", "EXISTS <sha1> [<sha1> ...]",
        "    Return information about the existence of the scripts in the script cache.", "FLUSH [ASYNC|SYNC]",
        "    Flush the Lua scripts cache.", "KILL", "    Kill the currently executing Lua script.", "LOAD <script>",
        "    Load a script into the scripts cache without executing it.",
    ])
}
