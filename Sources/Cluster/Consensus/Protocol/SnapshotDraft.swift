/// The one snapshot of a keyspace that is being written: by the runner's walk, or from another node's file.
import A2Base

final class SnapshotDraft {
    private struct Walk {
        let logBytesBefore: Int
        var first: LogPosition?
        /// The runner's log position when the last chunk arrived; nil until then.
        var last: LogPosition?
        var byteCount = 0
    }

    private struct Transfer {
        let node: UInt8
        let ballot: Ballot
        let mark: SnapshotMark
        /// The offset of the next piece to request; nil after the last piece.
        var offset: Int? = 0
        var lastProgress: MonotonicTime
    }

    private enum State {
        case none
        case walking(Walk)
        case receiving(Transfer)
    }

    private let log: VoterLog
    private let feed: RunnerFeed
    private var context: ProtocolContext { log.context }
    private var state = State.none
    /// The number of the current draft, so that the disk's answers for an abandoned draft can be ignored.
    private var number = 0
    private var isWriting = false
    /// The runner owes a chunk, possibly of an abandoned walk.
    private(set) var awaitsChunk = false
    private var nextRetry: MonotonicTime = .distantPast
    /// Why the stored snapshot or a later entry cannot be read; nil if there is no damage. The remedy for either is a
    /// new snapshot of the state in memory.
    var damage: String?

    init(_ log: VoterLog, _ feed: RunnerFeed) {
        self.log = log
        self.feed = feed
    }

    var isIdle: Bool { if case .none = state { damage == nil && !awaitsChunk } else { false } }

    var isReceiving: Bool { if case .receiving = state { true } else { false } }

    func abandon() {
        switch state {
        case .none: return
        case .walking(let walk): if walk.last == nil, !awaitsChunk { feed.order(.cancelSnapshot) }
        case .receiving: break
        }
        state = .none
        isWriting = false
        number += 1
        log.request(.removeDraft)
    }

    private func write(_ chunks: [[UInt8]]) {
        isWriting = true
        log.request(.writeDraft(draft: number, chunks: chunks))
    }

    private func finish() {
        if damage.take() != nil { context.notice(log.keyspace, "a new snapshot has replaced the damaged files") }
        state = .none
        number += 1
    }

    /// Returns whether a received snapshot has replaced the log.
    func noteWritten(draft: Int, failure: String?) -> Bool {
        guard draft == number else { return false }
        isWriting = false
        if let failure {
            probe("a voter cannot write a snapshot")
            context.warn(log.keyspace, "a snapshot failed, and will be tried again: \(failure). Free some disk space")
            nextRetry = context.now + context.settings.retentionMilliseconds
            abandon()
        }
        switch state {
        case .none: break
        case .walking(let walk):
            guard walk.last == nil else { break }
            awaitsChunk = true
            feed.order(.continueSnapshot)
        case .receiving(let transfer): return continueTransfer(transfer)
        }
        return false
    }

    // MARK: The runner's walk

    /// Begins a snapshot if the log has grown enough or is damaged, and abandons an incoming transfer that has stalled.
    /// `isLogNeeded` means that another node is still reading the old snapshot or the entries after it; the log may
    /// then grow four times as large. With `isAwaited`, the size of the log does not matter.
    func beginIfDue(isLogNeeded: Bool, isAwaited: Bool) {
        if case .receiving(let transfer) = state,
            context.now - transfer.lastProgress > context.settings.retentionMilliseconds
        {
            abandon()
        }
        let threshold =
            damage != nil || isAwaited
            ? 0 : max(context.settings.snapshotAfterBytes, log.outline.snapshot?.byteCount ?? 0)
        guard case .none = state, !awaitsChunk, context.now >= nextRetry, feed.isConsistent,
            log.outline.byteCount >= (isLogNeeded ? 4 : 1) * threshold, feed.position.index > log.outline.snapshotIndex,
            feed.isServing || feed.position.index + 1 >= log.outline.cacheStart
        else { return }
        state = .walking(Walk(logBytesBefore: log.outline.byteCount))
        awaitsChunk = true
        feed.order(.beginSnapshot)
    }

    func take(_ chunk: [UInt8], isLast: Bool) {
        awaitsChunk = false
        guard case .walking(var walk) = state else { return isLast ? () : feed.order(.cancelSnapshot) }
        walk.first = walk.first ?? feed.position
        if isLast { walk.last = feed.position }
        walk.byteCount += chunk.count
        state = .walking(walk)
        write([chunk])
    }

    /// Adopts a finished walk as the snapshot once its last entry is committed. Before that, the walk may contain
    /// changes that are never committed.
    func advance() {
        guard case .walking(let walk) = state else { return }
        if feed.needsReload { return abandon() }
        guard !isWriting, let first = walk.first, let last = walk.last else { return }
        let isEarly = context.faults.contains(.adoptsUncommittedSnapshot)
        let end = isEarly ? first : last
        guard end.index <= log.commit, log.outline.contains(end) else { return }
        let mark = SnapshotMark(
            first: first, lastIndex: last.index, configuration: log.configuration(at: first.index),
            byteCount: walk.byteCount)
        log.adopt(mark, bytesBefore: walk.logBytesBefore)
        finish()
    }

    // MARK: Another node's snapshot

    /// Starts to copy the snapshot that `node` offers. A repeated offer requests the awaited piece again if it is
    /// overdue, which recovers from a lost request or piece.
    func takeOffer(_ mark: SnapshotMark, from node: UInt8) {
        guard context.now >= nextRetry else { return }
        if case .receiving(var transfer) = state, transfer.node == node, transfer.mark == mark,
            transfer.ballot == log.promised
        {
            guard !isWriting, context.now - transfer.lastProgress > context.patienceMilliseconds(node) / 2
            else {
                return
            }
            transfer.lastProgress = context.now
            state = .receiving(transfer)
            probe("a piece of a snapshot is requested again")
            return request(transfer)
        }
        abandon()
        let transfer = Transfer(node: node, ballot: log.promised, mark: mark, lastProgress: context.now)
        state = .receiving(transfer)
        request(transfer)
    }

    /// Writes the piece to the draft if it is the awaited one, and returns whether it was.
    func take(_ piece: SnapshotPiece, from node: UInt8) -> Bool {
        guard case .receiving(var transfer) = state, !isWriting, transfer.node == node, transfer.ballot == log.promised,
            piece.snapshotIndex == transfer.mark.first.index, piece.offset == transfer.offset
        else { return false }
        transfer.offset = piece.nextOffset
        transfer.lastProgress = context.now
        state = .receiving(transfer)
        write(piece.chunks)
        return true
    }

    func noteProgress(from node: UInt8) {
        guard case .receiving(var transfer) = state, transfer.node == node else { return }
        transfer.lastProgress = context.now
        state = .receiving(transfer)
    }

    private func request(_ transfer: Transfer) {
        guard let offset = transfer.offset else { return }
        log.send(
            .snapshotRequest(transfer.ballot, snapshotIndex: transfer.mark.first.index, offset: offset),
            to: transfer.node)
    }

    private func continueTransfer(_ transfer: Transfer) -> Bool {
        // Abandon the transfer if the ballot has changed, or if the log now agrees with the snapshot: this node may
        // then have acknowledged later entries, which installing the snapshot would erase.
        guard transfer.ballot == log.promised, !log.agrees(through: transfer.mark.first) else {
            probe("a snapshot becomes obsolete during its transfer")
            abandon()
            return false
        }
        guard transfer.offset == nil else {
            request(transfer)
            return false
        }
        probe("a snapshot replaces a voter's log")
        log.install(transfer.mark)
        feed.requireReload()
        finish()
        context.notice(
            log.keyspace, "received a snapshot of \(transfer.mark.byteCount) bytes from node \(transfer.node)")
        return true
    }
}
