/// `:lag`: how far each node is behind each other, in time and in frames.
///
/// Rows are readers and columns are writers. A cell shows the reader's lag and the number of the writer's frames that
/// it has not acknowledged. If the matrix does not fit, its cells are listed, the worst first.
import A2Base

struct ViewLag: ClusterView {
    let reading: ClusterReading

    var isNegative: Bool { !reading.isWhole }
    var asked: [NodeReading] { reading.nodes }

    private var ours: [Int] { reading.nodes.indices.filter { reading.nodes[$0].id != nil } }

    func lines(_ style: ViewStyle) -> [ViewLine] {
        guard ours.count > 1 else {
            return [ViewLine("no two a2 nodes to compare", .dim)] + reading.remarks.wrapped(style)
        }
        return matrixOrList(style) + reading.remarks.wrapped(style)
    }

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
        case .impaired(let word):
            words.append(word)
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
            ])
    }

    /// Also a part of other documents.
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
        case .impaired(let word): word
        case .unknown: "unknown"
        }
    }
}
