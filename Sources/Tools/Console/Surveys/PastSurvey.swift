/// `:past`: each node's last hour, from A2.HISTORY. `:top` starts with it and appends its own readings.
import A2Base
import A2OS

/// A node's metrics during a period of the console's clock.
struct PastPeriod {
    var unixMilliseconds: ClosedRange<Int64>
    var commandsPerSecond: Int64
    var peerFramesPerSecond: Int64?
    var usedBytes: Int64 = 0
    var clients: Int64 = 0
    /// By the id of a peer: the node's replication lag behind that peer, or how long the peer has been silent.
    var behindMilliseconds: [Int: Int64] = [:]
    /// Only `:top` measures these two figures; A2.HISTORY does not have them.
    var errorsPerSecond: Int64?
    var p99Nanoseconds: Int64?

    /// Extends it by the next period, and keeps the peaks of both.
    mutating func extend(by next: PastPeriod) {
        func peak(_ left: Int64?, _ right: Int64?) -> Int64? { left.map { max($0, right ?? $0) } ?? right }
        let end = max(next.unixMilliseconds.upperBound, unixMilliseconds.upperBound)
        unixMilliseconds = unixMilliseconds.lowerBound...end
        commandsPerSecond = max(commandsPerSecond, next.commandsPerSecond)
        peerFramesPerSecond = peak(peerFramesPerSecond, next.peerFramesPerSecond)
        usedBytes = max(usedBytes, next.usedBytes)
        clients = max(clients, next.clients)
        behindMilliseconds.merge(next.behindMilliseconds, uniquingKeysWith: max)
        errorsPerSecond = peak(errorsPerSecond, next.errorsPerSecond)
        p99Nanoseconds = peak(p99Nanoseconds, next.p99Nanoseconds)
    }
}

/// A figure of `PastPeriod` that is drawn over time.
struct PastFigure {
    let name: String
    let text: (Int64) -> String
    /// See `ViewBars.sparkline`.
    var mostMin: Int64 = 20
    let value: (PastPeriod) -> Int64?

    static var commands: Self { Self(name: "commands/s", text: ViewNumber.count) { $0.commandsPerSecond } }
    static var errors: Self { Self(name: "errors/s", text: ViewNumber.count) { $0.errorsPerSecond } }
    static var peerWrites: Self { Self(name: "peer writes/s", text: ViewNumber.count) { $0.peerFramesPerSecond } }
    static var memory: Self { Self(name: "memory", text: ViewNumber.bytes) { $0.usedBytes } }
    static var clients: Self { Self(name: "clients", text: ViewNumber.count) { $0.clients } }

    static var lag: Self {
        Self(name: "behind", text: ViewNumber.duration(milliseconds:)) { $0.behindMilliseconds.values.max() }
    }

    static func lag(behind peer: NodeReading) -> Self {
        let id = peer.id ?? 0
        return Self(name: "lag behind \(peer.label)", text: ViewNumber.duration(milliseconds:), mostMin: 100) {
            $0.behindMilliseconds[id]
        }
    }

    static func latency(_ style: ViewStyle) -> Self {
        Self(name: "p99 latency", text: { ViewNumber.duration(nanoseconds: $0, style) }, value: { $0.p99Nanoseconds })
    }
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
            ViewColumn(title: "", isWhole: true), ViewColumn(title: "NOW", isRight: true),
            ViewColumn(title: "LAST " + title.uppercased(), isWhole: true),
            ViewColumn(title: "PEAK", isRight: true),
            ViewColumn(title: "AT", rank: 1),
        ]
    }

    /// The cells for `columns`; nil if the figure is unknown in the whole span.
    func cells(_ figure: PastFigure, _ periods: [PastPeriod], columns: Int, _ style: ViewStyle) -> [ViewCell]? {
        var last = Int64?.none
        var peak = (value: Int64.min, time: Int64(0))
        let peaks = peaks(periods, columns: max(columns, 8)) { period in
            guard let value = figure.value(period) else { return nil }
            if value > peak.value { peak = (value, period.unixMilliseconds.upperBound) }
            last = value
            return value
        }
        guard let last else { return nil }
        return [
            ViewCell(figure.name), ViewCell(figure.text(last)),
            ViewBars.sparkline(peaks, mostMin: figure.mostMin, style),
            ViewCell(figure.text(peak.value)), ViewCell(ViewNumber.timeOfDay(unixMilliseconds: peak.time), .dim),
        ]
    }

    /// A row for each available metric of a node.
    func rows(_ all: [PastPeriod], of node: NodeReading, columns: Int, _ style: ViewStyle) -> [ViewList.Row] {
        let periods = all.filter { $0.unixMilliseconds.upperBound > endMilliseconds - lengthMilliseconds }
        return [PastFigure.commands, .peerWrites, .lag, .memory, .clients].compactMap { figure in
            let points = periods.compactMap { period in
                figure.value(period).map {
                    JSONValue.list([.integer(period.unixMilliseconds.upperBound), .integer($0)])
                }
            }
            return cells(figure, periods, columns: columns, style).map {
                ViewList.Row(
                    cells: $0, json: ["node": .text(node.label), "figure": .text(figure.name), "points": .list(points)])
            }
        }
    }
}

final class PastSurvey: Survey {
    static let hourMilliseconds: Int64 = 3_600_000

    /// How far back to show; nil shows all the history that a node has.
    var lengthMilliseconds: Int64?
    /// Each node's periods by its address, oldest first.
    private(set) var found: [String: [PastPeriod]] = [:]

    func requests(to node: NodeReading) -> [[[UInt8]]] { node.isAnswering ? [request("A2.HISTORY")] : [] }

    func take(_ replies: [ClusterReply], from node: NodeReading) throws(SurveyFailure) -> Int64? {
        found[node.address] = (try replies[0].checked().elements ?? []).map { sample in
            let end = sample.amount("unix-ms") - node.clockLeadMilliseconds
            let length = max(sample.amount("length-ms"), 1)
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
