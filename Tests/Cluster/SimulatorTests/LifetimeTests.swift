/// TTLs across regions, by real commands on whole nodes: the documented cases, one mutation for each rule, and random
/// schedules.
import A2Base
import A2CRDT
import A2Keyspace
import A2RESP
import A2TestSupport
import Foundation
import Testing

@testable import A2Simulator

/// Steps between semicolons: "NODE COMMAND", in which commas separate the commands of a MULTI and times are in milliseconds;
/// "NODE<ORIGIN" delivers one link; "sync" delivers all; "beat" sends heartbeats; "settle"; "wait MILLISECONDS".
struct LifetimeStory: CustomTestStringConvertible, Sendable {
    let name: String
    let steps: String
    /// The key's final value.
    let value: String
    /// The TTL argument of the command whose deadline is in force at the end; nil if the key has none.
    let milliseconds: Int64?
    /// The rule without which the story ends otherwise.
    var rule: Faults = []

    init(_ name: String, steps: String, value: String, milliseconds: Int64?, without rule: Faults = []) {
        self.name = name
        self.steps = steps
        self.value = value
        self.milliseconds = milliseconds
        self.rule = rule
    }

    var testDescription: String { name }

    var nodesMin: Int { steps.contains("; 2") ? 3 : 2 }

    /// Returns the mismatches in the end, before and after settling.
    func play(nodes: Int, faults: Faults = []) -> [String] {
        var plan = SimulationPlan(members: nodes)
        plan.networkFails = false
        #if DEBUG
            plan.faults = faults
        #endif
        var regions = Regions(plan)
        var expected = value
        for step in steps.split(separator: "; ") {
            guard let deadline = regions.take(String(step)), deadline.milliseconds == milliseconds else { continue }
            expected = "\(value) until \(deadline.end)"
        }
        regions.synchronize()
        let before = regions.shown()
        regions.settleStepwise()
        return before.union(regions.shown()).filter { $0 != expected }.map { "\($0), not \(expected)" }
    }
}

extension Regions {
    /// Plays one step. If it has set a TTL, returns that TTL and the resulting deadline.
    @discardableResult
    fileprivate mutating func take(_ step: String) -> (milliseconds: Int64, end: Int64)? {
        let words = step.split(separator: " ")
        switch words[0] {
        case "sync": synchronize()
        case "beat": beat()
        case "settle": settleStepwise()
        case "wait": simulation.now += Int64(words[1]) ?? 0
        case let link where link.contains("<"):
            let ends = link.split(separator: "<").compactMap { Int($0) }
            while simulation.deliver(from: ends[1], to: ends[0]) {}
        default:
            let node = Int(words[0]) ?? 0
            let commands = step.dropFirst(2).split(separator: ", ").map(String.init)
            for (index, command) in (commands.count > 1 ? ["MULTI"] + commands + ["EXEC"] : commands).enumerated() {
                run(node, command, later: index == 0 ? 1 : 0)
            }
            guard step.contains(" PX ") || step.contains("PEXPIRE"),
                let milliseconds = words.last.flatMap({ Int64($0) })
            else { return nil }
            return (milliseconds, now + milliseconds)
        }
        return nil
    }

    /// The settle cut passes each earlier heartbeat in turn.
    fileprivate mutating func settleStepwise() {
        for _ in 0..<5 {
            synchronize()
            for node in simulation.nodes.indices { simulation.maintain(node) }
            beat()
        }
        synchronize()
    }
}

@Suite struct LifetimeTests {
    static let stories: [LifetimeStory] = [
        .init(
            "DEL ‖ INCR keeps the TTL", steps: "0 INCR k, PEXPIRE k 600; sync; 0 DEL k; 1 INCR k; sync; 0 INCR k",
            value: "'2'", milliseconds: 600, without: .noKeptDeadline),
        .init(
            "DEL ‖ HSET keeps the TTL", steps: "0 HSET k u 1; 0 PEXPIRE k 600; settle; 0 DEL k; 1 HSET k t 2",
            value: "hash {t 2}", milliseconds: 600, without: .noKeptDeadline),
        .init(
            "DEL ‖ APPEND keeps the TTL", steps: "0 SET k a PX 600; settle; 0 DEL k; 1 APPEND k b", value: "'b'",
            milliseconds: 600),
        .init(
            "An INCR outlives a shorter EXPIRE",
            steps: "0 INCR k, PEXPIRE k 900; sync; 0 PEXPIRE k 50; wait 90; 1 INCR k", value: "'1'", milliseconds: 900),
        .init(
            "A DEL saw only the later EXPIRE",
            steps: "1 HSET k u 1, PEXPIRE k 600; 2<1; 2 HSET k v 2, PEXPIRE k 700; 0<2; 0 DEL k", value: "hash {u 1}",
            milliseconds: 600, without: .expireRemovesKept),
        .init(
            "EXPIRE ‖ DEL, then a new hash",
            steps: "0 HSET k f 1; settle; 1 PEXPIRE k 300; 0 DEL k; 0 HSET k g 2; sync; wait 500", value: "hash {g 2}",
            milliseconds: nil, without: .ignoresBirths),
        .init(
            "EXPIRE ‖ DEL, then a new list that is written on",
            steps: "0 RPUSH k a; settle; 1 PEXPIRE k 300; 0 DEL k; 0 RPUSH k b; sync; 0 RPUSH k c; wait 500",
            value: "list {b c}", milliseconds: nil
        ),
        .init(
            "DEL and a new counter ‖ a later EXPIRE",
            steps: "0 INCRBY k 5; sync; 0 DEL k; 0 INCR k; beat; 1 PEXPIRE k 300; settle; wait 500", value: "'1'",
            milliseconds: nil, without: .settlesBirthsEarly),
        .init(
            "SET ‖ a later EXPIRE", steps: "0 SET k a; sync; 0 SET k b; 1 PEXPIRE k 300; wait 500", value: "'b'",
            milliseconds: nil),
        .init(
            "RENAME onto a key ‖ EXPIRE of it",
            steps: "0 SADD k a; 0 SADD l b; sync; 1 PEXPIRE k 300; 0 RENAME l k; wait 500", value: "set {b}",
            milliseconds: nil),
        .init(
            "The new key is deleted too",
            steps: "0 HSET k f 1; sync; 1 PEXPIRE k 300; 0 DEL k; 0 HSET k g 2; 1<0; 1 HSET k h 3; 0 DEL k; wait 500",
            value: "hash {h 3}", milliseconds: nil, without: .keepsOrphanMarks),
        .init(
            "An expired field stays expired",
            steps: "0 HSET k u 1, PEXPIRE k 300; sync; 1 HSET k r 7; wait 400; 0 HSET k u 2",
            value: "hash {u 2}", milliseconds: nil, without: .revivesEndedLives),
        .init(
            "It stays so when the key is written on",
            steps: "0 HSET k u 1, PEXPIRE k 300; sync; 1 HSET k r 7; wait 400; 0 HSET k u 2; sync; 1 PEXPIRE k 700",
            value: "hash {u 2}", milliseconds: 700),
        .init(
            "Two backlogs of a limiter", steps: "0 INCRBY k 9, PEXPIRE k 200; wait 300; 1 INCR k, PEXPIRE k 600",
            value: "'1'", milliseconds: 600, without: .revivesEndedLives),
        .init(
            "Both regions go on counting in the second backlog",
            steps: "0 INCRBY k 9, PEXPIRE k 200; wait 300; 1 INCR k, PEXPIRE k 600; sync; 0 INCR k; 1 INCR k",
            value: "'3'", milliseconds: 600),
        .init(
            "The same after the cut has passed the first backlog",
            steps: "0 INCRBY k 9, PEXPIRE k 200; wait 300; 1 INCR k, PEXPIRE k 600; settle; 0 INCR k; 1 INCR k",
            value: "'3'", milliseconds: 600),
        .init(
            "Two backlogs of a limiter in a hash",
            steps: "0 HINCRBY k f 9, PEXPIRE k 200; wait 300; 1 HINCRBY k f 1, PEXPIRE k 600; sync; 0 HINCRBY k f 1; "
                + "1 HINCRBY k f 1", value: "hash {f 3}", milliseconds: 600),
        .init(
            "Two backlogs in a sorted set",
            steps: "0 ZINCRBY k 9 a, ZADD k 5 b, PEXPIRE k 200; wait 300; 1 ZINCRBY k 1 a, ZADD k 3 c, PEXPIRE k 600",
            value: "zset {a 1 c 3}", milliseconds: 600),
        .init(
            "A longer life joins a new one",
            steps: "0 HSET k u 1, PEXPIRE k 200; 1<0; 1 PEXPIRE k 2000; wait 300; 2 HSET k n 2, PEXPIRE k 600; sync; "
                + "1 PEXPIRE k 900", value: "hash {n 2 u 1}", milliseconds: 900, without: .noSpannedLives),
        .init(
            "An EXPIRE does not bring back what had expired",
            steps: "0 HSET k a 1; sync; 0 PEXPIRE k 100; wait 200; 1 HSET k b 2; sync; 0 PEXPIRE k 800",
            value: "hash {b 2}", milliseconds: 800, without: .keepsHiddenParts),
        .init(
            "The longest EXPIRE wins", steps: "0 HSET k f 1; sync; 0 PEXPIRE k 500; 1 PEXPIRE k 100; wait 200",
            value: "hash {f 1}", milliseconds: 500),
        .init(
            "PERSIST wins", steps: "0 SET k a PX 200; sync; 0 PERSIST k; 1 PEXPIRE k 500; wait 600", value: "'a'",
            milliseconds: nil),
        .init(
            "A shorter EXPIRE ‖ HSET", steps: "0 HSET k f 1, PEXPIRE k 900; sync; 0 PEXPIRE k 300; 1 HSET k g 2",
            value: "hash {f 1 g 2}", milliseconds: 300, without: .keptDeadlinesCompete),
        .init(
            "The first EXPIRE ‖ INCR", steps: "0 INCR k; sync; 0 PEXPIRE k 600; 1 INCR k", value: "'2'",
            milliseconds: 600),
        .init(
            "Two creators, one EXPIRE", steps: "0 HSET k u 1, PEXPIRE k 600; 1 HSET k s 2", value: "hash {s 2 u 1}",
            milliseconds: 600, without: .needsEveryBirth),
        .init("SET PX ‖ INCR", steps: "0 INCR k; sync; 0 SET k 10 PX 600; 1 INCR k", value: "'11'", milliseconds: 600),
        .init("SET PX loses to SET", steps: "0 SET k a PX 200; 1 SET k b; wait 300", value: "'b'", milliseconds: nil),
        .init(
            "An EXPIRE that comes late brings the elements back",
            steps: "0 SADD k a, PEXPIRE k 100; settle; 2 PEXPIRE k 900; 1<2; wait 200; 1 SADD k b; 0<1; 0 SCARD k",
            value: "set {a b}", milliseconds: 900),
    ]

    @Test("Every node ends with the documented value and TTL", arguments: stories, [2, 3])
    func documented(story: LifetimeStory, nodes: Int) {
        #expect(story.play(nodes: max(nodes, story.nodesMin)) == [])
    }

    #if DEBUG
        @Test("Without its rule a case ends otherwise", arguments: stories.filter { !$0.rule.isEmpty })
        func mutated(story: LifetimeStory) { #expect(story.play(nodes: 3, faults: story.rule) != []) }

        @Test func everyRuleHasACase() {
            #expect(Self.stories.reduce(Faults()) { $0.union($1.rule) } == .lifetimeRules)
        }
    #endif

    @Test("Counters, strings and collections with a TTL keep their compact forms while a member is away")
    func compactForms() {
        var regions = Regions(3)
        for step in ["0 INCR k", "0 PEXPIRE k 600", "1<0", "1 INCR k, PEXPIRE k 700", "0<1", "0 INCR k"] {
            regions.take(step)
        }
        for step in ["0 SET l text", "0 PEXPIRE l 600", "1<0", "1 PEXPIRE l 700", "0<1"] { regions.take(step) }
        for node in 0..<2 {
            #expect(text(regions.run(node, "A2.META k")).contains("counter"))
            #expect(text(regions.run(node, "A2.META l")).contains("marked"))
        }
    }

    @Test("The sweep removes the expired part of a collection that no client writes")
    func sweepRemovesExpiredPart() {
        var regions = Regions(2)
        for step in "0 SADD k a, PEXPIRE k 100; sync; 1 SADD k b; wait 200; 0 SADD k c".split(separator: "; ") {
            regions.take(String(step))
        }
        for _ in 0..<3 {
            regions.take("wait 11000")
            regions.take("settle")
        }
        #expect(regions.shown() == ["set {c}"])
        for node in 0..<2 {
            #expect(History(of: regions.simulation.nodes[node].partition(Workload.partitions[0]).pointee) == .init())
        }
    }

    /// One key, few commands and short TTLs, so that lives overlap far more often than in `SimulationTests`.
    @Test(
        "Equal versions show the same, and a key has a TTL if every creator gave it one", .longRunning, arguments: 0..<8
    )
    func randomSchedules(batch: UInt64) {
        let seeds = Search.seeds(count: 50)
        for seed in seeds.map({ $0 + batch * UInt64(seeds.count) }) {
            var schedule = LifetimeSchedule(seed: seed)
            let failures = schedule.run()
            guard failures.isEmpty else {
                Issue.record("seed \(seed): \(failures[0])\n\(schedule.steps.joined(separator: "; "))")
                return
            }
        }
    }
}

private struct LifetimeSchedule {
    private var regions = Regions(3)
    private var random: SeededRandom
    private let writes: [String]
    /// Every command that creates the key gives it a TTL.
    private let isMortal: Bool
    private(set) var steps: [String] = []

    private static let writesByType = [
        ["INCR k", "INCRBY k 5", "SET k 7"], ["SET k a", "APPEND k b", "SETBIT k 3 1"],
        ["HSET k f 1", "HSET k g 2", "HINCRBY k f 1", "HINCRBY k h 3", "HDEL k f"],
        ["RPUSH k a", "LPUSH k b", "LPOP k"], ["ZINCRBY k 1 a", "ZADD k 3 b", "ZREM k a"],
    ]

    init(seed: UInt64) {
        random = SeededRandom(seed: seed)
        writes = Self.writesByType[Int(seed % 5)]
        isMortal = seed % 2 == 1
    }

    mutating func run() -> [String] {
        var away: Int?
        for _ in 0..<70 where regions.simulation.failures.isEmpty {
            let node = random.below(3)
            let origin = random.below(3)
            take("wait \(random.below(8))")
            switch random.below(100) {
            case 0..<42: take("\(node) \(command(on: node))")
            case 42..<78: if away != node, away != origin { take("\(node)<\(origin)") }
            case 78..<86:
                take("beat")
                if away == nil { take("sync") }
            case 86..<89: if away == nil { take("settle") }
            case 89..<97: regions.simulation.maintain(node)
            default: away = away == nil ? node : nil
            }
            regions.simulation.compareEquals("after \(steps.count) steps")
            if isMortal, regions.run(node, "PTTL k", later: 0) == .integer(-1) { return ["node \(node) shows no TTL"] }
        }
        if regions.simulation.failures.isEmpty { regions.simulation.quiesce() }
        return regions.simulation.failures + regions.simulation.nodes.flatMap(\.failures)
    }

    private mutating func take(_ step: String) {
        steps.append(step)
        regions.take(step)
    }

    private mutating func command(on node: Int) -> String {
        let expire = "PEXPIRE k \([8, 20, 50, 160, 360][random.below(5)])"
        switch random.below(100) {
        case 0..<12: return "DEL k"
        case 12..<16 where !isMortal: return "PERSIST k"
        case 12..<34: return expire
        default:
            let write = writes[random.below(writes.count)]
            guard case .integer(let left) = regions.run(node, "PTTL k", later: 0) else { return write }
            let creates = write.hasPrefix("SET ") || left < 3
            return isMortal && creates || random.below(5) == 0 ? "\(write), \(expire)" : write
        }
    }
}
