/// The records that callers have requested ahead of their use, and the queue of those that have yet to be read.
import A2Keyspace
import A2OS
import Synchronization

/// Calls its completion when the last record of one request has been read.
final class ReadGroup: Sendable {
    /// The reads still outstanding, plus one until the requesting thread has added all its records.
    private let remaining = Atomic<Int>(1)
    private let completion: @Sendable () -> Void

    init(_ completion: @escaping @Sendable () -> Void) { self.completion = completion }

    func enter() { remaining.add(1, ordering: .relaxed) }

    func leave() { if remaining.subtract(1, ordering: .acquiringAndReleasing).newValue == 0 { completion() } }
}

struct PinnedTierRecords {
    private struct Pin {
        var count = 0
        var payload: [UInt64]?
        /// The requests that wait for this record. Not empty exactly while the record is queued or being read.
        var groups: [ReadGroup] = []
    }

    /// Looked up, never iterated.
    private var pins: [ColdID: Pin] = [:]
    private var queue: [ColdID] = []
    private var queueHead = 0
    private var idleReaders: [WakeUp] = []
    private var readerCount = 1
    /// The records that a reader takes at once.
    let batchCountMax: Int
    /// With this many readers, a disk with a latency of a millisecond serves at least 32,000 reads a second.
    private var readersMax: Int { batchCountMax > 1 ? 8 : 32 }

    init(batchCountMax: Int) { self.batchCountMax = batchCountMax }

    subscript(id: ColdID) -> [UInt64]? { pins[id]?.payload }

    /// Keeps a record's payload in memory until `unpin`, and makes `group` wait if it has not been read yet. Returns
    /// whether this call added the record to the read queue.
    mutating func pin(_ id: ColdID, for group: ReadGroup) -> Bool {
        pins[id, default: Pin()].count += 1
        guard pins[id]?.payload == nil else { return false }
        group.enter()
        pins[id]?.groups.append(group)
        guard pins[id]?.groups.count == 1 else { return false }
        queue.append(id)
        return true
    }

    mutating func unpin(_ id: ColdID) {
        pins[id]?.count -= 1
        removeIfUnused(id)
    }

    /// Drops the cached payload of a released record, because its number may be reused for another record.
    mutating func invalidate(_ id: ColdID) { if !pins.isEmpty { pins[id]?.payload = nil } }

    /// Stores the result of a read. Returns the groups that waited for it; the caller must call `leave` on each.
    mutating func finish(_ id: ColdID, payload: [UInt64]?) -> [ReadGroup] {
        let groups = pins[id]?.groups ?? []
        pins[id]?.groups = []
        pins[id]?.payload = payload
        removeIfUnused(id)
        return groups
    }

    private mutating func removeIfUnused(_ id: ColdID) {
        if pins[id]?.count == 0, pins[id]?.groups.isEmpty == true { pins[id] = nil }
    }

    // MARK: Readers

    /// Removes from the idle list, and returns, the readers that the caller must wake for `recordCount` newly queued
    /// records.
    mutating func recruit(for recordCount: Int) -> [WakeUp] {
        let idle = Array(idleReaders.suffix((recordCount + batchCountMax - 1) / batchCountMax))
        idleReaders.removeLast(idle.count)
        return idle
    }

    /// Returns whether the caller has to start a reader, so that one is free for the next record.
    mutating func addSpareReader() -> Bool {
        guard idleReaders.isEmpty, readerCount < readersMax else { return false }
        readerCount += 1
        return true
    }

    mutating func noteReaderFailed() { readerCount -= 1 }

    /// Queues a record again because it moved while it was being read.
    mutating func requeue(_ id: ColdID) { queue.append(id) }

    /// The next records to read. Nil if the queue is empty; `reader` is then registered as idle and waits to be woken.
    /// A batch may exceed `batchCountMax` if its records are close enough for a single read.
    mutating func takeBatch(orRest reader: WakeUp, _ table: TierRecordTable) -> [ColdID]? {
        guard queueHead < queue.count else {
            idleReaders.append(reader)
            return nil
        }
        var ids = Array(queue[queueHead...].prefix(batchCountMax))
        for next in queue[(queueHead + ids.count)...].prefix(batchCountMax == 1 ? 63 : 0) {
            guard let last = table[ids[ids.count - 1]], table[next]?.isClose(after: last) == true else { break }
            ids.append(next)
        }
        queueHead += ids.count
        if queueHead * 2 >= queue.count {
            queue.removeFirst(queueHead)
            queueHead = 0
        }
        return ids
    }
}
