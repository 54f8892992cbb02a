/// The cluster's ACL users, stored as one replicated set in a system database. Each member is a fact such as "shop 0
/// key %R~cart:*", so logging, repair and snapshots need no special case.
///
/// An edit removes the facts it replaces and adds its own. Concurrent values of a field coexist until a later edit has
/// seen both; meanwhile the user gets the intersection of what they allow.
import A2Base
import A2CRDT

public enum StoredUsers {
    public static let database = StoredCode.database + 1
    public static let partition = Slots.partition(of: key)
    public static var key: ByteView { ByteView("{a2}users") }
}

public struct UserFact: Hashable, Sendable {
    public enum Field: String, Sendable {
        /// Single-valued fields.
        case state, commands, selectors
        /// One fact per password or pattern.
        case password, key, channel
    }

    /// How often the user has been deleted. Only facts with the highest `life` count, so a concurrent edit of the
    /// deleted user grants the new one nothing.
    public var life: UInt64 = 0
    public let field: Field
    /// Rules, as ACL SETUSER takes them.
    let value: [UInt8]

    /// The fact that marks a user as deleted. If a deletion only removed the user's facts, those that a concurrent
    /// SETUSER adds would survive.
    public static let deleted = UserFact(.state, "deleted".utf8)

    fileprivate static let allKeys = UserFact(.key, "~*".utf8)
    fileprivate static let allChannels = UserFact(.channel, "&*".utf8)

    /// These facts are stored whenever ~* or &* is absent, and win over a concurrent ~* or &*. The default user's first
    /// edit stores its ~*.
    fileprivate static let someKeys = UserFact(.key, "resetkeys".utf8)
    fileprivate static let someChannels = UserFact(.channel, "resetchannels".utf8)

    /// A password or a pattern, or the wildcard for either.
    fileprivate var isGrant: Bool {
        [.password, .key, .channel].contains(field) && !value.starts(with: "reset".utf8)
    }

    public func inLife(_ life: UInt64) -> UserFact {
        var fact = self
        fact.life = life
        return fact
    }

    public init(_ field: Field, _ value: some Sequence<UInt8>) {
        self.field = field
        self.value = Array(value)
    }

    public func member(of user: [UInt8]) -> [UInt8] {
        [user, Array("\(life) \(field.rawValue)".utf8), value].spaced
    }

    public static func parse(member: [UInt8]) -> (user: [UInt8], fact: UserFact)? {
        let parts = member.split(separator: 32, maxSplits: 3, omittingEmptySubsequences: false).map(Array.init)
        guard parts.count == 4, let life = UInt64(parts[1].text), let field = Field(rawValue: parts[2].text) else {
            return nil
        }
        return (parts[0], UserFact(field, parts[3]).inLife(life))
    }

    /// The fields that a rule affects. Their restrictions are rewritten even if unchanged: `off` must win over a
    /// concurrent `on` even if the user was already off.
    public static func fields(namedBy rule: [UInt8]) -> [Field] {
        switch rule.folded {
        case "on", "off": [.state]
        case "reset": [.state, .commands, .selectors, .key, .channel, .password]
        case "resetkeys": [.key]
        case "resetchannels": [.channel]
        case let word where word == "resetpass" || word.hasPrefix("<") || word.hasPrefix("!"): [.password]
        case "clearselectors": [.selectors]
        case let word where word == "nocommands" || word.hasPrefix("-"): [.commands]
        default: []
        }
    }
}

extension Set<UserFact> {
    public var life: UInt64 { map(\.life).max() ?? 0 }

    /// The facts that have the highest `life`, with `life` reset to 0.
    public var current: Set<UserFact> {
        let life = life
        return Set(filter { $0.life == life }.map { $0.inLife(0) })
    }

    /// The facts to write so that the user ends up with `facts`. Existing passwords and patterns are not rewritten,
    /// because that would undo a concurrent revocation.
    public func additions(for facts: [UserFact], renewing: [UserFact.Field]) -> [UserFact] {
        facts.filter { !contains($0) || renewing.contains($0.field) && !$0.isGrant }
    }

    /// The facts to remove so that the user ends up with `facts`. Patterns covered by ~* or &* stay, so that they
    /// still apply if a concurrent edit overrules the wildcard.
    public func removals(for facts: [UserFact]) -> [UserFact] {
        let wildcards = facts.filter { [.allKeys, .allChannels].contains($0.inLife(0)) }
        return subtracting(facts).filter { fact in
            !(fact.isGrant && wildcards.contains { $0.field == fact.field && $0.life == fact.life })
        }
    }
}

extension UserRules {
    public var facts: [UserFact] {
        var facts = [
            UserFact(.state, flags[0].utf8), UserFact(.commands, root.commands.text.utf8),
            UserFact(.selectors, selectorRules.spaced),
        ]
        facts += passwords.map { UserFact(.password, "#".utf8 + $0) }
        // `resetpass` is stored beside passwords too, to win over a concurrent `nopass` that removes them.
        facts.append(UserFact(.password, (passwords.isEmpty && takesEveryPassword ? "nopass" : "resetpass").utf8))
        // Read and write are separate facts, so that granting one cannot restore the other.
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

    /// Builds a user's rules from its facts. A field without a value allows nothing, nor does an unknown rule from a
    /// newer version.
    init(_ table: CommandTable, facts: Set<UserFact>) {
        self.init(table, allChannels: false)
        var facts = facts.current
        if facts.remove(.someKeys) != nil { facts.remove(.allKeys) }
        if facts.remove(.someChannels) != nil { facts.remove(.allChannels) }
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
