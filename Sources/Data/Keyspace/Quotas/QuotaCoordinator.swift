/// Quota state shared between the event loops and the peer thread. There is one per node.
import A2Base
import A2CRDT
import Synchronization

/// The last time at which tokens may have been spent without a meter recording it.
public struct QuotaRest: Equatable, Sendable {
    public let unixMilliseconds: Int64
    let rawMilliseconds: Int64
    /// How far the spender's clock may have been ahead of `unixMilliseconds`, possibly in a later fixed window.
    public var leadMilliseconds = QuotaTime.wallErrorMillisecondsMax

    /// For spending at a past time. Only the part of its age that exceeds the maximum clock error counts as elapsed.
    public init(since unixMilliseconds: Int64, wall: Int64, raw: Int64) {
        self.unixMilliseconds = unixMilliseconds
        rawMilliseconds = raw - max(wall - unixMilliseconds - QuotaTime.wallErrorMillisecondsMax, 0)
    }

    /// Whether enough time has passed that the unrecorded tokens are replenished under every rule whose uses are not
    /// booked.
    public func outlastsUnbooked(raw: Int64) -> Bool {
        raw - rawMilliseconds > QuotaRule.unbookedMillisecondsMax + 100
    }

    /// The time until the unrecorded tokens are replenished under `rule`; 0 if they already are.
    func millisecondsLeft(_ rule: QuotaRule, _ now: QuotaTime) -> Int64 {
        if rule.kind == .fixed { return max(rule.windowEnd(at: unixMilliseconds + leadMilliseconds) - now.stamp, 0) }
        return max(rawMilliseconds + Int64(rule.periodMilliseconds * QuotaRule.driftFactor) + 2 - now.raw, 0)
    }
}

/// The nodes among which quotas are divided, as this node knows them.
public struct QuotaRoster: Equatable, Sendable {
    /// On spread data, a node has a share only in the quotas of the partitions that it holds.
    public struct Copies: Equatable, Sendable {
        public var held = PartitionSet.all
        /// The partitions in which the node may spend and transfer: every member knows that it holds them, and it has
        /// all their earlier frames.
        public var complete = PartitionSet.all
        /// The partitions that the node is giving up, or is not known to hold. A new budget there must wait, because it
        /// can neither count the node nor leave it out.
        public var uncertain = PartitionSet()
        /// The partitions of a directory that the node has lost, together with its latest spending.
        public var lost = PartitionSet()
        public var loss: QuotaRest?

        public init() {}
    }

    public struct Member: Equatable, Sendable {
        public let owner: QuotaOwner
        public var isReachable = false
        /// The node is still a member, but no node hears it.
        public var isDead = false
        /// Set if the node has left permanently: the last time at which it may have spent tokens. The others take over
        /// its share one period later.
        public var retirement: QuotaRest?
        /// The node has left in an orderly way: the members have all its bookings, so a key without a booking need not
        /// wait.
        public var hasLeftInOrder = false
        /// The node may take over the budgets of one that leaves.
        public var mayInherit = true
        public var copies = Copies()

        public init(_ owner: QuotaOwner) { self.owner = owner }
    }

    public var own: QuotaOwner
    /// In ascending order, including this node.
    public var members: [Member]
    /// Whether every other node has reduced its share to make room for this node. Until then this node neither spends
    /// nor transfers.
    public var isAdmitted: Bool
    /// Until this time, another node held this node's share, or this node's spending was lost.
    public var shareRest: QuotaRest?
    /// Like `shareRest`, for rates whose uses are not booked and whose meters a crash has lost.
    public var unbookedRest: QuotaRest?
    /// Every node that has a lease knows the takeovers that this node has announced up to this stamp. Nil while the
    /// format level allows none, or the length of a node's lease is unknown.
    public var knownTakeovers: Stamp?
    /// This node and the healthy members that it is linked to are a majority.
    public var reachesMajority = false
    /// When this process started, on the raw clock. No use in an earlier process' booking can be later than this.
    public var startMilliseconds = Int64.max
    /// By partition, the time at which this process's new copy of it was confirmed. Nil unless the data is spread.
    public var arrivals: [Int: QuotaRest]?
    /// The entry of `arrivals` for one partition. Before that time, the other holders may have spent this node's share
    /// of unbooked rates.
    private(set) var arrival: QuotaRest?
    private(set) var areHoldersCertain = true
    private(set) var hasOtherNodes = false
    public var faults = QuotaFaults.injected

    public init(alone node: UInt8, isAdmitted: Bool) {
        own = QuotaOwner(node)
        members = [Member(own)]
        self.isAdmitted = isAdmitted
    }

    /// The nodes that share the quotas of one partition.
    func restricted(to partition: Int) -> QuotaRoster {
        var roster = self
        roster.hasOtherNodes = members.count > 1
        guard let arrivals else { return roster }
        roster.arrival = arrivals[partition]
        roster.startMilliseconds = roster.arrival?.rawMilliseconds ?? startMilliseconds
        roster.members = []
        for var member in members {
            let copies = member.copies
            if member.owner == own {
                roster.isAdmitted =
                    isAdmitted && (copies.complete.contains(partition) || faults.contains(.admitsNewcomerAtOnce))
            } else if !copies.held.contains(partition) {
                guard copies.lost.contains(partition), let loss = copies.loss else { continue }
                member.retirement = member.retirement ?? loss
            }
            if copies.uncertain.contains(partition) {
                roster.areHoldersCertain = false
                member.mayInherit = false
            }
            member.isReachable = member.isReachable && copies.complete.contains(partition)
            roster.members.append(member)
        }
        return roster
    }

    public var isAlone: Bool { members.count { $0.retirement == nil } == 1 }

    /// The other members that keep their shares although this node has no link to them.
    public var absentMembers: [Member] { members.filter { $0.owner != own && $0.retirement == nil && !$0.isReachable } }

    public func reaches(_ node: UInt8) -> Bool { members.contains { $0.owner.node == node && $0.isReachable } }
}

public final class QuotaCoordinator: Sendable {
    private let current: Guarded<QuotaRoster>
    private let version = Atomic<UInt64>(1)
    /// When the lease on this node's share, which a majority grants, ends on the raw clock. `wallLease` has the
    /// same on the wall clock, because the raw one stops while the machine is suspended.
    private let rawLease = Atomic<Int64>(.min)
    private let wallLease = Atomic<Int64>(.min)
    private let calls = Guarded<[DatabaseKey]>([])
    private let isCalled = Atomic<Bool>(false)
    private let lastUnbookedUse = Atomic<Int64>(.min)
    private let lastNeedlessDenial = Atomic<Int64>(.min)
    /// There are accounts or ledgers to maintain.
    public let isUsed = Atomic<Bool>(false)
    /// Incremented on any event that may unblock a waiting client.
    public let changeCount = Atomic<UInt64>(0)
    /// The tick of the latest frame in which this process has announced a takeover; 0 for none.
    public let announcedTakeoverTick = Atomic<UInt64>(0)
    /// The setting `quota-wait`: how long a command may wait for a peer's tokens.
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

    func roster(of key: KeyHandle) -> QuotaRoster { roster.restricted(to: Slots.partition(of: key.name)) }

    var rosterVersion: UInt64 { version.load(ordering: .acquiring) }

    public func hasLease(raw: Int64, wall: Int64) -> Bool {
        raw < rawLease.load(ordering: .relaxed) && wall < wallLease.load(ordering: .relaxed)
    }

    /// Whether this node knows every node that might create the same budget, and they all count it as a member.
    public func mayDivide(among roster: QuotaRoster, raw: Int64, wall: Int64) -> Bool {
        roster.isAdmitted && (roster.isAlone || hasLease(raw: raw, wall: wall))
    }

    public func extendLease(raw: Int64, wall: Int64) {
        rawLease.max(raw, ordering: .relaxed)
        wallLease.max(wall, ordering: .relaxed)
    }

    /// Records spending that no booking covers. All loops share the cache line, so they write it only once a second.
    public func noteUnbookedUse(raw: Int64) {
        if lastUnbookedUse.load(ordering: .relaxed) < raw { lastUnbookedUse.max(raw + 1000, ordering: .relaxed) }
    }

    /// Whether this node may have spent tokens that no booking records.
    public func hasUnbookedUse(raw: Int64) -> Bool {
        lastUnbookedUse.load(ordering: .relaxed) > raw - QuotaRule.unbookedMillisecondsMax - 100
    }

    /// Records that a rate has denied a request while an absent member holds some of its tokens.
    func noteNeedlessDenial(raw: Int64) {
        if lastNeedlessDenial.load(ordering: .relaxed) < raw {
            lastNeedlessDenial.max(raw + 1000, ordering: .relaxed)
        }
    }

    public func deniesNeedlessly(raw: Int64) -> Bool { lastNeedlessDenial.load(ordering: .relaxed) > raw - 5000 }

    /// Queues the key for the peer thread, which sends its offers and transfer requests. Called on an event loop.
    func call(for key: DatabaseKey) {
        calls.withLock { $0.append(key) }
        isCalled.store(true, ordering: .sequentiallyConsistent)
    }

    public var hasCalls: Bool { isCalled.load(ordering: .relaxed) }

    public func takeCalls() -> [DatabaseKey] {
        isCalled.exchange(false, ordering: .sequentiallyConsistent) ? calls.withLock { exchange(&$0, with: []) } : []
    }
}

/// Fault injection: each flag disables one rule, so that tests can show that it is needed. Debug builds only.
/// `Cluster/Quotas.md` gives the schedule that exceeds a limit without each rule.
public struct QuotaFaults: OptionSet, Sendable {
    public let rawValue: UInt64
    public init(rawValue: UInt64) { self.rawValue = rawValue }

    /// A node transfers tokens that it has spent in the current period.
    public static let givesSpentTokens = QuotaFaults(rawValue: 1 << 0)
    /// A transfer is sent before it is on the donor's disk.
    public static let sendsTransfersUnsynced = QuotaFaults(rawValue: 1 << 1)
    /// A node that has lost its meters in a crash spends at once.
    public static let noRestAfterCrash = QuotaFaults(rawValue: 1 << 2)
    /// A period is not stretched for the drift of the clocks.
    public static let noDriftMargin = QuotaFaults(rawValue: 1 << 3)
    /// A new member or holder spends before all others have reduced their shares.
    public static let admitsNewcomerAtOnce = QuotaFaults(rawValue: 1 << 4)
    /// A node spends rates without a lease from a majority.
    public static let noIsolation = QuotaFaults(rawValue: 1 << 5)
    /// An expelled node is retired before its lease has ended.
    public static let retiresAtOnce = QuotaFaults(rawValue: 1 << 6)
    /// A reply does not wait until its spending is on disk.
    public static let repliesUnsynced = QuotaFaults(rawValue: 1 << 7)
    /// Fixed windows follow the wall clock instead of the partition's hybrid clock.
    public static let cutsWindowsByWall = QuotaFaults(rawValue: 1 << 8)
    /// A node leaves nothing unused for what others have spent or transferred beyond their shares.
    public static let ignoresDebts = QuotaFaults(rawValue: 1 << 9)
    /// The share of a retired or dead node passes on at once, not one period later.
    public static let inheritsUnrested = QuotaFaults(rawValue: 1 << 10)
    /// A node that has lost its disk keeps its budgets, and spends its rates at once.
    public static let trustsEmptyDisk = QuotaFaults(rawValue: 1 << 11)
    /// The ledger of a deleted budget is removed without being marked first.
    public static let forgetsBudgetsAtOnce = QuotaFaults(rawValue: 1 << 12)
    /// A takeover does not wait for the leases that began before its announcement.
    public static let takesOverAtOnce = QuotaFaults(rawValue: 1 << 14)
    /// A node renews its lease although it lacks the announcement of a takeover.
    public static let missesTakeovers = QuotaFaults(rawValue: 1 << 15)
}
