/// The thread that writes snapshots while the loops serve clients: partition by partition, in slices.
///
/// Recovery replays the log from where the snapshot began, so writes need not pause. A snapshot is committed once the
/// log is durable up to its end; until then it may hold writes that a crash would remove from the log.
///
/// A snapshot gives way to the other threads until it is urgent: a client waits for it, or the log has grown too far.
import A2Backlog
import A2Base
import A2Commands
import A2Execution
import A2Keyspace
import A2NodeState
import A2OS
import A2Options
import A2Storage
import Synchronization

final class SnapshotThread {
    let shared: ProcessState
    let log: LogControl
    let store: Store
    private let poller: Poller
    private var scrubs = ScrubSchedule()
    private var nextYieldNanoseconds: Int64 = 0
    /// The log position from which the running snapshot is urgent, because the log cannot be shortened before the
    /// snapshot is complete.
    private var hurryPosition = UInt64.max

    private static var backgroundName: String { "a2-background" }

    init(_ shared: ProcessState, _ log: LogControl, _ store: Store) throws(SystemError) {
        self.shared = shared
        self.log = log
        self.store = store
        poller = try Poller(capacity: 2)
        try poller.add(log.snapshots.wakeUp.descriptor, token: 0, for: .read)
        postponeNext()
    }

    private func postponeNext() {
        let position = store.kept.snapshots.last.map { $0.start &+ $0.uncompressedBytes }
        log.snapshotPaysFrom.store(position ?? 0, ordering: .relaxed)
    }

    /// Runs until a stop is requested.
    func run() {
        while !log.snapshots.isEnding {
            let request = log.snapshots.take()
            if request.isWanted {
                let failure = save()
                for reply in request.replies { reply.complete(failure: failure) }
                continue
            }
            dropOldest()
            let interval = shared.node.settings.integer(.scrubInterval)
            let isDamaged = shared.node.persistence.withLock { $0.damage != nil }
            if scrubs.takeDue(intervalSeconds: isDamaged ? min(interval, 60) : interval) { scrub() }
            _ = poller.wait(timeoutMilliseconds: 1000)
        }
    }

    /// Reads the node's files back. If one is damaged, a snapshot of the data in memory replaces all older files,
    /// because a restart would stop at the damage.
    private func scrub() {
        guard let damage = findDamage() else { return }
        shared.logger.warning(
            "a file is damaged: this node replaces it by a new snapshot, before which an undo can no longer reach; check the disk",
            ["reason": .text(damage)])
        // A restart reads whole segments, so the snapshot has to begin in a new one.
        guard let begun = try? WakeUp() else { return }
        log.mailbox.post(.beginSegment(done: begun))
        begun.wait(timeoutMilliseconds: 10_000)
        guard save() == nil else { return }
        var shorter = store.kept
        while let next = shorter.withoutOldest(keeping: 1, reaching: .max) { shorter = next }
        guard (try? store.shorten(to: shorter)) != nil else { return }
        log.mailbox.post(.dropBefore(shorter.logNeededFrom))
        store.reportKept(to: shared.node)
        _ = findDamage()
    }

    private func findDamage() -> String? {
        var damage: String?
        var givesWay = false
        do {
            let durable = log.durableEnd.load(ordering: .acquiring)
            try Thread.givingWay(name: Self.backgroundName) { () throws(StorageError) in
                try store.scrub(snapshotCount: shared.node.settings.integer(.snapshotKeep), durable: durable) {
                    // At most 250 MB a second.
                    _ = poller.wait(timeoutMilliseconds: 4)
                    givesWay = log.snapshots.isAwaited
                    return !log.snapshots.isEnding && !givesWay
                }
            }
        } catch { if error.isUnreadable { damage = error.withoutAdvice } }
        guard !givesWay else {
            probe("a scrub gives way to a snapshot that a client waits for")
            scrubs.repeatSoon()
            return nil
        }
        shared.node.persistence.withLock { [damage] in $0.damage = damage }
        return damage
    }

    /// Deletes the oldest snapshot and its log if the settings no longer retain them. One at a time, because the log
    /// stalls while it deletes segments, and the free space shows only afterwards.
    private func dropOldest() {
        let (retention, isCrowded) = SnapshotRetention.current(shared.node, diskUsedPercent: store.diskUsedPercent)
        let isCutShort = isCrowded && shared.node.settings.integer(.snapshotKeepHours) > 0
        let kept = store.kept
        let logEnd = log.endPosition.load(ordering: .acquiring)
        let reach = retention.reachUnixMilliseconds(
            snapshotBytes: kept.snapshots.map(\.uncompressedBytes), logBytes: logEnd - min(kept.logNeededFrom, logEnd))
        guard let shorter = kept.withoutOldest(keeping: retention.count, reaching: reach) else { return }
        do throws(StorageError) {
            try store.shorten(to: shorter)
            if isCutShort {
                shared.logger.notice(
                    "the disk is nearly full or above snapshot-keep-disk-percent: the oldest snapshot was deleted early, which shortens the undo history; free disk space to keep more"
                )
            }
        } catch {
            shared.logger.error(
                "cannot delete the oldest snapshot, so its disk space stays in use; check the data directory's permissions and free space",
                ["reason": .text(error.description)])
            // Deleting log segments makes room for the next attempt.
            guard error.isFull else { return }
        }
        log.mailbox.post(.dropBefore(shorter.logNeededFrom))
        store.reportKept(to: shared.node)
    }

    private var isLate: Bool { log.endPosition.load(ordering: .relaxed) >= hurryPosition }

    /// Yields the core to other threads, but for at most a fifth of the time. On busy cores a yield costs milliseconds,
    /// so with one for each slice even an empty snapshot would take more than ten seconds.
    private func yieldIfDue() {
        guard SystemClock.monotonicNanoseconds >= nextYieldNanoseconds, !isLate else { return }
        let start = SystemClock.monotonicNanoseconds
        Thread.yield()
        let end = SystemClock.monotonicNanoseconds
        nextYieldNanoseconds = end + max(250_000, 4 * (end - start))
    }

    /// Returns nil on success, or Redis' error reply for a failed snapshot.
    private func save() -> String? {
        let started = SystemClock.clusterMilliseconds
        let steadyStart = SystemClock.monotonicTime
        shared.node.persistence.withLock {
            $0.isSaving = true
            $0.saveStartMilliseconds = started
        }
        var outcome: SnapshotFacts?
        var reason = ""
        do throws(StorageError) { outcome = try write(started) } catch { reason = error.description }
        let milliseconds = SystemClock.monotonicTime - steadyStart
        dropOldest()
        store.reportKept(to: shared.node)
        let frames = shared.node.statistics.counts.frames
        shared.node.persistence.withLock {
            $0.isSaving = false
            $0.lastSaveSeconds = milliseconds / 1000
            $0.lastSaveFailed = !reason.isEmpty
            guard let outcome else { return }
            $0.saves &+= 1
            $0.lastSaveUnixSeconds = outcome.createdUnixMilliseconds / 1000
            $0.snapshotBytes = Int(outcome.bytes)
            $0.snapshotKeys = Int(outcome.keys)
            $0.snapshotStart = outcome.start
            $0.framesAtSave = frames
        }
        guard let outcome else {
            if log.snapshots.isEnding { return "ERR the server is shutting down" }
            if reason.isEmpty, log.snapshots.isCancelled { return "ERR BGSAVE CANCEL has abandoned the snapshot" }
            shared.logger.error(
                "no snapshot was written: the write-ahead log keeps growing and restarts take longer; fix the cause, then run BGSAVE",
                ["reason": .text(reason)])
            return "ERR \(reason)"
        }
        shared.logger.notice(
            "snapshot written",
            [
                "file": .text(outcome.fileName), "keys": .number(Int(outcome.keys)),
                "bytes": .number(Int(outcome.bytes)),
                "duration-ms": .number(Int(milliseconds)),
            ])
        return nil
    }

    /// Returns nil if the process stops first, or the snapshot is cancelled.
    private func write(_ now: Int64) throws(StorageError) -> SnapshotFacts? {
        let walk = SnapshotWalk(shared.node, locking: shared.locks)
        var origin = walk.origin
        let holdings = shared.node.cluster.holdings
        // Any write not yet in the log will come after this position.
        let (holding, start) = holdings.beginSnapshot { log.endPosition.load(ordering: .acquiring) }
        defer { holdings.endSnapshot() }
        origin.holding = holding
        let settings = shared.node.settings
        hurryPosition = start + UInt64(max(settings.integer(.snapshotAfterBytes), shared.node.memory.storedBytes) / 8)
        let clusterKey = Array(settings.text(.cluster).utf8).withView { Fingerprint.key(named: $0) }
        var digest = StateDigest(beforeMilliseconds: .min, key: clusterKey)
        let number = store.nextSnapshotNumber
        var writer = try store.beginSnapshot(
            number, start: start, databases: shared.node.databaseCount, replica: origin.replica, now)
        if settings.flag(.snapshotCompression) { writer.enableCompression() }
        let isWhole = try forEachPartition { (partition) throws(StorageError) in
            yieldIfDue()
            try walk.write(partition) { (bytes, isSlice) throws(StorageError) in
                if isSlice { try? digest.add(slice: bytes, databases: shared.node.databaseCount) }
                try writer.append(partition: partition, bytes)
                // Yield before taking the partition lock, or a loop waiting for that lock would also wait for this
                // thread's core.
                yieldIfDue()
            }
            try writer.end(partition: partition)
            probe("a snapshot has written a partition")
        }
        guard isWhole else { return nil }
        if walk.isOutdated(origin) { return try write(now) }
        guard let end = waitForDisk() else { return nil }
        let byteCount = try writer.finish(
            SnapshotFooter(
                partitionCount: UInt32(Slots.partitionCount), keyCount: UInt64(digest.keysAndSystemRecords),
                digest: digest.sum, end: end, versions: origin.encoded))
        var facts = SnapshotFacts(
            number: number, start: start, end: end, createdUnixMilliseconds: SystemClock.clusterMilliseconds,
            bytes: UInt64(byteCount),
            keys: UInt64(digest.keys))
        facts.uncompressedBytes = UInt64(writer.uncompressedBytes)
        probe("a snapshot is complete, but not in the manifest")
        try store.keep(facts, durablePosition: log.durableEnd.load(ordering: .acquiring))
        postponeNext()
        log.mailbox.post(.servePeersFrom(store.kept.logStart(ofNewest: settings.integer(.snapshotKeep))))
        return facts
    }

    /// Runs `write` at a low priority until the snapshot is urgent. Returns false if the snapshot is cancelled.
    private func forEachPartition(_ write: (Int) throws(StorageError) -> Void) throws(StorageError) -> Bool {
        var next = 0
        try Thread.givingWay(name: Self.backgroundName) { () throws(StorageError) in
            while next < Slots.partitionCount, !log.snapshots.isCancelled, !isLate, !log.snapshots.isAwaited {
                try write(next)
                next += 1
            }
        }
        for partition in next..<Slots.partitionCount {
            if log.snapshots.isCancelled { return false }
            try write(partition)
        }
        return true
    }

    /// Waits until every write that the snapshot may have seen is durable. Returns the log's durable position, or nil
    /// if the process stops first.
    private func waitForDisk() -> UInt64? {
        let walked = shared.node.backlog.end
        log.mailbox.post(.sync)
        while log.buffer.durablePosition < walked {
            if log.snapshots.isEnding || !log.isRunning.load(ordering: .relaxed) { return nil }
            _ = poller.wait(timeoutMilliseconds: 5)
        }
        return log.snapshots.isEnding ? nil : log.durableEnd.load(ordering: .acquiring)
    }
}

extension SnapshotRetention {
    /// The retention that the settings and the free disk space allow. `isCrowded` means that the disk has no room for
    /// the history of snapshot-keep-hours.
    static func current(_ node: Node, diskUsedPercent: Int) -> (retention: SnapshotRetention, isCrowded: Bool) {
        let settings = node.settings
        let hours = Int64(settings.integer(.snapshotKeepHours))
        let isPressed = node.persistence.withLock { $0.diskIsPressed || $0.diskIsFull }
        let isCrowded = isPressed || diskUsedPercent >= settings.integer(.snapshotKeepDiskPercent)
        let reach = hours == 0 || isCrowded ? .max : SystemClock.clusterMilliseconds - hours * 3_600_000
        var retention = SnapshotRetention(
            count: isPressed ? 1 : settings.integer(.snapshotKeep), reachUnixMilliseconds: reach)
        retention.ratio = settings.integer(.snapshotKeepRatio)
        retention.floorBytes = settings.integer(.snapshotKeepBytes)
        return (retention, isCrowded)
    }
}
