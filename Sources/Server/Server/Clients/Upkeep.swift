/// Background work in slices on one loop's share of the partitions: expiry, spilling, eviction, compaction, rehashing.
///
/// A round over the partitions begins with every tick. On an idle node it begins once a second, and the ticks between
/// visit only the partitions in which a key expires.
import A2Base
import A2Commands
import A2Execution
import A2Keyspace
import A2NodeState
import A2OS

struct Upkeep {
    private(set) var nextTick: MonotonicTime = .zero
    /// Work is left from the last tick. The loop continues it between turns, until the tick's budget is used up.
    private(set) var isBehind = false
    private let loopIndex: Int
    private let loopCount: Int
    private var nextPartition = Slots.partitionCount
    private var spentMicroseconds: Int64 = 0
    private var isEvicting = false
    private var isSpilling = false
    private var activity: UInt64 = 0
    private var idleTickCount = 0
    private var dataBytes = 0
    /// For each partition, as of its last visit: the time of its next work that cannot wait for a full round, such as
    /// an expiry.
    private var urgentUnixMilliseconds = [Int64](repeating: .min, count: Slots.partitionCount)
    /// The current round skips the partitions whose urgent work is later than this; `.max` in a round that visits all.
    private var roundUnixMilliseconds = Int64.max

    private static var tickMilliseconds: Int64 { 100 }
    /// The ticks without activity after which the node counts as idle. They give the work that follows a burst of
    /// writes, such as settling and compaction, time to get under way.
    private static var idleTicksMin: Int { 10 }
    private static var idleTicksPerRound: Int { 10 }
    /// The time that upkeep may take in one tick, and in one slice. Under memory pressure both are multiplied by
    /// `pressedFactor`.
    private static var tickBudgetMicroseconds: Int64 { 25_000 }
    private static var sliceMicroseconds: Int64 { 800 }
    private static var pressedFactor: Int64 { 4 }

    init(loopIndex: Int, loopCount: Int) {
        self.loopIndex = loopIndex
        self.loopCount = loopCount
    }

    private var hasWork: Bool { isEvicting || isSpilling || nextPartition < Slots.partitionCount }

    private var isIdle: Bool { idleTickCount >= Self.idleTicksMin }

    /// `activity` changes with each request and each frame. Growth of `dataBytes` counts as activity too, because a
    /// state transfer involves neither.
    mutating func beginTick(at now: MonotonicTime, unixMilliseconds: Int64, activity: UInt64, dataBytes: Int) {
        let hasGrown = exchange(&self.dataBytes, with: dataBytes) < dataBytes
        idleTickCount = exchange(&self.activity, with: activity) == activity && !hasGrown ? idleTickCount + 1 : 0
        nextTick = now + Self.tickMilliseconds
        spentMicroseconds = 0
        isBehind = true
        isEvicting = true
        isSpilling = true
        // Resume a round that ran out of time, or the last partitions would never be swept.
        if nextPartition < Slots.partitionCount { return }
        let visitsAll = !isIdle || idleTickCount.isMultiple(of: Self.idleTicksPerRound)
        roundUnixMilliseconds = visitsAll ? .max : unixMilliseconds
        advance(to: loopIndex)
    }

    private mutating func advance(to partition: Int) {
        nextPartition = partition
        while nextPartition < Slots.partitionCount, urgentUnixMilliseconds[nextPartition] > roundUnixMilliseconds {
            nextPartition += loopCount
        }
    }

    mutating func runSlice(_ executor: inout Executor, mayEvict: Bool) {
        let startNanoseconds = SystemClock.monotonicNanoseconds
        let startTicks = SystemClock.ticks
        var elapsed: Int64 = 0
        // Only upkeep turns evicted keys into free pages, so near memory-limit it must outrun the writers.
        let factor = executor.node.memory.pressure == .calm ? 1 : Self.pressedFactor
        while elapsed < factor * Self.sliceMicroseconds, hasWork {
            isSpilling = isSpilling && executor.spillExcess()
            isEvicting = isEvicting && mayEvict && executor.evictExcess()
            if nextPartition < Slots.partitionCount, !executor.maintain(nextPartition, bucketsMax: 128) {
                urgentUnixMilliseconds[nextPartition] =
                    isIdle ? executor.urgentMaintenanceMilliseconds(nextPartition) : .min
                advance(to: nextPartition + loopCount)
            }
            elapsed = (SystemClock.monotonicNanoseconds - startNanoseconds) / 1000
        }
        spentMicroseconds += elapsed
        isBehind = hasWork && spentMicroseconds < factor * Self.tickBudgetMicroseconds
        // LATENCY's expire-cycle: how long this slice kept clients waiting.
        executor.node.statistics.noteEvent(
            .expireCycle, ticks: SystemClock.ticks &- startTicks,
            nowMilliseconds: executor.context.pointee.nowMilliseconds)
    }
}
