/// Finds the destination of a command, a transaction or a script's call, by collecting the places that it touches.
///
/// The source of a migration comes first, then strong keyspaces, then the slots of spread data. The answer never
/// depends on where the partitions are at the moment, so a program that works today does not fail after a move.
import A2Base
import A2Commands
import A2Consensus
import A2NodeState
import A2RESP

public enum Destination {
    /// The node to which the client is connected. With spread data, the command needs at most the partition that all
    /// nodes hold.
    case thisNode
    /// The home of this slot.
    case slot(Int)
    /// A slot that every node holds, so the command runs on the client's node. A quota then spends that node's share.
    case shared(slot: Int)
    /// Each key goes to its own place, and the replies are merged.
    case parts(KeySplit)
    case everyHome(SpreadRule.Merge)
    /// The command names no key, and reads this partition and perhaps the following ones.
    case scan(partition: Int)
    /// The nodes on which the connection has written.
    case writtenHomes
    /// A2.TOKEN and A2.AWAIT: the homes of the token's partitions.
    case token
    /// The owner of a strong keyspace.
    case keyspace(Keyspace)
    /// Each of these keyspaces in turn, and then the CRDT keys.
    indirect case keyspaces([Keyspace], then: Destination)
    /// The Redis server whose data is being migrated.
    case source
    case refused(CommandError)

    /// The destination of one key of spread data.
    static func ofSpreadKey(_ key: ByteView) -> Destination {
        let slot = Slots.slot(of: key)
        return slot / Slots.perPartition == StoredCode.partition && key.isSharedKey ? .shared(slot: slot) : .slot(slot)
    }
}

/// How a command over several keys is divided.
public struct KeySplit {
    public let merge: SpreadRule.Merge
    /// The number of arguments for each key, including the key itself.
    public let step: Int
    /// Nil if no key is strong.
    public let keyspaces: KeyspaceMap?
    let isSpread: Bool

    public func destination(of key: ByteView, database: Int) -> Destination {
        if let keyspace = keyspaces?.keyspace(of: key, database: database) { return .keyspace(keyspace) }
        return isSpread ? .ofSpreadKey(key) : .thisNode
    }
}

/// The kinds of data that may concern a command.
public struct Topology {
    var keyspaces: KeyspaceMap?
    /// If nil, an index command is routed to no strong keyspace, and its handler refuses to run if it needed one.
    var indexes: IndexRegistry?
    var isSpread = false
    var migration: MigrationView?

    public init(keyspaces: KeyspaceMap?) { self.keyspaces = keyspaces }
}

public struct Router {
    private var topology: Topology
    private var database: Int
    private var strong = TouchedKeyspaces()
    private var slots = TouchedSlots()
    private var needsSource = false
    /// At least one of the commands cannot run at the migration's source.
    private var needsCluster = false
    private var sourceRefusal: CommandError?

    init(_ topology: Topology, database: Int) {
        self.topology = topology
        self.database = database
    }

    /// The destination of a client's command. Its arity must be valid.
    public static func destination(
        of command: Command.Reference, _ arguments: Arguments, _ session: borrowing Session, in topology: Topology
    ) -> Destination {
        var router = Router(topology, database: session.database)
        let flags = command.pointee.flags
        if flags.contains(.runsTransaction) { return router.destination(ofTransactionOf: session) }
        // The handler rejects a WATCH inside MULTI.
        if session.transaction != nil, flags.contains(.notQueued) { return .thisNode }
        if let replies = session.strong.gathered {
            if let failure = replies.first(where: { $0.first == UInt8(ascii: "-") }) {
                return .refused(.bytes(Array(failure.dropFirst().dropLast(2))))
            }
            // The strong keys of MIGRATE have been read at their owner.
            if command.pointee.reach == .migrate { return .thisNode }
            router.topology.keyspaces = nil
        }
        if command.pointee.reach == .watch {
            if session.watch == .source, topology.migration != nil { return .source }
            router.add(session.watch)
        }
        if let migration = topology.migration, migration.diverts(session.database), readsCopy(command, session) {
            router.topology.migration = nil
            router.topology.keyspaces = nil
        }
        router.add(command, arguments)
        return session.transaction == nil ? router.destination(ofSingle: command, arguments) : router.queueDestination
    }

    private static func readsCopy(_ command: Command.Reference, _ session: borrowing Session) -> Bool {
        switch command.sourceRule {
        case .copy: true
        case .source: command.pointee.flags.contains(.readOnly) && session.strong.readMode == .local
        case .unaffected, .refused: false
        }
    }

    /// The reason why a script on spread data must not call this command; nil if it may.
    static func refusal(
        of command: Command.Reference, _ arguments: Arguments, inScript confinement: SpreadSession.Confinement
    ) -> CommandError? {
        var slots = TouchedSlots()
        slots.add(command, arguments)
        switch slots.joined {
        case .refused(let error): return error
        case .slot(let slot), .shared(let slot):
            if confinement == .slot(slot) { return nil }
            return confinement == .noKey
                ? .fixed(
                    "CROSSSLOT A script without KEYS cannot use keys while copies is set. It was rolled back: pass its keys in KEYS"
                )
                : .fixed(
                    "CROSSSLOT The script used a key outside the slot of its KEYS. It was rolled back: give its keys one hash tag"
                )
        default: return nil
        }
    }

    // MARK: Collecting

    mutating func add(_ command: Command.Reference, _ arguments: Arguments) {
        if let migration = topology.migration { add(command, arguments, during: migration) }
        if let map = topology.keyspaces {
            strong.add(command, arguments, database: database, in: map, indexes: topology.indexes)
        }
        if topology.isSpread { slots.add(command, arguments) }
        if command.pointee.reach == .select { database = arguments[1].databaseNumber ?? database }
    }

    private mutating func add(_ command: Command.Reference, _ arguments: Arguments, during migration: MigrationView) {
        let reach = command.pointee.reach
        if migration.stance != .serves, !migration.databases.isWhole {
            let named = arguments.namedDatabase(for: reach).map { [database, $0] } ?? []
            if reach == .flushAll || named.contains(where: migration.diverts) { sourceRefusal = .crossesMigration }
            if reach == .select { needsCluster = true }
        }
        switch migration.diverts(database) ? command.sourceRule : .unaffected {
        case .source: needsSource = true
        case .copy: needsCluster = true
        case .refused: sourceRefusal = .needsSwitch
        case .unaffected: if command.pointee.hasKeys || command.managesServer { needsCluster = true }
        }
    }

    /// Adds the place of the client's WATCH. A watch from before a conversion adds nothing, because it fails the
    /// transaction wherever that runs.
    private mutating func add(_ watch: WatchPlace?) {
        switch watch {
        case .thisNode(let epoch): if epoch == topology.keyspaces?.epoch { strong.note(nil) }
        case .slot(let slot, let isShared, let epoch):
            if epoch == topology.keyspaces?.epoch { strong.note(nil) }
            if topology.isSpread { slots.join(isShared ? .shared(slot: slot) : .slot(slot)) }
        case .keyspace(let id): if let watched = topology.keyspaces?[id] { strong.note(watched) }
        case .source: needsSource = topology.migration != nil
        case .lost, nil: break
        }
    }

    // MARK: Deciding

    var touchesCRDTKeys: Bool { strong.touchesCRDTKeys }

    /// The destination of commands that must all run in one place. Nil if they use no strong key.
    var keyspaceDestination: Destination? { strong.spanned.isEmpty ? strong.destination : .refused(.crossKeyspace) }

    private var sourceDestination: Destination? {
        if let sourceRefusal { return .refused(sourceRefusal) }
        return !needsSource ? nil : needsCluster ? .refused(.crossesMigration) : .source
    }

    private mutating func destination(ofTransactionOf session: borrowing Session) -> Destination {
        guard let transaction = session.transaction, !transaction.isBroken else { return .thisNode }
        // A transaction that depends on a watch at the source goes there even after the switch, in order to fail.
        if session.watch == .source, topology.migration?.diverts(database) == false { return .source }
        add(session.watch)
        transaction.forEach { add($0, $1) }
        return sourceDestination ?? strong.refusalOfTransaction.map(Destination.refused) ?? keyspaceDestination
            ?? slots.destinationOfTransaction
    }

    /// The destination of a command that is being queued, which only selects the checks that may reject it. Keyspaces
    /// may come and go before EXEC, so refusals that depend on them are left to EXEC.
    private var queueDestination: Destination {
        if let sourceDestination { return sourceDestination }
        guard let destination = strong.destination else { return slots.joined }
        if case .refused = destination { return .thisNode }
        return destination
    }

    private func destination(ofSingle command: Command.Reference, _ arguments: Arguments) -> Destination {
        if let sourceDestination { return sourceDestination }
        if case .split(let merge, let step) = command.pointee.spread, strong.isDivisible,
            command.pointee.spread.splitsAcrossKeyspaces
        {
            return .parts(
                KeySplit(merge: merge, step: step, keyspaces: topology.keyspaces, isSpread: topology.isSpread))
        }
        if let destination = strong.destination { return destination }
        let ofCRDTKeys = topology.isSpread ? slots.destination(ofSingle: command, arguments) : .thisNode
        return strong.spanned.isEmpty ? ofCRDTKeys : .keyspaces(strong.spanned, then: ofCRDTKeys)
    }
}
