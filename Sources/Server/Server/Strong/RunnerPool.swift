/// The threads on which the runners of the strong keyspaces take turns.
///
/// A keyspace is on one thread at a time, for one batch. Another thread starts whenever the last free one gets work, so a
/// slow script or a long walk delays only its own keyspace.
import A2Base
import A2Commands
import A2Consensus
import A2Execution
import A2Membership
import A2NodeState
import A2OS
import A2Options
import A2Strong

/// One keyspace's runner and its pending events. The pool's lock guards everything but the runner, which belongs to the
/// thread that has taken it.
private final class RunnerSlot: @unchecked Sendable {
    let runner: Runner
    var events: [ConsensusEvent] = []
    /// The time of its next step. Nil while it is queued or on a thread.
    var due: MonotonicTime? = .distantFuture

    init(_ id: KeyspaceID) { runner = Runner(id) }
}

private struct RunQueue: Sendable {
    var threadCount = 0
    var busyThreadCount = 0
    var sleepers: [WakeUp] = []
    private(set) var slots: [RunnerSlot] = []
    private(set) var ready = Fifo<RunnerSlot>()
    /// A lower bound on the `due` of the slots.
    private(set) var due = MonotonicTime.distantFuture
    private var slotsByID: [KeyspaceID: RunnerSlot] = [:]

    mutating func add(_ event: ConsensusEvent) {
        switch event {
        case .runner(let id, _):
            let slot = slotsByID[id] ?? RunnerSlot(id)
            if slotsByID.updateValue(slot, forKey: id) == nil { slots.append(slot) }
            add(event, to: slot)
        case .received(let bytes, _):
            if case .runner(let id) = ReceivingThread(bytes), let slot = slotsByID[id] { add(event, to: slot) }
        default: for slot in slots { add(event, to: slot) }
        }
    }

    private mutating func add(_ event: ConsensusEvent, to slot: RunnerSlot) {
        slot.events.append(event)
        if slot.due.take() != nil { ready.append(slot) }
    }

    mutating func take(now: MonotonicTime) -> RunnerSlot? {
        if now >= self.due {
            self.due = .distantFuture
            for slot in slots { if let due = slot.due.take() { schedule(slot, at: due, now: now) } }
        }
        guard let slot = ready.first else { return nil }
        ready.removeFirst()
        busyThreadCount += 1
        return slot
    }

    mutating func putBack(_ slot: RunnerSlot, now: MonotonicTime) {
        busyThreadCount -= 1
        guard slot.events.isEmpty else { return ready.append(slot) }
        guard slot.runner.state == nil else { return schedule(slot, at: slot.runner.nextStep, now: now) }
        slots.removeAll { $0 === slot }
        slotsByID[slot.runner.id] = nil
    }

    private mutating func schedule(_ slot: RunnerSlot, at due: MonotonicTime, now: MonotonicTime) {
        guard due > now else { return ready.append(slot) }
        slot.due = due
        self.due = min(self.due, due)
    }
}

final class RunnerPool: Sendable {
    private enum Reinforcement {
        case none, newThread
        case sleeper(WakeUp)
    }

    private typealias Turn = (slot: RunnerSlot, events: [ConsensusEvent])

    private let queue = Guarded(RunQueue())
    private let node: Node
    private let locks: PartitionLocks
    private let voting: VotingControl

    /// The most threads. If this many keyspaces run slow scripts at once, the others wait.
    private static let threadsMax = 32
    private static let tickMilliseconds: Int64 = 100

    init(_ node: Node, _ locks: PartitionLocks, _ voting: VotingControl) {
        self.node = node
        self.locks = locks
        self.voting = voting
    }

    func post(_ events: [ConsensusEvent]) {
        call(
            queue.withLock { queue in
                for event in events { queue.add(event) }
                return Self.reinforcement(for: &queue)
            })
    }

    /// Passes events from the voting thread to the runners and the loops. The runners get theirs first, because a
    /// runner has to serve a keyspace before a loop learns of the route to it.
    func distribute(_ events: [ConsensusEvent], loops: [Mailbox<LoopMessage>]) {
        var forRunners: [ConsensusEvent] = []
        var forLoops = [[ConsensusEvent]](repeating: [], count: loops.count)
        for event in events {
            switch event {
            case .runner, .linkClosed: forRunners.append(event)
            case .prepared, .recovered, .changed: forLoops[0].append(event)
            case .route: for loop in forLoops.indices { forLoops[loop].append(event) }
            case .received(let bytes, _):
                switch ReceivingThread(bytes) {
                case .runner: forRunners.append(event)
                case .loop(let loop) where loop < forLoops.count: forLoops[loop].append(event)
                case .loop, nil: break
                }
            case .notice, .warning: break
            }
        }
        if !forRunners.isEmpty { post(forRunners) }
        for (mailbox, events) in zip(loops, forLoops) where !events.isEmpty { mailbox.post(.strong(events)) }
    }

    // MARK: Threads

    /// Decides whether to start or wake a thread, so that one stays free for the timers, and one is awake while a
    /// keyspace waits.
    private static func reinforcement(for queue: inout RunQueue) -> Reinforcement {
        let freeCount = queue.threadCount - queue.busyThreadCount
        if freeCount == 0, queue.threadCount < min(queue.slots.count, threadsMax) {
            queue.threadCount += 1
            return .newThread
        }
        guard !queue.ready.isEmpty, freeCount == queue.sleepers.count else { return .none }
        return queue.sleepers.popLast().map(Reinforcement.sleeper) ?? .none
    }

    private func call(_ reinforcement: Reinforcement) {
        switch reinforcement {
        case .none: break
        case .sleeper(let wakeUp): wakeUp.signal()
        case .newThread:
            do {
                _ = try Thread.start(name: "a2-runner", stackBytes: ScriptThread.stackBytes) { [self] in begin() }
            } catch { forgetThread(error) }
        }
    }

    /// The body of a new thread. If it gets no descriptor for its `WakeUp`, it waits for one only if it is the only
    /// thread.
    private func begin() {
        while true {
            do throws(SystemError) { return serve(try WakeUp()) } catch {
                let isNeeded = queue.withLock { queue in
                    if queue.threadCount == 1 { return true }
                    queue.threadCount -= 1
                    return false
                }
                guard isNeeded else { return }
                do throws(SystemError) { try error.awaitDescriptor() } catch { return forgetThread(error) }
            }
        }
    }

    private func forgetThread(_ error: any Error) {
        queue.withLock {
            $0.threadCount -= 1
            precondition($0.threadCount > 0, "no thread for the strong keyspaces could start: \(error)")
        }
    }

    private func serve(_ wakeUp: WakeUp) {
        let statistics = LoopStatistics(rowCount: CommandTable.shared.rowCount)
        node.statistics.add(statistics)
        let executor = RequestExecutor(
            node: node, locking: locks.ofKeyspaceRunner, statistics: statistics,
            random: SeededRandom(seed: Entropy.seed))
        var finished: RunnerSlot?
        var tickDue = MonotonicTime.distantPast
        while true {
            let steady = SystemClock.monotonicTime
            if steady >= tickDue {
                // Align the tick to a multiple of the interval, as the ticks of the keyspaces are.
                tickDue = steady.nextMultiple(ofMilliseconds: Self.tickMilliseconds)
                executor.tick()
            }
            if let turn = nextTurn(after: finished.take(), wakeUp, now: steady) {
                run(turn, executor)
                finished = turn.slot
            } else {
                wakeUp.wait(timeoutMilliseconds: Int(tickDue - steady))
                wakeUp.clear()
            }
        }
    }

    /// Puts `finished` back and takes the next runner. If none is due, it lists the thread as sleeping and returns nil.
    private func nextTurn(after finished: RunnerSlot?, _ wakeUp: WakeUp, now: MonotonicTime) -> Turn? {
        let (turn, reinforcement): (Turn?, Reinforcement) = queue.withLock { queue in
            if let finished { queue.putBack(finished, now: now) } else { queue.sleepers.removeAll { $0 === wakeUp } }
            guard let slot = queue.take(now: now) else {
                queue.sleepers.append(wakeUp)
                return (nil, .none)
            }
            return ((slot, exchange(&slot.events, with: [])), Self.reinforcement(for: &queue))
        }
        call(reinforcement)
        return turn
    }

    private func run(_ turn: Turn, _ executor: RequestExecutor) {
        let runner = turn.slot.runner
        let arrival = Moment.now
        for event in turn.events {
            do { try runner.handle(event, arrival, with: executor) } catch { stop(runner, error) }
        }
        runner.step(.now, with: executor)
        voting.post(runner.takeOutputs())
    }

    /// Ends the process when a runner cannot replay an entry. A voter with another state than the others would give
    /// wrong answers as their next owner.
    private func stop(_ runner: Runner, _ failure: ReplayFailure) -> Never {
        let culprit = Culprit.keyspace(name: runner.state?.definition.name ?? "")
        voting.host.logger.sayLast([
            "\(culprit) contains \(failure). Move its folder strong/\(runner.id) away, and this node copies it from the "
                + "other voters. If they fail too, start each with \(culprit.remedy) to serve all other keys"
        ])
        ProcessEnd.now(ExitStatus.corruptData)
    }
}
