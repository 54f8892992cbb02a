/// Finds the locks, queues and groups of keys in the commands of one connection.
import A2Base
import A2Commands
import A2NodeState

public struct WorkloadObserver {
    /// The keys of the commands that `uses` was last given.
    public private(set) var lastKeys: [[UInt8]] = []
    private var watchedKeys: [[UInt8]] = []
    /// The key that was last read as a whole. A later removal of one of its elements counts as the use of a queue.
    private var rangeKey: [UInt8]?

    /// The outlines of the scripts whose calls were not observed, by the script's text or hash.
    private var outlines: [[UInt8]: ScriptOutline] = [:]

    private static let watchedKeysMax = 64
    private static let outlinesMax = 128

    public init() {}

    /// The uses of keys in `commands`, which run as one atomic unit: a single command, a transaction, or a script
    /// followed by its calls. If a script's calls are unknown, `scriptText` finds its text from the first argument of
    /// EVAL, EVALSHA or FCALL.
    public mutating func uses(
        of commands: [[[UInt8]]], isTransaction: Bool, database: Int, scriptText: (([UInt8]) -> [UInt8]?)? = nil
    ) -> [WorkloadSummary.Use] {
        var uses: [WorkloadSummary.Use] = []
        var allKeys = isTransaction ? exchange(&watchedKeys, with: []) : []
        var readKeys: Set<[UInt8]> = []
        var scriptReads: ScriptReads?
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
                if isTransaction, scriptReads == nil, command.managesServer {
                    managingCommand = command.pointee.fullName
                }
                var kind = kind(of: command, arguments, keys: keys, isAlone: commands.count == 1)
                let rule = command.pointee.claims(in: arguments)
                if rule.readsValue { readKeys.formUnion(keys) }
                // Counters merge, so an INCR of a key that a script has only found to exist needs no order.
                let isCount = rule == .increments && scriptReads?.isPresence == true
                if rule.writes, !isCount, !readKeys.isDisjoint(with: keys) { kind = kind ?? .conditionalUpdate }
                if scriptReads?.addCall(rule, keys: keys) == true { kind = kind ?? .dependentWrite }
                // A key that is created and then incremented is the counter of a rate limiter, so it is not a lock.
                if rule == .increments { uses.removeAll { $0.kind == .lock && $0.prefixes == keys } }
                if let scriptText, command.pointee.flags.contains(.runsScript), command.pointee.flags.mayWrite {
                    if outlines.count > Self.outlinesMax { outlines = [:] }
                    let outline = outlines[words[1]] ?? ScriptOutline(scriptText(words[1]))
                    outlines[words[1]] = outline
                    keys += outline.literalKeys
                    kind = outline.kind
                }
                allKeys += keys
                if let kind, !keys.isEmpty || !kind.isAboutKeys {
                    uses.append(
                        WorkloadSummary.Use(kind, database: database, example: words[0].text.uppercased(), keys: keys))
                }
                if command.pointee.flags.contains(.runsScript) { scriptReads = .nothing }
                if case .split = command.pointee.spread, !isTransaction, scriptReads == nil {
                    splitRule = command.pointee.spread
                }
            }
        }
        lastKeys = allKeys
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
        let reach = command.pointee.reach
        if reach == .flushAll || reach == .select && !isAlone || arguments.namedDatabase(for: reach) != nil {
            return .acrossDatabases
        }
        if reach == .watch {
            watchedKeys = (watchedKeys + keys).suffix(Self.watchedKeysMax)
            return .conditionalUpdate
        }
        let rule = command.pointee.claims(in: arguments)
        if rule == .readsKey { rangeKey = keys.first }
        return rule == .removesElements && keys.first == rangeKey ? .queue : WorkloadSummary.Kind(rule)
    }
}

extension ScriptReads {
    fileprivate var isPresence: Bool { if case .presence = self { true } else { false } }

    /// Records one call of a script, and returns whether it is a write that may depend on the script's earlier reads.
    fileprivate mutating func addCall(_ rule: ClaimRule, keys: [[UInt8]]) -> Bool {
        let hashes = keys.map { key in key.withView { keyHash($0, seed: 0) } }
        if rule.reads { for hash in hashes { add(rule, keyHash: hash) } }
        guard rule.writes, self != .nothing else { return false }
        // The source does not tell whether a key that was read was missing. Assume that it was, so that every write
        // counts, except an increment of a key of which only the presence was read.
        return rule != .increments || hashes.contains(where: influencesWrite)
    }
}

/// The use of keys that can be guessed from the text of a script. In doubt, and for a script whose text is unknown, a
/// write is assumed to depend on the script's reads.
private struct ScriptOutline {
    private(set) var kind: WorkloadSummary.Kind?
    /// The key names that are string literals in the script's calls. For a concatenated name, this is its prefix.
    private(set) var literalKeys: [[UInt8]] = []

    private static let literalKeysMax = 16

    init(_ text: [UInt8]?) {
        guard let text else {
            kind = .conditionalUpdate
            return
        }
        let code = text.filter { $0 > UInt8(ascii: " ") }
        var rules: [ClaimRule] = []
        var isOpaque = false
        for call in code.split(separator: "call(".utf8, omittingEmptySubsequences: false).dropFirst() {
            let parts = call.split(maxSplits: 4, omittingEmptySubsequences: false) { "'\"".utf8.contains($0) }
            guard parts.count > 2, parts[0].isEmpty, let row = Array(parts[1]).withView(CommandTable.shared.find) else {
                isOpaque = true
                continue
            }
            rules.append(row.pointee.claims)
            if case .byOption = row.pointee.claims,
                Array(call).text.lowercased().replacing("\"", with: "'").contains("nx'")
            {
                rules.append(.createsCells)
            }
            if row.pointee.firstKey == 1, parts.count > 4, parts[2].elementsEqual(",".utf8),
                !row.pointee.flags.contains(.pubsub), literalKeys.count < Self.literalKeysMax
            {
                literalKeys.append(Array(parts[3]))
            }
        }
        let isConditional = isOpaque || rules.contains(where: \.readsValue) && rules.contains(where: \.writes)
        kind = rules.lazy.compactMap(WorkloadSummary.Kind.init).first ?? (isConditional ? .conditionalUpdate : nil)
        var reads = ScriptReads.nothing
        if kind == nil, rules.contains(where: { reads.addCall($0, keys: [[]]) }) { kind = .dependentWrite }
    }
}
