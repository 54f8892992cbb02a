/// The state shared by a run's workers and its coordinator: start, stop and results.
///
/// Workers count locally and submit once per interval. Only a run with a fixed number of requests writes here more
/// often: it claims them once per batch, or one by one in an open loop.
import A2Base
import A2OS
import A2Options
import A2ToolSupport
import Synchronization

/// The counters for one command on one node.
public struct LoadCounts: Sendable {
    /// The service time: latency from the moment a request was sent.
    public var service = Histogram()
    /// The response time: latency from the moment a request was meant to be sent; empty in a closed loop.
    public var response = Histogram()
    public var replies: Int64 = 0
    public var errors: Int64 = 0
    public var nulls: Int64 = 0
    /// Replies with a wrong type or value.
    public var mismatches: Int64 = 0

    public init() {}

    public mutating func add(_ other: LoadCounts) {
        service.add(other.service)
        response.add(other.response)
        replies += other.replies
        errors += other.errors
        nulls += other.nulls
        mismatches += other.mismatches
    }

    mutating func reset() {
        service.reset()
        response.reset()
        replies = 0
        errors = 0
        nulls = 0
        mismatches = 0
    }
}

/// One interval of the run.
public struct LoadInterval: Sendable {
    public let number: Int
    public var replies: Int64 = 0
    public var errors: Int64 = 0
    public var byNode: [Int64]
    /// Response time in an open loop, service time in a closed one.
    public var p50: Int64 = 0
    public var p99: Int64 = 0
    public var p999: Int64 = 0
    public var maximum: Int64 = 0
    /// The latency histogram of each command, for the interval log; empty unless `logsHistograms` is set.
    public var encoded: [Histogram] = []
}

/// The results of one step of a ramp.
public struct LoadStep: Sendable {
    public var replies: Int64 = 0
    public var errors: Int64 = 0
    public var response = Histogram()
}

public struct WorkerReport: Sendable {
    public var cpuMicroseconds: Int64 = 0
    public var wallMicroseconds: Int64 = 0
    /// The replies during the warm-up.
    public var unmeasuredReplies: Int64 = 0
    public var acknowledged: [UInt32] = []
    public var unacknowledged: [UInt32] = []
}

public final class RunBoard: Sendable {
    public struct State: Sendable {
        /// The counts of each command on each node, at the index node × command count + command.
        public var totals: [LoadCounts]
        public var intervals: [LoadInterval] = []
        /// The results of each step of the ramp; empty without a ramp.
        public var steps: [LoadStep] = []
        /// Intervals that some workers have not yet submitted, with their partial totals.
        var open: [Int: (interval: LoadInterval, histogram: Histogram, arrived: Int)] = [:]
        public var errors: [String: Int64] = [:]
        public var workers: [WorkerReport] = []
        var failure: ToolFailure?
        public var lastReplyNanoseconds: Int64 = 0
        public var measuredFromNanoseconds = Int64.max
    }

    public let plan: LoadPlan
    private let state: Mutex<State>
    /// Whether the run has been asked to stop. Any thread may set it, and workers check it once per turn. Relaxed
    /// ordering suffices, because it publishes no other data.
    private let stop = Atomic<Bool>(false)
    /// 0 until all workers are connected, then the moment the run begins.
    private let start = Atomic<Int64>(0)
    private let connected = Atomic<Int>(0)
    /// Requests still to be claimed.
    private let unclaimed: Atomic<Int>
    private let finished = Atomic<Int>(0)

    public init(_ plan: LoadPlan) {
        self.plan = plan
        let slots = plan.targets.count * plan.commands.count
        state = Mutex(
            State(
                totals: [LoadCounts](repeating: LoadCounts(), count: slots),
                steps: [LoadStep](repeating: LoadStep(), count: plan.rampSteps.count)))
        unclaimed = Atomic(plan.requests ?? Int.max)
    }

    public var isStopped: Bool { stop.load(ordering: .relaxed) }
    public func stopNow() { stop.store(true, ordering: .relaxed) }

    public var startNanoseconds: Int64 { start.load(ordering: .acquiring) }
    public func begin(at nanoseconds: Int64) { start.store(nanoseconds, ordering: .releasing) }

    public var connectedCount: Int { connected.load(ordering: .acquiring) }
    func reportConnected() { connected.add(1, ordering: .acquiringAndReleasing) }

    public var finishedCount: Int { finished.load(ordering: .acquiring) }

    /// Takes up to `wanted` requests from those still to send; `first` is the number of the first of them.
    @inline(__always)
    func claim(_ wanted: Int) -> (first: Int, count: Int) {
        guard let total = plan.requests else { return (0, wanted) }
        if unclaimed.load(ordering: .relaxed) <= 0 { return (0, 0) }
        let before = unclaimed.subtract(wanted, ordering: .relaxed).oldValue
        return (total - before, min(max(before, 0), wanted))
    }

    /// Returns claimed requests that were never sent.
    func giveBack(_ count: Int) {
        if plan.requests != nil { unclaimed.add(count, ordering: .relaxed) }
    }

    /// Records a failure and stops the run. Only the first failure is reported.
    public func fail(_ failure: ToolFailure) {
        state.withLock { if $0.failure == nil { $0.failure = failure } }
        stopNow()
    }

    public var failure: ToolFailure? { state.withLock { $0.failure } }

    public func snapshot() -> State { state.withLock { $0 } }

    /// The latest completed interval, for the live line.
    public var lastInterval: LoadInterval? { state.withLock { $0.intervals.last } }

    public var totalReplies: (replies: Int64, errors: Int64) {
        state.withLock { state in
            (state.totals.reduce(0) { $0 + $1.replies }, state.totals.reduce(0) { $0 + $1.errors })
        }
    }

    /// Submits a worker's counts for one interval.
    func add(_ counts: UnsafeMutableBufferPointer<LoadCounts>, interval number: Int) {
        let commandCount = max(plan.commands.count, 1)
        state.withLock { state in
            let fresh = LoadInterval(number: number, byNode: [Int64](repeating: 0, count: plan.targets.count))
            var (interval, histogram, arrived) = state.open[number] ?? (fresh, Histogram(), 0)
            if plan.logsHistograms, interval.encoded.isEmpty {
                interval.encoded = [Histogram](repeating: Histogram(), count: commandCount)
            }
            for slot in counts.indices where counts[slot].replies > 0 || counts[slot].errors > 0 {
                state.totals[slot].add(counts[slot])
                interval.replies += counts[slot].replies
                interval.errors += counts[slot].errors
                interval.byNode[slot / commandCount] += counts[slot].replies
                let measured = plan.isOpen ? counts[slot].response : counts[slot].service
                histogram.add(measured)
                if plan.logsHistograms { interval.encoded[slot % commandCount].add(measured) }
                counts[slot].reset()
            }
            arrived += 1
            state.open[number] = (interval, histogram, arrived)
            if arrived >= plan.threads { close(number, in: &state) }
        }
    }

    /// Summarizes an interval that all workers have submitted.
    private func close(_ number: Int, in state: inout State) {
        guard let entry = state.open.removeValue(forKey: number) else { return }
        var interval = entry.interval
        let histogram = entry.histogram
        interval.p50 = histogram.value(atPercentile: 50)
        interval.p99 = histogram.value(atPercentile: 99)
        interval.p999 = histogram.value(atPercentile: 99.9)
        interval.maximum = histogram.maximum
        state.intervals.append(interval)
        let steps = plan.rampSteps
        guard let first = steps.first else { return }
        // Replies that come when the ramp is over belong to its last step.
        let place = min(Int((Double(number) + 0.5) * plan.intervalSeconds / first.seconds), steps.count - 1)
        state.steps[place].replies += interval.replies
        state.steps[place].errors += interval.errors
        state.steps[place].response.add(histogram)
    }

    func finish(_ report: WorkerReport, errors: [String: Int64], measuredFrom: Int64, lastReply: Int64) {
        state.withLock { state in
            state.workers.append(report)
            state.errors.merge(errors) { $0 + $1 }
            state.lastReplyNanoseconds = max(state.lastReplyNanoseconds, lastReply)
            state.measuredFromNanoseconds = min(state.measuredFromNanoseconds, measuredFrom)
            guard state.workers.count == plan.threads else { return }
            for number in state.open.keys.sorted() { close(number, in: &state) }
            state.intervals.sort { $0.number < $1.number }
        }
        finished.add(1, ordering: .acquiringAndReleasing)
    }
}
