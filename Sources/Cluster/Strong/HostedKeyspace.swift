/// One keyspace of which this node holds a copy: it follows the protocol's orders, and queues the requests.
import A2Base
import A2Consensus
import A2Execution
import A2Keyspace
import A2Membership
import A2NodeState
import A2Remote
import Synchronization

final class HostedKeyspace {
    private enum Role {
        /// The state is incomplete, or may be ahead of the commit.
        case unreadable
        case follower
        case owner(KeyspaceOwner)
    }

    let id: KeyspaceID
    let state: KeyspaceState
    private let scope: KeyspaceScope
    private let runner: RequestExecutor
    private var role = Role.unreadable
    private var requests: [QueuedRequest] = []
    /// Reads that any committed state may answer, if it is recent enough.
    private var staleReads: [QueuedRequest] = []
    /// Requests that wait for a library to be replicated to this node.
    private var parked: [QueuedRequest] = []
    private var reportedSummary: KeyspaceSummary?
    private var nextTickMilliseconds: Int64 = 0
    private var isUpkeepBehind = false
    /// An owner without a usable clock runs nothing. It steps down, unless it is the single voter.
    private var waitsForClock = false
    private var hasWarnedOfTime = false
    var outputs: [ConsensusInput] = []

    private static let tickMilliseconds: Int64 = 100
    /// An origin repeats a stale read sooner than this.
    private static let parkedMillisecondsMax: Int64 = 2000
    private static let missingLibrary = CommandError.fixed(
        "TRYAGAIN The keyspace's owner has not yet received the function libraries of this node")

    init(_ id: KeyspaceID, _ definition: KeyspaceDefinition, _ runner: RequestExecutor) {
        self.id = id
        self.runner = runner
        state = KeyspaceState(definition, on: runner.node)
        scope = KeyspaceScope(Keyspace(id, definition, isOpen: true), state.partition)
    }

    var owner: KeyspaceOwner? { if case .owner(let owner) = role { owner } else { nil } }

    func report(_ report: RunnerReport) { outputs.append(.runner(id, report)) }

    /// The monotonic time of the next `step` if nothing arrives.
    var nextStepMilliseconds: Int64 {
        if let owner, owner.isPaused || waitsForClock { return nextTickMilliseconds }
        if isUpkeepBehind || !requests.isEmpty { return .min }
        return parked.isEmpty ? nextTickMilliseconds : nextTickMilliseconds - Self.tickMilliseconds / 2
    }

    func follow(_ order: RunnerOrder, snapshotBucketsMax: Int) throws(ReplayFailure) {
        runner.context.pointee.audience.events = []
        try state.follow(order, runner.context)
        switch order {
        case .reset, .close, .finishLoading: break
        case .load: report(.loaded)
        case .apply(_, let index): report(.applied(through: index))
        case .allowReads: if owner == nil { role = .follower }
        case .serve(let ballot):
            // The last owner removed expired keys without an entry, and DBSIZE would count them again until the next sweep.
            state.partition.pointee.endSweepPause()
            isUpkeepBehind = maintainAsFollower()
            role = .owner(KeyspaceOwner(ballot: ballot, state: state, scope: scope, runner: runner))
            reportedSummary = nil
        case .stop:
            owner?.dropClients()
            role = .unreadable
            requests = []
            parked = []
            report(.stopped)
        case .pause(let isPaused): owner?.isPaused = isPaused
        case .beginSnapshot: report(state.beginSnapshot())
        case .continueSnapshot: if let chunk = state.continueSnapshot(bucketsMax: snapshotBucketsMax) { report(chunk) }
        case .cancelSnapshot: state.cancelSnapshot()
        }
    }

    /// A request for the owner is dropped elsewhere: its origin repeats it when it learns of the next owner.
    func receive(_ queued: QueuedRequest) {
        if queued.request.allowsStaleState {
            staleReads.append(queued)
        } else if owner != nil {
            requests.append(queued)
        }
    }

    func forget(_ sender: LinkEnd) {
        owner?.dropClients(of: sender)
        // A blocking command from a closed link would leave a waiter that nothing removes.
        requests.removeAll { $0.sender == sender }
        parked.removeAll { $0.sender == sender }
    }

    func step(_ now: Moment, isClockUsable: Bool) {
        let steady = now.monotonicMilliseconds
        let isTick = steady >= nextTickMilliseconds
        if isTick { nextTickMilliseconds = steady + Self.tickMilliseconds }
        let maintains = isTick || isUpkeepBehind
        isUpkeepBehind = false
        if !staleReads.isEmpty { answerStaleReads(steady) }
        switch role {
        case .unreadable: break
        case .follower where maintains:
            let wrongTime = runner.faults.contains(.sweepsByOwnClock) ? now.unixMilliseconds : nil
            isUpkeepBehind = maintainAsFollower(atUnixMilliseconds: wrongTime)
        case .follower: break
        case .owner(let owner):
            waitsForClock = !isClockUsable
            if owner.isPaused || waitsForClock { return }
            if isTick { warnIfFrozen(now) }
            runBatch(owner, now, isTimeDue: isTick && owner.isTimeDue(wallMilliseconds: now.unixMilliseconds))
            if maintains { isUpkeepBehind = owner.maintain(sweeps: sweeps) }
            propose(owner, needsRound: true)
            if isTick, state.summary != reportedSummary {
                reportedSummary = state.summary
                report(.summary(state.summary.encoded))
            }
        }
    }

    private var sweeps: Bool { runner.node.memory.sweepsExpired.load(ordering: .relaxed) }

    /// One slice, at the log's time unless a test gives another. Returns whether more is ready.
    private func maintainAsFollower(atUnixMilliseconds time: Int64? = nil) -> Bool {
        runner.enter(state, scope)
        if let time { runner.context.pointee.nowMilliseconds = time }
        defer { runner.context.pointee.announcements.removeAll() }
        return state.maintain(runner.context, sweeps: sweeps)
    }

    private func warnIfFrozen(_ now: Moment) {
        let seconds = (state.timeMilliseconds - now.unixMilliseconds) / 1000
        guard seconds >= 60, !exchange(&hasWarnedOfTime, with: true) else { return }
        runner.node.process.log(
            3,
            "the time of strong keyspace \(state.definition.name) is \(seconds) s ahead of this node's clock, and none of "
                + "its keys expires until then: check the clocks of all voters")
    }

    private func runBatch(_ owner: KeyspaceOwner, _ now: Moment, isTimeDue: Bool) {
        let steady = now.monotonicMilliseconds
        if !parked.isEmpty {
            let isDue = parked.map { runner.hasLibraries(for: $0.request) || hasWaitedEnough($0, steady) }
            requests = zip(parked, isDue).filter(\.1).map(\.0) + requests
            parked = zip(parked, isDue).filter { !$0.1 }.map(\.0)
        }
        if requests.isEmpty, !isTimeDue { return owner.continueAtLogTime() }
        owner.beginBatch(
            mayWrite: isTimeDue || requests.contains { $0.request.mayWrite }, wallMilliseconds: now.unixMilliseconds)
        var count = 0
        while count < requests.count, !owner.isBatchFull {
            let queued = requests[count]
            count += 1
            if runner.hasLibraries(for: queued.request) {
                owner.handle(queued)
            } else if hasWaitedEnough(queued, steady) {
                owner.handle(queued, failure: Self.missingLibrary)
            } else {
                parked.append(queued)
            }
        }
        requests.removeFirst(count)
    }

    private func hasWaitedEnough(_ queued: QueuedRequest, _ steadyMilliseconds: Int64) -> Bool {
        steadyMilliseconds - queued.arrivalMilliseconds >= Self.parkedMillisecondsMax
    }

    private func propose(_ owner: KeyspaceOwner, needsRound: Bool) {
        guard var proposal = owner.takeProposal(needsRound: needsRound) else { return }
        if runner.faults.contains(.publishesEarly) {
            outputs += exchange(&proposal.notices, with: []).map(ConsensusInput.send)
        }
        state.reportMemory()
        report(.propose(proposal))
    }

    /// Runs them before the owner's next batch, so that they wait for no later commit.
    private func answerStaleReads(_ steadyMilliseconds: Int64) {
        staleReads.removeAll { hasWaitedEnough($0, steadyMilliseconds) }
        if case .unreadable = role { return }
        runner.enter(state, scope)
        owner?.continueAtLogTime()
        for queued in exchange(&staleReads, with: []) {
            guard queued.request.minimumIndex <= state.index, runner.hasLibraries(for: queued.request) else {
                staleReads.append(queued)
                continue
            }
            let outcome = outcome(ofStaleRead: queued)
            if let owner {
                owner.answerStaleRead(queued, outcome)
            } else {
                let message = StrongReply.message(
                    queued.id, index: state.index, keyCount: state.keyCount, outcome: outcome.encoded,
                    details: runner.takeDetails())
                outputs.append(.send(message))
            }
        }
        if let owner { return propose(owner, needsRound: false) }
        precondition(runner.frames.bytes.isEmpty, "a read has written to a follower's state")
        scope.publications = []
    }

    private func outcome(ofStaleRead queued: QueuedRequest) -> Outcome {
        if state.isClosed { return .refused(CommandError.keyspaceNotOpen.text) }
        guard queued.request.context.loadScripts(on: runner.node) else { return .needsScripts }
        var watch: WatchToken?
        switch runner.run(queued.request, queued.id, watch: &watch, ballot: nil) {
        case .finished(let outcome): return outcome
        case .blocked(let waiter):
            if waiter.claim() { runner.executor.dequeue(waiter) }
            return .cancelled
        }
    }
}
