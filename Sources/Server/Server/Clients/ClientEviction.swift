/// `maxmemory-clients`: while all clients together use more than the limit, the largest is disconnected.
///
/// Each loop publishes the sum for its own clients. A sum may still include clients that have closed, so above the
/// limit every loop first counts again and publishes its largest client. The loop with the largest of all evicts it.
import A2Base
import A2NodeState
import A2OS
import A2Options
import A2RESP
import Synchronization

struct ClientEviction {
    /// The bytes charged to each client, by slot.
    private var charges: [Int] = []
    private var totalBytes = 0
    private let shared: ProcessState
    private let own: LoopCounters

    init(_ shared: ProcessState, loopIndex: Int) {
        self.shared = shared
        own = shared.counters[loopIndex]
    }

    /// The client that this loop has to close now, and the bytes charged to it. Nil if the clients are within
    /// `bytesMax`, or if another loop has a larger client or has not counted yet; such loops are woken.
    mutating func nextVictim(among connections: ConnectionTable, bytesMax: Int) -> (slot: Int, bytes: Int)? {
        guard exceeds(bytesMax), case let largest = recount(connections), exceeds(bytesMax) else {
            own.largestEvictableBytes.store(-1, ordering: .relaxed)
            return nil
        }
        let bytes = largest.map { charges[$0] } ?? 0
        own.largestEvictableBytes.store(bytes, ordering: .sequentiallyConsistent)
        let awaited = shared.counters.indices.filter {
            let other = shared.counters[$0].largestEvictableBytes.load(ordering: .sequentiallyConsistent)
            return other < 0 || other > bytes
        }
        for index in awaited { shared.mailboxes[index].wakeUp.signal() }
        return awaited.isEmpty ? largest.map { ($0, bytes) } : nil
    }

    private func exceeds(_ bytesMax: Int) -> Bool {
        own.chargedBytes.store(totalBytes, ordering: .relaxed)
        return shared.counters.reduce(0) { $0 + $1.chargedBytes.load(ordering: .relaxed) } > bytesMax
    }

    mutating func charge(_ slot: Int, _ connection: UnsafeMutablePointer<ClientConnection>?) {
        if slot >= charges.count { charges += repeatElement(0, count: slot + 1 - charges.count) }
        let bytes = connection.map { $0.pointee.isInLoginPool ? 0 : $0.pointee.chargedBytes } ?? 0
        totalBytes += bytes - exchange(&charges[slot], with: bytes)
    }

    /// Returns the slot of the largest client that may be evicted.
    private mutating func recount(_ connections: ConnectionTable) -> Int? {
        var largest: Int?
        for (slot, connection) in connections.slots.enumerated() {
            charge(slot, connection)
            guard let connection, charges[slot] > 0, !connection.session.pointee.isNoEvict else { continue }
            if largest.map({ charges[slot] > charges[$0] }) ?? true { largest = slot }
        }
        return largest
    }
}

extension ClientConnection {
    /// The bytes that count toward `maxmemory-clients`: `memoryBytes`, the stored values that unsent replies keep
    /// alive, deferred pushes, subscriptions, watched keys and tracking prefixes.
    var chargedBytes: Int {
        let shared = max(reply.pointee.outputBytes - reply.pointee.buffer.count, 0)
        let prefixes = session.pointee.tracking?.prefixes.reduce(0) { $0 + $1.count + Session.registrationBytes } ?? 0
        return memoryBytes + shared + deferredPushes.count + subscriptions.bytes + session.pointee.watchedBytes
            + prefixes
    }
}
