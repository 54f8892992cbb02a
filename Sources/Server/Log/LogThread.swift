/// The thread that turns the log's pump: at a pace, or when the bell rings. Besides it renews the stamp lease, and asks
/// for snapshots.
import Base
import Commands
import Engine
import NodeState
import OS
import Options
import Replication
import Storage
import Synchronization

final class LogThread {
    let shared: ProcessState
    let control: LogControl
    let pump: LogPump
    let poller: Poller
    private var nextLeaseMilliseconds: Int64 = 0
    private var lastSavingMilliseconds: Int64 = 0
    /// A partition was held when the lease was renewed: its clock is to be looked at soon.
    private var hasMissedPartition = false
    private var isEnding = false
    /// When the end began to wait for room on a full disk.
    private var roomlessSinceMilliseconds: Int64?

    /// While there is something to write: longer pauses make larger batches.
    private static let paceMilliseconds = 5
    private static let leaseCheckMilliseconds: Int64 = 250
    private static let leaseRetryMilliseconds: Int64 = 10
    /// After a snapshot that failed.
    private static let retryMilliseconds: Int64 = 60_000
    /// An orderly end waits this long for room on a full disk.
    private static let roomMillisecondsMax: Int64 = 1000

    init(_ shared: ProcessState, _ control: LogControl, _ pump: LogPump) throws(SystemError) {
        self.shared = shared
        self.control = control
        self.pump = pump
        poller = try Poller(capacity: 4)
        try poller.add(control.bell.wakeUp.descriptor, token: 0, for: .read)
    }

    /// Turns until told to end.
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
            // A node that still asks for its past has to ask again.
            control.keeper.note(control.buffer.placesNow.sample)
            if control.hasAllOwnWrites.load(ordering: .acquiring) { try control.keeper.markClean(logPosition: end) }
        } catch {
            control.die(error)
        }
    }

    private func hopesForRoom() -> Bool {
        let now = SystemClock.monotonicMilliseconds
        let since = roomlessSinceMilliseconds ?? now
        roomlessSinceMilliseconds = since
        pause(milliseconds: 20)
        return now - since < Self.roomMillisecondsMax
    }

    /// What does not fit came from peers: the node refuses its clients' writes before the last segment is full. The peers
    /// have not heard that it is on this disk, so they send it again. Without the mark of a clean end the next start asks
    /// them.
    private func endWithoutRoom() {
        _ = pump.finish()
        shared.logger.warning(
            "the disk is full: stopping without saving the latest replicated writes; free space before restarting, and the peers will resend them"
        )
    }

    private func turn() throws(StorageError) -> LogPump.Rest {
        let requests = control.mailbox.takeAll()
        if requests.contains(where: { $0.isEnd }) { isEnding = true }
        let now = SystemClock.monotonicMilliseconds
        // The pump may be turned meanwhile: no client's replies wait for this.
        try renewLease(now)
        let rest = pump.turn(requests, isEnding: isEnding)
        askForSnapshot(now)
        return rest
    }

    private func renewLease(_ now: Int64) throws(StorageError) {
        let isOver = SystemClock.wallMilliseconds >= control.buffer.leaseMilliseconds
        let isStale = control.isEndingStale.exchange(false, ordering: .acquiringAndReleasing)
        guard now >= nextLeaseMilliseconds || isOver || isStale else { return }
        control.keeper.note(control.buffer.placesNow.sample)
        hasMissedPartition = try !control.renewLease(
            shared, logPosition: control.durableEnd.load(ordering: .acquiring), SystemClock.wallMilliseconds)
        nextLeaseMilliseconds = now + (hasMissedPartition ? Self.leaseRetryMilliseconds : Self.leaseCheckMilliseconds)
    }

    /// When the log has grown by what the settings say, and by the size of the last snapshot.
    private func askForSnapshot(_ now: Int64) {
        let report = shared.node.persistence.withLock {
            (
                isSaving: $0.isSaving, start: $0.snapshotStart, bytes: $0.snapshotBytes, hasFailed: $0.lastSaveFailed
            )
        }
        if report.isSaving { lastSavingMilliseconds = now }
        guard !report.isSaving, !isEnding else { return }
        let after = max(shared.node.settings.integer(.snapshotAfterBytes), report.bytes)
        let end = control.endPosition.load(ordering: .acquiring)
        guard end > report.start, end - report.start > UInt64(after) else { return }
        if report.hasFailed, now - lastSavingMilliseconds < Self.retryMilliseconds { return }
        control.snapshots.ask()
    }

    private func sleep(_ rest: LogPump.Rest) {
        // Its rest is a moment away; where that waits for room, it says so.
        if rest.hasOpenGroup { return pause(milliseconds: 1) }
        if rest.hasBatch { return pause(milliseconds: 50) }
        let hasWritten = SystemClock.monotonicMilliseconds - rest.lastWriteMilliseconds < 200
        let isSynchronous = control.buffer.isSynchronous.load(ordering: .relaxed)
        if rest.hasUnsynced || hasWritten, !isSynchronous {
            return pause(milliseconds: hasWritten ? Self.paceMilliseconds : 50)
        }
        guard control.bell.arm(shared.node.backlog, seen: rest.position) else {
            // The loops see to it by themselves, and this thread would be in their way.
            if isSynchronous, pump.isDiskQuick.load(ordering: .relaxed) { pause(milliseconds: 1) }
            return
        }
        pause(milliseconds: hasMissedPartition ? Int(Self.leaseRetryMilliseconds) : 500)
        control.bell.disarm()
    }

    /// Unless another thread asks for something, or waits for room in the backlog.
    private func pause(milliseconds: Int) { _ = poller.wait(timeoutMilliseconds: milliseconds) }
}
