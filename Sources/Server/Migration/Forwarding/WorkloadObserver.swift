/// Finds the locks, queues and groups of keys in the commands of one connection.
import A2Base
import A2Commands
import A2NodeState

public struct WorkloadObserver {
    private var watchedKeys: [[UInt8]] = []
    /// The key of the last range read. A removal from it takes a job.
    private var rangeKey: [UInt8]?

    private static let watchedKeysMax = 64

    public init() {}

    /// The commands run atomically: one alone, a transaction, or a script followed by its calls.
    public mutating func uses(of commands: [[[UInt8]]], isTransaction: Bool, database: Int) -> [WorkloadSummary.Use] {
        var uses: [WorkloadSummary.Use] = []
        var allKeys = isTransaction ? exchange(&watchedKeys, with: []) : []
        var readKeys: Set<[UInt8]> = []
        var isScript = false
        var splitRule: SpreadRule?
        var managingCommand: String?
        for words in commands {
            guard let found = words.first?.withView(CommandTable.shared.find) else { continue }
            Transaction(found, words: words).forEach { found, arguments in
                let command = CommandTable.shared.resolve(found, arguments)
                guard command.pointee.accepts(argumentCount: arguments.count), !command.pointee.flags.contains(.pubsub)
                else { return }
                var keys: [[UInt8]] = []
                command.pointee.forEachKey(arguments) { index, _ in keys.append(words[index]) }
                allKeys += keys
                if isTransaction, !isScript, command.managesServer {
                    managingCommand = command.pointee.fullName
                }
                var kind = kind(of: command, arguments, keys: keys, isAlone: commands.count == 1)
                if isScript, command.pointee.flags.contains(.guardsScriptWrites) { readKeys.formUnion(keys) }
                if command.pointee.flags.contains(.write), !readKeys.isDisjoint(with: keys) {
                    kind = kind ?? .conditionalUpdate
                }
                if let kind {
                    uses.append(
                        WorkloadSummary.Use(kind, database: database, example: words[0].text.uppercased(), keys: keys))
                }
                isScript = isScript || command.pointee.flags.contains(.runsScript)
                if case .split = command.pointee.spread, !isTransaction, !isScript {
                    splitRule = command.pointee.spread
                }
            }
        }
        if let name = managingCommand?.uppercased(), !allKeys.isEmpty {
            uses.append(
                WorkloadSummary.Use(.mixedTransaction, database: database, example: "MULTI with \(name)", keys: allKeys)
            )
        }
        guard splitRule?.splitsAcrossKeyspaces != true, let first = allKeys.first,
            allKeys.contains(where: { $0 != first })
        else { return uses }
        let slot = first.withView(Slots.slot)
        let crossesSlots = splitRule == nil && allKeys.contains { $0.withView(Slots.slot) != slot }
        let example = isTransaction ? "MULTI" : commands[0][0].text.uppercased()
        return uses + [
            WorkloadSummary.Use(
                crossesSlots ? .acrossSlots : .together, database: database, example: example, keys: allKeys)
        ]
    }

    private mutating func kind(of command: Command.Reference, _ arguments: Arguments, keys: [[UInt8]], isAlone: Bool)
        -> WorkloadSummary.Kind?
    {
        func isNamed(_ names: StaticString...) -> Bool { names.contains { arguments.isWord(0, $0) } }
        func hasOption(from start: Int, _ names: StaticString...) -> Bool {
            (start..<arguments.count).contains { index in names.contains { arguments.isWord(index, $0) } }
        }
        let reach = command.pointee.reach
        if reach == .flushAll || reach == .select && !isAlone || arguments.namedDatabase(for: reach) != nil {
            return .acrossDatabases
        }
        if reach == .watch {
            watchedKeys = (watchedKeys + keys).suffix(Self.watchedKeysMax)
            return .conditionalUpdate
        }
        guard command.pointee.flags.contains(.write) else {
            if isNamed("zrange", "zrangebyscore", "zrevrange", "zrevrangebyscore", "lrange") { rangeKey = keys.first }
            return nil
        }
        if isNamed("setnx", "msetnx", "hsetnx") || isNamed("set", "msetex") && hasOption(from: 3, "nx") { return .lock }
        if isNamed("delifeq") || isNamed("set", "delex") && hasOption(from: 2, "ifeq", "ifne", "ifdeq", "ifdne") {
            return .conditionalUpdate
        }
        let pops = isNamed(
            "lpop", "rpop", "lmpop", "lmove", "rpoplpush", "spop", "zpopmin", "zpopmax", "zmpop", "getdel")
        return pops || command.pointee.flags.contains(.blocking) || isNamed("zrem", "lrem") && keys.first == rangeKey
            ? .queue : nil
    }
}
