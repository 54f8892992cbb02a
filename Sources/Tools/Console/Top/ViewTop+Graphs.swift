/// The parts of `:top` that show time: the selected node, the charts and the lag pane.
import A2Base
import A2RESPClient

extension ViewTop {
    /// At most `room` lines about one node, after an empty one: facts, gauges, and a sparkline for each figure.
    func detail(of index: Int, isOpened: Bool, room: Int, _ style: ViewStyle) -> [ViewLine] {
        let node = reading.nodes[index]
        var lines = [.empty] + [ViewLine(facts(of: index, isOpened: isOpened, style))].wrapped(style)
        if !node.condition.isSilent { lines += gauges(of: node, style) }
        guard lines.count <= room else { return [] }
        var table = ViewTable(span.columns(style))
        let peers = node.isAnswering ? reading.nodes.indices.filter { $0 != index && reading.nodes[$0].id != nil } : []
        let names = peers.map { 11 + ViewText.width(reading.nodes[$0].label) }
        let columns = min(style.width - max(names.max() ?? 0, 13) - (style.width < 100 ? 30 : 40), 60)
        let figures: [PastFigure] =
            [.commands, .latency(style), .errors] + (isOpened || peers.isEmpty ? [.peerWrites, .memory, .clients] : [])
        let rowsMax = max(room - lines.count - 2, 0)
        table.rows = figures.prefix(rowsMax).compactMap { span.cells($0, periods(index), columns: columns, style) }
        let links = peers.map { (writer: $0, link: reading.link(reader: index, writer: $0)) }
        let shown =
            links.count + table.rows.count <= rowsMax ? links : links.sorted { ViewLag.isWorse($0.link, $1.link) }
        for (writer, link) in shown.prefix(rowsMax - table.rows.count) {
            table.rows.append(lagCells(reader: index, writer: writer, link, columns: columns, style))
        }
        return table.rows.isEmpty ? lines : lines + [.empty] + table.lines(style)
    }

    private func lagCells(reader: Int, writer: Int, _ link: LinkReading, columns: Int, _ style: ViewStyle) -> [ViewCell]
    {
        let figure = PastFigure.lag(behind: reading.nodes[writer])
        var present = link
        present.pendingFrames = nil
        var cells =
            span.cells(figure, periods(reader), columns: columns, style)
            ?? [figure.name, "", "", "", ""].map { ViewCell($0) }
        cells[1] = ViewLag.cell(present, style)
        return cells
    }

    private func facts(of index: Int, isOpened: Bool, _ style: ViewStyle) -> String {
        let node = reading.nodes[index]
        guard !node.condition.isSilent else { return node.label + " does not answer" }
        var facts = [node.version, "up " + ViewNumber.duration(seconds: node.uptimeSeconds)]
        if let codes = load(index)?.errorCodes.prefix(3), !codes.isEmpty {
            facts.append("errors: " + codes.joined(separator: " "))
        }
        let reads = node.number("keyspace_hits") &+ node.number("keyspace_misses")
        if reads > 0 { facts.append(ViewNumber.share(node.number("keyspace_hits"), of: reads) + " hits") }
        if node.number("blocked_clients") > 0 { facts.append("\(node.number("blocked_clients")) blocked") }
        if let reach = node.undoReachSeconds {
            facts.append("undo reaches back " + ViewNumber.duration(seconds: reach))
        }
        if index < repairUnixMilliseconds.count, let time = repairUnixMilliseconds[index] {
            facts.append("resynced keys at " + ViewNumber.time(unixMilliseconds: time, now: unixMilliseconds))
        }
        guard isOpened else { return "\(node.label): " + facts.joined(separator: ", ") }
        if let tail = latency(index).nanoseconds(percentile: 99.9) {
            facts.append("p99.9 latency " + ViewNumber.duration(nanoseconds: tail, style))
        }
        if !node.peers.isEmpty {
            facts.append(ViewNumber.count(node.keysRepaired, "key") + " received by resync")
            facts.append(
                "all members have the writes older than " + ViewNumber.duration(milliseconds: node.stableMilliseconds))
        }
        if let relay = node.relay { facts.append("asked through \(relay.gateway) (\(relay.reason))") }
        return "\(node.labelWithAddress): " + facts.joined(separator: ", ")
    }

    /// Memory against maxmemory or the machine's, and the disk.
    private func gauges(of node: NodeReading, _ style: ViewStyle) -> [ViewLine] {
        func gauge(_ name: String, _ used: Int64, of most: Int64, _ text: String, isAlarming: Bool) -> ViewLine {
            let bar = ViewBars.gauge(
                used, of: most, columns: style.width < 100 ? 8 : 20, isAlarming ? .bad : .name, style)
            return ViewLine([ViewCell(name + " ", .dim)] + bar + [ViewCell(" " + text)])
        }
        let limit = node.number("maxmemory")
        let machine = node.number("total_system_memory")
        let most = limit > 0 ? limit : machine
        guard most > 0 else { return [] }
        let memory = gauge(
            "memory", node.usedBytes, of: most,
            "\(ViewNumber.percent(node.usedBytes, of: most)) of \(ViewNumber.bytes(most)) "
                + (limit > 0 ? "limit" : "RAM"),
            isAlarming: node.isMemoryNearlyFull)
        guard let space = node.disk else { return [memory] }
        let tierBytes = node.number("a2_tier_bytes")
        let tierBytesMax = max(node.number("a2_tier_max_bytes"), 1)
        let tier = gauge(
            "tier", tierBytes, of: tierBytesMax,
            "\(ViewNumber.percent(tierBytes, of: tierBytesMax)) of \(ViewNumber.bytes(tierBytesMax)), "
                + tierFacts(of: node, style), isAlarming: node.isTierLow)
        let disk = gauge(
            "disk", space.totalBytes - space.freeBytes, of: space.totalBytes,
            "\(ViewNumber.bytes(space.freeBytes)) of \(ViewNumber.bytes(space.totalBytes)) free",
            isAlarming: space.isLow)
        let fitsOneLine = memory.width + 2 + disk.width <= style.width
        return (fitsOneLine ? [memory].beside([disk], width: memory.width + 2) : [memory, disk])
            + (node.hasTier ? [tier] : [])
    }

    private func tierFacts(of node: NodeReading, _ style: ViewStyle) -> String {
        let reads = node.number("a2_tier_reads")
        let meanMicroseconds = min(max(node.number("a2_tier_read_microseconds") / max(reads, 1), 0), 1 << 40)
        let latency =
            reads > 0 ? ["reads take " + ViewNumber.duration(nanoseconds: meanMicroseconds * 1000, style)] : []
        let blocking = ViewNumber.count(node.number("a2_tier_blocking_loads")) + " blocking"
        return ([ViewNumber.count(node.number("a2_tier_keys")) + " keys"] + latency + [blocking]).joined(
            separator: ", ")
    }

    /// Commands and latency of one node or of all, side by side after an empty line, if `room` is enough for them.
    func charts(of node: Int?, room: Int, _ style: ViewStyle) -> [ViewLine] {
        guard room >= 6, style.width >= 60 else { return [] }
        let rows = min(room - 2, 14)
        let columns = (style.width - 4) / 2
        let nodes = node.map { [$0] } ?? Array(reading.nodes.indices)
        func chart(_ figure: PastFigure, _ scope: String, _ combine: (Int64, Int64) -> Int64) -> [ViewLine] {
            let lines = ViewBars.chart(columns: columns, rows: rows, span: span.title, style, text: figure.text) {
                count in
                var values = [Int64?](repeating: nil, count: count)
                for node in nodes {
                    for case let (column, peak?) in span.peaks(periods(node), columns: count, figure.value).enumerated()
                    {
                        values[column] = values[column].map { combine($0, peak) } ?? peak
                    }
                }
                return values
            }
            let title = ViewText.cut(
                figure.name + (nodes.count > 1 ? scope : ""), to: columns, isUnicode: style.isUnicode)
            return lines.isEmpty ? [] : [ViewLine(title, .dim)] + lines
        }
        let lines = chart(.commands, ", all nodes", &+).beside(
            chart(.latency(style), ", worst node", max), width: columns + 4)
        return lines.isEmpty ? [] : [.empty] + lines
    }

    /// The matrix if it fits, then each direction with its history, the worst first.
    func lagPane(_ style: ViewStyle) -> [ViewLine] {
        let matrix = ViewLag(reading: reading).matrixLines(style)
        var table = ViewTable(
            [ViewColumn(title: "NODE", isWhole: true)] + span.columns(style).dropLast() + [
                ViewColumn(title: "UNSENT", isRight: true, rank: 1),
                ViewColumn(title: "ROUND TRIP", isRight: true, rank: 2),
            ])
        table.columns[1].title = "BEHIND"
        let links = reading.directions.map { (ends: $0, link: reading.link(reader: $0.reader, writer: $0.writer)) }
        let names = reading.nodes.map { ViewText.width($0.label) }.max() ?? 0
        // Healthy links are not sorted by lag, or the rows would jump with every refresh.
        let troubled = links.filter { $0.link.state != .up || ($0.link.lagMilliseconds ?? 0) >= 1000 }
        let well = links.filter { $0.link.state == .up && ($0.link.lagMilliseconds ?? 0) < 1000 }
        for ((reader, writer), link) in troubled.sorted(by: { ViewLag.isWorse($0.link, $1.link) }) + well {
            let cells = lagCells(
                reader: reader, writer: writer, link, columns: min(style.width - 2 * names - 52, 60), style)
            let trip = reading.nodes[reader].peers.first { $0.id == reading.nodes[writer].id }?.roundTripMilliseconds
            table.rows.append(
                [ViewCell(reading.nodes[reader].label, .strong), ViewCell(reading.nodes[writer].label)] + cells[1...3]
                    + [
                        ViewCell(link.pendingBytes.map(ViewNumber.bytes) ?? style.none),
                        ViewCell(trip.map(ViewNumber.duration(milliseconds:)) ?? style.none),
                    ])
        }
        return (matrix.allSatisfy { $0.width <= style.width } ? matrix + [.empty] : []) + table.lines(style)
    }
}
