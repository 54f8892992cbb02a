/// A batch gives the results of single system calls, and waits for no socket.
import A2Base
import A2OS
import A2Uring
import Testing

@Suite(.enabled(if: TransferBatch(capacity: 1) != nil, "this machine forbids io_uring"))
struct TransferBatchTests {
    @Test func reportsEmptyFullAndClosedSockets() throws {
        let batch = try #require(TransferBatch(capacity: 4))
        let (near, far) = try Socket.pair()
        defer { Socket.close(near) }
        let size = 16 << 20
        let bytes = UnsafeMutablePointer<UInt8>.allocate(capacity: size)
        defer { bytes.deallocate() }
        var results = [0, 0, 0, 0]
        batch.receive(from: far, into: bytes, count: 8, tag: 0)
        batch.send(ByteView(start: bytes, count: size), to: near, tag: 1)
        batch.send(ByteView(start: bytes, count: size), to: near, tag: 2)
        batch.receive(from: far, into: bytes, count: 8, tag: 3)
        batch.run { results[$0] = $1 }
        #expect(results[0] == -11 && (1..<size).contains(results[1]) && results[2] == -11 && results[3] == 8)

        Socket.close(far)
        batch.send(ByteView(start: bytes, count: 1), to: near, tag: 0)
        batch.run { results[$0] = $1 }
        #expect(results[0] < 0 && results[0] != -11)
    }
}
