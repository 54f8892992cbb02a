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
    /// The executor of the thread that runs the keyspace now.
    var runner: RequestExecutor { didSet { owner?.runner = runner } }
    private var role = Role.unreadable
    private var requests: [QueuedRequest] = []
    /// Reads that any committed state may answer, if it is recent enough.
    private var staleReads: [QueuedRequest] = []
    /// Requests that wait for a function library to be replicated to this node, or for the ordered index of key names
    /// to be built.
    private var parked: [QueuedRequest] = []
    /// Requests that wait for the end of a conversion.
    private var held: [QueuedRequest] = []
    private var reportedSummary: KeyspaceSummary?
    private var nextTick: MonotonicTime = .zero
    private var isUpkeepBehind = false
    private var isIndexing = false
    private var hasUnstartedReads = false
    /// The monotonic time of the last order or request.
    private var lastActive: MonotonicTime = .zero
    /// The state's time, and when it had reached that. Only the TTLs in the replies to stale reads depend on it.
    private var reached: (time: KeyspaceTime, at: RawTime)?
    private var fullVoter: UInt8?
    /// The largest size of the state since it was last reported as `shrunk`.
    private var peakBytes = 0
    var outputs: [ConsensusInput] = []

    private static let tickMilliseconds: Int64 = 100
    private static let idleTickMilliseconds: Int64 = 5000
    /// A keyspace with more keys than this builds its ordered index of key names in slices, while the requests that
    /// need it wait.
    private static let indexedAtOnceMax = 2000
    /// The longest that a stale read or a parked request waits here. An origin repeats a stale read sooner than this.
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
    var nextStep: MonotonicTime {
        if let owner, owner.isPaused { return nextTick }
        return isUpkeepBehind || isIndexing || hasUnstartedReads || !requests.isEmpty ? .distantPast : nextTick
    }

    private func noteActivity(at steady: MonotonicTime) {
        lastActive = steady
        nextTick = min(nextTick, steady + Self.tickMilliseconds)
    }

    func follow(_ order: RunnerOrder, _ now: Moment, snapshotBucketsMax: Int) throws(ReplayFailure) {
        let steady = now.monotonic
        noteActivity(at: steady)
        runner.context.pointee.audience.events = []
        try state.follow(order, runner.context)
        switch order {
        case .reset, .close: fullVoter = nil
        case .finishLoading: reached = (state.time, now.raw)
        case .load: report(.loaded)
        case .apply(let entries, let index):
            if !entries.isEmpty { reached = (state.time, now.raw) }
            report(.applied(through: index))
        case .allowReads: if owner == nil { role = .follower }
        case .noteFullVoter(let node): fullVoter = node
        case .serve(let ballot, let lastEntry):
            // The last owner removed expired keys without an entry, and DBSIZE would count them again until the next sweep.
            isUpkeepBehind = maintainAsFollower()
            let clock = KeyspaceClock(of: state, lastEntry: lastEntry, now)
            role = .owner(KeyspaceOwner(ballot: ballot, state: state, scope: scope, clock: clock, runner: runner))
            reportedSummary = nil
            nextTick = steady
        case .stop:
            owner?.dropClients()
            role = .unreadable
            requests = []
            parked = []
            held = []
            report(.stopped)
        case .pause(let isPaused): owner?.isPaused = isPaused
        case .beginSnapshot: report(state.beginSnapshot())
        case .continueSnapshot: if let chunk = state.continueSnapshot(bucketsMax: snapshotBucketsMax) { report(chunk) }
        case .cancelSnapshot: state.cancelSnapshot()
        }
    }

    /// Queues a request, or cancels a queued one. If this node is not the owner, it drops all but stale reads; the
    /// sender repeats a request when it learns of the next owner.
    func receive(_ queued: QueuedRequest) {
        noteActivity(at: queued.arrivedAt)
        let request = queued.request
        if request.intent == .cancel || request.intent == .withdraw {
            requests.removeAll(where: queued.isSame)
            parked.removeAll(where: queued.isSame)
            held.removeAll(where: queued.isSame)
            staleReads.removeAll(where: queued.isSame)
        }
        if request.intent == .acknowledge {
            owner?.noteDelivered(queued.id)
        } else if request.allowsStaleState {
            staleReads.append(queued)
            if case .unreadable = role { report(.readWaits) }
        } else if owner != nil, request.intent != .withdraw {
            requests.append(queued)
        }
    }

    func forget(_ sender: LinkEnd) {
        owner?.dropClients(of: sender)
        // A blocking command from a closed link would leave a waiter that nothing removes.
        requests.removeAll { $0.sender == sender }
        parked.removeAll { $0.sender == sender }
        held.removeAll { $0.sender == sender }
    }

    func step(_ now: Moment) {
        let steady = now.monotonic
        let isTick = steady >= nextTick
        if isTick { state.exports.dropIdle(monotonicTime: steady) }
        defer { if isTick { scheduleTick(after: steady) } }
        if let owner {
            owner.readClock(now)
            runner.fullVoter = fullVoter
            reached = (owner.time, now.raw)
        }
        if isIndexing {
            _ = state.partition.pointee.orderedNames(database: state.definition.database, bucketsMax: 256)
            isIndexing = !state.partition.pointee.hasOrderedNames
        }
        let maintains = isTick || isUpkeepBehind
        isUpkeepBehind = false
        hasUnstartedReads = false
        if !staleReads.isEmpty { answerStaleReads(now) }
        switch role {
        case .unreadable: break
        case .follower where maintains:
            let wrongTime = runner.faults.contains(.sweepsByOwnClock) ? now.unixMilliseconds : nil
            isUpkeepBehind = maintainAsFollower(atUnixMilliseconds: wrongTime)
        case .follower: break
        case .owner(let owner):
            if owner.isPaused { return }
            runBatch(owner, now, isTimeDue: isTick && owner.restMilliseconds == 0)
            if maintains { isUpkeepBehind = owner.maintain(sweeps: sweeps) }
            propose(owner, needsRound: true)
            state.spillIfPressed(runner.context)
            if let first = held.first, !owner.holds(first.request) { requests = exchange(&held, with: []) + requests }
            if isTick, owner.summary != reportedSummary {
                reportedSummary = owner.summary
                report(.summary(owner.summary.encoded))
                reportIfShrunk(toBytes: owner.summary.memoryBytes)
            }
        }
    }

    /// Each report may cost a snapshot, so the state has to lose an eighth of its size, and a megabyte.
    private func reportIfShrunk(toBytes bytes: Int) {
        peakBytes = max(peakBytes, bytes)
        guard peakBytes - bytes > max(peakBytes / 8, 1 << 20) else { return }
        peakBytes = bytes
        report(.shrunk)
    }

    /// Idle keyspaces have their ticks at the same times, so that one wake-up serves many.
    private func scheduleTick(after steady: MonotonicTime) {
        let isActive = steady - lastActive <= Self.parkedMillisecondsMax
        let rest = min(isActive ? 0 : owner?.restMilliseconds ?? .max, Self.idleTickMilliseconds)
        nextTick = (steady + rest).nextMultiple(ofMilliseconds: Self.tickMilliseconds)
    }

    private var sweeps: Bool { runner.node.memory.sweepsExpired.load(ordering: .relaxed) }

    /// Does one slice of background work, at the log's time unless a test gives another. Returns whether more is ready.
    private func maintainAsFollower(atUnixMilliseconds time: Int64? = nil) -> Bool {
        runner.enter(state, scope)
        if let time { runner.context.pointee.nowMilliseconds = time }
        defer { runner.context.pointee.announcements.removeAll() }
        return state.maintain(runner.context, sweeps: sweeps)
    }

    /// Whether the request must wait for the ordered index of key names, because it scans a range of a large keyspace
    /// that has none yet. If so, starts building the index.
    private func awaitsIndex(_ queued: QueuedRequest) -> Bool {
        guard state.keyCount > Self.indexedAtOnceMax, !state.partition.pointee.hasOrderedNames,
            runner.scansRange(queued.request)
        else { return false }
        isIndexing = true
        return true
    }

    private func runBatch(_ owner: KeyspaceOwner, _ now: Moment, isTimeDue: Bool) {
        let steady = now.monotonic
        if !parked.isEmpty {
            let isDue = parked.map {
                !awaitsIndex($0) && (runner.hasLibraries(for: $0.request) || hasWaitedEnough($0, steady))
            }
            requests = zip(parked, isDue).filter(\.1).map(\.0) + requests
            parked = zip(parked, isDue).filter { !$0.1 }.map(\.0)
        }
        if requests.isEmpty, !isTimeDue { return owner.continueAtLogTime() }
        owner.beginBatch(
            mayWrite: isTimeDue || requests.contains { $0.request.mayWrite })
        let fetch = runner.fetchColdValues(for: requests)
        defer { withExtendedLifetime(fetch) {} }
        let start = runner.ticks
        var count = 0
        while count < requests.count, !owner.isBatchFull, count == 0 || !runner.hasUsedSlice(sinceTicks: start) {
            let queued = requests[count]
            count += 1
            if owner.holds(queued.request) {
                held.append(queued)
            } else if awaitsIndex(queued) {
                parked.append(queued)
            } else if runner.hasLibraries(for: queued.request) {
                owner.handle(queued)
            } else if hasWaitedEnough(queued, steady) {
                owner.handle(queued, failure: Self.missingLibrary)
            } else {
                parked.append(queued)
            }
        }
        requests.removeFirst(count)
    }

    private func hasWaitedEnough(_ queued: QueuedRequest, _ monotonicTime: MonotonicTime) -> Bool {
        monotonicTime - queued.arrivedAt >= Self.parkedMillisecondsMax
    }

    private func propose(_ owner: KeyspaceOwner, needsRound: Bool) {
        guard var proposal = owner.takeProposal(needsRound: needsRound) else { return }
        if runner.faults.contains(.publishesEarly) {
            outputs += exchange(&proposal.notices, with: []).map(ConsensusInput.send)
        }
        state.reportMemory()
        report(.propose(proposal))
    }

    /// Answers the queued stale reads. They run before the owner's next batch, so that they wait for no later commit.
    private func answerStaleReads(_ now: Moment) {
        staleReads.removeAll { hasWaitedEnough($0, now.monotonic) }
        if case .unreadable = role { return }
        if state.conversion.holdsClients { return }
        runner.enter(state, scope)
        owner?.continueAtLogTime()
        // TTLs count down without entries, but only an entry lets a key expire.
        let lastUnexpired = max(state.nextExpiry + -1, state.time)
        let time = max(state.time, reached.map { $0.time + (now.raw - $0.at) } ?? state.time)
        runner.context.pointee.nowMilliseconds = min(time, lastUnexpired).milliseconds
        let fetch = runner.fetchColdValues(for: staleReads)
        defer { withExtendedLifetime(fetch) {} }
        let start = runner.ticks
        for queued in exchange(&staleReads, with: []) {
            hasUnstartedReads = hasUnstartedReads || runner.hasUsedSlice(sinceTicks: start)
            guard !hasUnstartedReads, queued.request.minimumIndex <= state.index,
                runner.hasLibraries(for: queued.request),
                !awaitsIndex(queued)
            else {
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
        if state.conversion.phase == .returned { return .returned }
        guard queued.request.context.loadScripts(on: runner.node) else { return .needsScripts }
        var watch: WatchToken?
        switch runner.run(queued.request, queued.id, watch: &watch, ballot: nil) {
        case .finished(let outcome, _): return outcome
        case .blocked(let waiter):
            if waiter.claim() { runner.executor.dequeue(waiter) }
            return .cancelled
        }
    }
}
