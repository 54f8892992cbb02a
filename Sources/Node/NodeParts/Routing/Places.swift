/// The places at which a client has state: its open batch of commands, and its watched keys.
import A2Consensus

/// The receivers of one batch of consecutive commands.
public enum BatchPlace: Equatable, Sendable {
    case homes
    case keyspace(KeyspaceID)
    /// The Redis server whose data is being migrated.
    case source
}

/// The one place that sees every write to a client's watched keys. An epoch is the `KeyspaceMap.epoch` of the first
/// WATCH: after a conversion the keys may have changed sides.
public enum WatchPlace: Equatable, Sendable {
    case thisNode(epoch: Int)
    /// A hash slot of spread data, watched at its home. With `isShared` the keys are in the partition that every node
    /// holds, and are watched on this node, through the loopback.
    case slot(Int, isShared: Bool, epoch: Int)
    case keyspace(KeyspaceID)
    case source
    /// Two WATCH commands ran at different places, so the transaction fails wherever it runs.
    case lost

    /// Whether a WATCH or EXEC that runs at `other` can rely on this watch.
    public func holds(at other: WatchPlace) -> Bool {
        guard case .slot(let own, _, let ownEpoch) = self, case .slot(let slot, _, let epoch) = other else {
            return self == other
        }
        return own == slot && ownEpoch == epoch
    }
}

extension Session {
    /// Records where a WATCH has run. If an earlier WATCH of the session ran at a place that does not match, the watch
    /// becomes `lost`.
    public mutating func noteWatch(at place: WatchPlace) {
        watch = watch?.holds(at: place) == false ? .lost : place
        refreshNeedsSlowPath()
    }

    /// Whether the session has an open batch or a WATCH at the source of a migration. Its commands may then have to go
    /// there although the migration has ended.
    public var usesSource: Bool { openBatch == .source || watch == .source }
}
