/// The reports of several nodes, with each problem listed once. A node and a tool combine reports in the same way.

public struct ClusterHealth: Equatable, Sendable {
    /// By name.
    public let nodes: [NodeHealth]
    /// Causes before their symptoms, and otherwise the worst first.
    public private(set) var findings: [Finding] = []

    /// Each answer has a node's own report, and then those that its peers have sent it, which are a little older.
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
            // A node takes a silent peer for stopped, but that peer's report shows that it runs.
            if finding.code == .nodeUnreachable, known.contains(finding.subject) {
                finding.code = .linkDown
                finding.isShared = false
                finding.nextStep = Self.linkAdvice
            }
            let ends = finding.nodes + [finding.subject]
            if finding.code == .linkDown, !withoutLinks.isDisjoint(with: ends) { continue }
            add(finding)
        }
        findings.sort { $0.rank < $1.rank }
    }

    public static let linkAdvice = "check that node, and the network between the peer ports; see: a2 help partition"

    private mutating func add(_ finding: Finding) {
        let index = findings.firstIndex { other in
            guard other.code == finding.code else { return false }
            if finding.code == .linkDown { return other.nodes == [finding.subject] && finding.nodes == [other.subject] }
            guard other.subject == finding.subject else { return false }
            // Every node has a copy of a big key, and the same advice for it.
            let isSame = other.key == finding.key && (finding.key != nil || other.evidence == finding.evidence)
            return finding.isShared || isSame && other.nextStep == finding.nextStep
        }
        guard let index else { return findings.append(finding) }
        if finding.code == .linkDown {
            // Of the two ends, keep the one that knows the cause.
            if finding.nextStep != Self.linkAdvice { findings[index] = finding }
            return
        }
        findings[index].nodes += finding.nodes
        findings[index].sinceUnixMilliseconds = min(
            findings[index].sinceUnixMilliseconds, finding.sinceUnixMilliseconds)
    }

    public var isHealthy: Bool { !findings.contains(where: \.isProblem) }

    public func node(named name: String) -> NodeHealth? { nodes.first { $0.name == name } }
}
