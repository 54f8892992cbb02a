/// Forwarding while homes change. A2_SEED replays a seed, and A2_RUNS sets how many each test takes.
import A2Base
import A2Execution
import A2Remote
import A2Simulator
import A2TestSupport
import Testing

@Suite(.longRunning) struct ForwardingTests {
    private let seeds = Search.seeds(count: 1)

    private func play(_ seed: UInt64, breaksLinks: Bool, faults: RoutingFaults = []) -> ForwardingWorld {
        let world = ForwardingWorld(seed: seed, breaksLinks: breaksLinks, faults: faults)
        world.run(milliseconds: 2500)
        return world
    }

    @Test("Across planned moves no command fails, and a session sees all its earlier writes")
    func plannedMoves() {
        for seed in seeds {
            let world = play(seed, breaksLinks: false)
            #expect(world.failures.prefix(3) == [], "seed \(seed)")
            #expect(world.counts.replies > 300, "seed \(seed): \(world.counts)")
        }
    }

    @Test("When links break, no write runs twice, and only UNCERTAIN leaves its outcome open")
    func brokenLinks() {
        for seed in seeds {
            let world = play(seed, breaksLinks: true)
            #expect(world.failures.prefix(3) == [], "seed \(seed)")
            #expect(world.counts.replies > 300, "seed \(seed): \(world.counts)")
        }
    }

    @Test("A write that reaches a restarted home before it accepts writes is sent again")
    func recoveringHome() {
        let world = ForwardingWorld(seed: 0, breaksLinks: false)
        world.recover(0, milliseconds: 300)
        world.run(milliseconds: 1000)
        #expect(world.failures.prefix(3) == [])
        #expect(world.counts.replies > 100, "\(world.counts)")
    }

    @Test("A holder that lags becomes the home only once it has caught up", arguments: [true, false])
    func laggingHolder(hasRule: Bool) {
        let world = ForwardingWorld(seed: 0, breaksLinks: false, faults: hasRule ? [] : .acceptsLaggingHome)
        world.returnLaggingHolder(atMilliseconds: 300, catchesUpAtMilliseconds: 2500)
        world.run(milliseconds: 3500)
        #expect(world.failures.isEmpty == hasRule, "\(world.failures.prefix(3))")
        #expect(world.isHomeOfAllKeys(0))
    }

    @Test("Without the handover a session misses its own write")
    func withoutHandover() {
        let failures = (0..<5).lazy.flatMap { play($0, breaksLinks: false, faults: .skipsHandover).failures }
        #expect(failures.contains { $0.contains("misses an earlier write") })
    }

    @Test("A lost write that is sent again runs twice")
    func repeatedWrite() {
        let failures = (0..<5).lazy.flatMap { play($0, breaksLinks: true, faults: .repeatsLostWrites).failures }
        #expect(failures.contains { $0.contains("has run twice") })
    }

    @Test("Damaged messages are rejected or decoded, and never trap")
    func damagedMessages() {
        var random = SeededRandom(seed: 1)
        for _ in 0..<20_000 {
            let rest = (0..<random.below(24)).map { _ in
                UInt8(random.below(4) == 0 ? random.below(256) : random.below(4))
            }
            let bytes = [UInt8(32 + random.below(13))] + rest
            _ = ForwardedMessage.receivingLoop(of: bytes, from: 255, loopCount: 3)
            guard let encoded = ForwardedMessage(decoding: bytes)?.encoded else { continue }
            #expect(ForwardedMessage(decoding: encoded)?.encoded == encoded)
        }
    }
}
