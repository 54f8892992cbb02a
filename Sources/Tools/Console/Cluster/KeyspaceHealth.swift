/// A strong keyspace as the INFO of the nodes describes it, for `:top`.

struct KeyspaceHealth {
    private let fields: [Substring: Substring]

    /// Reads a line such as "name=jobs,owner=1,ballot=3".
    init(_ line: String) {
        let pairs = line.split(separator: ",").map { $0.split(separator: "=", maxSplits: 1) }.filter { $0.count == 2 }
        fields = Dictionary(pairs.map { ($0[0], $0[1]) }) { first, _ in first }
    }

    private func number(_ name: Substring) -> Int { fields[name].flatMap { Int32($0) }.map { Int($0) } ?? 0 }

    var name: String { String(fields["name"] ?? "") }
    var isCreated: Bool { fields["state"] != "creating" }
    var hasQuorum: Bool { number("quorum") > 0 }

    /// Ranks the nodes' reports, which can disagree for a moment: the highest ballot wins, and within it the owner.
    fileprivate var authority: (Int, Int) { (number("ballot"), fields["role"] == "owner" ? 1 : 0) }

    func line(_ reading: ClusterReading) -> ViewLine {
        let owner = reading.nodes.first { $0.id.map { Int($0) } == number("owner") }?.label ?? "node \(number("owner"))"
        let voters = "\(number("voters_up")) of \(ViewNumber.count(number("voters"), "voter")) up"
        let spare = "can lose " + ViewNumber.count(max(number("spare_nodes"), 0), "node")
        return ViewLine(
            "keyspace \(name): "
                + (hasQuorum ? "owner \(owner), \(voters), lag \(number("max_lag")), \(spare)" : "no quorum"),
            !hasQuorum ? .bad : number("voters_up") < number("voters") ? .warning : .dim)
    }
}

extension ClusterReading {
    /// The strong keyspaces, sorted by name, without those that are being created.
    var keyspaces: [KeyspaceHealth] {
        let all = nodes.filter(\.isAnswering).flatMap { node in
            (0..<min(max(node.number("strong_keyspaces"), 0), 4096)).compactMap { node.information["keyspace\($0)"] }
        }
        return Dictionary(grouping: all.map(KeyspaceHealth.init).filter(\.isCreated), by: \.name).values
            .compactMap { $0.max { $0.authority < $1.authority } }.sorted { $0.name < $1.name }
    }

    /// A few lines for `:top`; the view `:keyspaces` has all.
    var keyspaceLines: [ViewLine] {
        let all = keyspaces
        let shownMax = 3
        return all.prefix(shownMax).map { $0.line(self) }
            + (all.count > shownMax ? [ViewLine("and \(all.count - shownMax) more: :keyspaces lists them", .dim)] : [])
    }
}
