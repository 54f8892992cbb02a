/// The node table of `:top`, the selected node's pane, and their JSON.
import Base

extension ViewTop {
    private func isAway(_ node: Int) -> Bool {
        reading.nodes[node].condition.isSilent || reading.nodes[node].isCutOff
    }

    /// For a node that is down or cut off, how long it has been silent; nil if unknown. That does not count against the
    /// others, which show only their lag behind each other.
    private func lag(_ node: Int) -> Int64? {
        if isAway(node) { return reading.silentMilliseconds(of: node) }
        return reading.directions.filter { $0.reader == node }
            .compactMap { reading.link(reader: $0.reader, writer: $0.writer).lagMilliseconds }.max()
    }

    private func lagCell(_ node: Int, _ style: ViewStyle) -> ViewCell {
        guard let lag = lag(node) else { return ViewCell("") }
        let tone: ViewTone = isAway(node) ? .bad : lag >= 1000 ? .warning : .plain
        return ViewCell(ViewNumber.duration(milliseconds: lag), tone)
    }

    private func queueBytes(_ node: Int) -> Int64 {
        reading.nodes[node].peers.filter(\.isPresent).map(\.pendingBytes).max() ?? 0
    }

    private func rate(_ node: Int) -> Int64 {
        // The node's own history is up to ten seconds old.
        periods(node).last.flatMap { $0.unixMilliseconds.upperBound >= unixMilliseconds ? $0.commandsPerSecond : nil }
            ?? reading.nodes[node].operationsPerSecond
    }

    private func differing(_ node: Int) -> Int {
        guard let digest, node < digest.byNode.count, let own = digest.byNode[node] else { return 0 }
        return own.diverged * 1000 + own.inFlight
    }

    /// The worst first, by name where two are alike.
    var nodeOrder: [Int] {
        func key(_ node: Int) -> Int64 {
            switch choices.sort {
            case .name: 0
            case .state:
                reading.nodes[node].condition.isSilent
                    ? 3 : reading.nodes[node].isCutOff ? 2 : reading.nodes[node].writeGate.isEmpty ? 0 : 1
            case .lag: lag(node) ?? -1
            case .operations: rate(node)
            case .queue: queueBytes(node)
            case .digest: Int64(differing(node))
            }
        }
        return reading.nodes.indices.sorted { left, right in
            let (leftKey, rightKey) = (key(left), key(right))
            if leftKey != rightKey { return leftKey > rightKey }
            let (leftNode, rightNode) = (reading.nodes[left], reading.nodes[right])
            return (leftNode.id ?? 256, leftNode.label, left) < (rightNode.id ?? 256, rightNode.label, right)
        }
    }

    func nodeTable(_ style: ViewStyle) -> ViewTable {
        var table = ViewTable([
            ViewColumn(title: "NODE"), ViewColumn(title: "STATE", isWhole: true),
            ViewColumn(title: "CMDS/S", isRight: true, rank: 1),
            ViewColumn(title: span.title, rank: 3), ViewColumn(title: "APPLY/S", isRight: true, rank: 2),
            ViewColumn(title: "", rank: 5),
            ViewColumn(title: "BEHIND", isRight: true), ViewColumn(title: "UNSENT", isRight: true, rank: 6),
            ViewColumn(title: "MEMORY", isRight: true, rank: 4), ViewColumn(title: "KEYS", isRight: true, rank: 7),
            ViewColumn(title: "DIGEST", rank: 8), ViewColumn(title: "CLIENTS", isRight: true, rank: 9),
            ViewColumn(title: "UNDO", isRight: true, rank: 10), ViewColumn(title: "CLOCK", isRight: true, rank: 11),
            ViewColumn(title: "RESYNCED", isRight: true, rank: 12),
            ViewColumn(title: "STABLE", isRight: true, rank: 13),
        ])
        (table.rows, table.hidesEmptyColumns) = (nodeOrder.map { row($0, style) }, true)
        return table
    }

    private func row(_ index: Int, _ style: ViewStyle) -> [ViewCell] {
        let (node, none) = (reading.nodes[index], ViewCell(""))
        let isThere = !node.condition.isSilent
        func sparkline(_ figure: (PastPeriod) -> Int64?) -> ViewCell {
            ViewBars.sparkline(span.peaks(periods(index), columns: style.width < 100 ? 6 : 12, figure), style)
        }
        var state = node.stateCell
        // Green is for recovery alone.
        if state.tone == .good { state.tone = .dim }
        if state.tone == .bad { state.text = state.text.uppercased() }
        let frames = periods(index).last?.peerFramesPerSecond.map { ViewNumber.count($0) } ?? style.none
        let head = [
            ViewCell(node.fullName, .strong), state, ViewCell(isThere ? ViewNumber.count(rate(index)) : style.none),
            sparkline { $0.commandsPerSecond },
            node.peers.isEmpty ? none : ViewCell(frames), sparkline { $0.peerFramesPerSecond }, lagCell(index, style),
        ]
        guard isThere else { return head }
        let isQueueLong = node.windowCapacityBytes > 0 && queueBytes(index) > node.windowCapacityBytes / 2
        return head + [
            node.peers.isEmpty ? none : ViewCell(ViewNumber.bytes(queueBytes(index)), isQueueLong ? .bad : .plain),
            ViewCell(ViewNumber.bytes(node.usedBytes)), ViewCell(ViewNumber.count(node.keys)), digestCell(index, style),
            ViewCell(ViewNumber.count(node.clients)),
            ViewCell(node.undoReachSeconds.map(ViewNumber.duration(seconds:)) ?? ""),
            node.clockOffsetMilliseconds.map { ViewNumber.offset(milliseconds: $0) } ?? none, repairCell(index, style),
            node.peers.isEmpty ? none : ViewCell(ViewNumber.duration(milliseconds: node.stableMilliseconds)),
        ]
    }

    /// A node's lag behind each peer, and its own metrics if it has no peers or is opened.
    func detail(of index: Int, isOpened: Bool, _ style: ViewStyle) -> [ViewLine] {
        let node = reading.nodes[index]
        var peers = ViewTable(span.columns(style).dropLast() + [ViewColumn(title: "LINK")])
        (peers.columns[0].title, peers.columns[1].title) = ("lag from", "NOW")
        for (reader, writer) in reading.directions where reader == index && node.isAnswering {
            let link = reading.link(reader: reader, writer: writer)
            let peaks = span.peaks(periods(index), columns: min(max(style.width - 48, 8), 30)) {
                $0.behindMilliseconds[reading.nodes[writer].id ?? 0]
            }
            let now = link.lagMilliseconds ?? link.silentMilliseconds
            let ages = [now, (peaks + [now]).compactMap { $0 }.max()].map {
                ViewCell($0.map(ViewNumber.duration(milliseconds:)) ?? style.none)
            }
            let cut = link.silentMilliseconds.map {
                "cut " + ViewNumber.time(unixMilliseconds: unixMilliseconds - $0, now: unixMilliseconds)
            }
            peers.rows.append([
                ViewCell(reading.nodes[writer].label), ages[0], ViewBars.sparkline(peaks, mostMin: 100, style), ages[1],
                ViewCell(cut ?? link.state.word, link.state == .up ? .dim : .warning),
            ])
        }
        var figures = ViewTable(span.columns(style))
        if isOpened || peers.rows.isEmpty {
            figures.rows = span.rows(periods(index), of: node, columns: min(style.width - 46, 120), style).map(\.cells)
        }
        return [ViewLine(facts(of: node))].wrapped(style)
            + [peers, figures].filter { !$0.rows.isEmpty }.map { $0.lines(style) }.joined(separator: [.empty])
    }

    private func facts(of node: NodeReading) -> String {
        guard !node.condition.isSilent else { return node.label + " does not answer" }
        var facts = [node.version, "up " + ViewNumber.duration(seconds: node.uptimeSeconds)]
        if node.isAnswering {
            facts.append(
                node.undoReachSeconds.map { "undo reaches back " + ViewNumber.duration(seconds: $0) } ?? "no undo")
        }
        if node.number("maxmemory") > 0 {
            facts.append(ViewNumber.share(node.usedBytes, of: node.number("maxmemory")) + " of maxmemory")
        }
        let reads = node.number("keyspace_hits") &+ node.number("keyspace_misses")
        if reads > 0 { facts.append(ViewNumber.share(node.number("keyspace_hits"), of: reads) + " hits") }
        if node.number("blocked_clients") > 0 { facts.append("\(node.number("blocked_clients")) blocked") }
        return "\(node.label): " + facts.joined(separator: ", ")
    }

    private func digestCell(_ index: Int, _ style: ViewStyle) -> ViewCell {
        guard let digest, index < digest.byNode.count, let own = digest.byNode[index] else {
            return ViewCell("")
        }
        var parts: [String] = []
        if own.diverged > 0 { parts.append("\(own.diverged)" + style.sign("≠", "!")) }
        if own.inFlight > 0 { parts.append("\(own.inFlight)~") }
        if parts.isEmpty { return ViewCell("=", .dim) }
        return ViewCell(parts.joined(separator: " "), own.diverged > 0 ? .bad : .warning)
    }

    /// How many keys were ever repaired on the node, and how long ago the last were, if that was seen.
    private func repairCell(_ index: Int, _ style: ViewStyle) -> ViewCell {
        let node = reading.nodes[index]
        guard node.isAnswering else { return ViewCell("") }
        let total = ViewNumber.count(node.keysRepaired)
        guard index < repairs.count, let repair = repairs[index] else { return ViewCell(total) }
        return ViewCell("\(total) (\(ViewNumber.duration(milliseconds: repair.ageMilliseconds)) ago)", .good)
    }

    // MARK: Document

    var json: JSONValue {
        .view(
            "top",
            [
                "unix_ms": .integer(unixMilliseconds), "whole": .boolean(reading.isWhole),
                "sentences": .list(sentences(hasKeys: false).map { .text($0.text) }),
                "diverged_keys": .list(divergedKeys.map { .bytes($0.name) }), "pane": list?.json ?? .null,
                "nodes": .list(reading.nodes.indices.map(document)), "links": ViewLag.links(reading),
                "partitions": digest.map {
                    [
                        "equal": .number(Slots.partitionCount - $0.inFlight - $0.diverged),
                        "in_flight": .number($0.inFlight), "diverged": .number($0.diverged),
                        "age_ms": .integer($0.ageMilliseconds),
                    ]
                } ?? .null,
            ])
    }

    private func document(_ index: Int) -> JSONValue {
        let node = reading.nodes[index]
        let isKnown = !node.condition.isSilent
        func number(_ value: Int64) -> JSONValue { isKnown ? .integer(value) : .null }
        let own = digest.flatMap { index < $0.byNode.count ? $0.byNode[index] : nil }
        return .node(
            node,
            [
                "lag_ms": .number(isAway(index) ? nil : lag(index)),
                "silent_ms": .number(isAway(index) ? lag(index) : nil),
                "operations_per_second": number(rate(index)),
                "peer_frames_per_second": .number(isKnown ? periods(index).last?.peerFramesPerSecond : nil),
                "undo_reach_seconds": .number(isKnown ? node.undoReachSeconds : nil),
                "queue_bytes": number(queueBytes(index)), "keys": number(node.keys),
                "used_bytes": number(node.usedBytes),
                "clock_offset_ms": node.clockOffsetMilliseconds.map { .number($0) } ?? .null,
                "keys_repaired": number(node.keysRepaired), "stable_ms": number(node.stableMilliseconds),
                "partitions_in_flight": own.map { .number($0.inFlight) } ?? .null,
                "partitions_diverged": own.map { .number($0.diverged) } ?? .null,
            ])
    }
}
