/// A large buffer grows in place, or by a copy once its start has been consumed.
import A2Base
import Testing

@Suite struct ByteBufferTests {
    @Test("A buffer of megabytes keeps its bytes as it grows", arguments: [0, 5]) func growth(consumed: Int) {
        let piece = (0..<100_003).map { UInt8(truncatingIfNeeded: $0 &* 31) }
        var buffer = ByteBuffer()
        var expected: [UInt8] = []
        for round in 0..<50 {
            buffer.append(piece)
            expected += piece
            guard round == 20 else { continue }
            buffer.consume(consumed)
            expected.removeFirst(consumed)
        }
        let isEqual = buffer.array == expected
        #expect(isEqual)
    }
}
