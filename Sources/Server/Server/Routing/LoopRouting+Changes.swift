/// Follows conversions and the phases of a migration, and reports when the loop's clients comply with each change.
import A2Base
import A2Commands
import A2Execution
import A2Migration
import A2NodeState
import A2Remote
import A2Strong
import Synchronization

extension LoopRouting {
    /// A blocked client whose keys are now served by a strong keyspace or by the source of a migration.
    typealias Displaced = (waiter: Waiter, connection: UnsafeMutablePointer<ClientConnection>, destination: Destination)

    // MARK: Strong keyspaces

    /// The new state of the strong keyspaces; nil if the loop has already adopted it.
    var changedKeyspaces: KeyspaceRegistry.Contents? {
        let isAdopted = node.cluster.keyspaces.generation == counters.keyspaceGeneration.load(ordering: .relaxed)
        return isAdopted ? nil : node.cluster.keyspaces.contents
    }

    /// The blocked clients whose keys are under a new strong prefix. Left on the CRDT keys, such a client would wait
    /// forever, or move an element into a hidden CRDT key.
    func clients(displacedBy contents: KeyspaceRegistry.Contents) -> [Displaced] {
        let trials = contents.adopting.filter { $0.definition.adoption?.isForced == false }
        var displaced: [Displaced] = []
        for (waiter, connection) in connections.blocked {
            let keys = waiter.keys + (waiter.destination.map { [$0] } ?? [])
            // An `AdoptionTrial` sees only new commands, so report here the blocked ones with keys inside and outside
            // its prefix.
            for trial in trials where trial.definition.database == waiter.database {
                guard 1..<keys.count ~= keys.count(where: { $0.name.withView(trial.definition.contains) }) else {
                    continue
                }
                let text = "a blocking command from \(connection.session.pointee.address.text)"
                node.cluster.keyspaces.obstacles.withLock { $0[trial.id] = text }
            }
            let isAffected = keys.contains { key in
                key.name.withView { contents.map.keyspace(of: $0, database: key.database) } != nil
            }
            guard isAffected, !keyspaces.faults.contains(.leavesWaiters) else { continue }
            waiter.command.forEach { command, arguments in
                let destination = Router.destination(
                    of: command, arguments, connection.session.pointee, in: Topology(keyspaces: contents.map))
                if case .thisNode = destination { return }
                displaced.append((waiter, connection, destination))
            }
        }
        return displaced
    }

    /// Reports that the loop follows `contents`, unless a conversion must still wait for an element in transit to or
    /// from a blocked client. Call once the displaced clients have left. Returns whether a conversion has just taken
    /// effect.
    func adopt(_ contents: KeyspaceRegistry.Contents, blocked: BlockedClients) -> Bool {
        let hasConverted = keyspaces.followedEpoch != contents.map.epoch
        if hasConverted, !blocked.isSettled(among: connections) { return false }
        keyspaces.followedEpoch = contents.map.epoch
        counters.keyspaceGeneration.store(contents.generation, ordering: .releasing)
        return hasConverted
    }

    // MARK: A migration from Redis

    var hasUnreportedPhase: Bool { source.generation != counters.migrationGeneration.load(ordering: .relaxed) }

    private func isMigrated(_ connection: UnsafeMutablePointer<ClientConnection>) -> Bool {
        !connection.session.pointee.spread.isHosted && source.migration.diverts(connection.session.pointee.database)
    }

    var clientsDisplacedByMigration: [Displaced] {
        connections.blocked.filter { isMigrated($0.connection) }.map { ($0.waiter, $0.connection, .source) }
    }

    /// Reports that this loop complies with the migration's phase, if its commands in progress allow that. Call once
    /// the displaced clients have left, and again in each turn while `hasUnreportedPhase`.
    func reportPhase(blocked: BlockedClients) {
        let migration = source.migration
        if migration.stance != .serves {
            guard remote.divert(migration, now: monotonicTime), !isWritingMigratedKeys,
                blocked.isSettled(among: connections), migration.stance != .holds || source.isDrained
            else { return }
        }
        counters.migrationGeneration.store(source.generation, ordering: .releasing)
    }

    private var isWritingMigratedKeys: Bool {
        connections.slots.contains { connection in
            guard let connection, isMigrated(connection) else { return false }
            switch connection.pointee.suspension {
            case .thread, .keyMigration, .walk, .tokens:
                let flags = connection.pointee.lastCommand?.pointee.flags ?? []
                return flags.mayWrite || flags.contains(.runsTransaction)
            default: return false
            }
        }
    }
}
