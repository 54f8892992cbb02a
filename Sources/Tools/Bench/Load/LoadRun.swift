/// Runs a load: starts the workers together, monitors them and collects their results.
import A2Base
import A2LoadGenerator
import A2OS
import A2RESPClient
import A2ToolSupport

/// Intercepts Ctrl-C, SIGTERM, SIGHUP and SIGUSR1. Create it once per process, before any thread starts.
final class StopSignals: Sendable {
    private let descriptor: Int32

    /// Nil if signals cannot be intercepted; they then keep their default action.
    init?() {
        guard let signals = try? Signals() else { return nil }
        descriptor = signals.takeDescriptor()
    }

    /// The signal that came, 0 if none.
    func next() -> Int32 { Signals.read(descriptor)?.rawValue ?? 0 }

    /// Exits if a signal arrived. For phases with no results to lose.
    func endIfAsked() {
        let signal = next()
        if signal != 0 { ProcessEnd.normally(128 + signal) }
    }

    func addTo(_ poller: borrowing Poller) throws(SystemError) { try poller.addLevelTriggered(descriptor, token: 0) }
}

/// The results of a run.
struct LoadResult: Sendable {
    let plan: LoadPlan
    var totals: [LoadCounts]
    let intervals: [LoadInterval]
    /// The results of each step of the ramp; empty without a ramp.
    var steps: [LoadStep] = []
    let errors: [String: Int64]
    let workers: [WorkerReport]
    /// From the first measured request to the last reply.
    let seconds: Double
    let startUnixMilliseconds: Int64
    /// The time of the last reply, or the end of a run without any.
    let endNanoseconds: Int64
    /// The signal that ended it, 0 if none did.
    var signal: Int32

    var replies: Int64 { totals.reduce(0) { $0 + $1.replies } }
    /// The number of replies including those of the warm-up. The server's cost per request is computed from it.
    var allReplies: Int64 { replies + workers.reduce(0) { $0 + $1.unmeasuredReplies } }
    var errorCount: Int64 { errors.values.reduce(0, +) }
    var nulls: Int64 { totals.reduce(0) { $0 + $1.nulls } }
    var mismatches: Int64 { totals.reduce(0) { $0 + $1.mismatches } }
    var requestsPerSecond: Double { seconds > 0 ? Double(replies) / seconds : 0 }
    var errorRate: Double {
        let all = replies + errorCount
        return all > 0 ? Double(errorCount) / Double(all) : 0
    }

    func counts(ofCommand command: Int) -> LoadCounts {
        var sum = LoadCounts()
        let commands = max(plan.commands.count, 1)
        for slot in totals.indices where slot % commands == command { sum.add(totals[slot]) }
        return sum
    }

    func counts(ofNode node: Int) -> LoadCounts {
        var sum = LoadCounts()
        let commands = max(plan.commands.count, 1)
        for slot in totals.indices where slot / commands == node { sum.add(totals[slot]) }
        return sum
    }

    var all: LoadCounts { totals.reduce(into: LoadCounts()) { $0.add($1) } }

    /// How long a step of the ramp has lasted. That is less than planned, or 0, if the run ended early.
    func seconds(ofStep step: Int) -> Double {
        let length = plan.rampSteps[step].seconds
        return min(max(seconds - length * Double(step), 0), length)
    }

    /// The latency that a client would see.
    var latency: Histogram { plan.isOpen ? all.response : all.service }

    var cpuMicroseconds: Int64 { workers.reduce(0) { $0 + $1.cpuMicroseconds } }
    /// The CPU share of the busiest thread.
    var cpuShareMax: Double {
        workers.map { $0.wallMicroseconds > 0 ? Double($0.cpuMicroseconds) / Double($0.wallMicroseconds) : 0 }.max()
            ?? 0
    }
    /// The generator was saturated, so the server may be faster than measured.
    var isClientBound: Bool { cpuShareMax >= 0.95 }
}

enum LoadRun {
    /// Called once per interval during a run; for the live line.
    typealias Watcher = (RunBoard) -> Void

    /// Runs `plan` until it ends or a signal arrives.
    static func run(
        _ plan: LoadPlan, interruption: StopSignals?, board given: RunBoard? = nil, watcher: Watcher = { _ in }
    ) throws(ToolFailure) -> LoadResult {
        let board = given ?? RunBoard(plan)
        let workers = try start(plan, board)
        var signal: Int32 = 0
        do {
            signal = try watch(board, interruption, watcher)
        } catch {
            board.fail(ToolFailure(70, error.description))
        }
        for worker in workers { worker.join() }
        if let failure = board.failure { throw failure }
        return result(board, signal: signal)
    }

    /// Starts a plan's threads, which wait for the start time on the board.
    static func start(_ plan: LoadPlan, _ board: RunBoard) throws(ToolFailure) -> [Thread] {
        do {
            _ = ProcessFacts.raiseDescriptorLimit(to: plan.clients * plan.targets.count + 64)
            var resolved: [[SocketAddress]] = []
            for target in plan.targets {
                resolved.append(
                    target.endpoint.socketPath == nil
                        ? try SocketAddress.resolve(target.endpoint.host, port: target.loadPort) : [])
            }
            let addresses = resolved
            var threads: [Thread] = []
            for number in 0..<plan.threads {
                threads.append(
                    try Thread.start(name: "bench-\(number)") {
                        do {
                            try LoadWorker(plan, board, number: number, addresses: addresses).run()
                        } catch {
                            board.fail(ToolFailure(70, "\(error)"))
                        }
                    })
            }
            return threads
        } catch {
            board.stopNow()
            throw ToolFailure(3, error.description)
        }
    }

    /// Starts the run once all workers are connected, and waits for them. Returns the signal that ended the run, or 0.
    private static func watch(
        _ board: RunBoard, _ interruption: StopSignals?, _ watcher: Watcher
    ) throws(SystemError) -> Int32 {
        let poller = try Poller(capacity: 4)
        if let interruption { try interruption.addTo(poller) }
        var signal: Int32 = 0
        let interval = max(Int64(board.plan.intervalSeconds * 1e9), 10_000_000)
        var nextLook = Int64.max
        while board.finishedCount < board.plan.threads, board.failure == nil || board.startNanoseconds > 0 {
            if board.startNanoseconds == 0, board.connectedCount == board.plan.threads {
                let now = SystemClock.monotonicNanoseconds
                board.begin(at: now + 1_000_000)
                nextLook = now + interval
            }
            if board.failure != nil, board.connectedCount < board.plan.threads { break }
            _ = poller.wait(timeoutMilliseconds: board.startNanoseconds == 0 ? 1 : 5)
            if let came = interruption?.next(), came != 0 {
                // A second signal ends the process without waiting for open replies.
                if signal != 0 { ProcessEnd.normally(128 + came) }
                signal = came
                board.stopNow()
            }
            let now = SystemClock.monotonicNanoseconds
            if now >= nextLook {
                watcher(board)
                nextLook = now + interval
            }
        }
        return signal
    }

    static func result(_ board: RunBoard, signal: Int32) -> LoadResult {
        let state = board.snapshot()
        let end = max(state.lastReplyNanoseconds, state.measuredFromNanoseconds)
        let seconds = state.measuredFromNanoseconds == Int64.max ? 0 : Double(end - state.measuredFromNanoseconds) / 1e9
        let ago = (SystemClock.monotonicNanoseconds - min(state.measuredFromNanoseconds, end)) / 1_000_000
        return LoadResult(
            plan: board.plan, totals: state.totals, intervals: state.intervals, steps: state.steps,
            errors: state.errors, workers: state.workers, seconds: seconds,
            startUnixMilliseconds: SystemClock.wallMilliseconds - max(ago, 0), endNanoseconds: end, signal: signal)
    }
}
