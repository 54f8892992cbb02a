/// Empties the sparse spans of an arena in slices, so that they return to the system.
///
/// A block does not know who refers to it. So a pass first stops allocation in the sparse spans, then walks the tables and
/// moves every block that it finds in one of them. Between two frames only tables and ordered trees hold addresses.
import A2Base
import A2CRDT

struct Compaction {
    /// `selecting` and `reopening` visit the spans from last to first, because a released span is replaced in the list
    /// by the last one.
    private enum Phase {
        case resting
        case selecting(spansLeft: Int, bytesLeft: Int)
        case moving
        /// Allocation resumes in the spans that still have blocks. The walk misses some, such as those of a collection
        /// that is being freed.
        case reopening(spansLeft: Int)
    }

    private var phase = Phase.resting
    private var walk = BlockWalk()
    /// The arena's sizes when the last pass began. Another pass is futile until they have changed.
    private var attempted = (blockBytes: 0, spanBytes: 0)
    private(set) var movedCount = 0

    var isRunning: Bool { if case .resting = phase { false } else { true } }

    /// Begins a pass if it can gain more than a span and a sixteenth of the arena. A smaller gain does not pay for a
    /// walk of all keys.
    mutating func beginIfWorthwhile(_ allocator: inout SpanAllocator) {
        if allocator.blockBytes == 0 { allocator.closeOpenRun() }
        guard !isRunning, allocator.reclaimableBytes > ArenaSpan.bytes + SizeClass.bytesMax,
            allocator.reclaimableBytes > allocator.spanBytes / 16,
            allocator.blockBytes != attempted.blockBytes || allocator.spanBytes < attempted.spanBytes
        else { return }
        attempted = (allocator.blockBytes, allocator.spanBytes)
        // Limit the bytes that one pass moves, because they exist twice until the walk ends.
        phase = .selecting(spansLeft: .max, bytesLeft: max(allocator.spanBytes / 4, 3 * ArenaSpan.bytes))
    }

    mutating func step(_ arena: borrowing Arena, tables: UnsafeMutableBufferPointer<Table>, stepsMax: Int) {
        switch phase {
        case .resting: break
        case .selecting(let spansLeft, let bytesLeft):
            select(in: &arena.allocator.pointee, spansLeft: spansLeft, bytesLeft: bytesLeft, stepsMax: stepsMax)
        case .moving:
            var mover = BlockRelocator(arena.blocks, scope: .evacuatingSpans, stepsMax: stepsMax)
            if walk.advance(through: tables, &mover) { phase = .reopening(spansLeft: .max) }
            movedCount += mover.movedCount
        case .reopening(let spansLeft): reopen(in: &arena.allocator.pointee, spansLeft: spansLeft, stepsMax: stepsMax)
        }
    }

    private mutating func select(in allocator: inout SpanAllocator, spansLeft: Int, bytesLeft: Int, stepsMax: Int) {
        allocator.closeOpenRun()
        // Only spans with at least three quarters of the mean free space are emptied. The fuller spans stay, and
        // receive the blocks.
        let sparseBytesMin = allocator.reclaimableBytes / max(allocator.spans.count, 1) * 3 / 4
        var spansLeft = min(spansLeft, allocator.spans.count)
        var bytesLeft = bytesLeft
        var steps = 0
        while spansLeft > 0, bytesLeft > 0 {
            guard steps < stepsMax else {
                phase = .selecting(spansLeft: spansLeft, bytesLeft: bytesLeft)
                return
            }
            spansLeft -= 1
            steps += 1
            let span = allocator.spans[spansLeft]
            guard span.sparseBytes > sparseBytesMin else { continue }
            bytesLeft -= span.takenBytes
            steps += allocator.setEvacuating(true, span)
        }
        walk = BlockWalk()
        phase = .moving
    }

    private mutating func reopen(in allocator: inout SpanAllocator, spansLeft: Int, stepsMax: Int) {
        allocator.closeOpenRun()
        var spansLeft = min(spansLeft, allocator.spans.count)
        var steps = 0
        while spansLeft > 0, steps < stepsMax {
            spansLeft -= 1
            steps += 1 + allocator.setEvacuating(false, allocator.spans[spansLeft])
        }
        phase = spansLeft > 0 ? .reopening(spansLeft: spansLeft) : .resting
    }
}

/// A resumable walk over all blocks that the tables of a partition lead to.
private struct BlockWalk {
    /// A collection is found by name again in every slice, because it may be gone.
    private struct OpenCollection {
        let database: Int
        let key: [UInt8]
        let type: ValueType
        var loosePosition: UInt64? = 0
        var packedIndex: Int? = 0
    }

    private var database = 0
    private var position: UInt64 = 0
    /// The open collections that were found in the most recently visited bucket, and whose cells remain to be walked.
    private var pending: [OpenCollection] = []

    /// Returns whether the walk has ended.
    mutating func advance(through tables: UnsafeMutableBufferPointer<Table>, _ mover: inout BlockRelocator) -> Bool {
        while mover.stepsLeft > 0 {
            mover.count(steps: 1)
            if let collection = pending.popLast() {
                moveCells(of: collection, in: tables[collection.database], &mover)
                continue
            }
            guard database < tables.count else { return true }
            tables[database].moveOverflowBuckets(at: position, &mover)
            let next = tables[database].visit(position) { moveKey(at: $0, &mover) }
            position = next ?? 0
            if next == nil { database += 1 }
        }
        return false
    }

    private mutating func moveKey(at slot: SlotPosition, _ mover: inout BlockRelocator) {
        let bytes = slot.entry.kind == .collection ? slot.entry.ownerBytes : slot.entry.allocatedBytes
        mover.move(slot.entry.address, bytes: bytes) { slot.point(at: Entry(address: $0)) }
        let owner = slot.entry
        guard owner.kind == .collection, !owner.isClosed else { return }
        mover.move(owner.collection, bytes: Collection.bytes) {
            owner.collection = $0.assumingMemoryBound(to: Collection.self)
        }
        owner.collection.pointee.owner = owner
        pending.append(OpenCollection(database: database, key: owner.key.array, type: owner.valueType))
    }

    private mutating func moveCells(of open: OpenCollection, in table: borrowing Table, _ mover: inout BlockRelocator) {
        let hashSeed = table.hashSeed
        let slot = table.find(open.key.withView { keyHash($0, seed: hashSeed) }) { entry in
            entry.valueType == open.type && !entry.isClosed && open.key.withView(entry.matches)
        }
        guard let collection = slot?.entry.collection else { return }
        var rest = open
        while let position = rest.loosePosition, mover.stepsLeft >= 0 {
            mover.count(steps: 1)
            collection.pointee.storage.moveOverflowBuckets(at: position, &mover)
            rest.loosePosition = collection.pointee.storage.visitLoose(position) { slot in
                let entry = slot.entry
                mover.move(entry.address, bytes: entry.allocatedBytes) {
                    collection.replaceInOrder(entry, withCopy: Entry(address: $0))
                    slot.point(at: Entry(address: $0))
                }
            }
        }
        while let index = rest.packedIndex, mover.stepsLeft >= 0 {
            mover.count(steps: 1)
            rest.packedIndex = collection.pointee.storage.packed.moveBlock(at: index, &mover) ? index + 1 : nil
        }
        if rest.packedIndex != nil { pending.append(rest) }
    }
}

/// The figures of one arena, or their sum over a node.
public struct ArenaStatistics: Equatable, Sendable {
    /// The bytes of spans that no block uses.
    public var unusedBytes = 0
    public var movedBlocks = 0
    public var runningCompactions = 0

    public init() {}

    public mutating func replace(_ former: ArenaStatistics, with current: ArenaStatistics) {
        unusedBytes += current.unusedBytes - former.unusedBytes
        // The total does not fall when a partition ends.
        movedBlocks += max(current.movedBlocks - former.movedBlocks, 0)
        runningCompactions += current.runningCompactions - former.runningCompactions
    }
}

extension Partition {
    /// One slice of compaction. Returns whether more is ready.
    public mutating func compact(stepsMax: Int) -> Bool {
        guard draftStamp.isZero, collections.abandoned.isEmpty else { return false }
        compaction.beginIfWorthwhile(&arena.allocator.pointee)
        guard compaction.isRunning else { return false }
        settleTouched(.zero)
        compaction.step(arena, tables: .init(start: tables, count: databaseCount), stepsMax: stepsMax)
        return compaction.isRunning
    }

    public var arenaStatistics: ArenaStatistics {
        mutating get {
            var statistics = ArenaStatistics()
            statistics.unusedBytes = arena.spanBytes - arena.allocator.pointee.blockBytes
            statistics.movedBlocks = compaction.movedCount
            statistics.runningCompactions = compaction.isRunning ? 1 : 0
            return statistics
        }
    }

    #if DEBUG
        /// Moves every block and erases its former place, so that tests notice an address that outlives a command.
        public mutating func moveEverything() {
            precondition(draftStamp.isZero, "blocks are moved in the middle of a frame")
            guard arena.liveBytes > 0 || ownedBytes > 0 else { return }
            settleTouched(.zero)
            var walk = BlockWalk()
            var mover = BlockRelocator(arena.blocks, scope: .everything, stepsMax: .max)
            _ = walk.advance(through: .init(start: tables, count: databaseCount), &mover)
        }
    #endif
}
