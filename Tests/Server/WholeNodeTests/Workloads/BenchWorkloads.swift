/// The clients and checkers of `a2 bench chaos` and `a2 bench linearizable`, which run here unchanged.
import A2Base
import A2Linearizability
import A2LoadGenerator
import A2RESP
import A2RESPClient

@testable import A2Bench

/// Writes of every type by a restricted user, of which none may be lost, doubled or torn.
final class LedgerWorkload: ClientWorkload {
    let cluster: SimulatedCluster
    private let board: ChaosBoard
    private var writes: [(key: LedgerKey, element: Int, request: Request)] = []

    private static let password = "password"

    init(on cluster: SimulatedCluster) {
        self.cluster = cluster
        board = ChaosBoard(hasMemoryFaults: cluster.fillsProcess)
        cluster.ask(cluster[1], "ACL SETUSER \(ChaosSlot.user) on >\(Self.password) ~\(LedgerKey.prefix)* +@all")
        for node in cluster.members { cluster.ask(node, "AUTH \(ChaosSlot.user) \(Self.password)") }
        cluster.pass(milliseconds: cluster.layout.fsync == "always" ? 0 : 1500)
    }

    func clients(at node: SimulatedNode) -> [() -> Void] {
        var endpoint = node.endpoint
        endpoint.password = Self.password
        let slot = ChaosSlot(index: node.id, region: node.region, peerPort: 0, administrator: endpoint)
        let client = ChaosClient(.ordinary, slot: slot, region: [], board, seed: cluster.newSeed())
        let judge = judgedClient(cluster.layout.crdtService, at: node)
        return [
            { [self] in
                let start = cluster.nowMilliseconds
                client.makeRandomCall()
                if let violation = board.ledger.withLock({ $0.violations.keys.first }) { cluster.fail(violation) }
                guard let call = client.lastCall else { return }
                // The client itself reports those errors that no fault causes, except where it expects them.
                let isExpected = ["WRONGTYPE", "ERR", "NOPERM"].contains(call.problem?.words[0])
                let problem = call.problem.map { JudgedClient.isOfFault($0) ? $0 : "no connection: \($0)" }
                judge.judge(call.commands, since: start, error: isExpected ? nil : problem)
                if let (key, element) = call.changed { writes.append((key, element, judge.lastRequest)) }
            }
        ]
    }

    func audit() {
        var ledger = board.ledger.withLock { $0 }
        cluster.expect(ledger.entries.values.contains { $0.values.contains(.present) }, "no write was acknowledged")
        guard let discrepancy = firstDiscrepancy(in: ledger) else { return }
        var excuse: Excuse?
        for (key, element, request) in writes where ledger.entries[key]?[element] != .refused {
            guard let found = cluster.guarantees.excuse(forLossOf: request) else { continue }
            excuse = found
            ledger.entries[key]?[element] = .unknown
        }
        if let unexcused = firstDiscrepancy(in: ledger) { return cluster.fail(unexcused) }
        cluster.require(excuse, for: discrepancy)
    }

    private func firstDiscrepancy(in ledger: ChaosLedger) -> String? {
        do { return try cluster.audit(of: ledger).accountForWrites().values.joined().min() } catch { return "\(error)" }
    }
}

/// Registers, counters, locks, queues and transfers in the strong keyspace.
final class LinearizableWorkload: ClientWorkload {
    let cluster: SimulatedCluster
    private var setup = CheckedClient.Setup(prefix: Layout.strongPrefix, hasVersions: true, recorder: HistoryRecorder())

    init(on cluster: SimulatedCluster) {
        self.cluster = cluster
        setup.hasMemoryFaults = cluster.layout.evictionPolicy != nil || cluster.fillsProcess
    }

    private func client(at node: SimulatedNode) -> CheckedClient {
        CheckedClient(number: node.id, target: LoadTarget(node.endpoint), setup, seed: cluster.newSeed())
    }

    func clients(at node: SimulatedNode) -> [() -> Void] {
        let client = client(at: node)
        let judge = judgedClient(.strong, at: node)
        return [
            { [self] in
                let start = cluster.nowMilliseconds
                client.makeRandomCall()
                let error = client.lastProblem.flatMap { JudgedClient.isOfFault($0) ? $0 : nil }
                // The longest call is a transaction of five commands.
                judge.judge(Array(repeating: ["A2.GET", Layout.strongPrefix], count: 5), since: start, error: error)
            }
        ]
    }

    func audit() {
        let reader = client(at: cluster.members[0])
        let objects = setup.recorder.contents.calls.keys.sorted { $0.name < $1.name }
        cluster.expect(!objects.isEmpty, "no strong command has run")
        for object in objects {
            cluster.wait { reader.call(.read, on: object) ? nil : "\(object.name) cannot be read" }
            let verdict = OrderSearch(object.kind, setup.recorder.contents.calls[object] ?? []).run()
            if case .linearizable = verdict { continue }
            cluster.fail("\(object.name) is not linearizable: \(verdict)")
        }
        if let reply = setup.recorder.contents.unexpected.keys.min() { cluster.fail("unexpected reply: \(reply)") }
    }
}

extension SimulatedCluster {
    fileprivate func audit(of ledger: ChaosLedger) -> ChaosAudit {
        let regions = layout.regions.indices.map { region in members.filter { $0.region == region }.map(\.id) }
        return ChaosAudit(regions: regions, ledger: ledger, copies: layout.copies ?? .max) { self.ask(self[$0], $1) }
    }

    /// Waits until every partition has its copies, and these are equal.
    func awaitAgreement() {
        awaitInQuietEnd(milliseconds: 60_000) {
            do { return try audit(of: ChaosLedger()).disagreement() } catch { return "\(error)" }
        }
    }
}
