/// The access of `MigrationDriver` to the stored state of a move. Every call throws once the order has been replaced.
import A2Backlog
import A2Base
import A2Commands
import A2Execution
import A2NodeState
import A2OS

struct StoredMigration {
    let client: DirectClient
    private let host: MigrationHost
    private let order: SourceOrder

    init(_ host: MigrationHost, _ order: SourceOrder) {
        self.host = host
        self.order = order
        client = host.client(replaysPrimary: false)
    }

    var state: MigrationState {
        get throws {
            let report = host.node.cluster.source.report
            guard report.order == order, let migration = report.migration else { throw FollowFailure.cancelled }
            return migration
        }
    }

    func publish(obstacle: String) { host.node.cluster.source.update(order) { $0.progress.obstacle = obstacle } }

    /// Polls until `obstacle` returns nil, and meanwhile publishes its text as the reason for the wait.
    private func wait(_ obstacle: () throws -> String?) throws {
        let start = SystemClock.monotonicTime
        while let text = try obstacle() {
            _ = try state
            publish(obstacle: text)
            let elapsed = SystemClock.monotonicTime - start
            MigrationHost.sleep(milliseconds: elapsed < 500 ? 1 : 20)
        }
    }

    /// Lets `body` change the stored state, and writes all its changes as one frame. If `body` sets the state to nil,
    /// the move ends.
    func edit(_ body: (inout MigrationState?, PartitionVisit) -> Void) throws {
        try wait { host.isWritable ? nil : "this node accepts no writes" }
        client.setClock(SystemClock.wallMilliseconds)
        let isCurrent = client.visit(StoredSource.partition) { visit in
            guard visit.storedSource.order == order else { return false }
            client.openDraft()
            var migration = visit.storedSource.migration
            body(&migration, visit)
            visit.storedSource.store(migration == nil ? nil : order, migration: migration)
            return true
        }
        host.announceWrites()
        host.keyspaces.requestSync()
        guard isCurrent else { throw FollowFailure.cancelled }
    }

    /// Stores the phase under a new step, and returns once it would survive a crash.
    func enter(_ phase: MigrationState.Phase, barrier: [VersionVector] = []) throws {
        try edit { migration, _ in
            migration?.phase = phase
            migration?.step = Entropy.seed | 1
            migration?.barrier = barrier
        }
        probe("a migration has entered a phase that is not durable yet")
        let position = host.node.backlog.end
        host.keyspaces.requestSync()
        try wait { host.isDurable(position) ? nil : "this node waits for its disk" }
    }

    /// The votes so far for the current phase. `obstacle` says why a vote is missing, and is nil once all are there.
    func votes() throws -> (votes: [MigrationVote], obstacle: String?) {
        let step = try state.step
        var needed = host.node.memberNodes
        return client.visit(StoredSource.partition) { visit in
            var votes: [MigrationVote] = []
            while votes.count < needed.count {
                let member = needed[votes.count]
                let vote = visit.storedSource.vote(of: member) ?? MigrationVote()
                guard vote.step == step else {
                    let reason =
                        vote.linkError.isEmpty
                        ? "is down, behind or busy" : "cannot reach the source: \(vote.linkError)"
                    return (votes, "node \(member) \(reason)")
                }
                votes.append(vote)
                // While clients are held, the members that a voter knows have to vote too, because one that has just
                // joined may have copied an earlier phase. In other phases they are not added, because one that has
                // left would never vote.
                if visit.storedSource.migration?.phase.stance == .holds {
                    needed += vote.members.filter { !needed.contains($0) }
                }
            }
            return (votes, nil)
        }
    }
}
