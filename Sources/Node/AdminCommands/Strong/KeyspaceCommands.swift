/// A2.KEYSPACE and A2.READ: creating, inspecting and operating strong keyspaces.
import A2Backlog
import A2Base
import A2Commands
import A2Consensus
import A2NodeState
import A2PeerWire
import A2RESP

private let changing: CommandFlags = [.admin, .noScript, .noMulti]
private let showing: CommandFlags = [.loading, .stale, .informative]

let keyspaceCommands: [Command] = [
    Command(
        name: "A2.KEYSPACE", arity: -2,
        summary: "Groups the subcommands for strong keyspaces, whose keys are linearizable through every node.",
        since: "0.9.0", group: "a2", complexity: "See each subcommand.",
        subcommands: [
            Command(
                name: "ADOPT", arity: -3, impact: .administers, flags: changing,
                arguments:
                    "name [DB index] [PREFIX prefix] [CACHE] [COMMIT <GLOBAL | LOCAL>] [VOTERS node [node ...]] [PAUSE milliseconds] [FORCE]",
                summary:
                    "Creates a keyspace as CREATE does, and moves the existing keys into it while clients use them. Their commands wait for a few round trips at the end. It changes nothing if that would take longer than PAUSE, or, without FORCE, if a client uses these keys together with others.",
                since: "0.10.0", group: "a2", complexity: "O(N) on every node, for N keys in the database.",
                conflict: "all members must be up", handler: create),
            Command(
                name: "CREATE", arity: -3, impact: .administers, flags: changing,
                arguments: "name [DB index] [PREFIX prefix] [CACHE] [COMMIT <GLOBAL | LOCAL>] [VOTERS node [node ...]]",
                summary:
                    "Makes the keys with a prefix strong, or without PREFIX a whole database. No such key may exist yet (see ADOPT), and all members must be up. Every region gets a copy. With CACHE, plain reads use that copy and may lag, and keys are evicted by maxmemory-policy. With three regions, the loss of one costs nothing. With two, one of them commits: its loss stops the keyspace, and RECOVER in the other may lack the last writes. GLOBAL then waits for both regions, so it stops while either is down, and loses no write. LOCAL waits only for the owner's region, whose loss may take the last writes.",
                since: "0.9.0", group: "a2", complexity: "O(N) on every node, for N keys in the database.",
                conflict: "of two overlapping keyspaces at most one is created", handler: create),
            Command(
                name: "DROP", arity: -3, impact: .endangers("deletes a strong keyspace, and with FORCE its keys"),
                flags: changing.union(.mayReplicate), reach: .drop, arguments: "name [FORCE]",
                summary:
                    "Deletes a keyspace and its keys. With FORCE it needs no quorum, and nodes that have not heard of the drop may still acknowledge writes.",
                since: "0.9.0", group: "a2", handler: drop),
            Command(
                name: "HELP", arity: 2, impact: .reads, flags: [.loading, .stale],
                summary: "Lists the subcommands with their arguments.", since: "0.9.0", group: "a2"
            ) { $0.replyHelpFromRows() },
            Command(
                name: "INFO", arity: 3, impact: .reads, flags: [showing, .relayable], arguments: "name",
                summary: "Shows a keyspace's owner, its voters with their lag, and the failures that they survive.",
                since: "0.9.0", group: "a2", conflict: "shows the keyspace as this node sees it",
                categories: "@dangerous", tips: "nondeterministic_output", handler: info),
            Command(
                name: "LIST", arity: 2, impact: .reads, flags: [showing, .relayable],
                summary: "Shows every keyspace, as A2.KEYSPACE INFO does.",
                since: "0.9.0", group: "a2", complexity: "O(N) for N keyspaces.",
                conflict: "shows the keyspaces as this node sees them", categories: "@dangerous",
                tips: "nondeterministic_output", handler: list),
            Command(
                name: "OF", arity: 3, flags: [.stale, .fast, .informative], arguments: "key",
                summary: "Names the strong keyspace of a key in the selected database, or replies null for a CRDT key.",
                since: "0.9.0", group: "a2", handler: keyspaceOfKey),
            Command(
                name: "OWNER", arity: 4, impact: .administers, flags: changing, arguments: "name <node | AUTO>",
                summary:
                    "Hands a keyspace over to a voter and keeps it there. With AUTO the owner follows the traffic.",
                since: "0.9.0", group: "a2", handler: owner),
            Command(
                name: "RECOVER", arity: -3,
                impact: .endangers("continues from one copy, which may lack acknowledged writes"), flags: changing,
                arguments: "name [FORCE]",
                summary:
                    "Continues a keyspace from the best log in reach after its quorum is lost for good. Acknowledged writes that are missing or unreadable there are lost. The reply names that log and says what is lost, as far as that is known. Without FORCE it says so in an error, and changes nothing.",
                since: "0.9.0", group: "a2", complexity: "O(N) for N bytes of snapshot and log.",
                conflict: "run it on one node only", handler: recover),
            Command(
                name: "RELEASE", arity: -3, impact: .administers, flags: changing,
                arguments: "name [PAUSE milliseconds]",
                summary:
                    "Turns the keys of a keyspace into CRDT keys while clients use them, and removes the keyspace. It changes nothing if their commands would wait for longer than PAUSE.",
                since: "0.10.0", group: "a2", complexity: "O(N) for N keys in the keyspace.",
                conflict: "all members must be up", handler: release),
            Command(
                name: "VOTERS", arity: -4, impact: .administers, flags: changing,
                arguments: "name <node [node ...] | AUTO>",
                summary: "Replaces the voters of a keyspace. With AUTO they follow the members of the cluster.",
                since: "0.9.0", group: "a2", complexity: "O(N) for N bytes that new voters have to copy.",
                handler: voters),
        ]),
    Command(
        name: "A2.READ", arity: 2, impact: .reads, flags: [.noScript, .noMulti, .loading, .stale, .fast, .stateful],
        arguments: "<CONSISTENT | LOCAL | NEAREST>",
        summary:
            "Chooses who answers this connection's reads of strong keys: the owner with a quorum, a voter of this region, or the nearest voter. The last two may lag, but never behind what the connection has seen. The default is LOCAL in a cache keyspace, and otherwise CONSISTENT.",
        since: "0.9.0", group: "a2", categories: "@connection", handler: chooseReadMode),
]

@Sendable
private func chooseReadMode(_ call: inout Invocation) throws(CommandError) {
    let modes: [(word: StaticString, mode: ReadMode)] = [
        ("consistent", .consistent), ("local", .local), ("nearest", .nearest),
    ]
    let arguments = call.arguments
    guard let chosen = modes.first(where: { arguments.isWord(1, $0.word) }) else { throw .syntax }
    call.session.strong.readMode = chosen.mode
    call.reply.ok()
}

// MARK: Changes

extension Invocation {
    fileprivate func namedKeyspace() throws(CommandError) -> Keyspace {
        let contents = node.cluster.keyspaces.contents
        let name = arguments[2].string
        guard let keyspace = (contents.map.keyspaces + contents.adopting).first(where: { $0.definition.name == name })
        else {
            throw .noSuchKeyspace
        }
        return keyspace
    }

    fileprivate func openKeyspace() throws(CommandError) -> KeyspaceID {
        let keyspace = try namedKeyspace()
        guard keyspace.isOpen else { throw .keyspaceNotOpen }
        return keyspace.id
    }

    /// The ids of the nodes that these arguments name, sorted. Each must be a member.
    fileprivate func members(_ places: Range<Int>) throws(CommandError) -> [UInt8] {
        let members = node.memberNodes
        var named: Set<UInt8> = []
        for index in places {
            let number = try nodeNumber(index)
            guard let member = members.first(where: { Int64($0) == number }) else {
                throw .built("ERR node \(number) is not a member of the cluster")
            }
            // Probably a typing error, which would leave fewer voters than intended.
            guard named.insert(member).inserted else { throw .built("ERR node \(number) is named twice") }
        }
        if named.isEmpty { throw .syntax }
        return named.sorted()
    }

    fileprivate func pause(at index: Int) throws(CommandError) -> Int {
        let milliseconds = Int(try arguments.integer(index))
        guard 1...ConversionOrder.pauseMillisecondsMax ~= milliseconds else {
            throw .built("ERR PAUSE is between 1 and \(ConversionOrder.pauseMillisecondsMax) milliseconds")
        }
        return milliseconds
    }

    /// The ids of the nodes named from the fourth argument on; nil for AUTO.
    fileprivate func membersOrAuto() throws(CommandError) -> [UInt8]? {
        arguments.count == 4 && arguments.isWord(3, "auto") ? nil : try members(3..<arguments.count)
    }
}

@Sendable
private func create(_ call: inout Invocation) throws(CommandError) {
    let arguments = call.arguments
    guard KeyspaceDefinition.isName(arguments[2]) else {
        throw .fixed("ERR the name of a keyspace has 1 to 64 letters, digits and characters of _.:-")
    }
    var definition = KeyspaceDefinition(name: arguments[2].string, database: call.session.database, prefix: [])
    if arguments.isWord(1, "adopt") { definition.adoption = ConversionOrder() }
    var index = 3
    while index < arguments.count {
        if definition.adoption != nil, arguments.isWord(index, "force") {
            definition.adoption?.isForced = true
            index += 1
            continue
        }
        if arguments.isWord(index, "cache") {
            guard call.node.backlog.formatLevel >= .fourth else {
                throw .fixed("ERR a cache keyspace needs format level 4: run a2 cluster upgrade")
            }
            definition.isCache = true
            index += 1
            continue
        }
        guard index + 1 < arguments.count else { throw .syntax }
        var end = index + 2
        if arguments.isWord(index, "db") {
            definition.database = try call.database(at: index + 1)
        } else if arguments.isWord(index, "prefix") {
            guard arguments[index + 1].count <= KeyspaceDefinition.prefixBytesMax else {
                throw .built("ERR a prefix has at most \(KeyspaceDefinition.prefixBytesMax) bytes")
            }
            definition.prefix = arguments[index + 1].array
        } else if arguments.isWord(index, "commit") {
            guard arguments.isWord(index + 1, "global") || arguments.isWord(index + 1, "local") else { throw .syntax }
            definition.scope = arguments.isWord(index + 1, "local") ? .local : .global
        } else if definition.adoption != nil, arguments.isWord(index, "pause") {
            definition.adoption?.pauseMilliseconds = try call.pause(at: index + 1)
        } else if arguments.isWord(index, "voters") {
            let options = ["db", "prefix", "commit", "voters", "pause", "force", "cache"]
            end =
                (index + 1..<arguments.count).first { options.contains(arguments[$0].string.lowercased()) }
                ?? arguments.count
            definition.namedNodes = try call.members(index + 1..<end)
        } else {
            throw .syntax
        }
        index = end
    }
    guard call.node.cluster.source.report.order?.databases.source(of: definition.database) == nil else {
        throw .fixed(
            "ERR this cluster follows a Redis server, which a strong keyspace would stop: finish the move first")
    }
    call.effect = .host(.keyspaces(.create(definition)))
}

@Sendable
private func release(_ call: inout Invocation) throws(CommandError) {
    let hasPause = call.arguments.count == 5 && call.arguments.isWord(3, "pause")
    guard hasPause || call.arguments.count == 3 else { throw .syntax }
    let pause = hasPause ? try call.pause(at: 4) : ConversionOrder().pauseMilliseconds
    let name = call.arguments[2].string
    let named = call.node.cluster.keyspaces.contents.catalog.entries.filter { $0.isOpen && $0.definition?.name == name }
    guard let entry = named.first(where: \.isLive) ?? named.first else { throw .noSuchKeyspace }
    call.effect = .host(.keyspaces(.release(entry.id, pauseMilliseconds: pause)))
}

/// Without FORCE, the keyspace has committed its last entry before this runs; see `CommandReach.drop`.
@Sendable
private func drop(_ call: inout Invocation) throws(CommandError) {
    let isForced = call.arguments.count == 4 && call.arguments.isWord(3, "force")
    guard isForced || call.arguments.count == 3 else { throw .syntax }
    let keyspace = try call.namedKeyspace()
    guard isForced || call.session.strong.gathered != nil else { throw .keyspaceNotOpen }
    call.effect = .host(.keyspaces(.drop(name: keyspace.definition.name)))
}

@Sendable
private func owner(_ call: inout Invocation) throws(CommandError) {
    call.effect = .host(.keyspaces(.change(try call.openKeyspace(), .owner(try call.membersOrAuto()?.first))))
}

@Sendable
private func voters(_ call: inout Invocation) throws(CommandError) {
    call.effect = .host(.keyspaces(.change(try call.openKeyspace(), .voters(try call.membersOrAuto()))))
}

@Sendable
private func recover(_ call: inout Invocation) throws(CommandError) {
    let isTrial = call.arguments.count == 3
    guard isTrial || call.arguments.count == 4 && call.arguments.isWord(3, "force") else { throw .syntax }
    call.effect = .host(.keyspaces(.recover(try call.openKeyspace(), isTrial: isTrial)))
}

// MARK: Reports

@Sendable
private func keyspaceOfKey(_ call: inout Invocation) throws(CommandError) {
    let keyspace = call.node.cluster.keyspaces.map.keyspace(of: call.arguments[2], database: call.session.database)
    call.reply.bulk(bytes: keyspace.map { Array($0.definition.name.utf8) })
}

@Sendable
private func list(_ call: inout Invocation) throws(CommandError) {
    let reports = KeyspaceReport.all(on: call.node, includesAdopting: true)
    call.reply.array(reports.count)
    for report in reports { report.write(to: &call.reply) }
}

@Sendable
private func info(_ call: inout Invocation) throws(CommandError) {
    let name = call.arguments[2].string
    let reports = KeyspaceReport.all(on: call.node, includesAdopting: true)
    guard let report = reports.first(where: { $0.keyspace.definition.name == name }) else {
        throw .noSuchKeyspace
    }
    report.write(to: &call.reply)
}

extension KeyspaceReport {
    private enum Value {
        case text(String)
        case bytes([UInt8])
        case number(Int?)
    }

    fileprivate func write(to reply: inout ReplyWriter) {
        let definition = keyspace.definition
        let configuration = status?.configuration
        let fields: KeyValuePairs<String, Value> = [
            "name": .text(definition.name), "id": .text(keyspace.id.description), "db": .number(definition.database),
            "prefix": .bytes(definition.prefix), "state": .text(state),
            "cache": .number(definition.isCache ? 1 : 0),
            "commit-scope": .text(commitScope), "commit-requested": .text("\(definition.scope)"),
            "owner": .number(status?.owner.map { Int($0) }),
            "owner-mode": .text(configuration?.pinnedOwner == nil ? "auto" : "pinned"),
            "voters-mode": .text(configuration?.namedNodes == nil ? "auto" : "named"), "role": .text(role),
            "ballot": figure(\.ballot.number), "commit": figure(\.commit), "applied": figure(\.applied),
            "keys": .number(summary.keys), "expires": .number(summary.volatileKeys),
            "memory-bytes": .number(summary.memoryBytes), "log-bytes": figure(\.logBytes),
            "snapshot-index": figure(\.snapshotIndex), "reloads": figure(\.reloads), "takeovers": figure(\.takeovers),
            "handovers": figure(\.handOvers), "survives": .text(status?.tolerance.description ?? ""),
            "survives-nodes": figure(\.tolerance.nodes), "survives-regions": figure(\.tolerance.regions),
            "spare-nodes": .number(spareNodes), "disk-full": .number(isDiskFull ? 1 : 0),
            "quorum": .number(hasQuorum ? 1 : 0), "region-loss": .text(regionLoss),
            "damage": .text(status?.damage ?? ""),
            "copied-keys": .number(conversion.map { $0.isAdoption ? summary.keys : summary.releasedKeys }),
        ]
        reply.map(fields.count + 2)
        Self.write(fields, to: &reply)
        reply.bulk("learners")
        Self.write(status?.learners ?? [], to: &reply)
        reply.bulk("voters")
        Self.write(voters, to: &reply)
    }

    /// Describes, for each region, what happens to the keyspace if that region is lost.
    private var regionLoss: String {
        guard let status else { return "" }
        let regions = Set((status.voters + status.learners).map(\.voter.region)).sorted()
        if regions.count == 1 { return "the loss of its only region loses it" }
        func effect(_ region: String) -> String {
            let configuration = status.configuration
            if configuration.isTakeoverQuorum({ $0.region != region }) { return "it continues" }
            if configuration.isCommitQuorum({ $0.region != region }) {
                return "it continues under an owner elsewhere until that crashes, and RECOVER may lack the last writes"
            }
            return configuration.isCommitQuorum { $0.region == region }
                ? "it stops, and RECOVER may lack the last writes" : "it stops, and RECOVER loses no write"
        }
        return Dictionary(grouping: regions, by: effect).sorted { $0.value[0] < $1.value[0] }
            .map { "without \($0.value.joined(separator: " or ")) \($0.key)" }.joined(separator: "; ")
    }

    private static func write(_ voters: [KeyspaceStatus.VoterStatus], to reply: inout ReplyWriter) {
        reply.array(voters.count)
        for each in voters {
            let fields: KeyValuePairs<String, Value> = [
                "node": .number(Int(each.voter.node)), "region": .text(each.voter.region),
                "id": .text(each.voter.id.description), "lag": .number(each.lagEntries),
                "up": .number(each.isResponsive ? 1 : 0),
            ]
            reply.map(fields.count)
            Self.write(fields, to: &reply)
        }
    }

    /// The durability that the present voters give, which may be less than was requested.
    private var commitScope: String {
        status.map { $0.configuration.current.commitsAcrossRegions ? "global" : "local" } ?? ""
    }

    /// A numeric field of the keyspace's status; null before the log has been read. Showing a commit of 0 instead would
    /// lead an operator to RECOVER from another, older copy.
    private func figure(_ path: KeyPath<KeyspaceStatus, Int>) -> Value { .number(status?[keyPath: path]) }

    private static func write(_ fields: KeyValuePairs<String, Value>, to reply: inout ReplyWriter) {
        for (name, value) in fields {
            reply.bulk(name)
            switch value {
            case .text(let text): reply.bulk(text)
            case .bytes(let bytes): reply.bulk(bytes: bytes)
            case .number(let number?): reply.integer(number)
            case .number(nil): reply.null()
            }
        }
    }
}
