/// An immutable ACL user. An edit creates a new instance, which each event loop assigns to its sessions.
import A2Base

public final class User: Sendable {
    public let name: [UInt8]
    public let rules: UserRules
    /// The user's `UserFact.life`, which changes when the user is deleted and recreated.
    private let life: UInt64
    /// The checks for this user's commands; nil if the user is unrestricted.
    public let access: Access?
    /// The node is still loading the cluster's users, which may revoke this one. Its clients run only commands that
    /// `servesJoin`, and their logins are checked again afterwards.
    public let isProvisional: Bool

    public static let standardName = Array("default".utf8)
    /// For commands that the node runs by itself. It is never checked or listed, so its rules need no commands.
    public static let unrestricted = User(standardName, .unrestricted(CommandTable([])))

    init(_ name: [UInt8], _ rules: UserRules, life: UInt64 = 0, isProvisional: Bool = false) {
        self.isProvisional = isProvisional
        self.name = name
        self.rules = rules
        self.life = life
        access = rules.root.allowsEverything ? nil : Access([rules.root] + rules.selectors)
    }

    public var isOn: Bool { rules.isOn }

    /// For the default user: whether a new connection needs no AUTH.
    public var admitsAll: Bool { rules.admitsAll }

    /// Whether a login with this credential would succeed now.
    public func accepts(_ credential: Credential) -> Bool {
        switch credential {
        case .none: admitsAll
        case .password(let hash): admitsAll || isOn && rules.passwords.contains { HMAC.areEqual($0, hash) }
        case .certificate: isOn
        }
    }

    /// Whether clients authenticated as `former` carry over to this user.
    public func continues(_ former: User) -> Bool {
        life == former.life
    }

    public var line: [UInt8] { [Array("user".utf8), name, rules.text].spaced }
}

/// The proof that a client gave when it logged in.
public enum Credential: Sendable {
    case none
    case password(hash: [UInt8])
    case certificate
}

public final class Access: Sendable {
    private let selectors: [Selector]
    /// The first selector's permission for each command (`rows`) and its ~prefix* rules (`prefixes`), which decide most
    /// calls.
    private let rows: [Bool]
    private let prefixes: [[UInt8]]

    fileprivate init(_ selectors: [Selector]) {
        self.selectors = selectors
        rows = selectors[0].commands.rows
        prefixes = selectors[0].keys.filter { $0.use == .both && $0.pattern.last == UInt8(ascii: "*") }
            .map { Array($0.pattern.dropLast()) }.filter { !$0.contains(where: "*?[\\".utf8.contains) }
    }

    /// Why the call is denied; nil if it is allowed. This is the ACL check for the fast path, MULTI, EXEC, scripts and
    /// blocked clients. The arity must be valid.
    @inline(never)
    public func denial(_ command: CommandSpec.Reference, _ arguments: Arguments) -> Denial? {
        if command.pointee.hasSingleKey, rows[command.pointee.index] {
            let key = arguments[command.pointee.firstKey]
            for prefix in prefixes where prefix.count <= key.count && prefix.withView({ key.slice(0, $0.count) == $0 })
            {
                return nil
            }
        }
        var furthest = Denial.command
        for selector in selectors {
            guard let denial = selector.denial(command, arguments) else { return nil }
            furthest = max(furthest, denial)
        }
        return furthest
    }

    public var mayMonitor: Bool {
        guard let row = selectors[0].commands.table.find(ByteView("MONITOR")) else { return false }
        return selectors.contains { $0.commands.rows[row.pointee.index] }
    }

    /// The keys that this call may list: only selectors that allow the command contribute their patterns.
    public func listableKeys(_ command: CommandSpec.Reference, _ arguments: Arguments) -> ListableKeys {
        ListableKeys(selectors: selectors.filter { $0.commands.allows(command, arguments) })
    }

    public var readsAllKeys: Bool { selectors.contains(where: \.readsAllKeys) }

    public func mayRead(key: ByteView) -> Bool { selectors.contains { $0.allows(key: key, .read) } }

    /// Whether one selector allows the call, and this use of every key that has one of the prefixes.
    public func allows(_ command: CommandSpec.Reference, _ arguments: Arguments, prefixes: [[UInt8]], _ use: KeyUse)
        -> Bool
    {
        selectors.contains { selector in
            selector.commands.allows(command, arguments)
                && prefixes.allSatisfy { $0.withView { selector.allows(keysWithPrefix: $0, use) } }
        }
    }

    /// Whether one selector allows the call and this use of `name`, which is treated as a key although the command
    /// declares none.
    public func allows(_ command: CommandSpec.Reference, _ arguments: Arguments, name: ByteView, _ use: KeyUse) -> Bool
    {
        selectors.contains { $0.commands.allows(command, arguments) && $0.allows(key: name, use) }
    }

    public func mayHear(_ channel: ByteView, isPattern: Bool) -> Bool {
        selectors.contains { $0.allows(channel: channel, isPattern: isPattern) }
    }
}

/// The keys that a command such as KEYS may show: those that a pattern matches, for reading or for writing.
public struct ListableKeys: Sendable {
    /// The selectors whose key patterns count; nil for a user without restrictions.
    fileprivate let selectors: [Selector]?
    /// The keyspaces whose leftover CRDT keys must not be listed; see `KeyspaceRegistry.Contents.hiding`.
    public var hidden: [KeyspaceDefinition] = []

    public static let all = ListableKeys(selectors: nil)

    public func contains(_ key: ByteView) -> Bool {
        selectors?.contains { $0.allows(key: key, []) } != false && !hidden.contains { $0.contains(key) }
    }
}

/// Why a call is denied, with the index of the offending argument.
public enum Denial: Comparable {
    case command
    /// The command is flagged `readsAllKeys`, and the user may not read all keys.
    case allKeys
    case key(Int)
    /// A BY or GET pattern of SORT.
    case pattern(Int)
    case channel(Int)

    public func object(_ command: CommandSpec.Reference, _ arguments: Arguments) -> [UInt8] {
        switch self {
        case .command: Array(command.pointee.fullName.utf8)
        case .allKeys: Array("*".utf8)
        case .key(let index), .pattern(let index), .channel(let index):
            Array(arguments[index].raw.prefix(AccessLog.textBytesMax))
        }
    }

    public var reason: AccessLog.Reason {
        switch self {
        case .command: .command
        case .allKeys, .key, .pattern: .key
        case .channel: .channel
        }
    }

    /// The text that ACL DRYRUN reports.
    public func explanation(_ user: User, _ command: CommandSpec.Reference, _ arguments: Arguments) -> String {
        "User \(user.name.text) has no permissions to \(self == .command ? "run" : "access") the "
            + "'\(object(command, arguments).text)' \(reason)"
    }

    public func error(for user: User, command: CommandSpec.Reference, arguments: Arguments, place: AccessLog.Place)
        -> CommandError
    {
        if case .pattern(let index) = self {
            let option = arguments[index - 1].string.uppercased()
            return .built("ERR \(option) option of SORT denied due to insufficient ACL permissions.")
        }
        let text =
            switch self {
            case .command: explanation(user, command, arguments)
            case .allKeys: "this command names keys: it needs the permission to read all of them"
            default: "No permissions to access a \(reason)"
            }
        switch place {
        case .topLevel, .queue: return .built("NOPERM " + text)
        case .script: return .built("ERR ACL failure in script: " + text)
        case .exec:
            let lost =
                switch reason {
                case .key: "touch the specified keys"
                case .channel: "access one of the channels used as arguments"
                case .command, .auth: "execute the command or subcommand"
                }
            return .built(
                "NOPERM ACLs rules changed between the moment the transaction was accumulated and the EXEC call. This "
                    + "command is no longer allowed for the following reason: no permission to \(lost)")
        }
    }
}
