/// The node's ACL users, from the cluster or from its `aclfile`. Shared by all threads.
import A2Base
import A2Options
import Synchronization

public final class UserRegistry: Sendable {
    private struct State {
        var facts: [[UInt8]: Set<UserFact>] = [:]
        var users: [[UInt8]: User]
        /// The hash of `requirepass`: a password of the default user on this node only.
        var ownPassword: [UInt8]?
        /// The hash of the password before a rotation, while it is still accepted.
        var formerPassword: [UInt8]?
        var file: String?
        var areLocal = false
        var isNodeLoading = false
        var allChannels = false
        var mapsCertificates = false
    }

    private let table: CommandTable
    private let state: Guarded<State>
    private let changes = Atomic<UInt64>(0)
    public let log = Guarded(AccessLog())
    public let audit = AuditLog()
    /// The user of HTTP requests that need no password. It cannot be looked up or edited.
    public let observer: User
    /// The built-in user of the connection on which this node reads strong keys for a Redis replica. It cannot be
    /// looked up or edited either.
    public let replicaReader: User

    public init(_ table: CommandTable) {
        self.table = table
        state = Guarded(State(users: [User.standardName: User(User.standardName, .unrestricted(table))]))
        var rules = UserRules(table, allChannels: false)
        try? rules.apply(all: Array("+a2.metrics +a2.ready".utf8).words, allChannels: false)
        observer = User(Array("(observer)".utf8), rules)
        rules = UserRules(table, allChannels: false)
        let reading = "~* +hello +client +ping +select +scan +dump +pexpiretime +pttl"
        try? rules.apply(all: Array(reading.utf8).words, allChannels: false)
        replicaReader = User(Array("(replica)".utf8), rules)
    }

    /// Changes with every edit, so that event loops know when to refresh their sessions' users.
    @inline(__always)
    public var generation: UInt64 { changes.load(ordering: .acquiring) }

    public subscript(name: [UInt8]) -> User? { state.withLock { $0.users[name] } }

    public var standard: User {
        guard let user = self[User.standardName] else { preconditionFailure("the default user is gone") }
        return user
    }

    public var all: [User] { state.withLock { $0.users.values }.sorted { $0.name.lexicographicallyPrecedes($1.name) } }

    /// The users come from an ACL file or from `user` directives, and are not replicated across the cluster.
    public var areLocal: Bool { state.withLock { $0.areLocal } }

    /// See `User.isProvisional`.
    public var areProvisional: Bool { standard.isProvisional }

    public var file: String? { state.withLock { $0.file } }

    public func facts(of name: [UInt8]) -> Set<UserFact> { state.withLock { $0.facts[name] ?? [] } }

    /// The `UserFact.life` that the next edit of this user gets: one higher than now if the user is deleted.
    public func nextLife(of name: [UInt8]) -> UInt64 {
        let facts = facts(of: name)
        return facts.life &+ (facts.current.contains(.deleted) ? 1 : 0)
    }

    /// The user's rules, excluding `requirepass`.
    func storedRules(of name: [UInt8]) -> UserRules? { rules(name, facts(of: name)) }

    /// The user who logs in with this name and password. Nil if either is wrong, or if the user is off.
    public func user(_ name: ByteView, password: ByteView) -> User? {
        let hash = UserRules.hash(password)
        let mapsCertificates = state.withLock { $0.mapsCertificates }
        guard let user = self[name.array], user.isOn else { return nil }
        // A nopass user other than the default user can log in only by certificate while tls-auth-clients-user is on.
        // ACL SETUSER refuses such a user here, but another node may have created it.
        if user.rules.takesEveryPassword { return mapsCertificates && user.name != User.standardName ? nil : user }
        return user.accepts(.password(hash: hash)) ? user : nil
    }

    /// The rules that result from ACL SETUSER with these words.
    public func edited(_ name: [UInt8], by words: [[UInt8]]) throws(CommandError) -> UserRules {
        let known = state.withLock { $0 }
        if name == User.standardName, let own = known.ownPassword {
            var shown = standard.rules
            try shown.apply(all: words, allChannels: known.allChannels)
            if shown.isOn, !shown.passwords.contains(own) {
                throw .fixed("ERR requirepass gives the default user a password on this node: CONFIG SET changes that")
            }
        }
        var rules = storedRules(of: name) ?? UserRules(table, allChannels: known.allChannels)
        try rules.apply(all: words, allChannels: known.allChannels)
        if known.mapsCertificates, rules.takesEveryPassword, rules.isOn, name != User.standardName {
            throw .fixed(
                "ERR nopass is refused while tls-auth-clients-user is on: use resetpass for a user with a certificate")
        }
        return rules
    }

    /// A user's name and permissions without passwords, for another node to check a script's commands against. That
    /// node's own user of this name may be older, or come from its `aclfile`.
    public func portableRules(of user: User) -> [UInt8] {
        ([user.name, user.rules.root.text] + user.rules.selectorRules).spaced
    }

    public func user(portableRules: [UInt8]) -> User? {
        let words = portableRules.words
        var rules = UserRules(table, allChannels: false)
        guard let name = words.first, (try? rules.apply(all: Array(words[1...]), allChannels: false)) != nil else {
            return nil
        }
        return User(name, rules)
    }

    // MARK: changes

    public func adopt(_ settings: Settings) {
        log.withLock { $0.lengthMax = settings.integer(.acllogMaxLen) }
        let password = settings.text(.requirepass)
        let file = settings.text(.aclfile)
        let hash = password.isEmpty ? nil : password.withBytes(UserRules.hash)
        state.withLock { state in
            state.file = file.isEmpty ? nil : file
            state.areLocal = !file.isEmpty || !settings.redis.users.isEmpty
            state.allChannels = settings.text(.aclPubsubDefault) == "allchannels"
            state.mapsCertificates = settings.text(.tlsAuthClientsUser) != "off"
            if exchange(&state.ownPassword, with: hash) != hash { compile(User.standardName, &state) }
        }
    }

    /// Marks the users as provisional while the node is loading, because they arrive with the data. Local users are not
    /// affected.
    public func noteLoading(_ isLoading: Bool) {
        state.withLock { state in
            guard exchange(&state.isNodeLoading, with: isLoading) != isLoading, !state.areLocal else { return }
            for name in Array(state.users.keys) { compile(name, &state) }
        }
    }

    public func accept(formerPassword password: String?) {
        let hash = password?.withBytes(UserRules.hash)
        state.withLock { state in
            if exchange(&state.formerPassword, with: hash) != hash { compile(User.standardName, &state) }
        }
    }

    public func set(_ facts: Set<UserFact>, of name: [UInt8]) {
        state.withLock { state in
            state.facts[name] = facts
            compile(name, &state)
        }
    }

    /// Replaces all users. Returns a log line for each new conflict.
    public func adopt(_ facts: [[UInt8]: Set<UserFact>]) -> [String] {
        state.withLock { state in
            let former = exchange(&state.facts, with: facts)
            let changed = Set(former.keys).union(facts.keys).filter { former[$0] != facts[$0] }
            return changed.sorted { $0.lexicographicallyPrecedes($1) }.compactMap { name in
                compile(name, &state)
                guard state.users[name] != nil, Self.hasConflict(facts[name] ?? []) else { return nil }
                return "user \(name.text) was edited on several nodes at once, and may do only what each edit allows"
            }
        }
    }

    public static func hasConflict(_ facts: Set<UserFact>) -> Bool {
        [.state, .commands, .selectors].contains { field in facts.current.count { $0.field == field } > 1 }
    }

    private func compile(_ name: [UInt8], _ state: inout State) {
        let facts = state.facts[name] ?? []
        var rules = self.rules(name, facts)
        if name == User.standardName, let own = state.ownPassword {
            rules?.add(password: own)
            if let former = state.formerPassword { rules?.add(password: former) }
        }
        let isProvisional = state.isNodeLoading && !state.areLocal
        state.users[name] = rules.map { User(name, $0, life: facts.life, isProvisional: isProvisional) }
        changes.add(1, ordering: .releasing)
    }

    private func rules(_ name: [UInt8], _ facts: Set<UserFact>) -> UserRules? {
        if name == User.standardName { return facts.isEmpty ? .unrestricted(table) : UserRules(table, facts: facts) }
        return facts.isEmpty || facts.current.contains(.deleted) ? nil : UserRules(table, facts: facts)
    }

    // MARK: the file

    /// Loads an ACL file atomically. Clients of users that still exist stay connected.
    public func load(_ contents: [UInt8], named path: String) throws(ValueError) {
        let allChannels = state.withLock { $0.allChannels }
        var loaded: [[UInt8]: Set<UserFact>] = [:]
        for (number, line) in contents.split(separator: 10, omittingEmptySubsequences: false).enumerated() {
            let words = Array(line).words
            let place = "\(path):\(number + 1)"
            guard let first = words.first, first.first != UInt8(ascii: "#") else { continue }
            guard first.text == "user", words.count >= 2 else {
                throw ValueError("\(place) should start with user keyword followed by the username.")
            }
            guard loaded[words[1]] == nil else {
                throw ValueError("\(place): Duplicate user '\(words[1].text)' found.")
            }
            var rules = UserRules(table, allChannels: allChannels)
            do { try rules.apply(all: Array(words[2...]), allChannels: allChannels) } catch {
                throw ValueError("\(place): \(error.text.text.dropFirst(4)).")
            }
            let life = nextLife(of: words[1])
            loaded[words[1]] = Set(rules.facts.map { $0.inLife(life) })
        }
        for (name, facts) in state.withLock({ $0.facts }) where loaded[name] == nil && name != User.standardName {
            loaded[name] = [.deleted.inLife(facts.life)]
        }
        _ = adopt(loaded)
    }

    public var fileContents: [UInt8] {
        all.flatMap { User($0.name, storedRules(of: $0.name) ?? $0.rules).line + [10] }
    }
}
