/// W-Paxos for all strong keyspaces of one node: a state machine without sockets, files, clocks or threads.
///
/// The driver (the voting thread, or the simulator) works in turns: `begin`, any number of inputs, then `finish`, which
/// returns the messages, disk requests and events for the driver to deliver. Everything that happens in one turn shares
/// its messages and its disk write.
import A2Base

public final class ConsensusNode {
    /// A keyspace whose folder the disk is opening.
    private struct Opening {
        var first: Configuration?
        var answersPrepare = false
        var route = VoterRoute()
        /// The number of requests to open the folder that the disk has not answered. Only the last answer is used.
        var requestCount = 0
    }

    private let context: ProtocolContext
    /// Ascending by keyspace.
    private var participants: [Participant] = []
    private var participantsByID: [KeyspaceID: Participant] = [:]
    /// The participants that a turn processes. The others are resting: they wait for input, and cost a turn nothing.
    private var active: [Participant] = []
    private var reachableNodes: [UInt8] = []
    private var unixMilliseconds: Int64 = 0
    private var tickCount = 0
    private var balanceDue = MonotonicTime.distantPast
    private var openings: [KeyspaceID: Opening] = [:]
    private var labels: [KeyspaceID: [UInt8]] = [:]
    /// The openings that wait while the right to vote is withheld.
    private var heldOpenings: [KeyspaceID] = []
    /// The folders that were opened or created under the current `VotingRight`. The right is applied to each folder
    /// only once.
    private var ownFolders: Set<KeyspaceID> = []
    private var recoveries: [KeyspaceID: RecoveryOutcome] = [:]
    private var tickDue = MonotonicTime.distantPast
    private var pingDue = MonotonicTime.distantPast
    /// By node, when `noteProgress` last reached the participants.
    private var lastProgress: [UInt8: MonotonicTime] = [:]

    private static let roundTripMillisecondsMax: Int64 = 1250

    /// `isDurable` is false for a node whose disk is in memory.
    public init(
        node: UInt8, region: String, isDurable: Bool, settings: ConsensusSettings = ConsensusSettings(),
        random: SeededRandom
    ) {
        context = ProtocolContext(node: node, region: region, isDurable: isDurable, settings: settings, random: random)
    }

    public var statuses: [KeyspaceStatus] { participants.map { $0.restingStatus ?? $0.status } }

    /// Whether a keyspace would lose a voter or its owner if this node left the cluster.
    public var holdsVotes: Bool {
        openings.values.contains { $0.first != nil } || participants.contains(where: \.holdsVote)
    }

    /// After `retire`: whether every keyspace that another voter can take over has been handed over.
    public var hasRetired: Bool { participants.allSatisfy(\.hasRetired) }

    private func participant(_ keyspace: KeyspaceID) -> Participant? {
        guard let participant = participantsByID[keyspace] else { return nil }
        wake(participant)
        return participant
    }

    private func wake(_ participant: Participant) {
        participant.needsFlush = true
        guard participant.restingStatus != nil else { return }
        participant.restingStatus = nil
        active.append(participant)
    }

    private func noteClusterChange() {
        for participant in participants {
            wake(participant)
            participant.noteClusterChange()
        }
    }

    // MARK: Turns

    /// Starts a turn at the given time, which is not negative.
    public func begin(now: MonotonicTime, unixMilliseconds: Int64 = 0) {
        context.now = now
        self.unixMilliseconds = max(unixMilliseconds, 0)
    }

    /// Sets the time by which entries are aged. Call after reading the input, or an entry would look older than it is.
    public func noteArrival(at time: RawTime) { context.raw = time }

    /// Whether promises and hand-overs have the age of the last entry, which a node of 0.12 cannot read.
    public var reportsEntryAge: Bool {
        get { context.reportsEntryAge }
        set { context.reportsEntryAge = newValue }
    }

    /// Sets the election timeout. An owner without a quorum steps down after five such timeouts. Call within a turn.
    public func setElectionTimeout(milliseconds: Int64) {
        guard milliseconds != context.settings.electionMilliseconds else { return }
        context.settings.electionMilliseconds = milliseconds
        context.settings.quorumLossMilliseconds = 5 * milliseconds
        for participant in participants where !participant.log.isOnlyVoter { participant.postponeElection() }
    }

    /// Returns the turn's effects, and the time at which the next turn is due without any input.
    public func finish() -> (output: ConsensusOutput, deadline: MonotonicTime) {
        let now = context.now
        for (node, _) in context.output.rejections {
            if let link = context.links[Int(node)] { context.output.abandonedLinks.append(link.end) }
            linkClosed(node)
        }
        if now >= pingDue {
            pingDue = now + context.settings.reportMilliseconds
            for node in context.linkedNodes { context.send(.ping(sentMilliseconds: now.milliseconds), to: node) }
        }
        let isTick = now >= tickDue
        if isTick { tick() }
        var deadline = tickDue
        active.removeAll { participant in
            if isTick || participant.needsFlush || now >= participant.deadline {
                participant.flush()
                #if DEBUG
                    if Invariants.isObserved { participant.checkInvariants() }
                #endif
                if participant.mayRest {
                    participant.restingStatus = participant.status
                    return true
                }
            }
            deadline = min(deadline, participant.deadline)
            return false
        }
        return (exchange(&context.output, with: ConsensusOutput()), deadline)
    }

    private func tick() {
        let settings = context.settings
        tickDue = context.now + settings.heartbeatMilliseconds
        let reachable = context.linkedNodes.filter(context.isReachable)
        if exchange(&reachableNodes, with: reachable) != reachable { noteClusterChange() }
        if context.now >= balanceDue { balance() }
        // The keyspaces share their links, so one that is catching up can delay even the first report of another.
        let catchUpDeadline = active.compactMap(\.catchUpDeadline).max()
        for participant in active where participant.catchUpDeadline != nil {
            participant.catchUpDeadline = catchUpDeadline
        }
        // Each tick wakes a share of the resting keyspaces, so that each of them ticks once per idle interval.
        let period = Int(settings.idleTickMilliseconds / settings.heartbeatMilliseconds)
        tickCount += 1
        for participant in participants where participant.log.keyspace.rawValue % UInt64(period) == tickCount % period {
            wake(participant)
        }
        for participant in active {
            if participant.hasObsoleteCopy {
                discardCopy(participant)
            } else if participant.feed.phase == .unreadable, !participant.draft.awaitsChunk {
                probe("a voter opens its damaged folder again")
                participant.stepDown(because: "its files are damaged")
                participant.log.flush()
                reopen(participant)
            } else {
                participant.tick()
                if participant.repair?.isExhausted == true, let recovery = participant.recovery.take() {
                    recover(participant, as: recovery.keyspace, isTrial: recovery.isTrial)
                }
            }
        }
    }

    /// Rebalances the votes and ownership of a few of the keyspaces that this node owns. The interval is random, so
    /// that two owners rarely act on the same load figures.
    private func balance() {
        let interval = context.settings.trafficWindowMilliseconds
        balanceDue = context.now + interval / 2 + Int64(context.random.below(Int(interval)))
        context.load = KeyspaceLoad()
        for each in participants { context.load.add(each.view.configuration, owner: each.view.latest?.node) }
        guard openings.isEmpty, !context.isRetiring,
            !participants.contains(where: { $0.tenure?.changes.isBalancing == true })
        else { return }
        var allowance = 2 + participants.count / 16
        for participant in participants where allowance > 0 && participant.tenure?.balance() == true {
            allowance -= 1
            wake(participant)
            participant.tenure?.noteActivity()
        }
    }

    // MARK: The node

    public func take(_ input: ConsensusInput) {
        switch input {
        case .runner(let keyspace, let report): participant(keyspace)?.take(report)
        case .send(let message): context.deliver(message)
        case .prepare(let keyspace):
            if let participant = participant(keyspace) {
                return context.output.events.append(.prepared(keyspace, context.applicant(participant.log.id)))
            }
            open(keyspace) { $0.answersPrepare = true }
        case .open(let keyspace, let first, let label):
            guard participant(keyspace) == nil, openings[keyspace]?.first == nil else { return }
            labels[keyspace] = label
            open(keyspace) { $0.first = first }
        case .drop(let keyspace, let keepsFolder):
            if let participant = participant(keyspace) {
                close(participant)
                var route = VoterRoute()
                route.epoch = participant.view.route.epoch + 1
                context.output.events.append(.route(keyspace, route))
            }
            openings[keyspace] = nil
            labels[keyspace] = nil
            heldOpenings.removeAll { $0 == keyspace }
            ownFolders.remove(keyspace)
            context.output.diskRequests.append(
                DiskRequest(keyspace, keepsFolder && context.isDurable ? .setAside : .remove))
        case .recover(let old, let new, let isTrial):
            guard let participant = participant(old) else { return refuseRecovery(as: new) }
            participant.recovery = (new, isTrial)
            participant.repair = participant.repair ?? PeerRepair(participant.log, salvaged: [])
            if case .probing = participant.role { participant.role = .follower }
            tickDue = context.now
        case .change(let keyspace, let change, let ticket):
            guard let participant = participant(keyspace) else {
                let failure = "TRYAGAIN this node has not opened the keyspace yet"
                return context.output.events.append(.changed(ticket: ticket, failure: failure))
            }
            participant.view.add(change, ticket: ticket)
            participant.reviewChanges()
        case .members(let members): if exchange(&context.members, with: members) != members { noteClusterChange() }
        case .memory(let memory): if exchange(&context.memory, with: memory) != memory { noteClusterChange() }
        case .votingRight(let right): adopt(right)
        case .retire:
            context.isRetiring = true
            noteClusterChange()
            tickDue = context.now
        }
    }

    private func open(_ keyspace: KeyspaceID, _ change: (inout Opening) -> Void) {
        change(&openings[keyspace, default: Opening()])
        openings[keyspace]?.requestCount += 1
        if context.votingRight == .withheld { heldOpenings.append(keyspace) } else { requestOpening(keyspace) }
    }

    private func requestOpening(_ keyspace: KeyspaceID) {
        let right = ownFolders.insert(keyspace).inserted ? context.votingRight : .granted
        context.output.diskRequests.append(
            DiskRequest(keyspace, .open(newVoter: context.newVoterID(), label: labels[keyspace], right: right)))
    }

    private func adopt(_ right: VotingRight) {
        guard exchange(&context.votingRight, with: right) != right else { return }
        ownFolders = []
        let held = exchange(&heldOpenings, with: [])
        // Repeat the pending openings, because the disk may be answering them under the former voting right.
        for keyspace in openings.keys.sorted() where !held.contains(keyspace) { open(keyspace) { _ in } }
        for keyspace in held { requestOpening(keyspace) }
        for participant in participants {
            probe("a voter closes its folder because its right has changed")
            participant.stepDown(because: "its data directory is a copy, or was rolled back")
            participant.log.flush()
            reopen(participant)
        }
    }

    private func close(_ participant: Participant) {
        participants.removeAll { $0 === participant }
        active.removeAll { $0 === participant }
        participantsByID[participant.log.keyspace] = nil
        if let recovery = participant.recovery { refuseRecovery(as: recovery.keyspace) }
        participant.view.failAll("ERR the keyspace has been dropped")
        if participant.feed.phase != .absent { participant.feed.order(.close) }
    }

    /// Deletes this node's obsolete copy. The node continues under a new voter id, because configurations in outdated
    /// logs still name the old id.
    private func discardCopy(_ participant: Participant) {
        probe("a former voter deletes its copy")
        participant.log.request(.remove)
        reopen(participant)
        context.notice(participant.log.keyspace, "this node is no longer a voter, and has deleted its copy")
    }

    private func reopen(_ participant: Participant) {
        close(participant)
        open(participant.log.keyspace) {
            $0.first = participant.log.firstConfiguration
            $0.route = participant.view.route
        }
    }

    private func refuseRecovery(as new: KeyspaceID, damage: String? = nil) {
        context.output.events.append(.recovered(new, .failed(damage: damage)))
    }

    private func recover(_ participant: Participant, as new: KeyspaceID, isTrial: Bool) {
        let log = participant.log
        // A snapshot from another node is not a consistent state until the entries up to its last index have arrived.
        guard log.last.index > 0 || log.restoredBytes != nil, log.last.index >= (log.outline.snapshot?.lastIndex ?? 0)
        else { return refuseRecovery(as: new, damage: participant.loss) }
        let account = participant.recoveryAccount
        if isTrial { return context.output.events.append(.recovered(new, .trial(account))) }
        let voter = context.applicant(context.newVoterID()).voter
        let configuration = Configuration(
            VoterSet(zones: [[voter]], zoneFailures: 0), scope: log.configuration.scope, founder: voter.node)
        let ballot = Ballot(counter: log.promised.number + 1, voter: voter.id)
        let index = log.last.index + 1
        var changes: [LogChange] = [.promise(ballot)]
        if index == 1, let byteCount = log.restoredBytes {
            probe("a keyspace is recovered from a backup")
            let first = LogPosition(index: index, ballot: ballot)
            let mark = SnapshotMark(first: first, lastIndex: index, configuration: configuration, byteCount: byteCount)
            changes.append(.snapshot(mark, keepsLog: false))
        } else {
            changes += [.entry(LogItem(ballot: ballot, .configuration(configuration)), index: index), .commit(index)]
        }
        probe("a keyspace is recovered from one copy")
        recoveries[new] = .done(first: configuration, account)
        ownFolders.insert(new)
        log.request(.copy(to: new, newVoter: voter.id, changes: changes))
    }

    // MARK: The disk

    public func take(_ reply: DiskReply) {
        let keyspace = reply.keyspace
        switch reply.outcome {
        case .opened(let stored): noteOpened(keyspace, stored)
        case .copied(let new, let failure):
            guard let outcome = recoveries.removeValue(forKey: new) else { break }
            context.output.events.append(.recovered(new, failure == nil ? outcome : .failed(damage: failure)))
        case .warning(let text): context.warn(keyspace, text)
        case .full(let reason): context.warn(keyspace, "\(reason). This node does not vote until the disk has room")
        default: break
        }
        participant(keyspace)?.take(reply.outcome)
    }

    private func noteOpened(_ keyspace: KeyspaceID, _ stored: StoredVoter) {
        openings[keyspace]?.requestCount -= 1
        guard let opening = openings[keyspace], opening.requestCount == 0 else { return }
        openings[keyspace] = nil
        if opening.answersPrepare { context.output.events.append(.prepared(keyspace, context.applicant(stored.id))) }
        guard let first = opening.first else { return }
        let participant = Participant(
            VoterLog(keyspace, stored, first: first, context), salvaged: stored.salvaged, route: opening.route)
        participantsByID[keyspace] = participant
        active.append(participant)
        participants.insert(
            participant, at: participants.firstIndex { $0.log.keyspace > keyspace } ?? participants.count)
        // Announce the route even if it is empty: a recovery waits for the first route, and a keyspace whose voters are
        // all lost would otherwise never get one.
        context.output.events.append(.route(keyspace, participant.view.route))
    }

    // MARK: Links

    /// Registers a new direct link, which replaces any earlier link with the same node.
    public func linkOpened(_ end: LinkEnd) {
        precondition(end.node != context.node, "a link of a node with itself")
        linkClosed(end.node)
        context.links[Int(end.node)] = ProtocolContext.Link(end: end, lastHeard: context.now)
        context.linkedNodes = (context.linkedNodes + [end.node]).sorted()
        context.send(.ping(sentMilliseconds: context.now.milliseconds), to: end.node)
        for participant in participants {
            wake(participant)
            participant.linkOpened(end.node)
        }
    }

    public func linkClosed(_ node: UInt8) {
        guard let link = context.links[Int(node)].take() else { return }
        context.linkedNodes.removeAll { $0 == node }
        context.output.messages.removeAll { $0.node == node }
        context.output.events.append(.linkClosed(link.end))
        noteClusterChange()
        for participant in participants { participant.view.updateRoute(participant.feed) }
    }

    public func receive(_ message: DirectMessage, from node: UInt8) {
        guard let link = context.links[Int(node)] else { return }
        context.links[Int(node)]?.lastHeard = context.now
        switch message {
        case .voting(let keyspace, let message): participant(keyspace)?.receive(message, from: node)
        case .addressed(let bytes): context.output.events.append(.received(bytes, from: link.end))
        case .ping(let sent): context.send(.pong(sentMilliseconds: sent, unixMilliseconds: unixMilliseconds), to: node)
        case .pong(let sentMilliseconds, _):
            let sent = MonotonicTime(milliseconds: sentMilliseconds)
            context.links[Int(node)]?.confirmedAt = min(sent, context.now)
            // A pause of either process must not count as distance: the estimate falls at once, and rises slowly.
            let sample = min(max(context.now - sent, 0), Self.roundTripMillisecondsMax)
            let estimate = link.roundTripMilliseconds.map { min(sample, $0 + (sample - $0 + 7) / 8) }
            context.links[Int(node)]?.roundTripMilliseconds = estimate ?? sample
        }
    }

    /// Call when part of a message has arrived from `node`, so that a large message does not count as silence.
    public func noteProgress(from node: UInt8) {
        guard context.isLinked(node) else { return }
        context.links[Int(node)]?.lastHeard = context.now
        if let last = lastProgress[node], context.now - last < context.settings.heartbeatMilliseconds { return }
        lastProgress[node] = context.now
        for participant in active {
            participant.noteProgress(from: node)
            participant.needsFlush = true
        }
    }

    #if DEBUG
        public func leaveOut(_ rules: ConsensusFaults) { context.faults = rules }

    #endif

    /// Starts an election without a pre-vote. Any voter may do so at any time without harm to safety.
    public func steal(_ keyspace: KeyspaceID) {
        guard let participant = participant(keyspace), participant.log.isVoter, participant.repair == nil else {
            return
        }
        participant.stand(above: .zero)
    }

    /// The log of a keyspace, for the simulator's checks.
    public func inspect(_ keyspace: KeyspaceID) -> LogInspection? {
        participantsByID[keyspace].map { LogInspection(participant: $0) }
    }
}

/// A read-only view of one voter's log.
public struct LogInspection {
    fileprivate let participant: Participant

    public var voter: VoterID { participant.log.id }
    public var promised: Ballot { participant.log.promised }
    public var commit: Int { participant.log.commit }
    public var last: LogPosition { participant.log.last }
    public var configuration: Configuration { participant.log.configuration }
    public var isOwner: Bool { participant.tenure != nil }

    /// The position of the entry at `index`. Nil if the index is before the snapshot or beyond the end of the log.
    public func position(at index: Int) -> LogPosition? { participant.log.outline.position(at: index) }
}
