/// The consistency `quorum`: read repair before a command runs, and acknowledgements before a write is answered.
///
/// Before a command, the node asks the other holders in its region for the partition's version vector, and waits until
/// it has the writes of enough answers; see `QuorumTally`. They usually arrive as frames, and are otherwise fetched as a
/// state. The command then runs on local data as any other does, so this serves all types, transactions and scripts.
/// Commands are not ordered with each other: this is not linearizable.
import A2Backlog
import A2Base
import A2Execution
import A2Membership
import A2NodeState
import A2PeerWire
import Synchronization

/// How long frames get to close a lead before the partition's state is requested.
private let repairDelayMilliseconds: Int64 = 50
private let repeatMilliseconds: Int64 = 250
/// How long a command that could run waits for the answers that the rest of its pipeline needs.
private let upcomingMillisecondsMax: Int64 = 10

final class QuorumExchange<Locking: PartitionLocking>: PeerProtocol {
    let network: PeerNetwork
    let kinds: [MessageKind] = [.quorumQuestion, .quorumAnswer]
    private let replicator: Replicator<Locking>
    private var unasked: [WaitingCommand] = []
    private var rounds: [QuorumRound] = []
    private var writes: [(command: WaitingCommand, position: UInt64)] = []
    private var region = QuorumRegion()
    /// This run has caught up with every other member of the region.
    private var hasHeardAll = false

    init(_ replicator: Replicator<Locking>) {
        network = replicator.network
        self.replicator = replicator
    }

    /// `deliver` is called exactly once.
    func submit(_ request: QuorumRequest, _ now: Moment, deliver: @escaping (QuorumOutcome) -> Void) {
        guard network.linksWithPeers else { return deliver(QuorumOutcome(isReached: false)) }
        let own = network.holdings.own
        let scope = request.scope
        let partitions = scope.partitions == .all ? own.takingClients.union(own.complete) : scope.partitions
        var command = WaitingCommand(
            partitions: partitions.array, writes: scope.writes, startMilliseconds: now.monotonicMilliseconds,
            deadlineMilliseconds: now.monotonicMilliseconds + request.timeoutMilliseconds, deliver: deliver)
        switch request.goal {
        case .catchUp(let upcoming):
            command.upcoming = upcoming.intersection(own.takingClients).subtracting(partitions).array
            unasked.append(command)
        case .replicate(let position): writes.append((command, position))
        }
    }

    func handle(_ event: PeerEvent, _ now: Moment) {
        switch event {
        case .linkEstablished: for round in rounds { round.nextQuestionMilliseconds = .min }
        case .mustStartOver:
            for command in unasked + rounds.flatMap(\.waiting) + writes.map(\.command) { command.refuse() }
            unasked = []
            rounds = []
            writes = []
            region = QuorumRegion()
            hasHeardAll = false
        default: break
        }
    }

    private var isIdle: Bool { unasked.isEmpty && rounds.isEmpty && writes.isEmpty }

    /// Answers and acknowledgements cause turns of their own; this one is for timeouts.
    func nextTickMilliseconds(_ now: Moment) -> Int64 { isIdle ? .max : now.monotonicMilliseconds + 10 }

    func tick(_ now: Moment) {
        // The next question may come only when a member is down again.
        if !hasHeardAll, replicator.recovery.isUnsure, network.formation.isMember { reviewCatchUp() }
        guard !isIdle else { return }
        region.update(network)
        if !unasked.isEmpty { startRound() }
        for round in rounds { advance(round, now) }
        rounds.removeAll(where: \.waiting.isEmpty)
        writes.removeAll { command, position in
            let isReplicated = command.partitions.allSatisfy { hasMajority(in: $0, upTo: position) }
            guard isReplicated || now.monotonicMilliseconds >= command.deadlineMilliseconds else { return false }
            if !isReplicated { network.counters.quorumUncertainWrites += 1 }
            if !isReplicated { probe("a quorum write is uncertain") }
            var outcome = QuorumOutcome(isReached: isReplicated)
            outcome.writable = PartitionSet(
                command.partitions.lazy.filter { isReplicated || self.hasMajority(in: $0, upTo: position) })
            command.deliver(outcome)
            return true
        }
    }

    #if DEBUG
        func checkInvariants() {
            invariant(
                zip(rounds, rounds.dropFirst()).allSatisfy { $0.number < $1.number }, "a round's number is reused")
            invariant(writes.allSatisfy { $0.position <= node.backlog.end }, "a quorum write is not in the backlog")
            for round in rounds {
                invariant(!round.waiting.isEmpty, "a round outlasts its commands")
                for holders in round.holders.values {
                    invariant(
                        zip(holders, holders.dropFirst()).allSatisfy { $0.node < $1.node }
                            && !holders.contains { $0.node == nodeID }, "a node counts twice in a quorum")
                }
            }
        }
    #endif

    // MARK: Answering

    func receive(_ message: LinkMessage, _ link: PeerLink, _ now: Moment) {
        switch (message, link.isUpstream) {
        case (.quorumQuestion(let round, let partitions), true):
            region.update(network)
            let copies = partitions.map {
                QuorumAnswer.Copy(
                    PartitionVersions(partition: $0, versions: replicator.executor.versions($0)), phase: ownPhase($0))
            }
            link.send(.quorumAnswer(QuorumAnswer(round: round, copies: copies)))
        case (.quorumAnswer(let answer), false):
            guard let round = rounds.first(where: { $0.number == answer.round }), let peer = link.peer else {
                return network.notify(.versionsAnswered(answer, link))
            }
            for copy in answer.copies { round.take(copy, from: peer.node, now) }
        default: network.reject(message, link)
        }
    }

    private func ownPhase(_ partition: Int) -> HoldingPhase {
        let phase = network.holdings.own[partition]
        return phase.isHeld && mayLackAcknowledgedWrites ? .filling : phase
    }

    /// A node that has lost its disk or its log's tail has those writes again once every member has answered.
    private var mayLackAcknowledgedWrites: Bool {
        guard network.formation.isMember, node[gate: .barred] == nil else { return !faults.contains(.answersAfterLoss) }
        let recovery = replicator.recovery
        guard !hasHeardAll, recovery.isUnsure || recovery.isAsking && !recovery.isWhole,
            recovery.hadPeers || region.hasFormerRun, !faults.contains(.answersAfterLoss)
        else { return false }
        reviewCatchUp()
        return !hasHeardAll
    }

    private func reviewCatchUp() {
        region.update(network)
        hasHeardAll = region.peers.allSatisfy { network.downstream(from: $0).map(replicator.hasShownAll) == true }
    }

    // MARK: Catching up

    private func startRound() {
        network.counters.quorumRounds += 1
        let round = QuorumRound(number: network.counters.quorumRounds, waiting: exchange(&unasked, with: []))
        for partition in round.waiting.flatMap({ $0.partitions + $0.upcoming }) where round.holders[partition] == nil {
            round.holders[partition] = region.holders(of: partition, network)
        }
        rounds.append(round)
    }

    private func advance(_ round: QuorumRound, _ now: Moment) {
        if now.monotonicMilliseconds >= round.nextQuestionMilliseconds {
            round.nextQuestionMilliseconds = now.monotonicMilliseconds + repeatMilliseconds
            for (node, partitions) in round.questions {
                link(from: node)?.send(.quorumQuestion(round: round.number, partitions: partitions))
            }
        }
        for partition in round.holders.keys.sorted() { closeLeads(in: partition, of: round, now) }
        round.waiting.removeAll { decide($0, in: round, now) }
    }

    /// False while the command has to wait.
    private func decide(_ command: WaitingCommand, in round: QuorumRound, _ now: Moment) -> Bool {
        func isAdmitted(_ partition: Int) -> Bool { tally(of: partition, in: round).admits(writes: command.writes) }
        func mayBeAdmitted(_ partition: Int) -> Bool {
            tally(of: partition, in: round, atBest: true).admits(writes: command.writes)
        }
        let isReady = command.partitions.allSatisfy(isAdmitted)
        let present = now.monotonicMilliseconds
        let isWorthWaiting =
            isReady
            ? present < command.startMilliseconds + upcomingMillisecondsMax
                && command.upcoming.contains { !isAdmitted($0) && mayBeAdmitted($0) }
            : command.partitions.allSatisfy(mayBeAdmitted)
        if isWorthWaiting, present < command.deadlineMilliseconds { return false }
        if !isReady { network.counters.quorumRefusals += 1 }
        var outcome = QuorumOutcome(isReached: isReady)
        for partition in command.partitions + command.upcoming {
            let tally = tally(of: partition, in: round)
            if tally.admits(writes: false) { outcome.readable.insert(partition) }
            if tally.admits(writes: true) { outcome.writable.insert(partition) }
        }
        let admitted = command.writes ? outcome.writable : outcome.readable
        invariant(
            !isReady || command.partitions.allSatisfy { admitted.contains($0) }, "a command runs without a quorum")
        command.deliver(outcome)
        return true
    }

    /// `atBest` counts every holder that can still answer as confirmed.
    private func tally(of partition: Int, in round: QuorumRound, atBest: Bool = false) -> QuorumTally {
        func phase(of holder: QuorumRound.Holder) -> HoldingPhase? {
            atBest && !isOutOfReach(holder.node) ? .confirmed : holder.counted
        }
        let copies = region.copies(of: partition, network)
        let holders = round.holders[partition] ?? []
        func silentNodes() -> [UInt8] { holders.filter { phase(of: $0) == nil }.map(\.node) }
        let former = region.formerQuorum(of: partition, copies: copies, silent: silentNodes(), replicator.departures)
        var tally = QuorumTally(copies: copies, formerCopies: former?.copies)
        // An empty tally admits nothing.
        if former?.mayHideWrite == true { return tally }
        tally.add(atBest ? .confirmed : ownPhase(partition))
        for holder in holders { tally.add(phase(of: holder)) }
        return tally
    }

    private func closeLeads(in partition: Int, of round: QuorumRound, _ now: Moment) {
        guard let holders = round.holders[partition], holders.contains(where: { $0.lead != nil }) else { return }
        let here = replicator.executor.versions(partition)
        for (index, holder) in holders.enumerated() {
            guard let lead = holder.lead else { continue }
            if here.covers(lead) || faults.contains(.skipsReadRepair) {
                round.holders[partition]?[index].lead = nil
                continue
            }
            guard !holder.hasAskedForState,
                now.monotonicMilliseconds >= holder.answeredMilliseconds + repairDelayMilliseconds,
                network.holdings.own[partition].isHeld, let link = link(from: holder.node)
            else { continue }
            round.holders[partition]?[index].hasAskedForState = true
            probe("a quorum read requests a state")
            network.counters.quorumRepairs += 1
            replicator.repair.insert(
                RepairPlan.Need(
                    partition: partition, link: link.number, wanted: lead, isOfOrigin: false,
                    dueMilliseconds: now.monotonicMilliseconds))
        }
    }

    private func link(from node: UInt8) -> PeerLink? {
        region.peers.lazy.filter { $0.node == node }.compactMap { self.network.downstream(from: $0) }.first
    }

    /// A command that needs such a node fails at once, instead of at its timeout.
    private func isOutOfReach(_ node: UInt8) -> Bool {
        link(from: node) == nil
            && !region.peers.contains { $0.node == node && network.detector.condition(of: $0) == .alive }
    }

    // MARK: Replicating

    /// An unconfirmed holder does not count, because a reader may not know of it yet and would not ask it.
    private func hasMajority(in partition: Int, upTo position: UInt64) -> Bool {
        let isSynchronous = node.backlog.log?.isSynchronous.load(ordering: .relaxed) == true
        let kind = isSynchronous ? PeerAcknowledgements.Kind.durable : .applied
        let acknowledgements = node.cluster.acknowledgements
        func hasWrite(_ node: UInt8) -> Bool { acknowledgements.has(kind, node: node, upTo: position, in: partition) }
        var count = region.nodes.count(where: hasWrite)
        if network.holdings.own[partition] == .confirmed { count += 1 }
        if faults.contains(.countsUnconfirmedCopies) {
            count =
                region.peers.count {
                    network.holdings[$0]?[partition].takesClients == true
                        && acknowledgements.position(kind, node: $0.node) ?? 0 >= position
                } + 1
        }
        let copies = region.copies(of: partition, network)
        let former = region.formerQuorum(
            of: partition, copies: copies, silent: region.nodes.filter { !hasWrite($0) }, replicator.departures)
        return count >= QuorumTally(copies: copies, formerCopies: former?.copies).writeQuorum
    }
}
