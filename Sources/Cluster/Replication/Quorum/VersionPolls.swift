/// Asks the members of the region for version vectors, answers their questions, and fetches the writes that an answer has.
///
/// The member table precedes each question and answer, and is on disk before it is sent. A partition's poll starts again
/// when its electorate changes, because earlier answers may lack the writes of a claim that is released since.
import A2Backlog
import A2Base
import A2CRDT
import A2Execution
import A2Keyspace
import A2Membership
import A2NodeState
import A2PeerWire

/// How long the writes that an answer shows to be missing here may take to arrive as frames, before the partition's
/// state is requested for a waiting client.
private let repairDelayMilliseconds: Int64 = 50
private let repeatMilliseconds: Int64 = 250

final class VersionPolls: PeerProtocol {
    let network: PeerNetwork
    let kinds: [MessageKind] = [.quorumQuestion, .quorumAnswer]
    /// True if the disk may have lost acknowledged writes, and this node's claims do not record that yet.
    var distrustsClaims = false
    private let replicator: Replicator
    private var region = QuorumRegion()
    private var rounds: [QuorumRound] = []
    private var lastNumber: UInt64 = 0

    init(_ replicator: Replicator) {
        network = replicator.network
        self.replicator = replicator
    }

    func electorate(of partition: Int) -> Electorate {
        region.update(network)
        return region.electorate(of: partition)
    }

    /// The other members of the region that serve the partition, as far as this node knows.
    func holders(of partition: Int) -> [MemberEntry] {
        region.update(network)
        return region.members.filter {
            $0.node != nodeID && network.holdings[$0.replica]?[partition].takesClients != false
        }
    }

    /// Whether this node has every write that it has acknowledged, or its claims already say that it may not.
    private var isIntact: Bool { network.formation.isMember && node[gate: .barred] == nil && !distrustsClaims }

    func tally(_ poll: QuorumRound.Poll, of partition: Int) -> Electorate.Tally {
        poll.electorate.tally { member in
            if member == replica { return isIntact ? network.holdings.own[partition] : nil }
            return poll.answers[member].flatMap { $0.isIntact && $0.lead == nil ? $0.phase : nil }
        }
    }

    func handle(_ event: PeerEvent, _ now: Moment) {
        switch event {
        case .linkEstablished: for round in rounds { round.nextQuestion = .distantPast }
        case .startedOver: region = QuorumRegion()
        default: break
        }
    }

    func receive(_ message: LinkMessage, _ link: PeerLink, _ now: Moment) {
        switch (message, link.isUpstream) {
        case (.quorumQuestion(let round, let partitions, let awaitsDisk), true):
            let copies = partitions.array.map {
                QuorumAnswer.Copy(
                    PartitionVersions(partition: $0, versions: replicator.executor.versions($0)),
                    phase: network.holdings.own[$0])
            }
            var answer = QuorumAnswer(round: round, copies: copies)
            network.pace.flush(upTo: node.backlog.end)
            answer.isDurable = awaitsDisk
            answer.isIntact = isIntact
            link.sendChanges(network.members)
            if awaitsDisk {
                network.sendRevealing(.quorumAnswer(answer), on: link)
            } else {
                link.send(.quorumAnswer(answer))
            }
        case (.quorumAnswer(let answer), false):
            guard answer.round <= lastNumber, let peer = link.peer else {
                return network.notify(.versionsAnswered(answer, link))
            }
            for round in rounds { round.take(answer, from: peer.replica, now) }
        default: network.reject(message, link)
        }
    }

    #if DEBUG
        func checkInvariants(ofCommands awaited: [QuorumRound]) {
            invariant(
                rounds.filter { $0.purpose == .quorum || $0.purpose == .reachable }.elementsEqual(awaited, by: ===),
                "the open rounds are not those for which commands wait")
            for round in awaited {
                for poll in round.polls.values {
                    invariant(!poll.asked.contains(replica), "a node would count its own copy twice")
                    invariant(poll.answers.keys.allSatisfy(poll.asked.contains), "an answer counts without a question")
                }
            }
        }
    #endif

    // MARK: Asking

    func open(_ purpose: QuorumRound.Purpose) -> QuorumRound {
        let round = QuorumRound(purpose)
        rounds.append(round)
        return round
    }

    func close(_ round: QuorumRound) { rounds.removeAll { $0 === round } }

    func startPoll(of partition: Int, in round: QuorumRound, _ now: Moment) {
        let electorate = electorate(of: partition)
        let asked =
            switch round.purpose {
            case .quorum: electorate.seats.filter(\.isPresent).map(\.replica)
            case .reachable: holders(of: partition).map(\.replica)
            case .review: electorate.members
            case .writeBack: electorate.voters.map(\.replica)
            }
        round.polls[partition] = QuorumRound.Poll(
            electorate: electorate, asked: asked.filter { $0 != replica }, firstNumber: lastNumber + 1,
            start: now.monotonic)
        round.nextQuestion = .distantPast
    }

    /// Restarts the polls whose electorate has changed, sends the questions that are due, and follows up on the writes
    /// that answers show to be missing here. Call before judging a round's polls.
    func advance(_ round: QuorumRound, _ now: Moment) {
        region.update(network)
        if exchange(&round.regionVersion, with: region.version) != region.version { restartOutdated(round, now) }
        if now.monotonic >= round.nextQuestion {
            round.nextQuestion = now.monotonic + repeatMilliseconds
            lastNumber += 1
            for (member, partitions) in round.questions {
                guard let link = network.downstream(from: member) else { continue }
                link.sendChanges(network.members)
                link.send(
                    .quorumQuestion(round: lastNumber, partitions: partitions, awaitsDisk: round.purpose == .writeBack))
            }
        }
        for partition in round.polls.keys.sorted() { closeLeads(in: partition, of: round, now) }
    }

    private func restartOutdated(_ round: QuorumRound, _ now: Moment) {
        for (partition, poll) in round.polls where poll.electorate != electorate(of: partition) {
            switch round.purpose {
            case .writeBack: round.polls[partition] = nil
            case .quorum where faults.contains(.keepsOutdatedAnswers):
                round.polls[partition]?.electorate = electorate(of: partition)
            case .quorum, .review: startPoll(of: partition, in: round, now)
            case .reachable: break
            }
        }
    }

    private func closeLeads(in partition: Int, of round: QuorumRound, _ now: Moment) {
        guard let poll = round.polls[partition], poll.answers.values.contains(where: { $0.lead != nil }) else { return }
        let here = replicator.executor.versions(partition)
        let delay = round.purpose == .review ? 2 * settings.timing.gapMilliseconds : repairDelayMilliseconds
        for member in poll.asked {
            guard let answer = poll.answers[member], let lead = answer.lead else { continue }
            if here.covers(lead) || faults.contains(.skipsReadRepair) {
                round.polls[partition]?.answers[member]?.lead = nil
                continue
            }
            guard !answer.hasAskedForState, now.monotonic >= answer.receivedAt + delay,
                network.holdings.receives(partition), let link = network.downstream(from: member),
                round.purpose != .review || !lead.stamps.contains(where: { replicator.isCatchingUp($0.replica, now) })
            else { continue }
            round.polls[partition]?.answers[member]?.hasAskedForState = true
            probe("a quorum read requests a state")
            if round.purpose != .review { network.counters.quorumRepairs += 1 }
            replicator.repair.insert(
                RepairPlan.Need(
                    partition: partition, link: link.number, wanted: lead, isOfOrigin: false,
                    due: now.monotonic))
        }
    }
}
