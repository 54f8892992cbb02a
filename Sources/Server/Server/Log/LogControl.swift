/// The log thread's interface to other threads: its wake-up, its requests, and whether client writes must wait.
import A2Backlog
import A2Base
import A2Commands
import A2Execution
import A2Keyspace
import A2NodeState
import A2OS
import A2Options
import A2PeerWire
import A2Storage
import Synchronization

enum FsyncPolicy: String, Sendable {
    case always, everysec, no

    init(_ settings: Settings) { self = FsyncPolicy(rawValue: settings.text(.fsync)) ?? .everysec }
}

final class LogControl: Sendable {
    enum Request: Sendable {
        /// No retained snapshot needs the log before this position.
        case dropBefore(UInt64)
        /// Stop serving peers from the log before this position. A peer that is further behind gets a state transfer,
        /// which is smaller than the old frames that are kept for an undo.
        case servePeersFrom(UInt64)
        /// Start a new segment, because the present one may be damaged.
        case beginSegment(done: WakeUp)
        /// Sync now: a client waits for it.
        case sync
        /// The last request: write everything, sync, and mark the stop as clean.
        case end

        var isEnd: Bool { if case .end = self { true } else { false } }
    }

    /// Why peers see only durable writes.
    private struct SyncReasons {
        var isAlways = false
        var isMemberAway = false
    }

    let notifier: BacklogNotifier
    let mailbox: Mailbox<Request>
    let buffer: LogBuffer
    let snapshots: SnapshotRequests
    let keeper: IdentityKeeper
    private let logger: Logger
    /// Client writes are held, because too much data or too old data is waiting for the disk, or the clock lease has
    /// run out.
    let holdsWrites = Atomic<Bool>(false)
    /// Client writes from before this monotonic time are durable; 0 until the log has started.
    let unsyncedSinceMilliseconds = Atomic<Int64>(0)
    /// Whether the policy is `fsync no`. Periodic syncs are then rare, and writes are not held when unsynced ones get
    /// old.
    let syncsLazily = Atomic<Bool>(false)
    /// Where the next batch of the log begins.
    let endPosition = Atomic<UInt64>(0)
    /// The position at which the log outgrows the last snapshot's uncompressed size, so that a new snapshot is
    /// worthwhile. With the file's size as the measure, data that compresses well would be saved without pause.
    let snapshotPaysFrom = Atomic<UInt64>(.max)
    /// The log position up to which everything is durable. It is published before the durable position of the backlog.
    let durableEnd = Atomic<UInt64>(0)
    let isRunning = Atomic<Bool>(false)
    /// The log thread is letting the frames of peers collect and will run soon by itself, so they need not wake it.
    let isCollecting = Atomic<Bool>(false)
    /// A new reason takes effect in `buffer` at once, but the end of one only after the identity file no longer relies
    /// on it. This lock orders those changes.
    private let syncReasons = Guarded(SyncReasons())
    /// Since this backlog position, peers have seen only durable writes; .max while that is not so.
    private let synchronousFrom = Atomic<UInt64>(.max)
    /// Whether this node has all the writes that it ever made under its replica id; false while it is recovering them.
    let hasAllOwnWrites = Atomic<Bool>(true)
    /// The log has turned out to lack a part of this node's history, and the backup thread has not noted that yet.
    let hasLostHistory = Atomic<Bool>(false)
    /// The identity's crash classification (`Identity.Ending`) may be out of date.
    let isEndingStale = Atomic<Bool>(false)
    private let slowDisk = Guarded(SlowDiskAlarm())

    /// The most that `everysec` may lose. Beyond it, writes are held while the disk stalls.
    static let unsyncedMillisecondsMax: Int64 = 2000

    init(buffer: LogBuffer, keeper: IdentityKeeper, notifier: BacklogNotifier, logger: Logger)
        throws(SystemError)
    {
        self.buffer = buffer
        self.keeper = keeper
        self.notifier = notifier
        mailbox = Mailbox(notifier.wakeUp)
        self.logger = logger
        snapshots = try SnapshotRequests()
    }

    /// Wakes the log thread for new entries, unless they are already durable or can wait for its timer. Called by every
    /// thread that may have written.
    @inline(__always)
    func notifyIfAsleep(_ backlog: Backlog) {
        notifier.notifyIfAsleep(backlog) { $0 == buffer.durablePosition || leavesToTimer(upTo: $0) }
    }

    func leavesToTimer(upTo end: UInt64) -> Bool {
        isCollecting.load(ordering: .relaxed) && buffer.hasOnlyPatientEntries(end: end)
    }

    /// The `keep` functions write to the identity file, and return once the change is durable. A failure ends the
    /// process.
    func keep(_ members: [MemberEntry]) {
        do throws(StorageError) { try keeper.keep(members) } catch { die(error) }
    }

    func keep(_ own: PeerIdentity, isUnsure: Bool) {
        do throws(StorageError) {
            try keeper.keep(own, isUnsure: isUnsure)
        } catch {
            die(error)
        }
    }

    func keep(_ cluster: KeptCluster) {
        do throws(StorageError) { try keeper.keep(cluster) } catch { die(error) }
    }

    func keep(_ level: FormatLevel) {
        let isLowered = level < keeper.formatLevel
        do throws(StorageError) { try keeper.keep(level) } catch { die(error) }
        // The node has given up its cluster, whose snapshot would keep an older release from starting here.
        if isLowered { snapshots.ask() }
    }

    func keep(_ runs: KeptRuns) {
        if runs.copy?.hasAllVotes == false { hasLostHistory.store(true, ordering: .relaxed) }
        do throws(StorageError) { try keeper.keep(runs) } catch { die(error) }
    }

    func keepHome() {
        do throws(StorageError) { try keeper.keepHome() } catch { die(error) }
    }

    /// Logs a disk failure and exits, because durability can no longer be guaranteed.
    func die(_ error: StorageError) -> Never { Self.die(error, logger) }

    static func die(_ error: StorageError, _ logger: Logger) -> Never {
        logger.error(
            "the disk has failed: exiting, because writes can no longer be made durable; check the disk and the kernel log before restarting",
            ["reason": .text("\(error)")])
        ProcessEnd.now(ExitStatus.corruptData)
    }

    /// Called by the peer thread whenever the value may have changed.
    func note(hasAllOwnWrites: Bool) {
        guard self.hasAllOwnWrites.exchange(hasAllOwnWrites, ordering: .acquiringAndReleasing) != hasAllOwnWrites else {
            return
        }
        isEndingStale.store(true, ordering: .releasing)
        notifier.wakeUp.signal()
    }

    /// Applies the fsync policy. Call at startup and on every change: once a client has seen that the policy is
    /// `always`, its next write must be synced before the reply.
    func follow(_ policy: FsyncPolicy) {
        syncReasons.withLock {
            $0.isAlways = policy == .always
            if $0.isAlways { buffer.isSynchronous.store(true, ordering: .relaxed) }
        }
        isEndingStale.store(true, ordering: .releasing)
        syncsLazily.store(policy == .no, ordering: .relaxed)
        notifier.wakeUp.signal()
    }

    /// While a member is away, writes are synced before they are sent to peers. After a crash, the node could not ask
    /// the absent member which of its lost writes that member has.
    func note(isMemberAway: Bool) {
        syncReasons.withLock {
            $0.isMemberAway = isMemberAway
            if isMemberAway, !ServerFaults.sendsUnsyncedWhileMarked.isInjected {
                buffer.syncsBeforeSending.store(true, ordering: .relaxed)
            }
            if !isMemberAway, ServerFaults.sendsBeforeUnmarking.isInjected {
                buffer.syncsBeforeSending.store(false, ordering: .relaxed)
            }
        }
        isEndingStale.store(true, ordering: .releasing)
        notifier.wakeUp.signal()
    }

    // MARK: Delaying writes

    /// Renews the lease beyond the clocks of all partitions, which peers may have advanced past this machine's. It
    /// never waits for a lock: the holder of a partition may be waiting for room in the ring, which needs the pump to
    /// run. Returns false if a partition was locked, so its clock must be checked again soon.
    func renewLease(_ shared: ProcessState, logPosition: UInt64) throws(StorageError) -> Bool {
        var latest: Int64 = 0
        var hasSeenAll = true
        for partition in 0..<Slots.partitionCount {
            guard shared.locks.tryAcquire(partition) else {
                hasSeenAll = false
                continue
            }
            latest = max(latest, shared.node.partitions[partition].pointee.momentMilliseconds)
            shared.locks.release(partition)
        }
        let recorded = syncReasons.withLock { $0 }
        if hasSeenAll, !ServerFaults.leaseFollowsAnyClock.isInjected {
            try keeper.lowerLease(of: buffer, latestMilliseconds: latest)
        }
        try keeper.renewLease(
            of: buffer, latestMilliseconds: latest, logPosition: logPosition,
            ending: ending(syncsFirst: recorded.isAlways || recorded.isMemberAway, shared.node.backlog))
        // End a sync mode only if its reason was absent both before and after the identity was written.
        syncReasons.withLock {
            if !$0.isAlways, !recorded.isAlways { buffer.isSynchronous.store(false, ordering: .relaxed) }
            if !$0.isMemberAway, !recorded.isMemberAway { buffer.syncsBeforeSending.store(false, ordering: .relaxed) }
        }
        return hasSeenAll
    }

    /// How the identity should classify a crash from now on. `syncsFirst` means that writes are synced before peers see
    /// them. A crash loses nothing only if the writes that peers saw before that mode began are durable too.
    private func ending(syncsFirst: Bool, _ backlog: Backlog) -> Identity.Ending {
        if !syncsFirst {
            synchronousFrom.store(.max, ordering: .relaxed)
        } else if synchronousFrom.load(ordering: .relaxed) == .max {
            synchronousFrom.store(ServerFaults.marksBeforeSyncing.isInjected ? 0 : backlog.end, ordering: .relaxed)
        }
        let isWhole =
            buffer.durablePosition >= synchronousFrom.load(ordering: .relaxed)
            && hasAllOwnWrites.load(ordering: .acquiring)
        return isWhole ? .lostNothing : .mayHaveLost
    }

    /// Whether client writes must wait. Every loop asks in each turn, before it runs a request. Writes are held when
    /// the ring is half full, so that those in progress fit into the other half. They are also held at the end of the
    /// lease: the disk may be stalled, and a later stamp could be issued again after a crash.
    @inline(__always)
    func mustHold(_ backlog: Backlog, nowMilliseconds: Int64) -> Bool {
        if buffer.awaitsLease(atMilliseconds: nowMilliseconds) {
            holdForLease()
            return true
        }
        if isBehind(backlog) { hold() }
        return holdsWrites.load(ordering: .relaxed)
    }

    /// Wakes the log thread to renew the lease. It may have slept through a forward clock step, or be waiting for the
    /// disk.
    @inline(never)
    private func holdForLease() {
        holdsWrites.store(true, ordering: .sequentiallyConsistent)
        notifier.wakeUp.signal()
    }

    /// Holds client writes, and wakes the log thread: another thread may just have removed the reason for the hold, and
    /// no thread would lift it later.
    @inline(never)
    private func hold() {
        if !holdsWrites.exchange(true, ordering: .sequentiallyConsistent) { notifier.wakeUp.signal() }
    }

    func isBehind(_ backlog: Backlog) -> Bool { buffer.pendingBytes(end: backlog.end) > backlog.capacity / 2 }

    /// Holds writes if the unsynced ones are too old. Every loop calls this, because the syncing thread may be stalled
    /// on the disk.
    func lookAtAge(_ now: MonotonicTime) {
        if isTooOld(now) { hold() }
    }

    /// Raises or clears the alarm for a slow disk. One loop calls this, because the log thread may be stalled on the
    /// disk. A full disk has its own alarm.
    func reportSlowDisk(of node: Node, _ now: MonotonicTime) {
        let isHeld = holdsWrites.load(ordering: .relaxed) && node.diskGate == nil
        let change = slowDisk.withLock { $0.note(areWritesHeld: isHeld, now: now) }
        guard let change else { return }
        node.persistence.withLock { $0.diskIsSlow = change == .slowed }
        switch change {
        case .slowed: logger.warning("writes are waiting for a slow disk: check its load and the kernel log")
        case .recovered: logger.notice("writes no longer wait for the disk")
        }
    }

    /// Whether a crash now would lose more than the policy allows.
    func isTooOld(_ now: MonotonicTime) -> Bool {
        let since = MonotonicTime(milliseconds: unsyncedSinceMilliseconds.load(ordering: .relaxed))
        return since > .zero && now - since > Self.unsyncedMillisecondsMax
            && !syncsLazily.load(ordering: .relaxed)
    }
}

/// Requests to the snapshot thread.
final class SnapshotRequests: Sendable {
    private struct Wanted {
        var isWanted = false
        var replies: [PendingReply] = []
        var isEnding = false
        /// The thread has taken a request and has not asked for the next.
        var isTaken = false
        /// A client waits for the request that the thread has taken.
        var isTakenForClient = false
        var isCancelled = false
    }

    let wakeUp: WakeUp
    private let wanted = Guarded<Wanted>(Wanted())
    let isRunning = Atomic<Bool>(false)

    init() throws(SystemError) { wakeUp = try WakeUp() }

    func ask(for reply: PendingReply? = nil) {
        wanted.withLock {
            $0.isWanted = true
            if let reply { $0.replies.append(reply) }
        }
        wakeUp.signal()
    }

    func end() {
        wanted.withLock { $0.isEnding = true }
        wakeUp.signal()
    }

    var isEnding: Bool { wanted.withLock { $0.isEnding } }

    /// Whether a client waits for the snapshot in progress, or for the next one.
    var isAwaited: Bool { wanted.withLock { $0.isTakenForClient || !$0.replies.isEmpty } }

    /// Whether the snapshot in progress is to be abandoned.
    var isCancelled: Bool { wanted.withLock { $0.isEnding || $0.isCancelled } }

    /// Abandons the snapshot in progress, and a requested one that no SAVE waits for. False if there was neither.
    func cancel() -> Bool {
        wanted.withLock { wanted in
            defer {
                wanted.isWanted = !wanted.replies.isEmpty
                wanted.isCancelled = wanted.isTaken
            }
            return wanted.isTaken || wanted.isWanted && wanted.replies.isEmpty
        }
    }

    /// Takes all pending requests, merged into one.
    func take() -> (isWanted: Bool, replies: [PendingReply]) {
        wakeUp.clear()
        return wanted.withLock { wanted in
            let taken = (isWanted: wanted.isWanted, replies: wanted.replies)
            wanted.isTaken = wanted.isWanted
            wanted.isTakenForClient = !wanted.replies.isEmpty
            wanted.isWanted = false
            wanted.isCancelled = false
            wanted.replies = []
            return taken
        }
    }
}
