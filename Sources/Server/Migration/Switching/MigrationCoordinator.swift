/// Runs a move on the node that follows the source. `MigrationState.Phase` lists the steps in both directions.
///
/// Only one side accepts writes at any time. Every member has put on its disk that it holds its clients before the
/// source is closed, and the decision is on this node's disk before any member continues. After a crash, the stored
/// phase therefore says whether to finish the switch or to undo it.
import A2Base
import A2Commands
import A2Execution
import A2Keyspace
import A2NodeState
import A2OS
import A2PeerWire
import A2Strong

final class MigrationCoordinator {
    private let host: MigrationHost
    private let node: Node
    private let order: SourceOrder
    private let dialler: SourceDialler
    private let login: SourceLogin
    private let record: MigrationRecord
    private let keyspaces: MigrationKeyspaces
    private let faults = MigrationFaults.injected
    private var follower: (run: FollowRun, thread: Thread, wakeUp: WakeUp)?
    private var outcome = MigrationOutcome() {
        didSet { node.cluster.source.outcome.withLock { [outcome] in $0 = outcome } }
    }

    private static let preparationMillisecondsMax: Int64 = 120_000
    /// Clients are held only once a round of catching up is this short.
    private static let lagMillisecondsMax: Int64 = 100
    private static let retryMilliseconds = 200

    init(_ host: MigrationHost, _ dialler: SourceDialler, _ login: SourceLogin) {
        self.host = host
        self.dialler = dialler
        self.login = login
        node = host.node
        order = dialler.order
        record = MigrationRecord(host, order)
        keyspaces = MigrationKeyspaces(host, databases: order.databases, record: record)
    }

    private var request: MigrationProgress.Request? { node.cluster.source.report.progress.request }

    func run() {
        while let phase = try? record.state.phase {
            do {
                switch phase {
                case .forwarding: try forward()
                case .preparing, .freezing, .closed: try undoSwitch(from: phase)
                case .switched: try finishSwitch()
                case .returning: do { try goBack() } catch { try undoReturn(because: "\(error)") }
                case .draining, .drained: try undoReturn(because: "the node that runs the move has restarted")
                case .returned: try finishReturn()
                }
            } catch {
                record.publish(obstacle: "\(error)")
                MigrationHost.sleep(milliseconds: Self.retryMilliseconds)
            }
        }
        stopFollower()
    }

    private func stopFollower() {
        guard let (run, thread, wakeUp) = follower.take() else { return }
        run.cancel()
        wakeUp.signal()
        thread.join()
    }

    // MARK: Forwarding

    private func forward() throws {
        if case .cancel = request {
            let former = try record.state.formerKeyspaces
            try record.edit { migration, visit in
                visit.storedSource.setClosed(true, order.databases)
                migration = nil
            }
            host.notice(
                "the move from \(order.address) is cancelled, and its copy here rejects writes until REPLICAOF NO ONE")
            stopFollower()
            return keyspaces.restore(former)
        }
        let obstacle = try record.votes().obstacle
        if follower?.run.isCancelled == true { stopFollower() }
        if follower == nil, try keyspaces.makeRoom(mayDrop: obstacle == nil) {
            let run = FollowRun(host, order, login)
            let wakeUp = try WakeUp()
            follower = (run, try Thread.start(name: "a2-source") { Follower.follow(run, wakeUp) }, wakeUp)
        }
        record.publish(obstacle: obstacle ?? "")
        guard case .switchOver(let isForced, let limit, let comparedKeys) = request else {
            return MigrationHost.sleep(milliseconds: 20)
        }
        outcome = MigrationOutcome()
        do { try switchOver(isForced: isForced, pauseMilliseconds: limit, comparing: comparedKeys) } catch {
            outcome.failure = "\(error)"
            if try record.state.phase == .forwarding { endRequest() }
        }
    }

    private func endRequest() {
        host.warn("not switched, and \(order.address) still has the data: \(outcome.failure)")
        node.cluster.source.update(order) { $0.progress.request = nil }
    }

    private func requireAllMembers() throws {
        guard let absent = node.unlinkedMembers.first else { return }
        throw FollowFailure.stop("node \(absent) is unreachable, and all members must be up")
    }

    // MARK: The switch

    private func switchOver(isForced: Bool, pauseMilliseconds: Int64, comparing keys: [WaitedKey]) throws {
        guard let run = follower?.run, node.cluster.source.report.isFollowing else {
            throw FollowFailure.stop("this node does not follow the source's writes at the moment")
        }
        try requireAllMembers()
        try record.enter(.preparing, barrier: record.client.versions(of: .all))
        let wanted = try record.state.keyspaces
        keyspaces.adopt(wanted)
        // An adoption may take long, and fails by itself if a member is silent.
        try record.wait(milliseconds: wanted.isEmpty ? Self.preparationMillisecondsMax : .max) {
            try requireAllMembers()
            try keyspaces.check()
            return try record.votes().obstacle
        }
        var source = try SourceControl(dialler)
        try requireNotifications(of: source, for: run)
        try reduceLag { try catchUp(run, with: source, milliseconds: Self.preparationMillisecondsMax) }

        let pause = SwitchPause(limitMilliseconds: pauseMilliseconds)
        try record.enter(.freezing)
        try record.awaitVotes(milliseconds: pause.remainingMilliseconds)
        try source.close(isForced: isForced)
        try record.wait(milliseconds: pause.remainingMilliseconds, try source.makePeerCheck())
        if faults.contains(.skipsCatchUp) { run.cancel() } else { try finishStream(of: run, source, pause) }
        try FinalComparison(source: source, databases: order.databases, client: record.client).requireEqual(
            keys, during: pause)
        try record.enter(.closed, barrier: record.client.versions(of: .all))
        try record.wait(milliseconds: pause.remainingMilliseconds) {
            try record.votes().obstacle ?? keyspaces.obstacle(to: wanted)
        }
        invariant(run.isCancelled, "the cluster is about to accept writes while it still follows the source")
        try record.enter(.switched)
        outcome.warnings = source.warnings
        outcome.pauseMilliseconds = pause.elapsedMilliseconds
    }

    /// The source's setting may have changed since the follower began. Its copy then lacks writes, so it stops.
    private func requireNotifications(of source: SourceControl, for run: FollowRun) throws(FollowFailure) {
        for (shard, progress) in zip(source.shards, node.cluster.source.report.shards) where progress.isScanning {
            do { try NotificationProof(run, shard).require() } catch {
                if case .stop(let reason) = error { run.stop(reason) }
                throw error
            }
        }
    }

    /// Each round leaves only the writes that were made during it.
    private func reduceLag(by round: () throws -> Void) rethrows {
        for _ in 0..<10 {
            let start = SystemClock.monotonicMilliseconds
            try round()
            if SystemClock.monotonicMilliseconds - start < Self.lagMillisecondsMax { return }
        }
    }

    @discardableResult
    private func catchUp(_ run: FollowRun, with source: SourceControl, milliseconds: Int64) throws -> [FollowRun.Goal] {
        let goals = run.goals(for: try source.positions())
        try record.wait(milliseconds: milliseconds) {
            if run.hasReached(goals) { return nil }
            guard node.cluster.source.report.isFollowing else {
                throw FollowFailure.stop("the link to the source has broken")
            }
            return "this node is behind the source"
        }
        return goals
    }

    /// From here on, no restart of the source may start a full transfer, which would delete the copy.
    private func finishStream(of run: FollowRun, _ source: SourceControl, _ pause: SwitchPause) throws {
        let goals = try catchUp(run, with: source, milliseconds: pause.remainingMilliseconds)
        run.cancel()
        // Waits for a batch that has begun.
        record.client.begin()
        record.client.commit()
        guard run.hasReached(goals) else { throw FollowFailure.stop("the link to the source has broken") }
    }

    private func finishSwitch() throws {
        try record.edit { migration, visit in
            visit.storedSource.note(order, isSwitched: true)
            visit.storedSource.setClosed(false, order.databases)
            migration = nil
        }
        host.notice("switched from \(order.address): this cluster has the data now")
        for text in outcome.warnings { host.warn(text) }
    }

    private func undoSwitch(from phase: MigrationState.Phase) throws {
        if outcome.failure.isEmpty { outcome.failure = "the node that runs the move has restarted" }
        if phase != .preparing {
            var source = try SourceControl(dialler)
            try source.open()
            outcome.warnings = source.warnings
        }
        try record.enter(.forwarding)
        endRequest()
    }

    // MARK: The way back

    private func goBack() throws {
        outcome = MigrationOutcome()
        try requireAllMembers()
        try record.awaitVotes(milliseconds: 15_000)
        try record.wait {
            try requireNoCancel()
            return try host.holdsAllPartitions() ? nil : "this node is taking all partitions"
        }
        var source = try SourceControl(dialler)
        _ = try source.positions()
        try source.requireNoClient()
        // Its configuration file stays as it is, so a restart during the copy closes it again.
        for server in source.primaries { try server.open() }
        let copier = try ReturnCopier(host, databases: order.databases, source: source)
        try copier.copyAll { keyCount in
            try requireNoCancel()
            record.publish(obstacle: "\(keyCount) keys are copied")
        }
        try reduceLag(by: copier.copyChanges)

        let pause = SwitchPause(limitMilliseconds: node.switchPauseMillisecondsMax)
        // One member may run another's command, so none knows its last write before all have finished.
        for phase in [MigrationState.Phase.draining, .drained] where !faults.contains(.skipsLastWrites) {
            try record.enter(phase)
            try record.awaitVotes(milliseconds: pause.remainingMilliseconds)
        }
        try record.wait(milliseconds: pause.remainingMilliseconds) {
            let (votes, obstacle) = try record.votes()
            let isComplete = votes.allSatisfy { $0.versions.isEmpty || record.client.hasPassed($0.versions, in: .all) }
            return isComplete ? obstacle : "this node is behind another member"
        }
        try copier.finish()
        try source.requireNoClient()
        try source.open()
        try record.enter(.returned)
        outcome.warnings = source.warnings
        outcome.pauseMilliseconds = pause.elapsedMilliseconds
    }

    private func requireNoCancel() throws {
        _ = try record.state
        if case .cancel = request { throw FollowFailure.stop("the operator has cancelled it") }
    }

    private func finishReturn() throws {
        try record.edit { _, visit in
            visit.storedSource.note(order, isSwitched: false)
            visit.storedSource.store(position: "")
        }
        // A cancellation has come too late, and must not end the forwarding.
        node.cluster.source.update(order) { $0.progress.request = nil }
        try record.enter(.forwarding)
        host.notice("switched back: \(order.address) has the data again")
    }

    private func undoReturn(because reason: String) throws {
        outcome.failure = reason
        try record.enter(.returning)
        let wasClosed = record.client.visit(StoredSource.partition) { $0.storedSource.switched.contains(order.subject) }
        do {
            try record.wait(milliseconds: 10_000) {
                guard wasClosed else { return nil }
                var source = try? SourceControl(dialler)
                return (try? source?.close(isForced: true)) == nil ? "the source does not answer" : nil
            }
        } catch { outcome.warnings = ["\(order.address) does not answer, and may accept writes: let no client use it"] }
        try record.edit { migration, _ in migration = nil }
        for text in ["not switched back, and this cluster still has the data: \(reason)"] + outcome.warnings {
            host.warn(text)
        }
    }
}
