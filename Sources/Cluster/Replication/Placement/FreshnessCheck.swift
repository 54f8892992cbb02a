/// Decides when a node of a spread cluster has caught up after a start or an absence. Until then it is *behind*, and
/// every node prefers other holders as homes.
///
/// The node asks each holder that may have served its partitions meanwhile for their version vectors. It has caught up
/// with a holder once it has the writes of an answer within a second of asking. An older answer proves nothing, because
/// the holder keeps accepting writes.
///
/// Without spread data only readiness depends on it, and the first heartbeat in the stream of each peer is enough.
import A2Base
import A2Execution
import A2Membership
import A2NodeState
import A2PeerWire

private let lagMillisecondsMax: Int64 = 1000
private let reviewMilliseconds: Int64 = 10

final class FreshnessCheck<Locking: PartitionLocking>: PeerProtocol {
    private struct Question {
        let round: UInt64
        let link: Int
        let deadlineMilliseconds: Int64
        /// The version vectors of the answer that this node does not cover yet. Nil until the answer arrives.
        var leads: [PartitionVersions]?
    }

    let network: PeerNetwork
    let kinds: [MessageKind] = []
    private let replicator: Replicator<Locking>
    private var questions: [Replica: Question] = [:]
    private var caughtUpWith: Set<Replica> = []
    /// The peers whose streams have brought the writes from before this node's start.
    private var streamedBy: Set<Replica> = []
    private var firstReviewMilliseconds: Int64?
    /// The members that this node lost while it was on the smaller side of a network partition.
    private var separatedFrom: Set<Replica> = []
    /// Quorum rounds use the same messages, and count from 1.
    private var lastRound: UInt64 = 1 << 62
    private var nextReviewMilliseconds = Int64.min

    init(_ replicator: Replicator<Locking>) {
        self.replicator = replicator
        network = replicator.network
        network.counters.freshness = .behindSinceStart
    }

    private var isBehind: Bool { network.counters.freshness != .current }

    func handle(_ event: PeerEvent, _ now: Moment) {
        switch event {
        case .wasAbsent where network.holdings.isSpread: fallBehind()
        case .linkClosed(_, wasCurrent: true), .peerDied: noteSeparation()
        case .heartbeatApplied(let heartbeat, let link) where isBehind && !network.holdings.isSpread:
            if heartbeat.fenceTick > 0, let peer = link.peer { streamedBy.insert(peer.replica) }
        case .versionsAnswered(let answer, let link):
            guard let peer = link.peerReplica, questions[peer]?.round == answer.round else { return }
            questions[peer]?.leads = answer.copies.map(\.contents)
        default: break
        }
    }

    private func fallBehind() {
        probe("a holder is behind after an absence")
        if !isBehind { network.counters.freshness = .behindSinceAbsence }
        questions = [:]
        caughtUpWith = []
        network.notify(.statusChanged)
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

    /// The larger side has served most clients. A peer that returns behind was stopped, and has served none.
    private func noteReunion() {
        for peer in separatedFrom.sorted() {
            guard let holding = network.downstream(from: peer)?.receiving.question.theirs else { continue }
            separatedFrom.remove(peer)
            if !holding.isBehind { fallBehind() }
        }
    }

    func tick(_ now: Moment) {
        if !separatedFrom.isEmpty { noteReunion() }
        guard isBehind, network.formation.isMember, now.monotonicMilliseconds >= nextReviewMilliseconds else { return }
        nextReviewMilliseconds = now.monotonicMilliseconds + reviewMilliseconds
        if !network.holdings.isSpread, isAwaitingStreams(now) { return }
        guard network.holdings.isSpread, !faults.contains(.servesBeforeCatchingUp) else {
            network.counters.freshness = .current
            return
        }
        let awaited = awaitedHolders(now).filter { !caughtUpWith.contains($0.replica) }
        for holder in awaited { compare(holder.partitions, with: holder.replica, now) }
        guard awaited.allSatisfy({ caughtUpWith.contains($0.replica) }) else { return }
        network.counters.freshness = .current
        network.notify(.statusChanged)
    }

    /// A peer that is down or sends nothing does not delay readiness, and neither does one whose writes are refused.
    private func isAwaitingStreams(_ now: Moment) -> Bool {
        let start = firstReviewMilliseconds ?? now.monotonicMilliseconds
        firstReviewMilliseconds = start
        let recent = now.monotonicMilliseconds - settings.timing.recoveryMilliseconds
        return network.members.present.contains { member in
            if member.node == nodeID || streamedBy.contains(member.replica)
                || network.detector.isStuck(member.replica, now)
            {
                return false
            }
            guard let link = network.downstream(from: member.replica) else {
                return start > recent && !network.targets.contains { $0.address == member.address && $0.isUnreachable }
            }
            return max(start, link.receiving.appliedMilliseconds) > recent
                || replicator.hasHoles(link) && network.counters.framesAhead == 0
        }
    }

    /// The members of this region that are neither dead nor stuck, and those of other regions for the partitions that none of these has.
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
            if now.monotonicMilliseconds <= question.deadlineMilliseconds {
                let open = leads.filter { partitions.contains($0.partition) && !hasApplied($0, now) }
                questions[peer]?.leads = open
                if open.isEmpty { caughtUpWith.insert(peer) }
                return
            }
        }
        lastRound += 1
        // The measured round trip includes the queue of a link that is catching up, so only a part of it is excused.
        let roundTripMilliseconds = min(network.detector.roundTrip(with: peer)?.milliseconds ?? 0, lagMillisecondsMax)
        questions[peer] = Question(
            round: lastRound, link: link.number,
            deadlineMilliseconds: now.monotonicMilliseconds + lagMillisecondsMax + roundTripMilliseconds)
        link.send(.quorumQuestion(round: lastRound, partitions: partitions))
    }

    /// Ignores the writes that this node refuses, or one faulty member would keep it behind for ever.
    private func hasApplied(_ lead: PartitionVersions, _ now: Moment) -> Bool {
        let applied = replicator.executor.versions(lead.partition)
        return lead.versions.stamps.allSatisfy { stamp in
            stamp <= applied[stamp.replica] || network.members.isForcedOut(stamp.replica)
                || network.clockGuard?.isTooFarAhead(stamp, now) == true
        }
    }
}
