/// Which keys count as cold, and which reads the peers learn of.
import A2Base
import Testing

@testable import A2Keyspace

@Suite struct AccessClockTests {
    @Test("Under LRU a key that was never used again goes first, but not for ever") func probation() {
        var random = SeededRandom(seed: 1)
        var clock = AccessClock()
        clock.seconds = 1 << 31 - 5
        let reused = clock.touched(clock.initialWord, &random)
        clock.seconds += 10
        let unused = clock.initialWord
        #expect(clock.coldness(unused) < clock.coldness(reused))
        clock.seconds += 10
        #expect(clock.coldness(unused) > clock.coldness(reused))
        #expect(clock.idleSeconds(unused) == 10 && clock.idleSeconds(reused) == 20)
    }

    @Test("A hot key is reported once in each round, and again if its report found no room", arguments: [false, true])
    func rounds(countsFrequency: Bool) {
        var random = SeededRandom(seed: 1)
        var clock = AccessClock()
        clock.countsFrequency = countsFrequency
        var word = countsFrequency ? clock.word(frequency: 255) : clock.initialWord
        for _ in 0..<5 {
            clock.round = clock.round.next(seconds: 10)
            var attempts = 0
            for _ in 0..<10 {
                clock.seconds += 1
                word = clock.read(word, &random) { _ in
                    attempts += 1
                    return attempts > 1
                }
            }
            #expect(attempts == 2)
        }
    }
}
