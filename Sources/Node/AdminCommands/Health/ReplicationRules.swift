/// The findings about a node's peers: links, absences, and differences.
import A2Backlog
import A2Base
import A2CRDT
import A2Commands
import A2Health
import A2Keyspace
import A2Membership
import A2NodeState
import A2Options
import A2PeerWire

let replicationRules: [FindingRule] = [
    FindingRule(
        code: .isolated, severity: .critical,
        meaning: "The node has several peers and reaches none. It serves on, and has the only copy of its new writes.",
        nextStep: "if its peers run, repair the network, and do not remove this node; see: a2 help partition",
        check: isolation),
    // Only the reports of several nodes can show this, so `ClusterHealth` adds it.
    FindingRule(
        code: .networkOfNode, severity: .warning,
        meaning:
            "Several links are in trouble, all of them end at one node, and that node has no other cause. If they "
            + "are only tunnelled or dialled from the other side, this is a notice.",
        nextStep: ClusterHealth.interfaceAdvice
    ) { _ in [] },
    FindingRule(
        code: .nodeUnreachable, severity: .warning, isShared: true,
        meaning: "No node in reach has heard a member for three seconds. It may still serve clients elsewhere.",
        nextStep: "start that node, or repair the network. Only if its machine or disk is lost, run on a member: "
            + "a2 cluster replace PEER"
    ) { facts in
        facts.peers.filter(facts.isUnreachable).map { peer in
            let link = facts.missingLink(with: peer)
            // A node that has ended itself has usually reported why.
            let last = facts.node.health.lastReport(of: peer.replica)?.findings.first {
                $0.severity == .critical && !$0.code.isAboutLinks && !$0.code.isSymptom
            }
            // Only a node that `a2 cluster` has set up can invite a replacement node. Any other node gives this manual
            // advice.
            let ownSuccessor =
                "start that node, or repair the network. Only if its machine or disk is lost, start a new node with "
                + "its options, --node-id \(peer.node) and an empty data directory"
            return Observation(
                evidence: link.evidence + (last.map { "; it last reported \($0.code): \($0.evidence)" } ?? ""),
                subject: peer.name, nextStep: facts.settings.missingForInvitations == nil ? nil : ownSuccessor,
                ageMilliseconds: link.ageMilliseconds)
        }
    },
    FindingRule(
        code: .linkDown, severity: .warning,
        meaning:
            "Two members have no link. Both accept writes, and merge them later. Also reported for a link that has "
            + "closed three times within a minute, last within 15 seconds.",
        nextStep: ClusterHealth.linkAdvice
    ) { facts in
        facts.peers.filter { !facts.isUnreachable($0) }.compactMap { peer in
            peer.isInTouch ? facts.flappingLink(with: peer) : facts.missingLink(with: peer)
        }
    },
    FindingRule(
        code: .nodeStalled, severity: .warning, isShared: true,
        meaning: "A member is running, but does not apply or sync writes, or loses packets. Others serve its keys.",
        nextStep: "check the network to that node for packet loss and a wrong MTU"
    ) { facts in
        facts.peers.filter(\.isStalled).map { peer in
            Observation(
                evidence: "\(peer.name) is stalled", subject: peer.name, nextStep: facts.adviceForFullDisk(of: peer))
        }
    },
    FindingRule(
        code: .linkTunnelled, severity: .notice,
        meaning: "Two members reach each other only through a third, which adds latency and a point of failure.",
        nextStep: "repair the network between them; the link then returns to the direct path"
    ) { facts in
        facts.peers.compactMap { peer in
            guard peer.isInTouch, let helper = peer.helper, helper != peer.node else { return nil }
            let evidence = "it reaches \(peer.name) only through \(facts.name(of: helper))"
            return Observation(evidence: evidence, subject: peer.name)
        }
    },
    FindingRule(
        code: .peerPortClosed, severity: .notice, isShared: true,
        meaning: "A member cannot be dialled, and opens the connections itself. Two such members cannot link directly.",
        nextStep: "nothing, if PEER is behind NAT. Otherwise check its firewall and its option advertise"
    ) { facts in
        facts.peers.filter { $0.isInTouch && $0.helper == $0.node }.map {
            Observation(evidence: "the peer port of \($0.name) is closed at \($0.address)", subject: $0.name)
        }
    },
    FindingRule(
        code: .memberAwaited, severity: .warning, isShared: true,
        meaning:
            "Work that needs every member waits for one that is down or behind. A new node is not counted yet; merge "
            + "metadata has grown for two minutes; new copies of partitions have had no vote for 30 seconds; or values "
            + "cannot move to the tier, so that the node rejects writes or evicts. If deletions have had to be "
            + "forgotten, a value that the member has set meanwhile returns with it; that finding stays for ten minutes.",
        nextStep: "bring back the member that is down or behind, or remove it with a2 cluster remove"
    ) { joiningMembers($0) + keptMetadata($0) + pendingVotes($0) + unsettledValues($0) + forgottenDeletions($0) },
    FindingRule(
        code: .catchingUp, severity: .warning,
        meaning: "The node is fetching writes that it has missed, or has not opened a strong keyspace yet.",
        nextStep: "wait, and see the progress: a2 console :lag"
    ) { facts in
        let keyspaces = facts.keyspaces.filter { $0.status == nil }.observations(
            nextStep: "wait; if it lasts, see the log: a2 console :events"
        ) { _ in "is not open yet" }
        // A full disk pauses replication, so waiting would not help.
        if facts.node.diskGate != nil { return keyspaces }
        let names = facts.peers.filter { $0.incoming == .syncing && facts.node.parked.isEmpty }.map(\.name)
        return .when(
            !names.isEmpty || facts.cluster.freshness == .behindSinceSeparation,
            "it is catching up with " + (names.isEmpty ? "the other holders" : names.joined(separator: ", ")))
            + keyspaces
    },
    FindingRule(
        code: .healthUnknown, severity: .warning, timing: .after(seconds: 10), isShared: true,
        meaning: "A linked member sends no health report, or a tool was not allowed to read one.",
        nextStep: "see its log: a2 console :events"
    ) { facts in
        // With a full disk this node does not read the links that bring these reports.
        let silent = facts.peers.filter {
            $0.isInTouch && facts.peerReports[$0.replica] == nil && facts.node.diskGate == nil
        }
        return silent.map { Observation(evidence: "\($0.name) sends no health report", subject: $0.name) }
    },
    FindingRule(
        code: "clock-behind", severity: .warning,
        meaning: "The node's clock is two seconds or more behind the cluster's, so the node uses the cluster's time.",
        nextStep: "synchronize the clocks of all nodes; see Clocks in a2-replication(7)"
    ) { facts in
        let error = -facts.cluster.clock.errorMilliseconds
        return .when(
            error >= ClusterClock.warningMilliseconds,
            "its clock is \(String(roughMilliseconds: error)) behind the cluster's")
    },
    FindingRule(
        code: "clock-ahead", severity: .warning,
        meaning:
            "The node's clock leads the cluster's by two seconds or more, so its writes win conflicts and its keys "
            + "expire early. Or timestamps are in the future, because a clock was ahead.",
        nextStep: "synchronize the clocks of all nodes; see Clocks in a2-replication(7)"
    ) { facts in
        let clock = facts.cluster.clock
        if clock.errorMilliseconds >= ClusterClock.warningMilliseconds {
            let error = String(roughMilliseconds: clock.errorMilliseconds)
            return [Observation(evidence: "its clock is \(error) ahead of the cluster's")]
        }
        if clock.stampLeadMilliseconds > ClusterClock.usualLimitMilliseconds {
            let lead = String(roughMilliseconds: clock.stampLeadMilliseconds)
            return [Observation(evidence: "the cluster's timestamps are \(lead) ahead, so no new node can join")]
        }
        return .when(
            facts.recent[.framesAhead] > 0, "writes of a peer wait, because their timestamps are in the future")
    },
    FindingRule(
        code: "history-forked", severity: .critical, timing: .lingering(seconds: 300),
        meaning: "Two nodes have written under one identity, or a node has lost writes that it had sent.",
        nextStep: "check that no two nodes share a node-id or a copied data directory; see which: a2 console :events"
    ) { facts in
        guard facts.recent[.forks] > 0 else { return [] }
        let process = facts.cluster.excludedProcess
        guard !process.isEmpty else { return [Observation(evidence: "a peer's writes conflict with its earlier ones")] }
        return [
            Observation(
                evidence: "\(process) has written on a clone or an outdated copy of that node's data directory",
                nextStep:
                    "this finding stays for five minutes after the cure. If that process still runs, move its clients "
                    + "to other nodes, and \(Refusal.rejoinAdvice); see: a2 help replace")
        ]
    },
    FindingRule(
        code: "node-cloned", severity: .warning, timing: .lingering(seconds: 5),
        meaning: "A process runs on a clone or an outdated copy of a member's data directory. The members refuse it.",
        nextStep: "if the original machine runs, stop that process. Otherwise restart it; see: a2 help replace"
    ) { facts in
        .when(
            facts.recent[.supersededContacts] > 0,
            "\(facts.cluster.excludedProcess) runs on a clone or an outdated copy of that node's data directory")
    },
    FindingRule(
        code: .nodeRefused, severity: .warning, timing: .after(seconds: 12), isShared: true,
        meaning: "The members keep refusing a node, and get none of its writes. It has joined an expelled node that "
            + "still runs; or it has founded another cluster, which is critical.",
        nextStep: "stop the expelled node. Move the clients of the new one to members, and \(Refusal.rejoinAdvice)"
    ) { facts in
        let other = [Observation].when(
            facts.recent[.clusterConflicts] > 0, "a node with another cluster id contacts it")
        return .when(facts.recent[.outsiderContacts] > 0, "\(facts.cluster.outsider) has joined an expelled node")
            + other.about(
                "cluster", .critical, isShared: false,
                nextStep: "its log names both clusters, and explains how to copy the keys: a2 console :events")
    },
    FindingRule(
        code: .keysDiverged, severity: .warning, timing: .lingering(seconds: 600),
        meaning:
            "Keys differed between nodes that had the same writes, and were repaired. If no value has a majority of "
            + "the holders, nothing is changed, and this is critical until you decide with A2.DISPUTES TAKE.",
        nextStep: "this is a bug or faulty memory; send a report to the maintainers: a2 report -o report.tgz"
    ) { facts in
        let count = Int(clamping: facts.cluster.divergedKeys)
        return disputedKeys(facts).about("disputed", .critical, timing: .after(seconds: 3))
            + .when(facts.recent[.divergedKeys] > 0, "since its start it has found " + countText(count, "diverged key"))
    },
    FindingRule(
        code: .settingsDiffer, severity: .notice, isShared: true,
        meaning: "The nodes differ in their version, or in an option that clients depend on, such as fsync. This is "
            + "a warning if a node with a smaller maxmemory evicts keys for which its peers have room, because an "
            + "eviction deletes a key on every node.",
        nextStep:
            "unless a change is being rolled out, give all nodes the same value; see all differences: a2 cluster config diff"
    ) { facts in
        let early = [Observation].when(!facts.cluster.evictionWarning.isEmpty, facts.cluster.evictionWarning).about(
            "maxmemory", .warning,
            nextStep: "give all nodes the same maxmemory; compare them: a2 cluster config get maxmemory")
        return early + differingSettings(facts).filter { $0.subject != early.first?.subject }
    },
]

private func joiningMembers(_ facts: HealthFacts) -> [Observation] {
    facts.peers.filter { $0.membership == "joining" }.map {
        Observation(
            evidence: "\($0.name) is joining", subject: $0.name,
            nextStep: "start any member that is down, and check that all members reach it")
    }
}

private func keptMetadata(_ facts: HealthFacts) -> [Observation] {
    guard let slowest = facts.cluster.slowest, facts.cluster.stableUnixMilliseconds > 0,
        facts.unixMilliseconds - facts.cluster.stableUnixMilliseconds > 60_000
    else { return [] }
    let name = facts.name(of: slowest)
    return [
        Observation(
            evidence: "merge metadata is kept for \(name)", subject: "metadata",
            nextStep: "bring \(name) back. If it is gone for good, and its unsent writes with it: "
                + "a2 cluster remove \(name.shellWord)", timing: .after(seconds: 60))
    ]
}

private func pendingVotes(_ facts: HealthFacts) -> [Observation] {
    let count = facts.cluster.claimsPending
    return [Observation].when(count > 0, "it waits for a quorum of the holders of " + countText(count, "partition"))
        .about("votes", timing: .after(seconds: 30), isShared: false)
}

private func unsettledValues(_ facts: HealthFacts) -> [Observation] {
    let isWaiting = facts.node.memory.isFullOfUnsettledValues && !facts.node.memory.awaitsSettling
    return [Observation].when(
        isWaiting,
        "\(String(humanBytes: facts.node.memory.unsettledBytes)) of its values wait for another member before they can "
            + "move to its tier"
    ).about(
        "tier", isShared: false, nextStep: "bring back or replace the member that is down or lags, or raise maxmemory")
}

private func forgottenDeletions(_ facts: HealthFacts) -> [Observation] {
    [Observation].when(
        facts.node.deletions.forgottenUnixMilliseconds > max(facts.cluster.stableUnixMilliseconds, 0),
        "since its start it has forgotten " + countText(Int(clamping: facts.node.deletions.forgottenCount), "deletion")
            + ", with \(String(humanBytes: facts.node.memory.share(of: .deletions))) to remember them"
    ).about(
        "deletions", timing: .lingering(seconds: 600), isShared: false,
        nextStep: "bring back or remove the member that is unreachable or behind. If it has served clients meanwhile, "
            + "clear the cache once it is back; see: a2 help caches-and-sessions")
}

private func disputedKeys(_ facts: HealthFacts) -> [Observation] {
    let disputes = facts.cluster.disputes
    guard let first = disputes.differences.first else { return [] }
    let other = facts.peers.first { $0.node == first.node }?.name ?? "node \(first.node)"
    return [
        Observation(
            evidence:
                "its copy of \(countText(disputes.keyCount, "key")) differs from that of \(other), and no majority decides",
            nextStep:
                "if \(other) has the right values, run A2.DISPUTES TAKE \(first.node) on \(facts.name); first compare "
                + "them: " + facts.console("A2.DISPUTES LIST"),
            key: first.tie.key.key)
    ]
}

extension ClusterReport.Peer {
    var isInTouch: Bool { outgoing == .up && incoming != .down && !isSuspected }
    fileprivate var isSuspected: Bool { health == PeerCondition.suspect.name || health == PeerCondition.dead.name }
    fileprivate var isDisabled: Bool { reason?.hasPrefix("A2.LINK") == true }
}

extension HealthFacts {
    fileprivate func isUnreachable(_ peer: ClusterReport.Peer) -> Bool {
        peer.isSuspected && !peer.isDisabled && node.diskGate == nil && !hadFullDisk(peer)
    }

    /// Whether the peer's last report had the finding disk-full. A node of release 0.11 stops reading when its disk is
    /// full, and so loses its links.
    private func hadFullDisk(_ peer: ClusterReport.Peer) -> Bool {
        node.health.lastReport(of: peer.replica)?.has(.diskFull) == true
    }

    fileprivate func missingLink(with peer: ClusterReport.Peer) -> Observation {
        Observation(
            evidence: "no link with \(peer.name)" + (peer.reason.map { ": " + firstSentence(of: $0) } ?? ""),
            subject: peer.name, nextStep: commandsToEnable([peer]) ?? adviceForFullDisk(of: peer),
            ageMilliseconds: peer.silentMilliseconds ?? 0)
    }

    fileprivate func commandsToEnable(_ peers: [ClusterReport.Peer]) -> String? {
        let lines = peers.filter(\.isDisabled).map { " -c " + "@\(name) A2.LINK \($0.name) UP".shellWord }
        return lines.isEmpty ? nil : "to end it: a2 console" + lines.joined()
    }

    /// The report that would explain the trouble with such a peer may have expired.
    fileprivate func adviceForFullDisk(of peer: ClusterReport.Peer) -> String? {
        hadFullDisk(peer) ? "\(peer.name) last reported disk-full, which ends its links: free its disk" : nil
    }

    fileprivate func flappingLink(with peer: ClusterReport.Peer) -> Observation? {
        let ages = node.health.linkLosses(with: peer.replica).map { monotonicTime - $0 }
        guard case let count = ages.count(where: { $0 < 60_000 }), count >= 3, ages[ages.count - 1] < 15_000 else {
            return nil
        }
        return Observation(
            evidence: "its link with \(peer.name) has closed \(count) times in a minute", subject: peer.name,
            nextStep: "check the network between them, and any proxy or firewall; see why it closed: a2 console :events"
        )
    }
}

/// Cuts the reason for a missing link before ". Check ". The reason is a log message, which ends with advice of its
/// own.
private func firstSentence(of text: String) -> String {
    String(text[..<(text.firstRange(of: ". Check ")?.lowerBound ?? text.endIndex)])
}

@Sendable
private func isolation(_ facts: HealthFacts) -> [Observation] {
    guard facts.peers.count > 1, !facts.peers.contains(where: \.hasAnyLink), !facts.node.isStarting,
        facts.node.diskGate == nil
    else {
        return []
    }
    let pending = facts.peers.map { facts.node.cluster.pendingBytes(of: $0, backlogEnd: facts.node.backlog.end) }
    let bytes = String(humanBytes: Int(clamping: pending.min() ?? 0))
    let reason = facts.peers.compactMap(\.reason).first.map { ": " + firstSentence(of: $0) } ?? ""
    return [
        Observation(
            evidence: "it has \(bytes) of unreplicated writes, and reaches no peer\(reason)",
            nextStep: facts.commandsToEnable(facts.peers),
            ageMilliseconds: facts.peers.compactMap(\.silentMilliseconds).min() ?? 0)
    ]
}

private func differingSettings(_ facts: HealthFacts) -> [Observation] {
    let peers = facts.peerHealth
    return facts.comparedSettings.sorted(by: <).compactMap { option, own in
        let values = peers.compactMap { peer in peer.settings[option].map { (value: $0, node: peer.name) } }
        guard values.contains(where: { $0.value != own }) else { return nil }
        let groups = Dictionary(grouping: values + [(value: own, node: facts.name)], by: \.value).map { value, group in
            let names = group.count > 3 ? "\(group.count) nodes" : group.map(\.node).sorted().joined(separator: ", ")
            return "'\(value)' on \(names)"
        }
        return Observation(evidence: "\(option) is " + groups.sorted().joined(separator: " and "), subject: option)
    }
}
