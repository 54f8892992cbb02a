/// The parts of the health report that need a long time or a hostile peer.
import A2AdminCommands
import A2Base
import Testing

@testable import A2Health
@testable import A2NodeParts
@testable import A2NodeState

@Suite struct HealthRuleTests {
    private func finding(_ code: Finding.Code, on node: String, about subject: String = "") -> Finding {
        var finding = Finding(code, .warning, node: node, evidence: "evidence", nextStep: ClusterHealth.linkAdvice)
        finding.subject = subject
        finding.isShared = code == .nodeUnreachable
        return finding
    }

    private func report(_ name: String, _ code: Finding.Code, about subject: String = "") -> NodeHealth {
        var report = NodeHealth(name: name)
        report.findings = [finding(code, on: name, about: subject)]
        return report
    }

    @Test("No two rules have one code") func codes() {
        #expect(Set(FindingRule.all.map(\.code)).count == FindingRule.all.count)
    }

    @Test("Only steady growth gives a forecast") func forecast() {
        func minutesLeft(_ free: (Int) -> Int) -> Int64? {
            var forecast = Forecast(of: .memory)
            for minute in 0...20 {
                forecast.note(free: free(minute), now: MonotonicTime(milliseconds: Int64(minute) * 60_000))
            }
            return forecast.shortage.map { $0.leftMilliseconds / 60_000 }
        }
        #expect(minutesLeft { 1000 - 10 * $0 } == 80)
        #expect(minutesLeft { 1_000_000 - 10 * $0 } == nil)
        #expect(minutesLeft { $0 < 15 ? 1000 : 100 } == nil)
        #expect(minutesLeft { 1000 - 300 * ($0 % 3) } == nil)
    }

    @Test("A fast leak gives a forecast within 15 seconds, and a burst gives none") func fastForecast() {
        func firstSecond(of resource: Forecast.Resource, _ used: (Int) -> Int) -> Int? {
            var forecast = Forecast(of: resource)
            return (0..<200).first { second in
                forecast.note(
                    free: 10_000 - used(max(second - 100, 0)), now: MonotonicTime(milliseconds: Int64(second) * 1000))
                return forecast.shortage != nil
            }
        }
        #expect(100...115 ~= firstSecond(of: .memory) { 100 * $0 } ?? 0)
        #expect(100...115 ~= firstSecond(of: .connections) { 10 * $0 } ?? 0)
        #expect(firstSecond(of: .memory) { 1000 * min($0, 5) } == nil)
        #expect(firstSecond(of: .connections) { 50 * ($0 % 7) } == nil)
    }

    @Test("The node at which all bad links end is blamed, unless it has another cause") func commonEnd() {
        func blamed(_ reports: [NodeHealth]) -> [String] {
            ClusterHealth(answers: reports.map { [$0] }).findings.map { "\($0.code) \($0.place)" }
        }
        var closed = report("eu", "peer-port-closed", about: "us")
        closed.findings.append(finding("peer-port-closed", on: "eu", about: "ap"))
        #expect(blamed([closed, NodeHealth(name: "us"), NodeHealth(name: "ap")]) == ["network-of-node eu"])
        let behindNAT = ["us", "ap"].map { report($0, "peer-port-closed", about: "eu") }
        #expect(blamed(behindNAT + [NodeHealth(name: "eu")]) == ["peer-port-closed ap, us"])
        let lagging = [report("us", "replication-lag", about: "ap"), report("eu", .replicationLag, about: "ap")]
        #expect(blamed(lagging + [NodeHealth(name: "ap")]).first == "network-of-node ap")
        #expect(blamed(lagging + [report("ap", .diskSlow)]).first == "disk-slow ap")
        #expect(blamed(lagging + [report("ap", "catching-up")]).first == "catching-up ap")
        let stalled = ["us", "eu"].map { report($0, "node-stalled", about: "ap") }
        #expect(blamed(stalled + [report("ap", "catching-up")]).first == "network-of-node ap")
        #expect(blamed([lagging[0], NodeHealth(name: "eu"), NodeHealth(name: "ap")]) == ["replication-lag us"])
    }

    @Test("A symptom needs a sharp and lasting change, against the own normal or else that of the others")
    func symptoms() {
        func raised(_ measure: Symptom.Measure, seconds: Int = 120, elsewhere: Double? = nil, _ value: (Int) -> Double?)
            -> ClosedRange<Int>?
        {
            var symptom = Symptom(of: measure)
            let found = (0..<seconds).filter { second in
                symptom.note(
                    Symptom.Reading(value(second), elsewhere: elsewhere),
                    now: MonotonicTime(milliseconds: Int64(second) * 1000))
                return symptom.change != nil
            }
            return found.first.map { $0...found[found.count - 1] }
        }
        let wait = Symptom.Measure.wait(isRemote: false)
        #expect(raised(wait) { 30..<90 ~= $0 ? 80 : 1 } == 35...92)
        #expect(raised(.lag(behind: Replica(node: 2))) { $0 < 20 ? 60 : 1500 } == 25...119)
        // A burst, a pause in every fifth second, a change below the floor, and a load that doubles.
        #expect(raised(wait) { 30..<33 ~= $0 ? 900 : 1 } == nil)
        #expect(raised(wait) { $0 % 5 == 0 ? 300 : 1 } == nil)
        #expect(raised(wait) { $0 < 30 ? 0.1 : 10 } == nil)
        #expect(raised(wait, seconds: 300) { 40 + Double($0) / 7 } == nil)
        // A node that starts slow, and one with a client every other second.
        #expect(raised(wait) { _ in 80 } == nil)
        #expect(raised(wait, elsewhere: 1) { _ in 80 } == 3...119)
        #expect(raised(wait) { _ in 600 } == 3...119)
        #expect(raised(wait) { $0 % 2 == 1 ? nil : $0 < 30 ? 1 : 80 } == 36...119)
        // After an hour a change is the new normal, unless it is bad by itself.
        #expect(3600..<3700 ~= raised(wait, seconds: 4000) { $0 < 30 ? 1 : 80 }?.upperBound ?? 0)
        #expect(raised(wait, seconds: 4000) { $0 < 30 ? 1 : 600 }?.upperBound == 3999)
    }

    @Test("One incident is one entry, and an unrelated problem keeps its own") func incidents() {
        func entries(_ found: [(node: String, code: Finding.Code, subject: String)]) -> [String] {
            let reports = Dictionary(grouping: found, by: \.node).map { name, own in
                var report = NodeHealth(name: name)
                report.findings = own.map { finding($0.code, on: name, about: $0.subject) }
                for index in own.indices {
                    report.findings[index].evidence = name
                    report.findings[index].nextStep = "\(own[index].code) \(own[index].subject)"
                }
                return [report]
            }
            return ClusterHealth(answers: reports).incidents.map { incident in
                ([incident.cause] + incident.effects).map { "\($0.code) \($0.place)" }.joined(separator: "; ")
            }
        }
        let full = ["eu", "us"].flatMap { [($0, Finding.Code.commandsFailing, "OOM"), ($0, .memoryFull, "")] }
        #expect(
            entries(full + [("ap", .runningOut, "memory"), ("ap", .commandsFailing, "WRONGTYPE")]) == [
                "memory-full eu, us; running-out ap; commands-failing eu, us", "commands-failing ap",
            ])
        #expect(
            entries([
                ("ap", .replicationLag, "us"), ("eu", .replicationLag, "us"), ("us", .clientsWaiting, "cpu"),
                ("us", .cpuStarved, ""), ("eu", .clientsWaiting, "pause"),
            ]) == ["cpu-starved us; replication-lag ap, eu; clients-waiting us", "clients-waiting eu"])
        #expect(
            entries([("eu", .keysUnavailable, "s"), ("eu", .nodeUnreachable, "us"), ("eu", .nodeUnreachable, "ap")])
                .count == 1)
    }

    @Test("The table of causes has no cycle, so that every finding is listed once") func allAtOnce() {
        let subjects = ["", "us", "memory", "disk", "cpu", "other-node", "OOM", "NOQUORUM", "cluster", "maxmemory"]
        var all = NodeHealth(name: "eu")
        all.findings = FindingRule.all.flatMap { rule in subjects.map { finding(rule.code, on: "eu", about: $0) } }
        func depth(_ finding: Finding, below: Int) -> Int {
            let causes = finding.possibleCauses.compactMap { cause in
                all.findings.first { $0.code == cause.code && cause.subjects?.contains($0.subject) != false }
            }
            return below > 16 ? below : causes.map { depth($0, below: below + 1) }.max() ?? below
        }
        #expect(all.findings.allSatisfy { depth($0, below: 0) < 16 })
        #expect(all.findings.groupedByCause().count == all.findings.count)
    }

    @Test("The codes of release 0.12 lead to rules, and its reports are translated") func formerCodes() {
        #expect(FindingRule.all.allSatisfy { $0.code.successor == nil })
        let read = report("eu", "merge-stalled").encoded.withView(NodeHealth.init(decoding:))?.findings.first
        #expect(read?.code == .memoryFull && read?.stopsWrites == false)
    }

    @Test("A finding keeps its start, waits for its delay, and lingers") func timing() {
        var history = FindingHistory()
        func update(at seconds: Int64, holds: Bool) -> [String] {
            let rules: [(Finding.Code, FindingHistory.Timing)] = [
                ("late", .after(seconds: 2)), ("event", .lingering(seconds: 5)),
            ]
            var observed = rules.map { (finding($0, on: "eu"), $1) }
            for index in observed.indices { observed[index].0.sinceUnixMilliseconds = seconds }
            let now = MonotonicTime(milliseconds: seconds * 1000)
            return history.update(holds ? observed : [], now: now, unixMilliseconds: seconds * 1000).map {
                "\($0.code) \($0.sinceUnixMilliseconds)"
            }
        }
        #expect(update(at: 1, holds: true) == ["event 1"])
        #expect(update(at: 3, holds: true) == ["late 1", "event 1"])
        #expect(update(at: 7, holds: false) == ["event 1"])
        #expect(update(at: 8, holds: false) == [])
    }

    @Test("A problem that several nodes see is listed once, and a node's own report replaces a relayed one")
    func combining() {
        let majority = ["eu", "us"].map { report($0, .nodeUnreachable, about: "ap") }
        #expect(ClusterHealth(answers: [majority]).findings.map(\.nodes) == [["eu", "us"]])
        #expect(ClusterHealth(answers: [majority, [report("ap", .isolated)]]).findings.map(\.code) == [.isolated])
        let pair = [[majority[0]], [report("ap", .nodeUnreachable, about: "eu")]]
        #expect(ClusterHealth(answers: pair).findings.map(\.code) == [.linkDown])
        #expect(ClusterHealth(answers: [majority, [NodeHealth(name: "us")]]).findings.map(\.nodes) == [["eu"]])
    }

    @Test("A report survives the link, and damaged bytes cause no trap") func bytes() {
        var sent = report("eu", .nodeUnreachable, about: "ap")
        sent.findings[0].key = [0, 255]
        sent.settings = ["fsync": "always"]
        sent.figures = ["clients": .min]
        let bytes = sent.encoded
        #expect(bytes.withView(NodeHealth.init(decoding:)) == sent)
        for index in bytes.indices {
            #expect(Array(bytes[..<index]).withView(NodeHealth.init(decoding:)) == nil)
            var damaged = bytes
            damaged.replaceSubrange(index...index, with: repeatElement(255, count: 9) + [1])
            #expect((damaged.withView(NodeHealth.init(decoding:))?.unixMilliseconds ?? 0) >= 0)
        }
    }
}
