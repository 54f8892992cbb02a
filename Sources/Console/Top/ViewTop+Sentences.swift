/// The alerts at the top of `:top`: the node, its problem, since when, the cause and the remedy.
extension ViewTop {
    /// The worst first; empty if all is well. `hasKeys`: the screen is interactive.
    func sentences(hasKeys: Bool) -> [ViewCell] {
        let events = hasKeys ? "press 7 for events" : ":events shows more"
        var found = reading.nodes.indices.compactMap { absence(of: $0, advice: events) }
        for cut in reading.cuts {
            found += cut.line(reading).cells.map { ViewCell("\($0.text); \(remedy(for: cut) ?? events)", $0.tone) }
        }
        found += divergence(advice: "the next comparison repairs it, or \(hasKeys ? "r" : "@all A2.SYNC") now")
        if let node = reading.nodes.first(where: { !$0.condition.isSilent && $0.information["cluster_state"] == "fail" }
        ) {
            found.append(
                ViewCell(
                    "the cluster is down, says \(node.label): \(node.number("cluster_slots_ok")) of 16384 slots are served",
                    .bad))
        }
        for (place, node) in reading.nodes.enumerated() where !node.condition.isSilent {
            found += troubles(of: place, memoryAdvice: "; \(hasKeys ? "3" : ":memory") shows what fills it").map {
                ViewCell("\(node.label) \($0)", .warning)
            }
        }
        return found + reading.remarks.suffix(reading.unaddressed.count).flatMap(\.cells)
    }

    private func absence(of place: Int, advice: String) -> ViewCell? {
        let node = reading.nodes[place]
        guard case .silent(let reason) = node.condition else { return nil }
        let name = node.label == node.address ? node.label : "\(node.label) (\(node.address))"
        if node.isRefusing { return ViewCell("\(name) refuses this console: \(reason)", .bad) }
        if reading.nodes.indices.contains(where: { reading.link(reader: $0, writer: place).state == .up }) {
            return ViewCell("\(name) has links with its peers, but does not answer this console: \(reason)", .warning)
        }
        let silence =
            reading.silentMilliseconds(of: place)
            ?? periods(place).last.map { unixMilliseconds - $0.unixMilliseconds.upperBound }
        let since = silence.map { " for " + ViewNumber.duration(milliseconds: $0) } ?? ""
        return ViewCell("\(name) is down\(since): \(reason)" + (reading.answering.isEmpty ? "" : "; " + advice), .bad)
    }

    /// The commands that restore links taken down by A2.LINK.
    private func remedy(for cut: ClusterCut) -> String? {
        let commands = cut.others.flatMap { [(cut.node, $0), ($0, cut.node)] }.compactMap { near, far in
            reading.nodes[near].peers.first {
                $0.id == reading.nodes[far].id && $0.reason?.hasPrefix("A2.LINK") == true
            }
            .map { "@\(reading.nodes[near].label) A2.LINK \($0.id) UP" }
        }
        return commands.isEmpty ? nil : "to end it: " + commands.joined(separator: ", ")
    }

    private func divergence(advice: String) -> [ViewCell] {
        guard let count = digest?.diverged, count > 0 else { return [] }
        guard !divergedKeys.isEmpty else {
            return [ViewCell("the nodes differ in \(ViewNumber.count(count, "partition")); \(advice)", .bad)]
        }
        let names = divergedKeys.prefix(3).map { ViewText.key($0.name) }.joined(separator: ", ")
        let verb = divergedKeys.count == 1 ? "differs" : divergedKeys.count > 3 ? "and more keys differ" : "differ"
        let nodes = Set(divergedKeys.flatMap(\.nodes)).sorted().joined(separator: ", ")
        return [ViewCell("\(names) \(verb) on \(nodes) after the same writes; \(advice)", .bad)]
    }

    private func troubles(of place: Int, memoryAdvice: String) -> [String] {
        let node = reading.nodes[place]
        var found: [String] = []
        let limit = node.information["maxmemory_policy"] == "noeviction" ? node.number("maxmemory") : 0
        let isNearlyFull = limit > 0 && node.usedBytes > limit / 10 * 9
        if !node.writeGate.isEmpty {
            found.append("takes no writes: \(node.writeGate)" + (isNearlyFull ? memoryAdvice : ""))
        } else if isNearlyFull {
            found.append("has used \(ViewNumber.share(node.usedBytes, of: limit)) of its maxmemory" + memoryAdvice)
        }
        if !node.evictionWarning.isEmpty { found.append("warns: " + node.evictionWarning) }
        if node.information["master_link_status"] == "down" {
            let seconds = node.number("master_link_down_since_seconds")
            let primary = ["master_host", "master_port"].compactMap { node.information[$0] }.joined(separator: ":")
            found.append(
                "has no link with its primary \(primary)"
                    + (seconds > 0 ? " for " + ViewNumber.duration(seconds: seconds) : ""))
        }
        if node.information["loading"] == "1" { found.append("is loading its data") }
        if node.information["rdb_last_bgsave_status"] == "err" { found.append("could not write its last snapshot") }
        if node.information["aof_last_write_status"] == "err" { found.append("cannot write to its disk") }
        for (writer, other) in reading.nodes.enumerated() {
            let link = reading.link(reader: place, writer: writer)
            if link.state == .impaired("syncing") { found.append("is catching up with \(other.label)") }
            if let lag = link.lagMilliseconds, lag >= 1000 {
                found.append("is \(ViewNumber.duration(milliseconds: lag)) behind \(other.label)")
            }
        }
        return found
    }

    /// For the corner of the screen: "1 cut off, 1 diverged", "all well".
    var verdict: ViewCell {
        let counts = [
            (reading.nodes.count { $0.condition.isSilent && !$0.isRefusing }, "down"),
            (reading.nodes.count(where: \.isCutOff), "cut off"),
            (digest?.diverged ?? 0, "diverged"),
        ]
        let bad = counts.filter { $0.0 > 0 }.map { "\($0.0) \($0.1)" }
        if !bad.isEmpty { return ViewCell(bad.joined(separator: ", "), .bad) }
        let count = sentences(hasKeys: true).count
        if count > 0 { return ViewCell(ViewNumber.count(count, "warning"), .warning) }
        guard reading.answering.count > 1 else { return ViewCell("all well", .dim) }
        guard let digest else { return ViewCell("comparing", .dim) }
        // Large data sets are compared less often.
        let age =
            digest.ageMilliseconds < 10_000
            ? "" : " (compared \(ViewNumber.duration(seconds: digest.ageMilliseconds / 1000)) ago)"
        let equal = reading.nodes.contains(where: \.condition.isForeign) ? "a2 nodes equal" : "all equal"
        return ViewCell("all well, " + (digest.inFlight > 0 ? "writes in flight" : equal) + age, .dim)
    }
}
