/// W-Paxos for all strong keyspaces of one node: a state machine without sockets, files, clocks or threads.
///
/// The driver (the voting thread, or the simulator) works in turns: `begin`, any number of inputs, then `finish`, whose
/// output it carries out. Everything that happens in one turn shares its messages and its disk write.
import A2Base

public final class ConsensusNode {
    /// A keyspace whose folder the disk is opening.
    private struct Opening {
        var first: Configuration?
        var answersPrepare = false
        var route = VoterRoute()
        /// Only the last of the requested openings counts.
        var requestCount = 0
    }

    private let context: ProtocolContext
    /// Ascending by keyspace.
    private var participants: [Participant] = []
    private var openings: [KeyspaceID: Opening] = [:]
    private var labels: [KeyspaceID: [UInt8]] = [:]
    private var recoveries: [KeyspaceID: Configuration] = [:]
    private var tickDueMilliseconds = Int64.min
    private var pingDueMilliseconds = Int64.min
    /// By node, when `noteProgress` last reached the participants.
    private var progressMilliseconds: [UInt8: Int64] = [:]

    private static let roundTripMillisecondsMax: Int64 = 1250

    /// `isDurable` is false for a node whose disk is in memory.
    public init(
        node: UInt8, region: String, isDurable: Bool, settings: ConsensusSettings = ConsensusSettings(),
        random: SeededRandom
    ) {
        context = ProtocolContext(node: node, region: region, isDurable: isDurable, settings: settings, random: random)
    }

    public var statuses: [KeyspaceStatus] { participants.map(\.status) }

    /// Whether a keyspace would lose a voter or its owner if this node left the cluster.
    public var holdsVotes: Bool {
        openings.values.contains { $0.first != nil } || participants.contains(where: \.holdsVote)
    }

    /// After `retire`: whether every keyspace that another voter can take over has been handed over.
    public var hasRetired: Bool {
        participants.allSatisfy { $0.tenure.map { !$0.handOver.isActive && $0.handOver.successors.isEmpty } ?? true }
    }

    private func participant(_ keyspace: KeyspaceID) -> Participant? {
        for participant in participants where participant.log.keyspace == keyspace {
            participant.needsFlush = true
            return participant
        }
        return nil
    }

    // MARK: Turns

    /// `nowMilliseconds` is monotonic and not negative.
    public func begin(nowMilliseconds: Int64) { context.now = nowMilliseconds }

    /// An owner waits five times as long for a quorum before it steps down. Call within a turn.
    public func setElectionTimeout(milliseconds: Int64) {
        guard milliseconds != context.settings.electionMilliseconds else { return }
        context.settings.electionMilliseconds = milliseconds
        context.settings.quorumLossMilliseconds = 5 * milliseconds
        for participant in participants where !participant.log.isOnlyVoter { participant.postponeElection() }
    }

    /// The log's time never runs backwards, so a node whose clock is ahead must not own a keyspace. It still votes.
    public func setClockAhead(_ isAhead: Bool) { context.isClockAhead = isAhead }

    /// Returns the turn's effects, and the time at which the next turn is due without any input.
    public func finish() -> (output: ConsensusOutput, deadlineMilliseconds: Int64) {
        let now = context.now
        for (node, _) in context.output.rejections {
            if let link = context.links[Int(node)] { context.output.abandonedLinks.append(link.end) }
            linkClosed(node)
        }
        if now >= pingDueMilliseconds {
            pingDueMilliseconds = now + context.settings.reportMilliseconds
            for node in context.linkedNodes { context.send(.ping(sentMilliseconds: now), to: node) }
        }
        let isTick = now >= tickDueMilliseconds
        if isTick {
            tickDueMilliseconds = now + context.settings.heartbeatMilliseconds
            for participant in participants where participant.hasObsoleteCopy { discardCopy(participant) }
        }
        var deadline = tickDueMilliseconds
        for participant in participants {
            if isTick { participant.tick() }
            if isTick || participant.needsFlush || now >= participant.deadlineMilliseconds { participant.flush() }
            deadline = min(deadline, participant.deadlineMilliseconds)
        }
        #if DEBUG
            if Invariants.isObserved { for participant in participants { participant.checkInvariants() } }
        #endif
        return (exchange(&context.output, with: ConsensusOutput()), deadline)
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
            context.output.diskRequests.append(
                DiskRequest(keyspace, keepsFolder && context.isDurable ? .setAside : .remove))
        case .recover(let old, let new): recover(old, as: new)
        case .change(let keyspace, let change, let ticket):
            guard let participant = participant(keyspace) else {
                let failure = "TRYAGAIN this node has not opened the keyspace yet"
                return context.output.events.append(.changed(ticket: ticket, failure: failure))
            }
            participant.view.add(change, ticket: ticket)
            participant.reviewChanges()
        case .members(let members): context.members = members
        case .retire:
            context.isRetiring = true
            tickDueMilliseconds = context.now
        }
    }

    private func open(_ keyspace: KeyspaceID, _ change: (inout Opening) -> Void) {
        change(&openings[keyspace, default: Opening()])
        openings[keyspace]?.requestCount += 1
        context.output.diskRequests.append(
            DiskRequest(keyspace, .open(newVoter: context.newVoterID(), label: labels[keyspace])))
    }

    private func close(_ participant: Participant) {
        participants.removeAll { $0 === participant }
        participant.view.failAll("ERR the keyspace has been dropped")
        if participant.feed.phase != .absent { participant.feed.order(.close) }
    }

    /// The node continues as another voter, because configurations in outdated logs still name the old id.
    private func discardCopy(_ participant: Participant) {
        probe("a former voter deletes its copy")
        let log = participant.log
        close(participant)
        log.request(.remove)
        open(log.keyspace) {
            $0.first = log.firstConfiguration
            $0.route = participant.view.route
        }
        context.notice(log.keyspace, "this node is no longer a voter, and has deleted its copy")
    }

    private func recover(_ old: KeyspaceID, as new: KeyspaceID) {
        // A snapshot from another node is no state until the entries that complete it have arrived.
        guard let log = participant(old)?.log, log.last.index > 0 || log.restoredBytes != nil,
            log.last.index >= log.outline.snapshot?.lastIndex ?? 0
        else { return context.output.events.append(.recovered(new, nil)) }
        let voter = context.applicant(context.newVoterID()).voter
        let configuration = Configuration(
            VoterSet(zones: [[voter]], zoneFailures: 0), scope: log.configuration.scope, founder: voter.node)
        let ballot = Ballot(counter: log.promised.counter + 1, voter: voter.id)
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
        recoveries[new] = configuration
        log.request(.copy(to: new, newVoter: voter.id, changes: changes))
    }

    // MARK: The disk

    public func take(_ reply: DiskReply) {
        let keyspace = reply.keyspace
        switch reply.outcome {
        case .opened(let stored): noteOpened(keyspace, stored)
        case .copied(let new): context.output.events.append(.recovered(new, recoveries.removeValue(forKey: new)))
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
        let participant = Participant(VoterLog(keyspace, stored, first: first, context), route: opening.route)
        participants.insert(
            participant, at: participants.firstIndex { $0.log.keyspace > keyspace } ?? participants.count)
        // A recovery waits for the first route, and a keyspace whose voters are all lost would never get one.
        context.output.events.append(.route(keyspace, participant.view.route))
    }

    // MARK: Links

    /// A direct link, which replaces an earlier link with the same node.
    public func linkOpened(_ end: LinkEnd) {
        precondition(end.node != context.node, "a link of a node with itself")
        linkClosed(end.node)
        context.links[Int(end.node)] = ProtocolContext.Link(end: end, heardMilliseconds: context.now)
        context.linkedNodes = (context.linkedNodes + [end.node]).sorted()
        context.send(.ping(sentMilliseconds: context.now), to: end.node)
        for participant in participants { participant.linkOpened(end.node) }
    }

    public func linkClosed(_ node: UInt8) {
        guard let link = context.links[Int(node)].take() else { return }
        context.linkedNodes.removeAll { $0 == node }
        context.output.messages.removeAll { $0.node == node }
        context.output.events.append(.linkClosed(link.end))
        for participant in participants { participant.view.updateRoute(allowsReads: participant.feed.allowsReads) }
    }

    public func receive(_ message: DirectMessage, from node: UInt8) {
        guard let link = context.links[Int(node)] else { return }
        context.links[Int(node)]?.heardMilliseconds = context.now
        switch message {
        case .voting(let keyspace, let message): participant(keyspace)?.receive(message, from: node)
        case .addressed(let bytes): context.output.events.append(.received(bytes, from: link.end))
        case .ping(let sent): context.send(.pong(sentMilliseconds: sent), to: node)
        case .pong(let sent):
            // A pause of either process must not count as distance: the estimate falls at once, and rises slowly.
            let sample = min(max(context.now - sent, 0), Self.roundTripMillisecondsMax)
            let estimate = link.roundTripMilliseconds.map { min(sample, $0 + (sample - $0 + 7) / 8) }
            context.links[Int(node)]?.roundTripMilliseconds = estimate ?? sample
        }
    }

    /// Bytes have arrived from `node` that do not complete a message yet.
    public func noteProgress(from node: UInt8) {
        guard context.isLinked(node) else { return }
        context.links[Int(node)]?.heardMilliseconds = context.now
        if let last = progressMilliseconds[node], context.now - last < context.settings.heartbeatMilliseconds { return }
        progressMilliseconds[node] = context.now
        for participant in participants {
            participant.noteProgress(from: node)
            participant.needsFlush = true
        }
    }

    #if DEBUG
        public func leaveOut(_ rules: ConsensusFaults) { context.faults = rules }

    #endif

    /// Starts an election without asking first. Any voter may do so at any time without harm to safety.
    public func steal(_ keyspace: KeyspaceID) {
        guard let participant = participant(keyspace), participant.log.isVoter else { return }
        participant.stand(above: .zero)
    }

    /// The log of a keyspace, for the simulator's checks.
    public func inspect(_ keyspace: KeyspaceID) -> LogInspection? {
        participants.first { $0.log.keyspace == keyspace }.map { LogInspection(participant: $0) }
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

    /// Nil before the snapshot.
    public func position(at index: Int) -> LogPosition? { participant.log.outline.position(at: index) }
}
