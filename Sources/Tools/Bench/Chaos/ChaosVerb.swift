/// `a2 bench chaos`: runs every feature at once on a local cluster under mixed faults, and checks each guarantee.
import A2Base
import A2Linearizability
import A2LoadGenerator
import A2OS
import A2RESP
import A2RESPClient
import A2ToolSupport

struct ChaosVerb {
    private let options: BenchOptions
    private let interruption: StopSignals?
    private let board: ChaosBoard
    private let strong: CheckedClient.Setup

    private static let defaultSeconds = 60.0

    init(options: BenchOptions, interruption: StopSignals?) {
        self.options = options
        self.interruption = interruption
        board = ChaosBoard(hasMemoryFaults: options.chaos.faults.contains(.memory))
        strong = CheckedClient.Setup(
            prefix: LedgerKey.prefix + "strong:", hasVersions: true, recorder: HistoryRecorder(),
            hasMemoryFaults: board.hasMemoryFaults)
    }

    func run() throws(ToolFailure) -> Int32 {
        let layout = options.localLayout ?? LocalCluster.Layout(regions: 3, nodesPerRegion: 3)
        options.show(
            "seed \(options.seed), \(layout.regions)x\(layout.nodesPerRegion) nodes, \(options.chaos.copies) copies\n")
        let cluster = try ChaosCluster(layout: layout, options: options, board: board, interruption: interruption)
        try prepare(cluster)
        let schedule = ChaosSchedule(cluster, faults: options.chaos.faults, seed: options.seed, show: options.show)
        var report = ChaosReport(seed: options.seed)
        do {
            let start = SystemClock.monotonicNanoseconds
            try withClients(cluster) { () throws(ToolFailure) in try disturb(cluster, schedule) }
            for anomaly in options.chaos.planted { try plant(anomaly, cluster) }
            try audit(cluster, startNanoseconds: start, into: &report)
        } catch {
            guard error.status == 1 else { throw error }
            report.otherFailures.append(error.description)
        }
        report.events = schedule.events
        report.ledger = board.ledger.withLock { $0 }
        if let path = options.jsonPath { try BenchFiles.write(report.json.indentedText, to: path) }
        options.show(report.text)
        return report.isPassed ? 0 : 1
    }

    private func prepare(_ cluster: ChaosCluster) throws(ToolFailure) {
        try cluster.waitUntilReady()
        try cluster.waitUntilPlaced()
        let first = cluster.members[0]
        let password = cluster.slots[0].administrator.password ?? ""
        let rights = ["on", ">" + password, "~\(LedgerKey.prefix)*", "+@all", "-@dangerous"]
        try cluster.ask(first, [["ACL", "SETUSER", ChaosSlot.user] + rights])
        try cluster.wait { () throws(ToolFailure) in
            // An attempt that timed out may still have created it.
            let creation = cluster.session(first).run("A2.KEYSPACE", "CREATE", "chaos", "PREFIX", strong.prefix)
            if cluster.session(first).run("A2.GET", strong.prefix).problem == nil { return nil }
            return "cannot create a strong keyspace: \(creation.problem ?? "it does not open")"
        }
        for member in cluster.members { try cluster.ask(member, [["A2.GET", strong.prefix]]) }
    }

    private func disturb(_ cluster: ChaosCluster, _ schedule: ChaosSchedule) throws(ToolFailure) {
        let milliseconds = Int64((options.durationSeconds ?? Self.defaultSeconds) * 1000)
        var round = 0
        var losesMember = options.chaos.faults.contains(.lose)
        repeat {
            round += 1
            // A new budget for each round, so that clients exhaust one during every fault.
            let definition = ["QUOTASET", ChaosClient.budgetKey(round), "\(ChaosLedger.budgetTokens)", "0"]
            if cluster.session(cluster.steadyMembers[0]).run([definition]).problem == nil {
                board.ledger.withLock { [round] in $0.budgetGrants[round] = 0 }
                board.budget.withLock { [round] in $0 = round }
            }
            try schedule.runRound()
            if schedule.hasUsedEveryFault, schedule.elapsedMilliseconds >= milliseconds * 2 / 3,
                exchange(&losesMember, with: false)
            {
                try schedule.loseMember()
            }
        } while schedule.elapsedMilliseconds < milliseconds || !schedule.hasUsedEveryFault
        try cluster.finishChange()
        // A run without any reply would prove nothing.
        try cluster.wait { () throws(ToolFailure) in
            let hasWrite = board.ledger.withLock { $0.entries.values.contains { $0.values.contains(.present) } }
            let hasStrongCall = strong.recorder.contents.calls.values.joined().contains { $0.reply != nil }
            return hasWrite && hasStrongCall ? nil : "the clients get no replies"
        }
    }

    /// Runs the clients of every slot until `body` returns.
    private func withClients(_ cluster: ChaosCluster, _ body: () throws(ToolFailure) -> Void) throws(ToolFailure) {
        var threads = [Thread]()
        var seeds = SeededRandom(seed: ~options.seed)
        defer {
            board.occupiedSlots.withLock { $0 = nil }
            for thread in threads { thread.join() }
        }
        let board = board
        let strong = strong
        // A quorum read promises nothing while the number of copies changes, as it does in a region that is too small.
        let keepsCopies =
            max(cluster.layout.nodesPerRegion - 1, 1) >= options.chaos.copies
            || !options.chaos.faults.contains { $0 == .join || $0 == .leave }
        for slot in cluster.slots {
            let region = cluster.slots.filter { $0.region == slot.region }
            for role in ChaosClient.Role.allCases where role != .quorum || keepsCopies {
                let seed = seeds.next()
                threads.append(
                    try startClient(on: slot, percent: role.percent, cluster.layout) {
                        ChaosClient(role, slot: slot, region: region, board, seed: seed).makeRandomCall
                    })
            }
            let seed = seeds.next()
            let percent = ChaosClient.Role.allCases.reduce(100) { $0 - $1.percent }
            threads.append(
                try startClient(on: slot, percent: percent, cluster.layout) {
                    CheckedClient(number: slot.index, target: LoadTarget(slot.application), strong, seed: seed)
                        .makeRandomCall
                })
        }
        try body()
    }

    private func startClient(
        on slot: ChaosSlot, percent: Int, _ layout: LocalCluster.Layout, _ make: @escaping @Sendable () -> () -> Void
    ) throws(ToolFailure) -> Thread {
        let board = board
        let interval = 100_000 * layout.nodeCount / (percent * options.chaos.callsPerSecond)
        do {
            return try Thread.start(name: "bench-client") {
                let call = make()
                var due = SystemClock.monotonicTime
                while let occupied = board.occupiedSlots.withLock({ $0 }) {
                    let now = SystemClock.monotonicTime
                    if now < due || !occupied.contains(slot.index) {
                        MachineFacts.pause(milliseconds: now < due ? UInt32(min(due - now, 200)) : 200)
                    } else {
                        due = now + Int64(interval)
                        call()
                    }
                }
            }
        } catch { throw ToolFailure(70, error.description) }
    }

    /// Changes the data without the knowledge of the client that is checked.
    private func plant(_ anomaly: PlantedAnomaly, _ cluster: ChaosCluster) throws(ToolFailure) {
        let member = cluster.members[0]
        let slot = cluster.slots[member.slot]
        switch anomaly {
        case .lostWrite:
            let client = ChaosClient(.ordinary, slot: slot, region: [], board, seed: options.seed)
            var removal: [String]?
            try cluster.wait { () throws(ToolFailure) in
                removal =
                    removal ?? client.add(.set).flatMap { $0.key.removal(of: $0.element, pads: board.hasMemoryFaults) }
                let isRemoved = removal.map { cluster.session(member).run([$0]).lastReply?.integer == 1 } ?? false
                return isRemoved ? nil : "cannot plant a lost write"
            }
        case .staleRead:
            let client = CheckedClient(number: slot.index, target: LoadTarget(slot.application), strong, seed: 0)
            let register = ObjectID(kind: .register, number: -1)
            let old = strong.recorder.uniqueValue()
            let new = strong.recorder.uniqueValue()
            func call(_ operation: Operation) throws(ToolFailure) {
                try cluster.wait { () throws(ToolFailure) in
                    client.call(operation, on: register) ? nil : "cannot plant a stale read"
                }
            }
            try call(.write(old))
            try call(.write(new))
            try cluster.ask(member, [["SET"] + CheckedClient.keys(of: register, prefix: strong.prefix) + ["\(old)"]])
            try call(.read)
        }
    }

    private func audit(_ cluster: ChaosCluster, startNanoseconds: Int64, into report: inout ChaosReport)
        throws(ToolFailure)
    {
        let audit = ChaosAudit(
            regions: (0..<cluster.layout.regions).map { cluster.members(inRegion: $0).map(\.id) },
            ledger: board.ledger.withLock { $0 }, copies: options.chaos.copies, ask: cluster.ask(node:_:))
        try cluster.waitUntilReady()
        try cluster.wait(audit.disagreement)
        for member in cluster.members { try cluster.checkCounters(of: member) }
        report.discrepancies = try audit.accountForWrites()
        report.otherFailures += try audit.checkQuotas()
        let targets = cluster.members.map { LoadTarget(cluster.slots[$0.slot].application) }
        let checker = LinearizableVerb(options: options, interruption: interruption)
        let unread = try checker.readEveryObject(targets, strong)
        try cluster.processes.checkRunning()
        report.strong = try LinearizableReport(
            strong.recorder.contents, faults: [], unread: unread, startNanoseconds: startNanoseconds,
            nodeIDs: cluster.nodeIDs, seed: options.seed, checkInterruption: checker.checkInterruption)
    }
}
