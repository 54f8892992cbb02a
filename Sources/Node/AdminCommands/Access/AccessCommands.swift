/// The ACL command: user management and the log of denied requests.
import A2Base
import A2CRDT
import A2Commands
import A2Keyspace
import A2NodeState
import A2Options
import A2RESP

private let flags: CommandFlags = [.admin, .noScript, .loading, .stale]
private let edits: CommandFlags = [flags, .managesUsers, .mayReplicate]

private func row(
    _ name: StaticString, arity: Int, impact: CommandImpact, flags: CommandFlags, secrets: SecretArguments? = nil,
    arguments: StaticString = "", summary: StaticString, complexity: StaticString = "O(1)", handler: @escaping Handler
) -> Command {
    Command(
        name: name, arity: arity, impact: impact, flags: flags, secrets: secrets, arguments: arguments,
        summary: summary,
        since: "6.0.0", group: "server", complexity: complexity, handler: handler)
}

let accessCommands: [Command] = [
    Command(
        name: "ACL", arity: -2, summary: "Groups the subcommands that manage users and their permissions.",
        since: "6.0.0",
        group: "server", complexity: "See each subcommand.",
        subcommands: [
            row(
                "CAT", arity: -2, impact: .reads, flags: [.noScript, .loading, .stale], arguments: "[category]",
                summary: "Names the command categories that rules can refer to, or the commands in one of them.",
                complexity: "O(N) for the N commands that a2 implements.", handler: aclCategories),
            row(
                "DELUSER", arity: -3, impact: .endangers("deletes users, and closes their connections"), flags: edits,
                secrets: .all(from: 2), arguments: "username [username ...]",
                summary: "Removes users and disconnects their clients: on all nodes, unless this node has an aclfile.",
                complexity: "O(N) for N stored rules.",
                handler: aclDeleteUser),
            row(
                "DRYRUN", arity: -4, impact: .reads, flags: flags, arguments: "username command [arg [arg ...]]",
                summary:
                    "Checks a command line against a user's permissions. Replies OK or with the reason for denial.",
                complexity: "O(K*P) for K keys or channels and P patterns of the user.", handler: aclDryRun),
            row(
                "GENPASS", arity: -2, impact: .reads, flags: [.noScript, .loading, .stale], arguments: "[bits]",
                summary: "Replies with random bits from the operating system in hexadecimal, 256 by default.",
                handler: aclNewPassword),
            row(
                "GETUSER", arity: 3, impact: .reads, flags: flags, secrets: .all(from: 2), arguments: "username",
                summary: "Shows one user's flags, password hashes, and permitted commands, keys and channels.",
                complexity: "O(N) for a user with N rules.", handler: aclGetUser),
            row(
                "HELP", arity: 2, impact: .reads, flags: [.loading, .stale], arguments: "",
                summary: "Lists the subcommands with their arguments.", handler: aclHelp),
            row(
                "LIST", arity: 2, impact: .reads, flags: flags, arguments: "",
                summary: "Shows every user as one line of rules, in the syntax of ACL SETUSER.",
                complexity: "O(N) for N rules in total.", handler: aclList),
            row(
                "LOAD", arity: 2, impact: .endangers("replaces all users"), flags: flags.union(.managesUsers),
                arguments: "",
                summary: "Replaces this node's users with those in its aclfile. An error in the file changes nothing.",
                complexity: "O(N) for N rules in total.", handler: aclLoad),
            row(
                "LOG", arity: -2, impact: .readsUnless("reset"), flags: flags, arguments: "[count | RESET]",
                summary: "Shows the latest denied commands and failed logins on this node. RESET clears the record.",
                complexity: "O(N) for N entries.", handler: aclLog),
            row(
                "SAVE", arity: 2, impact: .administers, flags: flags.union(.managesUsers), arguments: "",
                summary: "Overwrites this node's aclfile with its current users.",
                complexity: "O(N) for N rules in total.",
                handler: aclSave),
            row(
                "SETUSER", arity: -3, impact: .administers, flags: edits, secrets: .all(from: 2),
                arguments: "username [rule [rule ...]]",
                summary: "Applies rules to a new or existing user: on all nodes, unless this node has an aclfile.",
                complexity: "O(N) for N stored rules.",
                handler: aclSetUser),
            row(
                "USERS", arity: 2, impact: .reads, flags: flags, arguments: "",
                summary: "Names the users that this node knows.",
                complexity: "O(N) for N users.", handler: aclUsers),
            row(
                "WHOAMI", arity: 2, impact: .reads, flags: [.noScript, .loading, .stale], arguments: "",
                summary: "Names the user that this connection is logged in as.", handler: aclWhoAmI),
        ])
]

@Sendable
private func aclWhoAmI(_ call: inout Invocation) throws(CommandError) {
    call.reply.bulk(bytes: call.session.user.name)
}

@Sendable
private func aclUsers(_ call: inout Invocation) throws(CommandError) {
    let users = call.node.users.all
    call.reply.array(users.count)
    for user in users { call.reply.bulk(bytes: user.name) }
}

@Sendable
private func aclCategories(_ call: inout Invocation) throws(CommandError) {
    guard call.arguments.count <= 3 else { throw .badSubcommand(call) }
    if call.arguments.count == 2 {
        call.reply.array(CommandCategory.allCases.count)
        for category in CommandCategory.allCases { call.reply.bulk(category.rawValue) }
        return
    }
    guard let category = CommandCategory(named: call.arguments[2]) else {
        throw .quoting("ERR Unknown category '", call.arguments[2])
    }
    let reply = call.reply.beginDeferredArray()
    var count = 0
    for command in CommandTable.shared.commands {
        for row in [command] + command.subcommands where row.aclCategories.contains(category) {
            call.reply.bulk(row.fullName)
            count += 1
        }
    }
    call.reply.endDeferred(reply, count: count)
}

@Sendable
private func aclList(_ call: inout Invocation) throws(CommandError) {
    let users = call.node.users.all
    call.reply.array(users.count)
    for user in users { call.reply.bulk(bytes: user.line) }
}

@Sendable
private func aclGetUser(_ call: inout Invocation) throws(CommandError) {
    let name = call.arguments[2].array
    guard let rules = call.node.users[name]?.rules else { return call.reply.null() }
    let flags = rules.flags + (UserRegistry.hasConflict(call.node.users.facts(of: name)) ? ["conflict"] : [])
    call.reply.map(6)
    call.reply.bulk("flags")
    call.reply.set(flags.count)
    for flag in flags { call.reply.bulk(flag) }
    call.reply.bulk("passwords")
    call.reply.array(rules.passwords.count)
    for hash in rules.passwords { call.reply.bulk(bytes: hash) }
    describe(rules.root, &call.reply)
    call.reply.bulk("selectors")
    call.reply.array(rules.selectors.count)
    for selector in rules.selectors {
        call.reply.map(3)
        describe(selector, &call.reply)
    }
}

private func describe(_ selector: Selector, _ reply: inout ReplyWriter) {
    for word in ["commands", selector.commands.text, "keys"] { reply.bulk(word) }
    reply.bulk(bytes: selector.keys.map(\.text).spaced)
    reply.bulk("channels")
    reply.bulk(bytes: selector.channelRules.spaced)
}

@Sendable
private func aclSetUser(_ call: inout Invocation) throws(CommandError) {
    let name = call.arguments[2].array
    let words = Array(call.arguments.words[3...])
    guard name.isOneWord, !name.isEmpty else { throw .fixed("ERR Usernames can't contain spaces or null characters") }
    let rules = try call.node.users.edited(name, by: words)
    // Bounded because every fact repeats the name and every node reads all facts on each edit.
    guard name.count <= 1024, rules.text.count <= 1 << 20 else {
        throw .fixed("ERR A user's name may take 1 KB, and its rules 1 MB")
    }
    if name == User.standardName, call.node.users.standard.admitsAll, !rules.admitsAll,
        let reason = call.node.objectionToPassword(call.node.settings)
    {
        throw .built("ERR The default user must stay on and without a password, because \(reason)")
    }
    try call.store(
        rules.facts,
        renewing: UserRules.joiningSelectors(words).flatMap(UserFact.fields(namedBy:)), of: name)
    call.reply.ok()
}

@Sendable
private func aclDeleteUser(_ call: inout Invocation) throws(CommandError) {
    let names = call.arguments.words[2...]
    if names.contains(User.standardName) { throw .fixed("ERR The 'default' user cannot be removed") }
    if !call.node.users.areLocal, let gate = call.node.systemGate { throw .built(gate.text) }
    var count = 0
    for name in names where !call.node.users.facts(of: name).isEmpty {
        if call.node.users[name] != nil { count += 1 }
        try call.store([.deleted], renewing: [.state], of: name)
    }
    call.reply.integer(count)
}

@Sendable
private func aclDryRun(_ call: inout Invocation) throws(CommandError) {
    guard let user = call.node.users[call.arguments[2].array] else {
        throw .quoting("ERR User '", call.arguments[2], "' not found")
    }
    let arguments = call.arguments.dropFirst(3)
    guard let command = CommandTable.shared.row(of: arguments) else {
        throw .quoting("ERR Command '", arguments[0], "' not found")
    }
    guard command.pointee.accepts(argumentCount: arguments.count) else { throw .wrongArity(command.pointee.fullName) }
    guard let denial = user.access?.denial(command, arguments) else { return call.reply.ok() }
    call.reply.bulk(denial.explanation(user, command, arguments))
}

@Sendable
private func aclNewPassword(_ call: inout Invocation) throws(CommandError) {
    guard call.arguments.count <= 3 else { throw .badSubcommand(call) }
    let bits = call.arguments.count == 3 ? Int(try call.arguments.integer(2)) : 256
    guard 1...4096 ~= bits else {
        throw .fixed(
            "ERR ACL GENPASS argument must be the number of bits for the output password, a positive number up to 4096")
    }
    call.reply.bulk(String(call.node.process.secretBytes((bits + 7) / 8).hexadecimal.prefix((bits + 3) / 4)))
}

@Sendable
private func aclLog(_ call: inout Invocation) throws(CommandError) {
    guard call.arguments.count <= 3 else { throw .badSubcommand(call) }
    if call.arguments.count == 3, call.arguments.isWord(2, "reset") {
        call.node.users.log.withLock { $0.removeAll() }
        return call.reply.ok()
    }
    let count = call.arguments.count == 3 ? max(Int(try call.arguments.integer(2)), 0) : 10
    let log = call.node.users.log.withLock { $0 }
    let now = call.nowMilliseconds
    log.write(latest: count, to: &call.reply, nowMilliseconds: now)
}

private let noFile = CommandError.fixed(
    "ERR This Redis instance is not configured to use an ACL file. You may want to specify users via the ACL SETUSER command and then issue a CONFIG REWRITE (assuming you have a Redis configuration file set) in order to store users in the Redis configuration."
)

@Sendable
private func aclLoad(_ call: inout Invocation) throws(CommandError) {
    guard let path = call.node.users.file else { throw noFile }
    do { try call.node.users.load(call.node.process.readFile(path), named: path) } catch {
        throw .built(
            "ERR \(error) WARNING: ACL errors detected, no change to the previously active ACL rules was performed")
    }
    call.reply.ok()
}

@Sendable
private func aclSave(_ call: inout Invocation) throws(CommandError) {
    guard let path = call.node.users.file else { throw noFile }
    do { try call.node.process.replaceFile(path, call.node.users.fileContents) } catch {
        throw .built("ERR There was an error trying to save the ACLs: \(error)")
    }
    call.reply.ok()
}

@Sendable
private func aclHelp(_ call: inout Invocation) throws(CommandError) {
    call.replyHelp([
        "CAT [category]",
        "    Names the command categories that rules can refer to, or the commands in one of them.",
        "DELUSER username [username ...]",
        "    Removes users and disconnects their clients. The default user cannot be removed.",
        "DRYRUN username command [arg ...]",
        "    Checks a command line against a user's permissions, without running it.",
        "GENPASS [bits]",
        "    Replies with random bits in hexadecimal: 256 by default, at most 4096.",
        "GETUSER username",
        "    Shows one user's flags, password hashes, and permitted commands, keys and channels.",
        "LIST",
        "    Shows every user as one line of rules, in the syntax of SETUSER.",
        "LOAD",
        "    Replaces this node's users with those in its aclfile.",
        "LOG [count | RESET]",
        "    Shows the latest denied commands and failed logins on this node, 10 by default.",
        "    RESET clears the record.",
        "SAVE",
        "    Overwrites this node's aclfile with its current users.",
        "SETUSER username [rule ...]",
        "    Applies rules to a new or existing user, for example: on >password ~cache:* +@read",
        "    SETUSER and DELUSER take effect on all nodes, unless this node has an aclfile.",
        "USERS",
        "    Names the users that this node knows.",
        "WHOAMI",
        "    Names the user that this connection is logged in as.",
    ])
}

/// These methods require the lock of `StoredUsers.partition`.
extension Invocation {
    /// Replaces the user's facts. The restrictions in the `renewing` fields are rewritten even if unchanged.
    func store(_ facts: [UserFact], renewing: [UserFact.Field] = [], of name: [UInt8]) throws(CommandError) {
        let life = facts == [.deleted] ? node.users.facts(of: name).life : node.users.nextLife(of: name)
        let facts = facts.map { $0.inLife(life) }
        guard !node.users.areLocal else { return node.users.set(Set(facts), of: name) }
        if let gate = node.systemGate { throw .built(gate.text) }
        let former = node.users.facts(of: name)
        let gone = former.removals(for: facts).map { $0.member(of: name) }.sorted { $0.lexicographicallyPrecedes($1) }
        let set = try collectionToFill(of: usersKey, .set)
        for fact in former.additions(for: facts, renewing: renewing) {
            fact.member(of: name).withView { _ = set.add($0) }
        }
        for member in gone { member.withView { _ = set.remove($0) } }
        readUsers()
    }
}
