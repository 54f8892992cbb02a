/// WATCH of many keys: exact for each, and cheap for the writes of all clients.
import A2Base
import Testing

@Suite struct WatchCommandsTests {
    @Test("A client that watches very many keys of one partition slows neither its own WATCH nor writes")
    func manyKeys() {
        let harness = NodeHarness()
        let count = 20_000
        let start = ContinuousClock.now
        let watch = ["WATCH"] + (0..<count).map { "{tag}\($0)" }
        #expect(harness.run(watch.map { Array($0.utf8) }) == Array("+OK\r\n".utf8))
        for number in 0..<count { _ = harness("SET", "{tag}other:\(number)", "1") }
        // A scan of all watched keys at each write would take minutes.
        #expect(ContinuousClock.now - start < .seconds(20))
        _ = harness("MULTI")
        _ = harness("PING")
        #expect(harness("EXEC") == "*1 +PONG")
        _ = harness("SET", "{tag}7", "1")
        _ = harness("MULTI")
        #expect(harness("EXEC") == "*0")
    }

    @Test("EXEC fails exactly when a watched key was written, in its database")
    func random() {
        let seed: UInt64 = 0xA2_0018
        var random = SeededRandom(seed: seed)
        let harness = NodeHarness()
        for round in 0..<500 {
            var watched: Set<String> = []
            var isWritten = false
            _ = harness("SELECT", "0")
            for _ in 0..<random.below(12) {
                let key = "{tag}\(random.below(20))"
                let database = random.below(2)
                _ = harness("SELECT", "\(database)")
                switch random.below(5) {
                case 0...2:
                    _ = harness("WATCH", key)
                    watched.insert("\(database) \(key)")
                case 3:
                    _ = harness("SET", key, "\(round)")
                    if watched.contains("\(database) \(key)") { isWritten = true }
                default:
                    if random.below(4) > 0 { continue }
                    _ = harness("UNWATCH")
                    watched = []
                    isWritten = false
                }
            }
            _ = harness("MULTI")
            _ = harness("PING")
            #expect(harness("EXEC") == (isWritten ? "*-1" : "*1 +PONG"), "seed \(seed), round \(round)")
        }
    }
}
