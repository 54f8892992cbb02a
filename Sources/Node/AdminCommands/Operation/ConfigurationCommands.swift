/// CONFIG and FT.CONFIG, which read and change the running node's settings through the option table.
import A2Base
import A2Commands
import A2Keyspace
import A2NodeState
import A2Options
import A2RESP
import Synchronization

private let flags: CommandFlags = [.admin, .noScript, .loading, .stale]

let configurationCommands: [Command] = [
    Command(
        name: "CONFIG", arity: -2, summary: "Groups the subcommands that read and change this node's settings.",
        since: "2.0.0",
        group: "server", complexity: "See each subcommand.",
        conflict: "settings apply to this node only and are not replicated",
        subcommands: [
            Command(
                name: "GET", arity: -3, impact: .reads, flags: flags.union(.servesJoin),
                arguments: "parameter [parameter ...]",
                summary: "Shows this node's settings whose names fit any of the glob patterns.", since: "2.0.0",
                group: "server", complexity: "O(N*P) for N settings and P patterns.",
                handler: configGet),
            Command(
                name: "HELP", arity: 2, impact: .reads, flags: [.loading, .stale],
                summary: "Lists the subcommands with their arguments.", since: "5.0.0", group: "server",
                handler: configHelp),
            Command(
                name: "RESETSTAT", arity: 2, impact: .administers, flags: flags,
                summary: "Sets this node's cumulative counters in INFO back to zero.",
                since: "2.0.0", group: "server", handler: configResetStatistics),
            Command(
                name: "REWRITE", arity: 2, impact: .administers, flags: flags,
                summary: "Saves the settings changed at run time in this node's configuration file.", since: "2.8.0",
                group: "server", complexity: "O(N) for a file of N bytes.",
                handler: configRewrite),
            Command(
                name: "SET", arity: -4, impact: .administers, flags: flags,
                secrets: .settings, arguments: "parameter value [parameter value ...]",
                summary: "Changes settings of this node while it runs. If one value is invalid, none is applied.",
                since: "2.0.0", group: "server",
                complexity: "O(N) for N settings.",
                tips: "request_policy:all_nodes response_policy:all_succeeded", handler: configSet),
        ]),
    Command(
        name: "FT.CONFIG", arity: -2, summary: "Groups the subcommands for this node's settings of search.",
        since: "8.0.0", group: "search", complexity: "See each subcommand.",
        conflict: "settings apply to this node only and are not replicated",
        subcommands: [
            Command(
                name: "GET", arity: 3, impact: .reads, flags: flags, arguments: "name",
                summary: "Shows a setting of search, or with * all of them.", since: "8.0.0", group: "search",
                handler: searchConfigGet),
            Command(
                name: "HELP", arity: 2, impact: .reads, flags: [.loading, .stale],
                summary: "Lists the subcommands with their arguments.", since: "8.0.0", group: "search",
                handler: searchConfigHelp),
            Command(
                name: "SET", arity: 4, impact: .administers, flags: flags, arguments: "name value",
                summary: "Changes DEFAULT_DIALECT or TIMEOUT, which are search-default-dialect and search-timeout.",
                since: "8.0.0", group: "search", handler: searchConfigSet),
        ]),
]

@Sendable
private func configGet(_ call: inout Invocation) throws(CommandError) {
    let arguments = call.arguments
    let hidesSecrets = call.session.isOnProbation
    let found = call.node.settings.parameters { name in
        if hidesSecrets, RedisDirective.isSecret(name) { return false }
        return name.withBytes { name in
            (2..<arguments.count).contains { GlobPattern(arguments[$0], ignoresCase: true).matches(name) }
        }
    }
    call.reply.map(found.count)
    for (name, value) in found {
        // An option requested by name, not by pattern, is reported in the caller's spelling.
        let first = (2..<arguments.count).first { index in
            name.withBytes { GlobPattern(arguments[index], ignoresCase: true).matches($0) }
        }
        if let first, arguments[first].count == name.utf8.count, !isPattern(arguments[first]) {
            call.reply.bulk(arguments[first])
        } else {
            call.reply.bulk(name)
        }
        call.reply.bulk(value)
    }
}

private func isPattern(_ text: ByteView) -> Bool {
    "[*?".utf8.contains { text.firstIndex(of: $0) != nil }
}

@Sendable
private func configSet(_ call: inout Invocation) throws(CommandError) {
    guard call.arguments.count % 2 == 0 else { throw .syntax }
    let changes = stride(from: 2, to: call.arguments.count, by: 2).map {
        (name: call.arguments[$0].string, value: call.arguments[$0 + 1].string)
    }
    do {
        try call.node.change(changes)
    } catch {
        throw .built(error.reply)
    }
    // Other loops pick up the change on their next tick.
    call.node.memory.refresh(&call.accessClock)
    call.reply.ok()
}

@Sendable
private func configRewrite(_ call: inout Invocation) throws(CommandError) {
    call.effect = .host(.rewriteConfiguration)
}

@Sendable
private func configResetStatistics(_ call: inout Invocation) throws(CommandError) {
    call.node.statistics.reset(to: call.node.process.readings())
    call.node.users.log.withLock { $0.counts = [:] }
    call.reply.ok()
}

@Sendable
private func configHelp(_ call: inout Invocation) throws(CommandError) {
    call.replyHelp([
        "GET pattern [pattern ...]",
        "    Shows this node's settings whose names fit any of the glob patterns.",
        "RESETSTAT",
        "    Sets this node's cumulative counters in INFO back to zero.",
        "REWRITE",
        "    Saves the settings changed at run time in this node's configuration file.",
        "SET name value [name value ...]",
        "    Changes settings of this node only. If one value is invalid, none is applied.",
        "    Without REWRITE, the changes last until the node restarts.",
    ])
}

// MARK: FT.CONFIG

private enum SearchSetting {
    case option(Option)
    /// The setting cannot be changed. a2 behaves as Redis does when it has this value.
    case fixed(String)

    static let all: [(name: String, setting: SearchSetting)] = [
        ("DEFAULT_DIALECT", .option(.searchDefaultDialect)), ("TIMEOUT", .option(.searchTimeout)),
        ("ON_TIMEOUT", .fixed("fail")), ("MINPREFIX", .fixed("1")), ("MAXSEARCHRESULTS", .fixed("1000000")),
        ("MAXAGGREGATERESULTS", .fixed("-1")),
    ]
}

@Sendable
private func searchConfigGet(_ call: inout Invocation) throws(CommandError) {
    let pattern = GlobPattern(call.arguments[2], ignoresCase: true)
    let found = SearchSetting.all.filter { $0.name.withBytes { pattern.matches($0) } }
    let hasMaps = call.reply.protocolVersion == 3
    if hasMaps { call.reply.map(found.count) } else { call.reply.array(found.count) }
    for (name, setting) in found {
        if !hasMaps { call.reply.array(2) }
        call.reply.bulk(name)
        switch setting {
        case .option(let option): call.reply.bulk("\(call.node.settings.integer(option))")
        case .fixed(let value): call.reply.bulk(value)
        }
    }
}

@Sendable
private func searchConfigSet(_ call: inout Invocation) throws(CommandError) {
    let name = call.arguments[2].string.uppercased()
    let value = call.arguments[3].string
    switch SearchSetting.all.first(where: { $0.name == name })?.setting {
    case .option(let option): do { try call.node.change([(option.name, value)]) } catch { throw .built(error.reply) }
    case .fixed(let own): if value.lowercased() != own { throw .built("ERR a2's search always has \(name) \(own)") }
    case nil: throw .quoting("ERR a2's search does not support the setting ", call.arguments[2], "")
    }
    call.reply.ok()
}

@Sendable
private func searchConfigHelp(_ call: inout Invocation) throws(CommandError) {
    call.replyHelp([
        "GET name",
        "    Shows a setting of search, or with * all of them.",
        "SET name value",
        "    Changes DEFAULT_DIALECT or TIMEOUT on this node.",
    ])
}
