/// Decides whether a command belongs to the Redis server whose databases are being moved.
import A2Base
import A2NodeState

/// A move as one event loop sees it.
public struct MigrationView {
    public var databases = DatabaseMap.whole
    public var stance = MigrationStance.serves
    /// Commands have been held for longer than strong-timeout.
    public var isOverdue = false

    public init() {}

    public func diverts(_ database: Int) -> Bool { stance != .serves && databases.source(of: database) != nil }
}

public enum SourceRoute {
    case unaffected
    /// The command reads this cluster's copy, which has only CRDT keys.
    case copy
    case source
    case refused(CommandError)

    /// For a client's command, which has a valid arity.
    public init(
        _ command: Command.Reference, _ arguments: Arguments, _ session: borrowing Session, in view: MigrationView
    ) {
        let flags = command.pointee.flags
        if flags.contains(.runsTransaction) {
            self = session.transaction.flatMap { $0.isBroken ? nil : Self.route($0, session, view) } ?? .unaffected
        } else if command.pointee.reach == .watch, session.transaction != nil {
            self = .unaffected
        } else if command.pointee.reach == .watch, session.source.isWatching {
            self = .source
        } else {
            self = Self.route(command, arguments, database: session.database, view)
            if case .source = self, flags.contains(.readOnly), session.strong.readMode == .local { self = .copy }
        }
    }

    private static func route(
        _ command: Command.Reference, _ arguments: Arguments, database: Int, _ view: MigrationView
    )
        -> SourceRoute
    {
        if view.stance == .serves { return .unaffected }
        let flags = command.pointee.flags
        let reach = command.pointee.reach
        if !view.databases.isWhole {
            let named = KeyspaceRoute.namedDatabase(arguments, reach).map { [database, $0] } ?? []
            if reach == .flushAll || named.contains(where: view.diverts) {
                return .refused(.crossesMigration)
            }
        }
        guard view.diverts(database) else { return .unaffected }
        // Redis lacks a2's own commands.
        if ByteView(command.pointee.name).raw.starts(with: "A2.".utf8) || reach == .crdtKeys {
            return flags.contains(.write) ? .refused(.needsSwitch) : command.pointee.hasKeys ? .copy : .unaffected
        }
        if case .wait = command.pointee.spread { return .source }
        // The source has run the aggregation.
        if usesCursor(arguments) { return .source }
        // Subscriptions stay here, and `MigrationMember` brings them the source's messages.
        if flags.contains(.pubsub) { return flags.mayWrite ? .source : .unaffected }
        switch reach {
        case .thisNode where flags.contains(.managesFunctions):
            return flags.mayWrite ? .source : .unaffected
        case .thisNode where flags.contains(.write): return .refused(.needsSwitch)
        case .thisNode, .anyNode, .multi, .select, .debug, .digest, .export, .drop: return .unaffected
        default: return .source
        }
    }

    /// Such a command uses keys that it does not name, so the source has to check the rules of a restricted user.
    public static func needsLogin(_ command: Command.Reference, _ arguments: Arguments) -> Bool {
        [.script, .sort, .index].contains(command.pointee.reach) || usesCursor(arguments)
    }

    private static func usesCursor(_ arguments: Arguments) -> Bool { arguments.isWord(0, "ft.cursor") }

    /// Such a command must not run at the source with the node's login, so no forwarded transaction may contain it.
    public static func managesServer(_ command: Command.Reference) -> Bool {
        if case .wait = command.pointee.spread { return false }
        return command.pointee.flags.contains(.admin)
            || command.pointee.reach == .thisNode
                && command.pointee.flags.isDisjoint(with: [.informative, .managesFunctions, .notQueued])
    }

    /// A transaction that depends on a watch at the source goes there even after the switch, in order to fail.
    private static func route(_ transaction: Transaction, _ session: borrowing Session, _ view: MigrationView)
        -> SourceRoute
    {
        if session.source.isWatching, !view.diverts(session.database) { return .source }
        var database = session.database
        var needsSource = session.source.isWatching
        var needsThisNode = false
        var refusal: CommandError?
        transaction.forEach { command, arguments in
            switch (route(command, arguments, database: database, view), command.pointee.reach) {
            case (.refused(let error), _): refusal = error
            case (.source, _): needsSource = true
            case (_, .select):
                database = KeyspaceRoute.database(arguments[1]) ?? database
                if !view.databases.isWhole { needsThisNode = true }
            case (.copy, _): needsThisNode = true
            case (.unaffected, _): if command.pointee.hasKeys || managesServer(command) { needsThisNode = true }
            }
        }
        if let refusal { return .refused(refusal) }
        return !needsSource ? .unaffected : needsThisNode ? .refused(.crossesMigration) : .source
    }
}

extension CommandError {
    public static let crossesMigration = CommandError.fixed(
        "ERR While a database moves from Redis, no command or transaction can use it together with another database or with the node's own state"
    )
    static let needsSwitch = CommandError.fixed(
        "ERR This command cannot be forwarded to Redis: finish a2 migrate first")
    public static let cancelledMigration = CommandError.fixed(
        "READONLY This database is the stale copy of a cancelled move from Redis: use the old server, or open the copy with REPLICAOF NO ONE"
    )
    public static let switchIsStuck = CommandError.fixed(
        "TRYAGAIN The switch between Redis and this cluster has not finished; see a2 cluster status")
}
