/// The log pump's disk handling: when it syncs, how a full or slow disk holds writes, and its INFO figures.
import A2Backlog
import A2Base
import A2Commands
import A2Keyspace
import A2NodeState
import A2OS
import A2Options
import A2Storage
import Synchronization

extension LogPump {
    private static var syncMilliseconds: Int64 { 1000 }
    /// The sync interval under the policy `no`. Snapshots still need the log to become durable.
    private static var lazySyncMilliseconds: Int64 { 10_000 }
    /// The same interval while peers are linked. It is shorter because a joining node waits until its new id is
    /// durable, and peers drop a node that is silent for five seconds.
    private static var lazySyncMillisecondsWithPeers: Int64 { 2000 }

    /// The sync duration below which `isDiskQuick` is set. At this duration, as measured, syncing on the loop costs as
    /// much as waking a thread to sync.
    private static var quickSyncMicroseconds: Int64 { 1000 }

    // MARK: Syncing

    func syncIfDue(atOnce: Bool) throws(StorageError) {
        guard writer.durablePosition < writer.endPosition else {
            if control.buffer.durablePosition < writtenPosition { noteDurable() }
            return
        }
        let start = SystemClock.monotonicNanoseconds
        let now = MonotonicTime(milliseconds: start / 1_000_000)
        let isDue =
            atOnce || control.buffer.syncsEachBatch
            || now - lastSync >= syncPauseMilliseconds
        guard isDue else { return }
        try writer.sync()
        lastSync = now
        let took = (SystemClock.monotonicNanoseconds - start) / 1000
        counts.syncs &+= 1
        counts.lastSyncMicroseconds = took
        counts.syncDurations.add(microseconds: took)
        counts.slowestSyncMicroseconds = max(counts.slowestSyncMicroseconds, took)
        isDiskQuick.store(took < Self.quickSyncMicroseconds, ordering: .relaxed)
        noteDurable()
    }

    var syncPauseMilliseconds: Int64 {
        if !control.syncsLazily.load(ordering: .relaxed) { return Self.syncMilliseconds }
        let hasPeers = shared.peers.linkCount.load(ordering: .relaxed) > 0
        return hasPeers ? Self.lazySyncMillisecondsWithPeers : Self.lazySyncMilliseconds
    }

    // MARK: Full and slow disks

    /// Keeps the next segment preallocated. While that fails, `noteShortage` has writes refused.
    func lookForRoom(_ now: MonotonicTime) throws(StorageError) {
        // A batch that waited for room may have found it by itself, and allocated the following segment too.
        if writer.isNextReady, batch.isEmpty { return noteRoom() }
        guard !writer.isNextReady, now >= nextRoom else { return }
        nextRoom = now + 500
        switch try writer.prepareNext() {
        case .delayed(let error): noteShortage(error, now)
        case .ready:
            publishReserve()
            noteRoom()
        }
    }

    private func noteRoom() {
        guard let ended = shortage.take() else { return }
        probe("writes resume after a full disk")
        shared.node[gate: .disk] = nil
        shared.logger.notice(
            ended == .space
                ? "disk space is available again: writes are accepted"
                : "files can be opened again: writes are accepted")
        publish(SystemClock.monotonicTime)
    }

    func noteShortage(_ error: StorageError, _ now: MonotonicTime) {
        nextRoom = now + 500
        let found: PersistenceReport.Shortage = error.isFull ? .space : .descriptors
        guard exchange(&shortage, with: found) != found else { return }
        publish(now)
        let reason = error.errno.map { SystemError(operation: "", errno: $0).reason } ?? "No space left on device"
        shared.node[gate: .disk] = WriteGate("MISCONF Errors writing to the write-ahead log: \(reason)")
        shared.logger.error(
            found == .space
                ? "the disk is full: writes other than DEL and FLUSHALL are refused and replication to this node is paused; \(shared.node.persistence.withLock { $0.fullDiskAdvice })"
                : "the limit of open files is reached: writes are refused and replication to this node is paused; raise the limit with prlimit, and both resume",
            ["reason": .text("\(error)")])
    }

    /// Resumes the writes that were held because the log was behind.
    func letWritesGoOn() {
        guard control.holdsWrites.load(ordering: .relaxed) else { return }
        let hasLease = !control.buffer.awaitsLease(atMilliseconds: SystemClock.wallMilliseconds)
        let hasRoom = control.buffer.pendingBytes(end: backlog.end) < backlog.capacity / 4
        guard hasLease, hasRoom, !control.isTooOld(SystemClock.monotonicTime) else { return }
        probe("writes resume after a slow disk")
        control.holdsWrites.store(false, ordering: .sequentiallyConsistent)
        for mailbox in shared.mailboxes { mailbox.post(.resumePaused) }
    }

    // MARK: Reports

    func publish(_ now: MonotonicTime) {
        nextReport = now + 100
        counts.fsync = FsyncPolicy(shared.node.settings).rawValue
        let counts = counts
        let shortage = shortage
        let start = writer.firstPosition
        let end = writer.endPosition
        let durable = writer.durablePosition
        let segments = writer.segmentCount
        let neededBytes =
            shortage == .space
            ? shared.node.settings.integer(.logSegmentBytes) + batch.count + (batchTail?.view.count ?? 0) : 0
        shared.node.persistence.withLock {
            $0.fsync = counts.fsync
            $0.logStart = start
            $0.logEnd = end
            $0.logDurable = durable
            $0.segmentCount = segments
            $0.batches = counts.batches
            $0.syncs = counts.syncs
            $0.syncDurations = counts.syncDurations
            $0.lastSyncMicroseconds = counts.lastSyncMicroseconds
            $0.slowestSyncMicroseconds = counts.slowestSyncMicroseconds
            $0.shortage = shortage
            $0.neededDiskBytes = neededBytes
        }
    }
}
