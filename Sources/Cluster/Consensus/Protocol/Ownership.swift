/// Phase 2 of W-Paxos: the owner sends its log to all voters, commits with any Q2, and releases the held replies.
///
/// Every Accept carries a round number, which the answer repeats. A Q2 that answers a round proves that no other owner
/// existed when the round began. That makes reads linearizable without leases.
import A2Base

/// The owner's view of one node that receives its log.
final class FollowerProgress {
    let node: UInt8
    /// The voter id in the node's latest answer; nil before its first. A node that has lost its folder answers with a
    /// new id.
    var voter: VoterID?
    /// `next` is the index of the next entry to send, and `matched` that of the last entry that the follower has
    /// synced.
    var next: Int
    var matched = 0
    var round = 0
    /// The commit index in the last message to this follower.
    var sentCommit = 0
    /// When the follower was last heard; nil before its first answer.
    var lastHeard: MonotonicTime?
    var isReady = false
    /// The owner does not know whether the follower has the entry before `next`, so it sends only heartbeats.
    var isProbing = false
    /// The round in which probing last began. Answers to earlier rounds say nothing about `next`.
    var probeRound = 0
    var isReadingDisk = false
    var inFlight = Fifo<(end: Int, byteCount: Int)>()
    var inFlightBytes = 0
    /// The follower is offered the first snapshot that begins at this entry or later, until it answers again.
    var promisedSnapshotIndex: Int?

    init(node: UInt8, next: Int) {
        self.node = node
        self.next = next
    }
}

final class Ownership {
    private struct HeldMessages {
        let index: Int
        let round: Int
        let messages: [AddressedMessage]

        var byteCount: Int { messages.reduce(0) { $0 + $1.bytes.count } }
    }

    let ballot: Ballot
    let barrierIndex: Int
    let since: MonotonicTime
    private var resumedAt: MonotonicTime
    private let log: VoterLog
    private let context: ProtocolContext
    private(set) var followers: [FollowerProgress] = []
    private var held: [HeldMessages] = []
    private(set) var heldBytes = 0
    private var round = 0
    private var wantsRound = true
    /// When the next round is due at the latest.
    private(set) var roundDue: MonotonicTime = .zero

    /// When the owner became idle and stopped its heartbeats; nil while it sends them. The followers' silence since
    /// then does not count towards their timeouts.
    private(set) var idleSince: MonotonicTime?

    /// A commit is announced after this long, unless the next entries do so sooner.
    private static let commitDelayMilliseconds: Int64 = 2

    init(_ log: VoterLog) {
        self.log = log
        context = log.context
        ballot = log.promised
        since = context.now
        resumedAt = context.now
        barrierIndex = log.last.index + 1
        followers = []
        invariant(log.durablePromise == ballot, "an owner's ballot is not durable")
        replicate(toLearners: [])
        log.append(LogItem(ballot: ballot, .barrier))
    }

    var isEstablished: Bool { log.commit >= barrierIndex }
    var isDrained: Bool { held.isEmpty && log.commit == log.last.index }

    func follower(_ node: UInt8) -> FollowerProgress? {
        for follower in followers where follower.node == node { return follower }
        return nil
    }

    /// The progress of a voter. Nil for this node, and for a voter whose node has not answered or answers with another
    /// voter id.
    func follower(of voter: Voter) -> FollowerProgress? {
        follower(voter.node).flatMap { $0.voter == voter.id ? $0 : nil }
    }

    func isResponsive(_ voter: Voter) -> Bool {
        if voter.id == log.id { return true }
        guard let heard = follower(of: voter)?.lastHeard, context.isLinked(voter.node) else { return false }
        return (idleSince ?? context.now) - heard < context.patienceMilliseconds(voter.node)
    }

    /// Whether heartbeats are unnecessary: each follower has the whole log, or is known to be down.
    var isSettled: Bool {
        func isCurrent(_ follower: FollowerProgress) -> Bool {
            follower.matched == log.last.index && follower.sentCommit == log.commit && follower.isReady
                && !follower.isProbing && !isSilent(follower) && context.isReachable(follower.node)
        }
        return isDrained && isQuorum(countsSelf: true, isCurrent)
            && followers.allSatisfy { isCurrent($0) || isSilent($0) && !context.isReachable($0.node) }
    }

    private func isSilent(_ follower: FollowerProgress) -> Bool {
        (follower.lastHeard ?? .distantPast) <= context.now - context.patienceMilliseconds(follower.node)
    }

    /// The node of a voter whose memory is full, if the responsive voters with room are no quorum; otherwise nil. The
    /// keyspace must then not grow, so that this voter still takes the deletions that make room.
    var indispensableFullVoter: UInt8? {
        let full = context.memory.fullPeers
        guard !full.isEmpty, !log.configuration.isCommitQuorum({ isResponsive($0) && !full.contains($0.node) }) else {
            return nil
        }
        return log.configuration.voters.first { full.contains($0.node) }?.node
    }

    /// Call when the state has shrunk. A follower that is silent for lack of memory cannot reach the deletions through
    /// the log, because the entries before them add data. A new snapshot lets it skip those.
    func promiseSnapshotToSilentFollowers() {
        for follower in followers where isSilent(follower) && context.isReachable(follower.node) {
            follower.promisedSnapshotIndex = log.last.index
        }
    }

    var owesSnapshot: Bool { followers.contains { ($0.promisedSnapshotIndex ?? 0) > log.outline.snapshotIndex } }

    func suspendHeartbeats() {
        idleSince = context.now
        roundDue = .distantFuture
    }

    /// Ends the idle period. Returns how many milliseconds the heartbeats were suspended; 0 if they were not.
    func resumeHeartbeats() -> Int64 {
        guard let since = idleSince.take() else { return 0 }
        roundDue = context.now
        for follower in followers where context.isReachable(follower.node) {
            follower.lastHeard = follower.lastHeard.map { min($0, since) + (context.now - since) }
        }
        resumedAt = context.now
        return context.now - since
    }

    var hasLostQuorum: Bool {
        let oldest = context.now - context.settings.quorumLossMilliseconds
        return resumedAt < oldest && !isQuorum(countsSelf: true) { ($0.lastHeard ?? .distantPast) >= oldest }
    }

    /// Sets the nodes that receive the log: the other voters and `learners`.
    func replicate(toLearners learners: [UInt8]) {
        let nodes = (log.configuration.voters.map(\.node) + learners).filter { $0 != context.node }
        followers.removeAll { !nodes.contains($0.node) }
        for node in nodes where follower(node) == nil {
            followers.append(FollowerProgress(node: node, next: log.last.index + 1))
        }
    }

    #if DEBUG
        func checkInvariants() {
            invariant(ballot == log.promised, "an owner has promised another ballot")
            invariant(log.last.ballot == ballot && log.last.index >= barrierIndex, "an owner's log was replaced")
            invariant((held.last?.index ?? 0) <= log.last.index, "a reply waits for an entry beyond the log")
            for follower in followers {
                invariant(follower.node != context.node, "an owner follows itself")
                invariant(
                    max(follower.matched, follower.next - 1) <= log.last.index && follower.round <= round,
                    "a follower is ahead of its owner")
                invariant(
                    follower.inFlight.isEmpty == (follower.inFlightBytes == 0), "a follower's window is miscounted")
            }
        }
    #endif

    // MARK: Proposals

    /// Holds a batch's messages until the log is committed through `index` and, with `needsRound`, a quorum has
    /// answered a later round.
    func hold(_ proposal: Proposal, through index: Int) {
        let faults = context.faults
        // The current round may have been answered before another owner was elected, and before this batch ran. Only
        // the next one proves that the batch has read the latest state.
        var awaited = proposal.needsRound && !faults.contains(.repliesWithoutRound) ? round + 1 : 0
        if faults.contains(.countsEarlierRound) { awaited = min(awaited, round) }
        wantsRound = wantsRound || proposal.needsRound
        var messages = proposal.replies
        if faults.contains(.noticesBeforeCommit) {
            proposal.notices.forEach(context.deliver)
        } else {
            messages += proposal.notices
        }
        held.append(
            HeldMessages(index: faults.contains(.repliesBeforeCommit) ? 0 : index, round: awaited, messages: messages))
        heldBytes += held[held.count - 1].byteCount
    }

    /// Runs once at the end of a turn, so that one message to each follower covers all the turn's proposals.
    func flush() {
        advanceCommit()
        let isHeartbeat = context.now >= roundDue
        let isRound = isHeartbeat || wantsRound
        if isRound {
            round += 1
            wantsRound = false
            roundDue = context.now + context.settings.heartbeatMilliseconds
        }
        for follower in followers where context.isLinked(follower.node) {
            let hasSent = stream(to: follower)
            if isRound, !hasSent, isHeartbeat || !follower.isProbing { send([], to: follower) }
        }
        release()
    }

    /// Sends a heartbeat to each follower that is being probed, because continuous rounds postpone the regular
    /// heartbeat. Also repeats the offers of promised snapshots.
    func tick() {
        for follower in followers {
            if let index = follower.promisedSnapshotIndex, index <= log.outline.snapshotIndex {
                probe("a silent follower is offered a smaller snapshot")
                offerSnapshot(to: follower)
            }
            if follower.isProbing { send([], to: follower) }
        }
    }

    private func isQuorum(countsSelf: Bool, _ counts: (FollowerProgress) -> Bool) -> Bool {
        let countsSilent = context.faults.contains(.quorumsFromHealth)
        return log.configuration.isCommitQuorum { voter in
            if voter.id == log.id { return countsSelf }
            return follower(of: voter).map(counts) == true || countsSilent && !isResponsive(voter)
        }
    }

    private func advanceCommit() {
        guard log.commit < log.last.index else { return }
        // The owner sends entries before its own sync, so its copy counts only as far as it is durable.
        let own = context.faults.contains(.acknowledgementBeforeSync) ? log.last.index : log.durableIndex
        // Entries before this ballot's barrier are committed only together with it: an older ballot's entry may still
        // be replaced, however many copies it has.
        var best = max(log.commit, context.faults.contains(.commitsBeforeBarrier) ? 0 : barrierIndex - 1)
        func consider(_ index: Int) {
            guard index > best, isQuorum(countsSelf: own >= index, { $0.matched >= index }) else { return }
            invariant(index >= barrierIndex, "an entry of an earlier ballot is committed by counting its copies")
            best = index
            log.commit(through: index)
            guard !followers.isEmpty else { return }
            roundDue = min(roundDue, context.now + Self.commitDelayMilliseconds)
        }
        consider(own)
        for follower in followers { consider(follower.matched) }
    }

    private func release() {
        guard !held.isEmpty else { return }
        var answered = 0
        func consider(_ round: Int) {
            if round > answered, isQuorum(countsSelf: true, { $0.round >= round }) { answered = round }
        }
        consider(round)
        for follower in followers { consider(follower.round) }
        let commit = log.commit
        for batch in held where batch.index <= commit && batch.round <= answered {
            heldBytes -= batch.byteCount
            for message in batch.messages {
                announceCommit(of: batch.index, to: message.node)
                context.deliver(message)
            }
        }
        held.removeAll { $0.index <= commit && $0.round <= answered }
    }

    /// Sends the commit index to a voter before the replies to that voter's clients. If this node then fails, the voter
    /// can still answer their LOCAL reads, which must not be older than the reply.
    private func announceCommit(of index: Int, to node: UInt8) {
        guard let follower = follower(node), follower.sentCommit < index, !follower.isProbing else { return }
        send([], to: follower, round: Accept.unansweredRound)
    }

    // MARK: Sending

    /// Sends new entries while the follower's window has room. Returns whether it sent any.
    private func stream(to follower: FollowerProgress) -> Bool {
        var hasSent = false
        while !follower.isProbing, !follower.isReadingDisk, follower.next <= log.last.index,
            follower.inFlightBytes < context.settings.windowBytes
        {
            guard follower.next >= log.outline.firstAvailable else {
                probe("a snapshot overtakes a follower's stream")
                startProbing(follower, after: log.outline.snapshotIndex)
                break
            }
            let items = log.items(from: follower.next, through: log.last.index, for: .peer(follower.node, ballot))
            follower.isReadingDisk = items == nil
            guard let items else { break }
            send(items, to: follower)
            hasSent = true
        }
        return hasSent
    }

    private func send(_ items: [LogItem], to follower: FollowerProgress, round: Int? = nil) {
        guard let previous = log.outline.position(at: follower.next - 1) else { return }
        let round = round ?? self.round
        follower.sentCommit = log.commit
        log.send(
            .accept(Accept(ballot: ballot, previous: previous, items: items, commit: log.commit, round: round)),
            to: follower.node)
        guard !items.isEmpty else { return }
        let byteCount = items.reduce(0) { $0 + $1.byteCount }
        follower.next += items.count
        follower.inFlight.append((follower.next - 1, byteCount))
        follower.inFlightBytes += byteCount
    }

    func noteRead(_ items: [LogItem], first: Int, for node: UInt8) {
        guard let follower = follower(node) else { return }
        follower.isReadingDisk = false
        probe("an owner reads old entries for a follower")
        if follower.next == first, !follower.isProbing { send(items, to: follower) }
    }

    /// Call when the entries for a follower cannot be read from the disk. Each heartbeat tries again, until a new
    /// snapshot has replaced the damaged entries.
    func noteUnreadable(for node: UInt8) {
        guard let follower = follower(node), exchange(&follower.isReadingDisk, with: false) else { return }
        startProbing(follower, after: follower.next - 1)
    }

    /// Stops streaming until the follower confirms that its log matches the owner's up to `index`.
    private func startProbing(_ follower: FollowerProgress, after index: Int) {
        round += 1
        follower.next = index + 1
        follower.isProbing = true
        follower.probeRound = round
        follower.inFlight = Fifo()
        follower.inFlightBytes = 0
    }

    func linkOpened(_ node: UInt8) {
        guard let follower = follower(node) else { return }
        startProbing(follower, after: log.last.index)
        send([], to: follower)
    }

    // MARK: Answers

    /// Why an answer under this ballot is impossible; nil if it is possible. An owner's log and its round number only
    /// grow, so a late answer is never rejected.
    func contradiction(in answer: Accepted) -> String? {
        if answer.round > round { return "an answer to round \(answer.round), while the latest is \(round)" }
        return answer.end > log.last.index ? "an answer for entry \(answer.end) of a log of \(log.last.index)" : nil
    }

    func take(_ answer: Accepted, from node: UInt8) {
        guard let follower = follower(node) else { return }
        // A node with another voter id has lost its folder, and with it the entries that it had acknowledged.
        if follower.voter != answer.voter {
            if follower.voter != nil { probe("a follower answers as another voter") }
            follower.voter = answer.voter
            follower.matched = 0
            follower.round = 0
        }
        follower.lastHeard = context.now
        follower.isReady = answer.isReady
        follower.promisedSnapshotIndex = nil
        follower.round = max(follower.round, answer.round)
        let isCurrent = answer.round >= follower.probeRound
        let end = answer.end
        guard answer.fits else { return isCurrent ? rewind(follower, to: end) : () }
        follower.matched = max(follower.matched, end)
        follower.next = max(follower.next, follower.matched + 1)
        if isCurrent { follower.isProbing = false }
        while let oldest = follower.inFlight.first, oldest.end <= end {
            follower.inFlightBytes -= oldest.byteCount
            follower.inFlight.removeFirst()
        }
    }

    private func rewind(_ follower: FollowerProgress, to index: Int) {
        // Damage can shorten a follower's log.
        follower.matched = min(follower.matched, index)
        guard index + 1 < log.outline.firstAvailable, log.outline.snapshot != nil else {
            startProbing(follower, after: index)
            return send([], to: follower)
        }
        // The follower rejects heartbeats until it has the snapshot, so each rejection repeats the offer.
        probe("an owner offers its snapshot")
        offerSnapshot(to: follower)
    }

    private func offerSnapshot(to follower: FollowerProgress) {
        guard let mark = log.outline.snapshot else { return }
        startProbing(follower, after: mark.first.index)
        log.send(.snapshotOffer(ballot, mark), to: follower.node)
    }

    /// Whether a live follower is copying the snapshot or old entries, which a new snapshot would delete.
    var isFeedingFromDisk: Bool {
        followers.contains { follower in
            guard let heard = follower.lastHeard, context.isRecent(heard, from: follower.node) else {
                return false
            }
            return follower.next < log.outline.cacheStart
        }
    }
}
