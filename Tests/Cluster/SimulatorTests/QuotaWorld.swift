/// Clients of quotas on a simulated cluster, and a judge that sees every admission in true time.
import A2Base
import A2CRDT
import A2Commands
import A2Execution
import A2Keyspace
import A2Membership
import A2NodeState
import A2RESP
import A2Replication
import Synchronization

@testable import A2Simulator

final class QuotaWorld {
    final class Quota {
        let name: String
        let rule: QuotaRule
        fileprivate(set) var admitted: Int64 = 0
        private var uses: ArraySlice<(time: Int64, count: Int64)> = []
        private var inWindow: [Int64: Int64] = [:]
        private var bucket = (missing: 0.0, time: Int64(0))

        init(_ name: String, _ rule: QuotaRule) {
            self.name = name
            self.rule = rule
        }

        /// The tokens that count against the limit at a true time; a fixed window follows the clock of its node.
        func used(at time: Int64, clock: Int64) -> Int64 {
            switch rule.kind {
            case .sliding:
                while let use = uses.first, use.time <= time - rule.windowMilliseconds {
                    inWindow[0]? -= uses.removeFirst().count
                }
                return inWindow[0] ?? 0
            case .fixed: return inWindow[clock / rule.windowMilliseconds] ?? 0
            case .budget: return admitted
            case .bucket:
                let rate = Double(rule.limit) / Double(rule.windowMilliseconds)
                bucket = (max(bucket.missing - Double(time - bucket.time) * rate, 0), time)
                // Allows one millisecond of refill, because clocks are read in whole milliseconds.
                return Int64((bucket.missing - rate).rounded(.up))
            }
        }

        func admit(_ count: Int64, at time: Int64, clock: Int64) {
            _ = used(at: time, clock: clock)
            admitted += count
            bucket.missing = bucket.missing + Double(count)
            if rule.kind == .sliding { uses.append((time, count)) }
            inWindow[rule.kind == .fixed ? clock / rule.windowMilliseconds : 0, default: 0] += count
        }
    }

    private struct Request {
        let index: Int
        let quota: Quota
        let amount: Int64
        let until: Int64
        var changeCount: UInt64 = 0
    }

    let scenario: DirectedScenario
    private(set) var quotas: [Quota] = []
    private(set) var violations: [String] = []
    private var waiting: [Request] = []

    var cluster: Cluster { scenario.cluster }

    /// All nodes have disks. `quota-isolation` is 3 seconds.
    init(
        nodes: Int, seed: UInt64 = 7, faults: QuotaFaults = [], adjust: (inout ClusterPlan) -> Void = { _ in },
        prepare: (Cluster) -> Void = { _ in }
    ) {
        scenario = DirectedScenario([], backlogBytes: 1 << 20, .disks, seed: seed) { plan in
            plan.nodes = nodes
            plan.hasQuotas = true
            plan.faultsOfQuotas = faults
            plan.timing.quotaIsolationMilliseconds = 3000
            plan.timing.antiEntropyMilliseconds = 30_000
            adjust(&plan)
        }
        prepare(cluster)
        for index in 0..<nodes { cluster.start(index, seeds: (0..<nodes).filter { $0 != index }) }
        for _ in 0..<40 where (0..<nodes).contains(where: { !scenario.node($0).core.node.quotas.roster.isAdmitted }) {
            scenario.pass(250)
        }
        scenario.pass(1200)
    }

    /// Creates a quota at a node. `text` is the rule as its cell stores it, such as "sliding 30 500 0", without the
    /// mode.
    @discardableResult
    func make(_ text: String, on index: Int = 0, pause: Int64 = 150) -> Quota {
        guard let rule = (text + " strict").withBytes({ QuotaRule(text: $0) }) else { preconditionFailure(text) }
        let quota = Quota("{a}q\(quotas.count)", rule)
        quotas.append(quota)
        set(quota, on: index)
        scenario.pass(pause)
        return quota
    }

    func set(_ quota: Quota, on index: Int) {
        let rule = quota.rule
        let kind = rule.kind == .fixed ? "FIXED" : rule.kind == .bucket ? "BUCKET \(rule.burst)" : ""
        call(index, "QUOTASET \(quota.name) \(rule.limit) \(Double(rule.windowMilliseconds) / 1000) \(kind)")
    }

    /// Runs a command as an event loop does. Returns the texts of the reply, nil if the client would have to wait, or
    /// an empty array if the node is not running.
    @discardableResult
    func call(_ index: Int, _ line: String, _ attempt: QuotaContext.Attempt = .only) -> [String]? {
        guard let node = cluster.slots[index].node, !node.isGivenUp else { return [] }
        let context = node.core.executor.context
        cluster.renewLease(index)
        context.pointee.quotas.attempt = attempt
        let reply = scenario.call(index, line.split(separator: " ").map(String.init))
        context.pointee.quotas.attempt = .only
        if exchange(&context.pointee.quotas.needsDisk, with: false) { cluster.syncNow(index, node) }
        return reply?.leaves
    }

    /// Requests `amount` tokens at a node. Returns whether they were admitted at once.
    @discardableResult
    func take(_ index: Int, _ quota: Quota, _ amount: Int64 = 1, waits: Bool = false) -> Bool {
        run(Request(index: index, quota: quota, amount: amount, until: cluster.now + 300), waits ? .first : .only)
    }

    private func run(_ request: Request, _ attempt: QuotaContext.Attempt) -> Bool {
        var request = request
        let quota = request.quota
        let reply = call(request.index, "QUOTATAKE 1 \(quota.name) AMOUNT \(request.amount)", attempt)
        guard let core = cluster.slots[request.index].node?.core else { return false }
        request.changeCount = core.node.quotas.changeCount.load(ordering: .relaxed)
        if reply == nil { waiting.append(request) }
        guard reply?.first == "0" else { return false }
        let clock =
            cluster.plan.faultsOfQuotas.contains(.cutsWindowsByWall) ? core.now : core.moment([Slots.partition("{a}")])
        quota.admit(request.amount, at: cluster.now, clock: clock)
        if quota.used(at: cluster.now, clock: clock) > quota.rule.size {
            violations.append(
                "at \(cluster.now % 1_000_000) node \(request.index + 1) goes over \(quota.name), \(quota.rule)")
        }
        return true
    }

    /// Takes all tokens that these nodes admit now, which makes them ask their peers for more.
    func drain(_ quota: Quota, on nodes: Int...) {
        for index in nodes {
            for amount: Int64 in [8, 1] { while violations.isEmpty, take(index, quota, amount) {} }
        }
    }

    /// Drains the quota on these nodes every `step` milliseconds, until `milliseconds` have passed.
    func drain(_ quota: Quota, on nodes: Int..., for milliseconds: Int64, every step: Int64 = 100) {
        for _ in 0..<milliseconds / step {
            for index in nodes { drain(quota, on: index) }
            pass(step)
        }
    }

    func pass(_ milliseconds: Int64) {
        let end = cluster.now + milliseconds
        while cluster.now < end {
            scenario.pass(min(waiting.isEmpty ? .max : 5, end - cluster.now))
            for request in exchange(&waiting, with: []) {
                let isOver = cluster.now >= request.until
                if isOver
                    || cluster.slots[request.index].node?.core.node.quotas.changeCount.load(ordering: .relaxed)
                        != request.changeCount
                {
                    _ = run(request, isOver ? .last : .again)
                } else {
                    waiting.append(request)
                }
            }
        }
    }

    func isolate(_ index: Int) {
        for other in cluster.slots.indices where other != index { scenario.part(index, other) }
    }

    /// Makes `donor` transfer tokens to `receiver`, and isolates it before any peer has that frame.
    func strandTransfer(of quota: Quota, from donor: Int, to receiver: Int) {
        let third = 3 - donor - receiver
        scenario.part(receiver, third)
        for connection in cluster.connections {
            for end in 0...1 where connection.ends[end].node == donor { connection.pipes[end].delayMilliseconds = 5000 }
        }
        for _ in 0..<15 {
            take(receiver, quota, 20)
            pass(100)
        }
        precondition(book(donor).counts.transfers > 0, "the donor has transferred nothing")
        isolate(donor)
        scenario.breakConnections()
        scenario.join(receiver, third)
    }

    func heal() {
        for left in cluster.slots.indices { for right in 0..<left { scenario.join(left, right) } }
    }

    func expel(_ index: Int, by other: Int = 0, isDead: Bool = false) {
        scenario.node(other).stack.request(
            .expel(node: UInt8(index + 1), isForced: false, isDead: isDead), cluster.moment(other))
        cluster.planTurn(other, in: 0)
    }

    /// Crashes a node and starts it again. Its disk loses all that was not synced, or everything with `wipes`.
    func crashAndStart(_ index: Int, wipes: Bool = false) {
        cluster.drain(index)
        if let disk = cluster.slots[index].disk {
            cluster.slots[index].disk?.batches.removeLast(disk.batchesWritten - disk.batchesSynced)
        }
        scenario.crash(index)
        cluster.slots[index].disk?.shown = nil
        if wipes { cluster.wipe(index) }
        cluster.start(index, seeds: cluster.members)
    }

    func book(_ index: Int) -> QuotaBook { scenario.node(index).core.partition(Slots.partition("{a}")).pointee.quotas }

    /// The number of quota questions and transfers, summed over all members.
    var messageCount: Int { cluster.members.reduce(0) { $0 + book($1).counts.questions + book($1).counts.transfers } }
}
