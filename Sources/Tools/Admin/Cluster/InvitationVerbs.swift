/// `a2 cluster add` and `replace`: leave the cluster's secrets with this machine's node, for one joiner to fetch.
import A2Base
import A2DataTools
import A2NodeState
import A2OS
import A2Options
import A2RESP
import A2RESPClient
import A2TLS
import A2ToolSupport

enum InvitationVerbs {
    /// How long `checkQuorums` waits for a quorum, because the voters may still be electing a new owner.
    private static let electionMillisecondsMax: Int64 = 5000

    static func add(_ tool: Tool) throws -> Int32 {
        let name = tool.arguments.operands[0]
        try NodeSetup.check(name: name)
        let host = try InvitingNode()
        let survey = try MemberSurvey(host.endpoint)
        if survey.members.contains(where: { $0.name == name }) {
            throw ToolFailure.refused("\(name) is a member already. If it is lost: a2 cluster replace \(name)")
        }
        if let missing = survey.unreachable.first {
            throw ToolFailure.refused(
                "every member has to agree on the new node's id, and \(missing.name) is unreachable: start, replace or "
                    + "remove it first")
        }
        // In a spread cluster the default is this node's region. Alone in a new region, the node would hold all
        // partitions and relieve no other node.
        var identity = ["region": tool.value("region") ?? (survey.first.isSpread ? survey.first.region : name)]
        if let zone = tool.value("zone") {
            do { identity["zone"] = try Option.zone.row.parse(zone).text } catch {
                throw UsageError("--zone: \(error)")
            }
        }
        // Readmit the name in case it was removed before. Otherwise the reply is an error, which is ignored.
        _ = try NodeAccess.connect(host.endpoint, tool: "cluster").call("A2.ADMIT", name)
        return try invite(name, identity: identity, host: host, survey: survey, tool: tool)
    }

    static func replace(_ tool: Tool) throws -> Int32 {
        let host = try InvitingNode()
        let first = try MemberSurvey(host.endpoint)
        let survey = try first.withoutStaleLinks(to: first.member(tool.arguments.operands[0]).id)
        let old = try survey.member(tool.arguments.operands[0])
        if let sign = survey.signOfLife(of: old) { throw ToolFailure.refused(sign + ". Nothing was changed") }
        if !tool.has("force") { try checkQuorums(without: old, at: host.endpoint) }
        tool.note(
            "\(old.name) has answered neither peers nor clients\(survey.silence(of: old)). Writes that it has sent to no "
                + "other member are lost once its successor joins. Do not start the old node again.")
        var identity = ["region": old.region, "node-id": "\(old.id)"]
        // With the same zone and weight, the successor is given the same partitions.
        if survey.first.isSpread,
            let row = try NodeAccess.connect(host.endpoint, tool: "cluster").placement().members.first(where: {
                $0.id == old.id
            })
        {
            identity["zone"] = row.zone
            identity["weight"] = "\(row.weight)"
        }
        return try invite(old.name, identity: identity, host: host, survey: survey, tool: tool)
    }

    /// Throws if a strong keyspace in which `old` votes has no quorum without it. A successor has none of the old
    /// node's promises, and gets a vote only from a quorum of the others.
    private static func checkQuorums(without old: SurveyedMember, at endpoint: Endpoint) throws {
        let connection = try NodeAccess.connect(endpoint, tool: "cluster")
        let deadline = SystemClock.monotonicTime + electionMillisecondsMax
        while let keyspace = try RemoveVerb.keyspaces(of: old, connection).first(where: { $0["quorum"]?.integer == 0 })
        {
            guard SystemClock.monotonicTime < deadline else {
                let name = keyspace["name"]?.text ?? ""
                throw ToolFailure.refused(
                    "the strong keyspace \(name) has no quorum without \(old.name), and a successor cannot restore it. "
                        + "Start \(old.name) or another voter. If they are lost, add --force, and then run "
                        + "A2.KEYSPACE RECOVER \(name). Nothing was changed")
            }
            MachineFacts.pause(milliseconds: 250)
        }
    }

    private static func invite(
        _ name: String, identity: [String: String], host: InvitingNode, survey: MemberSurvey, tool: Tool
    ) throws -> Int32 {
        let lifetime = try tool.arguments.duration("expires", in: .seconds(1) ... .seconds(86_400)) ?? .seconds(900)
        let others = survey.members.filter { $0.name != name && $0.id != survey.first.id }.map(\.peerAddress)
        let peers = [host.settings.text(.advertise)] + others
        var bundle = JoinBundle(files: try host.filesForJoiner(), settings: identity)
        bundle.settings["name"] = name
        bundle.settings["peer"] = peers.joined(separator: " ")
        for row in OptionTable.rows where row.isClusterWide && host.settings.source(of: row.option) != .standard {
            bundle.settings[row.name] = host.settings[row.option].text
        }
        // Put these two cluster settings in the bundle: the others reach the joiner with the data, which is too late
        // for these.
        let records = try ClusterSession(NodeAccess.connect(host.endpoint, tool: "cluster")).records()
        for option in [Option.copies, .peerAdmission] {
            if let value = records.setting(option) { bundle.settings[option.name] = value }
        }
        let token = JoinToken(fingerprint: try host.fingerprint())
        // The pinned connection proves that the token will work, and that the secrets go to this machine's node.
        var pinned = host.endpoint
        pinned.security = ClientSecurity.Settings(pinnedFingerprint: token.fingerprint)
        _ = try NodeAccess.connect(pinned, tool: "cluster")
            .ask("A2.INVITE", name, token.secretDigest, "\(lifetime.milliseconds / 1000)", bundle.text)
        do { try host.list(peers: peers) } catch { tool.warn("the list of peers was not updated: \(error)") }
        let command = "a2 cluster join \(try host.clientAddress()) \(token)"
        if tool.isJSON {
            tool.printJSON { json in
                json.field("name", name)
                json.field("command", command)
                json.field("expires-ms", SystemClock.wallMilliseconds + Int64(lifetime.milliseconds))
            }
        } else if tool.isQuiet {
            tool.print(command)
        } else {
            tool.print("Run this on the new machine for \(name). It works once, within \(durationText(lifetime)):")
            tool.print("\n  \(command)\n")
            tool.print("Until then, anyone who has this command can join the cluster.")
        }
        return ExitStatus.success
    }
}

/// The node on this machine, as its configuration file describes it.
private struct InvitingNode {
    let file: ConfigurationFile
    let settings: Settings
    let endpoint: Endpoint

    init() throws {
        guard let file = try ConfigurationFile.local() else { throw Self.notSetUp("no a2.toml") }
        self.file = file
        do { settings = try Settings.load(flags: [], environment: [:], file: file).settings } catch {
            throw ToolFailure(ExitStatus.configuration, error.description)
        }
        if let option = settings.missingForInvitations { throw Self.notSetUp("no \(option.name) in \(file.path)") }
        var local = Endpoint(host: try settings.localHost, port: UInt16(settings.integer(.tlsPort)))
        local.scheme = .encrypted
        local.password = try Files.firstLine(of: settings.text(.passwordFile))
        local.security = ClientSecurity.Settings(
            authorityFile: Files.directory(of: settings.text(.tlsCertFile)) + "/ca.crt")
        endpoint = local
    }

    private static func notSetUp(_ lack: String) -> ToolFailure {
        .refused(
            "this machine has \(lack). Run this on a member that 'a2 cluster init' or 'join' has set up; for other "
                + "clusters see a2-replication(7), and A2.ADMIT for a removed node")
    }

    func filesForJoiner() throws -> [ClusterFile: String] {
        let directory = Files.directory(of: settings.text(.tlsCertFile))
        guard let own = try? Issuer(pem: Files.read(directory + "/" + Issuer.fileName).text) else {
            throw ToolFailure.refused(
                "\(directory) has no readable \(Issuer.fileName), which signs the new node's certificate: see a2 help security"
            )
        }
        var files: [ClusterFile: String] = try [
            .password: settings.text(.passwordFile), .peerSecret: settings.text(.peerSecretFile),
            .authority: directory + "/ca.crt", .nodeKeys: settings.text(.peerKeyFile) + ".known",
        ].mapValues { try Files.read($0).text }
        files[.issuer] = try own.issuerForJoiner().pem
        let rotations: [ClusterFile: Option] = [
            .passwordRotation: .passwordFile, .peerSecretRotation: .peerSecretFile, .certificateRotation: .tlsCertFile,
        ]
        for (file, option) in rotations { files[file] = try? Files.read(settings.text(option) + ".rotation").text }
        return files
    }

    func fingerprint() throws -> String {
        do { return try Certificate(file: settings.text(.tlsCertFile)).fingerprint } catch {
            throw ToolFailure.refused(error.description)
        }
    }

    func clientAddress() throws -> Endpoint {
        Endpoint(host: try Endpoint(uri: settings.text(.advertise)).host, port: endpoint.port)
    }

    /// Writes the members to this node's configuration file, so that it can rejoin by itself after the loss of its data
    /// directory.
    func list(peers: [String]) throws {
        var changed = settings
        changed.set(.peer, .list(peers), from: .configSet)
        try Files.replace(file.path, with: Array(file.rewritten(with: changed).utf8))
    }
}
