/// The thread that performs the actions of `MigrationCoordinator` on this node and on the source.
import A2Base
import A2Commands
import A2Execution
import A2Health
import A2Keyspace
import A2NodeState
import A2OS
import A2PeerWire
import A2Strong

final class MigrationDriver {
    private let host: MigrationHost
    private let node: Node
    private let order: SourceOrder
    private let dialler: SourceDialler
    private let login: SourceLogin
    private let record: StoredMigration
    private let keyspaces: MigrationKeyspaces
    private let definitions: DefinitionCopier
    private var coordinator = MigrationCoordinator(faults: .injected)
    private var follower: (run: FollowRun, thread: Thread, wakeUp: WakeUp)?
    private var plan = PlanState()

    /// State that one action leaves for the later ones of its plan.
    private struct PlanState {
        var request: MigrationProgress.Request?
        var source: SourceControl?
        var copier: ReturnCopier?
        var losses: [String] = []
        var pendingGoals: [FollowRun.Goal]?
        var reachedGoals: [FollowRun.Goal]?
    }

    init(_ host: MigrationHost, _ dialler: SourceDialler, _ login: SourceLogin) {
        self.host = host
        self.dialler = dialler
        self.login = login
        node = host.node
        order = dialler.order
        record = StoredMigration(host, order)
        keyspaces = MigrationKeyspaces(host, databases: order.databases, record: record)
        definitions = DefinitionCopier(host, databases: order.databases)
    }

    private var request: MigrationProgress.Request? { node.cluster.source.report.progress.request }

    func run() {
        while let state = try? record.state {
            if coordinator.isBetweenPlans { plan = PlanState(request: request) }
            let action = coordinator.next(
                in: state, request: plan.request, returnPauseMilliseconds: node.switchPauseMillisecondsMax,
                now: SystemClock.monotonicTime)
            node.cluster.source.outcome.withLock { [outcome = coordinator.outcome] in $0 = outcome }
            var progress = MigrationCoordinator.Progress.done
            do {
                if let obstacle = try perform(action, in: state) {
                    record.publish(obstacle: obstacle)
                    progress = .waiting(obstacle: obstacle)
                }
            } catch {
                record.publish(obstacle: "\(error)")
                progress = .failed(reason: "\(error)")
            }
            let pause = coordinator.note(progress, now: SystemClock.monotonicTime)
            if pause > 0 { MigrationHost.sleep(milliseconds: pause) }
        }
        plan = PlanState()
        stopFollower()
    }

    /// Returns nil once the action is done, and until then the reason why it is not.
    private func perform(_ action: MigrationCoordinator.Action, in state: MigrationState) throws -> String? {
        switch action {
        case .enter(let phase):
            let hasBarrier = phase == .preparing || phase == .closed
            try record.enter(phase, barrier: hasBarrier ? record.client.versions(of: .all) : [])
        case .checkMembers:
            try requireAllMembers()
            return laggingMember.map { "\($0) is still merging the writes of its peers" }
        case .awaitVotes: return try record.votes().obstacle
        case .connect: plan.source = try SourceControl(dialler)
        case .openSource:
            try source.open()
            coordinator.outcome.warnings = source.warnings + plan.losses
        case .follow: try follow()
        case .rest: MigrationHost.sleep(milliseconds: 20)
        case .cancel: try cancel(restoring: state.formerKeyspaces)
        case .checkFollower: _ = try followingRun(or: "this node does not follow the source's writes at the moment")
        case .adoptKeyspaces: keyspaces.adopt(state.keyspaces)
        case .awaitCopiedKeyspaces:
            try requireAllMembers()
            try keyspaces.check()
            return try record.votes().obstacle
        case .checkNotifications: try requireNotifications()
        case .catchUp: return try catchUp()
        case .closeSource:
            try source.close(isForced: switchTerms.isForced)
            coordinator.outcome.warnings = source.warnings
        case .awaitActiveReplica: return try source.lagBehindPeer()
        case .stopFollowing:
            // The stream has shown every change of a definition by now.
            coordinator.outcome.warnings += try definitions.finish(
                followingRun().searchNames, source.primaries[0].connection)
            try finishStream()
        case .compareKeys:
            try FinalComparison(source: source, databases: order.databases, client: record.client)
                .requireEqual(switchTerms.comparedKeys, deadline: coordinator.deadline)
        case .awaitAdoptions: return try record.votes().obstacle ?? keyspaces.obstacle(to: state.keyspaces)
        case .finishSwitch: try finishSwitch()
        case .abandonSwitch:
            host.warn("not switched, and \(order.address) still has the data: \(coordinator.outcome.failure)")
            node.cluster.source.update(order) { $0.progress.request = nil }
        case .awaitPartitions:
            try requireNoCancel()
            return try host.holdsAllPartitions() ? nil : "this node is taking all partitions"
        case .copyBack: try copyBack()
        case .copyChanges: return try copyChanges()
        case .awaitLastWrites:
            let (votes, obstacle) = try record.votes()
            let isComplete = votes.allSatisfy { $0.versions.isEmpty || record.client.hasPassed($0.versions, in: .all) }
            return obstacle ?? (isComplete ? nil : "this node is behind another member")
        case .finishCopy:
            try plan.copier?.finish()
            plan.losses = try plan.copier?.requireAcceptedLosses() ?? []
            try source.requireNoClient()
        case .finishReturn: try finishReturn()
        case .closeSourceAgain: return closeSourceAgain()
        case .abandonReturn: try abandonReturn()
        }
        return nil
    }

    private var source: SourceControl {
        guard let source = plan.source else { preconditionFailure("a plan uses the source before it connects") }
        return source
    }

    private func stopFollower() {
        guard let (run, thread, wakeUp) = follower.take() else { return }
        run.cancel()
        wakeUp.signal()
        thread.join()
    }

    // MARK: Forwarding

    private func cancel(restoring former: [KeyspaceDefinition]) throws {
        try record.edit { migration, visit in
            visit.storedSource.setClosed(true, order.databases)
            migration = nil
        }
        host.notice(
            "the move from \(order.address) is cancelled, and its copy here rejects writes until REPLICAOF NO ONE")
        stopFollower()
        keyspaces.restore(former)
    }

    private func follow() throws {
        var obstacle = try record.votes().obstacle
        if follower?.run.isCancelled == true { stopFollower() }
        if follower == nil, obstacle == nil || !keyspaces.isInTheWay {
            if let failure = try keyspaces.makeRoom() {
                obstacle = failure
            } else {
                let run = FollowRun(host, order, login)
                let wakeUp = try WakeUp()
                follower = (run, try Thread.start(name: "a2-source") { Follower.follow(run, wakeUp) }, wakeUp)
            }
        }
        if let run = follower?.run { definitions.follow(run.searchNames, dialler) }
        record.publish(obstacle: obstacle ?? "")
    }

    private func requireAllMembers() throws {
        guard let absent = node.unlinkedMembers.first else { return }
        throw FollowFailure.stop("node \(absent) is unreachable, and all members must be up")
    }

    /// The name of a member whose replication lag exceeds five seconds; nil if there is none. Such a member would miss
    /// the fixed deadlines of the votes that follow.
    private var laggingMember: String? {
        let reports = node.health.peerReports(now: node.process.monotonicTime()).values.map(\.health)
        return reports.filter { ($0.figures["lag-ms"] ?? 0) > 5000 }.map(\.name).min()
    }

    // MARK: The switch

    private var switchTerms: (isForced: Bool, comparedKeys: [WaitedKey]) {
        guard case .switchOver(let isForced, _, let keys) = plan.request else {
            preconditionFailure("a switch runs without a request")
        }
        return (isForced, keys)
    }

    private static let brokenLink = "the link to the source has broken"

    private func followingRun(or reason: String = brokenLink) throws(FollowFailure) -> FollowRun {
        guard let run = follower?.run, node.cluster.source.report.isFollowing else { throw .stop(reason) }
        return run
    }

    /// Stops the follower if the source no longer sends the keyspace notifications that it relies on, because the copy
    /// then lacks writes.
    private func requireNotifications() throws(FollowFailure) {
        let run = try followingRun()
        for (shard, progress) in zip(source.shards, node.cluster.source.report.shards) where progress.isScanning {
            do { try NotificationProof(run, shard).require() } catch {
                if case .stop(let reason) = error { run.stop(reason) }
                throw error
            }
        }
    }

    private func catchUp() throws -> String? {
        let run = try followingRun()
        let goals = try plan.pendingGoals ?? run.goals(for: source.positions())
        plan.pendingGoals = goals
        guard run.hasReached(goals) else { return "this node is behind the source" }
        plan.reachedGoals = plan.pendingGoals.take()
        return nil
    }

    /// Stops following the source, so that a restart of the source cannot start a full transfer, which would delete the
    /// copy.
    private func finishStream() throws {
        let run = try followingRun()
        run.cancel()
        // An empty transaction waits until the follower has finished the batch that it is applying.
        record.client.begin()
        record.client.commit()
        guard plan.reachedGoals.map(run.hasReached) == true else { throw FollowFailure.stop(Self.brokenLink) }
    }

    private func finishSwitch() throws {
        invariant(follower?.run.isCancelled != false, "the cluster accepts writes while it still follows the source")
        try record.edit { migration, visit in
            visit.storedSource.note(order, isSwitched: true)
            visit.storedSource.setClosed(false, order.databases)
            migration = nil
        }
        host.notice("switched from \(order.address): this cluster has the data now")
        for text in coordinator.outcome.warnings { host.warn(text) }
    }

    // MARK: The way back

    private func copyBack() throws {
        _ = try source.positions()
        try source.requireNoClient()
        // Open the source without rewriting its configuration file, so that a restart during the copy closes it again.
        for server in source.primaries { try server.open() }
        let acceptsLosses = node.cluster.source.acceptsLosses.withLock { $0 }
        plan.copier = try ReturnCopier(host, databases: order.databases, source: source, acceptsLosses: acceptsLosses)
        try plan.copier?.copyAll { keyCount in
            try requireNoCancel()
            record.publish(obstacle: "\(keyCount) keys are copied")
        }
    }

    /// Copies the latest changes back, and returns the reason to wait, if any. Throws for a loss that the operator has
    /// not accepted, before any client is held.
    private func copyChanges() throws -> String? {
        try requireNoCancel()
        try plan.copier?.copyChanges()
        if let obstacle = plan.copier?.obstacleOfGaps() { return obstacle }
        try plan.copier?.requireAcceptedLosses()
        return nil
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
        // Discard any request to cancel the way back. It has come too late, and would cancel the forwarding instead.
        node.cluster.source.update(order) { $0.progress.request = nil }
        try record.enter(.forwarding)
        host.notice("switched back: \(order.address) has the data again")
    }

    private func closeSourceAgain() -> String? {
        let wasClosed = record.client.visit(StoredSource.partition) { $0.storedSource.switched.contains(order.subject) }
        guard wasClosed, (try? SourceControl(dialler).close(isForced: true)) == nil else { return nil }
        return "\(order.address) does not answer"
    }

    private func abandonReturn() throws {
        try record.edit { migration, _ in migration = nil }
        host.warn("not switched back, and this cluster still has the data: \(coordinator.outcome.failure)")
        for text in coordinator.outcome.warnings { host.warn(text) }
    }
}
