/// The rows of the Lua scripting commands, and the handlers that only manage script texts. The executor runs scripts.
import A2Base
import A2CRDT
import A2Commands
import A2Keyspace
import A2NodeState
import A2RESP

private let conflict: StaticString =
    "each region runs it on its own data, so a check may pass in both; its writes merge like those of the individual commands"

let scriptCommands: [Command] = [
    row(
        "EVAL", "script numkeys [key [key ...]] [arg [arg ...]]",
        "Runs Lua source code atomically on this node. Peers receive the script's writes, not the script.",
        since: "2.6.0"),
    row(
        "EVALSHA", "sha1 numkeys [key [key ...]] [arg [arg ...]]",
        "Works like EVAL for a script that this node already knows, identified by the SHA-1 of its source.",
        since: "2.6.0"),
    row(
        "EVAL_RO", "script numkeys [key [key ...]] [arg [arg ...]]",
        "Works like EVAL, but any write command in the script fails.",
        since: "7.0.0", isReadOnly: true),
    row(
        "EVALSHA_RO", "sha1 numkeys [key [key ...]] [arg [arg ...]]",
        "Works like EVALSHA, but any write command in the script fails.", since: "7.0.0", isReadOnly: true),
    row(
        "FCALL", "function numkeys [key [key ...]] [arg [arg ...]]",
        "Runs a Lua function from a library that FUNCTION LOAD has stored, atomically on this node.", since: "7.0.0"),
    row(
        "FCALL_RO", "function numkeys [key [key ...]] [arg [arg ...]]",
        "Works like FCALL for a function that has the no-writes flag.", since: "7.0.0",
        isReadOnly: true),
    Command(
        name: "SCRIPT", arity: -2,
        summary: "Groups the subcommands that store, look up and stop Lua scripts.",
        since: "2.6.0",
        group: "scripting", complexity: "See each subcommand.",
        subcommands: [
            Command(
                name: "DEBUG", arity: 3, impact: .writes, flags: [.noScript], arguments: "<YES | SYNC | NO>",
                summary: "Accepts only NO, because a2 has no Lua debugger.", since: "3.2.0", group: "scripting",
                handler: chooseDebugging),
            Command(
                name: "EXISTS", arity: -3, impact: .reads, flags: [.noScript, .managesScripts],
                arguments: "sha1 [sha1 ...]",
                summary: "Replies with 1 or 0 for each SHA-1, according to whether EVALSHA would find it.",
                since: "2.6.0",
                group: "scripting",
                complexity:
                    "O(1) per SHA-1.",
                handler: exists),
            Command(
                name: "FLUSH", arity: -2, impact: .endangers("deletes all scripts"),
                flags: [.noScript, .managesScripts, .mayReplicate],
                arguments: "[ASYNC | SYNC]",
                summary: "Deletes the scripts of SCRIPT LOAD on all nodes, and those cached by EVAL on this node.",
                since: "2.6.0",
                group: "scripting", complexity: "O(N) for N scripts.",
                conflict:
                    "removes the loaded scripts that this node knows from all nodes, and scripts cached by EVAL from this node only",
                handler: flush),
            Command(
                name: "HELP", arity: 2, impact: .reads, flags: [.loading, .stale],
                summary: "Lists the subcommands with their arguments.", since: "5.0.0", group: "scripting",
                handler: help),
            Command(
                name: "KILL", arity: 2, impact: .administers, flags: [.noScript, .allowBusy], reach: .kill,
                spread: .everyHome(.anySucceeds),
                summary: "Stops a long-running script on this node and rolls back its writes.", since: "2.6.0",
                group: "scripting",
                handler: kill),
            Command(
                name: "LOAD", arity: 3, impact: .writes, flags: [.noScript, .stale, .managesScripts, .mayReplicate],
                arguments: "script",
                summary: "Compiles a script, stores it on all nodes, and replies with its SHA-1 for EVALSHA.",
                since: "2.6.0", group: "scripting",
                complexity: "O(N) for N bytes of source.",
                conflict: "scripts loaded on any node reach all nodes", handler: load),
            Command(
                name: "SHOW", arity: 3, impact: .reads, flags: [.noScript, .stale, .managesScripts], arguments: "sha1",
                summary: "Replies with the source of the script that EVALSHA would run.", since: "8.0.0",
                group: "scripting", complexity: "O(N) for N bytes of source.", handler: show),
        ]),
]

private func row(
    _ name: StaticString, _ arguments: StaticString, _ summary: StaticString, since: StaticString,
    isReadOnly: Bool = false
) -> Command {
    let common: CommandFlags = [.noScript, .stale, .skipMonitor, .noMandatoryKeys, .movableKeys, .runsScript]
    // A read-only script writes no key, but it can call commands such as SLOWLOG RESET.
    return Command(
        name: name, arity: -3, impact: .writes,
        flags: common.union(isReadOnly ? .readOnly : .mayReplicate),
        keys: [KeySpec(countedAt: 2, isReadOnly ? "RO ACCESS" : "RW ACCESS UPDATE")], arguments: arguments,
        summary: summary, since: since, group: "scripting",
        complexity: "The cost of the Lua code and the commands it calls.",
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
private func show(_ call: inout Invocation) throws(CommandError) {
    if let hash = ScriptHash(digits: call.arguments[2]) {
        if let text = call.loadedScript(hash) { return call.reply.bulk(text) }
        if let script = call.node.scripts.find(hash) { return call.reply.bulk(bytes: script.text) }
    }
    throw .fixed("NOSCRIPT No matching script.")
}

@Sendable
private func load(_ call: inout Invocation) throws(CommandError) {
    let text = call.arguments[2]
    let script = try Script(text, ScriptHash(of: text))
    _ = try call.lua.compile(script, generation: 0)
    if call.node.systemGate != nil || call.node.memory.isExhausted || call.node.memory.isFarOverLimit {
        // A node that refuses writes still runs read-only scripts.
        call.node.scripts.remember(script)
    } else if call.loadedScript(script.hash) == nil {
        let stored = try call.collectionToFill(of: call.key(.scripts), .hash)
        script.hash.withDigits { stored.elementToChange($0).set(.bytes(text)) }
        call.noteChangeOfCode(libraries: .fields([]))
    }
    script.hash.withDigits { call.reply.bulk($0) }
}

@Sendable
private func flush(_ call: inout Invocation) throws(CommandError) {
    let isKnown = call.arguments.count == 2 || call.arguments.isWord(2, "async") || call.arguments.isWord(2, "sync")
    guard call.arguments.count <= 3, isKnown else { throw .fixed("ERR SCRIPT FLUSH only support SYNC|ASYNC option") }
    if let gate = call.node.systemGate { throw .built(gate.text) }
    call.key(.scripts).delete()
    call.node.scripts.removeAll()
    call.noteChangeOfCode(libraries: .fields([]))
    call.reply.ok()
}

@Sendable
private func kill(_ call: inout Invocation) throws(CommandError) {
    try call.killScript(.script)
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

extension Invocation {
    /// Kills the running script or function, unless the owner of a strong keyspace has already killed one; see
    /// `CommandReach.kill`.
    func killScript(_ kind: ScriptKind) throws(CommandError) {
        if session.strong.gathered?.contains(where: { $0.first == UInt8(ascii: "+") }) == true { return }
        try node.scripts.kill(kind)
    }

    /// This thread's Lua state, for a command that `managesScripts`.
    var lua: ScriptState {
        get throws(CommandError) {
            guard let scriptState else { throw .fixed("ERR Scripts are turned off on this node") }
            return scriptState.takeUnretainedValue()
        }
    }
}
