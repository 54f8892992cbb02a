/// A row defines one command: its spec and its handler. The rows are in modules above this one.
import A2Base
import A2NodeState

public typealias Handler = @Sendable (inout Invocation) throws(CommandError) -> Void

/// `AllCommands` defines this function, and the linker finds it. So the modules that run commands need not wait for the
/// handlers to compile, and no program can use the table before it has its rows.
@_silgen_name("a2_command_rows")
private func linkedCommandRows() -> [Command]

public struct Command: Sendable {
    /// A call refers to the spec in the table, through which it finds the handler.
    public typealias Reference = CommandSpec.Reference

    public let spec: CommandSpec
    fileprivate let subcommands: [Command]
    @usableFromInline let handler: Handler

    public init(
        name: StaticString, arity: Int, impact: CommandImpact? = nil, flags: CommandFlags = [],
        reach: CommandReach? = nil, spread: SpreadRule? = nil, claims: ClaimRule? = nil,
        secrets: SecretArguments? = nil,
        keys: [KeySpec] = [], arguments: StaticString = "",
        summary: StaticString, since: StaticString, group: StaticString, complexity: StaticString = "O(1)",
        conflict: StaticString = "", categories: StaticString = "", tips: StaticString = "",
        subcommands: [Command] = [], handler: @escaping Handler = unknownSubcommand
    ) {
        spec = CommandSpec(
            name: name, arity: arity, impact: impact, flags: flags, reach: reach, spread: spread, claims: claims,
            secrets: secrets, keys: keys,
            arguments: arguments,
            summary: summary, since: since,
            group: group, complexity: complexity, conflict: conflict, categories: categories, tips: tips,
            subcommands: subcommands.map(\.spec))
        self.subcommands = subcommands
        self.handler = handler
    }

    fileprivate static let topLevel = linkedCommandRows()

    /// Every row, each followed by its subcommands: the order of `CommandSpec.index`. Never freed.
    @usableFromInline nonisolated(unsafe) static let all: UnsafeBufferPointer<Command> = {
        let rows = topLevel.flatMap { [$0] + $0.subcommands }
        precondition(rows.count == CommandTable.shared.rowCount, "rows and specs are numbered differently")
        let storage = UnsafeMutableBufferPointer<Command>.allocate(capacity: rows.count)
        _ = storage.initialize(from: rows)
        return UnsafeBufferPointer(storage)
    }()
}

extension CommandTable {
    public static let shared = CommandTable(Command.topLevel.map(\.spec))
}

extension CommandSpec {
    /// Whether the command only reads, and reads keys that it does not name. These may be CRDT keys as well as strong
    /// ones.
    public var listsKeys: Bool {
        switch reach {
        case .keysMatching, .randomKey, .scan, .database, .index: !flags.mayWrite
        default: false
        }
    }
}

extension Command.Reference {
    @inlinable @inline(__always)
    public var handler: Handler { Command.all[pointee.index].handler }
}

extension Transaction {
    /// A command without keys or effects, for code that needs an `Invocation` while no command runs.
    public static var placeholder: Transaction { Transaction(words: [Array("PING".utf8)]) }

    /// One command that the node issues itself.
    public convenience init(words: [[UInt8]]) {
        guard let command = words[0].withView({ CommandTable.shared.find($0) }) else {
            preconditionFailure("the node calls a command that it does not have")
        }
        self.init(command, words: words)
    }
}

/// The handler of a container command that is called without a subcommand.
@Sendable
public func unknownSubcommand(_ call: inout Invocation) throws(CommandError) {
    throw .wrongArity(call.commandName)
}
