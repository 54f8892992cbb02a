/// The parameters of a cluster's run: how many nodes, how long, and what may go wrong. Each time that the cluster is
/// disturbed, one of `faults` is drawn by its weight.
import A2Base
import A2CRDT
import A2Keyspace
import A2Membership
import A2PeerWire
import A2Replication

public struct ClusterPlan: Sendable {
    public enum Profile: String, CaseIterable, Sendable {
        /// No faults, only delays, fragmented reads and some clock skew.
        case calm
        /// Connections break, stall and come back.
        case flaky
        /// Slow pipes and backlogs that are overrun.
        case slow
        /// Whole nodes cut off from each other, in one direction or both, for long.
        case partitions
        /// Processes crash, and come back empty.
        case crashes
        /// Nodes join, leave, are expelled, come back.
        case churn
        /// Clocks step by seconds.
        case clocks
        /// Clocks minutes apart.
        case skewed
        /// Bits flip in transit.
        case flips
        /// All of these faults except flipped bits and clocks that are minutes apart.
        case everything
        /// Nodes that keep a log: crashes that lose its tail, restarts, power lost everywhere at once.
        case disks
        /// The faults of `disks`, while snapshots are written all the time.
        case snapshots
        /// Snapshots that take as long to write as writes take to settle everywhere.
        case slowWalks
        /// Some nodes keep a log, and some do not.
        case mixed
        /// Nodes lose writes again and again, for so long that their former replica ids become free and are reused.
        case names
        /// Directories are copied, and nodes set back to such a copy.
        case copies
        /// One node begins without peers and takes writes, and empty nodes join it later.
        case alone
        /// Nodes without --node-id start at different times, crash and join. The operator never has to step in.
        case founding
        /// Logs and snapshots, together with all other faults.
        case diskEverything
        /// Three nodes and no faults. One link is much slower than the others, so removes overtake the writes that they remove.
        case unequalDelays
        /// Members are cut off for half a minute, while keys expire and counters are deleted.
        case absences
    }

    public var profile: Profile
    public var nodes: Int
    /// How long clients write, in simulated milliseconds.
    public var milliseconds: Int64 = 6000
    /// How long the cluster may take to come to rest afterwards.
    public var restMilliseconds: Int64 = 40_000
    public var clientMilliseconds = 25
    public var disturbMilliseconds = 300
    public var backlogBytes = 1 << 16
    public var outputBytesMax = 1 << 20
    /// The size of one slice of a partition's state. The sender keeps working between slices.
    public var stateMessageBytesMax = 1 << 18
    /// The percentage of pipes that carry only a few bytes a millisecond.
    public var slowPipesPercent = 0
    public var timing: ReplicationTiming
    /// The faults that may be injected, each with its relative weight.
    public var faults: [(ClusterFault, Int)] = []
    public var skewMilliseconds: Int64 = 30
    /// Parts in a million that a clock may gain or lose.
    public var driftMax = 200
    public var bigValues = false
    /// Most commands patch a string.
    public var patchesMostly = false
    /// More than the backlog holds is written at once, now and then.
    public var overruns = true
    /// Whether some nodes are cut off from the others at the start.
    public var startsApart = false
    /// No node has a --node-id.
    public var assignsNodeIDs = false
    /// Whether clients append words to the texts of the `Ledger`.
    public var appends = false
    /// Whether clients replace and delete unique values, none of which may reappear. Must be off where a crash can lose
    /// a remove.
    public var replaces = false
    /// How many nodes of a hundred keep a log.
    public var durablePercent = 0
    /// See `ShortLivedKeys`.
    public var hasShortLivedKeys = false
    /// Whether nodes sweep expired keys during the run. Otherwise these stay until the end, as on a node whose sweep
    /// lags.
    public var sweepsMeanwhile = false
    /// One member dies early, and the others have to recover before the operator expels it.
    public var losesMember = false
    /// The approximate time between two snapshots of a node; 0 takes no snapshots.
    public var walkMilliseconds = 0
    /// The longest pause between two snapshot slices of the partition that has most keys; 0 uses the same pauses as for
    /// the others.
    public var slowWalkMilliseconds = 0
    /// Keys with the tag {a} can be quotas.
    public var hasQuotas = false
    /// The highest format level that a node reads, if it starts now.
    public var readableLevel = FormatLevel.released
    /// Whether every partition has all databases, as on a real node. Otherwise most partitions of a node without a disk
    /// have only two, which is quicker.
    var hasAllDatabases = false
    public var faultsOfQuotas: QuotaFaults = []
    /// The number of copies of each partition in a region; nil if every node holds all partitions.
    public var copies: UInt8?
    public var regionCount = 1
    /// The most nodes that can run.
    public var placeCount = 7
    /// Turns happen at multiples of this, so that a large cluster handles many messages in each.
    public var turnMilliseconds: Int64 = 1
    #if DEBUG
        /// The merge rules that the nodes leave out, for mutation tests. `faultsOfReplication` is the same for
        /// replication.
        public var mergeFaults: Faults = []
        public var faultsOfReplication: ReplicatorFaults = []
    #endif

    public init(_ profile: Profile, nodes: Int) {
        self.profile = profile
        self.nodes = profile == .unequalDelays ? 3 : profile == .alone ? 1 : nodes
        timing = Self.quickTiming
        switch profile {
        case .calm: faults = [(.slowDown, 1)]
        case .unequalDelays:
            faults = [(.slowDown, 1)]
            clientMilliseconds = 8
            overruns = false
        case .flaky: faults = [(.reset, 4), (.halfOpen, 1), (.cut, 3), (.slowDown, 1), (.twice, 1)]
        case .slow:
            faults = [(.reset, 2), (.slowDown, 5), (.cut, 2)]
            backlogBytes = 1 << 15
            outputBytesMax = 4096
            slowPipesPercent = 40
            bigValues = true
        case .partitions:
            faults = [(.isolate, 3), (.cut, 2), (.halfOpen, 1)]
            backlogBytes = 1 << 15
            bigValues = true
            startsApart = true
        case .absences: setUpAbsences()
        case .crashes: faults = [(.crash, 2), (.reset, 1), (.cut, 2), (.isolate, 1)]
        case .churn: faults = [(.join, 2), (.leave, 1), (.expel, 1), (.crash, 1), (.reset, 1), (.cut, 1)]
        case .clocks: faults = [(.step, 4), (.reset, 1), (.isolate, 1), (.crash, 1)]
        case .skewed:
            faults = [(.leap, 2), (.reset, 1), (.isolate, 1)]
            skewMilliseconds = 100
            // A write made before a leap was noticed settles when its time has come.
            restMilliseconds = 12 * 60_000
        case .flips: faults = [(.flip, 4), (.reset, 1)]
        case .everything:
            faults = [
                (.reset, 3), (.halfOpen, 1), (.cut, 2), (.isolate, 1), (.slowDown, 2), (.crash, 1), (.join, 1),
                (.leave, 1), (.expel, 1), (.step, 1), (.twice, 1),
            ]
            backlogBytes = 1 << 15
            outputBytesMax = 1 << 14
            startsApart = true
            bigValues = true
        case .disks, .snapshots, .slowWalks, .mixed, .copies, .diskEverything: setUpDisks()
        case .alone:
            durablePercent = 100
            walkMilliseconds = 700
            appends = true
            disturbMilliseconds = 600
            faults = [(.join, 2), (.restart, 2), (.crash, 1), (.powerLoss, 1), (.reset, 1)]
        case .founding:
            durablePercent = 40
            assignsNodeIDs = true
            startsApart = true
            faults = [(.crash, 3), (.powerLoss, 3), (.join, 3), (.restart, 1), (.cut, 2), (.isolate, 1), (.reset, 1)]
        case .names:
            durablePercent = 60
            milliseconds = 90_000
            clientMilliseconds = 60
            disturbMilliseconds = 2000
            faults = [(.crash, 3), (.isolate, 2), (.cut, 1)]
        }
    }

    /// The same profile with each partition on some of four to seven nodes.
    public init(spread profile: Profile, random: inout SeededRandom) {
        self.init(profile, nodes: [4, 4, 4, 5, 5, 6, 7][random.below(7)])
        copies = [1, 2, 2, 2, 3][random.below(5)]
        regionCount = nodes > 3 && random.below(4) == 0 ? 2 : 1
        timing.planDelayMilliseconds = 300
        timing.replaceAfterMilliseconds = 1500
        milliseconds += 4000
        restMilliseconds += 80_000
        let weight = max(faults.reduce(0) { $0 + $1.1 } / 8, 1)
        faults += [(.ownPlan, 2 * weight), (.replan, weight)]
        if faults.contains(where: { $0.0 == .crash }) { faults += [(.longDeath, 1), (.crashInPhase, weight)] }
    }

    /// Whether the cluster has a peer secret, so that each link begins with proofs of it and is sealed from then on.
    var hasSecret: Bool { [.churn, .flips, .everything, .diskEverything].contains(profile) }

    private mutating func setUpAbsences() {
        faults = [(.absence, 3), (.reset, 1)]
        milliseconds = 50_000
        clientMilliseconds = 20
        disturbMilliseconds = 15_000
        // With this backlog, some returning members catch up by frames, and others by state transfer.
        backlogBytes = 1 << 15
        hasShortLivedKeys = true
        sweepsMeanwhile = true
    }

    private mutating func setUpDisks() {
        durablePercent = profile == .mixed ? 60 : 100
        bigValues = true
        startsApart = true
        faults = [(.crash, 3), (.restart, 2), (.powerLoss, 1), (.reset, 1), (.cut, 1), (.isolate, 1)]
        if profile != .disks { walkMilliseconds = 700 }
        if profile == .slowWalks {
            slowWalkMilliseconds = 1500
            appends = true
            startsApart = false
            // Quiet enough that most of the time all take writes.
            milliseconds = 15_000
            clientMilliseconds = 40
            disturbMilliseconds = 2500
        }
        if profile == .copies {
            milliseconds = 20_000
            clientMilliseconds = 40
            disturbMilliseconds = 700
            faults += [(.copy, 4), (.setBack, 3)]
        }
        guard profile == .diskEverything else { return }
        faults += [(.join, 1), (.leave, 1), (.expel, 1), (.step, 1), (.slowDown, 1), (.halfOpen, 1)]
        backlogBytes = 1 << 15
        outputBytesMax = 1 << 14
    }

    var mergeFaultsNow: Faults {
        #if DEBUG
            mergeFaults
        #else
            []
        #endif
    }

    /// The default intervals, shortened so that a short run covers many of them.
    static var quickTiming: ReplicationTiming {
        var timing = ReplicationTiming()
        timing.handshakeMilliseconds = 1500
        timing.dialMillisecondsMin = 50
        timing.dialMillisecondsMax = 1000
        timing.heartbeatBusyMilliseconds = 200
        timing.heartbeatIdleMilliseconds = 500
        timing.gapMilliseconds = 400
        timing.antiEntropyMilliseconds = 3000
        timing.recoveryMilliseconds = 2500
        timing.linkSilenceMilliseconds = 2000
        timing.detector.probeMilliseconds = 700
        timing.detector.suspectMilliseconds = 1500
        timing.detector.deadMilliseconds = 2500
        return timing
    }
}

public enum ClusterFault: Sendable {
    /// A connection breaks, at any byte.
    case reset
    /// One end of a connection disappears, and the other end is not told.
    case halfOpen
    /// Nothing gets from one node to another for a while.
    case cut
    /// A node, or a group, is cut off from all others.
    case isolate
    /// One node is cut off from all others in both directions, for so long that they remove expired keys without it.
    case absence
    case slowDown
    /// Two nodes that are already connected get a second connection.
    case twice
    case crash
    /// A process ends in order and comes back.
    case restart
    /// The directory of a node is copied as it is just then.
    case copy
    /// A process ends, and restarts on the earlier copy of its directory.
    case setBack
    /// All processes crash at once.
    case powerLoss
    case join
    /// A node joins, and does not reach one of the members for seconds.
    case joinPartly
    case leave
    case expel
    /// A wall clock steps by up to three seconds.
    case step
    /// A wall clock is minutes off, for a while.
    case leap
    case flip
    /// Some nodes follow a random plan of their own for the partitions that clients use.
    case ownPlan
    /// A node's weight or `copies` changes.
    case replan
    /// A process stays away until it has substitutes.
    case longDeath
    /// The next node whose copy of a watched partition reaches a randomly chosen phase of a move crashes.
    case crashInPhase
}
