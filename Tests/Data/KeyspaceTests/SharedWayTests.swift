/// With peers, the in-place path (compact counters, and records merged directly from their bytes) must give the same
/// state as the general form. Three clusters run the same schedule: one as shipped, one with every write drafted, and
/// one that uses only the general rules.
import A2Base
import A2CRDT
import A2TestSupport
import Testing

@testable import A2Keyspace

private struct Schedule {
    var random: SeededRandom

    mutating func value() -> [UInt8] {
        switch random.below(8) {
        case 0..<5: Array("\(random.below(100) - 20)".utf8)
        case 5: Array("\(Int64.max - Int64(random.below(3)))".utf8)
        case 6: Array("text".utf8)
        default: [UInt8](repeating: 65, count: random.below(2) == 0 ? 0 : Limits.sharedValueBytesMin)
        }
    }
}

private enum Way: CaseIterable { case inPlace, drafted, general }

private final class Member {
    let bench: PartitionBench
    let way: Way
    var frames: [(frame: FrameContext, records: [UInt8])] = []
    /// For each other member, how many of its frames are here.
    var taken = [0, 0, 0, 0]

    init(node: UInt8, _ way: Way) {
        bench = PartitionBench(node: node, seed: UInt64(node))
        bench.partition.pointee.startCounting()
        self.way = way
        #if DEBUG
            if way == .general { bench.partition.pointee.leaveOut(.composesAll) }
        #endif
    }

    var partition: UnsafeMutablePointer<Partition> { bench.partition }

    func write(_ name: [UInt8], _ body: (KeyHandle) -> String) -> String {
        bench.context.pointee.drafts = way != .inPlace
        let dependencies = partition.pointee.causal.dependencies
        let reply = bench.with(name, body)
        if let written = bench.commit() {
            var frame = written.frame
            frame.dependencies = dependencies
            frames.append((frame, written.records))
        }
        return reply
    }

    func take(_ frame: FrameContext, _ records: [UInt8]) -> MergeOutcome { bench.receive(frame, records) }

    /// The key's state in a normal form, which does not depend on when it settled or on whether a read has freed
    /// expired content.
    func state(_ name: [UInt8]) -> KeyState {
        var state = bench.with(name) { $0.state }
        state.settle(partition.pointee.settleCut)
        return state.isBlank ? KeyState() : state
    }
}

private struct PartitionCluster {
    let members: [Member]

    init(count: Int, _ way: Way) {
        members = (1...count).map { Member(node: UInt8($0), way) }
    }

    func deliver(from: Int, to: Int) -> MergeOutcome? {
        guard members[to].taken[from] < members[from].frames.count else { return nil }
        let (frame, records) = members[from].frames[members[to].taken[from]]
        // The frame needs no check against its cut: the schedule has already delivered all writes up to that cut.
        members[to].taken[from] += 1
        return members[to].take(frame, records)
    }

    func adopt(_ tick: UInt64, settles: Bool) {
        let cut = Stamp(tick: tick, replica: Replica(node: 1)).asCut
        let fences = VersionVector(members.map { Stamp(tick: tick + 1, replica: $0.partition.pointee.replica) })
        for member in members {
            member.partition.pointee.adopt(cut: cut, settleCut: cut, fences: fences)
            guard settles else { continue }
            while !member.partition.pointee.isAllSettled(cut) {
                member.partition.pointee.settleWhatIsStable(&member.bench.context.pointee)
            }
        }
    }
}

extension Partition {
    fileprivate mutating func isAllSettled(_ cut: Stamp) -> Bool {
        var counters = waitingCounters
        return counters.next(cut) == nil && (unsettled.isEmpty || cut <= unsettled.cut)
    }
}

@Suite(.longRunning) struct SharedWayTests {
    @Test("In place, drafted and the general way leave the same states", arguments: 0..<8, [true, false])
    func equivalence(batch: UInt64, settles: Bool) {
        for seed in batch * 4..<batch * 4 + 4 {
            var count = Counts()
            if let difference = difference(seed: seed, settles, &count) {
                Issue.record("seed \(seed), settles \(settles): \(difference)")
                return
            }
            #expect(count.compact > 0, "seed \(seed) made no compact counter")
        }
    }

    private struct Counts { var compact = 0 }

    private func run(_ choice: inout Schedule, _ now: Int64) -> (String, (KeyHandle) -> String) {
        let value = choice.value()
        switch choice.random.below(20) {
        case 0..<9:
            let amount = [1, 5, -2, 1 << 62][choice.random.below(choice.random.below(6) == 0 ? 4 : 3)]
            return ("INCRBY \(amount)", { key in (try? key.increment(by: Int64(amount))).map { "\($0)" } ?? "error" })
        case 9..<13:
            let deadline = now + Int64([20, 400, 100_000][choice.random.below(3)])
            let change: DeadlineChange = [.none, .none, .keep, .at(milliseconds: deadline)][choice.random.below(4)]
            return (
                "SET \(String(decoding: value.prefix(20), as: UTF8.self)) \(change)",
                { key in
                    value.withView { key.set(.bytes($0), deadline: change) }
                    return "ok"
                }
            )
        case 13..<16: return ("DEL", { "\($0.delete())" })
        case 16: return ("APPEND", { key in [49].withView { "\(key.append($0))" } })
        case 17:
            return (
                "EXPIRE",
                { key in
                    key.setDeadline(milliseconds: now + 300)
                    return "ok"
                }
            )
        default: return ("PERSIST", { "\($0.persist())" })
        }
    }

    private func difference(seed: UInt64, _ settles: Bool, _ counts: inout Counts) -> String? {
        var choice = Schedule(random: SeededRandom(seed: seed))
        let memberCount = 2 + choice.random.below(3)
        let clusters = Way.allCases.map { PartitionCluster(count: memberCount, $0) }
        let names = (0..<3).map { Array("k\($0)".utf8) }
        var now = PartitionBench.start
        for step in 0..<160 {
            now += Int64([0, 0, 1, 5, 60][choice.random.below(5)])
            let member = choice.random.below(memberCount)
            let what: String
            switch choice.random.below(20) {
            case 0:
                // Delivers all frames to all members, so that every write so far becomes stable.
                for from in 0..<memberCount {
                    for to in 0..<memberCount where to != from {
                        for cluster in clusters {
                            while let outcome = cluster.deliver(from: from, to: to) {
                                if outcome != .applied { return "step \(step): \(outcome)" }
                            }
                        }
                    }
                }
                let tick = clusters[0].members.map { $0.partition.pointee.causal.clock.tick }.max() ?? 0
                // No cut is ahead of any clock.
                now = max(now, Stamp(tick: tick, replica: Replica(node: 1)).unixMilliseconds + 1)
                for cluster in clusters {
                    for member in cluster.members { member.partition.pointee.causal.raiseFence(tick: tick + 1) }
                    cluster.adopt(tick, settles: settles)
                }
                what = "settling"
            case 1:
                // The clocks jump ahead, as they do to the lease after a restart.
                let tick = UInt64(now + 150 - Stamp.epochMilliseconds) << Stamp.counterBits
                for cluster in clusters { cluster.members[member].partition.pointee.causal.raiseFence(tick: tick) }
                what = "stamps that lead at \(member)"
            case 2..<11:
                let from = choice.random.below(memberCount)
                guard from != member else { continue }
                let outcomes = clusters.map { $0.deliver(from: from, to: member) }
                if outcomes != [outcomes[0], outcomes[0], outcomes[0]] || (outcomes[0] ?? .applied) != .applied {
                    return "step \(step): \(from) to \(member): \(outcomes)"
                }
                what = "\(from) to \(member)"
            default:
                let name = names[choice.random.below(names.count)]
                let (title, operation) = run(&choice, now)
                var replies: [String] = []
                for cluster in clusters {
                    cluster.members[member].bench.now = now
                    replies.append(cluster.members[member].write(name, operation))
                    counts.compact += cluster.members[member].partition.pointee.waitingCounters.count
                }
                what = "\(title) on \(name) at \(member)"
                if Set(replies).count > 1 { return "step \(step), \(what): \(replies)" }
                for other in clusters.dropFirst() where settles {
                    let difference = recordDifference([clusters[0].members[member], other.members[member]])
                    if let difference { return "step \(step), \(what): \(difference)" }
                }
            }
            for other in clusters.dropFirst() {
                if let difference = compare([clusters[0], other], names: names, now: now, exactly: settles) {
                    return "step \(step), \(what): \(difference)"
                }
            }
        }
        return nil
    }

    private func recordDifference(_ members: [Member]) -> String? {
        guard let left = members[0].frames.last, let right = members[1].frames.last else { return nil }
        guard left.records != right.records || left.frame.stamp != right.frame.stamp else { return nil }
        return "records \(left.records) in place, \(right.records) \(members[1].way)"
    }

    private func compare(_ clusters: [PartitionCluster], names: [[UInt8]], now: Int64, exactly: Bool) -> String? {
        for (index, (left, right)) in zip(clusters[0].members, clusters[1].members).enumerated() {
            if left.partition.pointee.versions != right.partition.pointee.versions { return "versions of \(index)" }
            for name in names {
                let states = [left, right].map { $0.state(name) }
                if exactly, states[0] != states[1] {
                    return "\(name) at \(index): \(states[0]) in place, \(states[1]) \(right.way)"
                }
                for later: Int64 in [0, 30, 500] {
                    let isSame =
                        states[0].visible(at: now + later) == states[1].visible(at: now + later)
                        && states[0].deadline(at: now + later) == states[1].deadline(at: now + later)
                    if !isSame { return "\(name) at \(index): what shows at +\(later)" }
                }
                let key: (UInt64, UInt64) = (1, 2)
                let sums = [left, right].map { member in
                    member.bench.now = now
                    return member.bench.with(name) { $0.fingerprint(key: key) }
                }
                if sums[0] != sums[1] { return "fingerprints of \(name) at \(index)" }
            }
            if exactly {
                var histories = [left, right].map { History(of: $0.partition.pointee) }
                for place in histories.indices { histories[place].waitingKeys = 0 }
                if histories[0] != histories[1] { return "histories \(histories) at \(index)" }
            }
        }
        return nil
    }
}
