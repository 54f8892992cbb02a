/// Moves what the backlog gets to the disk, in batches. A thread that needs that turns it, one at a time.
///
/// The log thread does at its pace. With `fsync always` a loop whose replies wait for the disk goes there itself, where
/// the disk is quick: to wake a thread, and to be woken by it, would take as long as the sync. A loop that finds
/// another thread here does not wait. It is told when to come again, and its writes may be on the disk by then.
///
/// A failed write or sync is the end of the process: what the system still holds in memory may not be what is on the
/// disk, and the process cannot find out. A full disk is not: that shows while a whole segment is still free, and until
/// there is room again clients' writes are refused and peers' frames wait.
import Base
import Commands
import Engine
import NodeState
import OS
import Options
import Replication
import Storage
import Synchronization

final class LogPump: @unchecked Sendable {
    let shared: ProcessState
    let control: LogControl
    let backlog: Backlog
    /// Guards everything below that changes and is not atomic.
    private let lock = Lock()
    /// A thread has come while another was here.
    private let isWanted = Atomic<Bool>(false)
    /// The last sync was over sooner than another thread would have seen to it.
    let isDiskQuick = Atomic<Bool>(true)
    var writer: LogWriter<SystemDisk>
    /// Of the backlog: everything before is in the batch, or written.
    private var position: UInt64
    var batch = ByteBuffer(capacity: 1 << 20)
    private var batchEntries = 0
    /// Transactions of which the batch has the beginning and not the end: they are not to be torn.
    private var openGroups = 0
    /// Of the backlog: everything before has been handed to the system.
    var writtenPosition: UInt64
    private(set) var lastWriteMilliseconds: Int64 = 0
    var lastSyncMilliseconds: Int64 = 0
    var nextRoomMilliseconds: Int64 = 0
    private var nextFlushMilliseconds: Int64 = 0
    var nextReportMilliseconds: Int64 = 0
    /// There is more on the disk than has been told.
    private var hasNews = false
    /// The end has been marked as clean: nothing comes behind it.
    private var isFinished = false
    var counts = PersistenceReport()

    private static let batchBytesMax = 1 << 20
    /// Between tries to write a batch for which there was no room.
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
    }

    // MARK: The threads that turn it

    /// What the log thread goes by when it rests.
    struct Rest {
        /// Of the backlog: how far it has been read.
        let position: UInt64
        let hasBatch: Bool
        let hasOpenGroup: Bool
        let hasUnsynced: Bool
        let isDiskFull: Bool
        let lastWriteMilliseconds: Int64
    }

    /// By the log thread.
    func turn(_ requests: [LogControl.Request], isEnding: Bool) -> Rest {
        lock.lock()
        defer { leave(for: nil) }
        // Pauses go by the monotonic clock.
        let now = SystemClock.monotonicMilliseconds
        do throws(StorageError) {
            try obey(requests, isEnding: isEnding, now)
        } catch {
            // Before another thread comes in and finds only that the log is closed.
            control.die(error)
        }
        letWritesGoOn()
        if now >= nextReportMilliseconds { publish(now) }
        return Rest(
            position: position, hasBatch: !batch.isEmpty, hasOpenGroup: openGroups > 0,
            hasUnsynced: writer.durablePosition < writer.endPosition, isDiskFull: counts.diskIsFull,
            lastWriteMilliseconds: lastWriteMilliseconds)
    }

    private func obey(_ requests: [LogControl.Request], isEnding: Bool, _ now: Int64) throws(StorageError) {
        var wantsSync = isEnding
        for request in requests {
            switch request {
            case .dropBefore(let position):
                if try writer.removeSegments(endingBefore: position) > 0 {
                    control.buffer.forgetPlaces(before: writer.firstPosition)
                }
            case .servePeersFrom(let position): control.buffer.forgetPlaces(before: writer.segmentStart(of: position))
            case .sync: wantsSync = true
            case .end: break
            }
        }
        try lookForRoom(now)
        try writeAll(now)
        try syncIfDue(atOnce: wantsSync)
    }

    /// By a loop whose replies wait: all that is whole in the backlog now goes to the disk. Returns at once if another
    /// thread is here; that thread tells the loop when it leaves.
    func commit(for loop: Int) {
        guard tryEnter() else { return }
        defer { leave(for: loop) }
        if isFinished { return }
        let now = SystemClock.monotonicMilliseconds
        // What others write from here on they see to themselves.
        let end = backlog.end
        do throws(StorageError) {
            try lookForRoom(now)
            // What another thread was just writing before this loop did is whole after a sync.
            for _ in 0..<2 where writtenPosition < end {
                try writeAll(upTo: end, now)
                try syncIfDue(atOnce: true)
            }
            // What was written before the policy was this one.
            try syncIfDue(atOnce: true)
        } catch {
            control.die(error)
        }
        letWritesGoOn()
        if now >= nextReportMilliseconds { publish(now) }
    }

    /// By the log thread, as the last.
    func finish() -> UInt64 {
        lock.lock()
        defer { leave(for: nil) }
        do throws(StorageError) {
            let end = try writer.finishCleanly()
            isFinished = true
            noteDurable()
            publish(SystemClock.monotonicMilliseconds)
            return end
        } catch {
            control.die(error)
        }
    }

    private func tryEnter() -> Bool {
        if lock.tryLock() { return true }
        // Before the second try: a thread that leaves after that sees it.
        isWanted.store(true, ordering: .sequentiallyConsistent)
        atomicMemoryFence(ordering: .sequentiallyConsistent)
        return lock.tryLock()
    }

    /// Others are told behind the lock: a loop that is woken comes here next. `loop` looks for itself.
    private func leave(for loop: Int?) {
        let hasNews = hasNews
        self.hasNews = false
        lock.unlock()
        atomicMemoryFence(ordering: .sequentiallyConsistent)
        let isWanted = isWanted.load(ordering: .sequentiallyConsistent)
        // Before they are told, so that a loop that comes now is told by the next.
        if isWanted { self.isWanted.store(false, ordering: .sequentiallyConsistent) }
        if hasNews || isWanted { tellLoops(but: loop) }
        if hasNews { tellThoseWhoWaitForPeers() }
    }

    /// Those with replies that wait look again at what is on the disk.
    private func tellLoops(but loop: Int?) {
        for (index, counters) in shared.counters.enumerated()
        where index != loop && counters.repliesWithheld.load(ordering: .sequentiallyConsistent) > 0 {
            shared.mailboxes[index].post(.logDurable)
        }
    }

    /// WAITAOF, and what peers wait for: frames under `fsync always`, and the word that theirs are on this disk.
    private func tellThoseWhoWaitForPeers() {
        for (index, counters) in shared.counters.enumerated()
        where counters.clientsWaiting.load(ordering: .sequentiallyConsistent) > 0 {
            shared.mailboxes[index].post(.peersAcknowledged)
        }
        if shared.peers.linkCount.load(ordering: .relaxed) > 0 { shared.peers.wakeUp.signal() }
    }

    /// Everything that has been written is on the disk.
    func noteDurable() {
        control.durableEnd.store(writer.durablePosition, ordering: .releasing)
        control.buffer.noteDurable(upTo: writtenPosition)
        control.unsyncedSinceMilliseconds.store(0, ordering: .relaxed)
        hasNews = true
    }

    // MARK: Writing

    /// Everything that is in the backlog before `end`, in batches. Leaves the last where the disk has no room for it, or
    /// where a transaction is still being entered.
    private func writeAll(upTo end: UInt64 = .max, _ now: Int64) throws(StorageError) {
        if try !flushWhole(now) { return }
        while position < end, let entry = backlog.entryForLog(at: position) {
            if let kind = LogRecordKind(entry.kind)?.rawValue {
                if let beside = control.buffer.takeBeside(position) {
                    // By itself, if there is room for what came before it.
                    _ = try flushWhole(now)
                    try take(entry.length, kind, beside)
                } else {
                    LogEntry.appendHead(kind: kind, length: entry.length, into: &batch)
                    backlog.copy(position, entry.length, into: &batch)
                }
                batchEntries += 1
            } else {
                openGroups += entry.kind == .groupBegins ? 1 : -1
            }
            position = entry.next
            control.buffer.consume(upTo: position)
            if batch.count >= Self.batchBytesMax, try !flushWhole(now) { return }
        }
        if try flushWhole(now), openGroups == 0 { batch.shrink(to: 4 * Self.batchBytesMax) }
    }

    /// Writes the batch, if there is one that may be. False where the disk has no room for it.
    private func flushWhole(_ now: Int64) throws(StorageError) -> Bool {
        if batch.isEmpty || openGroups > 0 { return true }
        return try flush(now)
    }

    private func take(_ length: Int, _ kind: Int, _ beside: LargeBody) throws(StorageError) {
        LogEntry.appendHead(kind: kind, length: length + beside.view.count, into: &batch)
        backlog.copy(position, length, into: &batch)
        batch.append(beside.view)
    }

    /// Returns whether there was room.
    private func flush(_ now: Int64) throws(StorageError) -> Bool {
        if now < nextFlushMilliseconds { return false }
        writer.writesAhead = control.buffer.isSynchronous.load(ordering: .relaxed)
        do throws(StorageError) {
            try writer.append(batch.view, entryCount: batchEntries, unixMilliseconds: SystemClock.wallMilliseconds)
        } catch {
            guard error.isFull else { throw error }
            noteFull(error, now)
            // A writer who waits for room in the backlog would have it tried all the time.
            nextFlushMilliseconds = now + Self.roomlessMilliseconds
            return false
        }
        batch.removeAll()
        batchEntries = 0
        writtenPosition = position
        lastWriteMilliseconds = now
        counts.batches &+= 1
        control.endPosition.store(writer.endPosition, ordering: .releasing)
        control.buffer.note(LogPlace(backlog: writtenPosition, log: writer.endPosition))
        if control.unsyncedSinceMilliseconds.load(ordering: .relaxed) == 0 {
            control.unsyncedSinceMilliseconds.store(now, ordering: .relaxed)
        }
        return true
    }
}
