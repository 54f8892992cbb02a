/// The layout, the timing and the faults of one simulated run of strong keyspaces.
import A2Base
import A2Consensus
import A2Storage

public struct VotingPlan: Sendable {
    /// The nodes of each region, and the commit scope.
    public enum Layout: String, CaseIterable, Sendable {
        case one, two, threeInOneRegion, fiveInTwoRegions, threeRegions, unequalRegions, nineGlobal, nineLocal

        public var regions: [Int] {
            switch self {
            case .one: [1]
            case .two: [2]
            case .threeInOneRegion: [3]
            case .fiveInTwoRegions: [3, 2]
            case .threeRegions: [1, 1, 1]
            case .unequalRegions: [3, 1, 1]
            case .nineGlobal, .nineLocal: [3, 3, 3]
            }
        }
    }

    public enum Fault: CaseIterable, Sendable {
        /// Messages are lost between two sides, possibly in one direction only.
        case networkPartition
        case linkReset, steal, crash, pause, orderlyRestart, fullDisk, hungDisk
        /// The monotonic clock stops, as in a suspended virtual machine.
        case stoppedClock
        case wallClockJump, changeOfVoters, changeOfOwner
        /// Files are damaged between two processes, or under a running one.
        case lostFolder, damagedFolder, decay
    }

    /// A step of the protocol at which a fault is more likely to do harm.
    public enum Moment: CaseIterable, Sendable {
        case promised, acknowledged, tookOver, committed, changedVoters, handedOver
    }

    /// The region of each node, indexed by node id minus one.
    public var regions: [Int]
    public var scope = CommitScope.automatic
    /// The nodes that are named as voters; nil for VOTERS AUTO.
    public var namedNodes: [UInt8]?
    public var settings = ConsensusSettings()
    public var segmentBytes = 4096
    public var faults: [Fault] = []
    /// The mean time between two faults. No fault begins after `faultsEndMilliseconds`.
    public var faultMilliseconds = 100
    public var faultsEndMilliseconds = 0
    public var partitionMilliseconds = 80
    /// The chance of a fault right after each kind of step.
    public var malicePercent: [Moment: Int] = [:]
    public var lossPercent = 0
    /// The chance that a queue, a disk or a message stalls for up to 200 ms.
    public var stallPerMille = 0
    public var diskMicroseconds = 1000
    public var queueMicroseconds = 300
    /// Between two regions. Nil for a random delay of 1 to 3 ms.
    public var roundTripMicroseconds: [[Int]]?
    /// How often files may be lost or damaged. After the second time an entry may have no good copy.
    public var damagesMax = 1
    /// All clients pause now and then, so that the owner becomes idle.
    public var hasLulls = false
    public var readPercent = 30
    public var thinkMicroseconds = 10_000

    public var consensusFaults: ConsensusFaults = []
    public var storageFaults: StorageFaults = []
    /// A mutation of the simulator itself: a new folder takes the voter id of the lost one.
    public var reusesVoterIDs = false

    /// No faults, and the timing of a real node.
    public init(regions counts: [Int]) {
        regions = counts.enumerated().flatMap { region, count in repeatElement(region, count: count) }
    }

    public init(_ layout: Layout) {
        self.init(regions: layout.regions)
        if layout == .nineLocal { scope = .local }
        if layout == .unequalRegions { namedNodes = [1, 2, 3, 4, 5] }
    }

    /// Random faults, with timers and sizes so small that a second has many elections and snapshots.
    public init(_ layout: Layout, seed: UInt64) {
        self.init(layout)
        var random = SeededRandom(seed: seed ^ 0x706C_616E)
        func pick<Value>(_ values: Value...) -> Value { values[random.below(values.count)] }
        let patience: Int64 = pick(60, 150)
        settings.heartbeatMilliseconds = 20
        settings.electionMilliseconds = patience
        settings.quorumLossMilliseconds = 4 * patience
        settings.reportMilliseconds = 60
        settings.trafficWindowMilliseconds = pick(150, 5000)
        settings.retentionMilliseconds = 300
        settings.changeTimeoutMilliseconds = 1000
        settings.messageBytes = pick(1, 300, 4000)
        settings.windowBytes = pick(300, 10_000)
        settings.uncommittedBytes = pick(1000, 100_000)
        settings.cacheBytes = pick(0, 1000, 100_000)
        settings.snapshotAfterBytes = pick(500, 3000, 1 << 20)
        faultMilliseconds = pick(40, 100, 250)
        faultsEndMilliseconds = 1200
        partitionMilliseconds = pick(80, 300)
        lossPercent = pick(0, 0, 2, 15)
        stallPerMille = pick(0, 5, 30)
        diskMicroseconds = pick(1000, 4000, 15_000)
        readPercent = pick(20, 50, 90)
        thinkMicroseconds = pick(10_000, 40_000)
        faults = [.networkPartition] + Fault.allCases.filter { _ in pick(true, false) }
        for moment in Moment.allCases { malicePercent[moment] = pick(0, 0, 20, 50) }
        damagesMax = pick(1, 1, 20)
        hasLulls = pick(true, false, false)
        if faults.contains(.changeOfVoters) { addSpareNodes() }
    }

    /// Nodes that a change of voters can choose.
    public mutating func addSpareNodes() {
        guard regions.count < 6 else { return }
        let regionCount = Set(regions).count
        if regions.count < 3 || regionCount > 2 { namedNodes = (1...UInt8(regions.count)).map { $0 } }
        regions += (0..<3).map { $0 % regionCount }
    }
}
