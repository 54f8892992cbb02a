/// The thread for long scripts, copies and JSON paths, and for commands that a cache has to evict for, so that they stall no loop.
///
/// A loop rolls such a script back and hands over its command, the EVAL or the enclosing EXEC. This thread reserves the
/// script's partitions with every loop and only then locks them, so no loop ever blocks on a lock that a long script
/// holds. Between jobs it examines the libraries that have arrived from peers or from the log.
import A2Base
import A2Commands
import A2Execution
import A2Keyspace
import A2NodeState
import A2OS
import A2RESP
import Synchronization

/// A command for the script thread, which owns this object from the hand-over until it posts it back to the loop.
final class ScriptJob: @unchecked Sendable {
    let client: ClientAddress
    let command: Transaction
    let partitions: PartitionSet
    /// The job waits until this thread has examined all new libraries. Otherwise it would examine them itself while
    /// holding its partitions, and stall replication.
    let awaitsLibraries: Bool
    /// Holds the client's session, and collects the reply, while the script thread has the job.
    let scratchClient: ScratchClient
    var effect = Effect.none
    /// The job has spent quota tokens, which must be durable before the reply.
    var needsDisk = false

    init(
        client: ClientAddress, command: Transaction, partitions: PartitionSet, node: Node, awaitsLibraries: Bool
    ) {
        self.awaitsLibraries = awaitsLibraries
        self.client = client
        self.command = command
        self.partitions = partitions
        scratchClient = ScratchClient(client: client.client, limitedBy: node)
    }
}

/// The loops' interface to the script thread.
final class ScriptQueue: Sendable {
    fileprivate let wakeUp: WakeUp
    fileprivate let jobs = Guarded<[ScriptJob]>([])
    fileprivate let reservation: PartitionReserver

    init() throws(SystemError) {
        wakeUp = try WakeUp()
        reservation = try PartitionReserver(.scriptThread)
    }

    func post(_ job: ScriptJob) {
        jobs.withLock { $0.append(job) }
        wakeUp.signal()
    }

    func askToExamineLibraries() { wakeUp.signal() }

    fileprivate func takeJob(isExamining: Bool) -> ScriptJob? {
        jobs.withLock { jobs in
            guard let index = jobs.firstIndex(where: { !isExamining || !$0.awaitsLibraries }) else { return nil }
            return jobs.remove(at: index)
        }
    }
}

final class ScriptThread {
    private let shared: ProcessState
    private let queue: ScriptQueue

    /// The stack size of every thread that runs Lua. Pages that are never touched cost nothing.
    static let stackBytes = 16 << 20
    private static let evictionRoundsMax = 8

    init(_ shared: ProcessState) {
        self.shared = shared
        queue = shared.scripts
    }

    func run() {
        var executor = Executor(
            node: shared.node, locking: shared.locks, statistics: shared.node.statistics.loops[shared.mailboxes.count],
            random: SeededRandom(seed: Entropy.seed))
        executor.parksPartitions = true
        while true {
            let hasExamined = executor.examineLibrary()
            if hasExamined { executor.maintainScripts() }
            guard let job = queue.takeJob(isExamining: hasExamined && shared.node.scripts.libraries.hasUnexamined)
            else {
                if !hasExamined { sleep() }
                continue
            }
            shared.node.scripts.isKilled.store(false, ordering: .relaxed)
            runMakingRoom(job, &executor)
            job.needsDisk = exchange(&executor.context.pointee.quotas.needsDisk, with: false)
            executor.maintainScripts()
            executor.publishCounters()
            reserve(nil)
            shared.mailboxes[job.client.loop].post(.scriptEnded(job))
        }
    }

    /// Runs the job, and in a cache evicts and runs it again while it lacks memory.
    private func runMakingRoom(_ job: ScriptJob, _ executor: inout Executor) {
        var mayEvict = true
        var evictedBytes = 0
        for round in 1... {
            executor.roomRequest = mayEvict && round <= Self.evictionRoundsMax ? .available : .unavailable
            begin(job, &executor)
            for isLast in [false, true] {
                guard case .handOver(let more) = job.effect else { return }
                if case .made = executor.roomRequest { break }
                run(job, in: isLast ? .all : more.union(job.partitions), &executor)
            }
            guard case .handOver(let named) = job.effect, case .made(let missingBytes) = executor.roomRequest else {
                return
            }
            reserve(PartitionSet())
            executor.keepOut(of: PartitionSet())
            // A script asks for its memory in small steps, so each round frees at least as much as all before it.
            let bytes = max(missingBytes, evictedBytes)
            evictedBytes += bytes
            let wantedBytes = shared.node.memory.grantableBytes(for: .work) + missingBytes
            mayEvict = executor.evict(missingBytes: bytes, sparing: named)
            if mayEvict { awaitGrantable(bytes: wantedBytes) }
        }
    }

    private func awaitGrantable(bytes: Int) {
        let end = SystemClock.monotonicTime + MemoryGrant.waitMillisecondsMax
        // The wait is pointless once the grants have ended and writers have filled the room.
        while shared.node.memory.grantableBytes(for: .work) < bytes, SystemClock.monotonicTime < end,
            !shared.node.memory.isOverLimit || shared.node.memory.grantedBytes > 0
        {
            sleep(milliseconds: 5)
        }
    }

    private func begin(_ job: ScriptJob, _ executor: inout Executor) {
        job.command.forEach { command, arguments in
            guard command.pointee.flags.contains(.copiesElements) else {
                return run(job, in: job.partitions, &executor)
            }
            setClock(executor.context, SystemClock.wallMilliseconds)
            executor.runInParts(
                command, arguments, job.scratchClient.session, announce: { reserve(PartitionSet()) },
                run: {
                    run(job, in: job.partitions, &$0)
                    // Release the partitions now, because freeing the prepared result's memory does not need them.
                    reserve(PartitionSet())
                })
        }
    }

    private func setClock(_ context: UnsafeMutablePointer<ExecutionContext>, _ unixMilliseconds: Int64) {
        context.pointee.nowMilliseconds = unixMilliseconds
        context.pointee.access.seconds = UInt32(truncatingIfNeeded: unixMilliseconds / 1000)
        shared.node.memory.refresh(&context.pointee.access)
    }

    private func run(_ job: ScriptJob, in partitions: PartitionSet, _ executor: inout Executor) {
        reserve(partitions)
        executor.keepOut(of: partitions.complement)
        var now = SystemClock.wallMilliseconds
        while shared.log?.mustHold(shared.node.backlog, nowMilliseconds: now) == true, shared.node.diskGate == nil {
            sleep(milliseconds: 5)
            now = SystemClock.wallMilliseconds
        }
        setClock(executor.context, now)
        // The job may have waited a long time, so check its user again.
        let session = job.scratchClient.session
        // A hosted client is not checked here: it has the ACL rules that its forwarding node has sent.
        let isHosted = session.pointee.spread.isHosted
        if !isHosted, let user = shared.node.users[session.pointee.user.name], user.continues(session.pointee.user) {
            session.pointee.user = user
        } else if !isHosted {
            session.pointee.isAuthenticated = false
        }
        executor.startTiming()
        job.command.forEach { command, arguments in
            job.effect = executor.dispatch(
                command, arguments, reply: job.scratchClient.reply, session: job.scratchClient.session)
        }
    }

    /// Tells the loops to avoid `partitions`, and returns when all have acknowledged. During shutdown they no longer
    /// do, so no more scripts run.
    private func reserve(_ partitions: PartitionSet?) {
        queue.reservation.reserve(partitions, at: shared.mailboxes)
    }

    private func sleep(milliseconds: Int = -1) {
        queue.wakeUp.wait(timeoutMilliseconds: milliseconds)
        queue.wakeUp.clear()
    }
}
