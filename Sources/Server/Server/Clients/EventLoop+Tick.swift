/// The tick, ten times a second: timers, idle clients, and background work on this loop's share of the partitions.
import A2Base
import A2Commands
import A2Execution
import A2Keyspace
import A2NodeState
import A2OS
import A2RESP
import Synchronization

extension EventLoop {
    func tick() {
        let now = steadyMilliseconds
        upkeep.beginTick(at: now)
        let pausedUntil = shared.pausedUntil.load(ordering: .relaxed)
        if pausedUntil > 0, pausedUntil <= now {
            _ = shared.pausedUntil.compareExchange(expected: pausedUntil, desired: 0, ordering: .relaxed)
        }
        shared.log?.lookAtAge(now)
        if index == 0 { shared.log?.reportSlowDisk(of: node, now) }
        if pausedUntil <= now, !holdsWrites, scheduler.isAwaited(.admissionChanged) { resumePaused() }
        reviewClients(awaiting: .peersAnswered)
        acceptor.tick(poller, nowMilliseconds: now)
        if limits.idleSecondsMax > 0 { closeIdle(now) }
        closeUnread()
        if limits.sentinelPort != 0 { announceSentinelSwitch() }
        if index == 0 { shared.keyMigrator.closeIdle(nowMilliseconds: now) }
        endProbation()
        for client in timedClients { connections[client]?.pointee.clientProtocol?.tick(at: now) }
        for client in timedClients where connections[client]?.pointee.clientProtocol?.hasTimedOut(at: now) == true {
            // A response that waits for fsync is not the client's delay.
            if connections[client]?.pointee.isAwaitingSync == false { close(client.slot) }
        }
        closeOverdueLogins()
        timedClients.removeAll { connections[$0] == nil }
        counters.tickMilliseconds.store(now, ordering: .relaxed)
        let isCrowded = shared.clientCount.load(ordering: .relaxed) >= limits.clientsMax - limits.clientsMax / 10
        census.step(connections, counters, countsHosts: isCrowded)
        let times = ProcessFacts.threadCPUTimes
        counters.userCPUMicroseconds.store(times.userMicroseconds, ordering: .relaxed)
        counters.systemCPUMicroseconds.store(times.systemMicroseconds, ordering: .relaxed)
        executor.publishCounters()
        executor.maintainScripts()
        if index == 0, executor.refreshLibraries(steadyMilliseconds: now) { shared.scripts.askToExamineLibraries() }
        executor.announceFlush()
        giveBackUnreached()
        // Strong writes evict nothing themselves.
        if index == 0, node.cluster.keyspaces.isInUse, takesWrites { _ = executor.isOutOfMemory() }
        if index == 0 { warnings.checkMemory(of: node) }
    }

    private func closeIdle(_ now: Int64) {
        let oldest = now - Int64(limits.idleSecondsMax) * 1000
        for case let connection? in connections.slots {
            guard !connection.pointee.isSuspended, !connection.pointee.isAwaitingSync,
                !connection.session.pointee.spread.isHosted,
                !connection.session.pointee.isMonitor, !connection.session.pointee.isSubscribed,
                connection.pointee.lastActiveMilliseconds < oldest
            else { continue }
            scheduler.closeLater(connection)
        }
        finishClosing()
    }
}
