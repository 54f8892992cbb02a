/// The node table of `:top`, and its JSON.
import A2Base
import A2Health
import A2RESPClient

extension ViewTop {
    private func isAway(_ node: Int) -> Bool {
        reading.nodes[node].condition.isSilent || reading.nodes[node].isCutOff
    }

    /// The node's largest lag behind another node or, if it is down or cut off, how long it has been silent; nil if
    /// unknown. A silent node does not count towards the lag of the others.
    private func lag(_ node: Int) -> Int64? {
        if isAway(node) { return reading.silentMilliseconds(of: node) }
        return reading.nodes.indices.compactMap { reading.link(reader: node, writer: $0).lagMilliseconds }.max()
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
        load(node).map { Int64($0.commandsPerSecond.rounded()) } ?? reading.nodes[node].operationsPerSecond
    }

    /// The latencies of the last seconds or, before the second reading, since the node started.
    func latency(_ node: Int) -> LatencyHistogram {
        load(node)?.latency ?? LatencyHistogram(reading.nodes[node].information["a2_application_latency_ns"] ?? "")
    }

    private func differing(_ node: Int) -> Int {
        guard let digest, node < digest.byNode.count, let own = digest.byNode[node] else { return 0 }
        return own.diverged * 1000 + own.inFlight
    }

    /// The indices of the nodes in the chosen sort order: the worst first, and by name where two are alike.
    var nodeOrder: [Int] {
        func key(_ node: Int) -> Int64 {
            switch choices.sort {
            case .name: 0
            case .state:
                reading.nodes[node].condition.isSilent
                    ? 3
                    : reading.nodes[node].isCutOff
                        ? 2 : reading.nodes[node].findings.contains(where: \.isProblem) ? 1 : 0
            case .lag: lag(node) ?? -1
            case .operations: rate(node)
            case .latency: latency(node).nanoseconds(percentile: 99) ?? -1
            case .queue: queueBytes(node)
            case .digest: Int64(differing(node))
            }
        }
        let keys = reading.nodes.indices.map(key)
        let ids = reading.nodes.map(\.id)
        let labels = reading.nodes.map(\.label)
        return reading.nodes.indices.sorted { left, right in
            if keys[left] != keys[right] { return keys[left] > keys[right] }
            return (ids[left] ?? 256, labels[left], left) < (ids[right] ?? 256, labels[right], right)
        }
    }

    func nodeTable(_ style: ViewStyle) -> ViewTable {
        func number(_ title: String, rank: Int) -> ViewColumn { ViewColumn(title: title, isRight: true, rank: rank) }
        var table = ViewTable([
            ViewColumn(title: "NODE"), ViewColumn(title: "STATE", isWhole: true), number("CMDS/S", rank: 1),
            ViewColumn(title: "LAST " + span.title.uppercased(), rank: 7), number("P50", rank: 9),
            number("P99", rank: 3),
            number("ERRORS/S", rank: 4), number("LAG", rank: 0), number("MEMORY", rank: 2),
            number("DISK FREE", rank: 5),
            number("KEYS", rank: 6), number("CLIENTS", rank: 10), ViewColumn(title: "DATA", isWhole: true, rank: 8),
            number("PEER WRITES/S", rank: 11), number("UNSENT", rank: 12), number("CLOCK SKEW", rank: 13),
            number("IN TIER", rank: 4), number("OLDEST WAIT", rank: 1),
        ])
        table.rows = nodeOrder.map { row($0, style) }
        table.hidesEmptyColumns = true
        return table
    }

    private func row(_ index: Int, _ style: ViewStyle) -> [ViewCell] {
        let node = reading.nodes[index]
        let none = ViewCell("")
        let load = load(index)
        var state = node.stateCell
        // A healthy state is dimmed, because green is reserved for a recovery.
        if state.tone == .good { state.tone = .dim }
        if state.tone == .bad { state.text = state.text.uppercased() }
        let peaks = style.width < 100 ? [] : span.peaks(periods(index), columns: 12) { $0.commandsPerSecond }
        let name = ViewCell(node.fullName, .strong)
        let sparkline = ViewBars.sparkline(peaks, style)
        guard !node.condition.isSilent else {
            return [name, state, ViewCell(style.none), sparkline, none, none, none, lagCell(index, style)]
        }
        let latency = latency(index)
        func percentile(_ percent: Double) -> ViewCell {
            let text = latency.nanoseconds(percentile: percent).map { ViewNumber.duration(nanoseconds: $0, style) }
            return text.map { ViewCell($0) } ?? (node.isAnswering ? ViewCell(style.none, .dim) : none)
        }
        let errors = load.map {
            ViewCell(ViewNumber.rate($0.errorsPerSecond), $0.errorsPerSecond > 0 ? .warning : .dim)
        }
        let queue = queueBytes(index)
        let isQueueLong = node.windowCapacityBytes > 0 && queue > node.windowCapacityBytes / 2
        let limit = node.number("maxmemory")
        let memory =
            ViewNumber.bytes(node.usedBytes) + (limit > 0 ? " (\(ViewNumber.percent(node.usedBytes, of: limit)))" : "")
        return [
            name, state, ViewCell(ViewNumber.count(rate(index))), sparkline, percentile(50), percentile(99),
            errors ?? ViewCell(style.none, .dim), lagCell(index, style),
            ViewCell(memory, node.isMemoryNearlyFull ? .warning : .plain),
            node.disk.map { ViewCell(ViewNumber.bytes($0.freeBytes), $0.isLow ? .bad : .plain) } ?? none,
            ViewCell(ViewNumber.count(node.keys)), ViewCell(ViewNumber.count(node.clients)), digestCell(index),
            node.peers.isEmpty
                ? none : ViewCell(load.map { ViewNumber.count(Int64($0.peerWritesPerSecond)) } ?? style.none),
            node.peers.isEmpty ? none : ViewCell(ViewNumber.bytes(queue), isQueueLong ? .bad : .plain),
            node.clockOffsetMilliseconds.map { ViewNumber.offset(milliseconds: $0) } ?? none,
            node.hasTier
                ? ViewCell(ViewNumber.bytes(node.number("a2_tier_bytes")), node.isTierLow ? .warning : .plain) : none,
            waitCell(node),
        ]
    }

    private func digestCell(_ index: Int) -> ViewCell {
        guard let digest, index < digest.byNode.count, let own = digest.byNode[index] else { return ViewCell("") }
        return own.diverged > 0 ? ViewCell("DIVERGED", .bad) : ViewCell(own.inFlight > 0 ? "in flight" : "equal", .dim)
    }

    /// The age and cause of the node's oldest waiting request; empty below 500 ms. It reveals a node that completes no
    /// requests, and so has no latency percentiles.
    private func waitCell(_ node: NodeReading) -> ViewCell {
        let oldest = node.number("a2_oldest_wait_ms")
        guard oldest >= 500 else { return ViewCell("") }
        let cause = node.information["a2_oldest_wait_cause"] ?? ""
        return ViewCell(ViewNumber.duration(milliseconds: oldest) + " " + cause, .warning)
    }

    // MARK: Document

    var json: JSONValue {
        .view(
            "top",
            [
                "unix_ms": .integer(unixMilliseconds), "whole": .boolean(reading.isWhole),
                "sentences": .list(sentences(hasKeys: false).map { .text($0.text) }),
                "findings": .list(reading.findings.map(\.json)), "remarks": .list(reading.health.remarks.map(\.json)),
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
                "peer_frames_per_second": .number(load(index).map { Int64($0.peerWritesPerSecond) }),
                "errors_per_second": .optional(load(index)?.errorsPerSecond),
                "p50_ns": .number(isKnown ? latency(index).nanoseconds(percentile: 50) : nil),
                "p99_ns": .number(isKnown ? latency(index).nanoseconds(percentile: 99) : nil),
                "oldest_wait_ms": number(node.number("a2_oldest_wait_ms")),
                "maxmemory_bytes": number(node.number("maxmemory")),
                "tier_bytes": node.hasTier ? number(node.number("a2_tier_bytes")) : .null,
                "disk_free_bytes": .number(isKnown ? node.disk?.freeBytes : nil),
                "disk_total_bytes": .number(isKnown ? node.disk?.totalBytes : nil),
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

extension ViewNumber {
    /// A clock's offset from the console's, highlighted only above the network's measurement error.
    fileprivate static func offset(milliseconds: Double) -> ViewCell {
        let magnitude = milliseconds.magnitude
        let tone: ViewTone = magnitude >= 1000 ? .bad : magnitude >= 100 ? .warning : .plain
        let sign = milliseconds < 0 ? "-" : "+"
        if magnitude < 10 { return ViewCell(sign + String(fixed: magnitude, decimals: 1) + " ms", tone) }
        return ViewCell(sign + duration(milliseconds: Int64(magnitude.rounded())), tone)
    }
}
