/// Everything about a command except its handler: name, arity, flags, key positions and documentation.
///
/// The arity and key checks, ACL rules, COMMAND, console completion and a2-commands(7) are derived from it. The rows in
/// the module Commands define the specs.
import A2Base

public struct CommandFlags: OptionSet, Sendable {
    public let rawValue: UInt64

    public init(rawValue: UInt64) { self.rawValue = rawValue }

    public static let write = CommandFlags(rawValue: 1 << 0)
    public static let readOnly = CommandFlags(rawValue: 1 << 1)
    /// May need memory: refused over maxmemory when nothing can be evicted.
    public static let denyOutOfMemory = CommandFlags(rawValue: 1 << 2)
    public static let admin = CommandFlags(rawValue: 1 << 3)
    public static let fast = CommandFlags(rawValue: 1 << 4)
    public static let noScript = CommandFlags(rawValue: 1 << 5)
    public static let loading = CommandFlags(rawValue: 1 << 6)
    public static let stale = CommandFlags(rawValue: 1 << 7)
    public static let skipMonitor = CommandFlags(rawValue: 1 << 8)
    public static let skipSlowLog = CommandFlags(rawValue: 1 << 9)
    /// Allowed before AUTH.
    public static let noAuth = CommandFlags(rawValue: 1 << 10)
    public static let noMulti = CommandFlags(rawValue: 1 << 11)
    /// Runs inside MULTI instead of being queued: EXEC, DISCARD, MULTI, WATCH, QUIT, RESET.
    public static let notQueued = CommandFlags(rawValue: 1 << 12)
    public static let pubsub = CommandFlags(rawValue: 1 << 13)
    public static let blocking = CommandFlags(rawValue: 1 << 14)
    public static let noAsyncLoading = CommandFlags(rawValue: 1 << 15)
    public static let allowBusy = CommandFlags(rawValue: 1 << 16)
    public static let mayReplicate = CommandFlags(rawValue: 1 << 17)
    public static let sentinelOnly = CommandFlags(rawValue: 1 << 18)
    /// The command's keys are not at fixed positions.
    public static let movableKeys = CommandFlags(rawValue: 1 << 19)
    /// Available only if enable-debug-command allows it.
    public static let protected = CommandFlags(rawValue: 1 << 21)
    /// Scans all partitions, one at a time.
    public static let walks = CommandFlags(rawValue: 1 << 20)
    /// EVAL and its variants, which the executor runs because they may need partitions that no argument names.
    public static let runsScript = CommandFlags(rawValue: 1 << 22)
    public static let noMandatoryKeys = CommandFlags(rawValue: 1 << 23)
    /// SCRIPT and FUNCTION: the handler gets the thread's Lua state and the partition of the stored scripts.
    public static let managesScripts = CommandFlags(rawValue: 1 << 24)
    /// The SUBSCRIBE and UNSUBSCRIBE families, which reply with pushes.
    public static let subscribes = CommandFlags(rawValue: 1 << 25)
    /// The ACL commands that change users, such as SETUSER and LOAD: the handler gets the partition of the stored
    /// users.
    public static let managesUsers = CommandFlags(rawValue: 1 << 26)
    /// FT.CREATE, FT.ALTER and the commands that change aliases or dictionaries: the handler gets the partition of the
    /// stored index definitions.
    public static let managesIndexes = CommandFlags(rawValue: 1 << 28)
    /// Copies elements from its source keys to another key. Runs on the script thread if the keys are large.
    public static let copiesElements = CommandFlags(rawValue: 1 << 27)
    /// The reply reveals keys that the call does not name, so the user must be allowed to read all keys.
    public static let readsAllKeys = CommandFlags(rawValue: 1 << 30)

    /// EXEC: it is admitted with the flags and keys of the queued commands.
    public static let runsTransaction = CommandFlags(rawValue: 1 << 40)
    /// Updates the access times of its keys even under CLIENT NO-TOUCH.
    public static let touches = CommandFlags(rawValue: 1 << 41)
    /// CLIENT: runs during a pause, and does not use up CLIENT CACHING.
    public static let managesClients = CommandFlags(rawValue: 1 << 42)
    /// FUNCTION: only FUNCTION KILL ends its Lua code, not SCRIPT KILL.
    public static let managesFunctions = CommandFlags(rawValue: 1 << 43)
    /// Allowed on a subscribed RESP2 connection.
    public static let allowSubscriber = CommandFlags(rawValue: 1 << 44)
    /// PING: replies BUSY while a script is overdue, and as `ServiceVerdict` says, so that health checks notice trouble.
    public static let checksHealth = CommandFlags(rawValue: 1 << 45)
    /// Changes or depends on the state of its connection. Not available over HTTP, where users share connections.
    public static let stateful = CommandFlags(rawValue: 1 << 46)
    /// The command changes nothing, but lacks the flag `readOnly` because it reads no keys.
    public static let informative = CommandFlags(rawValue: 1 << 47)
    /// Has `blocking`, but blocks only with the option BLOCK.
    public static let blocksByOption = CommandFlags(rawValue: 1 << 48)
    /// Allowed in A2.RELAY. Such a command does not write, block, or depend on its connection.
    public static let relayable = CommandFlags(rawValue: 1 << 49)
    /// Removes whole keys and does nothing else, so it may use the last segment of the log on a full disk.
    public static let freesDisk = CommandFlags(rawValue: 1 << 50)
    /// Reads or frees a cursor, which holds the unread rows of an FT.AGGREGATE.
    public static let usesCursor = CommandFlags(rawValue: 1 << 53)
    /// Fails if its first argument names an index that exists.
    public static let createsIndex = CommandFlags(rawValue: 1 << 54)
    /// Only looks at its keys, or replaces them whole, so the values of cold keys may stay on disk.
    public static let ignoresValues = CommandFlags(rawValue: 1 << 55)
    /// A provisional user (see `User.isProvisional`) may run the command: it changes nothing that outlasts the node's
    /// joining of a cluster, and shows no value and no secret. Only administrative rows state this flag; for the others
    /// `CommandSpec.init` derives it.
    public static let servesJoin = CommandFlags(rawValue: 1 << 56)
    /// A call may be recorded in the `AuditLog`. This flag follows from the row's `CommandImpact`.
    public static let audited = CommandFlags(rawValue: 1 << 58)
    /// Applications send the command, as opposed to consoles and exporters. `CommandSpec.init` derives this flag, so no
    /// row states it.
    public static let ofApplications = CommandFlags(rawValue: 1 << 59)
    /// Load balancers and exporters send the command. It therefore does not get `ofApplications`, although it is not
    /// administrative.
    public static let monitors = CommandFlags(rawValue: 1 << 60)

    public static let managesSystemKeys: CommandFlags = [.managesScripts, .managesUsers, .managesIndexes]

    /// Subcommands have these flags if their command has them.
    static let inherited: CommandFlags = [.managesClients, .managesFunctions]

    /// Whether the command may produce a frame.
    public var mayWrite: Bool { !isDisjoint(with: [.write, .mayReplicate]) }
}

/// The positions of a command's keys and how they are accessed, as COMMAND INFO reports them.
public struct KeySpec: Sendable {
    /// How the keys of a call are found.
    public enum Search: Sendable {
        /// A fixed range of arguments.
        case range
        /// After a key count, which is the argument before `first`.
        case number
        /// The key after this keyword, searched from `first`. The last occurrence counts.
        case word(StaticString)
        /// The patterns after BY and GET. They expand at run time, so the keys may be in any partition.
        case patterns
        /// The first half of the arguments after STREAMS.
        case streams
        /// The key at `first`, or if that is empty all arguments after KEYS.
        case migrated
    }

    public let search: Search
    /// Index of the first key; the command's name is 0.
    public let first: Int
    /// Index of the last key of a range; negative counts from the end: -1 is the last argument.
    public let last: Int
    public let step: Int
    /// Redis' flags, such as "RW ACCESS UPDATE".
    public let flags: StaticString
    /// How the command uses these keys; nil if that depends on the arguments.
    public let use: KeyUse?

    private init(by search: Search, _ first: Int, _ last: Int, step: Int = 1, _ flags: StaticString) {
        self.search = search
        self.first = first
        self.last = last
        self.step = step
        self.flags = flags
        use = KeyUse(flags: flags)
    }

    public init(_ first: Int, _ last: Int, step: Int = 1, _ flags: StaticString) {
        self.init(by: .range, first, last, step: step, flags)
    }

    /// Keys that follow a key count at `index`.
    public init(countedAt index: Int, step: Int = 1, _ flags: StaticString) {
        self.init(by: .number, index + 1, 0, step: step, flags)
    }

    /// The key that follows a keyword.
    public init(behind word: StaticString, from index: Int, _ flags: StaticString) {
        self.init(by: .word(word), index, 0, flags)
    }

    public init(streamsFrom index: Int, _ flags: StaticString) { self.init(by: .streams, index, -1, flags) }

    public init(migratedAt index: Int, _ flags: StaticString) { self.init(by: .migrated, index, -1, flags) }

    /// Key patterns, searched from `index`.
    public init(patternsFrom index: Int, _ flags: StaticString) { self.init(by: .patterns, index, 0, flags) }

    /// The positions of a call's keys. Empty if the key count is invalid or too large; the handler rejects such a call.
    @inline(__always)
    func places(in arguments: Arguments) -> Range<Int> {
        if case .range = search {
            let end = last < 0 ? arguments.count + last + 1 : min(last + 1, arguments.count)
            return first..<max(first, end)
        }
        return searchedPlaces(in: arguments)
    }

    @inline(never)
    private func searchedPlaces(in arguments: Arguments) -> Range<Int> {
        switch search {
        case .range, .patterns: return first..<first
        case .streams: return arguments.streamKeys
        case .migrated:
            // As in Redis, the single key and the keys after KEYS have a spec each.
            let keys = arguments.migratedKeys
            return (keys.lowerBound == 3) == (first == 3) ? keys : first..<first
        case .number: return first..<countedEnd(in: arguments)
        case .word(let word):
            var found = first
            var index = first
            while index < arguments.count - 1 {
                if arguments[index].equalsIgnoringCase(word) { found = index + 1 }
                // Skip the name after STORE, BY and the like, because a key or a pattern may itself be called "store".
                index += Self.wordsBeforeNames.contains { arguments.isWord(index, $0) } ? 2 : 1
            }
            return found..<(found > first ? found + 1 : found)
        }
    }

    private static let wordsBeforeNames: [StaticString] = ["store", "storedist", "by", "get"]

    fileprivate func firstPattern(in arguments: Arguments) -> Int? {
        guard case .patterns = search else { return nil }
        var index = first
        while index < arguments.count - 1 {
            if arguments.isWord(index, "by") || arguments.isWord(index, "get"),
                arguments[index + 1].firstIndex(of: UInt8(ascii: "*")) != nil
            {
                return index + 1
            }
            index += 1
        }
        return nil
    }

    private func countedEnd(in arguments: Arguments) -> Int {
        guard first <= arguments.count, let count = arguments[first - 1].canonicalInteger, count > 0,
            count <= (arguments.count - first) / step
        else { return first }
        return first + Int(count) * step
    }

    public static func one(_ flags: StaticString, at index: Int = 1) -> KeySpec { KeySpec(index, index, flags) }
}

public struct CommandSpec: Sendable {
    public typealias Reference = UnsafePointer<CommandSpec>

    /// The number of arguments, the name included; negative means "at least".
    public let arity: Int
    public internal(set) var flags: CommandFlags
    public let hasKeys: Bool
    /// Exactly one key at a fixed position: the common case, executed without bookkeeping. Stored, because calling a
    /// getter from another module copies the whole row.
    public let hasSingleKey: Bool
    /// All arguments are keys, and each is treated by itself, as by DEL. A call with one can then take the fast path.
    public let isKeyList: Bool
    public let reach: CommandReach
    public let claims: ClaimRule
    /// Stored, like `hasSingleKey`, because a getter would copy the whole row; see `ClaimRule.argumentCountMin`.
    public let claimingArgumentCountMin: Int
    /// The positions of the first and the last key, and the step between keys, over the specs with a fixed range. All
    /// three are 0 if there is no such spec.
    public let firstKey: Int
    public let lastKey: Int
    public let keyStep: Int
    /// Position in the flat list of all rows, subcommands included; indexes statistics.
    public internal(set) var index = 0

    /// Uppercase. For a subcommand, without the parent's name.
    public let name: StaticString
    public let keys: [KeySpec]
    public let spread: SpreadRule
    public let impact: CommandImpact
    public let secrets: SecretArguments?
    /// Redis' notation: `key value [NX | XX] [EX seconds | KEEPTTL]`.
    public let arguments: StaticString
    public let summary: StaticString
    public let since: StaticString
    public let group: StaticString
    public let complexity: StaticString
    /// How concurrent uses in two regions are resolved.
    public let conflict: StaticString
    /// ACL categories beyond those that follow from flags and group, such as "@dangerous".
    public let categories: StaticString
    /// Redis' hints for clients, such as "nondeterministic_output".
    public let tips: StaticString
    public internal(set) var subcommands: [CommandSpec]
    /// The subcommands at stable addresses; set when the table is built.
    private var settledSubcommands = SubcommandRows()
    /// The name of the command this is a subcommand of.
    public internal(set) var parent: StaticString?

    private struct SubcommandRows: @unchecked Sendable {
        var rows = UnsafeMutableBufferPointer<CommandSpec>(start: nil, count: 0)
    }

    public init(
        name: StaticString, arity: Int, impact: CommandImpact?, flags: CommandFlags, reach: CommandReach? = nil,
        spread: SpreadRule? = nil, claims: ClaimRule? = nil, secrets: SecretArguments?,
        keys: [KeySpec], arguments: StaticString,
        summary: StaticString, since: StaticString, group: StaticString, complexity: StaticString,
        conflict: StaticString, categories: StaticString, tips: StaticString,
        subcommands: [CommandSpec]
    ) {
        self.name = name
        self.arity = arity
        // A command that only groups subcommands runs nothing itself. It counts as a write, because a newer server may
        // know further subcommands.
        let isPureContainer = !subcommands.isEmpty && arity == -2
        guard
            let impact = impact ?? (isPureContainer ? .writes : CommandImpact(implying: flags, hasKeys: !keys.isEmpty))
        else { preconditionFailure("the row \(name) has to state its impact") }
        self.impact = impact
        self.secrets = secrets
        let isOfOperators = !flags.isDisjoint(with: [.admin, .monitors]) || group.description == "server"
        let isHarmless =
            flags.contains(.loading) && impact.onlyReads && keys.isEmpty
            && flags.isDisjoint(with: [.admin, .pubsub, .readsAllKeys])
        self.flags = flags.union(impact.isAudited ? .audited : []).union(isHarmless ? .servesJoin : [])
            .union(flags.contains(.write) || !isOfOperators ? .ofApplications : [])
        self.keys = keys
        hasKeys = !keys.isEmpty
        let isQuota = group.description == "quota"
        let reachOfKeys: CommandReach = keys.isEmpty ? .thisNode : isQuota ? .crdtKeys : .keys
        self.reach = reach ?? (flags.contains(.runsScript) ? .script : reachOfKeys)
        self.spread = spread ?? (keys.isEmpty || flags.contains(.pubsub) ? .keyless : isQuota ? .quota : .keys)
        let fixed = keys.filter { if case .range = $0.search { true } else { false } }
        firstKey = fixed.first?.first ?? 0
        lastKey = fixed.last?.last ?? 0
        keyStep = fixed.last?.step ?? 0
        hasSingleKey = firstKey > 0 && firstKey == lastKey && flags.isDisjoint(with: [.movableKeys, .copiesElements])
        isKeyList = if case .split(.sum, step: 1) = self.spread { true } else { false }
        self.claims = claims ?? ClaimRule(implying: flags, keys: keys)
        claimingArgumentCountMin = self.claims.argumentCountMin(firstKey: firstKey)
        self.arguments = arguments
        self.summary = summary
        self.since = since
        self.group = group
        self.complexity = complexity
        self.conflict = conflict
        self.categories = categories
        self.tips = tips
        self.subcommands = subcommands
    }

    /// Copies the subcommands to stable addresses. Called once, when the table is made; the copies live as long as the
    /// process.
    mutating func settleSubcommands() {
        let rows = UnsafeMutableBufferPointer<CommandSpec>.allocate(capacity: subcommands.count)
        _ = rows.initialize(from: subcommands)
        settledSubcommands.rows = rows
    }

    public func subcommand(named name: ByteView) -> Reference? {
        for index in settledSubcommands.rows.indices
        where name.equalsIgnoringCase(ByteView(settledSubcommands.rows[index].name)) {
            guard let start = settledSubcommands.rows.baseAddress else { return nil }
            return Reference(start + index)
        }
        return nil
    }

    @inline(__always)
    public func accepts(argumentCount: Int) -> Bool {
        arity >= 0 ? argumentCount == arity : argumentCount >= -arity
    }

    /// The name in lower case, with that of the parent as in "client|list". Error texts and statistics spell it so.
    public var fullName: String {
        let own = name.description.lowercased()
        guard let parent else { return own }
        return "\(parent.description.lowercased())|\(own)"
    }

    /// Whether an argument of the call is a secret.
    public func hasPassword(in arguments: Arguments) -> Bool {
        (0..<arguments.count).contains { hides($0, of: arguments) }
    }

    /// How many arguments follow the keys of a command that is split by them. Every part repeats these.
    public var sharedArgumentCount: Int { max(-lastKey - 1, 0) }

    /// Whether the command has subcommands.
    public var isContainer: Bool { !subcommands.isEmpty }

    /// Visits the positions of a call's keys in order. Used for locking and for COMMAND GETKEYS.
    @inline(__always)
    public func forEachKey(_ arguments: Arguments, _ body: (Int, KeySpec) -> Void) {
        for spec in keys {
            let places = spec.places(in: arguments)
            var index = places.lowerBound
            while index < places.upperBound {
                body(index, spec)
                index += spec.step
            }
        }
    }

    /// The index of the first key pattern. A call that has one may read any key.
    func firstPattern(in arguments: Arguments) -> Int? {
        flags.contains(.movableKeys) ? keys.lazy.compactMap { $0.firstPattern(in: arguments) }.first : nil
    }

    /// The partitions that a call accesses.
    public func partitions(of arguments: Arguments) -> PartitionSet {
        if !flags.isDisjoint(with: .managesSystemKeys) { return PartitionSet(StoredCode.partition) }
        if firstPattern(in: arguments) != nil { return .all }
        var named = PartitionSet()
        forEachKey(arguments) { index, _ in named.insert(Slots.partition(of: arguments[index])) }
        return named
    }
}
