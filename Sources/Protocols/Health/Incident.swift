/// A cause and the findings that follow from it. Every display shows an incident as one entry, with the next step of its
/// cause.

public struct Incident: Equatable, Sendable {
    public private(set) var cause: Finding
    /// A finding that several nodes report appears once, with the evidence of the first.
    public private(set) var effects: [Finding] = []

    /// The worst of its findings.
    public var severity: Finding.Severity { ([cause] + effects).map(\.severity).min { $0.rank < $1.rank } ?? .notice }

    public var isProblem: Bool { severity != .notice }

    /// `findings` has the order and the causes that `ClusterHealth` has given it.
    public static func all(in findings: [Finding]) -> [Incident] {
        var incidents: [Incident] = []
        for finding in findings {
            if finding.cause == nil || incidents.isEmpty {
                incidents.append(Incident(cause: finding))
            } else {
                incidents[incidents.count - 1].add(finding)
            }
        }
        return incidents
    }

    private mutating func add(_ finding: Finding) {
        func isSame(_ other: Finding) -> Bool {
            other.code == finding.code && other.subject == finding.subject && other.key == finding.key
                && Set(other.nodes).isDisjoint(with: finding.nodes)
        }
        if isSame(cause) {
            cause.nodes += finding.nodes
        } else if let index = effects.firstIndex(where: isSame) {
            effects[index].nodes += finding.nodes
        } else {
            effects.append(finding)
        }
    }
}

extension [Finding] {
    /// Orders the findings by incident, the worst first, and each cause before its effects. Sets `Finding.cause`.
    func groupedByCause() -> [Finding] {
        let ranked = sorted { $0.rank < $1.rank }
        let placesByCode = Dictionary(grouping: ranked.indices) { ranked[$0].code }
        var parents = ranked.map { effect in
            effect.possibleCauses.lazy.compactMap { pattern in
                placesByCode[pattern.code]?.first { pattern.admits(ranked[$0], asCauseOf: effect) }
            }.first
        }
        for place in ranked.indices where parents[place] == nil {
            parents[place] = placesByCode[ranked[place].code]?.prefix { $0 < place }.first {
                parents[$0] == nil && ranked[$0].sharesIncident(with: ranked[place])
            }
        }
        // The table of causes has no cycle. The bound keeps a mistake in it from hanging a node.
        let roots = ranked.indices.map { place in (0..<16).reduce(place) { place, _ in parents[place] ?? place } }
        let members = Dictionary(grouping: ranked.indices) { roots[$0] }
        func worst(_ root: Int) -> Int { members[root]?.map { ranked[$0].severity.rank }.min() ?? 0 }
        return members.keys.sorted { (worst($0), $0) < (worst($1), $1) }.flatMap { root in
            let effects = members[root, default: []].filter { $0 != root }.map { place in
                var effect = ranked[place]
                effect.cause = ranked[root].code
                return effect
            }
            return [ranked[root]] + effects
        }
    }
}

extension Finding {
    /// Whether two findings with one code, and without a known cause, are the same problem.
    fileprivate func sharesIncident(with other: Finding) -> Bool {
        subject == other.subject || nextStep == other.nextStep
            || [
                .nodeUnreachable, .memoryFull, .keysDiverged, .backupIncomplete, .conflicts, .clientStuck,
                .commandsSlow,
            ]
            .contains(code)
    }
}
