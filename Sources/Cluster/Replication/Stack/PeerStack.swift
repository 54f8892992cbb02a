/// The network and the protocols on it: everything that runs on the peer thread.
///
/// The driver passes connection events to `network`, calls `turn` when time has passed or frames were written, and
/// performs the I/O that `PeerNetwork.takeActions` asks for. New protocols are created and registered here.
import A2Backlog
import A2Base
import A2Commands
import A2Execution
import A2Keyspace
import A2Membership
import A2NodeState
import A2PeerWire

public final class PeerStack {
    public let network: PeerNetwork
    let replicator: Replicator
    let moves: Moves
    private let antiEntropy: AntiEntropy
    private let quarantineRepair: QuarantineRepair
    private let quotas: QuotaExchange
    private let pubSub: PubSubExchange
    private let reads: ReadExchange
    private let claims: ClaimKeeper
    private let health: HealthExchange
    private let quorums: QuorumExchange
    private let freshness: FreshnessCheck
    private let floors: FloorKeeper
    private let planFollower: PlanFollower
    private let formatLevels: FormatLevelKeeper
    private let reporter: ClusterReporter
    private var schedule = TurnSchedule()

    public init(
        node: Node, locking: PartitionLocks, settings: ReplicationSettings, statistics: LoopStatistics,
        random: SeededRandom,
        workers: PeerWorkers = .none, recovered: RecoveredState = RecoveredState()
    ) {
        var random = random
        let executor = Executor(
            node: node, locking: locking, statistics: statistics, random: SeededRandom(seed: random.next()))
        network = PeerNetwork(
            node: node, settings: settings, random: random, lanes: workers.lanes, recovered: recovered)
        replicator = Replicator(network, executor: executor, workers: workers, recovered: recovered)
        quotas = QuotaExchange(replicator, meters: recovered.meters)
        moves = Moves(replicator, quotas: quotas, recovered: recovered)
        antiEntropy = AntiEntropy(replicator)
        pubSub = PubSubExchange(network, hasHoles: replicator.hasHoles)
        reads = ReadExchange(replicator)
        health = HealthExchange(network)
        reporter = ClusterReporter(replicator)
        let polls = VersionPolls(replicator)
        claims = ClaimKeeper(replicator, polls, recovered: recovered)
        quorums = QuorumExchange(polls)
        freshness = FreshnessCheck(replicator)
        quarantineRepair = QuarantineRepair(replicator, freshness)
        floors = FloorKeeper(replicator)
        planFollower = PlanFollower(network)
        formatLevels = FormatLevelKeeper(network)
        network.register(formatLevels)
        network.register(planFollower)
        network.register(freshness)
        // On a link, a holding precedes the version report that it applies to.
        network.register(moves)
        network.register(replicator)
        network.register(replicator.spares)
        network.register(floors)
        network.register(antiEntropy)
        network.register(quarantineRepair)
        network.register(quotas)
        network.register(pubSub)
        network.register(reads)
        network.register(polls)
        network.register(claims)
        network.register(health)
        network.register(quorums)
        network.register(reporter)
        network.register(reporter.fitness)
    }

    public var logEntriesWritten: UInt64 { replicator.executor.context.pointee.logEntriesWritten }
    /// Whether the driver may leave the input of the links unread until the deadline of the last turn.
    public var defersInput: Bool {
        network.isBatching && network.pace.hidesInput && replicator.isSteady && !replicator.acknowledger.hasWaiters
    }

    public var hasAllOwnWrites: Bool { replicator.hasAllOwnWrites }
    public var clusterLead: ClockLead? { network.clock.lead }

    /// Starts the network and replication. Call once, before anything else.
    public func start(_ now: Moment) {
        network.start(now)
        replicator.start(now)
        if network.formation.isWaiting { network.node.quotas.roster = quotas.shares.roster }
        // Any other reason to reject writes has set its own gate by now.
        network.node[gate: .starting] = nil
        reporter.publish(now)
    }

    /// Runs the due timers and fills the links' outputs. Returns the latest monotonic time for the next call.
    public func turn(_ now: Moment) -> MonotonicTime {
        network.setStreamClock(now)
        if isStreamTurn(now) {
            replicator.acknowledger.tick(hasHoles: replicator.hasHoles)
            if network.fillLinks(now) { return now.monotonic }
            return max(min(schedule.due, network.nextStream(now)), now.monotonic)
        }
        replicator.finishLongMerges(now)
        network.hasNews = false
        replicator.advanceFormation(now)
        network.dialDueTargets(now)
        network.dropSilent(now)
        guard network.linksWithPeers else {
            reporter.publishIfDue(now)
            return max(min(network.nextDial, reporter.nextTick(now)), now.monotonic)
        }
        network.runDetector(now)
        if quotas.isClockSetBack(now) { quotas.reviewShares(now) }
        if network.membership.isDraining, !replicator.recovery.isAsking, network.isDrained { leave(now) }
        let hasMore = network.tick(now)
        replicator.releaseLargeFrames()
        network.keepMembers()
        network.keepResumePoints(now)
        reporter.publishIfDue(now)
        #if DEBUG
            if Invariants.isObserved {
                network.checkInvariants()
                replicator.checkInvariants()
                quorums.checkInvariants(now)
                moves.checkInvariants()
            }
        #endif
        let timers = min(network.maintainDirectLinks(now), network.nextTick(now))
        schedule.noteFullTurn(timersDue: timers, now)
        let next = min(timers, network.nextBatch)
        return hasMore ? now.monotonic : max(next, now.monotonic)
    }

    private func isStreamTurn(_ now: Moment) -> Bool {
        let node = network.node
        if node.listeners.interest.hasNews { network.streamMessageCount &+= 1 }
        return schedule.isStreamTurn(
            traffic: node.backlog.end &+ network.streamMessageCount, durablePosition: node.backlog.log?.durablePosition,
            now) && !network.hasNews && replicator.isSteady && quorums.isIdle && !node.quotas.hasCalls
            && node.backlog.log?.tellsOnlyDurable != true
    }

    public func logRead(link number: Int, _ outcome: LogReadOutcome, _ now: Moment) {
        network.setClock(now)
        replicator.logRead(link: number, outcome)
    }

    public func request(_ request: PeerRequest, _ now: Moment) {
        network.setClock(now)
        switch request {
        case .sync(let number):
            for link in network.downstreams where number == nil || link.peer?.node == number {
                antiEntropy.startComparison(link, isPaced: false, now)
            }
        case .takeCopy(let number, let key): antiEntropy.takeCopy(of: number, for: key)
        case .link(let number, let policy): network.setPolicy(number, policy, now)
        case .expel(let number, let isForced, let isDead):
            if isDead { network.noteOff(number) }
            network.expel(number, isForced: isForced, now)
        case .leave: if network.isDrained || !network.membership.isStaying { leave(now) } else { drain() }
        case .place(let options, let replaceAfterMilliseconds):
            network.settings.timing.replaceAfterMilliseconds = replaceAfterMilliseconds
            network.place(options)
        case .raiseFormatLevel(let level): formatLevels.raise(to: level)
        case .retire(let number): network.setRetired(true) { $0.node == number && !$0.status.isGone }
        case .admit(let name): network.setRetired(false) { $0.name == name || $0.shownName == name }
        case .trust(let trust): network.adopt(trust)
        case .initialize: replicator.initialize(now)
        case .handOver:
            guard network.linksWithPeers else { return }
            quotas.bookMeters(now)
            replicator.startHandOver(now)
        case .goodbye: goodbye(now)
        }
    }

    /// Starts a quorum request. `deliver` is called exactly once with its outcome.
    public func submit(_ request: QuorumRequest, _ now: Moment, deliver: @escaping (QuorumOutcome) -> Void) {
        quorums.submit(request, now, deliver: deliver)
    }

    public func hasHandedOver(_ now: Moment) -> Bool { replicator.hasHandedOver(now) }

    private func drain() {
        network.membership.drain()
        network.place(network.settings.placement)
        network.log(
            .notice, "this node leaves the cluster once other nodes have taken its partitions; see A2.PLACEMENT")
        network.notify(.statusChanged)
    }

    /// Stops accepting writes. The node leaves once its peers have all its writes.
    private func leave(_ now: Moment) {
        guard !network.membership.isOut else { return }
        let mayWrite = quotas.mayWrite(now)
        network.membership.leave()
        // Record the leave in the member table, so that it continues after a restart even if there was nothing to
        // drain.
        network.place(network.settings.placement)
        network.barWrites("this node is leaving the cluster and rejects writes")
        if mayWrite { quotas.bequeathBudgets(now) }
        network.log(
            .notice,
            "this node is leaving the cluster: it rejects writes, and waits until loaded members have all its data")
    }

    private func goodbye(_ now: Moment) {
        defer { for link in network.links { network.close(link) } }
        guard network.linksWithPeers else { return network.actions.append(.noteMetersBooked) }
        if replicator.handOver == nil { quotas.bookMeters(now) }
        if network.node.backlog.log == nil { replicator.spares.handBack() }
        replicator.sendLast(now)
        network.announce(own: .dead)
    }

    #if DEBUG
        public func leaveOut(_ rules: ReplicatorFaults) {
            network.faults = rules
            network.formation.ignoresSilentNodes = rules.contains(.foundsWithoutSilentNodes)
            network.formation.skipsPromises = rules.contains(.skipsPromises)
        }

        /// For tests: sets the planned holders of each partition in place of the computed plan; nil restores that plan.
        public func force(plan: [[UInt8]]?) { moves.forcedPlan = plan }

        public func leaveOut(ofQuotas rules: QuotaFaults) { quotas.shares.roster.faults = rules }
    #endif
}
