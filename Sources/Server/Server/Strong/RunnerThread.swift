/// The thread of the `Runner`, and the sorting of the protocol's events to it and to the loops.
import A2Base
import A2Consensus
import A2Membership
import A2NodeState
import A2OS
import A2Options
import A2Strong
import Synchronization

/// The other threads' interface to the runner.
final class RunnerControl: Sendable {
    fileprivate let mailbox: Mailbox<[ConsensusEvent]>
    private let isStarted = Atomic<Bool>(false)

    init() throws(SystemError) { mailbox = Mailbox(try WakeUp()) }

    /// The first event starts the thread, which then lives as long as the process.
    func post(_ events: [ConsensusEvent], _ shared: ProcessState) {
        mailbox.post(events)
        guard !isStarted.load(ordering: .relaxed), !isStarted.exchange(true, ordering: .relaxed) else { return }
        do {
            _ = try Thread.start(name: "a2-runner", stackBytes: ScriptThread.stackBytes) { RunnerThread(shared).run() }
        } catch {
            preconditionFailure("the thread of the strong keyspaces could not start: \(error)")
        }
    }

    /// Called on the voting thread. The runner comes first: it has to serve before a loop learns of its route.
    func distribute(_ events: [ConsensusEvent], _ shared: ProcessState) {
        var forRunner: [ConsensusEvent] = []
        var forLoops = [[ConsensusEvent]](repeating: [], count: shared.mailboxes.count)
        for event in events {
            switch event {
            case .runner, .linkClosed: forRunner.append(event)
            case .prepared, .recovered, .changed: forLoops[0].append(event)
            case .route: for loop in forLoops.indices { forLoops[loop].append(event) }
            case .received(let bytes, _):
                switch ReceivingThread(bytes) {
                case .runner: forRunner.append(event)
                case .loop(let loop) where loop < forLoops.count: forLoops[loop].append(event)
                case .loop, nil: break
                }
            default: break
            }
        }
        if !forRunner.isEmpty { post(forRunner, shared) }
        for (mailbox, events) in zip(shared.mailboxes, forLoops) where !events.isEmpty { mailbox.post(.strong(events)) }
    }
}

private final class RunnerThread {
    private let shared: ProcessState
    private let runner: Runner

    init(_ shared: ProcessState) {
        self.shared = shared
        runner = Runner(
            node: shared.node, locking: KeyspaceLocking(shared.locks),
            statistics: shared.node.statistics.loops[shared.mailboxes.count + 1],
            random: SeededRandom(seed: Entropy.seed))
    }

    private var now: Moment {
        Moment(unixMilliseconds: SystemClock.wallMilliseconds, monotonicMilliseconds: SystemClock.monotonicMilliseconds)
    }

    func run() {
        let mailbox = shared.runner.mailbox
        while true {
            let next = runner.nextStepMilliseconds
            let steady = SystemClock.monotonicMilliseconds
            if next > steady { mailbox.wakeUp.wait(timeoutMilliseconds: next == .max ? -1 : Int(next - steady)) }
            let batches = mailbox.takeAll()
            let arrival = now
            for events in batches {
                for event in events {
                    do { try runner.handle(event, arrival) } catch { stop(error) }
                }
            }
            runner.step(now)
            let outputs = runner.takeOutputs()
            if !outputs.isEmpty { shared.voting.post(outputs) }
        }
    }

    /// A voter with another state than the others would give wrong answers as their next owner.
    private func stop(_ failure: Runner.Failure) -> Never {
        shared.logger.error(
            "a strong keyspace cannot be loaded; move its folder away, and this node copies it from the other voters",
            ["folder": .text("strong/\(failure.keyspace)"), "reason": .text("\(failure.reason)")])
        ProcessEnd.now(ExitStatus.corruptData)
    }
}
