/// Decides whether a command runs, waits or is rejected, for clients, EXEC and scripts alike.
///
/// The checks follow the order of Redis, so a command with several faults gets the same error from both. The only
/// other ways to run a command are `Executor.admitsPlainly` and `followPlainTransaction`, which cache the answer for the
/// common cases.
import A2Base
import A2Commands
import A2Consensus
import A2Keyspace
import A2NodeState
import A2RESP
import Synchronization

public enum Route {
    case run
    /// Append it to the client's open transaction.
    case queue
    /// Route the command again later. The client's later commands wait too.
    case wait(WaitReason)
    /// Append it to the client's batch for other nodes.
    indirect case forward(Destination)
    /// Run the command in each of these strong keyspaces, and then route it again with their replies.
    case gather([Keyspace])
    case reject(CommandError)
    /// The client speaks HTTP to the RESP port, as a browser does in a cross-protocol attack.
    case disconnect
}

public enum WaitReason {
    /// CLIENT PAUSE, a full log buffer, a reserved partition, a migration's switch, or subscribers that have fallen
    /// behind.
    case node
    /// The client's host has sent too many wrong passwords.
    case passwordBrake
    /// The command must not overtake the client's open batch.
    case earlierReplies
}

public enum Caller {
    /// A client's command. The conditions are nil where the command cannot wait: on the script thread and in the
    /// simulator.
    case client(protocolVersion: UInt8, LoopConditions?)
    /// The command was admitted earlier, when it was queued or began to block. Permissions may have changed since.
    case exec, blockedClient
    /// `isShortOfMemory`: memory was full when the script began, and it has written nothing yet.
    case script(isReadOnly: Bool, isShortOfMemory: Bool)
}

/// The state of an event loop and of one of its connections, as far as it can delay or refuse a command.
public struct LoopConditions {
    public enum Pause: Sendable { case off, writes, all }

    /// The error to reply with if there was no memory for an argument of this command.
    public var refusal: CommandError?
    /// Partitions that another thread holds for long; nil if no thread has a reservation.
    public var reserved: PartitionSet?
    /// See `ScriptStore.copiedKeys`.
    public var copiedKeys: Set<[UInt8]> = []
    /// A script has run for longer than `busy-reply-threshold`.
    public var isScriptOverdue = false
    public var pause = Pause.off
    public var waitsForDisk = false
    /// Nil unless the data is spread.
    public var routes: RouteTable?
    /// The node was loading when the loop read its routes.
    public var wasLoading = false
    /// Nil unless a migration from Redis may concern the command.
    public var migration: MigrationView?

    public init() {}
}

/// The admission checks for one command.
struct Admission {
    private let command: Command.Reference
    private let arguments: Arguments
    private let session: UnsafeMutablePointer<Session>
    private let node: Node
    private let nowMilliseconds: Int64

    static var notFromScript: CommandError { .fixed("ERR This Redis command is not allowed from script") }

    /// Decides the route of a command. `command` is its row, or that of its subcommand; nil for an unknown name.
    /// `isOutOfMemory` evicts keys if it can, and `declaredRules` reads the flags of a script. Both need partition
    /// locks, and are called for clients only.
    @inline(__always)
    static func route(
        _ command: Command.Reference?, _ arguments: Arguments, _ session: UnsafeMutablePointer<Session>,
        from caller: Caller, on node: Node, keyspaces: KeyspaceMap?, nowMilliseconds: Int64, isOutOfMemory: () -> Bool,
        declaredRules: (ScriptCall, Arguments) -> ScriptRules?
    ) -> Route {
        guard let command else { return routeUnknown(arguments, from: caller) }
        let call = Admission(
            command: command, arguments: arguments, session: session, node: node, nowMilliseconds: nowMilliseconds)
        do throws(CommandError) {
            switch caller {
            case .client(let protocolVersion, let loop):
                if let loop, let reason = try call.reasonToWait(loop, declaredRules) { return .wait(reason) }
                if node.cluster.source.closedDatabases != 0 { try call.checkClosedDatabases(protocolVersion) }
                if keyspaces != nil || loop?.routes != nil || loop?.migration != nil || session.pointee.openBatch != nil
                {
                    if let route = try call.route(in: keyspaces, loop, protocolVersion, isOutOfMemory) { return route }
                } else {
                    try call.checkClient(protocolVersion)
                }
                try call.checkNode(isOutOfMemory)
                if loop?.wasLoading == true, !call.flags.contains(.loading) { throw .loading }
                if try call.joinsTransaction() { return .queue }
            case .exec: try call.checkPermission(in: .exec)
            case .blockedClient: try call.checkPermission(in: .topLevel)
            case .script(let isReadOnly, let isShortOfMemory): try call.checkScript(isReadOnly, isShortOfMemory)
            }
        } catch { return call.rejection(error) }
        return .run
    }

    private static func routeUnknown(_ arguments: Arguments, from caller: Caller) -> Route {
        if case .script = caller { return .reject(.fixed("ERR Unknown Redis command called from script")) }
        if case .client(_, let loop) = caller, let refusal = loop?.refusal { return .reject(refusal) }
        let isHTTP = arguments.isWord(0, "post") || arguments.isWord(0, "host:")
        return isHTTP ? .disconnect : .reject(.unknownCommand(arguments))
    }

    private var flags: CommandFlags { command.pointee.flags }
    private var hasValidArity: Bool { command.pointee.accepts(argumentCount: arguments.count) }
    private var isQueued: Bool { session.pointee.transaction != nil && !flags.contains(.notQueued) }
    /// For EXEC, the commands that it is about to run.
    private var executed: Transaction? { flags.contains(.runsTransaction) ? session.pointee.transaction : nil }

    // MARK: Rejecting

    private var isFlush: Bool { command.pointee.reach == .flushAll || command.pointee.reach == .flushDatabase }

    /// The route that rejects a command with `error`. A flush empties one strong keyspace after the other, and the CRDT
    /// keys last. Once it has begun, its error becomes UNCERTAIN, because other errors promise that nothing has
    /// changed.
    @inline(never)
    private func rejection(_ error: CommandError) -> Route {
        guard session.pointee.strong.gathered?.first?.first == UInt8(ascii: "+"), isFlush else { return .reject(error) }
        let code = String(decoding: error.text.prefix { $0 != UInt8(ascii: " ") }, as: UTF8.self)
        return .reject(
            .built("UNCERTAIN The flush emptied some strong keyspaces and then got \(code); repeat it to finish"))
    }

    @inline(__always)
    private func checkPermission(in place: AccessLog.Place) throws(CommandError) {
        if session.pointee.isOnProbation, !flags.contains(.servesJoin) { throw .loading }
        guard session.pointee.access != nil,
            let refusal = node.refusal(of: command, arguments, session, in: place, nowMilliseconds: nowMilliseconds)
        else { return }
        throw refusal
    }

    private func checkClient(_ protocolVersion: UInt8) throws(CommandError) {
        if command.pointee.isContainer, arguments.count > 1 { throw .unknownSubcommand(command.pointee, arguments) }
        guard hasValidArity else { throw .wrongArity(command.pointee.fullName) }
        guard session.pointee.isAuthenticated || flags.contains(.noAuth) else { throw .authenticationRequired }
        try checkPermission(in: session.pointee.transaction == nil ? .topLevel : .queue)
        if flags.contains(.protected), !node.configuration.allowsDebugging(session.pointee) { throw .debuggingRefused }
        // In RESP2 a subscriber could not distinguish the reply of any other command from a message.
        if session.pointee.isSubscribed, protocolVersion == 2, flags.isDisjoint(with: [.subscribes, .allowSubscriber]) {
            throw .notForSubscriber(command.pointee.fullName)
        }
    }

    private var writeGate: WriteGate? {
        flags.contains(.freesDisk) && !isQueued
            ? node.removalGate(isFlush: flags.contains(.walks), nowMilliseconds: nowMilliseconds) : node.shutGate
    }

    private func checkNode(_ isOutOfMemory: () -> Bool) throws(CommandError) {
        let combined = flags.union(executed?.flags ?? [])
        if !node.admitsPlainly(combined) {
            let gate = combined.contains(.write) ? writeGate : nil
            // A reason that needs an operator is reported before one that passes by itself.
            if let gate, gate != .recovering { throw .built(gate.text) }
            if node.isLoading, !flags.contains(.loading) { throw .loading }
            if let gate { throw .built(gate.text) }
        }
        if flags.contains(.checksHealth), !isQueued { try checkHealth() }
        try checkMemory(combined, isOutOfMemory)
    }

    @inline(never)
    private func checkHealth() throws(CommandError) {
        guard !node.admitsPlainly(.write), node.shutGate != nil, let error = node.serviceVerdict().pingError else {
            return
        }
        throw .built(error)
    }

    @inline(__always)
    private func checkMemory(_ combined: CommandFlags, _ isOutOfMemory: () -> Bool) throws(CommandError) {
        // Any command takes memory while it is queued.
        if combined.contains(.denyOutOfMemory) || isQueued, isOutOfMemory() {
            node.memory.countRefusedWrite()
            throw .outOfMemory
        }
    }

    private func joinsTransaction() throws(CommandError) -> Bool {
        guard isQueued, let queued = session.pointee.transaction?.flags.union(flags) else { return false }
        if flags.contains(.noMulti) { throw .notInTransaction }
        // Lua may roll the transaction back, and other clients would have seen the user by then.
        if queued.contains(.managesUsers), !queued.isDisjoint(with: [.runsScript, .managesScripts]) {
            throw .fixed("ERR A transaction cannot both edit users and run scripts")
        }
        return true
    }

    private func checkScript(_ isReadOnly: Bool, _ isShortOfMemory: Bool) throws(CommandError) {
        guard hasValidArity else { throw .fixed("ERR Wrong number of args calling Redis command from script") }
        if !flags.isDisjoint(with: [.noScript, .protected]) { throw Self.notFromScript }
        try checkPermission(in: .script)
        if isReadOnly, flags.mayWrite { throw .fixed("ERR Write commands are not allowed from read-only scripts.") }
        for index in 0..<arguments.count where !Limits.admitsValue(bytes: arguments[index].count) {
            throw .stringTooLong
        }
        guard flags.contains(.write), isShortOfMemory || !node.admitsPlainly(flags) else { return }
        if !session.pointee.strong.isHosted, let gate = node.shutGate { throw .built(gate.text) }
        if node.cluster.source.isMigrating { try checkScriptDuringMigration() }
        if writesClosedDatabase(command, arguments, in: session.pointee.database) { throw .cancelledMigration }
        if isShortOfMemory, flags.contains(.denyOutOfMemory) { throw .outOfMemory }
    }

    // MARK: Other places than this node

    /// The route of a command that does not run here; nil if it runs or is queued here, and has passed `checkClient`.
    /// This node's reasons to reject writes do not apply to commands that run elsewhere.
    @inline(never)
    private func route(
        in keyspaces: KeyspaceMap?, _ loop: LoopConditions?, _ protocolVersion: UInt8, _ isOutOfMemory: () -> Bool
    ) throws(CommandError) -> Route? {
        // The home node does not route a forwarded command again, unless one of its keys may have become strong on the
        // way.
        let routes = session.pointee.spread.isHosted && !session.pointee.spread.isRoutedAgain ? nil : loop?.routes
        var topology = Topology(keyspaces: session.pointee.spread.scope == nil ? keyspaces : nil)
        if keyspaces != nil { topology.indexes = node.indexes }
        topology.isSpread = routes != nil
        topology.migration = loop?.migration
        let destination =
            hasValidArity ? Router.destination(of: command, arguments, session.pointee, in: topology) : .thisNode
        if let open = session.pointee.openBatch, !mayFollow(open, to: destination, routes) {
            return .wait(.earlierReplies)
        }
        try checkClient(protocolVersion)
        let route = try route(to: destination, loop, routes, isOutOfMemory)
        // A node that is loading may not know the latest placement, keyspaces and phase of a migration.
        if route != nil, node.isLoading { throw .loading }
        if case .forward(let destination) = route { try checkPhaseIsKnown(toForwardTo: destination) }
        guard case .reject(let error) = route else { return route }
        SpreadAdmission.count(error, on: node)
        throw error
    }

    /// Whether the command can join the open batch. MULTI and queued commands change only the session, so they may run
    /// ahead of it.
    private func mayFollow(_ open: BatchPlace, to destination: Destination, _ routes: RouteTable?) -> Bool {
        if isQueued || command.pointee.reach == .multi { return true }
        if command.pointee.spread.waitsForPeers || CommandReach.mayBlock(command, arguments) { return false }
        switch (open, destination) {
        case (.source, .source): return true
        case (.keyspace(let id), .keyspace(let keyspace)): return keyspace.id == id
        case (.homes, .parts(let split)) where split.keyspaces != nil: return false
        case (.homes, .slot), (.homes, .shared), (.homes, .parts):
            guard let routes, !command.pointee.spread.describesCopy else { return false }
            return !SpreadAdmission.hasOtherRoutes(session, node, routes)
        default: return false
        }
    }

    private func route(
        to destination: Destination, _ loop: LoopConditions?, _ routes: RouteTable?, _ isOutOfMemory: () -> Bool
    ) throws(CommandError) -> Route? {
        switch destination {
        case .refused(let error):
            // During a migration, applications still define their indexes at every start, and expect this error.
            let isDefined =
                flags.contains(.createsIndex) && node.indexes.contents.index(named: arguments[1].array) != nil
            return .reject(isDefined ? .indexExists : error)
        case .source:
            if try joinsTransaction() { return .queue }
            guard let migration = loop?.migration, migration.stance == .holds else { return .forward(.source) }
            return migration.isOverdue ? .reject(.switchIsStuck) : .wait(.node)
        case .keyspace: return try routeToStrongKeys(.forward(destination), loop, isOutOfMemory)
        case .parts(let split) where split.keyspaces != nil:
            return try routeToStrongKeys(.forward(destination), loop, isOutOfMemory)
        case .keyspaces(let all, then: let rest):
            let last = try route(to: rest, loop, routes, isOutOfMemory)
            // Skip the keyspaces for a KILL, because a script on this node has to be killable without a quorum. Skip
            // them also for a read that has no loop to wait on.
            if command.pointee.reach == .kill && node.scripts.isAnyLong || loop == nil && !flags.mayWrite {
                return last
            }
            // Check the CRDT part first: a flush that cannot finish must not begin with the strong keys.
            if case .reject = last { return last }
            if routes == nil, isFlush { try checkNode(isOutOfMemory) }
            return try routeToStrongKeys(.gather(all), loop, isOutOfMemory)
        default:
            guard let routes, !isQueued else { return nil }
            return SpreadAdmission(command: command, arguments: arguments, session: session, node: node, routes: routes)
                .route(to: destination)
        }
    }

    private func routeToStrongKeys(_ route: Route, _ loop: LoopConditions?, _ isOutOfMemory: () -> Bool)
        throws(CommandError) -> Route
    {
        if node.isLoading { throw .loading }
        try checkMemory(flags.union(executed?.flags ?? []), isOutOfMemory)
        if try joinsTransaction() { return .queue }
        guard loop != nil else { throw .keyspaceNotOpen }
        return route
    }

    // MARK: A migration from Redis

    /// Rejects a write unless this node knows the current phase of a migration or conversion, since a write to the side
    /// without the data is lost. A rolled-back data directory may name the wrong side, and so may a node that the
    /// members no longer ask for its vote.
    @inline(__always)
    private func checkPhaseIsKnown(toForwardTo destination: Destination) throws(CommandError) {
        guard flags.union(executed?.flags ?? []).mayWrite, !node.admitsPlainly(.write) else { return }
        var gate: WriteGate?
        switch destination {
        // Also reject the write while the node is starting: the Redis source is reachable before any member could
        // reveal that this directory was rolled back.
        case .source: gate = node[gate: .barred] ?? node[gate: .recovery] ?? node[gate: .starting]
        // No check is needed: the owner itself refuses keys that its keyspace has released.
        case .keyspace: return
        default: if node.cluster.routing.isOutdated.load(ordering: .relaxed) { gate = node[gate: .recovery] }
        }
        if let gate { throw .built(gate.text) }
    }

    /// During a migration, a script that runs in another database must not change the copy of the migrated data.
    @inline(never)
    private func checkScriptDuringMigration() throws(CommandError) {
        let written = Self.writtenDatabases(command, arguments, in: session.pointee.database)
        if written.contains(where: { node.cluster.source.phase(of: $0)?.stance == .forwards }) {
            throw .crossesMigration
        }
    }

    /// The databases that a write command may change. Its arity must be valid.
    private static func writtenDatabases(_ command: Command.Reference, _ arguments: Arguments, in database: Int)
        -> [Int]
    {
        let reach = command.pointee.reach
        return reach == .flushAll
            ? Array(0..<Limits.databasesMax) : [database, arguments.otherDatabase(for: reach) ?? database]
    }

    private func writesClosedDatabase(_ command: Command.Reference, _ arguments: Arguments, in database: Int) -> Bool {
        node.cluster.source.closedDatabases != 0 && command.pointee.flags.contains(.write)
            && Self.writtenDatabases(command, arguments, in: database).contains(where: node.cluster.source.isClosed)
    }

    /// Rejects writes to closed databases. Runs before routing, so that it holds for all kinds of data. The owner of a
    /// strong keyspace does not repeat it, because an adoption has to fill the keyspace of a closed database.
    @inline(never)
    private func checkClosedDatabases(_ protocolVersion: UInt8) throws(CommandError) {
        guard !session.pointee.strong.isHosted, hasValidArity else { return }
        var database = session.pointee.database
        // A queued command may follow a SELECT, so its database is known only at EXEC.
        var isRefused = !isQueued && writesClosedDatabase(command, arguments, in: database)
        executed?.forEach { command, arguments in
            if command.pointee.reach == .select { database = arguments[1].databaseNumber ?? database }
            if writesClosedDatabase(command, arguments, in: database) { isRefused = true }
        }
        guard isRefused else { return }
        try checkClient(protocolVersion)
        throw .cancelledMigration
    }

    // MARK: Waiting

    private func reasonToWait(
        _ loop: LoopConditions, _ declaredRules: (ScriptCall, Arguments) -> ScriptRules?
    ) throws(CommandError) -> WaitReason? {
        if let refusal = loop.refusal { throw refusal }
        if session.pointee.isOnProbation, flags.contains(.loading), !flags.contains(.servesJoin), endsProbationSoon {
            return .node
        }
        if let reserved = loop.reserved {
            let isBlocked = needs(reserved, orWrites: loop.copiedKeys)
            if isBlocked, flags.contains(.managesUsers), session.pointee.access?.denial(command, arguments) == nil {
                // A script must not be able to delay the revocation of its own user.
                node.scripts.kill(ofUsers: arguments.words[2...])
            } else if isBlocked || flags.contains(.checksHealth), loop.isScriptOverdue,
                let kind = node.scripts.long.withLock({ $0?.kind })
            {
                throw kind.busy
            }
            if isBlocked { return .node }
        }
        if flags.contains(.checksHealth), node.cluster.keyspaces.generation != 0, session.pointee.isAuthenticated,
            !isQueued, let kind = node.scripts.overdueStrong?.kind
        {
            throw kind.busy
        }
        if flags.contains([.pubsub, .mayReplicate]), node.clientEvents.isCrowded { return .node }
        if isPaused(loop, declaredRules) { return .node }
        if flags.contains(.noAuth), command.pointee.hasPassword(in: arguments), !session.pointee.isLocal,
            node.users.log.withLock({ $0.hasGuessedEnough(session.pointee, nowMilliseconds: nowMilliseconds) })
        {
            return .passwordBrake
        }
        return nil
    }

    /// Whether a session's probation is about to end. A member's users are provisional only while its process starts,
    /// and after a join the loop renews its sessions in its next turn.
    private var endsProbationSoon: Bool { node[gate: .starting] != nil || !node.users.areProvisional }

    private func isPaused(_ loop: LoopConditions, _ declaredRules: (ScriptCall, Arguments) -> ScriptRules?) -> Bool {
        guard loop.pause != .off || loop.waitsForDisk, !flags.contains(.allowBusy),
            command.pointee.accepts(argumentCount: arguments.count)
        else { return false }
        if loop.waitsForDisk, flags.mayWrite || executed?.hasWrites == true { return true }
        // The client that paused must be able to end the pause.
        guard loop.pause == .writes else { return loop.pause == .all && !flags.contains(.managesClients) }
        // SCRIPT changes no data, and neither does code that declares `no-writes`.
        func changesData(_ command: Command.Reference, _ arguments: Arguments) -> Bool {
            let flags = command.pointee.flags
            if flags.contains(.managesScripts) { return flags.contains(.write) }
            guard flags.mayWrite, flags.contains(.runsScript), command.pointee.accepts(argumentCount: arguments.count),
                let script = try? ScriptCall(command, arguments)
            else { return flags.mayWrite }
            return declaredRules(script, arguments)?.contains(.noWrites) != true
        }
        var writes = changesData(command, arguments)
        executed?.forEach { writes = writes || changesData($0, $1) }
        return writes
    }

    private func needs(_ reserved: PartitionSet, orWrites copiedKeys: Set<[UInt8]>) -> Bool {
        guard session.pointee.isAuthenticated, hasValidArity, !isQueued else { return false }
        var writesCopiedKey = false
        func examine(_ command: Command.Reference, _ arguments: Arguments) {
            guard !copiedKeys.isEmpty, command.pointee.flags.mayWrite else { return }
            command.pointee.forEachKey(arguments) { index, _ in
                writesCopiedKey = writesCopiedKey || copiedKeys.contains(arguments[index].array)
            }
        }
        if let executed {
            executed.forEach(examine)
            return writesCopiedKey || reserved.intersects(executed.partitions.union(session.pointee.watchedPartitions))
        }
        examine(command, arguments)
        // INFO and the metrics read the summaries of parked partitions.
        let needsAll = flags.contains(.walks) && flags.isDisjoint(with: [.informative, .allowBusy])
        return writesCopiedKey || reserved.intersects(needsAll ? .all : command.pointee.partitions(of: arguments))
    }
}
