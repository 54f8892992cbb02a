/// A2.RELAY: inspects a peer through this node, for consoles that can reach only one client port.
import A2Base
import A2Commands
import A2NodeState
import A2PeerWire
import A2RESP

let relayCommands: [Command] = [
    Command(
        name: "A2.RELAY", arity: -4, impact: .readsUnless("reset"),
        flags: [.admin, .noScript, .noMulti, .loading, .stale],
        arguments: "node-id numwords word [word ...]",
        summary:
            "Runs read-only inspection commands on a peer, through its peer port, and returns an array of their replies. Each command is preceded by its number of words. The user needs permission for each of them.",
        since: "0.9.0", group: "a2", complexity: "That of the commands, plus one round trip to the peer.",
        conflict: "shows the state of the named node", tips: "nondeterministic_output", handler: relay)
]

private let commandsMax = 256
private let wordsPerCommandMax = 16
private let bytesMax = 1 << 20

private func relayedCall(_ words: [[UInt8]]) throws(CommandError) -> Transaction {
    let found = words[0].withView { CommandTable.shared.find($0) }
    let row =
        found?.pointee.isContainer == true && words.count > 1
        ? words[1].withView { found?.pointee.subcommand(named: $0) } : found
    guard let row, row.pointee.flags.contains(.relayable) else {
        throw words[0].withView { .quoting("ERR '", $0, "' cannot be relayed: connect to that node") }
    }
    guard row.pointee.accepts(argumentCount: words.count) else { throw .wrongArity(row.pointee.fullName) }
    return Transaction(row, words: words)
}

@Sendable
private func relay(_ call: inout Invocation) throws(CommandError) {
    let commands = try relayedWords(call.arguments)
    let node = call.node
    let session = call.sessionPointer
    let now = call.nowMilliseconds
    for words in commands {
        var refusal: CommandError?
        try relayedCall(words).forEach {
            refusal = node.refusal(of: $0, $1, session, in: .topLevel, nowMilliseconds: now)
        }
        if let refusal { throw refusal }
    }
    call.effect = .host(.relay(node: try call.peer(1), commands: commands))
}

private func relayedWords(_ arguments: Arguments) throws(CommandError) -> [[[UInt8]]] {
    var commands = [[[UInt8]]]()
    var index = 2
    guard (2..<arguments.count).reduce(0, { $0 + arguments[$1].count }) <= bytesMax else {
        throw .fixed("ERR the relayed commands are larger than 1 MB")
    }
    while index < arguments.count {
        let count = try arguments.integer(index)
        guard count > 0, count <= min(wordsPerCommandMax, arguments.count - index - 1) else {
            throw .fixed("ERR numwords must be between 1 and 16, and that many words must follow")
        }
        guard commands.count < commandsMax else {
            throw .fixed("ERR at most 256 commands can be relayed at once")
        }
        commands.append((1...Int(count)).map { arguments[index + $0].array })
        index += 1 + Int(count)
    }
    return commands
}
