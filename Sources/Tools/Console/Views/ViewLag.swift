/// `:lag`: how far each node is behind each other, in time and in frames.
///
/// Rows are readers and columns are writers. A cell shows the reader's lag and the number of the writer's frames that
/// it has not acknowledged. If the matrix does not fit, its cells are listed, the worst first.
import A2Base
import A2Health

struct ViewLag: ClusterView {
    let reading: ClusterReading

    var isNegative: Bool {
        !reading.isWhole || replicas.contains { $0.state != "online" }
            || reading.nodes.contains { $0.condition.isForeign && $0.information["master_link_status"] == "down" }
    }

    var asked: [NodeReading] { reading.nodes }

    private var ours: [Int] { reading.nodes.indices.filter { reading.nodes[$0].id != nil } }

    func lines(_ style: ViewStyle) -> [ViewLine] {
        let detail = ours.count > 1 ? [.empty] + matrixOrList(style) : []
        let tunnels = reading.health.findings.filter { $0.code == .linkTunnelled }.map {
            ViewLine("\($0.place): \($0.evidence)", .dim)
        }
        return [sentence].wrapped(style) + detail + (reading.remarks + tunnels).wrapped(style)
    }

    /// The lag from which a node is said to be behind. A shorter one is the normal delay of a network.
    private static let behindMillisecondsMin: Int64 = 1000

    /// The answer: "eu and us are up to date; ap is 6.7 s behind".
    var sentence: ViewLine {
        guard ours.count > 1 else { return replicaSentence }
        func lag(_ reader: Int, _ writer: Int) -> Int64? {
            let link = reading.link(reader: reader, writer: writer)
            return link.lagMilliseconds.flatMap { $0 >= Self.behindMillisecondsMin ? $0 : nil }
        }
        func labels(_ nodes: [Int]) -> [String] { nodes.map { reading.nodes[$0].label } }
        var clauses: [String] = []
        var rest = ours.filter { reading.nodes[$0].isAnswering && !reading.nodes[$0].isCutOff }
        for node in ours where !rest.contains(node) {
            clauses.append("\(reading.nodes[node].label) is \(reading.nodes[node].stateCell.text)")
        }
        // A node that is behind most others is the one to blame, even if its own writes are late too.
        for node in rest where rest.count > 2 {
            let lags = rest.compactMap { lag(node, $0) }
            guard lags.count * 2 >= rest.count, let most = lags.max() else { continue }
            clauses.append("\(reading.nodes[node].label) is \(ViewNumber.duration(milliseconds: most)) behind")
            rest.removeAll { $0 == node }
        }
        var late: [Int] = []
        for writer in rest {
            let name = reading.nodes[writer].label
            let behind = rest.filter { lag($0, writer) != nil }
            if let most = behind.compactMap({ lag($0, writer) }).max() {
                clauses.append(
                    ViewNumber.subject(labels(behind)) + " \(ViewNumber.duration(milliseconds: most)) behind \(name)")
            }
            let unlinked = rest.filter { $0 != writer && reading.link(reader: $0, writer: writer).state != .up }
            if !unlinked.isEmpty { clauses.append(ViewNumber.subject(labels(unlinked)) + " missing writes of \(name)") }
            late += behind + unlinked
        }
        guard clauses.isEmpty else {
            let current = labels(rest.filter { !late.contains($0) })
            let head = current.count > 1 ? [ViewNumber.subject(current) + " up to date"] : []
            return ViewLine((head + clauses).joined(separator: "; ") + ".", .warning)
        }
        let most = reading.lagMaxMilliseconds.map { ", within " + ViewNumber.duration(milliseconds: max($0, 1)) } ?? ""
        return ViewLine("All \(ours.count) nodes are up to date\(most).", .good)
    }

    /// For Redis and Valkey. Only a primary knows how far its replicas are behind.
    private var replicaSentence: ViewLine {
        var clauses = replicas.map { "the replica \($0.address) \($0.standing)" }
        for node in reading.nodes where clauses.isEmpty && node.isReplica && node.condition.isForeign {
            let primary = ["master_host", "master_port"].compactMap { node.information[$0] }.joined(separator: ":")
            clauses.append(
                node.information["master_link_status"] == "up"
                    ? "\(node.label) follows \(primary); ask that server how far it is behind"
                    : "\(node.label) has no link with its primary \(primary)")
        }
        if clauses.isEmpty { return ViewLine("There is no second node to compare with.", .dim) }
        return ViewLine(clauses.joined(separator: "; ") + ".", isNegative ? .warning : .plain)
    }

    private var replicas: [ForeignReplica] { reading.nodes.flatMap(\.replicas) }

    private func matrixOrList(_ style: ViewStyle) -> [ViewLine] {
        let matrix = matrixLines(style)
        return matrix.contains { $0.width > style.width } ? listLines(style) : matrix
    }

    func matrixLines(_ style: ViewStyle) -> [ViewLine] {
        var table = ViewTable(
            [ViewColumn(title: "NODE")]
                + ours.map { ViewColumn(title: "behind " + reading.nodes[$0].label, isRight: true) })
        for reader in ours {
            table.rows.append(
                [ViewCell(reading.nodes[reader].label, .strong)]
                    + ours.map { writer in
                        reader == writer
                            ? ViewCell(style.sign("·", "."), .dim)
                            : Self.cell(reading.link(reader: reader, writer: writer), style)
                    })
        }
        return table.lines(ViewStyle(width: .max, isUnicode: style.isUnicode))
    }

    private func listLines(_ style: ViewStyle) -> [ViewLine] {
        var table = ViewTable([
            ViewColumn(title: "NODE"), ViewColumn(title: "BEHIND"), ViewColumn(title: "BY", isRight: true),
        ])
        let directions = reading.directions
            .map { (direction: $0, link: reading.link(reader: $0.reader, writer: $0.writer)) }
        for (direction, link) in directions.sorted(by: { Self.isWorse($0.link, $1.link) }) {
            table.rows.append([
                ViewCell(reading.nodes[direction.reader].label), ViewCell(reading.nodes[direction.writer].label),
                Self.cell(link, style),
            ])
        }
        return table.lines(style)
    }

    static func isWorse(_ left: LinkReading, _ right: LinkReading) -> Bool {
        let leftRank = left.state == .up ? 0 : 1
        let rightRank = right.state == .up ? 0 : 1
        if leftRank != rightRank { return leftRank > rightRank }
        let leftLag = left.lagMilliseconds ?? left.silentMilliseconds ?? -1
        let rightLag = right.lagMilliseconds ?? right.silentMilliseconds ?? -1
        return leftLag != rightLag ? leftLag > rightLag : (left.pendingFrames ?? 0) > (right.pendingFrames ?? 0)
    }

    /// "1 ms", "240 ms, 37 writes", "syncing", "down 12.3 s, 840 writes".
    static func cell(_ link: LinkReading, _ style: ViewStyle) -> ViewCell {
        var words: [String] = []
        var tone = ViewTone.plain
        switch link.state {
        case .unknown: return ViewCell("?", .dim)
        case .impaired(let state):
            words.append(state.rawValue)
            tone = .bad
        case .up:
            if let lag = link.lagMilliseconds, lag >= 1000 { tone = lag >= 10_000 ? .bad : .warning }
        }
        if let age = link.lagMilliseconds ?? link.silentMilliseconds {
            words.append(ViewNumber.duration(milliseconds: max(age, 0)))
        } else if link.state == .up {
            words.append(style.none)
        }
        let writes = link.pendingFrames.flatMap { $0 > 0 ? ", " + ViewNumber.count($0, "write") : nil }
        return ViewCell(words.joined(separator: " ") + (writes ?? ""), tone)
    }

    var json: JSONValue {
        .view(
            "lag",
            [
                "whole": .boolean(reading.isWhole), "lag_max_ms": .number(reading.lagMaxMilliseconds),
                "nodes": .list(reading.nodes.map { .node($0, [:]) }), "links": Self.links(reading),
                "summary": .text(sentence.cells[0].text),
                "replicas": .list(
                    replicas.map {
                        [
                            "address": .text($0.address), "state": .text($0.state),
                            "behind_bytes": .integer($0.behindBytes),
                        ]
                    }),
            ])
    }

    /// The state and lag of every direction of replication as JSON. Other views include it in their documents too.
    static func links(_ reading: ClusterReading) -> JSONValue {
        .list(
            reading.directions.map { reader, writer in
                let link = reading.link(reader: reader, writer: writer)
                return [
                    "reader": .text(reading.nodes[reader].label), "writer": .text(reading.nodes[writer].label),
                    "state": .text(link.state.word), "lag_ms": .number(link.lagMilliseconds),
                    "silent_ms": .number(link.silentMilliseconds),
                    "pending_frames": .number(link.pendingFrames), "pending_bytes": .number(link.pendingBytes),
                ]
            })
    }
}

extension LinkReading.State {
    var word: String {
        switch self {
        case .up: "up"
        case .impaired(let state): state.rawValue
        case .unknown: "unknown"
        }
    }
}
