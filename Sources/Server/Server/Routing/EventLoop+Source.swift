/// A loop's part in a move from Redis: it follows the phases, and reports when its clients are where a phase wants them.
import A2Commands
import A2Execution
import A2Migration
import A2NodeState
import A2Remote
import Synchronization

extension EventLoop {
    /// Nil for a command that another node has routed.
    @inline(never)
    func moveView(for session: UnsafeMutablePointer<Session>) -> MigrationView? {
        guard !session.pointee.spread.isHosted || session.pointee.spread.isRoutedAgain else { return nil }
        source.adoptMigration(now: steadyMilliseconds)
        return source.migration
    }

    /// Call once a turn, between two commands.
    func stepSource() {
        source.adoptMigration(now: steadyMilliseconds)
        source.step(poller, now: steadyMilliseconds)
        if source.takeHasNewStance() {
            invalidateAllCaches()
            resumePaused()
        }
        guard source.generation != counters.moveGeneration.load(ordering: .relaxed),
            source.migration.stance == .serves || divertClients(), source.migration.stance != .holds || source.isDrained
        else { return }
        counters.moveGeneration.store(source.generation, ordering: .releasing)
    }

    /// Sends the clients that are blocked in the moved databases to the source. Returns whether the cluster runs no
    /// command for this loop's clients there any more.
    private func divertClients() -> Bool {
        var isDrained = remote.divert(source.migration, now: steadyMilliseconds)
        var waiterCount = 0
        for case let connection? in connections.slots {
            let isMigrated =
                !connection.session.pointee.spread.isHosted
                && source.migration.diverts(connection.session.pointee.database)
            switch connection.pointee.suspension {
            case .keys(let waiter):
                if isMigrated { continueWait(waiter, of: connection, at: .source) }
                if !waiter.isClaimed { waiterCount += 1 }
            case .thread, .keyMigration, .walk, .tokens:
                let flags = connection.pointee.lastCommand?.pointee.flags ?? []
                if isMigrated, flags.mayWrite || flags.contains(.runsTransaction) { isDrained = false }
            default: break
            }
        }
        // An element that was popped for a client that has gone must be back before its key is copied.
        return isDrained && waiterCount == blocked.count && blocked.unreached.isEmpty
    }
}
