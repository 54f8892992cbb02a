/// The tick, ten times a second: timers, idle clients, statistics, and the start of the next round of `Upkeep`.
import A2Backlog
import A2Base
import A2Commands
import A2Execution
import A2Keyspace
import A2NodeState
import A2OS
import A2RESP
import Synchronization

extension EventLoop {
    /// A sum that stays the same while the whole node is idle.
    private var activity: UInt64 {
        UInt64(truncatingIfNeeded: node.process.traffic().inputBytes) &+ node.backlog.end
            &+ node.cluster.withLock { $0.framesApplied }
    }

    func tick() {
        let now = monotonicTime
        upkeep.beginTick(
            at: now, unixMilliseconds: executor.context.pointee.nowMilliseconds, activity: activity,
            dataBytes: node.memory.dataBytes)
        let pausedUntil = MonotonicTime(milliseconds: shared.pausedUntil.load(ordering: .relaxed))
        if pausedUntil > .zero, pausedUntil <= now {
            _ = shared.pausedUntil.compareExchange(expected: pausedUntil.milliseconds, desired: 0, ordering: .relaxed)
        }
        shared.log?.lookAtAge(now)
        if index == 0 || acceptor.isStandingIn { shared.log?.reportSlowDisk(of: node, now) }
        if pausedUntil <= now, !holdsWrites, scheduler.isAwaited(.admissionChanged) { resumePaused() }
        reviewClients(awaiting: .peersAnswered)
        acceptor.tick(poller, now: now)
        if acceptor.isStandingIn { acceptor.standIn(poller) { sockets.adopt($0, $1, isInReserve: $2, poller) } }
        sockets.tick()
        finishClosing()
        if limits.sentinelPort != 0 { announceSentinelSwitch() }
        if index == 0 { shared.keyMigrator.closeIdle(now: now) }
        counters.tickMilliseconds.store(now.milliseconds, ordering: .relaxed)
        let times = ProcessFacts.threadCPUTimes
        counters.userCPUMicroseconds.store(times.userMicroseconds, ordering: .relaxed)
        counters.systemCPUMicroseconds.store(times.systemMicroseconds, ordering: .relaxed)
        executor.publishCounters()
        executor.maintainScripts()
        if index == 0, executor.refreshLibraries(monotonicTime: now) { shared.scripts.askToExamineLibraries() }
        executor.announceFlush()
        giveBackUnreached()
        // This check evicts keys if needed, because writes to strong keys trigger no eviction themselves.
        if index == 0, node.cluster.keyspaces.isInUse, takesWrites { _ = executor.isOutOfMemory() }
        if index == 0 { sockets.warnings.checkMemory(of: node) }
    }
}
