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
    static var key: ByteView { ByteView("{a2}users") }
}

struct UserFact: Hashable, Sendable {
    enum Field: String {
        /// One value each.
        case state, commands, selectors
        /// A value for each password and pattern.
        case password, key, channel
    }

    /// How often the user has been deleted. Only the facts of its last life count: a concurrent edit of the former user gives the
    /// new one nothing.
    var life: UInt64 = 0
    let field: Field
    /// Rules, as ACL SETUSER takes them.
    let value: [UInt8]

    /// An observed remove would not do: a concurrent SETUSER would survive it.
    static let deleted = UserFact(.state, "deleted".utf8)

    /// They stand wherever ~* and &* do not, and win against those. The first edit of the default user writes its ~* down.
    fileprivate static let someKeys = UserFact(.key, "resetkeys".utf8)
    fileprivate static let someChannels = UserFact(.channel, "resetchannels".utf8)

    func inLife(_ life: UInt64) -> UserFact {
        var fact = self
        fact.life = life
        return fact
    }

    init(_ field: Field, _ value: some Sequence<UInt8>) { (self.field, self.value) = (field, Array(value)) }

    fileprivate func member(of user: [UInt8]) -> [UInt8] {
        [user, Array("\(life) \(field.rawValue)".utf8), value].spaced
    }

    /// The fields that a rule speaks of. It writes them even where nothing changes: `off` has to win against a
    /// concurrent `on`, also where the user was off.
    static func fields(namedBy rule: [UInt8]) -> [Field] {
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
    var life: UInt64 { map(\.life).max() ?? 0 }

    /// Those of the last life, without its number.
    var current: Set<UserFact> {
        let life = life
        return Set(filter { $0.life == life }.map { $0.inLife(0) })
    }
}

extension UserRules {
    var facts: [UserFact] {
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
    init(facts: Set<UserFact>) {
        self.init(allChannels: false)
        var facts = facts.current
        if facts.remove(.someKeys) != nil { facts.remove(UserFact(.key, "~*".utf8)) }
        if facts.remove(.someChannels) != nil { facts.remove(UserFact(.channel, "&*".utf8)) }
        func values(_ field: UserFact.Field) -> [[UInt8]] {
            facts.filter { $0.field == field }.map(\.value).sorted { $0.lexicographicallyPrecedes($1) }
        }
        func versions(_ field: UserFact.Field) -> [UserRules] {
            values(field).map { value in
                var version = UserRules(allChannels: false)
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

/// The caller holds `StoredUsers.partition`.
extension Invocation {
    private var usersKey: KeyHandle { key(named: StoredUsers.key).inDatabase(StoredUsers.database) }

    /// Gives the node the users that are stored.
    public func readUsers() {
        guard node.users.file == nil,
            node.partitions[StoredUsers.partition].pointee.databaseCount > StoredUsers.database
        else { return }
        var facts: [[UInt8]: Set<UserFact>] = [:]
        usersKey.peekCollection()?.forEach { member in
            let parts = member.name.array.split(separator: 32, maxSplits: 3, omittingEmptySubsequences: false).map(
                Array.init)
            guard parts.count == 4, let life = UInt64(parts[1].text),
                let field = UserFact.Field(rawValue: parts[2].text)
            else { return }
            facts[parts[0], default: []].insert(UserFact(field, parts[3]).inLife(life))
        }
        for conflict in node.users.adopt(facts) { node.process.log(3, conflict) }
    }

    /// From now on the user has these facts. Those of `renewing` are written even if it had them.
    func store(_ facts: [UserFact], renewing: [UserFact.Field] = [], of name: [UInt8]) throws(CommandError) {
        let life = facts == [.deleted] ? node.users.facts(of: name).life : node.users.nextLife(of: name)
        let facts = facts.map { $0.inLife(life) }
        guard node.users.file == nil else { return node.users.set(Set(facts), of: name) }
        if let gate = node.shutGate { throw .built(gate.text) }
        let former = node.users.facts(of: name)
        let gone = former.subtracting(facts).map { $0.member(of: name) }.sorted { $0.lexicographicallyPrecedes($1) }
        let set = try collectionToFill(of: usersKey, .set)
        for fact in facts where !former.contains(fact) || renewing.contains(fact.field) {
            fact.member(of: name).withView { _ = set.add($0) }
        }
        for member in gone { member.withView { _ = set.remove($0) } }
        readUsers()
    }
}
