/// The cluster's users: one set in a system database, whose members are facts such as "shop 0 key %R~cart:*".
///
/// An edit removes the facts that it replaces and adds its own. So concurrent values of one field stay side by side until
/// a later edit has seen both, and log, repair and snapshots need nothing new. Such values allow only what each of them allows.
import Base
import CRDT
import Engine

public enum StoredUsers {
    public static let database = StoredCode.database + 1
    public static let partition = Slots.partition(of: key)
    public static var key: ByteView { ByteView("{a2}users") }
}

public struct UserFact: Hashable, Sendable {
    public enum Field: String, Sendable {
        /// One value each.
        case state, commands, selectors
        /// A value for each password and pattern.
        case password, key, channel
    }

    /// How often the user has been deleted. Only the facts of its last life count: a concurrent edit of the former user gives the
    /// new one nothing.
    public var life: UInt64 = 0
    public let field: Field
    /// Rules, as ACL SETUSER takes them.
    let value: [UInt8]

    /// An observed remove would not do: a concurrent SETUSER would survive it.
    public static let deleted = UserFact(.state, "deleted".utf8)

    /// They stand wherever ~* and &* do not, and win against those. The first edit of the default user writes its ~* down.
    fileprivate static let someKeys = UserFact(.key, "resetkeys".utf8)
    fileprivate static let someChannels = UserFact(.channel, "resetchannels".utf8)

    public func inLife(_ life: UInt64) -> UserFact {
        var fact = self
        fact.life = life
        return fact
    }

    public init(_ field: Field, _ value: some Sequence<UInt8>) { (self.field, self.value) = (field, Array(value)) }

    public func member(of user: [UInt8]) -> [UInt8] {
        [user, Array("\(life) \(field.rawValue)".utf8), value].spaced
    }

    /// The fields that a rule speaks of. It writes them even where nothing changes: `off` has to win against a
    /// concurrent `on`, also where the user was off.
    public static func fields(namedBy rule: [UInt8]) -> [Field] {
        switch rule.folded {
        case "on", "off": [.state]
        case "reset": [.state, .commands, .selectors, .key, .channel, .password]
        case "resetkeys": [.key]
        case "resetchannels": [.channel]
        case "resetpass": [.password]
        case "clearselectors": [.selectors]
        case let word where word == "nocommands" || word.hasPrefix("-"): [.commands]
        default: []
        }
    }
}

extension Set<UserFact> {
    public var life: UInt64 { map(\.life).max() ?? 0 }

    /// Those of the last life, without its number.
    public var current: Set<UserFact> {
        let life = life
        return Set(filter { $0.life == life }.map { $0.inLife(0) })
    }
}

extension UserRules {
    public var facts: [UserFact] {
        var facts = [
            UserFact(.state, flags[0].utf8), UserFact(.commands, root.commands.text.utf8),
            UserFact(.selectors, selectorRules.spaced),
        ]
        facts += passwords.map { UserFact(.password, "#".utf8 + $0) }
        if passwords.isEmpty { facts.append(UserFact(.password, (takesEveryPassword ? "nopass" : "resetpass").utf8)) }
        // Reading and writing apart: a grant of one must not bring the other back.
        let keys =
            root.hasAllKeys
            ? root.keys
            : root.keys.flatMap { rule in
                [KeyUse.read, .write].filter(rule.use.contains).map { Selector.KeyRule(pattern: rule.pattern, use: $0) }
            }
        if !root.hasAllKeys { facts.append(.someKeys) }
        if !root.hasAllChannels { facts.append(.someChannels) }
        return facts + keys.map { UserFact(.key, $0.text) } + root.channelRules.map { UserFact(.channel, $0) }
    }

    /// A field without a value allows nothing, and neither does a rule of a later version.
    init(_ table: CommandTable, facts: Set<UserFact>) {
        self.init(table, allChannels: false)
        var facts = facts.current
        if facts.remove(.someKeys) != nil { facts.remove(UserFact(.key, "~*".utf8)) }
        if facts.remove(.someChannels) != nil { facts.remove(UserFact(.channel, "&*".utf8)) }
        func values(_ field: UserFact.Field) -> [[UInt8]] {
            facts.filter { $0.field == field }.map(\.value).sorted { $0.lexicographicallyPrecedes($1) }
        }
        func versions(_ field: UserFact.Field) -> [UserRules] {
            values(field).map { value in
                var version = UserRules(table, allChannels: false)
                for rule in (try? Self.joiningSelectors(value.words)) ?? [] {
                    try? version.apply(rule, allChannels: false)
                }
                return version
            }
        }
        isOn = values(.state).map(\.text) == ["on"]
        takesEveryPassword = values(.password).map(\.text) == ["nopass"]
        for rule in values(.password).filter({ $0.first == UInt8(ascii: "#") }) + values(.key) + values(.channel) {
            try? apply(rule, allChannels: false)
        }
        let commands = versions(.commands).map(\.root.commands)
        if let first = commands.first { root.commands = commands.dropFirst().reduce(first) { $0.intersection($1) } }
        let lists = versions(.selectors).map(\.selectors)
        selectors = lists.first?.filter { selector in lists.allSatisfy { $0.contains(selector) } } ?? []
    }
}
