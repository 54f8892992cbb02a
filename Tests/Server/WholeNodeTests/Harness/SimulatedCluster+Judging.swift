/// How faults and operations tell the judge what they do, and the quiet end of a run, in which everything has to work.
import A2Base
import A2Health
import A2RESP
import A2RESPClient
import A2Simulator

extension SimulatedCluster {
    func disturbing(
        _ kind: Disturbance.Kind, _ nodes: [SimulatedNode] = [], links: [Link] = [], _ body: () -> Void
    ) {
        let index = guarantees.disturbances.count
        guarantees.disturbances.append(
            Disturbance(kind: kind, nodes: nodes.map(\.id), links: Set(links), startMilliseconds: nowMilliseconds))
        body()
        guarantees.disturbances[index].endMilliseconds = nowMilliseconds
    }

    /// These nodes may log errors with these texts while `body` runs, and until they have recovered.
    func allowingErrors(_ texts: [String], on nodes: [SimulatedNode], _ body: () -> Void) {
        let places = nodes.map(\.allowedErrors.count)
        for node in nodes { node.allowedErrors.append((texts, .max)) }
        body()
        for (node, place) in zip(nodes, places) {
            node.allowedErrors[place].untilMilliseconds = nowMilliseconds + Guarantees.recoveryMilliseconds
        }
    }

    /// Tells the judge that the node's disk is gone. This excuses the loss of the node's most recent writes, which may
    /// not have reached a peer.
    func noteLoss(ofDiskOf node: SimulatedNode) {
        let period = nowMilliseconds - Guarantees.replicationMillisecondsMax...nowMilliseconds
        guarantees.losses.append(Loss(node: node.id, excuse: .unsentWrites, period: period))
    }

    /// Records the period of an ADOPT, RELEASE or migration switch that `body` requests, so that the judge can allow
    /// for disrupted requests. The period is longer after an error, because the operation may still be running.
    func switching(_ service: Service, _ body: () -> ReplyValue) -> ReplyValue {
        let start = nowMilliseconds
        let index = guarantees.switches.count
        guarantees.switches.append((service, start...Int64.max / 2))
        let reply = body()
        let rest = reply.isError ? Guarantees.recoveryMilliseconds : Guarantees.replicationMillisecondsMax
        guarantees.switches[index].period = start...nowMilliseconds + rest
        return reply
    }

    // MARK: Placement

    /// Runs `body`, which must change the members or their weights and return once the partitions have moved. Meanwhile
    /// the judge assumes that any member may hold any partition or vote.
    func changingPlacement(_ body: () -> Void) {
        placementChangeCount += 1
        notePlacement(held: [:], voters: nil)
        body()
        placementChangeCount -= 1
        readPlacement()
    }

    func readPlacement() {
        var held: [Int: PartitionSet] = [:]
        // `held` stays empty, which means unknown, once a member is lost: with `replace-after`, every longer fault
        // moves partitions and votes. So does each switch of a migration of spread data.
        for node in members where lostNodes.isEmpty && !(hasMigration && layout.copies != nil) {
            held[node.id] = PartitionSet(phaseLetters: info(node, "placement")["a2_partition_phases"])
        }
        let keyspace = layout.hasKeyspace ? ask(members[0], "A2.KEYSPACE INFO s") : .null
        keyspaceID = keyspace["id"]?.text
        let rows = keyspace["voters"]?.elements
        let voters = Set((rows ?? []).compactMap { $0["node"]?.integer.map { Int($0) } })
        notePlacement(held: placementChangeCount == 0 ? held : [:], voters: placementChangeCount == 0 ? voters : nil)
    }

    /// Updates the judge's set of voters if the log line announces a new one. An owner moves votes of its own accord,
    /// to the nodes that have the fewest.
    func followVoters(inLogLine line: String) {
        guard let keyspaceID, let words = line.firstRange(of: "\(keyspaceID): the voters are now the nodes"),
            let held = guarantees.placements.last?.held
        else { return }
        notePlacement(held: held, voters: Set(line[words.upperBound...].split { !$0.isNumber }.compactMap { Int($0) }))
    }

    /// `voters` is nil while they may change.
    private func notePlacement(held: [Int: PartitionSet], voters: Set<Int>?) {
        var placement = Placement(
            sinceMilliseconds: nowMilliseconds,
            regions: Dictionary(uniqueKeysWithValues: (members + lostNodes).map { ($0.id, $0.region) }),
            lostNodes: Set(lostNodes.map(\.id)), held: held)
        let last = guarantees.placements.last
        placement.voterCount = voters?.count ?? last?.voterCount ?? 0
        placement.voters = voters ?? last?.voters ?? []
        if held.isEmpty { placement.voters.formUnion(members.map(\.id)) }
        guarantees.placements.append(placement)
    }

    // MARK: The quiet end

    /// Polls until `obstacle` returns nil. The default allows for the recovery from the last fault, and for one timeout.
    func awaitInQuietEnd(milliseconds: Int64 = 40_000, _ obstacle: () -> String?) {
        let start = nowMilliseconds
        wait(milliseconds: milliseconds) { obstacle().map { "in the quiet end \($0)" } }
        tally.longestWaitMilliseconds = max(tally.longestWaitMilliseconds, nowMilliseconds - start)
    }

    /// Waits until each judged client of a member has had one more success. The judge itself fails the run at any error
    /// after the recovery.
    func awaitSuccessOfEachClient() {
        let start = nowMilliseconds
        awaitInQuietEnd {
            let waiting = judgedClients.first { client in
                guard client.node.isMember, (client.lastSuccessMilliseconds ?? 0) < start else { return false }
                // Beside a dead member, a quorum may be missing for good.
                return ![.noQuorum, .noCopy, .secondLostCopy].contains(
                    guarantees.excuse(forFailureOf: client.lastRequest))
            }
            return waiting.map { "a client of node \($0.node.id) has no success with \($0.lastRequest.services)" }
        }
    }

    func findings(at ids: [Int]) -> [Finding] {
        ClusterHealth(answers: ids.map { NodeHealth.all(in: ask(self[$0], "A2.HEALTH"), of: "") }).findings
    }

    /// Whether a node or one of its peers reports this case of a finding.
    func hasFinding(_ code: String, about subject: String, at node: SimulatedNode) -> Bool {
        findings(at: [node.id]).contains { $0.code.description == code && $0.subject == subject }
    }

    /// Does what the finding quotas-denied asks of the operator: declares each node dead that it names and that has
    /// stopped for good. Returns whether there was one.
    @discardableResult
    func cureDeniedQuotas() -> Bool {
        let named = findings(at: members.map(\.id)).filter { $0.code == "quotas-denied" }
            .flatMap { $0.evidence.split { !$0.isNumber }.compactMap { Int($0) } }
        let stopped = nodes.filter { !$0.isMember && named.contains($0.id) }
        guard !stopped.isEmpty else { return false }
        changingPlacement {
            disturbing(.crash, stopped) {
                for node in stopped { client(members[0].id).call("A2.EXPEL \(node.id) DEAD") }
                lostNodes.removeAll { named.contains($0.id) }
                stopped.forEach(awaitDeparture)
                awaitPlacement()
            }
        }
        return true
    }

    /// Every problem that A2.HEALTH reports must end, unless its cause is still there.
    func awaitHealth() {
        var explained: Set<Finding.Code> = []
        // A dead member blocks only the dropping of metadata, but joins and moves need that step to finish.
        if !lostNodes.isEmpty {
            explained = [.nodeUnreachable, .isolated, .memberAwaited, .partitionsMoving, .copiesMissing]
        }
        // See `MigrationWorkload.finish`.
        if layout.evictionPolicy != nil, hasMigration {
            explained.formUnion(["move-unfinished", .sourceLost])
        }
        // This finding stays for five minutes.
        if members.contains(where: { $0.forksOfClones > 0 }) { explained.insert("history-forked") }
        if members.contains(where: { $0.hasLogged("the previous process crashed") }) {
            explained.insert("node-crashed")
        }
        // Workers on several nodes take the same jobs.
        if nodes.count > 1 { explained.insert("conflicts") }
        func isExplained(_ finding: Finding) -> Bool {
            // Nothing excuses the other cases of these codes.
            switch finding.code {
            case .memberAwaited where ["tier", "deletions"].contains(finding.subject): false
            case .backupIncomplete where finding.subject != "cluster": false
            case .moveUnfinished where finding.subject == "cancelled": false
            default: explained.contains(finding.code)
            }
        }
        awaitInQuietEnd(milliseconds: 90_000) {
            let problem = findings(at: members.map(\.id)).first { $0.isProblem && !isExplained($0) }
            // The finding asks for this once the disk has room again.
            if problem?.code == .snapshotFailed { for node in members { client(node.id).call("BGSAVE") } }
            if problem?.code == "quotas-denied" { cureDeniedQuotas() }
            return problem.map { "\($0.place) reports \($0.code): \($0.evidence)" }
        }
    }
}
