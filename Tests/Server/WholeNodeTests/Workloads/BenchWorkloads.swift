/// The clients and checkers of `a2 bench chaos` and `a2 bench linearizable`, which run here unchanged.
import A2Base
import A2Linearizability
import A2LoadGenerator
import A2RESP
import A2RESPClient

@testable import A2Bench

/// Writes of every type by a restricted user, of which none may be lost, doubled or torn.
final class LedgerWorkload: ClientWorkload {
    private let cluster: SimulatedCluster
    private let board: ChaosBoard
    /// The ledger at recent times, the oldest first.
    private var past: [(milliseconds: Int64, entries: [LedgerKey: [Int: ExpectedEffect]])] = []
    private var forgivenLosses = 0

    private static let password = "password"

    init(on cluster: SimulatedCluster) {
        self.cluster = cluster
        board = ChaosBoard(hasMemoryFaults: cluster.fillsProcess)
        cluster.ask(cluster[1], "ACL SETUSER \(ChaosSlot.user) on >\(Self.password) ~\(LedgerKey.prefix)* +@all")
        for node in cluster.members { cluster.ask(node, "AUTH \(ChaosSlot.user) \(Self.password)") }
        cluster.pass(milliseconds: cluster.layout.fsync == "always" ? 0 : 1500)
        cluster.concurrently { [self] in
            while true {
                forgiveLosses()
                cluster.pass(milliseconds: 100)
            }
        }
    }

    func clients(at node: SimulatedNode) -> [() -> Void] {
        var endpoint = node.endpoint
        endpoint.password = Self.password
        let slot = ChaosSlot(index: node.id, region: node.region, peerPort: 0, administrator: endpoint)
        let client = ChaosClient(.ordinary, slot: slot, region: [], board, seed: cluster.newSeed())
        return [
            { [self] in
                client.makeRandomCall()
                if let violation = board.ledger.withLock({ $0.violations.keys.first }) { cluster.fail(violation) }
            }
        ]
    }

    /// Shortly after a loss, when its last replies have arrived, the writes just before it become uncertain.
    private func forgiveLosses() {
        var entries = board.ledger.withLock { $0.entries }
        past = past.suffix(50) + [(cluster.nowMilliseconds, entries)]
        guard let loss = cluster.guarantees.lossMilliseconds.dropFirst(forgivenLosses).first,
            cluster.nowMilliseconds > loss + 400
        else { return }
        forgivenLosses += 1
        let safe = past.last { $0.milliseconds < loss - Guarantees.lossMillisecondsMax }?.entries ?? [:]
        for (key, effects) in entries {
            for (element, effect) in effects where effect != .refused && effect != safe[key]?[element] {
                entries[key]?[element] = .unknown
            }
        }
        board.ledger.withLock { [entries] in $0.entries = entries }
    }

    func audit() {
        let ledger = board.ledger.withLock { $0 }
        cluster.expect(ledger.entries.values.contains { $0.values.contains(.present) }, "no write was acknowledged")
        if let first = try? cluster.audit(of: ledger).accountForWrites().values.joined().min() { cluster.fail(first) }
    }
}

/// Registers, counters, locks, queues and transfers in the strong keyspace.
final class LinearizableWorkload: ClientWorkload {
    private let cluster: SimulatedCluster
    private var setup = CheckedClient.Setup(prefix: Layout.strongPrefix, hasVersions: true, recorder: HistoryRecorder())

    init(on cluster: SimulatedCluster) {
        self.cluster = cluster
        setup.hasMemoryFaults = cluster.layout.evictionPolicy != nil || cluster.fillsProcess
    }

    private func client(at node: SimulatedNode) -> CheckedClient {
        CheckedClient(number: node.id, target: LoadTarget(node.endpoint), setup, seed: cluster.newSeed())
    }

    func clients(at node: SimulatedNode) -> [() -> Void] { [client(at: node).makeRandomCall] }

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
    func awaitAgreement() { wait { try? audit(of: ChaosLedger()).disagreement() } }
}
