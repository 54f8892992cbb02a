/// The statistics of a node: the counters of its loops, and what is sampled or derived from them.
import A2Base
import A2Options
import Synchronization

/// Converts between the ticks of the executor's counter and time.
public struct TickRate: Sendable {
    let nanosecondsPerTick: Double

    public init(nanosecondsPerTick: Double) {
        self.nanosecondsPerTick = nanosecondsPerTick
    }

    public func microseconds(_ ticks: UInt64) -> UInt64 { UInt64(Double(ticks) * nanosecondsPerTick / 1000) }

    /// Converts a threshold to ticks. The result is one tick less, because thresholds are compared with `>`, and a
    /// duration equal to the threshold has to pass.
    public func ticks(microseconds: Int) -> UInt64 {
        let ticks = Double(microseconds) * 1000 / nanosecondsPerTick
        return ticks < 1 ? 0 : UInt64(min(ticks, 0x1p62)) - 1
    }
}

public struct NodeStatistics: ~Copyable, Sendable {
    /// The lower of the two thresholds below. Every command is compared with it.
    public let slowTicks = Atomic<UInt64>(.max)
    private let slowLogTicks = Atomic<UInt64>(.max)
    private let latencyTicks = Atomic<UInt64>(.max)
    private let threads: Guarded<[LoopStatistics]>
    public let tickRate: TickRate
    public let slowLog = SlowLog()
    public let commandLog = CommandLog()
    public let latency = LatencyMonitor()
    public let rates = RateMeter()
    public let hotKeys = HotKeys()
    public let history = FigureHistory()
    /// The counters of the process at the last CONFIG RESETSTAT.
    public let baseline = Guarded(ProcessReadings())

    /// The rows of the commands that applications send, as opposed to those of consoles and exporters.
    private let applicationRows: [Int]

    public init(_ loops: [LoopStatistics], _ tickRate: TickRate, _ commands: CommandTable) {
        applicationRows = commands.commands.flatMap { [$0] + $0.subcommands }.filter {
            $0.flags.contains(.ofApplications)
        }.map(\.index)
        threads = Guarded(loops)
        self.tickRate = tickRate
    }

    /// The counters of the event loops, and then those of the other threads that run commands.
    public var loops: [LoopStatistics] { threads.withLock { $0 } }

    public func add(_ thread: LoopStatistics) { threads.withLock { $0.append(thread) } }

    public func adopt(_ settings: Settings) {
        let slower = settings.integer(.slowlogLogSlowerThan)
        let lengthMax = settings.integer(.slowlogMaxLen)
        let logged = slower < 0 || lengthMax == 0 ? UInt64.max : tickRate.ticks(microseconds: slower)
        let threshold = settings.integer(.latencyMonitorThreshold)
        let monitored = threshold == 0 ? UInt64.max : tickRate.ticks(microseconds: min(threshold, 1 << 40) * 1000)
        slowLogTicks.store(logged, ordering: .relaxed)
        latencyTicks.store(monitored, ordering: .relaxed)
        slowTicks.store(min(logged, monitored), ordering: .relaxed)
        slowLog.trim(to: lengthMax)
        commandLog.adopt(settings)
    }

    /// CONFIG RESETSTAT.
    public func reset(to readings: ProcessReadings) {
        for loop in loops { loop.reset() }
        rates.reset()
        baseline.withLock { $0 = readings }
    }

    // MARK: Recording

    public func sample(
        usedBytes: Int, _ cluster: borrowing ClusterStatus, _ process: ProcessInterface, nowMilliseconds now: Int64
    ) {
        let traffic = process.traffic()
        let commands = commandCount
        rates.sample(
            nowMilliseconds: now, commands: commands, inputBytes: traffic.inputBytes, outputBytes: traffic.outputBytes)
        hotKeys.tick(nowMilliseconds: now)
        history.tick(cluster, process, commands: applicationCommandCount, usedBytes: usedBytes, nowMilliseconds: now)
    }

    /// Records a command that took at least `slowTicks`.
    public func noteSlow(
        _ command: CommandSpec.Reference, _ arguments: Arguments, _ session: borrowing Session, ticks: UInt64,
        nowMilliseconds: Int64
    ) {
        let flags = command.pointee.flags
        if ticks > slowLogTicks.load(ordering: .relaxed), !flags.contains(.skipSlowLog) {
            slowLog.add(
                command, arguments, session, amount: tickRate.microseconds(ticks),
                nowSeconds: nowMilliseconds / 1000)
        }
        if ticks > latencyTicks.load(ordering: .relaxed) {
            latency.add(
                flags.contains(.fast) ? .fastCommand : .command,
                milliseconds: Int64(tickRate.microseconds(ticks) / 1000),
                nowSeconds: nowMilliseconds / 1000)
        }
    }

    /// Records internal work that delayed clients.
    public func noteEvent(_ event: LatencyMonitor.Event, ticks: UInt64, nowMilliseconds: Int64) {
        if ticks > latencyTicks.load(ordering: .relaxed) {
            latency.add(
                event, milliseconds: Int64(tickRate.microseconds(ticks) / 1000), nowSeconds: nowMilliseconds / 1000)
        }
    }

    // MARK: Sums over all loops

    public var commandCount: UInt64 { loops.reduce(0) { $0 &+ $1.commandCount } }

    private var applicationCommandCount: UInt64 {
        loops.reduce(0) { sum, loop in applicationRows.reduce(sum) { $0 &+ loop.callCount($1) } }
    }

    /// The calls and durations of all commands of applications together.
    public var applicationSum: LoopStatistics.Row {
        var sum = LoopStatistics.Row()
        for loop in loops {
            for row in applicationRows where loop.callCount(row) > 0 || loop.rejectedCount(row) > 0 {
                loop.add(row, to: &sum)
            }
        }
        return sum
    }

    /// The times from the arrival of the applications' requests to their replies, over all loops; see `WaitCause`.
    public var waits: [WaitCause: LoopStatistics.Row] {
        var sums: [WaitCause: LoopStatistics.Row] = [:]
        for loop in loops { loop.addWaits(to: &sums) }
        return sums
    }

    public var waitSum: LoopStatistics.Row { waits.values.reduce(into: LoopStatistics.Row()) { $0.add($1) } }

    /// The nonempty buckets of a histogram, not cumulative. Each reaches from half of its bound to its bound.
    public func nanosecondBuckets(_ sum: LoopStatistics.Row) -> [(upTo: UInt64, count: UInt64)] {
        sum.histogram.enumerated().filter { $0.element > 0 }.map {
            (UInt64((Double(UInt64(1) << UInt64($0.offset)) * tickRate.nanosecondsPerTick).rounded(.up)), $0.element)
        }
    }

    public var counts: LoopCounts.Values { loops.reduce(LoopCounts.Values()) { $0 + $1.counts } }

    public func sum(of row: CommandSpec) -> LoopStatistics.Row {
        var sum = LoopStatistics.Row()
        for loop in loops { loop.add(row.index, to: &sum) }
        return sum
    }

    /// A command's cumulative latency histogram in power-of-two microsecond buckets. Empty buckets are omitted.
    public func microsecondBuckets(_ sum: LoopStatistics.Row) -> [(upTo: Int64, cumulated: UInt64)] {
        var buckets: [(upTo: Int64, cumulated: UInt64)] = []
        var cumulated: UInt64 = 0
        for (index, count) in sum.histogram.enumerated() where count > 0 {
            cumulated += count
            let limit = Double(UInt64(1) << UInt64(index)) * tickRate.nanosecondsPerTick / 1000
            var upTo: Int64 = 1
            while Double(upTo) < limit { upTo <<= 1 }
            if let last = buckets.last, last.upTo == upTo {
                buckets[buckets.count - 1].cumulated = cumulated
            } else {
                buckets.append((upTo, cumulated))
            }
        }
        return buckets
    }

    /// Microseconds that `percent` of the calls did not exceed, rounded up to the bound of a bucket.
    public func percentile(_ percent: Double, _ sum: LoopStatistics.Row) -> Double {
        let wanted = percent / 100 * Double(sum.calls)
        var cumulated = 0.0
        for (index, count) in sum.histogram.enumerated() where count > 0 {
            cumulated += Double(count)
            // Report the bucket's upper bound.
            let limit = Double(UInt64(1) << UInt64(index)) * tickRate.nanosecondsPerTick / 1000
            if cumulated >= wanted { return limit }
        }
        return 0
    }
}
