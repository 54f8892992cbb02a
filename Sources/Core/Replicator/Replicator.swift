/// One node's replication: what it sends its peers, what it takes in from them, and how it mends what is missing.
///
/// A state machine without sockets, clocks or threads. The shell (Server's peer thread, or the simulator) opens
/// connections when told to, moves bytes in and out, and calls `turn` when time has passed or frames were
/// written; what it is to do comes back as actions. Links stand in `Replicator+Links`, the two directions in
/// `+Sending` and `+Receiving`, peers behind the backlog in `+LogService`, fences and cuts in `+Stability`, state
/// transfer in `+Repair`, the member table in `+Members`, and whether we are in it in `+Standing`. These
/// extensions send, log and lock; the values in `States` own the phases and their transitions.
import Base
import CRDT
import Commands
import Engine
import NodeState
import Replication
import Synchronization

public final class Replicator<Locking: PartitionLocking> {
    let settings: ReplicationSettings
    let node: Node
    var executor: Executor<Locking>
    var random: SeededRandom
    var actions: [PeerAction] = []

    /// Ascending by number.
    var links: [PeerLink] = []
    var targets: [DialTarget] = []
    /// Ascending by replica: every peer that we have ever shaken hands with.
    var peers: [Peer] = []

    var members = MemberTable()
    var detector: FailureDetector
    var stability = Stability()
    /// For each replica the fence behind which everything of it has been applied here, in all partitions.
    var fences = VersionVector()
    /// There are peers, or there will be: the partitions' cuts come from here.
    var isCounting = false
    /// Cuts or fences have moved, and the partitions have not heard of it.
    var adoptsCuts = false

    var formation: ClusterFormation
    var nodeIDs: NodeIDAssignment
    var standing = Standing()
    var departures = Departures()
    var past: OwnPast
    var loading = Loading()
    var clock = ClockWatch()
    var health = HealthWatch()
    var pace = HeartbeatPace()
    var onDisk = OnDisk()
    /// Set when the process is about to end.
    var handOver: HandOver?

    #if DEBUG
        var faults: ReplicatorFaults = []
    #else
        var faults: ReplicatorFaults { [] }
    #endif

    var held: HeldFrames
    var repair = RepairPlan()
    var surveys = SurveyScheduler()
    var eviction = EvictionWatch()
    /// The one of our directory under which we are known.
    var incarnation: UInt128
    var counters = ReplicationCounters()
    var nextReportMilliseconds: Int64 = 0
    var complaints = Complaints()
    var policies = LinkPolicies()
    var shares: Shares
    var gifts = Gifts()

    public init(
        node: Node, locking: Locking, settings: ReplicationSettings, statistics: LoopStatistics, random: SeededRandom,
        recovered: RecoveredPast = RecoveredPast()
    ) {
        self.settings = settings
        self.node = node
        incarnation = recovered.incarnation ?? settings.incarnation
        var random = random
        executor = Executor(
            node: node, locking: locking, statistics: statistics, random: SeededRandom(seed: random.next()))
        executor.context.pointee.streamReceipts = StreamReceipts()
        detector = FailureDetector(
            own: node.replica, timing: settings.timing.detector, random: SeededRandom(seed: random.next()))
        held = HeldFrames(bytesMax: settings.bounds.heldFrameBytesMax)
        past = OwnPast(recovered)
        shares = Shares(roster: QuotaRoster(alone: node.replica.node, isAdmitted: false), meters: recovered.meters)
        formation = ClusterFormation(.waiting, settings, ticket: random.next())
        nodeIDs = NodeIDAssignment(promises: recovered.cluster.promises)
        self.random = random
        resume(recovered)
    }

    /// The replica this node writes as: the next generation once it could not be sure of its past.
    var replica: Replica { node.replica }

    public var hasEverMet: Bool { members.replicas.contains { $0.node != replica.node } }

    /// To be called once, before anything else.
    public func start(_ now: Moment) {
        setClock(now)
        startClockGuard(now)
        for address in settings.seeds { addTarget(address) }
        if formation.isWaiting { startWaiting(now) } else { resumeMembership(now) }
        pace.start(now)
        publishReport(now)
    }

    /// The disk has a cluster.
    private func resumeMembership(_ now: Moment) {
        // A restored directory has no member table.
        let wasStandalone = !members.replicas.isEmpty && !past.isCopy && !past.isUnsure && executor.isStandalone
        members.admit(identity)
        // The process may have ended between taking a name and giving up the one before.
        for former in members.present where isOurs(former) && former.replica != replica {
            members.leave(former.replica)
        }
        recount()
        for entry in members.present where entry.replica.node != replica.node { addTarget(entry.address) }
        let asks = formation.isJoining || !targets.isEmpty && (hasEverMet || !wasStandalone)
        if asks || hasEverMet { startCountingPartitions() }
        resumeDepartures()
        node.isLoading = !formation.isMember
        if formation.isDeparted {
            barWrites("this node has left the cluster: it joins anew when a member answers")
        } else if asks, formation.isJoining || !faults.contains(.noGate) {
            startAskingForPast(now)
        } else {
            settleHome()
            if node.writeGate == .asksForPast { node.writeGate = nil }
        }
        if !formation.isDeparted { noteOwnEntry(now) }
        startShares(now)
    }

    /// Time has passed, or frames were written: does what is due and fills the links' outputs. Returns when it wants
    /// to be called again at the latest, in monotonic milliseconds.
    public func turn(_ now: Moment) -> Int64 {
        setClock(now)
        advanceFormation(now)
        dialWhatIsDue(now)
        dropSilent(now)
        if formation.isWaiting || formation.isDeparted {
            if now.monotonicMilliseconds >= nextReportMilliseconds { publishReport(now) }
            return max(min(nextDialMilliseconds, nextReportMilliseconds), now.monotonicMilliseconds)
        }
        runDetector(now)
        if isClockSetBack(now) { reviewShares(now) }
        // Before any fence: what a wrong clock has promised cannot be taken back.
        checkClock(now)
        if now.monotonicMilliseconds >= pace.nextMilliseconds { beat(now) }
        settle()
        compareWhatIsDue(now)
        advanceSurveys(now)
        askForStates(now)
        checkLoading(now)
        checkPast(now)
        checkStanding(now)
        leaveWhenTold()
        acknowledgeWhatIsDurable()
        shareQuotas(now)
        passOnNews()
        var hasMore = false
        for link in links where link.isEstablished {
            if !link.isUpstream { acknowledge(link) }
            hasMore = (link.isUpstream ? fill(link, now) : fillWithPieces(link)) || hasMore
        }
        releaseLargeFrames()
        keepMembers()
        keepResumePoints(now)
        if now.monotonicMilliseconds >= nextReportMilliseconds { publishReport(now) }
        // Filling one link may have brought messages for another.
        hasMore =
            hasMore
            || links.contains {
                $0.isUpstream && $0.stream.isEmpty
                    && $0.messages.messages.first?.position ?? .max <= $0.sending.cursor
            }
        return hasMore ? now.monotonicMilliseconds : nextDeadline(now)
    }

    /// What there is to be sent on a link; nil for one that is gone.
    public func output(link number: Int) -> UnsafeMutablePointer<ByteBuffer>? { link(number)?.outgoing }

    public func takeActions() -> [PeerAction] {
        defer { actions.removeAll(keepingCapacity: true) }
        return actions
    }

    private var nextDialMilliseconds: Int64 {
        targets.lazy.filter { $0.state == .waiting && self.isWorthDialling($0) }.map(\.nextDialMilliseconds).min()
            ?? .max
    }

    private func nextDeadline(_ now: Moment) -> Int64 {
        if past.phase == .opening { return now.monotonicMilliseconds }
        var next = min(pace.nextMilliseconds, nextReportMilliseconds, nextDialMilliseconds)
        if node.quotas.isUsed.load(ordering: .relaxed) { next = min(next, gifts.nextTickMilliseconds) }
        if links.contains(where: { $0.sending.owesPosition && $0.stream.isEmpty }) {
            next = min(next, now.monotonicMilliseconds + 1)
        }
        if let due = repair.nextDueMilliseconds(after: now.monotonicMilliseconds) { next = min(next, due) }
        if let due = surveys.nextMilliseconds(now) { next = min(next, due) }
        return max(next, now.monotonicMilliseconds)
    }

    func setClock(_ now: Moment) {
        executor.context.pointee.nowMilliseconds = now.unixMilliseconds
        executor.context.pointee.access.seconds = UInt32(truncatingIfNeeded: now.unixMilliseconds / 1000)
    }

    /// Shuts the gate for good: neither peers' answers nor a clock that is right again open it.
    func barWrites(_ reason: String) {
        past.giveUp()
        clock.yieldGate()
        node.writeGate = WriteGate("READONLY \(reason)")
    }

    func link(_ number: Int) -> PeerLink? { links.first { $0.number == number } }

    func log(_ severity: LogSeverity, _ text: String) { actions.append(.log(severity, text)) }

    /// Logs a refusal, unless one of its kind was logged a moment ago.
    func logRefusal(_ text: String, _ limiter: inout LogLimiter, _ now: Moment) {
        guard let withheld = limiter.note(nowMilliseconds: now.monotonicMilliseconds) else { return }
        log(.warning, withheld > 0 ? "\(text) (\(withheld) more were refused before)" : text)
    }
}

/// What has been counted since the start, for INFO and A2.PEERS.
struct ReplicationCounters {
    var framesReceived: UInt64 = 0
    var framesApplied: UInt64 = 0
    var duplicates: UInt64 = 0
    var framesHeld: UInt64 = 0
    var gaps: UInt64 = 0
    var forks: UInt64 = 0
    var statesJoined: UInt64 = 0
    var keysRepaired: UInt64 = 0
    var statesServed: UInt64 = 0
    var framesServedFromLog: UInt64 = 0
    var bytesServedFromLog: UInt64 = 0
    /// Keys that differed although both sides had applied the same.
    var divergedKeys: UInt64 = 0
    var refusals: UInt64 = 0
    var clusterConflicts: UInt64 = 0
    var heldAhead: UInt64 = 0
}

/// A node that we have shaken hands with.
struct Peer {
    var identity: PeerIdentity
    /// What of its backlog has been applied here, for going on where a link broke off.
    var resumePosition: UInt64?
    /// The same, as far as it is on the disk.
    var resumeOnDisk: UInt64?
    /// Link numbers; we to it, and it to us.
    var upstream: Int?
    var downstream: Int?
    var roundTripMilliseconds: Int64?
    /// Its maxmemory, 0 for none; nil while it has not said.
    var memoryLimitBytes: UInt64?
    var framesReceived: UInt64 = 0
    var framesSent: UInt64 = 0
    var bytesReceived: UInt64 = 0
    var bytesSent: UInt64 = 0
    var keysRepaired: UInt64 = 0
}
