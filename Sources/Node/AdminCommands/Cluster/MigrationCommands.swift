/// A2.MIGRATION, the commands behind `a2 migrate`. The handlers record a request, and `MigrationDriver` runs its steps.
import A2Base
import A2Commands
import A2Consensus
import A2NodeState
import A2Options
import A2RESP
import Synchronization

private let changing: CommandFlags = [.admin, .noScript, .noMulti]

let migrationCommands: [Command] = [
    Command(
        name: "A2.MIGRATION", arity: -2,
        summary: "Groups the subcommands with which a2 migrate moves a Redis server into the cluster, and back.",
        since: "0.10.0", group: "a2", complexity: "See each subcommand.",
        subcommands: [
            Command(
                name: "BACK", arity: -4, impact: .administers, flags: changing.union([.walks, .readsAllKeys]),
                arguments: "host port [SENTINEL name] [DATABASES map] [LOSSES ACCEPT] [FORCE]",
                summary:
                    "Starts to replace the server's data by that of the cluster, which then forwards to it again. It fails if the server cannot hold all of the data, unless such losses are accepted. Without FORCE, the cluster must have switched from that server with the same databases.",
                since: "0.10.0", group: "a2", conflict: "all members must be up", handler: begin),
            Command(
                name: "CANCEL", arity: 2, impact: .administers, flags: changing,
                summary:
                    "Ends a move before its switch. The cluster keeps its copy of the keys, which rejects writes until REPLICAOF NO ONE.",
                since: "0.10.0",
                group: "a2", handler: request),
            Command(
                name: "START", arity: -4, impact: .administers, flags: changing.union(.walks),
                arguments:
                    "host port [SENTINEL name] [DATABASES map] [STRONG db:prefix [STRONG db:prefix ...]] [PROPOSALS <ACCEPT | DECLINE>] [FORCE]",
                summary:
                    "Makes this node copy and follow the server, and all nodes forward their clients' commands to it. A map such as 0:1,2:2 moves only these databases. FORCE replaces existing keys, copies again, or takes over from a lost node.",
                since: "0.10.0", group: "a2",
                conflict: "one move runs at a time; of two concurrent commands the later wins",
                handler: begin),
            Command(
                name: "STATUS", arity: 2, impact: .reads, flags: changing.union([.walks, .readsAllKeys, .relayable]),
                summary: "Describes the move as this node sees it, and the outcome of its latest switch.",
                since: "0.10.0", group: "a2", tips: "nondeterministic_output"
            ) { call in call.effect = .walk(StatusWalk()) },
            Command(
                name: "SWITCH", arity: -2, impact: .administers, flags: changing,
                arguments: "[FORCE] [PAUSE milliseconds] [COMPARE db key [db key ...]]",
                summary:
                    "Starts to close the server and to serve its data from the cluster. FORCE allows a server that cannot be closed. The switch is undone if it would hold clients for longer than PAUSE, at most three quarters of strong-timeout, or if a key of COMPARE differs from its copy while the server is closed.",
                since: "0.10.0", group: "a2", conflict: "all members must be up", handler: request),
        ])
]

@Sendable
private func begin(_ call: inout Invocation) throws(CommandError) {
    let arguments = call.arguments
    if let gate = call.node.systemGate { throw .built(gate.text) }
    let isForced = arguments.count % 2 == 1
    guard !isForced || arguments.isWord(arguments.count - 1, "force") else { throw .syntax }
    var order = try call.sourceOrder(hostAt: 2, isForced: isForced)
    var migration = MigrationState(arguments.isWord(1, "back") ? .returning : .forwarding, step: call.randomWord())
    let scope: CommitScope = call.node.settings.text(.strongCommit) == "local" ? .local : .automatic
    var acceptsLosses = false
    for index in stride(from: 4, to: arguments.count - 1, by: 2) {
        let value = arguments[index + 1]
        if arguments.isWord(index, "sentinel"), SourceOrder.isHost(value.raw) {
            order.sentinelName = value.string
        } else if arguments.isWord(index, "databases"), let map = DatabaseMap(text: value.string[...]) {
            order.databases = map
        } else if arguments.isWord(index, "strong"), let declaration = try? StrongDeclaration(value.string),
            declaration.prefix.count <= KeyspaceDefinition.prefixBytesMax,
            migration.wantedKeyspaces.count < KeyspaceDefinition.countMax
        {
            migration.wantedKeyspaces.append(KeyspaceDefinition(declaration, scope: scope))
        } else if arguments.isWord(index, "proposals"),
            let answer = MigrationState.Proposals(rawValue: value.string.lowercased())
        {
            migration.proposals = answer
        } else if arguments.isWord(index, "losses"), arguments.isWord(index + 1, "accept"),
            migration.phase == .returning
        {
            acceptsLosses = true
        } else {
            throw .syntax
        }
    }
    let targets = order.databases.targets(below: call.node.configuration.selectableCount)
    guard order.databases.isWhole || targets == order.databases.targets(below: Limits.databasesMax) else {
        throw .databaseOutOfRange
    }
    if let stray = migration.wantedKeyspaces.first(where: { !targets.contains($0.database) }) {
        throw .built("ERR database \(stray.database) of this cluster is not among those that the move fills")
    }
    call.node.cluster.source.acceptsLosses.withLock { $0 = acceptsLosses }
    call.effect = .walk(OrderWalk(order, migration: migration, isForced: isForced, call.node))
}

extension StoredSource {
    /// Stores the order for a migration back to Redis, or updates an existing order. Returns an error text if it
    /// refuses, and nil otherwise.
    func begin(_ wanted: MigrationState, of new: SourceOrder, on node: Node) -> String? {
        guard let former = order else {
            guard new.isForced || switched.contains(new.subject) else {
                return
                    "ERR This cluster has not switched from \(new.address) with these databases. Add FORCE to replace that server's data"
            }
            store(new, migration: wanted)
            return nil
        }
        guard former.databases == new.databases, migration == nil || former.address == new.address || new.isForced,
            migration != nil || wanted.phase == .forwarding
        else {
            return
                "ERR This cluster follows \(former.address) for the databases \(former.databases.text): finish or cancel that first"
        }
        // A node that takes over keeps the phase, so that it completes or undoes an interrupted switch.
        var state = migration ?? wanted
        if former.node == new.node, state.phase != .forwarding || wanted.phase != .forwarding { return nil }
        if wanted.phase == .forwarding {
            state.wantedKeyspaces = wanted.wantedKeyspaces
            state.proposals = wanted.proposals
        }
        let isNew = new.isForced || migration == nil || !node.cluster.source.report.failure.isEmpty
        if isNew { state.step = wanted.step }
        store(isNew ? new : former, migration: state)
        return nil
    }
}

@Sendable
private func request(_ call: inout Invocation) throws(CommandError) {
    let isForced = call.arguments.count > 2 && call.arguments.isWord(2, "force")
    var index = isForced ? 3 : 2
    var pause = call.node.switchPauseMillisecondsMax
    if call.arguments.count > index + 1, call.arguments.isWord(index, "pause") {
        guard case let wanted = try call.arguments.integer(index + 1), wanted > 0, wanted <= pause else {
            throw .built(
                "ERR The pause is between 1 and \(pause) ms; for a longer one, raise strong-timeout on all nodes")
        }
        pause = wanted
        index += 2
    }
    let keys = try comparedKeys(call.arguments, from: index)
    let source = call.node.cluster.source
    let report = source.report
    guard let order = report.order, let migration = report.migration else { throw .fixed("ERR No move is under way") }
    guard order.node == call.node.id else {
        throw .built("ERR Node \(order.node) runs this move: send the command to that node")
    }
    guard
        keys.allSatisfy({
            $0.database < call.node.configuration.selectableCount && order.databases.source(of: $0.database) != nil
        })
    else { throw .databaseOutOfRange }
    let cancels = call.arguments.isWord(1, "cancel")
    guard report.progress.request == nil, migration.phase == .forwarding || cancels && migration.phase == .returning
    else {
        throw .fixed("TRYAGAIN A switch is under way")
    }
    source.update(order) {
        $0.progress.request =
            cancels ? .cancel : .switchOver(isForced: isForced, pauseMilliseconds: pause, comparedKeys: keys)
    }
    call.reply.ok()
}

private func comparedKeys(_ arguments: Arguments, from start: Int) throws(CommandError) -> [WaitedKey] {
    if start == arguments.count { return [] }
    guard arguments.isWord(start, "compare"), arguments.count - start >= 3, (arguments.count - start) % 2 == 1 else {
        throw .syntax
    }
    return try stride(from: start + 1, to: arguments.count, by: 2).map { (index) throws(CommandError) in
        guard let database = arguments[index].databaseNumber else { throw .databaseOutOfRange }
        return WaitedKey(database: database, name: arguments[index + 1].array)
    }
}

private final class StatusWalk: Walk {
    private var switched: [String] = []

    override init() {
        super.init()
        partition = StoredSource.partition
    }

    override func visit(_ visit: inout PartitionVisit) {
        switched = visit.storedSource.switched
        partition = nil
    }

    override func finish(_ call: inout Invocation) {
        let source = call.node.cluster.source
        let report = source.report
        let outcome = source.outcome.withLock { $0 }
        let existing =
            call.node.cluster.keyspaces.map.keyspaces.map(\.definition) + (report.migration?.formerKeyspaces ?? [])
        let lists: KeyValuePairs = [
            "strong": (report.migration?.wantedKeyspaces ?? []).map(\.declaration),
            "existing": existing.map(\.declaration),
            "switched": switched, "warnings": outcome.warnings,
            "closed": (0..<call.node.configuration.selectableCount).filter(source.isClosed).map { "\($0)" },
        ]
        call.reply.map(11 + lists.count)
        call.reply.field("source", report.order?.address)
        call.reply.field("databases", report.order?.databases.text)
        call.reply.field("node", report.order.map { Int64($0.node) })
        call.reply.field("phase", report.migration?.phase.rawValue)
        call.reply.field("proposals", report.migration?.proposals.rawValue)
        call.reply.field("busy", Int64(report.progress.request == nil ? 0 : 1))
        call.reply.field("obstacle", report.order?.node == call.node.id ? report.progress.obstacle : nil)
        call.reply.field("clients", Int64(source.forwardingClients.load(ordering: .relaxed)))
        call.reply.field("failure", outcome.failure)
        call.reply.field("pause-ms", outcome.pauseMilliseconds)
        call.reply.bulk("workload")
        call.reply.bulk(bytes: source.workload.withLock { $0.encoded })
        for (name, texts) in lists {
            call.reply.bulk(name)
            call.reply.array(texts.count)
            for text in texts { call.reply.bulk(text) }
        }
    }
}
