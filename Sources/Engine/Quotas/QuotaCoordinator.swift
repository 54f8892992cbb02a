/// What the loops and the peer thread tell each other about quotas. One for a node.
import Base
import CRDT
import Synchronization

/// The last moment at which tokens may have been spent that no meter knows of.
public struct QuotaRest: Equatable, Sendable {
    public let unixMilliseconds: Int64
    let steadyMilliseconds: Int64
    /// How far the spender's clock may have been ahead of that time, in another fixed window.
    public var leadMilliseconds = QuotaTime.wallErrorMillisecondsMax

    /// Of a time that has passed. Where it lies further back than clocks can differ, the wall clock says how far.
    public init(since unixMilliseconds: Int64, wall: Int64, steady: Int64) {
        self.unixMilliseconds = unixMilliseconds
        steadyMilliseconds = steady - max(wall - unixMilliseconds - QuotaTime.wallErrorMillisecondsMax, 0)
    }

    /// Whether they are back under every rule whose uses are not booked.
    public func outlastsUnbooked(steady: Int64) -> Bool {
        steady - steadyMilliseconds > QuotaRule.unbookedMillisecondsMax + 100
    }

    /// Until those tokens are back; 0 when they are.
    func millisecondsLeft(_ rule: QuotaRule, _ now: QuotaTime) -> Int64 {
        if rule.kind == .fixed { return max(rule.windowEnd(at: unixMilliseconds + leadMilliseconds) - now.stamp, 0) }
        return max(steadyMilliseconds + Int64(rule.periodMilliseconds * QuotaRule.driftFactor) + 2 - now.steady, 0)
    }
}

/// The nodes among which every rate is divided, as this node knows them.
public struct QuotaRoster: Equatable, Sendable {
    public struct Member: Equatable, Sendable {
        public let owner: QuotaOwner
        public var isReachable = false
        /// The node has stopped for good. A period later the others have its share.
        public var retirement: QuotaRest?
        /// The members have all its bookings, so a key without one need not wait.
        public var hasLeftInOrder = false

        public init(_ owner: QuotaOwner) { self.owner = owner }
    }

    public var own: QuotaOwner
    /// Ascending, with this node.
    public var members: [Member]
    /// Every other node has made room for this one. Until then it spends and gives nothing.
    public var isAdmitted: Bool
    /// This node's share was another's until then, or it has forgotten what it spent of it.
    public var shareRest: QuotaRest?
    /// The same for rates whose uses are not booked: a crash has lost their meters.
    public var unbookedRest: QuotaRest?
    /// On the steady clock: no booking of a former process speaks of a later use.
    public var startMilliseconds = Int64.max
    public var faults: QuotaFaults = []

    public init(alone node: UInt8, isAdmitted: Bool) {
        own = QuotaOwner(node)
        members = [Member(own)]
        self.isAdmitted = isAdmitted
    }

    public var isAlone: Bool { members.count { $0.retirement == nil } == 1 }

    public func reaches(_ node: UInt8) -> Bool { members.contains { $0.owner.node == node && $0.isReachable } }
}

public final class QuotaCoordinator: Sendable {
    private let current: Guarded<QuotaRoster>
    private let version = Atomic<UInt64>(1)
    /// Until when a majority has promised not to take this node's share, on both clocks: the steady one stands still in a suspend.
    private let steadyLease = Atomic<Int64>(.min)
    private let wallLease = Atomic<Int64>(.min)
    private let calls = Guarded<[DatabaseKey]>([])
    private let isCalled = Atomic<Bool>(false)
    private let lastUnbookedUse = Atomic<Int64>(.min)
    /// There are accounts or ledgers to look after.
    public let isUsed = Atomic<Bool>(false)
    /// Counts whatever may let a waiting client go on.
    public let changeCount = Atomic<UInt64>(0)
    /// `quota-wait`.
    public let waitMilliseconds = Atomic<Int64>(0)

    public init(node: UInt8) { current = Guarded(QuotaRoster(alone: node, isAdmitted: true)) }

    public var roster: QuotaRoster {
        get { current.withLock { $0 } }
        set {
            guard current.withLock({ exchange(&$0, with: newValue) }) != newValue else { return }
            version.add(1, ordering: .releasing)
            changeCount.add(1, ordering: .sequentiallyConsistent)
        }
    }

    var rosterVersion: UInt64 { version.load(ordering: .acquiring) }

    public func hasLease(steady: Int64, wall: Int64) -> Bool {
        steady < steadyLease.load(ordering: .relaxed) && wall < wallLease.load(ordering: .relaxed)
    }

    /// Whether this node knows all that may make the same budget, and they count it.
    public func mayDivide(steady: Int64, wall: Int64) -> Bool {
        let roster = roster
        return roster.isAdmitted && (roster.isAlone || hasLease(steady: steady, wall: wall))
    }

    public func extendLease(steady: Int64, wall: Int64) {
        steadyLease.max(steady, ordering: .relaxed)
        wallLease.max(wall, ordering: .relaxed)
    }

    /// Loops share the cache line, so they write it once a second.
    public func noteUnbookedUse(steady: Int64) {
        if lastUnbookedUse.load(ordering: .relaxed) < steady { lastUnbookedUse.max(steady + 1000, ordering: .relaxed) }
    }

    /// Whether tokens may be spent here that no booking tells of.
    public func hasUnbookedUse(steady: Int64) -> Bool {
        lastUnbookedUse.load(ordering: .relaxed) > steady - QuotaRule.unbookedMillisecondsMax - 100
    }

    /// A loop wants the peer thread to look at a key.
    func call(for key: DatabaseKey) {
        calls.withLock { $0.append(key) }
        isCalled.store(true, ordering: .sequentiallyConsistent)
    }

    public var hasCalls: Bool { isCalled.load(ordering: .relaxed) }

    public func takeCalls() -> [DatabaseKey] {
        isCalled.exchange(false, ordering: .sequentiallyConsistent) ? calls.withLock { exchange(&$0, with: []) } : []
    }
}

/// Rules to leave out, so that tests can show that each is needed. Only debug builds can set them.
public struct QuotaFaults: OptionSet, Sendable {
    public let rawValue: UInt64
    public init(rawValue: UInt64) { self.rawValue = rawValue }

    public static let givesSpentTokens = QuotaFaults(rawValue: 1 << 0)
    public static let tellsGiftsUnsynced = QuotaFaults(rawValue: 1 << 1)
    public static let noRestAfterCrash = QuotaFaults(rawValue: 1 << 2)
    public static let noDriftMargin = QuotaFaults(rawValue: 1 << 3)
    public static let admitsNewcomerAtOnce = QuotaFaults(rawValue: 1 << 4)
    public static let noIsolation = QuotaFaults(rawValue: 1 << 5)
    public static let retiresAtOnce = QuotaFaults(rawValue: 1 << 6)
    public static let repliesUnsynced = QuotaFaults(rawValue: 1 << 7)
    public static let cutsWindowsByWall = QuotaFaults(rawValue: 1 << 8)
    public static let ignoresDebts = QuotaFaults(rawValue: 1 << 9)
    public static let inheritsUnrested = QuotaFaults(rawValue: 1 << 10)
    public static let trustsEmptyDisk = QuotaFaults(rawValue: 1 << 11)
    public static let forgetsBudgetsAtOnce = QuotaFaults(rawValue: 1 << 12)
}
