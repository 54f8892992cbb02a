/// Decides when a node has caught up after a start or an absence. Until then it is *behind*: it is not ready while a
/// peer is, and with spread data every node prefers other holders as homes.
///
/// With spread data, the node asks each holder that may have served its partitions meanwhile for their version vectors.
/// It has caught up with a holder once it has the writes of an answer within a second of asking. An older answer proves
/// nothing, because the holder keeps accepting writes.
///
/// With full copies, the heartbeats in the peers' streams tell the same; see `StreamLag`.
import A2Base
import A2Execution
import A2Membership
import A2NodeState
import A2PeerWire

private let lagMillisecondsMax: Int64 = 1000
private let reviewMilliseconds: Int64 = 10

final class FreshnessCheck: PeerProtocol {
    private struct Question {
        let round: UInt64
        let link: Int
        let deadline: MonotonicTime
        /// The version vectors of the answer that this node does not cover yet. Nil until the answer arrives.
        var leads: [PartitionVersions]?
    }

    let network: PeerNetwork
    let kinds: [MessageKind] = []
    private let replicator: Replicator
    private var questions: [Replica: Question] = [:]
    private var caughtUpWith: Set<Replica> = []
    /// With full copies, the node catches up in rounds, each of which fetches the writes made before its start. This is
    /// the current round's start and the previous round's duration.
    private var round: (start: MonotonicTime, formerLengthMilliseconds: Int64?)?
    /// The links on which version vectors were compared too early to show all that this node has missed.
    private var outdatedLinks: Set<Int> = []
    /// The last seen count of messages whose stamps were too far ahead of this node's clock, and when that count last
    /// grew.
    private var ahead: (count: UInt64, time: MonotonicTime) = (0, .distantPast)
    /// The disk is full or stuck, so the node does not take the writes of its peers.
    private var isDiskOut = false
    /// After a start or a pause, a peer without a link is awaited until this time.
    private var dialsExpectedAt = MonotonicTime.distantPast
    /// The members with which this node lost contact while it was on the smaller side of a network partition.
    private var separatedFrom: Set<Replica> = []
    /// The number of the last question. It starts high because quorum rounds use the same messages, and count from 1.
    private var lastRound: UInt64 = 1 << 62
    private var nextReview = MonotonicTime.distantPast

    init(_ replicator: Replicator) {
        self.replicator = replicator
        network = replicator.network
        network.counters.freshness = .behindSinceStart
        network.counters.peersExpectedAt = .distantFuture
    }

    private var isBehind: Bool { network.counters.freshness != .current }

    func handle(_ event: PeerEvent, _ now: Moment) {
        switch event {
        case .wasPaused:
            fallBehind(.behindSinceOutage)
            expectPeers(now)
        case .wasSuspected where network.holdings.isSpread: fallBehind(.behindSinceSeparation)
        case .linkClosed(_, wasCurrent: true), .peerDied:
            noteSeparation()
            // The lost peer's unsent writes have to be fetched from the other members.
            if isBehind, !network.holdings.isSpread { compareAgain() }
        case .versionsAnswered(let answer, let link):
            guard let peer = link.peerReplica, questions[peer]?.round == answer.round else { return }
            questions[peer]?.leads = answer.copies.map(\.contents)
        default: break
        }
    }

    /// Marks the node as behind until it has the writes that its peers have now. The node stays ready meanwhile.
    func catchUpAgain() { fallBehind(.behindSinceSeparation) }

    private func expectPeers(_ now: Moment) {
        dialsExpectedAt = now.monotonic + settings.timing.recoveryMilliseconds
        network.counters.peersExpectedAt = dialsExpectedAt
    }

    private func fallBehind(_ freshness: ClusterReport.Freshness) {
        probe("a node is behind after an absence")
        if !isBehind || network.counters.freshness == .behindSinceSeparation { network.counters.freshness = freshness }
        round = nil
        questions = [:]
        compareAgain()
        network.notify(.statusChanged)
    }

    private func compareAgain() {
        caughtUpWith = []
        outdatedLinks = Set(network.downstreams.map(\.number))
    }

    private func noteSeparation() {
        guard network.holdings.isSpread else { return }
        let others = network.members.present.filter { $0.node != nodeID }
        func isLinked(_ member: MemberEntry) -> Bool { network.downstream(from: member.replica) != nil }
        let side = Seniority.Side(
            region: others.filter { $0.region == settings.region }.map(isLinked),
            elsewhere: others.filter { $0.region != settings.region }.map(isLinked))
        if side == .smaller { separatedFrom = Set(others.filter { !isLinked($0) }.map(\.replica)) }
    }

    /// Marks this node as behind when a member from the larger side of a network partition returns, because that side
    /// has served most clients. A peer that is itself behind was stopped, has served no clients, and is ignored.
    private func noteReunion() {
        for peer in separatedFrom.sorted() {
            guard let holding = network.downstream(from: peer)?.receiving.question.theirs else { continue }
            separatedFrom.remove(peer)
            if !holding.isBehind { fallBehind(.behindSinceSeparation) }
        }
    }

    func tick(_ now: Moment) {
        if !separatedFrom.isEmpty { noteReunion() }
        guard network.formation.isMember, now.monotonic >= nextReview else { return }
        nextReview = now.monotonic + reviewMilliseconds
        if network.counters.peersExpectedAt == .distantFuture { expectPeers(now) }
        // A node that continues under another replica id opens all its links again.
        if replicator.recovery.isAsking, isBehind {
            network.counters.peersExpectedAt = max(
                dialsExpectedAt, now.monotonic + 3000)
        }
        let isOut = network.detector.isDiskStuck || node.diskGate != nil
        if exchange(&isDiskOut, with: isOut) != isOut { fallBehind(.behindSinceOutage) }
        guard isBehind, !isDiskOut,
            network.holdings.isSpread ? hasCaughtUpWithHolders(now) : hasCaughtUpWithStreams(now)
        else { return }
        network.counters.freshness = .current
        network.counters.peersExpectedAt = .distantPast
        network.notify(.statusChanged)
    }

    // MARK: Full copies

    /// With full copies: whether this node has caught up with the streams of all awaited peers. If a round leaves a
    /// large lag, the next one begins, unless the rounds no longer get shorter because the link is always that slow.
    private func hasCaughtUpWithStreams(_ now: Moment) -> Bool {
        let present = now.monotonic
        let (start, formerLength) = round ?? (present, nil)
        round = (start, formerLength)
        if network.counters.framesAhead != ahead.count { ahead = (network.counters.framesAhead, present) }
        var lag: Int64 = 0
        for member in network.members.present where member.node != nodeID && isAwaited(member, now) {
            if let link = network.downstream(from: member.replica), hasShownAll(link) {
                caughtUpWith.insert(member.replica)
            }
            guard caughtUpWith.contains(member.replica), let stream = network.peer(member.replica)?.lag,
                stream.coveredAt >= start
            else { return false }
            lag = max(lag, stream.milliseconds(at: present))
        }
        if lag <= lagMillisecondsMax || 4 * (present - start) >= 3 * (formerLength ?? .max / 4) { return true }
        round = (present, present - start)
        return false
    }

    /// Whether this node has the writes of third nodes (which may be down) that the link's peer has. If the comparison
    /// on that link is outdated, restarts it and returns false.
    private func hasShownAll(_ link: PeerLink) -> Bool {
        guard replicator.hasShownAll(link) else { return false }
        guard outdatedLinks.contains(link.number) else { return true }
        // A new comparison would delay the recovery of this node's own writes.
        guard !replicator.recovery.isAsking else { return false }
        outdatedLinks.remove(link.number)
        link.receiving.comparison.restart()
        link.send(.versionsRequest)
        return false
    }

    /// Whether catching up has to wait for this member. It does not for one that is down or has nothing to send, nor
    /// for one whose writes this node refuses.
    private func isAwaited(_ member: MemberEntry, _ now: Moment) -> Bool {
        let peer = member.replica
        let impairment = network.fitness(of: peer)?.own.impairment ?? .none
        if network.detector.isStuck(peer, now), impairment != .unsteady { return false }
        let isExpected = now.monotonic < dialsExpectedAt
        guard let link = network.downstream(from: peer) else {
            let isReconnecting = (network.detector.condition(of: peer) ?? .alive) == .alive && network.peer(peer) != nil
            return (isExpected || isReconnecting)
                && !network.targets.contains { $0.address == member.address && $0.isUnreachable }
        }
        let recent = now.monotonic - settings.timing.recoveryMilliseconds
        if isExpected || max(link.openedAt, link.receiving.appliedAt) > recent { return true }
        if ahead.time > recent { return false }
        if replicator.hasHoles(link) || !caughtUpWith.contains(peer) { return true }
        // Do not wait for a peer that rejects writes: with a full disk its heartbeats wait for its log, and those of a
        // new peer have no fence.
        return impairment < .rejectsWrites
    }

    // MARK: Spread data

    private func hasCaughtUpWithHolders(_ now: Moment) -> Bool {
        if faults.contains(.servesBeforeCatchingUp) { return true }
        let awaited = awaitedHolders(now).filter { !caughtUpWith.contains($0.replica) }
        for holder in awaited { compare(holder.partitions, with: holder.replica, now) }
        return awaited.allSatisfy { caughtUpWith.contains($0.replica) }
    }

    /// The members to catch up with, each with the partitions to compare: those of this region that are neither dead
    /// nor stuck, and those of other regions for the partitions that none of these has.
    private func awaitedHolders(_ now: Moment) -> [(replica: Replica, partitions: PartitionSet)] {
        // The detector revives a peer only at its next tick, which may come after the peer's first messages.
        func isDead(_ peer: Replica) -> Bool {
            network.detector.condition(of: peer) == .dead
                && (network.detector.silentMilliseconds(of: peer, now) ?? .max) > lagMillisecondsMax
        }
        let others = network.members.present.filter {
            $0.node != nodeID && !isDead($0.replica) && !network.detector.isStuck($0.replica, now)
        }
        func served(by member: MemberEntry) -> PartitionSet { network.holdings[member.replica]?.takingClients ?? .all }
        let own = network.holdings.own.takingClients
        let onlyHere = others.filter { $0.region == settings.region }.reduce(own) { $0.subtracting(served(by: $1)) }
        return others.compactMap { member in
            let partitions = served(by: member).intersection(member.region == settings.region ? own : onlyHere)
            return partitions.isEmpty ? nil : (member.replica, partitions)
        }
    }

    private func compare(_ partitions: PartitionSet, with peer: Replica, _ now: Moment) {
        guard let link = network.downstream(from: peer), network.holdings[peer] != nil else { return }
        if let question = questions[peer], question.link == link.number {
            guard let leads = question.leads else { return }
            if now.monotonic <= question.deadline {
                let open = leads.filter { partitions.contains($0.partition) && !hasApplied($0, now) }
                questions[peer]?.leads = open
                if open.isEmpty { caughtUpWith.insert(peer) }
                return
            }
        }
        lastRound += 1
        // Cap the round trip that extends the deadline, because it includes the queue of a link that is catching up.
        let roundTripMilliseconds = min(network.detector.roundTrip(with: peer)?.milliseconds ?? 0, lagMillisecondsMax)
        questions[peer] = Question(
            round: lastRound, link: link.number,
            deadline: now.monotonic + lagMillisecondsMax + roundTripMilliseconds)
        link.send(.quorumQuestion(round: lastRound, partitions: partitions))
    }

    /// Whether this node has applied the writes in `lead`. Writes that it refuses are ignored, or one faulty member
    /// would keep it behind for ever.
    private func hasApplied(_ lead: PartitionVersions, _ now: Moment) -> Bool {
        let applied = replicator.executor.versions(lead.partition)
        return lead.versions.stamps.allSatisfy { stamp in
            stamp <= applied[stamp.replica] || network.members.isForcedOut(stamp.replica)
                || network.isTooFarAhead(stamp, now)
        }
    }
}
