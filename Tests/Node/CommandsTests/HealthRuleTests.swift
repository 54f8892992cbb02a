/// The parts of the health report that need a long time or a hostile peer.
import A2AdminCommands
import A2Base
import A2Health
import Testing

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
            for minute in 0...20 { forecast.note(free: free(minute), nowMilliseconds: Int64(minute) * 60_000) }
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
                forecast.note(free: 10_000 - used(max(second - 100, 0)), nowMilliseconds: Int64(second) * 1000)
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
        let lagging = [report("us", "replication-lag", about: "ap"), report("eu", "link-flapping", about: "ap")]
        #expect(blamed(lagging + [NodeHealth(name: "ap")]).first == "network-of-node ap")
        #expect(blamed(lagging + [report("ap", .diskSlow)]).first == "disk-slow ap")
        #expect(blamed(lagging + [report("ap", "catching-up")]).first == "catching-up ap")
        let stalled = ["us", "eu"].map { report($0, "node-stalled", about: "ap") }
        #expect(blamed(stalled + [report("ap", "catching-up")]).first == "network-of-node ap")
        #expect(blamed([lagging[0], NodeHealth(name: "eu"), NodeHealth(name: "ap")]) == ["replication-lag us"])
    }

    @Test("A finding keeps its start, waits for its delay, and lingers") func timing() {
        var history = FindingHistory()
        func update(at seconds: Int64, holds: Bool) -> [String] {
            let rules: [(Finding.Code, FindingHistory.Timing)] = [
                ("late", .after(seconds: 2)), ("event", .lingering(seconds: 5)),
            ]
            var observed = rules.map { (finding($0, on: "eu"), $1) }
            for index in observed.indices { observed[index].0.sinceUnixMilliseconds = seconds }
            let now = seconds * 1000
            return history.update(holds ? observed : [], nowMilliseconds: now, unixMilliseconds: now).map {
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
