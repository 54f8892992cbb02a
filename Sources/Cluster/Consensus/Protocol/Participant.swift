/// One node's part in one keyspace: its role, the acceptor's side of W-Paxos, and the dispatch to the other parts.
import A2Base

final class Participant {
    enum Role {
        case follower
        /// The voters that would support an election, and the highest ballot that they have promised.
        case probing(supporters: [VoterID], highest: Ballot)
        case candidate(Candidacy)
        /// The owner has named this node as its successor, and the new ballot is not durable yet.
        case successor
        case owner(Tenure)
        /// This node has named a successor, and has not yet heard from it as the owner.
        case predecessor(of: Voter)
    }

    /// The state from which this node answers the owner's Accept messages.
    private struct Acknowledgement {
        var node: UInt8
        /// The index up to which this node's log equals the owner's.
        var matched = 0
        var round = 0
        var sentEnd = 0
        /// An answer is due even if nothing more has been synced.
        var isDue = false
    }

    let log: VoterLog
    let context: ProtocolContext
    let feed: RunnerFeed
    let draft: SnapshotDraft
    let view: OwnerView
    var role = Role.follower
    private var acknowledgement: Acknowledgement?
    /// The candidate to which a Promise is due after the sync.
    private var promiseRecipient: UInt8?
    /// When an owner or a candidate was last heard; nil if never. `lastAccept` is when an owner last sent
    /// entries or a heartbeat, or reported that this node has a copy.
    private var lastContact: MonotonicTime?
    private(set) var lastAccept: MonotonicTime
    var electionDue: MonotonicTime = .zero
    var takeoverCount = 0
    var handOverCount = 0
    /// The participant has had input, or has been woken, since the last `flush`.
    var needsFlush = true
    var repair: PeerRepair?
    /// A pending A2.KEYSPACE RECOVER: the id under which this keyspace continues once `repair` can copy no more.
    var recovery: (keyspace: KeyspaceID, isTrial: Bool)?
    /// When this node stops waiting to load the keyspace and get its vote; progress extends it. Nil once the wait has
    /// ended.
    var catchUpDeadline: MonotonicTime?
    /// The commit index in the first report heard from a serving owner. This node must reach it to have caught up.
    var catchUpIndex: Int?
    /// The status at the time when the keyspace began to rest. Non-nil only while it rests, and the node's turns skip
    /// it.
    var restingStatus: KeyspaceStatus?

    init(_ log: VoterLog, salvaged: [LogFragment], route: VoterRoute) {
        self.log = log
        context = log.context
        lastAccept = log.context.now
        feed = RunnerFeed(log)
        draft = SnapshotDraft(log, feed)
        view = OwnerView(log, route: route)
        if log.lostEnd != nil { repair = PeerRepair(log, salvaged: salvaged) }
        for node in context.linkedNodes { log.send(.survey, to: node) }
        if !context.faults.contains(.skipsRegaining) {
            catchUpDeadline = context.now + context.settings.quorumLossMilliseconds
        }
        let isFounder = log.promised == .zero && log.configuration.homeNode == context.node
        if isFounder || log.isOnlyVoter { electionDue = context.now } else { postponeElection() }
        if context.faults.contains(.resumesBallot), log.promised.voter == log.id { role = .owner(Tenure(log)) }
    }

    var tenure: Tenure? { if case .owner(let tenure) = role { tenure } else { nil } }
    var candidacy: Candidacy? { if case .candidate(let candidacy) = role { candidacy } else { nil } }

    /// Whether this node could become the owner now.
    var isReady: Bool { feed.isReady && !context.isRetiring && !log.isDiskFull && !log.lacksMemory && repair == nil }

    /// Whether an owner or a candidate has been heard within the election timeout.
    var hearsOwner: Bool {
        let idleOwner = view.hasIdleOwner ? view.latest.flatMap { context.links[Int($0.node)] } : nil
        let heard = idleOwner?.lastHeard ?? lastContact
        return heard.map { context.now - $0 < context.settings.electionMilliseconds } ?? false
    }

    /// Calls `step` on the repair in progress, if any. Skips it while an owner or a candidate is heard, because the
    /// owner's stream then completes the log.
    func continueRepair(_ step: (PeerRepair) -> Void) {
        guard let repair, case .follower = role, !hearsOwner else { return }
        acknowledgement = nil
        step(repair)
    }

    func postponeElection() {
        let patience = context.patienceMilliseconds(log.configuration)
        electionDue = context.now + patience + Int64(context.random.below(Int(patience / 2) + 1))
    }

    /// Postpones this node's election, and ends its pre-vote or its wait for a successor. Call on hearing from an owner
    /// or a candidate whose ballot is at least the promised one.
    private func noteContact() {
        switch role {
        case .probing, .predecessor: role = .follower
        default: break
        }
        guard lastContact != context.now else { return }
        lastContact = context.now
        postponeElection()
    }

    /// Promises `ballot` if it is higher than the current promise, and sends `refuse` if it is lower. Returns whether
    /// the message may be processed: false for a lower ballot, and for a ballot of this node's own.
    private func observe(_ ballot: Ballot, from node: UInt8) -> Bool {
        if ballot > log.promised { promise(ballot) }
        guard ballot == log.promised else {
            log.send(.refuse(promised: log.promised), to: node)
            return false
        }
        // Only this node itself sends messages under its own ballots.
        guard ballot.voter != log.id else { return false }
        noteContact()
        return true
    }

    func promise(_ ballot: Ballot) {
        stepDown(because: "another voter has begun to take over")
        log.promise(ballot)
        acknowledgement = nil
        promiseRecipient = nil
    }

    #if DEBUG
        func checkInvariants() {
            log.checkInvariants()
            feed.checkInvariants()
            tenure?.ownership.checkInvariants()
            invariant((candidacy?.ballot ?? log.promised) == log.promised, "a candidate has promised another ballot")
            invariant(!feed.isServing || tenure?.ownership.isEstablished == true, "a runner serves without an owner")
            guard let acknowledgement else { return }
            invariant(log.promised.voter != log.id, "a node follows its own ballot")
            invariant(acknowledgement.matched <= log.last.index, "an acknowledged entry has left the log")
        }
    #endif

    // MARK: Messages

    func receive(_ message: VotingMessage, from node: UInt8) {
        if let defect = message.defect ?? contradiction(in: message, from: node) {
            return context.reject(defect, from: node, in: log.keyspace)
        }
        switch message {
        case .accept(let accept): if observe(accept.ballot, from: node) { take(accept, from: node) }
        case .accepted(let answer): if answer.ballot == log.promised { tenure?.ownership.take(answer, from: node) }
        case .probe: answerProbe(from: node)
        case .probeReply(let voter, let promised):
            repair?.noteIntactLog(of: voter)
            noteSupport(of: voter, promised: promised)
        case .prepare(let ballot): if observe(ballot, from: node) { promiseRecipient = node }
        case .promise(let ballot, let promise): if ballot == log.promised { candidacy?.take(promise, from: node) }
        case .fetch(let ballot, let previous, let commit):
            if observe(ballot, from: node) { answerFetch(after: previous, or: commit, to: node) }
        case .entries(let ballot, let previous, let items):
            guard ballot == log.promised else { return }
            candidacy?.take(items, after: previous, from: node)
            continueRepair { $0.take(LogFragment(previous: previous, items: items), from: node) }
        case .refuse(let promised): if promised > log.promised { promise(promised) }
        case .handOver(let last, let successor, let age):
            if successor == log.id { succeed(after: last, ageMilliseconds: age) }
        case .survey:
            tenure?.noteActivity()
            if tenure == nil, log.last.index > 0 { log.send(.logEnd(promised: log.promised, last: log.last), to: node) }
        case .logEnd(let promised, let last):
            continueRepair {
                if promised > log.promised { promise(promised) }
                $0.noteLog(endingAt: last, on: node)
            }
        case .repair(let ballot, let previous, let matched):
            // Both nodes need the same promise, under which neither log is replaced by a worse one.
            if ballot > log.promised { promise(ballot) }
            guard ballot == log.promised, tenure == nil, log.last > previous else { return }
            answerFetch(after: previous, or: matched, to: node)
        case .entryRequest(let index): appendEntry(after: index)
        case .snapshotOffer(let ballot, let mark): if isSource(node, ballot) { takeOffer(mark, from: node) }
        case .snapshotRequest(let ballot, let index, let offset):
            guard ballot == log.promised, log.outline.snapshot?.first.index == index else { return }
            log.request(.readSnapshot(offset: offset, bytesMax: 4 * context.settings.messageBytes, .peer(node, ballot)))
        case .snapshotPiece(let ballot, let piece):
            guard isSource(node, ballot), draft.take(piece, from: node) else { return }
            candidacy?.noteProgress()
            repair?.noteProgress(from: node)
        case .owner(let report): take(report, from: node)
        case .application(let application): if let tenure, tenure.changes.note(application) { tenure.noteActivity() }
        case .change(let change, let index, let ticket):
            tenure?.noteActivity()
            guard index == log.configurationIndex, let reason = tenure?.changes.take(change) else { return }
            sendOrReceive(.changeRefused(ticket: ticket, reason: reason), to: node)
        case .changeRefused(let ticket, let reason): view.finish(ticket: ticket, failure: "ERR \(reason)")
        }
    }

    /// Why a message is impossible, given this node's state; nil if it is possible. A message of an earlier ballot is
    /// merely late, and is not checked.
    private func contradiction(in message: VotingMessage, from node: UInt8) -> String? {
        switch message {
        case .accept(let accept) where accept.ballot >= log.promised:
            conflict(of: accept.items, after: accept.previous, under: accept.ballot)
        case .entries(log.promised, let previous, let items) where candidacy?.isFetching(from: node) == true:
            conflict(of: items, after: previous, under: log.promised)
        case .snapshotOffer(let ballot, let mark) where isSource(node, ballot):
            conflict(of: [], after: mark.first, under: ballot)
        case .accepted(let answer) where answer.ballot == log.promised: tenure?.ownership.contradiction(in: answer)
        case .application(let application) where application.applicant.voter.node != node:
            "an application of node \(application.applicant.voter.node)"
        default: nil
        }
    }

    /// Describes how the received entries contradict one that this node has committed, or matched under the same
    /// ballot; nil if they do not. A correct sender never does that: the log of a current ballot has every committed
    /// entry, and its owner never replaces an entry that it has sent.
    private func conflict(of items: [LogItem], after previous: LogPosition, under ballot: Ballot) -> String? {
        let matched = ballot == log.promised ? acknowledgement?.matched ?? 0 : 0
        let fixedEnd = min(max(log.commit, matched), previous.index + items.count)
        for index in stride(from: previous.index, through: fixedEnd, by: 1) {
            let theirs = index == previous.index ? previous.ballot : items[index - previous.index - 1].ballot
            guard let own = log.outline.position(at: index)?.ballot, own != theirs else { continue }
            return "ballot \(theirs) for entry \(index), which is committed or acknowledged with ballot \(own)"
        }
        return nil
    }

    func sendOrReceive(_ message: VotingMessage, to node: UInt8) {
        if node == context.node { receive(message, from: node) } else { log.send(message, to: node) }
    }

    /// Call when part of a large message has arrived from `node`. Heartbeats and answers are queued after that message,
    /// so its progress counts as a heartbeat or an answer.
    func noteProgress(from node: UInt8) {
        view.noteProgress(from: node)
        if catchUpDeadline != nil, acknowledgement?.node == node, hearsOwner {
            lastAccept = context.now
        }
        draft.noteProgress(from: node)
        repair?.noteProgress(from: node)
        if let follower = tenure?.ownership.follower(node), follower.lastHeard != nil {
            follower.lastHeard = context.now
        }
        if let candidacy, candidacy.isFetching(from: node) { candidacy.noteProgress() }
        guard acknowledgement?.node == node, view.current?.node == node else { return }
        noteContact()
        acknowledgement?.isDue = true
    }

    private func take(_ report: OwnerReport, from node: UInt8) {
        let wasIdle = view.hasIdleOwner
        guard view.take(report, from: node) else { return }
        // A former voter gets no heartbeats, and its log may not show that it has been removed.
        if report.ballot >= log.promised, tenure == nil,
            wasIdle || report.isIdle || !report.configuration.contains(log.id)
        {
            noteContact()
        }
        if report.hasCopy(on: context.node) {
            lastAccept = context.now
            if report.isIdle, log.commit < report.commit { log.send(.survey, to: node) }
        }
        if report.ballot < log.promised, report.isIdle { log.send(.survey, to: node) }
        let application = Application(
            applicant: context.applicant(log.id), isLeaving: context.isLeaving, hasCopy: log.last.index > 0)
        log.send(.application(application), to: node)
        view.updateRoute(feed)
    }

    private func answerProbe(from node: UInt8) {
        tenure?.noteActivity()
        guard tenure == nil, candidacy == nil, !hearsOwner, log.lostEnd == nil else { return }
        log.send(.probeReply(log.id, promised: log.promised), to: node)
    }

    // MARK: Following

    private func take(_ accept: Accept, from node: UInt8) {
        lastAccept = context.now
        // Without an answer the owner soon stops sending entries. Its first heartbeat after the shortage does not fit,
        // and so starts the catch-up.
        if log.lacksMemory { return probe("a voter without memory ignores its owner") }
        guard log.agrees(through: accept.previous) else {
            let end = accept.previous.index > log.last.index ? log.last.index : log.commit
            return sendAccepted(fits: false, end: end, round: accept.round, to: node)
        }
        log.merge(accept.items, after: accept.previous.index)
        // A serving owner has recorded the time lately, unless it is of 0.12.
        if context.reportsEntryAge && view.current?.report.service != nil
            || accept.items.contains(where: { $0.payload != nil })
        {
            log.noteLastEntry(ageMilliseconds: 0, at: context.raw)
        }
        let end = accept.previous.index + accept.items.count
        // Entries after `end` may be an earlier owner's.
        log.commit(through: min(accept.commit, context.faults.contains(.commitsUnmatched) ? log.last.index : end))
        var owed = acknowledgement ?? Acknowledgement(node: node)
        owed.matched = max(owed.matched, end)
        owed.round = max(owed.round, accept.round)
        // New entries are answered after their sync. Other rounds need not wait for the disk.
        if accept.round != Accept.unansweredRound, accept.items.isEmpty || end <= log.durableIndex { owed.isDue = true }
        acknowledgement = owed
    }

    private func sendAccepted(fits: Bool, end: Int, round: Int, to node: UInt8) {
        let answer = Accepted(
            ballot: log.promised, voter: log.id, fits: fits, end: end, round: round,
            isReady: isReady && !log.isDiskStalled && !context.losesPackets && !context.isShortOfMemory)
        log.send(.accepted(answer), to: node)
    }

    /// Sends the answers whose contents are durable.
    func sendOwedAnswers() {
        // Promise only after the sync, because a promise that a crash could undo would let the former owner commit.
        // Never promise with a damaged log, which would deny entries that this voter has acknowledged.
        if let node = promiseRecipient, log.lostEnd == nil, log.isSynced || context.faults.contains(.promiseBeforeSync)
        {
            promiseRecipient = nil
            invariant(log.durablePromise == log.promised, "a promise is sent before it is durable")
            let promise = LogPromise(
                voter: log.id, last: log.last, configuration: log.configuration,
                ageMilliseconds: log.reportedAgeMilliseconds)
            log.send(.promise(log.promised, promise), to: node)
        }
        guard var owed = acknowledgement else { return }
        let skipsSync = context.faults.contains(.acknowledgementBeforeSync)
        let end = skipsSync ? owed.matched : min(owed.matched, log.durableIndex)
        guard owed.isDue || end > owed.sentEnd, log.durablePromise == log.promised || skipsSync else { return }
        invariant(end <= log.durableIndex, "entry \(end) is acknowledged before it is durable")
        owed.sentEnd = end
        owed.isDue = false
        acknowledgement = owed
        sendAccepted(fits: true, end: end, round: owed.round, to: owed.node)
    }

    // MARK: Sending and receiving old entries

    private func answerFetch(after previous: LogPosition, or commit: Int, to node: UInt8) {
        let first = (log.outline.contains(previous) ? previous.index : commit) + 1
        guard first <= log.last.index else { return }
        if first < log.outline.firstAvailable, let mark = log.outline.snapshot {
            probe("a candidate is offered a snapshot")
            return log.send(.snapshotOffer(log.promised, mark), to: node)
        }
        if let items = log.items(from: first, through: log.last.index, for: .peer(node, log.promised)) {
            sendEntries(items, first: first, to: node)
        }
    }

    private func sendEntries(_ items: [LogItem], first: Int, to node: UInt8) {
        guard let previous = log.outline.position(at: first - 1) else { return }
        log.send(.entries(log.promised, previous: previous, items), to: node)
    }

    /// Whether this node may take a snapshot that `node` sends under `ballot`. The ballot must be the promised one,
    /// this node must not be the owner, and a candidate must be fetching from `node`.
    private func isSource(_ node: UInt8, _ ballot: Ballot) -> Bool {
        ballot == log.promised && tenure == nil && candidacy?.isFetching(from: node) != false
    }

    private func takeOffer(_ mark: SnapshotMark, from node: UInt8) {
        // A node without a disk would keep the snapshot in its memory.
        guard context.isDurable || !log.lacksMemory else { return }
        guard log.agrees(through: mark.first) else { return draft.takeOffer(mark, from: node) }
        guard mark.first.index > log.commit else { return }
        probe("a snapshot offer commits entries")
        log.commit(through: mark.first.index)
        candidacy?.fetch()
    }

    func take(_ outcome: DiskOutcome) {
        switch outcome {
        case .synced(let writeCount): log.noteSynced(writeCount: writeCount)
        case .full: log.isDiskFull = true
        case .entries(let items, _, .runner): feed.noteRead(items)
        case .snapshot(let piece, .runner): feed.noteRead(piece)
        case .entries(let items, let first, .peer(let node, let ballot)):
            guard ballot == log.promised else { return }
            if let tenure { return tenure.ownership.noteRead(items, first: first, for: node) }
            sendEntries(items, first: first, to: node)
        case .snapshot(let piece, .peer(let node, let ballot)):
            if ballot == log.promised { log.send(.snapshotPiece(ballot, piece), to: node) }
        case .draftWritten(let number, let failure):
            guard draft.noteWritten(draft: number, failure: failure) else { return }
            // The acknowledgement was about the log that the snapshot has replaced.
            acknowledgement = nil
            candidacy?.fetch()
            continueRepair { $0.fetch() }
        case .damaged(let reason, let reader):
            if draft.damage == nil { context.warn(log.keyspace, "\(reason). This node repairs it; check its disk") }
            draft.damage = reason
            tenure?.noteActivity()
            if reader == .runner { feed.noteUnreadable() }
            if case .peer(let node, _) = reader { tenure?.ownership.noteUnreadable(for: node) }
        case .noChunk(let offset, let node):
            context.reject("the snapshot offset \(offset), at which no chunk begins", from: node, in: log.keyspace)
        case .opened, .copied, .warning: break
        }
    }
}
