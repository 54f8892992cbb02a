/// Measures the buffer memory and the waits of a loop's clients, a tenth of them per tick to spread the cost.
import A2Base
import A2Commands
import A2NodeState
import A2RESP
import Synchronization

struct ClientCensus {
    private var nextSlot = 0
    private var bytes = 0
    private var origins = FrequentValues<ClientOrigin>()
    private var clientCount = 0
    /// When the loop last had more clients than at the tick before.
    private var lastGrowth = MonotonicTime.longAgo
    private var oldestWait: OldestWait?
    private var stuckReader: StuckReader?
    private var inputBytesMax = 0
    private var outputBytesMax = 0
    /// The previous round's maxima, so that a recent peak is still reported.
    private var lastInputBytesMax = 0
    private var lastOutputBytesMax = 0

    private static let ticksPerRound = 10

    /// Measures the next connections, and publishes the counters at the end of a round. It also shrinks the query
    /// buffers of idle connections.
    mutating func step(
        _ connections: ConnectionTable, _ counters: LoopCounters, _ waits: WaitMeter, isCrowded: Bool,
        now: MonotonicTime
    ) {
        if case let count = counters.clients.load(ordering: .relaxed), exchange(&clientCount, with: count) < count {
            lastGrowth = now
        }
        let end = min(nextSlot + connections.slots.count / Self.ticksPerRound + 1, connections.slots.count)
        while nextSlot < end {
            if let connection = connections[nextSlot] {
                if connection.pointee.lastActive < now - 2000 {
                    connection.pointee.query.shrink(to: 16)
                }
                bytes += connection.pointee.memoryBytes
                if let wait = waits.wait(of: connection) { oldestWait = wait.merged(with: oldestWait) }
                if connection.pointee.unreadSince != .zero { noteStuck(connection) }
                // Count the origins of connections that are between two seconds and a minute old, to find a leak. An
                // ordinary connection is closed at once, or is as old as its application.
                let isYoung = 2000..<60_000 ~= now - connection.pointee.createdAt
                if isCrowded || isYoung && now - lastGrowth < 60_000 {
                    origins.add(ClientOrigin(connection.session.pointee))
                }
                inputBytesMax = max(inputBytesMax, connection.pointee.query.capacity)
                outputBytesMax = max(outputBytesMax, connection.reply.pointee.outputBytes)
            }
            nextSlot += 1
        }
        guard nextSlot >= connections.slots.count else { return }
        counters.clientBytes.store(bytes, ordering: .relaxed)
        counters.inputBufferBytesMax.store(max(inputBytesMax, lastInputBytesMax), ordering: .relaxed)
        counters.outputBufferBytesMax.store(max(outputBytesMax, lastOutputBytesMax), ordering: .relaxed)
        let counted = exchange(&origins, with: FrequentValues())
        counters.clientOrigins.withLock { $0 = counted }
        let oldest = oldestWait.take()
        counters.oldestWait.withLock { $0 = oldest }
        let stuck = stuckReader.take()
        counters.stuckReader.withLock { $0 = stuck }
        lastInputBytesMax = inputBytesMax
        lastOutputBytesMax = outputBytesMax
        nextSlot = 0
        bytes = 0
        inputBytesMax = 0
        outputBytesMax = 0
    }

    private mutating func noteStuck(_ connection: UnsafeMutablePointer<ClientConnection>) {
        let reader = StuckReader(
            id: connection.session.pointee.id, address: connection.pointee.address,
            unsentBytes: connection.pointee.unsentBytes, since: connection.pointee.unreadSince)
        if reader.unsentBytes > 0 { stuckReader = reader.older(stuckReader) }
    }

    /// Records the output of a client that is not reading, since the peak may pass between two rounds.
    mutating func noteOutput(bytes: Int) { outputBytesMax = max(outputBytesMax, bytes) }
}
