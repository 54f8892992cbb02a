/// The log thread as other threads see it: its bell, what it is asked for, and whether clients' writes must wait.
import Base
import Commands
import Core
import Engine
import NodeState
import OS
import Options
import Replication
import Storage
import Synchronization

enum FsyncPolicy: String, Sendable {
    case always, everysec, no

    init(_ settings: Settings) { self = FsyncPolicy(rawValue: settings.text(.fsync)) ?? .everysec }
}

final class LogControl: Sendable {
    enum Request: Sendable {
        /// No snapshot that is kept needs what lies before this position of the log.
        case dropBefore(UInt64)
        /// A peer that lacks what lies before this position gets states: they are shorter than a day of frames.
        case servePeersFrom(UInt64)
        /// Sync now: a client waits for it.
        case sync
        /// The last: write everything, sync, and say that the end is clean.
        case end

        var isEnd: Bool { if case .end = self { true } else { false } }
    }

    let bell: Bell
    let mailbox: Mailbox<Request>
    let buffer: LogBuffer
    let snapshots: SnapshotRequests
    let keeper: IdentityKeeper
    private let logger: Logger
    /// Clients' writes are held back: so much waits to be written, or it waits so long, that more would be lost; or the
    /// disk knows of no stamps that could be given to them.
    let holdsWrites = Atomic<Bool>(false)
    /// Monotonic time of the oldest unsynced batch; 0 if there is none.
    let unsyncedSinceMilliseconds = Atomic<Int64>(0)
    /// Nothing is promised of the disk: `fsync no`. Syncs are far apart, and no client waits for one.
    let syncsLazily = Atomic<Bool>(false)
    /// Where the next batch of the log begins.
    let endPosition = Atomic<UInt64>(0)
    /// Of the log: everything before is on the disk. Told before the backlog's is.
    let durableEnd = Atomic<UInt64>(0)
    let isRunning = Atomic<Bool>(false)
    /// The settings say `fsync always`. The buffer follows at once, or once the identity no longer promises it.
    /// Its lock also orders the changes of `buffer.isSynchronous`.
    private let isAlways = Guarded(false)
    /// Since the backlog ended here peers and clients have been told only what was on the disk; .max while that is not so.
    private let synchronousFrom = Atomic<UInt64>(.max)
    /// Whether this node has all that it ever wrote under its name, or still asks its peers for it.
    let hasAllOwnWrites = Atomic<Bool>(true)
    /// What the identity says of a crash may not be so any more.
    let isEndingStale = Atomic<Bool>(false)

    /// With `everysec` no more than this may be lost, so no more is taken while the disk stands still.
    static let unsyncedMillisecondsMax: Int64 = 2000

    init(_ buffer: LogBuffer, _ keeper: IdentityKeeper, _ bell: Bell, _ logger: Logger) throws(SystemError) {
        self.buffer = buffer
        self.keeper = keeper
        self.bell = bell
        mailbox = Mailbox(bell.wakeUp)
        self.logger = logger
        snapshots = try SnapshotRequests()
    }

    /// Called by every thread that may have written. What is on the disk already is no reason to wake the log thread.
    @inline(__always)
    func ringIfAsleep(_ backlog: Backlog) { bell.ringIfAsleep(backlog, besides: buffer.durablePosition) }

    /// Return when the disk has it.
    func keep(_ members: [MemberEntry]) {
        do throws(StorageError) { try keeper.keep(members) } catch { die(error) }
    }

    func keep(_ replica: Replica, incarnation: UInt128, isUnsure: Bool) {
        do throws(StorageError) {
            try keeper.keep(replica, incarnation: incarnation, isUnsure: isUnsure)
        } catch {
            die(error)
        }
    }

    func keep(_ cluster: KeptCluster) {
        do throws(StorageError) { try keeper.keep(cluster) } catch { die(error) }
    }

    func keepHome() {
        do throws(StorageError) { try keeper.keepHome() } catch { die(error) }
    }

    /// A disk that fails is told of, and then nothing is promised any more.
    func die(_ error: StorageError) -> Never { Self.die(error, logger) }

    static func die(_ error: StorageError, _ logger: Logger) -> Never {
        logger.error(
            "the disk has failed: exiting, because writes can no longer be made durable; check the disk and the kernel log before restarting",
            ["reason": .text("\(error)")])
        ProcessEnd.now(ExitStatus.corruptData)
    }

    /// By the peer thread, whenever that may have changed.
    func note(hasAllOwnWrites: Bool) {
        guard self.hasAllOwnWrites.exchange(hasAllOwnWrites, ordering: .acquiringAndReleasing) != hasAllOwnWrites else {
            return
        }
        isEndingStale.store(true, ordering: .releasing)
        bell.wakeUp.signal()
    }

    /// At the start, and as soon as it is changed: a client that is told that it is `always` is owed that from its next
    /// write on.
    func follow(_ policy: FsyncPolicy) {
        isAlways.withLock {
            $0 = policy == .always
            if $0 { buffer.isSynchronous.store(true, ordering: .relaxed) }
        }
        isEndingStale.store(true, ordering: .releasing)
        syncsLazily.store(policy == .no, ordering: .relaxed)
        bell.wakeUp.signal()
    }

    // MARK: Holding writes back

    /// Ahead of the clocks of all partitions, which peers may have driven ahead of this machine's. It waits for no lock: a
    /// thread that holds a partition may be waiting for room in the ring, for which the pump has to be turned. False where
    /// one was held, whose clock is to be looked at a little later.
    func renewLease(_ shared: ProcessState, logPosition: UInt64, _ now: Int64) throws(StorageError) -> Bool {
        var latest = now
        var hasSeenAll = true
        for partition in 0..<Slots.partitionCount {
            guard shared.locks.tryAcquire(partition) else {
                hasSeenAll = false
                continue
            }
            latest = max(latest, shared.node.partitions[partition].pointee.momentMilliseconds)
            shared.locks.release(partition)
        }
        let wasAlways = isAlways.withLock { $0 }
        buffer.leaseMilliseconds = try keeper.renewLease(
            latestMilliseconds: latest, logPosition: logPosition, ending: ending(wasAlways, shared.node.backlog))
        // A client may have set `always` while the identity was being written.
        isAlways.withLock { if !$0, !wasAlways { buffer.isSynchronous.store(false, ordering: .relaxed) } }
        return hasSeenAll
    }

    /// What a crash would be from here on. What was told before the policy was `always` has to be on the disk as well.
    private func ending(_ isAlways: Bool, _ backlog: Backlog) -> Identity.Ending {
        if !isAlways {
            synchronousFrom.store(.max, ordering: .relaxed)
        } else if synchronousFrom.load(ordering: .relaxed) == .max {
            synchronousFrom.store(backlog.end, ordering: .relaxed)
        }
        let isWhole =
            buffer.durablePosition >= synchronousFrom.load(ordering: .relaxed)
            && hasAllOwnWrites.load(ordering: .acquiring)
        return isWhole ? .lostNothing : .mayHaveLost
    }

    /// By every loop in every turn, before it runs a request. At half of the ring: what is under way when it is noticed
    /// fits into the other half. At the end of the lease: the disk may stand still, and a stamp behind it may be given
    /// again after a crash.
    @inline(__always)
    func mustHold(_ backlog: Backlog, nowMilliseconds: Int64) -> Bool {
        if nowMilliseconds >= buffer.leaseMilliseconds {
            holdForLease()
            return true
        }
        if isBehind(backlog) { hold() }
        return holdsWrites.load(ordering: .relaxed)
    }

    /// The log thread renews it; it may be asleep, with a clock that has been set forward since, or have renewed it for
    /// the last time before it waited for the disk.
    @inline(never)
    private func holdForLease() {
        holdsWrites.store(true, ordering: .sequentiallyConsistent)
        bell.wakeUp.signal()
    }

    /// Another thread may just have removed the reason for the hold, and no later one would lift it.
    @inline(never)
    private func hold() {
        if !holdsWrites.exchange(true, ordering: .sequentiallyConsistent) { bell.wakeUp.signal() }
    }

    func isBehind(_ backlog: Backlog) -> Bool { buffer.pendingBytes(end: backlog.end) > backlog.capacity / 2 }

    /// By every loop, because the thread that is at the disk may stand still there.
    func lookAtAge(_ steadyMilliseconds: Int64) {
        if isTooOld(steadyMilliseconds) { hold() }
    }

    /// Whether more would be lost now than the policy says.
    func isTooOld(_ steadyMilliseconds: Int64) -> Bool {
        let since = unsyncedSinceMilliseconds.load(ordering: .relaxed)
        return since > 0 && steadyMilliseconds - since > Self.unsyncedMillisecondsMax
            && !syncsLazily.load(ordering: .relaxed)
    }
}

/// What the snapshot thread is asked for.
final class SnapshotRequests: Sendable {
    private struct Wanted {
        var isWanted = false
        var replies: [PendingReply] = []
        var isEnding = false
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

    /// What was asked for until now, in one.
    func take() -> (isWanted: Bool, replies: [PendingReply]) {
        wakeUp.clear()
        return wanted.withLock { wanted in
            let taken = (isWanted: wanted.isWanted, replies: wanted.replies)
            wanted.isWanted = false
            wanted.replies = []
            return taken
        }
    }
}
