/// Moves backlog entries to the write-ahead log in batches. The log thread and the loops run it, one at a time.
///
/// The log thread runs it periodically. With `fsync always` and a fast disk, a loop whose replies are waiting runs it
/// itself, because waking a thread and being woken by it would take as long as the sync. A loop that finds another
/// thread here does not wait. It is notified when that thread leaves, and its writes may be durable by then.
///
/// A failed write or sync ends the process: the page cache may differ from the disk, and the process cannot find out. A
/// full disk does not. It is detected while a whole segment is still free, and until there is room again client writes
/// are rejected and peers' frames wait. Writes that are under way may exceed that segment, so a reply waits until the
/// log has space for its write. The same holds if there is no descriptor for the next segment.
import A2Backlog
import A2Base
import A2Commands
import A2Keyspace
import A2NodeState
import A2OS
import A2Options
import A2Storage
import Synchronization

final class LogPump: @unchecked Sendable {
    let shared: ProcessState
    let control: LogControl
    let backlog: Backlog
    /// Guards all mutable, non-atomic state below.
    private let lock = Lock()
    /// A thread tried to enter while another held the lock.
    private let isWanted = Atomic<Bool>(false)
    /// The last sync was faster than handing it to another thread would have been.
    let isDiskQuick = Atomic<Bool>(true)
    var writer: LogWriter
    /// The backlog position up to which everything is in the batch or written.
    private var position: UInt64
    var batch = ByteBuffer(capacity: 1 << 20)
    /// The body of the batch's last entry, if that is large. Copying a gigabyte would make the peers' frames wait.
    private(set) var batchTail: LargeBody?
    private var batchEntries = 0
    /// The bytes of all bodies that were taken from outside the ring.
    private var besideBytes: UInt64 = 0
    /// Transactions that the batch has begun but not ended. They must not be split across batches.
    private var openGroups = 0
    /// The backlog position up to which everything has been written to the kernel.
    var writtenPosition: UInt64
    /// Client writes from before this time have been written to the kernel.
    private var unwrittenSince = SystemClock.monotonicTime
    private(set) var lastWrite: MonotonicTime = .zero
    var lastSync: MonotonicTime = .zero
    var nextRoom: MonotonicTime = .zero
    private var nextFlush: MonotonicTime = .zero
    var nextReport: MonotonicTime = .zero
    /// The durable position has advanced, and waiters have not been notified yet.
    private var hasNews = false
    /// The stop has been marked as clean, so nothing more may be written.
    private var isFinished = false
    var counts = PersistenceReport()
    /// Why the log has no next segment; nil while it has one.
    var shortage: PersistenceReport.Shortage?

    private static var batchBytesMax: Int { workLimit(1 << 20, small: 4 << 10) }
    private static let consumedStepBytes: UInt64 = 32 << 10
    /// The retry interval for a batch that found the disk full.
    private static let roomlessMilliseconds: Int64 = 50

    init(_ shared: ProcessState, _ control: LogControl, _ store: Store) {
        self.shared = shared
        self.control = control
        writer = store.takeWriter()
        backlog = shared.node.backlog
        position = backlog.start
        writtenPosition = backlog.start
        counts = shared.node.persistence.withLock { $0 }
        control.endPosition.store(writer.endPosition, ordering: .relaxed)
        control.durableEnd.store(writer.durablePosition, ordering: .relaxed)
        control.buffer.note(LogPlace(backlog: position, log: writer.endPosition))
        publishReserve()
    }

    // MARK: Driving threads

    /// The state from which the log thread decides how long to sleep.
    struct Rest {
        /// How far the backlog has been read.
        let position: UInt64
        let hasBatch: Bool
        let hasOpenGroup: Bool
        let hasUnsynced: Bool
        let isDiskFull: Bool
        let lastWrite: MonotonicTime
        let nextSync: MonotonicTime
    }

    /// Serves the requests, writes the backlog to the log, and syncs if that is due. Called by the log thread.
    func turn(_ requests: [LogControl.Request], isEnding: Bool) -> Rest {
        lock.lock()
        defer { leave(for: nil) }
        // Pauses use the monotonic clock.
        let now = SystemClock.monotonicTime
        do throws(StorageError) {
            try obey(requests, isEnding: isEnding, now)
        } catch {
            // Exit here, before another thread enters and sees only that the log is closed.
            control.die(error)
        }
        letWritesGoOn()
        if now >= nextReport { publish(now) }
        return Rest(
            position: position, hasBatch: !batch.isEmpty, hasOpenGroup: openGroups > 0,
            hasUnsynced: writer.durablePosition < writer.endPosition, isDiskFull: shortage != nil,
            lastWrite: lastWrite,
            nextSync: lastSync + syncPauseMilliseconds)
    }

    private func obey(_ requests: [LogControl.Request], isEnding: Bool, _ now: MonotonicTime) throws(StorageError) {
        var wantsSync = isEnding
        for request in requests {
            switch request {
            case .dropBefore(let position):
                if try writer.removeSegments(endingBefore: position) > 0 {
                    control.buffer.forgetPlaces(before: writer.firstPosition)
                    nextRoom = now
                    nextReport = now
                }
            case .beginSegment(let done):
                if writer.isNextReady { try writer.moveOn(forBatchBytes: 0) }
                wantsSync = true
                done.signal()
            case .servePeersFrom(let position): control.buffer.forgetPlaces(before: writer.segmentStart(of: position))
            case .sync: wantsSync = true
            case .end: break
            }
        }
        try writeAndSync(atOnce: wantsSync, now)
    }

    /// Writes the backlog, syncs if that is due, and publishes the age of the unsynced writes. Clients keep writing
    /// while the disk is busy, so the age counts from the start of the turn, unless writes were held throughout.
    private func writeAndSync(atOnce: Bool, _ now: MonotonicTime) throws(StorageError) {
        let wereWritesHeld = control.holdsWrites.load(ordering: .relaxed)
        let end = backlog.end
        try lookForRoom(now)
        try writeAll(now)
        try syncIfDue(atOnce: atOnce)
        // On a full disk, the entries that are left have not been acknowledged.
        if (batch.isEmpty ? position : writtenPosition) >= end || shortage != nil {
            unwrittenSince = wereWritesHeld ? SystemClock.monotonicTime : now
        }
        if writer.durablePosition >= writer.endPosition {
            control.unsyncedSinceMilliseconds.store(unwrittenSince.milliseconds, ordering: .relaxed)
        }
    }

    /// Called by a loop whose replies wait: makes all complete backlog entries durable. Returns at once if another
    /// thread holds the lock; that thread notifies the loop when it leaves.
    func commit(for loop: Int) {
        guard tryEnter() else { return }
        defer { leave(for: loop) }
        if isFinished { return }
        let now = SystemClock.monotonicTime
        // Stop at the present end: the threads that write later commit their own entries.
        let end = backlog.end
        do throws(StorageError) {
            try lookForRoom(now)
            // An earlier entry that another thread was still writing is complete after one sync, so try twice.
            for _ in 0..<2 where writtenPosition < end {
                try writeAll(upTo: end, now)
                try syncIfDue(atOnce: true)
            }
            // Sync what was written under a previous policy.
            try syncIfDue(atOnce: true)
        } catch {
            control.die(error)
        }
        letWritesGoOn()
        if now >= nextReport { publish(now) }
    }

    /// Ends the log cleanly, and returns its end position. This is the log thread's last call to the pump.
    func finish() -> UInt64 {
        lock.lock()
        defer { leave(for: nil) }
        do throws(StorageError) {
            let end = try writer.finishCleanly()
            isFinished = true
            noteDurable()
            publish(SystemClock.monotonicTime)
            return end
        } catch {
            control.die(error)
        }
    }

    private func tryEnter() -> Bool {
        if lock.tryLock() { return true }
        // Set this before the second attempt, so that a thread that leaves afterwards sees it.
        isWanted.store(true, ordering: .sequentiallyConsistent)
        atomicMemoryFence(ordering: .sequentiallyConsistent)
        return lock.tryLock()
    }

    /// Releases the pump's lock, and then wakes the threads that wait for a sync, since a woken loop may need the lock
    /// at once. `loop` is the caller, which checks for itself.
    private func leave(for loop: Int?) {
        let hasNews = hasNews
        self.hasNews = false
        lock.unlock()
        atomicMemoryFence(ordering: .sequentiallyConsistent)
        let isWanted = isWanted.load(ordering: .sequentiallyConsistent)
        // Clear the flag before notifying, so that a loop that arrives now is notified by the next thread to leave.
        if isWanted { self.isWanted.store(false, ordering: .sequentiallyConsistent) }
        if hasNews || isWanted { wakeLoops(but: loop) }
        if hasNews { wakeDurabilityWaiters() }
    }

    /// Makes the loops with replies awaiting sync check the durable position again.
    private func wakeLoops(but loop: Int?) {
        for (index, counters) in shared.counters.enumerated()
        where index != loop && counters.repliesAwaitingSync.load(ordering: .sequentiallyConsistent) > 0 {
            shared.mailboxes[index].post(.logDurable)
        }
    }

    /// Wakes WAITAOF clients, and the peer thread, which sends durability acks and, under `fsync always`, frames.
    private func wakeDurabilityWaiters() {
        for (index, counters) in shared.counters.enumerated()
        where counters.clientsWaiting.load(ordering: .sequentiallyConsistent) > 0 {
            shared.mailboxes[index].post(.peersAcknowledged)
        }
        if shared.peers.linkCount.load(ordering: .relaxed) > 0 { shared.peers.wakeUp.signal() }
    }

    /// Call when everything written is durable.
    func noteDurable() {
        invariant(writer.durablePosition == writer.endPosition, "writes count as durable before their sync")
        control.durableEnd.store(writer.durablePosition, ordering: .releasing)
        control.buffer.noteDurable(upTo: writtenPosition)
        hasNews = true
    }

    // MARK: Writing

    /// Writes the backlog up to `end`, in batches. The last batch is kept if the disk is full, or if a transaction is
    /// still being appended.
    private func writeAll(upTo end: UInt64 = .max, _ now: MonotonicTime) throws(StorageError) {
        if try !flushWhole(now) { return }
        defer { control.buffer.consume(upTo: position) }
        while position < end, let entry = backlog.entryForLog(at: position) {
            // Flush before an entry that may exceed the reserved space, so that the writes which fit do not wait with
            // it on a full disk.
            let mayNotFit = entry.kind == .groupBegins || batch.count + entry.length > reserveBytes
            if mayNotFit, try !flushWhole(now) { return }
            if let kind = LogEntryKind(entry.kind)?.rawValue {
                if let beside = control.buffer.takeBeside(position) {
                    // Give a large entry its own batch, if the preceding one can be written.
                    _ = try flushWhole(now)
                    take(entry.length, kind, beside)
                } else {
                    LogEntry.appendHead(kind: kind, length: entry.length, into: &batch)
                    backlog.copy(position, entry.length, into: &batch)
                }
                batchEntries += 1
            } else {
                openGroups += entry.kind == .groupBegins ? 1 : -1
                invariant(openGroups >= 0, "a transaction ends in the log without having begun")
            }
            // Every writer reads the consumed position, so storing it for each entry would cost them all a cache miss.
            if position / Self.consumedStepBytes != entry.next / Self.consumedStepBytes {
                control.buffer.consume(upTo: entry.next)
            }
            position = entry.next
            if batch.count >= Self.batchBytesMax || batchTail != nil, try !flushWhole(now) { return }
        }
        if try flushWhole(now), openGroups == 0 { batch.shrink(to: 4 * Self.batchBytesMax) }
    }

    /// The reserved space, less a margin for the headers of batches.
    private var reserveBytes: Int { writer.reservedBytes - writer.reservedBytes / 16 }

    /// Tells the other threads how much space the log has reserved. Does nothing while a batch is pending, because
    /// `besideBytes` then includes bodies that are not written.
    func publishReserve() {
        guard batch.isEmpty else { return }
        control.buffer.noteReserved(bytes: reserveBytes, after: position, besideBytes: besideBytes)
    }

    /// Writes the batch, if it is nonempty and has no open transaction. Returns false if the disk is full.
    private func flushWhole(_ now: MonotonicTime) throws(StorageError) -> Bool {
        if batch.isEmpty || openGroups > 0 { return true }
        return try flush(now)
    }

    private func take(_ length: Int, _ kind: Int, _ beside: LargeBody) {
        invariant(batchTail == nil, "an entry after the tail of a batch")
        if openGroups > 0 { probe("a transaction logs a large value") }
        besideBytes &+= UInt64(beside.view.count)
        LogEntry.appendHead(kind: kind, length: length + beside.view.count, into: &batch)
        backlog.copy(position, length, into: &batch)
        if openGroups == 0 { batchTail = beside } else { batch.append(beside.view) }
    }

    /// Writes the batch to the log. Returns false, and keeps the batch, if disk space or a descriptor is lacking.
    private func flush(_ now: MonotonicTime) throws(StorageError) -> Bool {
        if now < nextFlush { return false }
        control.buffer.consume(upTo: position)
        writer.writesAhead = control.buffer.isSynchronous.load(ordering: .relaxed)
        do throws(StorageError) {
            try writer.append(
                batch.view, followedBy: batchTail?.view ?? .empty, entryCount: batchEntries,
                unixMilliseconds: SystemClock.clusterMilliseconds)
        } catch {
            guard error.isShortage else { throw error }
            probe("a batch waits for disk space")
            noteShortage(error, now)
            // Otherwise a writer that waits for room in the backlog would cause constant retries.
            nextFlush = now + Self.roomlessMilliseconds
            return false
        }
        batch.removeAll()
        batchTail = nil
        batchEntries = 0
        invariant(position > writtenPosition && openGroups == 0, "a batch repeats entries or splits a transaction")
        writtenPosition = position
        lastWrite = now
        counts.batches &+= 1
        shared.node.cluster.logStepCount.wrappingAdd(1, ordering: .relaxed)
        control.endPosition.store(writer.endPosition, ordering: .releasing)
        control.buffer.note(LogPlace(backlog: writtenPosition, log: writer.endPosition))
        // Reject further writes as soon as the last segment is in use.
        if !writer.isNextReady { try lookForRoom(now) }
        publishReserve()
        return true
    }
}
