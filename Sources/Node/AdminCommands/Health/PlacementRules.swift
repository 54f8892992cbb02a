/// The findings about data that not every node has: strong keyspaces and spread partitions.
import A2Base
import A2Commands
import A2Consensus
import A2Health
import A2NodeState
import A2PeerWire

let placementRules: [FindingRule] = [
    FindingRule(
        code: .keysUnavailable, severity: .critical, isShared: true,
        meaning: "The commands for some keys fail, because the node reaches no owner with a quorum for their strong "
            + "keyspace, or no copy of their partition.",
        nextStep: "start the nodes that are down; see which: a2 console :placement"
    ) { facts in
        let count = facts.placement?.unavailableCount ?? 0
        let keyspaces = facts.keyspaces.filter { $0.status != nil && !$0.hasQuorum }.observations(
            nextStep: "bring its voters back, or run A2.KEYSPACE RECOVER if most have lost their disks; see which are "
                + "down: a2 console :keyspaces"
        ) { _ in "has no quorum" }
        return keyspaces + .when(count > 0, countText(count, "partition") + " without a reachable copy")
    },
    FindingRule(
        code: .copiesMissing, severity: .warning, isShared: true,
        meaning:
            "Some keys survive fewer failures than planned. Partitions lack live copies in a region, or a voter of "
            + "a strong keyspace does not answer or has no memory.",
        nextStep: "stop no further node, and see which copies are missing: a2 console :placement"
    ) { facts in
        guard let placement = facts.placement, case let count = placement.shortCount, count > 0 else {
            return missingVoters(facts)
        }
        let evidence = "\(countText(count, "partition")) short of \(placement.copies) live copies"
        return missingVoters(facts) + [Observation(evidence: evidence, subject: placement.own.region)]
    },
    FindingRule(
        code: .partitionsMoving, severity: .warning, meaning: "The node has partitions to take or to drop.",
        nextStep: "wait, and see what the moves wait for: a2 console :placement"
    ) { facts in
        guard let count = facts.placement?.misplacedCount else { return [] }
        if count == 0 { return .when(facts.cluster.isPlanPending, "it is about to follow a new plan") }
        if count == facts.placement?.own.holding?.partitions(in: .serving).count {
            let evidence = "it serves \(countText(count, "new partition")), which not every member has confirmed"
            return [Observation(evidence: evidence)]
        }
        let purpose = facts.cluster.isDraining ? " before it leaves" : ""
        return [Observation(evidence: "it has \(countText(count, "partition")) to take or drop\(purpose)")]
    },
    FindingRule(
        code: "placement-uneven", severity: .notice, isShared: true,
        meaning: "The copies, zones and weights of a region do not let the plan spread the data well.",
        nextStep: "see: a2 help spread"
    ) { facts in
        guard let placement = facts.placement, !facts.cluster.isPlanPending, let (evidence, step) = placement.weakness
        else { return [] }
        return [Observation(evidence: evidence, subject: placement.own.region, nextStep: step)]
    },
]

private func missingVoters(_ facts: HealthFacts) -> [Observation] {
    facts.keyspaces.filter(\.isOwnedWithoutVoter).observations(
        nextStep: "start or replace that node, or raise its memory-limit if it is full, before you stop another"
    ) { keyspace in
        let full = keyspace.status?.fullVoters ?? []
        let names = (keyspace.status?.missingVoters.map(\.node) ?? []).sorted().map {
            facts.name(of: $0) + (full.contains($0) ? " (its memory is full)" : "")
        }
        let outlook =
            switch keyspace.spareNodes {
            case ..<0: full.isEmpty ? "stops if its owner crashes" : "cannot grow"
            case 0: "has no vote to spare"
            case let count: "can lose " + countText(count, "more node")
            }
        return "has no vote from \(names.joined(separator: ", ")), and \(outlook)"
    }
}

extension KeyspaceReport {
    fileprivate var isOwnedWithoutVoter: Bool {
        status.map { $0.role == .owner && !$0.missingVoters.isEmpty && $0.canCommit } ?? false
    }
}

extension [KeyspaceReport] {
    /// One dead node can affect a thousand keyspaces, so only the first few are named.
    func observations(nextStep: String, _ text: (KeyspaceReport) -> String) -> [Observation] {
        let namedMax = 5
        return prefix(namedMax).enumerated().map { place, report in
            let name = report.keyspace.definition.name
            let rest = place == namedMax - 1 && count > namedMax ? "; \(count - namedMax) more are affected" : ""
            return Observation(
                evidence: "the keyspace \(name) \(text(report))\(rest)", subject: name, nextStep: nextStep)
        }
    }
}

extension PlacementReport {
    /// The most serious weakness of the placement in this node's region; nil if there is none.
    fileprivate var weakness: (evidence: String, nextStep: String)? {
        let holders = region.filter { $0.options.weight > 0 }
        guard region.contains(where: { $0.options.copies != nil }), !holders.isEmpty else { return nil }
        if copies == 1 { return ("each partition has one copy in this region", "raise copies, or add a node") }
        if let member = region.first(where: { $0.options.copies == nil }) {
            return ("\(member.name) does not set copies", "set it on every node, or the number depends on which remain")
        }
        let zones = Set(holders.map(\.options.zone))
        if zones == [""] { return nil }
        if let member = holders.first(where: \.options.zone.isEmpty) {
            return ("\(member.name) has no zone, unlike other nodes", "set its zone")
        }
        if zones.count < copies {
            return ("\(copies) copies share \(countText(zones.count, "zone")), whose loss takes several", "add a zone")
        }
        // Each node checks its own share.
        let totalWeight = holders.reduce(0) { $0 + Int($1.options.weight) }
        let given = (0..<Slots.partitionCount).count { planned($0).prefix(copies).contains(own.id) }
        let share = Slots.partitionCount * copies * Int(own.options.weight) / totalWeight
        guard given > share + share / 5 + 2 else { return nil }
        return (
            "\(own.name) is given \(given) partitions, and its weight asks for \(share)",
            "the zones are unequal: add a node to zone '\(own.options.zone)'"
        )
    }
}
