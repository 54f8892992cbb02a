/// The alerts at the top of `:top`: the node, its problem, since when, the cause and the remedy.
extension ViewTop {
    /// The worst first; empty if all is well. `hasKeys`: the screen is interactive.
    func sentences(hasKeys: Bool) -> [ViewCell] {
        var found = reading.nodes.indices.compactMap(absence)
        for cut in reading.cuts {
            let step =
                remedy(for: cut) ?? "both sides accept writes and merge them later; check the network between them"
            found += cut.line(reading).cells.map { ViewCell("\($0.text); \(step)", $0.tone) }
        }
        found += reading.keyspaces.compactMap(\.alert) + reading.placementAlerts
        found += divergence(advice: "the next comparison repairs it, or \(hasKeys ? "press r" : "run @all A2.SYNC")")
        if let node = reading.nodes.first(where: { !$0.condition.isSilent && $0.information["cluster_state"] == "fail" }
        ) {
            found.append(
                ViewCell(
                    "the cluster is down, says \(node.label): \(node.number("cluster_slots_ok")) of 16384 slots are served",
                    .bad))
        }
        for (place, node) in reading.nodes.enumerated() where !node.condition.isSilent {
            found += troubles(of: place, memoryAdvice: "; \(hasKeys ? "press 3" : "run :memory") to see what fills it")
                .map {
                    ViewCell("\(node.label) \($0)", .warning)
                }
        }
        guard !reading.unaddressed.isEmpty else { return found }
        return found + reading.remarks.suffix(reading.unaddressed.count).flatMap(\.cells)
    }

    private func absence(of place: Int) -> ViewCell? {
        let node = reading.nodes[place]
        guard case .silent(let reason) = node.condition else { return nil }
        let name = node.labelWithAddress
        if node.isRefusing { return ViewCell("\(name) refuses this console: \(reason)", .bad) }
        if reading.nodes.contains(where: { $0.isLinked(with: node.id) }) {
            return ViewCell("\(name) has links with its peers, but is not reachable from here: \(reason)", .warning)
        }
        let silence =
            reading.silentMilliseconds(of: place)
            ?? periods(place).last.map { unixMilliseconds - $0.unixMilliseconds.upperBound }
        let since = silence.map { " for " + ViewNumber.duration(milliseconds: $0) } ?? ""
        if node.isOutOfReach {
            let text = "\(name) has had no link with its peers\(since), and is not reachable from here"
            return ViewCell(text + "; check its machine and the network: it may still be serving clients", .bad)
        }
        let step = "; start it again or, if its machine is lost, run a2 cluster replace \(node.label)"
        return ViewCell(
            "\(name) is down\(since): \(reason)" + (node.id == nil || reading.answering.isEmpty ? "" : step), .bad)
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
        let limit = node.number("maxmemory")
        let isNearlyFull = node.isMemoryNearlyFull
        if !node.writeGate.isEmpty {
            found.append("rejects writes: \(node.writeGate)" + (isNearlyFull ? memoryAdvice : ""))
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
        if node.number("strong_keyspaces_disk_full") > 0 {
            found.append("cannot vote in strong keyspaces because its disk is full; free some space")
        } else if let warning = node.diskWarning, node.writeGate.isEmpty {
            found.append(warning)
        }
        if node.number("a2_disk_slow") == 1 { found.append("delays writes because its disk is slow; check the disk") }
        if node.information["loading"] == "1" { found.append("is loading its data") }
        if node.information["rdb_last_bgsave_status"] == "err" { found.append("could not write its last snapshot") }
        if node.information["aof_last_write_status"] == "err" {
            found.append("cannot write to its disk; free some space")
        }
        guard node.peers.contains(where: { $0.incoming == "syncing" || $0.lagMilliseconds ?? 0 >= 1000 }) else {
            return found
        }
        let links = reading.nodes.indices.map {
            (name: reading.nodes[$0].label, link: reading.link(reader: place, writer: $0))
        }
        let syncing = links.filter { $0.link.state == .impaired("syncing") }
        if !syncing.isEmpty { found.append("is catching up with " + ViewNumber.list(syncing.map(\.name))) }
        let late = links.filter { $0.link.lagMilliseconds ?? 0 >= 1000 }
        if let lag = late.compactMap(\.link.lagMilliseconds).max() {
            found.append(
                "is \(ViewNumber.duration(milliseconds: lag)) behind \(ViewNumber.list(late.map(\.name))); "
                    + "check its load and the network")
        }
        return found
    }

    /// For the corner of the screen: "1 cut off, 1 diverged", "all well".
    func verdict(_ sentences: [ViewCell]) -> ViewCell {
        let counts = [
            (reading.nodes.count { $0.condition.isSilent && !$0.isRefusing && !$0.isOutOfReach }, "down"),
            (reading.nodes.count(where: \.isOutOfReach), "unreachable"),
            (reading.nodes.count(where: \.isCutOff), "cut off"),
            (digest?.diverged ?? 0, "diverged"),
        ]
        let bad = counts.filter { $0.0 > 0 }.map { "\($0.0) \($0.1)" }
        if !bad.isEmpty { return ViewCell(bad.joined(separator: ", "), .bad) }
        if !sentences.isEmpty { return ViewCell(ViewNumber.count(sentences.count, "warning"), .warning) }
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
