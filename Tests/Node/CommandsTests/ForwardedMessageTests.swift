/// The messages between an origin and a home.
import A2Base
import A2Remote
import Testing

@Suite struct ForwardedMessageTests {
    @Test("Damaged messages are rejected or decoded, and never trap")
    func damagedMessages() {
        var random = SeededRandom(seed: 1)
        for _ in 0..<20_000 {
            let rest = (0..<random.below(24)).map { _ in
                UInt8(random.below(4) == 0 ? random.below(256) : random.below(4))
            }
            let bytes = [UInt8(random.below(16))] + rest
            guard let encoded = ForwardedMessage(decoding: bytes)?.encoded else { continue }
            #expect(ForwardedMessage(decoding: encoded)?.encoded == encoded)
        }
    }
}
