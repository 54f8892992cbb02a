/// Random schedules: whatever the order of frames and the moments of settling, all nodes converge.
import A2Base
import A2TestSupport
import Testing

@testable import A2CRDT

struct Schedule {
    var cluster: CRDTCluster
    var random: SeededRandom
    let skew: [Int64]
    let speed: [Int]
    var failures: [String] = []
    var workload = Workload.mixed

    enum Workload {
        case mixed
        /// Mostly patches, which their authors pack.
        case packs
        /// The commands of a sorted set's member.
        case scores
        /// The commands of a list's element. RENAME may push it again under the same name.
        case listElements
    }

    var keys: [String] {
        switch workload {
        case .mixed: ["c", "d", "e"]
        case .packs: ["c"]
        case .scores: ["z:c", "z:d"]
        case .listElements: ["l:c", "l:d"]
        }
    }

    init(seed: UInt64, members: Int = 3, faults: ClusterFaults = ClusterFaults()) {
        cluster = CRDTCluster(members, faults: faults)
        var random = SeededRandom(seed: seed)
        skew = (0..<members).map { _ in Int64(random.below(11)) - 5 }
        speed = (0..<members * (members + 1)).map { _ in [15, 60, 100][random.below(3)] }
        self.random = random
    }

    mutating func chance(_ percent: Int) -> Bool { random.below(100) < percent }

    mutating func run(steps: Int) {
        for step in 0..<steps {
            cluster.now += Int64([0, 0, 1, 2][random.below(4)])
            // Busy and calm phases alternate, so that settling happens in the middle.
            let calm = step / 25 % 2 == 1
            let writer = random.below(cluster.memberCount)
            switch random.below(100) {
            case 0..<(calm ? 6 : 26): write(writer)
            case 0..<74:
                deliverSome()
                deliverSome()
            default:
                cluster.write(writer, [], skew: skew[writer])
                if calm, chance(60) {
                    for node in 0..<cluster.memberCount { cluster.write(node, [], skew: skew[node]) }
                    for _ in 0..<24 { deliverSome() }
                }
                for node in cluster.nodes.indices where chance(60) { cluster.nodes[node].settle() }
            }
        }
        quiesce()
    }

    mutating func deliverSome() {
        let origin = random.below(cluster.memberCount)
        let node = random.below(cluster.nodes.count)
        if chance(speed[origin * cluster.nodes.count + node]) { cluster.deliver(from: origin, to: node) }
    }

    mutating func quiesce() {
        cluster.now += 20
        for node in 0..<cluster.memberCount { cluster.write(node, [], skew: skew[node]) }
        cluster.synchronize()
        check("after delivery")
        cluster.settleAll()
        check("after settling")
        for node in 0..<cluster.memberCount {
            let left = cluster.nodes[node]
            if !left.receiver.deferred.isEmpty || !left.receiver.pendingClears.isEmpty {
                failures.append("node \(node) still remembers removes")
            }
            for (key, state) in left.keys
            where state.exists(at: cluster.now) && state.compact == nil && state.living(at: cluster.now) == state
                && !state.cell.isSaturated
            {
                failures.append("node \(node) keeps \(key) in general form: \(state)")
            }
        }
    }

    mutating func check(_ moment: String) {
        for key in keys {
            for later: Int64 in [0, 12, 30, 100_000] {
                let views = cluster.views(key, at: cluster.now + 10 + later)
                if Set(views).count > 1 { failures.append("\(moment), \(key) at +\(later): \(views)") }
            }
        }
    }

    // MARK: commands

    mutating func write(_ node: Int) {
        if workload == .packs, chance(20) {
            cluster.frames[node].append(cluster.nodes[node].pack(now: cluster.now + skew[node]))
            return
        }
        if chance(2) {
            cluster.frames[node].append(cluster.nodes[node].flush(now: cluster.now + skew[node]))
            return
        }
        var commands: [(key: String, operation: KeyOperation)] = []
        let now = cluster.now + skew[node]
        // Each command is tried on a copy of the node that has the frame's earlier commands, and its result is checked
        // there. Commands that would be refused are left out of the frame.
        var trial = cluster.nodes[node]
        let key = keys[random.below(keys.count)]
        for _ in 0..<[1, 1, 1, 2, 3][random.below(5)] {
            let name = chance(80) ? key : keys[random.below(keys.count)]
            let state = trial.state(name)
            guard let operation = operation(on: state, time: now) else { continue }
            commands.append((name, operation))
            trial = cluster.nodes[node]
            _ = trial.write(commands, now: now)
            let expected = expectation(operation, state, now)
            let seen = trial.state(name).visible(at: now)
            if seen != expected, trial.faults.merging.isEmpty {
                failures.append(
                    "\(operation) on \(text(state.visible(at: now))) gave \(text(seen)), not \(text(expected))")
            }
        }
        cluster.write(node, commands, skew: skew[node])
    }

    mutating func operation(on state: KeyState, time: Int64) -> KeyOperation? {
        let die = random.below(100)
        if workload == .packs, chance(85) { return patch(continuing: state) }
        if die < 10 { return .clear }
        if workload == .scores, die < 68 {
            let score = bytes("\(random.below(200) - 100)")
            return ScoreMark(rawValue: UInt8(random.below(3))).map { .setScore(score, $0) } ?? .set(score, .none)
        }
        if workload == .scores { return .increment(Int64(random.below(5))) }
        if workload == .listElements {
            let value = bytes("\(random.below(100))")
            return die > 25 && state.cell.exists ? .patch(.replace(value)) : .set(value, .none)
        }
        if die < 20 {
            guard state.exists(at: time) else { return nil }
            return .setDeadline(chance(30) ? nil : time + [1, 4, 15, 60, 50_000][random.below(5)])
        }
        if die < 40 {
            let value =
                chance(70)
                ? "\(100 + random.below(6))"
                : ["txt", "", "1.50", "7e2", "00", "0.1234567890123456789"][random.below(6)]
            let deadline: KeyOperation.Expiry =
                chance(60) ? .none : chance(40) ? .keep : .at(time + [1, 5, 20, 50_000][random.below(4)])
            return .set(bytes(value), deadline)
        }
        let value = state.living(at: time).cell.visible ?? bytes("0")
        if die < 68 {
            guard let number = value.withView({ $0.canonicalInteger }) else { return nil }
            let amount: Int64 =
                chance(90) ? [1, 2, 5, -3][random.below(4)] : [Int64.max - 150, .min + 150][random.below(2)]
            return number.addingReportingOverflow(amount).overflow ? nil : .increment(amount)
        }
        if die < 80 {
            guard value.withView({ LongDouble(text: $0) }) != nil else { return nil }
            return ["0.1", "1.5", "-2.25", "3.0e2"][random.below(4)].withBytes { LongDouble(text: $0) }
                .map { .incrementFloat($0) }
        }
        return patch(kind: random.below(5))
    }

    /// A random partial write, such as APPEND or SETRANGE. It is usually of the same family as the key's last one,
    /// because only consecutive patches of one family can be combined.
    mutating func patch(continuing state: KeyState) -> KeyOperation {
        switch chance(90) ? state.cell.patches.last?.operations.family : nil {
        case .appends: patch(kind: 0)
        case .overwrites: patch(kind: 2 + random.below(2))
        case .raises: patch(kind: 4)
        case nil: patch(kind: random.below(5))
        }
    }

    mutating func patch(kind: Int) -> KeyOperation {
        switch kind {
        case 4: return .patch(.raise([0, UInt8(random.below(3)), 1 + UInt8(random.below(4))]))
        case 0, 1: return .patch(.append(bytes(["a", "1", "."][random.below(3)])))
        case 2: return .patch(.overwrite(offset: random.below(3), bytes: bytes(["9", "Q"][random.below(2)])))
        default: return .patch(.setBit(offset: random.below(16), bit: chance(70)))
        }
    }

    /// The value that one Redis would show after the command.
    func expectation(_ operation: KeyOperation, _ state: KeyState, _ time: Int64) -> [UInt8]? {
        let value = state.visible(at: time)
        switch operation {
        case .set(let bytes, _), .setScore(let bytes, _): return bytes
        case .clear: return nil
        case .setDeadline, .removeExpired, .markCollection: return value
        case .increment(let amount):
            let old = (value ?? [48]).withView { $0.canonicalInteger } ?? 0
            return bytes("\(old + amount)")
        case .count(let amount):
            let old = (value ?? [48]).withView { Amount(decimal: $0) } ?? .zero
            return (old + amount).text
        case .incrementFloat(let amount):
            let old = (value ?? [48]).withView { LongDouble(text: $0) } ?? 0
            return (old + amount).humanText
        case .patches(let operations):
            var bytes = value ?? []
            for operation in operations { operation.apply(to: &bytes) }
            return bytes
        }
    }
}

@Suite(.longRunning) struct ConvergenceTests {
    @Test("Three replicas that settle and one observer that never does agree", arguments: 0..<8)
    func threeReplicas(batch: UInt64) {
        var actions = 0
        for seed in batch * 100..<(batch + 1) * 100 {
            var schedule = Schedule(seed: seed)
            schedule.run(steps: 200)
            actions += schedule.cluster.nodes.reduce(0) { $0 + $1.settleActions }
            guard schedule.failures.isEmpty else {
                Issue.record("seed \(seed): \(schedule.failures.prefix(4).joined(separator: "\n"))")
                return
            }
        }
        #expect(actions > 300, "settling hardly happened: \(actions)")
    }

    @Test("Two and four replicas agree too", arguments: [2, 4])
    func otherSizes(members: Int) {
        for seed: UInt64 in 0..<100 {
            var schedule = Schedule(seed: seed, members: members)
            schedule.run(steps: 200)
            guard schedule.failures.isEmpty else {
                Issue.record("seed \(seed): \(schedule.failures.prefix(4).joined(separator: "\n"))")
                return
            }
        }
    }

    @Test(
        "The nodes agree on packs, marked scores and LSETs",
        arguments: [Schedule.Workload.packs, .scores, .listElements])
    func workloads(workload: Schedule.Workload) {
        var packs = 0
        for seed: UInt64 in 0..<150 {
            var schedule = Schedule(seed: seed, members: 2 + Int(seed % 2))
            schedule.workload = workload
            schedule.run(steps: 200)
            packs += schedule.cluster.nodes.reduce(0) { $0 + $1.packsWritten }
            guard schedule.failures.isEmpty else {
                Issue.record("seed \(seed): \(schedule.failures.prefix(4).joined(separator: "\n"))")
                return
            }
        }
        #expect(workload != .packs || packs > 100, "packing hardly happened: \(packs)")
    }

    /// Each rule left out must be seen to diverge, or the tests above prove nothing about it. Rules that chance
    /// seldom needs are in RuleTests.
    @Test("A rule left out is caught", .mutation, arguments: mutations.map(\.name))
    func leftOutRule(name: String) throws {
        let faults = try #require(mutations.first { $0.name == name }).faults
        for seed: UInt64 in 0..<500 {
            var schedule = Schedule(seed: seed, faults: faults)
            schedule.run(steps: 200)
            if !schedule.failures.isEmpty { return }
        }
        Issue.record("leaving out \(name) was not caught")
    }
}

private let mutations: [(name: String, faults: ClusterFaults)] = [
    ("deferred", ClusterFaults(merging: .noDeferred)),
    ("losers kept", ClusterFaults(merging: .earlyLoserDrop)),
    ("a clear spares its own frame", ClusterFaults(merging: .clearCoversOwnFrame)),
    ("pending clear", ClusterFaults(merging: .noPendingClear)),
    ("one record per key", ClusterFaults(severalRecords: true)),
]
