/// What a `JoinWalk` has found out about one large collection.
///
/// Where the state removes or overwrites every cell that is here, as after a COPY, a RENAME or a DEL, the staged cells take
/// their place at once. Otherwise the join takes the differences one by one.
import Base
import CRDT

/// Where an entry begins in a state.
struct StatePlace {
    let slice: Int
    var offset: Int
    /// The reader's at that offset: the entry may refer to an earlier one for its key.
    var bookmark = -1
}

struct JoinDifferences {
    var entries: [StatePlace] = []
    /// Cells here that the state lacks.
    var absent: [DatabaseKey] = []

    var count: Int { entries.count + absent.count }
}

final class JoinedCollection {
    /// Changes with every write to the collection here.
    private struct Version: Equatable {
        let latest: Stamp
        let cellCount: Int

        init(_ key: DatabaseKey, _ partition: UnsafeMutablePointer<Partition>) {
            let found = key.withPlace { partition.pointee.findCollection(of: $0) }
            (latest, cellCount) = (
                found?.pointee.latest ?? .zero, (found?.pointee.storage.count ?? 0) - (found?.marksCell == nil ? 0 : 1)
            )
        }
    }

    private let key: DatabaseKey
    private let partition: UnsafeMutablePointer<Partition>
    private let version: Version
    let staged: StagedCollection
    private(set) var differences = JoinDifferences()
    /// Cells here of which the join leaves nothing.
    private var droppedCount = 0
    private var latestStaged = VersionVector()
    private var earliestStaged = Stamp.distantFuture

    init(_ key: DatabaseKey, cellsExpected: Int, in partition: UnsafeMutablePointer<Partition>) {
        (self.key, self.partition) = (key, partition)
        version = Version(key, partition)
        staged = StagedCollection(key.type, database: key.database, in: partition)
        // No slice is to copy a grown array.
        differences.entries.reserveCapacity(cellsExpected)
        differences.absent.reserveCapacity(version.cellCount)
    }

    func noteAbsent(_ entry: Entry, _ place: CellPlace, _ sender: StateContext) {
        var cell = key
        (cell.part, cell.element) = (place.part, place.element.array)
        differences.absent.append(cell)
        if entry.isSeen(by: sender) { droppedCount += 1 }
    }

    /// Returns whether it has taken the cell.
    func stage(
        _ plain: PlainEntry, at place: StatePlace, over own: Entry?, _ context: UnsafeMutablePointer<ExecutionContext>
    ) -> Bool {
        guard staged.add(plain, context) != nil else { return false }
        differences.entries.append(place)
        if own != nil { droppedCount += 1 }
        latestStaged.advance(to: plain.stamp)
        earliestStaged = min(earliestStaged, plain.stamp)
        return true
    }

    var isReplaceable: Bool {
        droppedCount == version.cellCount && version == Version(key, partition)
            && (!partition.pointee.causal.receiver.pendingClears.concern(key)
                || partition.pointee.faults.contains(.stagesPastClears))
    }

    func replace(_ joiner: inout StateJoiner, _ context: UnsafeMutablePointer<ExecutionContext>) {
        key.key.withView { name in
            let collection = partition.pointee.makeCollection(
                key.type, key.database, name, partition.pointee.hash(of: name),
                access: context.pointee.access.initialWord)
            staged.exchangeCells(with: collection)
            partition.pointee.announce(key.database, name, &context.pointee)
        }
        partition.pointee.resurrectedKeys.noteInsert(earliestStaged)
        if droppedCount > 0 { partition.pointee.resurrectedKeys.noteVanishing(version.latest) }
        joiner.noteReplaced(cells: differences.count, stamps: latestStaged)
    }
}

extension Entry {
    /// Whether the cell is one write, which the sender has applied.
    func isSeen(by sender: StateContext) -> Bool { !isUnsettled && sender.covers(stamp) }
}
