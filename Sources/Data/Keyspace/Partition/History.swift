/// Counts the merge metadata that a partition holds. On an idle cluster, all counts but `keptStrings` fall to zero.
import A2Base
import A2CRDT

public struct History: Equatable, Sendable {
    /// Cells with history that will settle. Despite the name, elements of collections count too.
    public var unsettledStrings = 0
    /// Cells that keep their history until the next write: partly expired, overflowed by a merge, or in a type
    /// conflict.
    public var keptStrings = 0
    public var deferredKeys = 0
    public var pendingClears = 0
    /// Keys waiting to be settled.
    public var waitingKeys = 0

    public init() {}

    /// Scans every key, so it is not for the hot path.
    public init(of partition: borrowing Partition) {
        deferredKeys = partition.causal.receiver.deferred.keyCount
        pendingClears = partition.causal.receiver.pendingClears.count
        waitingKeys = partition.unsettled.count + partition.waitingCounters.count + partition.spentResets.count
        for database in 0..<partition.databaseCount {
            var position: UInt64? = 0
            while let at = position {
                position = partition.visitCells(database, from: at, readsCold: false) { place, entry in
                    guard let state = entry.unsettledState else { return }
                    if place.part == .deadline, partition.isStandalone || state.modified <= partition.settleCut {
                        if state.lifetime.horizon(at: .min) != 0 { keptStrings += 1 }
                        return
                    }
                    if partition.collections.contestedCells.contains(DatabaseKey(place)) {
                        keptStrings += 1
                        return
                    }
                    let living = state.living(at: partition.settleCut.unixMilliseconds)
                    // If the surviving writes have expired too, the key waits for the sweep as a plain key would.
                    if state.modified <= partition.settleCut, living.cell.exists || entry.hasDeadline,
                        living != state || state.cell.isSaturated
                    {
                        keptStrings += 1
                    } else {
                        unsettledStrings += 1
                    }
                }
            }
        }
    }

    public static func += (left: inout History, right: History) {
        left.unsettledStrings += right.unsettledStrings
        left.keptStrings += right.keptStrings
        left.deferredKeys += right.deferredKeys
        left.pendingClears += right.pendingClears
        left.waitingKeys += right.waitingKeys
    }
}
