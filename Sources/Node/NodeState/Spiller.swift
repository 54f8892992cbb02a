/// Keeps a node with a tier below `maxmemory`: spills values from its partitions in turn. It belongs to one thread.
///
/// Upkeep spills from 90% of the limit. From 95%, whichever thread adds data spills too, so that it cannot outrun
/// upkeep.
import A2Base
import A2Keyspace

public struct Spiller {
    public enum Level: Int, Sendable {
        case upkeep = 90
        case writer = 95
    }

    public enum Outcome: Sendable {
        /// Memory is below the level.
        case relieved
        /// Further steps may free more, now or once the disk has caught up.
        case unfinished
        /// The tier is full, or no value in these partitions is eligible.
        case stuck
    }

    private var sampler = SpillSampler()
    private var nextIndex = 0
    /// The bytes still to be spilled from the current partition. Spilling in runs keeps its values together in the
    /// tier's file.
    private var runBytesLeft = 0
    /// The number of partitions in a row that had nothing to spill, and when that count last began from zero.
    private var exhaustedCount = 0
    private var recountMilliseconds = Int64.min

    /// While memory is above the limit, one call of `run` takes up to this many steps, which may last tens of
    /// milliseconds.
    private static var stepsOverLimitMax: Int { 4096 }
    private static var runBytesMax: Int { 64 << 10 }
    private static var stepsMax: Int { 8 }

    public init() {}

    /// Spills values for a bounded number of steps, until memory is below `level`. `lend` calls its closure with the
    /// partition of that index, locked, unless the partition is unavailable.
    public mutating func run(
        on node: Node, downTo level: Level, partitionCount: Int, _ context: UnsafeMutablePointer<ExecutionContext>,
        lend: (Int, (UnsafeMutablePointer<Partition>) -> Void) -> Void
    ) -> Outcome {
        guard let store = node.memory.tier else { return .stuck }
        if exchange(&recountMilliseconds, with: context.pointee.wallMilliseconds) != recountMilliseconds,
            node.memory.isOverLimit
        {
            exhaustedCount = 0
        }
        var steps = 0
        while node.memory.isAbove(level) {
            switch store.room {
            case .behind: return .unfinished
            case .full: return .stuck
            case .available: break
            }
            guard steps < (node.memory.isOverLimit ? Self.stepsOverLimitMax : Self.stepsMax) else { return .unfinished }
            var hasMore = false
            let beginsRun = runBytesLeft <= 0
            nextIndex = (nextIndex + (beginsRun ? 1 : 0)) % partitionCount
            var bytesLeft = exchange(&runBytesLeft, with: 0)
            lend(nextIndex) { partition in
                // A longer run would reach the hot keys of a small partition.
                if beginsRun { bytesLeft = min(partition.pointee.usedBytes / 32, Self.runBytesMax) }
                let coldBytes = partition.pointee.coldBytes
                hasMore = sampler.step(in: partition, context.pointee)
                // A step that spills nothing still shortens the run.
                if hasMore { runBytesLeft = bytesLeft - max(partition.pointee.coldBytes - coldBytes, 2048) }
                node.memory.report(partition)
                node.memory.add(partition.pointee.takeUnreportedIneligible())
            }
            exhaustedCount = hasMore ? 0 : exhaustedCount + 1
            if exhaustedCount >= partitionCount { return .stuck }
            if hasMore { steps += 1 }
        }
        return .relieved
    }

    /// Like `run`, for a thread that serves no client, and so can wait for the disk. It never returns `unfinished`.
    public mutating func finish(
        on node: Node, downTo level: Level, partitionCount: Int, _ context: UnsafeMutablePointer<ExecutionContext>,
        lend: (Int, (UnsafeMutablePointer<Partition>) -> Void) -> Void
    ) -> Outcome {
        while true {
            let outcome = run(on: node, downTo: level, partitionCount: partitionCount, context, lend: lend)
            guard outcome == .unfinished else { return outcome }
            if let store = node.memory.tier, store.room == .behind { store.pause() }
        }
    }
}
