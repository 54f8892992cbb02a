/// Runs the merges that may take long on other threads, so that the peer thread keeps serving its links.
///
/// These are the join of a large state, a large frame, and a frame that clears much. The partition is *lent* from the start
/// of such a merge until the peer thread has taken its result. Meanwhile the peer thread holds the partition's frames, and
/// passes no cut to it. It reads only what a client could see too.
import A2Backlog
import A2Base
import A2Commands
import A2Execution
import A2Keyspace
import A2NodeState
import A2PeerWire

/// The threads to which the peer thread passes work. The server provides them.
public struct PeerWorkers {
    let lanes: Lanes
    /// The most long merges that run at a time, each in a *slot*.
    let slotCount: Int
    /// Runs a job on the slot's thread, which wakes the peer thread when it has ended.
    let start: (_ slot: Int, _ job: @escaping () -> Void) -> Void
    /// Waits for the slot's job, without a limit if the timeout is negative. Returns the milliseconds that have passed, or
    /// nil if the job still runs.
    let wait: (_ slot: Int, _ timeoutMilliseconds: Int) -> Int?

    /// The peer thread does all the work.
    public static var none: PeerWorkers { PeerWorkers(lanes: .one, slotCount: 1, start: { $1() }, wait: { _, _ in 0 }) }

    public init(
        lanes: Lanes, slotCount: Int, start: @escaping (_ slot: Int, _ job: @escaping () -> Void) -> Void,
        wait: @escaping (_ slot: Int, _ timeoutMilliseconds: Int) -> Int?
    ) {
        self.lanes = lanes
        self.slotCount = slotCount
        self.start = start
        self.wait = wait
    }
}

/// A peer's state that has arrived completely.
struct ArrivedState {
    let link: Int
    let sender: Replica
    let request: UInt64
    let partition: Int
    let body: LargeBody
    let staged: StagedBase?
    /// The sender's phase and floor in this partition, if it has announced them.
    let source: (phase: HoldingPhase, floor: Stamp)?
}

final class LongMerges {
    enum Outcome {
        case frame(partition: Int, Stamp, MergeOutcome)
        case state(ArrivedState, JoinReport)
    }

    private struct Job {
        let partition: Int
        /// The author of a frame, or the sender of a state.
        let peer: Replica
        /// Nil for a frame.
        let stateBytes: Int?
    }

    /// From `start` until `wait` has seen the job end, only the slot's thread uses its executor and its outcome.
    private final class Slot {
        var executor: Executor
        var outcome: Outcome?

        init(_ executor: consuming Executor) { self.executor = executor }
    }

    private let workers: PeerWorkers
    private var slots: [Slot] = []
    private var jobs: [Job?]
    private(set) var lent = PartitionSet()
    /// The states that wait for a slot or for their partition, in the order of arrival.
    var waitingStates: [ArrivedState] = []
    /// The last frame that has turned out to be malformed after the peer thread had stopped waiting for it.
    var malformedFrame: (partition: Int, stamp: Stamp)?
    /// How long the peer thread has waited for frames since its last full turn.
    var waitedMilliseconds = 0

    init(_ workers: PeerWorkers) {
        self.workers = workers
        jobs = Array(repeating: nil, count: workers.slotCount)
    }

    var isIdle: Bool { lent.isEmpty && waitingStates.isEmpty && waitedMilliseconds == 0 }
    var hasFreeSlot: Bool { lent.count < jobs.count }
    var isJoining: Bool { jobs.contains { $0?.stateBytes != nil } }
    var joiningBytes: Int { jobs.reduce(0) { $0 + ($1?.stateBytes ?? 0) } }

    /// Whether something that this peer has sent is being merged, or waits for that.
    func hasWork(of peer: Replica) -> Bool {
        jobs.contains { $0?.peer == peer } || waitingStates.contains { $0.sender == peer }
    }

    /// Starts to merge a frame, and waits for it while this turn has waited less than `patienceMilliseconds`, or without
    /// a limit if that is nil. Returns nil if the merge still runs. A slot must be free.
    ///
    /// The wait makes a peer that sends many such frames send them no faster than they are merged.
    func merge(
        _ frame: LargeBody, _ header: FrameHeader, staged: StagedFrame?, patienceMilliseconds: Int?,
        beside main: inout Executor
    ) -> MergeOutcome? {
        let job = Job(partition: header.partition, peer: header.origin, stateBytes: nil)
        let slot = start(job, beside: &main) { executor in
            defer { executor.writeStreamReceipts() }
            return .frame(partition: header.partition, header.stamp, executor.receiveLong(frame, staged: staged))
        }
        let timeout = patienceMilliseconds.map { max($0 - waitedMilliseconds, 0) } ?? -1
        let waited = workers.wait(slot, timeout)
        waitedMilliseconds += max(waited ?? timeout, 1)
        guard waited != nil, case .frame(_, _, let outcome) = finish(slot, beside: &main) else { return nil }
        return outcome
    }

    /// Starts to join a state. A slot must be free.
    func join(_ state: ArrivedState, limit: Stamp, adoptsOwnWrites: Bool, beside main: inout Executor) {
        let job = Job(partition: state.partition, peer: state.sender, stateBytes: state.body.view.count)
        _ = start(job, beside: &main) { .state(state, $0.join(state, limit: limit, adoptsOwnWrites: adoptsOwnWrites)) }
    }

    /// Takes the outcome of one merge that has ended, and so takes its partition back.
    func takeOutcome(beside main: inout Executor) -> Outcome? {
        if lent.isEmpty { return nil }
        return jobs.indices.first { jobs[$0] != nil && workers.wait($0, 0) != nil }.flatMap {
            finish($0, beside: &main)
        }
    }

    /// Waits until the merges of what these peers have sent have changed the data. Their outcomes are taken as usual.
    ///
    /// Call before concluding that nothing more will come from a peer. Otherwise this node could gain writes after it
    /// has told the members which ones it has.
    func awaitMerges(of isAwaited: (Replica) -> Bool) {
        for (slot, job) in jobs.enumerated() where job.map({ isAwaited($0.peer) }) == true {
            _ = workers.wait(slot, -1)
        }
    }

    private func start(
        _ job: Job, beside main: inout Executor, _ body: @escaping (inout Executor) -> Outcome
    ) -> Int {
        guard let index = jobs.firstIndex(where: { $0 == nil }), !lent.contains(job.partition) else {
            preconditionFailure("a long merge has no slot, or its partition is lent already")
        }
        if index == slots.count {
            // The main executor publishes the counts, so these statistics are not registered.
            slots.append(Slot(main.makeHelper(statistics: LoopStatistics(rowCount: CommandTable.shared.rowCount))))
            slots[index].executor.parksPartitions = true
        }
        jobs[index] = job
        lent.insert(job.partition)
        main.keepOut(of: lent)
        let slot = slots[index]
        slot.executor.takeTime(from: main)
        workers.start(index) { slot.outcome = body(&slot.executor) }
        return index
    }

    private func finish(_ index: Int, beside main: inout Executor) -> Outcome? {
        guard let job = jobs[index].take() else { return nil }
        lent.remove(job.partition)
        main.keepOut(of: lent)
        main.takeCounts(from: &slots[index].executor)
        return slots[index].outcome.take()
    }
}

enum JoinReport {
    case done(StateJoinOutcome, bringsOwnWrites: Bool)
    case lacksMemory(neededBytes: Int)
}

extension Executor {
    mutating func join(_ state: ArrivedState, limit: Stamp, adoptsOwnWrites: Bool) -> JoinReport {
        let replica = node.replica
        let ownBefore = versions(state.partition)[replica]
        do {
            let outcome = try join(
                state.partition, state: state.body, staged: state.staged, limit: limit, adoptsOwnWrites: adoptsOwnWrites
            )
            return .done(outcome, bringsOwnWrites: versions(state.partition)[replica] > ownBefore)
        } catch {
            return .lacksMemory(neededBytes: error.neededBytes)
        }
    }

    /// An executor for another thread that merges on behalf of this one.
    func makeHelper(statistics: LoopStatistics) -> Executor {
        let random = SeededRandom(seed: context.pointee.random.next())
        let helper = Executor(node: node, locking: locking, statistics: statistics, random: random)
        helper.context.pointee.streamReceipts = StreamReceipts()
        return helper
    }

    func takeTime(from main: borrowing Executor) {
        context.pointee.nowMilliseconds = main.context.pointee.nowMilliseconds
        context.pointee.access = main.context.pointee.access
    }

    mutating func takeCounts(from helper: inout Executor) {
        let theirs = helper.context
        context.pointee.logEntriesWritten &+= exchange(&theirs.pointee.logEntriesWritten, with: 0)
        context.pointee.framesWritten &+= exchange(&theirs.pointee.framesWritten, with: 0)
        context.pointee.frameBytes &+= exchange(&theirs.pointee.frameBytes, with: 0)
        context.pointee.expiredKeys &+= exchange(&theirs.pointee.expiredKeys, with: 0)
        context.pointee.evictedKeys &+= exchange(&theirs.pointee.evictedKeys, with: 0)
        if exchange(&helper.hasMetWaiters, with: false) { hasMetWaiters = true }
    }
}
