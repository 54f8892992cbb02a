/// The first step of `a2 migrate`: whether the cluster can hold the source's data, and serve its workload.
import A2Base
import A2Commands
import A2Console
import A2DataTools
import A2Migration
import A2NodeState
import A2Options
import A2RESP
import A2RESPClient
import A2ToolSupport

/// The values of --strong.
struct StrongChoice {
    var keyspaces: [KeyspaceDefinition] = []
    var proposals = MigrationState.Proposals.ask

    init(_ values: [String]) throws(UsageError) {
        if values.contains("auto"), values.contains("none") {
            throw UsageError("give either --strong auto or --strong none")
        }
        for value in values {
            switch value {
            case "auto": proposals = .accept
            case "none": proposals = .decline
            default:
                guard let declaration = try? StrongDeclaration(value) else {
                    throw UsageError(
                        "--strong takes auto, none or DB:PREFIX, such as 0:lock: or, for a whole database, 0:")
                }
                keyspaces.append(KeyspaceDefinition(database: declaration.database, prefix: declaration.prefix))
            }
        }
    }

    /// The choice of an earlier run.
    init(_ status: MigrationStatus) throws(UsageError) {
        try self.init(status.list("strong"))
        proposals = MigrationState.Proposals(rawValue: status["proposals"]) ?? .ask
    }

    /// The arguments that pass this choice to A2.MIGRATION START.
    var options: [String] {
        keyspaces.flatMap { ["STRONG", $0.declaration] } + (proposals == .ask ? [] : ["PROPOSALS", proposals.rawValue])
    }
}

extension Tool {
    /// An obstacle is an error, so it is shown with --quiet too.
    func show(obstacle: String) {
        if printsText { print("obstacle: \(obstacle)") } else { warn("obstacle: \(obstacle)") }
    }
}

struct MigrationCheck {
    private(set) var strong: StrongChoice
    private(set) var obstacles: [String] = []
    private let tool: Tool
    private let source: LiveRedis
    private let target: MigrationTarget
    private let status: MigrationStatus

    private static let watchSecondsDefault = 5
    private static let findingsShownMax = 20

    /// Prints what it finds.
    init(_ source: LiveRedis, into target: MigrationTarget, _ tool: Tool) throws {
        self.tool = tool
        self.source = source
        self.target = target
        status = try target.status()
        strong = try tool.has("strong") ? StrongChoice(tool.arguments.values("strong")) : StrongChoice(status)
        let data = try SourceCheck(source, tool)
        data.print(tool)
        obstacles = data.obstacles
        for connection in source.connections {
            try checkServer(connection)
            try checkPermissions(connection)
        }
        for obstacle in try ActiveReplicas(source, tool)?.obstacles() ?? [] { report(obstacle: obstacle) }
        if data.calls["spublish"] != nil {
            report(obstacle: "the source uses SPUBLISH, which a2 refuses until the switch, as it does SSUBSCRIBE")
        }
        if status.phase == nil, !source.databases.isWhole { try checkLibraries() }
        try checkUsers()
        // Uses a new connection, because reading keys has left the existing one in an arbitrary database.
        let indexes = try SourceIndexes(
            NodeAccess.connect(source.connections[0].endpoint, tool: "migrate"), databases: source.databases)
        for obstacle in indexes.obstacles { report(obstacle: obstacle) }
        if indexes.isSearchable, try target.connection.info()["a2_version"]?.hasPrefix("0.11.") == true {
            report(obstacle: "a node of release 0.11 does not copy search indexes: upgrade the cluster first")
        }
        checkMemory(neededBytes: data.estimatedBytes + indexes.bytes, keyCount: data.keyCount)
        try judge(try readWorkload(), calls: data.calls)
    }

    private mutating func report(obstacle: String) {
        obstacles.append(obstacle)
        tool.show(obstacle: obstacle)
    }

    private mutating func checkServer(_ connection: Connection) throws {
        let info = try connection.info("default")
        if info["role"] == "slave" {
            throw ToolFailure.refused(
                "\(connection.endpoint) is a replica, which cannot run forwarded writes: name its primary, "
                    + "\(info["master_host"] ?? ""):\(info["master_port"] ?? "")")
        }
        guard info["a2_version"] == nil else {
            throw ToolFailure.refused(
                "\(connection.endpoint) is an a2 node: add nodes to its cluster, or use a2 snapshot")
        }
        if status.phase == nil, try SourceServer(connection).isClosed() {
            report(obstacle: "an earlier switch has closed \(connection.endpoint), so its data is out of date")
        }
    }

    /// Tries the commands that a migration needs, because hosted services refuse some of them. No trial changes
    /// anything.
    private mutating func checkPermissions(_ connection: Connection) throws {
        func refuses(_ words: String..., on other: Connection? = nil) throws -> Bool {
            try (other ?? connection).call(words.map { Array($0.utf8) }).errorText.map(SourceServer.isRefusal) == true
        }
        let name = "\(connection.endpoint)"
        if try refuses("PSUBSCRIBE", "*", on: try NodeAccess.connect(connection.endpoint, tool: "migrate")) {
            report(obstacle: "\(name) refuses PSUBSCRIBE *, by which its messages reach a2's subscribers: allow it")
        }
        if try refuses("PSYNC", "?", "0", "FAILOVER") {
            let events = try connection.call("CONFIG", "GET", "notify-keyspace-events").elements?.last?.text
            let advice = "\(name) refuses PSYNC, so its notify-keyspace-events must be AE"
            if let events, !SourceServer.reportsAllEvents(events) {
                report(obstacle: "\(advice), and is '\(events)'")
            } else if events == nil {
                tool.print("note: \(advice). It refuses CONFIG too, so the node tests that with a key")
            }
        }
        // Without their arguments, these commands fail before they do anything.
        for command in try ["RESTORE", "DEL"].filter({ try refuses($0) })
            + (refuses("CLIENT", "LIST", "ID", "1") ? ["CLIENT LIST"] : [])
        {
            tool.print("note: \(name) refuses \(command), so --back will not work until you allow it")
        }
        if connection.isEncrypted, status.phase == nil { try checkCertificates(for: connection) }
        if try refuses("CLIENT", "UNBLOCK", "0") {
            tool.print("note: \(name) refuses CLIENT UNBLOCK, so forwarded blocking commands are repeated every 100 ms")
        }
        guard !tool.has("writers-stopped"), try !SourceServer(connection).canBeClosed() else { return }
        let text =
            "\(name) refuses CONFIG SET and CLIENT PAUSE, so the switch cannot close it: allow one of them, or move "
            + "all its writers and switch with --writers-stopped"
        if tool.has("yes") { report(obstacle: text) } else { tool.print("note: \(text)") }
    }

    /// Reports an obstacle for each node without a certificate if the source demands one. The nodes present their own
    /// certificates to the source, not that of this tool.
    private mutating func checkCertificates(for connection: Connection) throws {
        guard let anonymous = connection.endpoint.withoutCertificate else { return }
        if (try? NodeAccess.connect(anonymous, tool: "migrate").call("PING")) != nil { return }
        let session = try ClusterSession(target.connection)
        for member in session.members
        where try session.ask(member, "CONFIG", "GET", "tls-cert-file")?["tls-cert-file"]?.text?.isEmpty == true {
            report(
                obstacle: "\(connection.endpoint) demands a client certificate, and \(member.name) has none: "
                    + "set its tls-cert-file and tls-key-file to one that the source trusts")
        }
    }

    private func checkUsers() throws {
        for name in try target.connection.call("ACL", "USERS").elements?.compactMap(\.text) ?? [] {
            let patterns = try [target.connection, source.connections[0]].compactMap {
                try $0.call("ACL", "GETUSER", name)["keys"]?.text?.split(separator: " ").sorted()
            }
            guard patterns.count == 2, patterns[0] != patterns[1] else { continue }
            tool.print(
                "note: the user \(name) has other keys at the source, and these apply to its scripts until the switch")
        }
    }

    /// Checks the source's function libraries for uses of SELECT and for names that the cluster already has, because
    /// all databases share the libraries.
    private mutating func checkLibraries() throws {
        let own = try KeyFetcher(target.connection).libraries()
        let libraries = (try? KeyFetcher(source.connections[0]).libraries()) ?? []
        for library in libraries where library.text.text.lowercased().contains("select") {
            tool.print(
                "note: the function library \(library.name) may run SELECT: make sure that it uses no database that stays behind"
            )
        }
        for library in libraries
        where own.contains(where: { $0.field == library.field && $0.text != library.text }) {
            report(
                obstacle: "the function library \(library.name) would replace another one of that name in the cluster")
        }
    }

    private mutating func checkMemory(neededBytes: Int, keyCount: Int) {
        for member in target.survey.members {
            guard let info = member.reading?.information else {
                tool.print("note: \(member.name) does not answer this tool: check its maxmemory yourself")
                continue
            }
            func bytes(_ name: String) -> Int64 { min(max(info[name].flatMap { Int64($0) } ?? 0, 0), 1 << 52) }
            let isFollower = member.id == target.survey.first.id
            let all = Int64(Slots.partitionCount)
            // On spread data, the other members get only their share of the keys.
            let planned =
                isFollower ? all : min(max(info["a2_partitions_planned"].flatMap { Int64($0) } ?? all, 1), all)
            let keepsData = !source.databases.isWhole && status.phase == nil
            let memoryBytes = bytes("maxmemory") - (keepsData ? bytes("used_memory") : 0)
            let tierBytes = bytes("a2_tier_max_bytes") - (keepsData ? bytes("a2_tier_bytes") : 0)
            let room = memoryBytes + min(tierBytes, Int64(spillableBytes(of: neededBytes, keyCount: keyCount)))
            guard bytes("maxmemory") > 0, room * all / planned < neededBytes else { continue }
            let limit = String(humanBytes: Int(bytes("maxmemory")))
            let tier = tierBytes > 0 ? ", and its tier takes \(String(humanBytes: Int(tierBytes))) of values" : ""
            report(obstacle: "\(isFollower ? "the node" : member.name)'s maxmemory is \(limit)\(tier)")
        }
    }

    /// Samples the source with MONITOR. Once a migration is under way the default is not to sample, because the nodes
    /// have recorded the commands that they forward.
    private func readWorkload() throws -> PlanEvidence {
        let seconds =
            try tool.arguments.integer("watch", in: 0...86_400) ?? (status.phase == nil ? Self.watchSecondsDefault : 0)
        var sample = MonitorSample(source.databases)
        if seconds > 0 {
            let isRead = try sample.read(source.connections.map(\.endpoint), seconds: seconds)
            tool.print(
                isRead
                    ? "\(sample.commandCount) commands were seen in \(seconds) s"
                    : "note: the source refuses MONITOR, so only the commands that the cluster forwards are checked")
        }
        for status in try target.statuses() {
            status.reply["workload"]?.bytes?.withView { sample.evidence.workload.add(encoded: $0) }
        }
        for connection in source.connections {
            try sample.evidence.scan(
                NodeAccess.connect(connection.endpoint, tool: "migrate"), databases: source.databases)
        }
        return sample.evidence
    }

    private mutating func judge(_ evidence: PlanEvidence, calls: [String: Int]) throws {
        let workload = evidence.workload
        for use in workload.uses
        where use.kind == .mixedTransaction || use.kind == .acrossDatabases && !source.databases.isWhole {
            report(obstacle: use.text(isSplit: false))
        }
        let existing = try StrongChoice(status.list("existing")).keyspaces
        let plan = Plan(
            evidence, keyspaces: (existing + strong.keyspaces).outermost, isSpread: target.survey.first.isSpread)
        let findings = plan.uncuredUses
        for finding in findings.filter(isObstacle).prefix(Self.findingsShownMax) {
            report(obstacle: finding.use.text(isSplit: finding.isSplit))
        }
        for finding in findings.filter({ !isObstacle($0) }).prefix(Self.findingsShownMax) {
            tool.print("note: \(finding.use.text(isSplit: finding.isSplit))")
        }
        print(plan)
        let proposed = plan.strongKeyspaces.filter { !existing.contains($0) }
        let libraries = plan.rows.filter { $0.home == .strong && !$0.isInPlace && $0.question == nil }
        if strong.proposals == .accept {
            accept(proposed, of: plan)
        } else if !findings.isEmpty || !libraries.isEmpty {
            if findings.isEmpty, strong.proposals == .ask, target.survey.members.count > 1 {
                report(obstacle: "these need strong keys: \(libraries.flatMap(\.users).joined(separator: ", "))")
            }
            tool.print("strong keys solve this: add " + proposed.map(\.strongOption).joined(separator: " "))
            if strong.proposals == .ask {
                tool.print("--strong auto accepts such proposals, and --strong none declines them")
            }
        }
        if !strong.keyspaces.isEmpty {
            tool.print(
                "the switch will create keyspaces for " + strong.keyspaces.map(\.strongOption).joined(separator: " "))
        }
        let seen = Set(workload.uses.map(\.kind))
        let unseen = calls.keys.sorted().filter { name in
            let kind = name.withBytes(CommandTable.shared.find).flatMap { WorkloadSummary.Kind($0.pointee.claims) }
            return kind.map { !seen.contains($0) } == true
        }
        guard !unseen.isEmpty, target.survey.members.count > 1, strong.proposals != .decline else { return }
        let text =
            "the source has run \(unseen.joined(separator: ", ").uppercased()) earlier, on keys that were not seen"
        if strong.proposals == .accept, tool.has("yes"), !strong.keyspaces.contains(where: \.prefix.isEmpty) {
            report(obstacle: "\(text): let those jobs run once, or name all strong keys with --strong DB:PREFIX")
        } else {
            tool.print("note: \(text), and that may need --strong too")
        }
    }

    private func print(_ plan: Plan) {
        guard plan.rows.contains(where: { !$0.isInPlace }) else { return }
        let distances = RegionDistances(target.survey.members)
        let owner = distances.bestOwnerRegion(callsByRegion: [:])
        PlanTable(plan: plan, regions: distances.regions) { distances.latencies(of: $0.home, ownerRegion: owner) }
            .print(tool)
        guard plan.rows.contains(where: { !$0.isInPlace && $0.home != .strong }) else { return tool.print("") }
        tool.print("\nThe switch creates only strong keyspaces. For the rest, run a2 plan --apply afterwards.\n")
    }

    /// Accepts the keyspaces that `--strong auto` proposes. Reports an obstacle instead if the plan has a doubt, if a
    /// keyspace would be a whole database, or if the cluster has fewer than three nodes.
    private mutating func accept(_ proposed: [KeyspaceDefinition], of plan: Plan) {
        let new = proposed.filter { !strong.keyspaces.contains($0) }
        let options = proposed.map(\.strongOption).joined(separator: " ")
        let databases = new.filter(\.prefix.isEmpty).map { "\($0.database)" }.joined(separator: ", ")
        let doubts = plan.rows.filter { new.contains($0.place) && ($0.question != nil || $0.isMixed) }
        var prices = doubts.isEmpty ? [] : ["only you can settle the notes above"]
        if !databases.isEmpty {
            prices.append(
                "some keys share no prefix that ends with a colon, so it would take all of database \(databases), "
                    + "which an isolated region then cannot serve at all")
        }
        if !new.isEmpty, target.survey.members.count < 3 {
            prices.append("with fewer than three nodes, strong keys are unavailable while any node is down")
        }
        guard prices.isEmpty else {
            return report(
                obstacle: "--strong auto does not decide this: \(prices.joined(separator: ", and ")). "
                    + "Give \(options) to accept that, narrower prefixes if you know all keys that are used together, or --strong none to accept the conflicts"
            )
        }
        strong.keyspaces = proposed
    }

    /// Whether the finding prevents the migration. None does with `--strong auto`, and only a split one with `--strong
    /// none`. A cluster of one node has no conflicts, so fewer findings count there.
    private func isObstacle(_ finding: (use: WorkloadSummary.Use, isSplit: Bool)) -> Bool {
        if strong.proposals == .accept { return false }
        return finding.isSplit
            || strong.proposals == .ask && (target.survey.members.count > 1 || finding.use.kind == .acrossSlots)
    }
}

extension Plan {
    /// The strong keyspaces that a switch has to create or keep. Unlike a running cluster, it can replace keyspaces by a
    /// wider one.
    var strongKeyspaces: [KeyspaceDefinition] { rows.filter { $0.home == .strong }.map(\.place).outermost }
}

extension Plan.Row {
    fileprivate var isMixed: Bool { obstacles.contains { if case .mixes = $0 { true } else { false } } }
}

extension WorkloadSummary.Use {
    /// `isSplit`: a strong keyspace covers only some of the keys, which would make this use fail.
    fileprivate func text(isSplit: Bool) -> String {
        let names = prefixes.prefix(4).map { Quoting.word(WorkloadSummary.stem(of: $0) + "*".utf8) }.joined(
            separator: ", ")
        let problem =
            switch kind {
            case _ where isSplit: "would get CROSSKEYSPACE, because only some of these keys would be strong"
            case .lock: "is a lock, which two nodes could grant at once"
            case .queue: "is a queue, whose jobs could run twice"
            case .conditionalUpdate: "is a conditional update, which could succeed on two nodes at once"
            case .dependentWrite: "follows a read in a script: if that is its condition, two nodes could both pass it"
            case .together, .acrossSlots: "would get CROSSSLOT, because the cluster spreads its data"
            case .acrossDatabases: "reaches another database, which --db does not allow"
            case .mixedTransaction: "cannot be forwarded: send that command outside the transaction"
            }
        return "\(example) on \(names) in database \(database) \(problem)"
    }
}

extension KeyspaceDefinition {
    fileprivate var strongOption: String {
        let isPlain = declaration.allSatisfy { $0.isLetter || $0.isNumber || "_.:-".contains($0) }
        return "--strong " + (isPlain ? declaration : "'\(declaration)'")
    }
}
