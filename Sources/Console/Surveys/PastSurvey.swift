/// `:past`: each node's last hour, from A2.HISTORY. `:top` starts with it and appends its own readings.
import Base
import OS

/// A node's metrics during a period of the console's clock.
struct PastPeriod {
    var unixMilliseconds: ClosedRange<Int64>
    var commandsPerSecond: Int64
    var peerFramesPerSecond: Int64?
    var usedBytes: Int64 = 0
    var clients: Int64 = 0
    /// By the id of a peer: its lag, or its silence.
    var behindMilliseconds: [Int: Int64] = [:]
}

/// The time that a sparkline shows.
struct PastSpan {
    let endMilliseconds: Int64
    let lengthMilliseconds: Int64

    var title: String {
        lengthMilliseconds.isMultiple(of: 60_000)
            ? "\(lengthMilliseconds / 60_000) min" : ViewNumber.duration(seconds: lengthMilliseconds / 1000)
    }

    /// The highest value in each column: a peak must not vanish in a mean.
    func peaks(_ periods: [PastPeriod], columns: Int, _ figure: (PastPeriod) -> Int64?) -> [Int64?] {
        let start = endMilliseconds - lengthMilliseconds
        func column(_ time: Int64) -> Int {
            min(max(Int((time - start) * Int64(columns) / lengthMilliseconds), 0), columns - 1)
        }
        var peaks = [Int64?](repeating: nil, count: columns)
        for period in periods where period.unixMilliseconds.upperBound > start {
            guard let value = figure(period) else { continue }
            let first = column(period.unixMilliseconds.lowerBound)
            for index in first...max(first, column(period.unixMilliseconds.upperBound - 1)) {
                peaks[index] = max(peaks[index] ?? 0, value)
            }
        }
        return peaks
    }

    func columns(_ style: ViewStyle) -> [ViewColumn] {
        [
            ViewColumn(title: "", isWhole: true), ViewColumn(title: "LAST", isRight: true),
            ViewColumn(title: "\(title) \(style.sign("→", "->")) now", isWhole: true),
            ViewColumn(title: "PEAK", isRight: true),
            ViewColumn(title: "AT", rank: 1),
        ]
    }

    /// A row for each available metric of a node.
    func rows(_ all: [PastPeriod], of node: NodeReading, columns: Int, _ style: ViewStyle) -> [ViewList.Row] {
        let periods = all.filter { $0.unixMilliseconds.upperBound > endMilliseconds - lengthMilliseconds }
        func row(_ name: String, _ text: (Int64) -> String, _ figure: (PastPeriod) -> Int64?) -> ViewList.Row? {
            let points = periods.compactMap { period in
                figure(period).map { (time: period.unixMilliseconds.upperBound, value: $0) }
            }
            guard let last = points.last, let peak = points.max(by: { $0.value < $1.value }) else { return nil }
            return ViewList.Row(
                cells: [
                    ViewCell(name), ViewCell(text(last.value)),
                    ViewBars.sparkline(peaks(periods, columns: max(columns, 8), figure), style),
                    ViewCell(text(peak.value)), ViewCell(ViewNumber.timeOfDay(unixMilliseconds: peak.time), .dim),
                ],
                json: [
                    "node": .text(node.label), "figure": .text(name),
                    "points": .list(points.map { .list([.integer($0.time), .integer($0.value)]) }),
                ])
        }
        let rows = [
            row("commands/s", ViewNumber.count) { $0.commandsPerSecond },
            row("peer writes/s", ViewNumber.count) { $0.peerFramesPerSecond },
            row("behind", ViewNumber.duration(milliseconds:)) { $0.behindMilliseconds.values.max() },
            row("memory", ViewNumber.bytes) { $0.usedBytes }, row("clients", ViewNumber.count) { $0.clients },
        ]
        return rows.compactMap { $0 }
    }
}

final class PastSurvey: Survey {
    static let hourMilliseconds: Int64 = 3_600_000

    /// Nil: all the history that a node has.
    var lengthMilliseconds: Int64?
    /// By address, oldest first.
    private(set) var found: [String: [PastPeriod]] = [:]

    func requests(to node: NodeReading) -> [[[UInt8]]] { node.isAnswering ? [request("A2.HISTORY")] : [] }

    func take(_ replies: [ClusterReply], from node: NodeReading) throws(SurveyFailure) -> Int64? {
        found[node.address] = (try replies[0].checked().elements ?? []).map { sample in
            let (end, length) = (
                sample.amount("unix-ms") - Int64(node.clockOffsetMilliseconds ?? 0), max(sample.amount("length-ms"), 1)
            )
            let behind = (sample["behind-ms"]?.members ?? []).map { (Int($0.name.amount), $0.value.amount) }
            return PastPeriod(
                unixMilliseconds: end - length...end, commandsPerSecond: sample.amount("commands") * 1000 / length,
                peerFramesPerSecond: node.peers.isEmpty ? nil : sample.amount("peer-frames") * 1000 / length,
                usedBytes: sample.amount("used-bytes"), clients: sample.amount("clients"),
                behindMilliseconds: Dictionary(behind, uniquingKeysWith: max))
        }
        return nil
    }

    func list(_ reading: ClusterReading, _ style: ViewStyle) -> ViewList {
        let now = SystemClock.wallMilliseconds
        let known = now - (found.values.compactMap { $0.first?.unixMilliseconds.lowerBound }.min() ?? now)
        let span = PastSpan(
            endMilliseconds: now,
            lengthMilliseconds: min(lengthMilliseconds ?? (max(known, 0) / 60_000 + 1) * 60_000, Self.hourMilliseconds))
        let room =
            style.width - (reading.nodes.map { ViewText.width($0.label) }.max() ?? 0) - (style.width < 80 ? 39 : 49)
        let rows = reading.paired(with: found).flatMap { node, periods in
            span.rows(periods, of: node, columns: min(room, 120), style).enumerated().map { index, row in
                ViewList.Row(cells: [ViewCell(index == 0 ? node.label : "", .strong)] + row.cells, json: row.json)
            }
        }
        return ViewList(
            name: "past",
            summary: rows.isEmpty ? "no figures yet" : "the last \(span.title), in steps of 10 s; times are UTC",
            columns: [ViewColumn(title: "NODE", isWhole: true)] + span.columns(style), rows: rows,
            notes: reading.foreignVersion.map { ["\($0) keeps no past: :top draws it while it is open"] } ?? [],
            isMissing: found.isEmpty)
    }
}
