/// Background work in slices on one loop's share of the partitions: expiry, spilling, eviction, compaction, rehashing.
import A2Base
import A2Commands
import A2Execution
import A2Keyspace
import A2NodeState
import A2OS

struct Upkeep {
    private(set) var nextTickMilliseconds: Int64 = 0
    /// Work is left from the last tick. The loop continues it between turns, for up to a quarter of the time.
    private(set) var isBehind = false
    private let loopIndex: Int
    private let loopCount: Int
    private var nextPartition = Slots.partitionCount
    private var spentMicroseconds: Int64 = 0
    private var isEvicting = false
    private var isSpilling = false

    private static var tickMilliseconds: Int64 { 100 }
    /// Upkeep may take this much of a tick, and this much at a stretch.
    private static var tickBudgetMicroseconds: Int64 { 25_000 }
    private static var sliceMicroseconds: Int64 { 800 }

    init(loopIndex: Int, loopCount: Int) {
        self.loopIndex = loopIndex
        self.loopCount = loopCount
    }

    private var hasWork: Bool { isEvicting || isSpilling || nextPartition < Slots.partitionCount }

    mutating func beginTick(at nowMilliseconds: Int64) {
        nextTickMilliseconds = nowMilliseconds + Self.tickMilliseconds
        spentMicroseconds = 0
        isBehind = true
        isEvicting = true
        isSpilling = true
        // Resume a round that ran out of time, or the last partitions would never be swept.
        if nextPartition >= Slots.partitionCount { nextPartition = loopIndex }
    }

    mutating func runSlice(_ executor: inout Executor<PartitionLocks>, mayEvict: Bool) {
        let startNanoseconds = SystemClock.monotonicNanoseconds
        let startTicks = SystemClock.ticks
        var elapsed: Int64 = 0
        while elapsed < Self.sliceMicroseconds, hasWork {
            isSpilling = isSpilling && executor.spillExcess()
            isEvicting = isEvicting && mayEvict && executor.evictExcess()
            if nextPartition < Slots.partitionCount, !executor.maintain(nextPartition, bucketsMax: 128) {
                nextPartition += loopCount
            }
            elapsed = (SystemClock.monotonicNanoseconds - startNanoseconds) / 1000
        }
        spentMicroseconds += elapsed
        isBehind = hasWork && spentMicroseconds < Self.tickBudgetMicroseconds
        // LATENCY's expire-cycle: how long this slice kept clients waiting.
        executor.node.statistics.noteEvent(
            .expireCycle, ticks: SystemClock.ticks &- startTicks,
            nowMilliseconds: executor.context.pointee.nowMilliseconds)
    }
}
