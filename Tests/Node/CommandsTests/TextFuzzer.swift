/// Damages valid texts for the fuzzers of parsers. `A2_SEED` sets the seed, and `A2_SECONDS` how long each continues.
import A2Base
import A2TestSupport
import Testing

enum TextFuzzer {
    static func damaged(_ sample: [UInt8], with pieces: [String], _ random: inout SeededRandom) -> [UInt8] {
        var bytes = sample
        for _ in 0..<random.below(4) {
            let start = random.below(bytes.count + 1)
            let end = min(start + random.below(3), bytes.count)
            let other = random.below(bytes.count + 1)
            let inserted =
                switch random.below(6) {
                case 0: [UInt8(random.below(256))]
                case 1: [UInt8]()
                case 2: Array(bytes[other...].prefix(random.below(16)))
                default: Array(random.pick(pieces).utf8)
                }
            bytes.replaceSubrange(start..<end, with: inserted)
        }
        return bytes
    }

    /// `round` returns whether its input was accepted.
    static func run(_ name: String, rounds: Int, _ round: (inout SeededRandom, _ label: String) throws -> Bool) throws {
        let seed = Search.fuzzerSeed()
        let deadline = Deadline(seconds: Search.seconds ?? 0)
        var random = SeededRandom(seed: seed)
        var count = 0
        var accepted = 0
        while count < rounds || !deadline.hasPassed {
            if try round(&random, "seed \(seed), round \(count)") { accepted += 1 }
            count += 1
        }
        print("\(name): seed \(seed), \(accepted) of \(count) inputs accepted")
        #expect(accepted > count / 10 && accepted < count)
    }
}
