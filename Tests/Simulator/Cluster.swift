/// The module Replication alone, on a simulated network with simulated clocks, from one seed. Its checks read version
/// vectors and cuts, which no client can see. Anything that involves a server's threads belongs in WholeNodeTests.
///
/// The work that a process would do for its node is done here: dialling, moving bytes, calling `turn` when it is
/// wanted. What goes wrong is in `Cluster+Faults`, the clients in `Cluster+Clients`, what must hold in
/// `Cluster+Checks`.
import A2Backlog
import A2Base
import A2Commands
import A2Execution
import A2Keyspace
import A2Membership
import A2NodeState
import A2PeerWire
import A2Replication

public final class Cluster {
    public internal(set) var failures: [String] = []
    public internal(set) var counts = Counts()
    /// Receives a line for each event, for the replay of a seed.
    public var trace: ((String) -> Void)?
    /// Each check prints every node's state of this key.
    public var watchedKey: [UInt8]?
    /// When a node's upkeep last wrote a frame.
    private(set) var amendedAt = Int64.min

    public struct Counts: Sendable {
        public var milliseconds: Int64 = 0
        public var turns = 0
        public var commands = 0
        public var bytes = 0
        public var dials = 0
        public var crashes = 0
        public var joins = 0
        public var departures = 0
        public var newReplicas = 0
        /// The number of replica ids that became free again. `namesTaken` counts those that a node has then taken.
        public var namesFreed = 0
        public var namesTaken = 0
        public var jumps = 0
        public var logReads = 0
        public var statesJoined = 0
        public var gaps = 0
        public var framesApplied = 0
        public var duplicates = 0
        public var heldAhead = 0
        public var restarts = 0
        public var recoveries = 0
        public var batchesLost = 0
        public var snapshots = 0
        public var setBack = 0
        /// Short-lived keys that a sweep has removed by a frame.
        public var sweptKeys = 0
        /// The number of partitions that nodes have taken. `drops` counts those that they have dropped. Only the
        /// partitions that clients use count.
        public var takes = 0
        public var drops = 0

        public static func += (left: inout Counts, right: Counts) {
            left.milliseconds += right.milliseconds
            left.turns += right.turns
            left.commands += right.commands
            left.bytes += right.bytes
            left.dials += right.dials
            left.crashes += right.crashes
            left.joins += right.joins
            left.departures += right.departures
            left.newReplicas += right.newReplicas
            left.namesFreed += right.namesFreed
            left.namesTaken += right.namesTaken
            left.jumps += right.jumps
            left.logReads += right.logReads
            left.statesJoined += right.statesJoined
            left.gaps += right.gaps
            left.framesApplied += right.framesApplied
            left.duplicates += right.duplicates
            left.heldAhead += right.heldAhead
            left.restarts += right.restarts
            left.recoveries += right.recoveries
            left.batchesLost += right.batchesLost
            left.snapshots += right.snapshots
            left.setBack += right.setBack
            left.sweptKeys += right.sweptKeys
            left.takes += right.takes
            left.drops += right.drops
        }
    }

    enum Event {
        /// A node's replication wants to be called.
        case turn(node: Int, life: Int)
        /// Bytes arrive at one end of a connection.
        case arrive(connection: Int, end: Int)
        /// A dial succeeds or fails.
        case connect(node: Int, life: Int, target: Int, to: Int?)
        /// A node learns that a connection of its is gone.
        case lose(connection: Int, end: Int, reason: String)
        case client
        /// The periodic sync of a node's log. The event `walk`, below, writes the next slice of a snapshot.
        case sync(node: Int, life: Int)
        /// A single sync that the node has requested.
        case syncOnce(node: Int, life: Int)
        case walk(node: Int, life: Int)
        case disturb
        case check
        case start(node: Int)
        case stop(node: Int)
        case heal(from: Int, to: Int)
    }

    /// A place in which one process after another runs. The address, the clock and the disk belong to the place, and
    /// outlive each process.
    struct Slot {
        /// The node id; 0 until the cluster has assigned one.
        var number: UInt8
        let address: PeerAddress
        var clock: SimClock
        var lives = 0
        var node: ClusterNode?
        var crashedAt: Int64?
        /// The node will restart by itself.
        var isToRestart = false
        /// The node left or was expelled, and has not come back.
        var isGone = false
        /// Whether the operator starts the node again, empty, after stopping it.
        var comesBack = false
        /// The node's disk; nil for a node that keeps no log.
        var disk: ClusterDisk?
        /// An earlier copy of the disk, to which the node can be set back.
        var copy: ClusterDisk?
        /// The number of the life that began on a copy of the disk; 0 if none did.
        var lifeSetBack = 0

        /// Whether the node's disk is no copy, and its current life did not begin on one, so that it has every write
        /// that it announces.
        var keepsWhatItSays: Bool { disk?.isCopy == false && lifeSetBack != lives }
    }

    var plan: ClusterPlan
    var random: SeededRandom
    var workload: Workload
    var now: Int64 = 1_750_000_000_000
    var queue = EventQueue<Event>()
    var slots: [Slot] = []
    var connections: [SimConnection] = []
    /// By sender and receiver, whether the path between them is cut.
    var cuts: [[Bool]]
    var delays: [[Int64]]
    var ledger = Ledger()
    var shortLived = ShortLivedKeys()
    /// The values that clients have seen and then replaced or deleted, each with the stamps of the writes that removed
    /// it.
    var replaced: [[UInt8]: [Stamp]] = [:]
    var chains = Chains()
    var covered: Set<CutPair> = []
    /// Like `covered`, but for the versions that the other node had on its disk.
    var coveredOnDisk: Set<CutPair> = []
    var pipeIsSlow = false
    var spreading = Spreading()

    public init(seed: UInt64, plan: ClusterPlan) {
        self.plan = plan
        random = SeededRandom(seed: seed)
        workload = Workload(random: SeededRandom(seed: random.next()))
        if plan.patchesMostly { workload.types = .patches }
        cuts = Array(repeating: Array(repeating: false, count: plan.placeCount), count: plan.placeCount)
        delays = []
        for number in 0..<plan.placeCount {
            let clock = SimClock(
                skewMilliseconds: Int64(random.below(Int(2 * plan.skewMilliseconds + 1))) - plan.skewMilliseconds,
                drift: Int64(random.below(2 * plan.driftMax + 1) - plan.driftMax), now: now,
                monotonicStart: Int64(random.below(1_000_000)))
            slots.append(
                Slot(number: plan.assignsNodeIDs ? 0 : UInt8(number + 1), address: Self.address(number), clock: clock))
            delays.append((0..<plan.placeCount).map { _ in [0, 1, 5, 40][random.below(4)] })
        }
        if plan.profile == .unequalDelays {
            delays = delays.map { $0.map { _ in 1 } }
            delays[Int(seed % 2)][2] = 200
        }
        if plan.durablePercent == 0 { return }
        for index in slots.indices where chance(plan.durablePercent) { slots[index].disk = makeDisk(index) }
    }

    private static func address(_ index: Int) -> PeerAddress {
        guard let address = try? PeerAddress(host: "n\(index + 1)", port: 16379) else {
            preconditionFailure("no address")
        }
        return address
    }

    func chance(_ percent: Int) -> Bool { random.below(100) < percent }

    func pick<Choice>(_ choices: [Choice]) -> Choice { choices[random.below(choices.count)] }

    func fail(_ text: String) {
        if failures.count < 20 { failures.append("at \(now - 1_750_000_000_000) ms: \(text)") }
        trace?("✗ \(text)")
    }

    func note(_ text: @autoclosure () -> String) { trace?("\(now - 1_750_000_000_000) \(text())") }

    // MARK: the run

    public func run() {
        let start = now
        if plan.startsApart, chance(25) { isolate(for: 3000 + Int64(random.below(3000))) }
        for index in 0..<plan.nodes { startFounder(index) }
        queue.insert(.client, at: now + 100)
        queue.insert(.check, at: now + 500)
        if !plan.faults.isEmpty { queue.insert(.disturb, at: now + Int64(random.below(1500))) }
        if plan.losesMember {
            advance(to: start + plan.milliseconds / 3)
            loseMember()
        }
        advance(to: start + plan.milliseconds)
        if failures.isEmpty { quiesce() }
        counts.milliseconds += now - start
        for index in slots.indices { collect(index) }
    }

    /// Runs the events that are due up to the time `end`, unless a check fails first.
    func advance(to end: Int64) {
        Invariants.observe(fail) {
            while failures.isEmpty, let time = queue.nextTime, time <= end, let (_, event) = queue.next() {
                now = max(now, time)
                happen(event)
            }
        }
        now = max(now, end)
    }

    private func happen(_ event: Event) {
        switch event {
        case .turn(let index, let life):
            if let node = running(index, life), node.nextTurn <= now { turn(index) }
        case .arrive(let connection, let end): arrive(connection, end)
        case .connect(let index, let life, let target, let to):
            connect(from: index, life: life, target: target, to: to)
        case .lose(let connection, let end, let reason): lose(connection, end, reason)
        case .client:
            serveClient()
            if !isQuiescing { queue.insert(.client, at: now + 1 + Int64(random.below(2 * plan.clientMilliseconds))) }
        case .disturb:
            if !isQuiescing {
                disturb()
                queue.insert(.disturb, at: now + 1 + Int64(random.below(2 * plan.disturbMilliseconds)))
            }
        case .sync(let index, let life): if let node = running(index, life) { sync(index, node) }
        case .syncOnce(let index, let life): if let node = running(index, life) { syncNow(index, node) }
        case .walk(let index, let life): if let node = running(index, life) { walk(index, node) }
        case .check:
            check("meanwhile")
            if !isQuiescing { queue.insert(.check, at: now + 300 + Int64(random.below(800))) }
        case .start(let index): if slots[index].node == nil, index != lostPlace { start(index) }
        case .stop(let index): stop(index, returns: slots[index].comesBack || chance(40))
        case .heal(let from, let to): heal(from, to)
        }
    }

    var isQuiescing = false
    /// The place of the member that never returns.
    var lostPlace: Int?
    /// The ids of all clusters that nodes have founded, oldest first.
    var knownClusters: [ClusterID] = []
    var latestCluster: ClusterID? { knownClusters.last }
    /// The operator has run A2.INIT, or has started a node without --peer beside others.
    var mayHaveTwoClusters = false

    func running(_ index: Int, _ life: Int) -> ClusterNode? {
        guard let node = slots[index].node, node.life == life else { return nil }
        return node
    }

    /// The indices of the slots whose process is running, and has not left or been expelled.
    var members: [Int] { slots.indices.filter { slots[$0].node != nil && slots[$0].node?.isOutside == false } }

    func moment(_ index: Int) -> Moment {
        slots[index].clock.moment(now, clusterLead: slots[index].node?.stack.clusterLead)
    }

    // MARK: processes

    private func startFounder(_ index: Int) {
        if plan.profile == .founding, chance(40) { return planReturn(index) }
        let others = (0..<plan.nodes).filter { $0 != index }
        // The node's configured peers; it has to discover the rest.
        let seeds = chance(50) ? others : others.filter { $0 == (index + 1) % plan.nodes || chance(40) }
        start(index, seeds: seeds)
    }

    /// Starts a process in this slot. Its seeds are all other nodes, one member, or none if its disk lists its peers.
    func start(_ index: Int) {
        var seeds = slots.indices.filter { $0 != index && (slots[$0].node != nil || slots[$0].isToRestart) }
        if seeds.count > 1, chance(50), case let one = pick(seeds), slots[one].node?.isComplete == true {
            seeds = [one]
        }
        // The node finds its former peers by itself.
        if let disk = slots[index].disk, !disk.cluster.isLoading, chance(30) {
            let known = (KeptReplication(disk.members)?.members ?? []).map(\.node)
            if seeds.allSatisfy({ known.contains(slots[$0].number) }), !seeds.isEmpty { seeds = [] }
        }
        start(index, seeds: seeds)
    }

    func start(_ index: Int, seeds: [Int]) {
        var settings = ReplicationSettings(
            nodeNumber: plan.assignsNodeIDs ? 1 : slots[index].number, name: "node\(index + 1)", region: region(index),
            cluster: "simulated",
            incarnation: UInt128(random.next()), advertise: slots[index].address,
            seeds: seeds.map { slots[$0].address }, linkKey: plan.hasSecret ? [UInt8](1...32) : [])
        settings.isNodeNumberGiven = !plan.assignsNodeIDs
        if seeds.isEmpty, slots[index].disk?.cluster.id == nil, slots.contains(where: { $0.node != nil }) {
            mayHaveTwoClusters = true
        }
        settings.readableLevel = plan.readableLevel
        settings.timing = plan.timing
        settings.timing.tunnelMilliseconds = 0
        settings.placement = placement(index)
        settings.bounds.linkOutputBytesMax = plan.outputBytesMax
        settings.bounds.stateMessageBytesMax = plan.stateMessageBytesMax
        slots[index].lives += 1
        slots[index].isToRestart = false
        slots[index].isGone = false
        slots[index].comesBack = false
        guard let node = slots[index].disk == nil ? bear(index, settings) : wake(index, settings) else { return }
        slots[index].node = node
        note("node \(slots[index].number) starts, life \(node.life), seeds \(seeds.map { slots[$0].number })")
        #if DEBUG
            if !plan.mergeFaults.isEmpty { node.core.leaveOut(plan.mergeFaults) }
            node.stack.leaveOut(ofQuotas: plan.faultsOfQuotas)
            node.stack.leaveOut(plan.faultsOfReplication)
            if let forced = spreading.keptPlans[index] { node.stack.force(plan: forced) }
        #endif
        node.formerHolding = Holding(of: node.core.node.partitions)
        node.stack.start(moment(index))
        obey(index)
        planTurn(index, in: 0)
    }

    /// Creates a node that starts without data.
    private func bear(_ index: Int, _ settings: ReplicationSettings) -> ClusterNode {
        ClusterNode(
            settings: settings, life: slots[index].lives, backlogBytes: plan.backlogBytes, hasQuotas: plan.hasQuotas,
            hasAllDatabases: plan.hasAllDatabases,
            random: &random)
    }

    func planTurn(_ index: Int, in milliseconds: Int64) {
        let due = (now + milliseconds + plan.turnMilliseconds - 1) / plan.turnMilliseconds * plan.turnMilliseconds
        guard let node = slots[index].node, due < node.nextTurn else { return }
        node.nextTurn = due
        queue.insert(.turn(node: index, life: node.life), at: node.nextTurn)
    }

    /// Runs the upkeep that an event loop does for one partition, which may write a frame.
    func maintain(_ index: Int, _ node: ClusterNode, _ partition: Int) {
        node.core.setClock(moment(index).unixMilliseconds)
        renewLease(index)
        let end = node.core.node.backlog.end
        let sentBefore = node.core.sent.count
        var left = 20
        while node.core.executor.maintain(partition, bucketsMax: 4), left > 0 { left -= 1 }
        guard node.core.node.backlog.end != end else { return }
        amendedAt = now
        note("node \(slots[index].number) writes to partition \(partition) during maintenance")
        drain(index)
        if plan.hasShortLivedKeys { checkSweep(index, node, node.core.sent[sentBefore...]) }
        planTurn(index, in: 1)
    }

    func turn(_ index: Int) {
        guard let node = slots[index].node else { return }
        node.nextTurn = .max
        counts.turns += 1
        node.turns += 1
        let moment = moment(index)
        renewLease(index)
        let wasShut = node.core.node.writeGate != nil
        let sweeps = plan.sweepsMeanwhile && node.turns % 8 == 0
        for partition in Self.watchedPartitions where sweeps || node.core.partition(partition).pointee.hasAmendments {
            maintain(index, node, partition)
        }
        let wanted = node.stack.turn(moment)
        obey(index)
        if wasShut, node.core.node.writeGate == nil { checkPast(index, node) }
        drain(index)
        pump(index)
        planTurn(index, in: max(wanted - moment.monotonic, 1) + Int64(random.below(3)))
        if isSpread { notePhases(index, node) }
    }

    /// Carries out the actions that the node's replication requests.
    func obey(_ index: Int) {
        guard let node = slots[index].node else { return }
        noteName(index, node)
        while true {
            let actions = node.network.takeActions()
            if actions.isEmpty { return }
            for action in actions {
                switch action {
                case .dial(let target, let address): dial(index, target, address)
                case .close(let link): close(index, link)
                case .readLog(let link, let read):
                    node.stack.logRead(link: link, readLog(index, read), moment(index))
                    planTurn(index, in: 1)
                case .endLogRead: break
                case .keepMembers(let entries):
                    slots[index].disk?.members = KeptReplication(members: entries).encoded
                case .noteResumePoints(let points, let onceSynced):
                    if !onceSynced { slots[index].disk?.resumePoints = points }
                case .keepCluster(let cluster): keep(cluster, index, node)
                case .keepReplica(let own, let isUnsure):
                    slots[index].disk?.replica = own.replica
                    slots[index].disk?.knownIncarnation = own.incarnation
                    slots[index].disk?.isUnsure = isUnsure
                    node.isUnsure = isUnsure
                    if own.incarnation != node.settings.incarnation, own.replica.isPooled { counts.namesTaken += 1 }
                    slots[index].number = own.node
                case .syncLog: queue.insert(.syncOnce(node: index, life: node.life), at: now + Int64(random.below(6)))
                case .direct, .noteMemberAway, .keepRuns, .noteRuns: break
                case .writeFormatLevel(let level): node.core.node.backlog.formatLevel = level
                case .enterTunnel, .serveTunnel: fail("only whole nodes have tunnels")
                case .exitForRestart: break
                case .noteMetersBooked: slots[index].disk?.hasBookedMeters = true
                case .keepHome: slots[index].disk?.isCopy = false
                case .log(let severity, let text):
                    node.lines.append(ClusterNode.Line(severity: severity, text: text))
                    note("\(slots[index].number) \(severity): \(text)")
                    if text.hasPrefix("every reachable member has") { checkDeparture(index, node) }
                    if text.contains("replica id can be reused") { counts.namesFreed += 1 }
                    if text.hasPrefix("this node continues to leave") { expectDeparture(index, node) }
                    noteRefusal(index, node, text)
                    obeyOperator(index, node, text)
                    if severity == .error, !isExpected(text) { fail("node \(slots[index].number) says: \(text)") }
                }
            }
        }
    }

    private func keep(_ cluster: KeptCluster, _ index: Int, _ node: ClusterNode) {
        node.cluster = cluster
        slots[index].disk?.cluster = cluster
        if cluster.isLoading { slots[index].disk?.isWhole = false }
        checkFormation(index, node)
    }

    private func isExpected(_ text: String) -> Bool {
        let isOfPlan =
            switch plan.profile {
            case .flips: text.hasPrefix("protocol error")
            case .clocks, .skewed, .everything, .diskEverything: text.contains("clock")
            default: false
            }
        let isOfOperator = plan.durablePercent > 0 && text.hasPrefix("this node has left")
        return isOfPlan || isOfOperator || text.hasPrefix("this node was expelled")
            || text.hasPrefix("this node was replaced") || text.contains("accepted writes under a replica id")
    }

    /// Checks that no peer has more of the node's own earlier writes than the node, which has just begun to accept
    /// writes.
    private func checkPast(_ index: Int, _ node: ClusterNode) {
        guard node.life > 1 else { return }
        for other in slots.indices where other != index && knowsMore(other, of: node, at: index) {
            fail("node \(slots[index].number) takes writes, and \(slots[other].number) knows more of its past")
        }
    }

    /// Whether the node at `index` refuses the data directory of `other`. An expelled node that restarts may not know of
    /// its expulsion and write under a spare id that the members have taken back, but no member accepts those writes.
    func isExpelled(_ other: Int, accordingTo index: Int) -> Bool {
        guard let incarnation = slots[other].disk?.incarnation, let table = slots[index].disk?.members else {
            return false
        }
        return (KeptReplication(table)?.members ?? []).contains {
            $0.status == .expelled && Incarnation.isOfOneDirectory($0.incarnation, incarnation)
        }
    }

    private func knowsMore(_ other: Int, of node: ClusterNode, at index: Int) -> Bool {
        guard !isExpelled(other, accordingTo: index) else { return false }
        var theirs: [VersionVector] = []
        if let peer = slots[other].node {
            // A node that is leaving still hands on what it has.
            guard peer.cluster.id == node.cluster.id, !peer.isOutside || peer.isHandingOver && !peer.hasLeft else {
                return false
            }
            // The members refuse a joiner that only an expelled node has admitted, so its data never reaches them.
            let isListed = node.report.peers.contains { $0.node == slots[other].number }
            if peer.core.node[gate: .membershipInDoubt] != nil, !isListed { return false }
            theirs = Self.watchedPartitions.map(peer.versions)
        } else if let disk = slots[other].disk, disk.cluster.id == node.cluster.id {
            theirs = (disk.isCut ? nil : disk.batches.last?.versions) ?? disk.synced ?? []
        }
        return zip(theirs, Self.watchedPartitions).contains {
            node.phase($1).takesClients && $0[node.replica] > node.versions($1)[node.replica]
        }
    }

    /// Adds the counters of the slot's current process to `counts`.
    func collect(_ index: Int) {
        guard let node = slots[index].node else { return }
        let report = node.report
        counts.statesJoined += Int(report.statesJoined)
        counts.gaps += Int(report.gaps)
        counts.framesApplied += Int(report.framesApplied)
        counts.duplicates += Int(report.duplicates)
        counts.heldAhead += Int(report.framesAhead)
        counts.jumps += node.lines.count { $0.text.contains("starting a full resync") }
        for text in node.core.failures { fail(text) }
        if report.forks > 0 { fail("node \(slots[index].number) counted \(report.forks) forks") }
        if report.divergedKeys > 0 { fail("node \(slots[index].number) found \(report.divergedKeys) keys diverged") }
    }
}
