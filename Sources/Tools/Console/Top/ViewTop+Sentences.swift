/// The alerts at the top of `:top`: the findings of the nodes, and what the console itself has seen.
import A2Health

extension ViewTop {
    /// The alerts, the worst first; empty if all is well. `hasKeys` means that the screen is interactive, so that an
    /// alert may suggest a key to press.
    func sentences(hasKeys: Bool) -> [ViewCell] {
        let findings = reading.findings
        let incidents = Incident.all(in: findings)
        func cells(_ incidents: [Incident]) -> [ViewCell] {
            incidents.flatMap { $0.sentences(nowUnixMilliseconds: unixMilliseconds) }
        }
        let reported = findings.filter { $0.code == .nodeUnreachable }.map(\.subject)
        var found = reading.nodes.indices.filter { !reported.contains(reading.nodes[$0].label) }.compactMap(absence)
        found += cells(incidents.filter(\.isProblem))
        found += divergence(advice: "a majority, if any, repairs it, or \(hasKeys ? "press r" : "run @all A2.SYNC")")
        found += reading.unaddressedRemarks.flatMap(\.cells)
        return found + cells(incidents.filter { !$0.isProblem }) + reading.loadRemarks.map { ViewCell($0, .dim) }
    }

    func marked(_ sentences: [ViewCell]) -> [ViewLine] {
        sentences.map { ViewLine(($0.tone == .plain || $0.tone == .dim ? "~ " : "! ") + $0.text, $0.tone) }
    }

    private func absence(of place: Int) -> ViewCell? {
        let node = reading.nodes[place]
        guard case .silent(let reason) = node.condition else { return nil }
        let name = node.labelWithAddress
        if node.isRefusing || reason.contains("max number of clients") {
            return ViewCell("\(name) refuses this console: \(reason)", .bad)
        }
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
        if node.isUnresponsive {
            return ViewCell("\(name) has not answered\(since); " + ClusterReading.unresponsiveAdvice, .bad)
        }
        let step = "; start it again or, if its machine is lost, see a2 help replace"
        return ViewCell(
            "\(name) is down\(since): \(reason)" + (node.id == nil || reading.answering.isEmpty ? "" : step), .bad)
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

    /// For the corner of the screen: "1 cut off, 1 diverged", "all well".
    func verdict(_ sentences: [ViewCell]) -> ViewCell {
        let counts = [
            (
                reading.nodes.count {
                    $0.condition.isSilent && !$0.isRefusing && !$0.isOutOfReach && !$0.isUnresponsive
                }, "down"
            ),
            (reading.nodes.count { $0.isUnresponsive && !$0.isOutOfReach }, "silent"),
            (reading.nodes.count(where: \.isOutOfReach), "unreachable"),
            (reading.nodes.count(where: \.isCutOff), "isolated"),
            (digest?.diverged ?? 0, "diverged"),
        ]
        let bad = counts.filter { $0.0 > 0 }.map { "\($0.0) \($0.1)" }
        if !bad.isEmpty { return ViewCell(bad.joined(separator: ", "), .bad) }
        for (tone, noun) in [(ViewTone.bad, "critical problem"), (.warning, "warning"), (.plain, "notice")] {
            let count = sentences.count { $0.tone == tone }
            if count > 0 { return ViewCell(ViewNumber.count(count, noun), tone) }
        }
        guard reading.answering.count > 1 else { return ViewCell("all well", .dim) }
        guard let digest else { return ViewCell("comparing", .dim) }
        // Shows the age of an old comparison, because large data sets are compared less often.
        let age =
            digest.ageMilliseconds < 10_000
            ? "" : " (compared \(ViewNumber.duration(seconds: digest.ageMilliseconds / 1000)) ago)"
        let equal = reading.nodes.contains(where: \.condition.isForeign) ? "a2 nodes equal" : "all equal"
        return ViewCell("all well, " + (digest.inFlight > 0 ? "writes in flight" : equal) + age, .dim)
    }
}
