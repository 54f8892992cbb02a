/// An executor's knowledge of strong keyspaces: a copy of the node's map, or on the runner the one keyspace in use.
import A2Base
import A2Commands
import A2Keyspace
import A2NodeState

public struct KeyspaceRouter: ~Copyable {
    /// Set while the runner works on a keyspace.
    public var scope: KeyspaceScope?
    private var generation: UInt64 = 0
    private var copy = KeyspaceMap([])
    private var trials: [AdoptionTrial] = []
    /// Whether this executor admits clients' commands itself. If so, a script keeps the map under which it was
    /// admitted; otherwise the map is refreshed for the script's calls.
    private var admitsClients = false
    /// For each database, a 256-bit set of the bytes with which a strong key can begin. Most CRDT commands need no
    /// other test.
    private let firstBytes = UnsafeMutablePointer<UInt64>.allocate(capacity: Limits.storedDatabases * 4)

    init() { firstBytes.initialize(repeating: 0, count: Limits.storedDatabases * 4) }

    deinit { firstBytes.deallocate() }

    /// Refreshes the copy of the node's keyspace map. Returns whether the node has ever had a keyspace.
    @inline(__always)
    private mutating func follow(_ node: Node) -> Bool {
        let latest = node.cluster.keyspaces.generation
        if latest == 0 { return false }
        if latest != generation { refresh(node) }
        return true
    }

    @inline(__always)
    private func mayBeStrong(_ key: ByteView, _ database: Int) -> Bool {
        let first = key.isEmpty ? 0 : Int(key.start[0])
        return firstBytes[database &* 4 &+ first >> 6] >> UInt64(truncatingIfNeeded: first & 63) & 1 == 1
    }

    /// Whether the key of a single-key command is strong.
    @inline(__always)
    mutating func isStrong(
        _ command: Command.Reference, _ arguments: Arguments, _ session: UnsafeMutablePointer<Session>, on node: Node
    ) -> Bool {
        guard follow(node) else { return false }
        let key = arguments[command.pointee.firstKey]
        let database = session.pointee.database
        return mayBeStrong(key, database) && hasKeyspace(key, database)
    }

    /// The keyspace map with which to route a client's command; nil if a quick test shows that it concerns no keyspace.
    @inline(__always)
    mutating func map(
        for command: Command.Reference?, _ arguments: Arguments, _ session: UnsafeMutablePointer<Session>, on node: Node
    ) -> KeyspaceMap? {
        guard follow(node), let command else { return nil }
        admitsClients = true
        for index in trials.indices { trials[index].examine(command, arguments, session, on: node) }
        if command.pointee.flags.contains(.runsTransaction) {
            if case .keyspace = session.pointee.watch { return copy }
            return session.pointee.transaction?.plainGeneration == generation ? nil : copy
        }
        let isPlain = isPlain(command, arguments, session.pointee.database)
        if let transaction = session.pointee.transaction {
            let wasPlain = transaction.queue.isEmpty || transaction.plainGeneration == generation
            transaction.plainGeneration = wasPlain && isPlain ? generation : 0
        }
        return isPlain ? nil : copy
    }

    /// Whether an admitted single-key command would write the hidden CRDT copy of a strong key.
    func writesHiddenKey(_ command: Command.Reference, _ arguments: Arguments, database: Int) -> Bool {
        scope == nil && admitsClients && command.pointee.hasSingleKey && command.pointee.flags.contains(.write)
            && hasKeyspace(arguments[command.pointee.firstKey], database)
    }

    /// The epoch of the keyspace map under which the client's command was admitted.
    public var epoch: Int { copy.epoch }

    /// Whether EXEC on this executor must fail because the client's WATCH was set elsewhere, or under an older keyspace
    /// map.
    func hasLostWatch(_ session: UnsafeMutablePointer<Session>) -> Bool {
        guard case .thisNode(let epoch) = session.pointee.watch else { return session.pointee.watch != nil }
        return admitsClients && epoch != copy.epoch
    }

    /// A quick, conservative test that the command touches no strong keyspace. After false, `Router` has to decide.
    private func isPlain(_ command: Command.Reference, _ arguments: Arguments, _ database: Int) -> Bool {
        if command.pointee.hasSingleKey {
            return arguments.count <= command.pointee.firstKey
                || !mayBeStrong(arguments[command.pointee.firstKey], database)
        }
        switch command.pointee.reach {
        case .anyNode, .thisNode, .multi: return true
        case .keys, .script:
            var isPlain = !mayBeStrong(.empty, database)
            command.pointee.forEachKey(arguments) { index, _ in
                isPlain = isPlain && !mayBeStrong(arguments[index], database)
            }
            return isPlain
        default: return false
        }
    }

    @inline(never)
    private func hasKeyspace(_ key: ByteView, _ database: Int) -> Bool {
        copy.keyspace(of: key, database: database) != nil
    }

    @inline(never)
    private mutating func refresh(_ node: Node) {
        let contents = node.cluster.keyspaces.contents
        generation = contents.generation
        copy = contents.map
        trials = contents.adopting.filter { $0.definition.adoption?.isForced == false }.map(AdoptionTrial.init)
        firstBytes.update(repeating: 0, count: Limits.storedDatabases * 4)
        for keyspace in copy.keyspaces {
            let words = firstBytes + keyspace.definition.database * 4
            if let first = keyspace.definition.prefix.first {
                words[Int(first >> 6)] |= 1 << UInt64(first & 63)
            } else {
                words.update(repeating: .max, count: 4)
            }
        }
    }

    /// The error for a script that uses a strong key it has not declared. A transaction is routed before its scripts
    /// run, by the keys that they declare.
    private static var unnamedStrongKey: CommandError {
        .fixed(
            "CROSSKEYSPACE A script without KEYS cannot use strong keys in a transaction, or after it has run for long. It was rolled back: pass its keys in KEYS"
        )
    }

    /// Why a script must be interrupted instead of calling this command; nil if it may call it. The arity must be
    /// valid. `hasKeys` says whether the script has declared or used a key.
    @inline(__always)
    mutating func interruption(
        _ command: Command.Reference, _ arguments: Arguments, _ session: UnsafeMutablePointer<Session>, hasKeys: Bool,
        on node: Node
    ) -> Interruption? {
        if scope == nil {
            guard admitsClients || follow(node) else { return nil }
            for index in trials.indices where admitsClients {
                trials[index].examineScriptCall(command, arguments, session, on: node)
            }
            if isPlain(command, arguments, session.pointee.database) { return nil }
        }
        var router = Router(Topology(keyspaces: scope?.map ?? copy), database: session.pointee.database)
        router.add(command, arguments)
        switch router.keyspaceDestination {
        case .refused(let error): return .failed(error)
        case .keyspace(let keyspace):
            if scope != nil { return nil }
            if hasKeys { return .failed(.crossKeyspace) }
            guard case .allowed = session.pointee.strong.redirect else { return .failed(Self.unnamedStrongKey) }
            session.pointee.strong.redirect = .to(keyspace)
            return .redirected
        default: return scope != nil && router.touchesCRDTKeys ? .failed(.crossKeyspace) : nil
        }
    }
}
