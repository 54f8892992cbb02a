/// `a2 cluster remove`: drains a running member, or expels one that nothing can reach.
import A2Base
import A2Console
import A2DataTools
import A2NodeState
import A2OS
import A2Options
import A2PeerWire
import A2RESP
import A2RESPClient
import A2ToolSupport

enum RemoveVerb {
    private static let drainMillisecondsMax: Int64 = 300_000
    /// Longer than the failure detector needs to give up on a node.
    private static let detectionMillisecondsMax: Int64 = 20_000

    static func run(_ tool: Tool) throws -> Int32 {
        let survey = try MemberSurvey(tool)
        let name = tool.arguments.operands[0]
        if (try? survey.member(name)) == nil, tool.has("keep-secrets"), try forgetSecrets(of: name, at: survey.first) {
            if tool.isJSON {
                tool.printJSON(document: [
                    "name": .text(name), "membership": .text("none"), "key-revoked": .boolean(false),
                ])
            } else {
                tool.print("\(name) is not a member. Its machine may keep the secrets.")
            }
            return ExitStatus.success
        }
        // An earlier removal was interrupted, or an invited machine has never joined.
        if (try? survey.member(name)) == nil, try revokeKeys(of: name, at: survey.first, tool) {
            if tool.isJSON {
                tool.printJSON(document: [
                    "name": .text(name), "membership": .text("none"), "key-revoked": .boolean(true),
                ])
            } else {
                tool.print("\(name) is not a member. Its key was revoked.")
            }
            return ExitStatus.success
        }
        let member = try survey.member(name)
        guard survey.members.count > 1 else { throw refusal("\(member.name) is the only member: stop it instead") }
        let drains = member.isDirect && survey.hasLink(member)
        let witness = drains ? try drain(member, survey, tool) : try expel(member, survey, tool)
        let isRevoked = try revokeKeys(of: member.name, at: witness, tool)
        if tool.isJSON {
            tool.printJSON { json in
                json.field("name", member.name)
                json.field("membership", drains ? "left" : "expelled")
                json.field("key-revoked", isRevoked)
            }
        } else if drains {
            tool.print("\(member.name) has handed over its writes, left the cluster and shut down.")
        } else {
            tool.print("\(member.name) was expelled.")
        }
        if !tool.isJSON {
            tool.print("No node of that name can join until 'a2 cluster add \(member.name)'.")
            if isRevoked { tool.print("Its key was revoked.") }
            try offerRotation(of: member.name, at: witness, tool)
        }
        return ExitStatus.success
    }

    /// Revokes the node keys of `name` and, without --keep-secrets, records which secrets that machine knows. Returns
    /// false if no valid key has that name.
    private static func revokeKeys(of name: String, at witness: SurveyedMember, _ tool: Tool) throws -> Bool {
        let session = try ClusterSession(connect(witness))
        let records = try session.records()
        var keys = records.nodeKeys
        keys.revoke(name: name)
        guard keys != records.nodeKeys else { return false }
        try session.store(ClusterRecords(fields: keys.entries.filter { records.fields[$0.key] == nil }))
        guard !tool.has("keep-secrets"), let status = try session.status(of: session.members[0]) else { return true }
        // The peer secret admits no node where invitations are required.
        let secrets = Rotation.Secret.allCases.filter {
            status.reply["rotation-obstacles"]?[$0.rawValue] == nil
                && ($0 != .peerSecret || status.option(.peerAdmission) == "secret")
        }
        try session.store(records.removal(of: name, knowing: secrets))
        return true
    }

    /// Clears the record of the secrets that a removed machine knows. Returns false if the cluster has no such record.
    private static func forgetSecrets(of name: String, at witness: SurveyedMember) throws -> Bool {
        let session = try ClusterSession(connect(witness))
        let records = try session.records()
        let removal = records.removal(of: name, knowing: [])
        guard removal.fields.keys.contains(where: { records.fields[$0] != nil }) else { return false }
        try session.store(removal)
        return true
    }

    private static func offerRotation(of name: String, at witness: SurveyedMember, _ tool: Tool) throws {
        if tool.has("keep-secrets") { return }
        let session = try ClusterSession(connect(witness))
        let exposed = try session.records().exposedSecrets(unixMilliseconds: SystemClock.wallMilliseconds)
        guard let secrets = exposed.first(where: { $0.name == name })?.secrets else {
            return tool.print(
                "Its machine still has the password and other secrets. Unless you trust it, see: a2 help security")
        }
        tool.print("Its machine still has secrets with which it can come back. Unless you trust it, rotate them:")
        for secret in secrets {
            let output = secret == .peerSecret ? "" : " -o new-\(secret == .password ? "password" : "ca.crt")"
            tool.print("  a2 cluster rotate \(secret.rawValue) --overlap 1h\(output)")
        }
        tool.print(
            "Applications need the new files within that hour. To decline: a2 cluster remove \(name) --keep-secrets")
    }

    private static func refusal(_ reason: String) -> ToolFailure { .refused(reason + ". Nothing was changed") }

    private static func connect(_ member: SurveyedMember) throws -> Connection {
        guard let endpoint = member.endpoint else { preconditionFailure("a member that answers has an address") }
        return try NodeAccess.connect(endpoint, tool: "cluster")
    }

    /// Has a running member hand over its data and leave, and shuts it down. Returns the member that has confirmed the
    /// removal, as `expel` does.
    private static func drain(_ member: SurveyedMember, _ survey: MemberSurvey, _ tool: Tool) throws -> SurveyedMember {
        if tool.has("stopped") { throw refusal("\(member.name) is not stopped") }
        let witness = survey.members.first {
            $0.isDirect && $0.id != member.id && $0.peers.contains { $0.id == member.id && $0.isUp }
        }
        guard let witness else {
            throw refusal(
                "no member that is linked with \(member.name) answers here, so none could confirm the removal")
        }
        if member.isSpread, let absent = survey.unreachable.first {
            throw refusal(
                "no node drops a partition while \(absent.name) is unreachable: start, replace or remove it first")
        }
        try checkVotes(of: member, at: witness)
        let partitions = PartitionSet(phaseLetters: member.reading?.information["a2_partition_phases"])
        let moving = member.isSpread ? "Other nodes will take its \(partitions.count) partitions. Then it" : "It"
        try tool.confirm(
            "\(member.name) is running and has \(member.reading?.clients ?? 0) clients. \(moving) will reject their writes, hand its "
                + "own over, leave the cluster and shut down. No write is lost.", question: "Remove it?")
        let leaving = try connect(member)
        _ = try leaving.ask("A2.RETIRE", "\(member.id)")
        _ = try leaving.ask("A2.LEAVE")
        if member.isSpread { try waitUntilDrained(member, leaving, tool) }
        try waitUntilGone(member, at: witness)
        try waitUntilReplacedAsVoter(member, at: witness)
        // The reply to SHUTDOWN is the end of the connection.
        if let error = (try? leaving.call("SHUTDOWN"))?.errorText {
            throw ToolFailure.refused(
                "\(member.name) has left the cluster, but did not shut down: \(error). Stop it, and run this again")
        }
        return witness
    }

    /// There is no time limit, because the time depends on the amount of data.
    private static func waitUntilDrained(_ member: SurveyedMember, _ connection: Connection, _ tool: Tool) throws {
        let progress = Progress(tool, "moving the partitions of \(member.name)")
        defer { progress.end() }
        while true {
            // The report may be a tenth of a second old.
            MachineFacts.pause(milliseconds: 250)
            let info = try connection.info("placement")
            guard info["a2_draining"] == "1" else { return }
            progress.show("\(PartitionSet(phaseLetters: info["a2_partition_phases"]).count - 1) left; see :placement")
        }
    }

    /// Throws if the member has the only copy of a partition, as A2.EXPEL would refuse. With --force it returns a
    /// warning instead. Empty if there is no such partition.
    private static func lastCopies(on member: SurveyedMember, _ survey: MemberSurvey, _ tool: Tool) throws -> String {
        guard survey.first.isSpread else { return "" }
        let placement = try connect(survey.first).placement()
        let count = placement.partitions.indices.count { placement.holders(of: $0).allSatisfy { $0.id == member.id } }
        guard count > 0 else { return "" }
        let warning = "\(member.name) has the only copy of \(count) partitions, and all their keys would be lost"
        guard tool.has("force") else { throw refusal(warning + ". Start it, or add --force and restore a backup") }
        return warning + ". "
    }

    /// The strong keyspaces in which a member votes, as A2.KEYSPACE LIST describes them.
    static func keyspaces(of member: SurveyedMember, _ connection: Connection) throws -> [ReplyValue] {
        (try connection.ask("A2.KEYSPACE", "LIST").elements ?? []).filter { keyspace in
            keyspace["voters"]?.elements?.contains { $0["node"]?.integer == Int64(member.id) } == true
        }
    }

    /// Throws unless the member can be replaced as a voter before it leaves: each of its strong keyspaces must have
    /// automatic voters, all of them up.
    private static func checkVotes(of member: SurveyedMember, at witness: SurveyedMember) throws {
        for keyspace in try keyspaces(of: member, connect(witness)) {
            let name = keyspace["name"]?.text ?? ""
            if keyspace["voters-mode"]?.text == "named" {
                throw refusal(
                    "\(member.name) is a named voter of the strong keyspace \(name): change A2.KEYSPACE VOTERS first")
            }
            if keyspace["voters"]?.elements?.contains(where: { $0["up"]?.integer == 0 }) == true {
                throw refusal(
                    "\(member.name) votes in the strong keyspace \(name), which has a voter down: start, replace or remove "
                        + "that one first")
            }
        }
    }

    private static func expel(_ member: SurveyedMember, _ first: MemberSurvey, _ tool: Tool) throws -> SurveyedMember {
        let survey = try surveyOnceGivenUp(member, first, tool)
        try tool.confirm(
            try lastCopies(on: member, survey, tool)
                + "\(member.name) has answered neither peers nor clients\(survey.silence(of: member)). Writes that it has sent "
                + "to no other member will be lost, and so will all later ones if it still runs behind a network "
                + "partition. If only its disk is intact, start it instead.",
            question: "Remove it?")
        // Survey again, because the operator may have taken a long time to confirm.
        let witness = try surveyOnceGivenUp(member, MemberSurvey(survey.first.endpoint ?? Endpoint()), tool).first
        let options = (tool.has("force") ? ["FORCE"] : []) + (tool.has("stopped") ? ["DEAD"] : [])
        _ = try connect(witness).ask("A2.RETIRE", "\(member.id)")
        _ = try connect(witness).ask((["A2.EXPEL", "\(member.id)"] + options).map { Array($0.utf8) })
        try waitUntilGone(member, at: witness)
        return witness
    }

    /// Repeats the survey until the failure detectors of the other members have given up on `member`, and throws at any
    /// sign of life. A node that is only restarting must not be expelled.
    private static func surveyOnceGivenUp(_ member: SurveyedMember, _ first: MemberSurvey, _ tool: Tool) throws
        -> MemberSurvey
    {
        let deadline = SystemClock.monotonicTime + detectionMillisecondsMax
        var survey = try first.withoutStaleLinks(to: member.id)
        while true {
            if let sign = survey.signOfLife(of: try survey.member("\(member.id)")) { throw refusal(sign) }
            if let other = survey.unreachable.first(where: { $0.id != member.id }), !tool.has("force") {
                throw refusal(
                    "\(other.name) is unreachable too, so this side may be the one that has lost its network. "
                        + "\(other.name) may also have writes of \(member.name) that no other member has. Bring it back "
                        + "first, or add --force if both are lost")
            }
            if survey.reports(on: member).allSatisfy(\.isGivenUp) { return survey }
            guard SystemClock.monotonicTime < deadline, let endpoint = survey.first.endpoint else {
                throw refusal("some member still hears from \(member.name)")
            }
            MachineFacts.pause(milliseconds: 500)
            survey = try MemberSurvey(endpoint)
        }
    }

    private static func waitUntilGone(_ member: SurveyedMember, at witness: SurveyedMember) throws {
        let connection = try connect(witness)
        let deadline = SystemClock.monotonicTime + drainMillisecondsMax
        while try connection.askPeers().contains(where: { $0.id == member.id }) {
            guard SystemClock.monotonicTime < deadline else {
                throw ToolFailure.unreachable(
                    "\(witness.name) still lists \(member.name) as a member. Check 'a2 status', then run this again"
                )
            }
            MachineFacts.pause(milliseconds: 100)
        }
    }

    private static func waitUntilReplacedAsVoter(_ member: SurveyedMember, at witness: SurveyedMember) throws {
        let connection = try connect(witness)
        let deadline = SystemClock.monotonicTime + drainMillisecondsMax
        while let name = try keyspaces(of: member, connection).first?["name"]?.text {
            guard SystemClock.monotonicTime < deadline else {
                throw ToolFailure.unreachable(
                    "\(member.name) has left, but still votes in the strong keyspace \(name). Keep it running until "
                        + "A2.KEYSPACE INFO \(name) no longer lists it")
            }
            MachineFacts.pause(milliseconds: 100)
        }
    }
}
