/// A row defines one command: its spec and its handler. Rows are grouped by file, and the groups are listed only here.
import A2Base
import A2NodeState

public typealias Handler = @Sendable (inout Invocation) throws(CommandError) -> Void

public struct Command: Sendable {
    /// A call refers to the spec in the table, through which it finds the handler.
    public typealias Reference = CommandSpec.Reference

    public let spec: CommandSpec
    fileprivate let subcommands: [Command]
    @usableFromInline let handler: Handler

    public init(
        name: StaticString, arity: Int, impact: CommandImpact? = nil, flags: CommandFlags = [],
        reach: CommandReach? = nil, spread: SpreadRule? = nil,
        keys: [KeySpec] = [], arguments: StaticString = "",
        summary: StaticString, since: StaticString, group: StaticString, complexity: StaticString = "O(1)",
        conflict: StaticString = "", categories: StaticString = "", tips: StaticString = "",
        subcommands: [Command] = [], handler: @escaping Handler = unknownSubcommand
    ) {
        spec = CommandSpec(
            name: name, arity: arity, impact: impact, flags: flags, reach: reach, spread: spread, keys: keys,
            arguments: arguments,
            summary: summary, since: since,
            group: group, complexity: complexity, conflict: conflict, categories: categories, tips: tips,
            subcommands: subcommands.map(\.spec))
        self.subcommands = subcommands
        self.handler = handler
    }

    fileprivate static let groups: [[Command]] = [
        stringCommands, conditionalCommands, boundedIncrementCommands, multiStringCommands, stringRangeCommands,
        counterCommands, lcsCommands, bitmapCommands,
        bitfieldCommands, setCommands, setRandomCommands, setAlgebraCommands, hashCommands, fieldExpiryCommands,
        hashReadingCommands,
        listCommands, listSearchCommands, listMoveCommands, sortedSetCommands, sortedSetRangeCommands,
        sortedSetPopCommands, sortedSetAlgebraCommands, geoCommands, geoSearchCommands, hyperLogLogCommands,
        elementScanCommands, keyCommands, sortCommands, expiryCommands,
        payloadCommands, migrateCommands, scanCommands, walkCommands,
        transactionCommands, scriptCommands, functionCommands, blockingCommands, pubSubCommands, streamCommands,
        streamReadCommands, groupCommands, pendingCommands, idempotenceCommands, streamInfoCommands, quotaCommands,
        spendingCommands, documentCommands, documentReadingCommands, documentEditCommands, indexCommands, queryCommands,
        connectionCommands, clientCommands, serverCommands, persistenceCommands, introspectionCommands,
        diagnosticCommands, profilingCommands, memoryCommands, configurationCommands, infoCommands, debugCommands,
        accessCommands,
        a2Commands, historyCommands, healthCommands, conflictCommands, tokenCommands, digestCommands, peerCommands,
        disputeCommands,
        formatCommands, placementCommands,
        invitationCommands, recordCommands,
        clusterCommands, metricsCommands,
        keyspaceCommands, versionCommands, replicationCommands, migrationCommands, relayCommands,
    ]

    /// Every row, each followed by its subcommands: the order of `CommandSpec.index`. Never freed.
    @usableFromInline nonisolated(unsafe) static let all: UnsafeBufferPointer<Command> = {
        let rows = groups.joined().flatMap { [$0] + $0.subcommands }
        precondition(rows.count == CommandTable.shared.rowCount, "rows and specs are numbered differently")
        let storage = UnsafeMutableBufferPointer<Command>.allocate(capacity: rows.count)
        _ = storage.initialize(from: rows)
        return UnsafeBufferPointer(storage)
    }()
}

extension CommandTable {
    public static let shared = CommandTable(Command.groups.joined().map(\.spec))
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
