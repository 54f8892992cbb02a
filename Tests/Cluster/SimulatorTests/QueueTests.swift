/// Workers in three regions on one queue; messages and invalidations that follow their data.
import A2Base
import A2CRDT
import A2Commands
import A2NodeState
import A2RESP
import A2Replication
import A2TestSupport
import Synchronization
import Testing

@testable import A2Simulator

@Suite(.longRunning) struct QueueTests {
    enum Kind: CaseIterable {
        case list, sortedSet, stream

        func push(_ job: String) -> [String] {
            self == .list
                ? ["LPUSH", "q", job] : self == .sortedSet ? ["ZADD", "q", "1", job] : ["XADD", "q", "*", "f", job]
        }

        var pop: [String] {
            self == .stream
                ? ["XREADGROUP", "GROUP", "g", "c", "COUNT", "1", "BLOCK", "0", "STREAMS", "q", ">"]
                : [self == .list ? "BRPOP" : "BZPOPMIN", "q", "0"]
        }
    }

    private static let jobCount = 200

    /// How often each job was done. Most are pushed in the first region, which cannot keep up: the others help by turns.
    private func work(
        _ kind: Kind, seed: UInt64, turn: String = "300", cuts: Bool = false, prepare: (SimNode) -> Void = { _ in }
    ) -> [Int] {
        let scenario = Scenario.mesh(3)
        let loops = (0..<3).map { SimulatedLoop(scenario, $0) }
        var random = SeededRandom(seed: seed)
        for loop in loops {
            loop.call("CONFIG", "SET", "pop-turn-ms", turn)
            prepare(loop.core)
            if kind == .stream { loop.call("XGROUP", "CREATE", "q", "g", "$", "MKSTREAM") }
            loop.send(kind.pop, as: 1)
        }
        scenario.pass(300)
        var done = [Int](repeating: 0, count: Self.jobCount)
        var wakes = [-1, -1, -1]
        for step in 0..<3000 where done.contains(0) {
            if step < Self.jobCount { loops[max(random.below(8) - 5, 0)].send(kind.push("job\(step)"), as: 0) }
            if cuts, step % 40 == 0 {
                let node = random.below(3)
                if step < 300, random.below(2) == 0 {
                    scenario.part(node, (node + 1) % 3)
                } else {
                    scenario.join(node, (node + 1) % 3)
                }
            }
            scenario.pass(4)
            for (index, loop) in loops.enumerated() {
                if step % 10 == 0 { loop.tick("q") }
                loop.deliverClientEvents()
                if wakes[index] == step { loop.send(kind.pop, as: 1) }
                guard let reply = loop.replies.removeValue(forKey: 1)?.leaves else { continue }
                for word in reply where word.hasPrefix("job") { done[Int(word.dropFirst(3)) ?? 0] += 1 }
                if kind == .stream { loop.call("XACK", "q", "g", reply[1]) }
                wakes[index] = step + 2 + random.below(5)
            }
        }
        for node in 0..<3 { scenario.join(node, (node + 1) % 3) }
        #expect(scenario.rest() == [], "seed \(seed)")
        #expect(scenario.shown("q").count == 1, "seed \(seed)")
        if kind == .stream { #expect(loops[2].call("XPENDING", "q", "g").leaves == ["0"], "seed \(seed)") }
        return done
    }

    private static let seeds = Search.seeds(count: 1, from: 1)

    @Test("With links up every job is done once", arguments: Kind.allCases) func once(kind: Kind) {
        for seed in Self.seeds { #expect(Set(work(kind, seed: seed)) == [1], "seed \(seed)") }
    }

    @Test("With links cut no job is lost", arguments: [Kind.list, .stream]) func atLeastOnce(kind: Kind) {
        for seed in Self.seeds { #expect(!work(kind, seed: seed, cuts: true).contains(0), "seed \(seed)") }
    }

    @Test("Without turns jobs are done twice") func withoutTurns() {
        #expect(work(.list, seed: 1, turn: "0").count { $0 > 1 } > 10)
    }

    @Test("An element that a waiting client takes at once is in no frame") func takenAtOnce() {
        let scenario = Scenario.mesh(2)
        let loop = SimulatedLoop(scenario, 0)
        loop.send(["BLPOP", "q", "0"], as: 1)
        loop.call("RPUSH", "q", "job")
        loop.deliverClientEvents()
        #expect(loop.replies[1]?.leaves == ["q", "job"])
        #expect(loop.core.sent.flatMap(\.keys).allSatisfy { $0.element.isEmpty })
    }

    #if DEBUG
        @Test("Without the pause between two turns jobs are done twice") func withoutPause() {
            let done = work(.stream, seed: 1) {
                $0.node.listeners.interest.leavesPauseOut.store(true, ordering: .relaxed)
            }
            #expect(done.contains { $0 > 1 })
        }

        @Test("A message waits for a value that comes by repair", arguments: [true, false])
        func messageFollowsData(hasRule: Bool) {
            let scenario = Scenario.mesh(2)
            let sender = SimulatedLoop(scenario, 0)
            let listener = SimulatedLoop(scenario, 1)
            if !hasRule { scenario.node(1).stack.leaveOut(.messagesPassFrames) }
            #expect(sender.call("PUBLISH", "changes", "unheard") == .integer(0))
            listener.subscribe("changes")
            scenario.pass(200)
            scenario.runAndDropLargeFrame(0, "SET k \(String(repeating: "x", count: 100_000))")
            scenario.pass(2)
            #expect(sender.call("PUBLISH", "changes", "k") == .integer(1))
            for _ in 0..<5000 where listener.messages.isEmpty {
                scenario.pass(1)
                listener.deliverClientEvents()
            }
            #expect(listener.messages == ["k"])
            #expect(listener.call("STRLEN", "k") == .integer(hasRule ? 100_000 : 0))
        }
    #endif

    @Test("A write in another region invalidates, as a frame and as a state", arguments: [1, 100_000])
    func invalidation(bytes: Int) {
        let scenario = Scenario.mesh(2)
        let reader = SimulatedLoop(scenario, 1)
        reader.call("CLIENT", "TRACKING", "ON")
        reader.call("MGET", "k", "other")
        scenario.runAndDropLargeFrame(0, "SET k \(String(repeating: "x", count: bytes))")
        scenario.pass(2000)
        reader.deliverClientEvents()
        #expect(reader.invalidated == ["k"])
    }
}
