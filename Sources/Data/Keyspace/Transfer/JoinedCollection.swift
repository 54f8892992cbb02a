/// The findings of a `JoinWalk` for one large collection.
///
/// If the state removes or overwrites every local cell, as after a COPY, a RENAME or a DEL, the staged cells replace
/// them at once. Otherwise the differences are joined one by one.
import A2Base
import A2CRDT

/// Where an entry begins in a state.
struct StatePlace {
    let slice: Int
    var offset: Int
    /// The reader's bookmark at that offset: the entry may refer to an earlier one for its key.
    var bookmark = -1
}

struct JoinDifferences {
    /// An array can be twice as large as its contents.
    static var bytesPerEntry: Int { 2 * MemoryLayout<StatePlace>.stride }
    static func bytes(ofAbsent place: CellPlace) -> Int {
        2 * MemoryLayout<DatabaseKey>.stride + 48 + (place.isInCollection ? place.element.count : place.key.count)
    }

    var entries: [StatePlace] = []
    /// Local cells that the state lacks.
    var absent: [DatabaseKey] = []

    var count: Int { entries.count + absent.count }
}

final class JoinedCollection {
    /// Changes with every write to the local collection.
    private struct Version: Equatable {
        let latest: Stamp
        let cellCount: Int

        init(_ key: DatabaseKey, _ partition: UnsafeMutablePointer<Partition>) {
            let found = key.withPlace { partition.pointee.findCollection(of: $0) }
            latest = found?.pointee.latest ?? .zero
            cellCount = (found?.pointee.storage.count ?? 0) - (found?.marksCell == nil ? 0 : 1)
        }
    }

    private let key: DatabaseKey
    private let partition: UnsafeMutablePointer<Partition>
    private let version: Version
    let staged: StagedCollection
    private(set) var differences = JoinDifferences()
    /// The number of local cells that the join removes or replaces entirely.
    private var droppedCount = 0
    private var latestStaged = VersionVector()
    private var earliestStaged = Stamp.distantFuture

    init(_ key: DatabaseKey, cellsExpected: Int, in partition: UnsafeMutablePointer<Partition>) {
        self.key = key
        self.partition = partition
        version = Version(key, partition)
        staged = StagedCollection(key.type, database: key.database, in: partition)
        // Reserve now, so that no slice has to copy a growing array.
        differences.entries.reserveCapacity(cellsExpected)
        differences.absent.reserveCapacity(version.cellCount)
    }

    func noteAbsent(_ entry: Entry, _ place: CellPlace, _ sender: StateContext) {
        var cell = key
        cell.part = place.part
        cell.element = place.element.array
        differences.absent.append(cell)
        if entry.isSeen(by: sender) { droppedCount += 1 }
    }

    /// Stages the sender's cell. `replaces` says that it supersedes an existing local cell. Returns false if a cell of
    /// that name is already staged.
    func stage(
        _ plain: PlainEntry, at place: StatePlace, replaces: Bool, _ context: UnsafeMutablePointer<ExecutionContext>
    ) -> Bool {
        guard staged.add(plain, context) else { return false }
        differences.entries.append(place)
        if replaces { droppedCount += 1 }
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
                key.type, database: key.database, key: name, hash: partition.pointee.hash(of: name),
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
