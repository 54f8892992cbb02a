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
    /// By slot.
    private var charges: [Int] = []
    private var totalBytes = 0
    private var sending: [Int] = []

    /// Sends the turn's replies. What the sockets take is not charged.
    static func flush(_ loop: EventLoop) {
        loop.eviction.sending.replaceSubrange(loop.eviction.sending.indices, with: loop.scheduled)
        loop.flushScheduled()
        enforce(loop, changed: loop.eviction.sending)
    }

    /// `changed` are the slots whose memory may have grown.
    static func enforce(_ loop: EventLoop, changed: some Sequence<Int>) {
        let own = loop.counters
        let all = loop.shared.counters
        var isOverLimit: Bool {
            own.chargedBytes.store(loop.eviction.totalBytes, ordering: .relaxed)
            return all.reduce(0) { $0 + $1.chargedBytes.load(ordering: .relaxed) } > loop.limits.clientBytesMax
        }
        for slot in changed { loop.eviction.charge(slot, loop.connections[slot]) }
        while isOverLimit {
            let largest = loop.eviction.recount(loop.connections)
            guard isOverLimit else { break }
            let bytes = largest.map { loop.eviction.charges[$0] } ?? 0
            own.largestEvictableBytes.store(bytes, ordering: .sequentiallyConsistent)
            let awaited = all.indices.filter {
                let other = all[$0].largestEvictableBytes.load(ordering: .sequentiallyConsistent)
                return other < 0 || other > bytes
            }
            for index in awaited { loop.shared.mailboxes[index].wakeUp.signal() }
            guard awaited.isEmpty, let largest, let connection = loop.connections[largest] else { return }
            loop.warnings.noteClosed(connection, "it uses the most memory", bytes: bytes, limit: .maxmemoryClients)
            LoopCounters.bump(own.clientsEvicted, 1)
            loop.closing.removeAll { $0 == largest }
            loop.close(largest)
            loop.eviction.charge(largest, nil)
        }
        own.largestEvictableBytes.store(-1, ordering: .relaxed)
    }

    private mutating func charge(_ slot: Int, _ connection: UnsafeMutablePointer<Connection>?) {
        if slot >= charges.count { charges += repeatElement(0, count: slot + 1 - charges.count) }
        let bytes = connection.map { $0.pointee.isInLoginPool ? 0 : $0.pointee.chargedBytes } ?? 0
        totalBytes += bytes - exchange(&charges[slot], with: bytes)
    }

    /// Returns the slot of the largest client that may be evicted.
    private mutating func recount(_ connections: borrowing ConnectionTable) -> Int? {
        var largest: Int?
        for (slot, connection) in connections.slots.enumerated() {
            charge(slot, connection)
            guard let connection, charges[slot] > 0, !connection.session.pointee.isNoEvict else { continue }
            if largest.map({ charges[slot] > charges[$0] }) ?? true { largest = slot }
        }
        return largest
    }
}

extension Connection {
    /// Beyond `memoryBytes`: the stored values that unsent replies keep alive, and what the client has registered.
    var chargedBytes: Int {
        let shared = max(reply.pointee.outputBytes - reply.pointee.buffer.count, 0)
        let prefixes = session.pointee.tracking?.prefixes.reduce(0) { $0 + $1.count + Session.registrationBytes } ?? 0
        return memoryBytes + shared + deferredPushes.count + subscriptions.bytes + session.pointee.watchedBytes
            + prefixes
    }
}
