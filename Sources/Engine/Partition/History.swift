/// What a partition still remembers beyond its keys and values: on a quiet cluster, nothing.
import Base
import CRDT

public struct History: Equatable, Sendable {
    /// Strings in general form that will settle.
    public var unsettledStrings = 0
    /// Strings that keep their history until the next write: they stand beside what a deadline hides, or merging took a sum
    /// out of Int64, or their key holds two types.
    public var keptStrings = 0
    public var deferredKeys = 0
    public var pendingClears = 0
    /// Keys waiting to be settled.
    public var waitingKeys = 0

    public init() {}

    public static func += (left: inout History, right: History) {
        left.unsettledStrings += right.unsettledStrings
        left.keptStrings += right.keptStrings
        left.deferredKeys += right.deferredKeys
        left.pendingClears += right.pendingClears
        left.waitingKeys += right.waitingKeys
    }
}

extension Partition {
    /// Looks at every key: not for the hot path.
    public var history: History {
        var history = History()
        history.deferredKeys = receiver.deferred.keyCount
        history.pendingClears = receiver.pendingClears.count
        history.waitingKeys = unsettled.count + waitingCounters.count + spentResets.count
        for database in 0..<databaseCount {
            var position: UInt64? = 0
            while let at = position {
                position = visitCells(database, from: at) { place, slot in
                    guard let state = slot.entry.unsettledState else { return }
                    if place.part == .deadline, isStandalone || state.modified <= settleCut {
                        if state.lifetime.horizon(at: .min) != 0 { history.keptStrings += 1 }
                        return
                    }
                    if collections.contestedCells.contains(DatabaseKey(place)) { return history.keptStrings += 1 }
                    let living = state.living(at: settleCut.unixMilliseconds)
                    // If the rest has expired since, the key waits for the sweep as a plain one would.
                    if state.modified <= settleCut, living.cell.exists || slot.entry.hasDeadline,
                        living != state || state.cell.isSaturated
                    {
                        history.keptStrings += 1
                    } else {
                        history.unsettledStrings += 1
                    }
                }
            }
        }
        return history
    }

    /// Whether a test sends small keys along the paths of large ones.
    public var takesLargePaths: Bool { receiver.faults.contains(.takesLargePaths) }

    #if DEBUG
        /// Leaves rules out, so that tests can show that each is needed.
        public mutating func leaveOut(_ faults: Faults) { receiver.faults = faults }
    #endif
}
