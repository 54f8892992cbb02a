/// The COMMAND command, which redis-cli uses for completion, hints and `help`.
import A2Base
import A2Commands
import A2NodeState
import A2RESP

let introspectionCommands: [Command] = [
    Command(
        name: "COMMAND", arity: -1, impact: .reads, flags: [.loading, .stale],
        summary: "Describes every command's arity, flags and key positions, like COMMAND INFO without arguments.",
        since: "2.8.13", group: "server",
        complexity: "O(N) for the N commands that a2 implements.", categories: "@connection",
        tips: "nondeterministic_output_order",
        subcommands: [
            Command(
                name: "COUNT", arity: 2, impact: .reads, flags: [.loading, .stale],
                summary: "Reports how many commands a2 implements, not counting subcommands.",
                since: "2.8.13", group: "server", categories: "@connection", handler: commandCount),
            Command(
                name: "DOCS", arity: -2, impact: .reads, flags: [.loading, .stale],
                arguments: "[command-name [command-name ...]]",
                summary: "Shows the summary, complexity and argument syntax of the named commands, or of all.",
                since: "7.0.0",
                group: "server", complexity: "O(1) per command in the reply.",
                categories: "@connection", tips: "nondeterministic_output_order", handler: commandDocs),
            Command(
                name: "GETKEYS", arity: -4, impact: .reads, flags: [.loading, .stale],
                arguments: "command [arg [arg ...]]",
                summary: "Reports which arguments of a command line are keys, without running it.", since: "2.8.13",
                group: "server",
                complexity: "O(N) for a command line of N arguments.", categories: "@connection",
                handler: commandGetKeys),
            Command(
                name: "GETKEYSANDFLAGS", arity: -4, impact: .reads, flags: [.loading, .stale],
                arguments: "command [arg [arg ...]]",
                summary: "Works like COMMAND GETKEYS, and adds how the command would read or change each key.",
                since: "7.0.0",
                group: "server", complexity: "O(N) for a command line of N arguments.",
                categories: "@connection", handler: commandGetKeysAndFlags),
            Command(
                name: "HELP", arity: 2, impact: .reads, flags: [.loading, .stale],
                summary: "Lists the subcommands with their arguments.", since: "5.0.0", group: "server",
                categories: "@connection", handler: commandHelp),
            Command(
                name: "INFO", arity: -2, impact: .reads, flags: [.loading, .stale],
                arguments: "[command-name [command-name ...]]",
                summary: "Shows the arity, flags, key positions and ACL categories of the named commands, or of all.",
                since: "2.8.13",
                group: "server", complexity: "O(1) per command in the reply.",
                categories: "@connection", tips: "nondeterministic_output_order", handler: commandInfo),
            Command(
                name: "LIST", arity: -2, impact: .reads, flags: [.loading, .stale],
                arguments: "[FILTERBY <MODULE module-name | ACLCAT category | PATTERN pattern>]",
                summary: "Names all commands and subcommands, or those in an ACL category or fitting a pattern.",
                since: "7.0.0", group: "server",
                complexity: "O(N) for the N commands that a2 implements.", categories: "@connection",
                tips: "nondeterministic_output_order", handler: commandList),
        ], handler: command)
]

extension CommandTable {
    /// The row of "get" or "client|kill".
    func find(fullName name: ByteView) -> Command.Reference? {
        guard let bar = name.firstIndex(of: UInt8(ascii: "|")) else { return find(name) }
        return find(name.slice(0, bar))?.pointee.subcommand(named: name.dropFirst(bar + 1))
    }
}

@Sendable
private func command(_ call: inout Invocation) throws(CommandError) {
    let rows = CommandTable.shared.commands
    call.reply.array(rows.count)
    for row in rows { row.describe(into: &call.reply) }
}

@Sendable
private func commandCount(_ call: inout Invocation) throws(CommandError) {
    call.reply.integer(CommandTable.shared.commands.count)
}

@Sendable
private func commandInfo(_ call: inout Invocation) throws(CommandError) {
    if call.arguments.count == 2 { return try command(&call) }
    call.reply.array(call.arguments.count - 2)
    for index in 2..<call.arguments.count {
        if let row = CommandTable.shared.find(fullName: call.arguments[index]) {
            row.pointee.describe(into: &call.reply)
        } else {
            call.reply.null()
        }
    }
}

@Sendable
private func commandDocs(_ call: inout Invocation) throws(CommandError) {
    if call.arguments.count == 2 {
        let rows = CommandTable.shared.commands
        call.reply.map(rows.count)
        for row in rows {
            call.reply.bulk(row.fullName)
            row.document(into: &call.reply)
        }
        return
    }
    // Unknown names are omitted.
    let reply = call.reply.beginDeferred(.map)
    var count = 0
    for index in 2..<call.arguments.count {
        guard let row = CommandTable.shared.find(fullName: call.arguments[index]) else { continue }
        call.reply.bulk(row.pointee.fullName)
        row.pointee.document(into: &call.reply)
        count += 1
    }
    call.reply.endDeferred(reply, count: count)
}

@Sendable
private func commandList(_ call: inout Invocation) throws(CommandError) {
    enum Filter {
        case all, module
        case category(CommandCategory?)
        case pattern(ByteView)
    }
    let filter: Filter
    if call.arguments.count == 2 {
        filter = .all
    } else {
        guard call.arguments.count == 5, call.arguments.isWord(2, "filterby") else { throw .syntax }
        if call.arguments.isWord(3, "module") {
            filter = .module
        } else if call.arguments.isWord(3, "aclcat") {
            filter = .category(CommandCategory(named: call.arguments[4]))
        } else if call.arguments.isWord(3, "pattern") {
            filter = .pattern(call.arguments[4])
        } else {
            throw .syntax
        }
    }
    func passes(_ row: CommandSpec) -> Bool {
        switch filter {
        case .all: true
        case .module:
            BuiltInModule.all.contains { call.arguments[4] == ByteView($0.name) && row.group.description == $0.group }
        case .category(let category): category.map { row.aclCategories.contains($0) } ?? false
        case .pattern(let pattern): row.fullName.withBytes { GlobPattern(pattern, ignoresCase: true).matches($0) }
        }
    }
    let reply = call.reply.beginDeferredArray()
    var count = 0
    for command in CommandTable.shared.commands {
        for row in [command] + command.subcommands where passes(row) {
            call.reply.bulk(row.fullName)
            count += 1
        }
    }
    call.reply.endDeferred(reply, count: count)
}

@Sendable
private func commandGetKeys(_ call: inout Invocation) throws(CommandError) {
    let named = try namedCall(&call)
    let reply = call.reply.beginDeferredArray()
    var count = 0
    named.row.forEachKey(named.arguments) { index, _ in
        call.reply.bulk(named.arguments[index])
        count += 1
    }
    call.reply.endDeferred(reply, count: count)
}

@Sendable
private func commandGetKeysAndFlags(_ call: inout Invocation) throws(CommandError) {
    let named = try namedCall(&call)
    let reply = call.reply.beginDeferredArray()
    var count = 0
    named.row.forEachKey(named.arguments) { index, spec in
        call.reply.array(2)
        call.reply.bulk(named.arguments[index])
        let flags = named.row.flags(of: spec, in: named.arguments)
        call.reply.set(flags.count)
        for flag in flags { flag.withBytes { call.reply.simple($0) } }
        count += 1
    }
    call.reply.endDeferred(reply, count: count)
}

/// The call that COMMAND GETKEYS is asked about.
private func namedCall(_ call: inout Invocation) throws(CommandError) -> (row: CommandSpec, arguments: Arguments) {
    let arguments = call.arguments.dropFirst(2)
    guard let found = CommandTable.shared.find(arguments[0]) else { throw .fixed("ERR Invalid command specified") }
    let row = CommandTable.shared.resolve(found, arguments).pointee
    guard row.subcommands.isEmpty || arguments.count == 1 else { throw .fixed("ERR Invalid command specified") }
    guard !row.keys.isEmpty else { throw .fixed("ERR The command has no key arguments") }
    guard row.accepts(argumentCount: arguments.count) else {
        throw .fixed("ERR Invalid number of arguments specified for command")
    }
    return (row, arguments)
}

extension CommandSpec {
    /// The key's access flags for this call. If the spec leaves the access open, they follow from the call's options.
    fileprivate func flags(of spec: KeySpec, in arguments: Arguments) -> [String] {
        guard spec.use == nil else { return spec.flagNames }
        let use = use(of: spec, in: arguments)
        return use == .both ? ["RW", "access", "update"] : use == .read ? ["RO", "access"] : ["OW", "update"]
    }
}

@Sendable
private func commandHelp(_ call: inout Invocation) throws(CommandError) {
    call.replyHelp([
        "COUNT",
        "    Reports how many commands a2 implements, not counting subcommands.",
        "DOCS [name ...]",
        "    Shows the summary, complexity and argument syntax of the named commands, or of all.",
        "    Name a subcommand with a bar, as in client|kill.",
        "GETKEYS command [arg ...]",
        "    Reports which arguments of a command line are keys, without running it.",
        "GETKEYSANDFLAGS command [arg ...]",
        "    Works like GETKEYS, and adds how the command would read or change each key.",
        "INFO [name ...]",
        "    Shows the arity, flags, key positions and ACL categories of the named commands,",
        "    or of all. COMMAND without a subcommand also shows all.",
        "LIST [FILTERBY <ACLCAT category | PATTERN pattern | MODULE name>]",
        "    Names all commands and subcommands, or those that pass the filter.",
    ])
}
