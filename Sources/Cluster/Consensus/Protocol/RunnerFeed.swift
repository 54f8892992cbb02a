/// Keeps the runner's state in step with the log: loads it, applies committed entries, and starts and stops serving.
///
/// At most one load or apply is unanswered, and a reload waits for all answers. So no answer can refer to a state that
/// has been discarded.
import A2Base

final class RunnerFeed {
    enum Phase: Equatable {
        /// The runner has no state.
        case absent
        /// `offset` is the next piece of the snapshot; nil after the last.
        case loading(offset: Int?)
        case following
        case serving(Ballot)
        /// The runner has been ordered to stop serving this ballot, but its proposals may still arrive.
        case stopping(Ballot)
        /// The runner has stopped serving this ballot. Its state may include entries that are not committed.
        case stopped(Ballot)
        /// The files from which the state is built are damaged.
        case unreadable
    }

    private let log: VoterLog
    private var context: ProtocolContext { log.context }
    private(set) var phase = Phase.absent
    /// The last entry in the runner's state, as far as its reports have arrived.
    private(set) var position = LogPosition.start
    private(set) var allowsReads = false
    /// The runner must rebuild its state, because that has changes which are not committed or which the log lacks, or
    /// because the log was replaced.
    private(set) var needsReload = false
    private(set) var reloadCount = 0
    /// The number of unanswered load and apply orders and disk reads.
    private var awaitedCount = 0 {
        didSet { invariant(awaitedCount >= 0, "the runner or the disk has answered without an order") }
    }
    /// The position of the last entry in the unanswered `apply` order.
    private var applying = LogPosition.start
    /// The commit index when loading began.
    private var loadTarget = 0
    private var isPaused = false
    /// The node in the last `noteFullVoter` order.
    private var fullVoter: UInt8?

    init(_ log: VoterLog) { self.log = log }

    var isIdle: Bool { awaitedCount == 0 }

    var isServing: Bool { if case .serving = phase { true } else { false } }

    /// Whether the runner could serve soon after an election.
    var isReady: Bool {
        switch phase {
        case .absent, .stopped: !needsReload
        case .following: !needsReload && position.index >= loadTarget
        case .loading, .serving, .stopping, .unreadable: false
        }
    }

    /// Whether the runner has yet to load its state, or to apply committed entries.
    var isBehind: Bool {
        if case .loading = phase { true } else { phase == .following && position.index < log.commit }
    }

    /// Whether the runner's state is exactly the result of the log up to `position`. It is not while a snapshot is
    /// loaded or only partly replayed, or a reload is due.
    var isConsistent: Bool {
        !needsReload && (phase == .following || isServing) && position.index >= (log.outline.snapshot?.lastIndex ?? 0)
    }

    func order(_ order: RunnerOrder) { context.output.events.append(.runner(log.keyspace, order)) }

    func requireReload() { needsReload = true }

    func noteProposed(_ position: LogPosition) {
        invariant(proposes(under: position.ballot), "an entry was computed from a state that is not the log's")
        self.position = position
    }

    /// Whether the runner's proposals under `ballot` build on the log's last payload.
    func proposes(under ballot: Ballot) -> Bool {
        !needsReload && (phase == .serving(ballot) || phase == .stopping(ballot))
    }

    func serve(_ ballot: Ballot) {
        invariant(ballot == log.promised && log.outline.contains(position), "a runner serves an outdated state")
        phase = .serving(ballot)
        isPaused = false
        allowsReads = true
        order(.serve(ballot, lastEntry: log.lastEntryArrival))
    }

    func note(fullVoter node: UInt8?) {
        if isServing, exchange(&fullVoter, with: node) != node { order(.noteFullVoter(node)) }
    }

    func canServe(_ ballot: Ballot) -> Bool {
        !needsReload && isIdle && (phase == .stopped(ballot) || phase == .following && position.index >= log.commit)
    }

    func stop() {
        guard case .serving(let ballot) = phase else { return }
        phase = .stopping(ballot)
        allowsReads = false
        order(.stop)
    }

    func pause(_ pauses: Bool) {
        guard isServing, pauses != isPaused else { return }
        probe("uncommitted entries pause a runner")
        isPaused = pauses
        order(.pause(pauses))
    }

    #if DEBUG
        func checkInvariants() {
            guard phase == .following, !needsReload else { return }
            invariant(
                position.index <= log.commit && log.outline.contains(position),
                "a follower's state has changes that are not committed")
        }
    #endif

    // MARK: Answers

    func noteStopped() { if case .stopping(let ballot) = phase { phase = .stopped(ballot) } }

    func noteUnreadable() {
        awaitedCount -= 1
        phase = .unreadable
    }

    /// Call when a read waits at a node that is not the owner. If the runner's state is ahead of the commit, it is
    /// reloaded.
    func noteWaitingRead() { if case .stopped = phase, position.index > log.commit { needsReload = true } }

    func noteLoaded() { awaitedCount -= 1 }

    func noteApplied(through index: Int) {
        invariant(index == applying.index, "the runner has applied entry \(index) instead of \(applying.index)")
        awaitedCount -= 1
        position = applying
    }

    func noteRead(_ items: [LogItem]) {
        awaitedCount -= 1
        if !needsReload { apply(items) }
    }

    func noteRead(_ piece: SnapshotPiece) {
        if needsReload { probe("a snapshot is replaced while it loads") }
        awaitedCount -= 1
        guard !needsReload else { return }
        phase = .loading(offset: piece.nextOffset)
        awaitedCount += piece.chunks.count
        for chunk in piece.chunks { order(.load(chunk)) }
    }

    // MARK: Orders

    /// Once the runner has stopped under a ballot that this node no longer owns, decides whether its state can follow
    /// the log or must be reloaded. `owned` is the ballot that this node owns now; nil if none.
    func judgeStoppedState(owned: Ballot?) {
        guard case .stopped(let ballot) = phase, ballot != owned else { return }
        // The next owner may still commit the last entries, which spares the reload.
        if position.index > log.commit, log.outline.contains(position), !needsReload { return }
        phase = .following
        guard position.index > log.commit || !log.outline.contains(position) else { return }
        probe("a deposed owner reloads its state")
        if context.faults.contains(.skipsReload), !needsReload {
            position = log.outline.position(at: log.commit) ?? position
        } else {
            needsReload = true
        }
    }

    /// Gives an idle runner its next order to reset, load or apply. `mayReset` is false while the runner owes a
    /// snapshot chunk, which postpones a reload.
    func advance(mayReset: Bool) {
        guard isIdle else { return }
        switch phase {
        case .absent: if log.last.index > 0 { reset() }
        case .loading, .following:
            if needsReload {
                guard mayReset else { return }
                reloadCount += 1
                reset()
            }
        case .serving, .stopping, .stopped, .unreadable: return
        }
        if log.lacksMemory { return }
        if case .loading(let offset) = phase { load(from: offset) }
        if phase == .following { follow() }
    }

    private func reset() {
        needsReload = false
        allowsReads = false
        fullVoter = nil
        loadTarget = log.commit
        position = log.outline.snapshot?.first ?? .start
        phase = log.outline.snapshot == nil ? .following : .loading(offset: 0)
        order(.reset)
    }

    private func load(from offset: Int?) {
        guard let offset else {
            phase = .following
            return order(.finishLoading)
        }
        awaitedCount += 1
        log.request(.readSnapshot(offset: offset, bytesMax: context.settings.messageBytes, .runner))
    }

    private func follow() {
        let isWhole = isConsistent && position.index >= loadTarget
        if !allowsReads, isWhole || context.faults.contains(.readsBeforeSnapshotEnd) {
            allowsReads = true
            invariant(isConsistent, "a partly replayed snapshot serves reads")
            order(.allowReads)
        }
        guard position.index < log.commit else { return }
        if let items = log.items(from: position.index + 1, through: log.commit, for: .runner) {
            apply(items)
        } else {
            awaitedCount += 1
        }
    }

    private func apply(_ items: [LogItem]) {
        guard let last = items.last else { return }
        applying = LogPosition(index: position.index + items.count, ballot: last.ballot)
        invariant(applying.index <= log.commit, "entry \(applying.index) is applied before it is committed")
        invariant(log.outline.contains(applying), "the applied entry \(applying.index) is not that of the log")
        awaitedCount += 1
        order(.apply(items.compactMap(\.payload), through: applying.index))
    }
}
