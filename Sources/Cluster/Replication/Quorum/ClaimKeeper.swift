/// Gives new copies their votes and takes those of lost ones away, with no help from other regions and no trust in clocks.
///
///     released → open → voting → released            a copy is made, and later dropped
///                       voting → ended → released    its member has departed, or has been dead for `replace-after`
///                       voting → reopened → voting   its node has crashed, and may have lost writes
///
/// A copy earns its vote by a quorum read, which also makes its claim known to every later quorum. An ended claim counts
/// as silent until a voter has read the partition and a majority has the result. Answers of the whole region can stand
/// in for either read, which is how a partition gets its first voters.
import A2Backlog
import A2Base
import A2CRDT
import A2Execution
import A2Keyspace
import A2Membership
import A2NodeState
import A2PeerWire

final class ClaimKeeper: PeerProtocol {
    private struct Row: Hashable {
        let replica: Replica
        let incarnation: UInt128
    }

    let network: PeerNetwork
    let kinds: [MessageKind] = []
    private let replicator: Replicator
    private let polls: VersionPolls
    private let reading: QuorumRound
    private let writingBack: QuorumRound
    /// By partition, the reads that have succeeded. Each counts once the log is durable up to its position.
    private var results: [Int: (electorate: Electorate, position: UInt64)] = [:]
    /// The partitions that this node has not held at some time since the last review. A new copy does not inherit the
    /// vote of a dropped one.
    private var dropped = PartitionSet()
    /// The changed claims that `publish` has yet to write to the member table, by row.
    private var changed: [Row: [Claim]] = [:]
    /// The version of the member table at which nothing was left to do.
    private var idleTableVersion: UInt64?
    private var nextReview = MonotonicTime.distantPast

    /// A poll is restarted after this long, in case one of its answers names writes that have since been lost.
    private static var pollMillisecondsMax: Int64 { 15_000 }

    init(_ replicator: Replicator, _ polls: VersionPolls, recovered: RecoveredState) {
        network = replicator.network
        self.replicator = replicator
        self.polls = polls
        reading = polls.open(.review)
        writingBack = polls.open(.writeBack)
        polls.distrustsClaims = ownRow.map { !recovered.isWhole || $0.region != settings.region } ?? false
    }

    private var ownRow: MemberEntry? { network.members.entry(of: replica, incarnation: network.incarnation) }

    func handle(_ event: PeerEvent, _ now: Moment) {
        switch event {
        case .holdingsChanged:
            idleTableVersion = nil
            dropped.formUnion(network.holdings.own.held.complement)
        case .planChanged, .enteredCluster: idleTableVersion = nil
        case .duplicateDetected where replicator.recovery.isAsking, .rolledBack: polls.distrustsClaims = true
        default: break
        }
    }

    private var hasWork: Bool {
        idleTableVersion != network.members.version && network.formation.isMember && !replicator.recovery.isAsking
    }

    func nextTick(_ now: Moment) -> MonotonicTime { hasWork ? nextReview : .distantFuture }

    func tick(_ now: Moment) {
        guard hasWork, now.monotonic >= nextReview else { return }
        // Every member stores and passes on each change of a claim, so a larger cluster reviews less often.
        nextReview = now.monotonic + 30 * Int64(network.detector.watched.count + 1)
        guard let own = ownRow, !own.status.isGone else {
            idleTableVersion = network.members.version
            return
        }
        followHolding(own)
        publish()
        let pending = PartitionSet((0..<Slots.partitionCount).filter(needsRead))
        for round in [reading, writingBack] {
            round.polls = round.polls.filter {
                pending.contains($0.key)
                    && now.monotonic - $0.value.start < Self.pollMillisecondsMax
            }
            polls.advance(round, now)
        }
        results = results.filter { pending.contains($0.key) && $0.value.electorate == polls.electorate(of: $0.key) }
        pending.forEach { advance($0, now) }
        for round in [reading, writingBack] where round.nextQuestion == .distantPast { polls.advance(round, now) }
        if results.values.contains(where: { !replicator.isDurable($0.position) }) { network.actions.append(.syncLog) }
        publish()
        let overdueCount = endOverdueClaims()
        network.counters.claimsPending = pending.count
        if pending.isEmpty, overdueCount == 0 { idleTableVersion = network.members.version }
        publish()
    }

    private func change(_ row: Row, _ partition: Int, to state: Claim.State) {
        if changed[row] == nil {
            changed[row] = network.members.entry(of: row.replica, incarnation: row.incarnation)?.claims.all
        }
        changed[row]?[partition].advance(to: state)
    }

    private func publish() {
        guard !changed.isEmpty else { return }
        func claims(_ entry: MemberEntry) -> [Claim]? {
            changed[Row(replica: entry.replica, incarnation: entry.incarnation)]
        }
        network.members.raise(where: { claims($0) != nil }) { $0.claims = claims($0).map(Claims.init) ?? $0.claims }
        changed = [:]
        network.broadcastMembers()
    }

    // MARK: This node's claims

    private var ownKey: Row { Row(replica: replica, incarnation: network.incarnation) }

    private func followHolding(_ own: MemberEntry) {
        let hasLostWrites = exchange(&polls.distrustsClaims, with: false)
        defer { dropped = PartitionSet() }
        for partition in 0..<Slots.partitionCount {
            let phase = network.holdings.own[partition]
            let state = own.claims[partition].state
            let isWanted = phase.hasData && (partition != Holding.sharedPartition || votesOnSharedPartition(state))
            switch state {
            case .released where isWanted:
                change(ownKey, partition, to: faults.contains(.votesWithoutReading) ? .voting : .open)
            case .voting where hasLostWrites, .resigned where hasLostWrites:
                change(ownKey, partition, to: isWanted ? .reopened : .ended)
            // The vote of a dropped copy ends at once, because a partition is dropped only when its other holders have
            // everything that this node had.
            case .voting where !phase.hasData || dropped.contains(partition):
                change(ownKey, partition, to: isWanted ? .open : .released)
            case .voting where !isWanted: change(ownKey, partition, to: .resigned)
            case .open where !isWanted: change(ownKey, partition, to: .released)
            case .reopened where !isWanted: change(ownKey, partition, to: .ended)
            case .ended where isWanted, .resigned where isWanted: change(ownKey, partition, to: .reopened)
            default: break
            }
        }
    }

    /// Whether this node should vote on the shared partition. Every node holds it, but a quorum of all nodes could be
    /// lost in a failure that leaves other partitions their quorums. So the shared partition has the same voters as the
    /// partition with the next number.
    private func votesOnSharedPartition(_ state: Claim.State) -> Bool {
        guard let planned = network.plan.placement?.holders(of: Holding.sharedPartition + 1), !planned.contains(nodeID)
        else {
            return true
        }
        let voters = polls.electorate(of: Holding.sharedPartition).voters.map(\.node)
        return state == .voting && !planned.allSatisfy(voters.contains)
    }

    private func ownState(in electorate: Electorate) -> Claim.State {
        electorate.seats.first { $0.isPresent && $0.replica == replica }?.state ?? .released
    }

    private func needsRead(_ partition: Int) -> Bool {
        guard network.holdings.own[partition].hasData else { return false }
        let electorate = polls.electorate(of: partition)
        switch ownState(in: electorate) {
        case .open, .reopened: return true
        case .voting: return electorate.seats.contains(where: \.awaitsRelease)
        case .released, .resigned, .ended: return false
        }
    }

    // MARK: Earning and releasing

    private func advance(_ partition: Int, _ now: Moment) {
        let electorate = polls.electorate(of: partition)
        let isEarning = ownState(in: electorate) != .voting
        if results[partition] == nil {
            if reading.polls[partition] == nil { polls.startPoll(of: partition, in: reading, now) }
            guard let poll = reading.polls[partition], hasRead(poll, of: partition, isEarning: isEarning) else {
                return
            }
            reading.polls[partition] = nil
            writingBack.polls[partition] = nil
            results[partition] = (electorate, node.backlog.end)
        }
        // The vote or the release vouches for the writes that the read has fetched, so a crash must not lose them.
        guard let result = results[partition], replicator.isDurable(result.position) else { return }
        if isEarning { return change(ownKey, partition, to: .voting) }
        if writingBack.polls[partition] == nil {
            polls.startPoll(of: partition, in: writingBack, now)
            writingBack.polls[partition]?.result = replicator.executor.versions(partition)
        }
        guard let poll = writingBack.polls[partition],
            polls.tally(poll, of: partition).voterCount >= min(electorate.majority, possibleVoterCount(electorate))
                || faults.contains(.releasesWithoutWriteBack)
        else { return }
        probe("an ended claim is released")
        for seat in electorate.seats where seat.awaitsRelease {
            change(Row(replica: seat.replica, incarnation: seat.incarnation), partition, to: .released)
        }
    }

    /// The number of voters that the partition can still have. A region that has shrunk may have fewer holders left
    /// than a majority of the former ones.
    private func possibleVoterCount(_ electorate: Electorate) -> Int {
        let holders = electorate.seats.count { $0.isPresent && $0.state != .resigned }
        return max(network.plan.placement?.copies ?? electorate.members.count, holders)
    }

    private func hasRead(_ poll: QuorumRound.Poll, of partition: Int, isEarning: Bool) -> Bool {
        // With the answers of the whole region, this node has every write that still exists there, and every member
        // knows its claim. No quorum is needed then, so a partition without voters can get some.
        if poll.asked.allSatisfy(poll.hasCaughtUp) { return true }
        guard poll.electorate.admits(polls.tally(poll, of: partition), writes: false) else { return false }
        return !isEarning || poll.electorate.mayAddVoter { $0 == replica || poll.hasCaughtUp(with: $0) }
    }

    /// Ends the claims of overdue members, and returns the number of claims that still wait. Ending a claim is always
    /// safe, but it waits until there are enough other voters, so that a returning member can vote at once where it is
    /// needed.
    private func endOverdueClaims() -> Int {
        var waitingCount = 0
        for row in network.members.present where row.region == settings.region && network.isOverdue(row) {
            for partition in network.holdings.own.takingClients.array
            where ![.released, .ended].contains(row.claims[partition].state) {
                let electorate = polls.electorate(of: partition)
                guard
                    electorate.voters.count(where: {
                        $0.replica == replica || network.downstream(from: $0.replica) != nil
                    }) >= electorate.copies
                else {
                    waitingCount += 1
                    continue
                }
                probe("a dead holder's claim ends")
                change(Row(replica: row.replica, incarnation: row.incarnation), partition, to: .ended)
            }
        }
        return waitingCount
    }
}
