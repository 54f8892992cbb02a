/// The thread that runs the log pump, periodically or when woken. It also renews the clock lease and requests
/// snapshots.
import A2Backlog
import A2Base
import A2Commands
import A2Keyspace
import A2NodeState
import A2OS
import A2Options
import A2Storage
import Synchronization

final class LogThread {
    let shared: ProcessState
    let control: LogControl
    let pump: LogPump
    let poller: Poller
    private var disk: DiskWatch
    private var nextLease: MonotonicTime = .zero
    private var schedule = SnapshotSchedule()
    /// A partition was locked when the lease was renewed, so its clock must be checked soon.
    private var hasMissedPartition = false
    private var isEnding = false
    /// The last pause ended before its timeout, so the mailbox may have a request.
    private var wasWoken = true
    /// When the thread last found a frame that this node wrote.
    private var lastOwnWrite = MonotonicTime.distantPast
    /// When the shutdown began to wait for room on a full disk.
    private var roomlessSince: MonotonicTime?

    /// The interval while there are writes. Longer pauses make larger batches.
    private static let paceMilliseconds = 5
    /// The interval while only peers write. It can be longer, because peers keep their frames until this node has
    /// synced them.
    private static let collectingMilliseconds: Int64 = 50
    /// Writes count as going on for this long after the last one.
    private static let busyMilliseconds: Int64 = 200
    private static let leaseCheckMilliseconds: Int64 = 250
    private static let leaseRetryMilliseconds: Int64 = 10
    /// A clean shutdown waits this long for room on a full disk.
    private static let roomMillisecondsMax: Int64 = 1000

    init(_ shared: ProcessState, _ control: LogControl, _ pump: LogPump) throws(SystemError) {
        self.shared = shared
        self.control = control
        self.pump = pump
        disk = DiskWatch(path: shared.node.settings.text(.dataDir))
        poller = try Poller(capacity: 4)
        try poller.add(control.notifier.wakeUp.descriptor, token: 0, for: .read)
    }

    /// Runs until a stop is requested.
    func run() {
        do throws(StorageError) {
            while true {
                let rest = try turn()
                if !isEnding {
                    sleep(rest)
                    continue
                }
                if rest.position == shared.node.backlog.end, !rest.hasBatch { break }
                if rest.isDiskFull, !hopesForRoom() { return endWithoutRoom() }
            }
            let end = pump.finish()
            control.keeper.note(control.buffer.placesNow.sample)
            // The stop is not clean while the node is recovering its own writes: a restart must recover them again.
            if control.hasAllOwnWrites.load(ordering: .acquiring) || ServerFaults.marksAnyStopAsClean.isInjected {
                try control.keeper.markClean(logPosition: end)
            }
        } catch {
            control.die(error)
        }
    }

    private func hopesForRoom() -> Bool {
        let now = SystemClock.monotonicTime
        let since = roomlessSince ?? now
        roomlessSince = since
        pause(milliseconds: 20)
        return now - since < Self.roomMillisecondsMax
    }

    /// Stops the log on a full disk. The unwritten entries are writes whose replies were awaiting sync, and frames from
    /// peers. The frames were not acknowledged as durable, so the peers resend them. The stop is not marked as clean,
    /// so the next start asks the peers.
    private func endWithoutRoom() {
        _ = pump.finish()
        shared.logger.warning(
            "the disk is full: stopping without saving the latest replicated writes, and those that got no reply; free space before restarting, and the peers will resend theirs"
        )
    }

    private func turn() throws(StorageError) -> LogPump.Rest {
        let requests = exchange(&wasWoken, with: true) ? control.mailbox.takeAll() : []
        if requests.contains(where: { $0.isEnd }) { isEnding = true }
        let now = SystemClock.monotonicTime
        if control.buffer.takeOwnEntries() { lastOwnWrite = now }
        let formerLease = control.buffer.leaseMilliseconds
        // The lease is renewed outside the pump's lock, so no client's reply waits for that write.
        try renewLease(now)
        let rest = pump.turn(requests, isEnding: isEnding)
        if control.buffer.leaseMilliseconds != formerLease {
            control.keeper.noteRenewal(tookMilliseconds: SystemClock.monotonicTime - now)
        }
        if !isEnding { watchDisk(now) }
        shared.node.cluster.logStepCount.wrappingAdd(1, ordering: .relaxed)
        return rest
    }

    private func renewLease(_ now: MonotonicTime) throws(StorageError) {
        let isOver = control.buffer.awaitsLease(atMilliseconds: SystemClock.wallMilliseconds)
        let isStale = control.isEndingStale.exchange(false, ordering: .acquiringAndReleasing)
        guard now >= nextLease || isOver || isStale else { return }
        control.keeper.note(control.buffer.placesNow.sample)
        hasMissedPartition = try !control.renewLease(
            shared, logPosition: control.durableEnd.load(ordering: .acquiring))
        nextLease = now + (hasMissedPartition ? Self.leaseRetryMilliseconds : Self.leaseCheckMilliseconds)
    }

    /// Requests snapshots, and the deletion of history when the disk is about to fill.
    private func watchDisk(_ now: MonotonicTime) {
        let node = shared.node
        let logEnd = control.endPosition.load(ordering: .acquiring)
        guard disk.measureIfDue(node, shared.logger, logEnd: logEnd, now: now) else { return }
        let decision = schedule.decide(
            node.persistence.withLock { $0 }, logEnd: logEnd, dataBytes: node.memory.storedBytes,
            settings: node.settings,
            now: now)
        node.persistence.withLock { $0.diskIsPressed = decision.isDiskPressed }
        if decision.isSnapshotDue, decision.isDiskPressed || logEnd >= control.snapshotPaysFrom.load(ordering: .relaxed)
        {
            control.snapshots.ask()
        } else if decision.isDiskPressed {
            control.snapshots.wakeUp.signal()
        }
    }

    private func sleep(_ rest: LogPump.Rest) {
        // The rest of the transaction follows shortly; if its writer waits for room, it wakes this thread.
        if rest.hasOpenGroup { return pause(milliseconds: 1) }
        if rest.hasBatch { return pause(milliseconds: 50) }
        let now = SystemClock.monotonicTime
        let isSynchronous = control.buffer.isSynchronous.load(ordering: .relaxed)
        let isBusy = !isSynchronous && rest.lastWrite > now - Self.busyMilliseconds
        if isBusy, lastOwnWrite > now - Self.busyMilliseconds || control.buffer.tellsOnlyDurable {
            return pause(milliseconds: Self.paceMilliseconds)
        }
        control.isCollecting.store(isBusy, ordering: .relaxed)
        guard control.notifier.arm(shared.node.backlog, seen: rest.position, unless: control.leavesToTimer) else {
            // The loops sync by themselves, and this thread would only contend with them.
            if isSynchronous, pump.isDiskQuick.load(ordering: .relaxed) { pause(milliseconds: 1) }
            return
        }
        var longest = hasMissedPartition ? Self.leaseRetryMilliseconds : isBusy ? Self.collectingMilliseconds : 500
        if rest.hasUnsynced { longest = min(longest, max(rest.nextSync - now, 1)) }
        pause(milliseconds: Int(longest))
        control.notifier.disarm()
    }

    /// Ends early if another thread posts a request, or waits for room in the backlog.
    private func pause(milliseconds: Int) { wasWoken = poller.wait(timeoutMilliseconds: milliseconds) > 0 }
}
