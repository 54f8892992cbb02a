/// The reports of several nodes, with each problem listed once. A node and a tool combine reports in the same way.

public struct ClusterHealth: Equatable, Sendable {
    /// The reports, ordered by the name of the node.
    public let nodes: [NodeHealth]
    /// Ordered by incident, the worst first, and each cause before its effects.
    public private(set) var findings: [Finding] = []

    /// Combines the answers of several nodes. Each answer has that node's own report first, and then the reports of its
    /// peers. These are a little older, and are used only for nodes that have not answered themselves.
    public init(answers: [[NodeHealth]]) {
        let own = answers.compactMap(\.first)
        var known = Set(own.map(\.name))
        var reports = own
        for answer in answers {
            reports += answer.filter { !known.contains($0.name) }
            known.formUnion(answer.map(\.name))
        }
        nodes = reports.sorted { $0.name < $1.name }
        let withoutLinks = Set(nodes.filter { $0.has(.isolated) || $0.has(.diskFull) }.map(\.name))
        for var finding in nodes.flatMap(\.findings) {
            // A node reports a silent peer as unreachable. If that peer's own report is here, it runs, and only the
            // link is down.
            if finding.code == .nodeUnreachable, known.contains(finding.subject) {
                finding.code = .linkDown
                finding.isShared = false
                finding.nextStep = Self.linkAdvice
            }
            let ends = finding.nodes + [finding.subject]
            if finding.code == .linkDown, !withoutLinks.isDisjoint(with: ends) { continue }
            add(finding)
        }
        blameCommonEnd()
        findings = findings.groupedByCause()
    }

    public var incidents: [Incident] { Incident.all(in: findings) }

    /// The remarks of all nodes, which report sharp changes of their load.
    public var remarks: [Finding] { nodes.flatMap(\.remarks) }

    public static let interfaceAdvice =
        "check the firewall, the interface and the MTU of that machine. Your task is to repair the network, and to remove no node"

    /// Each node blames its peer for a bad link. If several links are bad and all end at one node, adds a finding that
    /// blames that node's network.
    private mutating func blameCommonEnd() {
        let symptoms = findings.filter(\.code.isOfPair)
        let links = Set(symptoms.flatMap { symptom in symptom.nodes.map { Set([$0, symptom.subject]) } })
        guard links.count >= 2, let name = links.reduce(links.first ?? [], { $0.intersection($1) }).first,
            let node = node(named: name), !node.findings.contains(where: \.disturbsLinks),
            // A node that is catching up is not blamed for a lag, which its fetching of missed writes explains. It is
            // still blamed for stalled links.
            !node.has(.catchingUp) || symptoms.contains(where: { $0.code == .nodeStalled }),
            // No blame is added for a node behind NAT, or if a clock is ahead, because each of these has a finding of
            // its own.
            !symptoms.allSatisfy({ $0.code == .peerPortClosed && $0.subject == name }),
            !findings.contains(where: { $0.code == "clock-ahead" }),
            let worst = symptoms.min(by: { $0.severity.rank < $1.severity.rank })
        else { return }
        let others = Set(links.joined()).subtracting([name]).sorted()
        let peers = others.count > 3 ? "\(others.count) peers" : others.joined(separator: " and ")
        let cannotDial = symptoms.allSatisfy { $0.code == .peerPortClosed }
        var blame = Finding(
            .networkOfNode, worst.severity, node: name,
            evidence: cannotDial
                ? "it cannot open connections to \(peers), although other nodes can"
                : "its links with \(peers) are in trouble, and no other link is",
            nextStep: cannotDial ? "let that machine connect to the peer ports of the others" : Self.interfaceAdvice)
        blame.sinceUnixMilliseconds = symptoms.map(\.sinceUnixMilliseconds).min() ?? 0
        findings.removeAll { $0.code == .peerPortClosed && $0.subject != name }
        findings.insert(blame, at: 0)
    }

    public static let linkAdvice = "check that node, and the network between the peer ports; see: a2 help partition"

    private mutating func add(_ finding: Finding) {
        var finding = finding
        let index = findings.firstIndex { other in
            guard other.code == finding.code else { return false }
            if finding.code == .linkDown { return other.nodes == [finding.subject] && finding.nodes == [other.subject] }
            guard other.subject == finding.subject else { return false }
            // Findings about the same key are one problem even if their evidence differs, because every node has a copy
            // of a big key.
            let isSame = other.key == finding.key && (finding.key != nil || other.evidence == finding.evidence)
            return finding.isShared || isSame && other.nextStep == finding.nextStep
        }
        guard let index else { return findings.append(finding) }
        if finding.code == .linkDown {
            // Both ends report a link that is down. Keep the finding with specific advice, because its node knows the
            // cause.
            if finding.nextStep != Self.linkAdvice { findings[index] = finding }
            return
        }
        // Prefer the finding that names a key, which only the node with the clients knows, or the one with the worse
        // severity.
        if finding.key != nil && findings[index].key == nil || finding.severity.rank < findings[index].severity.rank {
            swap(&finding, &findings[index])
        }
        findings[index].nodes += finding.nodes
        findings[index].sinceUnixMilliseconds = min(
            findings[index].sinceUnixMilliseconds, finding.sinceUnixMilliseconds)
    }

    public var isHealthy: Bool { !findings.contains(where: \.isProblem) }

    public func node(named name: String) -> NodeHealth? { nodes.first { $0.name == name } }
}
