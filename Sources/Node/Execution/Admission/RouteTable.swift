/// The node that one event loop uses as the home of each partition, and the handovers that change it.
///
/// A client's DEL must see its earlier SET although the home has changed in between. So a *handover* holds new
/// requests back until those under way have ended, reads the former home's version vectors, and waits until the next
/// home has caught up with them. If that takes too long, the former home stays, and *trials* repeat the comparison
/// without holding requests back, until another handover can succeed. All times are monotonic milliseconds.
import A2Base
import A2Consensus

public final class RouteTable {
    public enum Destination: Equatable {
        case link(LinkEnd)
        /// A handover is in progress.
        case later
        /// No holder is in reach.
        case unreachable
    }

    /// The questions of a handover, which `HomeDestination` sends.
    public enum Question {
        case askVersions(PartitionSet)
        case awaitVersions([Int: VersionVector])
    }

    private struct Handover {
        enum Stage {
            case draining
            case askingVersions(until: MonotonicTime)
            case catchingUp(until: MonotonicTime)
        }

        let id: UInt64
        let from: UInt8
        let to: UInt8
        var partitions: PartitionSet
        /// When the handover began to hold requests back.
        let start: MonotonicTime
        var stage = Stage.draining
        var isTrial = false
    }

    /// False where every command runs on this node.
    public private(set) var isActive = false
    /// The partitions that accept clients on this node. `atHome` is the subset whose commands run here without
    /// forwarding.
    public private(set) var served = PartitionSet.all
    public private(set) var atHome = PartitionSet.all
    /// For each partition, the id of its home after all handovers, or 0 if no holder is in reach. Empty unless
    /// `isActive`.
    public private(set) var wanted: [UInt8] = []
    public private(set) var view = RoutingView(own: 0, isSpread: false, holders: [], plan: nil)
    public var faults = RoutingFaults.injected
    /// The partitions that have had no holder in reach for too long.
    public private(set) var down = PartitionSet()
    private(set) var moving = PartitionSet()
    /// The partitions whose home is in another region.
    public private(set) var inOtherRegion = PartitionSet()
    /// For each node, including those that have left, the partitions that it held last.
    public private(set) var lastHeld: [UInt8: PartitionSet] = [:]
    public var messages: [(link: LinkEnd, id: UInt64, question: Question)] = []
    /// A node may have stopped tracking keys for this loop's clients.
    public var hasLostTracking = false
    /// The links of nodes that send no heartbeats, while other nodes are ready to take over their partitions.
    public var silentLinks: [LinkEnd] = []
    /// For each partition, the id of the home in use. While a partition has no holder in reach, its last home.
    private var homes: [UInt8] = []
    private var changedAt: [MonotonicTime] = []
    /// The partitions whose home has been the same for long enough to send clients there.
    private var steady = PartitionSet()
    /// This loop's link to each node, indexed by node id.
    private var links = [LinkEnd?](repeating: nil, count: 256)
    /// Linked nodes that are shutting down.
    private var stopping: Set<UInt8> = []
    private var handovers: [Handover] = []
    private var lastHandover: UInt64 = 0

    public init() {}

    /// How long a command waits for a holder before it gets CLUSTERDOWN.
    public static let patienceMilliseconds: Int64 = 5000
    /// The timeout of one stage of a handover, for a node that does not answer at all. A working next home answers
    /// within a second.
    private static let stageMillisecondsMax: Int64 = 2000
    /// A timed-out handover is repeated only within this time of its start, so that it ends within
    /// `patienceMilliseconds`.
    private static let repeatMillisecondsMax: Int64 = 2500
    /// How long a partition's home must be unchanged before clients get MOVED. Until the other nodes agree on a new
    /// home, MOVED could send a client in a circle; forwarding cannot.
    private static let steadyMillisecondsMin: Int64 = 2000

    public var isHandingOver: Bool { !handovers.isEmpty }

    public func destination(of partition: Int) -> Destination {
        guard isActive else { return .link(.loopback) }
        if moving.contains(partition) { return .later }
        return wanted[partition] == 0 ? .unreachable : link(to: homes[partition]).map(Destination.link) ?? .unreachable
    }

    public func isOpen(_ link: LinkEnd) -> Bool { link == .loopback || links[Int(link.node)] == link }

    /// The link to the home in use, also during a handover.
    public func homeLink(of partition: Int) -> LinkEnd? { isActive ? link(to: homes[partition]) : .loopback }

    public func link(to node: UInt8) -> LinkEnd? { node == view.own ? .loopback : links[Int(node)] }

    // MARK: Changes

    public func update(_ view: RoutingView, now: MonotonicTime) {
        guard view != self.view else { return reconcile(now: now) }
        if view.own != self.view.own {
            isActive = false
            handovers = []
        }
        self.view = view
        for holder in view.holders { lastHeld[holder.node] = holder.held }
        let former = exchange(&served, with: view[view.own]?.takingClients ?? .all)
        if !former.isSubset(of: served) { hasLostTracking = true }
        if view.isSpread, !isActive {
            isActive = true
            homes = (0..<Slots.partitionCount).map { former.contains($0) && served.contains($0) ? view.own : 0 }
            wanted = homes
            changedAt = homes.map { _ in now }
        }
        chooseHomes(now: now)
    }

    public func linkOpened(_ link: LinkEnd, now: MonotonicTime) {
        links[Int(link.node)] = link
        chooseHomes(now: now)
    }

    public func linkClosed(_ link: LinkEnd, now: MonotonicTime) {
        guard isOpen(link) else { return }
        links[Int(link.node)] = nil
        stopping.remove(link.node)
        if isActive { hasLostTracking = true }
        chooseHomes(now: now)
    }

    public func noteStopping(_ node: UInt8, now: MonotonicTime) {
        if stopping.insert(node).inserted { chooseHomes(now: now) }
    }

    private func chooseHomes(now: MonotonicTime) {
        guard isActive else { return }
        let chosen = view.homes { links[Int($0)] != nil && !stopping.contains($0) }
        for partition in chosen.indices where chosen[partition] != wanted[partition] {
            changedAt[partition] = now
        }
        wanted = chosen
        reconcile(now: now)
    }

    /// Starts the handovers that are due, and derives the sets of partitions.
    private func reconcile(now: MonotonicTime) {
        guard isActive else { return }
        narrowHandovers()
        // A former home that is lost cannot be asked. If the next one is lost, the handover starts over.
        for handover in handovers where !isLinked(handover.from) { install(handover.to, for: handover.partitions) }
        handovers.removeAll { !isLinked($0.from) || !isLinked($0.to) }
        moving = handovers.filter { !$0.isTrial }.reduce(PartitionSet()) { $0.union($1.partitions) }
        let onTrial = handovers.filter(\.isTrial).reduce(PartitionSet()) { $0.union($1.partitions) }
        atHome = PartitionSet()
        down = PartitionSet()
        steady = PartitionSet()
        inOtherRegion = PartitionSet()
        let distant = Set(view.holders.lazy.filter { $0.distance > 0 }.map(\.node))
        for partition in wanted.indices where !moving.contains(partition) {
            let home = wanted[partition]
            let age = now - changedAt[partition]
            if home == 0 {
                if age >= Self.patienceMilliseconds { down.insert(partition) }
                continue
            }
            if homes[partition] != home, !onTrial.contains(partition) { beginHandover(of: partition, now: now) }
            guard !moving.contains(partition) else { continue }
            if distant.contains(homes[partition]) { inOtherRegion.insert(partition) }
            if homes[partition] == view.own { atHome.insert(partition) }
            if homes[partition] == home, age >= Self.steadyMillisecondsMin { steady.insert(partition) }
        }
        if !view.isSpread, atHome == .all {
            isActive = false
            wanted = []
        }
    }

    /// Removes from each handover the partitions that now have another wanted home, and from each trial those that the
    /// former home cannot keep.
    private func narrowHandovers() {
        for (index, handover) in handovers.enumerated() {
            let partitions = handover.isTrial ? keepable(in: handover) : handover.partitions
            handovers[index].partitions = PartitionSet(partitions.array.filter { wanted[$0] == handover.to })
        }
        handovers.removeAll(where: \.partitions.isEmpty)
    }

    /// The partitions of a handover that may stay with the former home: it must still serve them, be linked, not be
    /// stopping, and be at least as healthy as the next home.
    private func keepable(in handover: Handover) -> PartitionSet {
        guard !faults.contains(.acceptsLaggingHome), isLinked(handover.from), !stopping.contains(handover.from),
            let former = view[handover.from], former.trouble <= (view[handover.to]?.trouble ?? .max)
        else { return PartitionSet() }
        return handover.partitions.intersection(former.takingClients)
    }

    private func isLinked(_ node: UInt8) -> Bool { link(to: node) != nil }

    private func beginHandover(of partition: Int, now: MonotonicTime) {
        let from = homes[partition]
        let to = wanted[partition]
        guard isLinked(from), !faults.contains(.skipsHandover) else { return install(to, for: PartitionSet(partition)) }
        moving.insert(partition)
        let joinable = handovers.firstIndex {
            guard case .draining = $0.stage else { return false }
            return !$0.isTrial && $0.from == from && $0.to == to
        }
        if let joinable { return handovers[joinable].partitions.insert(partition) }
        lastHandover += 1
        handovers.append(
            Handover(id: lastHandover, from: from, to: to, partitions: PartitionSet(partition), start: now))
    }

    private func install(_ home: UInt8, for partitions: PartitionSet) {
        partitions.forEach { partition in
            if exchange(&homes[partition], with: home) != 0 { hasLostTracking = true }
        }
    }

    // MARK: Handovers

    /// Asks the former home of each drained handover for its versions, and times out the handovers that are overdue.
    /// `isInUse` says whether a request for one of these partitions is still under way on the link.
    public func advanceHandovers(now: MonotonicTime, isInUse: (LinkEnd, PartitionSet) -> Bool) {
        for handover in handovers {
            switch handover.stage {
            case .draining:
                // Do not wait for the requests at a silent or stalled node, because they might end only when its link
                // does.
                guard let link = link(to: handover.from),
                    handover.isTrial || !isInUse(link, handover.partitions)
                        || view[handover.from]?.isFailing != false,
                    let index = handovers.firstIndex(where: { $0.id == handover.id })
                else { continue }
                handovers[index].stage = .askingVersions(until: now + Self.stageMillisecondsMax)
                messages.append((link, handover.id, .askVersions(handovers[index].partitions)))
                if view[handover.from]?.isResponsive == false { silentLinks.append(link) }
            case .askingVersions(let until), .catchingUp(let until):
                if now >= until { timeOutHandover(handover.id, now: now) }
            }
        }
    }

    public func receive(_ versions: [Int: VersionVector], ofHandover id: UInt64, now: MonotonicTime) {
        guard let index = handovers.firstIndex(where: { $0.id == id }), case .askingVersions = handovers[index].stage,
            let link = link(to: handovers[index].to)
        else { return }
        // The answer omits a partition that was locked for long. Treat that as a timeout if the former home can keep
        // the partition.
        if keepable(in: handovers[index]).array.contains(where: { versions[$0] == nil }) {
            return timeOutHandover(id, now: now)
        }
        handovers[index].stage = .catchingUp(until: now + Self.stageMillisecondsMax)
        messages.append((link, id, .awaitVersions(versions)))
    }

    public func finishHandover(_ id: UInt64, now: MonotonicTime) {
        guard let index = handovers.firstIndex(where: { $0.id == id }) else { return }
        let handover = handovers.remove(at: index)
        // A trial changes no home: clients have written during it, so `reconcile` starts a real handover.
        if !handover.isTrial { install(handover.to, for: handover.partitions) }
        reconcile(now: now)
    }

    /// Handles a handover whose next home has not caught up in time. The partitions that the former home cannot keep
    /// wait a little longer while that node is still sending their writes, and then go to the next home anyway.
    public func timeOutHandover(_ id: UInt64, now: MonotonicTime) {
        guard let index = handovers.firstIndex(where: { $0.id == id }) else { return }
        let handover = handovers[index]
        let kept = keepable(in: handover)
        let given = handover.partitions.subtracting(kept)
        let isPatient =
            now < handover.start + Self.repeatMillisecondsMax && view[handover.from]?.isFailing == false
        // A home that is stopping sends its last writes before it exits, and the end of its link bounds this wait.
        if isPatient || stopping.contains(handover.from), !faults.contains(.acceptsLaggingHome) {
            lastHandover += 1
            handovers.append(
                Handover(
                    id: lastHandover, from: handover.from, to: handover.to, partitions: given,
                    start: handover.start))
        } else {
            install(handover.to, for: given)
        }
        lastHandover += 1
        handovers[index] = Handover(
            id: lastHandover, from: handover.from, to: handover.to, partitions: kept, start: now,
            isTrial: true)
        reconcile(now: now)
    }

    /// The partition's home, if it has been unchanged for long enough to redirect clients there; otherwise nil.
    func steadyHome(of partition: Int) -> UInt8? { steady.contains(partition) ? homes[partition] : nil }
}

/// Fault injection: each flag disables one rule, so that a test can show that the rule is needed.
public struct RoutingFaults: OptionSet, Sendable {
    public let rawValue: UInt8
    public init(rawValue: UInt8) { self.rawValue = rawValue }

    public static let skipsHandover = RoutingFaults(rawValue: 1)
    public static let repeatsLostWrites = RoutingFaults(rawValue: 2)
    public static let acceptsLaggingHome = RoutingFaults(rawValue: 4)
    /// The forwarding node ignores a stopping home's notice that its unanswered requests have not run.
    public static let omitsEndOfForwarding = RoutingFaults(rawValue: 8)
}

extension LinkEnd {
    /// Stands for the link from a loop to itself. No node has the id 0.
    public static let loopback = LinkEnd(node: 0)
}
