/// A run of whole nodes in a few lines: a layout, the clients of each node, and the faults in their order.
import A2Base
import A2RESPClient
import A2Simulator
import A2TestSupport
import Testing

struct Scenario: Sendable {
    enum Clients: Equatable, Sendable {
        case sessions(Service), queue(Service), search(Service), accounts(Service)
        /// The clients of `a2 bench chaos`.
        case ledger, quorum
        /// The clients of `a2 bench linearizable`.
        case linearizable
        case cache, logouts
        case counters, waits, visibility, readiness, watch, leases, quotas, conversions, mixed, bulk, migration, backups

        /// The name of the workload, without its service.
        var name: String { String("\(self)".prefix { $0 != "(" }) }
    }

    var layout: Layout
    var clients: [Clients]
    /// The incidents of one group overlap.
    var faults: [[Incident]]
    var thinkMilliseconds = 100

    func run(seed: UInt64, mutations: Mutations = Mutations()) -> SimulatedCluster.Outcome {
        var layout = layout
        if clients.contains(.logouts) {
            layout.options.append("deletion-wins=\(DeletionWorkload.Rule.deletionWins.prefix)")
        }
        return SimulatedCluster.run(layout, seed: seed, mutations: mutations) { cluster in
            cluster.fillsProcess = faults.joined().contains { $0.fault == .fullProcess }
            cluster.serving(clients, thinkMilliseconds: thinkMilliseconds) {
                cluster.pass(milliseconds: 1500)
                for group in faults { Self.run(group, on: cluster) }
            }
        }
    }

    private static func run(_ group: [Incident], on cluster: SimulatedCluster) {
        var isArmed = true
        let striker = cluster.concurrently {
            for incident in group where incident.target == .probe {
                cluster.strike(with: incident.fault, milliseconds: incident.milliseconds) { isArmed }
            }
        }
        var threads: [() -> Void] = []
        for incident in group {
            if incident.target == .eachInTurn {
                cluster.injectInTurn(incident.fault, milliseconds: incident.milliseconds)
            }
            guard case .node(let id) = incident.target else { continue }
            threads.append(
                cluster.concurrently { cluster.inject(incident.fault, node: id, milliseconds: incident.milliseconds) })
            cluster.pass(milliseconds: cluster.random(below: 1000))
        }
        for join in threads { join() }
        cluster.pass(milliseconds: cluster.random(below: 1500))
        isArmed = false
        striker()
    }
}

extension Scenario: CustomStringConvertible {
    /// The scenario as Swift source, so that a failure can be pasted into a test.
    var description: String {
        let clients = clients.map { clients in
            let child = Mirror(reflecting: clients).children.first
            return child.map { ".\($0.label ?? "")(.\($0.value))" } ?? ".\(clients)"
        }
        return """
            Scenario(
                layout: \(layout),
                clients: [\(clients.joined(separator: ", "))],
                faults: [\(faults.map { "\n        \($0)," }.joined())
                ], thinkMilliseconds: \(thinkMilliseconds))
            """
    }
}

protocol ClientWorkload: AnyObject {
    var cluster: SimulatedCluster { get }
    /// Each function makes one call of a client of that node. The clients run side by side.
    func clients(at node: SimulatedNode) -> [() -> Void]
    /// The operations that have to succeed once the faults have ended and the clients have stopped.
    func finish()
    /// The final checks, when all copies agree.
    func audit()
}

extension ClientWorkload {
    func finish() {}
}

extension SimulatedCluster {
    /// The most memory that a node may use. The workloads' keys take a small part of it. The accounts grow with every
    /// write, so each of their cells adds `accountCellBytesMax`.
    private static let memoryBytesMax: Int64 = 8 << 20
    private static let accountCellBytesMax = 256
    /// The most visits (see `countVisit`) that the peer thread may make in one turn. With small limits, ordinary turns
    /// stay below 17,000, while a flush that is merged in one turn takes 50,000.
    private static let peerTurnVisitsMax = 30_000

    private func workload(_ clients: Scenario.Clients) -> any ClientWorkload {
        switch clients {
        case .sessions(let service): SessionWorkload(service, on: self)
        case .queue(let service): QueueWorkload(service, on: self)
        case .search(let service): SearchWorkload(service, on: self)
        case .accounts(let service): AccountWorkload(service, on: self)
        case .cache: DeletionWorkload(.laterWins, on: self)
        case .logouts: DeletionWorkload(.deletionWins, on: self)
        case .counters: CounterWorkload(on: self)
        case .waits: WaitWorkload(on: self)
        case .visibility: VisibilityWorkload(on: self)
        case .readiness: ReadinessWorkload(on: self)
        case .leases: LeaseWorkload(on: self)
        case .mixed: MixedWorkload(on: self)
        case .backups: BackupWorkload(on: self)
        case .bulk: BulkWorkload(on: self)
        case .migration: MigrationWorkload(on: self)
        case .ledger: LedgerWorkload(on: self)
        case .quorum: QuorumWorkload(on: self)
        case .linearizable: LinearizableWorkload(on: self)
        case .quotas: QuotaWorkload(on: self)
        case .watch: WatchWorkload(on: self)
        case .conversions: ConversionWorkload(on: self)
        }
    }

    /// Runs `body` while every member has clients, and then audits their writes.
    func serving(_ clients: [Scenario.Clients], thinkMilliseconds: Int = 100, _ body: () -> Void) {
        let workloads = clients.map(workload)
        var isServing = true
        var threads: [() -> Void] = []
        func repeatWhileServing(at node: SimulatedNode, pauseMilliseconds: Int, _ call: @escaping () -> Void) {
            threads.append(
                concurrently { [self] in
                    while isServing, node.isMember {
                        call()
                        pass(milliseconds: random(below: 2 * pauseMilliseconds + 1))
                        for _ in 0..<8 where calmCount > 0 { pass(milliseconds: 250) }
                    }
                })
        }
        concurrently { [self] in
            var served: Set<Int> = []
            while isServing {
                for node in members where served.insert(node.id).inserted {
                    for call in node.id == layout.standbyNode ? [] : workloads.flatMap({ $0.clients(at: node) }) {
                        repeatWhileServing(at: node, pauseMilliseconds: thinkMilliseconds, call)
                    }
                    repeatWhileServing(at: node, pauseMilliseconds: 1000) { self.checkMemory(of: node) }
                }
                pass(milliseconds: 200)
            }
        }
        pass(milliseconds: 500)
        body()
        pass(milliseconds: 500)
        awaitSuccessOfEachClient()
        isServing = false
        for join in threads { join() }
        awaitReady(members)
        awaitPlacement()
        for workload in workloads { workload.finish() }
        while !finalSteps.isEmpty { finalSteps.removeFirst()() }
        awaitAgreement()
        for check in finalChecks { check() }
        for workload in workloads { workload.audit() }
        awaitHealth()
        for node in members { checkCounters(of: node) }
        checkIdleness()
    }

    func checkMemory(of node: SimulatedNode) {
        let info = InfoText(client(node.id).call("INFO memory").text ?? "")
        let bytes = ["used_memory", "mem_clients_normal"].compactMap(info.integer).reduce(0, +)
        let limit = Self.memoryBytesMax + Int64(Self.accountCellBytesMax * accountCellCount)
        if bytes >= limit {
            let lag = self.info(node)["a2_stable_ms"] ?? ""
            let parts = client(node.id).call("MEMORY STATS").leaves.joined(separator: " ")
            fail("node \(node.id) uses \(bytes) bytes, with a stability lag of \(lag) ms: \(parts)")
        }
        let visits = node.process?.visitsInLongestTurn(ofThread: "a2-peers") ?? 0
        // Several regions are exempt: the links between them are compressed, so their bytes do not show how much work
        // they bring.
        expect(
            !layout.hasSmallLimits || layout.regions.count > 1 || visits < Self.peerTurnVisitsMax + accountCellCount,
            "the peer thread of node \(node.id) has made \(visits) visits in one turn, without serving its links")
    }

    /// Checks that no thread spins while there are no clients.
    private func checkIdleness() {
        let before = members.map { $0.process?.wakeUps ?? [] }
        pass(milliseconds: 500)
        for (node, before) in zip(members, before) {
            for (then, now) in zip(before, node.process?.wakeUps ?? []) {
                expect(now.count - then.count < 500, "the thread \(now.thread) of node \(node.id) spins")
            }
        }
    }
}

/// Runs `body` on a simulated cluster without mutations, once for each seed, and records an issue for each run that
/// fails.
func simulate(
    _ layout: Layout, sourceLocation: SourceLocation = #_sourceLocation, _ body: @escaping (SimulatedCluster) -> Void
) {
    for seed in Search.seeds(count: 1) {
        guard let failure = SimulatedCluster.run(layout, seed: seed, body).failure else { continue }
        Issue.record("\(failure); replay with A2_SEED=\(seed)", sourceLocation: sourceLocation)
    }
}

/// With A2_MUTATIONS, also runs `body` with a mutation, under which a check must fail with a text that contains
/// `symptom`. The seeds decide only the races that a scenario cannot direct, such as which unsynced writes survive a loss of power.
func simulate<Rules: OptionSet>(
    _ layout: Layout, mutation: Rules, symptom: String, sourceLocation: SourceLocation = #_sourceLocation,
    _ body: @escaping (SimulatedCluster) -> Void
) where Rules.RawValue: BinaryInteger {
    simulate(layout, sourceLocation: sourceLocation, body)
    guard TestEnvironment.runsMutations else { return }
    var failure: String?
    for seed: UInt64 in 0..<8 where failure == nil {
        failure = SimulatedCluster.run(layout, seed: seed, mutations: Mutations().adding(mutation), body).failure
    }
    #expect(
        failure?.contains(symptom) == true, "with the mutation: \(failure ?? "no failure")",
        sourceLocation: sourceLocation)
}

extension Trait where Self == ConditionTrait {
    /// A release build always makes real system calls.
    static var needsDebugBuild: Self {
        #if DEBUG
            .enabled(if: true)
        #else
            .disabled("only a debug build can be simulated")
        #endif
    }
}
