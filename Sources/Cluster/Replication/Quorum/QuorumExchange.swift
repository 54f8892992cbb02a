/// The consistencies `quorum` and `reachable`: read repair before a command runs, and acknowledgements before a write is
/// answered.
///
/// Before a command, the node asks the other holders in its region for the partition's version vector, and waits until
/// it has the writes of enough answers; see `Electorate`. They usually arrive as frames, and are otherwise fetched as a
/// state. The command then runs on local data as any other does, so this serves all types, transactions and scripts.
/// Commands are not ordered with each other: this is not linearizable.
import A2Backlog
import A2Base
import A2Execution
import A2Keyspace
import A2Membership
import A2NodeState
import A2PeerWire
import Synchronization

/// How long a command that could run waits for the answers that the rest of its pipeline needs.
private let upcomingMillisecondsMax: Int64 = 10

private struct WaitingCommand {
    let purpose: QuorumRound.Purpose
    let partitions: [Int]
    /// The partitions of the client's next commands, which are polled too; see `QuorumRequest.Goal.catchUp`.
    var upcoming: [Int] = []
    let writes: Bool
    let start: MonotonicTime
    let deadline: MonotonicTime
    let deliver: (QuorumOutcome) -> Void
}

final class QuorumExchange: PeerProtocol {
    let network: PeerNetwork
    let kinds: [MessageKind] = []
    private let polls: VersionPolls
    private var unasked: [WaitingCommand] = []
    /// The commands that wait to catch up before they run, grouped by round. The commands of one turn share a round.
    private var reads: [(round: QuorumRound, commands: [WaitingCommand])] = []
    private var writes: [(command: WaitingCommand, position: UInt64)] = []

    init(_ polls: VersionPolls) {
        network = polls.network
        self.polls = polls
    }

    /// Starts to work towards the request's goal. `deliver` is called exactly once with the outcome, possibly before
    /// this returns.
    func submit(_ request: QuorumRequest, _ now: Moment, deliver: @escaping (QuorumOutcome) -> Void) {
        guard network.linksWithPeers else { return deliver(QuorumOutcome(isReached: false)) }
        let own = network.holdings.own
        let scope = request.scope
        let partitions = scope.partitions == .all ? own.takingClients.union(own.complete) : scope.partitions
        var command = WaitingCommand(
            purpose: request.consistency == .reachable ? .reachable : .quorum,
            partitions: partitions.array, writes: scope.writes, start: now.monotonic,
            deadline: now.monotonic + request.timeoutMilliseconds, deliver: deliver)
        switch request.goal {
        case .catchUp(let upcoming):
            command.upcoming = upcoming.intersection(own.takingClients).subtracting(partitions).array
            unasked.append(command)
        case .replicate(let position):
            invariant(position <= node.backlog.end, "a quorum write is not in the backlog")
            writes.append((command, position))
        }
    }

    func handle(_ event: PeerEvent, _ now: Moment) {
        guard case .mustStartOver = event else { return }
        for command in unasked + reads.flatMap(\.commands) + writes.map(\.command) {
            command.deliver(QuorumOutcome(isReached: false))
        }
        for read in reads { polls.close(read.round) }
        unasked = []
        reads = []
        writes = []
    }

    var isIdle: Bool { unasked.isEmpty && reads.isEmpty && writes.isEmpty }

    /// Asks for a turn every 10 ms while commands wait, to notice timeouts. Answers and acknowledgements cause turns of
    /// their own.
    func nextTick(_ now: Moment) -> MonotonicTime { isIdle ? .distantFuture : now.monotonic + 10 }

    func tick(_ now: Moment) {
        guard !isIdle else { return }
        while let purpose = unasked.first?.purpose { startRound(purpose, now) }
        reads = reads.compactMap { round, commands in
            polls.advance(round, now)
            let waiting = commands.filter { !decide($0, in: round, now) }
            if waiting.isEmpty { polls.close(round) }
            return waiting.isEmpty ? nil : (round, waiting)
        }
        writes.removeAll { decide($0.command, writtenUpTo: $0.position, now) }
    }

    #if DEBUG
        /// Call after `tick`.
        func checkInvariants(_ now: Moment) {
            let waiting = reads.flatMap(\.commands) + writes.map(\.command)
            invariant(
                waiting.allSatisfy { now.monotonic < $0.deadline },
                "a quorum command waits beyond its timeout")
            for (round, commands) in reads {
                invariant(!commands.isEmpty, "a round without commands keeps asking")
                invariant(
                    commands.allSatisfy { $0.partitions.allSatisfy { round.polls[$0] != nil } },
                    "a command waits for a partition that its round does not ask for")
            }
            polls.checkInvariants(ofCommands: reads.map(\.round))
        }
    #endif

    /// The consistency `reachable` waits only for members that are alive, because only those can be a home.
    private func isAlive(_ member: Replica) -> Bool { network.detector.condition(of: member) == .alive }

    /// Whether the member may still answer: it is this node, has a link to it, or is alive. A command that needs an
    /// unreachable member fails at once, instead of at its timeout.
    private func isReachable(_ member: Replica) -> Bool {
        member == replica || network.downstream(from: member) != nil || isAlive(member)
    }

    // MARK: Catching up

    private func startRound(_ purpose: QuorumRound.Purpose, _ now: Moment) {
        network.counters.quorumRounds += 1
        let round = polls.open(purpose)
        let commands = unasked.filter { $0.purpose == purpose }
        unasked.removeAll { $0.purpose == purpose }
        for partition in commands.flatMap({ $0.partitions + $0.upcoming }) where round.polls[partition] == nil {
            polls.startPoll(of: partition, in: round, now)
        }
        reads.append((round, commands))
    }

    /// Delivers the command's outcome and returns true, once its polls admit it, cannot admit it, or time out. Returns
    /// false while the command has to wait.
    private func decide(_ command: WaitingCommand, in round: QuorumRound, _ now: Moment) -> Bool {
        let isLate = now.monotonic >= command.deadline
        func admits(_ partition: Int, writes: Bool) -> Bool {
            guard let poll = round.polls[partition] else { return false }
            if round.purpose == .quorum {
                return poll.electorate.admits(polls.tally(poll, of: partition), writes: writes)
            }
            // Only a write goes ahead after the timeout. Other nodes may have stopped waiting for this one as stalled,
            // so its copy may lack acknowledged writes that a read must see.
            return isLate && command.writes || poll.asked.allSatisfy { poll.hasCaughtUp(with: $0) || !isAlive($0) }
        }
        func mayAdmit(_ partition: Int) -> Bool {
            round.purpose == .reachable
                || round.polls[partition]?.electorate.mayAdmit(writes: command.writes, isReachable: isReachable) == true
        }
        let refused = command.partitions.first { !admits($0, writes: command.writes) }
        let isWorthWaiting =
            refused == nil
            ? now.monotonic < command.start + upcomingMillisecondsMax
                && command.upcoming.contains { !admits($0, writes: command.writes) && mayAdmit($0) }
            : command.partitions.allSatisfy(mayAdmit)
        if isWorthWaiting, !isLate { return false }
        var outcome = QuorumOutcome(isReached: refused == nil)
        if let refused, let poll = round.polls[refused] {
            network.counters.quorumRefusals += 1
            let absent = [poll.asked, poll.electorate.members].map { $0.filter { $0 != replica && !isAlive($0) } }
            let awaited = absent.first { !$0.isEmpty } ?? poll.asked.filter { !poll.hasCaughtUp(with: $0) }
            outcome.awaited = awaited.compactMap { network.members.current($0)?.label }
        }
        for partition in command.partitions + command.upcoming {
            if admits(partition, writes: false) { outcome.readable.insert(partition) }
            if admits(partition, writes: true) { outcome.writable.insert(partition) }
        }
        command.deliver(outcome)
        return true
    }

    // MARK: Replicating

    private func decide(_ command: WaitingCommand, writtenUpTo position: UInt64, _ now: Moment) -> Bool {
        func isReplicated(_ partition: Int) -> Bool {
            hasEnoughCopies(of: partition, upTo: position, for: command.purpose)
        }
        var outcome = QuorumOutcome(isReached: command.partitions.allSatisfy(isReplicated))
        guard outcome.isReached || now.monotonic >= command.deadline else { return false }
        if !outcome.isReached {
            network.counters.quorumUncertainWrites += 1
            probe("a quorum write is uncertain")
        }
        outcome.writable = PartitionSet(
            outcome.isReached ? command.partitions : command.partitions.filter(isReplicated))
        command.deliver(outcome)
        return true
    }

    private func hasEnoughCopies(of partition: Int, upTo position: UInt64, for purpose: QuorumRound.Purpose) -> Bool {
        let isSynchronous = node.backlog.log?.isSynchronous.load(ordering: .relaxed) == true
        let position = faults.contains(.acceptsShortAcknowledgement) ? position - min(position, 200) : position
        func hasWrite(_ holder: UInt8) -> Bool {
            holder == nodeID
                ? network.holdings.own[partition].takesClients
                : node.cluster.acknowledgements.has(
                    isSynchronous ? .durable : .applied, node: holder, upTo: position, in: partition)
        }
        if purpose == .reachable {
            return polls.holders(of: partition).allSatisfy { hasWrite($0.node) || !isAlive($0.replica) }
        }
        let electorate = polls.electorate(of: partition)
        return Set(electorate.voters.map(\.node)).count(where: hasWrite) >= electorate.majority
    }
}
