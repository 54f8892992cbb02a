/// Collects receives, sends and file reads, and runs them by one system call of io_uring. It belongs to one thread.
import A2Base
import A2CUring

public final class TransferBatch {
    private let ring: OpaquePointer
    private let transfers: UnsafeMutablePointer<a2_transfer>
    private let capacity: Int
    private var count = 0

    /// Nil where io_uring is not available, as in many containers and in the simulator. The caller then makes one
    /// system call for each transfer.
    public init?(capacity: Int) {
        #if DEBUG
            if SimulationHooks.current != nil { return nil }
        #endif
        guard let ring = a2_ring_open(UInt32(capacity)) else { return nil }
        self.ring = ring
        self.capacity = capacity
        transfers = .allocate(capacity: capacity)
    }

    deinit {
        a2_ring_close(ring)
        transfers.deallocate()
    }

    public var isFull: Bool { count == capacity }

    /// The buffer and the socket must stay as they are until `run`.
    public func receive(from socket: Int32, into bytes: UnsafeMutablePointer<UInt8>, count: Int, tag: Int) {
        add(.receive, socket, ByteView(start: bytes, count: count), tag: tag)
    }

    public func send(_ bytes: ByteView, to socket: Int32, tag: Int) { add(.send, socket, bytes, tag: tag) }

    /// Unlike a transfer on a socket, a read makes `run` wait.
    public func read(from file: Int32, at offset: Int, into bytes: UnsafeMutablePointer<UInt8>, count: Int, tag: Int) {
        add(.read, file, ByteView(start: bytes, count: count), offset: UInt64(offset), tag: tag)
    }

    private func add(_ operation: a2_operation, _ descriptor: Int32, _ bytes: ByteView, offset: UInt64 = 0, tag: Int) {
        precondition(!isFull, "a transfer was added to a full batch")
        transfers[count] = a2_transfer(
            operation: operation, descriptor: descriptor, bytes: bytes.start, count: UInt32(clamping: bytes.count),
            offset: offset, result: 0, tag: tag)
        count += 1
    }

    /// Runs the transfers and empties the batch. `finish` gets each result, a count or a negated errno, in the order of
    /// the transfers, and must not add new ones.
    @inline(__always)
    public func run(finish: (_ tag: Int, _ result: Int) -> Void) {
        guard count > 0 else { return }
        let status = a2_ring_run(ring, transfers, UInt32(count))
        precondition(status == 0, "io_uring has failed, and may still use the buffers")
        for index in 0..<count { finish(transfers[index].tag, Int(transfers[index].result)) }
        count = 0
    }
}
