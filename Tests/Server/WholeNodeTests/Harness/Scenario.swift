/// A run of whole nodes in a few lines: a layout, the clients of each node, and the faults in their order.
import A2Base
import A2RESPClient
import A2Simulator
import A2TestSupport
import Testing

struct Scenario: Sendable {
    enum Clients: Sendable {
        case sessions(Service), queue(Service), search(Service)
        /// The clients of `a2 bench chaos`.
        case ledger, quorum
        /// The clients of `a2 bench linearizable`.
        case linearizable
        case watch, quotas, conversions
    }

    var layout: Layout
    var clients: [Clients]
    /// The faults of one element happen at the same time.
    var faults: [[Fault]]
    var thinkMilliseconds = 100

    func run(seed: UInt64, mutations: Mutations = Mutations()) -> SimulatedCluster.Outcome {
        SimulatedCluster.run(layout, seed: seed, mutations: mutations) { cluster in
            cluster.serving(clients, thinkMilliseconds: thinkMilliseconds) {
                for group in faults {
                    let threads = group.map { fault in
                        defer { cluster.pass(milliseconds: cluster.random(below: 1000)) }
                        return cluster.concurrently { cluster.inject(fault) }
                    }
                    for join in threads { join() }
                    cluster.pass(milliseconds: cluster.random(below: 1500))
                }
            }
        }
    }
}

extension Scenario {
    /// A third of the scenarios have only orderly steps, under which no client may notice anything.
    init(randomFrom seed: UInt64) {
        var random = SeededRandom(seed: seed ^ 0x5EED)
        func pick<Choice>(_ choices: [Choice]) -> Choice { choices[random.below(choices.count)] }
        layout = pick([
            Layout(regions: [1]), Layout(regions: [2]), Layout(regions: [3]), Layout(regions: [1, 1, 1]),
            Layout(regions: [2, 1, 1]), Layout(regions: [3], copies: 1), Layout(regions: [3], copies: 2),
            Layout(regions: [4], copies: 2), Layout(regions: [4], copies: 3), Layout(regions: [4], copies: 3),
            Layout(regions: [3, 2], copies: 2),
        ])
        layout.fsync = pick(["always", "always", "everysec"])
        layout.hasKeyspace = pick([true, true, false])
        layout.delayMicroseconds = pick([100, 100, 5000])
        let service: Service = layout.copies == nil ? .local : .spread
        clients = [.sessions(service), .ledger, .queue(service)]
        if layout.hasKeyspace { clients += [.linearizable, pick([.sessions(.strong), .queue(.strong), .watch])] }
        if layout.copies == 3, layout.fsync == "always" { clients.append(.quorum) }
        if layout.copies != nil { clients.append(.quotas) }
        let isOrderly = random.below(3) == 0
        faults = (0..<4).map { _ in
            if isOrderly { return [pick(Fault.orderly + [.restart, .restart])] }
            let fault = pick(Fault.allCases.filter { $0 != .lose })
            let other = pick(Fault.transient.filter { !Fault.orderly.contains($0) })
            // Two clocks that leap together confirm each other, which a2-replication(7) leaves to the operator.
            if fault == .clockLeap, other == fault { return [fault] }
            return [.blackout, .expel, .replace].contains(fault) || random.below(3) > 0 ? [fault] : [fault, other]
        }
        if layout.copies != 1, layout.regions != [1], random.below(3) == 0 {
            loseMember()
        } else if layout.regions.reduce(0, +) > 2 || !faults.joined().contains(.replace) {
            clients.append(.conversions)
        }
        // With spread data, a query of strong keys would need the homes too.
        clients.append(.search(layout.hasKeyspace && layout.copies == nil ? pick([.local, .strong]) : service))
        // Only busy nodes send batches and use relays.
        if layout.copies == nil, layout.regions.count > 1, layout.regions[0] > 1 { thinkMilliseconds = 15 }
    }

    /// The same with one more member, which dies first and never returns. The steps that wait for it become replacements.
    private mutating func loseMember() {
        layout.regions[0] += 1
        layout.options.append("replace-after=1")
        faults =
            [[.lose]] + faults.map { [.reweigh, .leave, .interruptedLeave, .expel].contains($0[0]) ? [.replace] : $0 }
    }
}

extension Scenario: CustomStringConvertible {
    var description: String { "\(layout), \(faults.map { $0.map { "\($0)" }.joined(separator: "+") })" }
}

protocol ClientWorkload: AnyObject {
    /// Each function makes one call of a client of that node. The clients run side by side.
    func clients(at node: SimulatedNode) -> [() -> Void]
    /// The final checks, once the clients have stopped and the cluster is whole.
    func audit()
}

extension SimulatedCluster {
    /// The keys of the workloads take a small part of this.
    private static let memoryBytesMax: Int64 = 8 << 20

    private func workload(_ clients: Scenario.Clients) -> any ClientWorkload {
        switch clients {
        case .sessions(let service): SessionWorkload(service, on: self)
        case .queue(let service): QueueWorkload(service, on: self)
        case .search(let service): SearchWorkload(service, on: self)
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
                    }
                })
        }
        concurrently { [self] in
            var servedCount = 0
            while isServing {
                for node in nodes[servedCount...] {
                    for call in workloads.flatMap({ $0.clients(at: node) }) {
                        repeatWhileServing(at: node, pauseMilliseconds: thinkMilliseconds, call)
                    }
                    repeatWhileServing(at: node, pauseMilliseconds: 1000) { self.checkMemory(of: node) }
                }
                servedCount = nodes.count
                pass(milliseconds: 200)
            }
        }
        pass(milliseconds: 500)
        body()
        pass(milliseconds: 500)
        isServing = false
        for join in threads { join() }
        awaitReady(members)
        awaitPlacement()
        awaitAgreement()
        for workload in workloads { workload.audit() }
        for node in members { checkCounters(of: node) }
        checkIdleness()
    }

    func checkMemory(of node: SimulatedNode) {
        let info = InfoText(client(node.id).call("INFO memory").text ?? "")
        let bytes = ["used_memory", "mem_clients_normal"].compactMap(info.integer).reduce(0, +)
        expect(bytes < Self.memoryBytesMax, "node \(node.id) uses \(bytes) bytes")
    }

    /// Without clients, no thread spins.
    private func checkIdleness() {
        let before = members.map { $0.process?.wakeUps ?? [] }
        pass(milliseconds: 500)
        for (node, before) in zip(members, before) {
            for (then, now) in zip(before, node.process?.wakeUps ?? []) {
                expect(now.count - then.count < 2000, "the thread \(now.thread) of node \(node.id) spins")
            }
        }
    }
}

/// Runs `body` on a cluster with all its rules, where no check may fail.
func simulate(
    _ layout: Layout, sourceLocation: SourceLocation = #_sourceLocation, _ body: @escaping (SimulatedCluster) -> Void
) {
    for seed in Search.seeds(count: 1) {
        guard let failure = SimulatedCluster.run(layout, seed: seed, body).failure else { continue }
        Issue.record("\(failure); replay with A2_SEED=\(seed)", sourceLocation: sourceLocation)
    }
}

/// Also runs `body` with a mutation, under which a check must fail with a text that contains `symptom`. The seeds
/// decide only the races that a scenario cannot direct, such as which unsynced writes survive a loss of power.
func simulate<Rules: OptionSet>(
    _ layout: Layout, mutation: Rules, symptom: String, sourceLocation: SourceLocation = #_sourceLocation,
    _ body: @escaping (SimulatedCluster) -> Void
) where Rules.RawValue: BinaryInteger {
    simulate(layout, sourceLocation: sourceLocation, body)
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
