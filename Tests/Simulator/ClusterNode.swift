/// One process of a cluster: a node with its data, a client's executor and its replication, from start to end.
/// A node that restarts after a crash is a new instance: nothing is left of the former but its address.
import A2Base
import A2CRDT
import A2Commands
import A2Execution
import A2Keyspace
import A2Membership
import A2NodeState
import A2PeerWire
import A2Replication

/// A node's wall clock and monotonic clock, as deviations from the time of the simulation.
struct SimClock {
    var skewMilliseconds: Int64
    /// Parts in a million that the clock gains.
    var drift: Int64
    private let origin: Int64
    private let monotonicStart: Int64

    init(skewMilliseconds: Int64, drift: Int64, now: Int64, monotonicStart: Int64) {
        self.skewMilliseconds = skewMilliseconds
        self.drift = drift
        self.monotonicStart = monotonicStart
        origin = now
    }

    func moment(_ now: Int64, clusterLead: ClockLead?) -> Moment {
        let gained = (now - origin) * drift / 1_000_000
        let uptime = monotonicStart + now - origin + gained
        return Moment(
            machine: UnixTime(milliseconds: now + skewMilliseconds + gained),
            monotonic: MonotonicTime(milliseconds: uptime), raw: RawTime(milliseconds: uptime), clusterLead: clusterLead
        )
    }
}

extension PeerWorkers {
    /// A job runs while it is awaited: at every third attempt, or when the wait has no limit.
    fileprivate static var simulated: PeerWorkers {
        var jobs: [Int: () -> Void] = [:]
        var attemptCount = 0
        return PeerWorkers(
            lanes: Lanes(count: 4) { lanes, body in (0..<lanes).reversed().forEach(body) }, slotCount: 2,
            start: { jobs[$0] = $1 },
            wait: { slot, timeoutMilliseconds in
                attemptCount += 1
                guard jobs[slot] == nil || timeoutMilliseconds < 0 || attemptCount.isMultiple(of: 3) else { return nil }
                jobs.removeValue(forKey: slot)?()
                return 0
            })
    }
}

final class ClusterNode {
    struct Line {
        let severity: LogSeverity
        let text: String
    }

    /// One side of a connection as this node has it.
    struct Link {
        let number: Int
        let connection: Int
        let end: Int
        let input: UnsafeMutablePointer<ByteBuffer>
        var isClosing = false
    }

    let core: SimNode
    let stack: PeerStack
    let settings: ReplicationSettings
    let life: Int
    var links: [Link] = []
    var nextLink = 1
    /// The time of the node's next turn. The queue may still hold superseded turns, which are ignored unless this time
    /// has come.
    var nextTurn = Int64.max
    var turns = 0
    var lines: [Line] = []
    /// The node has left or was expelled: it takes no part in what all must agree on.
    var isOutside = false
    /// A peer has refused the node, which is about to be stopped and emptied. It gets no more clients, although other
    /// peers may accept it, so that its write gate may be open.
    var isGivenUp = false
    var isAskedToLeave = false
    /// The node's holding at the last check.
    var formerHolding = Holding.everything
    /// The partitions that this process has dropped.
    var dropped = PartitionSet()
    /// Whether the node has been asked to leave, and is waiting until another node has all its writes.
    var isHandingOver: Bool { core.node.writeGate?.text.hasPrefix("READONLY this node is leaving") == true }
    /// The hand-over is complete. No member will link with this process again.
    var hasLeft: Bool { lines.contains { $0.text.hasSuffix("it has left the cluster and can be stopped") } }
    /// A member refuses the node because of its replica id, so the operator has to start it empty.
    var isRefused = false
    /// The node has lost the only copy of a partition, and may join once the operator has given that up.
    var needsExpel = false
    /// The cluster state that the node last asked to persist.
    var cluster: KeptCluster
    var isUnsure: Bool
    /// The replica id that the node had at the last check.
    var formerReplica: Replica
    /// The number of the node's own frames that have been read.
    var framesRead = 0

    /// A snapshot being written, where there is a disk.
    var walk: ClusterWalk?
    /// The versions that the node recovered from its disk, by watched partition.
    var recovered: [Int: VersionVector] = [:]
    /// The node's disk had everything that it ever sent or acknowledged.
    var isWhole = false

    convenience init(
        settings: ReplicationSettings, life: Int, backlogBytes: Int, hasQuotas: Bool = false,
        hasAllDatabases: Bool = false,
        recovered: RecoveredState = RecoveredState(), random: inout SeededRandom
    ) {
        let core = SimNode(
            replica: settings.replica, counted: [settings.replica], seed: random.next(), backlogBytes: backlogBytes,
            hasQuotas: hasQuotas, hasAllDatabases: hasAllDatabases, packing: nil)
        self.init(settings: settings, life: life, core: core, recovered: recovered, random: &random)
    }

    init(
        settings: ReplicationSettings, life: Int, core: SimNode, recovered: RecoveredState, random: inout SeededRandom
    ) {
        self.settings = settings
        self.life = life
        self.core = core
        formerReplica = core.node.replica
        cluster = recovered.cluster
        isUnsure = recovered.isUnsure
        // Every second node merges in lanes, the last one first, and treats even small merges as long ones.
        var settings = settings
        var workers = PeerWorkers.none
        if settings.nodeNumber.isMultiple(of: 2) {
            workers = .simulated
            settings.bounds.framesPerLaneMin = 1
            settings.bounds.stagedFrameBytesMin = 80
            settings.bounds.briefMergeBytesMax = 500
        }
        stack = PeerStack(
            node: core.node, locking: .unshared, settings: settings,
            statistics: LoopStatistics(rowCount: CommandTable.shared.rowCount),
            random: SeededRandom(seed: random.next()), workers: workers, recovered: recovered)
    }

    deinit { for link in links { Self.release(link) } }

    var network: PeerNetwork { stack.network }
    var id: UInt8 { core.node.id }
    var replica: Replica { core.node.replica }
    /// The node has all data of its cluster.
    var isComplete: Bool { cluster.id != nil && !cluster.isLoading }
    var takesWrites: Bool { core.node.writeGate == nil && !core.node.isLoading }

    func addLink(connection: Int, end: Int) -> Int {
        let input = UnsafeMutablePointer<ByteBuffer>.allocate(capacity: 1)
        input.initialize(to: ByteBuffer())
        links.append(Link(number: nextLink, connection: connection, end: end, input: input))
        nextLink += 1
        return nextLink - 1
    }

    func index(link number: Int) -> Int? { links.firstIndex { $0.number == number } }

    func removeLink(_ number: Int) {
        guard let index = index(link: number) else { return }
        Self.release(links[index])
        links.remove(at: index)
    }

    private static func release(_ link: Link) {
        link.input.deinitialize(count: 1)
        link.input.deallocate()
    }

    func versions(_ partition: Int) -> VersionVector { core.partition(partition).pointee.versions }

    func phase(_ partition: Int) -> HoldingPhase { core.partition(partition).pointee.phase }

    var report: ClusterReport { core.node.cluster.withLock { $0 } }
}
